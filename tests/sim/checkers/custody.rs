//! No deletion takes the last copy of an acknowledged record. A disk counts while it is away.
//! And no replica is emptied while only one other node has such a record.
//!
//! The nodes show each lane after each commit. So a deletion is seen when it happens, even if the
//! record could not have been read at that time anyway.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use streambus_metadata::SIXTH_VERSION;
use streambus_proto::ids::Offset;

use super::{Breach, Rule};
use crate::history::{History, Log};

const ONE_OF_TWO: &str = "one of two copies";

/// A node, and one of its lanes.
pub type LaneOfHost = (u16, u16);

/// Which disks have which offsets.
#[derive(Debug, Default)]
pub struct Ledger {
    lanes: BTreeMap<LaneOfHost, BTreeMap<Log, Range<Offset>>>,
    /// The offset before which the store has the records of a log, or has had them until a user
    /// deleted them. With the index of the metadata that say so.
    settled: BTreeMap<Log, (u64, Offset)>,
    /// The offset before which a user has deleted the records of a tiered log.
    trimmed: BTreeMap<Log, Offset>,
    /// The highest end that the store has ever had of a log.
    uploaded: BTreeMap<Log, Offset>,
    losses: Vec<Loss>,
    /// Whether each acknowledged record should be on two nodes. That ends when one loses its disks.
    expects_two_copies: bool,
    /// Whether the cluster's version lets a replica keep its log while it copies it again.
    has_second_logs: bool,
}

/// Offsets that no disk and no store has any more, or only one node.
#[derive(Debug)]
struct Loss {
    at: Duration,
    place: LaneOfHost,
    log: Log,
    offsets: Range<Offset>,
    /// Which copy has gone, in words.
    copy: &'static str,
}

/// What is left of some ranges without the offsets of `other`.
fn without(ranges: Vec<Range<Offset>>, other: &Range<Offset>) -> Vec<Range<Offset>> {
    let parts = ranges.into_iter().flat_map(|it| {
        let before = it.start..it.end.min(other.start);
        [before, it.start.max(other.end)..it.end]
    });
    parts.filter(|it| !it.is_empty()).collect()
}

impl Ledger {
    /// The ledger of a cluster whose topics have this `min.insync.replicas`.
    pub fn new(in_sync_min: usize) -> Ledger {
        Ledger {
            expects_two_copies: in_sync_min > 1,
            ..Ledger::default()
        }
    }

    /// Notes the cluster's version, as the node of the next commit knows it.
    pub fn note_version(&mut self, version: u8) {
        self.has_second_logs = version >= SIXTH_VERSION;
    }

    /// The offsets of a log that two nodes have.
    fn held_twice(&self, log: Log) -> Vec<Range<Offset>> {
        let lanes = self.lanes.iter();
        let copies = lanes.filter_map(|((node, _), logs)| Some((node, logs.get(&log)?)));
        let mut both = Vec::new();
        for (node, one) in copies.clone() {
            let others = copies.clone().filter(|(other, _)| *other < node);
            both.extend(
                others.map(|(_, other)| one.start.max(other.start)..one.end.min(other.end)),
            );
        }
        both.retain(|offsets| !offsets.is_empty());
        both
    }

    /// The logs that a lane had when it was last seen.
    pub fn logs(&self, place: LaneOfHost) -> Vec<Log> {
        let logs = self.lanes.get(&place).into_iter();
        logs.flat_map(|logs| logs.keys().copied()).collect()
    }

    /// Where a log ended in a lane when that was last seen.
    pub fn end_of(&self, place: LaneOfHost, log: Log) -> Option<Offset> {
        Some(self.lanes.get(&place)?.get(&log)?.end)
    }

    /// Notes what the metadata with this index say that the store has of a log.
    pub fn stored(&mut self, log: Log, index: u64, offsets: Range<Offset>) {
        let settled = self.settled.entry(log).or_default();
        *settled = (index, offsets.end).max(*settled);
        let uploaded = self.uploaded.entry(log).or_default();
        *uploaded = offsets.end.max(*uploaded);
        let trimmed = self.trimmed.entry(log).or_default();
        *trimmed = offsets.start.max(*trimmed);
    }

    /// Notes what a lane has at a start. What it lacks then, a fault has taken.
    pub fn opened(&mut self, place: LaneOfHost, logs: BTreeMap<Log, Range<Offset>>) {
        self.lanes.insert(place, logs);
    }

