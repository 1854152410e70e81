//! How far the application has come in a partition. Only this is ever committed.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use std::sync::{Arc, Mutex};

use streambus_proto::ids::Offset;

use crate::app::lock;
use crate::consumer::Bookmark;
use crate::member::GroupMetadata;
use crate::partition::TopicPartition;

/// Set beside the offset, so that no record slips out while its partition is given up.
const CLOSED: u64 = 1 << 63;

#[derive(Debug)]
pub(super) struct ReadCursor {
    /// The offset behind the records that the application has taken.
    taken: AtomicU64,
    /// The same for those that it has finished, or has committed itself.
    settled: AtomicU64,
    /// The end of the chunk that is being taken. It has the epochs of the offsets above.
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
            epochs: Mutex::new(bookmark),
        })
    }

    /// Moves on to `next`, unless the cursor is closed.
    pub(super) fn take(&self, next: Offset) -> bool {
        let taken = self.taken.load(Acquire) & !CLOSED;
        // Only the application moves it, so a failure means a close.
        self.taken
            .compare_exchange(taken, number(next), AcqRel, Acquire)
            .is_ok()
    }

    /// Moves over offsets that have no record for the application.
    pub(super) fn pass(&self, next: Offset) {
        let was_settled = self.is_settled();
        // After a cut, a rewind must not jump over the new records.
        if self.take(next) && (was_settled || next < self.settled()) {
            self.settle(next);
        }
    }

    pub(super) fn close(&self) {
        self.taken.fetch_or(CLOSED, AcqRel);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.taken.load(Acquire) & CLOSED != 0
    }

    /// Takes back what is not settled.
    pub(super) fn rewind(&self) {
        let settled = self.settled.load(Acquire);
        let _ = self
            .taken
            .try_update(AcqRel, Acquire, |taken| Some(taken & CLOSED | settled));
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
        self.taken() == self.settled()
    }

    pub(super) fn bookmark(&self, offset: Offset) -> Bookmark {
        lock(&self.epochs).at(offset)
    }
}

/// Positions that are about to be committed.
#[derive(Debug)]
pub(in crate::app) struct TakenPositions {
    /// The member at the time when it had these partitions.
    pub(in crate::app) member: Option<GroupMetadata>,
    pub(super) places: BTreeMap<TopicPartition, (Arc<ReadCursor>, Bookmark)>,
}

impl TakenPositions {
    pub(in crate::app) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(in crate::app) fn bookmarks(&self) -> BTreeMap<TopicPartition, Bookmark> {
        let places = self.places.iter();
        places
            .map(|(partition, (_, at))| (partition.clone(), at.clone()))
            .collect()
    }

    pub(in crate::app) fn settle(&self) {
        for (cursor, at) in self.places.values() {
            cursor.settle(at.offset());
        }
    }
}
