//! `Fetch`.

mod named;
mod room;
mod scope;
mod wait;

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_broker_shard::asks::{AwaitItem, ReadEnd, ReadFrom, ReadItem, ReadOutcome};
use streambus_broker_shard::nanos;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::Message;
use streambus_proto::messages::fetch_request::FetchRequest;
use streambus_proto::messages::fetch_response::{
    AbortedTransaction, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData,
};
use streambus_proto::wire::{Array, ArrayBuilder, Records};
use streambus_rules::partition::Isolation;
use streambus_rules::partition::refusals::TopicRef;
use streambus_rules::tiers::ReaderId;
use streambus_settings::limits::LimitsConfig;
use streambus_shards::sync::either;
use streambus_shards::{Buf, now, timeout};
use streambus_storage::PartitionKey;
use streambus_telemetry::traces::Span;

use super::leaders::Leaders;
use crate::access::{Operation, ResourceName};
use crate::call::Call;
use crate::call::topics::partition;
use crate::close_reason::CloseReason;
use crate::conn::Conn;
use crate::fetch_sessions::{LastResponse, Plan, SessionRequest};
use crate::host::Host;
use crate::read_position::ReadPosition;
use crate::request_memory::Steps;
use crate::response::{ReplyTo, Slices, pinned_bytes_max};
use crate::response_memory::ResponseMemory;
use scope::FetchScope;
use wait::{PartitionRead, Readiness, check_readiness};

/// The first version that names the leader of a partition that is led elsewhere.
const LEADERS_FROM: i16 = 16;

/// The replica id of tools that compare replicas, such as `kafka-replica-verification`.
const DEBUGGING_REPLICA: i32 = -2;

/// A waiting fetch costs as much as its partitions. `limits.parked_fetches_max` assumes this number
/// of partitions per fetch.
pub(super) const PARKED_PARTITIONS_EACH: usize = 10;

/// The fields of a request other than its partitions.
struct FetchOptions {
    max_wait: Duration,
    bytes_min: usize,
    bytes_max: usize,
    isolation: Isolation,
    /// The consumer's rack, or nothing.
    rack: Box<str>,
    /// Whether the client wants this node's replica, leader or not.
    reads_any_replica: bool,
    /// Whether the client claims to be a broker.
    is_follower: bool,
    reader: ReaderId,
}

impl FetchOptions {
    /// The replica that serves this consumer.
    fn replica(&self, call: &Call, key: PartitionKey) -> ReadFrom {
        if self.reads_any_replica {
            return ReadFrom::Here;
        }
        call.closest_replica(key, &self.rack)
    }

    /// The wait for more than a read has found.
    fn more_records(
        &self,
        key: PartitionKey,
        replica: ReadFrom,
        wanted: &ReadPosition,
        seen: &ReadOutcome,
    ) -> AwaitItem {
        AwaitItem {
            key,
            seen: Offset(match self.isolation {
                Isolation::ReadUncommitted => seen.high_watermark,
                Isolation::ReadCommitted => seen.last_stable_offset,
            }),
            isolation: self.isolation,
            bytes_max: partition_read(wanted, seen).bytes_left(),
            replica,
            download: seen
                .is_downloading()
                .then_some((Offset(wanted.fetch_offset), self.reader)),
        }
    }
}

/// A decoded fetch request that no longer refers to its frame.
pub struct OwnedFetch {
    options: FetchOptions,
    session: SessionRequest,
}

impl OwnedFetch {
    /// Copies the request out of its frame, with the broker's limits applied.
    pub(crate) async fn new(
        request: &FetchRequest<'_>,
        version: i16,
        conn: &Conn,
        limits: &LimitsConfig,
    ) -> OwnedFetch {
        let number = |value: i32| usize::try_from(value).unwrap_or(0);
        let wait_ms = u64::try_from(request.max_wait_ms)
            .unwrap_or(0)
            .min(limits.fetch_wait_max_ms);
        let options = FetchOptions {
            max_wait: Duration::from_millis(wait_ms),
            rack: (&*request.rack_id).into(),
            // The id has moved to the second field in version 15.
            reads_any_replica: [request.replica_id, request.replica_state.replica_id]
                .contains(&DEBUGGING_REPLICA),
            is_follower: request.replica_id.max(request.replica_state.replica_id) >= 0,
            reader: ReaderId(conn.key().0),
            bytes_min: number(request.min_bytes),
            bytes_max: number(request.max_bytes).min(limits.fetch_response_bytes_max),
            isolation: match request.isolation_level {
                0 => Isolation::ReadUncommitted,
                _ => Isolation::ReadCommitted,
            },
        };
        let session = named::session_request(request, version).await;
        OwnedFetch { options, session }
    }
}