    /// Notes what a lane has after a commit.
    pub fn committed(
        &mut self,
        place: LaneOfHost,
        logs: BTreeMap<Log, Range<Offset>>,
        at: Duration,
    ) {
        for (log, had) in self.lanes.insert(place, logs).unwrap_or_default() {
            let elsewhere = self.stored_or_deleted(log);
            let copies = self.lanes.values().filter_map(|logs| logs.get(&log));
            let mut unsettled = without(vec![had], &elsewhere);
            if !self.lanes[&place].contains_key(&log) {
                // A user who turns tiering off gives up what the replicas have freed. A former
                // replica may still have that, and need not keep it.
                let uploaded = self.uploaded.get(&log).copied().unwrap_or_default();
                unsettled = without(unsettled, &(Offset(0)..uploaded));
            }
            let lost = copies.fold(unsettled.clone(), without);
            let is_emptied = self.lanes[&place].get(&log).is_some_and(Range::is_empty);
            let mut thinned = Vec::new();
            if is_emptied && self.expects_two_copies && self.has_second_logs {
                thinned = self.held_twice(log).iter().fold(unsettled, without);
            }
            for (copy, ranges) in [("the last copy", lost), (ONE_OF_TWO, thinned)] {
                self.losses.extend(ranges.into_iter().map(|offsets| Loss {
                    at,
                    place,
                    log,
                    offsets,
                    copy,
                }));
            }
        }
    }

    /// The offsets of a tiered log that need no disk.
    fn stored_or_deleted(&self, log: Log) -> Range<Offset> {
        let settled = self.settled.get(&log).map_or(Offset(0), |(_, end)| *end);
        Offset(0)..settled.max(self.trimmed.get(&log).copied().unwrap_or(settled))
    }

    /// Whether a node other than `ignored` has an offset.
    pub fn has_copy(&self, log: Log, offset: Offset, ignored: u16) -> bool {
        let mut lanes = self.lanes.iter();
        lanes.any(|((node, _), logs)| {
            *node != ignored && logs.get(&log).is_some_and(|it| it.contains(&offset))
        })
    }

    /// The cluster has released a node, whose disks are discarded. Two other nodes must have its
    /// records, or the removal and one fault would add up to a loss.
    pub fn released(&mut self, node: u16, at: Duration) {
        let own = self.lanes.extract_if(.., |(owner, _), _| *owner == node);
        let own: Vec<_> = own.collect();
        for (place, logs) in own {
            for (log, had) in logs {
                let unsettled = without(vec![had], &self.stored_or_deleted(log));
                let thinned = self.held_twice(log).iter().fold(unsettled, without);
                self.losses.extend(thinned.into_iter().map(|offsets| Loss {
                    at,
                    place,
                    log,
                    offsets,
                    copy: "by its removal one of two copies",
                }));
            }
        }
    }

    /// A node has lost its disks.
    pub fn wiped(&mut self, node: u16) {
        self.lanes.retain(|(owner, _), _| *owner != node);
        self.expects_two_copies = false;
    }

    /// Finds the first loss of a record that was acknowledged by then, and that no user gave up.
    pub fn check(&self, history: &History) -> Option<Breach> {
        self.losses.iter().find_map(|loss| {
            let topic = history.topics.get(&loss.log.topic)?;
            if topic.retention || topic.delete_invoked.is_some_and(|at| at <= loss.at) {
                return None;
            }
            // The ledger knows only offsets. Where one node may acknowledge, a deposed leader's
            // records that were never committed look like a second copy.
            if topic.may_have_one_copy && loss.copy == ONE_OF_TWO {
                return None;
            }
            let cuts = history.cuts.iter().filter(|cut| cut.log == loss.log);
            let cut = cuts.filter(|cut| cut.invoked <= loss.at).map(|cut| cut.before);
            let cut = cut.max().unwrap_or_default();
            let mut sends = history.sends.iter().filter(|send| send.log == loss.log);
            let (value, offset) = sends.find_map(|send| {
                let (at, offset) = history.promise(send)?;
                let offset = offset.filter(|it| loss.offsets.contains(it) && *it >= cut)?;
                (at <= loss.at).then_some((send.value, offset))
            })?;
            let Loss { at, log, copy, .. } = loss;
            let (node, lane) = loss.place;
            let what = format!(
                "at {at:?}, lane {lane} of host {node} deleted {copy} of {value}, at {offset} of {log}"
            );
            Some(Breach::new(Rule::LastCopy, what))
        })
    }
}
