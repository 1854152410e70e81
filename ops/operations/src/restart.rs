//! Whether a node may stop now.
//!
//! A *reason* is harm that waiting avoids: another node is down or behind. A *warning* is harm that
//! the layout causes in any case, such as a topic with one replica. If warnings counted, such a
//! cluster could never be restarted.

use std::collections::BTreeMap;

use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_client::router::Topic;
use streambus_proto::acl::ResourceType;
use streambus_proto::ids::BrokerId;
use streambus_settings::quorum::{COMMIT_QUORUM, INTERNAL_COMMIT_QUORUM, REPLICAS_MIN};
use streambus_settings::topics::IN_SYNC_MIN;
use utoipa::ToSchema;

use crate::checkup::Checkup;
use crate::health::PartitionList;
use crate::nodes::{Node, Role, known_topics};
use crate::settings::SettingsOwner;
use crate::{Result, acls, settings};

/// The verdict on one node.
#[derive(Debug, Serialize, ToSchema)]
pub struct RestartSafety {
    /// The node's number.
    pub node: i32,
    /// Whether there is no reason against a stop.
    pub safe: bool,
    /// Harm that waiting avoids.
    pub reasons: Vec<Finding>,
    /// Harm that no waiting avoids.
    pub warnings: Vec<Finding>,
    /// Whether the node runs and all its replicas are in sync. Wait for this after a restart.
    pub caught_up: bool,
    /// All partitions that the findings are about.
    pub partitions: AffectedPartitions,
}

/// One harm that a stop would do.
#[derive(Debug, Serialize, ToSchema)]
pub struct Finding {
    /// `no_controller`, `quorum`, `offline`, `under_min_isr`, `single_replica` or `no_redundancy`.
    #[serde(rename = "code")]
    #[schema(value_type = String)]
    pub harm: Harm,
    /// For people.
    pub message: String,
}

/// A kind of harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    /// The cluster has no controller even now.
    NoController,
    /// It would have none, because other voters are down.
    Quorum,
    /// Partitions would have no leader, because their other replicas are behind.
    Offline,
    /// Partitions would refuse `acks=all`, for the same reason.
    UnderMinIsr,
    /// Partitions have no other replica.
    SingleReplica,
    /// Partitions need all their replicas, or the cluster all its voters.
    NoRedundancy,
}

/// The indexes of the partitions that a stop would harm, by topic.
#[derive(Debug, Serialize, ToSchema)]
pub struct AffectedPartitions {
    /// They would have no leader.
    #[schema(value_type = BTreeMap<String, Vec<i32>>)]
    pub offline: PartitionList,
    /// They would refuse `acks=all`.
    #[schema(value_type = BTreeMap<String, Vec<i32>>)]
    pub under_min_isr: PartitionList,
    /// They have no other replica.
    #[schema(value_type = BTreeMap<String, Vec<i32>>)]
    pub single_replica: PartitionList,
    /// They need all their replicas.
    #[schema(value_type = BTreeMap<String, Vec<i32>>)]
    pub no_redundancy: PartitionList,
}

impl RestartSafety {
    /// Judges one of these nodes. It refuses a client that may not see every topic with its
    /// settings, because hidden partitions would make the node look safe.
    pub fn of(client: &mut Client, nodes: &[Node], number: i32) -> Result<RestartSafety> {
        let node = Node::among(nodes, number)?;
        let topics = known_topics(client, nodes)?;
        if topics.is_some() {
            acls::require_sight(client, ResourceType::Topic)?;
        }
        let topics = topics.unwrap_or_default();
        let sets = settings::of_topics(client, &topics, &[IN_SYNC_MIN, COMMIT_QUORUM])?;
        // If the cluster does not say, the quorum counts that needs more replicas.
        let is_internal_majority = topics.iter().any(|topic| topic.is_internal)
            && SettingsOwner::Cluster
                .list(client, false)
                .ok()
                .is_none_or(|all| {
                    let mut own = all.iter().filter(|it| it.name == INTERNAL_COMMIT_QUORUM);
                    own.any(|it| it.value.as_deref() == Some("majority"))
                });
        let minimums = topics.iter().filter_map(|topic| {
            let set = sets.get(&*topic.name)?;
            let replicas = topic.replication_factor();
            let is_majority = set
                .value(COMMIT_QUORUM)
                .map_or(topic.is_internal && is_internal_majority, |own| {
                    own == "majority"
                });
            let majority = replicas.filter(|all| is_majority && *all >= REPLICAS_MIN);
            let least: usize = set.value(IN_SYNC_MIN)?.parse().ok()?;
            Some((
                topic.name.to_string(),
                least.max(majority.unwrap_or(0) / 2 + 1),
            ))
        });
        // The metadata still show a node in service that has just failed.
        let mut present = nodes.to_vec();
        let mut cut = Vec::new();
        for other in present.iter_mut().filter(|other| other.number != number) {
            let checkup = Checkup::of(client, other);
            if checkup.is_failing() {
                other.brokers.clear();
            }
            cut.extend(checkup.has_broken_link().then_some(other.number));
        }
        let mut verdict = assess_restart(node, &present, &topics, &minimums.collect());
        verdict.reasons.extend(apart(node, &cut));
        verdict.safe = verdict.reasons.is_empty();
        Ok(verdict)
    }
}

