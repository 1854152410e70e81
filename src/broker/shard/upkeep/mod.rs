//! What a core does in the background: retention, free space, deleted topics, ISRs,
//! checkpoints, metrics.

mod checkpoints;
mod deleted_topics;
mod in_sync;
mod metrics;
mod retention;
mod shortfalls;
mod space;
mod tombstones;

pub(super) use checkpoints::Checkpoints;
pub use deleted_topics::{keep_forgetting, keep_reporting_dropped};
pub(super) use in_sync::InSyncKeeper;
pub(super) use metrics::ShardMetrics;
pub use metrics::{gauge, nanos, sample_metrics};
pub(super) use retention::Retention;
pub use shortfalls::keep_logging_shortfalls;
pub use space::{DiskSpace, Space};
pub use space::{HANGS_AFTER, update_lane_conditions};
pub(super) use tombstones::TombstoneKeeper;
