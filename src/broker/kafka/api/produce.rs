//! `Produce`.

use std::borrow::Cow;
use std::time::Duration;

use rustc_hash::FxHashSet;
use streambus_broker_shard::asks::{
    Acks, AppendItem, AppendOrigin, AppendOutcome, AppendRefusal, PendingAppends,
};
use streambus_broker_shard::{CommitStages, nanos};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::Message;
use streambus_proto::messages::produce_request::ProduceRequest;
use streambus_proto::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceResponse, TopicProduceResponse,
};
use streambus_proto::records::BatchView;
use streambus_proto::wire::ArrayBuilder;
use streambus_shards::{Buf, Instant, now};
use streambus_storage::PartitionKey;
use streambus_telemetry::traces::Span;

use super::attributes;
use super::leaders::Leaders;
use crate::access::Operation;
use crate::answer::Answer;
use crate::call::topics::{self as resolve, TopicName};
use crate::call::{Call, Payments};
use crate::close_reason::CloseReason;
use crate::host::Host;
use crate::in_flight::{Charge, ChargedWork};
use crate::request_memory::{RequestTooLarge, Steps};
use crate::response::{ReplyTo, ResponseError};

/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;
/// The first version that names the leader of a partition that is led elsewhere.
const LEADERS_FROM: i16 = 10;

/// The result of a partition: known already, or that of an item of the append.
enum PartitionResult {
    Refused(ErrorCode),
    Item(usize),
}

struct TopicResults {
    name: String,
    id: TopicId,
    partitions: Vec<(i32, PartitionResult)>,
}

/// Batches whose commit the client waits for.
enum PendingCommit {
    /// All are in the logs of this core.
    Here(PendingAppends),
    /// Some are on their way to other cores. They may wait there, and hold the request's memory,
    /// long after the client has disconnected.
    Remote(ChargedWork<(Vec<AppendOutcome>, CommitStages)>),
}

/// Appends the batches of the request in order. Responds when they are committed.
///
/// # Errors
/// If the connection must close, such as after the refusal of a request with `acks=0`.
pub async fn produce(
    call: &Call,
    frame: &Buf,
    request: &ProduceRequest<'_>,
    mut reply_to: ReplyTo,
    began: Instant,
    charge: &mut Charge,
) -> Result<Answer, CloseReason> {
    let acks = request.acks;
    if let Err(message) = admit(call.payments(), request).await {
        return Box::pin(refuse_over_quota(call, request, reply_to, &message)).await;
    }
    let (topics, items) = resolve_batches(call, frame, request).await?;
    call.payments().pay_batches(&items);
    if let Some(trace) = &mut reply_to.trace
        && let Some(span) = trace.sample_batches(items.iter().map(|item| &item.records[..]))
    {
        attributes::produce(span, request);
    }
    let appending = call.writes().append(items).await;
    charge.merge(call.in_flight().charge(appending.refusal_bytes()));
    let appended = now();
    let figures = &call.metrics().produce;
    figures.parse_ns.record(nanos(appended.since(began)));
    if acks == 0 {
        if let Some(mut trace) = reply_to.trace {
            if let Some(span) = trace.kept(appended) {
                describe(span, call, &topics, frame.len());
            }
            trace.end(appended, reply_to.version, reply_to.correlation_id, None);
        }
        // The client gets no response, but the batches are still committed.
        if appending.leaves_core() {
            return Ok(Answer::Quiet(Box::pin(async move {
                let outcomes = appending.committed().await;
                check_all_accepted(&topics, |item| outcomes.get(item)?.as_ref().err())
            })));
        }
        let refusals = appending.refused_here();
        check_all_accepted(&topics, |item| refusals.get(&item).copied())?;
        return Ok(Answer::Nothing);
    }
    let call = call.clone();
    let frame_bytes = frame.len();
    let hops = appending.leaves_core();
    let committing = if hops {
        let committed = appending.committed_in_stages();
        PendingCommit::Remote(call.in_flight().see_through(frame.len(), charge, committed))
    } else {
        PendingCommit::Here(appending)
    };
    Ok(Answer::Later(Box::pin(async move {
        let (outcomes, stages) = match committing {
            PendingCommit::Here(appending) => appending.committed_in_stages().await,
            PendingCommit::Remote(committed) => committed.await,
        };
        let durable = now();
        let figures = &call.metrics().produce;
        // The time since the append is the wait for the sync to start, plus the sync.
        let waited = durable.since(appended);
        let sync = call
            .writes()
            .last_commit()
            .map_or(waited, |commit| commit.sync.min(waited));
        figures.sync_ns.record(nanos(sync));
        figures.queue_ns.record(nanos(waited.saturating_sub(sync)));
        if let Some(span) = reply_to.trace.as_mut().and_then(|it| it.kept(durable)) {
            describe(span, &call, &topics, frame_bytes);
            describe_outcomes(span, &topics, &outcomes);
            add_stages(span, appended.since(began), hops.then_some(waited), stages);
        }
        let response = response(topics, &outcomes, reply_to.version, Leaders::new(&call)).await?;
        let slices = reply_to.with(&call.throttled(response))?;
        figures.respond_ns.record(nanos(now().since(durable)));
        figures.total_ns.record(nanos(now().since(began)));
        Ok(slices)
    })))
}

