//! The heartbeat that a node sends to the controller, and the lease that the node gets in return.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::codec::{Bytes, put_many};
use streambus_metadata::{MetadataIndex, NodeId};
use streambus_rules::lease::Lease;

/// The cores of a node, as the receivers of its lease.
pub trait Leaseholder {
    /// Gives every core the lease. Once all cores have it, returns the latency of a synced write on
    /// the slowest lane. With several disks, only the fastest disk counts.
    fn renew(
        &self,
        lease: Lease,
        quorum: Option<Arc<QuorumState>>,
    ) -> impl Future<Output = Duration>;
}

/// The state of Raft, as the controller sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumState {
    /// The controller.
    pub controller: NodeId,
    /// The controller's Raft term.
    pub term: u64,
    /// The index of the last entry in the log of each voter and observer.
    pub log_ends: Vec<(NodeId, MetadataIndex)>,
}

impl QuorumState {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.controller.0.to_le_bytes());
        out.extend_from_slice(&self.term.to_le_bytes());
        put_many(out, self.log_ends.iter(), |out, (node, end)| {
            out.extend_from_slice(&node.0.to_le_bytes());
            out.extend_from_slice(&end.0.to_le_bytes());
        });
    }

    pub(super) fn take(bytes: &mut Bytes<'_>) -> Option<QuorumState> {
        Some(QuorumState {
            controller: bytes.node()?,
            term: bytes.u64()?,
            log_ends: bytes.many(|bytes| Some((bytes.node()?, MetadataIndex(bytes.u64()?))))?,
        })
    }
}

/// What a node regularly tells the controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Heartbeat {
    pub(super) node: NodeId,
    /// The broker epoch of the node's latest registration.
    pub(super) broker_epoch: u64,
    /// The node has no data of topics that were deleted before this index.
    pub(super) dropped_before: MetadataIndex,
    /// When the heartbeat was sent, on the node's clock.
    pub(super) sent: Duration,
    /// The latency of a synced write on the node's slowest lane. `Duration::MAX` means a full disk.
    pub(super) commit_time: Duration,
}

/// The controller's answer to a heartbeat. See [`streambus_rules::lease`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Grant {
    /// The broker epoch in the heartbeat. A grant for an earlier broker epoch is void, because a
    /// reboot resets the node's clock.
    pub(super) broker_epoch: u64,
    /// The last delta that the controller had decided. The lease holds once the node has absorbed
    /// it.
    pub(super) index: MetadataIndex,
    /// The end of the lease, on the node's clock.
    pub(super) until: Duration,
}

pub(super) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

impl Heartbeat {
    /// Whether the node refuses records because its disk has too little space.
    pub(super) fn has_full_disk(&self) -> bool {
        micros(self.commit_time) == u64::MAX
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = self.node.0.to_le_bytes().to_vec();
        for number in [
            self.broker_epoch,
            self.dropped_before.0,
            micros(self.sent),
            micros(self.commit_time),
        ] {
            body.extend_from_slice(&number.to_le_bytes());
        }
        body
    }

    pub(super) fn take(bytes: &mut Bytes<'_>) -> Option<Heartbeat> {
        Some(Heartbeat {
            node: bytes.node()?,
            broker_epoch: bytes.u64()?,
            dropped_before: MetadataIndex(bytes.u64()?),
            sent: Duration::from_micros(bytes.u64()?),
            commit_time: Duration::from_micros(bytes.u64()?),
        })
    }
}

impl Grant {
    pub(super) fn encode(&self) -> Vec<u8> {
        let numbers = [self.broker_epoch, self.index.0, micros(self.until)];
        numbers.map(u64::to_le_bytes).concat()
    }

    pub(super) fn take(bytes: &mut Bytes<'_>) -> Option<Grant> {
        Some(Grant {
            broker_epoch: bytes.u64()?,
            index: MetadataIndex(bytes.u64()?),
            until: Duration::from_micros(bytes.u64()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_not_taken_for_a_slow_one() {
        for (commit_time, is_full) in [(Duration::MAX, true), (Duration::from_hours(1), false)] {
            let sent = Heartbeat {
                node: NodeId(1),
                broker_epoch: 2,
                dropped_before: MetadataIndex(3),
                sent: Duration::ZERO,
                commit_time,
            };
            let heard = Heartbeat::take(&mut Bytes(&sent.encode())).unwrap();
            assert_eq!([sent, heard].map(|one| one.has_full_disk()), [is_full; 2]);
        }
    }
}
