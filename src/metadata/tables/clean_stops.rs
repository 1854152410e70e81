//! The nodes that went out of service because they were stopped.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};

use crate::{Change, Image, NodeFile, NodeId, Record};

/// A node has asked to be fenced, and has not served since.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CleanStop {
    /// The broker epoch with which the node has stopped.
    pub broker_epoch: u64,
}

impl Record for CleanStop {
    type Key = NodeId;

    fn of_node(node: NodeId) -> Option<RangeInclusive<NodeId>> {
        Some(node..=node)
    }
}

impl Image {
    /// Whether a node is out of service because it was stopped, and not because it failed.
    pub fn has_stopped(&self, node: NodeId) -> bool {
        self.table::<CleanStop>().contains_key(&node)
    }
}

/// Records a clean stop when a node is fenced, or removes the record when it is unfenced.
///
/// A stop is clean if the node itself is the `sender` of the command. That test also holds for the
/// controller's node, because the controller never fences its own node for missed heartbeats.
pub(crate) fn follow_fence(
    image: &Image,
    node: NodeId,
    broker_epoch: u64,
    is_fenced: bool,
    sender: &NodeFile,
) -> Option<Change> {
    if !is_fenced {
        return image
            .has_stopped(node)
            .then(|| Change::remove::<CleanStop>(node));
    }
    let is_clean = sender.node == node;
    is_clean.then(|| Change::put(node, CleanStop { broker_epoch }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;
    use crate::test_cluster::TestCluster;

    impl Golden for Edit<CleanStop> {
        const BYTES: &'static [u8] =
            b"p\x00\x0b\x00\x00\x00\x01\x00\x01\x02\x00\x00\x00\x00\x00\x00\x00";

        fn sample() -> Self {
            Edit {
                key: NodeId(1),
                record: Some(CleanStop { broker_epoch: 2 }),
            }
        }
    }

    #[test]
    fn only_a_node_that_fences_its_own_start_has_stopped() {
        // All commands come from node 0.
        for (node, has_stopped) in [(0, true), (1, false)] {
            let mut cluster = TestCluster::new(5, 2, &[]);
            cluster.fence(node, true);
            assert_eq!(cluster.0.has_stopped(NodeId(node)), has_stopped);
            cluster.fence(node, false);
            assert!(!cluster.0.has_stopped(NodeId(node)));
        }
    }
}
