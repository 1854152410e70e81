//! What the threads of one link share on one node.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_client::mirror::{MirrorLink, MirrorState, MirroredTopic};
use streambus_client::security::Security;
use streambus_proto::ids::TopicId;
use streambus_proto::in_process::{Caller, Entry, MIRROR_SERVICE};
use streambus_runtime::Service;
pub(crate) use streambus_runtime::lock;
use streambus_telemetry::MirrorMetrics;

use crate::error::{MirrorError, Result};
use crate::options::LinkOptions;
use crate::pull::Slot;
use crate::report::LAG_MS_MIN;
use crate::requests::now_ms;
use crate::schema_guard::SchemaGuard;
use crate::secret::LinkSecret;
use crate::settings::{LinkSelection, LinkSettings};
use crate::source::client_config;

/// Failures are reported once they have gone on for this long. A leader election takes less.
const FAILURE_REPORTED_AFTER: Duration = Duration::from_secs(3);
/// Two failures that are further apart than this belong to different streaks.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(8);

/// Starts a thread that is never joined, because it may be stuck in a request to a silent source.
/// After a panic on the thread, all links of this node restart.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<Thread> {
    let service = Service::current().expect("only the service's threads start others");
    let started = service.spawn(name, work);
    let started = started.map_err(|refused| MirrorError::Conflict(refused.to_string()))?;
    Ok(started.thread().clone())
}

/// An in-process client of this node, with the rights of a service. Connects at its first use.
pub(crate) struct LocalClient {
    entry: Arc<dyn Entry>,
    client: Option<Client>,
}

impl LocalClient {
    pub(crate) fn new(entry: &Arc<dyn Entry>) -> LocalClient {
        LocalClient {
            entry: Arc::clone(entry),
            client: None,
        }
    }

    pub(crate) fn client(&mut self) -> Result<&mut Client> {
        let client = if let Some(client) = self.client.take() {
            client
        } else {
            let caller = Caller::service(MIRROR_SERVICE, None);
            Client::in_process(Arc::clone(&self.entry), caller, client_config(true))?
        };
        Ok(self.client.insert(client))
    }
}

/// Failures that have followed each other within [`FAILURE_GAP_MAX`].
struct FailureStreak {
    first: Instant,
    last: Instant,
    last_message: String,
}

/// A running link. Its settings and its secret are fixed: after a change of either, the supervisor
/// replaces the whole value.
pub(crate) struct ActiveLink {
    pub(crate) name: String,
    pub(crate) settings: LinkSettings,
    pub(crate) selection: LinkSelection,
    pub(crate) security: Security,
    pub(crate) created_ms: i64,
    /// Each topic of the link was still being copied at this time. The value is 0 if the link has
    /// inherited topics from a deleted link, because their pause has an unknown length.
    pub(crate) followed_ms: i64,
    /// Whether the link was promoted or failed over, and runs only for a `verify` job.
    has_ended: bool,
    pub(crate) entry: Arc<dyn Entry>,
    pub(crate) metrics: MirrorMetrics,
    /// The partitions that this node leads, by local topic id and partition index.
    pub(crate) slots: Mutex<BTreeMap<(TopicId, i32), Arc<Slot>>>,
    /// The thread that gives partitions to fetchers.
    pub(crate) dispatcher: OnceLock<Thread>,
    pub(crate) schema_guard: SchemaGuard,
    secret: Option<Vec<u8>>,
    /// The link's topics, as the node last knew them.
    topics: Mutex<Arc<Vec<MirroredTopic>>>,
    is_paused: AtomicBool,
    is_shut_down: AtomicBool,
    /// The time of the cut that a failover would rewind to. Only the link's follower sets it.
    rewind_time_ms: Mutex<Option<i64>>,
    failures: Mutex<Option<FailureStreak>>,
}

impl ActiveLink {
    pub(crate) fn new(
        link: &MirrorLink,
        options: &LinkOptions,
        entry: &Arc<dyn Entry>,
        metrics: MirrorMetrics,
    ) -> Result<ActiveLink> {
        let secret = link.secret.as_ref().map(|secret| secret.0.clone());
        let security = match secret.as_deref().filter(|bytes| !bytes.is_empty()) {
            None => Security::default(),
            Some(bytes) => match serde_json::from_slice::<LinkSecret>(bytes) {
                Ok(secret) if secret.source == options.settings.source => {
                    secret.security.client_security()?
                }
                _ => {
                    let message = "its secret is for another source; give it again with `streambus mirror update`";
                    return Err(MirrorError::Conflict(message.to_owned()));
                }
            },
        };
        Ok(ActiveLink {
            name: link.name.clone(),
            settings: options.settings.clone(),
            selection: options.settings.selection()?,
            security,
            created_ms: options.created_ms,
            followed_ms: if options.inherits_topics {
                0
            } else {
                options.created_ms
            },
            has_ended: options.ending.is_some(),
            entry: Arc::clone(entry),
            metrics,
            slots: Mutex::default(),
            dispatcher: OnceLock::new(),
            schema_guard: SchemaGuard::default(),
            secret,
            topics: Mutex::default(),
            is_paused: AtomicBool::new(options.is_paused),
            is_shut_down: AtomicBool::new(false),
            rewind_time_ms: Mutex::default(),
            failures: Mutex::default(),
        })
    }

