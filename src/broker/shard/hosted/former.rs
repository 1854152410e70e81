//! Former replicas: logs whose partition was reassigned to other nodes, or to another lane here.
//!
//! Such a log stays until [`Proof::lets_go`] allows its deletion. Until then its log start follows
//! the partition's, and it may win an unclean election. If it becomes a replica again in any other
//! way, its records are copied anew. [`streambus_metadata::tables::former_replicas`] has what the
//! cluster knows of such logs.

mod reports;

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;

use streambus_metadata::tables::core_moves::OtherLane;
use streambus_metadata::tables::{self, LogPoll};
use streambus_metadata::{Delta, NodeView};
use streambus_planted as planted;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_rules::lease::Certainty;
use streambus_rules::partition::Partition;
use streambus_rules::partition::custody::Proof;
use streambus_rules::partition::life::ReplicaLife;
use streambus_shards::sync::Notify;
use streambus_telemetry::{PartitionProblem, PartitionTrouble};

use super::HostedPartition;
use crate::asks::FoundReplica;
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::replicas::{LogChecks, SideLog, held_ends, sealed};
use crate::upkeep::Space;
pub use reports::keep_former_replicas;

/// The most former replicas that the health report names.
const NAMED_MAX: usize = 10;

/// Identifies a log on this node. A partition may have logs in several lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogInLane {
    pub(super) key: PartitionKey,
    pub(super) lane: u16,
}

impl LogInLane {
    /// The range that contains the logs of these partitions in all lanes.
    fn range(first: PartitionKey, last: PartitionKey) -> RangeInclusive<LogInLane> {
        let start = LogInLane {
            key: first,
            lane: 0,
        };
        let end = LogInLane {
            key: last,
            lane: u16::MAX,
        };
        start..=end
    }
}

/// The leader epoch of the last intact record of a log, and the offset after that record. An
/// unclean election prefers the log with the largest pair.
pub(crate) type LogReach = (Option<i32>, i64);

/// The state of one former replica.
pub(super) struct FormerReplica {
    /// Kept because the lane still asks for the producer state when it flushes.
    pub(super) partition: Partition,
    pub(super) life: ReplicaLife,
}

impl FormerReplica {
    pub(super) fn of(hosted: HostedPartition) -> FormerReplica {
        FormerReplica::new(hosted.partition, hosted.life)
    }

    pub(super) fn recovered(partition: Partition) -> FormerReplica {
        FormerReplica::new(partition, ReplicaLife::new(false))
    }

    fn new(partition: Partition, mut life: ReplicaLife) -> FormerReplica {
        life.leave();
        FormerReplica { partition, life }
    }
}

/// The former replicas in the lanes of one core.
pub(crate) struct FormerReplicas {
    /// The logs that are on the disks.
    kept: RefCell<BTreeMap<LogInLane, FormerReplica>>,
    /// The logs in this core's lanes that the metadata list as former replicas.
    recorded: RefCell<BTreeSet<LogInLane>>,
    /// Notified when `kept` or `recorded` gains a log.
    added: Notify,
    image: Rc<CoreImage>,
    lanes: Rc<Lanes>,
    lease: Rc<NodeLease>,
    space: Rc<Space>,
    checks: Rc<LogChecks>,
}

impl FormerReplicas {
    pub(super) fn new(base: &BaseParts, checks: &Rc<LogChecks>) -> FormerReplicas {
        let former = FormerReplicas {
            kept: RefCell::default(),
            recorded: RefCell::default(),
            added: Notify::default(),
            image: Rc::clone(&base.image),
            lanes: Rc::clone(&base.lanes),
            lease: Rc::clone(&base.lease),
            space: Rc::clone(&base.space),
            checks: Rc::clone(checks),
        };
        base.image.with(|image| {
            for record_key in image.table::<tables::FormerReplica>().keys() {
                former.update_recorded(*record_key);
            }
        });
        former
    }

    /// Updates `recorded` from a delta that the image has absorbed.
    pub(crate) fn absorbed(&self, delta: &Delta) {
        for edit in delta.edits::<tables::FormerReplica>() {
            self.update_recorded(edit.key);
        }
    }

