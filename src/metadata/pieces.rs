//! Splits a large delta into several entries of the metadata log.
//!
//! A node that fails or starts changes all its partitions, and no limit may refuse that. If the
//! controller fails, only the first pieces may be committed. Each change of a partition is safe
//! alone. The change of the node is in the last piece, so the command is repeated without it.
//!
//! A record that follows the change of a partition stays in the piece of that change. Other records
//! are in the last piece.

use super::delta::{Change, Delta};
use super::tables::MirrorTopic;

impl Delta {
    /// Consecutive deltas with the same effect. Each has about `bytes_max` bytes of changes of
    /// partitions. A delta that changes topics or reassignments stays whole.
    pub fn into_pieces(self, bytes_max: usize) -> Vec<Delta> {
        let mut bytes = Vec::new();
        let mut size = |change: &Change| {
            bytes.clear();
            change.encode(&mut bytes);
            bytes.len()
        };
        let mut changes = self.changes.iter();
        let fits = changes.try_fold(bytes_max, |left, change| left.checked_sub(size(change)));
        if fits.is_some() || !self.changes.iter().all(may_be_split) {
            return vec![self];
        }
        let mut follows_partition = false;
        let is_of_partition = |change: &Change| {
            if !matches!(change, Change::Record(_)) {
                follows_partition = matches!(change, Change::PartitionChanged { .. });
            }
            follows_partition
        };
        let (of_partitions, of_nodes): (Vec<_>, Vec<_>) =
            self.changes.into_iter().partition(is_of_partition);
        let mut pieces = Vec::new();
        let mut piece = earlier_start(&of_nodes);
        let mut used = 0;
        for change in of_partitions {
            if used >= bytes_max && !matches!(change, Change::Record(_)) {
                pieces.push(std::mem::take(&mut piece));
                used = 0;
            }
            used += size(&change);
            piece.push(change);
        }
        piece.extend(of_nodes);
        pieces.push(piece);
        let mut index = self.after;
        let numbered = |changes| {
            let after = index;
            index = index.next();
            Delta {
                after,
                index,
                changes,
            }
        };
        pieces.into_iter().map(numbered).collect()
    }
}

fn may_be_split(change: &Change) -> bool {
    // A leader must learn the state of a mirror together with its new epoch.
    if change.edit::<MirrorTopic>().is_some() {
        return false;
    }
    matches!(
        change,
        Change::PartitionChanged { .. }
            | Change::NodeRegistered { .. }
            | Change::NodeFenced { .. }
            | Change::BrokerConfigsSet { .. }
            | Change::VotersSet { .. }
            | Change::ObserversSet { .. }
            | Change::Record(_)
    )
}

/// Followers must know the cores of a node before its new leader epochs. So a registration also
/// goes first, as that of another start. The node waits for its own.
fn earlier_start(of_nodes: &[Change]) -> Vec<Change> {
    let Some(Change::NodeRegistered {
        node,
        mut registration,
    }) = of_nodes.first().cloned()
    else {
        return Vec::new();
    };
    registration.incarnation = !registration.incarnation;
    vec![
        Change::NodeRegistered { node, registration },
        Change::NodeFenced {
            node,
            is_fenced: true,
        },
    ]
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;
    use crate::{MetadataIndex, NodeId, PartitionPlace, Registration, Replica};

    const NODE: NodeId = NodeId(1);
    const ID: TopicId = TopicId([1; 16]);

    fn changed(index: i32) -> Change {
        let place = PartitionPlace::new(vec![Replica {
            node: NODE,
            lane: 0,
        }]);
        Change::PartitionChanged {
            id: ID,
            index,
            place,
        }
    }

    fn registered(incarnation: u64) -> Change {
        let registration = Registration {
            incarnation,
            ..Registration::default()
        };
        Change::NodeRegistered {
            node: NODE,
            registration,
        }
    }

    #[test]
    fn a_record_stays_with_the_change_before_it() {
        let noted = |index| Change::put((ID, index), crate::tables::tests::note(""));
        let delta = Delta {
            after: MetadataIndex(0),
            index: MetadataIndex(1),
            changes: vec![noted(9), changed(0), noted(0), changed(1), noted(1)],
        };
        let pieces = delta.into_pieces(1).into_iter().map(|piece| piece.changes);
        let expected = [
            vec![changed(0), noted(0)],
            vec![changed(1), noted(1), noted(9)],
        ];
        assert_eq!(pieces.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_command_counts_as_done_only_with_its_last_piece() {
        let fenced = || Change::NodeFenced {
            node: NODE,
            is_fenced: true,
        };
        let moved = || Change::ReassignmentSet {
            id: ID,
            index: 0,
            reassignment: None,
        };
        for (first, bytes_max, expected) in [
            (
                fenced(),
                1_000,
                vec![vec![fenced(), changed(0), changed(1)]],
            ),
            (
                fenced(),
                1,
                vec![vec![changed(0)], vec![changed(1), fenced()]],
            ),
            (moved(), 1, vec![vec![moved(), changed(0), changed(1)]]),
            (
                registered(7),
                1,
                vec![
                    vec![registered(!7), fenced(), changed(0)],
                    vec![changed(1), registered(7)],
                ],
            ),
        ] {
            let delta = |(after, changes)| Delta {
                after: MetadataIndex(after),
                index: MetadataIndex(after + 1),
                changes,
            };
            let pieces = delta((4, vec![first, changed(0), changed(1)])).into_pieces(bytes_max);
            assert_eq!(pieces, (4..).zip(expected).map(delta).collect::<Vec<_>>());
        }
    }
}
