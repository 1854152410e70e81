//! Replicas that move to another core of their node.
//!
//! The node copies the log from one lane to the other. So a move needs no other node, and the
//! partition never has fewer replicas. It has these stages:
//!
//! 1. [`MoveStage::Copying`]: the replica works as before.
//! 2. [`MoveStage::HandingOver`]: the replica takes no records, and the copy gets the last ones.
//! 3. Once the copy is durable, it becomes the replica. The old lane is [`MoveStage::Dropping`].
//!
//! A node has each stage on its disk before its cores act on it. So after a crash, the old lane
//! takes no record that the new one could lack. The handover begins and ends with a leader epoch.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;

use crate::derived::AsPlain;
use crate::{
    Change, Decide, Destination, Image, MetadataIndex, NodeFile, NodeId, PartitionPlace, Record,
    Refusal, Replica,
};

/// A partition, a node with a replica of it, and another lane of that node.
pub type OtherLane = (PartitionKey, NodeId, u16);

/// What a lane has of a partition whose replica is on another lane. Of the lanes of one replica, at
/// most one is not [`MoveStage::Dropping`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CoreMove {
    /// How far the move is.
    pub stage: MoveStage,
    /// The delta that began the stage. A late request names an earlier one, and is refused.
    pub since: MetadataIndex,
}

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MoveStage {
    /// The lane gets the records of the replica.
    Copying,
    /// The replica stands still until the lane has all of them.
    HandingOver,
    /// The lane has records that nobody needs.
    Dropping,
}

impl Record for CoreMove {
    type Key = OtherLane;

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<OtherLane>> {
        let [first, last] = [0, i32::MAX].map(|index| of_partition(PartitionKey { topic, index }));
        Some(*first.start()..=*last.end())
    }
}

fn of_partition(key: PartitionKey) -> RangeInclusive<OtherLane> {
    (key, NodeId(0), 0)..=(key, NodeId(u16::MAX), u16::MAX)
}

impl Image {
    /// The lanes that replicas of a partition move to.
    pub fn core_moves(&self, key: PartitionKey) -> impl Iterator<Item = (Replica, CoreMove)> {
        let records = self.table::<CoreMove>().range(of_partition(key));
        let running = records.filter(|(_, record)| record.stage != MoveStage::Dropping);
        running.map(|(&(_, node, lane), record)| (Replica { node, lane }, *record))
    }

    /// The lane that the replica on a node moves to.
    pub fn core_move(&self, key: PartitionKey, node: NodeId) -> Option<(u16, CoreMove)> {
        let found = self.core_moves(key).find(|(to, _)| to.node == node);
        found.map(|(to, record)| (to.lane, record))
    }

    /// The partitions with replicas that move to other cores, in order.
    pub fn moving_between_cores(&self) -> Vec<PartitionKey> {
        let records = self.table::<CoreMove>().iter();
        let running = records.filter(|(_, record)| record.stage != MoveStage::Dropping);
        let mut keys: Vec<PartitionKey> = running.map(|((key, ..), _)| *key).collect();
        keys.dedup();
        keys
    }
}

/// A node has come to the end of a stage.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AdvanceCoreMove {
    /// The move.
    #[rkyv(with = AsPlain)]
    pub lane: OtherLane,
    /// See [`CoreMove::since`].
    pub since: MetadataIndex,
    /// What follows.
    pub step: MoveStep,
}

/// See [`AdvanceCoreMove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MoveStep {
    /// The next stage, or the end after the last one.
    Forward,
    /// The stage has failed. A handover goes back to copying, and copying is given up.
    Back,
}

