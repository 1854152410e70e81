//! The metrics of one core. Handles are created at the start. Recording is a few relaxed atomic
//! additions on cache lines that no other core writes. Only the series of an API or an error code
//! is created when it first occurs, because there are many and most never occur. This takes the
//! registry's lock once per series.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use metrics::{Counter, Gauge};
use streambus_proto::api::ApiKey;

use crate::{
    families::{self, Family},
    group_metrics::CoreGroups,
    histogram::Histogram,
    load_metrics::{CoordinatorMetrics, LoadMetrics},
    registry::Registry,
    schema_metrics::ValidationMetrics,
    security_metrics::SecurityMetrics,
    topic_metrics::CoreTopics,
};

/// The most APIs or error codes with their own series; all others share one labelled "other". This
/// limits how much a client can make the node remember. Kafka has fewer than 150 codes and 100
/// APIs.
const SERIES_MAX: usize = 256;

/// Everything that one core measures. Lives on that core.
pub struct CoreMetrics {
    /// Produce requests.
    pub produce: ProduceMetrics,
    /// Fetch requests.
    pub fetch: FetchMetrics,
    /// Reads of views.
    pub views: ViewMetrics,
    /// Client connections.
    pub connections: ConnectionMetrics,
    /// Logins and denials.
    pub security: SecurityMetrics,
    /// Messages to other cores.
    pub mesh: MeshMetrics,
    /// Other nodes, and the replicas on them.
    pub cluster: ClusterMetrics,
    /// Commits of the core's lanes.
    pub wal: WalMetrics,
    /// The state of the core's lanes.
    pub storage: StorageMetrics,
    /// Metrics by topic.
    pub topics: CoreTopics,
    /// Consumer groups.
    pub groups: CoreGroups,
    /// The tenants whose quotas the core keeps.
    pub tenants: crate::CoreTenants,
    /// The groups and transactions that the core coordinates.
    pub coordinators: CoordinatorMetrics,
    /// Its time, traffic and partitions.
    pub load: LoadMetrics,
    /// Tiered storage.
    pub tiers: crate::TierMetrics,
    requests: ByName,
    /// The times of requests by the key of their API. Only APIs that are served have responses.
    durations: RefCell<BTreeMap<i16, Arc<Histogram>>>,
    errors: ByName,
}

/// Produce requests. Times are those of this core's connections, in nanoseconds. Appended bytes are
/// those of this core's lanes, whichever core received the request.
pub struct ProduceMetrics {
    /// From the complete frame until the batches are checked.
    pub parse_ns: Arc<Histogram>,
    /// From the append until its commit starts.
    pub queue_ns: Arc<Histogram>,
    /// The commit.
    pub sync_ns: Arc<Histogram>,
    /// From the end of the commit until the response is passed to the socket.
    pub respond_ns: Arc<Histogram>,
    /// From the complete frame until the response is passed to the socket.
    pub total_ns: Arc<Histogram>,
    /// Bytes of batches appended.
    pub bytes: Counter,
    /// Records appended.
    pub records: Counter,
    /// Batches appended.
    pub batches: Counter,
    /// Producers that were forgotten early to make room for others.
    pub producers_evicted: Counter,
    /// Memory for the state of idempotent producers.
    pub producer_bytes: Gauge,
    /// Checks against schemas.
    pub validation: ValidationMetrics,
}

/// Fetch requests. Times are in nanoseconds.
pub struct FetchMetrics {
    /// From the complete frame until the partitions are known.
    pub parse_ns: Arc<Histogram>,
    /// Waiting for records.
    pub wait_ns: Arc<Histogram>,
    /// Reading batches from memory and tables.
    pub read_ns: Arc<Histogram>,
    /// From the end of reading until the response is passed to the socket.
    pub respond_ns: Arc<Histogram>,
    /// From the complete frame until the response is passed to the socket.
    pub total_ns: Arc<Histogram>,
    /// Bytes of batches sent.
    pub bytes: Counter,
}