/// Checks the quotas of the client's tenant. An error says which quota is reached.
async fn admit(payments: Payments<'_>, request: &ProduceRequest<'_>) -> Result<(), String> {
    if payments.admit_records().map_err(|full| full.0)? {
        Box::pin(payments.admit_producer(request)).await?;
    }
    Ok(())
}

/// Refuses all batches. Clients do not retry after this code, and show the message.
async fn refuse_over_quota<'a>(
    call: &Call,
    request: &ProduceRequest<'a>,
    reply_to: ReplyTo,
    message: &'a str,
) -> Result<Answer, CloseReason> {
    if request.acks == 0 {
        return Err(CloseReason::OverQuota);
    }
    let refused = call.refuse(request, ErrorCode::PolicyViolation, message);
    Ok(Answer::Now(reply_to.with(&call.throttled(refused.await?))?))
}

fn describe(span: &mut Span, call: &Call, topics: &[TopicResults], frame_bytes: usize) {
    span.number("kafka.request.bytes", frame_bytes);
    if let Some(first) = topics.first() {
        let partitions = topics.iter().map(|topic| topic.partitions.len()).sum();
        call.name_in_span(
            span,
            topic_name(call.version, &first.name, first.id),
            partitions,
        );
        if let Some((index, _)) = first.partitions.first() {
            span.text("messaging.destination.partition.id", &index.to_string());
        }
    }
}

fn describe_outcomes(span: &mut Span, topics: &[TopicResults], outcomes: &[AppendOutcome]) {
    let counts = outcomes
        .iter()
        .flatten()
        .map(|it| u64::from(it.record_count));
    span.number("messaging.batch.message_count", counts.sum::<u64>());
    let first = topics.first().and_then(|topic| topic.partitions.first());
    if let Some((_, PartitionResult::Item(item))) = first
        && let Some(Ok(receipt)) = outcomes.get(*item)
    {
        span.number_if_set("messaging.kafka.offset", receipt.base_offset.0);
    }
}

/// `with_hops` is the whole wait of a request that went to other cores. What they have not measured
/// was spent between the cores.
fn add_stages(span: &mut Span, parse: Duration, with_hops: Option<Duration>, stages: CommitStages) {
    let hop = with_hops.map(|waited| waited.saturating_sub(stages.total()));
    let all = [
        ("parse", Some(parse)),
        ("hop", hop),
        ("queue", Some(stages.queue)),
        ("sync", Some(stages.sync)),
        ("replication", stages.replication),
    ];
    let taken = all
        .into_iter()
        .filter_map(|(name, took)| Some((name, took?)));
    span.stages.extend(taken);
}