    /// Notes whether the metadata list one log of this core as a former replica. The task that
    /// reports former replicas uses `recorded` to correct the metadata without a scan of them.
    fn update_recorded(&self, record_key: OtherLane) {
        let (key, node, lane) = record_key;
        if node != self.image.with(NodeView::node) {
            return;
        }
        let log = LogInLane { key, lane };
        if self.lanes.get(lane).is_some() && self.metadata_record(log).is_some() {
            self.recorded.borrow_mut().insert(log);
            self.added.notify_all();
        } else {
            self.recorded.borrow_mut().remove(&log);
        }
    }

    fn metadata_record(&self, log: LogInLane) -> Option<tables::FormerReplica> {
        self.image.with(|image| {
            let records = image.table::<tables::FormerReplica>();
            records.get(&(log.key, image.node(), log.lane)).copied()
        })
    }

    pub(super) fn insert(&self, log: LogInLane, former: FormerReplica) {
        let other = self.kept.borrow_mut().insert(log, former);
        assert!(other.is_none(), "{log:?} has left its lane twice");
        self.added.notify_all();
    }

    pub(crate) fn has(&self, key: PartitionKey, lane: u16) -> bool {
        self.kept.borrow().contains_key(&LogInLane { key, lane })
    }

    pub(super) fn all(&self) -> Vec<LogInLane> {
        self.kept.borrow().keys().copied().collect()
    }

    pub(super) fn of_topic(&self, topic: TopicId) -> Vec<LogInLane> {
        let key = |index| PartitionKey { topic, index };
        let kept = self.kept.borrow();
        let of_topic = kept.range(LogInLane::range(key(0), key(i32::MAX)));
        of_topic.map(|(log, _)| *log).collect()
    }

