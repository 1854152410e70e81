//! Brings back the disks of a node that has meanwhile joined its cluster with other ones.
//!
//! The cluster no longer knows their vote, and their metadata must not meet Raft's later history.
//! So the node puts the metadata aside, and joins like a new one that happens to have records. Its
//! replicas are in no ISR, and are compared with their leaders like those of an older copy.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use streambus_broker_shard::replicas::Holes;
use streambus_metadata::{Identity, Image, NodeId};
use streambus_proto::partition::PartitionKey;
use streambus_shards::{DiskError, disk};

use super::prepare::METADATA_DIR;
use super::repair::RepairError;

/// A file that names the node and its cluster, until the cluster has accepted it again.
pub(super) const REJOIN: &str = "REJOIN";

/// Makes the next start join the cluster again. `image` is what the directory has. Returns the new
/// place of the metadata.
///
/// # Errors
/// If the disk fails. The call can be repeated.
pub async fn prepare_rejoin(
    directory: &Path,
    identity: &Identity,
    image: &Image,
) -> Result<PathBuf, RepairError> {
    let mut lanes: BTreeMap<u16, BTreeMap<_, _>> = BTreeMap::new();
    for topic in image.topics() {
        for (index, place) in (0..).zip(&topic.partitions) {
            let topic = topic.id;
            let lane = place.lane_on(identity.node);
            if let Some(lost) = lane.map(|lane| lanes.entry(lane).or_default()) {
                lost.insert(PartitionKey { topic, index }, Holes::AT_THE_END);
            }
        }
    }
    for (lane, lost) in lanes {
        let holes = Holes::of(&super::disks::lane_in(directory, lane)).await;
        holes?.add(&lost).await?;
    }
    let aside = numbered(directory, "former").find(|path| !disk::exists(path));
    let aside = aside.expect("a directory has fewer files");
    let moved = async {
        let text = format!("{} {}", identity.node.0, identity.cluster_id);
        disk::replace_file(&directory.join(REJOIN), text.into_bytes()).await?;
        disk::rename(&directory.join(METADATA_DIR), &aside).await?;
        disk::sync_dir(directory).await
    };
    moved.await.map_err(|error| failed(&error))?;
    Ok(aside)
}

/// Takes [`prepare_rejoin`] back. Returns `false` if there is nothing to take back, or if the
/// cluster has accepted the node.
///
/// # Errors
/// If the directory can't be changed.
pub async fn undo_rejoin(directory: &Path) -> Result<bool, RepairError> {
    let former = numbered(directory, "former").take_while(|path| disk::exists(path));
    let mark = directory.join(REJOIN);
    let metadata = directory.join(METADATA_DIR);
    let Some(former) = former.last().filter(|_| disk::exists(&mark)) else {
        return Ok(false);
    };
    let moved = async {
        // A start that the cluster has refused may have begun new metadata.
        if disk::exists(&metadata) {
            let aside = numbered(directory, "refused").find(|path| !disk::exists(path));
            disk::rename(&metadata, &aside.expect("a directory has fewer files")).await?;
        }
        disk::rename(&former, &metadata).await?;
        disk::remove_file(&mark).await?;
        disk::sync_dir(directory).await
    };
    moved.await.map(|()| true).map_err(|error| failed(&error))
}

fn numbered(directory: &Path, kind: &str) -> impl Iterator<Item = PathBuf> {
    (1..=u32::MAX).map(move |nth| directory.join(format!("{kind}-{METADATA_DIR}-{nth}")))
}

fn failed(error: &DiskError) -> RepairError {
    RepairError::Note(format!("{error}; make it writable and try again"))
}

/// Who the directory was, if it is to join again.
pub(super) async fn former_identity(directory: &Path) -> Result<Option<Identity>, String> {
    let path = directory.join(REJOIN);
    if !disk::exists(&path) {
        return Ok(None);
    }
    let bytes = disk::read_file(&path).await;
    let bytes = bytes.map_err(|error| format!("{error}; check the disk"))?;
    let identity = std::str::from_utf8(&bytes).ok().and_then(|text| {
        let (node, cluster_id) = text.split_once(' ')?;
        Some(Identity {
            cluster_id: cluster_id.to_owned(),
            node: NodeId(node.parse().ok()?),
        })
    });
    let damaged = || {
        format!(
            "{} is damaged; start the node with empty directories",
            path.display()
        )
    };
    identity.map(Some).ok_or_else(damaged)
}

/// Refuses to bring the records of one cluster into another.
pub(super) fn check_cluster(former: Option<&Identity>, found: &str) -> Result<(), String> {
    match former.filter(|own| own.cluster_id != found) {
        None => Ok(()),
        Some(own) => Err(format!(
            "its records are those of cluster {}, but cluster.seeds belong to cluster {found}; two histories are never merged: correct cluster.seeds, or choose empty directories",
            own.cluster_id
        )),
    }
}
