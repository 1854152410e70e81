//! The metadata with which one node continues after most voters are lost for good.
//!
//! The lost voters may have decided things that this node never got, and other nodes and clients
//! may have seen them. So every number that must not repeat skips far ahead. The other members
//! stay, as observers: those that still have their disks get a snapshot.

use streambus_proto::ids::LeaderEpoch;

use super::delta::{Change, Delta, MetadataIndex};
use super::image::{Image, PartitionPlace};
use super::node::NodeId;
use super::places;

/// How far Raft terms and epochs skip: more than the most current surviving node can have missed.
const EPOCHS_SKIPPED: u16 = 1_000;
/// How far the metadata index and the producer ids skip.
const IDS_SKIPPED: u32 = 1_000_000;

/// Makes `node` the only voter. Returns the delta, and by how much Raft's term must grow. `None` if
/// the node is not a member.
///
/// The distances grow with the node's id. If an operator takes over on two nodes, the metadata of
/// the node with the higher id are later in every respect, so the other node follows it.
pub fn take_over(image: &Image, node: NodeId) -> Option<(Delta, u64)> {
    let (voters, observers): (Vec<_>, Vec<_>) = image
        .members()
        .cloned()
        .partition(|member| member.node == node);
    if voters.is_empty() {
        return None;
    }
    let times = node.0 + 1;
    let epochs = i32::from(EPOCHS_SKIPPED) * i32::from(times);
    let ids = IDS_SKIPPED * u32::from(times);
    let mut changes = vec![
        Change::VotersSet { voters },
        Change::ObserversSet { observers },
        Change::ProducerIdsAllocated {
            first: image.next_producer_id(),
            count: ids,
        },
    ];
    changes.extend(
        places::all(image).map(|(topic, index, place)| Change::PartitionChanged {
            id: topic.id,
            index,
            place: PartitionPlace {
                leader_epoch: LeaderEpoch(place.leader_epoch.0 + epochs),
                partition_epoch: place.partition_epoch + epochs,
                ..place.clone()
            },
        }),
    );
    let delta = Delta {
        after: image.index(),
        index: MetadataIndex(image.index().0 + u64::from(ids)),
        changes,
    };
    Some((delta, epochs.unsigned_abs().into()))
}
