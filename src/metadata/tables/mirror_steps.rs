//! What the leaders of mirrored partitions ask of the controller: room for the epochs and producer
//! ids of a source, and the end of a switch or a cut.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use streambus_proto::mirror::MirrorState;
use streambus_proto::partition::PartitionKey;

use super::core_moves::CoreMove;
use super::mirror_topics::MirrorTopic;
use crate::derived::AsPlain;
use crate::{Change, Decide, Image, NodeFile, PartitionPlace, Record, Refusal};

/// The highest leader epoch of a source. It leaves a billion elections to this cluster.
pub const SOURCE_EPOCH_MAX: i32 = 1 << 30;
/// A new leader epoch makes followers compare their logs. So one serves several of the source.
const EPOCH_HEADROOM: i32 = 8;
/// The same for producer ids: a thousand of Kafka's blocks.
const PRODUCER_HEADROOM: i64 = 1_000_000;
/// No source uses up the producer ids of this cluster.
const SKIPPED_PRODUCERS_END: i64 = 1 << 60;
/// The aborted transactions that a fork lists.
pub const FORK_ABORTS_MAX: usize = 32;

/// Where a partition left its source.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Fork {
    /// The offset after the last mirrored batch.
    #[rkyv(with = AsPlain)]
    pub offset: Offset,
    /// The source's leader epoch in that batch. `None` if the log was empty.
    #[rkyv(with = AsPlain)]
    pub leader_epoch: Option<LeaderEpoch>,
    /// The number of transactions that the switch aborted.
    pub aborted_count: u32,
    /// The first of them, each with its first offset.
    #[rkyv(with = AsPlain)]
    pub aborted: Vec<(ProducerId, Offset)>,
}

/// How far a partition is in the last switch or cut of its topic, by topic and partition. A
/// partition that is cut, or was added later, has no step.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MirrorStep {
    /// It becomes writable. Its mirrored batches have leader epochs below this one.
    Switching(#[rkyv(with = AsPlain)] LeaderEpoch),
    /// It has switched.
    Forked(Fork),
    /// Its replicas remove the records from this offset on.
    Cutting(#[rkyv(with = AsPlain)] Offset),
}

impl Record for MirrorStep {
    type Key = (TopicId, i32);

    fn of_topic(id: TopicId) -> Option<RangeInclusive<(TopicId, i32)>> {
        Some((id, 0)..=(id, i32::MAX))
    }
}

impl MirrorStep {
    /// The step of a partition.
    pub fn of(image: &Image, key: PartitionKey) -> Option<&MirrorStep> {
        image.table::<MirrorStep>().get(&(key.topic, key.index))
    }

    /// The steps of a topic, each with its partition.
    pub fn all(image: &Image, id: TopicId) -> impl Iterator<Item = (i32, &MirrorStep)> {
        let steps = image.table::<MirrorStep>().range((id, 0)..=(id, i32::MAX));
        steps.map(|((_, index), step)| (*index, step))
    }
}

/// Producer ids that this cluster never gives out, because mirrored batches have some of them.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SkippedProducerIds {
    /// The first.
    pub first: i64,
    /// The one after the last.
    pub end: i64,
}

impl Record for SkippedProducerIds {
    type Key = ();
}

impl SkippedProducerIds {
    /// Whether a mirror may store producer ids from `first` to `last` without [`PrepareMirror`].
    pub fn allows(image: &Image, id: TopicId, (first, last): (i64, i64)) -> bool {
        let topic = image.table::<MirrorTopic>().get(&id);
        let skipped = image.table::<SkippedProducerIds>().get(&());
        topic.is_some_and(|topic| topic.shares_producer_ids)
            || skipped.is_some_and(|skipped| skipped.first <= first && last < skipped.end)
    }
}

pub(super) fn with_epoch(
    (id, index): (TopicId, i32),
    place: &PartitionPlace,
    leader_epoch: LeaderEpoch,
) -> Change {
    let place = PartitionPlace {
        leader_epoch,
        partition_epoch: place.partition_epoch + 1,
        ..place.clone()
    };
    Change::PartitionChanged { id, index, place }
}

/// Makes room for batches of the source, before a leader appends them.
///
/// Followers and Java's consumers reject a leader epoch above that of the partition. And a local
/// producer with the id of a mirrored one would have its batches taken for duplicates. So those ids
/// are never given out, or else the switch must reset the topic's producers.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PrepareMirror {
    /// The topic.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// Partitions in ascending order, each with the highest leader epoch of its batches.
    pub epochs: Vec<(i32, i32)>,
    /// The lowest and the highest producer id of the batches.
    pub producers: Option<(i64, i64)>,
}

