//! What a flush costs when many producers have no data in it: its manifest's size, and its time.
//!
//! The lane has 1,000 partitions, each with the state of 2,000 producers. Only one partition is
//! written to, one MiB per flush.
//!
//! `cargo bench -p streambus-perf --bench manifest`

use std::rc::Rc;
use std::time::{Duration, Instant};

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::partition::LogEnds;
use streambus_proto::records::{BatchBuilder, BatchView, Codec, NewRecord};
use streambus_rules::partition::producers::{ProducerBatch, Producers};
use streambus_shards::run_alone;
use streambus_storage::{
    AppendError, Lane, LaneConfig, LaneObserver, PartitionKey, Snapshot, StorageError,
};

const PARTITIONS: i32 = 1_000;
const PRODUCERS: i64 = 2_000;
const FLUSHES: u64 = 20;

/// Knows the same producers in each partition.
struct Owner {
    producers: Vec<u8>,
}

impl LaneObserver for Owner {
    fn durable(&self, _: &[(PartitionKey, LogEnds)]) {}

    fn snapshot(&self, _: PartitionKey) -> Snapshot {
        Snapshot {
            producers: self.producers.clone().into(),
            ..Snapshot::default()
        }
    }

    fn failed(&self, error: &StorageError) {
        panic!("the lane failed: {error}");
    }
}

/// The state of producers that wrote one batch each.
fn producers() -> Vec<u8> {
    let mut producers = Producers::default();
    for id in 0..PRODUCERS {
        let batch = ProducerBatch {
            producer_id: ProducerId(id),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Some(0),
            record_count: 1,
            max_timestamp_ms: 0,
            transactional: false,
        };
        producers.record(&batch, Offset(id), 0);
    }
    producers.encode()
}

fn key(index: i32) -> PartitionKey {
    PartitionKey {
        topic: TopicId([9; 16]),
        index,
    }
}

async fn append(lane: &Lane, key: PartitionKey, batch: &[u8]) {
    let batch = BatchView::whole(batch).expect("a batch");
    loop {
        match lane.append(key, LeaderEpoch(0), &batch) {
            Ok(_) => return,
            Err(AppendError::Full) => lane.writable().await,
            Err(error) => panic!("append: {error}"),
        }
    }
}

/// Writes to one partition until the lane has flushed so often.
async fn flush(lane: &Lane, batch: &[u8], flushes: u64) {
    let until = lane.stats().flushes + flushes;
    while lane.stats().flushes < until {
        append(lane, key(0), batch).await;
        streambus_shards::yield_now().await;
    }
}

async fn measure(lane: &Lane) -> (u64, Duration) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&NewRecord {
        value: Some(&[0x5a; 16_000]),
        ..NewRecord::default()
    });
    let batch = builder.build();
    for index in 0..PARTITIONS {
        append(lane, key(index), &batch).await;
    }
    // What they were given is in tables after these.
    flush(lane, &batch, 20).await;
    let before = lane.stats().manifest_bytes;
    let began = Instant::now();
    flush(lane, &batch, FLUSHES).await;
    let elapsed = began.elapsed();
    (lane.stats().manifest_bytes - before, elapsed)
}

fn main() {
    let owner = Rc::new(Owner {
        producers: producers(),
    });
    let dir = tempfile::tempdir_in(".").expect("a directory on the disk of this one");
    let outcome = run_alone(async {
        let config = LaneConfig {
            memtable_bytes: 1 << 20,
            ..LaneConfig::default()
        };
        let opened = Lane::open(dir.path(), config).await;
        let (lane, _) = opened.expect("the lane opens");
        lane.start(owner);
        let (bytes, elapsed) = measure(&lane).await;
        println!(
            "{PARTITIONS} partitions of {PRODUCERS} producers: {} bytes of manifests and {:?} for each flush of 1 MiB",
            bytes / FLUSHES,
            elapsed / u32::try_from(FLUSHES).expect("a few"),
        );
        lane.close().await.expect("the lane closes");
    });
    outcome.expect("a core to run on");
}