/// Checks that every batch of a request without a response was accepted. `refusal` returns why an
/// item was refused.
fn check_all_accepted<'a>(
    topics: &[TopicResults],
    refusal: impl Fn(usize) -> Option<&'a AppendRefusal>,
) -> Result<(), CloseReason> {
    for topic in topics {
        for (index, result) in &topic.partitions {
            let code = match result {
                PartitionResult::Refused(code) => *code,
                PartitionResult::Item(item) => match refusal(*item) {
                    Some(refusal) => refusal.code,
                    None => continue,
                },
            };
            let topic = if topic.id == TopicId::ZERO {
                topic.name.clone()
            } else {
                topic.id.to_string()
            };
            return Err(CloseReason::Unanswered {
                topic,
                index: *index,
                code,
            });
        }
    }
    Ok(())
}

/// Which replicas must have the batches of a request.
fn acks(request: &ProduceRequest<'_>) -> Acks {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    match request.acks {
        -1 => Acks::All {
            deadline: Some(now() + timeout),
        },
        _ => Acks::Leader,
    }
}

/// Whether the first batch of `records` is part of a transaction.
fn is_transactional(records: &[u8]) -> bool {
    BatchView::split_first(records).is_ok_and(|(batch, _)| batch.attributes().is_transactional())
}

/// Decides which partitions can be appended to, and turns their batches into items.
async fn resolve_batches(
    call: &Call,
    frame: &Buf,
    request: &ProduceRequest<'_>,
) -> Result<(Vec<TopicResults>, Vec<AppendItem>), RequestTooLarge> {
    let mut memory = call.memory;
    let acks = acks(request);
    let connection = call.conn.key();
    let writer = request.transactional_id.as_deref();
    let writer = writer.map(|id| call.transactions().writer(id)).transpose();
    let mut topics = Vec::with_capacity(request.topic_data.len());
    let mut items = Vec::new();
    // As in Kafka, a request may have one batch per partition. A second one could be reordered.
    let mut seen: FxHashSet<PartitionKey> = FxHashSet::default();
    let mut remembered = 0;
    let mut steps = Steps::default();
    for data in &request.topic_data {
        memory.copy(data.name.len())?;
        let named = topic_name(call.version, &data.name, data.topic_id);
        let found = call.resolve(Operation::Write, named);
        let is_denied = matches!(found, Err(ErrorCode::TopicAuthorizationFailed));
        let refuses_acks = !is_denied && !matches!(request.acks, -1..=1);
        let mut partitions = Vec::with_capacity(data.partition_data.len());
        steps.next().await;
        for partition in &data.partition_data {
            steps.next().await;
            let key = match &found {
                Ok(topic) => resolve::partition(topic, partition.index),
                Err(code) => Err(*code),
            };
            let result = match (&writer, key, partition.records.bytes()) {
                _ if refuses_acks => PartitionResult::Refused(ErrorCode::InvalidRequiredAcks),
                (Err(code), ..) => PartitionResult::Refused(*code),
                // Without a transactional id in the request, the batch could continue the open
                // transaction of another client, without a right to its id.
                (Ok(None), _, Some(records))
                    if call.is_restricted() && is_transactional(records) =>
                {
                    PartitionResult::Refused(ErrorCode::TransactionalIdAuthorizationFailed)
                }
                (_, Err(code), records) => {
                    if remembered < REMEMBERED_MAX {
                        let records = records.unwrap_or_default();
                        call.writes()
                            .remember_refused(code, named, partition.index, records);
                        remembered += 1;
                    }
                    PartitionResult::Refused(code)
                }
                (_, Ok(_), None) => PartitionResult::Refused(ErrorCode::InvalidRecord),
                (Ok(writer), Ok(key), Some(records)) => {
                    let is_only = request.topic_data.len() == 1 && data.partition_data.len() == 1;
                    if is_only || seen.insert(key) {
                        let records = slice_of_frame(frame, records);
                        items.push(AppendItem {
                            key,
                            awaited: call.writes().awaited_sequence(key, &records),
                            records,
                            acks,
                            origin: AppendOrigin::Client,
                            connection,
                            writer: writer.clone(),
                        });
                        PartitionResult::Item(items.len() - 1)
                    } else {
                        PartitionResult::Refused(ErrorCode::InvalidRequest)
                    }
                }
            };
            partitions.push((partition.index, result));
        }
        topics.push(TopicResults {
            name: data.name.into_owned(),
            id: data.topic_id,
            partitions,
        });
    }
    Ok((topics, items))
}

