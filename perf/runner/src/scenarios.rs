//! The table of scenarios.

use argh::FromArgValue;
use streambus_proto::records::Codec;
use streambus_terminal::usage::closest;

use crate::workload::{GIB, KIB, MIB, RANDOM_KEYS, TopicShape, Workload};

/// A preset of a load.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    /// The figure that comparisons and baselines judge.
    pub(crate) headline: &'static str,
    /// How it differs from [`Workload::base`].
    shape: fn(&mut Workload),
    pub(crate) stress: Option<Stress>,
}

/// What happens to the broker while a load is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stress {
    /// Another load runs.
    Beside(Background),
    /// A bulk load has just ended.
    AfterBulk,
    /// Readers drain a backlog.
    Backlog,
    /// Another tenant offers ten times its quota.
    NoisyTenant,
    /// A node fails or is sick.
    Fault(Fault),
    /// The load goes on until the broker refuses it.
    FullDisk,
    /// The broker uploads one topic, and a consumer replays another from the store.
    Tiers,
    /// The topic has ten times the size of the disk.
    History,
}

/// What befalls a node of the first partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    KilledLeader,
    FrozenLeader,
    PausedFollower,
    SlowFollower,
    RollingRestart,
}

impl Fault {
    /// Whether it lasts for the whole window, so that a quiet run can stand beside it.
    pub(crate) fn is_steady(self) -> bool {
        matches!(self, Fault::PausedFollower | Fault::SlowFollower)
    }
}

/// A load on a topic of its own, which is verified and not measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, FromArgValue)]
pub(crate) enum Background {
    Bulk,
    Compaction,
    #[argh(name = "cold-readers")]
    ColdReaders,
    Connections,
    Memory,
}

/// The headline of the scenarios that write for long.
pub(crate) const SUSTAINED: &str = "sustained_mb_per_second";
const PRODUCE_BYTES: &str = "produce_mb_per_second";
const PRODUCE_RECORDS: &str = "produce_records_per_second";
const CONSUME_BYTES: &str = "consume_mb_per_second";
const PRODUCE_P99: &str = "produce_p99_ms";
const END_TO_END_P99: &str = "end_to_end_p99_ms";

/// Declares a row for each scenario: `name, headline, about, shape` and perhaps `=> stress`.
macro_rules! scenarios {
    ($($name:literal, $headline:expr, $about:literal, $shape:expr $(=> $stress:expr)?;)*) => {
        pub(crate) const SCENARIOS: &[Scenario] = &[$(Scenario {
            name: $name,
            about: $about,
            headline: $headline,
            shape: $shape,
            stress: scenarios!(@stress $($stress)?),
        },)*];
    };
    (@stress) => { None };
    (@stress $stress:expr) => { Some($stress) };
}

