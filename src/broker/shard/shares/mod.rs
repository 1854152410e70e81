//! Share groups (KIP-932) in the partitions that this core leads.
//!
//! `rules::shares` decides which member acquires which records. This module reads those records,
//! and stores each group's progress with its coordinator. To **lend** a record is to let a member
//! acquire it. The **progress** is Kafka's share-partition state: the start offset, and the
//! delivery state of the records after it.
//!
//! No state of a share group is kept in a hosted partition, so produce and fetch pay nothing for
//! it. A group is in memory from its first fetch until it has been idle for a minute.
//!
//! | To find out | Look in |
//! |---|---|
//! | what a request does, and what it waits for | `exchange.rs` |
//! | which batches a member gets | `lend.rs`, `window.rs` |
//! | how progress is loaded, fitted to the log, and stored | `store.rs` |
//! | how the coordinator learns where records wait | `backlog.rs` |
//! | how dead letters are written | `letters.rs` |

mod backlog;
mod exchange;
mod lend;
mod letters;
mod partition;
mod settings;
mod store;
mod window;

use std::cell::{Cell, Ref, RefCell};
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::time::Duration;

use streambus_metadata::tables::MirrorTopic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{joined, split_marked};
use streambus_rules::shares::SharePartition;
use streambus_shards::sync::{Notify, either};
use streambus_shards::{Instant, now, sleep, spawn, yield_if_needed};
use streambus_storage::PartitionKey;

use super::Shard;
use super::hosted::HostedPartition;
use partition::LedShare;
use settings::LendingSettings;

/// How often a group checks its partitions, unless a lock or a delay ends sooner.
const UPKEEP_EVERY: Duration = Duration::from_secs(1);
/// The least pause between two checks, so that locks which end close together share one.
const UPKEEP_PAUSE_MIN: Duration = Duration::from_millis(5);
/// How often an unchanged partition stores its progress, to learn whether the coordinator has
/// fenced it. A member may keep its session after it has left the group, and the group's offsets
/// may be reset meanwhile.
const FENCING_CHECK_EVERY: Duration = Duration::from_secs(5);
/// The state of a partition is dropped from memory when no request has named it for this long.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// The share groups of one core. Each group is owned by its own task.
#[derive(Default)]
pub(super) struct CoreShares {
    groups: RefCell<BTreeMap<Rc<str>, Weak<LedGroup>>>,
    /// The memory that the state of all share partitions takes.
    state_bytes: Rc<Cell<usize>>,
    /// The memory of the batches that all groups have read ahead.
    window_bytes: Rc<Cell<usize>>,
}

/// One share group, with its state in the partitions that this core leads.
pub(super) struct LedGroup {
    shard: Rc<Shard>,
    id: Rc<str>,
    settings: RefCell<Rc<LendingSettings>>,
    partitions: RefCell<BTreeMap<PartitionKey, Rc<LedShare>>>,
    /// The partitions whose progress must be loaded or stored. None is in the queue twice.
    unstored: RefCell<VecDeque<Rc<LedShare>>>,
    store_is_due: Notify,
    /// Since when each request to the coordinator has needed a retry.
    refused_since: Cell<Option<Instant>>,
    letters_are_due: Notify,
    /// When the next upkeep is due, as the time since the start.
    next_upkeep: Cell<Duration>,
    next_upkeep_moved: Notify,
}

impl LedGroup {
    /// The group with this id, in its stored form. Starts the group's task if the core does not
    /// have the group yet.
    pub(super) fn of(shard: &Rc<Shard>, id: &str) -> Rc<LedGroup> {
        let groups = &shard.coordinators.shares.groups;
        if let Some(group) = groups.borrow().get(id).and_then(Weak::upgrade) {
            return group;
        }
        let group = Rc::new(LedGroup {
            shard: Rc::clone(shard),
            id: id.into(),
            settings: RefCell::new(Rc::new(shard.image(|image| LendingSettings::of(image, id)))),
            partitions: RefCell::default(),
            unstored: RefCell::default(),
            store_is_due: Notify::new(),
            refused_since: Cell::default(),
            letters_are_due: Notify::new(),
            next_upkeep: Cell::new(now().since_start() + UPKEEP_EVERY),
            next_upkeep_moved: Notify::new(),
        });
        groups
            .borrow_mut()
            .insert(Rc::clone(&group.id), Rc::downgrade(&group));
        spawn(Rc::clone(&group).run()).detach();
        group
    }

    /// Runs the group's background work, until the group has no partition and no request refers to
    /// it.
    async fn run(self: Rc<Self>) {
        let upkeep = async {
            while Rc::strong_count(&self) > 1 || !self.partitions.borrow().is_empty() {
                let left = self.next_upkeep.get().saturating_sub(now().since_start());
                if left.is_zero() {
                    self.run_upkeep().await;
                    sleep(UPKEEP_PAUSE_MIN).await;
                } else {
                    either(sleep(left), self.next_upkeep_moved.notified()).await;
                }
            }
        };
        either(
            either(
                Box::pin(self.keep_storing()),
                Box::pin(self.keep_writing_letters()),
            ),
            upkeep,
        )
        .await;
        self.shard
            .coordinators
            .shares
            .groups
            .borrow_mut()
            .remove(&self.id);
    }

