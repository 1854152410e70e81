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

#[derive(Debug)]
pub(super) struct Clock {
    /// It never moves back.
    pub(super) watermark: i64,
    /// The last mark of each sender, by side and partition.
    marks: [BTreeMap<u32, Mark>; 2],
}

impl Clock {
    pub(super) fn new() -> Clock {
        Clock {
            watermark: UNKNOWN,
            marks: Default::default(),
        }
    }

    pub(super) fn hear(&mut self, side: usize, mark: Mark, operator: &Operator) {
        self.marks[side].insert(mark.partition, mark);
        self.watermark = self.watermark.max(self.progress(operator).watermark);
    }

    pub(super) fn side(&self, side: usize) -> Progress {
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
                is_idle: mark.is_some_and(|mark| mark.is_idle),
                sender: (side, partition),
            }
        };
        // One silent sender decides the result, so the search can end there.
        let heard = (1..partitions).take(marks.len());
        heard.map(of).fold(of(0), Progress::and)
    }

    pub(super) fn progress(&self, operator: &Operator) -> Progress {
        let Operator::Join(join) = operator else {
            return self.side(0);
        };
        let [left, right] = [0, 1].map(|side| {
            let progress = self.side(side);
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
            clock
                .marks
                .get_mut(usize::from(side))?
                .insert(mark.partition, mark);
        }
        Some(clock)
    }
}
