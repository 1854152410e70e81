//! A starting node waits until the other running nodes can connect to it by its host name.
//!
//! A new Pod has a new IP address, and each node's DNS learns that address at another time.
//! Followers connect to their leader, so a node that leads too early can't commit. And the next
//! step of a rolling restart may leave only voters that can't connect to each other. A node
//! registers after this wait, so until then it leads no partition and is not ready.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_peers::{FrameReader, PeerStream, send_frame};
use streambus_shards::{Buf, now, sleep, spawn, timeout};
use streambus_telemetry::Health;

use super::QuorumHandle;
use crate::founding::ask_for_known_cluster;

/// The frame kind of a request to connect back, and of its response. The request has the sender's
/// Raft id. The response is one byte, which is 0 if the connection back has failed.
pub(super) const CALL_BACK: u8 = 250;
/// Twice the time for which the DNS of Kubernetes caches an address.
const WAIT_MAX: Duration = Duration::from_mins(1);
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Whether `HOST:PORT` may resolve to another IP address after a restart.
fn depends_on_dns(address: &str) -> bool {
    address.parse::<SocketAddr>().is_err() && !address.starts_with("localhost:")
}

impl QuorumHandle {
    /// Waits until no running node reports that it cannot connect to this one, or a minute has
    /// passed. Call this only once the local metadata are current.
    pub async fn wait_until_reached(self: &Rc<Self>, health: &Health) {
        if !depends_on_dns(&self.own.address) {
            return;
        }
        let began = now();
        let mut logged = String::new();
        while !self.has_ended_session() && !self.waiting_blocks_partitions() {
            let nodes = self.nodes_that_cannot_connect().await.join(", ");
            if nodes.is_empty() {
                break;
            }
            if began.elapsed() >= WAIT_MAX {
                tracing::warn!(
                    nodes,
                    "some nodes still can't reach this one, and it joins anyway; check their DNS and firewalls"
                );
                break;
            }
            health.set_unreached(true);
            if nodes != logged {
                tracing::info!(
                    nodes,
                    "waiting until other nodes reach this one by its name"
                );
                logged = nodes;
            }
            sleep(ASK_EVERY).await;
        }
        health.set_unreached(false);
    }

    /// Whether waiting would keep partitions offline. That happens if this node is the controller,
    /// and its previous process still counts as in service: a controller never fences its own node.
    fn waiting_blocks_partitions(&self) -> bool {
        self.is_controller() && self.image.borrow().serves(self.own.node)
    }

    /// The addresses of the nodes that report that they cannot connect to this one. Nodes that do
    /// not answer are left out.
    async fn nodes_that_cannot_connect(self: &Rc<Self>) -> Vec<String> {
        let asking: Vec<_> = {
            let image = self.image.borrow();
            let others = image
                .members()
                .filter(|one| one.node != self.own.node && image.serves(one.node));
            others
                .map(|one| spawn(Rc::clone(self).request_call_back(self.current_address(one))))
                .collect()
        };
        let mut addresses = Vec::new();
        for one in asking {
            addresses.extend(one.await);
        }
        addresses
    }

    /// Asks the node at `address` to connect back. Returns `address` if that node reports a
    /// failure.
    async fn request_call_back(self: Rc<Self>, address: String) -> Option<String> {
        let stream = self.network().connect(&address).await.ok()?;
        let own = Buf::from(self.own.raft_id.to_le_bytes().to_vec());
        send_frame(&stream, CALL_BACK, &[own]).await.ok()?;
        let answer = FrameReader::new(stream).next_of_living().await.ok()?;
        (answer.body.first() == Some(&0)).then_some(address)
    }

    /// Serves a `CALL_BACK` request: connects to its sender's known address, and reports the
    /// result.
    pub(super) async fn call_back(&self, stream: &PeerStream, question: &[u8]) {
        let raft_id = question.try_into().ok().map(u64::from_le_bytes);
        let Some(address) = raft_id.and_then(|id| self.address(id)) else {
            return;
        };
        // Connecting to a stale address may hang. The response must come before the sender gives
        // up.
        let within = stream.timeouts().silence / 2;
        let known = timeout(within, ask_for_known_cluster(self.network(), &address)).await;
        let is_reached =
            matches!(known, Ok(Some(known)) if known.cluster_id == self.own.cluster_id);
        // A node that went away needs no answer.
        let _ = send_frame(stream, CALL_BACK, &[Buf::from(vec![u8::from(is_reached)])]).await;
    }
}
