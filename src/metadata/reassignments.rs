//! The rules for moving partitions to other nodes, and for electing other leaders on request.
//!
//! A reassignment has these steps:
//!
//! 1. The controller adds the new replicas. The old ones keep everything, so the reassignment can
//!    be cancelled.
//! 2. The reassignment waits until all new replicas are in sync, and at least `min.insync.replicas`
//!    replicas of the target. Then a leader outside the target asks to hand over. It first waits
//!    until the others have all records, because one of them may have started with a torn tail.
//! 3. The leader asks for an ISR without the old replicas. Only the leader knows when that is safe,
//!    because an old replica may still believe that it leads.
//! 4. In the same change, the controller removes the old replicas.
//!
//! If a reassignment is cancelled or changed, the replicas that it has added leave by the same
//! steps. A replica that stays on its node and changes its core moves by steps of its own: see
//! [`core_moves`].

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_settings::cluster::MAINTENANCE;

use super::availability::NodeAvailability;
use super::command::Refusal;
use super::delta::Change;
use super::eligible::{IN_SYNC_MIN, in_sync_min_of};
use super::image::{Image, PartitionPlace, Replica, Topic};
use super::node::NodeId;
use super::placement::Placement;
use super::tables::{core_moves, log_polls, wanted_replicas};
use super::{places, plans};

/// A running reassignment of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The nodes that hold the replicas afterwards. The first is the preferred leader.
    pub target: Vec<NodeId>,
    /// The nodes that held the replicas before.
    pub before: Vec<NodeId>,
}

impl Reassignment {
    /// The nodes that get a replica.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        let new = self.target.iter().copied();
        new.filter(|node| !self.before.contains(node))
    }

    /// The nodes that lose their replica, including those that a cancelled reassignment has added.
    pub fn removing(&self, place: &PartitionPlace) -> impl Iterator<Item = NodeId> {
        let replicas = place.replicas.iter().map(|replica| replica.node);
        replicas.filter(|node| !self.target.contains(node))
    }

    /// The replicas that can be removed now. If there are any, a replica that stays is in sync.
    pub fn unneeded(&self, image: &Image, topic: &Topic, place: &PartitionPlace) -> Vec<NodeId> {
        self.unneeded_with(image, topic, place, 1)
    }

    /// As [`Reassignment::unneeded`], for a leader whose `min.insync.replicas` is `in_sync_min`.
    /// The controller does not know a value from the leader's configuration file.
    pub fn unneeded_with(
        &self,
        image: &Image,
        topic: &Topic,
        place: &PartitionPlace,
        in_sync_min: usize,
    ) -> Vec<NodeId> {
        // While a topic leaves tiered storage, the store keeps only records that some replica has.
        // So the removal of a replica could delete records.
        if image.is_leaving_tier(topic.id) {
            return Vec::new();
        }
        if self.has_caught_up(place, in_sync_min.max(in_sync_min_of(image, topic))) {
            return self.removing(place).collect();
        }
        if !self.has_enough_replicas(image, topic, place) {
            return Vec::new();
        }
        let added_earlier = |node: &NodeId| !self.before.contains(node);
        self.removing(place).filter(added_earlier).collect()
    }

    /// Whether the partition can spare the replicas that only an earlier reassignment has added.
    fn has_enough_replicas(&self, image: &Image, topic: &Topic, place: &PartitionPlace) -> bool {
        let stays = |node: &&NodeId| self.target.contains(node) || self.before.contains(node);
        let complete = || place.in_sync.iter().chain(&place.eligible_leaders);
        let least = in_sync_min_of(image, topic).min(self.before.len());
        place.in_sync.iter().any(|node| stays(&node))
            && complete().filter(stays).count() >= least.min(complete().count())
    }

    /// Whether the target can do without the old replicas: all added replicas are in sync, and at
    /// least `in_sync_min` replicas of the target. A lagging replica that stays is not awaited,
    /// because it would lag just as much without the reassignment.
    fn has_caught_up(&self, place: &PartitionPlace, in_sync_min: usize) -> bool {
        let is_in_sync = |node: &NodeId| place.in_sync.contains(node);
        let in_sync = self.target.iter().filter(|node| is_in_sync(node)).count();
        in_sync == self.target.len()
            || (in_sync >= in_sync_min.max(1) && self.adding().all(|node| is_in_sync(&node)))
    }

    /// Whether nothing is left to wait for. A reassignment that is cancelled, or that only changes
    /// the order, waits for no replica.
    fn has_arrived(&self, image: &Image, topic: &Topic, place: &PartitionPlace) -> bool {
        let keeps_all = self.target.len() == self.before.len() && self.adding().next().is_none();
        keeps_all || self.has_caught_up(place, in_sync_min_of(image, topic))
    }
}

