//! What one replica knows of its partition in the store.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use streambus_metadata::tables::TierHead;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::producers::Producers;
use streambus_shards::sync::Notify;
use streambus_shards::{Instant, now, spawn, timeout};
use streambus_tiers::{FileId, Manifest, PartitionFolder, TopicFolder};

use super::Tiers;
use super::bucket::FAILURE_LASTS;
use super::failure::{FailureCause, TierFailure};
use super::reconcile::HeadCheck;
use super::schedule::UploadSchedule;

/// How often a reader looks without a wake-up. That keeps its download in the queue.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How long operators see a failed read that nobody repeats.
const PROBLEM_SHOWN_FOR: Duration = Duration::from_mins(1);

/// A result that may wait for a download.
pub(super) type Polled<T> = Poll<Result<T, TierFailure>>;

/// See the module. It belongs to one era of the topic.
pub(in crate::shard) struct TieredLog {
    pub(super) tiers: Rc<Tiers>,
    pub(super) folder: PartitionFolder,
    head: Cell<TierHead>,
    /// The newest known manifest, without its producers. Never before the first generation.
    manifest: RefCell<Option<Rc<Manifest>>>,
    /// The end of the last manifest that this node has read from the store.
    verified_end: Cell<Offset>,
    /// The local records before this offset are damaged or may differ, so the store serves them.
    distrusted_end: Cell<Offset>,
    /// A head from the disk may be an older copy.
    check: Cell<HeadCheck>,
    is_loading: Cell<bool>,
    load_failure: RefCell<Option<(Instant, TierFailure)>>,
    /// The last failed download: when, and the end of its file.
    read_failure: RefCell<Option<(Instant, Offset, TierFailure)>>,
    downloaded: Notify,
    pub(super) schedule: RefCell<UploadSchedule>,
}

impl TieredLog {
    pub(super) fn new(
        tiers: &Rc<Tiers>,
        topic: TopicFolder,
        index: i32,
        head: TierHead,
    ) -> TieredLog {
        TieredLog {
            tiers: Rc::clone(tiers),
            folder: PartitionFolder { topic, index },
            head: Cell::new(head),
            manifest: RefCell::default(),
            verified_end: Cell::default(),
            distrusted_end: Cell::default(),
            check: Cell::new(if tiers.has_begun.get() {
                HeadCheck::Deferred
            } else {
                HeadCheck::Awaited
            }),
            is_loading: Cell::new(false),
            read_failure: RefCell::default(),
            load_failure: RefCell::default(),
            downloaded: Notify::new(),
            schedule: RefCell::default(),
        }
    }

    pub(super) fn key(&self) -> PartitionKey {
        PartitionKey {
            topic: self.folder.topic.topic,
            index: self.folder.index,
        }
    }

    pub(in crate::shard) fn head(&self) -> TierHead {
        self.head.get()
    }

    pub(super) fn set_head(&self, head: TierHead) {
        let old = self.head.replace(head);
        if old.generation != head.generation && self.tiers.has_begun.get() {
            // Only a leader that has looked at the store writes a manifest.
            self.set_check(HeadCheck::Done);
        }
        if old.first_generation != head.first_generation {
            self.manifest.take();
            self.verified_end.take();
            // An older copy of a disk may have given these offsets to other records.
            self.distrusted_end.set(if head.end > old.end {
                head.end
            } else {
                Offset(0)
            });
        }
    }

    pub(super) fn check(&self) -> HeadCheck {
        self.check.get()
    }

    pub(super) fn is_unchecked(&self) -> bool {
        self.check() != HeadCheck::Done
    }

    /// Returns the former state.
    pub(super) fn set_check(&self, check: HeadCheck) -> HeadCheck {
        self.schedule.borrow_mut().awaited_since = None;
        if check == HeadCheck::Done && self.is_unchecked() {
            // It may be that of another history.
            let generation = self.head().generation;
            let mut known = self.manifest.borrow_mut();
            known.take_if(|it| it.id.generation > generation);
        }
        self.check.replace(check)
    }

    /// Has the store serve all that it has.
    pub(in crate::shard) fn distrust_the_disk(&self) {
        self.distrusted_end.set(self.head().end);
    }

    pub(in crate::shard) fn distrusted_end(&self) -> Offset {
        self.distrusted_end.get()
    }

    pub(super) fn verified_end(&self) -> Offset {
        self.verified_end.get()
    }

    /// The newest known manifest. The head may name a later one.
    pub(super) fn known(&self) -> Option<Rc<Manifest>> {
        self.manifest.borrow().clone()
    }

