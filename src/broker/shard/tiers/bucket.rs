//! The requests of one core to the store: their deadlines, their bounds and their metrics.

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::NodeView;
use streambus_rules::tiers::{DeleteBatch, LinkWindow, is_overdue};
use streambus_shards::{Instant, now, timeout};
use streambus_telemetry::CoreMetrics;
use streambus_tiers::{CLAIMS, FileId, Listing, Manifest, ObjectStore, PartitionFolder, StoreCall};

use super::claims::UploadRight;
use super::failure::{FailureCause, TierFailure};
use super::marker::MarkerCheck;
use super::permits::{Permits, TransferPace};
use super::uptime;
use crate::image::CoreImage;

/// How often a waiting request checks whether the store makes progress.
const PROGRESS_POLL: Duration = Duration::from_secs(1);
/// The most downloads at a time. With blocks of 1 MiB and 50 ms a request, this allows more than a
/// gigabyte a second.
const DOWNLOADS_MAX: usize = 64;
/// The most downloads of manifests at a time. They have their own bound, so that a new leader of
/// many partitions does not delay consumers.
const MANIFESTS_MAX: usize = 32;
/// A transfer of at most this size does not wait for room on the link.
const SMALL_BYTES_MAX: usize = 16 << 10;
/// How long an upload may queue on the link.
const UPLOAD_QUEUE_TIME: Duration = Duration::from_secs(10);
/// How long a download may queue on the link. This is shorter, because a client waits.
const DOWNLOAD_QUEUE_TIME: Duration = Duration::from_secs(2);
/// How long a failure is cached: callers get it again, and the store gets no new request.
pub(super) const FAILURE_CACHED_FOR: Duration = Duration::from_secs(1);
/// How long the status of a partition shows a failed read or deletion.
pub(super) const PROBLEM_SHOWN_FOR: Duration = Duration::from_mins(1);

/// The kinds of request, in the order of the labels of the request metric.
#[derive(Clone, Copy)]
enum StoreVerb {
    Write,
    Read,
    List,
    Delete,
}

/// The result of a check of the store, which callers reuse for a while.
#[derive(Clone)]
pub(super) struct CachedCheck {
    pub(super) result: Result<(), TierFailure>,
    valid_until: Instant,
}

impl CachedCheck {
    pub(super) fn new(result: Result<(), TierFailure>, valid_for: Duration) -> CachedCheck {
        CachedCheck {
            result,
            valid_until: now() + valid_for,
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        now() < self.valid_until
    }
}

/// One direction of the link to the store.
struct LinkDirection {
    window: RefCell<LinkWindow>,
    bytes: Permits,
    pace: TransferPace,
}

impl LinkDirection {
    fn new(queue_time: Duration) -> LinkDirection {
        LinkDirection {
            window: RefCell::new(LinkWindow::new(queue_time)),
            bytes: Permits::default(),
            pace: TransferPace::default(),
        }
    }

