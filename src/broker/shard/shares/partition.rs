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

/// The bound on the memory of all share partitions of a core. At the bound, no more partitions are
/// opened, and those with many ranges only redeliver records.
pub(super) const STATE_BYTES_MAX: usize = 256 << 20;
/// The estimated memory of a partition, and of each range of offsets in its state.
const PARTITION_BYTES: usize = 2 << 10;
const RANGE_BYTES: usize = 100;

/// Kafka's share-partition: the state of one group in one partition that this core leads.
pub(super) struct LedShare {
    pub(super) key: PartitionKey,
    /// The leader epoch in which the state was opened.
    pub(super) leader_epoch: LeaderEpoch,
    /// `None` until the progress is loaded from the coordinator, and after the state is closed.
    pub(super) state: RefCell<Option<SharePartition>>,
    pub(super) writes: ProgressWrites,
    /// The fetches that wait for a change of the state.
    pub(super) waiters: Rc<Waiters>,
    /// Notified when the next offset to deliver has moved forward.
    pub(super) advanced: Notify,
    /// The wall-clock time at which the monotonic clock was zero. It converts the end times of
    /// delays. It is read once, so that unchanged delays encode to the same bytes, which the
    /// coordinator does not write again.
    pub(super) zero_ms: i64,
    /// Members take turns, so that they do not read the same batches from the disk.
    pub(super) readers: Rc<Line>,
    /// The next batches that were never delivered.
    pub(super) window: Cell<Option<BatchWindow>>,
    /// When a request last named the partition.
    pub(super) last_used: Cell<Instant>,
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
                stored: Cell::new(0),
                stored_at: Cell::new(now()),
                needed: Cell::new(1),
                closed_with: Cell::new(None),
                moved: Notify::new(),
            },
            waiters: Rc::default(),
            advanced: Notify::new(),
            zero_ms: wall_ms() - millis(now().since_start()),
            readers: Rc::default(),
            window: Cell::new(None),
            last_used: Cell::new(now()),
            memory: CountedBytes::new(core_bytes, PARTITION_BYTES),
        }
    }

    /// Updates the estimate of the partition's memory.
    pub(super) fn count_ranges(&self, ranges: usize) {
        self.memory.set(PARTITION_BYTES + ranges * RANGE_BYTES);
    }

    /// Whether the state may get more ranges. A small state always may.
    pub(super) fn may_grow(&self) -> bool {
        self.memory.total.get() < STATE_BYTES_MAX || self.memory.own.get() < 2 * PARTITION_BYTES
    }

    /// The next offset to deliver. The log may not have it yet. `None` if the state is not loaded,
    /// or is at a limit.
    pub(super) fn next_offset(&self) -> Option<i64> {
        self.state.borrow().as_ref()?.next_offset(0, false)
    }
}

pub(super) fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

/// Numbers the changes of a share partition, and tracks which of them the coordinator has stored.
///
/// 1. A request with number 0 loads the progress.
/// 2. Change 1 is the loaded progress, fitted to the log. No record is lent until it is stored.
/// 3. Two acknowledgements make changes 2 and 3. Each write has the whole progress, so one write
///    with number 3 answers both.
pub(super) struct ProgressWrites {
    /// Identifies this instance of the state to the coordinator, which fences others. Never 0.
    pub(super) writer: i64,
    /// Whether the partition is in its group's queue for the coordinator.
    pub(super) is_queued: Cell<bool>,
    /// The number of the last change.
    changed: Cell<i64>,
    /// The number of the last stored change. Never above `changed`.
    stored: Cell<i64>,
    stored_at: Cell<Instant>,
    /// No record is lent before the change with this number is stored.
    needed: Cell<i64>,
    /// Why the state was closed.
    closed_with: Cell<Option<ErrorCode>>,
    /// Notified when a change is stored, or the state is closed.
    moved: Notify,
}

impl ProgressWrites {
    /// Fails if the state was closed.
    pub(super) fn check_open(&self) -> Result<(), ErrorCode> {
        self.closed_with.get().map_or(Ok(()), Err)
    }

    pub(super) fn close(&self, code: ErrorCode) {
        self.closed_with.set(Some(code));
        self.moved.notify_all();
    }

    pub(super) fn last_change(&self) -> i64 {
        self.changed.get()
    }

    pub(super) fn add_change(&self) {
        self.changed.update(|last| last + 1);
    }

    /// Stops lending until the last change is stored.
    pub(super) fn pause_lending_until_stored(&self) {
        self.needed.set(self.changed.get());
    }

    pub(super) fn may_lend(&self) -> bool {
        self.stored.get() >= self.needed.get()
    }

    pub(super) fn are_stored(&self) -> bool {
        self.stored.get() == self.changed.get()
    }

    pub(super) fn last_stored(&self) -> Instant {
        self.stored_at.get()
    }

    pub(super) fn set_stored(&self, change: i64) {
        assert!(
            (self.stored.get()..=self.changed.get()).contains(&change),
            "change {change} is out of order"
        );
        self.stored.set(change);
        self.stored_at.set(now());
        self.moved.notify_all();
    }

    /// Waits until a change is durable. Fails if the state is closed before that.
    pub(super) async fn wait_until_stored(&self, change: i64) -> Result<(), ErrorCode> {
        while self.stored.get() < change {
            self.check_open()?;
            self.moved.notified().await;
        }
        Ok(())
    }

    /// Waits until the change is stored that lending waits for.
    pub(super) async fn wait_until_lendable(&self) -> Result<(), ErrorCode> {
        self.wait_until_stored(self.needed.get()).await
    }
}

/// A change of a share partition that is not known to be durable yet.
pub(super) struct PendingWrite {
    pub(super) share: Rc<LedShare>,
    /// See [`ProgressWrites`].
    pub(super) change: i64,
}

/// Bytes that count toward a core's total until this is dropped.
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
        let before = self.own.replace(bytes);
        self.total.update(|total| total + bytes - before);
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.set(0);
    }
}
