//! What a load consists of. Scenarios are presets of it, and flags change single fields.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use streambus_proto::records::Codec;

use crate::connect::REQUEST_TIMEOUT;
use crate::error::PerfError;
use crate::load::Window;
use crate::shape::Shape;

pub(crate) const KIB: u64 = 1 << 10;
pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const GIB: u64 = 1 << 30;
/// The largest record or batch. Brokers take requests of 100 MiB at most.
pub(crate) const RECORD_BYTES_MAX: u64 = 32 * MIB;
pub(crate) const PARTITIONS_MAX: u64 = 100_000;
/// The most producers, readers, and consumers of one reader. Each has a thread.
pub(crate) const CLIENTS_MAX: u64 = 500;
pub(crate) const RATE_MAX: u64 = 1_000_000_000;
/// How many random keys there are, unless a flag says it.
pub(crate) const RANDOM_KEYS: u64 = 1_000_000;

/// The load on one topic.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Workload {
    pub(crate) topic: TopicShape,
    pub(crate) records: RecordShape,
    pub(crate) produce: Producing,
    pub(crate) consume: Consuming,
    pub(crate) connections: Connecting,
    /// `None` for the runner's own client.
    #[serde(default)]
    pub(crate) client: Option<StockClient>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StockClient {
    Java,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TopicShape {
    pub(crate) partitions: u32,
    /// `None` for the broker's default.
    pub(crate) replicas: Option<u16>,
    pub(crate) is_compacted: bool,
    /// Whether its records move to the broker's object store as soon as they can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_tiered: bool,
    /// Settings of the topic. They replace those that the load would choose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) configs: Vec<(String, String)>,
    /// Written before the measurement.
    pub(crate) fill_bytes: u64,
    /// Written to another topic after that, to push the records out of the broker's memory.
    pub(crate) displace_bytes: u64,
    /// If set, retention keeps this much of the whole topic.
    #[serde(default)]
    pub(crate) retention_bytes: Option<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RecordShape {
    /// The sizes of values are spread evenly from here to `bytes_max`.
    pub(crate) bytes_min: u64,
    pub(crate) bytes_max: u64,
    /// If the values are the lines of a file: its checksum, so that agents use the same file.
    pub(crate) lines_checksum: Option<u32>,
    /// How many different keys there are; 0 for records without keys.
    pub(crate) keys: u64,
    /// Kafka's name of the codec.
    pub(crate) compression: String,
    /// Captured traffic, which then gives each record its time, partition, key and sizes.
    #[serde(
        skip_deserializing,
        skip_serializing_if = "Option::is_none",
        serialize_with = "crate::shape::checksum"
    )]
    pub(crate) shape: Option<Arc<Shape>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a choice of its own")]
pub(crate) struct Producing {
    /// Each has a thread and a connection for each broker that leads a partition.
    pub(crate) producers: u32,
    /// Records a second of all producers, in an open loop. `None` for a closed loop.
    pub(crate) rate: Option<u64>,
    /// Whether the records of each second come in its first tenth.
    pub(crate) in_bursts: bool,
    /// If set, the records of this time come in its first 100 ms.
    #[serde(default)]
    pub(crate) burst_every_ms: Option<u64>,
    /// Whether the records of a shape come at an even rate, in place of their own times.
    #[serde(skip)]
    pub(crate) evens_shape: bool,
    /// Whether each record goes to a random partition. Otherwise partitions take turns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_random_keys: bool,
    pub(crate) batch_bytes: u64,
    /// If set, a request has one batch, with at most this many records.
    pub(crate) batch_records: Option<u32>,
    pub(crate) linger_us: u64,
    /// Requests that a connection sends without waiting for an answer.
    pub(crate) in_flight: u32,
    /// As on the wire: -1 for all replicas in sync, or 1.
    pub(crate) acks: i16,
    pub(crate) is_idempotent: bool,
    /// If set, records are written in transactions of this many.
    pub(crate) transaction_records: Option<u32>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Consuming {
    /// How often each record is read during the measurement.
    pub(crate) readers: u32,
    /// The consumers that share the partitions of one reader.
    pub(crate) consumers: u32,
    /// Whether a reader is a consumer group. Otherwise its consumers have fixed partitions.
    pub(crate) in_groups: bool,
    /// Whether a reader is a share group, whose members accept each record.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) in_share_groups: bool,
    /// If set, a member of a share group acquires at most this many records at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) record_limit: Option<u32>,
    /// Whether readers start again at the end of a filled topic. Otherwise the run ends there.
    pub(crate) repeats: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Connecting {
    /// Threads that connect, ask for the broker's versions, and close.
    pub(crate) loops: u32,
    /// Idle connections to open, unless the broker refuses earlier.
    pub(crate) idle: u32,
    /// Connections that fetch and never read the answer.
    pub(crate) stalled: u32,
    /// The least connections of a producer or a consumer, if it has that many partitions.
    pub(crate) each_client: Option<u32>,
    /// If set, a client looks for the leaders again once an answer takes this long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timeout_ms: Option<u32>,
    /// Whether producers and consumers poll instead of sleeping.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) polls: bool,
}

impl Workload {
    /// One producer that writes 1 KiB records to 16 partitions as fast as it can.
    pub(crate) fn base() -> Self {
        Workload {
            topic: TopicShape {
                partitions: 16,
                ..TopicShape::default()
            },
            records: RecordShape {
                bytes_min: KIB,
                bytes_max: KIB,
                compression: Codec::None.name().to_owned(),
                ..RecordShape::default()
            },
            produce: Producing {
                producers: 1,
                batch_bytes: 64 * KIB,
                // Brokers remember five batches of an idempotent producer.
                in_flight: 5,
                acks: -1,
                is_idempotent: true,
                ..Producing::default()
            },
            consume: Consuming {
                consumers: 1,
                ..Consuming::default()
            },
            connections: Connecting::default(),
            client: None,
        }
    }

    /// Replaces the partitions, the records and the rate with those of captured traffic.
    pub(crate) fn follow(&mut self, shape: &Arc<Shape>) {
        let (bytes_min, bytes_max) = shape.sizes();
        self.topic.partitions = shape.partitions.len() as u32;
        self.records = RecordShape {
            bytes_min: bytes_min.max(1),
            bytes_max: bytes_max.max(1),
            compression: shape.codec.name().to_owned(),
            shape: Some(Arc::clone(shape)),
            ..RecordShape::default()
        };
        let produce = &mut self.produce;
        produce.rate = Some(shape.rate());
        (produce.in_bursts, produce.burst_every_ms) = (false, None);
        produce.has_random_keys = false;
    }

    /// How long its shape lasts at its rate. `None` without one of the two.
    pub(crate) fn shape_length(&self) -> Option<Duration> {
        let length = self.records.shape.as_ref()?.length_at(self.produce.rate?);
        Some(length.min(Window::OPEN.duration))
    }

    /// How long a producer or a consumer waits for an answer.
    pub(crate) fn timeout(&self) -> Duration {
        let given = self.connections.timeout_ms;
        given.map_or(REQUEST_TIMEOUT, |ms| Duration::from_millis(ms.into()))
    }

    /// The same topic and records, without any clients.
    pub(crate) fn without_clients(&self) -> Self {
        let mut idle = Workload {
            topic: self.topic.clone(),
            records: self.records.clone(),
            ..Workload::base()
        };
        idle.produce.producers = 0;
        idle.produce.batch_bytes = self.produce.batch_bytes;
        idle.produce.batch_records = self.produce.batch_records;
        idle
    }

    /// Whether readers start again at the end. They cannot if the end moves.
    pub(crate) fn rereads(&self) -> bool {
        self.consume.repeats && self.produce.producers == 0 && !self.consume.in_share_groups
    }

    /// The time from one burst to the next. `None` for an even rate.
    pub(crate) fn burst_period(&self) -> Option<Duration> {
        let usual = self.produce.in_bursts.then_some(1_000);
        self.produce
            .burst_every_ms
            .or(usual)
            .map(Duration::from_millis)
    }

    /// The records of a full batch.
    pub(crate) fn batch_records(&self) -> u64 {
        let by_size = self.produce.batch_bytes / self.records.bytes_max;
        self.produce.batch_records.map_or(by_size, u64::from).max(1)
    }

    /// What retention keeps of one partition.
    pub(crate) fn retention_bytes_each(&self) -> Option<u64> {
        Some(self.topic.retention_bytes? / u64::from(self.topic.partitions.max(1)))
    }

    pub(crate) fn codec(&self) -> Codec {
        Codec::from_name(&self.records.compression).unwrap_or(Codec::None)
    }

    /// How many keys one producer uses in one partition; 0 without keys.
    pub(crate) fn keys_each(&self, producers: u32) -> u64 {
        let shares = u64::from(self.topic.partitions) * u64::from(producers.max(1));
        self.records.keys.div_ceil(shares)
    }

    pub(crate) fn check_ranges(&self) -> Result<(), PerfError> {
        let records = &self.records;
        let produce = &self.produce;
        let consume = &self.consume;
        let or_one = |count: Option<u32>| u64::from(count.unwrap_or(1));
        let replicas = self.topic.replicas.unwrap_or(1);
        let transaction = or_one(produce.transaction_records);
        for (flag, value, least, most) in [
            (
                "--partitions",
                self.topic.partitions.into(),
                1,
                PARTITIONS_MAX,
            ),
            ("--replicas", replicas.into(), 1, 100),
            ("--record-size", records.bytes_max, 1, RECORD_BYTES_MAX),
            ("--record-size", records.bytes_min, 1, records.bytes_max),
            ("--producers", produce.producers.into(), 0, CLIENTS_MAX),
            ("--rate", produce.rate.unwrap_or(1), 1, RATE_MAX),
            ("--batch-size", produce.batch_bytes, 1, RECORD_BYTES_MAX),
            ("--batch-records", or_one(produce.batch_records), 1, MIB),
            ("--in-flight", produce.in_flight.into(), 1, 1_000),
            ("--transaction-records", transaction, 1, MIB),
            (
                "--client-connections",
                or_one(self.connections.each_client),
                1,
                100_000,
            ),
            ("--record-limit", or_one(consume.record_limit), 1, MIB),
            ("--readers", consume.readers.into(), 0, CLIENTS_MAX),
            ("--consumers", consume.consumers.into(), 1, CLIENTS_MAX),
            (
                "--burst-every (in ms)",
                produce.burst_every_ms.unwrap_or(100),
                100,
                3_600_000,
            ),
            ("--connections", self.connections.idle.into(), 0, MIB),
        ] {
            if !(least..=most).contains(&value) {
                return Err(PerfError::Usage(format!(
                    "{flag} {value} is refused: it must be from {least} to {most}"
                )));
            }
        }
        Ok(())
    }

    /// Refuses numbers out of range, and combinations that measure nothing.
    pub(crate) fn check(&self) -> Result<(), PerfError> {
        self.check_ranges()?;
        let records = &self.records;
        let produce = &self.produce;
        let consume = &self.consume;
        let has_backlog = consume.readers > 0 && self.topic.fill_bytes > 0;
        let compacts = |it: &(String, String)| it.0 == "cleanup.policy" && it.1.contains("compact");
        let refusal = if Codec::from_name(&records.compression).is_none() {
            let name = &records.compression;
            format!("--compression {name} is refused: it must be none, gzip, snappy, lz4 or zstd")
        } else if records.shape.is_some()
            && (self.topic.is_compacted
                || self.topic.configs.iter().any(compacts)
                || self.topic.fill_bytes > 0
                || produce.transaction_records.is_some())
        {
            "--shape is refused with compaction, a backlog or transactions".to_owned()
        } else if self.topic.is_compacted && records.keys == 0 {
            "--keys 0 is refused: a compacted topic needs keys".to_owned()
        } else if produce.producers == 0 && !has_backlog && self.connections.loops == 0 {
            "nothing would be measured: use --producers, or --readers with --fill".to_owned()
        } else if produce.transaction_records.is_some() && !produce.is_idempotent {
            "--no-idempotence is refused: transactions need idempotence".to_owned()
        } else if consume.in_share_groups
            && (consume.in_groups
                || self.topic.is_compacted
                || produce.transaction_records.is_some())
        {
            "share groups are refused with --groups, compaction or transactions".to_owned()
        } else if consume.record_limit.is_some() && !consume.in_share_groups {
            "--record-limit is refused: it needs --share-groups".to_owned()
        } else if produce.burst_every_ms.is_some() && produce.rate.is_none() {
            "--burst-every is refused: it needs --rate".to_owned()
        } else if produce.has_random_keys && produce.transaction_records.is_some() {
            "--random-keys is refused with transactions".to_owned()
        } else if let Some(why) = self.retention_refusal().or_else(|| self.java_refusal()) {
            why
        } else {
            return Ok(());
        };
        Err(PerfError::Usage(refusal))
    }

    fn retention_refusal(&self) -> Option<String> {
        let why = if self.retention_bytes_each()? < MIB {
            "each partition needs 1MiB; raise it, or turn it off with 0"
        } else if self.topic.is_compacted
            || self.topic.fill_bytes > 0
            || self.produce.transaction_records.is_some()
        {
            "it does not go with compaction, --fill or transactions; turn it off with 0"
        } else {
            return None;
        };
        Some(format!("--retention is refused: {why}"))
    }

    fn java_refusal(&self) -> Option<String> {
        self.client?;
        let records = &self.records;
        let produce = &self.produce;
        let consume = &self.consume;
        let lacking = [
            (
                produce.producers == 0 || self.topic.fill_bytes > 0,
                "a backlog, or no producers",
            ),
            (consume.in_groups || consume.in_share_groups, "groups"),
            (produce.transaction_records.is_some(), "transactions"),
            (self.burst_period().is_some(), "bursts"),
            (
                produce.batch_records.is_some(),
                "a number of records for each batch",
            ),
            (records.lines_checksum.is_some(), "--lines"),
            (records.shape.is_some(), "--shape"),
            (
                records.bytes_min < 16 || records.bytes_max > 1_000_000,
                "records below 16 B or above 1 MB",
            ),
        ];
        let (_, what) = lacking.into_iter().find(|(is_there, _)| *is_there)?;
        Some(format!("--client java is refused for a load with {what}"))
    }
}