/// A place for a replica, chosen by a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The node.
    pub node: NodeId,
    /// The lanes that are allowed. Empty for any.
    pub lanes: Vec<u16>,
}

impl Destination {
    /// Whether the replica may be on this lane.
    pub fn allows(&self, lane: u16) -> bool {
        self.lanes.is_empty() || self.lanes.contains(&lane)
    }
}

/// An internal topic with at least this many replicas gets `min.insync.replicas=2`, unless the
/// topic has its own value.
const REPLICAS_FOR_TWO_IN_SYNC: usize = 3;
/// The most partitions that get more replicas in one command. The rest follow with the next one.
const SPREAD_MAX: usize = 100;

fn existing_place(image: &Image, key: PartitionKey) -> Result<&PartitionPlace, Refusal> {
    image.place(key).ok_or_else(|| {
        let message = "The partition does not exist.";
        Refusal::new(ErrorCode::UnknownTopicOrPartition, message)
    })
}

/// Starts the reassignment of a partition, or changes the target of the running one.
pub(super) fn start(
    image: &Image,
    key: PartitionKey,
    asked: &[Destination],
) -> Result<Vec<Change>, Refusal> {
    let PartitionKey { topic: id, index } = key;
    let place = existing_place(image, key)?;
    plans::check(image, asked)?;
    let mut placement = Placement::new(image);
    let destinations = &plans::on_distinct_nodes(image, &mut placement, asked, &place.replicas);
    if let Some(topic) = image.topic_by_id(id) {
        super::majority::check_topic(&topic.configs, destinations.len())?;
    }
    let reassignment = Reassignment {
        target: destinations.iter().map(|one| one.node).collect(),
        before: match image.reassignment(id, index) {
            Some(current) => current.before.clone(),
            None => place.replicas.iter().map(|replica| replica.node).collect(),
        },
    };
    let mut target = Vec::with_capacity(destinations.len());
    for destination in destinations {
        let node = destination.node;
        let lane = match place.lane_on(node) {
            Some(present) => present,
            None => free_lane(image, destination)?,
        };
        target.push(Replica { node, lane });
    }
    let mut changes = set_target(image, key, place, target, reassignment)?;
    // Present replicas may have to move to another lane of their node.
    let destination_on = |node| destinations.iter().find(|one| one.node == node);
    let wanted = place
        .replicas
        .iter()
        .map(|replica| (replica.node, destination_on(replica.node)));
    core_moves::redirect(image, key, place, wanted, &mut changes)?;
    if asked.len() < planned_replicas(image, id, index) {
        // Otherwise the controller would add the replicas again.
        changes.extend(wanted_replicas::forget(image, id));
    }
    changes.extend(wanted_replicas::store(
        image,
        id,
        asked.len(),
        destinations.len(),
    ));
    Ok(changes)
}

/// The number of replicas that a partition has once its reassignment has ended.
pub(super) fn planned_replicas(image: &Image, id: TopicId, index: i32) -> usize {
    let planned = image
        .reassignment(id, index)
        .map(|moving| moving.target.len());
    planned.unwrap_or_else(|| image.settled_replicas(id, index))
}

/// The least loaded of the allowed lanes with the best disks.
pub(super) fn free_lane(image: &Image, destination: &Destination) -> Result<u16, Refusal> {
    let load = image.lane_partitions(destination.node);
    let lanes = (0_u16..).zip(load);
    let allowed = lanes.filter(|(lane, _)| destination.allows(*lane));
    let fitness = |lane| image.lane_fitness(destination.node, lane);
    let is_refused = |lane| image.check_lane(destination.node, lane).is_err();
    let least = allowed.min_by_key(|(lane, count)| (is_refused(*lane), fitness(*lane), **count));
    let lane = least.map_or(0, |(lane, _)| lane);
    image.check_lane(destination.node, lane).map(|()| lane)
}

