//! `Fetch`.

mod named;
mod room;
mod scope;
mod views;
mod wait;

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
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
use streambus_shards::{Buf, Instant, now, timeout};
use streambus_storage::PartitionKey;
use streambus_telemetry::traces::Span;

use super::leaders::Leaders;
use crate::access::{Operation, ResourceName};
use crate::call::{Call, Fetches};
use crate::close_reason::CloseReason;
use crate::conn::Conn;
use crate::fetch_reads::FetchReads;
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
    fn replica(&self, fetches: Fetches<'_>, key: PartitionKey) -> ReadFrom {
        if self.reads_any_replica {
            return ReadFrom::Here;
        }
        fetches.closest_replica(key, &self.rack)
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
            view: None,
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
    let fetches = call.fetches();
    call.payments().earlier_fetches_paid().await;
    let began = now();
    if let Some(trace) = &mut reply_to.trace {
        trace.begin_turn(began);
    }
    let OwnedFetch { options, session } = request;
    let owner = &call.conn.principal;
    let planned = fetches
        .sessions()
        .borrow_mut()
        .plan_for(owner, session, began);
    let mut scope = match planned {
        Ok(plan) => {
            let index = fetches.metadata_index();
            FetchScope::new(plan, &call.conn, fetches.sessions(), index, began)
        }
        Err(code) => {
            let refused = FetchResponse {
                error_code: code.into(),
                ..FetchResponse::default()
            };
            return Ok(reply_to.with(&call.throttled(refused))?);
        }
    };
    let figures = &call.metrics().fetch;
    let mut clock = StageClock::new(began);
    let parse = clock.lap();
    figures.parse_ns.record(nanos(parse));
    let mut reads = call.conn.reads.take().unwrap_or_default();
    read_enough(call, &mut scope, &options, &mut reads, &mut clock).await;
    for outcome in &mut reads.outcomes {
        if outcome.error == ErrorCode::OffsetNotAvailable {
            // All clients know this code, look for the leader, and ask again.
            *outcome = ReadOutcome::failed(ErrorCode::NotLeaderOrFollower);
        }
    }
    let found = clock.last;
    let waited = clock.waited;
    let bytes: usize = reads.outcomes.iter().map(ReadOutcome::bytes).sum();
    figures.bytes.increment(bytes as u64);
    call.payments()
        .pay_fetch(bytes + views::hidden_bytes(&reads.outcomes));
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
    scope.finish(call, &options, &reads).await;
    count_by_topic(call, &scope.plan.wanted, &reads).await;
    let outcomes = &mut reads.outcomes;
    let slices = encode_response(call, &scope.plan, outcomes, options.isolation, reply_to).await;
    reads.clear_reads();
    call.conn.reads.replace(Some(reads));
    figures.respond_ns.record(nanos(clock.lap()));
    figures.total_ns.record(nanos(clock.last.since(began)));
    slices
}

/// Times the stages of a fetch. One look at the clock ends a stage and begins the next.
struct StageClock {
    /// When the current stage began.
    last: Instant,
    /// The time in which the fetch has only waited.
    waited: Duration,
}

impl StageClock {
    fn new(began: Instant) -> StageClock {
        StageClock {
            last: began,
            waited: Duration::ZERO,
        }
    }

