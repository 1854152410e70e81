//! Deletes the files that a commit has made needless. After a crash, a sweep finds them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use streambus_shards::{Instant, now, sleep};

use super::bucket::Bucket;

/// Other nodes learn of the commit within this time, and begun downloads end.
const GRACE: Duration = Duration::from_secs(10);
/// One request then deletes the files of several commits.
const DELETE_EVERY: Duration = Duration::from_secs(2);
/// About 8 MB.
const NAMES_MAX: usize = 50_000;

/// The files of one core that wait for their deletion, oldest first.
#[derive(Default)]
pub(super) struct Garbage(RefCell<VecDeque<(Instant, String)>>);

impl Garbage {
    pub(super) fn has_room(&self) -> bool {
        self.0.borrow().len() < NAMES_MAX
    }

    /// Returns whether there was room.
    pub(super) fn add(&self, names: Vec<String>) -> bool {
        let due = now() + GRACE;
        let has_room = self.has_room();
        let names = names.into_iter().filter(|_| has_room);
        self.0.borrow_mut().extend(names.map(|name| (due, name)));
        has_room
    }

    pub(super) async fn delete_when_due(&self, bucket: &Bucket) {
        loop {
            let most = bucket.deleted_at_once();
            let mut names = Vec::new();
            while names.len() < most && self.0.borrow().front().is_some_and(|it| it.0 <= now()) {
                names.extend(self.0.borrow_mut().pop_front().map(|(_, name)| name));
            }
            let is_deleted = bucket.remove(names.clone()).await.is_ok();
            let has_more = is_deleted && names.len() == most;
            if !is_deleted {
                // They go to the end, so that a file that the store refuses holds up no other.
                let mut waiting = self.0.borrow_mut();
                let due = waiting.back().map_or_else(now, |last| last.0);
                waiting.extend(names.into_iter().map(|name| (due, name)));
            }
            if !has_more {
                sleep(DELETE_EVERY).await;
            }
        }
    }
}
