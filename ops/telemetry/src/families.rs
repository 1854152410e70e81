//! All metrics: name, kind and help text. `ops/manual/metrics.md` lists them too, and a test
//! compares the two lists.

use crate::histogram::Scale;

/// The kind of a metric.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram(Scale),
}

/// A metric. Each core, API or error code has a series of it.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Family {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) help: &'static str,
}

/// The names of all metrics.
pub fn metric_names() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|family| family.name)
}

macro_rules! families {
    ($($id:ident = $name:literal, $kind:expr, $help:literal;)+) => {
        $(pub(crate) const $id: Family = Family { name: $name, kind: $kind, help: $help };)+
        /// All of them, in the order of the table in the manual.
        pub(crate) const ALL: &[Family] = &[$($id),+];
    };
}

const LATENCY: Kind = Kind::Histogram(Scale::Nanoseconds);
const SIZE: Kind = Kind::Histogram(Scale::Bytes);

families! {
    PRODUCE_STAGE = "streambus_produce_stage_seconds", LATENCY,
        "Time a produce request spends in a stage: parse, queue, sync, respond, total.";
    PRODUCE_BYTES = "streambus_produce_bytes_total", Kind::Counter,
        "Bytes of record batches appended.";
    PRODUCE_RECORDS = "streambus_produce_records_total", Kind::Counter,
        "Records appended.";
    PRODUCE_BATCHES = "streambus_produce_batches_total", Kind::Counter,
        "Record batches appended.";
    PRODUCERS_EVICTED = "streambus_producers_evicted_total", Kind::Counter,
        "Idempotent producers forgotten early, to make room for others.";
    PRODUCER_STATE_BYTES = "streambus_producer_state_bytes", Kind::Gauge,
        "Memory for the state of idempotent producers.";
    FETCH_STAGE = "streambus_fetch_stage_seconds", LATENCY,
        "Time a fetch request spends in a stage: parse, wait, read, respond, total.";
    FETCH_BYTES = "streambus_fetch_bytes_total", Kind::Counter,
        "Bytes of record batches sent to consumers.";
    TOPIC_BYTES_IN = "streambus_topic_bytes_in_total", Kind::Counter,
        "Bytes of record batches appended, by topic; topics beyond metrics.topics_max are (other) together.";
    TOPIC_RECORDS_IN = "streambus_topic_records_in_total", Kind::Counter,
        "Records appended, by topic; topics beyond metrics.topics_max are (other) together.";
    TOPIC_BYTES_OUT = "streambus_topic_bytes_out_total", Kind::Counter,
        "Bytes of record batches sent to consumers, by topic; topics beyond metrics.topics_max are (other) together.";
    TOPIC_RECORDS_OUT = "streambus_topic_records_out_total", Kind::Counter,
        "Offsets that batches sent to consumers cover, by topic; topics beyond metrics.topics_max are (other) together.";
    TOPIC_LOG_BYTES = "streambus_topic_log_bytes", Kind::Gauge,
        "Bytes of batches that a topic's logs hold, every ten seconds; topics beyond metrics.topics_max are (other) together.";
    GROUP_LAG_SUM = "streambus_group_lag_sum", Kind::Gauge,
        "Records that a consumer group has not read yet, in all partitions it has committed offsets of, every ten seconds.";
    GROUP_LAG_MAX = "streambus_group_lag_max", Kind::Gauge,
        "The same of the partition in which the group is furthest behind.";
    GROUP_LAG = "streambus_group_lag", Kind::Gauge,
        "The same of each partition.";
    REQUESTS = "streambus_requests_total", Kind::Counter,
        "Requests by API.";
    ERRORS = "streambus_errors_total", Kind::Counter,
        "Kafka error codes in responses, by code: of requests, topics, partitions and resources.";
    CONNECTIONS_OPEN = "streambus_connections_open", Kind::Gauge,
        "Client connections open now.";
    CONNECTIONS_ACCEPTED = "streambus_connections_accepted_total", Kind::Counter,
        "Client connections accepted.";
    CONNECTIONS_REFUSED = "streambus_connections_refused_total", Kind::Counter,
        "Client connections refused or closed by a limit, by reason.";
    MESH_HOPS = "streambus_mesh_hops_total", Kind::Counter,
        "Requests to other cores, for their partitions or for metadata.";
    MESH_FULL = "streambus_mesh_full_total", Kind::Counter,
        "Messages to other cores that had to wait because the ring was full.";
    BREAKERS_OPEN = "streambus_cluster_breakers_open", Kind::Gauge,
        "Addresses of other nodes that are not called, because connections to them have failed.";
    BREAKERS_HALF_OPEN = "streambus_cluster_breakers_half_open", Kind::Gauge,
        "Such addresses that one connection is trying now.";
    BREAKER_CHANGES = "streambus_cluster_breaker_changes_total", Kind::Counter,
        "Changes of circuit breakers between closed, open and half-open.";
    CLUSTER_CUT_OFF = "streambus_cluster_cut_off", Kind::Gauge,
        "1 while no controller answers this node, so that it refuses records, else 0.";
    CLUSTER_UNDER_REPLICATED = "streambus_cluster_under_replicated_partitions", Kind::Gauge,
        "Partitions led here with replicas that are not in sync.";
    CLUSTER_UNDER_MINIMUM = "streambus_cluster_under_min_in_sync_partitions", Kind::Gauge,
        "Partitions led here with fewer replicas in sync than min.insync.replicas.";
    CLUSTER_SENDS = "streambus_cluster_sends_total", Kind::Counter,
        "Messages to cores that copy from this one. Each may have batches of many partitions.";
    WAL_SYNC = "streambus_wal_sync_seconds", LATENCY,
        "Time of one write-ahead log commit, from the write to the end of its sync.";
    WAL_COMMIT = "streambus_wal_commit_bytes", SIZE,
        "Size of one write-ahead log commit.";
    WAL_REPLAYED = "streambus_wal_replayed_bytes", Kind::Gauge,
        "Bytes of write-ahead log replayed at start.";
    WAL_CUT = "streambus_wal_cut_bytes", Kind::Gauge,
        "Bytes cut at start from the incomplete end of the write-ahead log.";
    MEMTABLE_BYTES = "streambus_memtable_bytes", Kind::Gauge,
        "Bytes of batches in memory that are not in a table yet.";
    DISK_BYTES = "streambus_disk_bytes", Kind::Gauge,
        "Bytes of tables and write-ahead log on disk.";
    TABLES = "streambus_tables", Kind::Gauge,
        "Sorted tables on disk.";
    MERGES = "streambus_merges_total", Kind::Counter,
        "Completed merges of tables.";
    SCRUBBED_BYTES = "streambus_scrubbed_bytes_total", Kind::Counter,
        "Bytes of tables verified in the background.";
    SCRUB_PASSES = "streambus_scrub_passes_total", Kind::Counter,
        "Completed verifications of all tables of a lane.";
    DAMAGE_FOUND = "streambus_damage_found_total", Kind::Counter,
        "Damaged places found in tables, in the background or by a read.";
    DAMAGE_RESTORED = "streambus_damage_restored_total", Kind::Counter,
        "Damaged blocks of tables that were restored from other nodes.";
    DAMAGED_PLACES = "streambus_damaged_places", Kind::Gauge,
        "Damaged places in tables now. Reads of them fail.";
    CLEANINGS = "streambus_cleanings_total", Kind::Counter,
        "Completed key compactions of a partition.";
    CLEANED_AWAY_BYTES = "streambus_cleaned_away_bytes_total", Kind::Counter,
        "Bytes of batches removed by key compaction.";
    STORAGE_APPENDED_BYTES = "streambus_storage_appended_bytes_total", Kind::Counter,
        "Bytes of batches appended to the lanes.";
    STORAGE_WRITTEN_BYTES = "streambus_storage_written_bytes_total", Kind::Counter,
        "Bytes written to disk, by stage: wal, flush, merge, rewrite, clean, manifest.";
    CACHE_HITS = "streambus_cache_hits_total", Kind::Counter,
        "Reads of tables served from the block cache.";
    CACHE_MISSES = "streambus_cache_misses_total", Kind::Counter,
        "Reads of tables that had to read the disk.";
    MEMTABLES_KEPT_BYTES = "streambus_memtables_kept_bytes", Kind::Gauge,
        "Bytes of flushed memtables that stay in memory for consumers that are slightly behind.";
    CACHE_BYTES = "streambus_cache_bytes", Kind::Gauge,
        "Bytes of table data in the block cache.";
    DISK_FREE_BYTES = "streambus_disk_free_bytes", Kind::Gauge,
        "Bytes free on the data directory's file system.";
    LOW_SPACE = "streambus_low_space", Kind::Gauge,
        "1 while produce is refused because less than storage.min_free_bytes is free, else 0.";
    LOGINS = "streambus_logins_total", Kind::Counter,
        "SASL logins, by result: success, failure.";
    TLS_HANDSHAKES = "streambus_tls_handshakes_total", Kind::Counter,
        "TLS handshakes of clients, by result: success, failure.";
    DENIALS = "streambus_denials_total", Kind::Counter,
        "Operations on a resource that were denied.";
    CERTIFICATE_EXPIRY = "streambus_certificate_expiry_timestamp_seconds", Kind::Gauge,
        "When a certificate in use expires, in seconds since 1970, by the setting that names its file.";
    RELOAD_FAILURES = "streambus_security_reload_failures_total", Kind::Counter,
        "New certificates, passwords or signing keys that could not be used; the old ones stay.";
    AUDIT_EVENTS = "streambus_audit_events_total", Kind::Counter,
        "Events of the audit log, by result: written, dropped.";
    CORE_STALLS = "streambus_core_stalls_total", Kind::Counter,
        "Times a core gave no sign of life for longer than the stall limit.";
    LOG_LINES_DROPPED = "streambus_log_lines_dropped_total", Kind::Counter,
        "Log lines dropped because standard error was read too slowly.";
    READY = "streambus_ready", Kind::Gauge,
        "1 while the node serves clients, else 0.";
    BUILD = "streambus_build_info", Kind::Gauge,
        "Always 1; its label is the version.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_metric() {
        // Proves: nobody adds or removes a metric without telling the people who read the table.
        let page = include_str!("../../manual/metrics.md");
        let (_, table) = page.split_once("## All metrics").expect("the heading");
        let rows = table.lines().filter_map(|line| {
            let name = line.strip_prefix("| `streambus_")?.split('`').next()?;
            Some(format!("streambus_{name}"))
        });
        let rows: Vec<String> = rows.collect();
        let names: Vec<&str> = ALL.iter().map(|family| family.name).collect();
        assert_eq!(rows, names);
    }

    #[test]
    fn names_end_in_their_unit() {
        // Proves: Prometheus's naming rule holds, so a reader knows the unit from the name.
        for family in ALL {
            let good = match family.kind {
                Kind::Counter => family.name.ends_with("_total"),
                Kind::Gauge => !family.name.ends_with("_total"),
                Kind::Histogram(Scale::Nanoseconds) => family.name.ends_with("_seconds"),
                Kind::Histogram(Scale::Bytes) => family.name.ends_with("_bytes"),
            };
            assert!(good, "{}", family.name);
        }
    }
}
