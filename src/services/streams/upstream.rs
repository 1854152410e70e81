//! Keeps the event time of a partition that other queries write.
//!
//! Their tasks share the partitions of the sink, so a new record says nothing about older ones that
//! follow. The reader finds the earliest time that may follow in two parts. It looks ahead in the
//! records that are stored. For those that are not written yet, it has a promise, which rests on
//! the checkpoints of the writers. So the sink needs no extra record or header.
//!
//! | To find out | Look in |
//! |---|---|
//! | what a node reads from the writers' checkpoints | `upstream/survey.rs` |
//! | how that becomes an event time for each writer | `upstream/surveyor.rs` |
//! | when a quiet writer stops holding time back | `upstream/promises.rs` |
//! | the earliest time among the stored records | `upstream/lookahead.rs` |

mod lookahead;
mod promises;
pub(crate) mod survey;
mod surveyor;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_client::driver::{AsyncClient, OffsetSpec};
use streambus_client::partition::TopicPartition;
use streambus_sql::{Plan, Task, TimeHold};
use streambus_telemetry::now_ms;

use crate::connector::offset_of;
use crate::error::Result;
use lookahead::Lookahead;
use promises::{Promise, Promises};
pub(crate) use surveyor::{SharedSurveyor, Surveyor};

/// The time before any is known. All times here are microseconds.
const UNKNOWN: i64 = i64::MIN;
/// How often a reader asks about writers that are at work, and about those that rest.
const SURVEY_EVERY: [Duration; 2] = [Duration::from_millis(400), Duration::from_secs(2)];
/// The promises that wait for the look-ahead. A newer one replaces the last.
const PROMISES_MAX: usize = 16;

/// Sets the time of one task.
pub(crate) struct Follower {
    surveyor: SharedSurveyor,
    promises: Promises,
    waiting: VecDeque<Promise>,
    /// It holds for all records behind those that the look-ahead has seen.
    promised: Promise,
    ahead: Lookahead,
    /// When the pause before the next survey begins, and where the partition ended in the last.
    surveyed: (Instant, i64),
    has_writers: bool,
    /// Rows before this offset need not wait in the state for the writers.
    settled: i64,
    /// A later offset, and the newest time before it.
    unsettled: (i64, i64),
}

impl Follower {
    /// `None` if no query writes the partition as of `now`. `newest` is what an earlier follower
    /// has left; the rows of a deleted writer are then still put in order.
    pub(crate) async fn begin(
        client: &mut AsyncClient,
        (surveyor, now): (&SharedSurveyor, Instant),
        (plan, stage): (&Plan, usize),
        (input, position): (&TopicPartition, i64),
        newest: Option<i64>,
    ) -> Result<Option<Follower>> {
        if !surveyor
            .lock()
            .await
            .survey(client, now)
            .await?
            .has_writers()
            && newest.is_none()
        {
            return Ok(None);
        }
        let mut follower = Follower {
            surveyor: Arc::clone(surveyor),
            promises: Promises::new(input.index.unsigned_abs() as usize, plan.quiet_after()),
            waiting: VecDeque::new(),
            promised: Promise {
                end: position,
                time: UNKNOWN,
            },
            ahead: Lookahead::new(plan, stage, input, newest.unwrap_or(UNKNOWN)),
            surveyed: (now, position),
            has_writers: true,
            settled: position,
            unsettled: (position, UNKNOWN),
        };
        follower.survey(client, now).await?;
        Ok(Some(follower))
    }

    async fn survey(&mut self, client: &mut AsyncClient, not_before: Instant) -> Result<()> {
        let survey = self
            .surveyor
            .lock()
            .await
            .survey(client, not_before)
            .await?;
        let clock = (Instant::now(), now_ms().saturating_mul(1000));
        if let Some(promise) = self.promises.hear(&survey, self.ahead.newest, clock) {
            self.waiting.truncate(PROMISES_MAX - 1);
            self.waiting.push_back(promise);
        }
        // Slow surveys must leave most of the time to the records.
        self.surveyed.0 = Instant::now() + survey.began.elapsed().min(SURVEY_EVERY[1]);
        if survey.has_writers() {
            self.surveyed.1 = self.promises.end();
        } else if self.has_writers {
            // The writers are deleted, so only the stored records are out of order.
            self.surveyed.1 = offset_of(client, &self.ahead.input, OffsetSpec::Latest)
                .await?
                .0;
        }
        self.has_writers = survey.has_writers();
        Ok(())
    }

    /// Does a slice of work for a task at this offset. Returns whether it has more at once.
    pub(crate) async fn advance(
        &mut self,
        client: &mut AsyncClient,
        position: i64,
    ) -> Result<bool> {
        let (began, end) = self.surveyed;
        let every = SURVEY_EVERY[usize::from(position <= end && self.promises.is_at_rest())];
        if began.elapsed() >= every {
            let recently = Instant::now().checked_sub(SURVEY_EVERY[0]);
            self.survey(client, recently.unwrap_or(began)).await?;
        }
        self.ahead.advance(client, position..self.surveyed.1).await
    }

    /// Gives the engine the time of the records from this offset on.
    pub(crate) fn hold(&mut self, engine: &mut Task, position: i64) {
        self.ahead.pass(position, engine.newest_read());
        while let Some(next) = self.waiting.front().filter(|it| it.end <= self.ahead.end) {
            self.promised = Promise {
                time: next.time.max(self.promised.time),
                ..*next
            };
            self.waiting.pop_front();
        }
        if !self.has_writers && self.ahead.end >= self.surveyed.1 {
            self.promised.time = self.promised.time.max(self.ahead.newest);
        }
        let stored = self.ahead.earliest();
        if stored.map_or(position < self.ahead.end, |it| it <= self.promised.time) {
            self.settled = position;
        }
        if self.unsettled.1 <= self.promised.time {
            self.settled = self.settled.max(self.unsettled.0);
            self.unsettled = (position, engine.newest_read());
        }
        engine.hold_time(Some(TimeHold {
            time: self.promised.time.min(stored.unwrap_or(i64::MAX)),
            may_idle: self.promises.are_drained() && position == self.promised.end,
        }));
    }

    /// The records that the task has read, although their rows must wait for the writers.
    pub(crate) fn lead(&self, position: i64) -> u64 {
        (position - self.settled).try_into().unwrap_or(0)
    }

    /// Whether the look-ahead must go on before any time is known.
    pub(crate) fn is_far_behind(&self) -> bool {
        self.promised.time == UNKNOWN && self.ahead.end < self.surveyed.1
    }

    /// The latest time in the partition. Keep it for [`Follower::begin`].
    pub(crate) fn newest(&self) -> i64 {
        self.ahead.newest
    }

    /// Whether the writers are deleted, and the task has passed all their rows.
    pub(crate) fn has_ended(&self, position: i64) -> bool {
        !self.has_writers && position >= self.surveyed.1
    }
}
