//! Snapshots: the changes that create an image from an empty one. A starting node reads them like
//! deltas.

use super::delta::Change;
use super::image::Image;
use super::versions::FIRST_VERSION;

/// The approximate size of a piece. A larger change gets a piece of its own.
const PIECE_BYTES: usize = 1 << 16;

/// The bytes of an image, in pieces for [`Image::restore`].
pub fn pieces(image: &Image) -> impl Iterator<Item = Vec<u8>> {
    let mut changes = changes(image).peekable();
    std::iter::from_fn(move || {
        changes.peek()?;
        let mut piece = Vec::new();
        while piece.len() < PIECE_BYTES
            && let Some(change) = changes.next()
        {
            change.encode(&mut piece);
        }
        Some(piece)
    })
}

/// The changes that create the image from an empty one.
fn changes(image: &Image) -> impl Iterator<Item = Change> {
    let single = [
        Change::ProducerIdsAllocated {
            first: image.next_producer_id(),
            count: 0,
        },
        Change::DeletedTopicsSet {
            ids: image.deleted_topics().iter().copied().collect(),
        },
    ];
    // Older versions can read the snapshots of nodes that were never in a cluster.
    let voters = (!image.voters().is_empty()).then(|| Change::VotersSet {
        voters: image.voters().to_vec(),
    });
    let observers = (!image.observers().is_empty()).then(|| Change::ObserversSet {
        observers: image.observers().to_vec(),
    });
    // Nodes come before partitions, because partitions refer to their lanes.
    let nodes = image.nodes();
    let nodes = nodes.map(|(node, registration)| Change::NodeRegistered {
        node,
        registration: registration.clone(),
    });
    let fenced = image.nodes().filter(|(node, _)| !image.serves(*node));
    let fenced = fenced.map(|(node, _)| Change::NodeFenced {
        node,
        is_fenced: true,
    });
    let brokers = image.broker_config_scopes();
    let brokers = brokers.map(|(scope, configs)| Change::BrokerConfigsSet {
        scope,
        configs: configs.clone(),
    });
    let records = image.tables().since(None);
    let records = records.map(|change| change.in_version(image.version()));
    let topics = image.topics().map(|topic| Change::TopicCreated {
        name: topic.name.to_string(),
        id: topic.id,
        partitions: topic.partitions.clone(),
        configs: topic.configs.clone(),
    });
    let reassignments =
        image
            .reassignments()
            .map(|(id, index, reassignment)| Change::ReassignmentSet {
                id,
                index,
                reassignment: Some(reassignment.clone()),
            });
    let rest = brokers.chain(records).chain(topics).chain(reassignments);
    let nodes = nodes.chain(fenced);
    let version = image.version();
    let version = (version > FIRST_VERSION).then_some(Change::VersionFinalized { version });
    let members = version.into_iter().chain(voters).chain(observers);
    single.into_iter().chain(members).chain(nodes).chain(rest)
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;
    use crate::record::tests::samples;
    use crate::{Delta, MetadataIndex, RecordError};

    /// An image with every kind of fact, and enough topics for several pieces.
    fn full() -> Image {
        let mut image = Image::default();
        let mut all = samples();
        let is_topic = |change: &&Change| matches!(change, Change::TopicCreated { .. });
        let topic = all.iter().find(is_topic).expect("one is a topic").clone();
        for number in 0..5_000_u16 {
            let mut other = topic.clone();
            if let Change::TopicCreated { name, id, .. } = &mut other {
                *name = format!("t{number}");
                *id = TopicId([0xee; 16]);
                id.0[..2].copy_from_slice(&number.to_le_bytes());
            }
            all.push(other);
        }
        for change in all {
            image.absorb(&Delta {
                after: image.index(),
                index: image.index().next(),
                changes: vec![change],
            });
        }
        image
    }

    #[test]
    fn a_snapshot_is_the_image() {
        // Proves that nothing is missing in a snapshot, and that the checksum depends on the
        // content.
        let image = full();
        assert_eq!(image.deleted_topics().len(), 1, "that, too, comes back");
        let pieces: Vec<Vec<u8>> = pieces(&image).collect();
        assert!(pieces.len() > 2, "{}", pieces.len());
        let mut again = Image::default();
        for piece in &pieces {
            again.restore(image.index(), piece).expect("it is whole");
        }
        assert_eq!(format!("{again:?}"), format!("{image:?}"));
        assert_eq!(again.hash(), image.hash());
        let change = Change::ProducerIdsAllocated {
            first: again.next_producer_id(),
            count: 1,
        };
        again.absorb(&Delta {
            after: again.index(),
            index: again.index().next(),
            changes: vec![change],
        });
        assert_ne!(again.hash(), image.hash());
    }

    #[test]
    fn changes_that_do_not_follow_are_refused() {
        // Proves that changes are checked before they are absorbed.
        let mut bytes = Vec::new();
        let id = TopicId([1; 16]);
        Change::TopicDeleted { id }.encode(&mut bytes);
        let refused = Image::default().restore(MetadataIndex(1), &bytes);
        let why = "a topic changes that does not exist";
        assert_eq!(refused, Err(RecordError::Misfit(why)));
    }

    #[test]
    fn no_bytes_are_too_much_for_an_image() {
        // Proves that damaged changes never cause a panic: every assumption of `absorb` is checked
        // first.
        let mut bytes = Vec::new();
        for change in samples() {
            change.encode(&mut bytes);
        }
        streambus_shards::sim::mutated(&[bytes], |bytes| {
            let _ = Image::default().restore(MetadataIndex(1), bytes);
        });
    }
}