scenarios! {
    "high-throughput", PRODUCE_BYTES, "2 producers write 1 KiB records to 16 partitions",
        |w| w.produce.producers = 2;
    "small-records", PRODUCE_RECORDS, "the same with records of 100 B",
        |w| { w.produce.producers = 2; sized(w, 100) };
    "large-messages", PRODUCE_BYTES, "the same with records of 1 MB",
        |w| { w.produce.producers = 2; sized(w, 1_000_000) };
    "many-partitions", PRODUCE_BYTES, "2 producers write 1 KiB records to 1,000 partitions",
        |w| { w.produce.producers = 2; w.topic.partitions = 1_000 };
    "few-partitions", PRODUCE_P99, "the same with 4 partitions, judged by its p99",
        |w| { w.produce.producers = 2; w.topic.partitions = 4 };
    "sustained", SUSTAINED, "2 producers write 20 GB or more, while retention keeps 4 GiB",
        |w| { w.produce.producers = 2; w.topic.retention_bytes = Some(4 * GIB) };
    "random-keys", SUSTAINED, "the same from one producer with random keys, to 100 partitions in batches of 16 KiB",
        |w| { keyed(w); w.topic.retention_bytes = Some(4 * GIB) };
    "lz4", PRODUCE_BYTES, "2 producers write text that they compress with lz4",
        |w| compressed(w, Codec::Lz4);
    "zstd", PRODUCE_BYTES, "the same with zstd",
        |w| compressed(w, Codec::Zstd);
    "concurrent-produce", PRODUCE_BYTES, "32 producers write batches of 16 KiB",
        |w| { w.produce.producers = 32; w.produce.batch_records = Some(16) };
    "concurrent-consume", CONSUME_BYTES, "16 consumers share the partitions of a topic of 512 MiB",
        |w| { rereading(w); w.consume.consumers = 16 };
    "produce-consume", CONSUME_BYTES, "4 producers write while 4 consumers read",
        |w| { w.produce.producers = 4; w.consume.readers = 1; w.consume.consumers = 4 };
    "connection-overhead", "connections_per_second", "4 clients connect, ask once, and close",
        |w| { w.produce.producers = 0; w.connections.loops = 4 };
    "request-latency", "produce_p50_ms", "one record of 1 KiB at a time",
        |w| { w.topic.partitions = 1; w.produce.batch_records = Some(1); w.produce.in_flight = 1 };
    "unbatched", PRODUCE_RECORDS, "one record in each request, 32 requests in flight",
        |w| { w.produce.batch_records = Some(1); w.produce.in_flight = 32 };
    "storage-write", PRODUCE_BYTES, "one producer writes batches of 1 MB to one partition",
        |w| { w.topic.partitions = 1; w.produce.batch_bytes = 1_000_000 };
    "storage-read-hot", CONSUME_BYTES, "2 consumers read 512 MiB that were just written",
        rereading;
    "storage-read-cold", CONSUME_BYTES, "2 consumers read 2 GiB once, from the disk",
        |w| { cold(w); w.consume.repeats = false };
    "compaction", PRODUCE_BYTES, "2 producers overwrite 100,000 keys of a compacted topic",
        |w| { w.produce.producers = 2; compacted(w) };
    "consumer-groups", END_TO_END_P99, "4 groups of 4 members read 20,000 records/s and commit",
        |w| { followed(w, 20_000, 4); w.consume.consumers = 4; w.consume.in_groups = true };
    "share-groups", "consume_records_per_second", "16 members accept 1 GiB of 100 B records from 8 partitions",
        queued;
    "transactions", "transactions_per_second", "4 producers commit 100 records of 100 B at a time",
        |w| { w.produce.producers = 4; w.produce.transaction_records = Some(100); sized(w, 100) };
    "end-to-end", END_TO_END_P99, "a consumer follows 1,000 records/s",
        |w| followed(w, 1_000, 1);
    "steady", END_TO_END_P99, "a consumer follows 50,000 records/s",
        |w| followed(w, 50_000, 1);
    "burst", END_TO_END_P99, "the same, but each second's records come within 100 ms",
        |w| { followed(w, 50_000, 1); w.produce.in_bursts = true };
    "bulk-bursts", PRODUCE_P99, "20 MB come within 100 ms, every 2 s",
        |w| { followed(w, 10_000, 0); w.produce.burst_every_ms = Some(2_000); w.produce.linger_us = 5_000 };
    "many-producers", END_TO_END_P99, "a consumer follows 50,000 records/s of 50 producers with random keys, in 100 partitions",
        |w| { followed(w, 50_000, 1); keyed(w); w.produce.producers = 50 };
    "fan-out", END_TO_END_P99, "64 readers each follow 2,000 records/s",
        |w| { followed(w, 2_000, 64); w.produce.linger_us = 5_000 };
    "backlog-drain", CONSUME_BYTES, "2 consumers catch up 2 GiB, while 10,000 records/s arrive",
        |w| { followed(w, 10_000, 1); w.consume.consumers = 2; w.topic.fill_bytes = 2 * GIB };
    "large-backlog", CONSUME_BYTES, "2 consumers catch up 20 GB from the disk, while 100,000 records/s arrive",
        far_behind => Stress::Backlog;
    "beside-load", PRODUCE_P99, "1,000 records/s, alone and beside 100 MB/s",
        light => Stress::Beside(Background::Bulk);
    "beside-compaction", PRODUCE_P99, "the same beside 30 MB/s into a compacted topic",
        light => Stress::Beside(Background::Compaction);
    "beside-cold-readers", PRODUCE_P99, "the same beside consumers that read from the disk",
        light => Stress::Beside(Background::ColdReaders);
    "after-bulk", PRODUCE_P99, "the same just after 4 GiB were written at full speed",
        light => Stress::AfterBulk;
    "noisy-neighbour", PRODUCE_P99, "the same as a tenant, beside one that offers ten times its 10 MB/s",
        light => Stress::NoisyTenant;
    "exhaust-connections", PRODUCE_P99, "the same while idle connections are opened until refused",
        light => Stress::Beside(Background::Connections);
    "exhaust-memory", PRODUCE_P99, "the same beside 32 producers and 64 consumers that never read",
        light => Stress::Beside(Background::Memory);
    "exhaust-disk", "recovery_ms", "writes until refused, deletes the topic, and writes again",
        |_| () => Stress::FullDisk;
    "failover", "produce_max_ms", "1,000 records/s to 3 replicas, while a leader is killed",
        replicated => Stress::Fault(Fault::KilledLeader);
    "frozen-leader", "produce_max_ms", "the same while a leader stops answering",
        |w| { replicated(w); w.connections.timeout_ms = Some(250) }
        => Stress::Fault(Fault::FrozenLeader);
    "rolling-restart", "produce_max_ms", "the same while each node is restarted in turn",
        replicated => Stress::Fault(Fault::RollingRestart);
    "paused-follower", PRODUCE_P99, "the same to one partition, while a follower pauses for 200 ms in each second",
        |w| { replicated(w); w.topic.partitions = 1 } => Stress::Fault(Fault::PausedFollower);
    "slow-follower", PRODUCE_P99, "the same while a follower's links add 50 ms to each round trip",
        |w| { replicated(w); w.topic.partitions = 1 } => Stress::Fault(Fault::SlowFollower);
    "tiered-replay", CONSUME_BYTES, "one consumer reads a partition of 2 GiB that has left the disks",
        |w| replayed(w, 2 * GIB);
    "beside-tiers", PRODUCE_P99, "1,000 records/s beside uploads of 30 MB/s and a replay",
        light => Stress::Tiers;
    "tiered-history", CONSUME_BYTES, "one consumer reads 4 partitions with ten times the disk's size",
        |w| { replayed(w, GIB); w.topic.partitions = 4 } => Stress::History;
}

