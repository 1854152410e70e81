//! The metadata and the usage in the form that plans take, and a plan in the form of commands.

use rustc_hash::FxHashMap;
use streambus_metadata::{Destination, Image, NodeAvailability, NodeId, PartitionPlace, Replica};
use streambus_proto::partition::PartitionKey;
use streambus_rules::rebalance::{
    ClusterLayout, LayoutDisk, LayoutNode, LayoutPartition, PlannedMove, Site,
};

use super::PlannedReassignment;
use crate::usage::{ClusterUsage, NodeUsage};

/// A layout, and what its numbers stand for.
pub(super) struct ImageLayout<'a> {
    pub(super) layout: ClusterLayout,
    pub(super) nodes: Vec<NodeId>,
    pub(super) places: Vec<(PartitionKey, &'a PartitionPlace)>,
    /// For each node, the site of each lane.
    lanes: Vec<Vec<Site>>,
}

impl<'a> ImageLayout<'a> {
    /// Without `usage`, all disks have room. With it, a node that has not answered is not open.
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
        let mut weights: FxHashMap<PartitionKey, (u64, u64)> = FxHashMap::default();
        for one in usage
            .into_iter()
            .flat_map(|it| it.values())
            .flat_map(|it| &it.replicas)
        {
            let (bytes, rate) = weights.entry(one.key).or_default();
            (*bytes, *rate) = (one.bytes.max(*bytes), one.bytes_per_second.max(*rate));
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
                    is_pinned: !super::is_complete(place),
                    bytes,
                    bytes_per_second,
                };
                found.layout.partitions.push(partition);
                found.places.push((key, place));
            }
        }
        found
    }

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
                disk.cores
                    .extend(Some(site.core).filter(|core| !disk.cores.contains(core)));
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