impl PrepareMirror {
    fn for_producers(&self, image: &Image, record: &MirrorTopic) -> Vec<Change> {
        let lacking = |ids: &(i64, i64)| !SkippedProducerIds::allows(image, self.id, *ids);
        let Some((lowest, highest)) = self.producers.filter(lacking) else {
            return Vec::new();
        };
        let next = image.next_producer_id();
        let skipped = image.table::<SkippedProducerIds>().get(&());
        let continued = skipped.filter(|skipped| skipped.end == next);
        let first = continued.map_or(next, |skipped| skipped.first);
        if lowest < first || !(next..SKIPPED_PRODUCERS_END).contains(&highest) {
            let record = MirrorTopic {
                shares_producer_ids: true,
                ..record.clone()
            };
            return vec![Change::put(self.id, record)];
        }
        let end = highest + PRODUCER_HEADROOM;
        let allocated = Change::ProducerIdsAllocated {
            first: end - 1,
            count: 1,
        };
        vec![
            allocated,
            Change::put((), SkippedProducerIds { first, end }),
        ]
    }
}

impl Decide for PrepareMirror {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let record = image.table::<MirrorTopic>().get(&self.id);
        let record = record.filter(|record| record.state() == MirrorState::Mirroring);
        let (Some(record), Some(topic)) = (record, image.topic_by_id(self.id)) else {
            return Ok(Vec::new());
        };
        let mut changes = self.for_producers(image, record);
        let mut last = -1;
        for &(index, epoch) in &self.epochs {
            if let Some(place) = topic.partition(index).filter(|_| index > last)
                && (place.leader_epoch.0 + 1..=SOURCE_EPOCH_MAX).contains(&epoch)
            {
                let raised = LeaderEpoch(epoch + EPOCH_HEADROOM);
                changes.push(with_epoch((self.id, index), place, raised));
                last = index;
            }
        }
        Ok(changes)
    }
}

/// A partition whose leader has completed its step.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SettledPartition {
    /// Its index.
    pub index: i32,
    /// The epoch of that leader. The report is void in any other.
    #[rkyv(with = AsPlain)]
    pub leader_epoch: LeaderEpoch,
    /// The result of a switch. `None` after a cut.
    pub fork: Option<Fork>,
}

/// Records completed steps. With the last one, a topic becomes writable or mirrors again.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SettleMirror {
    /// The topic.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// The partitions, in ascending order.
    pub partitions: Vec<SettledPartition>,
}

impl Decide for SettleMirror {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let id = self.id;
        let record = image.table::<MirrorTopic>().get(&id);
        let record = record.filter(|record| record.state().is_unsettled());
        let (Some(record), Some(topic)) = (record, image.topic_by_id(id)) else {
            return Ok(Vec::new());
        };
        let mut changes = Vec::new();
        let mut last = -1;
        for one in &self.partitions {
            let index = one.index;
            let place = topic.partition(one.index);
            if index <= last || place.is_none_or(|place| place.leader_epoch != one.leader_epoch) {
                continue;
            }
            last = index;
            let key = PartitionKey { topic: id, index };
            // A copy on its way to another core may still have the end of the log.
            let is_moving = || image.table::<CoreMove>().keys().any(|lane| lane.0 == key);
            match (MirrorStep::of(image, key), &one.fork) {
                (Some(MirrorStep::Switching(_)), Some(fork)) => {
                    changes.push(Change::put((id, index), MirrorStep::Forked(fork.clone())));
                }
                (Some(MirrorStep::Cutting(_)), None) if !is_moving() => {
                    changes.push(Change::remove::<MirrorStep>((id, index)));
                }
                _ => {}
            }
        }
        let steps = MirrorStep::all(image, id);
        let open = steps.filter(|(_, step)| !matches!(step, MirrorStep::Forked(_)));
        if open.count() == changes.len() {
            let settled = match record.state() {
                MirrorState::Switching => record.in_state(MirrorState::Writable, ""),
                _ if record.source.exists(image) => record.in_state(MirrorState::Mirroring, ""),
                _ => record.without_link(),
            };
            changes.push(Change::put(id, settled));
        }
        Ok(changes)
    }
}
