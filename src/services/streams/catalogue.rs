//! A node's copy of the stored queries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use streambus_client::driver::{AsyncClient, NewTopic};
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::queries::{CATALOGUE_TOPIC, REPORTS_TOPIC};
use streambus_proto::recovery::InternalTopic;
use streambus_runtime::store::{
    AppendOutcome, StateRules, Store, StoreError, StoreWriter, StoredRecord,
};
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{Instant, timeout_at};

use crate::connector::{Connector, PATIENCE, find_topic};
use crate::definition::Definition;
use crate::error::{QueryError, RefusalKind, Result};

/// By key. `None` stands for a query of a later release.
pub(crate) type Stored = BTreeMap<String, Option<Arc<Definition>>>;

/// What a change does with its key.
pub(crate) enum Decision {
    Keep,
    Put(Box<Definition>),
    Remove,
}

pub(crate) struct Catalogue {
    service: Connector,
    store: Arc<Store<QueryLog>>,
    writer: Mutex<StoreWriter<QueryLog>>,
    /// What was read last.
    pub(crate) stored: watch::Sender<Arc<Stored>>,
}

impl Catalogue {
    pub(crate) fn new(service: Connector) -> Catalogue {
        let stored = watch::Sender::default();
        let store = Arc::new(Store::new(
            QueryLog(stored.clone()),
            Arc::clone(&service.transport),
        ));
        Catalogue {
            service,
            writer: Mutex::new(StoreWriter::new(Arc::clone(&store))),
            store,
            stored,
        }
    }

    /// All changes that were acknowledged before this call.
    pub(crate) async fn current(&self) -> Result<Arc<Stored>> {
        self.store.catch_up(Instant::now() + PATIENCE).await?;
        Ok(Arc::clone(&self.stored.borrow()))
    }

    /// Reads on, with fetches that each wait this long. Never returns.
    pub(crate) async fn follow(&self, wait: Duration) {
        Box::pin(self.store.follow(wait)).await;
    }

    /// Writes what `decide` makes of the current queries. Returns those.
    pub(crate) async fn change(
        &self,
        key: &str,
        decide: impl Fn(&Stored) -> Result<Decision> + Send + Sync,
    ) -> Result<Arc<Stored>> {
        let deadline = Instant::now() + PATIENCE;
        let mut writer = self.writer(deadline).await?;
        self.store.catch_up(deadline).await?;
        // An append fails after the deadline, which ends the loop.
        loop {
            let snapshot = self.store.read().await;
            let stored = Arc::clone(&snapshot.state);
            let end = snapshot.position;
            drop(snapshot);
            let value = match decide(&stored)? {
                Decision::Keep => return Ok(stored),
                Decision::Put(query) => Some(serde_json::to_vec(&query).expect("keys are text")),
                Decision::Remove => None,
            };
            let record = StoredRecord {
                key: key.into(),
                value,
            };
            if writer.append(end, &[record], deadline).await? == AppendOutcome::Committed {
                return Ok(stored);
            }
        }
    }

    async fn writer(&self, deadline: Instant) -> Result<MutexGuard<'_, StoreWriter<QueryLog>>> {
        let locked = timeout_at(deadline, self.writer.lock()).await;
        locked.map_err(|_| StoreError::Unavailable(None).into())
    }

    /// Creates the topics of the catalogue and of the reports, unless they exist.
    pub(crate) async fn prepare(&self) -> Result<()> {
        let mut client = self.service.connect().await?;
        if find_topic(&mut client, REPORTS_TOPIC).await?.is_none() {
            let brief = [("cleanup.policy", "delete"), ("retention.ms", "600000")];
            create_topic(&mut client, &new_topic(REPORTS_TOPIC, 1, &brief), false).await?;
            client.wait_for_topic(REPORTS_TOPIC).await?;
        }
        let deadline = Instant::now() + PATIENCE;
        let shape = self.writer(deadline).await?.prepare(deadline).await?;
        // A user who may create any topic may have been first.
        if shape.expiring_policy.is_some() {
            return Err(RefusalKind::Conflict.because(format!(
                "queries would expire from {CATALOGUE_TOPIC}; a super user runs `streambus topic alter {CATALOGUE_TOPIC} --set cleanup.policy=compact`"
            )));
        }
        Ok(())
    }
}

/// Applies the records of the catalogue, and shows the queries to those who watch them.
struct QueryLog(watch::Sender<Arc<Stored>>);

impl StateRules for QueryLog {
    const TOPIC: InternalTopic = InternalTopic::QUERIES;
    const CLIENT_ID: &'static str = "streambus-query";
    type State = Arc<Stored>;

    fn apply(&self, stored: &mut Arc<Stored>, records: &[(Offset, StoredRecord)]) {
        for (_, record) in records {
            apply(stored, &record.key, record.value.as_deref());
        }
    }

    fn publish(&self, stored: &Arc<Stored>) {
        self.0.send_if_modified(|shown| {
            !Arc::ptr_eq(&std::mem::replace(shown, Arc::clone(stored)), stored)
        });
    }
}

fn apply(stored: &mut Arc<Stored>, key: &[u8], value: Option<&[u8]>) {
    let stored = Arc::make_mut(stored);
    let key = String::from_utf8_lossy(key).into_owned();
    let Some(value) = value else {
        stored.remove(&key);
        return;
    };
    let query = Definition::read(value);
    if query.is_none() {
        tracing::warn!(
            key,
            "a stored query is of a later release, so this node does not run it"
        );
    }
    stored.insert(key, query.map(Arc::new));
}

impl From<StoreError> for QueryError {
    fn from(error: StoreError) -> QueryError {
        RefusalKind::Unavailable.because(match error {
            StoreError::Refused(cause) => return cause.into(),
            StoreError::InDoubt(cause) => format!(
                "the change may or may not be stored ({cause}); `streambus query list` shows it"
            ),
            StoreError::Unavailable(_) => format!(
                "{CATALOGUE_TOPIC}, which holds the queries, does not serve now ({error}); try again, and see `streambus cluster health`"
            ),
        })
    }
}

/// A topic with the cluster's default for its replicas.
pub(crate) fn new_topic(name: &str, partitions: u32, configs: &[(&str, &str)]) -> NewTopic {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    NewTopic {
        name: name.to_owned(),
        partitions: i32::try_from(partitions).ok(),
        configs: configs.iter().map(owned).collect(),
        ..NewTopic::default()
    }
}

/// Returns whether the topic is new.
pub(crate) async fn create_topic(
    client: &mut AsyncClient,
    topic: &NewTopic,
    dry_run: bool,
) -> Result<bool> {
    let creating = client.create_topics(std::slice::from_ref(topic), dry_run);
    match Box::pin(creating).await?.pop() {
        Some((_, Err(refusal))) if refusal.code == ErrorCode::TopicAlreadyExists => Ok(false),
        Some((name, Err(refusal))) => {
            let what = format!("topic {name} can't be created");
            Err(ClientError::Refused { what, refusal }.into())
        }
        _ => Ok(true),
    }
}
