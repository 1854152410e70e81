//! The links between hosts: whether they are open, how long packets take, and how many are lost.

use std::collections::{BTreeMap, BTreeSet};

use super::pipe::{Path, RTO_NS};
use crate::sim::host::HostId;
use crate::sim::stream::RandomStream;
use crate::sim::world::WorldState;

/// The way from one host to another.
pub(crate) type Link = (HostId, HostId);

/// A link with faults.
#[derive(Debug, Clone, Copy)]
struct LinkFaults {
    blocked: bool,
    /// The factor by which it is slower than usual.
    slower: u32,
    loss_per_million: u32,
}

impl Default for LinkFaults {
    fn default() -> LinkFaults {
        LinkFaults {
            blocked: false,
            slower: 1,
            loss_per_million: 0,
        }
    }
}

/// The most losses of one segment in a row. The sum of the timeouts stays below half a minute.
const LOSSES_MAX: u32 = 6;

/// The links between all hosts.
#[derive(Default)]
pub(crate) struct Links {
    ailing: BTreeMap<Link, LinkFaults>,
    /// Hosts that no packet reaches or leaves.
    black_holes: BTreeSet<HostId>,
    /// Hosts whose power is on.
    powered: BTreeSet<HostId>,
}

impl Links {
    pub(crate) fn set_powered(&mut self, host: HostId, powered: bool) {
        if powered {
            self.powered.insert(host);
        } else {
            self.powered.remove(&host);
        }
    }

    pub(crate) fn set_black_hole(&mut self, host: HostId, black_hole: bool) {
        if black_hole {
            self.black_holes.insert(host);
        } else {
            self.black_holes.remove(&host);
        }
    }

    pub(crate) fn set_blocked(&mut self, link: Link, blocked: bool) {
        self.ailing.entry(link).or_default().blocked = blocked;
    }

    pub(crate) fn set_slower(&mut self, link: Link, times: u32) {
        self.ailing.entry(link).or_default().slower = times.max(1);
    }

    pub(crate) fn set_loss(&mut self, link: Link, per_million: u32) {
        self.ailing.entry(link).or_default().loss_per_million = per_million;
    }

    /// Removes all faults of a link.
    pub(crate) fn heal(&mut self, link: Link) {
        self.ailing.remove(&link);
    }

    /// Removes all faults of all links. Hosts without power stay off.
    pub(crate) fn heal_all(&mut self) {
        self.ailing.clear();
        self.black_holes.clear();
    }

    fn ailing(&self, link: Link) -> LinkFaults {
        self.ailing.get(&link).copied().unwrap_or_default()
    }

    fn is_open(&self, link: Link) -> bool {
        let (from, to) = link;
        // A host always reaches itself.
        let reached = from == to
            || !self.ailing(link).blocked
                && !self.black_holes.contains(&from)
                && !self.black_holes.contains(&to);
        reached && self.powered.contains(&to)
    }

    /// Whether packets pass between two hosts, in both directions.
    pub(crate) fn path(&self, link: Link) -> Path {
        Path {
            forward: self.is_open(link),
            backward: self.is_open((link.1, link.0)),
        }
    }

    /// The time that a packet takes: usually 20 to 200 µs, rarely some milliseconds.
    pub(crate) fn latency_ns(&self, world: &WorldState, link: Link) -> u64 {
        let drawn = world.draw(RandomStream::Network);
        let kind = drawn % 1_000;
        let rest = drawn >> 32;
        let usual_ns = match kind {
            _ if link.0 == link.1 => 5_000 + rest % 45_000,
            0..5 => 2_000_000 + rest % 18_000_000,
            5..50 => 200_000 + rest % 1_800_000,
            _ => 20_000 + rest % 180_000,
        };
        usual_ns.saturating_mul(u64::from(self.ailing(link).slower))
    }

    /// Whether the link loses a packet.
    pub(crate) fn loses(&self, world: &WorldState, link: Link) -> bool {
        link.0 != link.1 && world.chance(RandomStream::Network, self.ailing(link).loss_per_million)
    }

    /// The time that a segment takes, including repetitions after losses.
    pub(crate) fn transit_ns(&self, world: &WorldState, link: Link) -> u64 {
        let mut transit_ns = self.latency_ns(world, link);
        let mut losses = 0;
        while losses < LOSSES_MAX && self.loses(world, link) {
            transit_ns += RTO_NS << losses;
            losses += 1;
        }
        transit_ns
    }
}