    /// The manifest that the head names, if it is here.
    pub(super) fn current(&self) -> Option<Rc<Manifest>> {
        self.known()
            .filter(|known| known.id == FileId::of(&self.head()))
    }

    /// Keeps a manifest that a head has named. Returns its producers.
    pub(super) fn keep(&self, mut manifest: Manifest) -> Vec<u8> {
        let producers = std::mem::take(&mut manifest.producers);
        let oldest = self
            .known()
            .map_or(self.head().first_generation, |known| known.id.generation);
        if manifest.id.generation >= oldest {
            self.manifest.replace(Some(Rc::new(manifest)));
        }
        producers
    }

    /// Reads the manifest from the store. Returns its end, and the producers there.
    pub(in crate::shard) async fn verify(&self) -> Result<(Offset, Vec<u8>), TierFailure> {
        let bucket = &self.tiers.bucket;
        let manifest = bucket
            .manifest(&self.folder, || FileId::of(&self.head()))
            .await?;
        if Producers::decode(&manifest.producers).is_none() {
            return Err(bucket.damaged(&self.folder.manifest(manifest.id)));
        }
        if manifest.id.generation < self.head().first_generation {
            return Err(TierFailure::outdated());
        }
        self.verified_end.update(|end| end.max(manifest.end));
        // Older metadata give out the ids of an adopted manifest's producers again.
        let has_own_ids = manifest.id.generation > self.head().first_generation;
        let (end, producers) = (manifest.end, self.keep(manifest));
        Ok((end, if has_own_ids { producers } else { Vec::new() }))
    }

    /// Has [`TieredLog::verify`] run, unless it has failed within `pause`.
    pub(super) fn load(self: &Rc<Self>, pause: Duration) -> Result<(), TierFailure> {
        if let Some((_, failure)) = self
            .load_failure
            .borrow()
            .as_ref()
            .filter(|it| it.0.elapsed() < pause)
        {
            return Err(failure.clone());
        }
        if !self.is_loading.replace(true) {
            let log = Rc::clone(self);
            spawn(async move {
                let failure = log
                    .verify()
                    .await
                    .err()
                    .filter(|it| it.cause != FailureCause::Outdated);
                log.wake_readers(log.head().end, failure.as_ref());
                log.load_failure
                    .replace(failure.map(|failure| (now(), failure)));
                log.is_loading.set(false);
            })
            .detach();
        }
        Ok(())
    }

    /// A manifest that ends after `offset`. An older one serves while the current one loads.
    pub(super) fn poll_manifest(self: &Rc<Self>, offset: Offset) -> Polled<Rc<Manifest>> {
        // The metadata are an older copy, and the leader has yet to look at the store.
        if offset >= self.head().end {
            return Poll::Ready(Err(TierFailure::outdated()));
        }
        let loading = if self.current().is_none() {
            self.load(FAILURE_LASTS)
        } else {
            Ok(())
        };
        match (self.known().filter(|known| offset < known.end), loading) {
            (Some(known), _) => Poll::Ready(Ok(known)),
            (None, Err(failure)) => Poll::Ready(Err(failure)),
            (None, Ok(())) => Poll::Pending,
        }
    }

    /// Why a recent read has failed, unless its records are deleted or were read since.
    pub(super) fn read_problem(&self) -> Option<TierFailure> {
        let (at, end, failure) = self.read_failure.borrow().clone()?;
        (at.elapsed() < PROBLEM_SHOWN_FOR && end > self.head().start).then_some(failure)
    }

    /// A download from the file with this end is over.
    pub(super) fn wake_readers(&self, end: Offset, failure: Option<&TierFailure>) {
        let mut last = self.read_failure.borrow_mut();
        match failure {
            Some(failure) => *last = Some((now(), end, failure.clone())),
            None => {
                drop(last.take_if(|(_, other, it)| {
                    *other == end || it.cause == FailureCause::Unreachable
                }));
            }
        }
        self.downloaded.notify_all();
    }

    /// Calls `poll` after each download, until it has a result.
    pub(in crate::shard) async fn until_ready<T>(
        &self,
        deadline: Option<Instant>,
        poll: impl Fn() -> Polled<T>,
    ) -> Result<T, TierFailure> {
        loop {
            let downloaded = self.downloaded.notified();
            if let Poll::Ready(result) = poll() {
                return result;
            }
            let left = deadline.map_or(LOOK_EVERY, |deadline| deadline.since(now()));
            if left.is_zero() {
                return Err(FailureCause::Late.because("the store is slow"));
            }
            // The loop looks again either way.
            let _ = timeout(left.min(LOOK_EVERY), downloaded).await;
        }
    }
}
