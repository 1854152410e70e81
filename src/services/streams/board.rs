//! What the tasks of one query on one worker share.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use crate::reports::TaskReport;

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
    /// By stage and partition, the time that a source on another worker holds, and when that was.
    pub(crate) remote: BTreeMap<(usize, i32), (i64, Instant)>,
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
}
