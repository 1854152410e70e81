//! Follows where the source's logs begin.

use streambus_client::mirror::MirrorState;

use super::{LinkFollower, RoundSnapshot};
use crate::error::Result;
use crate::requests::{available_log_starts, partitions_of};

impl LinkFollower {
    /// Remembers which empty partitions must get offset 0. After a restart, nothing else tells one
    /// that retention has overtaken from one that is new.
    pub(super) fn record_empty_partitions(&mut self, snapshot: &RoundSnapshot) -> Result<()> {
        let mut unknown = Vec::new();
        for topic in &snapshot.topics {
            let (Some(source), Some(status)) = (
                snapshot.source_topic(topic),
                self.status.topics.get_mut(&topic.name),
            ) else {
                continue;
            };
            for partition in partitions_of(source) {
                if snapshot
                    .local_ends
                    .get(&partition)
                    .is_some_and(|end| end.0 > 0)
                {
                    status.awaited.remove(&partition.index);
                } else if !status.awaited.contains(&partition.index) {
                    unknown.push(partition);
                }
            }
        }
        let starts = available_log_starts(self.source.client()?, &unknown);
        for (partition, _) in starts.into_iter().filter(|(_, start)| start.0 == 0) {
            self.status
                .topics
                .entry(partition.topic.to_string())
                .or_default()
                .awaited
                .insert(partition.index);
        }
        Ok(())
    }

    /// Deletes what the source has deleted. A topic that was overtaken keeps its records.
    pub(super) fn follow_deletions(&mut self, snapshot: &RoundSnapshot) -> Result<Vec<String>> {
        let mut topics = snapshot.topics.clone();
        topics.retain(|topic| topic.state == MirrorState::Mirroring);
        let partitions = snapshot.partitions(&topics);
        let local = self.local.client()?;
        let (source_starts, mut gaps) = self
            .source
            .client()?
            .impatiently(|client| client.start_offsets(&partitions))
            .partial();
        let (local_starts, here) = local
            .impatiently(|client| client.start_offsets(&partitions))
            .partial();
        gaps.extend(here);
        let mut notes: Vec<_> = gaps
            .iter()
            .map(|gap| format!("deletions do not follow in {gap}"))
            .collect();
        for (partition, start) in source_starts {
            if local_starts.get(&partition).is_some_and(|own| *own < start)
                && snapshot.local_ends.get(&partition) >= Some(&start)
            {
                notes.extend(
                    local
                        .trim_mirror(&partition, start)
                        .err()
                        .map(|error| format!("deletions do not follow in {error}")),
                );
            }
        }
        Ok(notes)
    }
}
