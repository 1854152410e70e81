//! The nodes that have connected, with the addresses that they gave.
//!
//! The metadata may not know them yet: a controller may have joined while this node was away, and a
//! node may have a new address.

use std::cell::RefCell;
use std::time::Duration;

use streambus_shards::{Instant, now};
use streambus_telemetry::OtherCluster;

/// The most nodes whose addresses are kept.
const CALLERS_MAX: usize = 256;
/// For this long after its last connection, a node's own word on its address beats the metadata.
const CURRENT_FOR: Duration = Duration::from_secs(3);
/// Another cluster counts as gone after this long without a call.
const OTHER_CLUSTER_FOR: Duration = Duration::from_secs(30);

struct CallingNode {
    raft_id: u64,
    address: String,
    /// The number of its open connections.
    open: usize,
    /// When the last one has ended.
    ended: Instant,
}

/// See the module.
#[derive(Default)]
pub(super) struct Callers {
    /// The latest first.
    nodes: RefCell<Vec<CallingNode>>,
    /// Another cluster that takes this node for one of its own, and when it last called.
    other_cluster: RefCell<Option<(OtherCluster, Instant)>>,
    /// Another cluster that has confirmed that it lists this node, which has no other member.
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
            (node.open, node.ended) = (node.open.saturating_sub(1), now());
        }
    }

    /// Where a node is. `stored` is its address in the metadata.
    pub(super) fn address(&self, raft_id: u64, stored: Option<&str>) -> Option<String> {
        let nodes = self.nodes.borrow();
        let counts = |one: &&CallingNode| {
            stored.is_none() || one.open > 0 || one.ended.elapsed() < CURRENT_FOR
        };
        let caller = nodes
            .iter()
            .find(|one| one.raft_id == raft_id)
            .filter(counts);
        caller
            .map(|one| &*one.address)
            .or(stored)
            .map(str::to_owned)
    }

    /// Records a call of another cluster. Returns whether it is the first in a while.
    pub(super) fn record_other_cluster(&self, other: OtherCluster) -> bool {
        let is_first = self.other_cluster().is_none();
        self.other_cluster.replace(Some((other, now())));
        is_first
    }

    /// Another cluster that has called lately.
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
