//! The downloads of one core. Each runs in a task of its own, so it outlasts the fetch that began
//! it. It has its memory before its request.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use streambus_planted as planted;
use streambus_shards::sync::{Line, Notify};
use streambus_shards::{Buf, Instant, Queue, now, spawn_in, timeout};
use streambus_tiers::{Entry, Extent, FileId, ObjectIndex};

use super::bucket::{Bucket, FAILURE_LASTS};
use super::failure::TierFailure;
use super::log::TieredLog;
use crate::shard::gauge;

/// Each download counts as at least this part of the cache. That bounds the search for room.
const SLOTS_MAX: usize = 2_048;
/// A reader has this long to come back for its download, however many others wait.
const KEPT_FOR: Duration = Duration::from_secs(2);
/// After this time without a look, the reader of a download has probably gone.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);
const IDLE_MAX: Duration = Duration::from_mins(1);
const ROOM_LOOK: Duration = Duration::from_millis(100);
/// The most downloads ahead of one reader.
const WINDOW_MAX: usize = 32;

/// What a download has brought.
#[derive(Clone)]
pub(super) enum Downloaded {
    Page(Rc<[Entry]>),
    Index(Rc<ObjectIndex>),
    Block(Buf),
}

/// Who asks for a download.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// A reader that waits.
    Now,
    /// A reader that is this many downloads ahead. It leaves a quarter of the cache to the others.
    Ahead(usize),
}

/// A file, and a position in it.
type SlotKey = (FileId, u64);

struct CacheSlot {
    /// `None` until the download has ended.
    result: Option<(Instant, Result<Downloaded, TierFailure>)>,
    /// 0 while it waits for room.
    bytes: usize,
    used: Instant,
    /// Whether a reader has passed it.
    is_spent: bool,
    /// How far its reader was ahead, and whether that was too little.
    window: usize,
    was_awaited: bool,
}

impl CacheSlot {
    fn may_yield_to(&self, urgency: Urgency, now: Instant) -> bool {
        self.result.as_ref().is_some_and(|(ended, _)| {
            self.is_spent
                || match urgency {
                    Urgency::Now => now.since(*ended) >= KEPT_FOR,
                    Urgency::Ahead(_) => now.since(self.used) >= ABANDONED_AFTER,
                }
        })
    }
}

/// See the module.
pub(super) struct DownloadCache {
    bucket: Rc<Bucket>,
    slots: RefCell<BTreeMap<SlotKey, CacheSlot>>,
    bytes: Cell<usize>,
    bytes_max: Cell<usize>,
    /// The downloads that wait for room.
    line: Rc<Line>,
    was_spent: Notify,
}

impl DownloadCache {
    pub(super) fn new(bucket: &Rc<Bucket>) -> DownloadCache {
        DownloadCache {
            bucket: Rc::clone(bucket),
            slots: RefCell::default(),
            bytes: Cell::new(0),
            bytes_max: Cell::new(0),
            line: Rc::default(),
            was_spent: Notify::new(),
        }
    }

    pub(super) fn limit_to(&self, bytes_max: usize) {
        self.bytes_max.set(bytes_max);
    }

    /// A part of a file, if it is here. Otherwise its download begins, and wakes the readers of
    /// `log`. `None` if there is no room to begin it.
    pub(super) fn poll(
        self: &Rc<Self>,
        log: &Rc<TieredLog>,
        (file, extent): (&Entry, Extent),
        urgency: Urgency,
    ) -> Option<Poll<Result<Downloaded, TierFailure>>> {
        let (key, now) = ((file.id, extent.position), now());
        let window = if let Urgency::Ahead(window) = urgency {
            window
        } else {
            1
        };
        if let Some(slot) = self.slots.borrow_mut().get_mut(&key) {
            (slot.used, slot.window, slot.is_spent) = (now, slot.window.max(window), false);
            match &slot.result {
                Some((ended, Err(_))) if now.since(*ended) >= FAILURE_LASTS => {}
                Some((_, result)) => return Some(Poll::Ready(result.clone())),
                None => {
                    slot.was_awaited |= urgency == Urgency::Now;
                    return Some(Poll::Pending);
                }
            }
        }
        self.remove(key);
        // A batch that is larger than the cache must still leave room for its index.
        let needed = (extent.bytes as usize)
            .clamp(self.bytes_max.get() / SLOTS_MAX, self.bytes_max.get() / 2);
        let has_room = (self.line.is_empty() || (urgency == Urgency::Now && self.is_small(needed)))
            && self.reserve(needed, urgency);
        let was_awaited = urgency == Urgency::Now;
        if !has_room && (!was_awaited || self.slots.borrow().len() >= 2 * SLOTS_MAX) {
            return None;
        }
        let bytes = if has_room { needed } else { 0 };
        let slot = CacheSlot {
            result: None,
            bytes,
            used: now,
            is_spent: false,
            window,
            was_awaited,
        };
        self.slots.borrow_mut().insert(key, slot);
        let (cache, log, file) = (Rc::clone(self), Rc::clone(log), *file);
        let downloading = async move {
            if has_room || cache.await_room(key, needed).await {
                let result = cache.download(&log.folder.file(&file), &file, extent).await;
                log.wake_readers(file.end, result.as_ref().err());
                cache.change(key, |slot| {
                    slot.result = Some((streambus_shards::now(), result));
                });
            }
        };
        spawn_in(Queue::Background, downloading).detach();
        Some(Poll::Pending)
    }

