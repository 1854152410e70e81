//! What the lanes of a device do besides commits, so that a slow commit can name a suspect.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::DiskScheduler;
use crate::time::{Instant, now};

/// Work that may delay commits. The rarer kinds come first: they are the better suspects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskActivity {
    /// Tables or log files are deleted.
    Deletion,
    /// A log file is created, filled with zeros, or reused.
    LogFile,
    /// The kernel provides memory for the log.
    Memory,
    /// A memtable is written into tables.
    Flush,
    /// Tables are merged, rewritten or compacted.
    Merge,
    /// Tables are read for consumers or replicas, or verified.
    Read,
}

impl DiskActivity {
    /// All kinds, in their order.
    pub const ALL: [DiskActivity; 6] = [
        DiskActivity::Deletion,
        DiskActivity::LogFile,
        DiskActivity::Memory,
        DiskActivity::Flush,
        DiskActivity::Merge,
        DiskActivity::Read,
    ];
}

/// For each kind: how many are under way, and when the last one ended.
#[derive(Debug, Default)]
pub(super) struct Activities([(AtomicU64, AtomicU64); DiskActivity::ALL.len()]);

/// An activity lasts until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct ActivityUnderWay(Arc<DiskScheduler>, DiskActivity);

impl DiskScheduler {
    /// Begins an activity.
    pub fn during(self: &Arc<Self>, activity: DiskActivity) -> ActivityUnderWay {
        self.activities.0[activity as usize].0.fetch_add(1, Relaxed);
        ActivityUnderWay(Arc::clone(self), activity)
    }

    /// The first kind that was under way at any time after `since`.
    pub fn activity_since(&self, since: Instant) -> Option<DiskActivity> {
        DiskActivity::ALL.into_iter().find(|activity| {
            let (under_way, ended_ns) = &self.activities.0[*activity as usize];
            under_way.load(Relaxed) > 0 || ended_ns.load(Relaxed) > since.as_nanos()
        })
    }
}

impl Drop for ActivityUnderWay {
    fn drop(&mut self) {
        let (under_way, ended_ns) = &self.0.activities.0[self.1 as usize];
        ended_ns.store(now().as_nanos(), Relaxed);
        under_way.fetch_sub(1, Relaxed);
    }
}
