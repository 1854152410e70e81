//! The event time of a stage with state, from the watermarks of its senders.
//!
//! An idle mark grows old: records may have come while its sender was paused, dead or slow. So it
//! counts only if its position is the end of the sender's input, as seen after the rows in question
//! were fetched. All that was stored before those rows has then been heard.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::shuffle::{Mark, UNKNOWN};
use crate::plan::Operator;
use crate::values::codec::{self, Reader};

/// How far one or more senders have come.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Progress {
    pub(super) watermark: i64,
    pub(super) is_idle: bool,
    /// The side and the partition that set it.
    pub(super) sender: (usize, u32),
}

impl Progress {
    /// The slowest active sender counts. If all are idle, the fastest does, so that the result does
    /// not depend on which fell idle first.
    fn and(self, other: Progress) -> Progress {
        let takes_other = match (self.is_idle, other.is_idle) {
            (false, false) => other.watermark < self.watermark,
            (true, true) => other.watermark > self.watermark,
            (is_idle, _) => is_idle,
        };
        if takes_other { other } else { self }
    }
}

/// After a pause, records reach the partitions at about the same time, but one sender reports
/// first. If the others still counted as idle, its time would make their records late.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Grace {
    Over,
    /// It begins with the next tick.
    Due,
    Since(i64),
}

impl Grace {
    /// Returns whether it has ended now.
    fn tick(&mut self, now_ms: i64, timeout: i64) -> bool {
        let since_ms = match *self {
            Grace::Over => return false,
            Grace::Due => now_ms,
            Grace::Since(since_ms) => since_ms.min(now_ms),
        };
        let ends = now_ms.saturating_sub(since_ms).saturating_mul(1000) >= timeout;
        *self = if ends {
            Grace::Over
        } else {
            Grace::Since(since_ms)
        };
        ends
    }
}

/// The positions that idle senders must have reached.
#[derive(Debug, PartialEq)]
pub(super) enum Ends {
    Unknown,
    /// Any will do, because the senders run in the same process and have just reported.
    Trusted,
    /// By side and partition.
    Known(Vec<Vec<i64>>),
}

#[derive(Debug)]
pub(super) struct Clock {
    /// It never moves back.
    pub(super) watermark: i64,
    /// The last mark of each sender, by side and partition.
    marks: [BTreeMap<u32, Mark>; 2],
    /// Until it is over, idle senders hold time back too. It is not stored: a restore begins one.
    grace: Grace,
    /// Marks of plan version 1 have no position. A restored table has this long to renew them.
    renewal: Grace,
    ends: Ends,
    /// The progress of the second side. Each row of a look-up asks for it.
    table: Cell<Option<Progress>>,
}

impl Clock {
    pub(super) fn new() -> Clock {
        Clock {
            watermark: UNKNOWN,
            marks: Default::default(),
            grace: Grace::Over,
            renewal: Grace::Over,
            ends: Ends::Unknown,
            table: Cell::new(None),
        }
    }

    pub(super) fn hear(&mut self, side: usize, mark: Mark, operator: &Operator) {
        let mut sides = operator.timed_sides();
        let wakes = !mark.is_idle && sides.contains(&side) && self.claims_idle(side);
        self.marks[side].insert(mark.partition, mark);
        if wakes && self.grace == Grace::Over {
            self.grace = Grace::Due;
        } else if sides.all(|side| self.claims_idle(side)) {
            self.grace = Grace::Over;
        }
        self.update(operator);
    }

    fn update(&mut self, operator: &Operator) {
        self.table.set(None);
        self.watermark = self.watermark.max(self.progress(operator).watermark);
    }

    pub(super) fn forget_ends(&mut self) {
        self.ends = Ends::Unknown;
        self.table.set(None);
    }

    pub(super) fn wants_ends(&self) -> bool {
        self.ends == Ends::Unknown
            && self
                .marks
                .iter()
                .flatten()
                .any(|it| it.1.position.is_some())
    }

