//! Watches the partitions that a consumer has read to their end, so that its fetches can skip them.
//!
//! A watch is the wait of a fetch that outlasts its request. It ends with new records, or with a
//! change of role. A partition with an open transaction is not quiet.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_broker_shard::Messenger;
use streambus_broker_shard::asks;
use streambus_broker_shard::asks::AwaitItem;
use streambus_metadata::MetadataIndex;
use streambus_rules::partition::refusals::TopicRef;
use streambus_shards::sync::{Notify, either};
use streambus_shards::{Instant, now, spawn, timeout, yield_if_needed};

use super::read_position::{FetchedAt, FetchedName, ReadPosition};

/// The partitions of one watch, which wake together. Reading them costs about as much as its task.
const WATCHED_TOGETHER: usize = 8;
/// After this time a fetch reads all partitions. So it sees what ends no watch: a new log start, or
/// a lost lease.
const TRUSTED_FOR: Duration = Duration::from_secs(1);
/// The watches of a session that nobody uses end after this time.
const WATCH_MAX: Duration = Duration::from_secs(3);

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
    /// Those that have left `quiet` since the last look.
    woken: RefCell<Vec<FetchedName>>,
    has_woken: Notify,
    is_dropped: Cell<bool>,
    dropped: Notify,
}

impl QuietPartitions {
    pub(crate) fn new(index: MetadataIndex) -> QuietPartitions {
        QuietPartitions {
            watches: Rc::default(),
            index,
            since: now(),
        }
    }

    pub(crate) fn index(&self) -> MetadataIndex {
        self.index
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.since.elapsed() < TRUSTED_FOR
    }

    /// Where a partition is watched, if it is.
    pub(crate) fn position(&self, name: &FetchedName) -> Option<FetchedAt> {
        self.watches
            .quiet
            .borrow()
            .get(&name.0)?
            .get(&name.1)
            .copied()
    }

    /// The partitions in `named` that are not watched at their positions.
    pub(crate) fn others(&self, named: &[ReadPosition]) -> Vec<ReadPosition> {
        let quiet = self.watches.quiet.borrow();
        let mut others = Vec::new();
        for run in named.chunk_by(|one, other| one.topic == other.topic) {
            let Some(watched) = quiet.get(&run[0].topic) else {
                others.extend_from_slice(run);
                continue;
            };
            let is_other = |one: &&ReadPosition| watched.get(&one.index) != Some(&one.at());
            others.extend(run.iter().filter(is_other).cloned());
        }
        others
    }

    /// The partitions that may have changed since the last call.
    pub(crate) fn take_woken(&self) -> Vec<FetchedName> {
        self.watches.woken.take()
    }

    /// Waits until there are some.
    pub(crate) async fn woken(&self) {
        while self.watches.woken.borrow().is_empty() {
            self.watches.has_woken.notified().await;
        }
    }

    /// Watches further partitions. `total` counts them for as long as that lasts.
    pub(crate) async fn watch(
        &self,
        messenger: &Messenger,
        total: &Rc<Cell<usize>>,
        partitions: Vec<(FetchedName, FetchedAt, AwaitItem)>,
    ) {
        let mut by_owner = BTreeMap::<_, Vec<_>>::new();
        for (name, at, item) in partitions {
            let before = self
                .watches
                .quiet
                .borrow_mut()
                .entry(name.0.clone())
                .or_default()
                .insert(name.1, at);
            assert!(before.is_none(), "{name:?} is watched twice");
            let together = by_owner.entry(messenger.owner(item.key)).or_default();
            together.push((name, item));
            if together.len() == WATCHED_TOGETHER {
                self.begin(messenger, total, std::mem::take(together));
                yield_if_needed().await;
            }
        }
        for together in by_owner.into_values().filter(|rest| !rest.is_empty()) {
            self.begin(messenger, total, together);
        }
    }

    fn begin(
        &self,
        messenger: &Messenger,
        total: &Rc<Cell<usize>>,
        together: Vec<(FetchedName, AwaitItem)>,
    ) {
        let (names, items): (Vec<_>, Vec<_>) = together.into_iter().unzip();
        let messenger = messenger.clone();
        let total = Rc::clone(total);
        let watches = Rc::clone(&self.watches);
        total.update(|total| total + names.len());
        let watching = async move {
            if !watches.is_dropped.get() {
                let records = pin!(asks::await_records(&messenger, items, 1));
                let changed = either(watches.dropped.notified(), records);
                // The next fetch reads them either way.
                let _ = timeout(WATCH_MAX, changed).await;
            }
            total.update(|total| total - names.len());
            for name in names {
                if let Some(topic) = watches.quiet.borrow_mut().get_mut(&name.0) {
                    topic.remove(&name.1);
                }
                watches.woken.borrow_mut().push(name);
            }
            watches.has_woken.notify_all();
        };
        spawn(watching).detach();
    }
}

impl Drop for QuietPartitions {
    fn drop(&mut self) {
        self.watches.is_dropped.set(true);
        self.watches.dropped.notify_all();
    }
}
