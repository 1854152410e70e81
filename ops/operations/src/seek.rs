//! Moves a group to other offsets.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, LogRanges, OffsetSpec, Offsets};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::is_share_group;

use crate::position::{PartitionFacts, Position};
use crate::range::Deletion;
use crate::{ErrorKind, Hint, Result, acls, groups, partitions, topics};

/// Where a group is to continue.
#[derive(Debug)]
pub enum SeekTarget {
    /// At one position in each partition.
    Position {
        /// The position.
        to: Position,
        /// `None` for all partitions with committed offsets.
        topics: Option<Vec<String>>,
        /// `None` for all partitions of the topics.
        partitions: Option<Vec<i32>>,
    },
    /// At these offsets.
    Offsets(Offsets),
}

/// A seek that was checked, and has changed nothing yet.
#[derive(Debug, Default)]
pub struct SeekPlan {
    /// The new offsets.
    pub changes: Vec<OffsetChange>,
    /// Offsets that are not in their partitions, and what was taken instead.
    pub notes: Vec<String>,
    /// Records at the position that the partitions no longer have.
    pub deletions: Vec<Deletion>,
    is_share: bool,
}

/// The old and new offset of a partition.
#[derive(Debug, PartialEq, Eq)]
pub struct OffsetChange {
    /// The partition.
    pub partition: TopicPartition,
    /// The committed offset.
    pub before: Option<Offset>,
    /// The new one, which is in the partition.
    pub after: Offset,
}

impl SeekPlan {
    /// Plans for a group without members. One that does not exist becomes a consumer group, or
    /// with `wants_share` a share group.
    pub fn new(
        client: &mut Client,
        group: &str,
        target: SeekTarget,
        wants_share: bool,
    ) -> Result<SeekPlan> {
        let is_share = match groups::check_unused(client, group) {
            Err(error) if error.kind == ErrorKind::NotFound => wants_share,
            kind => is_share_group(kind?),
        };
        if wants_share && !is_share {
            return Err(ErrorKind::Conflict.because(format!(
                "group {group} is a consumer group: delete it, or choose another id"
            )));
        }
        let committed = groups::offsets(client, group, is_share)?;
        let partitions = target.partitions(client, &committed)?;
        if partitions.is_empty() {
            let message =
                format!("no partition is named, and group {group} has committed no offsets");
            return Err(ErrorKind::Invalid
                .because(message)
                .hinting(Hint::NameTopics));
        }
        let plan = match target {
            SeekTarget::Position { to, .. } => SeekPlan::at(client, partitions, &to, &committed),
            SeekTarget::Offsets(offsets) => {
                let ranges = client
                    .log_ranges(&partitions, Isolation::ReadUncommitted)
                    .whole()?;
                SeekPlan::of(
                    &ranges,
                    &Position::File(String::new()),
                    &committed,
                    &offsets,
                )
            }
        };
        Ok(SeekPlan { is_share, ..plan? })
    }

    /// The offsets at a position, for a reader that has committed these.
    pub fn at(
        client: &mut Client,
        partitions: Vec<TopicPartition>,
        to: &Position,
        committed: &Offsets,
    ) -> Result<SeekPlan> {
        let partitions = groups::existing(client, partitions)?;
        let ranges = client
            .log_ranges(&partitions, Isolation::ReadUncommitted)
            .whole()?;
        let Some(time) = to.time_ms() else {
            return SeekPlan::of(&ranges, to, committed, &Offsets::new());
        };
        let wanted: Vec<_> = partitions
            .into_iter()
            .map(|one| (one, OffsetSpec::Timestamp(time)))
            .collect();
        let listed = client
            .gather_offsets(&wanted, Isolation::ReadUncommitted)
            .whole()?;
        let found = listed
            .into_iter()
            .filter_map(|(name, at)| Some((name, at.offset?)));
        SeekPlan::of(&ranges, to, committed, &found.collect())
    }

