//! At rest, all replicas of a partition have the same committed batches, and show a reader with
//! `read_committed` the same.

use std::collections::BTreeMap;
use std::ops::Range;

use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset};

use super::{Breach, Rule};
use crate::history::Log;

/// What tells a batch from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredBatch {
    /// The offset after its last record.
    pub end: Offset,
    /// The epoch of the leader that appended it.
    pub leader_epoch: LeaderEpoch,
    /// The checksum of all its other bytes.
    pub crc: u32,
    /// Whether compaction has certainly not changed it.
    pub is_whole: bool,
    /// Whether a reader with `read_committed` skips it.
    pub is_aborted: bool,
}

/// The newest committed record of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LatestValue {
    /// Where it is.
    pub offset: Offset,
    /// The first bytes of its value.
    pub head: [u8; 4],
}

/// One replica of a partition.
#[derive(Debug, Clone)]
pub struct Replica {
    /// Where it is.
    pub broker: BrokerId,
    /// From its log start to its high watermark.
    pub offsets: Range<Offset>,
    /// Where a reader with `read_committed` stops.
    pub last_stable_offset: Offset,
    /// Its batches, in order.
    pub batches: Vec<StoredBatch>,
    /// The newest committed record of each key. `None` if that is a tombstone.
    pub keys: BTreeMap<Vec<u8>, Option<LatestValue>>,
}

/// Finds a key that has a value on one replica of a compacted log, and not that value on another.
pub fn check_keys(log: Log, replicas: &[Replica]) -> Option<Breach> {
    let start = replicas.iter().map(|replica| replica.offsets.start).max()?;
    replicas.iter().find_map(|one| {
        let is_kept = |at: &Option<LatestValue>| at.is_some_and(|value| value.offset >= start);
        let mut values = one.keys.iter().filter(|(_, at)| is_kept(at));
        values.find_map(|(key, at)| {
            let other = replicas.iter().find(|it| it.keys.get(key) != Some(at))?;
            let one = one.broker;
            let other = other.broker;
            let what = format!("broker {one} has {key:?} at {at:?} of {log}, and {other} has not");
            Some(Breach::new(Rule::Resurrected, what))
        })
    })
}

/// Compares the replicas of a log. Each replica of a compacted log removes records at its own pace.
/// So only the batches that two such replicas both have are compared, and their bytes only while
/// both are whole.
pub fn check(log: Log, replicas: &[Replica], is_compacted: bool) -> Option<Breach> {
    let start = replicas.iter().map(|replica| replica.offsets.start).max()?;
    let compared = |replica: &Replica, other: &Replica| -> Vec<StoredBatch> {
        let batches = replica.batches.iter().filter(|batch| batch.end > start);
        let comparable = |batch: &StoredBatch| {
            if !is_compacted {
                return Some(*batch);
            }
            let twin = other.batches.binary_search_by_key(&batch.end, |it| it.end);
            let is_whole = other.batches[twin.ok()?].is_whole && batch.is_whole;
            Some(StoredBatch {
                crc: if is_whole { batch.crc } else { 0 },
                is_whole,
                is_aborted: is_whole && batch.is_aborted,
                ..*batch
            })
        };
        batches.filter_map(comparable).collect()
    };
    let (first, others) = replicas.split_first()?;
    others.iter().find_map(|other| {
        let one = compared(first, other);
        let two = compared(other, first);
        let same = one.iter().zip(&two).take_while(|(a, b)| a == b).count();
        let ends = |replica: &Replica| (replica.last_stable_offset, replica.offsets.end);
        (one != two || ends(first) != ends(other)).then(|| {
            let show = |replica: &Replica, batch: Option<&StoredBatch>| {
                format!(
                    "broker {} has {:?}, stable up to {}, with {batch:?}",
                    replica.broker, replica.offsets, replica.last_stable_offset
                )
            };
            let one = show(first, one.get(same));
            let two = show(other, two.get(same));
            Breach::new(Rule::Copies, format!("of {log}, {one}, and {two}"))
        })
    })
}
