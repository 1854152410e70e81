//! Record batches (format 2): producers write them, the log stores them, consumers read them.
//!
//! | To | Use |
//! |---|---|
//! | read the fields of a batch | [`BatchView`], which borrows the bytes |
//! | walk over consecutive batches | [`Batches`] |
//! | check a batch from a client | [`BatchView::produced`] |
//! | overwrite the fields that the broker sets | `patch` |
//! | check every record of a batch, in steps | [`RecordScan`] |
//! | read all records at once (clients and compaction) | [`BatchView::records`] |
//! | build a batch, or recompress one | [`BatchBuilder`], [`BatchRewrite`] |
//! | copy some records of a batch (views) | [`BatchExcerpt`] |
//!
//! Decompression is limited by [`DecompressLimits`]. Nothing here allocates by a number from the
//! wire, and nothing panics on any input.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]
#![cfg_attr(
    test,
    allow(clippy::indexing_slicing, reason = "tests damage bytes by position")
)]

mod batch;
mod batches;
mod builder;
mod compression;
mod control;
mod cursor;
mod decompress;
mod encoder;
mod error;
mod excerpt;
mod header;
mod patch;
mod record;
mod rewrite;
mod scan;
mod snappy;
mod timestamps;
mod validate;

pub use batch::{Attributes, BATCH_BYTES_MIN, BatchView, TimestampType};
pub use batches::Batches;
pub use builder::{BatchBuild, BatchBuilder, NewRecord};
pub use compression::{Codec, DecompressLimits};
pub use control::{AbortedTransaction, ControlKind, Decision, EndTransactionMarker};
pub use decompress::{Decompressor, Progress, STEP_BYTES};
pub use error::RecordsError;
pub use excerpt::BatchExcerpt;
pub use header::BatchHeader;
pub use patch::{
    set_base_offset, set_log_append_time, set_max_timestamp, set_partition_leader_epoch,
    set_producer,
};
pub use record::{Header, Headers, Record, RecordIter};
pub use rewrite::BatchRewrite;
pub use scan::{RecordScan, ScannedRecord};
pub use timestamps::{OffsetAndTimestamp, TimestampRange, TimestampSearch};

#[cfg(test)]
mod hostile_tests;
