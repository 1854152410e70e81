//! The rules for nodes: which of them serve, who leads a partition, and whose replicas are in sync.
//!
//! A node registers at each start and is fenced first. It is unfenced once it serves, and fenced
//! again when the controller no longer hears from it. A node that is fenced for its silence leads
//! nothing, unless it has the only replica that is in sync: then the partition waits for it.
//!
//! A restart alone takes no replica out of an ISR: what the replica reported was durable. After a
//! power failure of all nodes, any of them can lead. It first compares its log with the others',
//! and asks for a [succession](InSyncChange::succession) if one of them has more.
//! Topics with `write.caching` differ: see [`crate::tables::awaited_logs`].
//!
//! Elections prefer the front of the ISR, and of the eligible replicas. A replica whose log had
//! a torn tail goes to the back, because a damaged acknowledged commit looks the same as a torn
//! tail.

use std::collections::BTreeSet;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;

use super::command::Refusal;
use super::delta::Change;
use super::image::{Image, PartitionPlace};
use super::node::{CLUSTER_ENDPOINT, NodeId, Registration};
use super::tables::AwaitedLogs;
use super::{places, reassignments};

/// A change of the ISR of a partition, requested by its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSyncChange {
    /// The topic's id.
    pub topic: TopicId,
    /// The partition's index.
    pub index: i32,
    /// The epoch in which the node leads the partition.
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the place that the leader knows. The change is refused if it is not the current
    /// one (KIP-497).
    pub partition_epoch: i32,
    /// The new set. Each node comes with its broker epoch as the leader knows it, because a node
    /// that has restarted since may have lost records (KIP-903).
    pub in_sync: Vec<(NodeId, u64)>,
    /// Whether a reassignment no longer needs the leader, and the leader has seen that every
    /// replica in the set has all committed records. The controller then elects one of them.
    pub hands_over: bool,
}

impl InSyncChange {
    /// Asks to elect a replica that has more records than the leader. It comes with the broker
    /// epoch of its node. A leader that `has_lost` records leaves the ISR.
    ///
    /// The request is a set of the successor alone. Earlier releases refuse that.
    pub fn succession(
        key: PartitionKey,
        place: &PartitionPlace,
        successor: (NodeId, u64),
        has_lost: bool,
    ) -> InSyncChange {
        InSyncChange {
            topic: key.topic,
            index: key.index,
            leader_epoch: place.leader_epoch,
            partition_epoch: place.partition_epoch,
            in_sync: vec![successor],
            hands_over: has_lost,
        }
    }

    /// The partition.
    pub fn key(&self) -> PartitionKey {
        PartitionKey {
            topic: self.topic,
            index: self.index,
        }
    }
}

impl PartitionPlace {
    /// The place without `node` in the ISR. If it was the leader, the best other replica leads
    /// that is in sync. If it was alone in the set, an eligible replica in service leads. `None` if
    /// the set stays as it is, because the node is not in it or there is no other replica.
    pub(super) fn without(&self, node: NodeId, image: &Image) -> Option<PartitionPlace> {
        if !self.in_sync.contains(&node) {
            return None;
        }
        let others = self.in_sync.iter().copied().filter(|other| *other != node);
        let in_sync: Vec<NodeId> = others.collect();
        if self.leader != node {
            return Some(self.with_in_sync(in_sync));
        }
        if planted::on("elect-outside-the-set") {
            let mut replicas = self.replicas.iter().map(|replica| replica.node);
            if let Some(any) = replicas.find(|replica| !self.in_sync.contains(replica)) {
                return Some(self.led_by(any));
            }
        }
        let Some(leader) = self.best_of(&in_sync, image) else {
            let leader = self.best_of(&self.eligible_leaders, image)?;
            return image.serves(leader).then(|| self.led_by(leader));
        };
        Some(PartitionPlace {
            leader,
            leader_epoch: next_epoch(self.leader_epoch),
            ..self.with_in_sync(in_sync)
        })
    }

