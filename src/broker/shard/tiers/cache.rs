//! The downloads of one core. Each runs in a task of its own, so it outlasts the fetch that began
//! it. [`DownloadLedger`] decides when it begins, and how long its result stays.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use streambus_rules::tiers::{DownloadLedger, DownloadNeed, DownloadRequest, ReaderId};
use streambus_shards::{Buf, Queue, spawn_in};
use streambus_tiers::{Entry, Extent, FileId, ObjectIndex};

use super::bucket::Bucket;
use super::failure::TierFailure;
use super::log::TieredLog;
use super::uptime;
use crate::gauge;

/// An object that has no more than a block comes together with its index.
const SMALL_BYTES_MAX: usize = 1 << 20;

/// A file, and a position in it.
pub(super) type PartKey = (FileId, u64);

/// What one request downloads.
#[derive(Clone, Copy)]
pub(super) enum FilePart {
    /// A page, or the index of an object.
    Contents,
    Block(Extent),
    /// A small object.
    Whole,
}

/// What a download has brought.
#[derive(Clone)]
pub(super) enum Downloaded {
    Page(Rc<[Entry]>),
    Index(Rc<ObjectIndex>),
    Block(Buf),
    Whole(Rc<ObjectIndex>, Buf),
}

enum CacheSlot {
    /// The log is weak, because it refers to the cache.
    Asked(Weak<TieredLog>, Entry, FilePart),
    Done(Downloaded),
}

impl FilePart {
    pub(super) fn key(self, file: &Entry) -> PartKey {
        (file.id, self.range(file).start)
    }

    fn range(self, file: &Entry) -> std::ops::Range<u64> {
        match self {
            FilePart::Contents => file.contents.range(),
            FilePart::Block(extent) => extent.range(),
            FilePart::Whole => 0..file.contents.range().end,
        }
    }

    /// `None` unless these are the bytes that were written.
    fn decode(self, file: &Entry, bytes: Vec<u8>) -> Option<Downloaded> {
        let index = |bytes: &[u8]| {
            let index = ObjectIndex::decode(file, bytes).filter(|_| file.contents.matches(bytes));
            index.map(Rc::new)
        };
        match self {
            FilePart::Contents if file.is_page() => {
                let entries = file.decode_page(&bytes)?;
                let is_sound = file.contents.matches(&bytes);
                is_sound.then(|| Downloaded::Page(entries.into()))
            }
            FilePart::Contents => index(&bytes).map(Downloaded::Index),
            FilePart::Block(extent) => {
                let is_sound = extent.matches(&bytes);
                is_sound.then(|| Downloaded::Block(bytes.into()))
            }
            FilePart::Whole => {
                let index = index(bytes.get(file.contents.within())?)?;
                let mut extents = index.blocks.iter().map(|block| block.extent);
                let is_sound = extents.all(|it| it.matches(&bytes[it.within()]));
                is_sound.then(|| Downloaded::Whole(index, bytes.into()))
            }
        }
    }
}

/// See the module.
pub(super) struct DownloadCache {
    bucket: Rc<Bucket>,
    ledger: RefCell<DownloadLedger<PartKey, CacheSlot>>,
    small_bytes_max: Cell<usize>,
}

impl DownloadCache {
    pub(super) fn new(bucket: &Rc<Bucket>) -> DownloadCache {
        DownloadCache {
            bucket: Rc::clone(bucket),
            ledger: RefCell::new(DownloadLedger::new(0)),
            small_bytes_max: Cell::new(0),
        }
    }

    /// Call this before the first download.
    pub(super) fn limit_to(&self, bytes_max: usize) {
        self.ledger.replace(DownloadLedger::new(bytes_max));
        self.small_bytes_max
            .set(SMALL_BYTES_MAX.min(bytes_max / 16));
    }

