//! What a core does in the background: retention, free space, deleted topics, ISRs,
//! checkpoints, metrics.

mod checkpoints;
mod deleted_topics;
mod in_sync;
mod metrics;
mod retention;
mod shortfalls;
mod space;

pub(super) use metrics::ShardMetrics;
pub(crate) use metrics::{gauge, nanos};
pub use space::{DiskSpace, Space};
