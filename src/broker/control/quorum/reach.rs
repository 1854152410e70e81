//! A node that starts waits until the other running nodes reach it by its name.
//!
//! A new Pod has a new address, and each node's DNS learns it at another time. Followers call their
//! leader, so a node that leads too early can't commit. And the next step of a rolling restart may
//! leave only voters that can't call each other. A node registers after this wait, so until then it
//! gets no leadership and is not ready.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_peers::{FrameReader, PeerStream, send_frame};
use streambus_metadata::THIRD_VERSION;
use streambus_shards::{Buf, now, sleep, spawn, timeout};
use streambus_telemetry::Health;

use super::QuorumHandle;
use crate::founding::ask_member;

/// The kind of the question, which has the caller's number in Raft, and of the answer: one byte,
/// which is 0 if the call back has failed.
pub(super) const CALL_BACK: u8 = 250;
/// Twice the time for which the DNS of Kubernetes caches an address.
const WAIT_MAX: Duration = Duration::from_mins(1);
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Whether `HOST:PORT` may lead elsewhere after a restart.
fn depends_on_dns(address: &str) -> bool {
    address.parse::<SocketAddr>().is_err() && !address.starts_with("localhost:")
}

impl QuorumHandle {
    /// See the module. Call it with current metadata.
    pub async fn wait_until_reached(self: &Rc<Self>, health: &Health) {
        if !depends_on_dns(&self.own.address) || self.image.borrow().version() < THIRD_VERSION {
            return;
        }
        let began = now();
        let mut logged = String::new();
        while !self.has_left() && !self.holds_up_partitions() {
            let nodes = self.nodes_without_a_way_here().await.join(", ");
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

    /// A controller never fences its own node, so nobody would take over from its last start.
    fn holds_up_partitions(&self) -> bool {
        self.leader().1 && self.image.borrow().serves(self.own.node)
    }

    /// The addresses of those that say so. A node that does not answer holds up nothing.
    async fn nodes_without_a_way_here(self: &Rc<Self>) -> Vec<String> {
        let asking: Vec<_> = {
            let image = self.image.borrow();
            let others = image
                .members()
                .filter(|one| one.node != self.own.node && image.serves(one.node));
            others
                .map(|one| spawn(Rc::clone(self).objection_of(self.present_address(one))))
                .collect()
        };
        let mut addresses = Vec::new();
        for one in asking {
            addresses.extend(one.await);
        }
        addresses
    }

    async fn objection_of(self: Rc<Self>, address: String) -> Option<String> {
        let stream = self.network().connect(&address).await.ok()?;
        let own = Buf::from(self.own.raft_id.to_le_bytes().to_vec());
        send_frame(&stream, CALL_BACK, &[own]).await.ok()?;
        let answer = FrameReader::new(stream).next_of_living().await.ok()?;
        (answer.body.first() == Some(&0)).then_some(address)
    }

    /// Calls the member that has asked, at the address that this node has for it.
    pub(super) async fn call_back(&self, stream: &PeerStream, question: &[u8]) {
        let raft_id = question.try_into().ok().map(u64::from_le_bytes);
        let Some(address) = raft_id.and_then(|id| self.address(id)) else {
            return;
        };
        // An old address may swallow the call, and the caller gives up after its own silence.
        let within = stream.timeouts().silence / 2;
        let known = timeout(within, ask_member(self.network(), &address)).await;
        let is_reached =
            matches!(known, Ok(Some(known)) if known.cluster_id == self.own.cluster_id);
        // A node that went away needs no answer.
        let _ = send_frame(stream, CALL_BACK, &[Buf::from(vec![u8::from(is_reached)])]).await;
    }
}
