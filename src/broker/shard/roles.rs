//! The roles that this core has for partitions, and who is informed of changes.
//!
//! A core hosts a partition whose log is on one of its lanes, as the leader or as a follower.
//! Absorbing a delta of the metadata creates [`RoleEvent`]s, which start and stop the coordinators.
//! Other state needs no events. The producer and replica state are part of the hosted partition,
//! and change with its role. Retention reads the role at each pass.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};

use streambus_metadata::tables::ViewDefinition;
use streambus_metadata::{Change, Delta, Image, NodeId, PartitionPlace};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_rules::groups::Answer;
use streambus_rules::partition::producers::TransactionEnd;
use streambus_storage::PartitionKey;

use super::Shard;
use super::asks::CoordinatorRequest;
use super::hosted::Partitions;
use super::image::CoreImage;
use super::leader_log::LeaderLog;
use super::parts::BaseParts;
use super::remote_asks::{AboutMember, CutFindings, CutStep, SessionAdvice};

/// The role of a core for a partition that it hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// This core leads the partition, and serves its producers and consumers.
    Leader(LeaderEpoch),
    /// Copies the log of the leader, which is on another node.
    Follower(LeaderEpoch, NodeId),
}

impl Role {
    /// The role of `node` for the partition at this place. `None` if the node has no replica of it.
    pub(super) fn of(node: NodeId, place: &PartitionPlace) -> Option<Role> {
        // If the ISR is empty, the last leader waits for an election like a follower.
        if place.leader == node && !place.in_sync.is_empty() {
            Some(Role::Leader(place.leader_epoch))
        } else if place.lane_on(node).is_some() {
            Some(Role::Follower(place.leader_epoch, place.leader))
        } else {
            None
        }
    }

    /// The leader's node. `None` if this node leads.
    pub(crate) fn leader(self) -> Option<NodeId> {
        match self {
            Role::Leader(_) => None,
            Role::Follower(_, leader) => Some(leader),
        }
    }

    pub(super) fn epoch(self) -> LeaderEpoch {
        match self {
            Role::Leader(epoch) | Role::Follower(epoch, _) => epoch,
        }
    }
}

/// The start or end of a role. A change to another role or to a later leader epoch is two events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RoleEvent {
    /// This core leads the partition under this epoch.
    BecameLeader(PartitionKey, LeaderEpoch),
    /// This core follows the leader on that node.
    BecameFollower(PartitionKey, LeaderEpoch, NodeId),
    /// The previous role of this core has ended.
    Resigned(PartitionKey),
}

impl RoleEvent {
    /// The events that lead from the role `before` to the role `now`.
    pub(super) fn between(
        key: PartitionKey,
        before: Option<Role>,
        now: Option<Role>,
    ) -> impl Iterator<Item = RoleEvent> {
        let begin_event = |role| match role {
            Role::Leader(epoch) => RoleEvent::BecameLeader(key, epoch),
            Role::Follower(epoch, leader) => RoleEvent::BecameFollower(key, epoch, leader),
        };
        let has_changed = before != now;
        let ended = before.map(|_| RoleEvent::Resigned(key));
        let begun = now.map(begin_event);
        ended.into_iter().chain(begun).filter(move |_| has_changed)
    }
}

/// The pending answer to a request for a coordinator.
pub type AnswerFuture = Pin<Box<dyn Future<Output = Result<Answer, ErrorCode>>>>;

/// Keeps state for the partitions of a topic on the core that leads them. Coordinators implement
/// this.
///
/// The methods are called while a delta is absorbed. They may call the shard, and must not block.
pub trait LeadershipObserver {
    /// This core now leads a partition of the topic. `log` reads and writes its log.
    fn became_leader(&self, log: LeaderLog);

    /// This core no longer leads the partition, or no longer under the same leader epoch. The
    /// partition's [`LeaderLog`] fails from now on. Also called when a follower's role ends.
    fn resigned(&self, key: PartitionKey);

    /// Handles a request that arrived on another core of this node.
    fn handle(self: Rc<Self>, request: Box<CoordinatorRequest>) -> AnswerFuture;

    /// The partition of `__consumer_offsets` for a group. Only the group coordinator returns one.
    fn partition_of_group(&self, _group: &str) -> Option<PartitionKey> {
        None
    }

    /// Advises a share session how many records to hand out. Only the group coordinator does so.
    fn advise(self: Rc<Self>, _about: AboutMember) -> Pin<Box<dyn Future<Output = SessionAdvice>>> {
        Box::pin(std::future::ready(SessionAdvice::None))
    }

    /// Carries out this coordinator's part of one step of a cut: see [`crate::cut`].
    fn take_cut_step(self: Rc<Self>, _step: CutStep) -> Pin<Box<dyn Future<Output = CutFindings>>> {
        Box::pin(std::future::ready(CutFindings::default()))
    }

    /// The core's image has absorbed this delta. `deleted` has what the delta deleted.
    fn absorbed(&self, delta: &Delta, deleted: &[DeletedName]);

    /// The marker of a transaction was appended to a partition of the topic. The marker is
    /// committed once the high watermark reaches `log_end`.
    fn transaction_ended(&self, key: PartitionKey, end: &TransactionEnd, log_end: Offset);

    /// Updates the observer's metrics. Called twice a second, so it must be quick.
    fn report(&self) {}
}

