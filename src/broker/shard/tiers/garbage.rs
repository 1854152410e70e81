//! Deletes the files that a commit has replaced. The queue is only in memory: after a crash, a
//! sweep finds the files.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use streambus_shards::{Instant, now, sleep};

use super::bucket::Bucket;

/// How long a replaced file stays. Within this time, other nodes learn of the commit, and downloads
/// of the file end.
const GRACE: Duration = Duration::from_secs(10);
/// The pause between deletions, so that one request deletes the files of several commits.
const DELETE_EVERY: Duration = Duration::from_secs(2);
/// The queue accepts no more files once it has this many, which take about 8 MB.
const NAMES_MAX: usize = 50_000;

/// The files of one core that wait for their deletion.
#[derive(Default)]
pub(super) struct Garbage {
    /// In the order in which the files are due.
    queue: RefCell<VecDeque<GarbageFile>>,
}

struct GarbageFile {
    due: Instant,
    name: String,
}

impl Garbage {
    pub(super) fn has_room(&self) -> bool {
        self.queue.borrow().len() < NAMES_MAX
    }

    /// Queues files for deletion after [`GRACE`]. Returns `false`, and queues none, if the queue is
    /// full.
    pub(super) fn add(&self, names: Vec<String>) -> bool {
        if !self.has_room() {
            return false;
        }
        self.push_back(names, now() + GRACE);
        true
    }

    fn push_back(&self, names: Vec<String>, due: Instant) {
        let files = names.into_iter().map(|name| GarbageFile { due, name });
        self.queue.borrow_mut().extend(files);
    }

    /// Removes at most `count_max` files that are due from the queue.
    fn take_due(&self, count_max: usize) -> Vec<String> {
        let mut queue = self.queue.borrow_mut();
        let mut names = Vec::new();
        while names.len() < count_max
            && let Some(file) = queue.pop_front_if(|file| file.due <= now())
        {
            names.push(file.name);
        }
        names
    }

    /// Deletes the queued files as they become due, for as long as the keeper runs.
    pub(super) async fn delete_when_due(&self, bucket: &Bucket) {
        loop {
            let most = bucket.names_per_delete_max();
            let names = self.take_due(most);
            let is_deleted = bucket.remove(names.clone()).await.is_ok();
            let has_more = is_deleted && names.len() == most;
            if !is_deleted {
                // The files go to the back, so that one which the store refuses delays no others.
                let due = self.queue.borrow().back().map_or_else(now, |last| last.due);
                self.push_back(names, due);
            }
            if !has_more {
                sleep(DELETE_EVERY).await;
            }
        }
    }
}
