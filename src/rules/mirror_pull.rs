//! Decides what a mirror asks its source for one partition, and when it must stop.
//!
//! The owner calls [`Pull::step`], sends that request to the source's leader, and passes the answer
//! back. After any failed request it calls [`Pull::doubt`]. After a failed append it calls
//! [`Pull::restart`], because the position here runs ahead of the log.
//!
//! Each fetch names the leader epoch under which the logs were compared. So a new leader refuses
//! the fetch, and the logs are compared again before anything is copied (KIP-320).

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use streambus_proto::records::{BatchHeader, BatchView, Batches, RecordsError};

/// A source that denies the mirror's last epoch this often in a row has lost it. A leader that
/// was just replaced denies it too, but only until it hears of its successor.
const DENIALS_MAX: u32 = 60;
/// A shorter time without a fetch is no interruption, whatever `delete.retention.ms` says.
const INTERRUPTION_MS_MIN: i64 = 5_000;
/// The same for a mirror that fetches all the time, but does not reach the end.
const BACKLOG_MS_MIN: i64 = 600_000;
/// A mirror that had everything this recently has no lag. A fetch waits for less.
const FRESH_MS: i64 = 2_000;

/// The end of the mirror's log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PullPosition {
    /// The offset after the last batch.
    pub end: Offset,
    /// The source's leader epoch in the last batch. `None` if the log is empty.
    pub epoch: Option<LeaderEpoch>,
}

/// The next request to the source's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PullStep {
    /// `Metadata`. Pass the answer to [`Pull::located`].
    Locate,
    /// `OffsetForLeaderEpoch`. Pass the answer to [`Pull::compared`].
    Compare {
        /// The epoch of the source's leader.
        current: LeaderEpoch,
        /// The epoch to ask for.
        last: LeaderEpoch,
    },
    /// `ListOffsets` for the start and the end. Pass the answers to [`Pull::bounded`].
    Bound,
    /// `Fetch`, uncommitted. Pass the answer to [`Pull::fetched`] or [`Pull::out_of_range`].
    Fetch {
        /// The epoch of the source's leader.
        current: LeaderEpoch,
        /// The offset to ask for.
        offset: Offset,
    },
}

/// Why a partition cannot be mirrored further.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PullStop {
    /// The source no longer has these offsets as the mirror has them.
    Truncated(Range<Offset>),
    /// The source has other records than the mirror somewhere before this offset.
    Diverged(Offset),
    /// The source deleted these offsets before they were copied.
    Overtaken(Range<Offset>),
    /// The source compacted from this offset on, and may have dropped tombstones and markers.
    Compacted(Offset),
    /// The source's topic has another id.
    Recreated,
    /// The source has bytes at this offset that cannot be stored.
    Unreadable(Offset, RecordsError),
}

