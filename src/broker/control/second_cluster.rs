//! A node that is its own only seed founds a second cluster, if it has lost its disk and no member
//! reaches it in time. Clients then write to both. So it ends as soon as it knows.
//!
//! A mark in the data directory refuses further starts at that address: the node would serve until
//! the next call. Its records stay for an operator.

use std::path::Path;

use streambus_broker_config::StartRefusal;
use streambus_shards::disk;
use streambus_telemetry::OtherCluster;

use super::founding::KnownCluster;
use super::quorum::OwnNode;

/// It has three lines: this node's address, the other cluster's id, and the address of a member.
const MARK: &str = "SECOND-CLUSTER";

/// Whether a cluster has another data directory at this node's address and with its number. The
/// survivor of a recovered quorum keeps its number in Raft, so the old voters can't end it.
pub(super) fn is_listed(own: &OwnNode, other: &KnownCluster) -> bool {
    other.members().all(|one| one.raft_id != own.raft_id)
        && other
            .members()
            .any(|one| one.node == own.node && one.address == own.address)
}

fn refusal(mark: &Path, cluster_id: &str, member: &str) -> String {
    // Both come from the network.
    let id = cluster_id.escape_debug();
    let member = member.escape_debug();
    let mark = mark.display();
    format!(
        "this node is a cluster of its own, but another cluster ({id}, at {member}) lists its address and node.id, so it does not serve; its records are kept, and a start with another cluster.address shows them; to join that cluster, start with an empty directory and cluster.seeds={member}; to stay apart, remove the node from that cluster, and delete {mark}"
    )
}

/// Writes the mark. Returns why the node ends.
pub async fn mark(directory: &Path, own: &OwnNode, other: &OtherCluster) -> String {
    let path = directory.join(MARK);
    let lines = format!("{}\n{}\n{}\n", own.address, other.cluster_id, other.address);
    if let Err(error) = disk::replace_file(&path, lines.into_bytes()).await {
        tracing::error!(%error, "the next start will serve until the other cluster calls again");
    }
    refusal(&path, &other.cluster_id, &other.address)
}

/// Looks for the mark.
///
/// # Errors
/// Why the node may not start.
pub async fn check(directory: &Path, own: &OwnNode) -> Result<(), StartRefusal> {
    let path = directory.join(MARK);
    if !disk::exists(&path) {
        return Ok(());
    }
    let bytes = disk::read_file(&path)
        .await
        .map_err(|error| StartRefusal(error.to_string()))?;
    match String::from_utf8_lossy(&bytes).lines().collect::<Vec<_>>()[..] {
        [address, id, member, ..] if address == own.address => {
            Err(StartRefusal(refusal(&path, id, member)))
        }
        _ => Ok(()),
    }
}
