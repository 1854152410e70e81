//! How mirroring affects replicas: a leader truncates its own log (`cuts`), and waits until its
//! followers have the same log (`leading`).
//!
//! Followers need nothing new. They compare their logs with the leader's, as after an election.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::mirror::MirrorState;
use streambus_proto::partition::PartitionKey;

use super::ReplicaRole;
use crate::asks::AppendRefusal;
use crate::hosted::HostedPartition;
use crate::image::CoreImage;

/// What a hosted partition knows of mirrors.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostedMirror {
    /// The mirror state of the partition's topic.
    pub(crate) state: MirrorState,
    /// The leader epoch in which this core has written a marker that resets the producers.
    pub(crate) reset_in: Option<LeaderEpoch>,
    /// Set when a mirror of this topic is promoted. A record of an earlier leader epoch is no
    /// longer a writer's claim on the partition.
    pub(crate) claims_start: Option<LeaderEpoch>,
}

impl HostedMirror {
    /// The state of a topic that is no mirror.
    pub(crate) const NONE: HostedMirror = HostedMirror {
        state: MirrorState::Writable,
        reset_in: None,
        claims_start: None,
    };

    /// The refusal of a producer's batch, unless the topic is writable.
    pub(crate) fn refusal(self) -> Option<AppendRefusal> {
        let message = match self.state {
            MirrorState::Writable => return None,
            MirrorState::ReadOnly => {
                "the topic is read-only, because its mirror takes over; produce to that cluster"
            }
            _ => {
                "the topic is a read-only mirror; produce to its source, or make it writable with `streambus mirror promote` or `failover`; if a restore fills it, let that finish"
            }
        };
        let refusal = AppendRefusal::new(ErrorCode::PolicyViolation, message.to_owned());
        Some(refusal)
    }
}

impl HostedPartition {
    /// Where a log that ends at `end` will end after a failover's rewind. The rewind truncates
    /// mirrored records only, so it returns `end` once the log has records of this cluster.
    pub(crate) fn rewound(&self, image: &CoreImage, key: PartitionKey, end: Offset) -> Offset {
        match image.with(|image| image.rewind(key)) {
            Some((offset, first_own)) if self.tail_at(key, end).epoch < Some(first_own) => {
                end.min(offset.max(self.partition.log_start()))
            }
            _ => end,
        }
    }

    /// The offset before which records may be compacted or uploaded, because no failover removes
    /// them. A rewind begins at a marker, so a partition without transactions has no such limit.
    pub(crate) fn irrevocable_end(&self, image: &CoreImage, key: PartitionKey) -> Offset {
        let log = &self.partition;
        let stable_end = self.partition.last_stable_offset();
        // A replica that has missed the failover sees it in the metadata before it truncates.
        let is_behind = self.rewound(image, key, log.log_end()) < log.log_end();
        let floor = image.with(|image| image.rewind_floor(key));
        match floor.or(is_behind.then_some(Offset(0))) {
            Some(floor) if log.producers().has_transactions_from(floor) => stable_end.min(floor),
            _ => stable_end,
        }
    }

    /// Whether a mirror of this topic was promoted after the last record was written. That ends the
    /// claim of the record's writer.
    pub(crate) fn has_ended_claims(&self, key: PartitionKey) -> bool {
        let last_epoch = || self.tail_at(key, self.partition.log_end()).epoch;
        let start = self.mirror.claims_start;
        start.is_some_and(|start| last_epoch() < Some(start))
    }

    /// Whether every replica in the ISR has reported the leader's whole log in this leader epoch.
    /// The high watermark alone does not show that: a follower that has not compared its log in
    /// this epoch may have more records, and may be elected.
    pub(super) fn is_agreed(&self) -> bool {
        let durable_end = self.partition.durable_end();
        let committed = match &self.replicas {
            ReplicaRole::Led(led) if led.replicas.has_slack() => None,
            ReplicaRole::Led(led) => led.replicas.committed(durable_end, self.in_sync_min(led)),
            ReplicaRole::None | ReplicaRole::Followed(_) => Some(durable_end),
        };
        committed == Some(self.partition.log_end())
    }
}
