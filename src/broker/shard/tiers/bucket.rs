//! The requests of one core to the store: their deadlines, their bounds and their metrics.

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::tables::TierHead;
use streambus_shards::{Instant, now, timeout};
use streambus_telemetry::CoreMetrics;
use streambus_tiers::{
    CLUSTERS, Extent, FileId, Listing, Manifest, ObjectStore, PartitionFolder, StoreCall, marker_of,
};

use super::failure::{FailureCause, TierFailure};
use super::permits::{Permits, TransferPace};
use crate::shard::image::CoreImage;

/// A request has this long, and the time of its bytes at the rate below.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;
/// With blocks of 1 MiB and 50 ms a request, this is more than a gigabyte a second.
const DOWNLOADS_MAX: usize = 64;
/// Manifests have their own bound, so that a new leader of many partitions delays no replay.
const MANIFESTS_MAX: usize = 32;
/// How long a look at the marker counts. A mount can go away at any time.
const PLACE_TRUSTED_FOR: Duration = Duration::from_secs(10);
/// How long a failure is the answer, without a new request.
pub(super) const FAILURE_LASTS: Duration = Duration::from_secs(1);

/// In the order of the metric's labels.
#[derive(Clone, Copy)]
enum StoreVerb {
    Write,
    Read,
    List,
    Delete,
}

/// See the module.
pub(super) struct Bucket {
    store: OnceCell<Arc<dyn ObjectStore>>,
    image: Rc<CoreImage>,
    pub(super) metrics: Rc<CoreMetrics>,
    downloads: Permits,
    manifests: Permits,
    upload_pace: TransferPace,
    download_pace: TransferPace,
    place_check: Permits,
    /// When a request last succeeded, or found that a file is missing.
    answered: Cell<Option<Instant>>,
    /// The last result of [`Bucket::check_place`], and until when it counts.
    place: RefCell<Option<(Instant, Result<(), TierFailure>)>>,
}

