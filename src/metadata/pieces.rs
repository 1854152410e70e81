//! Splits a large delta into several entries of the metadata log.
//!
//! A node that fails or starts changes all its partitions, and no size limit may refuse that. If
//! the controller fails, only the first pieces may get committed. That is safe, because each change
//! of a partition is safe alone. The change of the node is in the last piece. So if that piece is
//! lost, the command is still due and is sent again.
//!
//! A record that follows the change of a partition stays in the piece of that change. Other records
//! are in the last piece.

use super::delta::{Change, Delta};
use super::tables::MirrorTopic;

impl Delta {
    /// Splits the delta into consecutive deltas with the same effect. Each has about `bytes_max`
    /// bytes of partition changes. A delta that changes topics or reassignments stays whole.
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
        let mut of_partitions = Vec::new();
        let mut of_nodes = Vec::new();
        let mut is_of_partition = false;
        for change in self.changes {
            // A record goes with the last change before it that is not a record.
            if !matches!(change, Change::Record(_)) {
                is_of_partition = matches!(change, Change::PartitionChanged { .. });
            }
            if is_of_partition {
                of_partitions.push(change);
            } else {
                of_nodes.push(change);
            }
        }
        let mut pieces = Vec::new();
        let mut piece = early_registration(&of_nodes);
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
        let mut deltas = Vec::with_capacity(pieces.len());
        let mut after = self.after;
        for changes in pieces {
            let index = after.next();
            deltas.push(Delta {
                after,
                index,
                changes,
            });
            after = index;
        }
        deltas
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

/// A copy of the delta's registration for the first piece, if the delta has one.
///
/// Followers must know the cores of a node before they see its new leader epochs. The copy has the
/// inverted incarnation, so the node does not take it for its own, and waits for the last piece.
fn early_registration(of_nodes: &[Change]) -> Vec<Change> {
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
