//! When the records of a partition are uploaded.
//!
//! Full objects go at once. A smaller one, the **tail**, goes when it is old, or when it would make
//! room on a full disk.

use std::ops::Range;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset};

use super::RetentionLimits;

/// The full objects that a core uploads at a time, of one partition or of several.
pub const OBJECTS_MAX: usize = 4;
/// With more, records in the middle of a backlog count as older than they are.
const MARKS_MAX: usize = 16;
/// On a full disk, a tail goes with the first size at once, and with the second after this pause.
/// While the disk refuses records, no tail can grow, so any size goes after the pause.
const EARLY_BYTES: [u64; 2] = [1 << 20, 64 << 10];
const EARLY_PAUSE: Duration = Duration::from_secs(10);

/// What the settings of the node say.
#[derive(Debug, Clone, Copy, Default)]
pub struct UploadLimits {
    /// How long a record waits for a full object.
    pub age: Duration,
    /// The size of a full object.
    pub object_bytes: usize,
}

/// The settings `remote.copy.lag.ms` and `remote.copy.lag.bytes`.
#[derive(Debug, Clone, Copy)]
pub struct CopyLag(pub i64, pub i64);

impl CopyLag {
    /// Records may be uploaded once they exceed one of these limits. `None` if nothing delays them.
    /// As in Kafka, 0 turns both off, and -1 stands for the local retention.
    pub fn limits(self, (local_ms, local_bytes): RetentionLimits) -> Option<RetentionLimits> {
        let limit = |lag: i64, local| u64::try_from(lag).ok().into_iter().chain(local).min();
        match (limit(self.0, local_ms), limit(self.1, local_bytes)) {
            (Some(0), _) | (_, Some(0)) | (None, None) => None,
            limits => Some(limits),
        }
    }
}

/// What a leader knows of the records that are not uploaded.
#[derive(Debug, Clone)]
pub struct UploadFacts {
    /// The committed ones that no [`CopyLag`] delays.
    pub waiting: Range<Offset>,
    /// No upload passes this offset: the records after it are unsynced, or in open transactions.
    pub stable_end: Offset,
    /// The bytes from the first waiting record to the log end.
    pub bytes: u64,
    /// How much room their disk has.
    pub room: DiskRoom,
}

/// Whether a disk takes more records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskRoom {
    /// It does.
    Enough,
    /// It will soon refuse them.
    Little,
    /// It refuses them.
    Spent,
}

/// The uploads for one manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UploadPlan {
    /// No object passes this offset.
    pub until: Offset,
    /// About how many bytes to upload.
    pub bytes: usize,
    /// Whether the last object need not be full.
    pub has_tail: bool,
    made: Duration,
}

/// See the module.
#[derive(Debug, Default)]
pub struct UploadTimer {
    /// Ends of the log, each with the time when it was first seen. Timestamps would not do: a
    /// producer chooses them.
    marks: Vec<(Offset, Duration)>,
    /// Where the waiting records began, their bytes, and all appended bytes at that time.
    counted: Option<((Offset, LeaderEpoch), u64, u64)>,
    last_tail: Option<Duration>,
}

impl UploadTimer {
    /// These offsets wait now. Returns how long the first one has.
    pub fn waited(&mut self, waiting: Range<Offset>, now: Duration) -> Duration {
        let marks = &mut self.marks;
        marks.retain(|(end, _)| waiting.start < *end && *end <= waiting.end);
        if marks.last().map_or(waiting.start, |last| last.0) < waiting.end {
            marks.push((waiting.end, now));
        }
        if marks.len() > MARKS_MAX {
            let gap = |at: &usize| marks[at + 1].1.saturating_sub(marks[at - 1].1);
            let closest = (1..MARKS_MAX).min_by_key(gap).unwrap_or(1);
            marks[closest - 1].0 = marks.remove(closest).0;
        }
        now.saturating_sub(marks.first().map_or(now, |first| first.1))
    }

    /// The bytes from `start` to the log end. `count` visits each batch in memory, so it is called
    /// only when the start has changed.
    pub fn waiting_bytes(
        &mut self,
        start: (Offset, LeaderEpoch),
        appended: u64,
        count: impl FnOnce() -> u64,
    ) -> u64 {
        self.counted
            .take_if(|(from, _, then)| *from != start || *then > appended);
        let (_, bytes, then) = *self
            .counted
            .get_or_insert_with(|| (start, count(), appended));
        bytes + appended - then
    }

    /// What to upload now. `bytes_from` counts the bytes from an offset to the log end.
    ///
    /// # Panics
    /// If objects have no size.
    pub fn plan(
        &mut self,
        limits: UploadLimits,
        facts: &UploadFacts,
        bytes_from: impl FnOnce(Offset) -> u64,
        now: Duration,
    ) -> Option<UploadPlan> {
        assert!(limits.object_bytes > 0, "the settings are read first");
        let until = facts.stable_end.min(facts.waiting.end);
        let full = limits.object_bytes as u64;
        let has_paused = |pause| self.last_tail.is_none_or(|at| at + pause <= now);
        // Behind a chain of long transactions, the first record is always old.
        let may_age = has_paused(limits.age / 2);
        let least = match (facts.room, has_paused(EARLY_PAUSE)) {
            (DiskRoom::Enough, _) => full,
            (DiskRoom::Spent, true) => 1,
            (_, has_paused) => EARLY_BYTES[usize::from(has_paused)].min(full),
        };
        let is_old = self.waited(facts.waiting.clone(), now) >= limits.age && may_age;
        if until <= facts.waiting.start || (facts.bytes < least && !is_old) {
            return None;
        }
        let ready = facts.bytes.saturating_sub(bytes_from(until));
        let most = OBJECTS_MAX as u64 * full;
        let makes_room = facts.room != DiskRoom::Enough && ready >= least;
        let has_tail = ready < most && (is_old || makes_room);
        let bytes = if has_tail { ready } else { ready / full * full };
        (has_tail || bytes > 0).then(|| UploadPlan {
            until,
            bytes: usize::try_from(bytes.min(most)).unwrap_or(usize::MAX),
            has_tail,
            made: now,
        })
    }

    /// The store has the records of a plan up to `end`.
    ///
    /// # Panics
    /// If the plan is older than the last one.
    pub fn uploaded(&mut self, plan: UploadPlan, end: Offset) {
        assert!(self.last_tail <= Some(plan.made), "{plan:?} is outdated");
        if plan.has_tail && end >= plan.until {
            self.last_tail = Some(plan.made);
        }
    }
}
