//! Ports for the nodes that the runner starts.
//!
//! A node does not listen before its start, or during a restart. So a runner claims the ports, and
//! other runners stay away from them.

use std::hash::{BuildHasher, RandomState};
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;

/// Ports below the system's range for outgoing connections, which could take one before its node.
const PORTS: Range<u16> = 29_000..32_700;
/// Ports are claimed in whole blocks, so that nodes with different numbers of ports agree on them.
const BLOCK_PORTS: u16 = 16;

/// Holds the first port of each block for UDP, which leaves all ports free for TCP.
#[derive(Debug)]
pub(super) struct Claim {
    _sockets: Vec<UdpSocket>,
}

impl Claim {
    /// Claims `count` free ports in a row.
    pub(super) fn of_free_ports(count: u16) -> Option<(Claim, Range<u16>)> {
        let starts = PORTS.start..PORTS.end.saturating_sub(count);
        let mut starts: Vec<u16> = starts.step_by(BLOCK_PORTS.into()).collect();
        // In a random order, so that late clients of a node that has ended seldom reach a new one.
        let order = RandomState::new();
        starts.sort_by_key(|start| order.hash_one(start));
        starts.into_iter().find_map(|start| {
            let ports = start..start + count;
            Some((Claim::of(ports.clone())?, ports))
        })
    }

    fn of(mut ports: Range<u16>) -> Option<Claim> {
        let blocks = ports.clone().step_by(BLOCK_PORTS.into());
        let sockets = blocks.map(|port| UdpSocket::bind(("127.0.0.1", port)).ok());
        let sockets = sockets.collect::<Option<_>>()?;
        let are_free = ports.all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
        are_free.then_some(Claim { _sockets: sockets })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_of_different_sizes_share_no_port_although_nobody_listens() {
        let claims = [11, 44, 22, 16, 17, 11].map(|count| Claim::of_free_ports(count).unwrap());
        let mut ports: Vec<u16> = claims.iter().flat_map(|(_, ports)| ports.clone()).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 11 + 44 + 22 + 16 + 17 + 11);
    }

    #[test]
    fn more_ports_than_there_are_cannot_be_claimed() {
        assert!(Claim::of_free_ports(4_000).is_none());
    }
}
