//! The rules for moving partitions to other nodes, and for electing other leaders on request.
//!
//! A reassignment has these steps:
//!
//! 1. The controller adds the new replicas. The old ones keep everything, so the reassignment can
//!    be cancelled.
//! 2. The reassignment waits until all new replicas are in sync, and `min.insync.replicas` of the
//!    target. Then a leader that does not stay asks to hand over. It first waits until the others
//!    have all records, because one of them may have started with a torn tail.
//! 3. The leader asks for an ISR without the old replicas. Only it knows when that is safe:
//!    one of them may still believe that it leads.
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
use super::eligible::{IN_SYNC_MIN, minimum};
use super::image::{Image, PartitionPlace, Replica, Topic};
use super::node::NodeId;
use super::placement::Placement;
use super::tables::{core_moves, log_polls, wanted_replicas};
use super::versions::FIRST_VERSION;
use super::{places, plans};

/// A partition that moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The nodes that hold the replicas afterwards. The first is the preferred leader.
    pub target: Vec<NodeId>,
    /// The nodes that held them before.
    pub before: Vec<NodeId>,
}

impl Reassignment {
    /// The nodes that get a replica.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        let new = self.target.iter().copied();
        new.filter(|node| !self.before.contains(node))
    }

    /// The nodes that lose theirs, also those that a cancelled reassignment has added.
    pub fn removing(&self, place: &PartitionPlace) -> impl Iterator<Item = NodeId> {
        let replicas = place.replicas.iter().map(|replica| replica.node);
        replicas.filter(|node| !self.target.contains(node))
    }

    /// The replicas that can be removed now. Some other replica is in sync.
    pub fn unneeded(&self, image: &Image, topic: &Topic, place: &PartitionPlace) -> Vec<NodeId> {
        self.unneeded_with(image, topic, place, 1)
    }

    /// As [`Reassignment::unneeded`], for a leader whose `min.insync.replicas` is `in_sync_min`.
    /// The controller does not know a value in the leader's file.
    pub fn unneeded_with(
        &self,
        image: &Image,
        topic: &Topic,
        place: &PartitionPlace,
        in_sync_min: usize,
    ) -> Vec<NodeId> {
        // The store keeps only what some replica has, so the removal of one could delete records.
        if image.is_leaving_tier(topic.id) {
            return Vec::new();
        }
        if self.has_caught_up(image, place, in_sync_min.max(minimum(image, topic))) {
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
        let least = minimum(image, topic).min(self.before.len());
        place.in_sync.iter().any(|node| stays(&node))
            && complete().filter(stays).count() >= least.min(complete().count())
    }

    /// Whether the target can do without the old replicas: the added ones are in sync, and
    /// `in_sync_min` in all. A replica that stays and is behind would be as far behind afterwards.
    fn has_caught_up(&self, image: &Image, place: &PartitionPlace, in_sync_min: usize) -> bool {
        let is_in_sync = |node: &NodeId| place.in_sync.contains(node);
        let in_sync = self.target.iter().filter(|node| is_in_sync(node)).count();
        in_sync == self.target.len()
            || (in_sync >= in_sync_min.max(1)
                && self.adding().all(|node| is_in_sync(&node))
                && ends_without_stragglers(image))
    }

    /// Whether nothing is left to wait for. A reassignment that is cancelled, or that only changes
    /// the order, waits for no replica.
    fn has_arrived(&self, image: &Image, topic: &Topic, place: &PartitionPlace) -> bool {
        let keeps_all = self.target.len() == self.before.len() && self.adding().next().is_none();
        keeps_all || self.has_caught_up(image, place, minimum(image, topic))
    }
}

