//! The topics that a task writes, and its transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;
use streambus_client::driver::{AsyncClient, AsyncTransactionalProducer, ConfigResource};
use streambus_client::member::GroupMetadata;
use streambus_client::partition::TopicPartition;
use streambus_client::partitioner::Partitioner;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;
use streambus_proto::records::{Header, NewRecord};
use streambus_schemas::Schema;
use streambus_sql::{Destination, Emitted, Output, TypedRow};
use streambus_telemetry::now_ms;

use crate::changelog::{Checkpoint, checkpoint_key, write_state_key};
use crate::connector::existing_topic;
use crate::error::{QueryError, RefusalKind, Result};
use crate::outline::Outline;
use crate::reports::Totals;
use crate::sink_format::{SinkFormat, fixed_schema};
use crate::slices::Slice;
use crate::task::TaskSpec;

/// The largest record of a shuffle, changelog or side topic.
pub(crate) const OWN_RECORD_BYTES_MAX: usize = 15 << 20;
const _: () = assert!(streambus_sql::ROW_BYTES_MAX + FRAMING_BYTES < OWN_RECORD_BYTES_MAX);
/// More than the header of a batch and the framing of a record with a few headers.
const FRAMING_BYTES: usize = 256;
/// The most of a refused row that the side topic gets.
const SHOWN_BYTES_MAX: usize = 64 << 10;

/// The sink, for a task of the last stage.
struct SinkOutlet {
    topic: Arc<str>,
    partitions: usize,
    partitioner: Partitioner,
    /// Its `max.message.bytes`.
    bytes_max: usize,
    format: Option<SinkFormat>,
    /// For keys that the query computes, with its id.
    key_schema: Option<(i32, Schema)>,
    /// Where the last row of the open transaction went.
    last_partition: Option<i32>,
}

/// The key and the value of a row, where a schema has encoded them.
type EncodedParts = [Option<Vec<u8>>; 2];

pub(crate) struct Outlets {
    input: TopicPartition,
    group: String,
    pub(crate) changelog: TopicPartition,
    side: TopicPartition,
    /// By stage.
    shuffles: Vec<Arc<str>>,
    sink: Option<SinkOutlet>,
    /// Side records of the task itself, for the next transaction.
    pub(crate) notices: Vec<String>,
    /// The rows that the sink did not take, since the task began.
    pub(crate) unwritable: u64,
    /// The partition and the offset of the last row that it has committed.
    pub(crate) last_row: Option<(i32, i64)>,
    /// The output in the open transaction, if one is open.
    pub(crate) written_bytes: Option<usize>,
}

impl SinkOutlet {
    async fn open(client: &mut AsyncClient, name: &str, spec: &TaskSpec) -> Result<SinkOutlet> {
        let topic = existing_topic(client, name).await?;
        let resource = ConfigResource::Topic(name.to_owned());
        let configs = Box::pin(client.describe_configs(&resource, false)).await;
        let configs = match configs.map_err(QueryError::from) {
            Err(error) if error.kind == RefusalKind::Forbidden => Vec::new(),
            configs => configs?,
        };
        let limit = configs
            .into_iter()
            .find(|one| one.name == "max.message.bytes");
        let limit = limit.and_then(|one| one.value?.parse::<usize>().ok());
        let mut sink = SinkOutlet {
            partitions: topic.partitions.len(),
            partitioner: Partitioner::new(topic.partitions.len()),
            topic: topic.name,
            bytes_max: limit.unwrap_or(1 << 20).min(OWN_RECORD_BYTES_MAX),
            format: None,
            key_schema: None,
            last_partition: None,
        };
        if let Some(id) = spec.plan.lineage().key_parts.and(spec.run.query.key_schema) {
            sink.key_schema = Some((id, fixed_schema(client, &spec.plan, id).await?));
        }
        if let Some(id) = spec.run.query.sink_schema {
            sink.format =
                Some(SinkFormat::open(client, spec.run.connector.clone(), &spec.plan, id).await?);
        }
        Ok(sink)
    }

