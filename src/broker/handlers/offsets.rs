//! APIs about offsets: `ListOffsets`, `OffsetForLeaderEpoch`, `DeleteRecords`, `DescribeProducers`.

pub(super) mod tiers;

use rustc_hash::FxHashSet;
use std::time::Duration;
use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::topics::{self as resolve, NOWHERE};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::response::ResponseError;
use streambus_broker_shard::asks::{
    DeleteRecords, FindEpochEnd, FindOffset, FoundOffset, ListProducers,
};
use streambus_rules::partition::Isolation;
use streambus_rules::partition::producers::ProducerView;

use serde_json::json;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::Message;
use streambus_proto::messages::delete_records_request::DeleteRecordsRequest;
use streambus_proto::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use streambus_proto::messages::describe_producers_request::DescribeProducersRequest;
use streambus_proto::messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use streambus_proto::messages::list_offsets_request::ListOffsetsRequest;
use streambus_proto::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use streambus_proto::messages::offset_for_leader_epoch_request::OffsetForLeaderEpochRequest;
use streambus_proto::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use streambus_proto::wire::{Array, ArrayBuilder, Element};
use streambus_shards::now;
use streambus_storage::PartitionKey;

use super::response_room::ResponseRoom;

/// The most partitions that the shards are asked about at once. Many share one message to another
/// core, and their results are written to the response in one short step.
const ASKED_MAX: usize = 256;

/// What to do with a partition that a request names twice.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RepeatPolicy {
    /// Answer it once.
    AnsweredOnce,
    /// Refuse each mention, as Kafka does.
    Refused,
}

/// Partitions by the ids that the client knows, because a request may name a view and its base.
type NamedPartitions = FxHashSet<(TopicId, i32)>;

/// The topics of a request, flattened: each topic is followed by its partitions.
enum Entry {
    Topic(String),
    /// A partition's index, with its place among the questions or an error.
    Partition(i32, Result<usize, ErrorCode>),
}

/// Builds a response of topics and partitions in steps. Other tasks of the core run in between, and
/// the memory stays close to the size of the response.
struct ResponseBuilder<'c, T, F, P, R> {
    call: &'c Call,
    operation: Operation,
    flexible_from: i16,
    repeated: RepeatPolicy,
    /// The partitions seen so far. If repeated partitions are refused, only the repeated ones.
    seen: NamedPartitions,
    entries: Vec<Entry>,
    items: Vec<T>,
    steps: Steps,
    partition: fn(i32, Result<F, ErrorCode>) -> P,
    topic: fn(String, Array<'static, P>) -> R,
    /// The topic that is being written.
    open: Option<(String, ArrayBuilder<P>)>,
    topics: ArrayBuilder<R>,
    /// The most partitions to ask about at once.
    asked_max: usize,
    /// The size of a result in the response, beyond what every partition takes.
    bytes_of: fn(&F) -> usize,
    found_bytes: usize,
    /// Once results take this many bytes, the remaining partitions are refused.
    found_bytes_max: usize,
    /// If it is `Some`, it gets the first error of each topic. A written response can't be read.
    first_errors: Option<Vec<Option<ErrorCode>>>,
}

