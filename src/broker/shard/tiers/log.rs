//! What one replica knows of its partition in the store.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use streambus_metadata::tables::TierHead;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::producers::Producers;
use streambus_rules::tiers::{FirstObject, SweepTimer, TierJob, TierJobs, UploadTimer};
use streambus_shards::sync::Notify;
use streambus_shards::{Instant, now, rng_u64, spawn, timeout};
use streambus_tiers::{FileId, Manifest, PartitionFolder, TopicFolder};

use super::bucket::{FAILURE_LASTS, PROBLEM_SHOWN_FOR};
use super::cache::PartKey;
use super::failure::{FailureCause, TierFailure};
use super::reading::FinishedSearch;
use super::reconcile::HeadCheck;
use super::{Tiers, uptime};

/// How often a reader asks without a wake-up. That keeps its download in the queue.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// The failed downloads that a replica remembers.
const FAILURES_MAX: usize = 64;

/// A result that may wait for a download.
pub(super) type Polled<T> = Poll<Result<T, TierFailure>>;

/// What the settings of a topic say of its uploads.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum UploadMode {
    #[default]
    On,
    Paused,
    /// Tiering is turned off, and a replica may still need the store.
    Leaving,
}

/// What a replica needs when it leads.
#[derive(Default)]
pub(super) struct LeaderState {
    pub(super) jobs: RefCell<TierJobs>,
    pub(super) uploads: RefCell<UploadTimer>,
    /// The end of the records that `remote.copy.lag.*` lets go, if that delays any.
    pub(super) ripe_end: Cell<Option<Offset>>,
    pub(super) first_object: RefCell<FirstObject>,
    pub(super) sweep: Cell<SweepTimer>,
    /// The leader epoch and the term of the right to upload in which the head was compared with
    /// the store.
    pub(super) reconciled_in: Cell<Option<(LeaderEpoch, u64)>>,
    /// Since when producers wait for that.
    pub(super) awaited_since: Cell<Option<Instant>>,
    /// Whether the topic is known to be as the manifest describes it.
    pub(super) is_described: Cell<bool>,
    /// A manifest, and the key that it needs.
    pub(super) manifest_key: Cell<(FileId, Option<u64>)>,
    /// The log start that retention has found, with its leader epoch.
    pub(super) expired: Cell<Option<(LeaderEpoch, Offset)>>,
    /// The `retention.ms` by which the first object may have overdue records.
    pub(super) overdue_by: Cell<Option<u64>>,
    /// Why the last write has failed, or why the present one waits.
    pub(super) problem: RefCell<Option<TierFailure>>,
}

/// A download that has failed.
struct FailedDownload {
    failure: TierFailure,
    at: Instant,
    /// The end of its file.
    end: Offset,
    /// When the next attempt began.
    retried: Option<Instant>,
}

