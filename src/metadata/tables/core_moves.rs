//! Replicas that move to another lane of their node, on another core or disk.
//!
//! The node copies the log from one lane to the other. So a move needs no other node, and the
//! partition never has fewer replicas. It has these stages:
//!
//! 1. [`MoveStage::Copying`]: the replica works as before.
//! 2. [`MoveStage::HandingOver`]: the replica takes no records, and the copy gets the last ones.
//! 3. Once the copy is durable, it becomes the replica. The old lane is [`MoveStage::Dropping`].
//!
//! A node stores each stage on its disk before its cores act on that stage. So after a crash, the
//! old lane takes no record that the new one could lack. The leader epoch increases when the
//! handover begins, and again when it ends.
//!
//! A replica that can't be copied changes its lane at once, and fetches from its leader. The node
//! keeps the old log until the replica has caught up, and may return to it for an unclean election.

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

/// The state of a lane that a replica moves to, or has left. Of all such lanes of one replica, at
/// most one is not [`MoveStage::Dropping`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CoreMove {
    /// How far the move is.
    pub stage: MoveStage,
    /// The index of the delta that began the stage. A late request names an earlier index, and is
    /// refused.
    pub since: MetadataIndex,
}

/// The stages of a move. The module's documentation explains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MoveStage {
    /// The lane gets the records of the replica.
    Copying,
    /// The replica takes no new records until the lane has all present ones.
    HandingOver,
    /// The lane's log is left from an earlier assignment and must be dropped, even if the replica
    /// is assigned to the lane again.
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

    /// The lane that the replica on `node` moves to, and the state of that move.
    pub fn core_move(&self, key: PartitionKey, node: NodeId) -> Option<(u16, CoreMove)> {
        let found = self.core_moves(key).find(|(to, _)| to.node == node);
        found.map(|(to, record)| (to.lane, record))
    }

    /// Whether a reassignment adds the replica on a node.
    pub fn is_being_added(&self, key: PartitionKey, node: NodeId) -> bool {
        let reassignment = self.reassignment(key.topic, key.index);
        reassignment.is_some_and(|it| it.adding().any(|new| new == node))
    }

    /// Whether a log in this lane is left from an earlier assignment. The caller must exempt a log
    /// that its node has just created.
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

/// A node reports that a stage of a move has ended.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AdvanceCoreMove {
    /// The lane of the move.
    #[rkyv(with = AsPlain)]
    pub lane: OtherLane,
    /// See [`CoreMove::since`].
    pub since: MetadataIndex,
    /// Whether the stage has succeeded.
    pub step: MoveStep,
}

/// See [`AdvanceCoreMove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MoveStep {
    /// The next stage, or the end after the last one.
    Forward,
    /// The stage has failed. A failed handover returns to copying, and a failed copy ends the move.
    Back,
}

impl AdvanceCoreMove {
    /// Asks to return a replica to a lane that has kept more of its records. The request names
    /// index 0, at which no stage begins, so earlier releases refuse it.
    pub fn resume(lane: OtherLane) -> AdvanceCoreMove {
        AdvanceCoreMove {
            lane,
            since: MetadataIndex(0),
            step: MoveStep::Back,
        }
    }

    /// Decides a request from [`Self::resume`]. `None` unless an unclean election is polling the
    /// logs and the node has not answered yet. The poll stays open.
    fn decide_resume(&self, image: &Image) -> Option<Vec<Change>> {
        let (key, node, lane) = self.lane;
        let (poll, place) = LogPoll::of(image, key)?;
        let may_change = place.lane_on(node)? != lane
            && !place.is_complete_on(node)
            && poll.log_of(image, node).is_none()
            && usize::from(lane) < image.lane_partitions(node).len();
        if !may_change {
            return None;
        }
        let mut poll = poll.clone();
        let mut place = place.in_next_partition_epoch();
        let ended_move = cancel_move(image, key, node, &mut place);
        let marked_lane = switch_lane(image, self.lane, &mut place);
        poll.leader_epoch = place.leader_epoch.0;
        let mut changes = vec![Change::partition_changed(key, place)];
        changes.extend(ended_move);
        changes.extend([marked_lane, Change::put(key, poll)]);
        Some(changes)
    }
}

