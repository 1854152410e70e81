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
use super::tables::{core_moves, wanted_replicas};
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
    let reassignment = Reassignment {
        target: destinations.iter().map(|one| one.node).collect(),
        before: match image.reassignment(id, index) {
            Some(current) => current.before.clone(),
            None => place.replicas.iter().map(|replica| replica.node).collect(),
        },
    };
    let lane_of = |destination: &Destination| Replica {
        node: destination.node,
        lane: place
            .lane_on(destination.node)
            .unwrap_or_else(|| free_lane(image, destination)),
    };
    let target = destinations.iter().map(lane_of).collect();
    let mut changes = with_replicas(image, (id, index), place, (target, reassignment))?;
    let key = PartitionKey { topic: id, index };
    let choose = |destination: &Destination| free_lane(image, destination);
    core_moves::redirect(image, (key, place), destinations, choose, &mut changes);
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

/// The least loaded of the allowed lanes.
fn free_lane(image: &Image, destination: &Destination) -> u16 {
    let load = image.lane_partitions(destination.node);
    let lanes = (0_u16..).zip(load);
    let allowed = lanes.filter(|(lane, _)| destination.allows(*lane));
    let least = allowed.min_by_key(|(lane, count)| (**count, *lane));
    least.map_or(0, |(lane, _)| lane)
}

