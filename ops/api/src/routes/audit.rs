//! Pages of the audit log.
//!
//! The log has several *sources*: the files of each node, or the partitions of the audit topic. A
//! page merges them by time. Its cursor has a position in each source, so each event is on exactly
//! one page, whatever its time is.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streambus_client::blocking::{Client, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_operations::nodes::no_controller;
use streambus_operations::partitions;
use streambus_proto::acl::AclOperation;
use streambus_proto::ids::Offset;
use streambus_settings::security::AuditOutput;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::Paging;
use crate::reports::{AuditFilter, AuditPosition, FoundEvents, Question, ask_each};
use crate::rights::Right;
use crate::session::{Params, Session};
use crate::{ApiError, Routes};

/// The records of one read of the audit topic.
const RECORDS_AT_ONCE: i64 = 5_000;
/// A search of that topic pauses after this time. The next page goes on.
const SEARCH_FOR: Duration = Duration::from_secs(5);

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(list_audit_events))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct AuditQuery {
    /// Only this kind: `login`, `denial`, `grant` or `change`.
    event: Option<String>,
    /// Only events whose JSON contains this.
    search: Option<String>,
    /// Only events before this time. For the next page use `cursor`: events may share a time.
    before: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct AuditEvents {
    /// `audit.output` of the node that answers. Only `file` and `topic` can be read.
    output: &'static str,
    /// The newest first.
    items: Vec<BTreeMap<String, Value>>,
    /// Null on the last page. A long search may give a short or empty page before that.
    next_cursor: Option<String>,
    /// The nodes that have not answered.
    silent_nodes: Vec<i32>,
}

/// The position in each source. `None` for one that is read to its start. A source that is missing
/// is read from its newest event.
#[derive(Default, Serialize, Deserialize)]
struct AuditCursor(BTreeMap<i32, Option<AuditPosition>>);

impl AuditCursor {
    fn decode(text: Option<&str>) -> Result<AuditCursor, ApiError> {
        let Some(text) = text.filter(|text| !text.is_empty()) else {
            return Ok(AuditCursor::default());
        };
        let bytes = URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        serde_json::from_slice(&bytes).map_err(|_| {
            ApiError::bad_request("the cursor is refused: pass next_cursor of the page before")
        })
    }

    fn position(&self, source: i32) -> Option<AuditPosition> {
        self.0.get(&source)?.clone()
    }

    fn finished_sources(&self) -> Vec<i32> {
        let finished = self.0.iter().filter(|(_, position)| position.is_none());
        finished.map(|(source, _)| *source).collect()
    }

    /// Takes up to `limit` of the newest events, and moves past them. Returns them with the next
    /// cursor, if a source has more.
    fn advance(
        mut self,
        mut sources: Vec<(i32, FoundEvents)>,
        limit: usize,
    ) -> (Vec<Value>, Option<String>) {
        let time = |event: &Value| event["time"].as_str().map(str::to_owned);
        for (_, found) in &mut sources {
            found.events.reverse();
        }
        let mut page = Vec::new();
        while page.len() < limit {
            let queues = sources.iter_mut().map(|(_, found)| &mut found.events);
            let newest = queues.max_by_key(|queue| queue.last().map(|(_, event)| time(event)));
            let Some((_, event)) = newest.and_then(Vec::pop) else {
                break;
            };
            page.push(event);
        }
        page.sort_by_cached_key(|event| std::cmp::Reverse(time(event)));
        let mut has_more = false;
        for (source, mut found) in sources {
            let next = found
                .events
                .pop()
                .map(|(position, _)| position)
                .or(found.rest);
            has_more |= next.is_some();
            self.0.insert(source, next);
        }
        let cursor = has_more.then(|| URL_SAFE_NO_PAD.encode(json!(self).to_string()));
        (page, cursor)
    }
}

/// Searches each partition of the audit topic backwards.
fn search_topic(
    client: &mut Client,
    name: &str,
    filter: &AuditFilter,
    cursor: &AuditCursor,
) -> Result<Vec<(i32, FoundEvents)>, ApiError> {
    // The first event creates it.
    let Some(topic) = client.metadata(Some(&[name]))?.topics.pop() else {
        return Ok(Vec::new());
    };
    if topic.partitions.is_empty() {
        return Err(no_controller().into());
    }
    let position = |end: i64| AuditPosition {
        file: String::new(),
        end: end.unsigned_abs(),
    };
    let deadline = Instant::now() + SEARCH_FOR;
    let finished = cursor.finished_sources();
    let mut sources = Vec::new();
    for (partition, range) in partitions::ranges(client, &partitions::all(&topic)).whole()? {
        if finished.contains(&partition.index) {
            continue;
        }
        let from = cursor.position(partition.index);
        let from = from.and_then(|from| i64::try_from(from.end).ok());
        let mut end = from.map_or(range.end.0, |from| from.min(range.end.0));
        let mut events = Vec::new();
        while end > range.start.0 {
            let first = range.start.0.max(end - RECORDS_AT_ONCE);
            let offsets = Offset(first)..Offset(end);
            let reading = RangeCursor::new(partition.clone(), offsets, Isolation::ReadUncommitted);
            let mut read = Vec::new();
            client.read_range(reading, |_, record| {
                let event = record.value.and_then(|line| filter.take(line));
                read.extend(event.map(|event| (position(record.offset.0 + 1), event)));
            })?;
            events.extend(read.into_iter().rev());
            end = first;
            if events.len() >= filter.limit || Instant::now() >= deadline {
                break;
            }
        }
        // The limit is above that of the page, so the page never reaches past what stays here.
        events.truncate(filter.limit);
        let rest = (end > range.start.0).then(|| position(end));
        sources.push((partition.index, FoundEvents { events, rest }));
    }
    Ok(sources)
}

/// The latest events of the audit log. It is only for admins who may read the topic `audit.topic`.
#[utoipa::path(get, path = "/audit-events", tag = "acls", params(Paging, AuditQuery), responses((status = 200, body = AuditEvents)))]
async fn list_audit_events(
    session: Session,
    Params(paging): Params<Paging>,
    Params(query): Params<AuditQuery>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        let limit = paging.limit()?;
        let filter = AuditFilter {
            // One more shows whether a further page follows.
            limit: limit + 1,
            event: given(query.event),
            search: given(query.search),
            before: given(query.before),
        };
        let cursor = AuditCursor::decode(paging.cursor.as_deref())?;
        let audit = &session.api.audit;
        if matches!(audit.output, AuditOutput::File | AuditOutput::Topic) {
            Right::on_topic(AclOperation::Read, &audit.topic).require(client)?;
        }
        let (output, sources, silent_nodes) = match audit.output {
            AuditOutput::Off => ("off", Vec::new(), Vec::new()),
            AuditOutput::Stderr => ("stderr", Vec::new(), Vec::new()),
            AuditOutput::Topic => {
                let sources = search_topic(client, &audit.topic, &filter, &cursor)?;
                ("topic", sources, Vec::new())
            }
            AuditOutput::File => {
                let question_for = |node| Question::AuditPage {
                    filter: filter.clone(),
                    from: cursor.position(node),
                };
                let answers = ask_each(session, &cursor.finished_sources(), &question_for)?;
                ("file", answers.by_node, answers.silent_nodes)
            }
        };
        let (events, next_cursor) = cursor.advance(sources, limit);
        let items = events.into_iter().map(serde_json::from_value);
        Ok(AuditEvents {
            output,
            items: items.filter_map(Result::ok).collect(),
            next_cursor,
            silent_nodes,
        })
    };
    session.run(work).await
}
