//! A node's copy of the schemas.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use streambus_client::driver::{AsyncClient, ClientConfig, InProcess};
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::recovery::InternalTopic;
use streambus_runtime::store::{StateRules, Store, StoreError, StoredRecord};
use streambus_telemetry::SchemaMetrics;
use tokio::time::Instant;

use crate::error::{Code, RegistryError, Result};
use crate::state::State;

pub(crate) const TOPIC: &str = InternalTopic::SCHEMAS.name();
/// For this long after a read to the end of the log began, a node answers for known ids without
/// another. A hard delete is acknowledged this much later, so no node answers after it.
pub(crate) const LEASE: Duration = Duration::from_millis(50);
/// How long the fetch waits that brings deletes to this node unasked.
const FOLLOW_WAIT: Duration = Duration::from_secs(3);
/// After this time without an answer, a connection is given up.
const SILENCE_MS: u64 = 5_000;
/// The most unreadable records that are logged in one reading of the log.
const WARNINGS_MAX: usize = 10;

pub(crate) struct Replica {
    pub(crate) store: Arc<Store<SchemaLog>>,
    pub(crate) metrics: Arc<SchemaMetrics>,
    /// Grows when a version is deleted or the state is dropped. The cores read it.
    pub(crate) deletions: Arc<AtomicU64>,
    log_bytes: Arc<AtomicU64>,
}

impl Replica {
    pub(crate) fn new(
        transport: InProcess,
        (metrics, shows_size): (Arc<SchemaMetrics>, bool),
        deletions: Arc<AtomicU64>,
    ) -> Replica {
        let log = SchemaLog {
            metrics: Arc::clone(&metrics),
            shows_size,
            deletions: Arc::clone(&deletions),
            log_bytes: Arc::default(),
            skipped: AtomicUsize::new(0),
        };
        Replica {
            log_bytes: Arc::clone(&log.log_bytes),
            store: Arc::new(Store::new(log, Arc::new(transport))),
            metrics,
            deletions,
        }
    }

    /// The bytes of the records that this node has read.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.log_bytes.load(Ordering::Relaxed)
    }

    /// Whether the state has every record that was committed more than [`LEASE`] ago.
    pub(crate) fn is_recent(&self) -> bool {
        self.store.is_newer_than(LEASE)
    }

    /// Returns once the state has every record that was committed before this call.
    pub(crate) async fn catch_up(&self, deadline: Instant) -> Result<()> {
        let caught_up = self.store.catch_up(deadline).await;
        caught_up.map_err(|error| late(Some(&error), ""))
    }

    /// See [`Store::follow`].
    pub(crate) async fn follow(&self) {
        self.store.follow(FOLLOW_WAIT).await;
    }
}

/// Applies the records of `_schemas`, and counts what they change.
pub(crate) struct SchemaLog {
    metrics: Arc<SchemaMetrics>,
    /// Whether the metrics show its size: only that of the default tenant.
    shows_size: bool,
    deletions: Arc<AtomicU64>,
    log_bytes: Arc<AtomicU64>,
    skipped: AtomicUsize,
}

impl StateRules for SchemaLog {
    const TOPIC: InternalTopic = InternalTopic::SCHEMAS;
    const CLIENT_ID: &'static str = "streambus-registry";
    type State = State;

    fn apply(&self, state: &mut State, records: &[(Offset, StoredRecord)]) {
        let deletions = state.deletions();
        for (offset, record) in records {
            let bytes = record.key.len() + record.value.as_ref().map_or(0, Vec::len);
            self.log_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            state.last_offset = Some(*offset);
            let Err(reason) = state.apply(record) else {
                continue;
            };
            self.metrics.skipped.increment(1);
            if self.skipped.fetch_add(1, Ordering::Relaxed) < WARNINGS_MAX {
                let reason = crate::error::short(&reason);
                tracing::warn!(
                    offset = offset.0,
                    reason,
                    "the schema registry skips a record of {TOPIC}"
                );
            }
        }
        self.deletions
            .fetch_add(state.deletions() - deletions, Ordering::Release);
    }

    fn cleared(&self) {
        self.log_bytes.store(0, Ordering::Relaxed);
        self.skipped.store(0, Ordering::Relaxed);
        self.deletions.fetch_add(1, Ordering::Release);
    }

    fn publish(&self, state: &State) {
        if self.shows_size {
            self.metrics
                .set_size(state.subject_count(), state.version_count());
        }
    }
}

/// Connects in the name of the registry. No call is tried twice.
pub(crate) async fn connect(transport: &InProcess) -> Result<AsyncClient, ClientError> {
    let mut config = ClientConfig {
        client_id: SchemaLog::CLIENT_ID.to_owned(),
        connect_timeout: Duration::from_millis(SILENCE_MS),
        patience: Duration::ZERO,
        ..ClientConfig::default()
    };
    config.connection.request_timeout_ms = SILENCE_MS;
    Box::pin(AsyncClient::in_process(transport.clone(), config)).await
}

/// The error of a request whose time is over. `last` is its last failure.
pub(crate) fn late(last: Option<&StoreError>, consequence: &str) -> RegistryError {
    let why = last.unwrap_or(&StoreError::Unavailable(None));
    Code::Timeout.because(format!(
        "The topic {TOPIC} is not available ({why}){consequence}; try again, and see `streambus cluster health`"
    ))
}

/// The error of a change.
impl From<StoreError> for RegistryError {
    fn from(error: StoreError) -> RegistryError {
        match &error {
            StoreError::Unavailable(_) => late(Some(&error), ", and nothing was changed"),
            StoreError::InDoubt(_) => {
                late(Some(&error), ", so the change may or may not take effect")
            }
            StoreError::Refused(ClientError::Unsupported(_)) => Code::Store.because(format!(
                "The node that leads {TOPIC} runs a release without the schema registry; upgrade it"
            )),
            StoreError::Refused(cause) => match cause.code() {
                Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                    Code::TooLarge.because(format!("The change is too large for {cause}"))
                }
                _ => Code::Store.because(format!("The registry cannot write to {cause}")),
            },
        }
    }
}