/// Reads, waits if there is not enough to return, and responds.
///
/// # Errors
/// If the response cannot be encoded.
pub async fn fetch(
    call: &Call,
    request: OwnedFetch,
    mut reply_to: ReplyTo,
) -> Result<Slices, CloseReason> {
    call.earlier_fetches_paid().await;
    let began = now();
    if let Some(trace) = &mut reply_to.trace {
        trace.begin_turn(began);
    }
    let OwnedFetch { options, session } = request;
    let owner = &call.conn.principal;
    let planned = call.sessions().borrow_mut().plan_for(owner, session, began);
    let mut scope = match planned {
        Ok(plan) => FetchScope::new(plan, &call.conn, call.sessions(), call.metadata_index()),
        Err(code) => {
            let refused = FetchResponse {
                error_code: code.into(),
                ..FetchResponse::default()
            };
            return Ok(reply_to.with(&call.throttled(refused))?);
        }
    };
    let figures = &call.metrics().fetch;
    let parse = began.elapsed();
    let mut waited = Duration::ZERO;
    figures.parse_ns.record(nanos(parse));
    let (keys, mut outcomes) = read_enough(call, &mut scope, &options, &mut waited).await;
    for outcome in &mut outcomes {
        if outcome.error == ErrorCode::OffsetNotAvailable {
            // All clients know this code, look for the leader, and ask again.
            *outcome = ReadOutcome::failed(ErrorCode::NotLeaderOrFollower);
        }
    }
    let found = now();
    let bytes: usize = outcomes.iter().map(ReadOutcome::bytes).sum();
    figures.bytes.increment(bytes as u64);
    call.pay_fetch(bytes);
    if let Some(trace) = &mut reply_to.trace {
        trace.excuse(waited);
        if let Some(span) = trace.kept(found) {
            let read = found.since(began).saturating_sub(parse + waited);
            span.stages = vec![("parse", parse), ("wait", waited), ("read", read)];
            span.number("kafka.response.bytes", bytes);
            describe(span, call, &scope.plan.wanted, options.isolation);
        }
    }
    // From here the response goes to the socket without another wait. The socket's side counts it
    // from then on.
    let _held = Tally::new(call.fetch_bytes(), pinned_bytes_max(bytes));
    let plan = scope.finish(call, &options, &keys, &outcomes).await;
    count_by_topic(call, &plan.wanted, &outcomes).await;
    let slices = encode_response(call, &plan, outcomes, options.isolation, reply_to).await;
    figures.respond_ns.record(nanos(found.elapsed()));
    figures.total_ns.record(nanos(began.elapsed()));
    slices
}

fn describe(span: &mut Span, call: &Call, wanted: &[ReadPosition], isolation: Isolation) {
    let level = match isolation {
        Isolation::ReadUncommitted => "read_uncommitted",
        Isolation::ReadCommitted => "read_committed",
    };
    span.text("kafka.fetch.isolation_level", level);
    if let Some(first) = wanted.first() {
        call.name_in_span(span, (&first.topic).into(), wanted.len());
        span.text(
            "messaging.destination.partition.id",
            &first.index.to_string(),
        );
        span.number_if_set("messaging.kafka.offset", first.fetch_offset);
    }
}

/// Counts the bytes and records sent for each topic.
async fn count_by_topic(call: &Call, wanted: &[ReadPosition], outcomes: &[ReadOutcome]) {
    let figures = &call.metrics().topics;
    let mut steps = Steps::default();
    for (wanted, outcome) in wanted.iter().zip(outcomes) {
        // Not always the number of records: the first batch may begin before the requested offset,
        // and compaction leaves gaps.
        let records = outcome.next_offset.saturating_sub(wanted.fetch_offset);
        if outcome.records.is_empty() || records <= 0 {
            continue;
        }
        if let Ok(topic) = call.resolve(Operation::Read, &wanted.topic) {
            figures.sent(topic.id, outcome.bytes() as u64, records.unsigned_abs());
        }
        steps.next().await;
    }
}

