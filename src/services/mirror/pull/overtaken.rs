//! Handles an **overtaken** partition: the source has deleted records before they were copied.
//!
//! A **first copy** is a partition that has never caught up. It begins with the records that are
//! about to expire, so it may skip to the source's new log start. It then drops its own records,
//! which the source has deleted too, and so its log has no gap. For a partition that has caught up
//! once, a skip would be a loss of data, so its topic stops.

use std::ops::Range;

use streambus_client::blocking::ConfigOwner;
use streambus_client::mirror::{MirrorPosition, MirrorState};
use streambus_proto::ids::Offset;
use streambus_rules::mirror_pull::{PullPosition, PullStop};

use super::{Dispatcher, Slot};
use crate::error::Result;
use crate::link::lock;
use crate::status;
use crate::status::{SkippedOffsets, TopicStatus};

#[derive(Debug, PartialEq, Eq)]
enum OvertakenAction {
    /// The link's status does not have the partition yet.
    Wait,
    /// Continue at the source's log start.
    Skip,
    /// Stop the topic. The text is appended to the reason.
    Stop(&'static str),
}

/// What in the local log may depend on the deleted records.
#[derive(Debug, Clone, Copy)]
enum Dependents {
    Nothing,
    /// The topic is compacted, so a deleted tombstone may have been for a local key.
    Keys,
    /// The marker of a transaction that is open here may be among the deleted records.
    OpenTransaction,
}

fn decide_action(
    topic_status: &TopicStatus,
    index: i32,
    local_end: Offset,
    dependents: Dependents,
) -> OvertakenAction {
    let Some(source_end) = topic_status.source_ends.get(&index) else {
        return OvertakenAction::Wait;
    };
    // The offsets are compared too, because the status may not know yet of the catch-up.
    let has_caught_up = !topic_status.first_copies.contains(&index) || local_end.0 >= *source_end;
    match dependents {
        _ if has_caught_up => OvertakenAction::Stop(""),
        Dependents::Keys => OvertakenAction::Stop(", and tombstones may be among them"),
        Dependents::OpenTransaction => OvertakenAction::Stop(", and markers may be among them"),
        Dependents::Nothing => OvertakenAction::Skip,
    }
}

impl Dispatcher {
    /// Handles each partition whose source has deleted records that were not copied yet. A first
    /// copy skips to the source's log start, and any other stops its topic. One failure does not
    /// hold back the other partitions.
    pub(super) fn resolve_overtaken(&mut self) -> Result<()> {
        let topics = self.link.topics();
        let mut slots: Vec<_> = lock(&self.link.slots).values().cloned().collect();
        slots.retain(|slot| {
            slot.state().overtaken.is_some()
                && topics
                    .iter()
                    .any(|it| it.id == slot.local_id && it.state == MirrorState::Mirroring)
        });
        if slots.is_empty() {
            return Ok(());
        }
        let status = self.read_status()?;
        let mut outcome = Ok(());
        for slot in slots {
            let topic_status = status.topics.get(&*slot.partition.topic);
            // Release 0.2 stores no id.
            if let Some(topic_status) =
                topic_status.filter(|it| it.id.is_empty() || it.id == slot.local_id.to_string())
            {
                outcome = outcome.and(self.resolve_partition(&slot, topic_status));
            }
        }
        outcome
    }

    /// Does nothing while the appender still has batches of the slot.
    fn resolve_partition(&mut self, slot: &Slot, topic_status: &TopicStatus) -> Result<()> {
        let lost = {
            let state = slot.state();
            state
                .overtaken
                .clone()
                .filter(|_| state.appended_end == state.queued_end)
        };
        let Some(lost) = lost else {
            return Ok(());
        };
        let position = self.local.client()?.mirror_position(&slot.partition)?;
        let dependents = self.find_dependents(slot, position)?;
        match decide_action(
            topic_status,
            slot.partition.index,
            position.log_end,
            dependents,
        ) {
            OvertakenAction::Wait => {}
            OvertakenAction::Skip => self.skip_deleted_offsets(slot, position, lost)?,
            OvertakenAction::Stop(detail) => {
                slot.state().stop_reason = Some(format!("{}{detail}", PullStop::Overtaken(lost)));
            }
        }
        Ok(())
    }

    fn find_dependents(&mut self, slot: &Slot, position: MirrorPosition) -> Result<Dependents> {
        // An empty log forgets its producers when it moves.
        if position.log_start == position.log_end {
            return Ok(Dependents::Nothing);
        }
        if position.last_stable_offset < position.log_end {
            return Ok(Dependents::OpenTransaction);
        }
        let name = &*slot.partition.topic;
        let configs = self
            .local
            .client()?
            .gather_configs(ConfigOwner::Topic, &[name], None)?
            .whole()?;
        Ok(configs[name]
            .delete_retention_ms()
            .map_or(Dependents::Nothing, |_| Dependents::Keys))
    }

    /// Stores the skipped range for the link's notes, empties the local log, and continues after
    /// `lost`.
    fn skip_deleted_offsets(
        &mut self,
        slot: &Slot,
        position: MirrorPosition,
        lost: Range<Offset>,
    ) -> Result<()> {
        let local = self.local.client()?;
        let partition = &slot.partition;
        let key = SkippedOffsets::key(&self.link.name, partition);
        let id = slot.local_id.to_string();
        let first =
            SkippedOffsets::read(local, &key, &id)?.map_or(lost.start.0, |earlier| earlier.start);
        status::write(
            local,
            &key,
            &SkippedOffsets {
                id,
                offsets: first..lost.end.0,
            },
        )?;
        if position.log_start < position.log_end {
            local.trim_mirror(partition, position.log_end)?;
        }
        tracing::info!(link = self.link.name, %partition, offset = lost.end.0, "a first copy skips to its source's log start");
        // The next append moves the empty log, because its first batch decides the exact offset.
        let mut state = slot.state();
        state.restart(position);
        state.pull.restart(PullPosition {
            end: lost.end,
            epoch: None,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_first_copy_skips_and_only_what_no_record_here_depends_on() {
        let topic_status = TopicStatus {
            source_ends: [(0, 10), (1, 10)].into(),
            first_copies: [0].into(),
            ..TopicStatus::default()
        };
        for (index, end, dependents, expected) in [
            (0, 5, Dependents::Nothing, "Skip"),
            (0, 5, Dependents::Keys, "tombstones"),
            (0, 5, Dependents::OpenTransaction, "markers"),
            (0, 10, Dependents::Nothing, "Stop"),
            (1, 5, Dependents::Nothing, "Stop"),
            (2, 0, Dependents::Nothing, "Wait"),
        ] {
            let found = format!(
                "{:?}",
                decide_action(&topic_status, index, Offset(end), dependents)
            );
            assert!(
                found.contains(expected),
                "{index} {end} {dependents:?}: {found}"
            );
        }
    }
}
