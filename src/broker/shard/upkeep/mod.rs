//! What a core does in the background: retention, free space, deleted topics, in-sync sets,
//! checkpoints, metrics.

mod checkpoints;
mod deleted_topics;
mod figures;
mod in_sync;
mod retention;
mod space;

pub(super) use figures::Figures;
pub(crate) use figures::{gauge, nanos};
pub use space::Space;