impl Decide for AdvanceCoreMove {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        use MoveStage::{Copying, Dropping, HandingOver};
        let (key, node, lane) = self.lane;
        let record = image.table::<CoreMove>().get(&self.lane);
        let record = record.filter(|record| record.since == self.since);
        let Some((record, place)) = record.zip(place_of(image, key)) else {
            let message = "the move to another core is in another stage now";
            return Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
        };
        let mut place = place.clone();
        place.partition_epoch += 1;
        let mut edits = Vec::new();
        match (record.stage, self.step) {
            (Dropping, _) => return Ok(vec![Change::remove::<CoreMove>(self.lane)]),
            (Copying, MoveStep::Back) => edits.push(begin(image, self.lane, Dropping)),
            (Copying, MoveStep::Forward) => {
                next_leader_epoch(&mut place);
                edits.push(begin(image, self.lane, HandingOver));
            }
            (HandingOver, MoveStep::Back) => {
                next_leader_epoch(&mut place);
                edits.push(begin(image, self.lane, Copying));
            }
            (HandingOver, MoveStep::Forward) => {
                next_leader_epoch(&mut place);
                for replica in place.replicas.iter_mut().filter(|one| one.node == node) {
                    let old = std::mem::replace(&mut replica.lane, lane);
                    edits.push(begin(image, (key, node, old), Dropping));
                }
                edits.push(Change::remove::<CoreMove>(self.lane));
            }
        }
        let (id, index) = (key.topic, key.index);
        edits.insert(0, Change::PartitionChanged { id, index, place });
        Ok(edits)
    }
}

fn place_of(image: &Image, key: PartitionKey) -> Option<&PartitionPlace> {
    image.topic_by_id(key.topic)?.partition(key.index)
}

fn begin(image: &Image, lane: OtherLane, stage: MoveStage) -> Change {
    let since = image.index().next();
    Change::put(lane, CoreMove { stage, since })
}

fn next_leader_epoch(place: &mut PartitionPlace) {
    place.leader_epoch = LeaderEpoch(place.leader_epoch.0 + 1);
}

/// Adds what brings the present replicas of a partition to the lanes of `destinations`, and gives
/// up all other moves. `changes` are those of the same command so far. `choose` picks a lane.
pub(crate) fn redirect(
    image: &Image,
    (key, place): (PartitionKey, &PartitionPlace),
    destinations: &[Destination],
    choose: impl Fn(&Destination) -> u16,
    changes: &mut Vec<Change>,
) {
    let (mut edits, mut ends_handover) = (Vec::new(), false);
    for &Replica { node, lane } in &place.replicas {
        let destination = destinations.iter().find(|one| one.node == node);
        if let Some((to, record)) = image.core_move(key, node) {
            if destination.is_some_and(|destination| destination.allows(to)) {
                continue;
            }
            ends_handover |= record.stage == MoveStage::HandingOver;
            edits.push(begin(image, (key, node, to), MoveStage::Dropping));
        }
        if let Some(destination) = destination.filter(|destination| !destination.allows(lane)) {
            let to = choose(destination);
            edits.push(begin(image, (key, node, to), MoveStage::Copying));
        }
    }
    if edits.is_empty() {
        return;
    }
    // Cores look at the moves of a partition when its place changes.
    let mut next = match changes.first() {
        Some(Change::PartitionChanged { place, .. }) => {
            let next = place.clone();
            changes.remove(0);
            next
        }
        _ => PartitionPlace {
            partition_epoch: place.partition_epoch + 1,
            ..place.clone()
        },
    };
    if ends_handover {
        next_leader_epoch(&mut next);
    }
    let (id, index, place) = (key.topic, key.index, next);
    changes.insert(0, Change::PartitionChanged { id, index, place });
    changes.extend(edits);
}

/// Ends the moves of the replicas that these changes remove from their nodes.
pub(crate) fn end_with_replicas(image: &Image, changes: &mut Vec<Change>) {
    let mut ended: Vec<OtherLane> = Vec::new();
    for change in changes.iter() {
        let Change::PartitionChanged { id, index, place } = change else {
            continue;
        };
        let (topic, index) = (*id, *index);
        let known = image
            .table::<CoreMove>()
            .range(of_partition(PartitionKey { topic, index }));
        let known = known.map(|(lane, _)| *lane);
        ended.extend(known.filter(|(_, node, _)| place.lane_on(*node).is_none()));
    }
    changes.extend(ended.into_iter().map(Change::remove::<CoreMove>));
}

#[cfg(test)]
mod tests;
