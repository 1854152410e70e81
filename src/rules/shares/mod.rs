//! Lends the records of one partition to the members of a share group (KIP-932).
//!
//! A [`SharePartition`] lives on the core that leads the partition. It knows ranges of offsets, and
//! no records. Its driver asks for [`SharePartition::next_offset`], finds the batch there, and
//! acquires or skips it. After a change, the driver stores [`SharePartition::progress`] with the
//! group's coordinator. Locks are not stored.
//!
//! Finished records take no memory and count towards no limit. So one record that is held for long
//! stops no others.

pub mod loans;
mod spans;
pub mod stored;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::share::{Fate, ShareProgress, UNFINISHED_MAX, UnfinishedRange};

use spans::RecordState::{Acquired, Archiving, Available, Delayed};
use spans::{Span, Spans};

const EVERYTHING: Range<i64> = 0..i64::MAX;

/// The session of a member, which holds locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder(pub u64);

/// The settings of a group that decide about its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliverySettings {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`
    pub locks_max: i64,
    /// `share.renew.acknowledge.enable`
    pub may_renew: bool,
    /// `share.redelivery.delay.ms`
    pub delay: Duration,
    /// `share.redelivery.delay.max.ms`
    pub delay_max: Duration,
    /// Whether the group has a topic for dead letters.
    pub has_dead_letters: bool,
}

/// What a member says about records that it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offsets have no records.
    Gap,
    /// They are done.
    Accept,
    /// Deliver them again.
    Release,
    /// Never deliver them again.
    Reject,
    /// The member needs more time (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    /// The type with Kafka's number.
    pub fn of(code: i8) -> Option<AcknowledgeType> {
        let all = [
            Self::Gap,
            Self::Accept,
            Self::Release,
            Self::Reject,
            Self::Renew,
        ];
        all.get(usize::try_from(code).ok()?).copied()
    }
}

/// Offsets, and what a member says about them.
pub type Acknowledgement = (Range<i64>, AcknowledgeType);

/// What one response may still acquire, over all its partitions.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    /// The number of records.
    pub records: i64,
    /// Whether that holds exactly (`record_limit`). Otherwise the last batch is acquired whole.
    pub is_strict: bool,
    /// Whether the response has records already.
    pub is_begun: bool,
}

/// What has happened since the driver last asked. The numbers count records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each counts what its name says")]
pub struct ShareChanges {
    /// Whether the progress must be stored.
    pub must_store: bool,
    pub delivered: i64,
    pub accepted: i64,
    pub released: i64,
    pub rejected: i64,
    pub expired: i64,
    pub exhausted: i64,
}

/// The records of one partition, for one share group. All spans lie before `end`.
#[derive(Debug)]
pub struct SharePartition {
    settings: DeliverySettings,
    /// No record from here on has been delivered.
    end: i64,
    spans: Spans,
    /// No lock and no delay ends before this time.
    deadline: Duration,
    changes: ShareChanges,
}

impl SharePartition {
    /// Continues from stored progress. Delays begin again, unless they are resumed.
    pub fn new(
        progress: &ShareProgress,
        settings: DeliverySettings,
        now: Duration,
    ) -> SharePartition {
        let mut partition = SharePartition {
            settings,
            end: progress.end,
            spans: Spans::default(),
            deadline: Duration::MAX,
            changes: ShareChanges::default(),
        };
        for one in &progress.unfinished {
            if planted::on("share-forgets-held-records") && one.deliveries == 0 {
                continue;
            }
            let state = match one.fate {
                Fate::Deliver => partition.waiting_state(one.deliveries, now),
                fate => Archiving(fate),
            };
            partition.put(Span {
                start: one.offsets.start,
                end: one.offsets.end,
                state,
                deliveries: one.deliveries,
            });
        }
        partition
    }