/// The reads of views on one core.
pub struct ViewMetrics {
    /// Bytes of stored batches that were scanned.
    pub scanned_bytes: Counter,
    /// Bytes of stored batches that were decoded.
    pub decoded_bytes: Counter,
    /// Memory for decoded batches.
    pub cache_bytes: Gauge,
    /// Reads that have stopped at a batch that cannot be decoded.
    pub undecodable: Counter,
}

/// Why a connection was refused or closed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RefusalReason {
    /// `limits.connections_max`.
    Total,
    /// `limits.connections_per_ip_max`.
    PerIp,
    /// `limits.idle_timeout_ms`.
    Idle,
    /// `limits.request_read_timeout_ms`.
    SlowRequest,
    /// `limits.write_timeout_ms`.
    SlowReader,
    /// Not the Kafka protocol, or a frame beyond its limit.
    BadFrame,
    /// The quota `connection_creation_rate`.
    CreationRate,
}

impl RefusalReason {
    const ALL: [Self; 7] = [
        Self::Total,
        Self::PerIp,
        Self::Idle,
        Self::SlowRequest,
        Self::SlowReader,
        Self::BadFrame,
        Self::CreationRate,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::Total => "total",
            Self::PerIp => "per_ip",
            Self::Idle => "idle",
            Self::SlowRequest => "slow_request",
            Self::SlowReader => "slow_reader",
            Self::BadFrame => "bad_frame",
            Self::CreationRate => "creation_rate",
        }
    }
}

/// Client connections of one core.
pub struct ConnectionMetrics {
    /// Open connections.
    pub open: Gauge,
    /// Accepted connections since the start.
    pub accepted: Counter,
    refused: [Counter; RefusalReason::ALL.len()],
}

impl ConnectionMetrics {
    /// Counts a connection that a limit refused or closed.
    pub fn refused(&self, reason: RefusalReason) {
        // `refused` is in the order of the enum's variants.
        self.refused[reason as usize].increment(1);
    }
}

/// Messages from one core to others.
pub struct MeshMetrics {
    /// Requests for other cores.
    pub hops: Counter,
    /// Messages that had to wait because the ring was full.
    pub full: Counter,
}

/// Other nodes, and the replicas on them. All are 0 on a node that is alone.
pub struct ClusterMetrics {
    /// 1 while no controller answers.
    pub cut_off: Gauge,
    /// Led partitions with replicas that are not in sync.
    pub under_replicated: Gauge,
    /// Led partitions with too few replicas in sync.
    pub under_minimum: Gauge,
    /// Elections that may have lost cached records.
    pub cache_losses: Counter,
    /// Messages to followers.
    pub sends: Counter,
    /// Records that the slowest follower of any led partition lacks.
    pub replica_lag: Gauge,
}

impl ClusterMetrics {
    fn new(registry: &Registry, core: &str) -> Self {
        let labels = [("core", core)];
        Self {
            cut_off: registry.gauge(families::CLUSTER_CUT_OFF, &labels),
            under_replicated: registry.readable_gauge(families::CLUSTER_UNDER_REPLICATED, &labels),
            under_minimum: registry.readable_gauge(families::CLUSTER_UNDER_MINIMUM, &labels),
            cache_losses: registry.counter(families::CLUSTER_CACHE_LOSSES, &labels),
            sends: registry.counter(families::CLUSTER_SENDS, &labels),
            replica_lag: registry.gauge(families::REPLICA_LAG, &labels),
        }
    }
}

/// The circuit breakers for the addresses of other nodes. Those of the control thread count for
/// core 0.
#[derive(Debug, Clone)]
pub struct BreakerMetrics {
    /// The number of open ones.
    pub open: Gauge,
    /// The number of half-open ones.
    pub half_open: Gauge,
    /// Changes of state.
    pub changes: Counter,
    /// Attempts that have connected.
    pub succeeded: Counter,
    /// Attempts that have not.
    pub failed: Counter,
    /// Attempts that a breaker has prevented.
    pub rejected: Counter,
}

