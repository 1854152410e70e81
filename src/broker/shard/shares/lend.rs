//! Lets a member acquire records, and adds their batches to its response.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_rules::lease::Certainty;
use streambus_rules::shares::SharePartition;
use streambus_shards::{Buf, now, yield_if_needed};

use super::LedGroup;
use super::partition::LedShare;
use super::window::{BatchWindow, WindowStep};
use crate::asks::{ShareOutcome, ShareTerms};
use crate::waiters::End;

/// How far new records are read ahead: a little more than a stride of a table, which is then read
/// without a copy.
const AHEAD_BYTES: usize = 9 << 17;
/// The most bytes that all groups of a core keep of what they have read ahead.
const CORE_AHEAD_BYTES_MAX: usize = 64 << 20;
/// The size of a read that serves only one response.
const SINGLE_USE_BYTES: usize = 128 << 10;
/// The most reads of one partition for one response. Each may find only aborted records.
const READS_MAX: usize = 32;

/// The records of one partition that a member has acquired so far, for one response.
struct Loan<'a> {
    terms: &'a mut ShareTerms,
    outcome: &'a mut ShareOutcome,
    /// All locks of the response begin at this time, so that adjacent ranges can be merged.
    began: Duration,
    /// The least offset that may be acquired next, because the ranges of a response must ascend.
    from: i64,
    /// The offset after the last batch in the response.
    batch_end: i64,
    /// The batches of records that were delivered before.
    redelivered: Option<BatchWindow>,
    /// The batches of records that were never delivered.
    undelivered: Option<BatchWindow>,
}

/// A read from the log that a [`Loan`] needs in order to go on.
struct NeededRead {
    from: i64,
    /// Whether the records were never delivered.
    is_new: bool,
}

impl Loan<'_> {
    fn window(&mut self, is_new: bool) -> &mut Option<BatchWindow> {
        if is_new {
            &mut self.undelivered
        } else {
            &mut self.redelivered
        }
    }

    /// Acquires the records that the windows have, among the offsets of `log`. Returns the next
    /// read, or `None` if the response is full or no record is left.
    fn acquire_from_windows(
        &mut self,
        state: &mut SharePartition,
        log: Range<i64>,
    ) -> Result<Option<NeededRead>, ErrorCode> {
        state.elapsed(self.began);
        state.skip(0..log.start);
        while self.terms.allowance.records > 0
            && let Some(next) = state.next_offset(self.from, self.terms.allowance.is_begun)
            && next < log.end
        {
            let is_new = next == state.end();
            let Some(window) = self
                .window(is_new)
                .as_mut()
                .filter(|window| window.has(next))
            else {
                return Ok(Some(NeededRead { from: next, is_new }));
            };
            let WindowStep { batch, end } = window.advance_to(next)?;
            let Some(batch) = batch else {
                state.skip(next..end);
                continue;
            };
            if !self.add_batch(batch, end) {
                self.terms.allowance.records = 0;
                break;
            }
            let (offsets, deliveries) = state.acquire(
                next..end,
                self.terms.holder,
                &mut self.terms.allowance,
                self.began + self.terms.pause,
            );
            self.from = offsets.end;
            match self.outcome.acquired.last_mut() {
                Some((last, last_deliveries))
                    if last.end == offsets.start && *last_deliveries == deliveries =>
                {
                    last.end = offsets.end;
                }
                _ => self.outcome.acquired.push((offsets, deliveries)),
            }
        }
        // Drop a window that is used up, so that an idle partition holds no batches in memory.
        self.undelivered.take_if(|window| !window.has(state.end()));
        Ok(None)
    }

    /// Adds a batch to the response, unless it is already the last one there. Returns `false` if
    /// the batch does not fit. The first batch of a response always fits.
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
    /// Lets a member acquire records of one partition. Adds them to `outcome`, and subtracts them
    /// from `terms`. After an error, `outcome` still has the records acquired before it.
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
            redelivered: None,
            undelivered: ahead,
        };
        for _ in 0..READS_MAX {
            let log = {
                let led = self.led(share)?;
                // Without a sure lease, another leader may be lending the same records.
                if self.shard.lease.certainty_of(&led) != Certainty::Sure {
                    return Err(ErrorCode::OffsetNotAvailable);
                }
                led.log_start().0..led.end(End::seen_by(isolation)).0
            };
            if loan.outcome.acquired.is_empty() {
                loan.began = now().since_start();
            }
            let acquired = self.update_state(share, |state| loan.acquire_from_windows(state, log));
            let Some(NeededRead { from, is_new }) = acquired.unwrap_or(Ok(None))? else {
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
            let window = self.read_window(share, from, bytes_max, isolation).await?;
            *loan.window(is_new) = Some(window);
            yield_if_needed().await;
        }
        share
            .window
            .set(loan.undelivered.take().filter(|_| may_keep));
        Ok(())
    }
}