    /// Runs a transfer of `bytes` once the rate allows it and the link has room. `transfer` gets
    /// the number of bytes in flight, including its own, to compute its deadline.
    async fn run_transfer<T>(
        &self,
        bytes: usize,
        rate: impl Fn() -> u64,
        transfer: impl AsyncFnOnce(u64) -> Result<T, TierFailure>,
    ) -> Result<T, TierFailure> {
        self.pace.wait_for_turn(bytes as u64, rate).await;
        if bytes <= SMALL_BYTES_MAX {
            return transfer(bytes as u64).await;
        }
        let limit = || self.window.borrow().bytes_max();
        let permit = self.bytes.take(bytes, limit).await;
        let start = self.window.borrow().begin(uptime());
        let result = transfer(permit.all_taken() as u64).await;
        let cause = result.as_ref().err().map(|it| it.cause);
        if matches!(cause, None | Some(FailureCause::Unreachable)) {
            let moved_bytes = cause.is_none().then_some(bytes);
            self.window.borrow_mut().end(start, moved_bytes, uptime());
        }
        result
    }
}

/// One core's client of the object store.
pub(super) struct Bucket {
    store: OnceCell<Arc<dyn ObjectStore>>,
    pub(super) image: Rc<CoreImage>,
    pub(super) metrics: Rc<CoreMetrics>,
    pub(super) marker: MarkerCheck,
    pub(super) upload_right: UploadRight,
    up: LinkDirection,
    down: LinkDirection,
    downloads: Permits,
    manifests: Permits,
    downloaded_bytes: Cell<u64>,
    /// The bytes a second that downloads get while they are throttled for producers.
    replay_rate: Cell<Option<u64>>,
    /// When a request last succeeded, or found that a file is missing.
    answered_at: Cell<Option<Instant>>,
    deletes: Cell<DeleteBatch>,
    delete_failure: RefCell<Option<(Instant, TierFailure)>>,
}

impl Bucket {
    pub(super) fn new(image: &Rc<CoreImage>, metrics: &Rc<CoreMetrics>) -> Bucket {
        Bucket {
            store: OnceCell::new(),
            image: Rc::clone(image),
            metrics: Rc::clone(metrics),
            marker: MarkerCheck::default(),
            upload_right: UploadRight::default(),
            up: LinkDirection::new(UPLOAD_QUEUE_TIME),
            down: LinkDirection::new(DOWNLOAD_QUEUE_TIME),
            downloads: Permits::default(),
            manifests: Permits::default(),
            downloaded_bytes: Cell::default(),
            replay_rate: Cell::default(),
            answered_at: Cell::default(),
            deletes: Cell::default(),
            delete_failure: RefCell::default(),
        }
    }

    /// See [`ObjectStore::newest_key`].
    pub(super) fn newest_key(&self) -> Option<u64> {
        self.store.get()?.newest_key()
    }

    pub(super) fn downloaded_bytes(&self) -> u64 {
        self.downloaded_bytes.get()
    }

    pub(super) fn limit_replays(&self, bytes_per_second: Option<u64>) {
        self.replay_rate.set(bytes_per_second);
    }

    /// The most names to pass to one call of [`Bucket::remove`].
    pub(super) fn names_per_delete_max(&self) -> usize {
        self.deletes.get().names_max()
    }

    /// Why the last deletion has failed, if that was recently.
    pub(super) fn delete_problem(&self) -> Option<TierFailure> {
        let (at, failure) = self.delete_failure.borrow().clone()?;
        (at.elapsed() < PROBLEM_SHOWN_FOR).then_some(failure)
    }

    pub(super) fn connect(&self, store: &Arc<dyn ObjectStore>) {
        self.store.get_or_init(|| Arc::clone(store));
    }

    /// How long the store has answered nothing since a caller began to wait.
    pub(super) fn silence_since(&self, since: Instant) -> Duration {
        self.answered_at
            .get()
            .map_or(since, |at| at.max(since))
            .elapsed()
    }

    /// Logs and counts a new failure, if its cause is an error of the store. Returns the failure.
    pub(super) fn report(&self, failure: TierFailure) -> TierFailure {
        if let Some(errors) = self.metrics.tiers.errors.get(failure.cause as usize) {
            errors.increment(1);
            tracing::warn!(error = %failure, "tiered storage has failed; trying again");
        }
        failure
    }

    /// Reports that the file `name` is damaged, and returns that failure.
    pub(super) fn damaged(&self, name: &str) -> TierFailure {
        self.report(
            FailureCause::Damaged
                .because(format!("{name} is damaged; put back an earlier copy of it")),
        )
    }