/// Reads until there is enough, an error occurs, or the time is up. Adds its waits to `idle`.
async fn read_enough(
    call: &Call,
    scope: &mut FetchScope,
    options: &FetchOptions,
    idle: &mut Duration,
) -> (Keys, Vec<ReadOutcome>) {
    let began = now();
    let limits = &call.config().limits;
    let figures = &call.metrics().fetch;
    loop {
        // Later requests of this connection hold room that other connections may wait for.
        let (crowded, crowded_wait_max) = call.in_flight().crowded();
        let crowded = either(crowded, call.rights_changed());
        scope.refresh(call.sessions(), call.metadata_index());
        let wanted = &scope.plan.wanted;
        let (keys, mut items) = resolve_reads(call, wanted, options).await;
        let responses = call.responses();
        let room::ReadLimit {
            bytes_max,
            is_exhausted,
        } = room::limit_reads(
            responses,
            call.fetch_bytes_max(),
            options.bytes_max,
            &mut items,
        );
        let outcomes = read_once(call, &keys, items, bytes_max).await;
        if is_exhausted && room::is_lacking(&outcomes) {
            let is_draining = || call.is_draining();
            let in_flight = call.in_flight();
            let room = room::wait(
                responses,
                in_flight,
                is_draining,
                options.max_wait,
                began,
                idle,
            );
            if Box::pin(room).await {
                continue;
            }
            return (keys, outcomes);
        }
        // After a failed download, a client would ask again at once.
        let failed = outcomes
            .iter()
            .any(|it| ends_the_wait(it) && it.end != ReadEnd::Download);
        let mut max_wait = options.max_wait;
        let mut bytes_min = options.bytes_min;
        if needs_download(&outcomes) {
            // An empty response would look like the end of the log, so a fetch waits for a download
            // even if it waits for nothing else.
            max_wait = max_wait.max(call.download_wait());
            bytes_min = 1;
        }
        let left = (began + max_wait.min(crowded_wait_max)).since(now());
        let full =
            call.parked().get() + wanted.len() > limits.parked_fetches_max * PARKED_PARTITIONS_EACH;
        let is_empty = wanted.is_empty() && !scope.is_narrow();
        let found = wanted.iter().zip(&outcomes);
        let found = found.map(|(wanted, outcome)| partition_read(wanted, outcome));
        let can_park = !(failed || is_empty || left.is_zero() || full || call.is_draining());
        // The quiet partitions may still bring what is missing.
        let skipped = scope.is_narrow().then_some(PartitionRead {
            bytes: 0,
            bytes_max,
            end: ReadEnd::NoMore,
        });
        let readiness =
            can_park.then(|| check_readiness(bytes_min, bytes_max, found.chain(skipped)));
        let Some(Readiness::Wait { missing }) = readiness else {
            if scope.is_narrow() && outcomes.iter().all(|it| it.records.is_empty()) {
                scope.widen(call.sessions());
                continue;
            }
            return (keys, outcomes);
        };
        let waits = keys.into_iter().zip(wanted.iter().zip(&outcomes));
        let waits = waits.filter_map(|(key, (wanted, outcome))| {
            let key = key.ok()?;
            Some(options.more_records(key, options.replica(call, key), wanted, outcome))
        });
        let waits = waits.collect();
        // A waiting fetch holds no records.
        drop(outcomes);
        let _parked = Tally::new(call.parked(), wanted.len());
        let waiting = now();
        {
            // Each future that takes this one by value would have room for it twice.
            let more = pin!(call.await_records(waits, missing));
            let woken = pin!(either(more, scope.woken()));
            // The result does not matter: the loop reads again either way.
            let _ = timeout(left, either(woken, crowded)).await;
        }
        let wait = waiting.elapsed();
        figures.wait_ns.record(nanos(wait));
        *idle += wait;
        if call.is_draining() {
            scope.widen(call.sessions());
            let code = ErrorCode::NotLeaderOrFollower;
            let refused = |_| (Err(code), ReadOutcome::failed(code));
            return scope.plan.wanted.iter().map(refused).unzip();
        }
    }
}

