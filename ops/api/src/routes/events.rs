//! What has happened on all nodes: slow requests and events of the audit log.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use axum::response::Response;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use streambus_client::blocking::{Client, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_operations::nodes::no_controller;
use streambus_operations::partitions;
use streambus_proto::acl::AclOperation;
use streambus_proto::ids::Offset;
use streambus_settings::security::AuditOutput;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::checked_limit;
use crate::reports::{AuditFilter, Question, ask_all};
use crate::rights::Right;
use crate::session::{Params, Session};
use crate::{ApiError, Routes};

/// The latest records of each partition of the audit topic that are searched.
const TOPIC_RECORDS_MAX: i64 = 100_000;
/// The events that a search holds before it drops all but the newest.
const RECORDS_AT_ONCE: u16 = 5_000;
/// A search of that topic ends after this time.
const SEARCH_FOR: Duration = Duration::from_secs(10);

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_slow_requests))
        .routes(routes!(list_audit_events))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Latest {
    /// The most items. The default is 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

#[derive(Serialize, ToSchema)]
struct SlowRequests {
    /// The newest first.
    items: Vec<SlowRequest>,
    /// The nodes that have not answered.
    silent_nodes: Vec<i32>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct SlowRequest {
    #[serde(default)]
    #[schema(required = true)]
    node: i32,
    /// The API, or the work of the node.
    name: String,
    /// When it began, in RFC 3339.
    time: String,
    duration_ms: f64,
    error: Option<String>,
    stages: Vec<SlowStage>,
    /// Its client, its topic and more.
    attributes: BTreeMap<String, Value>,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct SlowStage {
    name: String,
    duration_ms: f64,
}

/// The latest requests that took `tracing.slow_request_ms` or longer. It is only for admins.
#[utoipa::path(get, path = "/slow-requests", tag = "nodes", params(Latest), responses((status = 200, body = SlowRequests)))]
async fn list_slow_requests(session: Session, Params(latest): Params<Latest>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let limit = checked_limit(latest.limit)?;
        let answers = ask_all::<Vec<SlowRequest>>(session, &Question::SlowRequests { limit })?;
        let items = answers
            .by_node
            .into_iter()
            .flat_map(|(node, all)| all.into_iter().map(move |one| SlowRequest { node, ..one }));
        let mut items: Vec<SlowRequest> = items.collect();
        items.sort_by(|one, other| other.time.cmp(&one.time));
        items.truncate(limit);
        Ok(SlowRequests {
            items,
            silent_nodes: answers.silent_nodes,
        })
    };
    session.run(work).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct AuditQuery {
    /// Only this kind: `login`, `denial`, `grant` or `change`.
    event: Option<String>,
    /// Only events whose JSON contains this.
    search: Option<String>,
    /// Only earlier events. For the next page, pass the `time` of the last item.
    before: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct AuditEvents {
    /// `audit.output` of the node that answers. Only `file` and `topic` can be read.
    output: &'static str,
    /// The newest first.
    items: Vec<BTreeMap<String, Value>>,
    /// The nodes that have not answered.
    silent_nodes: Vec<i32>,
}

fn newest_first(events: &mut Vec<Value>, limit: usize) {
    events.sort_by(|one, other| other["time"].as_str().cmp(&one["time"].as_str()));
    events.truncate(limit);
}

fn read_topic(
    client: &mut Client,
    name: &str,
    filter: &AuditFilter,
) -> Result<Vec<Value>, ApiError> {
    // The first event creates it.
    let Some(topic) = client.metadata(Some(&[name]))?.topics.pop() else {
        return Ok(Vec::new());
    };
    if topic.partitions.is_empty() {
        return Err(no_controller().into());
    }
    let ranges = partitions::ranges(client, &partitions::all(&topic)).whole()?;
    let (mut events, began) = (Vec::new(), Instant::now());
    for (partition, Range { start, end }) in ranges {
        for first in (start.0.max(end.0 - TOPIC_RECORDS_MAX)..end.0).step_by(RECORDS_AT_ONCE.into())
        {
            if began.elapsed() >= SEARCH_FOR {
                let message = format!("{name} can't be read in time; read its records instead");
                return Err(ApiError::unavailable(message));
            }
            let some = Offset(first)..end.min(Offset(first + i64::from(RECORDS_AT_ONCE)));
            let cursor = RangeCursor::new(partition.clone(), some, Isolation::ReadUncommitted);
            client.read_range(cursor, |_, record| {
                events.extend(record.value.and_then(|line| filter.take(line)));
            })?;
            newest_first(&mut events, filter.limit);
        }
    }
    Ok(events)
}

/// The latest events of the audit log. It is only for admins who may read the topic `audit.topic`.
#[utoipa::path(get, path = "/audit-events", tag = "acls", params(Latest, AuditQuery), responses((status = 200, body = AuditEvents)))]
async fn list_audit_events(
    session: Session,
    Params(latest): Params<Latest>,
    Params(query): Params<AuditQuery>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        let filter = AuditFilter {
            limit: checked_limit(latest.limit)?,
            event: given(query.event),
            search: given(query.search),
            before: given(query.before),
        };
        let (audit, limit) = (&session.api.audit, filter.limit);
        if matches!(audit.output, AuditOutput::File | AuditOutput::Topic) {
            Right::on_topic(AclOperation::Read, &audit.topic).require(client)?;
        }
        let (output, mut events, silent_nodes) = match audit.output {
            AuditOutput::Off => ("off", Vec::new(), Vec::new()),
            AuditOutput::Stderr => ("stderr", Vec::new(), Vec::new()),
            AuditOutput::Topic => {
                let events = read_topic(client, &audit.topic, &filter)?;
                ("topic", events, Vec::new())
            }
            AuditOutput::File => {
                let answers = ask_all::<Vec<Value>>(session, &Question::AuditEvents(filter))?;
                let events = answers.by_node.into_iter().flat_map(|(_, events)| events);
                ("file", events.collect(), answers.silent_nodes)
            }
        };
        newest_first(&mut events, limit);
        let items = events.into_iter().map(serde_json::from_value);
        Ok(AuditEvents {
            output,
            items: items.filter_map(Result::ok).collect(),
            silent_nodes,
        })
    };
    session.run(work).await
}