impl BreakerMetrics {
    /// The metrics of a core.
    pub fn new(registry: &Registry, core: usize) -> BreakerMetrics {
        let labels = [("core", &*core.to_string())];
        let calls =
            |result| registry.counter(families::BREAKER_CALLS, &[labels[0], ("result", result)]);
        BreakerMetrics {
            open: registry.readable_gauge(families::BREAKERS_OPEN, &labels),
            half_open: registry.readable_gauge(families::BREAKERS_HALF_OPEN, &labels),
            changes: registry.counter(families::BREAKER_CHANGES, &labels),
            succeeded: calls("succeeded"),
            failed: calls("failed"),
            rejected: calls("rejected"),
        }
    }
}

/// Commits of one core's lanes.
pub struct WalMetrics {
    /// From the write to the end of its sync.
    pub sync_ns: Arc<Histogram>,
    /// Size of a commit.
    pub commit_bytes: Arc<Histogram>,
    /// Commits above 10 ms.
    pub slow: SlowCommitMetrics,
    /// Bytes of log replayed at the start.
    pub replayed_bytes: Gauge,
    /// Bytes cut at the start from the incomplete end of the log.
    pub cut_bytes: Gauge,
}

/// Slow commits, by what else the node did on their disk.
pub struct SlowCommitMetrics {
    /// It deleted files.
    pub deletion: Counter,
    /// It prepared a log file.
    pub log_file: Counter,
    /// It took new memory.
    pub memory: Counter,
    /// It flushed a memtable.
    pub flush: Counter,
    /// It merged, rewrote or compacted tables.
    pub merge: Counter,
    /// It read tables.
    pub read: Counter,
    /// Nothing, but the commit was large.
    pub bulk: Counter,
    /// Nothing.
    pub nothing: Counter,
}

impl SlowCommitMetrics {
    fn new(registry: &Registry, core: &str) -> Self {
        let beside = |what| {
            let labels = [("core", core), ("beside", what)];
            registry.counter(families::SLOW_COMMITS, &labels)
        };
        Self {
            deletion: beside("deletion"),
            log_file: beside("log_file"),
            memory: beside("memory"),
            flush: beside("flush"),
            merge: beside("merge"),
            read: beside("read"),
            bulk: beside("bulk"),
            nothing: beside("nothing"),
        }
    }
}

/// The state of one core's lanes.
pub struct StorageMetrics {
    /// Batches that are not in a table yet.
    pub memtable_bytes: Gauge,
    /// Size of tables and write-ahead log.
    pub disk_bytes: Gauge,
    /// Of those, the bytes that rewrites would free.
    pub dead_bytes: Gauge,
    /// Free bytes on the file system.
    pub disk_free_bytes: Gauge,
    /// The size of the file system.
    pub disk_capacity_bytes: Gauge,
    /// 1 while produce is refused because the disk is almost full.
    pub low_space: Gauge,
    /// Reads of tables served from the block cache.
    pub cache_hits: Counter,
    /// Reads of tables that had to read the disk.
    pub cache_misses: Counter,
    /// Flushed memtables that are kept in memory.
    pub memtables_kept_bytes: Gauge,
    /// Table data in the block cache.
    pub cache_bytes: Gauge,
    /// Tables on disk.
    pub tables: Gauge,
    /// Completed merges.
    pub merges: Counter,
    /// Bytes of tables verified in the background.
    pub scrubbed_bytes: Counter,
    /// Completed verifications of all tables.
    pub scrub_passes: Counter,
    /// Damaged places found in tables.
    pub damage_found: Counter,
    /// Damaged blocks restored from other nodes.
    pub damage_restored: Counter,
    /// Damaged places in tables now.
    pub damaged: Gauge,
    /// Completed key compactions.
    pub cleanings: Counter,
    /// Bytes of batches removed by key compaction.
    pub cleaned_away_bytes: Counter,
    /// Bytes of batches appended. Written bytes divided by this is the write amplification.
    pub appended_bytes: Counter,
    /// Bytes written, by stage.
    pub written_bytes: WrittenMetrics,
}

