//! The file in `clusters/` that says whose the store is.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use streambus_metadata::tables::TierHead;
use streambus_shards::{Instant, now};
use streambus_tiers::{CLUSTERS, marker_of};

use super::bucket::{Bucket, FAILURE_LASTS};
use super::failure::{FailureCause, TierFailure};
use super::permits::Permits;

/// How long a check counts. A mount can go away at any time.
const TRUSTED_FOR: Duration = Duration::from_secs(10);

/// What a core knows of the marker.
#[derive(Default)]
pub(super) struct MarkerCheck {
    turn: Permits,
    /// The last result, and until when it counts.
    last: RefCell<Option<(Instant, Result<(), TierFailure>)>>,
    /// The key with which this core has last written it.
    key: Cell<Option<u64>>,
}

impl Bucket {
    /// Whether the marker may need a key that new files do not get.
    pub(super) fn has_outdated_marker(&self) -> bool {
        self.marker.key.get() != self.newest_key()
    }

    /// Whether the store is this cluster's. Unlike [`Bucket::check_place`] it marks no new one, or
    /// a follower with a wrong URL would make that store look right. It reports no failure.
    pub(super) async fn has_marker(&self) -> Result<bool, TierFailure> {
        let own = self.image.with(|image| marker_of(image.cluster_id()));
        match self.get(&own, 0..own.len() as u64, 0).await {
            Err(failure) if failure.cause == FailureCause::Missing => Ok(false),
            Err(failure) if failure.cause != FailureCause::Key => Err(failure),
            _ => Ok(true),
        }
    }

    /// Makes sure that the store is this cluster's, and marks a new one. Call it before a change.
    pub(super) async fn check_place(&self) -> Result<(), TierFailure> {
        let _permit = self.marker.turn.take(1, || 1).await;
        let last = self.marker.last.borrow().clone();
        let was_good = match last {
            Some((_, Ok(()))) if self.has_outdated_marker() => false,
            Some((until, result)) if now() < until => return result,
            last => last.is_some_and(|(_, result)| result.is_ok()),
        };
        let result = self.mark(was_good).await;
        let lasts = if result.is_ok() {
            TRUSTED_FOR
        } else {
            FAILURE_LASTS
        };
        let last = (now() + lasts, result.clone());
        self.marker.last.replace(Some(last));
        result
    }

    async fn mark(&self, was_good: bool) -> Result<(), TierFailure> {
        let (own, has_uploads) = self.image.with(|image| {
            let mut heads = image.table::<TierHead>().values();
            (
                marker_of(image.cluster_id()),
                heads.any(|head| !head.is_empty()),
            )
        });
        let wrong = |why: String| Err(self.report(FailureCause::Place.because(why)));
        // Another cluster with this id may lack the newest key.
        let may_replace = self.upload_right.is_granted();
        match self.get(&own, 0..own.len() as u64, 0).await {
            Ok(_) if was_good || !may_replace => return Ok(()),
            // It is written again after a start or a new key, so that it needs no retired key.
            Ok(_) => {}
            // No record needs the key that is gone.
            Err(failure)
                if failure.cause == FailureCause::Key
                    && may_replace
                    && !has_uploads
                    && self.newest_key().is_some() => {}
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
        let key = self.newest_key();
        self.put(&own, own.clone().into_bytes()).await?;
        self.marker.key.set(key);
        Ok(())
    }
}