    /// Sends one request, and waits while the store makes progress. `name` is for the error
    /// message. `bytes` are those in flight, which extend the deadline. The caller must report a
    /// failure.
    async fn call<T>(
        &self,
        verb: StoreVerb,
        name: &str,
        bytes: u64,
        send: impl FnOnce(&dyn ObjectStore) -> StoreCall<T>,
    ) -> Result<T, TierFailure> {
        let unset = || {
            FailureCause::WrongStore
                .because("a topic is tiered, but this node has no tiering.url; set it and restart")
        };
        let store = self.store.get().ok_or_else(unset)?;
        self.metrics.tiers.requests[verb as usize].increment(1);
        let began = now();
        let mut call = send(&**store);
        let mut progress = store.progress();
        let mut progressed_at = began;
        // The progress of an upload is not visible.
        let unseen_bytes = if matches!(verb, StoreVerb::Write) {
            bytes
        } else {
            0
        };
        let answer = loop {
            let answer = timeout(PROGRESS_POLL, &mut call).await;
            let latest = store.progress();
            if latest != progress {
                progress = latest;
                progressed_at = now();
            }
            if answer.is_ok()
                || is_overdue(
                    began.elapsed(),
                    progressed_at.elapsed(),
                    (bytes, unseen_bytes),
                )
            {
                break answer;
            }
        };
        let is_missing = |error: &std::io::Error| FailureCause::of(error) == FailureCause::Missing;
        if answer
            .as_ref()
            .is_ok_and(|it| it.as_ref().err().is_none_or(is_missing))
        {
            self.answered_at.set(Some(now()));
            for direction in [&self.up, &self.down] {
                direction.window.borrow_mut().answered_in(began.elapsed());
            }
        }
        let (cause, why) = match answer {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) if matches!(verb, StoreVerb::Read) => {
                (FailureCause::of(&error), error.to_string())
            }
            Ok(Err(error)) => (FailureCause::Unreachable, error.to_string()),
            Err(_) => (
                FailureCause::Unreachable,
                format!(
                    "the store has not answered within {} s",
                    began.elapsed().as_secs()
                ),
            ),
        };
        let verb = ["write", "read", "list", "delete"][verb as usize];
        Err(cause.because(format!("cannot {verb} {name}: {why}")))
    }

    pub(super) async fn put(&self, name: &str, file: Vec<u8>) -> Result<(), TierFailure> {
        let bytes = file.len();
        let rate = || {
            let setting = |it: &NodeView| it.settings().tiering.upload_bytes_per_second;
            self.image.with(setting).unsigned_abs()
        };
        let transfer = async |bytes_in_flight| {
            let begin = |store: &dyn ObjectStore| store.put(name.to_owned(), file);
            self.call(StoreVerb::Write, name, bytes_in_flight, begin)
                .await
        };
        let written = self.up.run_transfer(bytes, rate, transfer).await;
        written.map_err(|it| self.report(it))?;
        self.metrics.tiers.uploaded_bytes.increment(bytes as u64);
        Ok(())
    }

    /// Reads a range of a file, without waiting for the rate or the link. The caller must report a
    /// failure.
    pub(super) async fn get(
        &self,
        name: &str,
        range: Range<u64>,
        expected_bytes: u64,
    ) -> Result<Vec<u8>, TierFailure> {
        let call = self.call(StoreVerb::Read, name, expected_bytes, |store| {
            store.get(name.to_owned(), range)
        });
        let bytes = call.await?;
        let count = bytes.len() as u64;
        self.metrics.tiers.downloaded_bytes.increment(count);
        self.downloaded_bytes.update(|sum| sum + count);
        Ok(bytes)
    }