/// Bytes that one core's lanes wrote to disk.
pub struct WrittenMetrics {
    /// Commits, including padding.
    pub wal: Counter,
    /// Tables written by flushes.
    pub flush: Counter,
    /// Tables written by merges.
    pub merge: Counter,
    /// Tables rewritten without their unused parts.
    pub rewrite: Counter,
    /// Tables written by key compaction.
    pub clean: Counter,
    /// Manifests.
    pub manifest: Counter,
    /// New log files, filled with zeros.
    pub zeros: Counter,
}

impl StorageMetrics {
    fn new(registry: &Registry, core: &str) -> Self {
        let counter = |family| registry.counter(family, &[("core", core)]);
        let gauge = |family| registry.gauge(family, &[("core", core)]);
        let written = |stage| {
            let labels = [("core", core), ("stage", stage)];
            registry.counter(families::STORAGE_WRITTEN_BYTES, &labels)
        };
        Self {
            memtable_bytes: gauge(families::MEMTABLE_BYTES),
            disk_bytes: gauge(families::DISK_BYTES),
            dead_bytes: gauge(families::DEAD_BYTES),
            disk_free_bytes: gauge(families::DISK_FREE_BYTES),
            disk_capacity_bytes: gauge(families::DISK_CAPACITY_BYTES),
            low_space: gauge(families::LOW_SPACE),
            cache_hits: counter(families::CACHE_HITS),
            cache_misses: counter(families::CACHE_MISSES),
            memtables_kept_bytes: gauge(families::MEMTABLES_KEPT_BYTES),
            cache_bytes: gauge(families::CACHE_BYTES),
            tables: gauge(families::TABLES),
            merges: counter(families::MERGES),
            scrubbed_bytes: counter(families::SCRUBBED_BYTES),
            scrub_passes: counter(families::SCRUB_PASSES),
            damage_found: counter(families::DAMAGE_FOUND),
            damage_restored: counter(families::DAMAGE_RESTORED),
            damaged: gauge(families::DAMAGED_PLACES),
            cleanings: counter(families::CLEANINGS),
            cleaned_away_bytes: counter(families::CLEANED_AWAY_BYTES),
            appended_bytes: counter(families::STORAGE_APPENDED_BYTES),
            written_bytes: WrittenMetrics {
                wal: written("wal"),
                flush: written("flush"),
                merge: written("merge"),
                rewrite: written("rewrite"),
                clean: written("clean"),
                manifest: written("manifest"),
                zeros: written("zeros"),
            },
        }
    }
}

