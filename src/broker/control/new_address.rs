//! A node that starts with another `cluster.address` than the metadata have for it.
//!
//! The node stays the same member, because its Raft id belongs to its data directory.
//!
//! 1. The node connects to the voters (`quorum/search.rs`).
//! 2. The voters send to the address that the node gives (`quorum/callers.rs`).
//! 3. The controller writes that address to the metadata.

use std::rc::Rc;

use streambus_broker_config::StartRefusal;
use streambus_broker_peers::Network;
use streambus_metadata::Image;

use super::founding::{KnownCluster, ask_for_known_cluster};
use super::quorum::OwnNode;

/// Checks that a node with a new address does not still run at its old one. Two processes with
/// copies of one directory could vote twice.
///
/// # Errors
/// The reason, and what to do.
pub async fn check(
    network: &Rc<Network>,
    own: &OwnNode,
    image: &Image,
) -> Result<(), StartRefusal> {
    let mut members = image.members();
    let old = members.find(|one| one.raft_id == own.raft_id && one.address != own.address);
    let Some(old) = old.map(|member| &*member.address) else {
        return Ok(());
    };
    let answer = ask_for_known_cluster(network, old).await;
    if answer.is_some_and(|known| is_twin(&known, own, old)) {
        return Err(StartRefusal(format!(
            "it is a copy of the directory of node {}, which runs at {old}; stop that node to move it to {}, or choose an empty directory to add a node",
            own.node.0, own.address
        )));
    }
    tracing::info!(
        before = old,
        address = own.address,
        "this node has a new address"
    );
    Ok(())
}

/// Whether the answer from the old address comes from a process with this node's Raft id. If
/// another member has taken over that address, the answer lists that member there too.
fn is_twin(answer: &KnownCluster, own: &OwnNode, old: &str) -> bool {
    let there = answer.members().filter(|member| member.address == old);
    answer.cluster_id == own.cluster_id && there.map(|member| member.raft_id).eq([own.raft_id])
}
