//! What a mirror changes for replicas: a leader cuts its own log (`cuts`), and waits until its
//! followers agree (`leading`).
//!
//! Followers need nothing new. They compare their logs with the leader's, as after an election.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::mirror::MirrorState;

use super::ReplicaRole;
use crate::asks::AppendRefusal;
use crate::hosted::HostedPartition;

/// What a hosted partition knows of mirrors.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostedMirror {
    /// The state of its topic.
    pub(crate) state: MirrorState,
    /// The leader epoch in which this core has written a marker that resets the producers.
    pub(crate) reset_in: Option<LeaderEpoch>,
}

impl HostedMirror {
    /// The state of a topic that is no mirror.
    pub(crate) const NONE: HostedMirror = HostedMirror {
        state: MirrorState::Writable,
        reset_in: None,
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
    /// The high watermark alone would not do: a follower that has not compared its log in this
    /// epoch may have more records, and may be elected.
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