impl CoreMetrics {
    /// Creates the handles of core `core`. At most `topics_max` topics have their own series.
    pub fn new(registry: &Registry, core: usize, topics_max: usize) -> Self {
        let groups = CoreGroups::new(registry, core);
        let tenants = crate::CoreTenants::new(registry, core);
        let security = SecurityMetrics::new(registry, core);
        let core = &core.to_string();
        let counter = |family| registry.counter(family, &[("core", core)]);
        let gauge = |family| registry.gauge(family, &[("core", core)]);
        let histogram = |family| registry.histogram(family, &[("core", core)]);
        let produce = |stage| {
            registry.histogram(families::PRODUCE_STAGE, &[("core", core), ("stage", stage)])
        };
        let fetch =
            |stage| registry.histogram(families::FETCH_STAGE, &[("core", core), ("stage", stage)]);
        Self {
            produce: ProduceMetrics {
                parse_ns: produce("parse"),
                queue_ns: produce("queue"),
                sync_ns: produce("sync"),
                respond_ns: produce("respond"),
                total_ns: produce("total"),
                bytes: counter(families::PRODUCE_BYTES),
                records: counter(families::PRODUCE_RECORDS),
                validation: ValidationMetrics::new(registry, core),
                batches: counter(families::PRODUCE_BATCHES),
                producers_evicted: counter(families::PRODUCERS_EVICTED),
                producer_bytes: gauge(families::PRODUCER_STATE_BYTES),
            },
            fetch: FetchMetrics {
                parse_ns: fetch("parse"),
                wait_ns: fetch("wait"),
                read_ns: fetch("read"),
                respond_ns: fetch("respond"),
                total_ns: fetch("total"),
                bytes: counter(families::FETCH_BYTES),
            },
            views: ViewMetrics {
                scanned_bytes: counter(families::VIEW_SCANNED_BYTES),
                decoded_bytes: counter(families::VIEW_DECODED_BYTES),
                cache_bytes: gauge(families::VIEW_CACHE_BYTES),
                undecodable: counter(families::VIEW_UNDECODABLE),
            },
            connections: ConnectionMetrics {
                open: registry.readable_gauge(families::CONNECTIONS_OPEN, &[("core", core)]),
                accepted: counter(families::CONNECTIONS_ACCEPTED),
                refused: RefusalReason::ALL.map(|reason| {
                    let labels = [("core", core.as_str()), ("reason", reason.as_str())];
                    registry.counter(families::CONNECTIONS_REFUSED, &labels)
                }),
            },
            security,
            mesh: MeshMetrics {
                hops: counter(families::MESH_HOPS),
                full: counter(families::MESH_FULL),
            },
            cluster: ClusterMetrics::new(registry, core),
            wal: WalMetrics {
                sync_ns: histogram(families::WAL_SYNC),
                commit_bytes: histogram(families::WAL_COMMIT),
                slow: SlowCommitMetrics::new(registry, core),
                replayed_bytes: gauge(families::WAL_REPLAYED),
                cut_bytes: gauge(families::WAL_CUT),
            },
            storage: StorageMetrics::new(registry, core),
            topics: CoreTopics::new(registry, topics_max),
            groups,
            tenants,
            coordinators: CoordinatorMetrics::new(registry, core),
            load: LoadMetrics::new(registry, core),
            tiers: crate::TierMetrics::new(registry, core),
            durations: RefCell::default(),
            requests: ByName::new(registry, families::REQUESTS, "api", core),
            errors: ByName::new(registry, families::ERRORS, "code", core),
        }
    }

    /// Counts a request of the API with this key and name.
    pub fn request(&self, api_key: i16, name: &'static str) {
        self.requests.increment(api_key, name, 1);
    }

    /// Records the time until the response to a request of an API that is served.
    pub fn responded(&self, api: ApiKey, nanos: u64) {
        let mut durations = self.durations.borrow_mut();
        let histogram = durations.entry(api as i16).or_insert_with(|| {
            let registry = &self.requests.registry;
            let labels = [("api", api.info().name)];
            registry.histogram_part(families::REQUEST_DURATION, &labels)
        });
        histogram.record(nanos);
    }

    /// Counts occurrences of a Kafka error code in responses. Success (0) is not counted.
    pub fn errors(&self, code: i16, name: &'static str, count: u64) {
        if code != 0 {
            self.errors.increment(code, name, count);
        }
    }
}

/// Counters by number. Each is created when its number first occurs, which takes the registry's
/// lock.
struct ByName {
    registry: Registry,
    family: Family,
    label: &'static str,
    core: String,
    counters: RefCell<BTreeMap<i16, Counter>>,
    other: Counter,
}

impl ByName {
    fn new(registry: &Registry, family: Family, label: &'static str, core: &str) -> Self {
        Self {
            registry: registry.clone(),
            family,
            label,
            core: core.to_owned(),
            counters: RefCell::default(),
            other: registry.counter(family, &[("core", core), (label, "other")]),
        }
    }

