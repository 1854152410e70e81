//! The metrics of one core. Some are counted as events happen, others are sampled regularly.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::Mesh;
use streambus_shards::ThreadUsage;
use streambus_shards::disk::DiskActivity;
use streambus_storage::{CommitMeasurement, LaneStats, SlowCommit};
use streambus_telemetry::CoreMetrics;

use crate::Shard;
use crate::asks::{AnyAnswer, AnyAsk};
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::roles::Observers;

/// Updates the metrics of one core. Keeps the totals of the last sample, to count the difference.
pub struct ShardMetrics {
    last_commit: Cell<Option<CommitMeasurement>>,
    /// The number of requests to other cores that the metrics already include.
    hops_counted: Cell<u64>,
    /// The number of messages delayed by a full ring that the metrics already include.
    full_counted: Cell<u64>,
    /// What the thread had used at the last report.
    usage_counted: Cell<ThreadUsage>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lanes: Rc<Lanes>,
    metrics: Rc<CoreMetrics>,
    producers: Rc<KnownProducers>,
    observers: Rc<Observers>,
}

impl ShardMetrics {
    pub(crate) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        observers: &Rc<Observers>,
    ) -> ShardMetrics {
        ShardMetrics {
            last_commit: Cell::default(),
            hops_counted: Cell::default(),
            full_counted: Cell::default(),
            usage_counted: Cell::default(),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lanes: Rc::clone(&base.lanes),
            metrics: Rc::clone(&base.metrics),
            producers: Rc::clone(producers),
            observers: Rc::clone(observers),
        }
    }

    /// Records the duration and size of a WAL commit, and the cause if it was slow.
    pub(crate) fn committed(&self, commit: CommitMeasurement) {
        let wal = &self.metrics.wal;
        wal.sync_ns.record(nanos(commit.sync));
        wal.commit_bytes.record(commit.bytes as u64);
        self.last_commit.set(Some(commit));
        let counter = match commit.slow {
            None => return,
            Some(SlowCommit::Beside(DiskActivity::Deletion)) => &wal.slow.deletion,
            Some(SlowCommit::Beside(DiskActivity::LogFile)) => &wal.slow.log_file,
            Some(SlowCommit::Beside(DiskActivity::Memory)) => &wal.slow.memory,
            Some(SlowCommit::Beside(DiskActivity::Flush)) => &wal.slow.flush,
            Some(SlowCommit::Beside(DiskActivity::Merge)) => &wal.slow.merge,
            Some(SlowCommit::Beside(DiskActivity::Read)) => &wal.slow.read,
            Some(SlowCommit::Large) => &wal.slow.bulk,
            Some(SlowCommit::Alone) => &wal.slow.nothing,
        };
        counter.increment(1);
    }

    /// Measurements of the last commit.
    pub fn last_commit(&self) -> Option<CommitMeasurement> {
        self.last_commit.get()
    }

    fn sample(&self, mesh: &Mesh<AnyAsk, AnyAnswer>) {
        let hops = mesh.hops();
        let full = mesh.full();
        self.report_load();
        self.observers.report();
        let hops_before = self.hops_counted.replace(hops);
        let full_before = self.full_counted.replace(full);
        self.metrics.mesh.hops.increment(hops - hops_before);
        self.metrics.mesh.full.increment(full - full_before);
        let producer_bytes = gauge(self.producers.bytes() as u64);
        self.metrics.produce.producer_bytes.set(producer_bytes);
        let lanes: Vec<LaneStats> = self.lanes.each().map(|lane| lane.stats()).collect();
        let sum = |of: fn(&LaneStats) -> u64| lanes.iter().map(of).sum::<u64>();
        let storage = &self.metrics.storage;
        storage
            .memtable_bytes
            .set(gauge(sum(|lane| lane.memtable_bytes)));
        storage
            .disk_bytes
            .set(gauge(sum(|lane| lane.table_bytes + lane.wal_bytes)));
        storage.dead_bytes.set(gauge(sum(|lane| lane.dead_bytes)));
        storage.cache_hits.absolute(sum(|lane| lane.cache_hits));
        storage.cache_misses.absolute(sum(|lane| lane.cache_misses));
        storage
            .memtables_kept_bytes
            .set(gauge(sum(|lane| lane.memtables_kept_bytes)));
        storage.cache_bytes.set(gauge(sum(|lane| lane.cache_bytes)));
        storage.tables.set(gauge(sum(|lane| lane.tables)));
        storage.merges.absolute(sum(|lane| lane.merges));
        storage
            .scrubbed_bytes
            .absolute(sum(|lane| lane.scrubbed_bytes));
        storage.scrub_passes.absolute(sum(|lane| lane.scrub_passes));
        storage.damage_found.absolute(sum(|lane| lane.damage_found));
        storage
            .damage_restored
            .absolute(sum(|lane| lane.damage_restored));
        storage.damaged.set(gauge(sum(|lane| lane.damaged)));
        storage
            .appended_bytes
            .absolute(sum(|lane| lane.appended_bytes));
        storage.cleanings.absolute(sum(|lane| lane.cleanings));
        let cleaned_away = sum(|lane| lane.cleaned_away_bytes);
        storage.cleaned_away_bytes.absolute(cleaned_away);
        let written = &storage.written_bytes;
        written.clean.absolute(sum(|lane| lane.cleaned_bytes));
        written.wal.absolute(sum(|lane| lane.commit_bytes));
        written.flush.absolute(sum(|lane| lane.flushed_bytes));
        written.merge.absolute(sum(|lane| lane.merged_bytes));
        written.rewrite.absolute(sum(|lane| lane.rewritten_bytes));
        written.manifest.absolute(sum(|lane| lane.manifest_bytes));
        written.zeros.absolute(sum(|lane| lane.zeroed_bytes));
    }

    fn report_load(&self) {
        let load = &self.metrics.load;
        let usage = ThreadUsage::now();
        let before = self.usage_counted.replace(usage);
        load.busy.add(usage.busy_since(&before));
        load.received_bytes.absolute(usage.received_bytes);
        load.sent_bytes.absolute(usage.sent_bytes);
        let replicas = gauge(self.partitions.count() as u64);
        load.replicas.set(replicas);
        // In a cluster, `InSyncKeeper` counts the leaders, because it visits them anyway.
        if self.image.with(|image| image.voters().is_empty()) {
            load.leaders.set(replicas);
        }
    }
}

/// Updates the metrics that are sampled, not counted as events happen.
pub fn sample_metrics(shard: &Shard) {
    shard.upkeep.figures.sample(&shard.mesh);
}

/// A duration in nanoseconds, for histograms.
pub fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A number as a gauge value.
#[expect(
    clippy::cast_precision_loss,
    reason = "gauges are floats; past 2^53 bytes the last digits do not matter"
)]
pub fn gauge(value: u64) -> f64 {
    value as f64
}
