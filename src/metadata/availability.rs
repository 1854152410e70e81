//! How much work a node should get, and which replicas lead because of that.

use streambus_proto::error_code::ErrorCode;
use streambus_settings::cluster::{MAINTENANCE, SLOW_DISK};
use streambus_settings::topics::TopicSettings;

use super::command::Refusal;
use super::delta::Change;
use super::image::{ConfigScope, Image, PartitionPlace};
use super::node::NodeId;
use super::view::NodeFile;
use super::{places, reassignments};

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

    /// A follower with a slow disk that the ISR can spare. The leader asks to remove it.
    pub fn slow_replica(&self, place: &PartitionPlace, in_sync_min: usize) -> Option<NodeId> {
        let is_slow = |node: &NodeId| self.availability(*node) == NodeAvailability::SlowDisk;
        let replicas = place.in_sync.iter().copied();
        let slow = replicas.filter(|node| *node != place.leader).find(is_slow);
        slow.filter(|_| place.in_sync.len() > in_sync_min)
    }
}

/// Gives each partition its best leader.
pub(super) fn balance(image: &Image, file: &NodeFile) -> Result<Vec<Change>, Refusal> {
    let mut changes = Vec::new();
    for topic in image.topics() {
        let settings = || TopicSettings::resolve(&file.layers(image), &topic.configs);
        for (_, index, place) in places::of(topic) {
            let reassignment = image.reassignment(topic.id, index);
            let unneeded = reassignment.map_or_else(Vec::new, |reassignment| {
                reassignment.unneeded(image, topic, place)
            });
            let better = better_leader(image, place, &unneeded).or_else(|| {
                let is_wanted = !image.is_led(place) && settings().unclean_leader_election_enable;
                let leader = is_wanted.then(|| reassignments::any_leader(image, place))??;
                Some(place.led_by(leader))
            });
            let id = topic.id;
            changes.extend(better.map(|place| Change::PartitionChanged { id, index, place }));
        }
    }
    if changes.is_empty() {
        let message = "each partition has its preferred leader, as far as that is possible";
        return Err(Refusal::new(ErrorCode::ElectionNotNeeded, message));
    }
    Ok(changes)
}

/// The place with a leader of better availability, or with the first replica as its leader.
/// Replicas that are `unneeded` after a reassignment do not lead again.
fn better_leader(
    image: &Image,
    place: &PartitionPlace,
    unneeded: &[NodeId],
) -> Option<PartitionPlace> {
    // A leader that has just restarted keeps its partitions. A silent one loses them by its fence.
    // A leader that is unneeded hands over by itself.
    if !image.is_led(place) || unneeded.contains(&place.leader) {
        return None;
    }
    // A first replica further back in the set may have had a torn tail. Its leader moves it to the
    // front when it has all records.
    let first = place.replicas.first()?.node;
    let is_preferred = |node: NodeId| node == first && place.in_sync.first() == Some(&first);
    let rank = |node: &NodeId| {
        (
            unneeded.contains(node),
            image.availability(*node),
            !is_preferred(*node),
            *node != place.leader,
        )
    };
    let best = place.in_sync.iter().copied().min_by_key(rank)?;
    (best != place.leader).then(|| place.led_by(best))
}
