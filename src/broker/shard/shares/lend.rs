//! Finds the batches for the offsets that the rules lend to a member.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_rules::lease::Certainty;
use streambus_rules::shares::SharePartition;
use streambus_shards::{Buf, now, yield_if_needed};

use super::LedGroup;
use super::partition::LedShare;
use super::window::BatchWindow;
use crate::asks::{ShareOutcome, ShareTerms};
use crate::waiters::End;

/// New records are read ahead by a little more than a stride of a table, which then needs no copy.
const AHEAD_BYTES: usize = 9 << 17;
/// The most that all groups of a core keep of such reads.
const CORE_AHEAD_BYTES_MAX: usize = 64 << 20;
/// The size of a read that serves only one response.
const SINGLE_USE_BYTES: usize = 128 << 10;
/// The most reads of one partition for a response. All may find only aborted records.
const READS_MAX: usize = 32;

/// What a response has got of one partition so far.
struct Loan<'a> {
    terms: &'a mut ShareTerms,
    outcome: &'a mut ShareOutcome,
    /// One time for all locks, so that their ranges join.
    began: Duration,
    /// The ranges of a response ascend.
    from: i64,
    /// The end of the last batch in the response.
    batch_end: i64,
    /// The batches for records that were delivered before, and for new ones.
    windows: [Option<BatchWindow>; 2],
}

impl Loan<'_> {
    /// Acquires what the windows have. Returns the offset to read next, and whether it is new.
    fn fill(
        &mut self,
        state: &mut SharePartition,
        log: Range<i64>,
    ) -> Result<Option<(i64, bool)>, ErrorCode> {
        state.elapsed(self.began);
        state.skip(0..log.start);
        while self.terms.allowance.records > 0
            && let Some(next) = state.next_offset(self.from, self.terms.allowance.is_begun)
            && next < log.end
        {
            let is_new = next == state.end();
            let Some(window) = self.windows[usize::from(is_new)]
                .as_mut()
                .filter(|window| window.has(next))
            else {
                return Ok(Some((next, is_new)));
            };
            let (batch, end) = window.advance_to(next)?;
            let Some(batch) = batch else {
                state.skip(next..end);
                continue;
            };
            if !self.add_batch(batch, end) {
                self.terms.allowance.records = 0;
                break;
            }
            let (offsets, count) = state.acquire(
                next..end,
                self.terms.holder,
                &mut self.terms.allowance,
                self.began + self.terms.pause,
            );
            self.from = offsets.end;
            match self.outcome.acquired.last_mut() {
                Some((last, same)) if (last.end, *same) == (offsets.start, count) => {
                    last.end = offsets.end;
                }
                _ => self.outcome.acquired.push((offsets, count)),
            }
        }
        // An idle partition keeps no memory of the log alive.
        self.windows[1].take_if(|window| !window.has(state.end()));
        Ok(None)
    }

    /// Whether the response has the batch now. Only its first batch may exceed its size.
    fn add_batch(&mut self, batch: Buf, end: i64) -> bool {
        if end == self.batch_end {
            return true;
        }
        if self.terms.allowance.is_begun && batch.len() > self.terms.bytes_max {
            return false;
        }
        self.terms.bytes_max = self.terms.bytes_max.saturating_sub(batch.len());
        self.batch_end = end;
        match self.outcome.records.last_mut() {
            Some(last) if last.joins(&batch) => *last = last.join(&batch),
            _ => self.outcome.records.push(batch),
        }
        true
    }
}

impl LedGroup {
    /// Adds records to `outcome`, and subtracts them from `terms`. It may fail after some.
    pub(super) async fn lend(
        &self,
        share: &Rc<LedShare>,
        terms: &mut ShareTerms,
        outcome: &mut ShareOutcome,
    ) -> Result<(), ErrorCode> {
        let turn = share.readers.join();
        turn.first().await;
        let isolation = self.settings().isolation;
        let ahead = share
            .window
            .take()
            .filter(|window| window.isolation == isolation);
        let may_keep = ahead.is_some()
            || self.shard.coordinators.shares.window_bytes.get() < CORE_AHEAD_BYTES_MAX;
        let mut loan = Loan {
            terms,
            outcome,
            began: now().since_start(),
            from: 0,
            batch_end: 0,
            windows: [None, ahead],
        };
        for _ in 0..READS_MAX {
            let log = {
                let led = self.led(share)?;
                // Another leader may lend the same records.
                if self.shard.lease.certainty_of(&led) != Certainty::Sure {
                    return Err(ErrorCode::OffsetNotAvailable);
                }
                led.log_start().0..led.end(End::seen_by(isolation)).0
            };
            if loan.outcome.acquired.is_empty() {
                loan.began = now().since_start();
            }
            let Some((from, is_new)) = self
                .change(share, |state| loan.fill(state, log))
                .unwrap_or(Ok(None))?
            else {
                break;
            };
            if is_new && !share.may_grow() {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let bytes_max = if is_new && may_keep {
                AHEAD_BYTES
            } else {
                SINGLE_USE_BYTES
            };
            loan.windows[usize::from(is_new)] =
                Some(self.read(share, from, bytes_max, isolation).await?);
            yield_if_needed().await;
        }
        share
            .window
            .set(loan.windows[1].take().filter(|_| may_keep));
        Ok(())
    }
}
