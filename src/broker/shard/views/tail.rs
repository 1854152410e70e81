//! Lets fetches of views wait for records that match.
//!
//! One task for each partition and isolation level follows the end of the log. After a commit it
//! decodes the new batches, searches them for each waiting fetch, and wakes only those with a
//! match. A fetch that is woken, or whose time is up, scans from its own offset in the cache.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_rules::views::{Filter, MatchedRecord, ScanWindow, SearchResults};
use streambus_shards::spawn;
use streambus_storage::PartitionKey;

use super::cache::CachedRange;
use super::{ScanPlace, ViewRead, ViewWork};
use crate::asks::{AwaitItem, Fetcher};
use crate::hosted::HostedPartition;
use crate::tiers::VIEW_TAILS;
use crate::waiters::{End, FetchWait};

/// A partition, and whether its fetches see only committed records.
type TailKey = (PartitionKey, bool);

/// The partitions of one core that have a task.
#[derive(Default)]
pub(super) struct Tails(RefCell<FxHashMap<TailKey, Rc<Tail>>>);

/// The fetches that one task searches for.
#[derive(Default)]
struct Tail {
    waits: RefCell<BTreeMap<u64, Rc<ViewWait>>>,
    next_id: Cell<u64>,
    /// What the task waits on while there are no new records.
    idle: Cell<Option<Rc<FetchWait>>>,
}

impl Tail {
    fn wake_task(&self) {
        if let Some(idle) = self.idle.take() {
            idle.count_bytes(usize::MAX);
        }
    }

    /// The first offset that was not yet searched for every fetch. `None` if no fetch waits.
    fn position(&self) -> Option<Offset> {
        let waits = self.waits.borrow();
        waits.values().map(|wait| wait.searched_end.get()).min()
    }
}

/// The wait of one fetch for one partition of a view.
struct ViewWait {
    fetch: Rc<FetchWait>,
    filter: Arc<Filter>,
    searched_end: Cell<Offset>,
    /// How many more bytes of matching records the response can take from this partition.
    bytes_left: Cell<usize>,
    /// The fetch is woken after this many more bytes, matching or not, because it may scan no more.
    scan_bytes_left: Cell<usize>,
}

/// Dropping this ends a wait.
pub(crate) struct TailEntry {
    tail: Rc<Tail>,
    id: u64,
}

impl Drop for TailEntry {
    fn drop(&mut self) {
        let mut waits = self.tail.waits.borrow_mut();
        waits.remove(&self.id);
        if waits.is_empty() {
            self.tail.wake_task();
        }
    }
}

/// The state of a task.
struct TailSearch {
    tail: Rc<Tail>,
    place: ScanPlace,
    work: ViewWork,
    results: SearchResults,
    /// The waits of the current round. Others may come and go while the task yields.
    round: Vec<Rc<ViewWait>>,
}

impl Fetcher {
    /// Counts the matching records after `item.seen` for a fetch, until the entry is dropped.
    pub(crate) fn await_matches(
        &self,
        hosted: &HostedPartition,
        item: &AwaitItem,
        view: &ViewRead,
        fetch: &Rc<FetchWait>,
    ) -> TailEntry {
        let key = (item.key, item.isolation == Isolation::ReadCommitted);
        let tail = Rc::clone(self.views.tails.0.borrow_mut().entry(key).or_default());
        let id = tail.next_id.replace(tail.next_id.get() + 1);
        let wait = ViewWait {
            fetch: Rc::clone(fetch),
            filter: Arc::clone(&view.filter),
            searched_end: Cell::new(item.seen),
            bytes_left: Cell::new(item.bytes_max),
            scan_bytes_left: Cell::new(view.scan_bytes_max),
        };
        tail.waits.borrow_mut().insert(id, Rc::new(wait));
        if id == 0 {
            let search = TailSearch {
                tail: Rc::clone(&tail),
                place: ScanPlace {
                    key: item.key,
                    version: hosted.version(item.key),
                    from: item.seen,
                    isolation: item.isolation,
                    reader: VIEW_TAILS,
                    load_bytes_max: usize::MAX,
                },
                work: ViewWork::default(),
                results: SearchResults::default(),
                round: Vec::new(),
            };
            spawn(self.clone().follow(key, search)).detach();
        } else if item.seen < hosted.end(End::seen_by(item.isolation)) {
            tail.wake_task();
        }
        TailEntry { tail, id }
    }

    /// Runs until no fetch waits, or something unusual happens, such as a new leader or a failed
    /// read. It then wakes the remaining fetches, which read again and find out what to answer.
    async fn follow(self, key: TailKey, mut search: TailSearch) {
        while self.search_or_wait(&mut search).await.is_some() {}
        self.views.tails.0.borrow_mut().remove(&key);
        for wait in search.tail.waits.take().into_values() {
            wait.fetch.count_bytes(usize::MAX);
        }
    }

    /// Searches the next records for all fetches, or waits for some. `None` ends the task.
    async fn search_or_wait(&self, search: &mut TailSearch) -> Option<()> {
        let from = search.tail.position()?;
        search.place.from = from;
        let end = End::seen_by(search.place.isolation);
        let (until, waiters) = {
            let hosted = self.unchanged(&search.place).ok()?;
            (hosted.end(end), Rc::clone(hosted.waiters()))
        };
        if until <= from {
            let idle = FetchWait::new(1);
            let _entry = waiters.add_fetch(&idle, end, until, 1);
            search.tail.idle.set(Some(Rc::clone(&idle)));
            idle.woken().await;
            search.work = ViewWork::default();
            return Some(());
        }
        let range = self.decoded_at(&search.place, &mut search.work).await;
        let range = range.ok()?;
        let window_at = |from| range.decoded.borrow().window(from, until, usize::MAX);
        // Nearly all fetches are at the same offset.
        let usual = window_at(from)?;
        let mut round = std::mem::take(&mut search.round);
        round.extend(search.tail.waits.borrow().values().cloned());
        while let Some(wait) = round.pop() {
            let window = match wait.searched_end.get() {
                start if start == from => Some(usual.clone()),
                start if start > from => window_at(start),
                // It came during the load, and is left for the next round.
                _ => None,
            };
            if let Some(window) = window {
                self.search_for(&wait, &range, window, search).await;
                self.views.pace(&mut search.work.effort).await;
            }
        }
        search.round = round;
        Some(())
    }

    async fn search_for(
        &self,
        wait: &ViewWait,
        range: &CachedRange,
        mut window: ScanWindow,
        TailSearch { work, results, .. }: &mut TailSearch,
    ) {
        let effort = &mut work.effort;
        wait.searched_end.set(window.end);
        let scan_bytes_left = wait.scan_bytes_left.get();
        if window.decoded_bytes >= scan_bytes_left {
            wait.fetch.count_bytes(usize::MAX);
            return;
        }
        wait.scan_bytes_left
            .set(scan_bytes_left - window.decoded_bytes);
        while !window.is_scanned() {
            (range.decoded.borrow_mut()).search(&mut window, &wait.filter, results, effort);
            self.views.cache.recharge(range);
            let found = results.found.iter().map(MatchedRecord::counted_bytes);
            let bytes = found.sum::<usize>().min(wait.bytes_left.get());
            wait.bytes_left.update(|left| left - bytes);
            if bytes > 0 && wait.fetch.count_bytes(bytes) {
                return;
            }
            self.views.pace(effort).await;
        }
    }
}
