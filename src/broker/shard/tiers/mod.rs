//! Tiered storage on one core. [`streambus_tiers`] describes the files, and
//! [`streambus_rules::tiers`] decides what is due.
//!
//! Terms, beyond those of the files:
//!
//! * The **head** of a partition is its entry in the cluster's metadata. It names the current
//!   manifest, and has the offsets of the uploaded records.
//! * The **local start** is the first offset on a replica's disk, Kafka's local log start offset. A
//!   lane and the partition's rules call it their log start. Clients see
//!   `HostedPartition::log_start`, which covers both tiers.
//! * A replica **frees** records when it removes them from its disk, while the store keeps them.
//! * The **era** of a topic changes each time that tiering is turned on. Each era has its own
//!   folder in the store.
//!
//! Records move in this order, so that a crash at any point loses none:
//!
//! 1. The leader uploads objects with the records.
//! 2. The leader uploads a manifest that lists the objects.
//! 3. The controller commits a head that names the manifest.
//! 4. Each replica frees its local copy.
//!
//! | To find out | Look in |
//! |---|---|
//! | how the store is called | `bucket`, `failure`, `permits` |
//! | whether the store belongs to this cluster | `marker` |
//! | whether a copy of this cluster uses it | `claims` |
//! | what a replica knows of the store | `log`, `replica` |
//! | how records are downloaded | `reading`, `cache` |
//! | how jobs start, and what a replica frees | `keeper`, `retention` |
//! | what follows a restore of the disks | `reconcile` |
//! | how a leader uploads | `upload`, `draft`, `commits` |
//! | how a leader erases deleted records, and truncates for a failback | `rewrite` |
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
pub(super) use reading::{SHARE_GROUPS, TierAsk, TieredBatches, VIEW_TAILS};
pub use replica::TierStatus;

/// What the tiered replicas of a core share. Unlike the [`TierKeeper`], this type does not refer to
/// the replicas, so each replica can hold it.
pub(super) struct Tiers {
    bucket: Rc<Bucket>,
    cache: Rc<DownloadCache>,
    garbage: Garbage,
    limits: Cell<UploadLimits>,
    /// Rewrites and sweeps wait this long, so that one serves many deletions or failures.
    clean_up_after: Cell<Duration>,
    /// The tiered replicas of this core. The keeper removes those that are no longer tiered when it
    /// visits them.
    keys: RefCell<BTreeSet<PartitionKey>>,
    /// Whether [`TierKeeper::begin`] was called: the cluster has accepted this start of the node,
    /// so the metadata are current.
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

/// The current time, in the form that the rules take.
fn uptime() -> Duration {
    now().since_start()
}
