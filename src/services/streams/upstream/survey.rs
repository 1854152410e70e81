//! A node's answer about the queries that write a topic. Whoever may read the topic may ask. The
//! answer has offsets, counts and watermarks, but no row and no text of a query.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use streambus_client::consumer::Isolation::ReadUncommitted;
use streambus_client::driver::AsyncClient;
use streambus_client::driver::OffsetSpec::{Earliest, Latest};
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_sql::TimeField;

use crate::catalogue::Stored;
use crate::changelog::{Checkpoint, last_checkpoints};
use crate::connector::{existing_topic, find_topic, no_topic, offsets_of};
use crate::definition::Definition;
use crate::error::Result;
use crate::outline::Outline;
use crate::owner::Owner;
use crate::rights::Visitor;
use crate::service::Service;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SurveyRequest {
    pub(super) topic: String,
    pub(super) field: Option<TimeField>,
    /// The id of the query that asks.
    pub(super) reader: Option<String>,
}

/// Its parts are read in their order here, so each is at least as new as those before it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Survey {
    /// The ids of all queries whose rows reach the topic.
    pub(super) queries: Vec<String>,
    /// Their stages, each behind those that feed it.
    pub(super) hops: Vec<Hop>,
    /// The tasks that write rows in order of time.
    pub(super) writers: Vec<WriterFacts>,
    /// Whether the rows of some writers still pass a stage that keeps no time.
    pub(super) has_copiers: bool,
    /// Whether some rows come from tasks that cannot tell their time.
    pub(super) has_untimed: bool,
    /// Those of the topic, with open transactions.
    pub(super) ends: Vec<i64>,
}