impl<'c, T, F, P, R> ResponseBuilder<'c, T, F, P, R>
where
    F: Clone,
    P: Element<'static>,
    R: Element<'static>,
{
    fn new<M: Message<'static>>(
        call: &'c Call,
        operation: Operation,
        partition: fn(i32, Result<F, ErrorCode>) -> P,
        topic: fn(String, Array<'static, P>) -> R,
    ) -> ResponseBuilder<'c, T, F, P, R> {
        ResponseBuilder {
            call,
            operation,
            flexible_from: M::FLEXIBLE_FROM,
            repeated: RepeatPolicy::AnsweredOnce,
            seen: FxHashSet::default(),
            entries: Vec::new(),
            items: Vec::new(),
            steps: Steps::default(),
            partition,
            topic,
            open: None,
            topics: ArrayBuilder::new(call.version, M::FLEXIBLE_FROM),
            asked_max: ASKED_MAX,
            bytes_of: |_| 0,
            found_bytes: 0,
            found_bytes_max: usize::MAX,
            first_errors: None,
        }
    }

    /// Adds a topic with its partitions. Asks the shards when enough questions have gathered.
    async fn topic(
        &mut self,
        name: &str,
        partitions: impl Iterator<Item = (i32, T)>,
        item: impl Fn(PartitionKey, T) -> T,
        ask: impl AsyncFn(Vec<T>) -> Vec<Result<F, ErrorCode>>,
    ) -> Result<(), ResponseError> {
        self.steps.next().await;
        // The row of the API decides whether this finds a view. No result here has a record.
        let found = self.call.resolve_with_views(self.operation, name);
        self.begin(Entry::Topic(name.to_owned()), &ask).await?;
        for (index, asked) in partitions {
            self.steps.next().await;
            let key = match &found {
                Ok(topic) => resolve::partition(topic.base(), index).map(|key| (topic.id(), key)),
                Err(code) => Err(*code),
            };
            let place = match key {
                Ok((named, key)) => match self.repeated {
                    RepeatPolicy::AnsweredOnce if !self.seen.insert((named, index)) => continue,
                    RepeatPolicy::Refused if self.seen.contains(&(named, index)) => {
                        Err(ErrorCode::InvalidRequest)
                    }
                    _ if self.found_bytes >= self.found_bytes_max => Err(ErrorCode::InvalidRequest),
                    _ => {
                        self.items.push(item(key, asked));
                        Ok(self.items.len() - 1)
                    }
                },
                Err(code) => Err(code),
            };
            self.begin(Entry::Partition(index, place), &ask).await?;
        }
        Ok(())
    }

    async fn begin(
        &mut self,
        entry: Entry,
        ask: impl AsyncFn(Vec<T>) -> Vec<Result<F, ErrorCode>>,
    ) -> Result<(), ResponseError> {
        self.entries.push(entry);
        if self.entries.len() >= self.asked_max {
            self.write(ask).await?;
        }
        Ok(())
    }

    /// Asks the shards the gathered questions and writes the results.
    async fn write(
        &mut self,
        ask: impl AsyncFn(Vec<T>) -> Vec<Result<F, ErrorCode>>,
    ) -> Result<(), ResponseError> {
        let items = std::mem::take(&mut self.items);
        let found = if items.is_empty() {
            Vec::new()
        } else {
            ask(items).await
        };
        for entry in std::mem::take(&mut self.entries) {
            self.steps.next().await;
            match entry {
                Entry::Topic(name) => {
                    self.close_topic()?;
                    let partitions = ArrayBuilder::new(self.call.version, self.flexible_from);
                    self.open = Some((name, partitions));
                    self.first_errors.iter_mut().for_each(|all| all.push(None));
                }
                Entry::Partition(index, place) => {
                    let found = place.and_then(|place| found[place].clone());
                    self.found_bytes += found.as_ref().map_or(0, self.bytes_of);
                    if let Some(first) = self.first_errors.as_mut().and_then(|all| all.last_mut()) {
                        *first = first.or(found.as_ref().err().copied());
                    }
                    let (_, partitions) = self.open.as_mut().expect("its topic came before");
                    partitions.push((self.partition)(index, found))?;
                }
            }
        }
        Ok(())
    }

    fn close_topic(&mut self) -> Result<(), ResponseError> {
        if let Some((name, partitions)) = self.open.take() {
            let partitions = partitions.finish();
            self.topics
                .push_with(partitions.len(), (self.topic)(name, partitions))?;
        }
        Ok(())
    }

    /// Writes the rest and returns the topics of the response.
    async fn finish(
        mut self,
        ask: impl AsyncFn(Vec<T>) -> Vec<Result<F, ErrorCode>>,
    ) -> Result<Array<'static, R>, ResponseError> {
        self.write(ask).await?;
        self.close_topic()?;
        Ok(self.topics.finish())
    }
}

/// The partitions that a request names more than once.
async fn repeated(call: &Call, request: &ListOffsetsRequest<'_>) -> NamedPartitions {
    let mut seen = FxHashSet::default();
    let mut repeated = FxHashSet::default();
    let mut steps = Steps::default();
    for topic in &request.topics {
        steps.next().await;
        let Ok(found) = call.resolve_with_views(Operation::FindOffsets, &*topic.name) else {
            continue;
        };
        for partition in &topic.partitions {
            steps.next().await;
            let index = partition.partition_index;
            let named = (found.id(), index);
            if found.base().partition(index).is_some() && !seen.insert(named) {
                repeated.insert(named);
            }
        }
    }
    repeated
}

/// Timestamps that stand for an offset, each with the first version that supports it.
const SPECIAL_TIMESTAMPS: [(i64, i16); 4] = [(-3, 7), (-4, 8), (-5, 9), (-6, 11)];

/// Replaces special timestamps that the request's version does not support by one that no version
/// supports, so that the shard refuses them.
fn known_timestamp(timestamp: i64, version: i16) -> i64 {
    let later = |(special, since): &(i64, i16)| *special == timestamp && version < *since;
    if SPECIAL_TIMESTAMPS.iter().any(later) {
        return i64::MIN;
    }
    timestamp
}

/// The first version whose clients know `OFFSET_NOT_AVAILABLE`.
const NOT_AVAILABLE_FROM: i16 = 5;

