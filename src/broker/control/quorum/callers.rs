//! The nodes that have connected to this one, with the address that each gave for itself.
//!
//! The local metadata may lack these addresses: the controller may have joined while this node was
//! down, and a node may have moved.

use std::cell::RefCell;
use std::time::Duration;

use streambus_shards::{Instant, now};
use streambus_telemetry::OtherCluster;

/// The most nodes whose addresses are kept.
const CALLERS_MAX: usize = 256;
/// The address that a node gave overrides the metadata for this long after its last connection.
const CURRENT_FOR: Duration = Duration::from_secs(3);
/// Another cluster counts as gone after this long without a connection.
const OTHER_CLUSTER_FOR: Duration = Duration::from_secs(30);

struct CallingNode {
    raft_id: u64,
    address: String,
    /// The number of open connections from the node.
    open: usize,
    /// When a connection from the node last opened or closed.
    ended: Instant,
}

/// The members and foreign clusters that have connected to this node.
#[derive(Default)]
pub(super) struct Callers {
    /// The node that connected last comes first.
    nodes: RefCell<Vec<CallingNode>>,
    /// Another cluster that takes this node for its member, and when that cluster last connected.
    other_cluster: RefCell<Option<(OtherCluster, Instant)>>,
    /// Set if this node is alone in its cluster, and another cluster has confirmed that it lists
    /// this node. The node must then stop: see [`crate::second_cluster`].
    pub(super) first_cluster: RefCell<Option<OtherCluster>>,
}

impl Callers {
    /// Counts a new connection. [`Callers::disconnected`] must follow.
    ///
    /// # Errors
    /// The other address from which the same node is still connected.
    pub(super) fn connected(&self, raft_id: u64, address: &str) -> Result<(), String> {
        let mut nodes = self.nodes.borrow_mut();
        let open = match nodes.iter().find(|one| one.raft_id == raft_id) {
            Some(one) if one.open > 0 && one.address != address => return Err(one.address.clone()),
            known => known.map_or(0, |one| one.open),
        };
        nodes.retain(|one| one.raft_id != raft_id);
        let node = CallingNode {
            raft_id,
            address: address.to_owned(),
            open: open + 1,
            ended: now(),
        };
        nodes.insert(0, node);
        nodes.truncate(CALLERS_MAX);
        Ok(())
    }

    pub(super) fn disconnected(&self, raft_id: u64) {
        let mut nodes = self.nodes.borrow_mut();
        if let Some(node) = nodes.iter_mut().find(|one| one.raft_id == raft_id) {
            node.open = node.open.saturating_sub(1);
            node.ended = now();
        }
    }

    /// The best known address of a node. `stored` is the node's address in the metadata.
    pub(super) fn address(&self, raft_id: u64, stored: Option<&str>) -> Option<String> {
        let nodes = self.nodes.borrow();
        let is_current = |one: &&CallingNode| {
            stored.is_none() || one.open > 0 || one.ended.elapsed() < CURRENT_FOR
        };
        let caller = nodes
            .iter()
            .find(|one| one.raft_id == raft_id)
            .filter(is_current);
        caller
            .map(|one| &*one.address)
            .or(stored)
            .map(str::to_owned)
    }

    /// Records a connection from another cluster. Returns whether none came for a while before.
    pub(super) fn record_other_cluster(&self, other: OtherCluster) -> bool {
        let is_first = self.other_cluster().is_none();
        self.other_cluster.replace(Some((other, now())));
        is_first
    }

    /// The other cluster that has connected within [`OTHER_CLUSTER_FOR`], if any.
    pub(super) fn other_cluster(&self) -> Option<OtherCluster> {
        let (other, at) = self.other_cluster.borrow().clone()?;
        (at.elapsed() < OTHER_CLUSTER_FOR).then_some(other)
    }
}

#[cfg(test)]
mod tests {
    use streambus_shards::sleep;

    use super::*;
    use streambus_broker_peers::testing::on_a_host;

    #[test]
    fn a_node_is_at_one_address_at_a_time() {
        on_a_host(async {
            let callers = Callers::default();
            let at = |stored| callers.address(7, stored);
            assert_eq!(at(None), None);
            assert_eq!(callers.connected(7, "a:1"), Ok(()));
            assert_eq!(callers.connected(7, "a:1"), Ok(()));
            callers.disconnected(7);
            sleep(CURRENT_FOR).await;
            assert_eq!(callers.connected(7, "b:1"), Err("a:1".to_owned()));
            callers.disconnected(7);
            assert_eq!(callers.connected(7, "b:1"), Ok(()));
            callers.disconnected(7);
            assert_eq!(at(Some("a:1")).unwrap(), "b:1");
            sleep(CURRENT_FOR).await;
            assert_eq!(at(Some("c:1")).unwrap(), "c:1");
            assert_eq!(at(None).unwrap(), "b:1");
        });
    }
}
