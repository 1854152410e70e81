//! The partition that stores the groups, and what compaction leaves of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;
use streambus_proto::ids::ProducerId;

use crate::groups::group::Group;
use crate::groups::{GroupSettings, Groups, Topics};

/// What a driver appends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LogEntry {
    Record {
        producer: Option<ProducerId>,
        key: Vec<u8>,
        value: Option<Vec<u8>>,
    },
    Marker {
        producer: ProducerId,
        is_committed: bool,
    },
}

/// Offsets are numbered as they are read, so compaction changes their numbers.
static ORDER: LazyLock<Regex> = LazyLock::new(|| Regex::new("order: [0-9]+").unwrap());

/// The groups that a new coordinator reads from a log.
pub(super) fn replay(log: &[LogEntry], settings: GroupSettings) -> Groups {
    let mut groups = Groups::new(settings);
    for logged in log {
        match logged {
            LogEntry::Record {
                producer,
                key,
                value,
            } => groups.replay(*producer, key, value.as_deref()).unwrap(),
            LogEntry::Marker {
                producer,
                is_committed,
            } => drop(groups.replay_marker(*producer, *is_committed)),
        }
    }
    groups
}

/// Panics if the groups depend on how far the log was compacted.
pub(super) fn check_compaction(log: &[LogEntry], topics: &dyn Topics) {
    let whole = stored(log, topics);
    for end in [log.len() / 2, log.len()] {
        for keeps_tombstones in [true, false] {
            let compacted = stored(&compacted(log, end, keeps_tombstones), topics);
            assert_eq!(
                compacted, whole,
                "compacted up to {end}, with tombstones: {keeps_tombstones}"
            );
        }
    }
}

/// The members and offsets of each group that has any.
fn stored(log: &[LogEntry], topics: &dyn Topics) -> Vec<String> {
    let groups = replay(log, GroupSettings::default());
    let lines = groups.by_id.into_iter().filter_map(|(id, mut entry)| {
        // The first event takes this flag, which is no part of the stored state.
        entry.group.take_new_topic();
        let members = match &mut entry.group {
            Group::Classic(group) => format!("{:?}", group.described(&id)),
            Group::Share(group) => format!("{group:?}"),
            Group::Streams(group) => format!("{:?}", group.durable()),
            Group::Consumer(group) => {
                group.restore(topics);
                format!("{:?}", group.stored())
            }
        };
        let is_used = entry.group.has_members() || !entry.offsets.is_empty();
        let offsets = format!("{:?}", entry.offsets);
        is_used.then(|| format!("{id}: {members} {}", ORDER.replace_all(&offsets, "")))
    });
    lines.collect()
}

/// The log after it was compacted up to `end`, or up to its first open transaction. There, only
/// the newest record of each key stays that is not aborted.
fn compacted(log: &[LogEntry], end: usize, keeps_tombstones: bool) -> Vec<LogEntry> {
    let mut open: BTreeMap<ProducerId, Vec<usize>> = BTreeMap::new();
    let mut aborted = BTreeSet::new();
    for (at, logged) in log.iter().enumerate() {
        match logged {
            LogEntry::Record { producer, .. } => {
                if let Some(producer) = producer {
                    open.entry(*producer).or_default().push(at);
                }
            }
            LogEntry::Marker {
                producer,
                is_committed,
            } => {
                let records = open.remove(producer).unwrap_or_default();
                aborted.extend(records.into_iter().filter(|_| !is_committed));
            }
        }
    }
    let end = open
        .values()
        .map(|records| records[0])
        .fold(end, usize::min);
    let mut seen = BTreeSet::new();
    let stays = |(at, logged): &(usize, &'_ LogEntry)| match logged {
        LogEntry::Record { key, value, .. } if *at < end => {
            !aborted.contains(at)
                && seen.insert(key.clone())
                && (keeps_tombstones || value.is_some())
        }
        _ => true,
    };
    let newest_first: Vec<_> = log.iter().enumerate().rev().filter(stays).collect();
    let kept = newest_first.into_iter().rev();
    kept.map(|(_, logged)| logged.clone()).collect()
}