    /// `found` has the offsets of a time or of a list.
    fn of(
        ranges: &LogRanges,
        to: &Position,
        committed: &Offsets,
        found: &Offsets,
    ) -> Result<SeekPlan> {
        let mut all = SeekPlan::default();
        let mut wanted = Offsets::new();
        for (partition, range) in ranges {
            let known = PartitionFacts {
                earliest: range.start,
                latest: range.end,
                committed: committed.get(partition).copied(),
                found: found.get(partition).copied(),
            };
            all.changes.push(plan(to, partition, &known, &mut |note| {
                all.notes.push(note);
            })?);
            wanted.extend(to.offset(&known).map(|at| (partition.clone(), at)));
        }
        all.deletions = Deletion::find(to, ranges, &wanted);
        let of_times = all.deletions.iter().filter(|it| it.first.is_none());
        all.notes.extend(of_times.map(Deletion::to_string));
        Ok(all)
    }

    /// The new offsets.
    pub fn offsets(&self) -> Offsets {
        self.changes
            .iter()
            .map(|one| (one.partition.clone(), one.after))
            .inserted()
    }

    /// Fails if the user may not commit them.
    pub fn check_rights(&self, client: &mut Client, group: &str) -> Result<()> {
        acls::require(client, AclOperation::Read, ResourceType::Group, group)?;
        let topics = self.changes.iter().map(|change| &*change.partition.topic);
        let topics: BTreeSet<&str> = topics.inserted();
        for topic in topics {
            acls::require(client, AclOperation::Read, ResourceType::Topic, topic)?;
        }
        Ok(())
    }

    /// Commits them.
    pub fn apply(&self, client: &mut Client, group: &str) -> Result<()> {
        let set = if self.is_share {
            Client::set_share_offsets
        } else {
            Client::seek_group
        };
        set(client, group, &self.offsets()).map_err(|error| groups::explain(group, error))
    }
}

impl SeekTarget {
    /// Those that it names must exist.
    fn partitions(&self, client: &mut Client, committed: &Offsets) -> Result<Vec<TopicPartition>> {
        let mut named: BTreeMap<&str, Option<Vec<i32>>> = BTreeMap::new();
        match self {
            SeekTarget::Position { topics: None, .. } => {
                return Ok(committed.keys().cloned().collect());
            }
            SeekTarget::Position {
                topics: Some(topics),
                partitions,
                ..
            } => {
                named.extend(topics.iter().map(|name| (&**name, partitions.clone())));
            }
            SeekTarget::Offsets(offsets) => {
                for one in offsets.keys() {
                    named
                        .entry(&one.topic)
                        .or_default()
                        .get_or_insert_default()
                        .push(one.index);
                }
            }
        }
        let mut found = Vec::new();
        for (name, indexes) in named {
            let topic = topics::find(client, name)?;
            for index in indexes.unwrap_or_else(|| topic.partitions.keys().copied().collect()) {
                found.push(partitions::find(&topic, index)?);
            }
        }
        Ok(found)
    }
}

/// Finds the new offset of a partition.
fn plan(
    position: &Position,
    partition: &TopicPartition,
    known: &PartitionFacts,
    note: &mut dyn FnMut(String),
) -> Result<OffsetChange> {
    let wanted = position.offset(known).ok_or_else(|| {
        ErrorKind::Conflict.because(format!(
            "shift-by is refused: the group has committed no offset of {partition}"
        ))
    })?;
    let after = known.closest(wanted);
    if after != wanted {
        note(format!(
            "offset {} is not in {partition}, which has {} to {}: {} is taken",
            wanted.0, known.earliest.0, known.latest.0, after.0
        ));
    }
    Ok(OffsetChange {
        partition: partition.clone(),
        before: known.committed,
        after,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shift_needs_a_place_to_start_from() {
        // Proves: a partition without a committed offset is named, and not moved.
        let known = PartitionFacts {
            earliest: Offset(0),
            latest: Offset(9),
            committed: None,
            found: None,
        };
        let partition = TopicPartition::new("orders", 1);
        let refused = plan(&Position::ShiftBy(1), &partition, &known, &mut drop).unwrap_err();
        assert!(refused.to_string().ends_with("no offset of orders-1"));
    }
}