    /// The state of a log, for the events of its lane.
    pub(crate) fn partition(&self, key: PartitionKey, lane: u16) -> Option<RefMut<'_, Partition>> {
        let log = LogInLane { key, lane };
        let kept = self.kept.borrow_mut();
        RefMut::filter_map(kept, |kept| Some(&mut kept.get_mut(&log)?.partition)).ok()
    }

    /// Advances the durable end of a log, after a commit that began while the log was a replica.
    pub(crate) fn durable(&self, key: PartitionKey, lane: u16, end: Offset) {
        let mut kept = self.kept.borrow_mut();
        let former = kept.get_mut(&LogInLane { key, lane });
        if let Some(former) = former.filter(|it| !it.life.is_truncating()) {
            former.partition.durable(end);
        }
    }

    /// Records that a repair may have dropped a partition's records from `start` on. Returns
    /// whether the partition has a former replica here.
    pub(crate) fn note_hole(&self, key: PartitionKey, start: Offset) -> bool {
        let mut kept = self.kept.borrow_mut();
        let mut has_log = false;
        for (_, former) in kept.range_mut(LogInLane::range(key, key)) {
            former.life.note_hole(start);
            has_log = true;
        }
        has_log
    }

    /// Removes and returns a log that becomes a replica again. A log that left during a truncation
    /// stays.
    pub(super) fn resume(&self, key: PartitionKey, lane: u16) -> Option<FormerReplica> {
        let log = LogInLane { key, lane };
        let mut kept = self.kept.borrow_mut();
        if kept.get(&log)?.life.is_truncating() {
            return None;
        }
        kept.remove(&log)
    }

    /// Forgets a log if it may be deleted, or if its disk has failed. Returns whether the log was
    /// forgotten. The caller then deletes it from the lane.
    pub(super) fn remove_if_deletable(&self, log: LogInLane) -> bool {
        let lane = self.lanes.get(log.lane);
        let ends = lane.and_then(|lane| held_ends(lane, log.key));
        let is_deletable = ends.is_none_or(|ends| self.proof(log).lets_go(ends.start..ends.end));
        if !is_deletable {
            return false;
        }
        self.kept.borrow_mut().remove(&log).is_some()
    }

    /// Whether the image is recent: the node is standalone, or has started and holds a lease.
    fn image_is_current(&self, image: &NodeView) -> bool {
        image.voters().is_empty()
            || (!self.checks.is_starting() && self.lease.certainty() == Certainty::Sure)
    }

    /// What proves that the records of a log are no longer needed.
    fn proof(&self, log: LogInLane) -> Proof {
        let LogInLane { key, lane } = log;
        if planted::on("drop-a-replica-without-proof") {
            return Proof::GivenUp;
        }
        self.image.with(|image| {
            // The controller may be about to elect a log that has answered its poll.
            let poll = image.table::<LogPoll>().get(&key);
            let is_polled = poll.is_some_and(|poll| poll.winner.is_none());
            if image.place(key).is_some() && (is_polled || !self.image_is_current(image)) {
                return Proof::None;
            }
            image.former_replica_proof((key, image.node(), lane), |topic| {
                image.topic_settings(topic)
            })
        })
    }

    /// Deletes the records of a log before `start`, because its partition has deleted them. A log
    /// that becomes empty needs no proof, so the next check deletes it.
    fn trim(&self, log: LogInLane, start: Offset) -> Option<()> {
        if planted::on("trim-no-former-replica") {
            return None;
        }
        let key = log.key;
        let mut kept = self.kept.borrow_mut();
        let former = kept.get_mut(&log)?;
        let lane = self.lanes.get(log.lane)?;
        if sealed(lane, key).is_some() {
            // A sealed second log may still replace this one, and needs its log start unchanged.
            return None;
        }
        if former.life.is_truncating() {
            let start = start.min(lane.ends(key)?.durable_end);
            return lane.retain_from(key, start).map(drop);
        }
        let start = lane.retain_from(key, start.min(former.partition.durable_end()))?;
        // The leader deletes only committed offsets. This log may have left before it learned that
        // they were committed.
        former.partition.advance_high_watermark(start);
        let moved = former.partition.advance_log_start(start);
        assert!(moved.is_ok(), "{key} is committed up to {start}");
        Some(())
    }

    /// How far a log reaches. `None` if it can't become a replica.
    fn reach(&self, log: LogInLane) -> Option<LogReach> {
        let key = log.key;
        let kept = self.kept.borrow();
        let former = kept.get(&log).filter(|it| !it.life.is_truncating())?;
        let lane = self.lanes.get(log.lane)?;
        // A sealed second log replaces the end of the first one, once that is a replica again.
        let (newest_log, end) = match sealed(lane, key) {
            Some(_) => (SideLog::Second.of(key), held_ends(lane, key)?.end),
            None => (key, former.life.intact_end(former.partition.log_end())),
        };
        let mut epochs = lane.leader_epochs(newest_log).into_iter();
        let last = epochs.rfind(|(_, start)| *start < end);
        Some((last.map(|(epoch, _)| epoch.0), end.0))
    }

    /// The logs of a partition that could become its replica.
    pub(crate) fn electable(&self, key: PartitionKey) -> Vec<FoundReplica> {
        let kept = self.kept.borrow();
        let logs = kept.range(LogInLane::range(key, key));
        let found = logs.filter_map(|(log, _)| {
            let reach = self.reach(*log)?;
            let lane = log.lane;
            Some(FoundReplica { key, reach, lane })
        });
        found.collect()
    }

    /// The entry of the former replicas in the health report, if there are any.
    pub(crate) fn trouble(&self) -> Option<PartitionTrouble> {
        let kept = self.kept.borrow();
        let named = kept.keys().take(NAMED_MAX).map(|log| self.name_of(*log));
        let is_shown = !kept.is_empty() && self.image.with(|image| self.image_is_current(image));
        is_shown.then(|| PartitionTrouble {
            kind: PartitionProblem::FormerReplica,
            count: kept.len(),
            example: named.collect::<Vec<_>>().join(", "),
        })
    }

    /// Names a log for messages, by its partition and its data directory.
    pub(super) fn name_of(&self, log: LogInLane) -> String {
        let LogInLane { key, lane } = log;
        let directory = self.lanes.get(lane).map(|it| self.space.directory_of(it));
        format!(
            "{} in {}",
            self.image.name_of(key),
            directory.unwrap_or_default()
        )
    }
}
