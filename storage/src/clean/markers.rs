//! Decides when the markers that end transactions are removed.
//!
//! A marker is needed as long as the log has records of its transaction. So a pass over the log
//! remembers which producers had transactional batches before the marker, even if it removes these
//! batches. A marker without such batches gets a delete horizon, like a tombstone, and a pass after
//! that time removes it (`delete.retention.ms`). So a consumer that reads the log within this time
//! sees how each transaction ended.
//!
//! The last marker of a producer is not kept for its epoch, because the owner's snapshot has it.

use std::collections::BTreeSet;

use streambus_proto::ids::LeaderEpoch;
use streambus_proto::mirror::RESET_PRODUCER;
use streambus_proto::records::{
    BatchBuilder, BatchView, ControlKind, EndTransactionMarker, RecordsError,
};

use super::{CleanPolicy, LIMITS, Remains, in_place};

/// The most producers that a pass remembers. With more, it removes no markers.
const PRODUCERS_MAX: usize = 1 << 16;

/// The state of a pass over a log.
#[derive(Debug, Default)]
pub(crate) struct PassState {
    /// The producers with transactional batches since their last marker.
    producers: BTreeSet<i64>,
    /// Whether there were more than [`PRODUCERS_MAX`].
    lost_track: bool,
    /// Whether a batch could not be read, and so did not change.
    pub(super) left_unread: bool,
    /// The records that it has read.
    pub(crate) records: i64,
    /// The leader epoch of the batch that it saw last.
    leader_epoch: i32,
}

impl PassState {
    /// Whether the next batch is the first of its leader epoch, and an earlier epoch may exist. A
    /// copy of the log learns only from that batch where the earlier epoch ended. Without it, the
    /// copy would let a follower keep records that were never committed.
    pub(crate) fn begins_epoch(&mut self, leader_epoch: LeaderEpoch) -> bool {
        std::mem::replace(&mut self.leader_epoch, leader_epoch.0) < leader_epoch.0
    }

    /// Remembers the producer of a batch with records.
    pub(super) fn see(&mut self, batch: &BatchView<'_>) {
        let producer = batch.producer_id();
        if let Some(producer) = producer.filter(|_| batch.attributes().is_transactional()) {
            self.lost_track |= self.producers.len() >= PRODUCERS_MAX;
            if !self.lost_track {
                self.producers.insert(producer.0);
            }
        }
    }

    /// Returns what remains of a control batch.
    pub(super) fn marker(
        &mut self,
        batch: &BatchView<'_>,
        policy: &CleanPolicy,
        now_ms: i64,
        must_stay: bool,
    ) -> Result<Remains, RecordsError> {
        let marker = EndTransactionMarker::of_batch(batch)?;
        let ends = marker.filter(|marker| !matches!(marker.kind, ControlKind::Other(_)));
        let (Some(_), Some(producer)) = (ends, batch.producer_id()) else {
            return Ok(Remains::Whole);
        };
        let has_records = self.producers.remove(&producer.0);
        // A replica that is built from this log needs the reset, or it would know old producers.
        if has_records || self.lost_track || producer == RESET_PRODUCER {
            return Ok(Remains::Whole);
        }
        if !batch.attributes().has_delete_horizon() {
            let horizon = now_ms.saturating_add(policy.delete_retention_ms);
            return with_horizon(batch, horizon).map(Remains::Part);
        }
        let expired = now_ms >= batch.base_timestamp()
            && !must_stay
            && batch.next_offset() <= policy.removable_tombstones_end;
        Ok(if expired {
            Remains::Nothing
        } else {
            Remains::Whole
        })
    }
}

fn with_horizon(batch: &BatchView<'_>, horizon_ms: i64) -> Result<Vec<u8>, RecordsError> {
    let mut builder = BatchBuilder::remaining_of(batch, Some(horizon_ms))?;
    let mut scratch = Vec::new();
    for record in in_place(batch, batch.records(&mut scratch, LIMITS)?) {
        builder.push_again(&record?);
    }
    builder.stretch_to(batch.last_offset_delta());
    Ok(builder.build())
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};

    use super::*;

    #[test]
    fn the_marker_that_resets_producers_never_expires() {
        let policy = CleanPolicy {
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: 0,
            min_cleanable_dirty_ppm: 0,
            delete_retention_ms: 0,
            removable_tombstones_end: Offset(i64::MAX),
        };
        let marker = EndTransactionMarker {
            kind: ControlKind::Abort,
            coordinator_epoch: 0,
            decision: None,
        };
        for (producer, stays) in [(ProducerId(1), false), (RESET_PRODUCER, true)] {
            let bytes = marker.to_batch(producer, ProducerEpoch(0), 1);
            let batch = BatchView::whole(&bytes).unwrap();
            let remains = PassState::default().marker(&batch, &policy, 9, false);
            assert_eq!(remains == Ok(Remains::Whole), stays);
        }
    }
}
