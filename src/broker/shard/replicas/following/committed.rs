//! Protects a follower's committed records from a leader that has lost them.
//!
//! A follower tells its leader which records it knows to be committed. A leader that lacks some of
//! them asks the controller to elect this follower: see [`super::super::checks`]. That is not
//! possible once the leader has committed other records at those offsets. The follower then keeps
//! its log and stays out of the ISR, until an operator chooses between the two logs.

use streambus_metadata::SIXTH_VERSION;
use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::mirror::MirrorState;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::custody::Proof;
use streambus_rules::partition::life::OtherCopies;

use crate::hosted::HostedPartition;
use crate::replicas::checks::would_hide_a_planted_bug;
use crate::replicas::{CommittedLog, FollowerSide};

impl FollowerSide {
    /// The committed records that a follower reports to its leader. `None` if the log may have
    /// holes or be outdated.
    pub(super) fn committed_log(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
    ) -> Option<CommittedLog> {
        if planted::on("cut-committed-records") {
            return None;
        }
        if would_hide_a_planted_bug() {
            return None;
        }
        // An operator has given up the end of this log.
        if hosted.mirror.state == MirrorState::Cutting {
            return None;
        }
        let is_whole = hosted.is_whole(&self.image, key);
        let end = hosted.rewound(&self.image, key, hosted.partition.high_watermark());
        is_whole.then(|| CommittedLog {
            log_start: hosted.deleted_end(),
            tail: hosted.tail_at(key, end),
        })
    }

    /// The offset below which a follower refuses to truncate for a diverging leader. This is the
    /// high watermark, or 0 if an unclean election may give up committed records.
    pub(super) fn kept_until(&self, hosted: &mut HostedPartition, key: PartitionKey) -> Offset {
        let prefers_leader = hosted.settings().unclean_leader_election_enable;
        let committed = self.committed_log(hosted, key);
        let kept = committed
            .filter(|one| !prefers_leader && !self.image.may_be_dropped(key, one.tail.epoch));
        kept.map_or(Offset(0), |one| one.tail.end)
    }

    /// What the metadata say about the other replicas of a partition.
    pub(super) fn other_copies(&self, hosted: &HostedPartition, key: PartitionKey) -> OtherCopies {
        if self.is_for_moves {
            // The replica in the old lane has all that its copy has, and keeps its tombstones.
            return OtherCopies {
                proof: Proof::Successor,
                tombstones_kept_from: Some(Offset(0)),
            };
        }
        self.image.with(|image| {
            let is_given_up = hosted.settings().unclean_leader_election_enable
                || hosted.mirror.state == MirrorState::Cutting;
            // Earlier versions have no second log.
            let has_no_choice = image.version() < SIXTH_VERSION;
            let proof = match image.place(key) {
                _ if is_given_up => Proof::GivenUp,
                _ if has_no_choice => Proof::Leader(hosted.partition.log_end()),
                // A complete replica may be elected at any moment.
                Some(place) if !place.is_complete_on(image.node()) => Proof::Replicas {
                    holders: image.holders(key, place),
                    assigned: image.settled_replicas(key.topic, key.index),
                },
                _ => Proof::None,
            };
            OtherCopies {
                proof,
                tombstones_kept_from: image.tombstones_kept_from(key),
            }
        })
    }

    /// The offset before which compaction may have let a record replace an older one of its key.
    pub(super) fn compacted_until(&self, hosted: &HostedPartition, key: PartitionKey) -> Offset {
        let log = &hosted.partition;
        // The log may be the copy of a compacted one, and a crash may have lowered its watermark.
        let last_epoch = hosted.tail_at(key, log.log_end()).epoch;
        if self.image.may_be_dropped(key, last_epoch) {
            return log.log_end();
        }
        let cleaned_end = hosted.lane().cleaned_end(key).unwrap_or_default();
        cleaned_end.max(hosted.rewound(&self.image, key, log.high_watermark()))
    }

    pub(super) fn log_refused_cut(&self, key: PartitionKey, from: Offset, kept_until: Offset) {
        tracing::error!(
            partition = self.image.name_of(key),
            from = from.0,
            high_watermark = kept_until.0,
            "the leader lacks committed records of this replica and has others in their place, as after a restore from a backup; this replica keeps its records and stays out of the ISR; to drop them, set unclean.leader.election.enable=true for the topic until it is in sync; to keep them and drop the leader's, set min.insync.replicas=1 for the topic, move the partition to the leader's node and this one, stop the leader's node, and run an unclean election; see ops/manual/restore.md"
        );
    }
}
