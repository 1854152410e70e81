//! Translates the metadata and the disk usage into the planner's input, and its moves back into
//! reassignments.

use rustc_hash::FxHashMap;
use streambus_metadata::{Destination, Image, NodeAvailability, NodeId, PartitionPlace, Replica};
use streambus_proto::partition::PartitionKey;
use streambus_rules::rebalance::{
    ClusterLayout, LayoutDisk, LayoutNode, LayoutPartition, PlannedMove, Site,
};

use super::PlannedReassignment;
use crate::usage::{ClusterUsage, NodeUsage};

/// The planner's layout, which refers to nodes and partitions by position, with the tables that
/// translate those positions back.
pub(super) struct ImageLayout<'a> {
    pub(super) layout: ClusterLayout,
    /// The id of each node of the layout, in ascending order.
    pub(super) nodes: Vec<NodeId>,
    /// The key and the assignment of each partition of the layout.
    pub(super) places: Vec<(PartitionKey, &'a PartitionPlace)>,
    /// For each node, the site of each lane. A site is a node with one of its cores and disks.
    lanes: Vec<Vec<Site>>,
}

impl<'a> ImageLayout<'a> {
    /// Builds the layout. Without `usage`, all disks count as having room. With `usage`, a node
    /// that has reported nothing gets no new replicas.
    pub(super) fn of(image: &'a Image, usage: Option<&ClusterUsage>) -> ImageLayout<'a> {
        let mut found = ImageLayout {
            layout: ClusterLayout {
                may_change_cores: true,
                ..ClusterLayout::default()
            },
            nodes: Vec::new(),
            places: Vec::with_capacity(image.partition_count()),
            lanes: Vec::new(),
        };
        for (node, _) in image.nodes() {
            let own = usage.and_then(|usage| usage.get(&node));
            found.add_node(image, node, own, usage.is_some() && own.is_none());
        }
        // A partition has the size and the write rate of its largest and busiest replica.
        let mut weights: FxHashMap<PartitionKey, (u64, u64)> = FxHashMap::default();
        for one in usage
            .into_iter()
            .flat_map(|it| it.values())
            .flat_map(|it| &it.replicas)
        {
            let (bytes, rate) = weights.entry(one.key).or_default();
            *bytes = one.bytes.max(*bytes);
            *rate = one.bytes_per_second.max(*rate);
        }
        for (number, topic) in image.topics().enumerate() {
            for (index, place) in (0..).zip(&topic.partitions) {
                let key = PartitionKey {
                    topic: topic.id,
                    index,
                };
                let moving = image.reassignment(topic.id, index);
                let stays =
                    |it: &&Replica| moving.is_none_or(|moving| moving.target.contains(&it.node));
                let replicas = place.replicas.iter().filter(stays);
                let (bytes, bytes_per_second) = weights.get(&key).copied().unwrap_or_default();
                let partition = LayoutPartition {
                    topic: number,
                    replicas: replicas.map(|replica| found.site(*replica)).collect(),
                    behind: Vec::new(),
                    is_pinned: !super::has_full_isr(place),
                    bytes,
                    bytes_per_second,
                };
                found.layout.partitions.push(partition);
                found.places.push((key, place));
            }
        }
        found
    }

    /// Adds a node with its disks and lanes. `is_silent` means that it was asked for its usage, and
    /// has not answered.
    fn add_node(
        &mut self,
        image: &Image,
        node: NodeId,
        usage: Option<&NodeUsage>,
        is_silent: bool,
    ) {
        let cores = image.registration(node).map(|it| it.cores.min(it.lanes));
        let cores = usize::from(cores.unwrap_or(1).max(1));
        let mut disks = Vec::new();
        let mut sites = Vec::new();
        for lane in (0_u16..).take(image.lane_partitions(node).len().max(1)) {
            let mut site = Site::on(self.nodes.len(), usize::from(lane) % cores);
            if let Some(usage) = usage {
                let reported = image
                    .disks(node)
                    .and_then(|it| it.lanes.get(usize::from(lane)));
                site.disk = reported.map_or(0, |disk| usize::from(*disk));
                disks.extend((disks.len()..=site.disk).map(|disk| LayoutDisk {
                    room_bytes: usage.rooms.get(disk).copied().unwrap_or(0),
                    cores: Vec::new(),
                    is_open: false,
                }));
                let disk = &mut disks[site.disk];
                disk.is_open = image.lane_fitness(node, lane) == NodeAvailability::Full;
                if !disk.cores.contains(&site.core) {
                    disk.cores.push(site.core);
                }
            }
            sites.push(site);
        }
        self.layout.nodes.push(LayoutNode {
            rack: image.rack(node).map(str::to_owned),
            cores,
            is_open: image.availability(node) == NodeAvailability::Full && !is_silent,
            disks,
        });
        self.nodes.push(node);
        self.lanes.push(sites);
    }

    fn site(&self, replica: Replica) -> Site {
        let node = self.nodes.binary_search(&replica.node);
        let node = node.expect("replicas are on registered nodes");
        self.lanes[node][usize::from(replica.lane)]
    }

    /// Translates a move of the planner into node ids and lanes.
    pub(super) fn reassignment(&self, planned: &PlannedMove) -> PlannedReassignment {
        let (key, place) = self.places[planned.partition];
        let to = planned.to.iter().map(|site| {
            let lanes = (0_u16..).zip(&self.lanes[site.node]);
            Destination {
                node: self.nodes[site.node],
                lanes: lanes
                    .filter_map(|(lane, it)| (it == site).then_some(lane))
                    .collect(),
            }
        });
        PlannedReassignment {
            key,
            from: place.replicas.clone(),
            to: to.collect(),
        }
    }
}
