//! A node has found that its data directory is an older copy.

use rkyv::{Archive, Deserialize, Serialize};

use crate::{Change, Decide, Image, NodeFile, NodeId, Refusal, places};

/// Takes the replicas of a node out of the ISRs and the eligible replicas, before it registers.
///
/// The last complete replica of a partition stays, so that the partition needs no operator. That
/// replica compares its log with all others, and the one with the most records leads.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SuspectNode {
    /// The node.
    pub node: NodeId,
    /// See [`Member::raft_id`](crate::Member::raft_id).
    pub raft_id: u64,
}

impl Decide for SuspectNode {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let mut members = image.members();
        if members.any(|member| member.node == self.node && member.raft_id != self.raft_id) {
            // Another directory has replaced this one. Its registration is refused.
            return Ok(Vec::new());
        }
        let changes = places::all(image).filter_map(|(topic, index, place)| {
            let id = topic.id;
            let place = place.without_lost_replica(self.node, image)?;
            Some(Change::PartitionChanged { id, index, place })
        });
        // The previous start of the node may still be unfenced. Leaders would then add the replicas
        // to their ISRs again, based on what that start has reported.
        let fence = image.serves(self.node).then_some(Change::NodeFenced {
            node: self.node,
            is_fenced: true,
        });
        Ok(fence.into_iter().chain(changes).collect())
    }
}

#[cfg(test)]
impl crate::derived::Golden for SuspectNode {
    const BYTES: &'static [u8] = b"\x20\x00\x0a\0\0\0\x03\x00\x02\x01\0\0\0\0\0\0";

    fn sample() -> SuspectNode {
        SuspectNode {
            node: NodeId(3),
            raft_id: 258,
        }
    }
}
