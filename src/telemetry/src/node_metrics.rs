//! The metrics that a node has once: its limits, and what it knows of its cluster.

use std::time::SystemTime;

use metrics::{Counter, Gauge};

use crate::{families, registry::Registry};

/// The limits that alerts and the health report compare with.
#[derive(Clone, Copy, Debug)]
pub struct NodeLimits {
    /// The memory of the machine, or the limit of the control group.
    pub memory_bytes: u64,
    /// `limits.connections_max`.
    pub connections_max: usize,
    /// `metrics.lag_partitions_max`.
    pub lag_partitions_max: usize,
}

impl Registry {
    /// Records the start of the node, with its limits. Not for cores.
    #[expect(clippy::cast_precision_loss, reason = "gauges are floats")]
    pub fn node_started(&self, limits: NodeLimits) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.gauge(families::PROCESS_START, &[])
            .set(now.as_secs_f64());
        self.gauge(families::MEMORY_LIMIT, &[])
            .set(limits.memory_bytes as f64);
        self.limit_connections(limits.connections_max);
        self.groups().limit_partitions(limits.lag_partitions_max);
    }

    /// Shows how many connections the node accepts.
    pub fn limit_connections(&self, most: usize) {
        self.forget_readable(families::CONNECTIONS_MAX);
        self.readable_gauge(families::CONNECTIONS_MAX, &[])
            .set(u32::try_from(most).unwrap_or(u32::MAX));
    }
}

/// What the metadata say. Core 0 writes these.
pub struct MetadataMetrics {
    /// Topics, the broker's own included.
    pub topics: Gauge,
    /// Their partitions.
    pub partitions: Gauge,
    /// Registered nodes.
    pub nodes: Gauge,
    /// Those that are out of service.
    pub nodes_down: Gauge,
    /// Those in maintenance.
    pub nodes_in_maintenance: Gauge,
    /// Those with a slow disk.
    pub nodes_with_slow_disk: Gauge,
    /// 1 while this node is one of those.
    pub slow_disk: Gauge,
    /// The nodes in service that this node has no link to.
    pub broken_links: Gauge,
    /// The disks of this node that have failed.
    pub disks_failed: Gauge,
    /// Those that are much slower than another one.
    pub disks_slow: Gauge,
    /// Partitions that move to other nodes.
    pub reassignments: Gauge,
}

impl MetadataMetrics {
    /// Creates the handles.
    pub fn new(registry: &Registry) -> MetadataMetrics {
        let gauge = |family| registry.gauge(family, &[]);
        let readable = |family| registry.readable_gauge(family, &[]);
        MetadataMetrics {
            topics: gauge(families::TOPICS),
            partitions: gauge(families::PARTITIONS),
            nodes: readable(families::NODES),
            nodes_down: readable(families::NODES_DOWN),
            nodes_in_maintenance: gauge(families::NODES_IN_MAINTENANCE),
            nodes_with_slow_disk: gauge(families::NODES_WITH_SLOW_DISK),
            slow_disk: readable(families::SLOW_DISK),
            broken_links: gauge(families::BROKEN_LINKS),
            disks_failed: gauge(families::DISKS_FAILED),
            disks_slow: readable(families::DISKS_SLOW),
            reassignments: gauge(families::REASSIGNMENTS),
        }
    }
}

/// The node's part in Raft, and the state of the partitions. The control thread writes these.
pub struct QuorumMetrics {
    /// 1 while this node is the controller. A node that is alone is its own controller.
    pub controller: Gauge,
    /// Nodes that vote.
    pub voters: Gauge,
    /// Raft's term.
    pub term: Gauge,
    /// The last entry that is known to be committed.
    pub commit_index: Gauge,
    /// Elected controllers that this node has seen.
    pub elections: Counter,
    /// Partitions of the cluster without a leader.
    pub offline_partitions: Gauge,
    /// Those of them with `write.caching`.
    pub awaiting_replicas: Gauge,
    /// Replicas of this node that are not in their ISR.
    pub replicas_out_of_sync: Gauge,
    /// Times that this node has become the leader of a partition in place of another.
    pub leader_changes: Counter,
    /// Times that the ISR of a partition led here has lost replicas.
    pub isr_shrinks: Counter,
    /// Times that it has gained replicas.
    pub isr_expansions: Counter,
}

impl QuorumMetrics {
    /// Creates the handles.
    pub fn new(registry: &Registry) -> QuorumMetrics {
        let gauge = |family| registry.gauge(family, &[]);
        let readable = |family| registry.readable_gauge(family, &[]);
        let isr = |change| registry.counter(families::ISR_CHANGES, &[("change", change)]);
        QuorumMetrics {
            controller: gauge(families::ACTIVE_CONTROLLER),
            voters: gauge(families::VOTERS),
            term: gauge(families::RAFT_TERM),
            commit_index: gauge(families::RAFT_COMMIT),
            elections: registry.counter(families::ELECTIONS, &[]),
            offline_partitions: readable(families::OFFLINE_PARTITIONS),
            awaiting_replicas: readable(families::CLUSTER_AWAITING_REPLICAS),
            replicas_out_of_sync: readable(families::REPLICAS_OUT_OF_SYNC),
            leader_changes: registry.counter(families::LEADER_CHANGES, &[]),
            isr_shrinks: isr("shrink"),
            isr_expansions: isr("expand"),
        }
    }
}