/// Reads each partition, without a wait for records.
async fn read_once(
    call: &Call,
    keys: &Keys,
    items: Vec<ReadItem>,
    bytes_max: usize,
) -> Vec<ReadOutcome> {
    let reading = now();
    // Reserve the room before reading, so that concurrent reads do not count on the same room.
    // The first batch may exceed the limit, and its size is unknown until it is read.
    let whole = items.iter().filter(|item| item.whole_first);
    let reserved = bytes_max.max(call.batch_bytes_max(whole.map(|item| item.key.topic)));
    let _held = Tally::new(call.fetch_bytes(), pinned_bytes_max(reserved));
    let read = call.read(items, bytes_max).await;
    call.metrics()
        .fetch
        .read_ns
        .record(nanos(reading.elapsed()));
    if read.len() == keys.len() {
        return read;
    }
    let mut read = read.into_iter();
    let mut steps = Steps::default();
    let mut outcomes = Vec::with_capacity(keys.len());
    for key in keys {
        steps.next().await;
        outcomes.push(match key {
            Ok(_) => read.next().unwrap_or_default(),
            Err(code) => ReadOutcome::failed(*code),
        });
    }
    outcomes
}

/// Whether the client must get this result at once. A replica that is not sure where its log ends
/// usually knows it a moment later.
fn ends_the_wait(outcome: &ReadOutcome) -> bool {
    let may_wait = matches!(
        outcome.error,
        ErrorCode::None | ErrorCode::OffsetNotAvailable
    );
    !may_wait || outcome.closer.is_some()
}

/// Whether the reads have no records, and some wait for a download from the object store.
fn needs_download(outcomes: &[ReadOutcome]) -> bool {
    outcomes.iter().all(|it| it.records.is_empty())
        && outcomes.iter().any(ReadOutcome::is_downloading)
}

/// The size limit of the next response: what the core has room for and the client's quota allows.
pub(super) fn response_bytes_max(responses: &ResponseMemory, quota_bytes_max: usize) -> usize {
    responses.next_bytes_max().min(quota_bytes_max)
}

fn partition_read(wanted: &ReadPosition, outcome: &ReadOutcome) -> PartitionRead {
    PartitionRead {
        bytes: outcome.bytes(),
        bytes_max: usize::try_from(wanted.bytes_max).unwrap_or(0),
        end: outcome.end,
    }
}

/// Adds to a total until it is dropped: the partitions that a waiting fetch watches, or the bytes
/// that a read may return.
pub(super) struct Tally<'a> {
    total: &'a Cell<usize>,
    part: usize,
}

impl<'a> Tally<'a> {
    pub(super) fn new(total: &'a Cell<usize>, part: usize) -> Tally<'a> {
        total.set(total.get() + part);
        Tally { total, part }
    }
}

impl Drop for Tally<'_> {
    fn drop(&mut self) {
        self.total.set(self.total.get() - self.part);
    }
}

type Keys = Vec<Result<PartitionKey, ErrorCode>>;

/// The keys of the requested partitions, and a read for each that exists.
async fn resolve_reads(
    call: &Call,
    wanted: &[ReadPosition],
    options: &FetchOptions,
) -> (Keys, Vec<ReadItem>) {
    let mut keys = Keys::with_capacity(wanted.len());
    let mut items = Vec::new();
    let mut steps = Steps::default();
    let is_denied = options.is_follower
        && call
            .authorize(Operation::ClusterAction, ResourceName::Cluster)
            .is_err();
    for wanted in wanted {
        steps.next().await;
        let topic = if is_denied {
            Err(ErrorCode::TopicAuthorizationFailed)
        } else {
            call.resolve(Operation::Read, &wanted.topic)
        };
        let key = topic.and_then(|topic| partition(&topic, wanted.index));
        if let Ok(key) = key {
            items.push(ReadItem {
                key,
                from: wanted.fetch_offset,
                bytes_max: usize::try_from(wanted.bytes_max).unwrap_or(0),
                whole_first: true,
                isolation: options.isolation,
                replica: options.replica(call, key),
                reader: options.reader,
                current_leader_epoch: wanted.current_leader_epoch,
            });
        }
        keys.push(key);
    }
    (keys, items)
}

/// The aborted transactions that a `read_committed` consumer must skip. Null for other consumers,
/// as Kafka sends it. Unknown partitions have an empty list, the field's default.
fn aborted_transactions(
    isolation: Isolation,
    outcome: &ReadOutcome,
) -> Option<Array<'static, AbortedTransaction>> {
    let unknown = matches!(
        outcome.error,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId
    );
    let is_included = unknown || isolation == Isolation::ReadCommitted;
    is_included.then(|| {
        let aborted = outcome.aborted.iter().map(|one| AbortedTransaction {
            producer_id: one.producer_id.0,
            first_offset: one.first_offset.0,
        });
        aborted.collect()
    })
}

