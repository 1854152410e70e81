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

use super::bucket::{FAILURE_CACHED_FOR, PROBLEM_SHOWN_FOR};
use super::cache::PartKey;
use super::failure::{FailureCause, TierFailure};
use super::reading::FinishedSearch;
use super::reconcile::HeadCheck;
use super::{Tiers, uptime};

/// How often a waiting reader repeats its request if nothing wakes it. The cache drops a queued
/// download that nobody asks for.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// The most failed downloads that a replica remembers.
const FAILURES_MAX: usize = 64;

/// A result, or `Pending` while a download is under way. No waker is registered: see
/// [`TieredLog::until_ready`].
pub(super) type Polled<T> = Poll<Result<T, TierFailure>>;

/// Whether the settings of a topic allow uploads.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum UploadMode {
    #[default]
    On,
    /// `remote.log.copy.disable` is set.
    Paused,
    /// Tiering is turned off, and a replica may still need the store.
    Leaving,
}

/// A new log start that retention has found, and that the keeper has yet to submit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PendingTrim {
    /// The leader epoch in which retention ran. It comes first, so that a later epoch wins.
    pub(super) epoch: LeaderEpoch,
    pub(super) start: Offset,
}

/// The state that a tiered replica uses only while it leads.
#[derive(Default)]
pub(super) struct LeaderState {
    pub(super) jobs: RefCell<TierJobs>,
    pub(super) uploads: RefCell<UploadTimer>,
    /// The end of the records that are old enough to upload under `remote.copy.lag.*`. `None` if no
    /// lag applies.
    pub(super) uploadable_end: Cell<Option<Offset>>,
    pub(super) first_object: RefCell<FirstObject>,
    pub(super) sweep: Cell<SweepTimer>,
    /// The leader epoch and the `UploadRight::term` in which the head was last compared with the
    /// store.
    pub(super) reconciled_in: Cell<Option<(LeaderEpoch, u64)>>,
    /// Since when producers have waited for the comparison of the head with the store.
    pub(super) awaited_since: Cell<Option<Instant>>,
    /// Whether the manifest is known to have the topic's current settings and partition count.
    pub(super) has_current_topic: Cell<bool>,
    /// The id of a manifest, and the encryption key that it was written with.
    pub(super) manifest_key: Cell<(FileId, Option<u64>)>,
    pub(super) pending_trim: Cell<Option<PendingTrim>>,
    /// The topic's `retention.ms`, if the keeper should search the first object for overdue
    /// records.
    pub(super) overdue_limit_ms: Cell<Option<u64>>,
    /// Why the last write has failed, or why the current write waits.
    pub(super) problem: RefCell<Option<TierFailure>>,
}

/// A download that has failed.
struct FailedDownload {
    failure: TierFailure,
    at: Instant,
    /// The offset after the records of the file.
    end: Offset,
    /// When the next attempt began.
    retry_began_at: Option<Instant>,
}

/// The uploaded part of one replica's log: its head, its manifest, and its failed downloads. A new
/// era of the topic gets a new `TieredLog`.
pub(crate) struct TieredLog {
    pub(super) tiers: Rc<Tiers>,
    pub(super) folder: PartitionFolder,
    head: Cell<TierHead>,
    /// The newest known manifest, without its producer state. Manifests before the head's
    /// `first_generation` belong to another history, and are not kept.
    manifest: RefCell<Option<Rc<Manifest>>>,
    /// The end offset of the last manifest that this node has read from the store. The replica
    /// frees no records beyond it.
    verified_end: Cell<Offset>,
    /// The local records before this offset are damaged or may differ, so the store serves them.
    distrusted_end: Cell<Offset>,
    /// Whether the head was compared with the store. After a restore of the disks, the head may be
    /// older than the uploads.
    check: Cell<HeadCheck>,
    /// Whether a download of the manifest is under way.
    is_verifying: Cell<bool>,
    /// The failed downloads, by the part of a file. The key `None` stands for the manifest.
    failures: RefCell<BTreeMap<Option<PartKey>, FailedDownload>>,
    /// Notified when any download of this partition ends.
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
            is_verifying: Cell::new(false),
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

