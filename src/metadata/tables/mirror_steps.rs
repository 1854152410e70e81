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

/// The highest leader epoch of a source. The rest of the range leaves this cluster a billion
/// elections.
pub const SOURCE_EPOCH_MAX: i32 = 1 << 30;
/// How far the leader epoch is raised above the source's. Each new epoch makes followers compare
/// their logs, so one raise should cover several elections in the source.
const EPOCH_HEADROOM: i32 = 8;
/// How many producer ids are skipped beyond the source's highest: a thousand of Kafka's blocks.
const PRODUCER_HEADROOM: i64 = 1_000_000;
/// Producer ids are skipped only below this id, so that no source can use them all up.
const SKIPPED_PRODUCERS_END: i64 = 1 << 60;
/// The maximum number of aborted transactions that a fork lists.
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
    /// The first aborted transactions: each producer, and the transaction's first offset.
    #[rkyv(with = AsPlain)]
    pub aborted: Vec<(ProducerId, Offset)>,
}

/// The progress of a partition in the last switch or cut of its topic. A partition has no step once
/// its cut is complete, or if it was added later.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MirrorStep {
    /// The partition is becoming writable. Its mirrored batches have leader epochs below this one.
    Switching(#[rkyv(with = AsPlain)] LeaderEpoch),
    /// The partition has switched.
    Forked(Fork),
    /// The replicas are truncating their logs at this offset.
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

/// Producer ids that this cluster never assigns, because mirrored batches have some of them.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SkippedProducerIds {
    /// The first skipped id.
    pub first: i64,
    /// The id after the last skipped one.
    pub end: i64,
}

impl Record for SkippedProducerIds {
    type Key = ();
}

impl SkippedProducerIds {
    /// Whether a mirror may store batches with these producer ids without [`PrepareMirror`].
    pub fn allows(image: &Image, id: TopicId, producer_ids: RangeInclusive<i64>) -> bool {
        let (first, last) = producer_ids.into_inner();
        let topic = image.table::<MirrorTopic>().get(&id);
        let skipped = image.table::<SkippedProducerIds>().get(&());
        topic.is_some_and(|topic| topic.shares_producer_ids)
            || skipped.is_some_and(|skipped| skipped.first <= first && last < skipped.end)
    }
}

/// The change that gives a partition this leader epoch, and the next partition epoch.
pub(super) fn with_epoch(
    key: PartitionKey,
    place: &PartitionPlace,
    leader_epoch: LeaderEpoch,
) -> Change {
    let place = PartitionPlace {
        leader_epoch,
        partition_epoch: place.partition_epoch + 1,
        ..place.clone()
    };
    Change::partition_changed(key, place)
}

/// Makes room for batches of the source, before a leader appends them.
///
/// Followers and Java's consumers reject a batch whose leader epoch is above the partition's. So
/// the controller raises the partition's epoch.
///
/// The batches of a local producer with the id of a mirrored one would be taken for duplicates. So
/// the controller skips those ids. If it has assigned some already, the switch must reset the
/// topic's producers instead.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PrepareMirror {
    /// The topic.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// Partition indexes in ascending order, each with the highest leader epoch of its batches.
    pub epochs: Vec<(i32, i32)>,
    /// The lowest and the highest producer id of the batches.
    pub producers: Option<(i64, i64)>,
}

impl PrepareMirror {
    /// Skips the producer ids of the batches, or else marks the topic as sharing ids.
    fn reserve_producer_ids(&self, image: &Image, record: &MirrorTopic) -> Vec<Change> {
        let Some((lowest, highest)) = self.producers else {
            return Vec::new();
        };
        if SkippedProducerIds::allows(image, self.id, lowest..=highest) {
            return Vec::new();
        }
        let next = image.next_producer_id();
        let skipped = image.table::<SkippedProducerIds>().get(&());
        // The skipped range can grow only if no id was assigned after it.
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
        let mut changes = self.reserve_producer_ids(image, record);
        let mut last_index = -1;
        for &(index, epoch) in &self.epochs {
            if let Some(place) = topic.partition(index).filter(|_| index > last_index)
                && (place.leader_epoch.0 + 1..=SOURCE_EPOCH_MAX).contains(&epoch)
            {
                let raised = LeaderEpoch(epoch + EPOCH_HEADROOM);
                let key = PartitionKey {
                    topic: self.id,
                    index,
                };
                changes.push(with_epoch(key, place, raised));
                last_index = index;
            }
        }
        Ok(changes)
    }
}

/// A partition whose leader has completed its step.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SettledPartition {
    /// The partition's index.
    pub index: i32,
    /// The epoch of that leader. In any other leader epoch, the report is ignored.
    #[rkyv(with = AsPlain)]
    pub leader_epoch: LeaderEpoch,
    /// The result of a switch. `None` after a cut.
    pub fork: Option<Fork>,
}

/// Records completed steps. After the last step, the topic becomes writable or mirrors again.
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
        let mut last_index = -1;
        for one in &self.partitions {
            let index = one.index;
            let place = topic.partition(index);
            let is_current = place.is_some_and(|place| place.leader_epoch == one.leader_epoch);
            if index <= last_index || !is_current {
                continue;
            }
            last_index = index;
            let key = PartitionKey { topic: id, index };
            // A copy on its way to another core may still have the truncated records.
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
        // Each change so far completes one open step.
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
