//! The rules for nodes: which of them serve, who leads a partition, and whose replicas are in sync.
//!
//! A node registers at each start and begins fenced. The controller unfences the node once it
//! serves, and fences it again when its heartbeats stop. A node that is fenced for missed
//! heartbeats leads nothing, unless it has the only in-sync replica: then the partition waits.
//!
//! A restart alone takes no replica out of an ISR, because replicas report only durable records.
//! After a power failure of all nodes, any of them can lead. The new leader first compares its log
//! with the others, and asks for a [succession](InSyncChange::succession) if one has more records.
//! Topics with `write.caching` differ: see [`crate::tables::awaited_logs`].
//!
//! Elections prefer the front of the ISR, and then the front of the eligible replicas. A replica
//! whose log had a torn tail moves to the back of its list, because an acknowledged commit that was
//! damaged later looks the same as a torn tail.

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
    /// The leader epoch in which the requesting node leads the partition.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows. The change is refused if that epoch is not the
    /// current one (KIP-497).
    pub partition_epoch: i32,
    /// The new ISR. Each node comes with its broker epoch as the leader knows it, because a node
    /// that has restarted since may have lost records (KIP-903).
    pub in_sync: Vec<(NodeId, u64)>,
    /// Whether the leader asks the controller to elect another replica of the ISR. A leader asks
    /// when a reassignment no longer needs it, and each replica of the ISR has all committed
    /// records. In a [succession](Self::succession), this says that the leader has lost records.
    pub hands_over: bool,
}

impl InSyncChange {
    /// Asks to elect a replica that has more records than the leader. `successor` is that replica's
    /// node and its broker epoch. A leader that `has_lost` records leaves the ISR.
    ///
    /// The request is encoded as an ISR of the successor alone.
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
    /// The place with `node` removed from the ISR.
    ///
    /// If the node was the leader, the best remaining in-sync replica leads. If the node was alone
    /// in the ISR, an eligible replica in service leads. Returns `None` if the ISR stays as it is,
    /// because the node is not in the ISR or no other replica can lead.
    pub(super) fn without_isr_member(&self, node: NodeId, image: &Image) -> Option<PartitionPlace> {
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
        let Some(leader) = self.best_leader_of(&in_sync, image) else {
            let leader = self.best_leader_of(&self.eligible_leaders, image)?;
            return image.serves(leader).then(|| self.led_by(leader));
        };
        Some(PartitionPlace {
            leader,
            leader_epoch: next_epoch(self.leader_epoch),
            ..self.with_in_sync(in_sync)
        })
    }

    /// The place after `node` has started with a torn tail: its replica moves to the back of the
    /// ISR or of the eligible replicas. `None` if the replica is in neither list.
    fn with_torn_tail(&self, node: NodeId) -> Option<PartitionPlace> {
        if !self.is_complete_on(node) {
            return None;
        }
        let mut place = self.in_next_partition_epoch();
        // The sort is stable and `false` sorts first, so only `node` moves.
        place.in_sync.sort_by_key(|other| *other == node);
        place.eligible_leaders.sort_by_key(|other| *other == node);
        if self.leader == node {
            place.leader = *place.in_sync.first()?;
            place.leader_epoch = next_epoch(self.leader_epoch);
        }
        Some(place)
    }

    /// The place after the leader has handed over to `successor`, which has more records.
    ///
    /// The successor moves to the front of the ISR. The old leader moves to the back, or leaves if
    /// it `has_lost` records. All other replicas stay in the ISR, because one of them may have even
    /// more records, or may still hold a lease.
    pub(super) fn succeeded_by(&self, successor: NodeId, has_lost: bool) -> PartitionPlace {
        let mut in_sync = vec![successor];
        let others = self.in_sync.iter().copied();
        in_sync.extend(others.filter(|node| *node != successor && *node != self.leader));
        if !has_lost {
            in_sync.push(self.leader);
        }
        let mut place = self.with_in_sync(in_sync);
        place.eligible_leaders.retain(|node| *node != self.leader);
        PartitionPlace {
            leader: successor,
            leader_epoch: next_epoch(self.leader_epoch),
            ..place
        }
    }

