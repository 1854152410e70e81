//! Tiered storage on one core. [`streambus_tiers`] describes the files, and
//! [`streambus_rules::tiers`] decides what is due.
//!
//! The order is: object, manifest, head, and only then local deletion. So the log start of a lane
//! and of the rules is the **local start**. Clients see `HostedPartition::log_start`.
//!
//! | To find out | Look in |
//! |---|---|
//! | how the store is called | `bucket`, `failure`, `permits` |
//! | whether it is the right one | `marker` |
//! | whether a copy of this cluster uses it | `claims` |
//! | what a replica knows of the store | `log`, `replica` |
//! | how records are downloaded | `reading`, `cache` |
//! | how work begins, and what a replica frees | `keeper`, `retention` |
//! | what follows a restore of the disks | `reconcile` |
//! | how a leader uploads | `upload`, `draft`, `commits` |
//! | how it erases deleted records, and cuts for a failback | `rewrite` |
//! | how files are deleted | `garbage`, `sweep` |

mod bucket;
mod cache;
mod claims;
mod commits;
mod draft;
mod failure;
mod garbage;
mod keeper;
mod log;
mod marker;
mod permits;
mod reading;
mod reconcile;
mod replica;
mod retention;
mod rewrite;
mod sweep;
mod upload;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::partition::PartitionKey;
use streambus_rules::tiers::UploadLimits;
use streambus_shards::now;
use streambus_telemetry::CoreMetrics;

use super::image::CoreImage;
use bucket::Bucket;
use cache::DownloadCache;
use garbage::Garbage;
pub(crate) use keeper::TierKeeper;
pub(super) use log::TieredLog;
pub(super) use reading::{SHARE_GROUPS, TierAsk, TieredBatches};
pub use replica::TierStatus;

/// What the tiered replicas of a core share. Unlike the [`TierKeeper`], it refers to none of them.
pub(super) struct Tiers {
    bucket: Rc<Bucket>,
    cache: Rc<DownloadCache>,
    garbage: Garbage,
    limits: Cell<UploadLimits>,
    /// Rewrites and sweeps wait this long, so that one serves many deletions or failures.
    clean_up_after: Cell<Duration>,
    /// The tiered replicas, and some that no longer are.
    keys: RefCell<BTreeSet<PartitionKey>>,
    /// Whether the cluster has accepted this start of the node.
    has_begun: Cell<bool>,
}

impl Tiers {
    pub(super) fn new(image: &Rc<CoreImage>, metrics: &Rc<CoreMetrics>) -> Tiers {
        let bucket = Rc::new(Bucket::new(image, metrics));
        Tiers {
            cache: Rc::new(DownloadCache::new(&bucket)),
            bucket,
            garbage: Garbage::default(),
            limits: Cell::default(),
            clean_up_after: Cell::default(),
            keys: RefCell::default(),
            has_begun: Cell::new(false),
        }
    }
}

/// The present, for the rules.
fn uptime() -> Duration {
    now().since_start()
}
