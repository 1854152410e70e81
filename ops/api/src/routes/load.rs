//! The load of the cluster, of a core's partitions and of topics, and the recent lag of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_operations::groups::{self, Group, GroupFilter};
use streambus_operations::nodes::Node;
use streambus_operations::results::Missing;
use streambus_operations::{acls, partitions, topics};
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::inserted::Inserted;
use streambus_telemetry::now_ms;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::reports::history::{
    CoreFigures, KEPT_MS, LagGaps, LoadPoint, RecentLoad, STEP_MS, TopicFigures, points,
    with_the_past,
};
use crate::reports::{Question, ask_all, ask_all_but};
use crate::rights::Right;
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

/// How long the partitions of a core are watched.
const MEASURE_FOR: Duration = Duration::from_secs(1);
/// The most partitions of a core that are shown.
const PARTITIONS_MAX: usize = 200;

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(get_load))
        .routes(routes!(list_core_partitions))
        .routes(routes!(get_lag_history))
}

/// The load of these topics. Nodes leave out those without traffic.
pub(super) fn of_topics(
    client: &mut Client,
    session: &Session,
    topics: &[Topic],
) -> Result<(BTreeMap<String, TopicFigures>, Vec<Missing>), ApiError> {
    let mut sums: BTreeMap<String, TopicFigures> = BTreeMap::new();
    let answers = ask_all::<BTreeMap<String, TopicFigures>>(session, &Question::Topics)?;
    if !answers.by_node.is_empty() {
        sums.extend(
            topics
                .iter()
                .map(|topic| (topic.name.to_string(), TopicFigures::default())),
        );
    }
    for (name, figures) in answers.by_node.into_iter().flat_map(|(_, all)| all) {
        sums.entry(name).or_default().add(&figures);
    }
    let mut missing = Vec::from_iter(Missing::of_nodes(&answers.silent_nodes, "rates and lags"));
    if sums.is_empty() {
        return Ok((sums, missing));
    }
    if !acls::sees_all(client, ResourceType::Group)? {
        missing.extend(client.impatiently(|client| measure_visible(client, &mut sums))?);
    } else if lag_gaps(session, None, &answers.silent_nodes)?
        .iter()
        .any(|it| it.is_cut)
    {
        missing.push(Missing::of_lag(
            "the lag leaves out groups past metrics.groups_max; the list of groups has them all",
        ));
    }
    let lacks_leader = |topic: &Topic| topic.partitions.values().any(|one| one.leader.is_none());
    if topics.iter().any(lacks_leader) {
        missing.push(Missing::of_lag(
            "the lag may be too low where a partition has no leader",
        ));
    }
    Ok((sums, missing))
}

/// Replaces the lags, which the nodes have of all groups, with those of the caller's groups.
fn measure_visible(
    client: &mut Client,
    topics: &mut BTreeMap<String, TopicFigures>,
) -> Result<Vec<Missing>, ApiError> {
    let (listed, unlisted) = GroupFilter::default().list(client)?.partial();
    let mut ids = Vec::new();
    for group in listed {
        // Asking for a hidden group would put a denial into the audit log.
        if Right::on_group(AclOperation::Describe, &group.id).is_held(client)? {
            ids.push(group.id);
        }
    }
    let ((found, _), undescribed) = Group::gather(client, &ids).partial();
    let (ranges, unknown) = Group::ranges(client, &found)?.partial();
    for figures in topics.values_mut() {
        figures.lag = None;
    }
    for group in &found {
        let progress = group.progress_in(&ranges);
        for of_topic in progress.chunk_by(|one, next| one.partition.topic == next.partition.topic) {
            #[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
            let lag = groups::lags(of_topic).map(|(sum, _)| sum as f64);
            if let Some(figures) = topics.get_mut(&*of_topic[0].partition.topic) {
                figures.add(&TopicFigures {
                    lag,
                    ..TopicFigures::default()
                });
            }
        }
    }
    let gaps = unlisted.iter().chain(&undescribed).chain(&unknown);
    Ok(gaps
        .map(|gap| Missing::of_lag(&format!("the lag may be too low: {gap}")))
        .collect())
}