    async fn download(
        &self,
        name: &str,
        file: &Entry,
        extent: Extent,
    ) -> Result<Downloaded, TierFailure> {
        let bytes = self.bucket.extent(name, extent).await?;
        let decoded = if file.is_page() {
            file.decode_page(&bytes)
                .map(|entries| Downloaded::Page(entries.into()))
        } else if extent == file.contents {
            ObjectIndex::decode(file, &bytes).map(|index| Downloaded::Index(index.into()))
        } else {
            Some(Downloaded::Block(bytes.into()))
        };
        decoded.ok_or_else(|| self.bucket.damaged(name))
    }

    /// Returns whether the download is still of use.
    async fn await_room(&self, key: SlotKey, bytes: usize) -> bool {
        let place = self.line.join();
        place.first().await;
        while self.change(key, |slot| slot.used.elapsed() < ABANDONED_AFTER) == Some(true) {
            if self.reserve(bytes, Urgency::Now) {
                return self.change(key, |slot| slot.bytes = bytes).is_some();
            }
            // Time alone frees room too.
            let _ = timeout(ROOM_LOOK, self.was_spent.notified()).await;
        }
        self.remove(key);
        false
    }

    /// Such downloads have room of their own, so no index waits behind the blocks of a replay.
    fn is_small(&self, bytes: usize) -> bool {
        bytes <= self.bytes_max.get() / 256
    }

    fn reserve(&self, bytes: usize, urgency: Urgency) -> bool {
        let sixteenths = match urgency {
            Urgency::Now => 15 + usize::from(self.is_small(bytes)),
            Urgency::Ahead(_) => 12,
        };
        let mut limit = self.bytes_max.get() / 16 * sixteenths;
        if planted::on("tier-downloads-without-room") {
            limit = usize::MAX;
        }
        let fits = || self.bytes.get() + bytes <= limit;
        if !fits() {
            let (now, slots) = (now(), self.slots.borrow());
            let yielding = slots
                .iter()
                .filter(|(_, slot)| slot.may_yield_to(urgency, now));
            let mut order: Vec<_> = yielding
                .map(|(key, slot)| (!slot.is_spent, slot.used, *key))
                .collect();
            drop(slots);
            order.sort_unstable();
            order
                .iter()
                .take_while(|_| !fits())
                .for_each(|(.., key)| self.remove(*key));
        }
        fits()
            .then(|| self.count(self.bytes.get() + bytes))
            .is_some()
    }

    /// How many downloads a reader at this block should be ahead. That doubles while it waits.
    pub(super) fn window(&self, file: &Entry, block: Extent) -> usize {
        let window = |slot: &mut CacheSlot| slot.window << u8::from(slot.was_awaited);
        self.change((file.id, block.position), window)
            .unwrap_or(1)
            .min(WINDOW_MAX)
    }

    /// A reader has passed this part of a file.
    pub(super) fn spend(&self, file: &Entry, extent: Extent) {
        self.change((file.id, extent.position), |slot| slot.is_spent = true);
        self.was_spent.notify_all();
    }

    /// Gives back the memory that nobody has used for a while.
    pub(super) fn drop_idle(&self) {
        let (now, mut slots) = (now(), self.slots.borrow_mut());
        slots.retain(|_, slot| slot.result.is_none() || now.since(slot.used) < IDLE_MAX);
        self.count(slots.values().map(|slot| slot.bytes).sum());
    }

    fn change<T>(&self, key: SlotKey, change: impl FnOnce(&mut CacheSlot) -> T) -> Option<T> {
        self.slots.borrow_mut().get_mut(&key).map(change)
    }

    fn remove(&self, key: SlotKey) {
        if let Some(slot) = self.slots.borrow_mut().remove(&key) {
            self.count(self.bytes.get() - slot.bytes);
        }
    }

    fn count(&self, bytes: usize) {
        self.bytes.set(bytes);
        self.bucket
            .metrics
            .tiers
            .cache_bytes
            .set(gauge(bytes as u64));
    }
}