/// Cancels a reassignment: the partition stays where it was before.
pub(super) fn cancel(image: &Image, key: PartitionKey) -> Result<Vec<Change>, Refusal> {
    let place = existing_place(image, key)?;
    let mut changes = match image.reassignment(key.topic, key.index) {
        Some(reassignment) => revert(image, key, place, reassignment)?,
        None if image.core_moves(key).next().is_some() => Vec::new(),
        // Kafka sends no message.
        None => return Err(Refusal::new(ErrorCode::NoReassignmentInProgress, "")),
    };
    let wanted = place.replicas.iter().map(|replica| (replica.node, None));
    core_moves::redirect(image, key, place, wanted, &mut changes)?;
    Ok(changes)
}

/// Makes the replicas from before a reassignment its target.
fn revert(
    image: &Image,
    key: PartitionKey,
    place: &PartitionPlace,
    reassignment: &Reassignment,
) -> Result<Vec<Change>, Refusal> {
    let before = reassignment.before.iter();
    let replica = |node: &NodeId| {
        let lane = place.lane_on(*node)?;
        Some(Replica { node: *node, lane })
    };
    let back = Reassignment {
        target: reassignment.before.clone(),
        before: reassignment.before.clone(),
    };
    let target = before.filter_map(replica).collect();
    set_target(image, key, place, target, back)
}

/// The changes that make `reassignment` the running one. `target` has the replicas on the nodes of
/// `reassignment.target`. The other present replicas stay behind them until they can be removed.
fn set_target(
    image: &Image,
    key: PartitionKey,
    place: &PartitionPlace,
    mut target: Vec<Replica>,
    reassignment: Reassignment,
) -> Result<Vec<Change>, Refusal> {
    let PartitionKey { topic: id, index } = key;
    let topic = image.topic_by_id(id).expect("the partition exists");
    // With an empty ISR no replica is removed, and an added node may still have the last records.
    if !place.in_sync.is_empty() && !reassignment.has_enough_replicas(image, topic, place) {
        let message = "too few of the replicas that would remain are in sync; try again later";
        let code = ErrorCode::EligibleLeadersNotAvailable;
        return Err(Refusal::new(code, message));
    }
    let others = place.replicas.iter();
    target.extend(others.filter(|replica| !reassignment.target.contains(&replica.node)));
    let placed = PartitionPlace {
        replicas: target,
        ..place.clone()
    };
    let (placed, reassignment) = advance(image, topic, placed, reassignment);
    let is_other_reassignment = image.reassignment(id, index) != reassignment.as_ref();
    let mut changes = Vec::new();
    // A changed reassignment alone needs a new partition epoch too, because the leader may have
    // asked to end the old reassignment.
    if placed != *place || is_other_reassignment {
        let place = PartitionPlace {
            partition_epoch: place.partition_epoch + 1,
            ..placed
        };
        changes.push(Change::PartitionChanged { id, index, place });
    }
    if is_other_reassignment {
        changes.push(Change::ReassignmentSet {
            id,
            index,
            reassignment,
        });
    }
    Ok(changes)
}

/// The changes for a `place` with a new ISR, including the next step of its reassignment. See
/// [`crate::InSyncChange::hands_over`].
pub(super) fn with_in_sync(
    image: &Image,
    key: PartitionKey,
    mut place: PartitionPlace,
    hands_over: bool,
) -> Vec<Change> {
    let PartitionKey { topic: id, index } = key;
    let Some(reassignment) = image.reassignment(id, index) else {
        return vec![Change::PartitionChanged { id, index, place }];
    };
    let topic = image.topic_by_id(id).expect("the partition exists");
    let unneeded = reassignment.unneeded(image, topic, &place);
    if hands_over && unneeded.contains(&place.leader) {
        let in_sync = place.in_sync.iter().copied();
        let may_lead = in_sync.filter(|node| !unneeded.contains(node));
        let leader = may_lead.min_by_key(|node| !image.serves(*node));
        place.leader = leader.expect("a replica that stays is in sync");
        place.leader_epoch = LeaderEpoch(place.leader_epoch.0 + 1);
    }
    let (place, running) = advance(image, topic, place, reassignment.clone());
    let mut changes = vec![Change::PartitionChanged { id, index, place }];
    if running.is_none() {
        let reassignment = None;
        changes.push(Change::ReassignmentSet {
            id,
            index,
            reassignment,
        });
    }
    changes
}