/// What the lags of each node lack. It does not wait again for those that were just `silent`.
fn lag_gaps(
    session: &Session,
    group: Option<String>,
    silent: &[i32],
) -> Result<Vec<LagGaps>, ApiError> {
    let answers = ask_all_but::<LagGaps>(session, &Question::LagGaps { group }, silent)?;
    Ok(answers.by_node.into_iter().map(|(_, gaps)| gaps).collect())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct LoadQuery {
    /// Only points after this time, in milliseconds since 1970.
    since_ms: Option<u64>,
}

#[derive(Serialize, ToSchema)]
struct ClusterLoad {
    /// The time between two points.
    step_ms: u64,
    /// Up to 15 minutes, the oldest first.
    points: Vec<LoadPoint>,
    cores: Vec<CoreLoad>,
    /// The nodes that have not answered. The figures have their share only as far as this node
    /// has seen it before.
    silent_nodes: Vec<i32>,
}

#[derive(Serialize, ToSchema)]
struct CoreLoad {
    node: i32,
    core: u32,
    #[serde(flatten)]
    figures: CoreFigures,
}

/// The recent load of the cluster, and the present load of each core.
#[utoipa::path(get, path = "/cluster/load", tag = "cluster", params(LoadQuery), responses((status = 200, body = ClusterLoad)))]
async fn get_load(session: Session, Params(query): Params<LoadQuery>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::on_cluster(AclOperation::Describe).require(client)?;
        let now_ms = u64::try_from(now_ms()).unwrap_or(0);
        let since_ms = query.since_ms.unwrap_or(0);
        let last_ms = now_ms.saturating_sub(since_ms).min(KEPT_MS) + STEP_MS;
        let question = Question::MarkedLoad { last_ms };
        let answers = ask_all::<RecentLoad>(session, &question)?;
        let loads = with_the_past(&answers.by_node, &session.api.loads, now_ms);
        let loads: Vec<&RecentLoad> = loads.iter().collect();
        let cores = answers.by_node.iter().flat_map(|(node, load)| {
            load.cores.iter().map(|(core, figures)| CoreLoad {
                node: *node,
                core: *core,
                figures: *figures,
            })
        });
        Ok(ClusterLoad {
            step_ms: STEP_MS,
            points: points(&loads, now_ms, since_ms),
            cores: cores.collect(),
            silent_nodes: answers.silent_nodes,
        })
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct CorePartitions {
    /// Up to 200, the busiest first.
    items: Vec<CorePartition>,
    total: usize,
    /// Whether these are the partitions of all cores, because the listener shows the node as one
    /// broker.
    whole_node: bool,
}

#[derive(Serialize, ToSchema)]
struct CorePartition {
    topic: String,
    partition: i32,
    leads: bool,
    /// For each second. Null if the leader does not answer.
    records_in: Option<f64>,
}

/// The partitions of a core that the caller may see. The call measures their rates for a second.
#[utoipa::path(get, path = "/nodes/{node}/cores/{core}/partitions", tag = "nodes", responses((status = 200, body = CorePartitions)))]
async fn list_core_partitions(
    session: Session,
    Names((node, core)): Names<(i32, i32)>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        Right::on_cluster(AclOperation::Describe).require(client)?;
        let node = Node::find(client, node)?;
        let whole_node = node.ids.end.0 - node.ids.start.0 == 1;
        let mut brokers = node.brokers.iter().map(|broker| broker.id);
        let broker = brokers.find(|id| whole_node || id.0 - node.ids.start.0 == core);
        let broker = broker.ok_or_else(|| {
            ApiError::not_found(format!("node {} runs no core {core}", node.number))
        })?;
        let mut own = BTreeMap::new();
        for topic in topics::list_stored(client)? {
            let all = topic.partitions.values();
            for one in all.filter(|one| one.replicas.contains(&broker)) {
                let name = TopicPartition::new(topic.name.clone(), one.index);
                own.insert(name, one.leader == Some(broker));
            }
        }
        let names: Vec<_> = own.keys().cloned().collect();
        // The rate of a gap is null.
        let mut ends = || {
            client
                .impatiently(|client| partitions::ends(client, &names))
                .partial()
                .0
        };
        let began = Instant::now();
        let first = ends();
        std::thread::sleep(MEASURE_FOR.saturating_sub(began.elapsed()));
        let seconds = began.elapsed().as_secs_f64();
        let second = ends();
        let rate = |name| {
            let records = u32::try_from(second.get(name)?.0 - first.get(name)?.0).ok()?;
            Some((f64::from(records) / seconds).round())
        };
        let items = own.iter().map(|(name, leads)| CorePartition {
            topic: name.topic.to_string(),
            partition: name.index,
            leads: *leads,
            records_in: rate(name),
        });
        let mut items: Vec<CorePartition> = items.collect();
        let rank = |one: &CorePartition| one.records_in.unwrap_or(-1.0);
        items.sort_by(|one, other| rank(other).total_cmp(&rank(one)));
        items.truncate(PARTITIONS_MAX);
        Ok(CorePartitions {
            items,
            total: own.len(),
            whole_node,
        })
    };
    session.run(work).await
}

#[derive(Default, Serialize, ToSchema)]
struct LagHistory {
    /// Up to 15 minutes, the oldest first.
    points: Vec<LagPoint>,
    /// The nodes that have not answered. Points of their time as coordinator may be missing.
    silent_nodes: Vec<i32>,
    /// Why points are absent or too low. It is left out if they are whole.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<Missing>,
}

#[derive(Serialize, ToSchema)]
struct LagPoint {
    /// Milliseconds since 1970.
    time_ms: u64,
    lag: f64,
}

/// Why the caller gets no history of a group. A history is one sum over all its topics.
fn why_withheld(
    client: &mut Client,
    session: &Session,
    group: &str,
) -> Result<Option<&'static str>, ApiError> {
    if session.caller.principal.tenant().is_some() {
        return Ok(Some("the groups of a tenant have no history"));
    }
    if acls::sees_all(client, ResourceType::Topic)? {
        return Ok(None);
    }
    let Ok(found) = session
        .seeing_all()?
        .impatiently(|all| Group::find(all, group))
    else {
        return Ok(Some(
            "the group is not found now, so the rights on its topics can't be checked",
        ));
    };
    let topics: BTreeSet<&str> = found.committed.keys().map(|one| &*one.topic).inserted();
    for topic in topics {
        if !Right::on_topic(AclOperation::Describe, topic).is_held(client)? {
            return Ok(Some(
                "the history needs the right to describe each topic of the group",
            ));
        }
    }
    Ok(None)
}