    /// The place after a start of `node` that found a torn tail. `None` if its replica does not
    /// count.
    fn with_torn_tail(&self, node: NodeId) -> Option<PartitionPlace> {
        if !self.is_complete_on(node) {
            return None;
        }
        let mut place = self.touched();
        place.in_sync.sort_by_key(|other| *other == node);
        place.eligible_leaders.sort_by_key(|other| *other == node);
        if self.leader == node {
            place.leader = *place.in_sync.first()?;
            place.leader_epoch = next_epoch(self.leader_epoch);
        }
        Some(place)
    }

    /// The place after its leader has found a replica with more records. All others stay in the
    /// ISR, because one of them may have still more, or may still have a lease.
    pub(super) fn succeeded_by(&self, successor: NodeId, has_lost: bool) -> PartitionPlace {
        let others = self.in_sync.iter().copied();
        let others = others.filter(|node| ![successor, self.leader].contains(node));
        let last = (!has_lost).then_some(self.leader);
        let mut place =
            self.with_in_sync([successor].into_iter().chain(others).chain(last).collect());
        place.eligible_leaders.retain(|node| *node != self.leader);
        PartitionPlace {
            leader: successor,
            leader_epoch: next_epoch(self.leader_epoch),
            ..place
        }
    }

    /// The place with another leader. One that was not in the ISR is alone in it then.
    pub(super) fn led_by(&self, leader: NodeId) -> PartitionPlace {
        let mut place = if self.in_sync.contains(&leader) {
            self.touched()
        } else {
            self.with_in_sync(vec![leader])
        };
        if !self.is_complete_on(leader) {
            // After an unclean election, no other replica is known to have what the leader has.
            place.eligible_leaders.clear();
            place.slack = None;
        }
        PartitionPlace {
            leader,
            leader_epoch: next_epoch(self.leader_epoch),
            ..place
        }
    }

    /// As [`PartitionPlace::without`], for a node whose replica may have lost records. The
    /// partition rather waits for an eligible replica than lets this one lead.
    pub(super) fn without_lost(&self, node: NodeId, image: &Image) -> Option<PartitionPlace> {
        let is_eligible = self.eligible_leaders.contains(&node);
        let place = self.without(node, image).or_else(|| {
            let next = self.best_of(&self.eligible_leaders, image)?;
            (self.leader == node).then(|| self.led_by(next))
        });
        let place = place.or_else(|| is_eligible.then(|| self.touched()));
        place.map(|mut place| {
            place.eligible_leaders.retain(|other| *other != node);
            place
        })
    }

    /// The place without any complete replica. Nobody leads it until an unclean election, which
    /// prefers the node `best`.
    pub(super) fn offline(&self, best: NodeId) -> PartitionPlace {
        PartitionPlace {
            in_sync: Vec::new(),
            eligible_leaders: Vec::new(),
            slack: None,
            ..self.led_by(best)
        }
    }

    /// The same for a replica that has lost records. An unclean election without a poll prefers
    /// the last leader, so that becomes another replica.
    pub(super) fn offline_without(&self, lost: NodeId) -> PartitionPlace {
        let mut nodes = self.replicas.iter().map(|replica| replica.node);
        self.offline(nodes.find(|node| *node != lost).unwrap_or(lost))
    }

    /// The same place in the next partition epoch.
    pub(super) fn touched(&self) -> PartitionPlace {
        self.with_in_sync(self.in_sync.clone())
    }

    /// The first of these replicas with the best availability.
    fn best_of(&self, nodes: &[NodeId], image: &Image) -> Option<NodeId> {
        let nodes = nodes.iter().copied();
        nodes.min_by_key(|node| image.leader_rank(self, *node))
    }

    /// The place with another ISR. Replicas that leave the set are eligible, unless records
    /// can be committed without them: see [`super::eligible`].
    fn with_in_sync(&self, in_sync: Vec<NodeId>) -> PartitionPlace {
        let before = self.eligible_leaders.iter().chain(&self.in_sync).copied();
        PartitionPlace {
            eligible_leaders: before.filter(|node| !in_sync.contains(node)).collect(),
            in_sync,
            partition_epoch: self.partition_epoch + 1,
            ..self.clone()
        }
    }
}

fn next_epoch(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.0 + 1)
}

