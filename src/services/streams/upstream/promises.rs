//! Decides which event time the writers of a topic have passed.
//!
//! The slowest writer counts. One that has been quiet does not, but it may only be paused or
//! behind. So a **round** follows the records that exist at its start through all stages, up to the
//! topic. Only a writer that is still quiet then is left out. A round also carries a time through
//! queries that merely copy rows, and stands in for writers that cannot tell their time: once it
//! is over, all rows of the input before its start are in the topic.

use std::time::{Duration, Instant};

use super::UNKNOWN;
use super::surveyor::TimedSurvey;

/// A stage that has not caught up after this many surveys has records for the topic.
const STALLS_MAX: u32 = 2;
/// The rounds after the writers have fallen quiet take less than this.
const REST_AFTER: Duration = Duration::from_secs(3);

/// No record from this offset on is more than the lateness before this time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Promise {
    pub(super) end: i64,
    pub(super) time: i64,
}

pub(super) struct Promises {
    partition: usize,
    quiet_after: Duration,
    /// The ids of the queries that all of this is about.
    queries: Vec<String>,
    /// For each writer, its count of rows, and since when it has that.
    written: Vec<(u64, Instant)>,
    /// The same for the end of the partition.
    end: Option<(i64, Instant)>,
    round: Option<Round>,
    are_drained: bool,
}

struct Round {
    began: Instant,
    /// An earlier survey does not count.
    opens: Instant,
    /// The time of each writer at the start, and the newest in the partition.
    times: Vec<i64>,
    newest: i64,
    /// The stage that it waits for, and the offsets that this must reach.
    hop: usize,
    targets: Option<Vec<i64>>,
    stalls: u32,
}

impl Promises {
    pub(super) fn new(partition: usize, quiet_after: Duration) -> Promises {
        Promises {
            partition,
            quiet_after,
            queries: Vec::new(),
            written: Vec::new(),
            end: None,
            round: None,
            are_drained: false,
        }
    }

    /// The end of the partition in the last survey.
    pub(super) fn end(&self) -> i64 {
        self.end.map_or(0, |it| it.0)
    }

    /// Whether all writers are quiet, and have read their input.
    pub(super) fn are_drained(&self) -> bool {
        self.are_drained
    }

    pub(super) fn is_at_rest(&self) -> bool {
        let mut changes = self
            .written
            .iter()
            .map(|it| it.1)
            .chain(self.end.map(|it| it.1));
        changes.all(|at| at.elapsed() > self.quiet_after + REST_AFTER)
    }

    /// `newest` is the latest time in the partition so far.
    pub(super) fn hear(
        &mut self,
        survey: &TimedSurvey,
        newest: i64,
        (now, clock): (Instant, i64),
    ) -> Option<Promise> {
        let end = *survey.facts.ends.get(self.partition)?;
        self.note_changes(survey, end, now);
        let is_direct = !survey.facts.has_copiers && !survey.facts.has_untimed;
        let mut time = survey.times.iter().min().copied().filter(|_| is_direct);
        if let Some(round) = self.round.take_if(|it| it.passes(survey)) {
            time = time.max(Some(self.conclude(&round, survey)));
        }
        // A replay may fill the partitions of a source unevenly. Live records need no such wait.
        let age = Duration::from_micros(clock.saturating_sub(newest).try_into().unwrap_or(0));
        let waits =
            survey.facts.has_untimed && newest != UNKNOWN && !self.is_quiet(self.end?.1, now);
        let round = self.round.get_or_insert_with(|| Round {
            began: now,
            opens: if waits {
                now + age.min(self.quiet_after)
            } else {
                now
            },
            times: survey.times.clone(),
            newest,
            hop: 0,
            targets: None,
            stalls: 0,
        });
        self.are_drained &= round.stalls <= STALLS_MAX;
        Some(Promise { end, time: time? })
    }

    fn is_quiet(&self, since: Instant, now: Instant) -> bool {
        since + self.quiet_after <= now
    }

    fn note_changes(&mut self, survey: &TimedSurvey, end: i64, now: Instant) {
        let writers = &survey.facts.writers;
        let has_changed = !writers
            .iter()
            .map(|it| it.written)
            .eq(self.written.iter().map(|it| it.0));
        // After a pause, one writer is the first. The others get their time to follow.
        let wakes = has_changed && self.written.iter().all(|it| self.is_quiet(it.1, now));
        if wakes || self.queries != survey.facts.queries || writers.len() != self.written.len() {
            self.queries.clone_from(&survey.facts.queries);
            (self.written, self.round, self.are_drained) =
                (vec![(0, now); writers.len()], None, false);
        }
        for (known, writer) in self
            .written
            .iter_mut()
            .zip(writers)
            .filter(|(known, it)| known.0 != it.written)
        {
            (*known, self.are_drained) = ((writer.written, now), false);
        }
        if self.end.is_none_or(|it| it.0 != end) {
            (self.end, self.are_drained) = (Some((end, now)), false);
        }
    }