impl Decide for AdvanceCoreMove {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        use MoveStage::{Copying, Dropping, HandingOver};
        let is_resume = *self == AdvanceCoreMove::resume(self.lane);
        if is_resume && let Some(changes) = self.decide_resume(image) {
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
            (Copying, MoveStep::Back) => edits.push(begin_stage(image, self.lane, Dropping)),
            (Copying, MoveStep::Forward) => {
                next_leader_epoch(&mut place);
                edits.push(begin_stage(image, self.lane, HandingOver));
            }
            (HandingOver, MoveStep::Back) => {
                next_leader_epoch(&mut place);
                edits.push(begin_stage(image, self.lane, Copying));
            }
            (HandingOver, MoveStep::Forward) => {
                next_leader_epoch(&mut place);
                for replica in place.replicas.iter_mut().filter(|one| one.node == node) {
                    let old = std::mem::replace(&mut replica.lane, lane);
                    edits.push(begin_stage(image, (key, node, old), Dropping));
                }
                edits.push(Change::remove::<CoreMove>(self.lane));
            }
        }
        edits.insert(0, Change::partition_changed(key, place));
        Ok(edits)
    }
}

fn begin_stage(image: &Image, lane: OtherLane, stage: MoveStage) -> Change {
    let since = image.index().next();
    Change::put(lane, CoreMove { stage, since })
}

/// Assigns a replica to another lane without a copy. That lane may still have an older log of the
/// partition, so the returned change marks the lane as [`MoveStage::Dropping`].
fn switch_lane(image: &Image, to: OtherLane, place: &mut PartitionPlace) -> Change {
    let (_, node, lane) = to;
    for replica in place.replicas.iter_mut().filter(|one| one.node == node) {
        replica.lane = lane;
    }
    next_leader_epoch(place);
    begin_stage(image, to, MoveStage::Dropping)
}

/// Increases the leader epoch, unless the ISR is empty. Such a partition has no leader to stop, and
/// a new epoch would end its wait for logs.
pub(super) fn next_leader_epoch(place: &mut PartitionPlace) {
    if !place.in_sync.is_empty() {
        place.leader_epoch = LeaderEpoch(place.leader_epoch.0 + 1);
    }
}

/// Cancels the move of the replica on `node`, if there is one. `place` is the partition's next
/// place, which gets a new leader epoch if a handover was running.
pub(crate) fn cancel_move(
    image: &Image,
    key: PartitionKey,
    node: NodeId,
    place: &mut PartitionPlace,
) -> Option<Change> {
    let (to, record) = image.core_move(key, node)?;
    if record.stage == MoveStage::HandingOver {
        next_leader_epoch(place);
    }
    Some(begin_stage(image, (key, node, to), MoveStage::Dropping))
}

/// Starts, keeps or cancels moves, so that present replicas reach the `wanted` lanes. A replica
/// without a destination cancels its move. `changes` has the command's changes so far, and this
/// function adds its own.
pub(crate) fn redirect<'a>(
    image: &Image,
    key: PartitionKey,
    place: &PartitionPlace,
    wanted: impl IntoIterator<Item = (NodeId, Option<&'a Destination>)>,
    changes: &mut Vec<Change>,
) -> Result<(), Refusal> {
    // Cores check the moves of a partition only when its place changes. So the edits need a
    // `PartitionChanged`, which replaces the command's own if there is one.
    let (mut next, replaced) = match changes.first() {
        Some(Change::PartitionChanged { place, .. }) => (place.clone(), 0..1),
        _ => (place.in_next_partition_epoch(), 0..0),
    };
    let mut edits = Vec::new();
    for (node, destination) in wanted {
        let allows = |lane| destination.is_some_and(|destination| destination.allows(lane));
        if image.core_move(key, node).is_some_and(|(to, _)| allows(to)) {
            continue;
        }
        edits.extend(cancel_move(image, key, node, &mut next));
        let lane = place.lane_on(node).filter(|lane| !allows(*lane));
        let Some((lane, destination)) = lane.zip(destination) else {
            continue;
        };
        let to = (key, node, free_lane(image, destination)?);
        if begins_empty(image, place, lane, to)? {
            edits.push(switch_lane(image, to, &mut next));
        } else {
            edits.push(begin_stage(image, to, MoveStage::Copying));
        }
    }
    if !edits.is_empty() {
        changes.splice(replaced, [Change::partition_changed(key, next)]);
        changes.extend(edits);
    }
    Ok(())
}

/// Whether the replica should abandon its log in `lane`, and fetch everything from its leader into
/// the lane `to`. That suits a replica whose disk has failed, or that a reassignment is adding.
fn begins_empty(
    image: &Image,
    place: &PartitionPlace,
    lane: u16,
    to: OtherLane,
) -> Result<bool, Refusal> {
    let (key, node, _) = to;
    // Without a leader, an unclean election may still need the replica's records.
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