/// The data directory of a node that starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataDirectory {
    /// See [`Member::raft_id`](crate::Member::raft_id).
    pub raft_id: u64,
    /// Whether it still has all records. A repair may have dropped some.
    pub is_whole: bool,
    /// Whether a write-ahead log ended with an incomplete commit. Usually a crash has interrupted
    /// it, but an acknowledged commit that was damaged later looks the same.
    pub has_torn_tail: bool,
}

/// Registers a node that has started.
pub(super) fn register(
    image: &Image,
    node: NodeId,
    DataDirectory {
        raft_id,
        is_whole,
        has_torn_tail,
    }: DataDirectory,
    registration: &Registration,
) -> Result<Vec<Change>, Refusal> {
    let refused = |message| Err(Refusal::new(ErrorCode::InvalidRegistration, message));
    registration.versions.check(image.version())?;
    let mut members = image.members();
    if members.any(|member| member.node == node && member.raft_id != raft_id) {
        return refused(format!(
            "node {} of this cluster has another data directory; set node.id to a free number, or start this node with the data directory of node {}",
            node.0, node.0
        ));
    }
    let before = image.registration(node);
    if before.is_some_and(|before| before.incarnation == registration.incarnation) {
        // The node asked twice, because the first answer was late.
        return Ok(Vec::new());
    }
    let lanes = image.lane_partitions(node).len().max(1);
    if usize::from(registration.lanes) < lanes {
        return refused(format!(
            "node {} has {lanes} lanes in this cluster, and now it has {}; lanes contain partitions and can't be removed",
            node.0, registration.lanes
        ));
    }
    check_advertised(image, node, addresses(registration))?;
    super::admission::check_registration(image, node, registration)?;
    let registration = Registration {
        broker_epoch: image.index().next().0,
        ..registration.clone()
    };
    let rebalance = image.rebalance_for(node, &registration, image.version());
    let mut changes = vec![
        Change::NodeRegistered { node, registration },
        Change::NodeFenced {
            node,
            is_fenced: true,
        },
    ];
    changes.extend(rebalance);
    changes.extend(places(image).filter_map(|(id, index, place)| {
        if planted::on("reuse-the-leader-epoch") && is_whole {
            return None;
        }
        // A leader may have lost records that were not durable, and that its followers have. So
        // what it writes from now on needs another epoch.
        let is_leader = place.leader == node && !place.in_sync.is_empty();
        let torn = || has_torn_tail.then(|| place.with_torn_tail(node)).flatten();
        let led_anew = || torn().or_else(|| is_leader.then(|| place.led_by(node)));
        // Other logs must not be judged by one that has lost synced records.
        let is_awaited = || {
            place.leader == node
                && AwaitedLogs::of(image, PartitionKey { topic: id, index }).is_some()
        };
        let offline = || {
            ((is_leader && place.replicas.len() > 1) || is_awaited())
                .then(|| place.offline_without(node))
        };
        let without = || place.without_lost(node, image).or_else(offline);
        let place = (!is_whole).then(without).flatten().or_else(led_anew)?;
        Some(Change::PartitionChanged { id, index, place })
    }));
    Ok(changes)
}

/// Refuses an address that clients would get for this node and for one that is in service.
pub(super) fn check_advertised<'a>(
    image: &Image,
    node: NodeId,
    own: impl Iterator<Item = (&'a str, u16)>,
) -> Result<(), Refusal> {
    let own: BTreeSet<(&str, u16)> = own.collect();
    let others = image
        .nodes()
        .filter(|(other, _)| *other != node && image.serves(*other));
    for (NodeId(other), registered) in others {
        if let Some((host, port)) = addresses(registered).find(|address| own.contains(address)) {
            let message = format!(
                "this node advertises {host}:{port} to clients, and so does node {other}; correct the port, advertised_host or advertised_port of its listener"
            );
            return Err(Refusal::new(ErrorCode::InvalidRegistration, message));
        }
    }
    Ok(())
}