/// A topic of the response, and the records to insert into it.
struct TopicPart<'a> {
    topic: &'a TopicRef,
    partitions: ArrayBuilder<PartitionData<'static>>,
    /// The batches of each partition that has some, in the order of `partitions`.
    records: Vec<Vec<Buf>>,
}

/// The leader of a partition that is led elsewhere (KIP-951).
fn current_leader(
    leaders: &mut Leaders<'_, impl Host>,
    version: i16,
    error: ErrorCode,
    topic: &TopicRef,
    index: i32,
) -> LeaderIdAndEpoch {
    let is_included = version >= LEADERS_FROM;
    let found = is_included.then(|| leaders.after(error, topic.into(), index));
    let leader = found.flatten().map(|leader| LeaderIdAndEpoch {
        leader_id: leader.id,
        leader_epoch: leader.epoch,
    });
    leader.unwrap_or_default()
}

/// Where these leaders are.
fn leader_endpoints(leaders: &Leaders<'_, impl Host>) -> Array<'static, NodeEndpoint<'static>> {
    let addresses = leaders.addresses().into_iter();
    let endpoints = addresses.map(|broker| NodeEndpoint {
        node_id: broker.id.0,
        host: broker.host.into(),
        port: i32::from(broker.port),
        rack: broker.rack.map(Into::into),
    });
    endpoints.collect()
}

/// The response, with the stored records inserted.
async fn encode_response(
    call: &Call,
    plan: &Plan,
    outcomes: Vec<ReadOutcome>,
    isolation: Isolation,
    reply_to: ReplyTo,
) -> Result<Slices, CloseReason> {
    let mut leaders = Leaders::new(call);
    let mut topics: Vec<TopicPart<'_>> = Vec::new();
    let mut places: FxHashMap<&TopicRef, usize> = FxHashMap::default();
    let mut steps = Steps::default();
    for (wanted, outcome) in plan.wanted.iter().zip(outcomes) {
        steps.next().await;
        let bytes = outcome.bytes();
        let last_sent = LastResponse {
            high_watermark: outcome.high_watermark,
            log_start: outcome.log_start,
            failed: ends_the_wait(&outcome),
        };
        let mut sessions = call.sessions().borrow_mut();
        let changed = sessions.changed(plan, wanted, last_sent, bytes > 0);
        drop(sessions);
        if !changed {
            continue;
        }
        let place = *places.entry(&wanted.topic).or_insert_with(|| {
            let partitions = ArrayBuilder::new(reply_to.version, FetchResponse::FLEXIBLE_FROM);
            topics.push(TopicPart {
                topic: &wanted.topic,
                partitions,
                records: Vec::new(),
            });
            topics.len() - 1
        });
        let topic = &wanted.topic;
        let index = wanted.index;
        topics[place].partitions.push(PartitionData {
            current_leader: current_leader(&mut leaders, call.version, outcome.error, topic, index),
            partition_index: wanted.index,
            error_code: outcome.error.into(),
            high_watermark: outcome.high_watermark,
            last_stable_offset: outcome.last_stable_offset,
            log_start_offset: outcome.log_start,
            aborted_transactions: aborted_transactions(isolation, &outcome),
            records: Records::Splice(bytes),
            preferred_read_replica: outcome.closer.map_or(-1, |copy| {
                call.routing(|shown| shown.broker_of(copy.node, copy.lane).0)
            }),
            ..PartitionData::default()
        })?;
        if bytes > 0 {
            topics[place].records.push(outcome.records);
        }
    }
    let mut records = Vec::new();
    let mut responses = ArrayBuilder::new(reply_to.version, FetchResponse::FLEXIBLE_FROM);
    for part in topics {
        records.extend(part.records);
        steps.next().await;
        let mut response = FetchableTopicResponse {
            partitions: part.partitions.finish(),
            ..FetchableTopicResponse::default()
        };
        match part.topic {
            TopicRef::Name(name) => response.topic = name.to_string().into(),
            TopicRef::Id(id) => response.topic_id = *id,
        }
        responses.push_with(response.partitions.len(), response)?;
    }
    let response = FetchResponse {
        node_endpoints: leader_endpoints(&leaders),
        session_id: plan.session_id,
        responses: responses.finish(),
        ..FetchResponse::default()
    };
    Ok(reply_to.with_records(&call.throttled(response), records)?)
}
