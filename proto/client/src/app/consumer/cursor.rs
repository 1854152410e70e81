//! How far the application has come in a partition. Only this is ever committed.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use std::sync::{Arc, Mutex};

use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;

use crate::consumer::Bookmark;
use crate::engine::group::Bookmarks;
use crate::engine::lock;
use crate::partition::TopicPartition;

/// Set beside the offset, so that no record slips out while its partition is given up.
const CLOSED: u64 = 1 << 63;

#[derive(Debug)]
pub(super) struct ReadCursor {
    /// The offset behind the records that the application has taken.
    taken: AtomicU64,
    /// The same for those that it has finished, or has committed itself.
    settled: AtomicU64,
    /// The offset right behind the last record that it has taken. Only markers lie up to `taken`.
    behind_record: AtomicU64,
    /// The end of the chunk that is being taken. It has the topic and the epochs of the offsets
    /// above. They change their topic only under this lock.
    pub(super) epochs: Mutex<Bookmark>,
}

fn number(offset: Offset) -> u64 {
    offset.0.max(0).unsigned_abs()
}

fn offset(number: u64) -> Offset {
    Offset((number & !CLOSED).cast_signed())
}

impl ReadCursor {
    pub(super) fn at(bookmark: Bookmark) -> Arc<ReadCursor> {
        Arc::new(ReadCursor {
            taken: AtomicU64::new(number(bookmark.offset())),
            settled: AtomicU64::new(number(bookmark.offset())),
            behind_record: AtomicU64::new(u64::MAX),
            epochs: Mutex::new(bookmark),
        })
    }

    /// Moves over the record at `offset` on to `next`, unless the cursor is closed.
    pub(super) fn take_record(&self, offset: Offset, next: Offset) -> bool {
        let is_taken = self.take(next);
        if is_taken {
            self.behind_record.store(number(offset) + 1, Release);
        }
        is_taken
    }

    fn take(&self, next: Offset) -> bool {
        let taken = self.taken.load(Acquire) & !CLOSED;
        // Only the application moves it, so a failure means a close.
        self.taken
            .compare_exchange(taken, number(next), AcqRel, Acquire)
            .is_ok()
    }

    /// Moves over offsets that have no record for the application, unless the cursor is closed.
    pub(super) fn pass(&self, next: Offset, is_new_topic: bool) -> bool {
        let was_settled = is_new_topic || self.is_settled();
        // After a cut, a rewind must not jump over the new records.
        let is_back = is_new_topic || next < self.taken();
        let has_passed = self.take(next);
        if has_passed && is_back {
            self.behind_record.store(u64::MAX, Release);
        }
        if has_passed && (was_settled || next < self.settled()) {
            self.settle(next);
        }
        has_passed
    }

    pub(super) fn close(&self) {
        self.taken.fetch_or(CLOSED, AcqRel);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.taken.load(Acquire) & CLOSED != 0
    }

    /// Takes back what is not settled. Returns whether the position has moved.
    pub(super) fn rewind(&self) -> bool {
        let settled = self.settled.load(Acquire);
        self.behind_record.store(u64::MAX, Release);
        let back = |taken| (taken & !CLOSED != settled).then_some(taken & CLOSED | settled);
        self.taken.try_update(AcqRel, Acquire, back).is_ok()
    }

    /// Settles at a position that was committed, if it is one of this cursor's topic and history.
    pub(super) fn settle_at(&self, at: &Bookmark) -> bool {
        let epochs = lock(&self.epochs);
        let own = epochs.at(at.offset());
        let taken = self.taken();
        let epochs_differ = own
            .leader_epoch()
            .zip(at.leader_epoch())
            .is_some_and(|(own, its)| own != its);
        let is_own = own.topic_id() == at.topic_id() && !epochs_differ;
        let covers_all = number(at.offset()) >= self.behind_record.load(Acquire);
        if is_own {
            self.settle(if covers_all {
                taken.max(at.offset())
            } else {
                at.offset()
            });
        }
        is_own
    }

    pub(super) fn settle(&self, offset: Offset) {
        self.settled.store(number(offset), Release);
    }

    pub(super) fn taken(&self) -> Offset {
        offset(self.taken.load(Acquire))
    }

    pub(super) fn settled(&self) -> Offset {
        offset(self.settled.load(Acquire))
    }

    pub(super) fn is_settled(&self) -> bool {
        self.taken() <= self.settled()
    }

    pub(super) fn bookmark(&self, offset: impl FnOnce(&ReadCursor) -> Offset) -> Bookmark {
        let epochs = lock(&self.epochs);
        epochs.at(offset(self))
    }
}

/// Positions that are about to be committed.
#[derive(Debug)]
pub(super) struct TakenPositions {
    /// Positions that are taken later have a higher number.
    pub(super) number: u64,
    pub(super) places: BTreeMap<TopicPartition, (Arc<ReadCursor>, Bookmark)>,
}

impl TakenPositions {
    pub(super) fn bookmarks(&self) -> Bookmarks {
        let places = self.places.iter();
        places
            .map(|(partition, (_, at))| (partition.clone(), at.clone()))
            .inserted()
    }

    pub(super) fn settle(&self) {
        for (cursor, at) in self.places.values() {
            cursor.settle(at.offset());
        }
    }
}
