//! How much work a node should get, and which replicas lead because of that.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::partition::PartitionKey;
use streambus_settings::cluster::{MAINTENANCE, SLOW_DISK};

use super::command::Refusal;
use super::delta::Change;
use super::image::{ConfigScope, Image, PartitionPlace, Topic};
use super::node::NodeId;
use super::view::NodeFile;
use super::{DiskState, eligible, places, tables::log_polls};

/// How much work a node should get. Of two replicas in sync, that with the lower availability
/// leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeAvailability {
    /// All work.
    Full,
    /// An operator wants it to lead nothing, and to get no new replicas.
    Maintenance,
    /// Its disk is slow. Producers should not wait for its replicas either.
    SlowDisk,
    /// It is fenced.
    OutOfService,
}

impl Image {
    /// Whether one of the states of a node is on.
    pub(super) fn is_set(&self, node: NodeId, name: &str) -> bool {
        let configs = self.broker_configs(ConfigScope::Node(node));
        let value = configs.and_then(|configs| configs.get(name));
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// How much work a node should get.
    pub fn availability(&self, node: NodeId) -> NodeAvailability {
        if !self.serves(node) {
            NodeAvailability::OutOfService
        } else if self.is_set(node, SLOW_DISK) {
            NodeAvailability::SlowDisk
        } else if self.is_set(node, MAINTENANCE) {
            NodeAvailability::Maintenance
        } else {
            NodeAvailability::Full
        }
    }

    /// Whether an operator has taken the work of a node. It may be out of service too.
    pub fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.is_set(node, MAINTENANCE)
    }

    /// How fit a node is for the work of the controller, which uses only its first disk.
    pub fn voter_availability(&self, node: NodeId) -> NodeAvailability {
        let first = self.disks(node).and_then(|disks| disks.disks.first());
        let of_disk = first.map_or(DiskState::Sound, |disk| disk.state);
        self.availability(node).max(of_disk.availability())
    }

    /// Whether the node of a replica is in service, and its disk has not failed.
    pub fn replica_serves(&self, place: &PartitionPlace, node: NodeId) -> bool {
        self.serves(node) && self.replica_disk(place, node) != DiskState::Failed
    }

    /// How much work a replica should get, by its node and its disk.
    pub fn replica_availability(&self, place: &PartitionPlace, node: NodeId) -> NodeAvailability {
        let of_disk = self.replica_disk(place, node).availability();
        self.availability(node).max(of_disk)
    }

    /// The same for an election, where a node with broken links comes after all others in service.
    pub(crate) fn leader_rank(&self, place: &PartitionPlace, node: NodeId) -> impl Ord + use<> {
        let availability = self.replica_availability(place, node);
        let is_out = availability == NodeAvailability::OutOfService;
        let broken = self.cut_off_from(node).count();
        (is_out, self.is_avoided(node), availability, broken)
    }

    fn replica_disk(&self, place: &PartitionPlace, node: NodeId) -> DiskState {
        let disks = self.disks(node);
        let disk = disks.and_then(|disks| disks.of_lane(place.lane_on(node)?));
        disk.map_or(DiskState::Sound, |disk| disk.state)
    }

    /// The same, and by its own damage.
    fn replica_fitness(
        &self,
        key: PartitionKey,
        place: &PartitionPlace,
        node: NodeId,
    ) -> NodeAvailability {
        let of_damage = self.damage(key, node).map(|_| NodeAvailability::SlowDisk);
        let of_damage = of_damage.unwrap_or(NodeAvailability::Full);
        self.replica_availability(place, node).max(of_damage)
    }

    /// Whether producers should not wait for a follower. They would gain nothing if the leader is
    /// as bad.
    pub fn is_burden(&self, key: PartitionKey, place: &PartitionPlace, node: NodeId) -> bool {
        let [own, leader] = [node, place.leader].map(|it| self.replica_fitness(key, place, it));
        (own == NodeAvailability::SlowDisk && leader < own)
            || self.is_link_broken(place.leader, node)
    }

    /// A slow, damaged or unreached follower that the ISR can spare. The leader asks to remove it.
    pub fn slow_replica(
        &self,
        key: PartitionKey,
        place: &PartitionPlace,
        in_sync_min: usize,
    ) -> Option<NodeId> {
        let mut replicas = place.in_sync.iter().copied();
        let slow = replicas.find(|node| self.is_burden(key, place, *node));
        slow.filter(|_| place.in_sync.len() > in_sync_min)
    }

