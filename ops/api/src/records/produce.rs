//! Writes records.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Acks, Client, ConfigResource, ProduceReceipt};
use streambus_client::category::Category;
use streambus_client::driver::{AsyncClient, TransportError};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::partitioner::Partitioner;
use streambus_client::retry::Retry;
use streambus_client::router::Topic;
use streambus_operations::int64::Int64;
use streambus_operations::{partitions, topics};
use streambus_proto::acl::AclOperation;
use streambus_proto::conditions::{
    APPEND_CONDITIONS, AT_HEADER, ConditionMode, NEXT_HEADER, TAKEOVER_HEADER, asked_offset,
    is_condition,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::in_process::FIRST_WAIT_MAX;
use streambus_proto::messages::ApiVersionsRequest;
use streambus_proto::records::{BatchBuilder, Codec, Header, NewRecord};
use streambus_telemetry::now_ms;
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::codec::SchemaCodec;
use super::{Encoding, HeaderView, transfer};
use crate::clients::PATIENCE;
use crate::rights::Right;
use crate::session::{Body, Names, Session};
use crate::shares::busy;
use crate::{ApiError, Routes};

const RECORDS_MAX: usize = 10_000;
const BODY_KIB_MAX: usize = 8 << 10;
/// A batch ends before this size, also if the topic takes larger ones.
const BATCH_BYTES_MAX: usize = 1_000_000;

/// Counts calls. Their records without a key go to each partition in turn.
static TURN: AtomicUsize = AtomicUsize::new(0);

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(produce))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewRecords {
    #[schema(min_items = 1, max_items = 10000)]
    records: Vec<RecordInput>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RecordInput {
    key: Option<String>,
    #[serde(default)]
    key_encoding: Encoding,
    /// Null for a tombstone. It may not be left out, because that would delete the key.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required = true)]
    value: Option<String>,
    #[serde(default)]
    value_encoding: Encoding,
    /// The id of a schema in the registry. The key is then JSON, and is encoded with it.
    key_schema_id: Option<i32>,
    /// The same for the value.
    value_schema_id: Option<i32>,
    /// With `key_schema_id`, the name of a Protobuf message. The default is the first.
    key_message: Option<String>,
    /// The same for the value.
    value_message: Option<String>,
    #[serde(default)]
    headers: Vec<HeaderView>,
    /// By default, the key chooses it as in the Java client. Records without a key stay together.
    partition: Option<i32>,
    /// Milliseconds since 1970. The default is now.
    #[schema(minimum = 0)]
    timestamp_ms: Option<i64>,
}

impl RecordInput {
    fn has_condition(&self) -> bool {
        let mut names = self.headers.iter().map(|one| one.name.as_bytes());
        names.any(is_condition)
    }

    /// Why one of its conditions can't be sent through this route, which has no producer id.
    fn needs_a_producer(&self) -> Option<String> {
        self.headers.iter().find_map(|header| {
            let remedy = match header.name.as_str() {
                NEXT_HEADER => "give each record",
                TAKEOVER_HEADER => {
                    "send it with an idempotent Kafka producer, or claim the end of the partition with"
                }
                _ => return None,
            };
            Some(format!(
                "has {}, which needs a producer id, and the REST API has none; {remedy} the header {AT_HEADER}",
                header.name
            ))
        })
    }
}

/// Encodes a key or a value, if it names a schema.
fn encoded(
    codec: Option<&mut SchemaCodec>,
    (id, message): (Option<i32>, Option<&str>),
    bytes: Option<Vec<u8>>,
) -> Result<Option<Vec<u8>>, String> {
    match (codec, id, bytes) {
        (Some(codec), Some(id), Some(json)) => codec
            .encode(id, message, &String::from_utf8_lossy(&json))
            .map(Some),
        (_, None, _) if message.is_some() => {
            Err("it names a message; add its schema id".to_owned())
        }
        (_, _, bytes) => Ok(bytes),
    }
}

#[derive(Serialize, ToSchema)]
struct Produced {
    dry_run: bool,
    /// In the order of the request.
    records: Vec<RecordPlace>,
}

#[derive(Serialize, ToSchema)]
struct RecordPlace {
    partition: i32,
    /// Null in a dry run.
    offset: Option<Int64>,
}

/// The records for one request to a leader, and their places in the call.
struct Batch {
    builder: BatchBuilder,
    places: Vec<usize>,
    /// The offset that the conditions of its records demand for the first one.
    asked_base: Option<Offset>,
}

impl Batch {
    fn new() -> Batch {
        Batch {
            builder: BatchBuilder::new(Codec::None),
            places: Vec::new(),
            asked_base: None,
        }
    }

    fn push(&mut self, place: usize, record: &NewRecord<'_>) {
        let condition = record.headers.iter().find(|one| is_condition(one.key));
        if let Some(asked) = condition.and_then(|one| asked_offset(one.value?)) {
            let before = i64::try_from(self.places.len()).unwrap_or(0);
            self.asked_base = Some(Offset(asked.0 - before));
        }
        self.builder.push(record);
        self.places.push(place);
    }

    /// A leader may have turned conditions off since the settings were read.
    fn check(&self, receipt: ProduceReceipt) -> Result<ProduceReceipt, ApiError> {
        match self.asked_base {
            Some(asked) if asked != receipt.base_offset => Err(ApiError::conflict(format!(
                "records for offset {asked} were written at {}, because their leader checks no \
                 conditions; see the topic's {APPEND_CONDITIONS}",
                receipt.base_offset
            ))),
            _ => Ok(receipt),
        }
    }
}

type Batches = BTreeMap<TopicPartition, Vec<Batch>>;

/// What a topic asks of records. One that a leader refused would leave the others written.
struct Demands {
    needs_keys: bool,
    ignores_conditions: bool,
    batch_bytes_max: usize,
    timestamps: RangeInclusive<i64>,
}

impl Demands {
    const NONE: Demands = Demands {
        needs_keys: false,
        ignores_conditions: false,
        batch_bytes_max: usize::MAX,
        timestamps: 0..=i64::MAX,
    };

    /// A caller who may write need not have the right to read the settings.
    fn of(session: &Session, topic: &str) -> Result<Demands, ApiError> {
        let resource = ConfigResource::Topic(topic.to_owned());
        let settings = session.seeing_all()?.describe_configs(&resource, false)?;
        let text = |name| {
            settings
                .iter()
                .find(|one| one.name == name)?
                .value
                .as_deref()
        };
        let number = |name| {
            text(name)
                .and_then(|it| it.parse().ok())
                .unwrap_or(i64::MAX)
        };
        let timestamps = if text("message.timestamp.type") == Some("LogAppendTime") {
            Demands::NONE.timestamps
        } else {
            let first = now_ms().saturating_sub(number("message.timestamp.before.max.ms"));
            first.max(0)..=now_ms().saturating_add(number("message.timestamp.after.max.ms"))
        };
        Ok(Demands {
            needs_keys: text("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            ignores_conditions: !ConditionMode::of(text(APPEND_CONDITIONS)).is_on(),
            batch_bytes_max: number("max.message.bytes").try_into().unwrap_or(usize::MAX),
            timestamps,
        })
    }

    fn check(
        &self,
        place: usize,
        input: &RecordInput,
        record: &NewRecord<'_>,
    ) -> Result<(), ApiError> {
        let message = |why: &str| format!("record {place} {why}; no record was written");
        let bytes = BatchBuilder::new(Codec::None).len_with(record);
        if bytes > self.batch_bytes_max {
            let why = format!(
                "takes {bytes} bytes, above max.message.bytes={}",
                self.batch_bytes_max
            );
            return Err(ApiError::too_large(message(&why)));
        }
        if self.needs_keys && record.key.is_none() {
            return Err(ApiError::bad_request(message(
                "has no key, which a compacted topic needs",
            )));
        }
        if self.ignores_conditions && input.has_condition() {
            let why = format!(
                "has a condition, and the topic checks none; set {APPEND_CONDITIONS} on it, or \
                 leave the header out"
            );
            return Err(ApiError::bad_request(message(&why)));
        }
        if let Some(why) = input.needs_a_producer() {
            return Err(ApiError::bad_request(message(&why)));
        }
        if input
            .timestamp_ms
            .is_some_and(|it| !self.timestamps.contains(&it))
        {
            let why = format!("has a timestamp_ms outside {:?}", self.timestamps);
            return Err(ApiError::bad_request(message(&why)));
        }
        Ok(())
    }
}

/// The batches of each partition.
fn batches(
    topic: &Topic,
    demands: &Demands,
    records: &[RecordInput],
    mut codec: Option<SchemaCodec>,
) -> Result<Batches, ApiError> {
    let now = now_ms();
    let bytes_max = BATCH_BYTES_MAX.min(demands.batch_bytes_max);
    let (count, mut all) = (topic.partitions.len(), BTreeMap::<_, Vec<Batch>>::new());
    let without_key = TURN.fetch_add(1, Ordering::Relaxed) % count;
    for (place, input) in records.iter().enumerate() {
        let decode = |field: &str, encoding: Encoding, text: &Option<String>| {
            let field = format_args!("the {field} of record {place}");
            text.as_ref()
                .map(|text| encoding.decode(field, text))
                .transpose()
        };
        let mut encode = |field, schema, bytes| {
            let wrong = |why| format!("the {field} of record {place} is refused: {why}");
            encoded(codec.as_mut(), schema, bytes).map_err(|why| ApiError::bad_request(wrong(why)))
        };
        let key = decode("key", input.key_encoding, &input.key)?;
        let key = encode(
            "key",
            (input.key_schema_id, input.key_message.as_deref()),
            key,
        )?;
        let value = decode("value", input.value_encoding, &input.value)?;
        let value = encode(
            "value",
            (input.value_schema_id, input.value_message.as_deref()),
            value,
        )?;
        let values = input
            .headers
            .iter()
            .map(|one| decode("header", one.encoding, &one.value));
        let values: Vec<Option<Vec<u8>>> = values.collect::<Result<_, _>>()?;
        let headers = input.headers.iter().zip(&values);
        let headers = headers.map(|(one, value)| Header {
            key: one.name.as_bytes(),
            value: value.as_deref(),
        });
        let record = NewRecord {
            timestamp: input.timestamp_ms.unwrap_or(now),
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
        };
        demands.check(place, input, &record)?;
        let chosen = record
            .key
            .map_or(without_key, |key| Partitioner::new(count).choose(Some(key)));
        let index = input.partition.unwrap_or(chosen.try_into().unwrap_or(0));
        let own = all.entry(partitions::find(topic, index)?).or_default();
        if own
            .last()
            .is_none_or(|last| last.builder.len_with(&record) > bytes_max)
        {
            own.push(Batch::new());
        }
        let last = own.last_mut().expect("one was added above");
        last.push(place, &record);
    }
    Ok(all)
}

/// Checks the records and the caller's right, and builds the batches.
fn prepare(
    client: &mut Client,
    session: &Session,
    name: &str,
    records: &[RecordInput],
) -> Result<Batches, ApiError> {
    if !(1..=RECORDS_MAX).contains(&records.len()) {
        return Err(ApiError::bad_request(format!(
            "send 1 to {RECORDS_MAX} records"
        )));
    }
    let topic = topics::find_stored(client, name)?;
    Right::on_topic(AclOperation::Write, name).require(client)?;
    // The leader checks a single record in time. But it may ignore a condition.
    let demands = if records.len() == 1 && !session.dry_run && !records[0].has_condition() {
        Demands::NONE
    } else {
        Demands::of(session, name)?
    };
    let has_schema = |one: &RecordInput| one.key_schema_id.or(one.value_schema_id).is_some();
    let codec = (records.iter().any(has_schema)).then(|| SchemaCodec::new(session, name));
    batches(&topic, &demands, records, codec.transpose()?)
}

/// A kept connection may be closed. Finding that out with a batch would leave a doubt.
async fn reach_leader(
    client: &mut AsyncClient,
    partition: &TopicPartition,
) -> Result<(), ApiError> {
    transfer::topic(client, &partition.topic).await?;
    let offline = || ApiError::unavailable(format!("{partition} has no leader; try again"));
    let leader = client.router().leader(partition).ok_or_else(offline)?;
    let probe = ApiVersionsRequest {
        client_software_name: "streambus-api".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    };
    client.call(Some(leader), &probe).await?;
    Ok(())
}

/// Whether nothing was written, and that may change. A leader that does not know a topic which this
/// node knows is behind, and will learn of it.
fn came_too_early(error: &ClientError) -> bool {
    use ErrorCode::{NotEnoughReplicas, UnknownTopicId, UnknownTopicOrPartition};
    matches!(
        error.code(),
        Some(UnknownTopicOrPartition | UnknownTopicId | NotEnoughReplicas)
    )
}

fn leadership(client: &AsyncClient, partition: &TopicPartition) -> Option<LeaderEpoch> {
    client
        .router()
        .partition(partition)
        .map(|one| one.leader_epoch)
}

/// Sends a batch once. It is sent again only after an answer that says that nothing was written.
async fn send(
    client: &mut AsyncClient,
    partition: &TopicPartition,
    batch: &[u8],
) -> Result<ProduceReceipt, ApiError> {
    let retry = Retry::within(PATIENCE);
    let sent = loop {
        let reached = reach_leader(client, partition).await;
        let began = Instant::now();
        let leader = leadership(client, partition);
        let unwritten = match reached {
            Err(error) if error.code == "unavailable" => error,
            Err(error) => return Err(error),
            Ok(()) => match client.produce_batch(partition, batch, Acks::All).await {
                Err(error) if came_too_early(&error) => {
                    ApiError::unavailable(format!("{error}; try again"))
                }
                // A leader that has appended a batch answers it, unless it fails.
                Err(ClientError::Transport(TransportError::Closed))
                    if began.elapsed() >= FIRST_WAIT_MAX
                        && reach_leader(client, partition).await.is_ok()
                        && leadership(client, partition) == leader =>
                {
                    return Err(busy(format!(
                        "a rate of the caller's quotas is used up, so {partition} took no further record; try again later"
                    )));
                }
                sent => break sent,
            },
        };
        tokio::time::sleep(retry.pause_for(Category::Retriable).ok_or(unwritten)?).await;
    };
    let is_unmet = matches!(&sent, Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange));
    let receipt = sent.map_err(|error| match ApiError::from(error) {
        error if is_unmet => ApiError::conflict(error.message),
        error if error.code == "unavailable" => ApiError::unavailable(format!(
            "{}; the records for {partition} may have been written",
            error.message
        )),
        error => error,
    })?;
    receipt.ok_or_else(|| ApiError::internal("acks=all has a receipt"))
}

async fn send_all(
    client: &mut AsyncClient,
    batches: Batches,
    dry_run: bool,
) -> Result<Produced, ApiError> {
    let mut done = BTreeMap::new();
    for (partition, batches) in batches {
        for mut batch in batches {
            let sent = if dry_run {
                Ok(None)
            } else {
                let sent = send(client, &partition, &batch.builder.build()).await;
                sent.and_then(|receipt| batch.check(receipt)).map(Some)
            };
            let receipt = sent.map_err(|mut error| {
                if !done.is_empty() {
                    let written: Vec<&usize> = done.keys().collect();
                    error.message = format!(
                        "{}; the records with these indexes were written: {written:?}",
                        error.message
                    );
                }
                error
            })?;
            for (delta, place) in (0..).zip(batch.places) {
                let offset = receipt.map(|it| Int64(it.base_offset.0 + delta));
                let partition = partition.index;
                done.insert(place, RecordPlace { partition, offset });
            }
        }
    }
    let records = done.into_values().collect();
    Ok(Produced { dry_run, records })
}

/// Write records, and wait until all replicas in sync have them.
///
/// This is no transaction. If a partition fails, the message says which records were written.
/// On a topic with `append.conditions`, a header `streambus-at` that does not hold gives 409.
/// On any other topic, that header gives 400.
#[utoipa::path(post, path = "/topics/{topic}/records", tag = "records", request_body = NewRecords, responses((status = 200, body = Produced)))]
async fn produce(
    session: Session,
    Names(name): Names<String>,
    Body(new): Body<NewRecords, BODY_KIB_MAX>,
) -> Result<Response, ApiError> {
    let turn = session.api.writes.turn(&session).await?;
    let preparing =
        session.work(move |client, session| prepare(client, session, &name, &new.records));
    let batches = preparing.await?;
    let own = session.clone();
    let sending = Box::pin(async move {
        let clients = &own.api.writes.clients;
        let caller = own.caller.without_port();
        let mut client = clients.take(&caller).await?;
        let sent = send_all(&mut client, batches, own.dry_run).await;
        clients.give_back(&caller, client, sent)
    });
    transfer::respond(&session, turn, sending).await
}
