//! Names what mirrors lack at the fronts of their logs: what a first copy has skipped, and what
//! retention has removed here earlier than at the source.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use streambus_client::blocking::Offsets;
use streambus_client::mirror::MirroredTopic;
use streambus_client::partition::TopicPartition;

use super::{LinkFollower, RoundSnapshot};
use crate::error::Result;
use crate::requests::{available_log_starts, partitions_of};
use crate::status::{SkippedOffsets, TopicStatus};

#[derive(Default)]
pub(super) struct LogStarts {
    /// The topics that this node has created, until their partitions are in the status.
    pub(super) created: BTreeSet<String>,
    /// The offsets that only the source still has.
    pub(super) removed: BTreeMap<TopicPartition, Range<i64>>,
    /// The log starts here in the last round. A skip moves one.
    starts: Offsets,
}

impl LinkFollower {
    /// Call this while the status still has the source's ends of the last round.
    pub(super) fn track_log_starts(&mut self, snapshot: &RoundSnapshot) -> Result<()> {
        // The mirror first, so that it cannot begin later only because it was asked later.
        let local_starts =
            available_log_starts(self.local.client()?, &snapshot.partitions(&snapshot.topics));
        let trimmed = local_starts.iter().filter(|(_, start)| start.0 > 0);
        let trimmed: Vec<_> = trimmed.map(|(partition, _)| partition.clone()).collect();
        let source_starts = available_log_starts(self.source.client()?, &trimmed);
        let mut before = std::mem::take(&mut self.log_starts.removed);
        for topic in &snapshot.topics {
            let Some(source) = snapshot.source_topic(topic) else {
                continue;
            };
            let status = self.status.topics.entry(topic.name.clone()).or_default();
            // Release 0.2 stores no id.
            if !status.id.is_empty() && status.id != topic.id.to_string() {
                *status = TopicStatus::default();
            }
            status.id = topic.id.to_string();
            status.removed.clear();
            for partition in partitions_of(source) {
                let removed = match (source_starts.get(&partition), local_starts.get(&partition)) {
                    (Some(there), Some(here)) => Some(there.0..here.0),
                    (_, Some(here)) if here.0 == 0 => None,
                    _ => before.remove(&partition),
                };
                if let Some(removed) = removed.filter(|range| !range.is_empty()) {
                    if self.has_fourth_version {
                        status.removed.insert(partition.index, removed.clone());
                    }
                    self.log_starts.removed.insert(partition, removed);
                }
            }
            if status.source_ends.len() >= source.partitions.len() {
                self.log_starts.created.remove(&topic.name);
            }
            if self.has_fourth_version {
                partitions_of(source)
                    .try_for_each(|one| self.track_first_copy(&one, snapshot, &local_starts))?;
            }
        }
        self.log_starts.starts = local_starts;
        self.set_notes("the fronts of logs", self.log_start_notes(&snapshot.topics));
        Ok(())
    }

    /// A partition has caught up once it has what its source had a round ago.
    fn track_first_copy(
        &mut self,
        partition: &TopicPartition,
        snapshot: &RoundSnapshot,
        starts: &Offsets,
    ) -> Result<()> {
        let (index, Some(status)) = (
            partition.index,
            self.status.topics.get_mut(&*partition.topic),
        ) else {
            return Ok(());
        };
        let previous_source_end = status.source_ends.get(&index).copied();
        // The topics of a deleted link may have caught up under that one.
        if previous_source_end.is_none()
            && (!self.link.inherits_topics() || self.log_starts.created.contains(&*partition.topic))
        {
            status.first_copies.insert(index);
        }
        if !status.first_copies.contains(&index) {
            return Ok(());
        }
        let start = starts.get(partition);
        if start.is_some_and(|start| start.0 > 0) && start != self.log_starts.starts.get(partition)
        {
            let key = SkippedOffsets::key(&self.link.name, partition);
            let skipped = SkippedOffsets::read(self.local.client()?, &key, &status.id)?;
            status.skipped.extend(skipped.map(|range| (index, range)));
        }
        let end = start
            .and(snapshot.local_ends.get(partition))
            .map_or(0, |end| end.0);
        let goal = previous_source_end.or(snapshot.source_ends.get(partition).map(|end| end.0));
        if goal.is_some_and(|goal| end >= goal) {
            status.first_copies.remove(&index);
        }
        Ok(())
    }

    pub(super) fn log_start_notes(&self, topics: &[MirroredTopic]) -> Vec<String> {
        let mut notes = Vec::new();
        for MirroredTopic { name, .. } in topics {
            let known = self.status.topics.get(name);
            for (index, Range { start, end }) in known.into_iter().flat_map(|it| &it.skipped) {
                let last = end - 1;
                notes.push(format!("the first copy of {name}-{index} skipped offsets {start} to {last}, which the source had deleted, and began again at offset {end}"));
            }
            let own = TopicPartition::new(&**name, 0)..=TopicPartition::new(&**name, i32::MAX);
            for (partition, Range { start, end }) in self.log_starts.removed.range(own) {
                let last = end - 1;
                notes.push(format!("offsets {start} to {last} of {partition} are missing: retention or a deletion removed them here, and the source still has them"));
            }
        }
        notes
    }
}
