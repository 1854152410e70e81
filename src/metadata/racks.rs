//! The hash by which consumer groups notice that replicas are in other racks (KIP-1101).

use super::image::{Image, PartitionPlace};

/// The hash of partitions whose indexes begin at `first`. Hashes of different partitions are
/// combined with XOR, so one can be replaced alone. Groups write the result to their log, so every
/// version of the software must compute the same value.
pub(super) fn hash<'a>(
    image: &Image,
    first: i32,
    places: impl IntoIterator<Item = &'a PartitionPlace>,
) -> u64 {
    let mut all = 0;
    for (index, place) in (first..).zip(places) {
        let racks = || place.replicas.iter().filter_map(|one| image.rack(one.node));
        for (position, rack) in racks().enumerate() {
            // A rack counts once, or two replicas in it would cancel out.
            if racks().take(position).all(|earlier| earlier != rack) {
                let number = u64::from(index.cast_unsigned()) << 32;
                all ^= mixed(number | u64::from(crc32fast::hash(rack.as_bytes())));
            }
        }
    }
    all
}

/// Spreads each bit over the whole value, as `SplitMix64` does. Without it, two partitions that
/// exchange their racks would not change the XOR.
fn mixed(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;
    use crate::{Change, Delta, NodeId, Registration, Replica};

    const ID: TopicId = TopicId([1; 16]);

    fn in_rack(node: u16, rack: &str) -> Change {
        let registration = Registration {
            lanes: 1,
            rack: Some(rack.to_owned()),
            ..Registration::default()
        };
        let node = NodeId(node);
        Change::NodeRegistered { node, registration }
    }

    fn on(nodes: &[u16], partition_epoch: i32) -> PartitionPlace {
        let replica = |node: &u16| Replica {
            node: NodeId(*node),
            lane: 0,
        };
        PartitionPlace {
            partition_epoch,
            ..PartitionPlace::new(nodes.iter().map(replica).collect())
        }
    }

    #[test]
    fn the_hash_changes_with_the_racks_of_a_partition() {
        // Each row: a delta, and whether existing partitions are in other racks then. The hash is
        // always the one that a node computes from a snapshot.
        let moved = |index, nodes: &[u16], epoch| Change::PartitionChanged {
            id: ID,
            index,
            place: on(nodes, epoch),
        };
        let created = Change::TopicCreated {
            name: "t".to_owned(),
            id: ID,
            partitions: vec![on(&[0], 0)],
            configs: [].into(),
        };
        let added = Change::PartitionsAdded {
            id: ID,
            first: 1,
            partitions: vec![on(&[2], 0)],
        };
        let nodes = [in_rack(0, "a"), in_rack(1, "a"), in_rack(2, "b")];
        let table = [
            ([&nodes[..], &[created, added]].concat(), false),
            (vec![moved(0, &[0, 1], 1)], false),
            (vec![moved(0, &[2], 2), moved(1, &[1], 1)], true),
            (vec![in_rack(2, "b")], false),
            (vec![in_rack(2, "c")], true),
        ];
        let mut image = Image::default();
        let mut before = None;
        for (step, (changes, has_changed)) in table.into_iter().enumerate() {
            image.absorb(&Delta {
                after: image.index(),
                index: image.index().next(),
                changes,
            });
            let topic = image.topic_by_id(ID).unwrap();
            assert_eq!(topic.racks_hash, hash(&image, 0, &topic.partitions));
            assert_eq!(image.racks_have_changed(), has_changed, "step {step}");
            let before = before.replace(topic.racks_hash);
            let differs = before.is_some_and(|before| before != topic.racks_hash);
            assert_eq!(differs, has_changed, "step {step}");
        }
    }
}