    fn increment(&self, number: i16, name: &'static str, count: u64) {
        let mut counters = self.counters.borrow_mut();
        if let Some(counter) = counters.get(&number) {
            counter.increment(count);
        } else if counters.len() < SERIES_MAX {
            let labels = [("core", self.core.as_str()), (self.label, name)];
            let counter = self.registry.counter(self.family, &labels);
            counter.increment(count);
            counters.insert(number, counter);
        } else {
            self.other.increment(count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_appear_under_their_core() {
        // Proves: each handle leads to the series its name promises.
        let registry = Registry::new();
        let metrics = CoreMetrics::new(&registry, 3, 1);
        metrics.produce.bytes.increment(100);
        metrics.produce.sync_ns.record(80_000);
        metrics.connections.open.increment(1);
        for reason in RefusalReason::ALL {
            metrics.connections.refused(reason);
        }
        metrics.request(0, "Produce");
        metrics.errors(0, "NONE", 1);
        metrics.errors(3, "UNKNOWN_TOPIC_OR_PARTITION", 1);
        let text = registry.render();
        for line in [
            "streambus_produce_bytes_total{core=\"3\"} 100",
            "streambus_produce_stage_seconds_bucket{core=\"3\",stage=\"sync\",le=\"0.000096\"} 1",
            "streambus_produce_stage_seconds_bucket{core=\"3\",stage=\"sync\",le=\"0.000064\"} 0",
            "streambus_connections_open{core=\"3\"} 1",
            "streambus_connections_refused_total{core=\"3\",reason=\"slow_reader\"} 1",
            "streambus_requests_total{core=\"3\",api=\"Produce\"} 1",
            "streambus_errors_total{core=\"3\",code=\"UNKNOWN_TOPIC_OR_PARTITION\"} 1",
        ] {
            assert!(
                text.lines().any(|known| known == line),
                "{line} is missing in\n{text}"
            );
        }
        assert!(!text.contains("NONE"), "success is no error");
    }

    #[test]
    fn the_times_of_an_api_are_one_series_for_all_cores() {
        let registry = Registry::new();
        for core in 0..3 {
            let metrics = CoreMetrics::new(&registry, core, 1);
            metrics.responded(ApiKey::Metadata, 50_000 << core);
            metrics.load.busy.add(std::time::Duration::from_millis(250));
        }
        let text = registry.render();
        for line in [
            "streambus_request_duration_seconds_bucket{api=\"Metadata\",le=\"0.000128\"} 2",
            "streambus_request_duration_seconds_sum{api=\"Metadata\"} 0.00035",
            "streambus_request_duration_seconds_count{api=\"Metadata\"} 3",
            "streambus_core_busy_seconds_total{core=\"2\"} 0.25",
        ] {
            assert_eq!(text.lines().filter(|one| *one == line).count(), 1, "{line}");
        }
    }

    #[test]
    fn refusals_count_under_their_own_reason() {
        // Proves: the index into the counters is the reason's own.
        for reason in RefusalReason::ALL {
            let registry = Registry::new();
            CoreMetrics::new(&registry, 0, 1)
                .connections
                .refused(reason);
            let line = format!("reason=\"{}\"}} 1", reason.as_str());
            assert!(registry.render().contains(&line), "{line}");
        }
    }

    #[test]
    fn numbers_beyond_the_limit_share_one_series() {
        // Proves: a client that invents API keys can't grow the registry without end.
        let registry = Registry::new();
        let metrics = CoreMetrics::new(&registry, 0, 1);
        for key in 0..1_000 {
            metrics.request(key, "Invented");
        }
        let text = registry.render();
        assert!(
            text.contains("streambus_requests_total{core=\"0\",api=\"other\"} 744\n"),
            "{text}"
        );
    }
}