    /// Whether the controller would give a partition another leader.
    pub fn has_better_leader(&self, key: PartitionKey) -> bool {
        let topic = self.topic_by_id(key.topic);
        let place = self.place(key);
        let both = topic.zip(place);
        both.is_some_and(|(topic, place)| better_leader(self, topic, (key, place)).is_some())
    }

    /// How fit a node is for a new replica, with the best of its lanes.
    pub fn node_fitness(&self, node: NodeId) -> NodeAvailability {
        let lanes = (0_u16..).take(self.disks(node).map_or(0, |disks| disks.lanes.len()));
        let best = lanes.map(|lane| self.lane_fitness(node, lane)).min();
        self.availability(node)
            .max(best.unwrap_or(NodeAvailability::Full))
    }
}

/// Gives each partition of a `range` its best leader.
pub(super) fn balance(
    image: &Image,
    file: &NodeFile,
    range: std::ops::Range<usize>,
) -> Result<Vec<Change>, Refusal> {
    let mut changes = Vec::new();
    for (topic, index, place) in places::within(image, range) {
        let settings = || image.resolve_topic(&file.layers(image), topic);
        let id = topic.id;
        let key = PartitionKey {
            topic: topic.id,
            index,
        };
        if let Some(better) = better_leader(image, topic, (key, place)) {
            // A new leader would find the longer log here, and hand back. So the present one
            // ends its election and gives up its slack first, if it can.
            let is_stuck = if place.is_electing() {
                place
                    .members()
                    .any(|it| image.is_link_broken(place.leader, it))
            } else {
                // Giving up slack takes the word of the followers.
                let mut followers = place.in_sync.iter().filter(|it| **it != place.leader);
                followers.all(|it| image.is_link_broken(place.leader, *it))
                    && place.in_sync.len() > 1
                    || eligible::waits(image, (id, index), place)
            };
            let gives_up_slack = place.slack.is_some() && image.is_led(place) && !is_stuck;
            let place = better;
            changes.extend((!gives_up_slack).then_some(Change::PartitionChanged {
                id,
                index,
                place,
            }));
        } else if !image.is_led(place) && settings().unclean_leader_election_enable {
            changes.extend(log_polls::elect(image, key, place).into_iter().flatten());
        }
    }
    if changes.is_empty() {
        let message = "each partition has its preferred leader, as far as that is possible";
        return Err(Refusal::new(ErrorCode::ElectionNotNeeded, message));
    }
    Ok(changes)
}

/// The place with a leader of better availability, or with the first replica as its leader.
/// Replicas that are unneeded after a reassignment do not lead again.
fn better_leader(
    image: &Image,
    topic: &Topic,
    (key, place): (PartitionKey, &PartitionPlace),
) -> Option<PartitionPlace> {
    let reassignment = image.reassignment(key.topic, key.index);
    let unneeded = reassignment.map_or_else(Vec::new, |it| it.unneeded(image, topic, place));
    // A late request of the leader may have added a replica after its disk failed.
    if image.replica_disk(place, place.leader) == DiskState::Failed {
        return place.without_lost(place.leader, image);
    }
    // A leader that has just restarted keeps its partitions. A silent one loses them by its fence.
    // A leader that is unneeded hands over by itself.
    // A leader with broken links may be unable to compare logs, so a better connected node leads.
    let is_cut_off = place.is_electing() && image.cut_off_from(place.leader).next().is_some();
    if !(image.is_led(place) || is_cut_off) || unneeded.contains(&place.leader) {
        return None;
    }
    // A first replica further back in the set may have had a torn tail. Its leader moves it to the
    // front when it has all records.
    let first = place.replicas.first()?.node;
    let is_preferred = |node: NodeId| node == first && place.in_sync.first() == Some(&first);
    // A coordinator talks to all nodes, and any other leader to its replicas.
    let is_needed = |other: &NodeId| topic.is_internal() || place.lane_on(*other).is_some();
    let rank = |node: &NodeId| {
        (
            unneeded.contains(node),
            !image.replica_serves(place, *node),
            image.is_avoided(*node),
            image.replica_fitness(key, place, *node),
            image.cut_off_from(*node).filter(is_needed).count(),
            !is_preferred(*node),
            *node != place.leader,
        )
    };
    let best = place.in_sync.iter().copied().min_by_key(rank)?;
    if image.is_avoided(best) {
        let eligible = place.eligible_leaders.iter().copied();
        let other = eligible
            .min_by_key(rank)
            .filter(|it| rank(it) < rank(&best));
        if let Some(other) = other.filter(|it| !image.is_avoided(*it)) {
            return Some(place.succeeded_by(other, false));
        }
    }
    (best != place.leader).then(|| place.led_by(best))
}
