//! The store's marker: a file in `clusters/` that says which cluster owns the store. It catches a
//! wrong `tiering.url`, and has nothing to do with transaction markers.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use streambus_metadata::tables::TierHead;
use streambus_tiers::{CLUSTERS, marker_of};

use super::bucket::{Bucket, CachedCheck, FAILURE_CACHED_FOR};
use super::failure::{FailureCause, TierFailure};
use super::permits::Permits;

/// How long a successful check is cached. A mounted folder can go away at any time.
const TRUSTED_FOR: Duration = Duration::from_secs(10);

/// What a core knows of the marker.
#[derive(Default)]
pub(super) struct MarkerCheck {
    /// Lets one check run at a time.
    turn: Permits,
    last: RefCell<Option<CachedCheck>>,
    /// The encryption key with which this core has last written the marker.
    key: Cell<Option<u64>>,
}

impl Bucket {
    /// Whether the marker may be encrypted with an older key than new files get.
    pub(super) fn has_outdated_marker(&self) -> bool {
        self.marker.key.get() != self.newest_key()
    }

    /// Whether the store has this cluster's marker. Reports no failure.
    ///
    /// Unlike [`Bucket::check_ownership`], this never writes a marker. Otherwise a follower with a
    /// wrong URL would make that store look right.
    pub(super) async fn has_marker(&self) -> Result<bool, TierFailure> {
        let marker_name = self.image.with(|image| marker_of(image.cluster_id()));
        match self.get(&marker_name, 0..marker_name.len() as u64, 0).await {
            Err(failure) if failure.cause == FailureCause::Missing => Ok(false),
            Err(failure) if failure.cause != FailureCause::Key => Err(failure),
            _ => Ok(true),
        }
    }

    /// Makes sure that the store belongs to this cluster, and writes the marker into a new store.
    /// Call it before a write or a deletion.
    pub(super) async fn check_ownership(&self) -> Result<(), TierFailure> {
        let _permit = self.marker.turn.take(1, || 1).await;
        let last = self.marker.last.borrow().clone();
        let was_good = match last {
            Some(last) if last.result.is_ok() && self.has_outdated_marker() => false,
            Some(last) if last.is_valid() => return last.result,
            last => last.is_some_and(|last| last.result.is_ok()),
        };
        let result = self.verify_or_write_marker(was_good).await;
        let lasts = if result.is_ok() {
            TRUSTED_FOR
        } else {
            FAILURE_CACHED_FOR
        };
        let last = CachedCheck::new(result.clone(), lasts);
        self.marker.last.replace(Some(last));
        result
    }

    /// Reads the marker, and writes it if the store is new or the marker may have an old key.
    /// `was_good` says that the last check succeeded, with the newest key.
    async fn verify_or_write_marker(&self, was_good: bool) -> Result<(), TierFailure> {
        let marker_name = self.image.with(|image| marker_of(image.cluster_id()));
        let has_uploads = self.image.with(|image| {
            let mut heads = image.table::<TierHead>().values();
            heads.any(|head| !head.is_empty())
        });
        let wrong_store = |why: String| Err(self.report(FailureCause::WrongStore.because(why)));
        // Another cluster with this id may lack the newest key.
        let may_replace = self.upload_right.is_granted();
        match self.get(&marker_name, 0..marker_name.len() as u64, 0).await {
            Ok(_) if was_good || !may_replace => return Ok(()),
            // Write the marker again after a start or a new key, so that it needs no retired key.
            Ok(_) => {}
            // The marker's key is gone. Without uploads, nothing else needs that key.
            Err(failure)
                if failure.cause == FailureCause::Key
                    && may_replace
                    && !has_uploads
                    && self.newest_key().is_some() => {}
            Err(failure) if failure.cause == FailureCause::Missing => {
                let is_foreign = |name: &&String| **name != marker_name && !name.contains("/.");
                self.list(CLUSTERS, async |names| match names.iter().find(is_foreign) {
                    Some(other) => wrong_store(format!("tiering.url has {}, so it belongs to another cluster; give this one a prefix of its own", other.escape_default())),
                    None => Ok(()),
                })
                .await?;
                if has_uploads {
                    return wrong_store(format!(
                        "tiering.url lacks {marker_name}, so it is not where this cluster has uploaded; name the same store on all nodes, and check that a folder is mounted"
                    ));
                }
            }
            Err(failure) if failure.cause == FailureCause::Damaged => {
                return wrong_store(format!(
                    "{failure}; a store that began without tiering.key_file must go on without it"
                ));
            }
            Err(failure) => return Err(self.report(failure)),
        }
        let key = self.newest_key();
        self.put(&marker_name, marker_name.clone().into_bytes())
            .await?;
        self.marker.key.set(key);
        Ok(())
    }
}
