//! Limits the number of connections of a node, in total and per client address.
//!
//! All cores accept connections, so they share these counts as atomics. A count changes when a
//! connection opens or closes, never while a request is served.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use streambus_broker_peers::{SocketBudget, SocketPermit};

/// The number of counters for addresses, 256 KiB in total. Addresses with the same hash share a
/// counter, so one may be refused because of the other's connections. With 1,000 busy addresses,
/// one in 65 shares its counter.
const SLOTS: usize = 1 << 16;

/// Why a connection is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionRefusal {
    /// The node has `limits.connections_max` connections.
    Node,
    /// The address has `limits.connections_per_ip_max` connections.
    Address,
}

/// The connection counts of a node, shared by all cores.
#[derive(Debug)]
pub struct ConnectionLimits {
    open: AtomicUsize,
    by_address: Box<[AtomicU32]>,
    connections_max: usize,
    per_address_max: u32,
    /// The sockets of clients, and those of the whole node. Services of this node need none.
    sockets: Arc<SocketBudget>,
    node_sockets: OnceLock<Arc<SocketBudget>>,
    /// Those that other nodes never get, so that an operator can still connect.
    reserved: Arc<SocketBudget>,
}

impl ConnectionLimits {
    /// Creates the counts, with the limits for the node and for one address.
    pub fn new(connections_max: usize, per_address_max: u32) -> Arc<ConnectionLimits> {
        Arc::new(ConnectionLimits {
            open: AtomicUsize::new(0),
            by_address: (0..SLOTS).map(|_| AtomicU32::new(0)).collect(),
            connections_max,
            per_address_max,
            sockets: Arc::default(),
            node_sockets: OnceLock::new(),
            reserved: Arc::default(),
        })
    }

    /// Gives clients at most this many sockets: the reserved ones, and then the node's. Call this
    /// before the first connects.
    pub fn limit_sockets(&self, most: usize, reserved: usize, of_node: &Arc<SocketBudget>) {
        self.sockets.limit(most);
        self.reserved.limit(reserved);
        self.node_sockets.get_or_init(|| Arc::clone(of_node));
    }

    /// Counts the socket of a new connection.
    ///
    /// # Errors
    /// As [`ConnectionLimits::admit`].
    pub fn admit_socket(&self) -> Result<[SocketPermit; 2], ConnectionRefusal> {
        let of_node = self.node_sockets.get_or_init(Arc::default);
        let any = || self.reserved.take(0).or_else(|_| of_node.take(0));
        let taken = self.sockets.take(0).and_then(|own| Ok([own, any()?]));
        taken.map_err(|error| {
            tracing::warn!(%error, "a connection was refused");
            ConnectionRefusal::Node
        })
    }

    /// Counts a new connection.
    ///
    /// # Errors
    /// [`ConnectionRefusal`]: close the connection at once.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Result<ConnectionPermit, ConnectionRefusal> {
        // Relaxed ordering is enough, because the counts order no other memory. Each count is
        // incremented first and decremented on refusal, so two cores never both take the last
        // place.
        if self.open.fetch_add(1, Ordering::Relaxed) >= self.connections_max {
            self.open.fetch_sub(1, Ordering::Relaxed);
            return Err(ConnectionRefusal::Node);
        }
        let slot = slot_of(address);
        if self.by_address[slot].fetch_add(1, Ordering::Relaxed) >= self.per_address_max {
            self.by_address[slot].fetch_sub(1, Ordering::Relaxed);
            self.open.fetch_sub(1, Ordering::Relaxed);
            return Err(ConnectionRefusal::Address);
        }
        Ok(ConnectionPermit {
            limits: Arc::clone(self),
            slot,
        })
    }

    /// The number of open connections.
    pub fn open(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }
}

/// A counted connection. Dropping it decrements the counts.
#[derive(Debug)]
pub struct ConnectionPermit {
    limits: Arc<ConnectionLimits>,
    slot: usize,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let before = self.limits.by_address[self.slot].fetch_sub(1, Ordering::Relaxed);
        assert!(
            before > 0,
            "an address closed more connections than it opened"
        );
        let before = self.limits.open.fetch_sub(1, Ordering::Relaxed);
        assert!(before > 0, "more connections closed than opened");
    }
}

/// An FNV-1a hash of the address, reduced to the number of counters. It is the same on every core
/// and in every run.
fn slot_of(address: IpAddr) -> usize {
    let octets = match address {
        IpAddr::V4(v4) => v4.to_ipv6_mapped().octets(),
        IpAddr::V6(v6) => v6.octets(),
    };
    let hash = octets
        .iter()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, octet| {
            (hash ^ u64::from(*octet)).wrapping_mul(0x0100_0000_01b3)
        });
    usize::try_from((hash >> 32) % SLOTS as u64).expect("below SLOTS")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_nodes_cannot_take_the_last_sockets_of_clients() {
        let limits = ConnectionLimits::new(9, 9);
        let of_node = Arc::<SocketBudget>::default();
        of_node.limit(1);
        limits.limit_sockets(2, 1, &of_node);
        let link = of_node.take(0).unwrap();
        let _first = limits.admit_socket().unwrap();
        assert!(limits.admit_socket().is_err());
        drop(link);
        assert!(limits.admit_socket().is_ok());
    }

    #[test]
    fn both_limits_hold_and_places_come_back() {
        // Proves the refusals in their order, and that closing makes room again.
        let limits = ConnectionLimits::new(3, 2);
        let (one, two): (IpAddr, IpAddr) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let first = limits.admit(one).expect("room");
        let _second = limits.admit(one).expect("room");
        assert_eq!(
            limits.admit(one).expect_err("third of one address"),
            ConnectionRefusal::Address
        );
        let _third = limits.admit(two).expect("room");
        assert_eq!(
            limits.admit(two).expect_err("fourth of the node"),
            ConnectionRefusal::Node
        );
        assert_eq!(limits.open(), 3);
        drop(first);
        limits.admit(one).expect("a place came back");
    }
}
