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

/// The metrics that name a link. Those that name topics, groups and tenants have registries of
/// their own.
pub(crate) const OF_LINKS: [Family; 5] = [
    MIRROR_LAG_RECORDS,
    MIRROR_LAG_SECONDS,
    MIRROR_BYTES,
    MIRROR_STOPPED,
    MIRROR_FAILURES,
];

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
    VIEW_SCANNED_BYTES = "streambus_view_scanned_bytes_total", Kind::Counter,
        "Bytes of stored batches that fetches of views have scanned.";
    VIEW_DECODED_BYTES = "streambus_view_decoded_bytes_total", Kind::Counter,
        "Bytes of stored batches that were decoded for views, because their cache lacked them.";
    VIEW_CACHE_BYTES = "streambus_view_cache_bytes", Kind::Gauge,
        "Memory for the batches that are decoded for views.";
    VIEW_UNDECODABLE = "streambus_view_undecodable_total", Kind::Counter,
        "Reads of views that have stopped at a batch whose records cannot be decoded.";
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
    GROUP_UNCOMMITTED = "streambus_group_uncommitted_records", Kind::Gauge,
        "Records of its topics in the partitions where a group with members has never committed.";
    GROUP_UNMEASURED = "streambus_group_unmeasured_partitions", Kind::Gauge,
        "Partitions of a group whose leaders do not answer. Its lag has their last known ends, or lacks them.";
    GROUP_LAG = "streambus_group_lag", Kind::Gauge,
        "The lag of each partition; at most metrics.lag_partitions_max, those with the largest lag.";
    GROUPS = "streambus_groups", Kind::Gauge,
        "Groups that a core coordinates, by state.";
    GROUP_MEMBERS = "streambus_group_members", Kind::Gauge,
        "Members of those groups.";
    GROUP_REBALANCES = "streambus_group_rebalances_total", Kind::Counter,
        "Rebalances: new generations of classic groups, and new epochs of consumer groups.";
    SHARE_RECORDS = "streambus_share_records_total", Kind::Counter,
        "Records of share groups, by what happened to them.";
    SHARE_SESSIONS = "streambus_share_sessions", Kind::Gauge,
        "Open sessions of members of share groups.";
    DEAD_LETTERS = "streambus_share_dead_letters_total", Kind::Counter,
        "Dead letters that were written.";
    DEAD_LETTER_FAILURES = "streambus_share_dead_letter_failures_total", Kind::Counter,
        "Failed attempts to write dead letters. Their records wait.";
    TENANT_QUOTA_USED = "streambus_tenant_quota_used", Kind::Gauge,
        "What a tenant uses of a quota in the whole cluster; one node shows it.";
    TENANT_QUOTA_LIMIT = "streambus_tenant_quota_limit", Kind::Gauge,
        "The limit of that quota, unless it is unlimited.";
    TENANT_BYTES_IN = "streambus_tenant_bytes_in_total", Kind::Counter,
        "Bytes of a tenant's produce requests.";
    TENANT_BYTES_OUT = "streambus_tenant_bytes_out_total", Kind::Counter,
        "Bytes of record batches sent to a tenant's consumers.";
    TENANT_THROTTLED = "streambus_tenant_throttled_seconds_total", Kind::Counter,
        "Pauses that quotas have given a tenant's connections.";
    TENANT_REFUSALS = "streambus_tenant_refusals_total", Kind::Counter,
        "Refusals for a tenant's stored bytes, connections, producers, consumers or groups.";
    TRANSACTIONS_OPEN = "streambus_transactions_open", Kind::Gauge,
        "Transactions that have begun and are not decided.";
    TRANSACTIONS_COMMITTED = "streambus_transactions_committed_total", Kind::Counter,
        "Transactions committed.";
    TRANSACTIONS_ABORTED = "streambus_transactions_aborted_total", Kind::Counter,
        "Transactions aborted: by their producer, by its successor, or after their timeout.";
    TRANSACTIONS_TIMED_OUT = "streambus_transactions_timed_out_total", Kind::Counter,
        "Aborted transactions that had exceeded their timeout.";
    TOPICS = "streambus_topics", Kind::Gauge,
        "Topics of the cluster, internal ones included.";
    PARTITIONS = "streambus_partitions", Kind::Gauge,
        "Partitions of those topics.";
    REPLICAS = "streambus_replicas", Kind::Gauge,
        "Replicas on a core, leaders included.";
    LEADERS = "streambus_leaders", Kind::Gauge,
        "Partitions that a core leads.";
    REQUESTS = "streambus_requests_total", Kind::Counter,
        "Requests by API.";
    REQUEST_DURATION = "streambus_request_duration_seconds", Kind::Histogram(Scale::CoarseNanoseconds),
        "Time from a complete request to its encoded response, by API, over all cores.";
    ERRORS = "streambus_errors_total", Kind::Counter,
        "Kafka error codes in responses, by code: of requests, topics, partitions and resources.";
    CONNECTIONS_OPEN = "streambus_connections_open", Kind::Gauge,
        "Client connections open now.";
    CONNECTIONS_MAX = "streambus_connections_max", Kind::Gauge,
        "The most client connections that the node accepts.";
    CONNECTIONS_ACCEPTED = "streambus_connections_accepted_total", Kind::Counter,
        "Client connections accepted.";
    CONNECTIONS_REFUSED = "streambus_connections_refused_total", Kind::Counter,
        "Client connections refused or closed by a limit, by reason.";
    NETWORK_RECEIVED = "streambus_network_received_bytes_total", Kind::Counter,
        "Bytes that a core read from clients and other nodes, TLS included.";
    NETWORK_SENT = "streambus_network_sent_bytes_total", Kind::Counter,
        "Bytes that a core wrote to clients and other nodes, TLS included.";
    MESH_HOPS = "streambus_mesh_hops_total", Kind::Counter,
        "Requests to other cores, for their partitions or for metadata.";
    MESH_FULL = "streambus_mesh_full_total", Kind::Counter,
        "Messages to other cores that had to wait because the ring was full.";
    BREAKERS_OPEN = "streambus_cluster_breakers_open", Kind::Gauge,
        "Addresses of other nodes that are not called, because connections to them have failed.";
    BREAKERS_HALF_OPEN = "streambus_cluster_breakers_half_open", Kind::Gauge,
        "Such addresses that one connection at a time may try.";
    BREAKER_CHANGES = "streambus_cluster_breaker_changes_total", Kind::Counter,
        "Changes of circuit breakers between closed, open and half-open.";
    BREAKER_CALLS = "streambus_cluster_breaker_calls_total", Kind::Counter,
        "Attempts to connect to other nodes that succeeded, failed, or were rejected by a breaker.";
    CLUSTER_CUT_OFF = "streambus_cluster_cut_off", Kind::Gauge,
        "1 while no controller answers this node, so that it refuses records, else 0.";
    CLUSTER_UNDER_REPLICATED = "streambus_cluster_under_replicated_partitions", Kind::Gauge,
        "Partitions led here with replicas that are not in sync.";
    CLUSTER_UNDER_MINIMUM = "streambus_cluster_under_min_in_sync_partitions", Kind::Gauge,
        "Partitions led here with fewer replicas in sync than min.insync.replicas.";
    CLUSTER_AWAITING_REPLICAS = "streambus_cluster_awaiting_replicas_partitions", Kind::Gauge,
        "Partitions of the cluster with write.caching that have no leader, and wait for replicas.";
    CLUSTER_CACHE_LOSSES = "streambus_cluster_cache_losses_total", Kind::Counter,
        "Elections here after which a partition with write.caching may lack its last records.";
    CLUSTER_SENDS = "streambus_cluster_sends_total", Kind::Counter,
        "Messages to cores that copy from this one. Each may have batches of many partitions.";
    REPLICA_LAG = "streambus_cluster_replica_lag_records", Kind::Gauge,
        "Records that the slowest follower of any partition led here has not synced.";
    REPLICAS_OUT_OF_SYNC = "streambus_cluster_replicas_out_of_sync", Kind::Gauge,
        "Replicas of this node that are outside their ISR.";
    OFFLINE_PARTITIONS = "streambus_cluster_offline_partitions", Kind::Gauge,
        "Partitions of the cluster without a leader.";
    ISR_CHANGES = "streambus_cluster_isr_changes_total", Kind::Counter,
        "Changes of the ISR of partitions led here: shrink, expand.";
    LEADER_CHANGES = "streambus_cluster_leader_changes_total", Kind::Counter,
        "Partitions that this node took over from another leader.";
    REASSIGNMENTS = "streambus_cluster_reassignments", Kind::Gauge,
        "Partitions of the cluster that move to other nodes.";
    NODES = "streambus_cluster_nodes", Kind::Gauge,
        "Nodes of the cluster.";
    NODES_DOWN = "streambus_cluster_nodes_down", Kind::Gauge,
        "Nodes that are out of service: stopped, or not heard by the controller.";
    NODES_IN_MAINTENANCE = "streambus_cluster_nodes_in_maintenance", Kind::Gauge,
        "Nodes in service that are in maintenance.";
    NODES_WITH_SLOW_DISK = "streambus_cluster_nodes_with_slow_disk", Kind::Gauge,
        "Nodes in service that the controller spares because their disk is slow.";
    SLOW_DISK = "streambus_cluster_slow_disk", Kind::Gauge,
        "1 while this node is one of those, else 0.";
    ACTIVE_CONTROLLER = "streambus_cluster_active_controller", Kind::Gauge,
        "1 on the controller and on a standalone node, else 0.";
    VOTERS = "streambus_cluster_voters", Kind::Gauge,
        "Nodes that vote in Raft; 0 on a standalone node.";
    RAFT_TERM = "streambus_cluster_raft_term", Kind::Gauge,
        "The term of Raft on this node.";
    RAFT_COMMIT = "streambus_cluster_raft_commit_index", Kind::Gauge,
        "The last entry of the metadata log that this node knows to be committed.";
    ELECTIONS = "streambus_cluster_elections_total", Kind::Counter,
        "Elected controllers that this node has seen, the first one included.";
    WAL_SYNC = "streambus_wal_sync_seconds", LATENCY,
        "Time of one write-ahead log commit, from the write to the end of its sync.";
    WAL_COMMIT = "streambus_wal_commit_bytes", SIZE,
        "Size of one write-ahead log commit.";
    SLOW_COMMITS = "streambus_slow_commits_total", Kind::Counter,
        "Commits that took over 10 ms, by what else the node did on their disk.";
    WAL_REPLAYED = "streambus_wal_replayed_bytes", Kind::Gauge,
        "Bytes of write-ahead log replayed at start.";
    WAL_CUT = "streambus_wal_cut_bytes", Kind::Gauge,
        "Bytes cut at start from the incomplete end of the write-ahead log.";
    MEMTABLE_BYTES = "streambus_memtable_bytes", Kind::Gauge,
        "Bytes of batches in memory that are not in a table yet.";
    DISK_BYTES = "streambus_disk_bytes", Kind::Gauge,
        "Bytes of tables and write-ahead log on disk.";
    BROKEN_LINKS = "streambus_cluster_broken_links", Kind::Gauge,
        "Nodes in service that this node has no link to.";
    DISKS_FAILED = "streambus_disks_failed", Kind::Gauge,
        "Data directories of this node whose disks have failed.";
    DISKS_SLOW = "streambus_disks_slow", Kind::Gauge,
        "Data directories of this node whose disks are much slower than another one.";
    DEAD_BYTES = "streambus_disk_dead_bytes", Kind::Gauge,
        "Bytes of tables that no partition needs, and that rewrites would free.";
    TABLES = "streambus_tables", Kind::Gauge,
        "Sorted tables on disk.";
    MERGES = "streambus_merges_total", Kind::Counter,
        "Completed merges of tables.";
    SCRUBBED_BYTES = "streambus_scrubbed_bytes_total", Kind::Counter,
        "Bytes of tables verified in the background.";
    SCRUB_PASSES = "streambus_scrub_passes_total", Kind::Counter,
        "Completed verifications of all tables of a lane.";
    DAMAGE_FOUND = "streambus_damage_found_total", Kind::Counter,
        "Damaged byte ranges found in tables, in the background or by a read.";
    DAMAGE_RESTORED = "streambus_damage_restored_total", Kind::Counter,
        "Damaged blocks of tables that were restored from other nodes.";
    DAMAGED_PLACES = "streambus_damaged_places", Kind::Gauge,
        "Damaged byte ranges in tables now. Reads of them fail.";
    CLEANINGS = "streambus_cleanings_total", Kind::Counter,
        "Completed key compactions of a partition.";
    CLEANED_AWAY_BYTES = "streambus_cleaned_away_bytes_total", Kind::Counter,
        "Bytes of batches removed by key compaction.";
    STORAGE_APPENDED_BYTES = "streambus_storage_appended_bytes_total", Kind::Counter,
        "Bytes of batches appended to the lanes.";
    STORAGE_WRITTEN_BYTES = "streambus_storage_written_bytes_total", Kind::Counter,
        "Bytes written to disk, by stage: wal, flush, merge, rewrite, clean, manifest, zeros.";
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
    DISK_CAPACITY_BYTES = "streambus_disk_capacity_bytes", Kind::Gauge,
        "Size of the data directory's file system.";
    LOW_SPACE = "streambus_low_space", Kind::Gauge,
        "1 while produce is refused because less than storage.min_free_bytes is free, else 0.";
    SCHEMA_REQUESTS = "streambus_registry_requests_total", Kind::Counter,
        "Requests to the schema registry, by result: success, refused, denied, failure.";
    SCHEMA_SUBJECTS = "streambus_registry_subjects", Kind::Gauge,
        "Subjects of the schema registry, also soft-deleted ones; 0 until it is used on this node.";
    SCHEMA_VERSIONS = "streambus_registry_versions", Kind::Gauge,
        "Versions of these subjects.";
    SCHEMA_CONFLICTS = "streambus_registry_write_conflicts_total", Kind::Counter,
        "Changes of the schema registry that were decided again, because another node wrote first.";
    SCHEMA_SKIPPED = "streambus_registry_skipped_records_total", Kind::Counter,
        "Records of _schemas that could not be read.";
    VALIDATED_BATCHES = "streambus_validation_batches_total", Kind::Counter,
        "Produced batches that were checked against schemas, by result: valid, invalid, undecided.";
    VALIDATION_LOOKUPS = "streambus_validation_lookups_total", Kind::Counter,
        "Times that a check waited for the registry, because the core had not cached a schema.";
    VALIDATION_SECONDS = "streambus_validation_seconds_total", Kind::Counter,
        "Time that batches spent in these checks, with their waits.";
    TIER_LOCAL = "streambus_tier_local_bytes", Kind::Gauge,
        "Bytes of tiered partitions on the disks of this core.";
    TIER_REMOTE = "streambus_tier_remote_bytes", Kind::Gauge,
        "Bytes in the store, of the partitions that this core leads.";
    TIER_WAITING = "streambus_tier_waiting_bytes", Kind::Gauge,
        "Bytes of those partitions that are not uploaded.";
    TIER_OLDEST = "streambus_tier_oldest_waiting_seconds", Kind::Gauge,
        "How long the oldest of those bytes has waited under this leader, unless its uploads pause.";
    TIER_STALLED = "streambus_tier_stalled_partitions", Kind::Gauge,
        "Partitions whose oldest waiting byte is a minute past tiering.upload_age_ms.";
    TIER_CACHE = "streambus_tier_cache_bytes", Kind::Gauge,
        "Memory that downloads hold.";
    TIER_UPLOADED = "streambus_tier_uploaded_bytes_total", Kind::Counter,
        "Bytes written to the store.";
    TIER_DOWNLOADED = "streambus_tier_downloaded_bytes_total", Kind::Counter,
        "Bytes read from the store.";
    TIER_REQUESTS = "streambus_tier_requests_total", Kind::Counter,
        "Requests to the store, without their retries: put, get, list, delete.";
    TIER_ERRORS = "streambus_tier_errors_total", Kind::Counter,
        "Failures of tiered storage: unreachable, missing, damaged, key, location, disk.";
    MIRROR_LAG_RECORDS = "streambus_mirror_lag_records", Kind::Gauge,
        "Offsets that the source has and the mirror lacks, in the partitions that this node leads.";
    MIRROR_LAG_SECONDS = "streambus_mirror_lag_seconds", Kind::Gauge,
        "How far the slowest of these partitions is behind; it grows while the source is silent.";
    MIRROR_BYTES = "streambus_mirror_bytes_total", Kind::Counter,
        "Bytes of record batches that this node copied from the source.";
    MIRROR_STOPPED = "streambus_mirror_stopped_topics", Kind::Gauge,
        "Mirrored topics that have stopped, because they cannot equal the source any more.";
    MIRROR_FAILURES = "streambus_mirror_source_failures_total", Kind::Counter,
        "Requests to the source that failed.";
    QUERY_RECORDS = "streambus_query_records_total", Kind::Counter,
        "Records of SQL queries in committed transactions, by kind: read, written, rejected.";
    QUERY_COMMITS = "streambus_query_commits_total", Kind::Counter,
        "Transactions that tasks of queries committed.";
    QUERY_RESTARTS = "streambus_query_task_restarts_total", Kind::Counter,
        "Times a task of a query failed and began again.";
    QUERY_PAUSES = "streambus_query_pauses_total", Kind::Counter,
        "Queries that this node paused, for example at their limit of state.";
    QUERY_TASKS = "streambus_query_tasks", Kind::Gauge,
        "Tasks of queries on this node, by state: restoring, running, failing.";
    QUERY_STATE_BYTES = "streambus_query_state_bytes", Kind::Gauge,
        "Memory for the state of these tasks.";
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
    CORE_BUSY = "streambus_core_busy_seconds_total", Kind::Counter,
        "CPU time that a core has used for work, without the time that it spun idle.";
    CORE_STALLS = "streambus_core_stalls_total", Kind::Counter,
        "Times a core gave no sign of life for longer than the stall limit.";
    SERVICE_PANICS = "streambus_service_panics_total", Kind::Counter,
        "Panics in a service. Each failed a call or restarted a part of the service.";
    SERVICE_RESTARTS = "streambus_service_restarts_total", Kind::Counter,
        "Times a part of a service started again after a failure.";
    SERVICE_PARTS_DOWN = "streambus_service_parts_down", Kind::Gauge,
        "Parts of a service that have failed and wait for their restart.";
    CLIENT_PUSHES = "streambus_client_pushes_total", Kind::Counter,
        "Pushes of client metrics, by outcome: kept, dropped, too_large.";
    CLIENTS_PUSHING = "streambus_clients_pushing", Kind::Gauge,
        "Clients that push their metrics, by where they are slow: queue, wire, loop, nowhere.";
    LOG_LINES_DROPPED = "streambus_log_lines_dropped_total", Kind::Counter,
        "Log lines dropped because standard error was read too slowly.";
    PROCESS_CPU = "process_cpu_seconds_total", Kind::Counter,
        "CPU time of the process, user and system.";
    PROCESS_RESIDENT = "process_resident_memory_bytes", Kind::Gauge,
        "Resident memory of the process.";
    PROCESS_VIRTUAL = "process_virtual_memory_bytes", Kind::Gauge,
        "Virtual memory of the process.";
    PROCESS_OPEN_FDS = "process_open_fds", Kind::Gauge,
        "Open file descriptors.";
    PROCESS_MAX_FDS = "process_max_fds", Kind::Gauge,
        "The most file descriptors that the process may open.";
    PROCESS_START = "process_start_time_seconds", Kind::Gauge,
        "When the node started, in seconds since 1970.";
    MEMORY_LIMIT = "streambus_memory_limit_bytes", Kind::Gauge,
        "Memory of the machine, or the limit of the control group, at the start.";
    READY = "streambus_ready", Kind::Gauge,
        "1 while the node serves clients, else 0.";
    NAMES_HIDDEN = "streambus_scrape_names_hidden", Kind::Gauge,
        "1 if this scrape lacks the series that name topics, groups, tenants and links, because it has no login that may see them, else 0.";
    BUILD = "streambus_build_info", Kind::Gauge,
        "Always 1; its label is the version.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_metric() {
        // Proves: nobody adds or removes a metric without telling the people who read the table.
        let page = include_str!("../../../ops/manual/metrics.md");
        let (_, table) = page.split_once("## All metrics").expect("the heading");
        let rows = table.lines().filter_map(|line| {
            let name = line.strip_prefix("| `")?;
            name.split('`').next()
        });
        let rows: Vec<&str> = rows.collect();
        let names: Vec<&str> = ALL.iter().map(|family| family.name).collect();
        assert_eq!(rows, names);
        // A new metric of links must not show its names to a scrape without a login.
        let of_links = table.lines().filter(|line| line.contains("| link"));
        let of_links: Vec<&str> = of_links.filter_map(|line| line.split('`').nth(1)).collect();
        assert_eq!(of_links, OF_LINKS.map(|family| family.name));
    }

    #[test]
    fn names_end_in_their_unit() {
        // Proves: Prometheus's naming rule holds, so a reader knows the unit from the name.
        for family in ALL {
            let good = match family.kind {
                Kind::Counter => family.name.ends_with("_total"),
                Kind::Gauge => !family.name.ends_with("_total"),
                Kind::Histogram(Scale::Nanoseconds | Scale::CoarseNanoseconds) => {
                    family.name.ends_with("_seconds")
                }
                Kind::Histogram(Scale::Bytes) => family.name.ends_with("_bytes"),
            };
            assert!(good, "{}", family.name);
        }
    }
}
