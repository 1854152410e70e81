//! The controller's part of `commit.quorum=majority`. `streambus_rules::partition::majority` has
//! the rules and their reasons.

use std::collections::BTreeSet;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::partition::PartitionKey;
use streambus_settings::caching::{self, WRITE_CACHING};
use streambus_settings::layers::ConfigMap;
use streambus_settings::quorum::{
    COMMIT_QUORUM, INTERNAL_COMMIT_QUORUM, REPLICAS_MIN, asks_for_majority,
};

use crate::derived::AsPlain;
use crate::{Change, ConfigScope, Decide, Image, NodeFile, NodeId, PartitionPlace, Refusal, Topic};

#[cfg(test)]
mod tests;

/// The slack that the controller has committed: how many of the in-sync and eligible replicas may
/// lack a committed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacedSlack {
    /// The number of such replicas. Never 0.
    pub replicas: u8,
    /// The epoch of the leader that has set the slack.
    pub leader_epoch: LeaderEpoch,
}

impl PartitionPlace {
    /// The replicas that count in an election: the ISR and the eligible replicas.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.in_sync.iter().chain(&self.eligible_leaders).copied()
    }

    /// How many members may lack a committed record.
    pub fn slack(&self) -> usize {
        self.slack.map_or(0, |slack| slack.replicas.into())
    }

    /// Whether the slack was set by an earlier leader. The present leader must then compare logs
    /// with the members, and set the slack again.
    pub fn is_electing(&self) -> bool {
        self.slack
            .is_some_and(|slack| slack.leader_epoch != self.leader_epoch)
    }
}

impl Image {
    /// Whether a topic asks for commits on a majority.
    pub fn asks_for_majority(&self, topic: &Topic) -> bool {
        asks_for_majority(&topic.configs, COMMIT_QUORUM).unwrap_or_else(|| {
            let cluster = self.broker_configs(ConfigScope::Cluster);
            cluster.is_some_and(is_asked_for_internal) && topic.is_internal()
        })
    }

    /// The number of replicas that form a majority. `None` unless the partition commits on one.
    pub fn majority(&self, topic: &Topic, index: i32) -> Option<usize> {
        let replicas = || self.settled_replicas(topic.id, index);
        let replicas = self.asks_for_majority(topic).then(replicas)?;
        (replicas >= REPLICAS_MIN).then_some(replicas / 2 + 1)
    }

    /// Whether a new leader reaches too few members to find all committed records. With a slack of
    /// 1, for example, any one member may lack a record, so the leader needs the logs of two.
    pub fn lacks_members(&self, place: &PartitionPlace) -> bool {
        let is_reached = |node: &NodeId| {
            self.replica_serves(place, *node) && !self.is_link_broken(place.leader, *node)
        };
        place.is_electing() && place.members().filter(is_reached).count() <= place.slack()
    }

    /// A lower bound on the number of undamaged replicas in service that have any committed record.
    pub fn holders(&self, key: PartitionKey, place: &PartitionPlace) -> usize {
        let holds =
            |node: &NodeId| self.replica_serves(place, *node) && self.damage(key, *node).is_none();
        let members = place.members().filter(holds).count();
        members.saturating_sub(place.slack())
    }

    /// Whether the members in service would still have each committed record without this node.
    pub fn can_spare(&self, place: &PartitionPlace, node: NodeId) -> bool {
        if planted::on("spare-a-needed-member") {
            return true;
        }
        let others = place.members().filter(|other| *other != node);
        let serving = others.filter(|other| self.replica_serves(place, *other));
        serving.count() > place.slack()
    }
}

/// Whether the cluster's settings ask for majority commits in internal topics.
pub(crate) fn is_asked_for_internal(cluster: &ConfigMap) -> bool {
    asks_for_majority(cluster, INTERNAL_COMMIT_QUORUM) == Some(true)
}

/// Checks the settings of a topic with this many replicas.
pub(crate) fn check_topic(configs: &ConfigMap, replicas: usize) -> Result<(), Refusal> {
    let Some(is_asked) = asks_for_majority(configs, COMMIT_QUORUM) else {
        return Ok(());
    };
    let why = if is_asked && let Some(mode) = caching::mode(configs) {
        let value = mode.value();
        format!("can't be combined with {WRITE_CACHING}={value}; choose one of them")
    } else if is_asked && replicas < REPLICAS_MIN {
        format!(
            "needs {REPLICAS_MIN} replicas on different nodes, not {replicas}; add replicas, or use {COMMIT_QUORUM}=all"
        )
    } else {
        return Ok(());
    };
    let message = format!("{COMMIT_QUORUM}=majority {why}");
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
}

/// Checks the settings of the cluster or of a node.
pub(crate) fn check_brokers(scope: ConfigScope, configs: &ConfigMap) -> Result<(), Refusal> {
    if !configs.contains_key(INTERNAL_COMMIT_QUORUM) {
        return Ok(());
    }
    if scope != ConfigScope::Cluster {
        let message =
            format!("{INTERNAL_COMMIT_QUORUM} can't hold for one broker; set it for the cluster");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// A leader sets the slack of its partitions. Their eligible replicas stop being members.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SetSlack {
    /// The leader.
    pub leader: NodeId,
    /// One change for each partition. Outdated changes are skipped.
    pub changes: Vec<SlackChange>,
}

/// See [`SetSlack`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SlackChange {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// The leader epoch in which the node leads the partition.
    #[rkyv(with = AsPlain)]
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows.
    pub partition_epoch: i32,
    /// The new slack.
    pub replicas: u8,
}

impl Decide for SetSlack {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let change = |wanted: &SlackChange| {
            let place = image.place(wanted.key)?;
            let replicas = wanted.replicas;
            let is_valid = place.leader == self.leader
                && place.leader_epoch == wanted.leader_epoch
                && place.partition_epoch == wanted.partition_epoch
                && usize::from(replicas) < place.in_sync.len();
            let mut place = place.in_next_partition_epoch();
            place.eligible_leaders.clear();
            place.slack = (replicas > 0).then_some(PlacedSlack {
                replicas,
                leader_epoch: place.leader_epoch,
            });
            is_valid.then(|| Change::partition_changed(wanted.key, place))
        };
        let mut seen = BTreeSet::new();
        let changes = self.changes.iter().filter(|one| seen.insert(one.key));
        Ok(changes.filter_map(change).collect())
    }
}

#[cfg(test)]
impl crate::derived::Golden for SetSlack {
    const BYTES: &'static [u8] = b"n\x00\'\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x04\x00\x00\x00\x05\x00\x00\x00\x01\x03\x00\xe1\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> SetSlack {
        SetSlack {
            leader: NodeId(3),
            changes: vec![SlackChange {
                key: crate::test_cluster::KEY,
                leader_epoch: LeaderEpoch(4),
                partition_epoch: 5,
                replicas: 1,
            }],
        }
    }
}