/// `ListOffsets`.
pub(super) async fn list_offsets(
    call: &Call,
    request: &ListOffsetsRequest<'_>,
) -> Result<ListOffsetsResponse<'static>, CloseReason> {
    let isolation = match request.isolation_level {
        0 => Isolation::ReadUncommitted,
        _ => Isolation::ReadCommitted,
    };
    let ask = async |items| {
        let mut found = call.ask_each(items).await;
        if call.version < NOT_AVAILABLE_FROM {
            let later = { found.iter_mut() }
                .filter(|found| matches!(found, Err(ErrorCode::OffsetNotAvailable)));
            later.for_each(|found| *found = Err(ErrorCode::LeaderNotAvailable));
        }
        found
    };
    let mut answer = ResponseBuilder::new::<ListOffsetsResponse<'_>>(
        call,
        Operation::FindOffsets,
        |partition_index, found: Result<FoundOffset, ErrorCode>| match found {
            Ok(found) => ListOffsetsPartitionResponse {
                partition_index,
                timestamp: found.timestamp,
                offset: found.offset,
                leader_epoch: found.leader_epoch,
                ..ListOffsetsPartitionResponse::default()
            },
            Err(code) => ListOffsetsPartitionResponse {
                partition_index,
                error_code: code.into(),
                ..ListOffsetsPartitionResponse::default()
            },
        },
        |name, partitions| ListOffsetsTopicResponse {
            name: name.into(),
            partitions,
        },
    );
    answer.repeated = RepeatPolicy::Refused;
    answer.seen = repeated(call, request).await;
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let item = FindOffset {
                key: NOWHERE,
                timestamp: known_timestamp(partition.timestamp, call.version),
                isolation,
                wait: u64::try_from(request.timeout_ms)
                    .ok()
                    .filter(|ms| *ms > 0)
                    .map(Duration::from_millis),
                current_leader_epoch: partition.current_leader_epoch,
            };
            (partition.partition_index, item)
        });
        let item = |key, item| FindOffset { key, ..item };
        answer.topic(&topic.name, partitions, item, ask).await?;
    }
    Ok(ListOffsetsResponse {
        topics: answer.finish(ask).await?,
        ..ListOffsetsResponse::default()
    })
}

/// `OffsetForLeaderEpoch`.
pub(super) async fn offset_for_leader_epoch(
    call: &Call,
    request: &OffsetForLeaderEpochRequest<'_>,
) -> Result<OffsetForLeaderEpochResponse<'static>, CloseReason> {
    let ask = async |items| call.ask_each(items).await;
    let mut answer = ResponseBuilder::new::<OffsetForLeaderEpochResponse<'_>>(
        call,
        Operation::FindOffsets,
        |partition, found: Result<(LeaderEpoch, Offset), ErrorCode>| match found {
            Ok((leader_epoch, end_offset)) => EpochEndOffset {
                partition,
                leader_epoch: leader_epoch.0,
                end_offset: end_offset.0,
                ..EpochEndOffset::default()
            },
            Err(code) => EpochEndOffset {
                partition,
                error_code: code.into(),
                ..EpochEndOffset::default()
            },
        },
        |topic, partitions| OffsetForLeaderTopicResult {
            topic: topic.into(),
            partitions,
        },
    );
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let item = FindEpochEnd {
                key: NOWHERE,
                leader_epoch: partition.leader_epoch,
                current_leader_epoch: partition.current_leader_epoch,
            };
            (partition.partition, item)
        });
        let item = |key, item| FindEpochEnd { key, ..item };
        answer.topic(&topic.topic, partitions, item, ask).await?;
    }
    Ok(OffsetForLeaderEpochResponse {
        topics: answer.finish(ask).await?,
        ..OffsetForLeaderEpochResponse::default()
    })
}

