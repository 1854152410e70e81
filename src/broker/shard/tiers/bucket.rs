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

/// How often a request that waits asks whether the store makes progress.
const PROGRESS_POLL: Duration = Duration::from_secs(1);
/// With blocks of 1 MiB and 50 ms a request, this is more than a gigabyte a second.
const DOWNLOADS_MAX: usize = 64;
/// Manifests have their own bound, so that a new leader of many partitions delays no replay.
const MANIFESTS_MAX: usize = 32;
/// Smaller transfers do not wait for larger ones.
const SMALL_BYTES_MAX: usize = 16 << 10;
/// How long uploads and downloads may queue on the link. Only the latter have a client that waits.
const QUEUE_TIMES: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(2)];
/// How long a failure is the answer, without a new request.
pub(super) const FAILURE_LASTS: Duration = Duration::from_secs(1);
/// How long operators see a failure of work that nobody repeats.
pub(super) const PROBLEM_SHOWN_FOR: Duration = Duration::from_mins(1);

/// In the order of the metric's labels.
#[derive(Clone, Copy)]
enum StoreVerb {
    Write,
    Read,
    List,
    Delete,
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

    /// Runs a transfer once the link has room. It gets the bytes that are under way, with its own.
    async fn carry<T>(
        &self,
        (bytes, rate): (usize, impl Fn() -> u64),
        transfer: impl AsyncFnOnce(u64) -> Result<T, TierFailure>,
    ) -> Result<T, TierFailure> {
        self.pace.pass(bytes as u64, rate).await;
        if bytes <= SMALL_BYTES_MAX {
            return transfer(bytes as u64).await;
        }
        let limit = || self.window.borrow().bytes_max();
        let permit = self.bytes.take(bytes, limit).await;
        let start = self.window.borrow().begin(uptime());
        let result = transfer(permit.all_taken() as u64).await;
        let cause = result.as_ref().err().map(|it| it.cause);
        if matches!(cause, None | Some(FailureCause::Unreachable)) {
            let moved = cause.is_none().then_some(bytes);
            self.window.borrow_mut().end(start, moved, uptime());
        }
        result
    }
}

/// See the module.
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
    answered: Cell<Option<Instant>>,
    deletes: Cell<DeleteBatch>,
    delete_failure: RefCell<Option<(Instant, TierFailure)>>,
}