    /// Adds the encoded key to the encoded value, if the sink takes a record of that size.
    fn complete(&self, row: &Emitted<'_>, value: Option<Vec<u8>>) -> Result<EncodedParts, String> {
        let key = self
            .key_schema
            .as_ref()
            .zip(row.key)
            .map(|((id, schema), key)| {
                TypedRow(key)
                    .encode_key(*id, schema)
                    .map_err(|why| format!("the key does not fit schema {id}: {why}"))
            });
        let key = key.transpose()?;
        let parts = [key.as_deref().or(row.key), value.as_deref().or(row.value)];
        let of_headers = row.headers.iter().map(|(name, value)| {
            name.len() + value.as_ref().map_or(0, Vec::len) + 2 * size_of::<i32>()
        });
        let size = parts
            .iter()
            .flatten()
            .map(|part| part.len())
            .chain(of_headers)
            .sum::<usize>();
        if size + FRAMING_BYTES > self.bytes_max {
            return Err(format!(
                "the row has {size} bytes, too many for max.message.bytes of {}",
                self.topic
            ));
        }
        Ok([key, value])
    }

    /// Rows without a key keep the order of their task.
    fn partition(&mut self, key: Option<&[u8]>, of_task: i32) -> TopicPartition {
        let index = match key {
            Some(_) => self.partitioner.choose(key),
            None => of_task.unsigned_abs() as usize % self.partitions,
        };
        let index = self
            .last_partition
            .insert(i32::try_from(index).unwrap_or(0));
        TopicPartition::new(Arc::clone(&self.topic), *index)
    }
}

impl Outlets {
    pub(crate) async fn open(client: &mut AsyncClient, spec: &TaskSpec) -> Result<Outlets> {
        let query = &spec.run.query;
        let stages = spec.plan.stages();
        let changelog = existing_topic(client, &query.changelog_topic(spec.stage)).await?;
        // The count at the query's creation. More partitions, added by hand, must not move a task.
        let count = query
            .changelog_partitions(&Outline::of(&spec.plan), spec.stage)
            .cast_signed();
        let mut sink = None;
        if let Some(name) = spec.plan.sink().filter(|_| spec.stage + 1 == stages.len()) {
            sink = Some(Box::pin(SinkOutlet::open(client, name, spec)).await?);
        }
        Ok(Outlets {
            input: spec.input.clone(),
            group: query.group(spec.stage),
            changelog: TopicPartition::new(changelog.name, spec.input.index % count),
            side: TopicPartition::new(existing_topic(client, &query.side_topic()).await?.name, 0),
            shuffles: (0..stages.len())
                .map(|at| query.shuffle_topic(at).into())
                .collect(),
            sink,
            notices: Vec::new(),
            unwritable: 0,
            last_row: None,
            written_bytes: None,
        })
    }

    pub(crate) fn takes_typed_rows(&self) -> bool {
        self.sink
            .as_ref()
            .and_then(|sink| sink.format.as_ref())
            .is_some_and(|it| it.is_typed)
    }

    pub(crate) fn takes_typed_keys(&self) -> bool {
        self.sink.as_ref().is_some_and(|it| it.key_schema.is_some())
    }

    /// Commits a side record alone. It fails if another owner has fenced the task.
    pub(crate) async fn commit_notice(
        &self,
        producer: &mut AsyncTransactionalProducer<'_>,
        notice: &str,
    ) -> Result<()> {
        producer.begin().await?;
        producer.send(&self.side, None, notice.as_bytes()).await?;
        Ok(producer.commit().await?)
    }

    pub(crate) fn producer_config(&self) -> ProducerConfig {
        let usual = ProducerConfig::default();
        let of_sink = self
            .sink
            .as_ref()
            .map_or(usize::MAX, |sink| sink.bytes_max / 2);
        ProducerConfig {
            batch_bytes_max: usual.batch_bytes_max.min(of_sink),
            record_bytes_max: OWN_RECORD_BYTES_MAX,
            // A transaction sends all its records at once, so only full batches leave early.
            linger_ms: 1_000,
            delivery_timeout_ms: 20_000,
            ..usual
        }
    }

