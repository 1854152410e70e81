//! A position with its leader epoch (KIP-320).
//!
//! An unclean election may cut a log. New records then reuse offsets, so an offset alone does not
//! say what was read.

use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};

use crate::partition::TopicPartition;
use crate::router::Router;

/// A cut rarely reaches back further than one change of leader.
const EPOCHS_MAX: usize = 16;

/// Where a reader goes on in a partition. To keep it, store [`Bookmark::offset`] and
/// [`Bookmark::leader_epoch`]. One that a consumer has made belongs to its topic, and does not
/// count for a later topic of that name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bookmark {
    pub(super) offset: Offset,
    pub(super) trail: EpochTrail,
}

impl Bookmark {
    /// The next offset to read, and the leader epoch of the record before it.
    pub fn new(offset: Offset, leader_epoch: Option<LeaderEpoch>) -> Bookmark {
        let mut trail = EpochTrail::default();
        if let Some(epoch) = leader_epoch.filter(|_| offset > Offset(0)) {
            trail.read(epoch, Offset(offset.0 - 1));
        }
        Bookmark { offset, trail }
    }

    /// The next offset to read.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The leader epoch of the record before the offset. `None` until a record was read.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_before(self.offset)
    }

    /// The same for an earlier offset that the reader has passed.
    pub fn epoch_before(&self, offset: Offset) -> Option<LeaderEpoch> {
        let epoch = self.trail.epoch_before(offset);
        epoch.filter(|_| offset <= self.offset)
    }

    /// The bookmark at another offset. Only one that the reader has passed keeps its epoch.
    #[must_use]
    pub fn at(&self, offset: Offset) -> Bookmark {
        let mut trail = self.trail.clone();
        trail.cut_at(offset);
        if offset > self.offset || trail.is_void || trail.epochs.is_empty() {
            trail = EpochTrail {
                topic: trail.topic.filter(|_| !trail.is_void),
                ..EpochTrail::default()
            };
        }
        Bookmark { offset, trail }
    }

    /// The id of its topic. Old brokers name none.
    pub(crate) fn topic_id(&self) -> Option<TopicId> {
        self.trail.topic.filter(|id| *id != TopicId::ZERO)
    }

    /// Makes it belong to this topic, unless it has one.
    pub(crate) fn in_topic(mut self, topic: Option<TopicId>) -> Bookmark {
        self.trail.topic = self.trail.topic.or(topic);
        self
    }

    /// Whether the router has seen its topic deleted, or replaced.
    pub(crate) fn is_obsolete(&self, partition: &TopicPartition, router: &Router) -> bool {
        self.topic_id()
            .is_some_and(|id| router.topic(&partition.topic).map(|it| it.id) != Some(id))
    }

    /// The epoch for a group. A mirrored batch may have a higher one than its partition, and a
    /// Java consumer would wait for that forever.
    pub(crate) fn committed_epoch(&self) -> Option<LeaderEpoch> {
        let newest = self.trail.checked.map(|checked| checked.epoch);
        let epoch = self.leader_epoch();
        epoch.filter(|epoch| newest.is_none_or(|newest| *epoch <= newest))
    }
}

/// One leader's time with one topic. Within it, a log is never cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) topic: TopicId,
    pub(crate) epoch: LeaderEpoch,
}

/// Whether a position holds under a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Sound,
    /// Ask the leader where this epoch ends.
    Unsure(LeaderEpoch),
    /// Another topic has taken the name.
    Replaced,
}

/// The leader epochs of the last records that were read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct EpochTrail {
    /// Each with the first offset that was read in it, in order.
    epochs: Vec<(LeaderEpoch, Offset)>,
    /// The topic that has these records.
    pub(super) topic: Option<TopicId>,
    /// The leader that is known to have these records.
    pub(super) checked: Option<Leadership>,
    /// The position is lost. The caller has got an error, and will choose another.
    pub(super) is_void: bool,
}

impl EpochTrail {
    pub(super) fn read(&mut self, epoch: LeaderEpoch, first: Offset) {
        if self.epochs.last().is_some_and(|(last, _)| *last == epoch) {
            return;
        }
        self.epochs.retain(|(older, _)| *older < epoch);
        if self.epochs.len() == EPOCHS_MAX {
            self.epochs.remove(0);
        }
        self.epochs.extend((epoch.0 >= 0).then_some((epoch, first)));
    }

    fn epoch_before(&self, offset: Offset) -> Option<LeaderEpoch> {
        let before = self.epochs.iter().rfind(|(_, first)| *first < offset);
        before.map(|(epoch, _)| *epoch)
    }

    pub(super) fn cut_at(&mut self, offset: Offset) {
        self.epochs.retain(|(_, first)| *first < offset);
    }

    pub(super) fn standing(&mut self, position: Offset, now: Leadership) -> Standing {
        if *self.topic.get_or_insert(now.topic) != now.topic {
            return Standing::Replaced;
        }
        if self.checked == Some(now) {
            return Standing::Sound;
        }
        // Old brokers name no epochs.
        if let Some(epoch) = self.epoch_before(position).filter(|_| now.epoch.0 >= 0) {
            return Standing::Unsure(epoch);
        }
        self.checked = Some(now);
        Standing::Sound
    }

    /// The end of what the reader has in common with a log whose `epoch` ends at `end`.
    pub(super) fn common_end(&self, epoch: LeaderEpoch, end: Offset) -> Offset {
        let foreign = self.epochs.iter().find(|(own, _)| *own > epoch);
        foreign.map_or(end, |(_, first)| end.min(*first))
    }
}
