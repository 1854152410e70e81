//! Adds to a survey how large the disks and the replicas are.

use std::collections::BTreeMap;

use streambus_client::blocking::{Client, NodeDisk};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::inserted::Inserted;
use streambus_rules::rebalance::LayoutDisk;

use super::Survey;

impl Survey {
    /// Asks each node. One that does not answer gets no replicas. One of Kafka counts as
    /// having room for all.
    pub(super) fn weigh(&mut self, client: &mut Client) {
        let names = self.partitions.iter().map(|one| one.name.clone());
        let positions: BTreeMap<TopicPartition, usize> = names.zip(0..).inserted();
        for node in 0..self.nodes.len() {
            let Some(broker) = self.nodes[node].brokers.first() else {
                continue;
            };
            match client.node_disks(broker.id, true) {
                Ok(disks) => self.add_disks(node, disks, &positions),
                Err(ClientError::Unsupported(_)) => {}
                Err(_) => self.layout.nodes[node].is_open = false,
            }
        }
    }

    fn add_disks(
        &mut self,
        node: usize,
        mut disks: Vec<NodeDisk>,
        positions: &BTreeMap<TopicPartition, usize>,
    ) {
        for (nth, disk) in disks.iter_mut().enumerate() {
            // Only what the plan knows may make room. The rest counts like foreign files.
            let mut room_bytes = disk.free_bytes.saturating_add(disk.dead_bytes);
            for replica in std::mem::take(&mut disk.replicas) {
                let Some(&at) = positions.get(&replica.partition) else {
                    continue;
                };
                let surveyed = &mut self.partitions[at];
                let planned = &mut self.layout.partitions[at];
                surveyed.disks.push((node, nth));
                surveyed.changes_lane |= replica.moves_to.is_some();
                surveyed.is_moving |= surveyed.changes_lane;
                planned.is_pinned |= surveyed.changes_lane;
                planned.bytes = planned.bytes.max(replica.bytes);
                planned.bytes_per_second = planned.bytes_per_second.max(replica.bytes_per_second);
                if let Some(site) = planned.replicas.iter_mut().find(|site| site.node == node) {
                    site.disk = replica.moves_to.unwrap_or(nth);
                    room_bytes += if site.disk == nth { replica.bytes } else { 0 };
                }
            }
            let first = self.nodes[node].ids.start.0;
            let known = &mut self.layout.nodes[node];
            let cores = disk
                .brokers
                .iter()
                .filter_map(|id| usize::try_from(id.0 - first).ok());
            let mut cores: Vec<usize> = cores.filter(|core| *core < known.cores).collect();
            cores.sort_unstable();
            cores.dedup();
            known.disks.push(LayoutDisk {
                room_bytes: room_bytes.saturating_sub(disk.min_free_bytes),
                cores,
                is_open: disk.state == "online" && !disk.is_cordoned,
            });
        }
        self.disks[node] = disks;
    }
}
