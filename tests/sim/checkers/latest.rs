//! The latest records of keys are those that a reader of the whole log has at the returned offset.
//!
//! The log is read with `read_committed` right before and right after the call, from the same
//! leader in the same epoch. Meanwhile it only grows at its end, and loses records to compaction
//! and retention. So a reader that goes on from the returned offset has no gap and no repeat.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::ids::Offset;

use super::views::{ShownPartition, ShownRecord};
use super::{Breach, Rule};

/// The answer of `FetchLatest` for one partition.
#[derive(Debug, Clone, Default)]
pub struct LatestAnswer {
    /// Where the later records begin.
    pub next: Offset,
    /// The records, with tombstones.
    pub records: BTreeMap<Offset, ShownRecord>,
}

/// A call between two reads of the whole log.
#[derive(Debug)]
pub struct LatestReads {
    /// The read before it.
    pub before: ShownPartition,
    /// Its answer.
    pub latest: LatestAnswer,
    /// The read after it.
    pub after: ShownPartition,
}

/// Checks a call that asks for the records for which `is_sought` is true.
pub fn check(reads: &LatestReads, is_sought: impl Fn(&ShownRecord) -> bool) -> Option<Breach> {
    let what = find_error(reads, is_sought)?;
    let LatestReads { before, after, .. } = reads;
    Some(Breach {
        rule: Rule::Latest,
        what: format!(
            "{what}; the call ends at {}, the log was {}..{} before and {}..{} after it",
            reads.latest.next, before.log_start, before.next, after.log_start, after.next
        ),
    })
}

fn find_error(reads: &LatestReads, is_sought: impl Fn(&ShownRecord) -> bool) -> Option<String> {
    let LatestReads {
        before,
        latest,
        after,
    } = reads;
    if latest.next < before.end || latest.next > after.end {
        return Some("the offset was never the last stable one during the call".to_owned());
    }
    let mut keys = BTreeSet::new();
    for (offset, record) in &latest.records {
        let known = before.records.get(offset).or(after.records.get(offset));
        // A record that came after the first read may be gone by the second.
        let is_committed = known.map_or(*offset >= before.next, |known| known == record);
        if !is_committed || *offset >= latest.next || !is_sought(record) {
            return Some(format!("the record at {offset} must not be returned"));
        }
        if !keys.insert(&record.key) {
            return Some(format!("the key at {offset} is returned twice"));
        }
        let later = |read: &ShownPartition| {
            let mut later = read.records.range(offset.next()..latest.next);
            let newer = later.find(|(_, it)| it.key == record.key && is_sought(it));
            newer.map(|(offset, _)| *offset)
        };
        if let Some(newer) = later(before).or_else(|| later(after)) {
            return Some(format!("the record at {offset} has a newer one at {newer}"));
        }
    }
    // What the second read has was there during the call.
    let mut newest = BTreeMap::new();
    for (offset, record) in after.records.range(..latest.next) {
        if is_sought(record) {
            newest.insert(&record.key, (*offset, record));
        }
    }
    let is_missing = |record: &ShownRecord| record.value.is_some() && !keys.contains(&record.key);
    let (offset, _) = newest.into_values().find(|(_, it)| is_missing(it))?;
    Some(format!("the key at {offset} is absent"))
}
