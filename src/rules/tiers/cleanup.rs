//! When uploaded records leave the disks, and when needless bytes leave the store.

use std::ops::Range;
use std::time::Duration;

use streambus_proto::ids::Offset;

/// What S3 deletes with one request.
const NAMES_MAX: usize = 1_000;

/// A limit in milliseconds, and one in bytes. `None` is no limit.
pub type RetentionLimits = (Option<u64>, Option<u64>);

/// What a replica knows when it frees its disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct LocalRetention {
    /// The topic's settings.
    pub limits: RetentionLimits,
    /// The end of the records that are both uploaded and synced here.
    pub uploaded_end: Offset,
    /// On a leader, the end of the records that each follower has.
    pub held_by_all: Option<Offset>,
    /// The size of the replica, if its disk should lose what the store has too.
    pub bytes_on_a_tight_disk: Option<u64>,
    /// Whether tiering is turned off, and replicas compare their starts.
    pub is_leaving: bool,
    /// Whether the replica is copied to another lane.
    pub is_moving: bool,
}

impl LocalRetention {
    /// The limits to apply now, and the offset from which all records stay. A tight disk frees half
    /// of the replica each time. `frees` says whether a limit in bytes would free anything.
    pub fn bounds(&self, frees: impl FnOnce(u64) -> bool) -> Option<(RetentionLimits, Offset)> {
        let (ms, bytes) = self.limits;
        let end = self.uploaded_end;
        match self.bytes_on_a_tight_disk.map(|size| size / 2) {
            _ if self.is_leaving => Some(((None, None), end)),
            // The first range may be more than half.
            Some(half) if !frees(half) => Some(((ms, Some(0)), end)),
            Some(half) => Some(((ms, Some(bytes.unwrap_or(half).min(half))), end)),
            // The copy would begin again and again.
            None if self.is_moving => None,
            None => Some((self.limits, self.held_by_all.unwrap_or(end).min(end))),
        }
    }
}

/// The first object of a partition. Only that one can have both deleted and kept records.
#[derive(Debug, Default)]
pub struct FirstObject {
    erase_at: Option<Duration>,
    has_failed_to_erase: bool,
    /// The timestamp of the batch at an earlier or the current log start.
    oldest_ms: Option<i64>,
}

impl FirstObject {
    /// Whether to write the object again without its deleted records. That waits for `delay`, so
    /// that one rewrite serves many deletions.
    pub fn is_due_for_erasure(
        &mut self,
        object: Option<Range<Offset>>,
        log_start: Offset,
        (now, delay): (Duration, Duration),
    ) -> bool {
        self.erase_at = object.filter(|it| it.start < log_start).map(|it| {
            // Quotas count the whole object. Rewrites that halve it cost one more upload together.
            let is_most = it.start.0.midpoint(it.end.0) < log_start.0;
            if is_most && !self.has_failed_to_erase {
                now
            } else {
                self.erase_at.unwrap_or(now + delay)
            }
        });
        self.erase_at.is_some_and(|at| at <= now)
    }

    /// Returns whether an erasure is due. It counts as failed until [`FirstObject::erased`], so
    /// that uploads go on beside an object that is lost.
    pub fn begin_erasure(&mut self, now: Duration) -> bool {
        let is_due = self.erase_at.take_if(|at| *at <= now).is_some();
        self.has_failed_to_erase |= is_due;
        is_due
    }

    /// The object is written again.
    ///
    /// # Panics
    /// Without [`FirstObject::begin_erasure`].
    pub fn erased(&mut self) {
        assert!(self.has_failed_to_erase, "no erasure has begun");
        self.has_failed_to_erase = false;
    }

    /// Whether the store must be asked for expired records that share the object with young ones.
    pub fn may_be_overdue(&self, is_overdue: impl FnOnce(i64) -> bool) -> bool {
        self.oldest_ms.is_none_or(is_overdue)
    }

    /// The log has another history now.
    pub fn forget_oldest(&mut self) {
        self.oldest_ms = None;
    }

    /// The first kept batch has this timestamp. An unknown or future one counts as the present.
    pub fn found_oldest(&mut self, timestamp: i64, now_ms: i64) {
        let known = Some(timestamp).filter(|ms| (0..now_ms).contains(ms));
        self.oldest_ms = Some(known.unwrap_or(now_ms));
    }
}

/// Whether the store may have files of a partition that no manifest names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SweepTimer {
    /// It has none.
    #[default]
    Clean,
    /// A sweep looks for them at this time.
    Due(Duration),
    /// A late commit may still name them. The next one rules that out.
    Undecided,
}

impl SweepTimer {
    /// A failure may have left files. An earlier time stays.
    #[must_use]
    pub fn due_by(self, at: Duration) -> SweepTimer {
        match self {
            SweepTimer::Due(_) => self,
            SweepTimer::Clean | SweepTimer::Undecided => SweepTimer::Due(at),
        }
    }

    /// Whether a sweep should begin.
    pub fn is_due(self, now: Duration) -> bool {
        matches!(self, SweepTimer::Due(at) if at <= now)
    }

    /// A sweep has found files that it cannot judge yet.
    #[must_use]
    pub fn postponed(self) -> SweepTimer {
        match self {
            SweepTimer::Due(_) => self,
            SweepTimer::Clean | SweepTimer::Undecided => SweepTimer::Undecided,
        }
    }
}

/// How many files one call deletes. A store without bulk deletes may never finish a large call, and
/// a failed call does not say which files are gone.
#[derive(Debug, Clone, Copy, Default)]
pub struct DeleteBatch {
    halvings: u32,
}

impl DeleteBatch {
    /// The most names of the next call.
    pub fn names_max(self) -> usize {
        NAMES_MAX >> self.halvings
    }

    /// A call has ended.
    pub fn ended(&mut self, is_done: bool) {
        self.halvings = if is_done {
            self.halvings.saturating_sub(1)
        } else {
            NAMES_MAX.ilog2().min(self.halvings + 3)
        };
    }
}
