//! What producers and consumers share: a task for each leader, and the search for leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use tokio::sync::Notify;

use super::Cluster;
use crate::driver::AsyncClient;
use crate::driver::fencing::SILENCE_MS;
use crate::driver::link::Link;
use crate::error::{ClientError, Refusal, refusal};
use crate::router::{Broker, ClusterView};

/// How often the task that finds the leaders looks for silence and for timeouts.
pub(super) const TICK: Duration = Duration::from_millis(250);
/// The same while something is missing, and the pause after a failed connection.
pub(super) const RETRY: Duration = Duration::from_millis(100);
/// A wait that only a wake-up or a request's timeout ends.
pub(super) const LONG: Duration = Duration::from_mins(1);
/// How often topics are asked for, so that new partitions are noticed.
pub(super) const REFRESH_EVERY_MS: u64 = 30_000;

/// The signals of one leader's task.
#[derive(Debug)]
pub(super) struct LeaderPost {
    pub(super) broker: BrokerId,
    /// It may have work.
    pub(super) wake: Notify,
    /// It shall close its connection.
    pub(super) abandon: Notify,
    /// When its broker counts as silent.
    silent_ms: AtomicU64,
}

impl LeaderPost {
    /// Notes until when an answer is expected, if one is awaited.
    pub(super) fn expect(&self, until_ms: Option<u64>) {
        self.silent_ms.store(until_ms.unwrap_or(u64::MAX), Relaxed);
    }

    pub(super) async fn connect(
        &self,
        cluster: &Cluster,
        address: Option<Broker>,
    ) -> Result<Link, ClientError> {
        let gone = || ClientError::GaveUp(format!("broker {} is not in the cluster", self.broker));
        self.expect(Some(cluster.now_ms() + SILENCE_MS));
        let link = cluster.seed.dial(&address.ok_or_else(gone)?).await;
        self.expect(None);
        link
    }
}

/// The tasks of all leaders that were needed so far.
#[derive(Debug, Default)]
pub(super) struct LeaderPosts {
    posts: BTreeMap<BrokerId, Arc<LeaderPost>>,
    doubted_ms: u64,
}

impl LeaderPosts {
    /// A post for a broker that has none. The caller starts its task.
    pub(super) fn add(&mut self, broker: BrokerId) -> Option<Arc<LeaderPost>> {
        if self.posts.contains_key(&broker) {
            return None;
        }
        let post = Arc::new(LeaderPost {
            broker,
            wake: Notify::new(),
            abandon: Notify::new(),
            silent_ms: AtomicU64::new(u64::MAX),
        });
        self.posts.insert(broker, Arc::clone(&post));
        Some(post)
    }

    /// Returns whether the broker has a task.
    pub(super) fn wake(&self, broker: Option<BrokerId>) -> bool {
        let post = broker.and_then(|broker| self.posts.get(&broker));
        post.map(|post| post.wake.notify_one()).is_some()
    }

    pub(super) fn wake_all(&self) {
        self.posts.values().for_each(|post| post.wake.notify_one());
    }

    pub(super) fn silent(&self, now_ms: u64) -> impl Iterator<Item = &Arc<LeaderPost>> {
        let posts = self.posts.values();
        posts.filter(move |post| post.silent_ms.load(Relaxed) <= now_ms)
    }

    /// Whether it is time to ask the cluster about a silent broker.
    pub(super) fn doubt(&mut self, now_ms: u64) -> bool {
        let is_due = now_ms >= self.doubted_ms && self.silent(now_ms).next().is_some();
        if is_due {
            self.doubted_ms = now_ms + SILENCE_MS / 2;
        }
        is_due
    }
}

/// The cluster, and why it names no partitions of some topics.
pub(super) type TopicNews = (ClusterView, BTreeMap<Arc<str>, Refusal>);

pub(super) async fn look_at(
    client: &mut AsyncClient,
    topics: &[Arc<str>],
) -> Result<TopicNews, ClientError> {
    let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
    let (view, reply) = client.refresh_with_reply(Some(&names)).await?;
    let mut refusals = BTreeMap::new();
    for topic in &reply.read()?.topics {
        let refused = refusal(topic.error_code, None);
        let refused = refused.filter(|it| it.code != ErrorCode::LeaderNotAvailable);
        refusals.extend(topic.name.as_deref().map(Arc::from).zip(refused));
    }
    Ok((view, refusals))
}
