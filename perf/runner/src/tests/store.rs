//! A store for the sink that keeps batches, and misbehaves on request.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchBuilder, BatchView, Codec, DecompressLimits, set_base_offset};

use crate::sink::Store;

/// What happens to the third batch that a topic gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    Lose,
    /// It and all later ones are lost, so no gap shows.
    LoseTail,
    Double,
    /// It is stored behind the next one.
    Reorder,
    FlipBit,
    /// A value changes, and the checksum fits.
    Rewrite,
    /// It is refused once, as if the leader had moved.
    NotLeader,
    /// It is stored, and the connection closes before the answer.
    Disconnect,
    /// It and all later ones are refused.
    Full,
    Stall(Duration),
    /// Every batch takes this long.
    Slow(Duration),
}

#[derive(Default)]
struct Log {
    batches: Vec<Vec<u8>>,
    end: i64,
    /// The next sequence of each producer.
    sequences: BTreeMap<i64, i32>,
    held: Option<Vec<u8>>,
}

impl Log {
    fn push(&mut self, batch: &[u8]) {
        let mut batch = batch.to_vec();
        set_base_offset(&mut batch, Offset(self.end));
        self.end = BatchView::whole(&batch).unwrap().next_offset().0;
        self.batches.push(batch);
    }
}

pub(super) struct FaultyStore {
    fault: Fault,
    logs: Mutex<BTreeMap<(String, i32), Log>>,
    /// Batches so far, by topic.
    counts: Mutex<BTreeMap<String, u32>>,
}

impl FaultyStore {
    pub(super) fn new(fault: Fault) -> Self {
        FaultyStore {
            fault,
            logs: Mutex::default(),
            counts: Mutex::default(),
        }
    }

    /// The values of all records.
    pub(super) fn values(&self) -> Vec<Vec<u8>> {
        let mut values = Vec::new();
        let mut scratch = Vec::new();
        for batch in self
            .logs
            .lock()
            .unwrap()
            .values()
            .flat_map(|log| &log.batches)
        {
            let batch = BatchView::whole(batch).unwrap();
            let records = batch.records(&mut scratch, DecompressLimits::default());
            values.extend(
                records
                    .unwrap()
                    .map(|one| one.unwrap().value.unwrap().to_vec()),
            );
        }
        values
    }

    /// How many partitions have records.
    pub(super) fn partitions(&self) -> usize {
        self.logs.lock().unwrap().len()
    }

    fn fault_now(&self, topic: &str) -> Fault {
        let mut counts = self.counts.lock().unwrap();
        let count = counts.entry(topic.to_owned()).or_default();
        *count += 1;
        match (self.fault, *count) {
            (Fault::Slow(_), _) | (Fault::LoseTail | Fault::Full, 3..) | (_, 3) => self.fault,
            _ => Fault::None,
        }
    }
}

fn rewritten(batch: &BatchView<'_>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    let mut scratch = Vec::new();
    for record in batch
        .records(&mut scratch, DecompressLimits::default())
        .unwrap()
    {
        let mut record = record.unwrap();
        let mut value = record.value.unwrap().to_vec();
        *value.last_mut().unwrap() ^= 1;
        record.value = Some(&value);
        builder.push_again(&record);
    }
    builder.build()
}

impl Store for FaultyStore {
    fn append(&self, topic: &str, partition: i32, batch: &[u8]) -> Option<i16> {
        let fault = self.fault_now(topic);
        match fault {
            Fault::NotLeader => return Some(ErrorCode::NotLeaderOrFollower.code()),
            Fault::Full => return Some(ErrorCode::KafkaStorageError.code()),
            Fault::Stall(time) | Fault::Slow(time) => std::thread::sleep(time),
            _ => {}
        }
        let mut logs = self.logs.lock().unwrap();
        let log = logs.entry((topic.to_owned(), partition)).or_default();
        let view = BatchView::produced(batch).unwrap();
        if let Some(id) = view.producer_id() {
            let next = log.sequences.entry(id.0).or_default();
            match view.base_sequence().cmp(next) {
                std::cmp::Ordering::Less => return Some(0),
                std::cmp::Ordering::Equal => *next += view.record_count(),
                std::cmp::Ordering::Greater => {
                    return Some(ErrorCode::OutOfOrderSequenceNumber.code());
                }
            }
        }
        let held = log.held.take();
        match fault {
            Fault::Lose | Fault::LoseTail => {}
            Fault::Double => [batch; 2].iter().for_each(|batch| log.push(batch)),
            Fault::Reorder => log.held = Some(batch.to_vec()),
            Fault::Rewrite => log.push(&rewritten(&view)),
            _ => log.push(batch),
        }
        if fault == Fault::FlipBit {
            // A byte of the timestamp, which only the checksum covers.
            log.batches.last_mut().unwrap()[30] ^= 1;
        }
        if let Some(batch) = held {
            log.push(&batch);
        }
        (fault != Fault::Disconnect).then_some(0)
    }

    fn read(&self, topic: &str, partition: i32, offset: i64) -> Vec<u8> {
        let logs = self.logs.lock().unwrap();
        let Some(log) = logs.get(&(topic.to_owned(), partition)) else {
            return Vec::new();
        };
        let is_before =
            |batch: &Vec<u8>| BatchView::whole(batch).unwrap().next_offset().0 <= offset;
        let rest = &log.batches[log.batches.partition_point(is_before)..];
        let mut bytes = rest[..rest.len().min(20)].concat();
        // As Kafka does at the limit of a fetch.
        bytes.extend(rest.get(20).map_or(&[][..], |cut| &cut[..cut.len() / 2]));
        bytes
    }

    fn end(&self, topic: &str, partition: i32) -> i64 {
        let logs = self.logs.lock().unwrap();
        logs.get(&(topic.to_owned(), partition))
            .map_or(0, |log| log.end)
    }
}
