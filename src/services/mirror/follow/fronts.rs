//! Names what mirrors lack at the fronts of their logs: what a first copy has skipped, and what
//! retention has removed here earlier than at the source.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use streambus_client::blocking::Offsets;
use streambus_client::mirror::MirroredTopic;
use streambus_client::partition::TopicPartition;

use super::{Follower, Survey};
use crate::error::Result;
use crate::requests::{partitions_of, starts_now};
use crate::status::{Skip, TopicStatus};

#[derive(Default)]
pub(super) struct Fronts {
    /// The topics that this node has created, until their partitions are in the status.
    pub(super) created: BTreeSet<String>,
    /// The offsets that only the source still has.
    pub(super) removed: BTreeMap<TopicPartition, Range<i64>>,
    /// The log starts here in the last round. A skip moves one.
    starts: Offsets,
}

impl Follower {
    /// Call this while the status still has the source's ends of the last round.
    pub(super) fn follow_fronts(&mut self, survey: &Survey) -> Result<()> {
        // The mirror first, so that it cannot begin later only because it was asked later.
        let ours = starts_now(self.local.client()?, &survey.partitions(&survey.topics));
        let trimmed = ours.iter().filter(|(_, start)| start.0 > 0);
        let trimmed: Vec<_> = trimmed.map(|(partition, _)| partition.clone()).collect();
        let theirs = starts_now(self.source.client()?, &trimmed);
        let mut before = std::mem::take(&mut self.fronts.removed);
        for topic in &survey.topics {
            let Some(source) = survey.source_of(topic) else {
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
                let removed = match (theirs.get(&partition), ours.get(&partition)) {
                    (Some(there), Some(here)) => Some(there.0..here.0),
                    (_, Some(here)) if here.0 == 0 => None,
                    _ => before.remove(&partition),
                };
                if let Some(removed) = removed.filter(|range| !range.is_empty()) {
                    if self.has_fourth_version {
                        status.removed.insert(partition.index, removed.clone());
                    }
                    self.fronts.removed.insert(partition, removed);
                }
            }
            if status.source_ends.len() >= source.partitions.len() {
                self.fronts.created.remove(&topic.name);
            }
            if self.has_fourth_version {
                partitions_of(source)
                    .try_for_each(|one| self.follow_first_copy(&one, survey, &ours))?;
            }
        }
        self.fronts.starts = ours;
        self.note("the fronts of logs", self.front_notes(&survey.topics));
        Ok(())
    }

    /// A partition has caught up once it has what its source had a round ago.
    fn follow_first_copy(
        &mut self,
        partition: &TopicPartition,
        survey: &Survey,
        starts: &Offsets,
    ) -> Result<()> {
        let (index, Some(status)) = (
            partition.index,
            self.status.topics.get_mut(&*partition.topic),
        ) else {
            return Ok(());
        };
        let heard = status.source_ends.get(&index).copied();
        // The topics of a deleted link may have caught up under that one.
        if heard.is_none()
            && (!self.link.inherits_topics() || self.fronts.created.contains(&*partition.topic))
        {
            status.first_copies.insert(index);
        }
        if !status.first_copies.contains(&index) {
            return Ok(());
        }
        let start = starts.get(partition);
        if start.is_some_and(|start| start.0 > 0) && start != self.fronts.starts.get(partition) {
            let key = Skip::key(&self.link.name, partition);
            let skipped = Skip::read(self.local.client()?, &key, &status.id)?;
            status.skipped.extend(skipped.map(|range| (index, range)));
        }
        let end = start
            .and(survey.local_ends.get(partition))
            .map_or(0, |end| end.0);
        let goal = heard.or(survey.source_ends.get(partition).map(|end| end.0));
        if goal.is_some_and(|goal| end >= goal) {
            status.first_copies.remove(&index);
        }
        Ok(())
    }

    pub(super) fn front_notes(&self, topics: &[MirroredTopic]) -> Vec<String> {
        let mut notes = Vec::new();
        for MirroredTopic { name, .. } in topics {
            let known = self.status.topics.get(name);
            for (index, Range { start, end }) in known.into_iter().flat_map(|it| &it.skipped) {
                let last = end - 1;
                notes.push(format!("the first copy of {name}-{index} skipped offsets {start} to {last}, which the source had deleted, and began again at offset {end}"));
            }
            let own = TopicPartition::new(&**name, 0)..=TopicPartition::new(&**name, i32::MAX);
            for (partition, Range { start, end }) in self.fronts.removed.range(own) {
                let last = end - 1;
                notes.push(format!("offsets {start} to {last} of {partition} are missing: retention or a deletion removed them here, and the source still has them"));
            }
        }
        notes
    }
}