    pub(super) fn set_ends(&mut self, ends: Ends, operator: &Operator) {
        self.ends = ends;
        self.update(operator);
    }

    /// The position in the last mark of each sender.
    pub(super) fn positions(&self, side: usize) -> impl Iterator<Item = i64> {
        self.marks[side]
            .values()
            .map(|mark| mark.position.unwrap_or(0))
    }

    /// Ends a grace that has lasted `timeout`. Returns whether rows may be due now.
    pub(super) fn tick(&mut self, now_ms: i64, timeout: i64, operator: &Operator) -> bool {
        let has_ended = [&mut self.grace, &mut self.renewal]
            .map(|it| it.tick(now_ms, timeout))
            .contains(&true);
        if has_ended {
            self.update(operator);
        }
        has_ended
    }

    pub(super) fn side(&self, side: usize) -> Progress {
        self.senders(side, Grace::Over)
    }

    pub(super) fn table(&self) -> Progress {
        let progress = self
            .table
            .get()
            .unwrap_or_else(|| self.senders(1, self.renewal));
        self.table.set(Some(progress));
        progress
    }

    fn claims_idle(&self, side: usize) -> bool {
        self.combined(side, |mark| mark.is_idle).is_idle
    }

    fn senders(&self, side: usize, grace: Grace) -> Progress {
        let is_current = |mark: &Mark| match (mark.position, &self.ends) {
            (None, _) | (_, Ends::Trusted) => true,
            (_, Ends::Unknown) => false,
            (Some(position), Ends::Known(ends)) => {
                let end = ends
                    .get(side)
                    .and_then(|all| all.get(mark.partition as usize));
                end.is_some_and(|end| position >= *end)
            }
        };
        self.combined(side, |mark| {
            grace == Grace::Over && mark.is_idle && is_current(mark)
        })
    }

    fn combined(&self, side: usize, is_idle: impl Fn(&Mark) -> bool) -> Progress {
        let marks = &self.marks[side];
        let partitions = marks
            .values()
            .map(|mark| mark.partitions)
            .max()
            .unwrap_or(1);
        let of = |partition: u32| {
            let mark = marks.get(&partition);
            Progress {
                watermark: mark.map_or(UNKNOWN, |mark| mark.watermark),
                is_idle: mark.is_some_and(&is_idle),
                sender: (side, partition),
            }
        };
        // One silent sender decides the result, so the search can end there.
        let heard = (1..partitions).take(marks.len());
        heard.map(of).fold(of(0), Progress::and)
    }

    pub(super) fn progress(&self, operator: &Operator) -> Progress {
        if operator.timed_sides().len() == 1 {
            return self.senders(0, self.grace);
        }
        let is_inner = matches!(operator, Operator::Join(join) if !join.is_outer);
        let [left, right] = [0, 1].map(|side| {
            let progress = self.senders(side, self.grace);
            // An inner join has no result before both sides have rows, so waiting loses nothing.
            let waits = is_inner && progress.watermark == UNKNOWN;
            Progress {
                is_idle: progress.is_idle && !waits,
                ..progress
            }
        });
        left.and(right)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        codec::put_int(self.watermark, &mut out);
        for (side, marks) in (0..).zip(&self.marks) {
            for mark in marks.values() {
                out.push(side);
                mark.put(&mut out);
            }
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Clock> {
        let mut reader = Reader(bytes);
        let mut clock = Clock {
            watermark: reader.int()?,
            ..Clock::new()
        };
        while let Some(side) = reader.byte() {
            let mark = Mark::take(&mut reader)?;
            if !mark.is_idle {
                clock.grace = Grace::Due;
            } else if side == 1 && mark.position.is_none() {
                clock.renewal = Grace::Due;
            }
            clock
                .marks
                .get_mut(usize::from(side))?
                .insert(mark.partition, mark);
        }
        Some(clock)
    }
}
