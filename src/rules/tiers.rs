//! What tiered storage decides. The broker's `shard::tiers` moves the bytes.
//!
//! | To find out | Look in |
//! |---|---|
//! | when records are uploaded, and how many | [`UploadTimer`], [`CopyLag`] |
//! | which uploaded records a replica frees | [`LocalRetention`] |
//! | when needless bytes leave the store | [`FirstObject`], [`SweepTimer`], [`DeleteBatch`] |
//! | which of two clusters with one id may change the store | [`ClaimWatch`] |
//! | which work of a partition may begin | [`TierJobs`] |
//! | what is downloaded, read ahead and evicted | [`DownloadLedger`] |
//! | how transfers share the link | [`LinkWindow`], [`ReplayRate`], [`is_overdue`] |

mod claims;
mod cleanup;
mod downloads;
mod jobs;
mod link;
#[cfg(test)]
mod tests;
mod uploads;

pub use claims::{Claim, ClaimState, ClaimStep, ClaimWatch, ListedClaims, StartId};
pub use cleanup::{DeleteBatch, FirstObject, LocalRetention, RetentionLimits, SweepTimer};
pub use downloads::{DownloadLedger, DownloadNeed, DownloadRequest, ReaderId};
pub use jobs::{TierJob, TierJobs};
pub use link::{LinkWindow, ReplayRate, TransferStart, is_overdue};
pub use uploads::{
    CopyLag, DiskRoom, OBJECTS_MAX, UploadFacts, UploadLimits, UploadPlan, UploadTimer,
};
