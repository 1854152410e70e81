//! Share groups (KIP-932) in the partitions that this core leads.
//!
//! `rules::shares` decides who gets which records. This module reads them, and stores each group's
//! progress with its coordinator. It keeps nothing in a hosted partition, so produce and fetch do
//! not notice it. A group is here from its first fetch until it has been idle for a minute.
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

use streambus_metadata::FOURTH_VERSION;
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

/// How often a group looks at its partitions, and how often at most for locks and delays.
const TEND_EVERY: Duration = Duration::from_secs(1);
const TEND_PAUSE_MIN: Duration = Duration::from_millis(5);
/// How often a partition asks whether it is still the writer. A member may keep its session while
/// it is out of the group, and the group may be reset meanwhile.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// A partition that nobody has asked for leaves the memory after this time.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// The share groups of one core. Each belongs to its own task.
#[derive(Default)]
pub(super) struct CoreShares {
    groups: RefCell<BTreeMap<Rc<str>, Weak<LedGroup>>>,
    /// The memory of their partitions.
    state_bytes: Rc<Cell<usize>>,
    /// The batches that they have read ahead.
    window_bytes: Rc<Cell<usize>>,
}

/// One share group on one core.
pub(super) struct LedGroup {
    shard: Rc<Shard>,
    id: Rc<str>,
    settings: RefCell<Rc<LendingSettings>>,
    partitions: RefCell<BTreeMap<PartitionKey, Rc<LedShare>>>,
    /// The partitions to open or to store, each once.
    unstored: RefCell<VecDeque<Rc<LedShare>>>,
    store_is_due: Notify,
    /// Since when the coordinator has stored nothing that it was sent.
    refused_since: Cell<Option<Instant>>,
    letters_are_due: Notify,
    /// When the next lock or delay ends.
    alarm: Cell<Duration>,
    alarm_moved: Notify,
}

impl LedGroup {
    /// The group with this stored id. It is started if the core does not have it.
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
            alarm: Cell::new(now().since_start() + TEND_EVERY),
            alarm_moved: Notify::new(),
        });
        groups
            .borrow_mut()
            .insert(Rc::clone(&group.id), Rc::downgrade(&group));
        spawn(Rc::clone(&group).run()).detach();
        group
    }

    async fn run(self: Rc<Self>) {
        let tending = async {
            while Rc::strong_count(&self) > 1 || !self.partitions.borrow().is_empty() {
                let left = self.alarm.get().saturating_sub(now().since_start());
                if left.is_zero() {
                    self.tend().await;
                    sleep(TEND_PAUSE_MIN).await;
                } else {
                    either(sleep(left), self.alarm_moved.notified()).await;
                }
            }
        };
        either(
            either(
                Box::pin(self.keep_storing()),
                Box::pin(self.keep_writing_letters()),
            ),
            tending,
        )
        .await;
        self.shard
            .coordinators
            .shares
            .groups
            .borrow_mut()
            .remove(&self.id);
    }

    /// Ends locks and delays, and drops what is no longer needed.
    async fn tend(&self) {
        self.alarm.set(now().since_start() + TEND_EVERY);
        for share in self.all() {
            yield_if_needed().await;
            if self.led(&share).is_err() {
                continue;
            }
            let is_at_rest = self.change(&share, |state| {
                state.elapsed(now().since_start());
                state.is_at_rest() && (self.stores_delays() || !state.has_delays())
            });
            let idle = share.used.get().elapsed();
            if idle >= TEND_EVERY {
                share.window.take();
            }
            if idle >= IDLE_MAX && is_at_rest != Some(false) && share.writes.are_stored() {
                self.end(&share, ErrorCode::NotLeaderOrFollower);
            } else if is_at_rest.is_some() && share.writes.last_stored().elapsed() >= CHECK_EVERY {
                self.store(&share);
            }
        }
    }

    /// Whether the cluster's version keeps the ends of delays. If not, only the memory has them.
    fn stores_delays(&self) -> bool {
        self.shard.image(|image| image.version()) >= FOURTH_VERSION
    }

    /// The id as operators write it: `tenant/group` for a tenant's.
    fn logged_id(&self) -> String {
        split_marked(&self.id).map_or_else(|| self.id.to_string(), |(id, own)| joined(id, own))
    }

    fn all(&self) -> Vec<Rc<LedShare>> {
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

    /// The group's state in a partition, if it is here and still valid.
    fn find(&self, key: PartitionKey) -> Option<Rc<LedShare>> {
        let share = self.partitions.borrow().get(&key).cloned()?;
        self.led(&share).ok()?;
        share.used.set(now());
        Some(share)
    }

    /// The partition, while its log has all that `share` knows. Otherwise that ends.
    fn led(&self, share: &LedShare) -> Result<Ref<'_, HostedPartition>, ErrorCode> {
        share.writes.check()?;
        // Only a failback cuts the log of a leader, and it begins an epoch first.
        let may_be_cut = || {
            self.shard
                .image(|image| image.table::<MirrorTopic>().contains_key(&share.key.topic))
        };
        let led = self.shard.partitions.get(share.key).filter(|led| {
            led.is_led_since(share.leader_epoch)
                && (led.partition.leader_epoch() == share.leader_epoch || !may_be_cut())
        });
        led.ok_or_else(|| {
            self.end(share, ErrorCode::NotLeaderOrFollower);
            ErrorCode::NotLeaderOrFollower
        })
    }

    /// Drops the state of a partition. Requests that wait for it get this code.
    fn end(&self, share: &LedShare, code: ErrorCode) {
        if share.writes.check().is_ok() {
            share.writes.end(code);
            share.state.take();
            share.advanced.notify_all();
            share.waiters.wake_all();
            self.partitions.borrow_mut().remove(&share.key);
        }
    }

    /// Passes an event to the rules, and begins all that follows from it. `None` unless the
    /// partition is open.
    fn change<T>(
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
        match next(state).cmp(&before) {
            Ordering::Less => share.waiters.wake_all(),
            Ordering::Equal => {}
            Ordering::Greater => share.advanced.notify_all(),
        }
        if state.has_dead_records() {
            self.letters_are_due.notify_one();
        }
        if state.next_deadline() < self.alarm.get() {
            self.alarm.set(state.next_deadline());
            self.alarm_moved.notify_one();
        }
        share.count_ranges(state.ranges());
        let it = state.take_changes();
        if it.must_store {
            self.store(share);
        }
        let counts = [
            it.delivered,
            it.accepted,
            it.released,
            it.rejected,
            it.expired,
            it.exhausted,
        ];
        let counters = self.shard.metrics().coordinators.shares.records.iter();
        for (counter, count) in counters.zip(counts).filter(|(_, count)| *count > 0) {
            counter.increment(count.unsigned_abs());
        }
        Some(result)
    }
}