/// Cancels a reassignment: the partition stays where it was before.
pub(super) fn cancel(image: &Image, id: TopicId, index: i32) -> Result<Vec<Change>, Refusal> {
    let (key, place) = (PartitionKey { topic: id, index }, find(image, id, index)?);
    let mut changes = match image.reassignment(id, index) {
        Some(reassignment) => taken_back(image, (id, index), place, reassignment)?,
        None if image.core_moves(key).next().is_some() => Vec::new(),
        // Kafka sends no message.
        None => return Err(Refusal::new(ErrorCode::NoReassignmentInProgress, "")),
    };
    let choose = |destination: &Destination| free_lane(image, destination);
    core_moves::redirect(image, (key, place), &[], choose, &mut changes);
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
    if !reassignment.has_enough_replicas(image, topic, place) {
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
    if !unneeded.is_empty() && stays(&place.leader) && place.in_sync.iter().all(stays) {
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
        .filter(|(node, _)| image.availability(*node) == NodeAvailability::Full);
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
    /// Any replica on a node in service, if the partition has no leader. Committed records are lost
    /// if the replica lacks them.
    Unclean,
}

/// Elects another leader.
pub(super) fn elect(
    image: &Image,
    (id, index): (TopicId, i32),
    election: Election,
) -> Result<Vec<Change>, Refusal> {
    let place = find(image, id, index)?;
    let serves = |node: &NodeId| image.serves(*node);
    let replicas = || place.replicas.iter().map(|replica| replica.node);
    let refused = |code, message| Err(Refusal::new(code, message));
    let (is_needed, leader) = match election {
        Election::Preferred => {
            let preferred = replicas().next().filter(|node| *node != place.leader);
            let may_lead = |node: &NodeId| serves(node) && place.in_sync.contains(node);
            (preferred.is_some(), preferred.filter(may_lead))
        }
        Election::Unclean => (!image.is_led(place), any_leader(image, place)),
    };
    if !is_needed {
        let message = "Leader election not needed for topic partition.";
        return refused(ErrorCode::ElectionNotNeeded, message);
    }
    let Some(leader) = leader else {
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
    let place = place.led_by(leader);
    Ok(vec![Change::PartitionChanged { id, index, place }])
}

/// A replica in service, preferably one with all committed records. The controller does not know
/// which of the others has the most. An operator who does puts the rest into maintenance.
pub(super) fn any_leader(image: &Image, place: &PartitionPlace) -> Option<NodeId> {
    let replicas = place.replicas.iter().map(|replica| replica.node);
    let serving = replicas.filter(|node| image.serves(*node));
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
mod tests {
    use streambus_settings::layers::ConfigMap;

    use super::*;
    use crate::{Delta, NodeFile, Registration};

    const TOPIC: TopicId = TopicId([1; 16]);
    const PLACE: (TopicId, i32) = (TOPIC, 0);

    fn absorb(image: &mut Image, changes: Vec<Change>) {
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes,
        });
    }

    /// Four nodes with two lanes each, and a partition with replicas on these.
    fn cluster(name: &str, replicas: &[u16]) -> Image {
        let mut image = Image::default();
        let nodes = (0..4).map(|node| Change::NodeRegistered {
            node: NodeId(node),
            registration: Registration {
                lanes: 2,
                ..Registration::default()
            },
        });
        absorb(&mut image, nodes.collect());
        let on = |node: &u16| Replica {
            node: NodeId(*node),
            lane: 1,
        };
        let place = PartitionPlace::new(replicas.iter().map(on).collect());
        let created = Change::TopicCreated {
            name: name.to_owned(),
            id: TOPIC,
            partitions: vec![place],
            configs: ConfigMap::new(),
        };
        absorb(&mut image, vec![created]);
        image
    }

    fn to(nodes: &[u16]) -> Vec<Destination> {
        let destination = |node: &u16| Destination {
            node: NodeId(*node),
            lanes: Vec::new(),
        };
        nodes.iter().map(destination).collect()
    }

    /// The replicas, the ISR, the leader and its epoch, and whether the partition moves.
    fn state(image: &Image) -> (Vec<u16>, Vec<u16>, (u16, i32), bool) {
        let place = find(image, TOPIC, 0).unwrap();
        let numbers = |nodes: &mut dyn Iterator<Item = NodeId>| nodes.map(|node| node.0).collect();
        (
            numbers(&mut place.replicas.iter().map(|replica| replica.node)),
            numbers(&mut place.in_sync.iter().copied()),
            (place.leader.0, place.leader_epoch.0),
            image.reassignment(TOPIC, 0).is_some(),
        )
    }

    /// The leader reports this ISR.
    fn in_sync(image: &mut Image, nodes: &[u16]) {
        request(image, nodes, false);
    }

    /// The leader reports this ISR, and that all replicas in it have all records.
    fn hand_over(image: &mut Image, nodes: &[u16]) {
        request(image, nodes, true);
    }

    fn request(image: &mut Image, nodes: &[u16], hands_over: bool) {
        let place = find(image, TOPIC, 0).unwrap();
        let place = PartitionPlace {
            in_sync: nodes.iter().map(|node| NodeId(*node)).collect(),
            partition_epoch: place.partition_epoch + 1,
            ..place.clone()
        };
        let changes = with_in_sync(image, PLACE, place, hands_over);
        absorb(image, changes);
    }

    #[test]
    fn old_replicas_stay_until_the_new_ones_are_in_sync() {
        // Proves each step of a reassignment to other nodes, with its end and the new leader.
        let mut image = cluster("t", &[0, 1]);
        let started = start(&image, PLACE, &to(&[2, 1])).unwrap();
        absorb(&mut image, started);
        assert_eq!(state(&image), (vec![2, 1, 0], vec![0, 1], (0, 0), true));
        let reassignment = image.reassignment(TOPIC, 0).unwrap();
        let adding: Vec<NodeId> = reassignment.adding().collect();
        let removing: Vec<NodeId> = reassignment
            .removing(find(&image, TOPIC, 0).unwrap())
            .collect();
        assert_eq!((adding, removing), (vec![NodeId(2)], vec![NodeId(0)]));
        in_sync(&mut image, &[0]);
        assert_eq!(state(&image), (vec![2, 1, 0], vec![0], (0, 0), true));
        in_sync(&mut image, &[0, 1, 2]);
        assert_eq!(state(&image), (vec![2, 1, 0], vec![0, 1, 2], (0, 0), true));
        hand_over(&mut image, &[2, 0, 1]);
        assert_eq!(state(&image), (vec![2, 1, 0], vec![2, 0, 1], (2, 1), true));
        in_sync(&mut image, &[1, 2]);
        assert_eq!(state(&image), (vec![2, 1], vec![1, 2], (2, 2), false));
        // Another order of the same replicas needs no record to be moved.
        let swapped = start(&image, PLACE, &to(&[1, 2])).unwrap();
        absorb(&mut image, swapped);
        assert_eq!(state(&image), (vec![1, 2], vec![1, 2], (2, 2), false));
        assert_eq!(start(&image, PLACE, &to(&[1, 2])), Ok(Vec::new()));
    }

    /// The nodes start again with a release that knows these versions.
    fn install(image: &mut Image, nodes: std::ops::Range<u16>, newest: u8) {
        let registered = nodes.map(|node| Change::NodeRegistered {
            node: NodeId(node),
            registration: Registration {
                lanes: 2,
                versions: crate::Versions { oldest: 1, newest },
                ..Registration::default()
            },
        });
        absorb(image, registered.collect());
    }

    #[test]
    fn a_reassignment_waits_only_for_added_replicas_and_the_minimum() {
        // The replicas are on nodes 0, 1 and 2. Each row: the target, min.insync.replicas, the ISR
        // that the leader reports, and whether the reassignment ends with that.
        for (target, least, set, ends) in [
            (&[0, 1, 3][..], "2", &[0, 3][..], true),
            (&[0, 1, 3], "3", &[0, 3], false),
            (&[0, 1, 3], "9", &[0, 1, 3], true),
            (&[0, 1, 3], "1", &[0, 1], false),
            (&[0, 1, 2, 3], "2", &[0, 3], true),
            (&[0, 1, 2, 3], "3", &[0, 3], false),
            (&[0, 1], "1", &[0], true),
            (&[0, 1], "2", &[0], false),
            (&[1, 2], "1", &[0], false),
            (&[2, 1, 0], "3", &[0], true),
        ] {
            let mut image = cluster("t", &[0, 1, 2]);
            install(&mut image, 0..4, 2);
            let configs = ConfigMap::from([(IN_SYNC_MIN.to_owned(), least.to_owned())]);
            let id = TOPIC;
            absorb(&mut image, vec![Change::TopicConfigsSet { id, configs }]);
            let started = start(&image, PLACE, &to(target)).unwrap();
            absorb(&mut image, started);
            in_sync(&mut image, set);
            let (replicas, _, _, goes_on) = state(&image);
            assert_eq!(goes_on, !ends, "{target:?} {least} {set:?}");
            let lost_one = (0..3).any(|node| !replicas.contains(&node));
            assert!(if ends { replicas == target } else { !lost_one });
        }
    }

    #[test]
    fn a_stricter_leader_or_an_older_node_makes_a_reassignment_wait() {
        // Node 1 is behind, and node 3 replaces node 2.
        let mut image = cluster("t", &[0, 1, 2]);
        install(&mut image, 0..4, 2);
        let started = start(&image, PLACE, &to(&[0, 1, 3])).unwrap();
        absorb(&mut image, started);
        in_sync(&mut image, &[0, 2, 3]);
        let unneeded = |image: &Image, in_sync_min| {
            let topic = image.topic_by_id(TOPIC).unwrap();
            let reassignment = image.reassignment(TOPIC, 0).unwrap();
            reassignment.unneeded_with(image, topic, &topic.partitions[0], in_sync_min)
        };
        assert_eq!(unneeded(&image, 2), [NodeId(2)]);
        assert_eq!(unneeded(&image, 3), []);
        install(&mut image, 1..2, 1);
        assert_eq!(unneeded(&image, 2), []);
        let (node, is_fenced) = (NodeId(1), true);
        absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
        assert_eq!(unneeded(&image, 2), [NodeId(2)]);
    }

    #[test]
    fn a_reassignment_can_change_or_be_cancelled() {
        // Proves that what was begun is taken back, and that a partition never loses the replicas
        // that it had before. Each removed replica begins a leader epoch.
        let mut image = cluster("t", &[0]);
        assert!(cancel(&image, TOPIC, 0).is_err());
        for (target, replicas, epoch) in [(2, vec![2, 0], 0), (3, vec![3, 0], 1)] {
            let started = start(&image, PLACE, &to(&[target])).unwrap();
            absorb(&mut image, started);
            assert_eq!(state(&image), (replicas, vec![0], (0, epoch), true));
        }
        let cancelled = cancel(&image, TOPIC, 0).unwrap();
        absorb(&mut image, cancelled);
        assert_eq!(state(&image), (vec![0], vec![0], (0, 2), false));
        let started = start(&image, PLACE, &to(&[3])).unwrap();
        absorb(&mut image, started);
        absorb(&mut image, vec![Change::TopicDeleted { id: TOPIC }]);
        assert_eq!(image.reassignment(TOPIC, 0), None);
    }

    #[test]
    fn only_the_leader_takes_a_replica_out_of_the_isr() {
        // Proves it for a reassignment that only removes the leader, and for the replica that a
        // cancelled reassignment has added. The cancellation does not wait for node 1.
        let mut image = cluster("t", &[0, 1]);
        let started = start(&image, PLACE, &to(&[1])).unwrap();
        absorb(&mut image, started);
        assert_eq!(state(&image), (vec![1, 0], vec![0, 1], (0, 0), true));
        hand_over(&mut image, &[0, 1]);
        assert_eq!(state(&image), (vec![1, 0], vec![0, 1], (1, 1), true));
        in_sync(&mut image, &[1]);
        assert_eq!(state(&image), (vec![1], vec![1], (1, 2), false));

        let mut image = cluster("t", &[0, 1]);
        let started = start(&image, PLACE, &to(&[2, 3])).unwrap();
        absorb(&mut image, started);
        in_sync(&mut image, &[0, 2]);
        let elected = elect(&image, PLACE, Election::Preferred).unwrap();
        absorb(&mut image, elected);
        let cancelled = cancel(&image, TOPIC, 0).unwrap();
        absorb(&mut image, cancelled);
        hand_over(&mut image, &[0, 2]);
        assert_eq!(state(&image), (vec![0, 1, 2, 3], vec![0, 2], (0, 2), true));
        in_sync(&mut image, &[0]);
        assert_eq!(state(&image), (vec![0, 1], vec![0], (0, 3), false));
    }

    #[test]
    fn a_cancellation_elects_from_the_front_of_the_isr() {
        // Node 0 is at the back, as after a start with a torn tail.
        let mut image = cluster("t", &[0, 1]);
        let started = start(&image, PLACE, &to(&[2, 3])).unwrap();
        absorb(&mut image, started);
        in_sync(&mut image, &[2, 1, 0]);
        let elected = elect(&image, PLACE, Election::Preferred).unwrap();
        absorb(&mut image, elected);
        let cancelled = cancel(&image, TOPIC, 0).unwrap();
        absorb(&mut image, cancelled);
        // The set also stays the same if the controller refuses a replica that wants to join.
        in_sync(&mut image, &[2, 1, 0]);
        assert_eq!(state(&image).2, (2, 1), "the leader has not handed over");
        hand_over(&mut image, &[2, 1, 0]);
        assert_eq!(state(&image).2, (1, 2));
    }

    #[test]
    fn a_cancelled_reassignment_keeps_a_replica_that_the_minimum_needs() {
        // Node 1 fails after the cancellation, so records are committed on nodes 0 and 2.
        let mut image = cluster("t", &[0, 1]);
        let configs = ConfigMap::from([(IN_SYNC_MIN.to_owned(), "2".to_owned())]);
        absorb(
            &mut image,
            vec![Change::TopicConfigsSet { id: TOPIC, configs }],
        );
        let started = start(&image, PLACE, &to(&[2, 3])).unwrap();
        absorb(&mut image, started);
        in_sync(&mut image, &[0, 1, 2]);
        let cancelled = cancel(&image, TOPIC, 0).unwrap();
        absorb(&mut image, cancelled);
        for (set, expected) in [(&[0, 2][..], &[][..]), (&[0, 1, 2], &[2, 3])] {
            in_sync(&mut image, set);
            let topic = image.topic_by_id(TOPIC).unwrap();
            let reassignment = image.reassignment(TOPIC, 0).unwrap();
            let unneeded = reassignment.unneeded(&image, topic, &topic.partitions[0]);
            assert!(unneeded.iter().map(|node| &node.0).eq(expected), "{set:?}");
        }
    }

    #[test]
    fn balancing_does_not_undo_a_reassignment() {
        // Node 1 is in maintenance, and the partition moves there anyway.
        let mut image = cluster("t", &[0, 1]);
        let scope = crate::ConfigScope::Node(NodeId(1));
        let configs = ConfigMap::from([(MAINTENANCE.to_owned(), "true".to_owned())]);
        absorb(
            &mut image,
            vec![Change::BrokerConfigsSet { scope, configs }],
        );
        let started = start(&image, PLACE, &to(&[1])).unwrap();
        absorb(&mut image, started);
        let file = NodeFile {
            node: NodeId(0),
            settings: ConfigMap::new().into(),
            limits: crate::Limits::default(),
        };
        assert!(crate::availability::balance(&image, &file).is_err());
    }

    #[test]
    fn impossible_destinations_are_refused() {
        // Proves the reason for each.
        let image = cluster("t", &[0, 1]);
        for (destinations, part) in [
            (vec![], "an empty replica list"),
            (to(&[2, 2]), "more than once"),
            (to(&[9]), "no such node"),
        ] {
            let refusal = start(&image, PLACE, &destinations).unwrap_err();
            assert!(refusal.message.contains(part), "{refusal}");
        }
        let unknown = start(&image, (TOPIC, 1), &to(&[0])).unwrap_err();
        assert_eq!(unknown.code, ErrorCode::UnknownTopicOrPartition);
    }

    #[test]
    fn the_brokers_own_topics_grow_with_the_cluster() {
        // Proves that only they get more replicas, as many as wanted or as there are nodes.
        for (name, wanted, replicas) in [
            ("t", 3, None),
            ("__consumer_offsets", 3, Some(3)),
            ("__consumer_offsets", 9, Some(4)),
            ("__consumer_offsets", 1, None),
        ] {
            let mut image = cluster(name, &[2]);
            let spread = spread(&image, |_| wanted);
            assert_eq!(spread.is_ok(), replicas.is_some(), "{name} {wanted}");
            if let Ok(changes) = spread {
                absorb(&mut image, changes);
                let in_sync_min = image.topic(name).unwrap().configs.get(IN_SYNC_MIN);
                assert_eq!(in_sync_min.map(String::as_str), Some("2"));
                let (now, in_sync, leader, reassignments) = state(&image);
                assert_eq!((Some(now.len()), now[0]), (replicas, 2));
                assert_eq!((in_sync, leader, reassignments), (vec![2], (2, 0), true));
            }
        }
    }

    #[test]
    fn an_unclean_election_prefers_the_front_of_the_isr() {
        // Node 1 is at the back, as after a start with a torn tail.
        let mut image = cluster("t", &[0, 1, 2]);
        in_sync(&mut image, &[0, 2, 1]);
        let (node, is_fenced) = (NodeId(0), true);
        absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
        let place = find(&image, TOPIC, 0).unwrap();
        assert_eq!(any_leader(&image, place), Some(NodeId(2)));
    }

    #[test]
    fn maintenance_chooses_among_replicas_that_may_all_lack_records() {
        // Node 0 has led, and is down. Each row: the ISR, the nodes in maintenance, and the leader.
        for (set, resting, expected) in [
            (&[0][..], &[][..], 1),
            (&[0], &[1], 2),
            (&[0], &[1, 2], 1),
            (&[0, 1], &[1], 1),
        ] {
            let mut image = cluster("t", &[0, 1, 2]);
            in_sync(&mut image, set);
            let (node, is_fenced) = (NodeId(0), true);
            absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
            for node in resting {
                let scope = crate::ConfigScope::Node(NodeId(*node));
                let configs = ConfigMap::from([(MAINTENANCE.to_owned(), "true".to_owned())]);
                absorb(
                    &mut image,
                    vec![Change::BrokerConfigsSet { scope, configs }],
                );
            }
            let leader = any_leader(&image, find(&image, TOPIC, 0).unwrap());
            assert_eq!(leader, Some(NodeId(expected)), "{set:?} {resting:?}");
        }
    }

    #[test]
    fn leaders_are_elected_on_request() {
        // Proves who leads after each election. Each row: the nodes out of service, the in-sync
        // set, the election, and the outcome.
        use ErrorCode::{
            ElectionNotNeeded, EligibleLeadersNotAvailable, PreferredLeaderNotAvailable,
        };
        for (fenced, set, election, expected) in [
            (
                &[][..],
                &[0, 1][..],
                Election::Preferred,
                Err(ElectionNotNeeded),
            ),
            (&[], &[0, 1], Election::Unclean, Err(ElectionNotNeeded)),
            (&[0], &[0], Election::Unclean, Ok((1, vec![1]))),
            (&[0], &[0, 1], Election::Unclean, Ok((1, vec![0, 1]))),
            (
                &[0, 1],
                &[0],
                Election::Unclean,
                Err(EligibleLeadersNotAvailable),
            ),
        ] {
            let mut image = cluster("t", &[0, 1]);
            in_sync(&mut image, set);
            for node in fenced.iter().map(|node| NodeId(*node)) {
                let is_fenced = true;
                absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
            }
            let elected = elect(&image, PLACE, election).map_err(|refusal| refusal.code);
            let elected = elected.map(|changes| {
                absorb(&mut image, changes);
                let (_, in_sync, (leader, _), _) = state(&image);
                (leader, in_sync)
            });
            assert_eq!(elected, expected, "{fenced:?} {set:?} {election:?}");
        }
        // Another node leads, and the preferred one is in sync again, or not.
        let mut image = cluster("t", &[1, 0]);
        let swapped = start(&image, PLACE, &to(&[0, 1])).unwrap();
        absorb(&mut image, swapped);
        let elected = elect(&image, PLACE, Election::Preferred).unwrap();
        absorb(&mut image, elected);
        assert_eq!(state(&image).2, (0, 1));
        let mut image = cluster("t", &[1, 0]);
        let swapped = start(&image, PLACE, &to(&[0, 1])).unwrap();
        absorb(&mut image, swapped);
        in_sync(&mut image, &[1]);
        let refused = elect(&image, PLACE, Election::Preferred).unwrap_err();
        assert_eq!(refused.code, PreferredLeaderNotAvailable);
    }
}
