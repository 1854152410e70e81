//! Writes a cluster to a folder or to S3, and restores it. It is a Kafka client of the cluster,
//! and runs anywhere. It prints nothing: `ops/cli/src/backup` has the flags and the output.
//!
//! | To see | Open |
//! |---|---|
//! | a request and its result | `create`, `list`, `verify`, `restore`, `prune` |
//! | how a tiered topic is recovered from its store | `recover` |
//! | which views a restore brings | `restore::views` |
//! | why retention does not undo a restore | `hold` |
//! | how a backup resumes, and keeps a prune away | `lease` |
//! | what a result says besides | `notes`, `error` |
//! | the format | `manifest`, and `repository` for the names of files |
//! | where the partitions of a backup end | `create::cut` |
//! | what an incremental backup keeps | `copier` |
//! | the requests to the cluster | `cluster` |
//! | which keys a place has | `encryption` |
#![forbid(unsafe_code)]

mod clock;
mod cluster;
mod copier;
mod create;
mod digest;
mod encryption;
mod error;
mod hold;
mod late_commits;
mod lease;
mod list;
mod manifest;
mod notes;
mod observer;
mod prune;
mod recover;
mod repository;
mod restore;
mod verify;
mod workers;

pub use cluster::Connector;
pub use create::{CreateRequest, CreatedBackup, TopicPattern, create};
pub use error::BackupError;
pub use list::{BackupList, TopicSummary, list, list_topics};
pub use manifest::Summary;
pub use notes::{Omission, RestoreFailure, Warning, never_carried};
pub use observer::{Advance, Observer, Stage};
pub use prune::{PruneReport, PruneRequest, prune};
pub use recover::{
    KeyUse, RecoverReport, RecoverRequest, RecoveredPartition, RecoveredTopic, RecoveryState,
    key_uses, recover,
};
pub use repository::Repository;
pub use restore::{
    Part, RestoreReport, RestoreRequest, RestoredTopic, SchemaConflict, TopicState, export_schemas,
    restore,
};
pub use verify::{Damage, Verdict, VerifyRequest, verify};
pub use workers::Parallelism;