/// A topic or a view that a delta has deleted.
#[derive(Debug)]
pub struct DeletedName {
    /// Its stored name.
    pub name: Rc<str>,
    /// Its id.
    pub id: TopicId,
}

impl DeletedName {
    /// All that a delta deletes. `image` must still be the state before the delta.
    pub(super) fn all(image: &Image, delta: &Delta) -> Vec<DeletedName> {
        let topics = delta.changes.iter().filter_map(|change| match change {
            Change::TopicDeleted { id } => Some(*id),
            _ => None,
        });
        let edits = delta.edits::<ViewDefinition>();
        let views = edits.filter(|edit| edit.record.is_none());
        let ids = topics.chain(views.map(|edit| edit.key.1));
        ids.filter_map(|id| {
            let name = Rc::clone(image.topic_or_view_by_id(id)?.name());
            Some(DeletedName { name, id })
        })
        .collect()
    }
}

/// The observers of one core, with the names of their topics.
pub struct Observers {
    all: RefCell<Vec<(&'static str, Weak<dyn LeadershipObserver>)>>,
    /// Used only to create the [`LeaderLog`]s that observers get.
    shard: Weak<Shard>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
}

impl Observers {
    pub(super) fn new(base: &BaseParts, shard: &Weak<Shard>) -> Observers {
        Observers {
            all: RefCell::default(),
            shard: Weak::clone(shard),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
        }
    }

    /// Passes a delta of the metadata to all observers.
    pub(super) fn absorbed(&self, delta: &Delta, deleted: &[DeletedName]) {
        let observers = self.all.borrow().clone();
        for observer in observers
            .iter()
            .filter_map(|(_, observer)| observer.upgrade())
        {
            observer.absorbed(delta, deleted);
        }
    }

    /// Lets all observers update their metrics.
    pub(super) fn report(&self) {
        let observers = self.all.borrow();
        for observer in observers.iter().filter_map(|(_, one)| one.upgrade()) {
            observer.report();
        }
    }

    /// The observers of a topic, except those that were dropped.
    pub(super) fn of(&self, topic: &str) -> Vec<Rc<dyn LeadershipObserver>> {
        let observers = self.all.borrow();
        let own = observers.iter().filter(|(name, _)| *name == topic);
        own.filter_map(|(_, observer)| observer.upgrade()).collect()
    }

    fn notify_became_leader(
        &self,
        observer: &dyn LeadershipObserver,
        key: PartitionKey,
        epoch: LeaderEpoch,
    ) {
        // If the shard is gone, the core is shutting down.
        if let Some(shard) = self.shard.upgrade() {
            observer.became_leader(LeaderLog::new(shard, key, epoch));
        }
    }

    /// Calls `observer` for each partition of a topic that this core leads now or later, until the
    /// observer is dropped.
    pub fn observe_leadership(&self, topic: &'static str, observer: &Rc<dyn LeadershipObserver>) {
        let entry = (topic, Rc::downgrade(observer));
        self.all.borrow_mut().push(entry);
        let topic = self
            .image
            .with(|image| image.topic(topic).map(|topic| topic.id));
        for key in self.partitions.led_keys() {
            let led = self
                .partitions
                .led(key)
                .filter(|_| Some(key.topic) == topic);
            let epoch = led.map(|led| led.partition.leader_epoch());
            if let Some(epoch) = epoch {
                self.notify_became_leader(observer.as_ref(), key, epoch);
            }
        }
    }

    /// Notifies the observers of a partition's topic that a transaction marker was appended.
    pub(super) fn notify_transaction_end(
        &self,
        key: PartitionKey,
        end: &TransactionEnd,
        log_end: Offset,
    ) {
        let topic = self
            .image
            .with(|image| image.topic_by_id(key.topic).cloned());
        let observers = topic.map(|topic| self.of(&topic.name));
        for observer in observers.into_iter().flatten() {
            observer.transaction_ended(key, end, log_end);
        }
    }

    /// Notifies the observers of a topic that this core has gained or lost roles.
    pub(super) fn notify_role_changes(&self, topic: &str, events: &[RoleEvent]) {
        for observer in self.of(topic) {
            for event in events {
                match *event {
                    RoleEvent::BecameLeader(key, epoch) => {
                        self.notify_became_leader(observer.as_ref(), key, epoch);
                    }
                    RoleEvent::Resigned(key) => observer.resigned(key),
                    RoleEvent::BecameFollower(..) => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;

    #[test]
    fn each_change_of_a_role_ends_the_old_one_first() {
        use RoleEvent::{BecameFollower, BecameLeader, Resigned};
        let key = PartitionKey {
            topic: TopicId([1; 16]),
            index: 0,
        };
        let first = LeaderEpoch(1);
        let second = LeaderEpoch(2);
        let other = NodeId(7);
        let leader = Some(Role::Leader(first));
        for (before, now, expected) in [
            (None, leader, vec![BecameLeader(key, first)]),
            (leader, leader, vec![]),
            (
                leader,
                Some(Role::Leader(second)),
                vec![Resigned(key), BecameLeader(key, second)],
            ),
            (
                leader,
                Some(Role::Follower(second, other)),
                vec![Resigned(key), BecameFollower(key, second, other)],
            ),
            (leader, None, vec![Resigned(key)]),
        ] {
            let events: Vec<_> = RoleEvent::between(key, before, now).collect();
            assert_eq!(events, expected, "{before:?} to {now:?}");
        }
    }
}
