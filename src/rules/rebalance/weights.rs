//! What the bytes and the traffic of replicas allow, and the step that evens them out.
//!
//! Each has a **band** a little above the mean. A disk or core gives replicas away only if it is
//! well above the band, and steps that count replicas take none above it. So loads that drift a
//! little move nothing back.

use std::cmp::Reverse;

use super::draft::Draft;
use super::{ClusterLayout, LayoutPartition, Site};

/// No plan fills a disk further. The rest is for growth while it runs, and for rewrites.
const FILL_PERMILLE_MAX: u64 = 900;
/// The band of disks ends this far above their mean fill.
const FILL_PERMILLE_BAND: u64 = 50;
/// The band of cores ends this far above their mean traffic, and a quarter of it.
const TRAFFIC_BAND: u64 = 1 << 20;
/// A partition with fewer bytes a second counts as idle.
const TRAFFIC_MIN: u64 = 16 << 10;

/// What is evened out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Weight {
    /// The fill of disks, in permille.
    Fill,
    /// The bytes a second of cores.
    Traffic,
}

/// The weights of all disks and cores, by node.
pub(super) struct Weights {
    bytes: Vec<Vec<u64>>,
    /// The same while all copies exist: a replica leaves only after its copy is complete.
    peak_bytes: Vec<Vec<u64>>,
    traffic: Vec<Vec<u64>>,
    mean_fill: u64,
    mean_traffic: u64,
}

impl Weight {
    fn of(self, partition: &LayoutPartition) -> u64 {
        match self {
            Weight::Fill => partition.bytes,
            Weight::Traffic if partition.bytes_per_second < TRAFFIC_MIN => 0,
            Weight::Traffic => partition.bytes_per_second,
        }
    }

    fn holder(self, site: Site) -> (usize, usize) {
        match self {
            Weight::Fill => (site.node, site.disk),
            Weight::Traffic => (site.node, site.core),
        }
    }
}

fn permille(bytes: u64, room: u64) -> u64 {
    u64::try_from((u128::from(bytes) * 1_000).div_ceil(room.max(1).into())).unwrap_or(u64::MAX)
}

impl Weights {
    pub(super) fn new(layout: &ClusterLayout) -> Weights {
        let nodes = layout.nodes.iter();
        let bytes: Vec<_> = nodes
            .clone()
            .map(|it| vec![0; it.disks.len().max(1)])
            .collect();
        let mut weights = Weights {
            peak_bytes: bytes.clone(),
            bytes,
            traffic: nodes.map(|node| vec![0; node.cores]).collect(),
            mean_fill: 0,
            mean_traffic: 0,
        };
        for partition in &layout.partitions {
            weights.count(partition, &partition.replicas, u64::saturating_add);
        }
        weights.peak_bytes.clone_from(&weights.bytes);
        let mut used = 0_u64;
        let mut room = 0_u64;
        let mut traffic = 0_u64;
        let mut cores = 0;
        for (at, node) in layout.nodes.iter().enumerate().filter(|(_, it)| it.is_open) {
            let disks = node.disks.iter().zip(&weights.bytes[at]);
            for (disk, bytes) in disks.filter(|(it, _)| it.is_open && !it.cores.is_empty()) {
                (used, room) = (
                    used.saturating_add(*bytes),
                    room.saturating_add(disk.room_bytes),
                );
            }
            traffic = weights.traffic[at]
                .iter()
                .copied()
                .fold(traffic, u64::saturating_add);
            cores += node.cores as u64;
        }
        (weights.mean_fill, weights.mean_traffic) = (permille(used, room), traffic / cores.max(1));
        weights
    }

    /// Adds or subtracts these replicas of a partition.
    pub(super) fn count(
        &mut self,
        of: &LayoutPartition,
        replicas: &[Site],
        change: fn(u64, u64) -> u64,
    ) {
        for site in replicas {
            let bytes = &mut self.bytes[site.node][site.disk];
            *bytes = change(*bytes, of.bytes);
            let traffic = &mut self.traffic[site.node][site.core];
            *traffic = change(*traffic, Weight::Traffic.of(of));
            if !of.replicas.iter().any(|before| before.shares_disk(*site)) {
                let peak = &mut self.peak_bytes[site.node][site.disk];
                *peak = change(*peak, of.bytes);
            }
        }
    }

    /// The end of the band, or of two bands.
    fn band(&self, weight: Weight, times: u64) -> u64 {
        match weight {
            Weight::Fill => self.mean_fill.saturating_add(times * FILL_PERMILLE_BAND),
            Weight::Traffic => {
                let width = self.mean_traffic / 4 + TRAFFIC_BAND;
                self.mean_traffic.saturating_add(times * width)
            }
        }
    }
}

