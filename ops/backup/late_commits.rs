//! Keeps transactions whole in a restore up to a time.
//!
//! Each partition ends at its own first late record, so the commit of a transaction may lie before
//! the end in one partition and after it in another. All markers of a transaction name the same
//! [`Decision`] of its coordinator, and a producer's decisions are ordered. So the restore finds
//! each producer's first commit after any end, and turns it and all later ones into aborts.

use std::collections::BTreeMap;

use streambus_proto::ids::ProducerId;
use streambus_proto::records::{
    BatchView, Batches, ControlKind, Decision, EndTransactionMarker, set_base_offset,
    set_partition_leader_epoch,
};

/// The first commit of each producer that some partition leaves out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LateCommits {
    /// With the time of the marker.
    first: BTreeMap<ProducerId, (Decision, i64)>,
    /// Whether some may be missing. Kafka's markers name no decision.
    pub(crate) is_incomplete: bool,
}

fn commit_in(batch: &BatchView<'_>) -> Option<(ProducerId, EndTransactionMarker)> {
    let marker = EndTransactionMarker::of_batch(batch).ok()??;
    let producer = batch.producer_id()?;
    (marker.kind == ControlKind::Commit).then_some((producer, marker))
}

impl LateCommits {
    /// Notes the commits from this offset on.
    pub(crate) fn read(&mut self, batches: &[u8], from: i64) {
        let batches = Batches::new(batches).flatten();
        for batch in batches.filter(|batch| batch.base_offset().0 >= from) {
            let Some((producer, marker)) = commit_in(&batch) else {
                continue;
            };
            match marker.decision {
                Some(decision) => self.note(producer, (decision, batch.max_timestamp())),
                None => self.is_incomplete = true,
            }
        }
    }

    fn note(&mut self, producer: ProducerId, commit: (Decision, i64)) {
        let first = self.first.entry(producer).or_insert(commit);
        *first = commit.min(*first);
    }

    /// Adds the commits that another partition leaves out.
    pub(crate) fn merge(&mut self, other: LateCommits) {
        for (producer, commit) in other.first {
            self.note(producer, commit);
        }
    }

    /// The number of producers that lose a commit from this time or before.
    pub(crate) fn producers_until(&self, until_ms: i64) -> u64 {
        let all = self.first.values();
        all.filter(|(_, at_ms)| *at_ms <= until_ms).count() as u64
    }

    /// Turns the late commits among these batches into aborts.
    pub(crate) fn abort(&self, batches: Vec<u8>) -> Vec<u8> {
        if self.first.is_empty() {
            return batches;
        }
        let mut changed = Vec::with_capacity(batches.len());
        for batch in Batches::new(&batches).flatten() {
            match self.abort_for(&batch) {
                Some(abort) => changed.extend(abort),
                None => changed.extend_from_slice(batch.as_bytes()),
            }
        }
        changed
    }

    fn abort_for(&self, batch: &BatchView<'_>) -> Option<Vec<u8>> {
        let (producer, marker) = commit_in(batch)?;
        let decision = marker.decision?;
        let (first, first_ms) = *self.first.get(&producer)?;
        // Before a restore or a failover, another cluster may have used the id, with any decision.
        let is_late = decision == first || (decision > first && batch.max_timestamp() >= first_ms);
        is_late.then(|| {
            let kind = ControlKind::Abort;
            let abort = EndTransactionMarker { kind, ..marker };
            let mut bytes = abort.to_batch(producer, batch.producer_epoch(), batch.max_timestamp());
            set_base_offset(&mut bytes, batch.base_offset());
            set_partition_leader_epoch(&mut bytes, batch.partition_leader_epoch());
            bytes
        })
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch};

    use super::*;

    fn commit(producer: i64, decision: Option<i64>, at_ms: i64) -> Vec<u8> {
        let marker = EndTransactionMarker {
            kind: ControlKind::Commit,
            coordinator_epoch: 0,
            decision: decision.map(|offset| Decision {
                epoch: LeaderEpoch(0),
                offset: Offset(offset),
            }),
        };
        let mut bytes = marker.to_batch(ProducerId(producer), ProducerEpoch(0), at_ms);
        set_base_offset(&mut bytes, Offset(40));
        bytes
    }

    #[test]
    fn a_commit_that_any_partition_lacks_is_aborted_with_its_successors() {
        let mut late = LateCommits::default();
        late.read(&commit(1, Some(2), 20), 41);
        late.read(
            &[commit(1, Some(9), 90), commit(1, Some(5), 50)].concat(),
            40,
        );
        assert!(!late.is_incomplete);
        // The producer, the decision, the marker's time, and whether the commit stays.
        for (producer, decision, at_ms, stays) in [
            (1, 4, 50, true),
            (1, 5, 30, false),
            (1, 6, 50, false),
            (1, 900, 10, true),
            (2, 6, 60, true),
        ] {
            let bytes = late.abort(commit(producer, Some(decision), at_ms));
            let batch = BatchView::whole(&bytes).unwrap();
            batch.verify().unwrap();
            assert_eq!(batch.base_offset(), Offset(40));
            assert_eq!(commit_in(&batch).is_some(), stays, "{producer} {decision}");
        }
        late.read(&commit(3, None, 60), 0);
        assert!(late.is_incomplete);
    }
}