/// The harm if these other nodes have broken links. The link of a single one leads to `node`.
fn apart(node: &Node, cut: &[i32]) -> Option<Finding> {
    let numbers: Vec<_> = cut.iter().map(i32::to_string).collect();
    (!node.brokers.is_empty() && cut.len() > 1).then(|| Finding {
        harm: Harm::Quorum,
        message: format!(
            "nodes {} have broken links, so they may not reach a controller or each other's replicas",
            numbers.join(", ")
        ),
    })
}

fn running_beside<'a>(node: &'a Node, nodes: &'a [Node]) -> impl Iterator<Item = &'a Node> {
    let others = nodes.iter().filter(|other| other.number != node.number);
    others.filter(|other| !other.brokers.is_empty())
}

/// The partitions that a stop would harm, in the order of [`AffectedPartitions`], and whether all
/// replicas of the node are in sync.
fn affected(
    node: &Node,
    nodes: &[Node],
    topics: &[Topic],
    minimums: &BTreeMap<String, usize>,
) -> ([PartitionList; 4], bool) {
    let stays = |id: &&BrokerId| running_beside(node, nodes).any(|other| other.ids.contains(id));
    let [mut offline, mut under_min, mut single, mut tight]: [PartitionList; 4] =
        Default::default();
    let mut caught_up = true;
    for topic in topics {
        for one in topic
            .partitions
            .values()
            .filter(|one| node.is_among(&one.replicas))
        {
            let is_in_sync = node.is_among(&one.in_sync);
            caught_up &= is_in_sync && one.leader.is_some();
            let left = one.in_sync.iter().filter(stays).count();
            let others = one.replicas.len() - 1;
            // The setting never asks for more than the partition has.
            let needed = minimums
                .get(&*topic.name)
                .map_or(1, |it| (*it).min(others + 1));
            let list = match left {
                _ if others == 0 => &mut single,
                _ if node.brokers.is_empty() || !is_in_sync || left >= needed => continue,
                0 => &mut offline,
                _ if left == others => &mut tight,
                _ => &mut under_min,
            };
            list.add(&topic.name, one.index);
        }
    }
    ([offline, under_min, single, tight], caught_up)
}

fn assess_restart(
    node: &Node,
    nodes: &[Node],
    topics: &[Topic],
    minimums: &BTreeMap<String, usize>,
) -> RestartSafety {
    let runs = !node.brokers.is_empty();
    let has_controller = nodes.iter().any(|node| node.role == Role::Controller);
    let ([offline, under_min, single, tight], is_in_sync) = affected(node, nodes, topics, minimums);
    let caught_up = runs && has_controller && is_in_sync;
    let named = |harm, list: &PartitionList, what: &str| {
        let message = format!("{what}: {}", list.to_text());
        (list.count() > 0).then_some(Finding { harm, message })
    };
    let mut reasons = Vec::from_iter(named(
        Harm::Offline,
        &offline,
        "it has the only replica in sync of",
    ));
    reasons.extend(named(
        Harm::UnderMinIsr,
        &under_min,
        "too few other replicas are in sync for acks=all in",
    ));
    let mut warnings = Vec::from_iter(named(
        Harm::SingleReplica,
        &single,
        "it has the only replica of",
    ));
    warnings.extend(named(
        Harm::NoRedundancy,
        &tight,
        "min.insync.replicas needs every replica of",
    ));
    let has_a_say = |node: &&Node| node.votes();
    let voters = nodes.iter().filter(has_a_say).count();
    let left = running_beside(node, nodes).filter(has_a_say).count();
    if runs && !has_controller {
        let message = "no controller answers; start more than half of the voters".to_owned();
        reasons.push(Finding {
            harm: Harm::NoController,
            message,
        });
    } else if runs && has_a_say(&node) && 2 * left <= voters {
        let message =
            format!("only {left} of {voters} voters would run, so there would be no controller");
        let (list, harm) = if left + 1 == voters {
            (&mut warnings, Harm::NoRedundancy)
        } else {
            (&mut reasons, Harm::Quorum)
        };
        list.push(Finding { harm, message });
    }
    RestartSafety {
        node: node.number,
        safe: reasons.is_empty(),
        reasons,
        warnings,
        caught_up,
        partitions: AffectedPartitions {
            offline,
            under_min_isr: under_min,
            single_replica: single,
            no_redundancy: tight,
        },
    }
}