/// See the module. It belongs to one era of the topic.
pub(crate) struct TieredLog {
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
    /// `None` stands for the manifest.
    failures: RefCell<BTreeMap<Option<PartKey>, FailedDownload>>,
    downloaded: Notify,
    pub(super) last_search: Cell<Option<FinishedSearch>>,
    pub(super) mode: Cell<UploadMode>,
    pub(super) leading: LeaderState,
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
            failures: RefCell::default(),
            downloaded: Notify::new(),
            last_search: Cell::default(),
            mode: Cell::default(),
            leading: LeaderState::default(),
        }
    }

    pub(super) fn key(&self) -> PartitionKey {
        PartitionKey {
            topic: self.folder.topic.topic,
            index: self.folder.index,
        }
    }

    pub(crate) fn head(&self) -> TierHead {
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
            self.leading.first_object.borrow_mut().forget_oldest();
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
        self.leading.awaited_since.set(None);
        if check == HeadCheck::Done && self.is_unchecked() {
            // It may be that of another history.
            let generation = self.head().generation;
            let mut known = self.manifest.borrow_mut();
            known.take_if(|it| it.id.generation > generation);
        }
        self.check.replace(check)
    }

    /// Has the store serve all that it has.
    pub(crate) fn distrust_the_disk(&self) {
        self.distrusted_end.set(self.head().end);
    }

    pub(crate) fn distrusted_end(&self) -> Offset {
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

    /// Remembers a manifest that a head has named. Returns its producers.
    pub(super) fn remember(&self, mut manifest: Manifest) -> Vec<u8> {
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
    pub(crate) async fn verify(&self) -> Result<(Offset, Vec<u8>), TierFailure> {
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
        let end = manifest.end;
        let producers = self.remember(manifest);
        Ok((end, if has_own_ids { producers } else { Vec::new() }))
    }

    /// Has [`TieredLog::verify`] run, unless it has failed within `pause`.
    pub(super) fn load(self: &Rc<Self>, pause: Duration) {
        let failed = self.failures.borrow().get(&None).map(|it| it.at);
        if failed.is_some_and(|at| at.elapsed() < pause) || self.is_loading.replace(true) {
            return;
        }
        let log = Rc::clone(self);
        spawn(async move {
            let failure = log.verify().await.err();
            let failure = failure.filter(|it| it.cause != FailureCause::Outdated);
            log.download_ended(None, log.head().end, failure.as_ref());
            log.is_loading.set(false);
        })
        .detach();
    }

    /// A manifest that ends after `offset`. An older one serves while the current one loads.
    pub(super) fn poll_manifest(self: &Rc<Self>, offset: Offset) -> Polled<Rc<Manifest>> {
        // The metadata are an older copy, and the leader has yet to look at the store.
        if offset >= self.head().end {
            return Poll::Ready(Err(TierFailure::outdated()));
        }
        if self.current().is_none() {
            self.load(FAILURE_LASTS);
        }
        match self.known().filter(|known| offset < known.end) {
            Some(known) => Poll::Ready(Ok(known)),
            None => self.poll_download(None, || None),
        }
    }

    /// The result of `request`, or the recent failure of its download. A retry that takes long
    /// counts as failed until it ends, or the readers of a silent store would see no error.
    pub(super) fn poll_download<T>(
        &self,
        part: Option<PartKey>,
        request: impl FnOnce() -> Option<T>,
    ) -> Polled<T> {
        let failed = self.failures.borrow().get(&part).map(|it| it.at);
        let is_recent = failed.is_some_and(|at| at.elapsed() < FAILURE_LASTS);
        if !is_recent && let Some(found) = request() {
            return Poll::Ready(Ok(found));
        }
        let mut failures = self.failures.borrow_mut();
        let Some(failed) = failures.get_mut(&part) else {
            return Poll::Pending;
        };
        if is_recent || failed.retried.get_or_insert_with(now).elapsed() >= FAILURE_LASTS {
            return Poll::Ready(Err(failed.failure.clone()));
        }
        Poll::Pending
    }

    /// Whether the last download of a part has failed.
    pub(super) fn has_failed(&self, part: PartKey) -> bool {
        self.failures.borrow().contains_key(&Some(part))
    }

    /// Why a recent read has failed, unless its records are deleted or were read since.
    pub(super) fn read_problem(&self) -> Option<TierFailure> {
        let mut failures = self.failures.borrow_mut();
        failures.retain(|_, it| it.at.elapsed() < PROBLEM_SHOWN_FOR);
        let kept = failures.values().filter(|it| it.end > self.head().start);
        kept.max_by_key(|it| it.at).map(|it| it.failure.clone())
    }

    /// A download from the file with this end is over. `None` stands for the manifest.
    pub(super) fn download_ended(
        &self,
        part: Option<PartKey>,
        end: Offset,
        failure: Option<&TierFailure>,
    ) {
        let mut failures = self.failures.borrow_mut();
        if let Some(failure) = failure.cloned() {
            if failures.len() >= FAILURES_MAX {
                failures.pop_last();
            }
            let at = now();
            let retried = None;
            let failed = FailedDownload {
                failure,
                at,
                end,
                retried,
            };
            failures.insert(part, failed);
        } else {
            failures
                .retain(|key, it| *key != part && it.failure.cause != FailureCause::Unreachable);
        }
        self.downloaded.notify_all();
    }

    /// Runs a job in a task of its own, unless one of its kind runs or pauses.
    pub(super) fn start_job<F: Future<Output = ()> + 'static>(
        self: &Rc<Self>,
        job: TierJob,
        create: impl FnOnce() -> F,
    ) {
        if self.leading.jobs.borrow_mut().begin(job, uptime()) {
            let log = Rc::clone(self);
            let work = Box::pin(create());
            spawn(async move {
                work.await;
                log.leading.jobs.borrow_mut().end(job);
            })
            .detach();
        }
    }

    /// Notes how a write to the store has ended.
    pub(super) fn note_write(&self, result: Result<(), TierFailure>) {
        let failure = result.err().filter(|it| it.cause != FailureCause::Outdated);
        let mut jobs = self.leading.jobs.borrow_mut();
        match failure {
            Some(_) => jobs.write_failed(rng_u64().to_le_bytes()[0], uptime()),
            None => jobs.write_succeeded(),
        }
        self.leading.problem.replace(failure);
    }

    /// A failure may have left files in the store.
    pub(super) fn sweep_later(&self) {
        let at = uptime() + self.tiers.clean_up_after.get();
        self.leading.sweep.update(|timer| timer.due_by(at));
    }

    /// Calls `poll` after each download, until it has a result.
    pub(crate) async fn until_ready<T>(
        &self,
        deadline: Option<Instant>,
        poll: impl Fn() -> Polled<T>,
    ) -> Result<T, TierFailure> {
        loop {
            let downloaded = self.downloaded.notified();
            if let Poll::Ready(result) = poll() {
                return result;
            }
            let left = deadline.map_or(ASK_EVERY, |deadline| deadline.since(now()));
            if left.is_zero() {
                return Err(FailureCause::Late.because("the store is slow"));
            }
            // The loop asks again either way.
            let _ = timeout(left.min(ASK_EVERY), downloaded).await;
        }
    }
}
