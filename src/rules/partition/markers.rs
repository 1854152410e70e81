//! Decides which markers may end a transaction in a partition.
//!
//! Clients cannot write markers. A coordinator writes one for each
//! [`Decision`](streambus_proto::records::Decision), and sends it again until it gets a
//! confirmation. So a late copy may arrive when the producer's next transaction is open, and must
//! not end that one. With transactions v1, a producer keeps its epoch from one transaction to the
//! next, so only the number of the decision distinguishes them. With v2, the marker's epoch is also
//! above that of the transaction (KIP-1228).

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch};
use streambus_proto::records::ControlKind;

use super::Partition;
use super::producers::TransactionEnd;

/// Whether to write a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerAdmission {
    /// Write it at this offset, then call [`Partition::marker_appended`].
    Append {
        /// The marker's offset.
        offset: Offset,
    },
    /// Write nothing: the decision was already carried out here, or an operator wants to abort and
    /// no transaction is open. Answer as if the marker were written now, once everything before
    /// `end` is committed.
    Done {
        /// The offset after the marker that carried out the decision.
        end: Offset,
    },
    /// Refuse the marker.
    Refuse(MarkerRefusal),
}

/// Why a marker is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerRefusal {
    /// The marker names another leader epoch: `NOT_LEADER_OR_FOLLOWER`. The coordinator looks for
    /// the leader again.
    OtherLeaderEpoch {
        /// The partition's epoch.
        current: LeaderEpoch,
    },
    /// A newer coordinator has written here: `TRANSACTION_COORDINATOR_FENCED`.
    FencedCoordinator {
        /// The epoch of that coordinator.
        current: i32,
    },
    /// The producer has a later epoch, so the transaction has already ended here; or an operator
    /// named another epoch: `INVALID_PRODUCER_EPOCH`.
    FencedProducer {
        /// The producer's epoch.
        current: ProducerEpoch,
    },
    /// Only a coordinator may commit: `INVALID_REQUEST`.
    Undecided,
}

impl Partition {
    /// Decides about a marker without changing anything.
    ///
    /// `leader_epoch` is the partition's epoch as the coordinator knows it; an operator's request
    /// has none. `epoch_is_new` says that the producer gets a new epoch with each transaction, and
    /// that the marker carries the new one.
    pub fn admit_marker(
        &self,
        end: &TransactionEnd,
        leader_epoch: Option<LeaderEpoch>,
        epoch_is_new: bool,
    ) -> MarkerAdmission {
        let refuse = MarkerAdmission::Refuse;
        let current = self.leader_epoch;
        if leader_epoch.is_some_and(|known| known != current) {
            return refuse(MarkerRefusal::OtherLeaderEpoch { current });
        }
        let marker = &end.marker;
        if marker.decision.is_none() && marker.kind != ControlKind::Abort {
            return refuse(MarkerRefusal::Undecided);
        }
        let producer = self.producers.get(end.producer_id);
        let open = producer.filter(|producer| producer.transaction_start.is_some());
        if marker.decision.is_none() && open.is_none() {
            return MarkerAdmission::Done {
                end: self.log_start,
            };
        }
        let append = MarkerAdmission::Append {
            offset: self.log_end,
        };
        let Some(producer) = producer.filter(|producer| producer.has_written()) else {
            // The transaction has no records here. Write the marker anyway, so that a late copy of
            // it does not end the next transaction.
            return append;
        };
        if let Some(last) = producer.last_marker {
            if marker.coordinator_epoch < last.coordinator_epoch {
                let current = last.coordinator_epoch;
                return refuse(MarkerRefusal::FencedCoordinator { current });
            }
            let mut is_carried_out = marker.decision.is_some() && marker.decision <= last.decision;
            if planted::on("write-a-marker-twice") && is_carried_out {
                return append;
            }
            if planted::on("marker-ends-the-next") {
                is_carried_out = false;
            }
            if is_carried_out {
                return MarkerAdmission::Done { end: last.end };
            }
        }
        let current = producer.epoch;
        let is_late = if epoch_is_new {
            end.producer_epoch <= current
        } else if marker.decision.is_none() {
            // An operator aborts a transaction as it is described. A higher epoch would lock out
            // the producer.
            end.producer_epoch != current
        } else {
            end.producer_epoch < current
        };
        if is_late {
            return refuse(MarkerRefusal::FencedProducer { current });
        }
        append
    }

    /// Records that storage has appended the marker at `offset`. Returns whether the producer is
    /// new in this partition.
    pub fn marker_appended(&mut self, end: &TransactionEnd, offset: Offset, now_ms: i64) -> bool {
        assert_eq!(offset, self.log_end, "offsets are dense");
        self.log_end = offset.next();
        let is_new = self.producers.record_end(end, offset, now_ms);
        self.assert_order();
        is_new
    }
}