/// Removes the unneeded replicas once none of them is in sync. Returns the new place, and the
/// reassignment unless it has ended. The partition epoch stays as it is.
fn advance(
    image: &Image,
    topic: &Topic,
    mut place: PartitionPlace,
    reassignment: Reassignment,
) -> (PartitionPlace, Option<Reassignment>) {
    let unneeded = reassignment.unneeded(image, topic, &place);
    let stays = |node: &NodeId| !unneeded.contains(node);
    // With slack, the replicas that stay may lack committed records. So the leader must give up its
    // slack first.
    let mut may_remove = !unneeded.is_empty() && place.slack.is_none();
    if planted::on("remove-replicas-with-slack") {
        may_remove = !unneeded.is_empty();
    }
    if may_remove && stays(&place.leader) && place.in_sync.iter().all(stays) {
        place.replicas.retain(|replica| stays(&replica.node));
        place.eligible_leaders.retain(stays);
        // The new leader epoch guards against this race:
        // 1. A replica is removed and added again, before its node has seen either change.
        // 2. The node goes on fetching, so the replica joins the ISR.
        // 3. The node sees the removal, and drops a log that counts as in sync.
        // With a new epoch, the leader refuses the fetches of step 2.
        place.leader_epoch = LeaderEpoch(place.leader_epoch.0 + 1);
    }
    let is_over = reassignment.has_arrived(image, topic, &place)
        && place.replicas.len() == reassignment.target.len();
    (place, (!is_over).then_some(reassignment))
}

/// Gives topics more replicas after nodes have joined: the topics with a stored replication factor,
/// and the internal ones. `internal_factor` returns the wanted factor of an internal topic.
pub(super) fn grow_replication(
    image: &Image,
    internal_factor: impl Fn(&Topic) -> usize,
) -> Result<Vec<Change>, Refusal> {
    let serving = image
        .nodes()
        .filter(|(node, _)| image.node_fitness(*node) == NodeAvailability::Full);
    let nodes = serving.count();
    let mut placement = Placement::new(image);
    let mut changes = Vec::new();
    let replicas_of = |topic: &Topic| {
        let internal = topic.is_internal().then(|| internal_factor(topic));
        internal.max(image.wanted_replicas(topic.id)).unwrap_or(0)
    };
    let growing = image.topics().filter(|topic| replicas_of(topic) > 0);
    let lacking = growing
        .flat_map(|topic| places::of(topic))
        .filter(|(topic, index, place)| {
            place.replicas.len() < replicas_of(topic).min(nodes)
                && image.reassignment(topic.id, *index).is_none()
                && image.is_led(place)
        });
    for (topic, index, place) in lacking.take(SPREAD_MAX) {
        let wanted = replicas_of(topic).min(nodes);
        let replicas = placement.more_replicas(&place.replicas, wanted);
        let nodes = |copies: &[Replica]| copies.iter().map(|replica| replica.node).collect();
        let reassignment = Reassignment {
            target: nodes(&replicas),
            before: nodes(&place.replicas),
        };
        let key = PartitionKey {
            topic: topic.id,
            index,
        };
        changes.extend(set_target(image, key, place, replicas, reassignment)?);
        let has_own = topic.configs.contains_key(IN_SYNC_MIN);
        if topic.is_internal() && wanted >= REPLICAS_FOR_TWO_IN_SYNC && !has_own {
            let id = topic.id;
            let mut configs = topic.configs.clone();
            configs.insert(IN_SYNC_MIN.to_owned(), "2".to_owned());
            let set = Change::TopicConfigsSet { id, configs };
            if !changes.contains(&set) {
                changes.push(set);
            }
        }
    }
    if changes.is_empty() {
        let message = "each topic has as many replicas as it can get";
        return Err(Refusal::new(ErrorCode::ElectionNotNeeded, message));
    }
    Ok(changes)
}

