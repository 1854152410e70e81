//! Takes the vote from a node that has been away for long.

use rkyv::{Archive, Deserialize, Serialize};

use crate::{Change, Decide, Image, NodeFile, NodeId, Refusal, members};

/// Makes a voter an observer, which the controller may promote again later. Only the controller
/// sends this command.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DropVote {
    /// The node.
    pub node: NodeId,
}

impl Decide for DropVote {
    const MAY_REPEAT: bool = false;
    const CHANGES_MEMBERS: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let mut changes = members::set_vote(image, self.node, false)?;
        // `set_vote` also marks the node as one that must not vote. Leave that mark out.
        changes.retain(|change| !matches!(change, Change::BrokerConfigsSet { .. }));
        Ok(changes)
    }
}

#[cfg(test)]
impl crate::derived::Golden for DropVote {
    const BYTES: &'static [u8] = b"g\x00\x02\x00\x00\x00\x03\x00";

    fn sample() -> DropVote {
        DropVote { node: NodeId(3) }
    }
}