    /// Replaces all delays by those that another leader has stored. None gets longer than a new
    /// one, whatever that leader's clock said.
    pub fn resume_delays(&mut self, delays: impl Iterator<Item = (Range<i64>, Duration)>) {
        let is_delayed = |span: &Span| matches!(span.state, Delayed(_));
        let mut resumed = Vec::new();
        for (offsets, until) in delays {
            for span in self.spans.take(offsets, is_delayed) {
                let state = Delayed(until.min(span.deadline()));
                resumed.push(Span { state, ..span });
            }
        }
        for span in self.spans.take(EVERYTHING, is_delayed) {
            resumed.push(Span {
                state: Available,
                ..span
            });
        }
        for span in resumed {
            self.put(span);
        }
    }

    /// Whether [`SharePartition::new`] would delay some of these records.
    pub fn has_delays(&self) -> bool {
        !self.settings.delay.is_zero() && self.spans.starting_at(0).any(|span| span.deliveries > 0)
    }

    /// The delays that still run, with their ends.
    pub fn delays(&self) -> impl Iterator<Item = (Range<i64>, Duration)> {
        self.spans
            .starting_at(0)
            .filter_map(|span| match span.state {
                Delayed(until) => Some((span.start..span.end, until)),
                _ => None,
            })
    }

    /// Changes the settings. Locks keep their ends. No record waits longer than its new delay.
    pub fn configure(&mut self, settings: DeliverySettings, now: impl FnOnce() -> Duration) {
        if std::mem::replace(&mut self.settings, settings) == settings {
            return;
        }
        let now = now();
        for span in self
            .spans
            .take(EVERYTHING, |span| matches!(span.state, Delayed(_)))
        {
            let state = match self.waiting_state(span.deliveries, now) {
                Delayed(until) => Delayed(until.min(span.deadline())),
                other => other,
            };
            self.put(Span { state, ..span });
        }
    }

    /// What the next leader continues from.
    pub fn progress(&self) -> ShareProgress {
        let mut progress = ShareProgress::at(self.end);
        let unfinished = &mut progress.unfinished;
        for span in self.spans.starting_at(0) {
            let fate = if let Archiving(fate) = span.state {
                fate
            } else {
                Fate::Deliver
            };
            match unfinished.last_mut() {
                Some(last)
                    if (last.offsets.end, last.deliveries, last.fate)
                        == (span.start, span.deliveries, fate) =>
                {
                    last.offsets.end = span.end;
                }
                _ => unfinished.push(UnfinishedRange {
                    offsets: span.start..span.end,
                    deliveries: span.deliveries,
                    fate,
                }),
            }
        }
        // So a first delivery alone changes nothing that is stored.
        if let Some(last) =
            unfinished.pop_if(|last| last.offsets.end == self.end && last.deliveries == 0)
        {
            progress.end = last.offsets.start;
        }
        progress
    }

    /// Returns what has happened since the last call.
    pub fn take_changes(&mut self) -> ShareChanges {
        std::mem::take(&mut self.changes)
    }

    /// The first offset that was never delivered.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// The number of ranges in memory.
    pub fn ranges(&self) -> usize {
        self.spans.count()
    }

    /// Whether no record is held, is delayed or waits for its letter.
    pub fn is_at_rest(&self) -> bool {
        self.spans.totals().all == self.spans.totals().available
    }

    /// When to call [`SharePartition::elapsed`].
    pub fn next_deadline(&self) -> Duration {
        self.deadline
    }

    /// The first offset from `from` on that a response may acquire, if the log has it. `is_begun`
    /// says that the response has records. `None` at a limit.
    pub fn next_offset(&self, from: i64, is_begun: bool) -> Option<i64> {
        let totals = self.spans.totals();
        if totals.acquired >= self.settings.locks_max {
            return None;
        }
        let fits = |span: &&Span| span.state == Available && !(is_begun && self.is_suspect(span));
        if totals.available > 0
            && let Some(span) = self.spans.starting_at(from).find(fits)
        {
            return Some(span.start.max(from));
        }
        (totals.all < UNFINISHED_MAX).then_some(self.end)
    }

