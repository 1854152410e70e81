//! One share group's state in one partition.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::LeaderEpoch;
use streambus_rules::shares::SharePartition;
use streambus_shards::sync::{Line, Notify};
use streambus_shards::{Instant, now, rng_u64, wall_ms};
use streambus_storage::PartitionKey;

use super::window::BatchWindow;
use crate::waiters::Waiters;

/// With this much state, a core opens no partitions. Those with many ranges then deliver only
/// records that they have delivered before.
pub(super) const STATE_BYTES_MAX: usize = 256 << 20;
/// About the memory for a partition, and for each of its ranges.
const PARTITION_BYTES: usize = 2 << 10;
const RANGE_BYTES: usize = 100;

pub(super) struct LedShare {
    pub(super) key: PartitionKey,
    /// The epoch in which it was opened.
    pub(super) leader_epoch: LeaderEpoch,
    /// `None` until the coordinator has answered, and after the end.
    pub(super) state: RefCell<Option<SharePartition>>,
    pub(super) writes: ProgressWrites,
    /// The fetches that wait for a change of the state.
    pub(super) waiters: Rc<Waiters>,
    /// Notified when its first waiting record waits no more.
    pub(super) advanced: Notify,
    /// The wall clock at the monotonic clock's zero. It is read once, so that the same delays have
    /// the same bytes, which the coordinator does not write again.
    pub(super) zero_ms: i64,
    /// Members take turns, so that they do not read the same batches from the disk.
    pub(super) readers: Rc<Line>,
    /// The next batches that were never delivered.
    pub(super) window: Cell<Option<BatchWindow>>,
    /// When a request last named it.
    pub(super) used: Cell<Instant>,
    memory: CountedBytes,
}

impl LedShare {
    pub(super) fn new(
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        core_bytes: &Rc<Cell<usize>>,
    ) -> LedShare {
        LedShare {
            key,
            leader_epoch,
            state: RefCell::new(None),
            writes: ProgressWrites {
                writer: rng_u64().cast_signed() | 1,
                is_queued: Cell::new(false),
                changed: Cell::new(0),
                stored: Cell::new((0, now())),
                needed: Cell::new(1),
                ended: Cell::new(None),
                moved: Notify::new(),
            },
            waiters: Rc::default(),
            advanced: Notify::new(),
            zero_ms: wall_ms() - millis(now().since_start()),
            readers: Rc::default(),
            window: Cell::new(None),
            used: Cell::new(now()),
            memory: CountedBytes::new(core_bytes, PARTITION_BYTES),
        }
    }

    pub(super) fn count_ranges(&self, ranges: usize) {
        self.memory.set(PARTITION_BYTES + ranges * RANGE_BYTES);
    }

    /// Whether the core has memory for more of its ranges.
    pub(super) fn may_grow(&self) -> bool {
        self.memory.total.get() < STATE_BYTES_MAX || self.memory.own.get() < 2 * PARTITION_BYTES
    }

    /// The offset that the next member gets, if the log has it.
    pub(super) fn next_offset(&self) -> Option<i64> {
        self.state.borrow().as_ref()?.next_offset(0, false)
    }
}

pub(super) fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// Numbers the changes of a partition, and knows which of them are durable. Number 0 opens it.
pub(super) struct ProgressWrites {
    /// Identifies this state to the coordinator. Never 0.
    pub(super) writer: i64,
    pub(super) is_queued: Cell<bool>,
    changed: Cell<i64>,
    /// Never after `changed`.
    stored: Cell<(i64, Instant)>,
    /// No record is lent before this change is stored.
    needed: Cell<i64>,
    ended: Cell<Option<ErrorCode>>,
    moved: Notify,
}

impl ProgressWrites {
    /// Fails once the state was dropped.
    pub(super) fn check(&self) -> Result<(), ErrorCode> {
        self.ended.get().map_or(Ok(()), Err)
    }

    pub(super) fn end(&self, code: ErrorCode) {
        self.ended.set(Some(code));
        self.moved.notify_all();
    }

    pub(super) fn last_change(&self) -> i64 {
        self.changed.get()
    }

    pub(super) fn add_change(&self) {
        self.changed.update(|last| last + 1);
    }

    /// Stops lending until the last change is stored.
    pub(super) fn doubt(&self) {
        self.needed.set(self.changed.get());
    }

    pub(super) fn may_lend(&self) -> bool {
        self.stored.get().0 >= self.needed.get()
    }

    pub(super) fn are_stored(&self) -> bool {
        self.stored.get().0 == self.changed.get()
    }

    pub(super) fn last_stored(&self) -> Instant {
        self.stored.get().1
    }

    pub(super) fn set_stored(&self, change: i64) {
        assert!(
            (self.stored.get().0..=self.changed.get()).contains(&change),
            "change {change} is out of order"
        );
        self.stored.set((change, now()));
        self.moved.notify_all();
    }

    /// Waits until a change is durable, or may never be.
    pub(super) async fn stored(&self, change: i64) -> Result<(), ErrorCode> {
        while self.stored.get().0 < change {
            self.check()?;
            self.moved.notified().await;
        }
        Ok(())
    }

    /// Waits until the coordinator has answered the last doubt.
    pub(super) async fn confirmed(&self) -> Result<(), ErrorCode> {
        self.stored(self.needed.get()).await
    }
}

/// A part of a core's total, until it is dropped.
pub(super) struct CountedBytes {
    total: Rc<Cell<usize>>,
    own: Cell<usize>,
}

impl CountedBytes {
    pub(super) fn new(total: &Rc<Cell<usize>>, bytes: usize) -> CountedBytes {
        total.update(|total| total + bytes);
        CountedBytes {
            total: Rc::clone(total),
            own: Cell::new(bytes),
        }
    }

    fn set(&self, bytes: usize) {
        self.total
            .update(|total| total + bytes - self.own.replace(bytes));
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.set(0);
    }
}
