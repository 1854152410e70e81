//! Writes records.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_cli::operations::Partitioner;
use streambus_client::blocking::{Acks, Client, ProduceReceipt};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::acl::AclOperation;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::ApiVersionsRequest;
use streambus_proto::records::{BatchBuilder, Codec, Header, NewRecord};
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::key::patiently;
use super::{Encoding, HeaderView, unless_new};
use crate::int64::Int64;
use crate::rights::Right;
use crate::routes::facts;
use crate::session::{Body, Names, Session};
use crate::{ApiError, Routes};

const RECORDS_MAX: usize = 10_000;
const BODY_KIB_MAX: usize = 8 << 10;
/// A batch ends before this size, which is just below the default of `max.message.bytes`.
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
    /// Null for a tombstone.
    value: Option<String>,
    #[serde(default)]
    value_encoding: Encoding,
    #[serde(default)]
    headers: Vec<HeaderView>,
    /// By default, the key chooses it as in the Java client. Records without a key stay together.
    partition: Option<i32>,
    /// Milliseconds since 1970. The default is now.
    #[schema(minimum = 0)]
    timestamp_ms: Option<i64>,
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
}

/// The batches of each partition.
fn batches(
    topic: &Topic,
    records: &[RecordInput],
) -> Result<BTreeMap<TopicPartition, Vec<Batch>>, ApiError> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let (count, mut all) = (topic.partitions.len(), BTreeMap::<_, Vec<Batch>>::new());
    let without_key = TURN.fetch_add(1, Ordering::Relaxed) % count;
    for (place, input) in records.iter().enumerate() {
        let decode = |field: &str, encoding: Encoding, text: &Option<String>| {
            let field = || format!("the {field} of record {place}");
            text.as_ref()
                .map(|text| encoding.decode(&field(), text))
                .transpose()
        };
        let key = decode("key", input.key_encoding, &input.key)?;
        let value = decode("value", input.value_encoding, &input.value)?;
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
            timestamp: input
                .timestamp_ms
                .unwrap_or(now.as_millis().try_into().unwrap_or(0)),
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
        };
        if record.timestamp < 0 {
            return Err(ApiError::bad_request(format!(
                "timestamp_ms of record {place} is negative"
            )));
        }
        let chosen = record
            .key
            .map_or(without_key, |key| Partitioner::new(count).choose(Some(key)));
        let index = input.partition.unwrap_or(chosen.try_into().unwrap_or(0));
        let own = all.entry(facts::partition(topic, index)?).or_default();
        if own
            .last()
            .is_none_or(|last| last.builder.len_with(&record) > BATCH_BYTES_MAX)
        {
            let (builder, places) = (BatchBuilder::new(Codec::None), Vec::new());
            own.push(Batch { builder, places });
        }
        let last = own.last_mut().expect("one was added above");
        last.builder.push(&record);
        last.places.push(place);
    }
    Ok(all)
}

/// Sends a batch once. It is sent again only after an answer that says that nothing was written.
fn send(
    client: &mut Client,
    partition: &TopicPartition,
    batch: &[u8],
) -> Result<ProduceReceipt, ApiError> {
    let sent = patiently(|| {
        facts::topic(client, &partition.topic)?;
        let leader = client.router().leader(partition);
        let leader = leader.ok_or_else(|| {
            ApiError::unavailable(format!("{partition} has no leader; try again"))
        })?;
        // A kept connection may be closed. Finding that out with the batch would leave a doubt.
        let probe = ApiVersionsRequest {
            client_software_name: "streambus-api".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
        };
        client.call(Some(leader), &probe)?;
        match client.produce_batch(partition, batch, Acks::All) {
            Err(ClientError::Refused { what, refusal })
                if matches!(
                    refusal.code,
                    ErrorCode::UnknownTopicOrPartition
                        | ErrorCode::UnknownTopicId
                        | ErrorCode::NotEnoughReplicas
                ) =>
            {
                Err(unless_new(ClientError::Refused { what, refusal }.into()))
            }
            sent => Ok(sent),
        }
    })?;
    let receipt = sent.map_err(|error| match ApiError::from(error) {
        error if error.code == "unavailable" => ApiError::unavailable(format!(
            "{}; the records for {partition} may have been written",
            error.message
        )),
        error => error,
    })?;
    receipt.ok_or_else(|| ApiError::internal("acks=all has a receipt"))
}

/// Write records, and wait until all replicas in sync have them.
///
/// This is no transaction. If a partition fails, the message says which records were written.
#[utoipa::path(post, path = "/topics/{topic}/records", tag = "records", request_body = NewRecords, responses((status = 200, body = Produced)))]
async fn produce(
    session: Session,
    Names(name): Names<String>,
    Body(new): Body<NewRecords, BODY_KIB_MAX>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        if !(1..=RECORDS_MAX).contains(&new.records.len()) {
            return Err(ApiError::bad_request(format!(
                "send 1 to {RECORDS_MAX} records"
            )));
        }
        let topic = facts::topic(client, &name)?;
        Right::on_topic(AclOperation::Write, &name).require(client)?;
        let mut done = BTreeMap::new();
        for (partition, batches) in batches(&topic, &new.records)? {
            for Batch {
                mut builder,
                places,
            } in batches
            {
                let sent = (!session.dry_run).then(|| send(client, &partition, &builder.build()));
                let receipt = sent.transpose().map_err(|mut error| {
                    if !done.is_empty() {
                        let written: Vec<&usize> = done.keys().collect();
                        error.message =
                            format!("{}; these records were written: {written:?}", error.message);
                    }
                    error
                })?;
                for (delta, place) in (0..).zip(places) {
                    let offset = receipt.map(|it| Int64(it.base_offset.0 + delta));
                    done.insert(
                        place,
                        RecordPlace {
                            partition: partition.index,
                            offset,
                        },
                    );
                }
            }
        }
        Ok(Produced {
            dry_run: session.dry_run,
            records: done.into_values().collect(),
        })
    };
    session.run(work).await
}