    /// Takes over the head from the metadata. If the head begins another history, as after a
    /// failback or a restore, this forgets what was known of the earlier history.
    pub(super) fn set_head(&self, head: TierHead) {
        let old = self.head.replace(head);
        if old.generation != head.generation && self.tiers.has_begun.get() {
            // A leader writes a manifest only after it has compared its head with the store.
            self.set_head_check(HeadCheck::Done);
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

    pub(super) fn head_check(&self) -> HeadCheck {
        self.check.get()
    }

    pub(super) fn is_unchecked(&self) -> bool {
        self.head_check() != HeadCheck::Done
    }

    /// Sets the state of the head's check, and returns the previous state.
    pub(super) fn set_head_check(&self, check: HeadCheck) -> HeadCheck {
        self.leading.awaited_since.set(None);
        if check == HeadCheck::Done && self.is_unchecked() {
            // A manifest that is newer than the checked head may belong to another history.
            let generation = self.head().generation;
            let mut known = self.manifest.borrow_mut();
            known.take_if(|it| it.id.generation > generation);
        }
        self.check.replace(check)
    }

    /// Serves all uploaded records from the store from now on, even those that the disk has.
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
    pub(super) fn known_manifest(&self) -> Option<Rc<Manifest>> {
        self.manifest.borrow().clone()
    }

    /// The manifest that the head names, if it is in memory.
    pub(super) fn current_manifest(&self) -> Option<Rc<Manifest>> {
        self.known_manifest()
            .filter(|known| known.id == FileId::of(&self.head()))
    }

    /// Keeps a manifest in memory, unless a newer one is known. Returns its encoded producer state,
    /// which is not kept.
    pub(super) fn remember_manifest(&self, mut manifest: Manifest) -> Vec<u8> {
        let producers = std::mem::take(&mut manifest.producers);
        let oldest = self
            .known_manifest()
            .map_or(self.head().first_generation, |known| known.id.generation);
        if manifest.id.generation >= oldest {
            self.manifest.replace(Some(Rc::new(manifest)));
        }
        producers
    }

    /// Reads the head's manifest from the store, which proves that this node can reach the uploads.
    /// Returns the manifest's end offset, and the encoded producer state at that offset.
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
        // The first manifest of a history may have been adopted after a restore. The restored
        // metadata assign its producer ids again, so its producer state must not be used.
        let has_own_ids = manifest.id.generation > self.head().first_generation;
        let end = manifest.end;
        let producers = self.remember_manifest(manifest);
        Ok((end, if has_own_ids { producers } else { Vec::new() }))
    }

    /// Runs [`TieredLog::verify`] in a task, unless it is running or has failed within `pause`.
    pub(super) fn start_verify(self: &Rc<Self>, pause: Duration) {
        let failed = self.failures.borrow().get(&None).map(|it| it.at);
        if failed.is_some_and(|at| at.elapsed() < pause) || self.is_verifying.get() {
            return;
        }
        self.is_verifying.set(true);
        let log = Rc::clone(self);
        spawn(async move {
            let failure = log.verify().await.err();
            let failure = failure.filter(|it| it.cause != FailureCause::Outdated);
            log.download_ended(None, log.head().end, failure.as_ref());
            log.is_verifying.set(false);
        })
        .detach();
    }

    /// A manifest that ends after `offset`. An older manifest serves while the current one loads.
    pub(super) fn poll_manifest(self: &Rc<Self>, offset: Offset) -> Polled<Rc<Manifest>> {
        // The metadata are an older copy, and the leader has yet to compare them with the store.
        if offset >= self.head().end {
            return Poll::Ready(Err(TierFailure::outdated()));
        }
        if self.current_manifest().is_none() {
            self.start_verify(FAILURE_CACHED_FOR);
        }
        match self.known_manifest().filter(|known| offset < known.end) {
            Some(known) => Poll::Ready(Ok(known)),
            None => self.poll_download(None, || None),
        }
    }

    /// The result of `request`, or the recent failure of the download of `part`.
    ///
    /// A failure is the answer for [`FAILURE_CACHED_FOR`]. Then `request` retries, and the result
    /// is pending. If the retry takes that long too, the old failure is the answer again. Otherwise
    /// the readers of a store that does not answer would see no error.
    pub(super) fn poll_download<T>(
        &self,
        part: Option<PartKey>,
        request: impl FnOnce() -> Option<T>,
    ) -> Polled<T> {
        let failed = self.failures.borrow().get(&part).map(|it| it.at);
        let is_recent = failed.is_some_and(|at| at.elapsed() < FAILURE_CACHED_FOR);
        if !is_recent && let Some(found) = request() {
            return Poll::Ready(Ok(found));
        }
        let mut failures = self.failures.borrow_mut();
        let Some(failed) = failures.get_mut(&part) else {
            return Poll::Pending;
        };
        if is_recent {
            return Poll::Ready(Err(failed.failure.clone()));
        }
        let retry_began = *failed.retry_began_at.get_or_insert_with(now);
        if retry_began.elapsed() >= FAILURE_CACHED_FOR {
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

    /// Records the outcome of a download, and wakes the readers. `part` is `None` for the manifest.
    /// `end` is the offset after the records of the file.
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
            let retry_began_at = None;
            let failed = FailedDownload {
                failure,
                at,
                end,
                retry_began_at,
            };
            failures.insert(part, failed);
        } else {
            // Any success also shows that the store is reachable again.
            failures
                .retain(|key, it| *key != part && it.failure.cause != FailureCause::Unreachable);
        }
        self.downloaded.notify_all();
    }

    /// Runs a job in a task of its own, unless a job of that kind is running or backing off.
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

    /// Records how a write to the store has ended. After a failure, the next write backs off.
    pub(super) fn record_write_result(&self, result: Result<(), TierFailure>) {
        let failure = result.err().filter(|it| it.cause != FailureCause::Outdated);
        let mut jobs = self.leading.jobs.borrow_mut();
        match failure {
            Some(_) => jobs.write_failed(rng_u64().to_le_bytes()[0], uptime()),
            None => jobs.write_succeeded(),
        }
        self.leading.problem.replace(failure);
    }

    /// Schedules a sweep, because a failure may have left unused files in the store.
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
                return Err(FailureCause::TimedOut.because("the store is slow"));
            }
            // The loop asks again either way.
            let _ = timeout(left.min(ASK_EVERY), downloaded).await;
        }
    }
}
