//! Takes a **cut**: ends of partitions and offsets of groups that no transaction crosses.
//!
//! 1. All transaction coordinators hold back new commits of transactions on the topics, and finish
//!    the commits that have begun.
//! 2. The group coordinators return their offsets, and the leaders the ends of their partitions.
//! 3. The transaction coordinators release the commits, and confirm that the hold never lapsed.
//!
//! One core asks all others at once, so a hold lasts for one commit and three round trips within
//! the cluster, however far away the client is. Before the hold, each core must answer once. So no
//! commit is held while a core is unreachable, or if the topics have no transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{NodeView, Topic};
use streambus_proto::partition::PartitionKey;
use streambus_proto::recovery::InternalTopic;
use streambus_rules::transactions::HOLD_MAX;
use streambus_shards::{CoreId, Task, now, rng_u64, spawn, timeout, wall_ms};

use crate::remote::RemoteCore;
use crate::remote_asks::{CutEnd, CutFindings, CutOffset, CutStep, TopicList};
use crate::{LongWork, Messenger};

/// Ends of partitions and offsets of groups that no transaction crosses.
#[derive(Debug, Default)]
pub struct Cut {
    /// The end of each partition.
    pub ends: BTreeMap<PartitionKey, CutEnd>,
    /// The committed offsets in these partitions, of each group that commits in transactions.
    pub offsets: Vec<CutOffset>,
    /// A time before the ends were read.
    pub taken_ms: i64,
    /// How long commits were held.
    pub held: Duration,
}

impl Cut {
    /// The ends of a topic of the cut, by partition.
    pub fn ends_of(&self, topic: &Topic) -> impl Iterator<Item = &CutEnd> {
        keys_of(topic).map(|key| &self.ends[&key])
    }
}

/// Why no cut can be taken now. Each cause is temporary, so the caller may retry.
#[derive(Debug, thiserror::Error)]
pub enum CutObstacle {
    /// The leader of this partition is unknown, or does not answer.
    #[error("{0} has no leader that answers")]
    Leader(String),
    /// A group coordinator does not answer.
    #[error("a coordinator of groups does not answer")]
    Groups,
    /// A transaction coordinator does not answer, or can't finish a commit.
    #[error("a coordinator of transactions does not answer, or waits for the markers of a commit")]
    Transactions,
}

/// Takes a cut of these topics. It also has the offsets of groups in `views`, which are stored
/// names of views of these topics.
///
/// # Errors
/// The obstacle to wait for. No commit is held afterwards, except by a core that does not answer.
pub async fn take_cut(
    messenger: &Messenger,
    topics: &[Rc<Topic>],
    views: &[Rc<str>],
) -> Result<Cut, CutObstacle> {
    let taker = CutTaker::new(messenger, topics, views).await?;
    // The task outlives a client that disconnects, so that the commits are released at once.
    spawn(async move { taker.take().await }).lasting().await
}

/// Partitions by the core that leads them.
type ByLeader = BTreeMap<RemoteCore, Vec<PartitionKey>>;

struct CutTaker {
    messenger: Messenger,
    topic_names: TopicList,
    /// Applications keep positions in compacted topics, also without transactions. Such a position
    /// must not be newer than the other records, so these partitions are read first.
    compacted: ByLeader,
    others: ByLeader,
}

impl CutTaker {
    async fn new(
        messenger: &Messenger,
        topics: &[Rc<Topic>],
        views: &[Rc<str>],
    ) -> Result<CutTaker, CutObstacle> {
        let names = topics.iter().map(|topic| &topic.name).chain(views);
        let mut taker = CutTaker {
            messenger: messenger.clone(),
            topic_names: TopicList::new(names.map(|name| &**name)),
            compacted: ByLeader::new(),
            others: ByLeader::new(),
        };
        let image = &messenger.image;
        let mut work = LongWork::default();
        for topic in topics {
            let is_compacted = image.with(|it| it.topic_settings(topic).cleanup_policy.compact);
            let by_leader = if is_compacted {
                &mut taker.compacted
            } else {
                &mut taker.others
            };
            for key in keys_of(topic) {
                let leader = image.leader(key);
                let leader = leader.ok_or_else(|| CutObstacle::Leader(image.name_of(key)))?;
                by_leader.entry(leader).or_default().push(key);
                work.yield_if_needed().await;
            }
        }
        Ok(taker)
    }