/// `DeleteRecords`.
pub(super) async fn delete_records<'a>(
    call: &Call,
    request: &DeleteRecordsRequest<'a>,
) -> Result<DeleteRecordsResponse<'a>, CloseReason> {
    /// The most topics and partitions of a request whose events wait for their results.
    const LOGGED_MAX: usize = 20_000;
    let ask = async |items| call.ask_each(items).await;
    let deadline = now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut answer = ResponseBuilder::new::<DeleteRecordsResponse<'_>>(
        call,
        Operation::DeleteRecords,
        |partition_index, moved: Result<Offset, ErrorCode>| DeleteRecordsPartitionResult {
            partition_index,
            low_watermark: moved.map_or(-1, |log_start| log_start.0),
            error_code: moved.err().unwrap_or(ErrorCode::None).into(),
        },
        |name, partitions| DeleteRecordsTopicResult {
            name: name.into(),
            partitions,
        },
    );
    let mut changes = Vec::new();
    let mut logged = 0;
    // A filter would decode all topics without a yield.
    let audited = || {
        request
            .topics
            .iter()
            .take_while(|_| call.conn.audit.is_some())
    };
    for topic in audited() {
        logged += 1 + topic.partitions.len();
        if logged > LOGGED_MAX {
            return call.refuse(request, ErrorCode::InvalidRequest, None).await;
        }
    }
    answer.first_errors = call.conn.audit.is_some().then(Vec::new);
    for topic in audited() {
        let offsets = topic.partitions.iter();
        let offsets =
            offsets.map(|one| json!({"partition": one.partition_index, "before": one.offset}));
        let details = || json!({"partitions": offsets.collect::<Vec<_>>()});
        match call.begin_change("delete_records", ResourceName::Topic(&topic.name), details) {
            Ok(change) => changes.push(change),
            Err(refusal) => return call.refuse(request, refusal.code, None).await,
        }
        Steps::default().take(1 + topic.partitions.len()).await;
    }
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let item = DeleteRecords {
                key: NOWHERE,
                before: partition.offset,
                deadline,
            };
            (partition.partition_index, item)
        });
        let item = |key, item| DeleteRecords { key, ..item };
        answer.topic(&topic.name, partitions, item, ask).await?;
    }
    answer.write(ask).await?;
    for (change, error) in changes
        .into_iter()
        .zip(answer.first_errors.iter().flatten())
    {
        change.end(error.unwrap_or(ErrorCode::None));
    }
    let topics = answer.finish(ask).await?;
    Ok(DeleteRecordsResponse {
        topics,
        ..DeleteRecordsResponse::default()
    })
}

/// The most partitions whose producers are looked up at once. Each may have thousands.
const PRODUCERS_ASKED_MAX: usize = 8;
/// The size of a producer in a response.
const PRODUCER_BYTES: usize = 40;

type ProducerStates = Array<'static, ProducerState>;

/// Encodes the producers of a partition in steps.
async fn producer_states(
    call: &Call,
    room: &ResponseRoom<'_>,
    views: Vec<ProducerView>,
) -> Result<ProducerStates, ErrorCode> {
    // Clients ask again after this error.
    room.take(views.len() * PRODUCER_BYTES)
        .map_err(|_| ErrorCode::RequestTimedOut)?;
    let states = views.into_iter().map(|view| ProducerState {
        producer_id: view.producer_id.0,
        producer_epoch: i32::from(view.producer_epoch.0),
        last_sequence: view.last_sequence,
        last_timestamp: view.last_timestamp_ms,
        coordinator_epoch: view.coordinator_epoch,
        current_txn_start_offset: view.transaction_start.map_or(-1, |start| start.0),
    });
    let encoding = (call.version, DescribeProducersResponse::FLEXIBLE_FROM);
    let states = Steps::default().array(encoding, states).await;
    Ok(states.expect("every version has all these fields"))
}

/// `DescribeProducers`. A partition may have thousands of producers. Partitions that do not fit the
/// response are refused.
pub(super) async fn describe_producers(
    call: &Call,
    request: &DescribeProducersRequest<'_>,
) -> Result<DescribeProducersResponse<'static>, CloseReason> {
    let room = ResponseRoom::new(call);
    let ask = async |items| {
        let mut listed = Vec::new();
        for views in call.ask_each(items).await {
            listed.push(match views {
                Ok(views) => producer_states(call, &room, views).await,
                Err(code) => Err(code),
            });
        }
        listed
    };
    let mut answer = ResponseBuilder::new::<DescribeProducersResponse<'_>>(
        call,
        Operation::Read,
        |partition_index, states: Result<ProducerStates, ErrorCode>| PartitionResponse {
            partition_index,
            error_code: states
                .as_ref()
                .err()
                .copied()
                .unwrap_or(ErrorCode::None)
                .into(),
            active_producers: states.unwrap_or_default(),
            ..PartitionResponse::default()
        },
        |name, partitions| TopicResponse {
            name: name.into(),
            partitions,
        },
    );
    answer.asked_max = PRODUCERS_ASKED_MAX;
    answer.bytes_of = |states| states.len() * PRODUCER_BYTES;
    answer.found_bytes_max = call.memory.answer_bytes_max();
    for topic in &request.topics {
        let partitions = topic
            .partition_indexes
            .iter()
            .map(|index| (index, ListProducers(NOWHERE)));
        let item = |key, _| ListProducers(key);
        answer.topic(&topic.name, partitions, item, ask).await?;
    }
    Ok(DescribeProducersResponse {
        topics: answer.finish(ask).await?,
        ..DescribeProducersResponse::default()
    })
}