    /// The offsets that wait for a member, in a log that ends here. 0 at a limit.
    pub fn waiting(&self, log_end: i64) -> i64 {
        match self.next_offset(0, false) {
            Some(next) if next < log_end => {
                self.spans.totals().available + (log_end - self.end).max(0)
            }
            _ => 0,
        }
    }

    /// Acquires the first of these offsets, which reach from [`SharePartition::next_offset`] to the
    /// end of its batch. Returns them with their delivery count.
    pub fn acquire(
        &mut self,
        offsets: Range<i64>,
        holder: Holder,
        allowance: &mut Allowance,
        now: Duration,
    ) -> (Range<i64>, i16) {
        let start = offsets.start;
        let totals = self.spans.totals();
        assert!(
            start <= self.end && allowance.records > 0,
            "{offsets:?} {allowance:?}"
        );
        let mut records = offsets.end - start;
        if allowance.is_strict {
            records = records
                .min(allowance.records)
                .min(self.settings.locks_max - totals.acquired);
        }
        let known = self.spans.starting_at(start).next().copied();
        if let Some(span) = known {
            assert!(
                span.start <= start && span.state == Available,
                "{start} is lent twice: {span:?}"
            );
            records = records.min(span.end - start);
            if self.is_suspect(&span) {
                records = self.shrunk(records.min(allowance.records), span.deliveries);
                allowance.records = records;
            }
            self.spans.take(start..start + records, |_| true);
        } else {
            assert_eq!(start, self.end, "a finished record is lent");
            records = records.min(UNFINISHED_MAX - totals.all);
            self.end += records;
        }
        let end = start + records;
        let deliveries = known.map_or(0, |span| span.deliveries);
        let state = Acquired(holder, now + self.settings.lock_duration);
        self.put(Span {
            start,
            end,
            state,
            deliveries,
        });
        allowance.records -= records;
        allowance.is_begun = true;
        self.changes.delivered += records;
        (start..end, deliveries.saturating_add(1))
    }

    /// Whether these records have failed half of their deliveries. One of them may be the cause, so
    /// they get responses of their own.
    fn is_suspect(&self, span: &Span) -> bool {
        span.deliveries >= (self.settings.deliveries_max + 1) / 2
    }

    /// Each further delivery has half the records, and the last has one. So a record that crashes
    /// its consumer does not use up the deliveries of its neighbours.
    fn shrunk(&self, records: i64, deliveries: i16) -> i64 {
        let most = self.settings.deliveries_max;
        if deliveries >= most - 1 {
            return 1;
        }
        (records >> (1 + deliveries - (most + 1) / 2).min(62)).max(1)
    }

    /// Finishes offsets that have nothing to deliver: deleted, compacted or aborted records, and
    /// markers. Members may still acknowledge those that they hold.
    pub fn skip(&mut self, offsets: Range<i64>) {
        assert!(offsets.start <= self.end, "{offsets:?} after {}", self.end);
        let waits = |span: &Span| matches!(span.state, Available | Delayed(_));
        let taken = self.spans.take(offsets.clone(), waits);
        self.changes.must_store |= !taken.is_empty() || offsets.end > self.end;
        self.end = self.end.max(offsets.end);
    }