fn replicated(workload: &mut Workload) {
    followed(workload, 1_000, 1);
    workload.topic.replicas = Some(3);
}

fn sized(workload: &mut Workload, bytes: u64) {
    workload.records.bytes_min = bytes;
    workload.records.bytes_max = bytes;
}

fn light(workload: &mut Workload) {
    workload.produce.rate = Some(1_000);
}

fn followed(workload: &mut Workload, rate: u64, readers: u32) {
    workload.produce.rate = Some(rate);
    workload.consume.readers = readers;
    // At a high rate, a request for each record would measure the client's system calls.
    if rate > 1_000 {
        workload.produce.linger_us = 1_000;
    }
}

/// With the batches of Kafka's producer.
fn keyed(workload: &mut Workload) {
    sized(workload, 1_000);
    workload.topic.partitions = 100;
    workload.records.keys = RANDOM_KEYS;
    workload.produce.has_random_keys = true;
    workload.produce.batch_bytes = 16 * KIB;
    workload.produce.linger_us = 5_000;
}

fn compressed(workload: &mut Workload, codec: Codec) {
    workload.produce.producers = 2;
    codec.name().clone_into(&mut workload.records.compression);
}

fn far_behind(workload: &mut Workload) {
    followed(workload, 100_000, 1);
    workload.consume.consumers = 2;
    workload.topic.fill_bytes = 20_000_000_000;
    // The backlog displaces itself. Any amount also drops it from Kafka's page cache.
    workload.topic.displace_bytes = 64 * MIB;
}

fn compacted(workload: &mut Workload) {
    workload.topic.is_compacted = true;
    workload.records.keys = 100_000;
}

fn rereading(workload: &mut Workload) {
    workload.topic.fill_bytes = 512 * MIB;
    workload.produce.producers = 0;
    workload.consume.readers = 1;
    workload.consume.consumers = 2;
    workload.consume.repeats = true;
}

