//! Moves a replica to another disk of its node.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::partition::PartitionKey;

use crate::derived::AsPlain;
use crate::tables::core_moves;
use crate::tables::node_disks::DiskState;
use crate::{Change, Decide, Destination, Image, NodeFile, NodeId, Refusal};

/// Moves one replica to another data directory, and leaves the other replicas alone. The replica
/// keeps its core if that core has a lane on the disk. Naming the replica's present disk cancels a
/// running move.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MoveToDisk {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// The node of the replica.
    pub node: NodeId,
    /// One of that node's data directories.
    pub path: String,
}

impl Decide for MoveToDisk {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let MoveToDisk { key, node, path } = self;
        let refused = |code, what: &str| Err(Refusal::new(code, format!("node {} {what}", node.0)));
        let disks = image.disks(*node);
        let Some((disks, at)) = disks.and_then(|it| Some((it, it.position(path)?))) else {
            return refused(ErrorCode::LogDirNotFound, "has no such data directory");
        };
        let place = image.place(*key);
        let Some((place, lane)) = place.and_then(|it| Some((it, it.lane_on(*node)?))) else {
            return refused(ErrorCode::ReplicaNotAvailable, "has no such replica");
        };
        if disks.disks[at].state == DiskState::Failed {
            return refused(ErrorCode::KafkaStorageError, "has lost that disk");
        }
        let cores = image.registration(*node).map_or(1, |it| it.cores.max(1));
        let goal = image.core_move(*key, *node).map_or(lane, |(to, _)| to);
        // Prefer the core that the replica has or moves to, and then its present lane.
        let rank = |other: u16| (other % cores != goal % cores, other != lane);
        let Some(best) = disks.lanes_on(at).map(rank).min() else {
            return refused(ErrorCode::PolicyViolation, "has no lane on that disk");
        };
        let destination = Destination {
            node: *node,
            lanes: disks.lanes_on(at).filter(|it| rank(*it) == best).collect(),
        };
        let mut changes = Vec::new();
        let wanted = [(*node, Some(&destination))];
        core_moves::redirect(image, *key, place, wanted, &mut changes)?;
        Ok(changes)
    }
}

#[cfg(test)]
impl crate::derived::Golden for MoveToDisk {
    const BYTES: &'static [u8] = b"e\x00\x1e\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x03\x00/b\xff\xff\xff\xff\xff\xff";

    fn sample() -> MoveToDisk {
        MoveToDisk {
            key: crate::test_cluster::KEY,
            node: NodeId(3),
            path: "/b".to_owned(),
        }
    }
}
