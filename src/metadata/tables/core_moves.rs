//! Replicas that move to another lane of their node: that of another core or disk.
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
//!
//! A replica that can't be copied changes its lane at once, and its leader fills it. The node keeps
//! the old log until that is done, and may go back to it for an unclean election.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;

use crate::derived::AsPlain;
use crate::reassignments::free_lane;
use crate::tables::LogPoll;
use crate::{
    Change, Decide, Destination, DiskState, Image, MetadataIndex, NodeFile, NodeId, PartitionPlace,
    Record, Refusal, Replica,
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
    /// What the lane has is of an earlier assignment, even if the replica is there again.
    Dropping,
}

impl Record for CoreMove {
    type Key = OtherLane;

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<OtherLane>> {
        Some(of_topic(topic))
    }
}

pub(super) fn of_topic(topic: TopicId) -> RangeInclusive<OtherLane> {
    let [first, last] = [0, i32::MAX].map(|index| of_partition(PartitionKey { topic, index }));
    *first.start()..=*last.end()
}

pub(super) fn of_partition(key: PartitionKey) -> RangeInclusive<OtherLane> {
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

    /// Whether a reassignment adds the replica on a node.
    pub fn is_being_added(&self, key: PartitionKey, node: NodeId) -> bool {
        let reassignment = self.reassignment(key.topic, key.index);
        reassignment.is_some_and(|it| it.adding().any(|new| new == node))
    }

    /// Whether a log in this lane is of an earlier assignment, unless its node has just begun it.
    pub fn is_outdated(&self, lane: OtherLane) -> bool {
        let record = self.table::<CoreMove>().get(&lane);
        record.is_some_and(|record| record.stage == MoveStage::Dropping)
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

impl AdvanceCoreMove {
    /// Asks that a replica goes back to a lane which has kept more of its records. No stage begins
    /// at index 0, so earlier releases refuse this.
    pub fn resume(lane: OtherLane) -> AdvanceCoreMove {
        AdvanceCoreMove {
            lane,
            since: MetadataIndex(0),
            step: MoveStep::Back,
        }
    }

    /// Only during the poll of an unclean election, which goes on.
    fn resumed(&self, image: &Image) -> Option<Vec<Change>> {
        let (key, node, lane) = self.lane;
        let (poll, place) = LogPoll::of(image, key)?;
        let may_change = place.lane_on(node)? != lane
            && !place.is_complete_on(node)
            && poll.log_of(image, node).is_none()
            && usize::from(lane) < image.lane_partitions(node).len();
        let (mut poll, mut place) = may_change.then(|| (poll.clone(), place.touched()))?;
        let ended = give_up(image, key, node, &mut place);
        let marked = switch(image, self.lane, &mut place);
        poll.leader_epoch = place.leader_epoch.0;
        let id = key.topic;
        let index = key.index;
        let placed = [Change::PartitionChanged { id, index, place }];
        let changes = placed.into_iter().chain(ended);
        Some(changes.chain([marked, Change::put(key, poll)]).collect())
    }
}

impl Decide for AdvanceCoreMove {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        use MoveStage::{Copying, Dropping, HandingOver};
        let is_resumed = *self == AdvanceCoreMove::resume(self.lane);
        if let Some(changes) = is_resumed.then(|| self.resumed(image)).flatten() {
            return Ok(changes);
        }
        let (key, node, lane) = self.lane;
        let record = image.table::<CoreMove>().get(&self.lane);
        let record = record.filter(|record| record.since == self.since);
        let Some((record, place)) = record.zip(image.place(key)) else {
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
        let id = key.topic;
        let index = key.index;
        edits.insert(0, Change::PartitionChanged { id, index, place });
        Ok(edits)
    }
}

fn begin(image: &Image, lane: OtherLane, stage: MoveStage) -> Change {
    let since = image.index().next();
    Change::put(lane, CoreMove { stage, since })
}

/// Gives a replica another lane without a copy. That lane may have an older log of the partition.
fn switch(image: &Image, to: OtherLane, place: &mut PartitionPlace) -> Change {
    for replica in place.replicas.iter_mut().filter(|one| one.node == to.1) {
        replica.lane = to.2;
    }
    next_leader_epoch(place);
    begin(image, to, MoveStage::Dropping)
}

/// A partition without an ISR has no leader to stop, and its wait for logs ends with its epoch.
pub(super) fn next_leader_epoch(place: &mut PartitionPlace) {
    if !place.in_sync.is_empty() {
        place.leader_epoch = LeaderEpoch(place.leader_epoch.0 + 1);
    }
}

/// Ends the move of the replica on a node, if there is one. `place` is the changed place.
pub(crate) fn give_up(
    image: &Image,
    key: PartitionKey,
    node: NodeId,
    place: &mut PartitionPlace,
) -> Option<Change> {
    let (to, record) = image.core_move(key, node)?;
    if record.stage == MoveStage::HandingOver {
        next_leader_epoch(place);
    }
    Some(begin(image, (key, node, to), MoveStage::Dropping))
}

/// Adds what brings present replicas to the lanes that are `wanted`. One without a destination
/// gives up its move. `changes` are those of the same command so far.
pub(crate) fn redirect<'a>(
    image: &Image,
    (key, place): (PartitionKey, &PartitionPlace),
    wanted: impl IntoIterator<Item = (NodeId, Option<&'a Destination>)>,
    changes: &mut Vec<Change>,
) -> Result<(), Refusal> {
    // Cores look at the moves of a partition when its place changes.
    let (mut next, replaced) = match changes.first() {
        Some(Change::PartitionChanged { place, .. }) => (place.clone(), 0..1),
        _ => (place.touched(), 0..0),
    };
    let mut edits = Vec::new();
    for (node, destination) in wanted {
        let allows = |lane| destination.is_some_and(|destination| destination.allows(lane));
        if image.core_move(key, node).is_some_and(|(to, _)| allows(to)) {
            continue;
        }
        edits.extend(give_up(image, key, node, &mut next));
        let lane = place.lane_on(node).filter(|lane| !allows(*lane));
        let Some((lane, destination)) = lane.zip(destination) else {
            continue;
        };
        let to = (key, node, free_lane(image, destination)?);
        if begins_empty(image, place, lane, to)? {
            edits.push(switch(image, to, &mut next));
        } else {
            edits.push(begin(image, to, MoveStage::Copying));
        }
    }
    if !edits.is_empty() {
        let id = key.topic;
        let index = key.index;
        let place = next;
        changes.splice(replaced, [Change::PartitionChanged { id, index, place }]);
        changes.extend(edits);
    }
    Ok(())
}

/// Whether the replica in `lane` is given up, and its leader fills the other lane. That suits one
/// whose disk has failed, and one that a reassignment has just added.
fn begins_empty(
    image: &Image,
    place: &PartitionPlace,
    lane: u16,
    to: OtherLane,
) -> Result<bool, Refusal> {
    let (key, node, _) = to;
    // Without an ISR, an unclean election may still need its records.
    let is_needed = place.is_complete_on(node) || !image.is_led(place);
    if image.lane_state(node, lane) != DiskState::Failed {
        let is_new = image.disks(node).is_some() && image.is_being_added(key, node);
        return Ok(is_new && !is_needed);
    }
    if !is_needed {
        return Ok(true);
    }
    let message = format!(
        "the disk of the replica on node {} has failed, and the partition has no leader to copy from; bring the disk back, or elect one",
        node.0
    );
    Err(Refusal::new(ErrorCode::KafkaStorageError, message))
}

/// Ends the moves of the replicas that these changes remove from their nodes.
pub(crate) fn end_with_replicas(image: &Image, changes: &mut Vec<Change>) {
    let mut ended: Vec<OtherLane> = Vec::new();
    for change in changes.iter() {
        let Change::PartitionChanged { id, index, place } = change else {
            continue;
        };
        let topic = *id;
        let index = *index;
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
