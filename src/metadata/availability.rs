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

/// How much work a node should get. The variants are ordered from best to worst, so of two in-sync
/// replicas the one with the smaller value leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeAvailability {
    /// The node takes all work.
    Full,
    /// An operator wants the node to lead nothing, and to get no new replicas.
    Maintenance,
    /// The node's disk is slow. Producers should not wait for its replicas either.
    SlowDisk,
    /// The node is fenced.
    OutOfService,
}

impl Image {
    /// Whether the boolean broker setting `name` is `true` for this node in the metadata.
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

    /// Whether an operator has put a node into maintenance. The node may also be fenced.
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

    /// A sort key for leader candidates: the smallest is the best. A node that is avoided for its
    /// broken links comes after all other nodes in service.
    pub(crate) fn leader_rank(&self, place: &PartitionPlace, node: NodeId) -> impl Ord + use<> {
        let availability = self.replica_availability(place, node);
        let is_out = availability == NodeAvailability::OutOfService;
        let broken_links = self.cut_off_from(node).count();
        (is_out, self.is_avoided(node), availability, broken_links)
    }

    fn replica_disk(&self, place: &PartitionPlace, node: NodeId) -> DiskState {
        let disks = self.disks(node);
        let disk = disks.and_then(|disks| disks.of_lane(place.lane_on(node)?));
        disk.map_or(DiskState::Sound, |disk| disk.state)
    }

    /// As [`Image::replica_availability`], but a damaged replica counts like one on a slow disk.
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

    /// Whether producers should not wait for the follower on `node`: the leader cannot reach it, or
    /// it is slow or damaged. Producers would gain nothing if the leader is just as slow.
    pub fn holds_back_producers(
        &self,
        key: PartitionKey,
        place: &PartitionPlace,
        node: NodeId,
    ) -> bool {
        let follower = self.replica_fitness(key, place, node);
        let leader = self.replica_fitness(key, place, place.leader);
        (follower == NodeAvailability::SlowDisk && leader < follower)
            || self.is_link_broken(place.leader, node)
    }

    /// A slow, damaged or unreachable follower that the ISR can spare. The leader asks the
    /// controller to remove that follower.
    pub fn slow_replica(
        &self,
        key: PartitionKey,
        place: &PartitionPlace,
        in_sync_min: usize,
    ) -> Option<NodeId> {
        let mut replicas = place.in_sync.iter().copied();
        let slow = replicas.find(|node| self.holds_back_producers(key, place, *node));
        slow.filter(|_| place.in_sync.len() > in_sync_min)
    }

    /// Whether the controller would give a partition another leader.
    pub fn has_better_leader(&self, key: PartitionKey) -> bool {
        let topic = self.topic_by_id(key.topic);
        let place = self.place(key);
        let both = topic.zip(place);
        both.is_some_and(|(topic, place)| better_leader(self, topic, key, place).is_some())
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
pub(super) fn balance_leaders(
    image: &Image,
    file: &NodeFile,
    range: std::ops::Range<usize>,
) -> Result<Vec<Change>, Refusal> {
    let mut changes = Vec::new();
    for (topic, index, place) in places::within(image, range) {
        let settings = || image.resolve_topic(&file.layers(image), topic);
        let key = PartitionKey {
            topic: topic.id,
            index,
        };
        if let Some(better) = better_leader(image, topic, key, place) {
            // With slack, a new leader would find that the present one has a longer log, and would
            // hand back. So the present leader first gives up its slack, if it can.
            let waits_for_leader = place.slack.is_some()
                && image.is_led(place)
                && !cannot_give_up_slack(image, key, place);
            if !waits_for_leader {
                changes.push(Change::partition_changed(key, better));
            }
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

/// Whether broken links or a small ISR keep the leader from giving up its slack.
fn cannot_give_up_slack(image: &Image, key: PartitionKey, place: &PartitionPlace) -> bool {
    let is_unreachable = |node: NodeId| image.is_link_broken(place.leader, node);
    if place.is_electing() {
        // The leader must first compare its log with those of the members.
        return place.members().any(is_unreachable);
    }
    // The followers must confirm that they have all committed records.
    let in_sync = place.in_sync.iter().copied();
    let mut followers = in_sync.filter(|node| *node != place.leader);
    let reaches_no_follower = place.in_sync.len() > 1 && followers.all(is_unreachable);
    reaches_no_follower || eligible::is_under_min_isr(image, key, place)
}

/// Chooses a healthier leader for a partition, or else its preferred leader. Returns the new
/// assignment of the partition, or `None` if the present leader should stay. A replica that a
/// reassignment no longer needs is not elected.
fn better_leader(
    image: &Image,
    topic: &Topic,
    key: PartitionKey,
    place: &PartitionPlace,
) -> Option<PartitionPlace> {
    let reassignment = image.reassignment(key.topic, key.index);
    let unneeded = reassignment.map_or_else(Vec::new, |it| it.unneeded(image, topic, place));
    // The leader's own disk may have failed: a delayed change of the ISR can add a replica after
    // the failure was handled.
    if image.replica_disk(place, place.leader) == DiskState::Failed {
        return place.without_lost_replica(place.leader, image);
    }
    // Only a leader that serves is replaced here. One that has just restarted keeps its partitions,
    // and a silent one loses them when it is fenced. A leader that a reassignment no longer needs
    // hands over by itself.
    // The exception is a new leader that cannot reach some nodes. It must compare its log with
    // theirs before it serves, and would wait forever. So a better connected node replaces it.
    let is_cut_off = place.is_electing() && image.cut_off_from(place.leader).next().is_some();
    if !(image.is_led(place) || is_cut_off) || unneeded.contains(&place.leader) {
        return None;
    }
    // A first replica that is not at the front of the ISR may have had a torn tail. The leader
    // moves that replica to the front once it has all records.
    let first = place.replicas.first()?.node;
    let is_preferred = |node: NodeId| node == first && place.in_sync.first() == Some(&first);
    // A coordinator talks to all nodes. Any other leader talks only to the nodes of its replicas.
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
