//! A view shows exactly what a reader of its base keeps after filtering by itself.
//!
//! The base is read right before and right after the view, from the same replica in the same leader
//! epoch. Meanwhile it only grows at its end, and loses records to compaction and retention. So the
//! view must have all that the later read has, and nothing that the earlier read lacks.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;

use super::{Breach, Rule};

/// All that a consumer learns of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShownRecord {
    /// Its key, or nothing.
    pub key: Vec<u8>,
    /// Its value.
    pub value: Option<Vec<u8>>,
    /// Its timestamp.
    pub timestamp: i64,
}

/// What a consumer keeps of one partition of a response.
#[derive(Debug, Clone, Default)]
pub struct ShownPartition {
    /// The partition's error.
    pub error: ErrorCode,
    /// The log start, or -1.
    pub log_start: Offset,
    /// The end that the consumer may read up to.
    pub end: Offset,
    /// The position of the consumer afterwards.
    pub next: Offset,
    /// The records that it returns.
    pub records: BTreeMap<Offset, ShownRecord>,
}

/// Three reads from the same offset.
#[derive(Debug)]
pub struct ViewReads {
    /// The fetch offset.
    pub from: Offset,
    /// Of the base, before the view.
    pub before: ShownPartition,
    /// Of the view.
    pub view: ShownPartition,
    /// Of the base, after the view.
    pub after: ShownPartition,
    /// Whether a leader has answered. A follower may replace the end of its log between two reads.
    pub is_of_leader: bool,
    /// Whether the base is compacted.
    pub is_compacted: bool,
}

/// Checks the read of a view whose filter is `shows`.
pub fn check(reads: &ViewReads, shows: impl Fn(&[u8]) -> bool) -> Option<Breach> {
    let ViewReads {
        before,
        view,
        after,
        ..
    } = reads;
    let breach = |what: &str, offset: &Offset| {
        let what = format!("a view {what} at offset {offset}");
        Some(Breach::new(Rule::View, what))
    };
    if view.next > view.end.max(reads.from) {
        return breach("moves its consumer past the end", &view.next);
    }
    if let Some((offset, _)) = view.records.iter().find(|(_, it)| !shows(&it.key)) {
        return breach("shows a record that its filter hides", offset);
    }
    let mut later = after.records.range(..before.next);
    if later.any(|(offset, record)| before.records.get(offset) != Some(record)) {
        // The replica was copied again, or has filled a hole.
        return None;
    }
    for (offset, record) in &view.records {
        let base = if *offset < before.next {
            before
        } else if *offset < after.next && reads.is_of_leader && !reads.is_compacted {
            after
        } else {
            break;
        };
        if base.records.get(offset) != Some(record) {
            return breach("shows a record that its base does not", offset);
        }
    }
    let known_end = if reads.is_of_leader {
        view.next
    } else {
        view.next.min(before.next)
    };
    let mut kept = after.records.range(..known_end);
    let missed = kept.find(|(offset, it)| shows(&it.key) && !view.records.contains_key(*offset));
    breach("lacks the record", missed?.0)
}
