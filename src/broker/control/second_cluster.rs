//! Stops a node that has founded a second cluster by mistake.
//!
//! 1. A node is its own only seed, and other nodes have joined its cluster.
//! 2. The node loses its disk and starts again. No member connects in time, so it founds a cluster.
//! 3. Clients write to both clusters. So the node stops as soon as a member connects.
//!
//! A marker file in the data directory refuses further starts at that address. Otherwise the node
//! would serve again until the next connection. The node's records stay for an operator.

use std::path::Path;

use streambus_broker_config::StartRefusal;
use streambus_shards::disk;
use streambus_telemetry::OtherCluster;

use super::founding::KnownCluster;
use super::quorum::OwnNode;

/// The marker file. Its three lines are this node's address, the other cluster's id, and the
/// address of a member of that cluster.
const MARK: &str = "SECOND-CLUSTER";

/// Whether `other` lists this node's id and address with another Raft id, which means another data
/// directory. The survivor of a quorum recovery keeps its Raft id, so the old voters can't stop it.
pub(super) fn is_listed(own: &OwnNode, other: &KnownCluster) -> bool {
    other.members().all(|one| one.raft_id != own.raft_id)
        && other
            .members()
            .any(|one| one.node == own.node && one.address == own.address)
}

fn refusal(mark: &Path, cluster_id: &str, member: &str) -> String {
    // The id and the address come from the network.
    let id = cluster_id.escape_debug();
    let member = member.escape_debug();
    let mark = mark.display();
    format!(
        "this node is a cluster of its own, but another cluster ({id}, at {member}) lists its address and node.id, so it does not serve; its records are kept, and a start with another cluster.address shows them; to join that cluster, start with an empty directory and cluster.seeds={member}; to stay apart, remove the node from that cluster, and delete {mark}"
    )
}

/// Writes the marker file. Returns the message with which the node stops.
pub async fn mark(directory: &Path, own: &OwnNode, other: &OtherCluster) -> String {
    let path = directory.join(MARK);
    let lines = format!("{}\n{}\n{}\n", own.address, other.cluster_id, other.address);
    if let Err(error) = disk::replace_file(&path, lines.into_bytes()).await {
        tracing::error!(%error, "the next start will serve until the other cluster calls again");
    }
    refusal(&path, &other.cluster_id, &other.address)
}

/// Refuses the start if the marker file names this node's current address.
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
