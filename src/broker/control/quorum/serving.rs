//! Serves the connections that other nodes open to `cluster.address`.

use std::rc::Rc;

use streambus_broker_peers::{FrameReader, PeerStream, send_frame, show_life};
use streambus_metadata::codec::Bytes;
use streambus_metadata::{Command, Member, NodeFile, snapshot};
use streambus_shards::sync::either;
use streambus_shards::{Buf, spawn};
use streambus_storage::journal::EntryId;
use streambus_telemetry::OtherCluster;

use super::QuorumHandle;
use super::heartbeats::{Grant, Heartbeat, QuorumState};
use super::pings::Ping;
use super::reach::CALL_BACK;
use crate::founding::{KnownCluster, answer_if_asked, ask_for_known_cluster};
use crate::hello::MemberHello;
use crate::joining::{Candidate, JOIN, JoinSnapshot, assigned_node_id, encode_answer};
use crate::repair_check::{self, SPARE};
use crate::second_cluster;

/// The kinds of frames. [`streambus_broker_peers`] uses 0.
pub(super) const MESSAGE: u8 = 1;
pub(super) const HEARTBEAT: u8 = 2;
pub(super) const SUBMIT: u8 = 3;
pub(super) const DECIDED: u8 = 4;
pub(super) const GRANT: u8 = 5;
pub(super) const PING: u8 = 6;
pub(super) const PONG: u8 = 7;

impl QuorumHandle {
    /// Serves a connection from another node. The first frame says what that node wants.
    pub async fn serve(self: Rc<Self>, stream: PeerStream) {
        let mut reader = FrameReader::new(stream.clone());
        let Ok(hello) = reader.first().await else {
            return;
        };
        if answer_if_asked(&stream, &hello, || self.known_cluster()).await {
            return;
        }
        if hello.kind == SPARE {
            let can_spare = || {
                repair_check::evaluate_question(
                    &hello.body,
                    &self.own.cluster_id,
                    &self.image.borrow(),
                ) == Some(true)
            };
            // The local metadata may be stale, so check again after a barrier has updated them.
            let is_spare =
                can_spare() && self.submit(Command::Barrier).await.is_ok() && can_spare();
            return repair_check::answer(&stream, is_spare).await;
        }
        if hello.kind == CALL_BACK {
            return Box::pin(self.call_back(&stream, &hello.body)).await;
        }
        if hello.kind == JOIN {
            return self.admit(&stream, &hello.body).await;
        }
        if let Some(hello) = MemberHello::of(&hello) {
            Box::pin(self.serve_member(&stream, reader, &hello)).await;
        }
    }

    /// This node's cluster, with the addresses at which the members are now.
    fn known_cluster(&self) -> KnownCluster {
        let image = self.image.borrow();
        let present = |member: &Member| Member {
            address: self.current_address(member),
            ..member.clone()
        };
        KnownCluster {
            cluster_id: self.own.cluster_id.clone(),
            index: image.index(),
            version: image.version(),
            voters: image.voters().iter().map(present).collect(),
            observers: image.observers().iter().map(present).collect(),
        }
    }

    /// Handles the frames of a member until its connection ends.
    async fn serve_member(
        self: &Rc<Self>,
        stream: &PeerStream,
        mut reader: FrameReader,
        hello: &MemberHello,
    ) {
        if hello.cluster_id != self.own.cluster_id || self.is_of_twin_cluster(hello).await {
            return self.report_other_cluster(hello).await;
        }
        if let Err(first) = self.callers.connected(hello.raft_id, &hello.address) {
            tracing::warn!(
                first,
                second = hello.address,
                "refused a node that is still connected from another address; if both run, one has a copy of the other's data directory: stop it"
            );
            return;
        }
        let receiving = async {
            while let Ok(frame) = reader.next_of_living().await {
                if self.handle_frame(frame.kind, &frame.body).is_none() {
                    let peer = stream.peer_addr().ok();
                    tracing::warn!(
                        peer = peer.map(tracing::field::display),
                        kind = frame.kind,
                        "closed the connection of another node: it sent a malformed frame"
                    );
                    return;
                }
            }
        };
        either(receiving, show_life(stream)).await;
        stream.shutdown();
        self.callers.disconnected(hello.raft_id);
    }

