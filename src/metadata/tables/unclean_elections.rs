//! The last unclean election of each partition.
//!
//! A follower truncates committed records to match its leader's log only if such an election has
//! given those records up.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::PartitionKey;

use crate::commands::DerivedCommand;
use crate::derived::AsPlain;
use crate::tables::AwaitedLogs;
use crate::{Change, Command, Image, Record};

/// The election of a replica that may lack committed records, by topic and partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct UncleanElection {
    /// The leader epoch that began with the election.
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

    /// The changes of a command, with a record inserted after each unclean election.
    pub(crate) fn with_records(
        image: &Image,
        command: &Command,
        changes: Vec<Change>,
    ) -> Vec<Change> {
        // A leader names a successor outside the ISR only to keep committed records.
        if matches!(command, Command::ChangeInSync { .. }) {
            return changes;
        }
        let mut all = Vec::with_capacity(changes.len());
        for change in changes {
            let records = Self::records_for(image, command, &change);
            all.push(change);
            all.extend(records);
        }
        all
    }

    /// The edits that record `change`, if it is an unclean election. They also end a wait for logs.
    fn records_for(image: &Image, command: &Command, change: &Change) -> Vec<Change> {
        let Change::PartitionChanged { id, index, place } = change else {
            return Vec::new();
        };
        let topic = image.topic_by_id(*id);
        let Some(before) = topic.and_then(|topic| topic.partition(*index)) else {
            return Vec::new();
        };
        // A former replica may win on the node whose complete replica has failed.
        let is_former = matches!(command, Command::Derived(DerivedCommand::ClosePolls(_)))
            && before.lane_on(place.leader) != place.lane_on(place.leader);
        let is_unclean =
            !place.in_sync.is_empty() && (is_former || !before.is_complete_on(place.leader));
        if !is_unclean {
            return Vec::new();
        }
        let key = (*id, *index);
        let leader_epoch = place.leader_epoch;
        let mut records = vec![Change::put(key, UncleanElection { leader_epoch })];
        if image.table::<AwaitedLogs>().contains_key(&key) {
            records.push(Change::remove::<AwaitedLogs>(key));
        }
        records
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