impl Draft<'_> {
    /// The weight of a disk or core with `more`. A disk of unknown size counts as empty.
    fn level(&self, weight: Weight, (node, at): (usize, usize), more: u64) -> u64 {
        match (weight, self.layout.nodes[node].disks.get(at)) {
            (Weight::Traffic, _) => self.weights.traffic[node][at].saturating_add(more),
            (Weight::Fill, None) => 0,
            (Weight::Fill, Some(disk)) => permille(
                self.weights.bytes[node][at].saturating_add(more),
                disk.room_bytes,
            ),
        }
    }

    /// The weight at `to` with the replica. `None` if it adds nothing there.
    fn level_after(&self, weight: Weight, partition: usize, to: Site) -> Option<u64> {
        let more = weight.of(&self.layout.partitions[partition]);
        let holder = weight.holder(to);
        let mut present = self.replicas(partition).iter();
        let is_there = present.any(|site| weight.holder(*site) == holder);
        (more > 0 && !is_there).then(|| self.level(weight, holder, more))
    }

    pub(super) fn stays_in_band(&self, weight: Weight, partition: usize, to: Site) -> bool {
        let after = self.level_after(weight, partition, to);
        after.is_none_or(|after| after <= self.weights.band(weight, 1))
    }

    /// Whether a step that only counts replicas may put one there.
    pub(super) fn stays_even(&self, partition: usize, to: Site) -> bool {
        let mut weights = [Weight::Fill, Weight::Traffic].into_iter();
        weights.all(|weight| self.stays_in_band(weight, partition, to))
    }

    pub(super) fn fill(&self, site: Site) -> u64 {
        self.level(Weight::Fill, (site.node, site.disk), 0)
    }

    /// The places on a node that have room for a replica of the partition.
    pub(super) fn sites(&self, partition: usize, node: usize) -> impl Iterator<Item = Site> {
        let found = &self.layout.partitions[partition];
        let known = &self.layout.nodes[node];
        let disks = known.disks.iter().enumerate().filter(move |(at, disk)| {
            let mut present = found.replicas.iter().chain(self.replicas(partition));
            let peak = self.weights.peak_bytes[node][*at].saturating_add(found.bytes);
            let fits = permille(peak, disk.room_bytes) <= FILL_PERMILLE_MAX && disk.room_bytes > 0;
            disk.is_open && (fits || present.any(|it| (it.node, it.disk) == (node, *at)))
        });
        let of_disks = disks.flat_map(move |(disk, it)| {
            it.cores.iter().map(move |&core| Site { node, core, disk })
        });
        let cores = if known.disks.is_empty() {
            known.cores
        } else {
            0
        };
        of_disks.chain((0..cores).map(move |core| Site::on(node, core)))
    }

    /// Takes replicas from the disks or cores that are well above their band, down to the band.
    pub(super) fn relieve(&mut self, weight: Weight) {
        let trigger = self.weights.band(weight, 2);
        let mut held = Vec::new();
        for partition in self.movable.iter().copied() {
            let own = weight.of(&self.layout.partitions[partition]);
            for site in self.replicas(partition).iter().filter(|_| own > 0) {
                let level = self.level(weight, weight.holder(*site), 0);
                if level > trigger && self.is_open(site.node) {
                    held.push((Reverse(level), Reverse(own), partition, *site));
                }
            }
        }
        held.sort_unstable();
        for (_, _, partition, from) in held {
            let level = self.level(weight, weight.holder(from), 0);
            if level > self.weights.band(weight, 1)
                && self.may_go_on()
                && let Some(to) = self.relief(weight, partition, from, level)
            {
                self.move_replica(partition, from.node, to);
            }
        }
    }

    /// The best place for a replica whose disk or core is at `level`. One that is too large for
    /// any band goes where it leaves the largest weight clearly lower.
    fn relief(&self, weight: Weight, partition: usize, from: Site, level: u64) -> Option<Site> {
        let band = self.weights.band(weight, 1);
        let most = band.max(match weight {
            Weight::Fill => level.saturating_sub(2 * FILL_PERMILLE_BAND),
            Weight::Traffic => level - level / 4,
        });
        let in_rack = |node| self.in_rack(partition, node, Some(from.node));
        let nodes = self
            .open_nodes()
            .filter(|node| match self.rank_on(partition, *node) {
                Some(_) => *node == from.node && self.layout.may_change_cores,
                None => in_rack(*node) <= in_rack(from.node),
            });
        let sites = nodes.flat_map(|node| self.sites(partition, node));
        let ranked = sites.filter_map(|to| {
            let after = self.level_after(weight, partition, to)?;
            let keeps_disks =
                weight == Weight::Fill || self.stays_in_band(Weight::Fill, partition, to);
            // Within a node, nothing crosses the network.
            let rank = (
                after > band,
                to.node != from.node,
                after,
                !self.stays_even(partition, to),
            );
            (after <= most && keeps_disks).then_some((rank, self.core_load(to).replicas, to))
        });
        ranked.min().map(|(.., to)| to)
    }
}
