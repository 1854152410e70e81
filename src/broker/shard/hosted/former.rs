//! Logs that are no longer replicas: their partition has left the node, or has another lane of it.
//!
//! Such a log stays until [`Proof::lets_go`] says that it may go. Until then it may become a
//! replica again. It can then win an unclean election, and otherwise it is copied anew.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_metadata::{NodeView, Topic};
use streambus_planted as planted;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_rules::lease::Certainty;
use streambus_rules::partition::Partition;
use streambus_rules::partition::custody::Proof;
use streambus_rules::partition::life::ReplicaLife;
use streambus_telemetry::{PartitionProblem, PartitionTrouble};

use super::HostedPartition;
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::replicas::{LogChecks, held_ends};
use crate::upkeep::Space;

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
    image: Rc<CoreImage>,
    lanes: Rc<Lanes>,
    lease: Rc<NodeLease>,
    space: Rc<Space>,
    checks: Rc<LogChecks>,
}

impl FormerReplicas {
    pub(super) fn new(base: &BaseParts, checks: &Rc<LogChecks>) -> FormerReplicas {
        FormerReplicas {
            kept: RefCell::default(),
            image: Rc::clone(&base.image),
            lanes: Rc::clone(&base.lanes),
            lease: Rc::clone(&base.lease),
            space: Rc::clone(&base.space),
            checks: Rc::clone(checks),
        }
    }

    pub(super) fn keep(&self, log: LogInLane, former: FormerReplica) {
        let other = self.kept.borrow_mut().insert(log, former);
        assert!(other.is_none(), "{log:?} has left its lane twice");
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
            let Some((topic, place)) = image.topic_by_id(key.topic).zip(image.place(key)) else {
                return Proof::GivenUp;
            };
            let (node, is_led) = (image.node(), image.is_led(place));
            let own = place.lane_on(node);
            let has_successor = place.is_complete_on(node)
                && place.slack() == 0
                && image.replica_serves(place, node)
                && image.damage(key, node).is_none();
            match () {
                () if !self.is_current(image) => Proof::None,
                () if has_successor => Proof::Successor,
                () if !is_led => Proof::None,
                () if prefers_leader(image, topic) => Proof::GivenUp,
                () => Proof::Replicas {
                    holders: image.holders(key, place),
                    // No second copy can begin while this log has its lane.
                    assigned: if own == Some(lane) {
                        1
                    } else {
                        image.settled_replicas(key.topic, key.index)
                    },
                },
            }
        })
    }

    /// How far the logs of a partition reach that could become its replica.
    pub(crate) fn reaches(&self, key: PartitionKey) -> Vec<(LogReach, u16)> {
        let kept = self.kept.borrow();
        let own = kept.range((key, 0)..=(key, u16::MAX));
        let reach = |(&(_, lane), former): (&LogInLane, &FormerReplica)| {
            let end = former.life.intact_end(former.partition.log_end());
            let mut epochs = self.lanes.get(lane)?.leader_epochs(key).into_iter();
            let last = epochs.rfind(|(_, start)| *start < end);
            (!former.life.is_truncating()).then(|| ((last.map(|(epoch, _)| epoch.0), end.0), lane))
        };
        own.filter_map(reach).collect()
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

/// Whether the user has chosen the leader's records over those of any other replica.
fn prefers_leader(image: &NodeView, topic: &Topic) -> bool {
    image.topic_settings(topic).unclean_leader_election_enable
}
