//! The metrics that a node has once: its limits, and the counts of its metadata.

use streambus_broker_config::node_memory_bytes;
use streambus_broker_shard::gauge;
use streambus_metadata::{NodeAvailability, NodeView};
use streambus_settings::Config;
use streambus_telemetry::{MetadataMetrics, NodeLimits, QuorumMetrics, Registry};

use super::prepare::Start;

/// The registry of a node that starts now.
pub(super) fn registry(config: &Config) -> Registry {
    let registry = Registry::new();
    registry.node_started(NodeLimits {
        memory_bytes: node_memory_bytes(&config.node),
        connections_max: config.limits.connections_max,
        lag_partitions_max: config.metrics.lag_partitions_max,
    });
    registry
}

/// The handles for core 0. A node that is alone has no control thread, so this also creates the
/// series of that thread: the same alerts then work for one node and for a cluster.
pub(super) fn metadata_metrics(start: &Start) -> MetadataMetrics {
    let registry = &start.around.registry;
    if start.cluster.is_none() {
        QuorumMetrics::new(registry).controller.set(1);
    }
    MetadataMetrics::new(registry)
}

/// Updates them. This looks at each node, and at no topic.
pub(super) fn report_metadata(image: &NodeView, metrics: &MetadataMetrics) {
    let count = |count: usize| gauge(count as u64);
    let nodes_that_are = |wanted| {
        let nodes = image.nodes().map(|(node, _)| image.availability(node));
        count(nodes.filter(|found| *found == wanted).count())
    };
    metrics.topics.set(count(image.topic_count()));
    metrics.partitions.set(count(image.partition_count()));
    metrics
        .reassignments
        .set(count(image.reassignments().len()));
    metrics.nodes.set(count(image.nodes().len()));
    for (metric, availability) in [
        (&metrics.nodes_down, NodeAvailability::OutOfService),
        (&metrics.nodes_in_maintenance, NodeAvailability::Maintenance),
        (&metrics.nodes_with_slow_disk, NodeAvailability::SlowDisk),
    ] {
        metric.set(nodes_that_are(availability));
    }
    let is_slow = image.availability(image.node()) == NodeAvailability::SlowDisk;
    metrics.slow_disk.set(u8::from(is_slow));
    let disks = image
        .disks(image.node())
        .into_iter()
        .flat_map(|it| &it.disks);
    let slow = disks.filter(|disk| disk.state == streambus_metadata::DiskState::Slow);
    metrics.disks_slow.set(count(slow.count()));
}