    /// Downloads a range of a file, within the limits on downloads. The caller verifies the bytes.
    pub(super) async fn download(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<Vec<u8>, TierFailure> {
        let bytes = usize::try_from(range.end - range.start).unwrap_or(usize::MAX / 2);
        let rate = || {
            let setting = |it: &NodeView| it.settings().tiering.download_bytes_per_second;
            let most = self.image.with(setting).unsigned_abs();
            self.replay_rate.get().map_or(most, |rate| rate.min(most))
        };
        let transfer = async |bytes_in_flight| {
            let _permit = self.downloads.take(1, || DOWNLOADS_MAX).await;
            self.get(name, range, bytes_in_flight).await
        };
        let read = self.down.run_transfer(bytes, rate, transfer).await;
        read.map_err(|it| self.report(it))
    }

    /// The encryption key of a file. `None` if it has none, or if the request fails.
    pub(super) async fn key_of(&self, name: &str) -> Option<u64> {
        let begin = |store: &dyn ObjectStore| store.key_of(name.to_owned());
        self.call(StoreVerb::Read, name, 0, begin).await.ok()?
    }

    /// Downloads a manifest. `id` is a function, because the head may change while the download
    /// waits for its turn or for the store.
    pub(super) async fn manifest(
        &self,
        folder: &PartitionFolder,
        id: impl Fn() -> FileId,
    ) -> Result<Manifest, TierFailure> {
        let _permit = self.manifests.take(1, || MANIFESTS_MAX).await;
        let asked = id();
        let name = folder.manifest(id());
        match self.get(&name, 0..Manifest::BYTES_MAX, 0).await {
            Ok(bytes) => Manifest::decode(asked, &bytes).ok_or_else(|| self.damaged(&name)),
            // The leader deletes a manifest once the head names a later one.
            Err(failure) if failure.is_loss() && id() != asked => Err(TierFailure::outdated()),
            Err(failure) => Err(self.report(failure)),
        }
    }

    /// Lists all files below a folder, and passes each page of their names to `visit`.
    pub(super) async fn list(
        &self,
        folder: &str,
        mut visit: impl AsyncFnMut(Vec<String>) -> Result<(), TierFailure>,
    ) -> Result<(), TierFailure> {
        let mut after = None;
        loop {
            let call = self.call(StoreVerb::List, folder, 0, |store| {
                store.list(folder.to_owned(), after)
            });
            let Listing { names, next } = call.await.map_err(|it| self.report(it))?;
            visit(names).await?;
            if next.is_none() {
                return Ok(());
            }
            after = next;
        }
    }

    /// Writes a claim. It does not queue behind uploads, because another cluster may wait for it.
    pub(super) async fn put_claim(&self, name: &str) -> Result<(), TierFailure> {
        let begin = |store: &dyn ObjectStore| store.put(name.to_owned(), Vec::new());
        let written = self.call(StoreVerb::Write, name, 0, begin).await;
        written.map_err(|it| self.report(it))
    }

    /// Deletes claims, which need no [`Bucket::check_deletion`].
    pub(super) async fn remove_claims(&self, names: Vec<String>) -> Result<(), TierFailure> {
        let call = self.call(StoreVerb::Delete, CLAIMS, 0, |store| store.remove(names));
        call.await.map_err(|it| self.report(it))
    }

    /// Deletes files, unless another cluster may need them.
    pub(super) async fn remove(&self, names: Vec<String>) -> Result<(), TierFailure> {
        let Some(first) = names.first().cloned() else {
            return Ok(());
        };
        let removed = match self.check_deletion().await {
            Ok(()) => {
                let call = self.call(StoreVerb::Delete, &first, 0, |store| store.remove(names));
                call.await.map_err(|it| self.report(it))
            }
            // This is no failure of the store. The health report names the other cluster, if that
            // is running.
            Err(refusal) if refusal.cause == FailureCause::Conflict => return Err(refusal),
            failed => failed,
        };
        let mut batch = self.deletes.get();
        batch.ended(removed.is_ok());
        self.deletes.set(batch);
        let failure = removed.clone().err();
        self.delete_failure.replace(failure.map(|it| (now(), it)));
        removed
    }

    /// Deletes a folder with all its files.
    pub(super) async fn remove_all(&self, folder: &str) -> Result<(), TierFailure> {
        let remove = async |mut names: Vec<String>| {
            while !names.is_empty() {
                let count = names.len().min(self.names_per_delete_max());
                self.remove(names.drain(..count).collect()).await?;
            }
            Ok(())
        };
        self.list(folder, remove).await?;
        let call = self.call(StoreVerb::Delete, folder, 0, |store| {
            store.remove_folder(folder.to_owned())
        });
        call.await.map_err(|it| self.report(it))
    }
}