    /// Whether the threads can go on with this version of the link, without a restart.
    pub(crate) fn is_up_to_date(&self, link: &MirrorLink, options: &LinkOptions) -> bool {
        let secret = link.secret.as_ref().map(|secret| &secret.0);
        self.settings == options.settings
            && self.created_ms == options.created_ms
            && self.secret.as_ref() == secret
            && options.ending.is_some() == self.has_ended
            && (!self.has_ended || options.job.is_some())
    }

    /// Applies a change of the metadata. Wakes the dispatcher, because a leader may have moved.
    pub(crate) fn update(&self, is_paused: bool, topics: Vec<MirroredTopic>) {
        self.is_paused.store(is_paused, Ordering::Relaxed);
        *lock(&self.topics) = Arc::new(topics);
        self.wake_dispatcher();
    }

    pub(crate) fn topics(&self) -> Arc<Vec<MirroredTopic>> {
        Arc::clone(&lock(&self.topics))
    }

    /// Whether the link has taken over the topics of a deleted link of the same name.
    pub(crate) fn inherits_topics(&self) -> bool {
        self.followed_ms < self.created_ms
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    pub(crate) fn is_shut_down(&self) -> bool {
        self.is_shut_down.load(Ordering::Relaxed)
    }

    /// Asks the link's threads to end, without waiting for them.
    pub(crate) fn shut_down(&self) {
        self.is_shut_down.store(true, Ordering::Relaxed);
        self.metrics.set(0, 0, 0);
        self.wake_dispatcher();
    }

    /// Makes the dispatcher run its next round early.
    pub(crate) fn wake_dispatcher(&self) {
        if let Some(thread) = self.dispatcher.get() {
            thread.unpark();
        }
    }

    /// Records a failure that a retry may overcome. Logs one warning for each streak that lasts for
    /// [`FAILURE_REPORTED_AFTER`].
    pub(crate) fn record_failure(&self, error: &MirrorError) {
        let now = Instant::now();
        let mut failures = lock(&self.failures);
        let (first, previous) = match &*failures {
            Some(streak) if now - streak.last < FAILURE_GAP_MAX => (streak.first, streak.last),
            _ => (now, now),
        };
        let was_reported = previous - first >= FAILURE_REPORTED_AFTER;
        if !was_reported && now - first >= FAILURE_REPORTED_AFTER && !self.is_shut_down() {
            tracing::warn!(link = self.name, %error, "a mirror does not advance");
        }
        *failures = Some(FailureStreak {
            first,
            last: now,
            last_message: error.to_string(),
        });
    }

    /// The message of the last failure, if failures have lasted for a while and still go on.
    pub(crate) fn persistent_failure(&self) -> Option<String> {
        let failures = lock(&self.failures);
        let streak = failures.as_ref()?;
        let has_lasted = streak.last - streak.first >= FAILURE_REPORTED_AFTER;
        let goes_on = streak.last.elapsed() < FAILURE_REPORTED_AFTER;
        (has_lasted && goes_on).then(|| streak.last_message.clone())
    }

    pub(crate) fn set_rewind_time_ms(&self, at_ms: Option<i64>) {
        *lock(&self.rewind_time_ms) = at_ms;
    }

    /// Publishes the lag of the partitions that this node leads, and the count of stopped topics.
    pub(crate) fn update_metrics(&self) {
        let now_ms = now_ms();
        let mut records = 0;
        let cut_age_ms = lock(&self.rewind_time_ms).map(|at_ms| now_ms - at_ms);
        let mut lag_ms = cut_age_ms.filter(|ms| *ms >= LAG_MS_MIN).unwrap_or(0);
        for slot in lock(&self.slots).values() {
            let state = slot.state();
            if state.is_missing_at_source {
                continue;
            }
            records += state.pull.lag_records().unwrap_or(0);
            lag_ms = lag_ms.max(state.pull.lag_ms(now_ms));
        }
        let topics = self.topics();
        let stopped = topics
            .iter()
            .filter(|topic| topic.state == MirrorState::Stopped);
        self.metrics.set(records, lag_ms, stopped.count());
    }
}