    /// Whether the caller belongs to another cluster with the same id, which `node.cluster_id` can
    /// cause. Such a cluster lists this node's address, and shares no Raft id with this cluster.
    async fn is_of_twin_cluster(&self, hello: &MemberHello) -> bool {
        let is_member = |raft_id| {
            self.image
                .borrow()
                .members()
                .any(|one| one.raft_id == raft_id)
        };
        if is_member(hello.raft_id) {
            return false;
        }
        let known = ask_for_known_cluster(self.network(), &hello.address).await;
        known.is_some_and(|known| {
            known.members().any(|one| one.address == self.own.address)
                && known.members().all(|one| !is_member(one.raft_id))
        })
    }

    /// Logs a connection from another cluster. Makes this node stop if it has founded a second
    /// cluster by mistake: see [`second_cluster`].
    async fn report_other_cluster(&self, hello: &MemberHello) {
        let other = OtherCluster {
            cluster_id: hello.cluster_id.clone(),
            address: hello.address.clone(),
        };
        if self.callers.record_other_cluster(other.clone()) {
            tracing::error!(own = self.own.cluster_id, "{other}");
        }
        // Anybody can send a hello, so the caller's metadata must confirm the claim.
        let is_alone = || self.image.borrow().members().count() == 1;
        if is_alone()
            && let Some(known) = ask_for_known_cluster(self.network(), &hello.address).await
            && known.cluster_id == hello.cluster_id
            && second_cluster::is_listed(&self.own, &known)
            && is_alone()
        {
            self.callers.first_cluster.replace(Some(other));
        }
    }

    /// Serves a `JOIN` request: has the controller add the node, and responds with the metadata.
    async fn admit(&self, stream: &PeerStream, body: &Buf) {
        let Some(candidate) = Candidate::take(&mut Bytes(body)) else {
            return;
        };
        let raft_id = candidate.request.raft_id;
        let checked = self.image.borrow().check_new_node(
            self.own.node,
            candidate.protection,
            stream.is_encrypted(),
        );
        let decision = match checked {
            Ok(()) => self.submit(Command::Join(candidate.request)).await,
            Err(refusal) => {
                let peer = stream.peer_addr().ok();
                tracing::warn!(
                    peer = peer.map(tracing::field::display),
                    reason = refusal.message,
                    "refused a new node"
                );
                Err(refusal)
            }
        };
        let answer = decision.and_then(|delta| {
            let image = self.image.borrow();
            Ok(JoinSnapshot {
                node: assigned_node_id(&delta, raft_id).ok_or_else(super::not_controller)?,
                at: EntryId {
                    term: self.applied_term.get(),
                    index: image.index().0,
                },
                state: snapshot::pieces(&image).flatten().collect(),
            })
        });
        let answer = Buf::from(encode_answer(&answer));
        // A node that went away asks again.
        let _ = send_frame(stream, JOIN, &[answer]).await;
    }

    /// Handles a frame from a member. `None` if the frame is malformed.
    fn handle_frame(self: &Rc<Self>, kind: u8, body: &Buf) -> Option<()> {
        let mut bytes = Bytes(body);
        match kind {
            MESSAGE => {
                self.inbox.push_message(body.clone());
                self.commands.wake();
            }
            HEARTBEAT => self.queue_heartbeat(Heartbeat::take(&mut bytes)?),
            GRANT => self
                .session
                .record_grant(Grant::take(&mut bytes)?, QuorumState::take(&mut bytes)?),
            PING | PONG => self.handle_ping(kind, Ping::take(&mut bytes)?),
            SUBMIT => {
                let ticket = bytes.u64()?;
                let from = bytes.text()?;
                let command = Command::take(&mut bytes)?;
                let file = NodeFile::take(&mut bytes)?;
                spawn(Rc::clone(self).decide_forwarded(from, ticket, command, file)).detach();
            }
            DECIDED => self.forwarded.take_answer(&mut bytes)?,
            _ => return None,
        }
        Some(())
    }
}