/// The addresses that a node advertises to clients.
fn addresses(registration: &Registration) -> impl Iterator<Item = (&str, u16)> {
    let listeners = registration.listeners.iter();
    let for_clients = listeners.filter(|endpoint| endpoint.name != CLUSTER_ENDPOINT);
    for_clients.flat_map(|endpoint| {
        let ports = endpoint.core_ports.iter().copied().chain([endpoint.port]);
        ports.map(|port| (&*endpoint.host, port))
    })
}

/// Takes a node out of service, or back into it. Looks only at a `range` of the partitions, and
/// changes the node itself with the last one.
pub(super) fn set_fenced(
    image: &Image,
    node: NodeId,
    broker_epoch: u64,
    is_fenced: bool,
    range: std::ops::Range<usize>,
) -> Result<Vec<Change>, Refusal> {
    let registration = image.registration(node);
    if registration.is_none_or(|registration| registration.broker_epoch != broker_epoch) {
        let message = format!("node {} has started again since", node.0);
        return Err(Refusal::new(ErrorCode::StaleBrokerEpoch, message));
    }
    let mut changes = Vec::new();
    if image.serves(node) == is_fenced && range.end >= image.partition_count() {
        changes.push(Change::NodeFenced { node, is_fenced });
    }
    if is_fenced {
        changes.extend(
            places::within(image, range).filter_map(|(topic, index, place)| {
                let id = topic.id;
                let place = place.without(node, image)?;
                Some(Change::PartitionChanged { id, index, place })
            }),
        );
    }
    if changes.is_empty() {
        let message = format!("node {} is in this state already", node.0);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(changes)
}

/// Changes the ISRs of partitions that `leader` leads. Those that have changed otherwise
/// meanwhile stay as they are. The others get a new partition epoch, even if no node can be added:
/// only that tells the leader that it need not wait for such a node.
pub(super) fn change_in_sync(
    image: &Image,
    leader: NodeId,
    wanted: &[InSyncChange],
) -> Result<Vec<Change>, Refusal> {
    // Two changes of one partition would have the same partition epoch.
    let mut seen = BTreeSet::new();
    let changes: Vec<Change> = { wanted.iter() }
        .filter(|wanted| seen.insert(wanted.key()))
        .filter_map(|wanted| {
            let place = image.topic_by_id(wanted.topic)?.partition(wanted.index)?;
            let is_current = place.leader == leader
                && place.leader_epoch == wanted.leader_epoch
                && place.partition_epoch == wanted.partition_epoch;
            let may_join = |(node, broker_epoch): (NodeId, u64)| {
                let registration = image.registration(node);
                let is_same = registration.is_some_and(|now| now.broker_epoch == broker_epoch);
                is_same
                    && image.replica_serves(place, node)
                    && place.lane_on(node).is_some()
                    && image.damage(wanted.key(), node).is_none()
            };
            if let [successor] = *wanted.in_sync
                && successor.0 != leader
            {
                let may_ask = is_current && place.in_sync.contains(&leader);
                let place = if may_join(successor) {
                    place.succeeded_by(successor.0, wanted.hands_over)
                } else {
                    place.touched()
                };
                let id = wanted.topic;
                let index = wanted.index;
                return may_ask.then(|| vec![Change::PartitionChanged { id, index, place }]);
            }
            let mut named = BTreeSet::new();
            let may_be_in_sync = |one: &&(NodeId, u64)| {
                (may_join(**one) || place.in_sync.contains(&one.0)) && named.insert(one.0)
            };
            let in_sync = wanted.in_sync.iter().filter(may_be_in_sync);
            let in_sync: Vec<NodeId> = in_sync.map(|(node, _)| *node).collect();
            let is_sound = in_sync.contains(&leader);
            let key = (wanted.topic, wanted.index);
            let place = place.with_in_sync(in_sync);
            (is_current && is_sound)
                .then(|| reassignments::with_in_sync(image, key, place, wanted.hands_over))
        })
        .flatten()
        .collect();
    if changes.is_empty() {
        let message = "none of the partitions is as the leader knows it";
        return Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
    }
    Ok(changes)
}

fn places(image: &Image) -> impl Iterator<Item = (TopicId, i32, &PartitionPlace)> {
    places::all(image).map(|(topic, index, place)| (topic.id, index, place))
}

#[cfg(test)]
mod tests;
