//! The last unclean election of each partition.
//!
//! A follower removes no committed record because its leader's log differs, unless such an election
//! has given the record up.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;

use crate::commands::DerivedCommand;
use crate::derived::AsPlain;
use crate::tables::AwaitedLogs;
use crate::{Change, Command, Image, Record, SECOND_VERSION};

/// The election of a replica that may lack committed records, by topic and partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct UncleanElection {
    /// The leader epoch that it began.
    #[rkyv(with = AsPlain)]
    pub leader_epoch: LeaderEpoch,
}

impl Record for UncleanElection {
    type Key = (TopicId, i32);

    fn of_topic(id: TopicId) -> Option<RangeInclusive<(TopicId, i32)>> {
        Some((id, 0)..=(id, i32::MAX))
    }
}

impl UncleanElection {
    /// The leader epoch of a partition's last unclean election.
    pub fn of(image: &Image, key: PartitionKey) -> Option<LeaderEpoch> {
        let election = image.table::<Self>().get(&(key.topic, key.index))?;
        Some(election.leader_epoch)
    }

    /// The changes of a command, with a record after each unclean election.
    pub(crate) fn noted(image: &Image, command: &Command, changes: Vec<Change>) -> Vec<Change> {
        // A leader names a successor outside the ISR only to keep committed records.
        if image.version() < SECOND_VERSION || matches!(command, Command::ChangeInSync { .. }) {
            return changes;
        }
        let note = |change: &Change| {
            let Change::PartitionChanged { id, index, place } = change else {
                return None;
            };
            let before = image.topic_by_id(*id)?.partition(*index)?;
            // A former replica may win on the node whose complete replica has failed.
            let is_former = matches!(command, Command::Derived(DerivedCommand::ClosePolls(_)))
                && before.lane_on(place.leader) != place.lane_on(place.leader);
            let is_unclean =
                !place.in_sync.is_empty() && (is_former || !before.is_complete_on(place.leader));
            let leader_epoch = place.leader_epoch;
            is_unclean.then(|| {
                let key = (*id, *index);
                let has_waited = image.table::<AwaitedLogs>().contains_key(&key);
                let ended = has_waited.then(|| Change::remove::<AwaitedLogs>(key));
                [Change::put(key, UncleanElection { leader_epoch })]
                    .into_iter()
                    .chain(ended)
            })
        };
        let with_note = |change| {
            let noted = note(&change);
            std::iter::once(change).chain(noted.into_iter().flatten())
        };
        changes.into_iter().flat_map(with_note).collect()
    }
}

#[cfg(test)]
impl crate::derived::Golden for crate::Edit<UncleanElection> {
    const BYTES: &'static [u8] = b"\x84\x00\x19\0\0\x000123456789abcdef\x02\0\0\0\x01\x07\0\0\0";

    fn sample() -> Self {
        let leader_epoch = LeaderEpoch(7);
        crate::Edit {
            key: (TopicId(*b"0123456789abcdef"), 2),
            record: Some(UncleanElection { leader_epoch }),
        }
    }
}
