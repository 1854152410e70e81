//! Reports the old records that mirrors lack: those that a first copy has skipped, and those that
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

/// What the follower remembers about the beginnings of the local logs.
#[derive(Default)]
pub(super) struct LogStarts {
    /// The topics that this node has created, until their partitions are in the status.
    pub(super) created: BTreeSet<String>,
    /// The offsets that only the source still has.
    pub(super) removed: BTreeMap<TopicPartition, Range<i64>>,
    /// The local log start offsets in the last round. A change may mean that a first copy skipped.
    starts: Offsets,
}

impl LinkFollower {
    /// Compares the log start offsets of both clusters, and updates the status and the notes. Call
    /// this while the status still has the source's ends of the previous round.
    pub(super) fn track_log_starts(&mut self, snapshot: &RoundSnapshot) -> Result<()> {
        // The mirror is asked first, so that the time between the requests cannot fake a loss.
        let local_starts =
            available_log_starts(self.local.client()?, &snapshot.partitions(&snapshot.topics));
        let trimmed = local_starts.iter().filter(|(_, start)| start.0 > 0);
        let trimmed: Vec<_> = trimmed.map(|(partition, _)| partition.clone()).collect();
        let source_starts = available_log_starts(self.source.client()?, &trimmed);
        let mut previously_removed = std::mem::take(&mut self.log_starts.removed);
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
                    (Some(source_start), Some(local_start)) => Some(source_start.0..local_start.0),
                    (_, Some(local_start)) if local_start.0 == 0 => None,
                    // A cluster has not answered, so the last known range stays.
                    _ => previously_removed.remove(&partition),
                };
                if let Some(removed) = removed.filter(|range| !range.is_empty()) {
                    status.removed.insert(partition.index, removed.clone());
                    self.log_starts.removed.insert(partition, removed);
                }
            }
            if status.source_ends.len() >= source.partitions.len() {
                self.log_starts.created.remove(&topic.name);
            }
            for partition in partitions_of(source) {
                self.track_first_copy(&partition, snapshot, &local_starts)?;
            }
        }
        self.log_starts.starts = local_starts;
        self.set_notes("the fronts of logs", self.log_start_notes(&snapshot.topics));
        Ok(())
    }

    /// Marks a new partition as a first copy, and records what it skips. The mark goes once the
    /// partition has all that its source had one round ago.
    fn track_first_copy(
        &mut self,
        partition: &TopicPartition,
        snapshot: &RoundSnapshot,
        starts: &Offsets,
    ) -> Result<()> {
        let index = partition.index;
        let Some(status) = self.status.topics.get_mut(&*partition.topic) else {
            return Ok(());
        };
        let previous_source_end = status.source_ends.get(&index).copied();
        // A topic that was inherited from a deleted link may have caught up under that link.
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

    /// A note for each range of old offsets that these topics lack.
    pub(super) fn log_start_notes(&self, topics: &[MirroredTopic]) -> Vec<String> {
        let mut notes = Vec::new();
        for MirroredTopic { name, .. } in topics {
            let topic_status = self.status.topics.get(name);
            for (index, Range { start, end }) in topic_status.into_iter().flat_map(|it| &it.skipped)
            {
                let last = end - 1;
                notes.push(format!("the first copy of {name}-{index} skipped offsets {start} to {last}, which the source had deleted, and began again at offset {end}"));
            }
            let topic_partitions =
                TopicPartition::new(&**name, 0)..=TopicPartition::new(&**name, i32::MAX);
            for (partition, Range { start, end }) in self.log_starts.removed.range(topic_partitions)
            {
                let last = end - 1;
                notes.push(format!("offsets {start} to {last} of {partition} are missing: retention or a deletion removed them here, and the source still has them"));
            }
        }
        notes
    }
}
