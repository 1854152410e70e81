//! Lets a test break and heal the network. The world records each call.

use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use super::connection::{Connection, Effects};
use super::links::Link;
use super::{ConnectionId, State};
use crate::sim::host::HostId;
use crate::sim::stream::RandomStream;
use crate::sim::world::WorldState;

/// Breaks and heals the network of a simulated world. Random numbers come from
/// [`RandomStream::Faults`].
///
/// A link that is cut keeps the packets on their way. The sending kernels retry at increasing
/// intervals of up to two minutes. So packets may arrive that much later than the link was healed.
#[derive(Clone)]
pub struct NetworkFaults(Rc<WorldState>);

impl fmt::Debug for NetworkFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NetworkFaults").finish()
    }
}

impl NetworkFaults {
    pub(crate) fn new(world: &Rc<WorldState>) -> NetworkFaults {
        NetworkFaults(Rc::clone(world))
    }

    fn note(&self, what: impl FnOnce() -> String) {
        self.0.note(format!("network: {}", what()));
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.0.network.state.borrow_mut())
    }

    /// Cuts the way from one host to another. The way back stays open.
    pub fn block(&self, from: HostId, to: HostId) {
        self.note(|| format!("{} does not reach {}", from.0, to.0));
        self.change(|state| state.links.set_blocked((from, to), true));
    }

    /// Cuts both ways between two hosts.
    pub fn partition(&self, one: HostId, other: HostId) {
        self.note(|| format!("{} and {} do not reach each other", one.0, other.0));
        self.change(|state| {
            state.links.set_blocked((one, other), true);
            state.links.set_blocked((other, one), true);
        });
    }

    /// Removes all faults between two hosts. A black hole stays one.
    pub fn heal(&self, one: HostId, other: HostId) {
        self.note(|| format!("{} and {} are healed", one.0, other.0));
        self.change(|state| {
            for link in [(one, other), (other, one)] {
                state.flapping.remove(&link);
                state.links.heal(link);
            }
        });
    }

    /// Removes all faults of links and hosts. Connections that were reset stay closed.
    pub fn heal_all(&self) {
        self.note(|| "all is healed".to_owned());
        self.change(|state| {
            state.flapping.clear();
            state.links.heal_all();
            state.slow_readers.clear();
            state.tiny_chunks.clear();
        });
    }

    /// Repeatedly cuts and heals both ways between two hosts, independently, about every `period`.
    /// They are open at the end.
    pub fn flap(&self, one: HostId, other: HostId, period: Duration, length: Duration) {
        self.note(|| format!("{} and {} flap for {length:?}", one.0, other.0));
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX / 4);
        let flapping = FlappingLink {
            period_ns: nanos(period).max(1),
            until_ns: self.0.now_ns().saturating_add(nanos(length)),
        };
        for link in [(one, other), (other, one)] {
            let number = self.change(|state| {
                let number = state.number();
                state.flapping.insert(link, number);
                number
            });
            flapping.turn(&self.0, link, number, true);
        }
    }

    /// Makes a host a black hole, which no packet reaches or leaves, or ends that.
    pub fn black_hole(&self, host: HostId, on: bool) {
        self.note(|| format!("{} is a black hole: {on}", host.0));
        self.change(|state| state.links.set_black_hole(host, on));
    }

    /// Slows down both ways between two hosts by this factor; 1 is normal speed.
    pub fn slow(&self, one: HostId, other: HostId, times: u32) {
        self.note(|| format!("{} and {} are {times} times slower", one.0, other.0));
        self.change(|state| {
            state.links.set_slower((one, other), times);
            state.links.set_slower((other, one), times);
        });
    }

    /// Drops `per_million` packets in a million between two hosts, in both directions. TCP sends
    /// them again, so this causes delays.
    pub fn lose(&self, one: HostId, other: HostId, per_million: u32) {
        self.note(|| format!("{} and {} lose {per_million} ppm", one.0, other.0));
        self.change(|state| {
            state.links.set_loss((one, other), per_million);
            state.links.set_loss((other, one), per_million);
        });
    }

    /// Makes a host read slowly: each socket reads at the rate `bytes_per_second`. 0 ends that.
    pub fn slow_reader(&self, host: HostId, bytes_per_second: u64) {
        self.note(|| format!("{} reads {bytes_per_second} bytes a second", host.0));
        self.change(
            |state| match 1_000_000_000_u64.checked_div(bytes_per_second) {
                Some(ns_per_byte) => drop(state.slow_readers.insert(host, ns_per_byte)),
                None => drop(state.slow_readers.remove(&host)),
            },
        );
    }

    /// Makes a host send and read at most 16 bytes at a time, or ends that.
    pub fn tiny_chunks(&self, host: HostId, on: bool) {
        self.note(|| format!("{} has tiny chunks: {on}", host.0));
        self.change(|state| {
            if on {
                state.tiny_chunks.insert(host);
            } else {
                state.tiny_chunks.remove(&host);
            }
        });
    }

    /// Resets a connection between two hosts, as a firewall between them would: both ends see the
    /// reset at once. Returns whether there was a connection.
    pub fn reset_one(&self, one: HostId, other: HostId) -> bool {
        self.break_one(one, other, "is reset", |connection, effects| {
            connection.reset(0, effects);
            connection.reset(1, effects);
        })
    }

    /// Makes one host forget a connection. The other host finds out only when it sends something.
    /// Returns whether there was a connection.
    pub fn half_open(&self, forgets: HostId, other: HostId) -> bool {
        let what = format!("is forgotten by {}", forgets.0);
        self.break_one(forgets, other, &what, move |connection, effects| {
            let side = usize::from(connection.ends[0].place.host != forgets);
            connection.reset(side, effects);
        })
    }

    fn break_one(
        &self,
        one: HostId,
        other: HostId,
        what: &str,
        how: impl FnOnce(&mut Connection, &mut Effects),
    ) -> bool {
        let between = BTreeSet::from([one, other]);
        let ids: Vec<ConnectionId> = self.change(|state| {
            let connections = state.connections.iter();
            let open = connections.filter(|(_, connection)| {
                let ends = &connection.ends;
                ends.iter().all(|end| end.held && end.known)
                    && between == ends.iter().map(|end| end.place.host).collect()
            });
            open.map(|(id, _)| *id).collect()
        });
        if ids.is_empty() {
            return false;
        }
        let drawn = self.0.below(RandomStream::Faults, ids.len() as u64);
        let id = ids[usize::try_from(drawn).expect("an index")];
        self.note(|| format!("connection {id} of {} and {} {what}", one.0, other.0));
        let step = |_: &State, connection: &mut Connection, effects: &mut Effects| {
            how(connection, effects);
        };
        self.0.network.step(&self.0, id, step).is_some()
    }

    /// The number of open connections of a host's process, including those that wait to be
    /// accepted.
    pub fn connections(&self, host: HostId) -> usize {
        self.change(|state| {
            let ends = state
                .connections
                .values()
                .flat_map(|connection| &connection.ends);
            ends.filter(|end| end.held && end.place.host == host)
                .count()
        })
    }

    /// The number of addresses that a host's process has bound.
    pub fn bound(&self, host: HostId) -> usize {
        self.change(|state| state.ports.count(host))
    }
}

/// A link that is repeatedly cut and healed.
#[derive(Clone, Copy)]
struct FlappingLink {
    period_ns: u64,
    until_ns: u64,
}

impl FlappingLink {
    /// Cuts or heals the link, and schedules the next change.
    fn turn(self, world: &Rc<WorldState>, link: Link, number: u64, cut: bool) {
        let ends = world.now_ns() >= self.until_ns;
        {
            let mut state = world.network.state.borrow_mut();
            // The link was healed, or another call makes it flap now.
            if state.flapping.get(&link) != Some(&number) {
                return;
            }
            state.links.set_blocked(link, cut && !ends);
            if ends {
                state.flapping.remove(&link);
            }
        }
        let from = link.0.0;
        let to = link.1.0;
        world.note(format!("network: {from} reaches {to}: {}", !cut || ends));
        if ends {
            return;
        }
        let wait_ns = self.period_ns / 2 + world.below(RandomStream::Faults, self.period_ns);
        let next_ns = world.now_ns().saturating_add(wait_ns).min(self.until_ns);
        world.at(next_ns, move |world| self.turn(world, link, number, !cut));
    }
}