    /// Ends a stage, and returns its time.
    fn lap(&mut self) -> Duration {
        let began = std::mem::replace(&mut self.last, now());
        self.last.since(began)
    }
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
async fn count_by_topic(call: &Call, wanted: &[ReadPosition], reads: &FetchReads) {
    let figures = &call.metrics().topics;
    let mut steps = Steps::default();
    for ((wanted, key), outcome) in wanted.iter().zip(&reads.keys).zip(&reads.outcomes) {
        // Not always the number of records: the first batch may begin before the requested offset,
        // and compaction leaves gaps.
        let offsets = outcome.next_offset.saturating_sub(wanted.fetch_offset);
        let offsets = offsets.max(0).unsigned_abs();
        let records = outcome.view.map_or(offsets, |it| it.record_count as u64);
        if let Ok(key) = key
            && !outcome.records.is_empty()
            && offsets > 0
        {
            figures.sent(key.topic, outcome.bytes() as u64, records);
            steps.next().await;
        }
    }
}

/// Reads until there is enough, an error occurs, or the time is up.
async fn read_enough(
    call: &Call,
    scope: &mut FetchScope,
    options: &FetchOptions,
    reads: &mut FetchReads,
    clock: &mut StageClock,
) {
    let fetches = call.fetches();
    let began = clock.last;
    let figures = &call.metrics().fetch;
    loop {
        // Later requests of this connection hold room that other connections may wait for.
        let (crowded, crowded_wait_max) = call.in_flight().crowded();
        let rights_changed = call.rights_changed();
        let index = fetches.metadata_index();
        scope.refresh(fetches.sessions(), index);
        let limit = read_once(call, &scope.plan.wanted, options, reads).await;
        figures.read_ns.record(nanos(clock.lap()));
        if reads.has_views && views::must_read_again(call, &scope.plan.wanted, reads, index) {
            continue;
        }
        if limit.is_exhausted && room::is_lacking(&reads.outcomes) {
            let room = room::wait(
                call.responses(),
                call.in_flight(),
                || call.is_draining(),
                options.max_wait,
                began,
                &mut clock.waited,
            );
            let has_room = Box::pin(room).await;
            clock.lap();
            if has_room {
                continue;
            }
            return;
        }
        let (max_wait, missing) = plan_wait(call, scope, options, reads, limit.bytes_max);
        let left = (began + max_wait.min(crowded_wait_max)).since(clock.last);
        let Some(missing) = missing.filter(|_| !left.is_zero()) else {
            if scope.is_narrow() && reads.outcomes.iter().all(|it| it.records.is_empty()) {
                scope.widen(fetches.sessions());
                continue;
            }
            return;
        };
        let wanted = &scope.plan.wanted;
        reads.waits.reserve(wanted.len());
        for ((key, wanted), outcome) in reads.keys.iter().zip(wanted).zip(&reads.outcomes) {
            if let Ok(key) = *key {
                let replica = options.replica(fetches, key);
                let wait = options.more_records(key, replica, wanted, outcome);
                reads.waits.push(wait);
            }
        }
        let has_views = reads.has_views;
        if has_views {
            views::filter_waits(reads);
        }
        // A waiting fetch holds no records.
        reads.clear_reads();
        let _parked = Tally::new(fetches.parked(), wanted.len());
        {
            // Each future that takes one of these by value would have room for it twice.
            let mut more = pin!(fetches.await_records(&reads.waits, missing));
            let mut woken = pin!(scope.woken());
            let mut crowded = pin!(crowded);
            let mut rights_changed = pin!(rights_changed);
            let mut views_changed = pin!(views::changed(call, has_views, index));
            let any = poll_fn(|cx| {
                let is_over = woken.as_mut().poll(cx).is_ready()
                    || more.as_mut().poll(cx).is_ready()
                    || crowded.as_mut().poll(cx).is_ready()
                    || rights_changed.as_mut().poll(cx).is_ready()
                    || views_changed.as_mut().poll(cx).is_ready();
                if is_over {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            });
            // The result does not matter: the loop reads again either way.
            let _ = timeout(left, any).await;
        }
        reads.clear_waits();
        let wait = clock.lap();
        figures.wait_ns.record(nanos(wait));
        clock.waited += wait;
        if call.is_draining() {
            scope.widen(fetches.sessions());
            let code = ErrorCode::NotLeaderOrFollower;
            let count = scope.plan.wanted.len();
            reads.keys.resize(count, Err(code));
            reads.outcomes.resize(count, ReadOutcome::failed(code));
            return;
        }
    }
}

/// How long a fetch with these results may wait in all, and for how many more bytes. `None` if it
/// must be answered now.
fn plan_wait(
    call: &Call,
    scope: &FetchScope,
    options: &FetchOptions,
    reads: &FetchReads,
    bytes_max: usize,
) -> (Duration, Option<usize>) {
    let outcomes = &reads.outcomes;
    let fetches = call.fetches();
    let wanted = &scope.plan.wanted;
    // After a failed download, a client would ask again at once.
    let failed = outcomes
        .iter()
        .any(|it| ends_the_wait(it) && it.end != ReadEnd::Download);
    let mut max_wait = options.max_wait;
    if reads.has_views {
        max_wait = max_wait.min(views::WAIT_MAX);
    }
    let mut bytes_min = options.bytes_min;
    if needs_download(outcomes) {
        // An empty response would look like the end of the log, so a fetch waits for a download
        // even if it waits for nothing else.
        max_wait = max_wait.max(fetches.download_wait());
        bytes_min = 1;
    }
    let parked_max = call.config().limits.parked_fetches_max * PARKED_PARTITIONS_EACH;
    let full = fetches.parked().get() + wanted.len() > parked_max;
    let is_empty = wanted.is_empty() && !scope.is_narrow();
    if failed || is_empty || full || call.is_draining() {
        return (max_wait, None);
    }
    let found = wanted.iter().zip(outcomes);
    let found = found.map(|(wanted, outcome)| partition_read(wanted, outcome));
    // The quiet partitions may still bring what is missing.
    let skipped = scope.is_narrow().then_some(PartitionRead {
        bytes: 0,
        bytes_max,
        end: ReadEnd::NoMore,
    });
    match check_readiness(bytes_min, bytes_max, found.chain(skipped)) {
        Readiness::Answer => (max_wait, None),
        Readiness::Wait { missing } => (max_wait, Some(missing)),
    }
}

/// Reads each partition, without a wait for records. Returns the limit of that read.
async fn read_once(
    call: &Call,
    wanted: &[ReadPosition],
    options: &FetchOptions,
    reads: &mut FetchReads,
) -> room::ReadLimit {
    let batch_bytes_max = resolve_reads(call, wanted, options, reads).await;
    let FetchReads {
        keys,
        items,
        outcomes,
        ..
    } = reads;
    let quota_bytes_max = call.payments().fetch_bytes_max();
    let limit = room::limit_reads(call.responses(), quota_bytes_max, options.bytes_max, items);
    // Reserve the room before reading, so that concurrent reads do not count on the same room.
    // The first batch may exceed the limit, and its size is unknown until it is read.
    let first_bytes_max = if limit.is_exhausted {
        0
    } else {
        batch_bytes_max
    };
    let reserved = limit.bytes_max.max(first_bytes_max);
    let _held = Tally::new(call.fetch_bytes(), pinned_bytes_max(reserved));
    call.fetches().read(items, limit.bytes_max, outcomes).await;
    if outcomes.len() < keys.len() {
        let mut read = std::mem::replace(outcomes, Vec::with_capacity(keys.len())).into_iter();
        let mut steps = Steps::default();
        for key in keys {
            steps.next().await;
            outcomes.push(match key {
                Ok(_) => read.next().unwrap_or_default(),
                Err(code) => ReadOutcome::failed(*code),
            });
        }
    }
    limit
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
    let marker_bytes = outcome.view.map_or(0, |view| view.marker_bytes);
    PartitionRead {
        bytes: outcome.bytes().saturating_sub(marker_bytes),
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

/// Lists the keys of the requested partitions, and a read for each that exists. Returns the largest
/// batch that their topics accept.
async fn resolve_reads(
    call: &Call,
    wanted: &[ReadPosition],
    options: &FetchOptions,
    reads: &mut FetchReads,
) -> usize {
    let FetchReads {
        keys,
        items,
        topic,
        has_views,
        view_record_bytes,
        ..
    } = reads;
    // A list that doubles is copied without a yield, which takes milliseconds for a large fetch.
    keys.clear();
    keys.reserve(wanted.len());
    items.clear();
    items.reserve(wanted.len());
    *has_views = false;
    let mut batch_bytes_max = *view_record_bytes;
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
            call.resolve_to_read(&wanted.topic, topic)
        };
        let key = topic.and_then(|topic| topic.partition(wanted.index));
        if let (Ok(topic), Ok(key)) = (topic, key) {
            batch_bytes_max = batch_bytes_max.max(topic.batch_bytes_max);
            *has_views |= topic.filter.is_some();
            items.push(ReadItem {
                key,
                from: wanted.fetch_offset,
                bytes_max: usize::try_from(wanted.bytes_max).unwrap_or(0),
                whole_first: true,
                isolation: options.isolation,
                replica: options.replica(call.fetches(), key),
                reader: options.reader,
                current_leader_epoch: wanted.current_leader_epoch,
                view: (topic.filter.as_ref()).map(|it| views::read_of(call, it, batch_bytes_max)),
            });
        }
        keys.push(key);
    }
    batch_bytes_max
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
struct ResponseTopic<'a> {
    topic: &'a TopicRef,
    partitions: ArrayBuilder<PartitionData<'static>>,
    /// The batches of each partition that has some, in the order of `partitions`.
    records: Vec<Vec<Buf>>,
}

/// The topics of a response, in the order of their first partitions. Most responses have one, which
/// needs no list.
#[derive(Default)]
struct ResponseTopics<'a> {
    #[expect(
        clippy::vec_box,
        reason = "the list is copied without a yield when it doubles, so it must stay small"
    )]
    earlier: Vec<Box<ResponseTopic<'a>>>,
    places: FxHashMap<&'a TopicRef, usize>,
    newest: Option<ResponseTopic<'a>>,
}

