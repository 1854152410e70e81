//! Whether a node may stop now.
//!
//! A *reason* is harm that waiting avoids: another node is down or behind. A *warning* is harm that
//! the layout causes in any case, such as a topic with one replica. If warnings counted, such a
//! cluster could never be restarted.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::Serialize;
use streambus_cli::operations::{Node, PartitionList, known_topics};
use streambus_client::blocking::Client;
use streambus_client::router::Topic;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::DescribeConfigsRequest;
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_settings::topics::IN_SYNC_MIN;
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::facts;
use crate::session::{Names, Session};
use crate::{ApiError, Routes};

/// The most topics in one request for their settings.
const TOPICS_AT_ONCE: usize = 1_000;

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_restart_safety))
}

#[derive(Debug, Serialize, ToSchema)]
struct RestartSafety {
    node: i32,
    /// Whether there is no reason against it.
    safe: bool,
    /// Harm that waiting avoids.
    reasons: Vec<Finding>,
    /// Harm that no waiting avoids.
    warnings: Vec<Finding>,
    /// Whether the node runs and all its replicas are in sync. Wait for this after a restart.
    caught_up: bool,
    partitions: AffectedPartitions,
}

#[derive(Debug, Serialize, ToSchema)]
struct Finding {
    /// `no_controller`, `quorum`, `offline`, `under_min_isr`, `single_replica` or `no_redundancy`.
    code: &'static str,
    message: String,
}

/// The indexes of partitions, by topic.
#[derive(Debug, Serialize, ToSchema)]
struct AffectedPartitions {
    offline: BTreeMap<String, Vec<i32>>,
    under_min_isr: BTreeMap<String, Vec<i32>>,
    single_replica: BTreeMap<String, Vec<i32>>,
    no_redundancy: BTreeMap<String, Vec<i32>>,
}

/// Whether a node can stop without costing the controller, a partition, or writes with `acks=all`.
///
/// The status is 200 either way.
#[utoipa::path(get, path = "/nodes/{node}/restart-safety", tag = "nodes", responses((status = 200, body = RestartSafety)))]
async fn get_restart_safety(session: Session, Names(number): Names<i32>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let (nodes, mut all) = (facts::nodes(client)?, session.seeing_all()?);
        let node = facts::among(&nodes, number)?;
        let topics = known_topics(&mut all, &nodes)?.unwrap_or_default();
        Ok(judge(
            node,
            &nodes,
            &topics,
            &in_sync_minimums(&mut all, &topics)?,
        ))
    };
    session.run(work).await
}

fn in_sync_minimums(
    client: &mut Client,
    topics: &[Topic],
) -> Result<BTreeMap<String, usize>, ApiError> {
    let mut minimums = BTreeMap::new();
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let resources = some.iter().map(|topic| DescribeConfigsResource {
            resource_type: 2,
            resource_name: (&*topic.name).into(),
            configuration_keys: Some(vec![IN_SYNC_MIN.into()].into()),
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            ..DescribeConfigsRequest::default()
        };
        let reply = client.call(None, &request)?;
        for result in &reply.read()?.results {
            let value = result
                .configs
                .iter()
                .find_map(|one| one.value?.parse().ok());
            minimums.extend(value.map(|value: usize| (result.resource_name.to_string(), value)));
        }
    }
    Ok(minimums)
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
            let (left, others) = (
                one.in_sync.iter().filter(stays).count(),
                one.replicas.len() - 1,
            );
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

fn judge(
    node: &Node,
    nodes: &[Node],
    topics: &[Topic],
    minimums: &BTreeMap<String, usize>,
) -> RestartSafety {
    let runs = !node.brokers.is_empty();
    let has_controller = nodes.iter().any(|node| node.role == "controller");
    let ([offline, under_min, single, tight], is_in_sync) = affected(node, nodes, topics, minimums);
    let caught_up = runs && has_controller && is_in_sync;
    let named = |code, list: &PartitionList, what: &str| {
        let message = format!("{what}: {}", list.to_text());
        (list.count() > 0).then_some(Finding { code, message })
    };
    let mut reasons = Vec::from_iter(named(
        "offline",
        &offline,
        "it has the only replica in sync of",
    ));
    reasons.extend(named(
        "under_min_isr",
        &under_min,
        "too few other replicas are in sync for acks=all in",
    ));
    let mut warnings = Vec::from_iter(named(
        "single_replica",
        &single,
        "it has the only replica of",
    ));
    warnings.extend(named(
        "no_redundancy",
        &tight,
        "min.insync.replicas needs every replica of",
    ));
    let has_a_say = |node: &&Node| node.role != "observer";
    let (voters, left) = (
        nodes.iter().filter(has_a_say).count(),
        running_beside(node, nodes).filter(has_a_say).count(),
    );
    if runs && !has_controller {
        let message = "no controller answers; start more than half of the voters".to_owned();
        reasons.push(Finding {
            code: "no_controller",
            message,
        });
    } else if runs && has_a_say(&node) && 2 * left <= voters {
        let message =
            format!("only {left} of {voters} voters would run, so there would be no controller");
        let (list, code) = if left + 1 == voters {
            (&mut warnings, "no_redundancy")
        } else {
            (&mut reasons, "quorum")
        };
        list.push(Finding { code, message });
    }
    RestartSafety {
        node: node.number,
        safe: reasons.is_empty(),
        reasons,
        warnings,
        caught_up,
        partitions: AffectedPartitions {
            offline: offline.0,
            under_min_isr: under_min.0,
            single_replica: single.0,
            no_redundancy: tight.0,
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
                'c' => "controller",
                'o' => "observer",
                _ => "voter",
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
            partitions: [(0, partition)].into(),
        };
        let found = judge(
            &nodes[0],
            &nodes,
            &[topic],
            &[("t".to_owned(), minimum)].into(),
        );
        assert_eq!(found.safe, found.reasons.is_empty());
        let codes = |all: &[Finding]| all.iter().map(|one| one.code).collect::<Vec<_>>().join(" ");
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