/// Which replica may lead after an election that a client asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The first replica, if it is anywhere in the ISR, as in Kafka.
    Preferred,
    /// Any replica or former replica on a node in service, if the partition has no leader.
    /// Committed records are lost if the winner lacks them.
    Unclean,
}

/// Carries out an election that a client has asked for.
pub(super) fn elect(
    image: &Image,
    key: PartitionKey,
    election: Election,
) -> Result<Vec<Change>, Refusal> {
    let place = existing_place(image, key)?;
    let not_needed = || {
        let message = "Leader election not needed for topic partition.";
        Err(Refusal::new(ErrorCode::ElectionNotNeeded, message))
    };
    match election {
        Election::Preferred => {
            let first = place.replicas.first().map(|replica| replica.node);
            let Some(preferred) = first.filter(|node| *node != place.leader) else {
                return not_needed();
            };
            if !image.replica_serves(place, preferred) || !place.in_sync.contains(&preferred) {
                let message = "The preferred leader was not available.";
                return Err(Refusal::new(
                    ErrorCode::PreferredLeaderNotAvailable,
                    message,
                ));
            }
            Ok(vec![Change::partition_changed(
                key,
                place.led_by(preferred),
            )])
        }
        Election::Unclean if image.is_led(place) => not_needed(),
        Election::Unclean => log_polls::elect(image, key, place).ok_or_else(|| {
            let message = "Eligible topic partition leaders are not available.";
            Refusal::new(ErrorCode::EligibleLeadersNotAvailable, message)
        }),
    }
}

/// Makes a former replica the leader, alone in its ISR.
///
/// If its node also has a replica, the former replica replaces that one. Otherwise the former
/// replica is added, with a reassignment that removes it once the assigned ones have its records.
pub(super) fn elect_former(
    image: &Image,
    key: PartitionKey,
    place: &PartitionPlace,
    former: Replica,
) -> Vec<Change> {
    let id = key.topic;
    let index = key.index;
    // No replica counts as complete any more, not even the one on the winner's node.
    let mut elected = place.offline(former.node);
    elected.in_sync.push(former.node);
    let ended_move = core_moves::cancel_move(image, key, former.node, &mut elected);
    let mut replicas = elected.replicas.iter_mut();
    let removal = if let Some(own) = replicas.find(|replica| replica.node == former.node) {
        *own = former;
        None
    } else {
        let assigned: Vec<NodeId> = place.replicas.iter().map(|it| it.node).collect();
        let running = image.reassignment(id, index).cloned();
        let mut reassignment = running.unwrap_or_else(|| Reassignment {
            target: assigned.clone(),
            before: assigned,
        });
        reassignment.before.retain(|node| *node != former.node);
        reassignment.before.push(former.node);
        elected.replicas.push(former);
        Some(Change::ReassignmentSet {
            id,
            index,
            reassignment: Some(reassignment),
        })
    };
    let mut changes = vec![Change::partition_changed(key, elected)];
    changes.extend(removal.into_iter().chain(ended_move));
    changes
}

/// A replica in service, preferably a complete one. Only a poll shows which of the incomplete
/// replicas has the most records: see [`log_polls`].
pub(super) fn any_leader(image: &Image, place: &PartitionPlace) -> Option<NodeId> {
    let replicas = place.replicas.iter().map(|replica| replica.node);
    let serving = replicas.filter(|node| image.replica_serves(place, *node));
    serving.min_by_key(|node| {
        let mut complete = place.in_sync.iter().chain(&place.eligible_leaders);
        (
            !place.in_sync.contains(node),
            !place.is_complete_on(*node),
            *node != place.leader,
            complete.position(|other| other == node),
            image.is_set(*node, MAINTENANCE),
        )
    })
}

#[cfg(test)]
mod tests;
