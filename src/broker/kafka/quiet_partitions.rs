//! Watches the partitions that a consumer has read to their end, so that its fetches can skip them.
//!
//! A watch is the wait of a fetch that outlasts its request. It ends with new records, or with a
//! change of role. A partition with an open transaction is not quiet.
//!
//! The watch of a partition of this core is an entry among the partition's waiters. Those of other
//! cores need a task, which several share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_broker_shard::Messenger;
use streambus_broker_shard::asks::{self, AwaitItem, ChangedWatches, FetchEntry, Fetcher};
use streambus_metadata::MetadataIndex;
use streambus_rules::partition::refusals::TopicRef;
use streambus_shards::sync::{Notify, either};
use streambus_shards::{Instant, now, spawn, timeout, yield_if_needed};

use super::read_position::{FetchedAt, FetchedName, ReadPosition};

/// The partitions of one task, which wake together. Reading them costs about as much as the task.
const WATCHED_TOGETHER: usize = 8;
/// After this time a fetch reads all partitions. So it sees what ends no watch: a new log start, or
/// a lost lease.
const TRUSTED_FOR: Duration = Duration::from_secs(1);
/// The watches of a session that nobody uses end after this time.
const WATCH_MAX: Duration = Duration::from_secs(3);
/// The watches that end between two looks at the clock.
const ENDED_PER_STEP: usize = 64;
/// A token that no watch has. It wakes a waiting fetch when all watches end.
const NO_WATCH: u64 = u64::MAX;

/// The quiet partitions of one consumer. Dropping this ends their watches.
#[derive(Debug)]
pub(crate) struct QuietPartitions {
    watches: Rc<Watches>,
    /// The metadata with which they were read. Leaders, racks and rights come from there.
    index: MetadataIndex,
    since: Instant,
}

#[derive(Debug, Default)]
struct Watches {
    quiet: RefCell<FxHashMap<TopicRef, FxHashMap<i32, FetchedAt>>>,
    /// The same partitions. Those of this core have an entry among their waiters.
    by_token: RefCell<FxHashMap<u64, (FetchedName, Option<FetchEntry>)>>,
    next_token: Cell<u64>,
    /// The watches that still need a task.
    unbegun: RefCell<Vec<(u64, AwaitItem)>>,
    changed: Rc<ChangedWatches>,
    /// The watches of all consumers of the core.
    total: Rc<Cell<usize>>,
    is_over: Cell<bool>,
    over: Notify,
}

impl QuietPartitions {
    /// `total` counts the watches for as long as they last.
    pub(crate) fn new(index: MetadataIndex, total: &Rc<Cell<usize>>) -> QuietPartitions {
        let watches = Rc::new(Watches {
            total: Rc::clone(total),
            ..Watches::default()
        });
        spawn(Rc::clone(&watches).expire()).detach();
        QuietPartitions {
            watches,
            index,
            since: now(),
        }
    }

    /// Whether the watches still run, and were begun with these metadata.
    pub(crate) fn holds_for(&self, index: MetadataIndex) -> bool {
        self.index == index && !self.watches.is_over.get()
    }

    pub(crate) fn is_trusted(&self, now: Instant) -> bool {
        now.since(self.since) < TRUSTED_FOR
    }

    /// Where a partition is watched, if it is.
    pub(crate) fn position(&self, wanted: &ReadPosition) -> Option<FetchedAt> {
        let quiet = self.watches.quiet.borrow();
        quiet.get(&wanted.topic)?.get(&wanted.index).copied()
    }

    /// Replaces `others` with the partitions in `named` that are not watched at their positions.
    pub(crate) fn select_others(&self, named: &[ReadPosition], others: &mut Vec<ReadPosition>) {
        let quiet = self.watches.quiet.borrow();
        others.clear();
        for run in named.chunk_by(|one, other| one.topic == other.topic) {
            let Some(watched) = quiet.get(&run[0].topic) else {
                others.extend_from_slice(run);
                continue;
            };
            let is_other = |one: &&ReadPosition| watched.get(&one.index) != Some(&one.at());
            others.extend(run.iter().filter(is_other).cloned());
        }
    }

    /// Removes a partition that may have changed.
    pub(crate) fn take_woken(&self) -> Option<FetchedName> {
        let watches = &self.watches;
        let token = watches.changed.pop()?;
        let (name, _) = watches.by_token.borrow_mut().remove(&token)?;
        watches.total.update(|total| total - 1);
        if let Some(topic) = watches.quiet.borrow_mut().get_mut(&name.0) {
            topic.remove(&name.1);
        }
        Some(name)
    }

    /// Waits until there is one, or all watches have ended.
    pub(crate) fn woken(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| self.watches.changed.poll_any(cx))
    }

    /// Watches a further partition. Call [`QuietPartitions::watch_elsewhere`] afterwards.
    pub(crate) fn watch(&self, fetcher: &Fetcher, wanted: &ReadPosition, item: AwaitItem) {
        let watches = &self.watches;
        if watches.is_over.get() {
            // The next fetch reads all partitions.
            return;
        }
        let mut quiet = watches.quiet.borrow_mut();
        let topic = quiet.entry(wanted.topic.clone()).or_default();
        let before = topic.insert(wanted.index, wanted.at());
        assert!(before.is_none(), "{wanted:?} is watched twice");
        let token = watches.next_token.replace(watches.next_token.get() + 1);
        let entry = fetcher.watch(&item, &watches.changed, token);
        if entry.is_none() {
            watches.unbegun.borrow_mut().push((token, item));
        }
        let mut by_token = watches.by_token.borrow_mut();
        by_token.insert(token, (wanted.name(), entry));
        watches.total.update(|total| total + 1);
    }

    /// Begins the watches that need a task.
    pub(crate) async fn watch_elsewhere(&self, messenger: &Messenger) {
        if self.watches.unbegun.borrow().is_empty() {
            return;
        }
        let mut by_owner = BTreeMap::<_, Vec<_>>::new();
        for (token, item) in self.watches.unbegun.take() {
            let together = by_owner.entry(messenger.owner(item.key)).or_default();
            together.push((token, item));
            if together.len() == WATCHED_TOGETHER {
                self.begin(messenger, std::mem::take(together));
                yield_if_needed().await;
            }
        }
        for together in by_owner.into_values().filter(|rest| !rest.is_empty()) {
            self.begin(messenger, together);
        }
    }

    fn begin(&self, messenger: &Messenger, together: Vec<(u64, AwaitItem)>) {
        let (tokens, items): (Vec<_>, Vec<_>) = together.into_iter().unzip();
        let messenger = messenger.clone();
        let watches = Rc::clone(&self.watches);
        let watching = async move {
            if !watches.is_over.get() {
                let records = pin!(asks::await_records(&messenger, items, 1));
                either(watches.over.notified(), records).await;
            }
            for token in tokens {
                watches.changed.add(token);
            }
        };
        spawn(watching).detach();
    }
}

impl Drop for QuietPartitions {
    fn drop(&mut self) {
        self.watches.end();
    }
}

impl Watches {
    fn end(&self) {
        self.is_over.set(true);
        self.over.notify_all();
    }

    /// Frees the watches in steps, once they are dropped or too old.
    async fn expire(self: Rc<Self>) {
        if !self.is_over.get() && timeout(WATCH_MAX, self.over.notified()).await.is_err() {
            self.end();
            self.changed.add(NO_WATCH);
        }
        for (step, watch) in (1..).zip(self.by_token.take()) {
            drop(watch);
            self.total.update(|total| total - 1);
            if step % ENDED_PER_STEP == 0 {
                yield_if_needed().await;
            }
        }
    }
}
