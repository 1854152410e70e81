//! Passes the events of a lane to the partitions in it.
//!
//! Two lanes of a core may have a log of the same partition: the replica, and a copy or a leftover
//! of a move. So an event applies only to the log in the lane that raised it.

use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::BatchHeader;
use streambus_storage::{CommitMeasurement, LaneObserver, ProducerBytes, Snapshot, StorageError};
use streambus_telemetry::traces::{self, Span};

use super::Shard;
use super::disk_failures;
use super::hosted::HostedPartition;

/// Observes one lane for the shard. The lane holds its observer, and so the shard, until it closes.
pub(super) struct LaneOwner {
    pub(super) shard: Rc<Shard>,
    pub(super) lane: u16,
}

impl LaneOwner {
    /// The replica of a partition, or the copy of a move, whichever is in this lane.
    fn hosted(&self, key: PartitionKey) -> Option<RefMut<'_, HostedPartition>> {
        let is_here = |hosted: &RefMut<'_, HostedPartition>| hosted.lane_number() == self.lane;
        let replica = self.shard.partitions.get_mut(key).filter(is_here);
        replica.or_else(|| self.shard.copies.partitions.get_mut(key).filter(is_here))
    }

    fn add_span_attributes(&self, span: &mut Span, written_bytes: u64) {
        span.number("streambus.core", self.shard.core().0);
        span.number("streambus.written_bytes", written_bytes);
        span.number("streambus.lane", self.lane);
        if let Some(lane) = self.shard.lanes.get(self.lane) {
            span.number("streambus.disk", self.shard.space.position_of(lane));
        }
    }
}

impl LaneObserver for LaneOwner {
    fn writing(&self, ends: &mut dyn Iterator<Item = (PartitionKey, Offset)>) {
        if self.shard.messenger.nodes.is_alone() {
            return;
        }
        for (key, end) in ends {
            if let Some(mut led) = self.hosted(key).filter(|hosted| hosted.is_led()) {
                led.send_up_to(key, end);
            }
        }
    }

    fn durable(&self, moved: &[(PartitionKey, LogEnds)]) {
        for (key, ends) in moved {
            if let Some(mut hosted) = self.hosted(*key).filter(|hosted| !hosted.is_being_cut()) {
                let is_reported = hosted.has_reported(ends.durable_end);
                hosted.durable(*key, ends.durable_end);
                if !is_reported {
                    hosted.tell_replicas(*key);
                }
            } else {
                let former = self.shard.hosting.former();
                former.durable(*key, self.lane, ends.durable_end);
            }
        }
    }

    fn snapshot(&self, key: PartitionKey) -> Snapshot {
        let hosted = self.hosted(key);
        let hosted = hosted.map(|hosted| RefMut::map(hosted, |it| &mut it.partition));
        let former = || self.shard.hosting.former().partition(key, self.lane);
        let Some(mut partition) = hosted.or_else(former) else {
            return Snapshot::default();
        };
        let start = partition.log_start();
        let end = partition.log_end();
        let aborted = partition
            .aborted_since_snapshot(start, end)
            .copied()
            .collect();
        partition.aborted_are_stored(end);
        let producers = match partition.producers() {
            producers if producers.is_empty() => ProducerBytes::default(),
            producers => ProducerBytes::in_steps(producers.encoder()),
        };
        Snapshot { producers, aborted }
    }

    fn is_recent_of_producer(&self, key: PartitionKey, batch: &BatchHeader) -> bool {
        let hosted = self.shard.partitions.get(key);
        hosted.is_some_and(|hosted| hosted.partition.producers().is_recent(batch))
    }

    fn must_erase(&self, key: PartitionKey) -> bool {
        let hosted = self.shard.partitions.get(key);
        hosted.is_none_or(|hosted| !hosted.is_internal())
    }

    fn failed(&self, error: &StorageError) {
        disk_failures::lane_failed(&self.shard, self.lane, error);
    }

    fn starved(&self) {
        self.shard.wake_writers();
    }

    fn measured(&self, commit: CommitMeasurement) {
        self.shard.upkeep.figures.committed(commit);
        if let Some(watch) = self.shard.lane_watch.get()
            && let Some(lane) = self.shard.lanes.get(self.lane)
        {
            self.shard
                .image(|image| watch(image, self.lane, lane, false));
        }
        if traces::tracer().is_some() {
            self.shard.writers.appender.trace_commit(commit.sync);
            traces::work("storage.commit", commit.sync, |span| {
                self.add_span_attributes(span, commit.bytes as u64);
                span.number("streambus.commit.entries", commit.records);
            });
        }
    }

    fn worked(&self, name: &'static str, took: Duration, written_bytes: u64) {
        traces::work(name, took, |span| {
            span.name = format!("storage.{name}").into();
            self.add_span_attributes(span, written_bytes);
            if let Some(stats) = self.shard.lanes.get(self.lane).map(|lane| lane.stats()) {
                span.number("streambus.storage.partitions", stats.partitions);
                span.number("streambus.storage.tables", stats.tables);
                span.number("streambus.storage.table_bytes", stats.table_bytes);
            }
        });
    }
}