    /// Adds output to the transaction, and counts it. After an error, the task must be restored.
    pub(crate) async fn write(
        &mut self,
        producer: &mut AsyncTransactionalProducer<'_>,
        output: &Output,
        totals: &mut Totals,
    ) -> Result<()> {
        if self.written_bytes.is_none() {
            producer.begin().await?;
        }
        *self.written_bytes.get_or_insert(0) += output.bytes();
        if let Some(format) = self.sink.as_mut().and_then(|sink| sink.format.as_mut()) {
            format.is_current = false;
        }
        let now = now_ms();
        let mut state_key = Vec::new();
        let mut slice = Slice::begin();
        for (number, emitted) in output.iter().enumerate() {
            // A look at the clock costs a tenth of a small record.
            let bytes = [emitted.key, emitted.value].map(|part| part.map_or(0, <[u8]>::len));
            if number % 16 == 0 || bytes[0] + bytes[1] > 1 << 10 {
                slice.yield_if_over().await;
            }
            let encoded;
            let headers = headers_of(&emitted);
            let mut record = NewRecord {
                timestamp: now,
                key: emitted.key,
                value: emitted.value,
                headers: &headers,
            };
            let partition = match (emitted.to, &mut self.sink) {
                (Destination::Sink, None) => unreachable!("only the last stage writes the sink"),
                (Destination::Sink, Some(sink)) => {
                    let value = match sink.format.as_mut().zip(emitted.value) {
                        Some((format, row)) => format.encode(row).await?.map(Some),
                        None => Ok(None),
                    };
                    encoded = match value.and_then(|value| sink.complete(&emitted, value)) {
                        Ok(encoded) => encoded,
                        Err(why) => {
                            self.reject(&why, emitted);
                            continue;
                        }
                    };
                    record.key = encoded[0].as_deref().or(emitted.key);
                    record.value = encoded[1].as_deref().or(emitted.value);
                    record.timestamp = emitted.timestamp_ms.filter(|it| *it >= 0).unwrap_or(now);
                    totals.written += 1;
                    sink.partition(record.key, self.input.index)
                }
                (Destination::Shuffle { stage, partition }, _) => {
                    TopicPartition::new(Arc::clone(&self.shuffles[stage]), partition.cast_signed())
                }
                (Destination::Changelog, _) => {
                    write_state_key(
                        self.input.index,
                        emitted.key.unwrap_or_default(),
                        &mut state_key,
                    );
                    record.key = Some(&state_key);
                    self.changelog.clone()
                }
                (Destination::Side, _) => {
                    totals.rejected += 1;
                    self.side.clone()
                }
            };
            producer.append(&partition, &record).await?;
        }
        for notice in std::mem::take(&mut self.notices) {
            totals.rejected += 1;
            producer.send(&self.side, None, notice.as_bytes()).await?;
        }
        Ok(())
    }

    fn reject(&mut self, why: &str, row: Emitted<'_>) {
        let json = row
            .value
            .filter(|_| self.takes_typed_rows())
            .map(|it| TypedRow(it).json());
        let key = row
            .key
            .filter(|_| self.takes_typed_keys())
            .map(|it| TypedRow(it).json());
        self.notices.push(unwritable(
            why,
            &Emitted {
                key: key.as_deref().or(row.key),
                value: json.as_deref().or(row.value),
                ..row
            },
        ));
        self.unwritable += 1;
    }

    /// Ends the transaction that [`Outlets::write`] has begun, with the task's position.
    pub(crate) async fn commit(
        &mut self,
        producer: &mut AsyncTransactionalProducer<'_>,
        checkpoint: Checkpoint,
    ) -> Result<()> {
        let value = serde_json::to_vec(&checkpoint).expect("all keys are text");
        let key = checkpoint_key(self.input.index);
        producer.send(&self.changelog, Some(&key), &value).await?;
        // The transactional id fences an earlier owner, so the offsets need no member.
        let offsets = BTreeMap::from([(self.input.clone(), Offset(checkpoint.offset))]);
        let group = GroupMetadata::without_member(self.group.clone());
        producer.send_offsets(group, offsets).await?;
        producer.commit().await?;
        self.written_bytes = None;
        if let Some(sink) = &mut self.sink
            && let Some(index) = sink.last_partition.take()
            && let Some(offset) =
                producer.last_offset(&TopicPartition::new(Arc::clone(&sink.topic), index))
        {
            self.last_row = Some((index, offset.0));
        }
        Ok(())
    }
}

fn headers_of<'a>(emitted: &Emitted<'a>) -> Vec<Header<'a>> {
    let header = |(name, value): &'a (String, Option<Vec<u8>>)| Header {
        key: name.as_bytes(),
        value: value.as_deref(),
    };
    emitted.headers.iter().map(header).collect()
}

/// The side record for a row that the sink can't take.
fn unwritable(why: &str, row: &Emitted<'_>) -> String {
    let shown = |bytes: &[u8]| {
        String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)]).into_owned()
    };
    let key = row.key.map(shown);
    let value = row.value.map(shown);
    json!({"reason": "unwritable", "detail": why, "key": key, "value": value}).to_string()
}