    /// The place with `leader` as its leader, in the next leader epoch. A leader from outside the
    /// ISR becomes the only member of the ISR.
    pub(super) fn led_by(&self, leader: NodeId) -> PartitionPlace {
        let mut place = if self.in_sync.contains(&leader) {
            self.in_next_partition_epoch()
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

    /// As [`PartitionPlace::without_isr_member`], for a node whose replica may have lost records.
    /// That replica does not become or stay eligible. Rather than let it lead, the partition waits
    /// for an eligible replica that is out of service.
    pub(super) fn without_lost_replica(
        &self,
        node: NodeId,
        image: &Image,
    ) -> Option<PartitionPlace> {
        let mut place = if let Some(place) = self.without_isr_member(node, image) {
            place
        } else if self.leader == node
            && let Some(eligible) = self.best_leader_of(&self.eligible_leaders, image)
        {
            self.led_by(eligible)
        } else if self.eligible_leaders.contains(&node) {
            self.in_next_partition_epoch()
        } else {
            return None;
        };
        place.eligible_leaders.retain(|other| *other != node);
        Some(place)
    }

    /// The place with an empty ISR and no eligible replicas. The partition is offline until an
    /// unclean election, which prefers the node `best`.
    pub(super) fn offline(&self, best: NodeId) -> PartitionPlace {
        PartitionPlace {
            in_sync: Vec::new(),
            eligible_leaders: Vec::new(),
            slack: None,
            ..self.led_by(best)
        }
    }

    /// As [`PartitionPlace::offline`], after the replica on `lost` has lost records. An unclean
    /// election without a poll prefers the last leader, so another replica is named as the leader.
    pub(super) fn offline_without(&self, lost: NodeId) -> PartitionPlace {
        let mut nodes = self.replicas.iter().map(|replica| replica.node);
        self.offline(nodes.find(|node| *node != lost).unwrap_or(lost))
    }

    /// The same place in the next partition epoch.
    pub(super) fn in_next_partition_epoch(&self) -> PartitionPlace {
        self.with_in_sync(self.in_sync.clone())
    }

    /// The best leader among `nodes`, by [`Image::leader_rank`]. Of equals, the first one wins.
    fn best_leader_of(&self, nodes: &[NodeId], image: &Image) -> Option<NodeId> {
        let nodes = nodes.iter().copied();
        nodes.min_by_key(|node| image.leader_rank(self, *node))
    }

    /// The place with another ISR, in the next partition epoch. Replicas that leave the ISR become
    /// eligible. [`super::eligible`] removes them again if records can be committed without them.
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
    /// Whether the directory still has all records. A repair may have dropped some.
    pub is_whole: bool,
    /// Whether a write-ahead log ended with an incomplete commit. Usually a crash has interrupted
    /// that commit, but an acknowledged commit that was damaged later looks the same.
    pub has_torn_tail: bool,
}

/// Registers a node that has started.
pub(super) fn register(
    image: &Image,
    node: NodeId,
    directory: DataDirectory,
    registration: &Registration,
) -> Result<Vec<Change>, Refusal> {
    let refused = |message| Err(Refusal::new(ErrorCode::InvalidRegistration, message));
    registration.versions.check(image.version())?;
    let mut members = image.members();
    if members.any(|member| member.node == node && member.raft_id != directory.raft_id) {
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
    let rebalance = image.rebalance_for(node, &registration);
    let mut changes = vec![
        Change::NodeRegistered { node, registration },
        Change::NodeFenced {
            node,
            is_fenced: true,
        },
    ];
    changes.extend(rebalance);
    for (topic, index, place) in places::all(image) {
        let key = PartitionKey {
            topic: topic.id,
            index,
        };
        if let Some(place) = place_after_start(image, key, place, node, directory) {
            changes.push(Change::partition_changed(key, place));
        }
    }
    Ok(changes)
}

/// The place of a partition after `node` has started with `directory`. `None` if nothing changes.
fn place_after_start(
    image: &Image,
    key: PartitionKey,
    place: &PartitionPlace,
    node: NodeId,
    directory: DataDirectory,
) -> Option<PartitionPlace> {
    if planted::on("reuse-the-leader-epoch") && directory.is_whole {
        return None;
    }
    let is_leader = place.leader == node && !place.in_sync.is_empty();
    if !directory.is_whole {
        if let Some(place) = place.without_lost_replica(node, image) {
            return Some(place);
        }
        // While a partition awaits logs, the others are compared with the log of its last leader.
        // A log that has lost synced records must not be that reference.
        let is_reference = place.leader == node && AwaitedLogs::of(image, key).is_some();
        if (is_leader && place.replicas.len() > 1) || is_reference {
            return Some(place.offline_without(node));
        }
    }
    if directory.has_torn_tail
        && let Some(place) = place.with_torn_tail(node)
    {
        return Some(place);
    }
    // A leader may have lost records that were not yet durable, but that its followers have. So
    // what it writes from now on needs a new leader epoch.
    is_leader.then(|| place.led_by(node))
}

/// Refuses `node` if another node in service advertises one of the same hosts and ports.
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

/// Fences or unfences a node. Only the partitions in `range` change. The node's own state changes
/// with the range that includes the last partition.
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
    let is_last_range = range.end >= image.partition_count();
    let was_fenced = !image.serves(node);
    if is_fenced != was_fenced && is_last_range {
        changes.push(Change::NodeFenced { node, is_fenced });
    }
    if is_fenced {
        for (topic, index, place) in places::within(image, range) {
            if let Some(place) = place.without_isr_member(node, image) {
                let id = topic.id;
                changes.push(Change::PartitionChanged { id, index, place });
            }
        }
    }
    if changes.is_empty() {
        let message = format!("node {} is in this state already", node.0);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(changes)
}

/// Changes the ISRs of partitions that `leader` leads. Outdated requests are skipped.
///
/// Every other partition gets a new partition epoch, even if no requested node may join its ISR.
/// Only the new epoch tells the leader that it need not wait for such a node any longer.
pub(super) fn change_in_sync(
    image: &Image,
    leader: NodeId,
    requests: &[InSyncChange],
) -> Result<Vec<Change>, Refusal> {
    let mut changes = Vec::new();
    let mut seen = BTreeSet::new();
    for request in requests {
        // Two changes of one partition would have the same partition epoch.
        let is_first = seen.insert(request.key());
        if is_first && let Some(decided) = change_one_isr(image, leader, request) {
            changes.extend(decided);
        }
    }
    if changes.is_empty() {
        let message = "none of the partitions is as the leader knows it";
        return Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
    }
    Ok(changes)
}

/// Decides the request for one partition. `None` if the request is outdated or invalid.
fn change_one_isr(image: &Image, leader: NodeId, request: &InSyncChange) -> Option<Vec<Change>> {
    let key = request.key();
    let place = image.place(key)?;
    let is_current = place.leader == leader
        && place.leader_epoch == request.leader_epoch
        && place.partition_epoch == request.partition_epoch;
    if !is_current {
        return None;
    }
    let may_join = |node: NodeId, broker_epoch: u64| {
        let registration = image.registration(node);
        let is_same_start = registration.is_some_and(|now| now.broker_epoch == broker_epoch);
        is_same_start
            && image.replica_serves(place, node)
            && place.lane_on(node).is_some()
            && image.damage(key, node).is_none()
    };
    // An ISR of one other node asks for a succession.
    if let [(successor, broker_epoch)] = *request.in_sync
        && successor != leader
    {
        if !place.in_sync.contains(&leader) {
            return None;
        }
        let place = if may_join(successor, broker_epoch) {
            place.succeeded_by(successor, request.hands_over)
        } else {
            place.in_next_partition_epoch()
        };
        return Some(vec![Change::partition_changed(key, place)]);
    }
    let mut in_sync = Vec::new();
    for &(node, broker_epoch) in &request.in_sync {
        let may_be_in_sync = may_join(node, broker_epoch) || place.in_sync.contains(&node);
        if may_be_in_sync && !in_sync.contains(&node) {
            in_sync.push(node);
        }
    }
    if !in_sync.contains(&leader) {
        return None;
    }
    let place = place.with_in_sync(in_sync);
    Some(reassignments::with_in_sync(
        image,
        key,
        place,
        request.hands_over,
    ))
}

#[cfg(test)]
mod tests;
