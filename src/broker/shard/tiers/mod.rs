//! Tiered storage on one core. [`streambus_tiers`] describes the files.
//!
//! The order is: object, manifest, head, and only then local deletion. So the log start of a lane
//! and of the rules is the **local start**. Clients see `HostedPartition::log_start`.
//!
//! | To find out | Look in |
//! |---|---|
//! | how the store is called, and whether it is the right one | `bucket`, `failure`, `permits` |
//! | what a replica knows of the store | `log`, `replica` |
//! | how records are downloaded | `reading`, `cache` |
//! | what is due, and what a replica frees | `keeper`, `schedule`, `retention` |
//! | what follows a restore of the disks | `reconcile` |
//! | how a leader uploads | `upload`, `draft`, `commits` |
//! | how it erases deleted records, and cuts for a failback | `rewrite` |
//! | how files are deleted | `garbage`, `sweep` |

mod bucket;
mod cache;
mod commits;
mod draft;
mod failure;
mod garbage;
mod keeper;
mod log;
mod permits;
mod reading;
mod reconcile;
mod replica;
mod retention;
mod rewrite;
mod schedule;
mod sweep;
mod upload;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::partition::PartitionKey;
use streambus_settings::Config;
use streambus_telemetry::{CoreMetrics, PartitionTrouble};
use streambus_tiers::ObjectStore;

use super::image::CoreImage;
use bucket::Bucket;
use cache::DownloadCache;
use commits::HeadQueue;
pub(super) use commits::trim;
use garbage::Garbage;
pub(crate) use keeper::begin;
pub(super) use keeper::tend;
pub(super) use log::TieredLog;
use permits::Permits;
pub(super) use reading::TieredBatches;
pub use replica::TierStatus;
pub(super) use rewrite::cut;

/// Rewrites and sweeps wait this long, so that one serves many deletions or failures.
const CLEAN_UP_AFTER: Duration = Duration::from_mins(10);

/// What the settings of the node say.
#[derive(Clone, Copy, Default)]
struct UploadSettings {
    age: Duration,
    object_bytes: usize,
    clean_up_after: Duration,
}

/// What the tiered partitions of a core share. Without a tiered topic it has no task.
pub(crate) struct Tiers {
    bucket: Rc<Bucket>,
    cache: Rc<DownloadCache>,
    settings: Cell<UploadSettings>,
    /// The tiered replicas, and some that no longer are.
    keys: RefCell<BTreeSet<PartitionKey>>,
    heads: HeadQueue,
    garbage: Garbage,
    /// The leaders that write to the store, and the bytes of their objects.
    writers: Permits,
    upload_bytes: Permits,
    sweeps: Permits,
    checks: Permits,
    /// The conflicts at the keeper's last look.
    conflicts: RefCell<Option<PartitionTrouble>>,
    /// Whether the cluster has accepted this start of the node.
    has_begun: Cell<bool>,
    has_keeper: Cell<bool>,
}

impl Tiers {
    pub(super) fn new(image: &Rc<CoreImage>, metrics: &Rc<CoreMetrics>) -> Tiers {
        let bucket = Rc::new(Bucket::new(image, metrics));
        Tiers {
            cache: Rc::new(DownloadCache::new(&bucket)),
            bucket,
            settings: Cell::default(),
            keys: RefCell::default(),
            heads: HeadQueue::default(),
            garbage: Garbage::default(),
            writers: Permits::default(),
            upload_bytes: Permits::default(),
            sweeps: Permits::default(),
            checks: Permits::default(),
            conflicts: RefCell::default(),
            has_begun: Cell::new(false),
            has_keeper: Cell::new(false),
        }
    }

    /// What health says of the partitions that this core leads.
    pub(super) fn trouble(&self) -> Option<PartitionTrouble> {
        self.conflicts.borrow().clone()
    }

    /// Takes the settings and the store of the node. Without a store, each request fails.
    pub(crate) fn configure(&self, config: &Config, store: Option<&Arc<dyn ObjectStore>>) {
        self.settings.set(UploadSettings {
            age: Duration::from_millis(config.tiering.upload_age_ms),
            object_bytes: config.tiering.object_bytes,
            clean_up_after: CLEAN_UP_AFTER
                .min(Duration::from_millis(config.storage.erase_deadline_ms / 2)),
        });
        self.cache.limit_to(config.tiering.cache_bytes);
        if let Some(store) = store {
            self.bucket.connect(store);
        }
    }
}