impl Bucket {
    pub(super) fn new(image: &Rc<CoreImage>, metrics: &Rc<CoreMetrics>) -> Bucket {
        let [up, down] = QUEUE_TIMES.map(LinkDirection::new);
        Bucket {
            store: OnceCell::new(),
            image: Rc::clone(image),
            metrics: Rc::clone(metrics),
            marker: MarkerCheck::default(),
            upload_right: UploadRight::default(),
            up,
            down,
            downloads: Permits::default(),
            manifests: Permits::default(),
            downloaded_bytes: Cell::default(),
            replay_rate: Cell::default(),
            answered: Cell::default(),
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

    /// How many names [`Bucket::remove`] should get.
    pub(super) fn deleted_at_once(&self) -> usize {
        self.deletes.get().names_max()
    }

    /// Why the last deletion has failed.
    pub(super) fn delete_problem(&self) -> Option<TierFailure> {
        let (at, failure) = self.delete_failure.borrow().clone()?;
        (at.elapsed() < PROBLEM_SHOWN_FOR).then_some(failure)
    }

    pub(super) fn connect(&self, store: &Arc<dyn ObjectStore>) {
        self.store.get_or_init(|| Arc::clone(store));
    }

    /// How long the store has answered nothing since a caller began to wait.
    pub(super) fn silence_since(&self, since: Instant) -> Duration {
        self.answered
            .get()
            .map_or(since, |at| at.max(since))
            .elapsed()
    }

    /// Logs and counts a new failure.
    pub(super) fn report(&self, failure: TierFailure) -> TierFailure {
        if let Some(errors) = self.metrics.tiers.errors.get(failure.cause as usize) {
            errors.increment(1);
            tracing::warn!(error = %failure, "tiered storage has failed; trying again");
        }
        failure
    }

    pub(super) fn damaged(&self, name: &str) -> TierFailure {
        self.report(
            FailureCause::Damaged
                .because(format!("{name} is damaged; put back an earlier copy of it")),
        )
    }

    /// The caller reports a failure.
    async fn call<T>(
        &self,
        (verb, name, bytes): (StoreVerb, &str, u64),
        send: impl FnOnce(&dyn ObjectStore) -> StoreCall<T>,
    ) -> Result<T, TierFailure> {
        let unset = || {
            FailureCause::Place
                .because("a topic is tiered, but this node has no tiering.url; set it and restart")
        };
        let store = self.store.get().ok_or_else(unset)?;
        self.metrics.tiers.requests[verb as usize].increment(1);
        let began = now();
        let mut call = send(&**store);
        let mut progress = store.progress();
        let mut moved = began;
        let unseen_bytes = if matches!(verb, StoreVerb::Write) {
            bytes
        } else {
            0
        };
        let answer = loop {
            let answer = timeout(PROGRESS_POLL, &mut call).await;
            let latest = store.progress();
            if std::mem::replace(&mut progress, latest) != latest {
                moved = now();
            }
            if answer.is_ok() || is_overdue(began.elapsed(), moved.elapsed(), (bytes, unseen_bytes))
            {
                break answer;
            }
        };
        let is_missing = |error: &std::io::Error| FailureCause::of(error) == FailureCause::Missing;
        if answer
            .as_ref()
            .is_ok_and(|it| it.as_ref().err().is_none_or(is_missing))
        {
            self.answered.set(Some(now()));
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
        let transfer = async |under_way| {
            let begin = |store: &dyn ObjectStore| store.put(name.to_owned(), file);
            self.call((StoreVerb::Write, name, under_way), begin).await
        };
        let written = self.up.carry((bytes, rate), transfer).await;
        written.map_err(|it| self.report(it))?;
        self.metrics.tiers.uploaded_bytes.increment(bytes as u64);
        Ok(())
    }

    /// The caller reports a failure.
    pub(super) async fn get(
        &self,
        name: &str,
        range: Range<u64>,
        expected_bytes: u64,
    ) -> Result<Vec<u8>, TierFailure> {
        let call = self.call((StoreVerb::Read, name, expected_bytes), |store| {
            store.get(name.to_owned(), range)
        });
        let bytes = call.await?;
        let count = bytes.len() as u64;
        self.metrics.tiers.downloaded_bytes.increment(count);
        self.downloaded_bytes.update(|sum| sum + count);
        Ok(bytes)
    }

    /// Downloads a part of a file. The caller verifies it.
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
        let transfer = async |under_way| {
            let _permit = self.downloads.take(1, || DOWNLOADS_MAX).await;
            self.get(name, range, under_way).await
        };
        let read = self.down.carry((bytes, rate), transfer).await;
        read.map_err(|it| self.report(it))
    }

    /// The key that a file needs, if the store says so.
    pub(super) async fn key_of(&self, name: &str) -> Option<u64> {
        let begin = |store: &dyn ObjectStore| store.key_of(name.to_owned());
        self.call((StoreVerb::Read, name, 0), begin).await.ok()?
    }

    /// Downloads the manifest that `id` names once it is its turn.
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

    /// Passes all names below a folder to `see`, part by part.
    pub(super) async fn list(
        &self,
        folder: &str,
        mut see: impl AsyncFnMut(Vec<String>) -> Result<(), TierFailure>,
    ) -> Result<(), TierFailure> {
        let mut after = None;
        loop {
            let call = self.call((StoreVerb::List, folder, 0), |store| {
                store.list(folder.to_owned(), after)
            });
            let Listing { names, next } = call.await.map_err(|it| self.report(it))?;
            see(names).await?;
            if next.is_none() {
                return Ok(());
            }
            after = next;
        }
    }

    /// Writes a claim. It does not wait for uploads, because another cluster may wait for it.
    pub(super) async fn put_claim(&self, name: &str) -> Result<(), TierFailure> {
        let begin = |store: &dyn ObjectStore| store.put(name.to_owned(), Vec::new());
        let written = self.call((StoreVerb::Write, name, 0), begin).await;
        written.map_err(|it| self.report(it))
    }

    /// Deletes claims, which need no [`Bucket::check_deletion`].
    pub(super) async fn remove_claims(&self, names: Vec<String>) -> Result<(), TierFailure> {
        let call = self.call((StoreVerb::Delete, CLAIMS, 0), |store| store.remove(names));
        call.await.map_err(|it| self.report(it))
    }

    /// Deletes files, unless another cluster may need them.
    pub(super) async fn remove(&self, names: Vec<String>) -> Result<(), TierFailure> {
        let Some(first) = names.first().cloned() else {
            return Ok(());
        };
        let removed = match self.check_deletion().await {
            Ok(()) => {
                let call = self.call((StoreVerb::Delete, &first, 0), |store| store.remove(names));
                call.await.map_err(|it| self.report(it))
            }
            // The store works, and health names another cluster if one answers.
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
                let count = names.len().min(self.deleted_at_once());
                self.remove(names.drain(..count).collect()).await?;
            }
            Ok(())
        };
        self.list(folder, remove).await?;
        let call = self.call((StoreVerb::Delete, folder, 0), |store| {
            store.remove_folder(folder.to_owned())
        });
        call.await.map_err(|it| self.report(it))
    }
}
