//! Bounds what one member holds over all brokers.
//!
//! Some clients ask every broker for a whole poll at once, and then work through the responses one
//! by one. With many cores, the last locks would end before their turn. So a session claims its
//! records from the member's [`MemberLoans`] first, unless there are few brokers, and its
//! [`WorkPace`] shows that the member is fast enough for all.

use std::collections::VecDeque;
use std::time::Duration;

use super::Holder;

/// How often a session confirms its loan.
pub const CONFIRM_EVERY: Duration = Duration::from_secs(1);
/// A loan that is not confirmed ends, so a dead node does not stop the member elsewhere.
const LOAN_LASTS: Duration = CONFIRM_EVERY.saturating_mul(3);
/// How long the first session in line keeps its turn. A client's fetches arrive within this time.
const TURN_LASTS: Duration = Duration::from_millis(20);
/// The most sessions in line, and the most loans. A member has a session with each broker.
const SESSIONS_MAX: usize = 4_096;
/// A fast member finishes a poll of each broker in this fraction of a lock. The rest is for jobs
/// that take longer than the last ones.
const LOCK_FRACTION: u32 = 16;

/// A session, and the number of one of its claims.
pub type LoanId = (Holder, u64);

#[derive(Debug)]
struct CountedLoan {
    id: LoanId,
    records: i64,
    until: Duration,
}

/// The responses that a member has not reacted to, and the sessions that have more for it.
#[derive(Debug, Default)]
pub struct MemberLoans {
    /// At most one for each session.
    loans: Vec<CountedLoan>,
    /// Each with the time of its last claim. A session keeps its place between its fetches, or the
    /// broker that a client asks first would starve the others.
    line: VecDeque<(Holder, Duration)>,
    /// Since when there is room that the first in line has not taken.
    turn_began: Option<Duration>,
}

impl MemberLoans {
    /// A session has `waiting` records for a member that wants `poll`. Returns how many it may
    /// lend. Its earlier loan ends.
    ///
    /// # Errors
    /// When to claim again, unless a loan begins or ends before.
    pub fn claim(
        &mut self,
        id: LoanId,
        (waiting, poll): (i64, i64),
        now: Duration,
    ) -> Result<i64, Duration> {
        let holder = id.0;
        self.loans.retain(|it| it.until > now && it.id.0 != holder);
        if let Some((_, asked)) = self.line.iter_mut().find(|(other, _)| *other == holder) {
            *asked = now;
        } else {
            self.line.truncate(SESSIONS_MAX - 1);
            self.line.push_back((holder, now));
        }
        let room = self
            .loans
            .iter()
            .fold(poll.max(1), |room, it| room.saturating_sub(it.records));
        if room <= 0 || self.loans.len() >= SESSIONS_MAX {
            self.turn_began = None;
            let ends = self.loans.iter().map(|it| it.until);
            return Err(ends.min().expect("loans have taken the room"));
        }
        if let Some(began) = self.turn_began.take_if(|began| now >= *began + TURN_LASTS) {
            self.line.retain(|(_, asked)| *asked >= began);
        }
        if self.line[0].0 != holder {
            return Err(*self.turn_began.get_or_insert(now) + TURN_LASTS);
        }
        self.line.pop_front();
        self.turn_began = None;
        let records = waiting.clamp(1, room);
        let until = now + LOAN_LASTS;
        self.loans.push(CountedLoan { id, records, until });
        Ok(records)
    }

    /// The member still has not reacted to this many records of a loan. With 0, the loan ends.
    pub fn confirm(&mut self, id: LoanId, records: i64, now: Duration) {
        if let Some(loan) = self.loans.iter_mut().find(|it| it.id == id) {
            (loan.records, loan.until) = (records, now + LOAN_LASTS);
        }
        self.loans.retain(|it| it.records > 0);
    }
}

/// How fast a member finishes the records of one session, including their wait behind others.
#[derive(Debug, Clone, Copy, Default)]
pub struct WorkPace {
    held: i64,
    /// The last acknowledgement, or the first loan after it if nothing was held.
    since: Duration,
    /// It rises at once, and falls by at most half with each acknowledgement.
    each: Option<Duration>,
}

impl WorkPace {
    /// The member has got records.
    pub fn lent(&mut self, records: i64, now: Duration) {
        if self.held == 0 {
            self.since = now;
        }
        self.held = self.held.saturating_add(records);
    }

    /// The member has acknowledged records.
    pub fn finished(&mut self, records: i64, now: Duration) {
        let Ok(count @ 1..) = u32::try_from(records.min(self.held)) else {
            return;
        };
        let each = now.saturating_sub(self.since) / count;
        self.each = Some(each.max(self.each.unwrap_or_default() / 2));
        (self.held, self.since) = (self.held - i64::from(count), now);
    }

    /// Whether the member would finish this many records long before their locks end.
    pub fn easily_finishes(&self, records: i64, lock: Duration) -> bool {
        let records = u32::try_from(records).unwrap_or(u32::MAX);
        self.each
            .is_some_and(|each| each.saturating_mul(records) <= lock / LOCK_FRACTION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Step {
        /// The waiting records, and what is granted or when to ask again.
        Claim(i64, Result<i64, u64>),
        Confirm(u64, i64),
    }
    use Step::{Claim, Confirm};

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Each row has its time, which is also the number of its claim, and its session.
    fn play(rows: impl IntoIterator<Item = (u64, u64, Step)>) {
        let mut loans = MemberLoans::default();
        for (at, holder, step) in rows {
            match step {
                Claim(waiting, expected) => {
                    let granted = loans.claim((Holder(holder), at), (waiting, 10), ms(at));
                    assert_eq!(granted, expected.map_err(ms), "at {at}");
                }
                Confirm(claim, records) => loans.confirm((Holder(holder), claim), records, ms(at)),
            }
        }
    }

    #[test]
    fn sessions_share_one_poll_and_take_turns() {
        play([
            (0, 1, Claim(4, Ok(4))),
            (1, 2, Claim(99, Ok(6))),
            (2, 3, Claim(99, Err(3_000))),
            (3, 4, Claim(99, Err(3_000))),
            (4, 2, Confirm(1, 0)),
            (900, 1, Claim(99, Err(920))),
            (901, 4, Claim(99, Err(920))),
            (902, 3, Claim(99, Ok(10))),
            // Session 4 has no more records, and loses its turn.
            (950, 3, Claim(99, Err(970))),
            (951, 1, Claim(99, Err(970))),
            (970, 3, Claim(99, Err(990))),
            (971, 1, Claim(99, Ok(10))),
        ]);
    }

    #[test]
    fn a_loan_lasts_while_it_is_confirmed() {
        play([
            (0, 1, Claim(99, Ok(10))),
            (1, 1, Claim(99, Ok(10))),
            // The end of the first loan comes late.
            (2, 1, Confirm(0, 0)),
            (2_000, 1, Confirm(1, 10)),
            (4_000, 2, Claim(99, Err(5_000))),
            (5_000, 2, Claim(99, Ok(10))),
        ]);
    }

    #[test]
    fn one_slow_poll_outweighs_several_fast_ones() {
        let mut pace = WorkPace::default();
        let mut now = ms(0);
        assert!(!pace.easily_finishes(1, ms(16_000)));
        for (took, is_fast) in [(100, true), (400, false), (1, false), (1, true)] {
            now += ms(60_000);
            pace.lent(100, now);
            now += ms(took);
            pace.finished(100, now);
            assert_eq!(pace.easily_finishes(1_000, ms(16_000)), is_fast, "{now:?}");
        }
    }
}