/// The most refused batches of one request that are remembered. No producer has more in flight for
/// partitions that are not here. Remembering one takes about a microsecond.
const REMEMBERED_MAX: usize = 200;

/// A topic as this version names it.
fn topic_name(version: i16, name: &str, id: TopicId) -> TopicName<'_> {
    if version >= TOPIC_IDS_FROM {
        TopicName::Id(id)
    } else {
        TopicName::Name(name)
    }
}

/// The slice of the frame that `part` borrows from.
fn slice_of_frame(frame: &Buf, part: &[u8]) -> Buf {
    let start = part.as_ptr() as usize - frame.as_ptr() as usize;
    frame.slice(start..start + part.len())
}

/// The most refused records that one response names, about 700 KB. A batch is refused as a whole
/// even if its records are not named.
const RECORD_ERRORS_MAX: usize = 10_000;

/// Builds the response while it is written, because it may have as many partitions as the request.
async fn response(
    topics: Vec<TopicResults>,
    outcomes: &[AppendOutcome],
    version: i16,
    mut leaders: Leaders<'_, impl Host>,
) -> Result<ProduceResponse<'static>, ResponseError> {
    let mut room = RECORD_ERRORS_MAX;
    let mut refused = |topic: &TopicResults, index, refusal: &AppendRefusal| {
        let listed = refusal.records.len().min(room);
        room -= listed;
        let mut refused = refused(index, refusal, listed);
        let name = topic_name(version, &topic.name, topic.id);
        if version >= LEADERS_FROM
            && let Some(leader) = leaders.after(refusal.code, name, index)
        {
            refused.current_leader = LeaderIdAndEpoch {
                leader_id: leader.id,
                leader_epoch: leader.epoch,
            };
        }
        refused
    };
    let mut steps = Steps::default();
    let mut responses = ArrayBuilder::new(version, ProduceResponse::FLEXIBLE_FROM);
    for topic in topics {
        let mut partitions = ArrayBuilder::new(version, ProduceResponse::FLEXIBLE_FROM);
        steps.next().await;
        for (index, result) in &topic.partitions {
            steps.next().await;
            let index = *index;
            partitions.push(match result {
                PartitionResult::Refused(code) => {
                    refused(&topic, index, &AppendRefusal::from(*code))
                }
                PartitionResult::Item(item) => match &outcomes[*item] {
                    Ok(appended) => PartitionProduceResponse {
                        index,
                        base_offset: appended.base_offset.0,
                        log_append_time_ms: appended.log_append_time_ms,
                        log_start_offset: appended.log_start.0,
                        ..PartitionProduceResponse::default()
                    },
                    Err(refusal) => refused(&topic, index, refusal),
                },
            })?;
        }
        responses.push_with(
            topic.partitions.len(),
            TopicProduceResponse {
                name: topic.name.into(),
                topic_id: topic.id,
                partition_responses: partitions.finish(),
            },
        )?;
    }
    let addresses = leaders.addresses().into_iter();
    let endpoints = addresses.map(|broker| NodeEndpoint {
        node_id: broker.id.0,
        host: broker.host.into(),
        port: i32::from(broker.port),
        rack: broker.rack.map(Into::into),
    });
    Ok(ProduceResponse {
        node_endpoints: endpoints.collect(),
        responses: responses.finish(),
        ..ProduceResponse::default()
    })
}

fn refused(
    index: i32,
    refusal: &AppendRefusal,
    records_listed: usize,
) -> PartitionProduceResponse<'static> {
    let record_error = |(batch_index, why): &(i32, Cow<'static, str>)| BatchIndexAndErrorMessage {
        batch_index: *batch_index,
        batch_index_error_message: Some(why.clone()),
    };
    let listed = refusal.records.iter().take(records_listed);
    let message = (!refusal.message.is_empty()).then(|| refusal.message.clone().into());
    PartitionProduceResponse {
        index,
        error_code: refusal.code.into(),
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        record_errors: listed.map(record_error).collect(),
        error_message: message,
        ..PartitionProduceResponse::default()
    }
}
