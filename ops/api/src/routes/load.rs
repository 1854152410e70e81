//! The load of the cluster, of a core's partitions and of topics, and the recent lag of a group.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_operations::nodes::Node;
use streambus_operations::partitions;
use streambus_proto::acl::AclOperation;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::Missing;
use crate::reports::history::{
    CoreFigures, KEPT_MS, LoadPoint, RecentLoad, STEP_MS, TopicFigures, points, with_the_past,
};
use crate::reports::{Question, ask_all};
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

fn now_ms() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    now.as_millis().try_into().unwrap_or(0)
}

/// The load of these topics. Nodes leave out those without traffic.
pub(super) fn of_topics(
    session: &Session,
    topics: &[Topic],
) -> Result<(BTreeMap<String, TopicFigures>, Option<Missing>), ApiError> {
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
    Ok((
        sums,
        Missing::of_nodes(&answers.silent_nodes, "rates and lags"),
    ))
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
        let (now_ms, since_ms) = (now_ms(), query.since_ms.unwrap_or(0));
        let last_ms = now_ms.saturating_sub(since_ms).min(KEPT_MS) + STEP_MS;
        let answers = ask_all::<RecentLoad>(session, &Question::Load { last_ms })?;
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
        for topic in client.list_topics()? {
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
        let (began, first) = (Instant::now(), ends());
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

#[derive(Serialize, ToSchema)]
struct LagHistory {
    /// Up to 15 minutes, the oldest first.
    points: Vec<LagPoint>,
    /// The nodes that have not answered. Points of their time as coordinator may be missing.
    silent_nodes: Vec<i32>,
}

#[derive(Serialize, ToSchema)]
struct LagPoint {
    /// Milliseconds since 1970.
    time_ms: u64,
    lag: f64,
}

/// The recent lag of a group, as its coordinator measures it every ten seconds.
#[utoipa::path(get, path = "/groups/{group}/lag-history", tag = "groups", responses((status = 200, body = LagHistory)))]
async fn get_lag_history(session: Session, Names(group): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::on_group(AclOperation::Describe, &group).require(client)?;
        let (now_ms, question) = (
            now_ms(),
            Question::Lag {
                group: group.clone(),
            },
        );
        // The coordinator may have been on several nodes.
        let answers = ask_all::<Vec<(u64, f64)>>(session, &question)?;
        let timed = |(age_ms, lag)| (now_ms.saturating_sub(age_ms), lag);
        let fresh = answers
            .by_node
            .into_iter()
            .map(|(node, points)| (node, points.into_iter().map(timed).collect()));
        // A tenant's group may have the name of another one.
        let all = match session.caller.principal.tenant() {
            None => session.api.lags.complete(&group, now_ms, fresh.collect()),
            Some(_) => BTreeMap::new(),
        };
        let points = all
            .into_values()
            .flatten()
            .map(|(time_ms, lag)| LagPoint { time_ms, lag });
        let mut points: Vec<LagPoint> = points.collect();
        points.sort_by_key(|point| point.time_ms);
        Ok(LagHistory {
            points,
            silent_nodes: answers.silent_nodes,
        })
    };
    session.run(work).await
}