fn queued(workload: &mut Workload) {
    sized(workload, 100);
    workload.topic.partitions = 8;
    workload.topic.fill_bytes = GIB;
    workload.produce.producers = 0;
    // The default of Kafka's producer. A leader lends whole batches.
    workload.produce.batch_bytes = 16 * KIB;
    workload.consume.readers = 1;
    workload.consume.consumers = 16;
    workload.consume.in_share_groups = true;
}

fn cold(workload: &mut Workload) {
    rereading(workload);
    workload.topic.fill_bytes = 2 * GIB;
    // StreamBus keeps recent records in an eighth of the memory: 4 GiB on a machine of 32 GiB.
    workload.topic.displace_bytes = 4 * GIB;
}

fn replayed(workload: &mut Workload, bytes: u64) {
    workload.topic.partitions = 1;
    workload.topic.is_tiered = true;
    workload.topic.fill_bytes = bytes;
    workload.produce.producers = 0;
    workload.consume.readers = 1;
}

/// The replay of [`Stress::Tiers`]. It has eight times StreamBus's cache of downloads.
pub(crate) fn replayed_load() -> Workload {
    let mut workload = Workload::base();
    replayed(&mut workload, 512 * MIB);
    workload.consume.repeats = true;
    workload
}

/// The writes of [`Stress::Tiers`], with the replicas and the settings of its replay.
pub(crate) fn uploaded_load(replay: &Workload, is_tiered: bool) -> Workload {
    let mut workload = Background::Bulk.workload();
    workload.produce.rate = Some(30_000_000 / KIB);
    workload.topic = TopicShape {
        partitions: 4,
        fill_bytes: 0,
        is_tiered,
        ..replay.topic.clone()
    };
    workload
}

/// The topic that [`Stress::AfterBulk`] fills.
pub(crate) fn bulk_load() -> Workload {
    let mut workload = Workload::base();
    workload.topic.fill_bytes = 4 * GIB;
    workload
}

impl Scenario {
    /// The scenario of a workload file, whose whole load comes from flags.
    pub(crate) fn of_file(name: &'static str, has_rate: bool, has_readers: bool) -> Scenario {
        Scenario {
            name,
            about: "the load of a workload file",
            headline: match (has_rate, has_readers) {
                (false, _) => PRODUCE_BYTES,
                (true, false) => PRODUCE_P99,
                (true, true) => END_TO_END_P99,
            },
            shape: |_| (),
            stress: None,
        }
    }

    pub(crate) fn needs_tiering(&self) -> bool {
        self.stress == Some(Stress::Tiers) || self.workload().topic.is_tiered
    }

    pub(crate) fn fault(&self) -> Option<Fault> {
        match self.stress? {
            Stress::Fault(fault) => Some(fault),
            _ => None,
        }
    }

    pub(crate) fn workload(&self) -> Workload {
        let mut workload = Workload::base();
        (self.shape)(&mut workload);
        workload
    }
}

impl FromArgValue for Scenario {
    fn from_arg_value(name: &str) -> Result<Self, String> {
        let found = SCENARIOS.iter().find(|scenario| scenario.name == name);
        found.copied().ok_or_else(|| {
            let names: Vec<String> = SCENARIOS.iter().map(|one| one.name.to_owned()).collect();
            let guess = closest(name, &names).map(|name| format!("did you mean {name}? "));
            let guess = guess.unwrap_or_default();
            format!("no such scenario; {guess}`streambus perf list` shows all")
        })
    }
}

impl Background {
    pub(crate) fn workload(self) -> Workload {
        let mut workload = Workload::base();
        workload.produce.linger_us = 5_000;
        match self {
            Background::Bulk => workload.produce.rate = Some(100_000_000 / KIB),
            Background::Compaction => {
                workload.produce.rate = Some(30_000_000 / KIB);
                workload.topic.partitions = 4;
                compacted(&mut workload);
            }
            Background::ColdReaders => cold(&mut workload),
            Background::Connections => {
                workload.produce.producers = 0;
                workload.connections.idle = 20_000;
            }
            Background::Memory => {
                workload.topic.fill_bytes = 64 * MIB;
                workload.produce.producers = 32;
                workload.connections.stalled = 64;
            }
        }
        workload
    }
}