    fn conclude(&mut self, round: &Round, survey: &TimedSurvey) -> i64 {
        let is_active = |index: &usize| {
            survey.facts.writers[*index].holds_rows
                || !self.is_quiet(self.written[*index].1, round.began)
        };
        let slowest = (0..self.written.len())
            .filter(is_active)
            .map(|it| round.times[it])
            .min();
        let is_quiet = self.end.is_some_and(|it| self.is_quiet(it.1, round.began));
        self.are_drained = slowest.is_none() && is_quiet;
        match slowest {
            Some(time) if is_quiet || !survey.facts.has_untimed => time,
            _ => round.newest.min(slowest.unwrap_or(i64::MAX)),
        }
    }
}

impl Round {
    /// A survey reads the stages in this order, so one can take the round through all of them.
    fn passes(&mut self, survey: &TimedSurvey) -> bool {
        if survey.began < self.opens {
            return false;
        }
        while let Some(hop) = survey.facts.hops.get(self.hop) {
            let targets = self.targets.get_or_insert_with(|| hop.ends.clone());
            // A log that was cut never reaches its old end.
            let mut left = targets.iter().zip(&hop.ends).zip(&hop.positions);
            if left.any(|((target, end), position)| position < target.min(end)) {
                self.stalls = self.stalls.saturating_add(1);
                return false;
            }
            (self.hop, self.targets, self.stalls) = (self.hop + 1, None, 0);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upstream::survey::{Hop, Survey, WriterFacts, WriterTime};

    /// The second, the time of each writer, and the lag. Then the promise, and whether it is idle.
    type Event = (u64, [i64; 2], i64, Option<i64>, bool);

    fn check(kind: &Survey, holds_rows: bool, events: &[Event]) {
        let start = Instant::now();
        let mut promises = Promises::new(0, Duration::from_secs(10));
        for &(second, times, lag, time, is_idle) in events {
            let writer = |time: i64| WriterFacts {
                written: time.unsigned_abs(),
                holds_rows,
                time: WriterTime::Unknown,
            };
            let known = if kind.has_untimed { &[] } else { &times[..] };
            let facts = Survey {
                hops: vec![Hop {
                    ends: vec![9],
                    positions: vec![9 - lag],
                }],
                writers: known.iter().copied().map(writer).collect(),
                ends: vec![times.iter().sum()],
                ..kind.clone()
            };
            let survey = TimedSurvey {
                began: start + Duration::from_secs(second),
                facts,
                times: known.to_vec(),
            };
            let promise = promises.hear(&survey, times[0].max(times[1]), (survey.began, i64::MAX));
            assert_eq!(
                (promise.map(|it| it.time), promises.are_drained()),
                (time, is_idle),
                "at {second}"
            );
        }
    }

    #[test]
    fn a_quiet_writer_holds_time_until_it_has_read_its_input_and_again_after_a_pause() {
        check(
            &Survey::default(),
            false,
            &[
                (0, [5, 50], 0, Some(5), false),
                (11, [5, 50], 0, Some(5), false),
                (99, [5, 50], 1, Some(5), false),
                (100, [5, 50], 0, Some(50), true),
                (101, [5, 90], 0, Some(5), false),
                (102, [5, 90], 0, Some(5), false),
                (111, [5, 95], 0, Some(5), false),
                (112, [60, 95], 0, Some(60), false),
            ],
        );
    }

    #[test]
    fn a_writer_with_open_windows_is_never_left_out() {
        check(
            &Survey::default(),
            true,
            &[0, 20, 40].map(|second| (second, [5, 50], 0, Some(5), false)),
        );
    }

    #[test]
    fn a_time_counts_once_the_rows_before_it_are_copied() {
        check(
            &Survey {
                has_copiers: true,
                ..Survey::default()
            },
            false,
            &[
                (0, [5, 50], 0, None, false),
                (1, [7, 50], 1, None, false),
                (2, [8, 50], 0, Some(5), false),
            ],
        );
    }

    #[test]
    fn writers_without_a_time_must_catch_up_with_a_replay() {
        check(
            &Survey {
                has_untimed: true,
                ..Survey::default()
            },
            false,
            &[
                (0, [5, 50], 0, None, false),
                (9, [5, 60], 0, None, false),
                (10, [5, 70], 1, None, false),
                (11, [5, 80], 0, Some(50), false),
            ],
        );
    }
}