    /// The part of an object that has its index.
    pub(super) fn index_part(&self, object: &Entry) -> FilePart {
        if object.bytes <= self.small_bytes_max.get() as u64 {
            FilePart::Whole
        } else {
            FilePart::Contents
        }
    }

    /// A part of a file, or `Some(None)` while it is on its way. Its end wakes the readers of
    /// `log`. `None` if it has not begun.
    #[expect(clippy::option_option, reason = "both are explained above")]
    pub(super) fn request(
        self: &Rc<Self>,
        log: &Rc<TieredLog>,
        (file, part): (&Entry, FilePart),
        (reader, need): (ReaderId, DownloadNeed),
    ) -> Option<Option<Downloaded>> {
        let range = part.range(file);
        let asked = DownloadRequest {
            key: part.key(file),
            partition: log.key(),
            bytes: usize::try_from(range.end - range.start).unwrap_or(usize::MAX / 2),
            reader,
            need: match part {
                FilePart::Contents => DownloadNeed::Index,
                FilePart::Block(_) | FilePart::Whole => need,
            },
        };
        let new = || CacheSlot::Asked(Rc::downgrade(log), *file, part);
        self.change(|ledger| {
            Some(match ledger.request(asked, uptime(), new)? {
                CacheSlot::Asked(..) => None,
                CacheSlot::Done(found) => Some(found.clone()),
            })
        })
    }

    /// See [`DownloadLedger::served`].
    pub(super) fn served(self: &Rc<Self>, reader: ReaderId, key: PartKey, taken: (usize, bool)) {
        self.change(|ledger| ledger.served(reader, key, taken, uptime()));
    }

    /// See [`DownloadLedger::pass`].
    pub(super) fn pass(self: &Rc<Self>, key: PartKey) {
        self.change(|ledger| ledger.pass(key, uptime()));
    }

    /// See [`DownloadLedger::bytes_ahead`].
    pub(super) fn bytes_ahead(&self, reader: ReaderId) -> u64 {
        self.ledger.borrow_mut().bytes_ahead(reader, uptime()) as u64
    }

    /// See [`DownloadLedger::expire`].
    pub(super) fn expire(self: &Rc<Self>) {
        self.change(|ledger| ledger.expire(uptime()));
    }

    /// Changes the ledger, and begins the downloads that it has admitted.
    fn change<T>(
        self: &Rc<Self>,
        change: impl FnOnce(&mut DownloadLedger<PartKey, CacheSlot>) -> T,
    ) -> T {
        let mut ledger = self.ledger.borrow_mut();
        let before = ledger.bytes();
        let result = change(&mut ledger);
        let mut admitted = Vec::new();
        while let Some((_, slot)) = ledger.next_download() {
            let CacheSlot::Asked(log, file, part) = slot else {
                unreachable!("a download begins once");
            };
            admitted.push((Weak::clone(log), *file, *part));
        }
        if ledger.bytes() != before {
            let metric = &self.bucket.metrics.tiers.cache_bytes;
            metric.set(gauge(ledger.bytes() as u64));
        }
        drop(ledger);
        for asked in admitted {
            spawn_in(Queue::Background, Rc::clone(self).download(asked)).detach();
        }
        result
    }

    async fn download(self: Rc<Self>, (log, file, part): (Weak<TieredLog>, Entry, FilePart)) {
        let key = part.key(&file);
        let Some(log) = log.upgrade() else {
            return self.change(|ledger| ledger.ended(key, None, uptime()));
        };
        let name = log.folder.file(&file);
        let bytes = self.bucket.download(&name, part.range(&file)).await;
        let result: Result<_, TierFailure> = bytes.and_then(|bytes| {
            let decoded = part.decode(&file, bytes);
            decoded.ok_or_else(|| self.bucket.damaged(&name))
        });
        log.download_ended(Some(key), file.end, result.as_ref().err());
        let done = result.ok().map(CacheSlot::Done);
        self.change(|ledger| ledger.ended(key, done, uptime()));
    }
}