impl Bucket {
    pub(super) fn new(image: &Rc<CoreImage>, metrics: &Rc<CoreMetrics>) -> Bucket {
        Bucket {
            store: OnceCell::new(),
            image: Rc::clone(image),
            metrics: Rc::clone(metrics),
            downloads: Permits::default(),
            manifests: Permits::default(),
            upload_pace: TransferPace::default(),
            download_pace: TransferPace::default(),
            place_check: Permits::default(),
            answered: Cell::default(),
            place: RefCell::default(),
        }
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
        begin: impl FnOnce(&dyn ObjectStore) -> StoreCall<T>,
    ) -> Result<T, TierFailure> {
        let unset = || {
            FailureCause::Place
                .because("a topic is tiered, but this node has no tiering.url; set it and restart")
        };
        let store = self.store.get().ok_or_else(unset)?;
        self.metrics.tiers.requests[verb as usize].increment(1);
        let limit = ANSWER_WITHIN + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        let answer = timeout(limit, begin(&**store)).await;
        let is_missing = |error: &std::io::Error| FailureCause::of(error) == FailureCause::Missing;
        if answer
            .as_ref()
            .is_ok_and(|it| it.as_ref().err().is_none_or(is_missing))
        {
            self.answered.set(Some(now()));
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
                    "the store has failed or been silent for {} s",
                    limit.as_secs()
                ),
            ),
        };
        let verb = ["write", "read", "list", "delete"][verb as usize];
        Err(cause.because(format!("cannot {verb} {name}: {why}")))
    }

    pub(super) async fn put(&self, name: &str, file: Vec<u8>) -> Result<(), TierFailure> {
        let bytes = file.len() as u64;
        let rate = || {
            self.image
                .with(|image| image.settings().tiering.upload_bytes_per_second)
        };
        self.upload_pace.pass(bytes, rate).await;
        let call = self.call((StoreVerb::Write, name, bytes), |store| {
            store.put(name.to_owned(), file)
        });
        call.await.map_err(|it| self.report(it))?;
        self.metrics.tiers.uploaded_bytes.increment(bytes);
        Ok(())
    }

    async fn get(
        &self,
        name: &str,
        range: Range<u64>,
        expected_bytes: u64,
    ) -> Result<Vec<u8>, TierFailure> {
        let call = self.call((StoreVerb::Read, name, expected_bytes), |store| {
            store.get(name.to_owned(), range)
        });
        let bytes = call.await?;
        self.metrics
            .tiers
            .downloaded_bytes
            .increment(bytes.len() as u64);
        Ok(bytes)
    }

    /// Downloads a part of a file, and verifies it.
    pub(super) async fn extent(&self, name: &str, extent: Extent) -> Result<Vec<u8>, TierFailure> {
        let _permit = self.downloads.take(1, DOWNLOADS_MAX).await;
        let rate = || {
            self.image
                .with(|image| image.settings().tiering.download_bytes_per_second)
        };
        self.download_pace.pass(extent.bytes.into(), rate).await;
        let bytes = self
            .get(name, extent.range(), extent.bytes.into())
            .await
            .map_err(|it| self.report(it))?;
        extent
            .matches(&bytes)
            .then_some(bytes)
            .ok_or_else(|| self.damaged(name))
    }

    /// Downloads the manifest that `id` names once it is its turn.
    pub(super) async fn manifest(
        &self,
        folder: &PartitionFolder,
        id: impl Fn() -> FileId,
    ) -> Result<Manifest, TierFailure> {
        let _permit = self.manifests.take(1, MANIFESTS_MAX).await;
        let (asked, name) = (id(), folder.manifest(id()));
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

    pub(super) async fn remove(&self, names: Vec<String>) -> Result<(), TierFailure> {
        let Some(first) = names.first().cloned() else {
            return Ok(());
        };
        let call = self.call((StoreVerb::Delete, &first, 0), |store| store.remove(names));
        call.await.map_err(|it| self.report(it))
    }

    /// Deletes a folder with all its files.
    pub(super) async fn remove_all(&self, folder: &str) -> Result<(), TierFailure> {
        self.list(folder, async |names| self.remove(names).await)
            .await?;
        let call = self.call((StoreVerb::Delete, folder, 0), |store| {
            store.remove_folder(folder.to_owned())
        });
        call.await.map_err(|it| self.report(it))
    }

    /// Makes sure that the store is this cluster's, and claims a new one. Call it before a change.
    pub(super) async fn check_place(&self) -> Result<(), TierFailure> {
        let _permit = self.place_check.take(1, 1).await;
        let last = self.place.borrow().clone();
        let was_good = match last {
            Some((until, result)) if now() < until => return result,
            last => last.is_some_and(|(_, result)| result.is_ok()),
        };
        let result = self.claim(was_good).await;
        let lasts = if result.is_ok() {
            PLACE_TRUSTED_FOR
        } else {
            FAILURE_LASTS
        };
        self.place.replace(Some((now() + lasts, result.clone())));
        result
    }

    async fn claim(&self, was_good: bool) -> Result<(), TierFailure> {
        let (own, has_uploads) = self.image.with(|image| {
            let mut heads = image.table::<TierHead>().values();
            (
                marker_of(image.cluster_id()),
                heads.any(|head| !head.is_empty()),
            )
        });
        let wrong = |why: String| Err(self.report(FailureCause::Place.because(why)));
        match self.get(&own, 0..own.len() as u64, 0).await {
            Ok(_) if was_good => return Ok(()),
            // It is written again after a start, so that it needs no retired key.
            Ok(_) => {}
            Err(failure) if failure.cause == FailureCause::Missing => {
                let is_foreign = |name: &&String| **name != own && !name.contains("/.");
                self.list(CLUSTERS, async |names| match names.iter().find(is_foreign) {
                    Some(other) => wrong(format!("tiering.url has {}, so it belongs to another cluster; give this one a prefix of its own", other.escape_default())),
                    None => Ok(()),
                })
                .await?;
                if has_uploads {
                    return wrong(format!(
                        "tiering.url lacks {own}, so it is not where this cluster has uploaded; name the same store on all nodes, and check that a folder is mounted"
                    ));
                }
            }
            Err(failure) if failure.cause == FailureCause::Damaged => {
                return wrong(format!(
                    "{failure}; a store that began without tiering.key_file must go on without it"
                ));
            }
            Err(failure) => return Err(self.report(failure)),
        }
        self.put(&own, own.clone().into_bytes()).await
    }
}