    /// Applies all acknowledgements, or none. They are ascending and do not overlap.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` if the member does not hold one of the records, or may not renew.
    pub fn acknowledge(
        &mut self,
        holder: Holder,
        acknowledgements: &[Acknowledgement],
        now: Duration,
    ) -> Result<(), ErrorCode> {
        self.elapsed(now);
        let is_held = |span: &Span| {
            if planted::on("share-accepts-from-anybody") {
                return true;
            }
            matches!(span.state, Acquired(by, _) if by == holder)
        };
        for (offsets, kind) in acknowledgements {
            let mut held = 0;
            let mut foreign = 0;
            for span in self.spans.within(offsets.clone()) {
                *(if is_held(&span) {
                    &mut held
                } else {
                    &mut foreign
                }) += span.records();
            }
            let is_valid = match kind {
                // A client may name a gap that the broker has skipped.
                AcknowledgeType::Gap => foreign == 0 && offsets.end <= self.end,
                AcknowledgeType::Renew if !self.settings.may_renew => false,
                _ => held == offsets.end - offsets.start,
            };
            if !is_valid {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        for (offsets, kind) in acknowledgements {
            self.changes.must_store |= *kind != AcknowledgeType::Renew;
            for span in self.spans.take(offsets.clone(), is_held) {
                match kind {
                    AcknowledgeType::Gap => {}
                    AcknowledgeType::Accept => self.changes.accepted += span.records(),
                    AcknowledgeType::Release => {
                        self.changes.released += span.records();
                        self.fail(span, Fate::Deliver, now);
                    }
                    AcknowledgeType::Reject => {
                        self.changes.rejected += span.records();
                        self.fail(span, Fate::Rejected, now);
                    }
                    AcknowledgeType::Renew => {
                        let state = Acquired(holder, now + self.settings.lock_duration);
                        self.put(Span { state, ..span });
                    }
                }
            }
        }
        Ok(())
    }

    /// Releases the records of a session that has ended. The delivery counts, or a record that
    /// crashes its consumer would come back forever.
    pub fn release_all(&mut self, holder: Holder, now: Duration) {
        let is_held = |span: &Span| matches!(span.state, Acquired(by, _) if by == holder);
        for span in self.spans.take(EVERYTHING, is_held) {
            self.changes.released += span.records();
            self.fail(span, Fate::Deliver, now);
        }
    }

    /// Ends the locks and delays that are over.
    pub fn elapsed(&mut self, now: Duration) {
        if now < self.deadline {
            return;
        }
        for span in self.spans.take(EVERYTHING, |span| span.deadline() <= now) {
            if let Acquired(..) = span.state {
                self.changes.expired += span.records();
                self.fail(span, Fate::Deliver, now);
            } else {
                self.put(Span {
                    state: Available,
                    ..span
                });
            }
        }
        let deadlines = self.spans.starting_at(0).map(Span::deadline);
        self.deadline = deadlines.min().unwrap_or(Duration::MAX);
    }

    /// Whether records wait for their dead letters.
    pub fn has_dead_records(&self) -> bool {
        self.spans.totals().archiving > 0
    }

    /// Those records.
    pub fn dead_records(&self) -> impl Iterator<Item = UnfinishedRange> {
        self.spans
            .starting_at(0)
            .filter_map(|span| match span.state {
                Archiving(fate) => Some(UnfinishedRange {
                    offsets: span.start..span.end,
                    deliveries: span.deliveries,
                    fate,
                }),
                _ => None,
            })
    }

    /// Finishes records whose dead letters are committed.
    pub fn archive(&mut self, offsets: Range<i64>) {
        let taken = self
            .spans
            .take(offsets, |span| matches!(span.state, Archiving(_)));
        self.changes.must_store |= !taken.is_empty();
    }

    /// Ends a delivery that was not accepted.
    fn fail(&mut self, span: Span, mut fate: Fate, now: Duration) {
        let deliveries = span.deliveries.saturating_add(1);
        self.changes.must_store = true;
        if fate == Fate::Deliver && deliveries >= self.settings.deliveries_max {
            self.changes.exhausted += span.records();
            fate = Fate::Exhausted;
        }
        let state = match fate {
            Fate::Deliver => self.waiting_state(deliveries, now),
            _ if self.settings.has_dead_letters => Archiving(fate),
            _ => return,
        };
        self.put(Span {
            state,
            deliveries,
            ..span
        });
    }

    fn waiting_state(&self, deliveries: i16, now: Duration) -> spans::RecordState {
        let DeliverySettings {
            delay, delay_max, ..
        } = self.settings;
        if deliveries == 0 || delay.is_zero() {
            return Available;
        }
        let grown = delay.saturating_mul(1 << (deliveries - 1).min(31));
        Delayed(now + grown.min(delay_max).max(delay))
    }

    fn put(&mut self, span: Span) {
        assert!(span.end <= self.end, "{span:?} after {}", self.end);
        self.deadline = self.deadline.min(span.deadline());
        self.spans.put(span);
    }
}
