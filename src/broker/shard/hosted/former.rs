//! Logs that are no longer replicas: their partition has left the node, or has another lane of it.
//!
//! Such a log stays until [`Proof::lets_go`] says that it may go. Until then it follows the log
//! start of its partition, and may win an unclean election. If it becomes a replica again in any
//! other way, it is copied anew. [`streambus_metadata::tables::former_replicas`] has what the
//! cluster knows of it.

mod reports;

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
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
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::replicas::{LogChecks, SideLog, held_ends, sealed};
use crate::upkeep::Space;
pub use reports::keep_former_replicas;

/// The most that health names.
const NAMED_MAX: usize = 10;

/// A partition, and the number of a lane.
pub(crate) type LogInLane = (PartitionKey, u16);

/// The leader epoch of the last intact record of a log, and the offset after it.
pub(crate) type LogReach = (Option<i32>, i64);

/// See the module.
pub(super) struct FormerReplica {
    /// The lane still asks for its producers when it flushes.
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
    kept: RefCell<BTreeMap<LogInLane, FormerReplica>>,
    /// The logs in these lanes that have a record in the metadata.
    recorded: RefCell<BTreeSet<LogInLane>>,
    /// Notified when either has got a log.
    came: Notify,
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
            came: Notify::default(),
            image: Rc::clone(&base.image),
            lanes: Rc::clone(&base.lanes),
            lease: Rc::clone(&base.lease),
            space: Rc::clone(&base.space),
            checks: Rc::clone(checks),
        };
        base.image.with(|image| {
            for lane in image.table::<tables::FormerReplica>().keys() {
                former.note_record(*lane);
            }
        });
        former
    }

    /// Follows a delta that the image has absorbed.
    pub(crate) fn absorbed(&self, delta: &Delta) {
        for edit in delta.edits::<tables::FormerReplica>() {
            self.note_record(edit.key);
        }
    }

    fn note_record(&self, former: OtherLane) {
        let (key, node, lane) = former;
        if node != self.image.with(NodeView::node) {
            return;
        }
        if self.lanes.get(lane).is_some() && self.record((key, lane)).is_some() {
            self.recorded.borrow_mut().insert((key, lane));
            self.came.notify_all();
        } else {
            self.recorded.borrow_mut().remove(&(key, lane));
        }
    }

    fn record(&self, (key, lane): LogInLane) -> Option<tables::FormerReplica> {
        self.image.with(|image| {
            let records = image.table::<tables::FormerReplica>();
            records.get(&(key, image.node(), lane)).copied()
        })
    }

    pub(super) fn keep(&self, log: LogInLane, former: FormerReplica) {
        let other = self.kept.borrow_mut().insert(log, former);
        assert!(other.is_none(), "{log:?} has left its lane twice");
        self.came.notify_all();
    }

    pub(crate) fn has(&self, log: LogInLane) -> bool {
        self.kept.borrow().contains_key(&log)
    }

    pub(super) fn all(&self) -> Vec<LogInLane> {
        self.kept.borrow().keys().copied().collect()
    }

    pub(super) fn of_topic(&self, topic: TopicId) -> Vec<LogInLane> {
        let [first, last] = [0, i32::MAX].map(|index| PartitionKey { topic, index });
        let kept = self.kept.borrow();
        let own = kept.range((first, 0)..=(last, u16::MAX));
        own.map(|(log, _)| *log).collect()
    }

    /// The state of a log, for the events of its lane.
    pub(crate) fn partition(&self, log: LogInLane) -> Option<RefMut<'_, Partition>> {
        let kept = self.kept.borrow_mut();
        RefMut::filter_map(kept, |kept| Some(&mut kept.get_mut(&log)?.partition)).ok()
    }

    /// A commit has ended that began while the log was a replica.
    pub(crate) fn durable(&self, log: LogInLane, end: Offset) {
        let mut kept = self.kept.borrow_mut();
        if let Some(former) = kept.get_mut(&log).filter(|it| !it.life.is_truncating()) {
            former.partition.durable(end);
        }
    }

    /// A repair may have dropped records from this offset on. Returns whether there is such a log.
    pub(crate) fn note_hole(&self, key: PartitionKey, start: Offset) -> bool {
        let mut kept = self.kept.borrow_mut();
        let own = kept.range_mut((key, 0)..=(key, u16::MAX));
        let mut has_log = false;
        for (_, former) in own {
            former.life.note_hole(start);
            has_log = true;
        }
        has_log
    }

    /// Takes a log that becomes a replica again.
    pub(super) fn resume(&self, log: LogInLane) -> Option<FormerReplica> {
        let mut kept = self.kept.borrow_mut();
        kept.get(&log)
            .filter(|former| !former.life.is_truncating())?;
        kept.remove(&log)
    }

    /// Forgets a log if it may go, or if its disk has failed. Returns whether it has.
    pub(super) fn release(&self, log: LogInLane) -> bool {
        let ends = self.lanes.get(log.1).and_then(|it| held_ends(it, log.0));
        let may_go = ends.is_none_or(|ends| self.proof(log).lets_go(ends.start..ends.end));
        may_go && self.kept.borrow_mut().remove(&log).is_some()
    }

    /// Whether no controller can have decided much that this core does not know.
    fn is_current(&self, image: &NodeView) -> bool {
        image.voters().is_empty()
            || (!self.checks.is_starting() && self.lease.certainty() == Certainty::Sure)
    }

    fn proof(&self, (key, lane): LogInLane) -> Proof {
        if planted::on("drop-a-replica-without-proof") {
            return Proof::GivenUp;
        }
        self.image.with(|image| {
            // The controller may be about to elect a log that has answered its poll.
            let poll = image.table::<LogPoll>().get(&key);
            let is_polled = poll.is_some_and(|poll| poll.winner.is_none());
            if image.place(key).is_some() && (is_polled || !self.is_current(image)) {
                return Proof::None;
            }
            image.former_replica_proof((key, image.node(), lane), |topic| {
                image.topic_settings(topic)
            })
        })
    }

    /// Deletes the records of a log before `start`, because its partition has deleted them. An
    /// empty log needs no proof, and goes.
    fn trim(&self, (key, number): LogInLane, start: Offset) -> Option<()> {
        if planted::on("trim-no-former-replica") {
            return None;
        }
        let mut kept = self.kept.borrow_mut();
        let former = kept.get_mut(&(key, number))?;
        let lane = self.lanes.get(number)?;
        if sealed(lane, key).is_some() {
            // The replacement of this log may be repeated, and needs its start as it is.
            return None;
        }
        if former.life.is_truncating() {
            let start = start.min(lane.ends(key)?.durable_end);
            return lane.retain_from(key, start).map(drop);
        }
        let start = lane.retain_from(key, start.min(former.partition.durable_end()))?;
        // Only committed offsets are deleted. The log may have left before it learned of that.
        former.partition.advance_high_watermark(start);
        let moved = former.partition.advance_log_start(start);
        assert!(moved.is_ok(), "{key} is committed up to {start}");
        Some(())
    }

    /// How far a log reaches. `None` if it can't become a replica.
    fn reach(&self, (key, number): LogInLane) -> Option<LogReach> {
        let kept = self.kept.borrow();
        let former = kept.get(&(key, number));
        let former = former.filter(|it| !it.life.is_truncating())?;
        let lane = self.lanes.get(number)?;
        // A sealed second log replaces the end of the first one, once that is a replica again.
        let (newest, end) = match sealed(lane, key) {
            Some(_) => (SideLog::Second.of(key), held_ends(lane, key)?.end),
            None => (key, former.life.intact_end(former.partition.log_end())),
        };
        let mut epochs = lane.leader_epochs(newest).into_iter();
        let last = epochs.rfind(|(_, start)| *start < end);
        Some((last.map(|(epoch, _)| epoch.0), end.0))
    }

    /// How far the logs of a partition reach that could become its replica.
    pub(crate) fn reaches(&self, key: PartitionKey) -> Vec<(LogReach, u16)> {
        let kept = self.kept.borrow();
        let own = kept.range((key, 0)..=(key, u16::MAX));
        own.filter_map(|(log, _)| Some((self.reach(*log)?, log.1)))
            .collect()
    }

    /// What health says of them.
    pub(crate) fn trouble(&self) -> Option<PartitionTrouble> {
        let kept = self.kept.borrow();
        let named = kept.keys().take(NAMED_MAX).map(|log| self.name_of(*log));
        let is_shown = !kept.is_empty() && self.image.with(|image| self.is_current(image));
        is_shown.then(|| PartitionTrouble {
            kind: PartitionProblem::FormerReplica,
            count: kept.len(),
            example: named.collect::<Vec<_>>().join(", "),
        })
    }

    /// Its partition and its data directory.
    pub(super) fn name_of(&self, (key, lane): LogInLane) -> String {
        let directory = self.lanes.get(lane).map(|it| self.space.directory_of(it));
        format!(
            "{} in {}",
            self.image.name_of(key),
            directory.unwrap_or_default()
        )
    }
}
