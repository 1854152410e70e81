//! The metrics of Raft and of the partitions of the cluster. The control thread counts them, so
//! that no core has to visit all partitions.

use std::time::Duration;

use raft::{Raft, StateRole};
use streambus_metadata::tables::AwaitedLogs;
use streambus_metadata::{Change, Delta, Image, MetadataIndex, NodeId};
use streambus_shards::{Instant, now};
use streambus_telemetry::{QuorumMetrics, Registry};

use super::events::lacks_any;
use super::store::Store;

/// The least time between two counts of the partitions.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// Updates the quorum's metrics, and remembers what they already count.
pub(super) struct QuorumReport {
    metrics: QuorumMetrics,
    node: NodeId,
    /// The last term whose controller this node has seen.
    elected_term: u64,
    /// The index of the image whose partitions were counted last.
    counted: Option<MetadataIndex>,
    next_count: Instant,
}

#[expect(clippy::cast_precision_loss, reason = "gauges are floats")]
fn float(value: u64) -> f64 {
    value as f64
}

/// Counts the offline partitions that use `write.caching`, or used it when their replicas crashed.
///
/// `AwaitedLogs` alone would miss some. Only a replica knows that it has crashed, so the table has
/// no entry while the last complete replica is still down.
fn awaiting_replicas(image: &Image) -> u64 {
    let awaited = image.table::<AwaitedLogs>();
    let mut count = 0;
    for topic in image.topics() {
        for (index, place) in (0_i32..).zip(&topic.partitions) {
            let caches = || {
                image.may_cache(topic, index).is_some() || awaited.contains_key(&(topic.id, index))
            };
            count += u64::from(!image.is_led(place) && caches());
        }
    }
    count
}

impl QuorumReport {
    pub(super) fn new(registry: &Registry, node: NodeId) -> QuorumReport {
        QuorumReport {
            metrics: QuorumMetrics::new(registry),
            node,
            elected_term: 0,
            counted: None,
            next_count: now(),
        }
    }

    /// Updates the metrics of Raft. Called at each tick.
    pub(super) fn record_raft_state(&mut self, raft: &Raft<Store>) {
        let metrics = &self.metrics;
        metrics
            .controller
            .set(u8::from(raft.state == StateRole::Leader));
        metrics.term.set(float(raft.term));
        metrics.commit_index.set(float(raft.raft_log.committed));
        if raft.leader_id != raft::INVALID_ID && raft.term > self.elected_term {
            self.elected_term = raft.term;
            metrics.elections.increment(1);
        }
    }

    /// Counts the partitions, if the image has changed and a count is due.
    pub(super) fn count_partitions_if_due(&mut self, image: &Image) {
        if self.counted == Some(image.index()) || now() < self.next_count {
            return;
        }
        self.counted = Some(image.index());
        self.next_count = now() + COUNT_EVERY;
        let mut offline = 0;
        let mut out_of_sync = 0;
        for place in image.topics().flat_map(|topic| &topic.partitions) {
            offline += u64::from(!image.is_led(place));
            let has_replica = place.lane_on(self.node).is_some();
            out_of_sync += u64::from(has_replica && !place.in_sync.contains(&self.node));
        }
        self.metrics.offline_partitions.set(float(offline));
        let awaiting = if offline > 0 {
            awaiting_replicas(image)
        } else {
            0
        };
        self.metrics.awaiting_replicas.set(float(awaiting));
        self.metrics.replicas_out_of_sync.set(float(out_of_sync));
        self.metrics.voters.set(float(image.voters().len() as u64));
    }

    /// Counts the changes of a committed delta. `before` is the image that it changes. Only the
    /// leader of a partition counts, so that the sum over all nodes has each change once.
    pub(super) fn count_changes(&self, before: &Image, delta: &Delta) {
        for change in &delta.changes {
            if let Change::PartitionChanged { id, index, place } = change
                && place.leader == self.node
                && let Some(old) = before
                    .topic_by_id(*id)
                    .and_then(|topic| topic.partition(*index))
            {
                let metrics = &self.metrics;
                for (counter, has_happened) in [
                    (&metrics.leader_changes, old.leader != place.leader),
                    (
                        &metrics.isr_shrinks,
                        lacks_any(&place.in_sync, &old.in_sync),
                    ),
                    (
                        &metrics.isr_expansions,
                        lacks_any(&old.in_sync, &place.in_sync),
                    ),
                ] {
                    counter.increment(has_happened.into());
                }
            }
        }
    }
}
