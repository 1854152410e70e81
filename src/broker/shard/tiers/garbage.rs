//! Deletes the files that a commit has made needless. After a crash, a sweep finds them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use streambus_shards::{Instant, now, sleep};

use super::bucket::Bucket;

/// Other nodes learn of the commit within this time, and begun downloads end.
const GRACE: Duration = Duration::from_secs(10);
/// One request then deletes the files of several commits.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// About 8 MB.
const NAMES_MAX: usize = 50_000;
/// What S3 deletes with one request.
const DELETED_AT_ONCE: usize = 1_000;

/// The files of one core that wait for their deletion, oldest first.
#[derive(Default)]
pub(super) struct Garbage(RefCell<VecDeque<(Instant, String)>>);

impl Garbage {
    pub(super) fn has_room(&self) -> bool {
        self.0.borrow().len() < NAMES_MAX
    }

    /// Returns whether there was room.
    pub(super) fn add(&self, names: Vec<String>) -> bool {
        let (due, has_room) = (now() + GRACE, self.has_room());
        self.0.borrow_mut().extend(
            names
                .into_iter()
                .filter(|_| has_room)
                .map(|name| (due, name)),
        );
        has_room
    }

    pub(super) async fn keep_deleting(&self, bucket: &Bucket) {
        loop {
            let count = self
                .0
                .borrow()
                .partition_point(|(due, _)| *due <= now())
                .min(DELETED_AT_ONCE);
            let names = self
                .0
                .borrow()
                .iter()
                .take(count)
                .map(|(_, name)| name.clone())
                .collect();
            let is_deleted = bucket.remove(names).await.is_ok();
            if is_deleted {
                self.0.borrow_mut().drain(..count);
            }
            if !is_deleted || count < DELETED_AT_ONCE {
                sleep(LOOK_EVERY).await;
            }
        }
    }
}
