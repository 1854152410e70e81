//! The event time of a stage with state, from the watermarks of its senders.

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

#[derive(Debug)]
pub(super) struct Clock {
    /// It never moves back.
    pub(super) watermark: i64,
    /// The last mark of each sender, by side and partition.
    marks: [BTreeMap<u32, Mark>; 2],
    /// Until it is over, idle senders hold time back too. It is not stored: a restore begins one.
    grace: Grace,
}

impl Clock {
    pub(super) fn new() -> Clock {
        Clock {
            watermark: UNKNOWN,
            marks: Default::default(),
            grace: Grace::Over,
        }
    }

    pub(super) fn hear(&mut self, side: usize, mark: Mark, operator: &Operator) {
        // The table of a look-up does not move the stage's time.
        let sides = 0..=usize::from(matches!(operator, Operator::Join(_)));
        let wakes = !mark.is_idle && sides.contains(&side) && self.side(side).is_idle;
        self.marks[side].insert(mark.partition, mark);
        if wakes && self.grace == Grace::Over {
            self.grace = Grace::Due;
        } else if sides.into_iter().all(|side| self.side(side).is_idle) {
            self.grace = Grace::Over;
        }
        self.watermark = self.watermark.max(self.progress(operator).watermark);
    }

    /// Ends a grace that has lasted `timeout`. Returns whether the watermark has moved.
    pub(super) fn tick(&mut self, now_ms: i64, timeout: i64, operator: &Operator) -> bool {
        let since_ms = match self.grace {
            Grace::Over => return false,
            Grace::Due => now_ms,
            Grace::Since(since_ms) => since_ms.min(now_ms),
        };
        if now_ms.saturating_sub(since_ms).saturating_mul(1000) < timeout {
            self.grace = Grace::Since(since_ms);
            return false;
        }
        self.grace = Grace::Over;
        let before = self.watermark;
        self.watermark = before.max(self.progress(operator).watermark);
        self.watermark > before
    }

    pub(super) fn side(&self, side: usize) -> Progress {
        self.senders(side, Grace::Over)
    }

    fn senders(&self, side: usize, grace: Grace) -> Progress {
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
                is_idle: grace == Grace::Over && mark.is_some_and(|mark| mark.is_idle),
                sender: (side, partition),
            }
        };
        // One silent sender decides the result, so the search can end there.
        let heard = (1..partitions).take(marks.len());
        heard.map(of).fold(of(0), Progress::and)
    }

    pub(super) fn progress(&self, operator: &Operator) -> Progress {
        let Operator::Join(join) = operator else {
            return self.senders(0, self.grace);
        };
        let [left, right] = [0, 1].map(|side| {
            let progress = self.senders(side, self.grace);
            // An inner join has no result before both sides have rows, so waiting loses nothing.
            let waits = !join.is_outer && progress.watermark == UNKNOWN;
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
            }
            clock
                .marks
                .get_mut(usize::from(side))?
                .insert(mark.partition, mark);
        }
        Some(clock)
    }
}