/// Whether each node in service ends a reassignment while a replica of the target is behind. A
/// controller of the first release does not, and a leader would ask it again and again.
fn ends_without_stragglers(image: &Image) -> bool {
    let mut nodes = image.nodes();
    nodes.all(|(node, known)| known.versions.newest > FIRST_VERSION || !image.serves(node))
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

/// An internal topic with at least this many replicas gets `min.insync.replicas=2`, unless it has
/// its own value.
const REPLICAS_FOR_TWO_IN_SYNC: usize = 3;
/// The most partitions that one command spreads. Further ones follow with the next command.
const SPREAD_MAX: usize = 100;

fn find(image: &Image, id: TopicId, index: i32) -> Result<&PartitionPlace, Refusal> {
    let topic = image.topic_by_id(id);
    let place = topic.and_then(|topic| topic.partition(index));
    place.ok_or_else(|| {
        let message = "The partition does not exist.";
        Refusal::new(ErrorCode::UnknownTopicOrPartition, message)
    })
}

/// Begins to move a partition, or changes where it moves to.
pub(super) fn start(
    image: &Image,
    (id, index): (TopicId, i32),
    asked: &[Destination],
) -> Result<Vec<Change>, Refusal> {
    let place = find(image, id, index)?;
    plans::check(image, asked)?;
    let mut placement = Placement::new(image);
    let destinations = &plans::on_distinct_nodes(image, &mut placement, asked, &place.replicas);
    if let Some(topic) = image.topic_by_id(id) {
        super::majority::check_topic(image, &topic.configs, destinations.len())?;
    }
    let reassignment = Reassignment {
        target: destinations.iter().map(|one| one.node).collect(),
        before: match image.reassignment(id, index) {
            Some(current) => current.before.clone(),
            None => place.replicas.iter().map(|replica| replica.node).collect(),
        },
    };
    let lane_of = |destination: &Destination| {
        let node = destination.node;
        let present = place.lane_on(destination.node);
        let lane = present.map_or_else(|| free_lane(image, destination), Ok)?;
        Ok(Replica { node, lane })
    };
    let target = destinations
        .iter()
        .map(lane_of)
        .collect::<Result<_, Refusal>>()?;
    let mut changes = with_replicas(image, (id, index), place, (target, reassignment))?;
    let key = PartitionKey { topic: id, index };
    let of_node = |node| destinations.iter().find(|one| one.node == node);
    let wanted = place.replicas.iter().map(|it| (it.node, of_node(it.node)));
    core_moves::redirect(image, (key, place), wanted, &mut changes)?;
    if asked.len() < planned_replicas(image, id, index) {
        // Otherwise the controller would add the replicas again.
        changes.extend(wanted_replicas::forget(image, id));
    }
    changes.extend(wanted_replicas::store(
        image,
        id,
        (asked.len(), destinations.len()),
    )?);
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
pub(super) fn cancel(image: &Image, id: TopicId, index: i32) -> Result<Vec<Change>, Refusal> {
    let key = PartitionKey { topic: id, index };
    let place = find(image, id, index)?;
    let mut changes = match image.reassignment(id, index) {
        Some(reassignment) => taken_back(image, (id, index), place, reassignment)?,
        None if image.core_moves(key).next().is_some() => Vec::new(),
        // Kafka sends no message.
        None => return Err(Refusal::new(ErrorCode::NoReassignmentInProgress, "")),
    };
    let wanted = place.replicas.iter().map(|replica| (replica.node, None));
    core_moves::redirect(image, (key, place), wanted, &mut changes)?;
    Ok(changes)
}

fn taken_back(
    image: &Image,
    (id, index): (TopicId, i32),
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
    with_replicas(image, (id, index), place, (target, back))
}

/// The changes that begin a reassignment. `target` has the replicas of its target.
fn with_replicas(
    image: &Image,
    (id, index): (TopicId, i32),
    place: &PartitionPlace,
    (mut target, reassignment): (Vec<Replica>, Reassignment),
) -> Result<Vec<Change>, Refusal> {
    let topic = image.topic_by_id(id).expect("it has the partition");
    // Without an ISR no replica is removed. An added node may have kept the last records.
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
    let (placed, reassignment) = advanced(image, topic, placed, reassignment);
    let is_other_reassignment = image.reassignment(id, index) != reassignment.as_ref();
    let mut changes = Vec::new();
    // Another reassignment needs another epoch too, because the leader may have asked to end the
    // old one.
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

/// The changes for a new ISR of a partition, with the next step of its reassignment.
pub(super) fn with_in_sync(
    image: &Image,
    (id, index): (TopicId, i32),
    mut place: PartitionPlace,
    hands_over: bool,
) -> Vec<Change> {
    let Some(reassignment) = image.reassignment(id, index) else {
        return vec![Change::PartitionChanged { id, index, place }];
    };
    let topic = image.topic_by_id(id).expect("it has the partition");
    let unneeded = reassignment.unneeded(image, topic, &place);
    if hands_over && unneeded.contains(&place.leader) {
        let set = place.in_sync.iter().copied();
        let may_lead = set.filter(|node| !unneeded.contains(node));
        let leader = may_lead.min_by_key(|node| !image.serves(*node));
        place.leader = leader.expect("a replica that stays is in sync");
        place.leader_epoch = LeaderEpoch(place.leader_epoch.0 + 1);
    }
    let (place, left) = advanced(image, topic, place, reassignment.clone());
    let mut changes = vec![Change::PartitionChanged { id, index, place }];
    if left.is_none() {
        let reassignment = None;
        changes.push(Change::ReassignmentSet {
            id,
            index,
            reassignment,
        });
    }
    changes
}

/// Removes the unneeded replicas once none of them is in sync. Returns the reassignment if it goes
/// on. The partition epoch stays as it is.
fn advanced(
    image: &Image,
    topic: &Topic,
    mut place: PartitionPlace,
    reassignment: Reassignment,
) -> (PartitionPlace, Option<Reassignment>) {
    let unneeded = reassignment.unneeded(image, topic, &place);
    let stays = |node: &NodeId| !unneeded.contains(node);
    // With slack, those that stay may lack committed records. The leader gives it up first.
    let mut may_remove = !unneeded.is_empty() && place.slack.is_none();
    if planted::on("remove-replicas-with-slack") {
        may_remove = !unneeded.is_empty();
    }
    if may_remove && stays(&place.leader) && place.in_sync.iter().all(stays) {
        place.replicas.retain(|replica| stays(&replica.node));
        place.eligible_leaders.retain(stays);
        // A removed replica may be added again before its node knows of either. The node would then
        // drop a log that counts as in sync. With a new epoch, the leader refuses it until it
        // knows.
        place.leader_epoch = LeaderEpoch(place.leader_epoch.0 + 1);
    }
    let is_over = reassignment.has_arrived(image, topic, &place)
        && place.replicas.len() == reassignment.target.len();
    (place, (!is_over).then_some(reassignment))
}

/// Gives topics more replicas after nodes have joined: those with a stored factor, and the broker's
/// own. `replicas_of` is the wanted number for one of the broker's own.
pub(super) fn spread(
    image: &Image,
    replicas_of: impl Fn(&Topic) -> usize,
) -> Result<Vec<Change>, Refusal> {
    let serving = image
        .nodes()
        .filter(|(node, _)| image.node_fitness(*node) == NodeAvailability::Full);
    let nodes = serving.count();
    let mut placement = Placement::new(image);
    let mut changes = Vec::new();
    let replicas_of = |topic: &Topic| {
        let internal = topic.is_internal().then(|| replicas_of(topic));
        internal.max(image.wanted_replicas(topic.id)).unwrap_or(0)
    };
    let growing = image.topics().filter(|topic| replicas_of(topic) > 0);
    let few = growing
        .flat_map(|topic| places::of(topic))
        .filter(|(topic, index, place)| {
            place.replicas.len() < replicas_of(topic).min(nodes)
                && image.reassignment(topic.id, *index).is_none()
                && image.is_led(place)
        });
    for (topic, index, place) in few.take(SPREAD_MAX) {
        let wanted = replicas_of(topic).min(nodes);
        let replicas = placement.more_replicas(&place.replicas, wanted);
        let nodes = |copies: &[Replica]| copies.iter().map(|replica| replica.node).collect();
        let reassignment = Reassignment {
            target: nodes(&replicas),
            before: nodes(&place.replicas),
        };
        let moved = (replicas, reassignment);
        changes.extend(with_replicas(image, (topic.id, index), place, moved)?);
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

/// Elects another leader.
pub(super) fn elect(
    image: &Image,
    (id, index): (TopicId, i32),
    election: Election,
) -> Result<Vec<Change>, Refusal> {
    let place = find(image, id, index)?;
    let serves = |node: &NodeId| image.replica_serves(place, *node);
    let replicas = || place.replicas.iter().map(|replica| replica.node);
    let refused = |code, message| Err(Refusal::new(code, message));
    let (is_needed, changes) = match election {
        Election::Preferred => {
            let preferred = replicas().next().filter(|node| *node != place.leader);
            let may_lead = |node: &NodeId| serves(node) && place.in_sync.contains(node);
            let changes = preferred.filter(may_lead).map(|leader| {
                let place = place.led_by(leader);
                vec![Change::PartitionChanged { id, index, place }]
            });
            (preferred.is_some(), changes)
        }
        Election::Unclean => {
            let key = PartitionKey { topic: id, index };
            (!image.is_led(place), log_polls::elect(image, key, place))
        }
    };
    if !is_needed {
        let message = "Leader election not needed for topic partition.";
        return refused(ErrorCode::ElectionNotNeeded, message);
    }
    let Some(changes) = changes else {
        return match election {
            Election::Preferred => refused(
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            ),
            Election::Unclean => refused(
                ErrorCode::EligibleLeadersNotAvailable,
                "Eligible topic partition leaders are not available.",
            ),
        };
    };
    Ok(changes)
}

/// Makes a former replica the leader, alone in its ISR.
///
/// On a node with a replica, it takes the place of that one. Any other is added, with a
/// reassignment that removes it again once the assigned replicas have its records.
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
    let ended_move = core_moves::give_up(image, key, former.node, &mut elected);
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
    let mut changes = vec![Change::PartitionChanged {
        id,
        index,
        place: elected,
    }];
    changes.extend(removal.into_iter().chain(ended_move));
    changes
}

/// A replica in service, preferably one with all committed records. Only a poll shows which of
/// the others has the most: see [`log_polls`].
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
