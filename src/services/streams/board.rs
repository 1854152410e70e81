//! What the tasks of one query on one worker share.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use crate::reports::{TaskPhase, TaskReport};

/// How far a source may be ahead of another in event time before it waits.
const AHEAD_MS_MAX: i64 = 1_000;

/// Tasks post their reports here. No data core touches it.
#[derive(Default)]
pub(crate) struct Board(Mutex<Postings>);

#[derive(Default)]
pub(crate) struct Postings {
    /// By a number for each start of a task, because a stopping task and its successor overlap.
    pub(crate) tasks: BTreeMap<u64, TaskReport>,
    /// Why the worker is not in the group of a stage.
    pub(crate) errors: BTreeMap<usize, String>,
    /// Why the query must pause. Its tasks stop at once.
    pub(crate) halt: Option<String>,
    started: u64,
}

impl Board {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Postings> {
        streambus_runtime::lock(&self.0)
    }

    /// Returns the number of the new task.
    pub(crate) fn add(&self, stage: usize, partition: i32) -> u64 {
        let mut postings = self.lock();
        postings.started += 1;
        let number = postings.started;
        let report = TaskReport {
            stage,
            partition,
            ..TaskReport::default()
        };
        postings.tasks.insert(number, report);
        number
    }

    pub(crate) fn post(&self, number: u64, change: impl FnOnce(&mut TaskReport)) {
        self.lock().tasks.get_mut(&number).map(change);
    }

    /// The first reason stays.
    pub(crate) fn halt(&self, reason: String) {
        self.lock().halt.get_or_insert(reason);
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.lock().halt.is_some()
    }

    /// Whether a source with this watermark should wait for another that has records to read. What
    /// it sent now would only wait in the next stage's state. The slowest never waits.
    pub(crate) fn is_ahead(&self, watermark_ms: i64, is_source: impl Fn(usize) -> bool) -> bool {
        self.lock().tasks.values().any(|other| {
            let is_reading = other.phase == TaskPhase::Running && !other.is_at_end;
            let limit = other
                .status
                .watermark_ms
                .map(|it| it.saturating_add(AHEAD_MS_MAX));
            is_source(other.stage) && is_reading && limit.is_some_and(|limit| limit < watermark_ms)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_waits_only_for_one_that_is_behind_and_reads() {
        use TaskPhase::{Failing, Running};
        for (stage, phase, is_at_end, watermark_ms, waits) in [
            (0, Running, false, Some(0), true),
            (0, Running, false, Some(4_000), false),
            (0, Running, false, Some(i64::MAX), false),
            (0, Running, false, None, false),
            (0, Running, true, Some(0), false),
            (0, Failing, false, Some(0), false),
            (1, Running, false, Some(0), false),
        ] {
            let board = Board::default();
            board.post(board.add(stage, 0), |task| {
                (task.phase, task.is_at_end) = (phase, is_at_end);
                task.status.watermark_ms = watermark_ms;
            });
            assert_eq!(
                board.is_ahead(5_000, |stage| stage == 0),
                waits,
                "{watermark_ms:?}"
            );
        }
    }
}