impl fmt::Display for PullStop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PullStop::Truncated(lost) => write!(
                f,
                "the source was truncated: it lost offsets {} to {}, which the mirror has",
                lost.start,
                lost.end.0 - 1
            ),
            PullStop::Diverged(end) => write!(
                f,
                "the source was truncated: it has other records than the mirror before offset {end}"
            ),
            PullStop::Overtaken(lost) => write!(
                f,
                "offsets {} to {} are missing: the source deleted them before they were copied",
                lost.start,
                lost.end.0 - 1
            ),
            PullStop::Compacted(from) => write!(
                f,
                "tombstones and markers from offset {from} on may be missing: the source \
                 compacted or got another leader while the mirror was behind by more than \
                 delete.retention.ms"
            ),
            PullStop::Recreated => f.write_str("the source's topic was deleted and created again"),
            PullStop::Unreadable(at, error) => {
                write!(f, "the source's batch at offset {at} is refused: {error}")
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PullPhase {
    Locate,
    Compare,
    Bound,
    /// Fetches the last batch again, because epochs do not say everything. A source may lack an
    /// epoch after compaction or after an unclean election, and one on an older disk reuses epochs.
    Probe,
    Fetch,
}

/// What a new leader of the source may have removed, although the last one had sent what it ends.
#[derive(Debug, Clone, Default)]
struct LeaderRisk {
    /// Whether a tombstone stays until each replica of the source has compacted past it.
    replicas_wait: bool,
    /// The producers with a transaction that is open in the copied batches.
    open: BTreeSet<ProducerId>,
    /// Whether the leader has changed in a way that matters, since the mirror last had everything.
    is_present: bool,
}

impl LeaderRisk {
    fn see(&mut self, batch: &BatchView<'_>) {
        match (batch.producer_id(), batch.attributes()) {
            (Some(id), flags) if flags.is_control() => _ = self.open.remove(&id),
            (Some(id), flags) if flags.is_transactional() => _ = self.open.insert(id),
            _ => {}
        }
        self.is_present &= self.matters();
    }

    /// Even replicas that wait remove the marker of a transaction that they have no record of.
    fn matters(&self) -> bool {
        !self.replicas_wait || !self.open.is_empty()
    }
}

/// The state of one mirrored partition, on the node that leads it.
#[derive(Debug, Clone)]
pub struct Pull {
    source_topic: TopicId,
    position: PullPosition,
    /// The last batch of the log, if it is known.
    last: Option<BatchHeader>,
    phase: PullPhase,
    current: LeaderEpoch,
    denials: u32,
    /// The source's high watermark, as last heard.
    source_end: Option<Offset>,
    /// The topic's `delete.retention.ms`, if it is compacted.
    tombstone_ms: Option<i64>,
    /// When the last fetch was answered.
    fetched_ms: i64,
    /// When the mirror last had everything, or began.
    whole_ms: i64,
    /// The mirror has all that the source had at this time.
    reached_ms: Option<i64>,
    /// Whether the source had time to drop tombstones that the mirror has not seen.
    is_late: bool,
    leader_risk: LeaderRisk,
    /// Whether the mirror has seen the source begin at offset 0, and so may skip nothing.
    begins_at_zero: bool,
}

impl Pull {
    /// Continues a log that ends at `position`. The mirror last followed the source at
    /// `followed_ms` or later.
    pub fn new(source_topic: TopicId, position: PullPosition, followed_ms: i64) -> Pull {
        Pull {
            source_topic,
            position,
            last: None,
            phase: PullPhase::Locate,
            current: LeaderEpoch(-1),
            denials: 0,
            source_end: None,
            tombstone_ms: None,
            fetched_ms: followed_ms,
            whole_ms: followed_ms,
            reached_ms: None,
            is_late: false,
            leader_risk: LeaderRisk::default(),
            begins_at_zero: false,
        }
    }

    /// Goes on at the real end of the log, after an append has failed.
    pub fn restart(&mut self, position: PullPosition) {
        (self.position, self.phase) = (position, PullPhase::Locate);
    }

    /// Says that the source had deleted nothing when the mirror began. An empty log cannot tell.
    pub fn begin_at_zero(&mut self) {
        self.begins_at_zero = true;
    }

    /// Sets the last batch of the log, which the source must have too.
    pub fn ends_with(&mut self, last: BatchHeader) {
        self.last = Some(last);
    }

    /// Sets for how long the source keeps tombstones. `None` if it does not compact.
    pub fn keep_tombstones(&mut self, retention_ms: Option<i64>) {
        self.tombstone_ms = retention_ms;
    }

    /// Says whether the source's replicas wait for each other before they remove a tombstone.
    /// Kafka's do not.
    pub fn trust_replicas(&mut self, replicas_wait: bool) {
        self.leader_risk.replicas_wait = replicas_wait;
    }

    /// Where the log ends once everything that was fetched is appended.
    pub fn position(&self) -> PullPosition {
        self.position
    }

    /// What to ask next.
    pub fn step(&self) -> PullStep {
        let current = self.current;
        let end = self.position.end;
        match (self.phase, self.position.epoch) {
            (PullPhase::Locate, _) => PullStep::Locate,
            (PullPhase::Compare, Some(last)) => PullStep::Compare { current, last },
            (PullPhase::Compare, None) | (PullPhase::Bound, _) => PullStep::Bound,
            (PullPhase::Probe, _) => PullStep::Fetch {
                current,
                offset: Offset(end.0 - 1),
            },
            (PullPhase::Fetch, _) => PullStep::Fetch {
                current,
                offset: end,
            },
        }
    }

    /// A request has failed, so the leader may have changed or restarted.
    pub fn doubt(&mut self) {
        self.phase = PullPhase::Locate;
    }

    /// The source names its topic's id and its leader's epoch. A source without ids names zero.
    ///
    /// # Errors
    /// [`PullStop::Recreated`].
    pub fn located(&mut self, topic: TopicId, current: LeaderEpoch) -> Result<(), PullStop> {
        if topic != self.source_topic && ![topic, self.source_topic].contains(&TopicId::ZERO) {
            return Err(PullStop::Recreated);
        }
        if (0..current.0).contains(&self.current.0) && self.position.epoch.is_some() {
            self.leader_risk.is_present |= self.leader_risk.matters();
        }
        if self.phase == PullPhase::Locate || current > self.current {
            (self.phase, self.current) = (PullPhase::Compare, current);
        }
        Ok(())
    }

    /// The source says that `epoch` is its newest one up to the one asked for, and ends at `end`.
    ///
    /// # Errors
    /// If the source lacks records that the mirror has.
    pub fn compared(&mut self, epoch: LeaderEpoch, end: Offset) -> Result<(), PullStop> {
        if end.0 < 0 {
            self.denials += 1;
            self.phase = PullPhase::Locate;
            if self.denials >= DENIALS_MAX {
                return Err(PullStop::Diverged(self.position.end));
            }
            return Ok(());
        }
        self.denials = 0;
        let is_same_epoch = Some(epoch) == self.position.epoch;
        if end < self.position.end {
            return Err(if is_same_epoch {
                PullStop::Truncated(end..self.position.end)
            } else {
                PullStop::Diverged(self.position.end)
            });
        }
        self.phase = PullPhase::Probe;
        Ok(())
    }

    /// The source has answered a fetch with `OFFSET_OUT_OF_RANGE`.
    pub fn out_of_range(&mut self) {
        self.phase = PullPhase::Bound;
    }

    /// The source's log begins at `start`, and its high watermark is `end`. A new mirror moves its
    /// position to `start`.
    ///
    /// # Errors
    /// If the position is outside these bounds.
    pub fn bounded(&mut self, start: Offset, end: Offset) -> Result<(), PullStop> {
        self.begins_at_zero |= start == Offset(0);
        if self.position == PullPosition::default() && !self.begins_at_zero {
            self.position.end = start;
        }
        let own = self.position.end;
        if own < start {
            return Err(PullStop::Overtaken(own..start));
        }
        if end < own {
            return Err(PullStop::Truncated(end..own));
        }
        (self.phase, self.source_end) = (PullPhase::Fetch, Some(end));
        Ok(())
    }

    /// Takes the records of a fetch. Returns the bytes of them to append: whole batches that the
    /// mirror lacks. The position is then behind them.
    ///
    /// # Errors
    /// If the batches do not continue the mirror's log. Append none of them.
    pub fn fetched(
        &mut self,
        records: &[u8],
        high_watermark: Offset,
        now_ms: i64,
    ) -> Result<Range<usize>, PullStop> {
        self.is_late |= self.tombstone_ms.is_some_and(|kept_ms| {
            now_ms - self.fetched_ms > kept_ms.max(INTERRUPTION_MS_MIN)
                || now_ms - self.whole_ms > kept_ms.max(BACKLOG_MS_MIN)
        });
        // An empty log has no record that a lost tombstone would have deleted.
        if self.position.epoch.is_none() {
            (self.is_late, self.whole_ms) = (false, now_ms);
        }
        let mut after = self.position;
        let mut new = 0..0;
        let mut reached_ms = self.reached_ms;
        let mut last = self.last;
        for batch in Batches::new(records) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(RecordsError::Truncated { .. }) => break,
                Err(error) => return Err(PullStop::Unreadable(after.end, error)),
            };
            let misplaced = RecordsError::Corrupt("its offsets are out of range");
            let header = BatchHeader::read(batch.as_bytes())
                .ok_or(PullStop::Unreadable(after.end, misplaced))?;
            new.end += header.size_bytes;
            if new.start + header.size_bytes == new.end && self.has(&header)? {
                new.start = new.end;
                continue;
            }
            // What follows a young batch is young too, and no replica has removed its tombstones.
            let is_old = |kept_ms: i64| {
                reached_ms.is_none_or(|at_ms| now_ms - at_ms > kept_ms.max(INTERRUPTION_MS_MIN))
            };
            let is_exposed = self.leader_risk.is_present && self.tombstone_ms.is_some_and(is_old);
            self.check_next(after, &header, is_exposed)?;
            self.leader_risk.see(&batch);
            last = Some(header);
            after = PullPosition {
                end: header.next_offset(),
                epoch: Some(header.leader_epoch),
            };
            reached_ms =
                reached_ms.max(Some(header.max_timestamp.min(now_ms)).filter(|ms| *ms > 0));
        }
        if new.end > 0 {
            self.phase = PullPhase::Fetch;
        }
        (self.position, self.source_end) = (after, Some(high_watermark));
        (self.fetched_ms, self.reached_ms, self.last) = (now_ms, reached_ms, last);
        if after.end >= high_watermark {
            (self.whole_ms, self.reached_ms, self.is_late) = (now_ms, Some(now_ms), false);
            self.leader_risk.is_present = false;
        }
        Ok(new)
    }

    /// Whether the mirror has this batch already.
    fn has(&self, header: &BatchHeader) -> Result<bool, PullStop> {
        let PullPosition { end, epoch } = self.position;
        if header.next_offset() > end {
            return Ok(false);
        }
        // Compaction may change a batch, but not these fields of one that keeps all its records.
        let marks = |one: &BatchHeader| {
            let is_whole = one.record_count > one.last_offset_delta;
            is_whole.then_some((one.base_offset, one.max_timestamp, one.producer_id))
        };
        let own = self.last.filter(|own| own.next_offset() == end);
        let both = own.as_ref().and_then(marks).zip(marks(header));
        let is_other = both.is_some_and(|(own, theirs)| own != theirs)
            || epoch.is_some_and(|own| own != header.leader_epoch);
        if header.next_offset() == end && is_other {
            return Err(PullStop::Diverged(end));
        }
        Ok(true)
    }

    /// Checks that a batch may follow a log that ends at `after`. With `is_exposed`, a new leader
    /// may have removed tombstones and markers there.
    fn check_next(
        &self,
        after: PullPosition,
        header: &BatchHeader,
        is_exposed: bool,
    ) -> Result<(), PullStop> {
        // An empty log may begin with a batch that begins before the source's log start.
        let Some(epoch) = after.epoch else {
            return Ok(());
        };
        if header.base_offset < after.end || header.leader_epoch < epoch {
            return Err(PullStop::Diverged(after.end));
        }
        let has_gap =
            header.base_offset > after.end || header.record_count <= header.last_offset_delta;
        if has_gap && (self.is_late || is_exposed) {
            return Err(PullStop::Compacted(after.end));
        }
        Ok(())
    }

    /// The offsets that the source had at the last answer and the mirror lacks.
    pub fn lag_records(&self) -> Option<i64> {
        Some((self.source_end?.0 - self.position.end.0).max(0))
    }

    /// The age of the newest state of the source that the mirror has whole. It grows while the
    /// source does not answer.
    pub fn lag_ms(&self, now_ms: i64) -> i64 {
        let age_ms = (now_ms - self.reached_ms.unwrap_or(self.whole_ms)).max(0);
        if self.lag_records() == Some(0) && age_ms < FRESH_MS {
            return 0;
        }
        age_ms
    }
}

#[cfg(test)]
mod tests;