    /// Expires locks and delays, drops idle partitions, and checks for fencing.
    async fn run_upkeep(&self) {
        self.next_upkeep.set(now().since_start() + UPKEEP_EVERY);
        for share in self.all_shares() {
            yield_if_needed().await;
            if self.led(&share).is_err() {
                continue;
            }
            let is_at_rest = self.update_state(&share, |state| {
                state.elapsed(now().since_start());
                state.is_at_rest()
            });
            let idle = share.last_used.get().elapsed();
            if idle >= UPKEEP_EVERY {
                share.window.take();
            }
            if idle >= IDLE_MAX && is_at_rest != Some(false) && share.writes.are_stored() {
                self.close(&share, ErrorCode::NotLeaderOrFollower);
            } else if is_at_rest.is_some()
                && share.writes.last_stored().elapsed() >= FENCING_CHECK_EVERY
            {
                self.schedule_store(&share);
            }
        }
    }

    /// The id as operators write it: `tenant/group` for a tenant's.
    fn logged_id(&self) -> String {
        split_marked(&self.id).map_or_else(|| self.id.to_string(), |(id, own)| joined(id, own))
    }

    fn all_shares(&self) -> Vec<Rc<LedShare>> {
        self.partitions.borrow().values().cloned().collect()
    }

    fn settings(&self) -> Rc<LendingSettings> {
        let mut settings = self.settings.borrow_mut();
        self.shard.image(|image| {
            if settings.index != image.index() {
                *settings = Rc::new(LendingSettings::of(image, &self.id));
            }
        });
        Rc::clone(&settings)
    }

    /// The group's state in a partition, if it is in memory and still valid. Counts as a use.
    fn find_share(&self, key: PartitionKey) -> Option<Rc<LedShare>> {
        let share = self.partitions.borrow().get(&key).cloned()?;
        self.led(&share).ok()?;
        share.last_used.set(now());
        Some(share)
    }

    /// The partition, if this core still leads it and its log has all records that `share` refers
    /// to. Otherwise, this closes `share`.
    fn led(&self, share: &LedShare) -> Result<Ref<'_, HostedPartition>, ErrorCode> {
        share.writes.check_open()?;
        // Only a mirror's failback truncates the log of a leader, and it begins a new epoch first.
        let may_be_cut = || {
            self.shard
                .image(|image| image.table::<MirrorTopic>().contains_key(&share.key.topic))
        };
        let led = self.shard.partitions.get(share.key).filter(|led| {
            led.is_led_since(share.leader_epoch)
                && (led.partition.leader_epoch() == share.leader_epoch || !may_be_cut())
        });
        if let Some(led) = led {
            return Ok(led);
        }
        self.close(share, ErrorCode::NotLeaderOrFollower);
        Err(ErrorCode::NotLeaderOrFollower)
    }

    /// Drops the group's state in a partition. Requests that wait for it fail with `code`.
    fn close(&self, share: &LedShare, code: ErrorCode) {
        if share.writes.check_open().is_ok() {
            share.writes.close(code);
            share.state.take();
            share.advanced.notify_all();
            share.waiters.wake_all();
            self.partitions.borrow_mut().remove(&share.key);
        }
    }

    /// Applies `event` to a partition's state. Then wakes the fetches, and schedules the writes,
    /// dead letters and timers that follow from the change. `None` if the state is not loaded, or
    /// is closed.
    fn update_state<T>(
        &self,
        share: &Rc<LedShare>,
        event: impl FnOnce(&mut SharePartition) -> T,
    ) -> Option<T> {
        let mut state = share.state.borrow_mut();
        let state = state.as_mut()?;
        let next = |state: &SharePartition| state.next_offset(0, false).unwrap_or(i64::MAX);
        let before = next(state);
        state.configure(self.settings().delivery, || now().since_start());
        let result = event(state);
        // A lower next offset means that records are available again, as after a release.
        match next(state).cmp(&before) {
            Ordering::Less => share.waiters.wake_all(),
            Ordering::Equal => {}
            Ordering::Greater => share.advanced.notify_all(),
        }
        if state.has_dead_records() {
            self.letters_are_due.notify_one();
        }
        if state.next_deadline() < self.next_upkeep.get() {
            self.next_upkeep.set(state.next_deadline());
            self.next_upkeep_moved.notify_one();
        }
        share.count_ranges(state.ranges());
        let changes = state.take_changes();
        if changes.must_store {
            self.schedule_store(share);
        }
        // In the order of the metric's labels.
        let counts = [
            changes.delivered,
            changes.accepted,
            changes.released,
            changes.rejected,
            changes.expired,
            changes.exhausted,
        ];
        let counters = self.shard.metrics().coordinators.shares.records.iter();
        for (counter, count) in counters.zip(counts).filter(|(_, count)| *count > 0) {
            counter.increment(count.unsigned_abs());
        }
        Some(result)
    }
}
