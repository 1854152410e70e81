//! Repairs a lane of a node, by command or at its start.

use std::path::Path;

use streambus_broker_config::StartRefusal;
use streambus_broker_shard::replicas::Holes;
use streambus_metadata::Image;
use streambus_rules::partition::producers::Producers;
use streambus_shards::{File, OpenOptions, disk};
use streambus_storage::offline::{
    self, Depth, Examination, Finding, LanePart, LogOwner, OpenTransaction, Remedy,
};
use streambus_storage::{PartitionKey, StorageError};

use super::prepare::{REPAIRED, REPAIRED_AT_START};

/// Why a repair has stopped.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// A note about the repair can't be read or written. The call has not changed a lane.
    #[error("{0}")]
    Note(String),
    /// The lane may be repaired in part.
    #[error(transparent)]
    Lane(StorageError),
}

/// Examines a lane of a node: see [`offline::examine`]. `image` is the node's metadata, if it can
/// be read.
pub async fn examine_lane(
    directory: &Path,
    depth: Depth,
    image: Option<&Image>,
    see: &mut dyn FnMut(LanePart),
) -> Examination {
    Box::pin(offline::examine(directory, depth, &NodeLogs(image), see)).await
}

/// What a node knows about its logs.
struct NodeLogs<'a>(Option<&'a Image>);

impl LogOwner for NodeLogs<'_> {
    fn open_transactions(&self, producers: &[u8]) -> Option<Vec<OpenTransaction>> {
        let views = Producers::decode(producers)?.views().into_iter();
        let open = views.filter_map(|view| {
            Some(OpenTransaction {
                producer_id: view.producer_id,
                producer_epoch: view.producer_epoch,
                first_offset: view.transaction_start?,
            })
        });
        Some(open.collect())
    }

    fn is_replicated(&self, key: PartitionKey) -> bool {
        let place = self.0.and_then(|image| image.place(key));
        place.is_some_and(|place| place.replicas.len() > 1)
    }
}

/// Notes in a data directory that a repair may drop records. Call this before any repair.
///
/// # Errors
/// If the disk fails.
pub async fn mark_repaired(directory: &Path) -> Result<(), RepairError> {
    mark(directory, REPAIRED).await.map_err(RepairError::Note)
}

/// Creates an empty file, durably.
pub(super) async fn mark(directory: &Path, name: &str) -> Result<(), String> {
    let mark = directory.join(name);
    // Several cores may do this at once.
    let marked = async {
        let options = OpenOptions {
            write: true,
            create: true,
            ..OpenOptions::default()
        };
        File::open(&mark, options).await?.datasync().await?;
        disk::sync_dir(directory).await
    };
    marked.await.map_err(|error| {
        format!(
            "{}: {error}; make it writable and try again",
            mark.display()
        )
    })
}

/// Repairs a lane, and notes the holes that other nodes must fill. Returns the findings that can't
/// be repaired.
///
/// # Errors
/// If the disk fails. A part of the repair may be done then.
pub async fn repair_lane(
    data_dir: &Path,
    examined: Examination,
) -> Result<Vec<Finding>, RepairError> {
    if !examined.holes.is_empty() {
        // The notes about a lane are in the first directory, whichever disk has the lane.
        let notes = data_dir.join(examined.dir.file_name().unwrap_or_default());
        let holes = Holes::of(&notes).await?;
        holes.add(&examined.holes).await?;
    }
    offline::repair(examined).await.map_err(RepairError::Lane)
}

/// Repairs a damaged lane without an operator. Leaves it alone if a repair would drop all of it, or
/// would not be enough.
pub(super) async fn repair_at_start(directory: &Path, examined: Examination) -> Result<(), String> {
    let needs_operator = |finding: &Finding| {
        matches!(
            finding.remedy,
            Remedy::EmptyLane | Remedy::None | Remedy::Unread
        )
    };
    if examined.findings.is_empty() || examined.findings.iter().any(needs_operator) {
        return Ok(());
    }
    for Finding {
        file,
        position,
        what,
        ..
    } in &examined.findings
    {
        tracing::error!(file = %file.display(), position, what, "a file is damaged and moves to quarantine/; its records are copied from other nodes; check the disk");
    }
    mark(directory, REPAIRED_AT_START).await?;
    repair_lane(directory, examined)
        .await
        .map(drop)
        .map_err(|error| error.to_string())
}

impl From<StartRefusal> for RepairError {
    fn from(refusal: StartRefusal) -> RepairError {
        RepairError::Note(refusal.0)
    }
}