impl<'a> ResponseTopics<'a> {
    fn part_of(&mut self, topic: &'a TopicRef, version: i16) -> &mut ResponseTopic<'a> {
        if let Some(place) = self.places.get(topic) {
            return &mut self.earlier[*place];
        }
        if let Some(other) = self.newest.take_if(|part| part.topic != topic) {
            self.places.insert(other.topic, self.earlier.len());
            self.earlier.push(Box::new(other));
        }
        self.newest.get_or_insert_with(|| ResponseTopic {
            topic,
            partitions: ArrayBuilder::new(version, FetchResponse::FLEXIBLE_FROM),
            records: Vec::new(),
        })
    }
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
    outcomes: &mut [ReadOutcome],
    isolation: Isolation,
    reply_to: ReplyTo,
) -> Result<Slices, CloseReason> {
    let mut leaders = Leaders::new(call);
    let mut topics = ResponseTopics::default();
    let mut steps = Steps::default();
    for (wanted, outcome) in plan.wanted.iter().zip(outcomes) {
        steps.next().await;
        let bytes = outcome.bytes();
        let last_sent = LastResponse {
            high_watermark: outcome.high_watermark,
            log_start: outcome.log_start,
            failed: ends_the_wait(outcome),
        };
        let mut sessions = call.fetches().sessions().borrow_mut();
        let changed = sessions.changed(plan, wanted, last_sent, bytes > 0);
        drop(sessions);
        if !changed {
            continue;
        }
        let part = topics.part_of(&wanted.topic, reply_to.version);
        let topic = &wanted.topic;
        let index = wanted.index;
        part.partitions.push(PartitionData {
            current_leader: current_leader(&mut leaders, call.version, outcome.error, topic, index),
            partition_index: wanted.index,
            error_code: outcome.error.into(),
            high_watermark: outcome.high_watermark,
            last_stable_offset: outcome.last_stable_offset,
            log_start_offset: outcome.log_start,
            aborted_transactions: aborted_transactions(isolation, outcome),
            records: Records::Splice(bytes),
            preferred_read_replica: outcome.closer.map_or(-1, |copy| {
                call.routing(|shown| shown.broker_of(copy.node, copy.lane).0)
            }),
            ..PartitionData::default()
        })?;
        if bytes > 0 {
            part.records.push(std::mem::take(&mut outcome.records));
        }
    }
    let mut records = Vec::new();
    let mut responses = ArrayBuilder::new(reply_to.version, FetchResponse::FLEXIBLE_FROM);
    let earlier = topics.earlier.into_iter().map(|part| *part);
    for mut part in earlier.chain(topics.newest) {
        if records.is_empty() {
            records = part.records;
        } else {
            records.append(&mut part.records);
        }
        steps.next().await;
        let mut response = FetchableTopicResponse {
            partitions: part.partitions.finish(),
            ..FetchableTopicResponse::default()
        };
        match part.topic {
            TopicRef::Name(name) => response.topic = (&**name).into(),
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
