//! Lets a follower copy records again into a second log, while its first log stays the replica: see
//! [`super::super::second_logs`].

use std::rc::Rc;

use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchView;
use streambus_rules::partition::life::{FetchAction, Truncation};
use streambus_rules::partition::{LogTail, Overlap};
use streambus_storage::AppendError;

use super::{FollowerSide, ReplicateOutcome};
use crate::hosted::HostedPartition;
use crate::replicas::second_logs::{SideLog, removed_bytes};

/// The end of the second log, which a recopying replica sends in place of its own log's end.
pub(super) fn second_log_tail(
    hosted: &HostedPartition,
    key: PartitionKey,
    truncation: Truncation,
) -> LogTail {
    let second = SideLog::Second.of(key);
    let start = truncation.offset();
    let epochs = hosted.lane().leader_epochs(second);
    LogTail {
        end: hosted.lane().ends(second).map_or(start, |ends| ends.end),
        epoch: epochs.last().map(|(leader_epoch, _)| *leader_epoch),
    }
}

impl FollowerSide {
    /// Checks that the lane has no old second log, and has room for a new one. If not, abandons the
    /// recopy and returns `false`.
    pub(super) fn begin_recopy(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        truncation: Truncation,
    ) -> bool {
        let bytes = removed_bytes(hosted.lane(), key, truncation);
        let can_begin = self.second_logs.discard(key, hosted.lane_number())
            && self.second_logs.has_room(hosted, key, bytes);
        if !can_begin {
            hosted.life.abandon_recopy();
        }
        can_begin
    }

    /// Gives up a recopy, and frees its space.
    pub(super) fn abandon_recopy(&self, hosted: &mut HostedPartition, key: PartitionKey) {
        hosted.life.abandon_recopy();
        self.second_logs.discard(key, hosted.lane_number());
    }

    /// Handles the reply that the second log diverges from the leader's. If the leader has deleted
    /// the next records, the second log restarts at the leader's start. Otherwise it is abandoned.
    pub(super) fn handle_recopy_divergence(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        overlap: Overlap,
    ) -> FetchAction {
        match overlap {
            Overlap::Nothing(start) if self.second_logs.discard(key, hosted.lane_number()) => {
                hosted.life.restart_recopy(start);
            }
            _ => self.abandon_recopy(hosted, key),
        }
        FetchAction::BackOff
    }

    pub(super) fn append_to_second_log(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        batch: &BatchView<'_>,
    ) -> ReplicateOutcome {
        let lane = Rc::clone(hosted.lane());
        let second = SideLog::Second.of(key);
        // Leave the last free space to the replicas that are in service.
        let appended = if self.space.is_nearly_full(&lane, &self.metrics) {
            Err(AppendError::NoSpace)
        } else {
            lane.append_replica(second, batch)
        };
        match appended {
            Ok(_) => ReplicateOutcome::Appended,
            Err(AppendError::Full) => ReplicateOutcome::Full(lane),
            Err(refused) => {
                if refused == AppendError::NoSpace {
                    // The full size is unknown. Waiting for twice the space bounds the attempts.
                    let bytes = lane.size_bytes(second).unwrap_or(0);
                    self.second_logs.await_room(key, 2 * bytes);
                }
                self.abandon_recopy(hosted, key);
                ReplicateOutcome::Refused(refused)
            }
        }
    }

    /// Replaces the first log with the second, which has each committed record. Returns `false` if
    /// the disk has no room for that.
    pub(super) fn finish_recopy(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        truncation: Truncation,
    ) -> bool {
        let lane = hosted.lane();
        let copied = lane.size_bytes(SideLog::Second.of(key)).unwrap_or(0);
        let growth = copied.saturating_sub(removed_bytes(lane, key, truncation));
        if !self.second_logs.has_room(hosted, key, growth) {
            self.second_logs.await_room(key, copied + growth);
            self.abandon_recopy(hosted, key);
            return false;
        }
        self.cuts.replace_with_second_log(hosted, key);
        true
    }
}