/// The input of a stage, by partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Hop {
    pub(super) ends: Vec<i64>,
    pub(super) positions: Vec<i64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct WriterFacts {
    pub(super) written: u64,
    /// Whether it has a watermark, and is not idle.
    pub(super) holds_rows: bool,
    pub(super) time: WriterTime,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum WriterTime {
    Unknown,
    /// In microseconds.
    Watermark(i64),
    /// A query without state knows no event time. The reader takes it from a recent row, which is
    /// at this partition and offset.
    Row {
        topic: String,
        field: Option<String>,
        place: (i32, i64),
    },
}

type OutlinedQuery = (Arc<Definition>, Arc<Outline>);

/// What a query's last stage tells about the time that the reader uses.
#[derive(Clone)]
enum TimeSource {
    /// The time of its rows is that of other queries.
    Copied,
    /// Its rows follow its watermark with this delay.
    Watermark(i64),
    /// Each task keeps the order of its partition. The time has this name in its sink.
    Rows(Option<String>),
    /// The same for the tasks that read its source, where the time has this name.
    Input(Option<String>),
    Untimed,
}

/// The queries of a user's tenant that write a topic, and may go on.
pub(crate) async fn writers_of(
    service: &Service,
    stored: &Stored,
    who: &Owner,
    topic: &str,
) -> Result<Vec<OutlinedQuery>> {
    let mut writers = Vec::new();
    for query in stored.values().flatten() {
        // Most texts need no plan to be ruled out.
        if query.owner.tenant == who.tenant
            && !query.is_paused_for_good()
            && query.source(topic).is_none()
            && topic.split('.').all(|part| query.sql.contains(part))
        {
            let plan = service.sql.outline(query).await?;
            if plan.sink.as_deref() == Some(topic) {
                writers.push((Arc::clone(query), plan));
            }
        }
    }
    Ok(writers)
}

pub(crate) async fn answer(
    service: &Service,
    visitor: &mut Visitor,
    request: SurveyRequest,
) -> Result<Survey> {
    if !may_read(visitor, &request.topic).await? {
        return Err(no_topic(&request.topic));
    }
    let stored = service.catalogue.current().await?;
    let asked = existing_topic(&mut visitor.client, &request.topic).await?;
    let mut graph = BTreeMap::new();
    let mut topics = vec![request.topic.clone()];
    while let Some(topic) = topics.pop() {
        if graph.contains_key(&topic) {
            continue;
        }
        // A view gets its rows from the queries that write its base.
        let mut writers = writers_of(service, &stored, &visitor.who, &topic).await?;
        if writers.is_empty() && (topic != request.topic || asked.is_view()) {
            let base = Box::pin(service.base_of(&visitor.who, &topic)).await?;
            if base != topic {
                writers = writers_of(service, &stored, &visitor.who, &base).await?;
            }
        }
        topics.extend(writers.iter().flat_map(|it| &it.1.sources).cloned());
        graph.insert(topic, writers);
    }
    let mut walk = UpstreamWalk {
        graph: &graph,
        topics: BTreeSet::new(),
        found: Vec::new(),
        has_untimed: false,
    };
    walk.visit(&request.topic, request.field.as_ref(), true);
    // A query that feeds its own source would wait for itself.
    if walk
        .found
        .iter()
        .any(|it| Some(&it.0.0.id) == request.reader.as_ref())
    {
        walk.found.clear();
    }
    let mut survey = Survey {
        has_untimed: walk.has_untimed,
        ..Survey::default()
    };
    for ((query, plan), mut source) in walk.found {
        let is_input = matches!(source, Some(TimeSource::Input(_)));
        let sampled = plan
            .sources
            .first()
            .filter(|_| is_input)
            .or(plan.sink.as_ref());
        let sampled = sampled.map_or("", String::as_str);
        if (is_input || matches!(source, Some(TimeSource::Rows(_))))
            && !may_read(visitor, sampled).await?
        {
            source = Some(TimeSource::Untimed);
        }
        let mut client = service.connector(&query.owner).connect().await?;
        let mut last = Vec::new();
        for stage in 0..plan.stages.len() {
            let (hop, own) = Box::pin(read_stage(&mut client, (query, plan), stage)).await?;
            survey.hops.push(hop);
            if stage == 0 || !is_input {
                last = own;
            }
        }
        survey.queries.push(query.id.clone());
        if let Some(source) = source {
            survey.add_writers(&source, &last, sampled);
        }
    }
    // A partition without a leader must not stop the readers of a topic that no query writes.
    if !survey.queries.is_empty() {
        let topic = existing_topic(&mut visitor.client, &request.topic).await?;
        survey.ends = offsets_of(&mut visitor.client, &topic, Latest, ReadUncommitted).await?;
    }
    Ok(survey)
}

impl Survey {
    fn add_writers(&mut self, source: &TimeSource, last: &[Option<Checkpoint>], sampled: &str) {
        let mut known = last.iter().flatten();
        let is_input = matches!(source, TimeSource::Input(_));
        let lacks_place = |it: &Checkpoint| is_input && it.totals.read > 0 && it.last_row.is_none();
        if matches!(source, TimeSource::Copied) {
            self.has_copiers = true;
        } else if matches!(source, TimeSource::Untimed)
            || known.any(|it| is_of_earlier_version(it) || lacks_place(it))
        {
            self.has_untimed = true;
        } else {
            self.has_copiers |= is_input;
            self.writers
                .extend(last.iter().map(|it| facts_of(*it, source, sampled)));
        }
    }
}

async fn may_read(visitor: &mut Visitor, topic: &str) -> Result<bool> {
    visitor
        .decide((AclOperation::Read, ResourceType::Topic, topic), true)
        .await
}

/// It visits each query once, so the queries of a tenant bound its depth.
struct UpstreamWalk<'a> {
    graph: &'a BTreeMap<String, Vec<OutlinedQuery>>,
    topics: BTreeSet<&'a str>,
    /// Each query behind those that feed it. `None` if a later one sets the time of its rows.
    found: Vec<(&'a OutlinedQuery, Option<TimeSource>)>,
    has_untimed: bool,
}

impl<'a> UpstreamWalk<'a> {
    fn visit(&mut self, topic: &'a str, field: Option<&TimeField>, sets_time: bool) {
        if !self.topics.insert(topic) {
            self.has_untimed |= sets_time && !self.graph[topic].is_empty();
            return;
        }
        for writer @ (_, plan) in &self.graph[topic] {
            let origin = field.and_then(|it| plan.lineage.origin_of(it));
            let delay = field.and_then(|it| plan.lineage.delay_of(it));
            let source = match &plan.stages[..] {
                [Some(source)] if self.graph[source].is_empty() => {
                    TimeSource::Rows(field.map(|it| it.name.clone()))
                }
                [_] if origin.is_some() => TimeSource::Copied,
                [Some(source), _]
                    if plan.lineage.drops_only_repeats && origin.is_some() && delay.is_none() =>
                {
                    if self.graph[source].is_empty() {
                        TimeSource::Input(origin.clone().map(|it| it.name))
                    } else {
                        TimeSource::Copied
                    }
                }
                _ => delay.map_or(TimeSource::Untimed, TimeSource::Watermark),
            };
            for input in &plan.sources {
                self.visit(
                    input,
                    origin.as_ref(),
                    sets_time && matches!(source, TimeSource::Copied),
                );
            }
            self.found.push((writer, sets_time.then_some(source)));
        }
    }
}

/// The ends include open transactions: a stage has not caught up while one holds records back, and
/// the markers of a query's commit may come later than its checkpoint.
async fn read_stage(
    client: &mut AsyncClient,
    (query, plan): (&Definition, &Outline),
    stage: usize,
) -> Result<(Hop, Vec<Option<Checkpoint>>)> {
    let Some(input) = find_topic(client, &query.input_topic(plan, stage)).await? else {
        return Ok(Default::default());
    };
    let ends = offsets_of(client, &input, Latest, ReadUncommitted).await?;
    let changelog = existing_topic(client, &query.changelog_topic(stage)).await?;
    let last = last_checkpoints(
        client,
        &changelog,
        query.changelog_partitions(plan, stage),
        ends.len(),
    )
    .await?;
    let mut positions = offsets_of(client, &input, Earliest, ReadUncommitted).await?;
    for ((index, position), last) in (0..).zip(&mut positions).zip(&last) {
        *position = last
            .map(|it| it.offset)
            .or(query.start(&input.name, index))
            .unwrap_or(0)
            .max(*position);
    }
    Ok((Hop { ends, positions }, last))
}

/// Before cluster version 4, a checkpoint tells nothing about the time of its task's rows.
fn is_of_earlier_version(last: &Checkpoint) -> bool {
    last.totals.written > 0 && (last.leader_epoch, last.time, last.last_row) == (None, None, None)
}

fn facts_of(last: Option<Checkpoint>, source: &TimeSource, sampled: &str) -> WriterFacts {
    let clock = last.and_then(|it| it.time);
    let place = last.and_then(|it| it.last_row);
    let time = match (source, clock.and_then(|it| it.watermark_ms), place) {
        (TimeSource::Watermark(delay), Some(ms), _) => {
            WriterTime::Watermark(ms.saturating_mul(1000).saturating_sub(*delay))
        }
        (TimeSource::Rows(field) | TimeSource::Input(field), _, Some(place)) => WriterTime::Row {
            topic: sampled.to_owned(),
            field: field.clone(),
            place,
        },
        _ => WriterTime::Unknown,
    };
    WriterFacts {
        written: last.map_or(0, |it| match source {
            TimeSource::Input(_) => it.totals.read,
            _ => it.totals.written,
        }),
        holds_rows: clock.is_some_and(|it| !it.is_idle),
        time,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_and_its_answer_have_golden_bytes() {
        let call = r#"{"survey":{"topic":"t","field":{"name":"ts","is_plain":true},"reader":"a"}}"#;
        let read: crate::calls::ServiceCall = serde_json::from_str(call).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), call);
        let answer = concat!(
            r#"{"queries":["b"],"hops":[{"ends":[9],"positions":[7]}],"writers":["#,
            r#"{"written":0,"holds_rows":false,"time":"unknown"},"#,
            r#"{"written":1,"holds_rows":true,"time":{"watermark":5}},{"written":2,"#,
            r#""holds_rows":false,"time":{"row":{"topic":"t","field":"ts","place":[1,3]}}}],"#,
            r#""has_copiers":false,"has_untimed":true,"ends":[4]}"#,
        );
        let read: Survey = serde_json::from_str(answer).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), answer);
    }
}
