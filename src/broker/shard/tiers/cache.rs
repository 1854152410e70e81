//! The downloads of one core, and the cache of their results.
//!
//! Each download runs in a task of its own, so it outlasts the fetch that began it.
//! [`DownloadLedger`] decides when a download begins, and how long its result stays.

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

/// An object of at most this size, one block, is downloaded in one request with its index.
const SMALL_BYTES_MAX: usize = 1 << 20;

/// Identifies a download: a file, and the byte position at which the download begins.
pub(super) type PartKey = (FileId, u64);

/// What one request downloads.
#[derive(Clone, Copy)]
pub(super) enum FilePart {
    /// A page, or the index of an object.
    Contents,
    /// One block of an object's batches.
    Block(Extent),
    /// All of a small object.
    Whole,
}

/// The verified and decoded result of a download.
#[derive(Clone)]
pub(super) enum Downloaded {
    Page(Rc<[Entry]>),
    Index(Rc<ObjectIndex>),
    Block(Buf),
    Whole(Rc<ObjectIndex>, Buf),
}

/// Who asks for a download, and how urgently.
#[derive(Clone, Copy)]
pub(super) struct Requester {
    pub(super) reader: ReaderId,
    pub(super) need: DownloadNeed,
}

impl Requester {
    /// A reader that waits for the block.
    pub(super) fn waiting(reader: ReaderId) -> Requester {
        let need = DownloadNeed::Block;
        Requester { reader, need }
    }

    /// A reader that will reach the block later.
    pub(super) fn reading_ahead(reader: ReaderId) -> Requester {
        let need = DownloadNeed::Ahead;
        Requester { reader, need }
    }
}

/// The state of a download that the cache has admitted.
pub(super) enum DownloadProgress {
    UnderWay,
    Done(Downloaded),
}

/// What a download's task needs to know.
#[derive(Clone)]
struct PendingDownload {
    /// Weak, because the log refers to the cache.
    log: Weak<TieredLog>,
    file: Entry,
    part: FilePart,
}

enum CacheSlot {
    Pending(PendingDownload),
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

    /// Verifies and decodes the downloaded bytes. `None` if they are not those that were written.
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

/// The parts of files that one core has downloaded, or is downloading.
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

    /// What to download in order to get an object's index.
    pub(super) fn index_part(&self, object: &Entry) -> FilePart {
        if object.bytes <= self.small_bytes_max.get() as u64 {
            FilePart::Whole
        } else {
            FilePart::Contents
        }
    }

    /// Looks up a part of a file, and begins its download if the cache has room. `None` if the
    /// download cannot begin yet. The end of a download wakes the readers of `log`.
    pub(super) fn request(
        self: &Rc<Self>,
        log: &Rc<TieredLog>,
        file: &Entry,
        part: FilePart,
        requester: Requester,
    ) -> Option<DownloadProgress> {
        let Requester { reader, need } = requester;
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
        let new = || {
            CacheSlot::Pending(PendingDownload {
                log: Rc::downgrade(log),
                file: *file,
                part,
            })
        };
        self.change(|ledger| {
            Some(match ledger.request(asked, uptime(), new)? {
                CacheSlot::Pending(_) => DownloadProgress::UnderWay,
                CacheSlot::Done(found) => DownloadProgress::Done(found.clone()),
            })
        })
    }

    /// Records that a reader has got `bytes` of a part, which is one downloaded range of an object.
    /// `is_finished` if they were the part's last. The reader's pace decides how far to read ahead.
    pub(super) fn record_served(
        self: &Rc<Self>,
        reader: ReaderId,
        key: PartKey,
        bytes: usize,
        is_finished: bool,
    ) {
        self.change(|ledger| ledger.served(reader, key, (bytes, is_finished), uptime()));
    }

    /// Allows the eviction of a part, because its reader no longer needs it.
    pub(super) fn release(self: &Rc<Self>, key: PartKey) {
        self.change(|ledger| ledger.pass(key, uptime()));
    }

    /// How far to read ahead in each partition of a reader.
    pub(super) fn bytes_ahead(&self, reader: ReaderId) -> u64 {
        self.ledger.borrow_mut().bytes_ahead(reader, uptime()) as u64
    }

    /// Releases the parts of readers that have gone, and frees idle memory. Call it regularly.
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
            let CacheSlot::Pending(pending) = slot else {
                unreachable!("a download begins once");
            };
            admitted.push(pending.clone());
        }
        if ledger.bytes() != before {
            let metric = &self.bucket.metrics.tiers.cache_bytes;
            metric.set(gauge(ledger.bytes() as u64));
        }
        drop(ledger);
        for pending in admitted {
            spawn_in(Queue::Background, Rc::clone(self).download(pending)).detach();
        }
        result
    }

    async fn download(self: Rc<Self>, pending: PendingDownload) {
        let PendingDownload { log, file, part } = pending;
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