    async fn take(&self) -> Result<Cut, CutObstacle> {
        // Without transactions, the ends are a cut already.
        let mut unheld = Cut {
            taken_ms: wall_ms(),
            ..Cut::default()
        };
        self.read_ends(&self.compacted, &mut unheld).await?;
        self.read_ends(&self.others, &mut unheld).await?;
        if !unheld.ends.values().any(|end| end.has_transactions) {
            return Ok(unheld);
        }
        // Make sure that all coordinators answer, before any commit is held.
        self.read_groups().await?;
        self.ask_transactions(CutStep::Probe(self.topic_names.clone()))
            .await?;
        let hold_id = rng_u64();
        let began = now();
        let cut = self.hold_and_read(hold_id).await;
        // Release the commits even if a read has failed.
        let released = self.ask_transactions(CutStep::Release(hold_id)).await;
        let held = began.elapsed();
        let cut = cut?;
        released?;
        Ok(Cut { held, ..cut })
    }

    async fn hold_and_read(&self, hold_id: u64) -> Result<Cut, CutObstacle> {
        let taken_ms = wall_ms();
        self.ask_transactions(CutStep::Hold(hold_id, self.topic_names.clone()))
            .await?;
        // The offsets come first, so that none lies beyond an end.
        let mut cut = Cut {
            offsets: self.read_groups().await?,
            taken_ms,
            ..Cut::default()
        };
        self.read_ends(&self.compacted, &mut cut).await?;
        self.read_ends(&self.others, &mut cut).await?;
        Ok(cut)
    }

    /// Asks all leaders at once where these partitions end, and adds the ends to the cut.
    async fn read_ends(&self, partitions: &ByLeader, cut: &mut Cut) -> Result<(), CutObstacle> {
        let ask = |(core, keys): (&RemoteCore, &Vec<PartitionKey>)| {
            let keys = keys.iter().map(|key| (key.topic.0, key.index));
            self.ask(*core, CutStep::ReadEnds(keys.collect()))
        };
        let asked: Vec<_> = partitions.iter().map(ask).collect();
        for (keys, answer) in partitions.values().zip(asked) {
            let ends = answer.await.ends;
            // A short answer lacks the partitions from this one on.
            if let Some(key) = keys.get(ends.len()) {
                return Err(CutObstacle::Leader(self.messenger.image.name_of(*key)));
            }
            cut.ends.extend(keys.iter().copied().zip(ends));
        }
        Ok(())
    }

    async fn read_groups(&self) -> Result<Vec<CutOffset>, CutObstacle> {
        let step = CutStep::ReadGroups(self.topic_names.clone());
        let found = self.ask_coordinators(InternalTopic::OFFSETS, step).await;
        found.ok_or(CutObstacle::Groups)
    }

    async fn ask_transactions(&self, step: CutStep) -> Result<(), CutObstacle> {
        let found = self.ask_coordinators(InternalTopic::TRANSACTIONS, step);
        found.await.map(drop).ok_or(CutObstacle::Transactions)
    }

    /// Sends a step to the leaders of all partitions of a coordinators' topic. Returns the group
    /// offsets in their answers, or `None` unless the step has succeeded in every partition.
    async fn ask_coordinators(
        &self,
        state_topic: InternalTopic,
        step: CutStep,
    ) -> Option<Vec<CutOffset>> {
        let image = &self.messenger.image;
        let topic = image.with(|image| image.topic(state_topic.name()).cloned());
        let keys: Vec<_> = topic.iter().flat_map(|topic| keys_of(topic)).collect();
        let cores: BTreeSet<_> = keys.iter().filter_map(|key| image.leader(*key)).collect();
        let ask = |core| self.ask(core, step.clone());
        let asked: Vec<_> = cores.into_iter().map(ask).collect();
        let mut covered = BTreeSet::new();
        let mut offsets = Vec::new();
        for answer in asked {
            let findings = answer.await;
            covered.extend(findings.covered);
            offsets.extend(findings.offsets);
        }
        let is_whole = keys.iter().all(|key| covered.contains(&key.index));
        is_whole.then_some(offsets)
    }

    /// Spawns a task that asks a core of any node. Without an answer in time, the findings are
    /// empty.
    fn ask(&self, target: RemoteCore, step: CutStep) -> Task<CutFindings> {
        let (node, core) = target;
        let messenger = self.messenger.clone();
        let answer = async move {
            if node != messenger.image.with(NodeView::node) {
                return messenger.ask_core(target, step).await;
            }
            let answer = messenger.ask(CoreId(core), Box::new(step)).await;
            answer.ok().map(|findings| *findings)
        };
        spawn(async move {
            let answer = timeout(HOLD_MAX, answer).await;
            answer.ok().flatten().unwrap_or_default()
        })
    }
}

fn keys_of(topic: &Topic) -> impl Iterator<Item = PartitionKey> + use<> {
    let id = topic.id;
    let count = topic.partition_count();
    (0..count).map(move |index| PartitionKey { topic: id, index })
}