fn history_lacks(nodes: &[LagGaps]) -> Vec<Missing> {
    let mut missing = Vec::new();
    if let Some(age_ms) = nodes.iter().filter_map(|it| it.unmeasured_age_ms).min() {
        let seconds = age_ms / 1_000;
        missing.push(Missing::of_lag(&format!(
            "points may be too low or absent: a leader has not answered, last {seconds} s ago"
        )));
    }
    if nodes.iter().any(|it| it.is_cut) && !nodes.iter().any(|it| it.has_group) {
        missing.push(Missing::of_lag(
            "this group gets no new points: there are more groups than metrics.groups_max",
        ));
    }
    missing
}

/// The recent lag of a group, as its coordinator measures it every ten seconds.
#[utoipa::path(get, path = "/groups/{group}/lag-history", tag = "groups", responses((status = 200, body = LagHistory)))]
async fn get_lag_history(session: Session, Names(group): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::on_group(AclOperation::Describe, &group).require(client)?;
        if let Some(why) = why_withheld(client, session, &group)? {
            return Ok(LagHistory {
                missing: vec![Missing::of_lag(why)],
                ..LagHistory::default()
            });
        }
        let now_ms = u64::try_from(now_ms()).unwrap_or(0);
        let question = Question::Lag {
            group: group.clone(),
        };
        // The coordinator may have been on several nodes.
        let answers = ask_all::<Vec<(u64, f64)>>(session, &question)?;
        let timed = |(age_ms, lag)| (now_ms.saturating_sub(age_ms), lag);
        let fresh = answers
            .by_node
            .into_iter()
            .map(|(node, points)| (node, points.into_iter().map(timed).collect()));
        let all = session.api.lags.complete(&group, now_ms, fresh.collect());
        let points = all
            .into_values()
            .flatten()
            .map(|(time_ms, lag)| LagPoint { time_ms, lag });
        let mut points: Vec<LagPoint> = points.collect();
        points.sort_by_key(|point| point.time_ms);
        let mut missing = history_lacks(&lag_gaps(session, Some(group), &answers.silent_nodes)?);
        missing.extend(Missing::of_nodes(
            &answers.silent_nodes,
            "the number of points",
        ));
        Ok(LagHistory {
            points,
            missing,
            silent_nodes: answers.silent_nodes,
        })
    };
    session.run(work).await
}
