//! Each node pings all other nodes in service. It reports unreachable nodes to the controller, and
//! slow disks and links to its own health.
//!
//! A ping travels on the connection of its sender, and the answer on that of the other node. So
//! both nodes notice a link that works in one direction only.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::NodeId;
use streambus_metadata::codec::Bytes;
use streambus_metadata::commands::ReportLinks;
use streambus_rules::links::{Outlier, PING_EVERY};
use streambus_shards::sync::either;
use streambus_shards::{now, sleep};
use streambus_telemetry::{Health, PeerTroubles};

use super::QuorumHandle;
use super::heartbeats::micros;
use super::serving::{PING, PONG};

/// The body of a `PING` frame, and of the `PONG` frame that answers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ping {
    /// The sender of this frame.
    node: NodeId,
    /// When the `PING` was sent, on the clock of the pinging node. The `PONG` repeats the value.
    sent: Duration,
    /// The latency of a synced write on the sender of this frame.
    commit_time: Duration,
}

impl Ping {
    fn encode(self) -> Vec<u8> {
        let times = [self.sent, self.commit_time].map(|time| micros(time).to_le_bytes());
        [&self.node.0.to_le_bytes(), times.as_flattened()].concat()
    }

    pub(super) fn take(bytes: &mut Bytes<'_>) -> Option<Ping> {
        Some(Ping {
            node: bytes.node()?,
            sent: Duration::from_micros(bytes.u64()?),
            commit_time: Duration::from_micros(bytes.u64()?),
        })
    }
}

impl QuorumHandle {
    /// Pings the other nodes, and reports changes of the unreachable ones. Never returns.
    pub async fn run_pings(self: Rc<Self>, health: Arc<Health>) {
        let pinging = async {
            loop {
                sleep(PING_EVERY).await;
                self.ping_all();
                self.report_links(&health);
            }
        };
        let reporting = async {
            loop {
                sleep(PING_EVERY).await;
                let node = self.own.node;
                let unreached = self.links.borrow().unreached();
                if self.image.borrow().unreached_by(node) != unreached && self.session.has_lease() {
                    // After a refusal, the next iteration reports again.
                    let _ = self.submit(ReportLinks { node, unreached }.into()).await;
                }
            }
        };
        either(pinging, reporting).await;
    }

    fn ping_all(&self) {
        let image = self.image.borrow();
        let is_on = self.session.has_lease();
        let others = image.members().map(|member| member.node);
        let others = others.filter(|it| is_on && *it != self.own.node && image.serves(*it));
        let others: Vec<NodeId> = others.collect();
        // Without a controller the metadata are stale, so the links keep their last known state.
        if is_on {
            let commit_time = self.session.commit_time();
            self.links.borrow_mut().ping(&others, commit_time);
        }
        for node in others {
            self.send_ping(node, PING, now().since_start());
        }
    }

    /// Sends a frame of the `kind` `PING` or `PONG`.
    pub(super) fn send_ping(&self, to: NodeId, kind: u8, sent: Duration) {
        let ping = Ping {
            node: self.own.node,
            sent,
            commit_time: self.session.commit_time(),
        };
        if let Some(member) = self.image.borrow().members().find(|one| one.node == to) {
            let address = self.current_address(member);
            self.peers.send(&address, kind, ping.encode());
        }
    }

    /// Answers a `PING`, or records the round trip of a `PONG`.
    pub(super) fn handle_ping(&self, kind: u8, ping: Ping) {
        if kind == PING {
            return self.send_ping(ping.node, PONG, ping.sent);
        }
        let round_trip = now().since_start().saturating_sub(ping.sent);
        let mut links = self.links.borrow_mut();
        links.answered(ping.node, round_trip, ping.commit_time);
    }

    /// Publishes broken and slow links in the node's health, and logs what has changed.
    fn report_links(&self, health: &Health) {
        let in_words = |outlier| match outlier {
            Outlier::Disk(time) => format!("its disk adds {} ms to a commit", time.as_millis()),
            Outlier::Link(NodeId(node), time) => {
                format!("its link to node {node} adds {} ms", time.as_millis())
            }
        };
        let image = self.image.borrow();
        let outliers = self.links.borrow().outliers().into_iter();
        let troubles = PeerTroubles {
            unreached: image.cut_off_from(self.own.node).map(|it| it.0).collect(),
            outliers: outliers.map(in_words).collect(),
        };
        let before = health.peers();
        if troubles.unreached != before.unreached {
            if troubles.unreached.is_empty() {
                tracing::info!("this node has no broken links any more");
            } else {
                tracing::warn!(nodes = ?troubles.unreached, "this node and others do not reach each other, so leaders move; check the network between them");
            }
        }
        if troubles.outliers.len() > before.outliers.len() {
            let outliers = troubles.outliers.join("; ");
            tracing::warn!(
                outliers,
                "this node has something slow that commits may wait for"
            );
        }
        health.set_peers(troubles);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_keeps_its_golden_bytes() {
        let ping = Ping {
            node: NodeId(3),
            sent: Duration::from_micros(5),
            commit_time: Duration::from_micros(258),
        };
        let bytes = b"\x03\0\x05\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0";
        assert_eq!(ping.encode(), bytes);
        assert_eq!(Ping::take(&mut Bytes(bytes)), Some(ping));
        assert_eq!(Ping::take(&mut Bytes(&bytes[1..])), None);
    }
}
