//! Follows the log start offsets of the source.

use streambus_client::mirror::MirrorState;

use super::{LinkFollower, RoundSnapshot};
use crate::error::Result;
use crate::requests::{available_log_starts, partitions_of};

impl LinkFollower {
    /// Records in the status which empty mirrors must begin at offset 0, because their source log
    /// begins there. Without that, a restarted node could not tell two cases apart:
    ///
    /// 1. The source's log began at 100 when the mirror was created. Beginning at 100 is right.
    /// 2. The source's log began at 0, and retention has deleted 100 uncopied records since.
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

    /// Raises each mirror's log start offset to that of its source. A partition that has not
    /// reached that offset keeps its records. Returns notes about failures.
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
        let (local_starts, local_gaps) = local
            .impatiently(|client| client.start_offsets(&partitions))
            .partial();
        gaps.extend(local_gaps);
        let mut notes: Vec<_> = gaps
            .iter()
            .map(|gap| format!("deletions do not follow in {gap}"))
            .collect();
        for (partition, start) in source_starts {
            let is_behind = local_starts
                .get(&partition)
                .is_some_and(|local_start| *local_start < start);
            if is_behind && snapshot.local_ends.get(&partition) >= Some(&start) {
                let outcome = local.trim_mirror(&partition, start);
                if let Err(error) = outcome {
                    notes.push(format!("deletions do not follow in {error}"));
                }
            }
        }
        Ok(notes)
    }
}