#[cfg(test)]
mod tests {
    use streambus_client::router::{Broker, Partition};
    use streambus_proto::ids::{LeaderEpoch, TopicId};

    use super::*;

    /// The verdict on node 0. Each letter of `roles` is a node, in upper case if it is down.
    fn verdict(roles: &str, replicas: &[i32], in_sync: &[i32], minimum: usize) -> String {
        let nodes = (0..).zip(roles.chars()).map(|(number, role)| Node {
            number,
            ids: BrokerId(number)..BrokerId(number + 1),
            brokers: Vec::from_iter(role.is_lowercase().then(|| Broker {
                id: BrokerId(number),
                host: String::new(),
                port: 1,
                rack: None,
            })),
            role: match role {
                'c' => Role::Controller,
                'o' => Role::Observer,
                _ => Role::Voter,
            },
        });
        let nodes: Vec<Node> = nodes.collect();
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let partition = Partition {
            index: 0,
            leader: Some(BrokerId(in_sync[0])),
            leader_epoch: LeaderEpoch(0),
            replicas: ids(replicas),
            in_sync: ids(in_sync),
        };
        let topic = Topic {
            name: "t".into(),
            id: TopicId::ZERO,
            is_internal: false,
            view_of: None,
            partitions: [(0, partition)].into(),
        };
        let found = assess_restart(
            &nodes[0],
            &nodes,
            &[topic],
            &[("t".to_owned(), minimum)].into(),
        );
        assert_eq!(found.safe, found.reasons.is_empty());
        let is_apart = [&[1][..], &[1, 2]].map(|cut| apart(&nodes[0], cut).is_some());
        assert_eq!(is_apart, [false, !roles.starts_with('V')]);
        let codes = |all: &[Finding]| {
            all.iter()
                .map(|one| serde_json::json!(one.harm).as_str().unwrap().to_owned())
                .collect::<Vec<_>>()
                .join(" ")
        };
        format!(
            "{}|{}|{}",
            codes(&found.reasons),
            codes(&found.warnings),
            found.caught_up
        )
    }

    #[test]
    fn only_harm_that_waiting_avoids_is_a_reason() {
        let all = &[0, 1, 2][..];
        for (roles, replicas, in_sync, minimum, expected) in [
            ("cvv", all, all, 2, "||true"),
            ("cvv", all, &[0, 1], 2, "under_min_isr||true"),
            ("cvv", all, &[0, 1], 1, "||true"),
            ("cvv", all, &[0], 1, "offline||true"),
            ("cvv", all, &[1, 2], 2, "||false"),
            ("cvv", all, all, 5, "|no_redundancy|true"),
            ("cvv", &[0], &[0], 2, "|single_replica|true"),
            // The ISR still names the node that is down.
            ("cvV", all, all, 2, "under_min_isr quorum||true"),
            ("ocvV", &[1], &[1], 1, "||true"),
            ("vvv", &[1], &[1], 1, "no_controller||false"),
            ("Vcv", all, &[1, 2], 2, "||false"),
            ("c", &[0], &[0], 1, "|single_replica no_redundancy|true"),
        ] {
            let found = verdict(roles, replicas, in_sync, minimum);
            assert_eq!(
                found, expected,
                "{roles} {replicas:?} {in_sync:?} {minimum}"
            );
        }
    }
}
