//! Serves the connections that other nodes open to `cluster.address`.

use std::rc::Rc;

use streambus_metadata::codec::Bytes;
use streambus_metadata::{Command, JoinRequest, NodeFile, snapshot};
use streambus_shards::sync::either;
use streambus_shards::{Buf, spawn};
use streambus_storage::journal::EntryId;

use super::QuorumHandle;
use super::heartbeats::{Grant, Heartbeat, QuorumState};
use crate::control::founding::{KnownCluster, answer_if_asked};
use crate::control::joining::{JOIN, JoinSnapshot, encode_answer, number_in};
use crate::control::repair_check::{self, SPARE};
use crate::peers::{FrameReader, PeerStream, send_frame, show_life};

/// The kinds of frames. [`crate::peers`] uses 0.
pub(super) const MESSAGE: u8 = 1;
pub(super) const HEARTBEAT: u8 = 2;
pub(super) const SUBMIT: u8 = 3;
pub(super) const DECIDED: u8 = 4;
pub(super) const GRANT: u8 = 5;

impl QuorumHandle {
    /// Serves the connection of another node.
    pub async fn serve(self: Rc<Self>, stream: PeerStream) {
        let mut reader = FrameReader::new(stream.clone());
        let Ok(hello) = reader.first().await else {
            return;
        };
        let known = || KnownCluster {
            cluster_id: self.own.cluster_id.clone(),
            index: self.image.borrow().index(),
            version: self.image.borrow().version(),
            voters: self.image.borrow().voters().to_vec(),
            observers: self.image.borrow().observers().to_vec(),
        };
        if answer_if_asked(&stream, &hello, known).await {
            return;
        }
        if hello.kind == SPARE {
            let judge = || {
                repair_check::judge(&hello.body, &self.own.cluster_id, &self.image.borrow())
                    == Some(true)
            };
            // Without a controller, the metadata here may be old too.
            let is_spare = judge() && self.submit(Command::Barrier).await.is_ok() && judge();
            return repair_check::answer(&stream, is_spare).await;
        }
        if hello.kind == JOIN {
            return self.admit(&stream, &hello.body).await;
        }
        let mut hello = Bytes(&hello.body);
        let cluster_id = hello.text();
        if cluster_id.as_ref() != Some(&self.own.cluster_id) {
            let peer = stream.peer_addr().ok();
            tracing::warn!(
                ?peer,
                ?cluster_id,
                own = self.own.cluster_id,
                "refused a connection from a node of another cluster; correct cluster.seeds or cluster.address of one of them"
            );
            return;
        }
        let (Some(raft_id), Some(address)) = (hello.u64(), hello.text()) else {
            return;
        };
        self.inbox.remember_caller(raft_id, address);
        let receiving = async {
            while let Ok(frame) = reader.next_of_living().await {
                if self.take(frame.kind, &frame.body).is_none() {
                    let peer = stream.peer_addr().ok();
                    tracing::warn!(
                        ?peer,
                        kind = frame.kind,
                        "closed the connection of another node: it sent a malformed frame"
                    );
                    return;
                }
            }
        };
        either(receiving, show_life(&stream)).await;
        stream.shutdown();
    }

    /// Answers a node that wants to join.
    async fn admit(&self, stream: &PeerStream, body: &Buf) {
        let Some(joining) = JoinRequest::take(&mut Bytes(body)) else {
            return;
        };
        let raft_id = joining.raft_id;
        let command = Command::Join(joining);
        let decision = self.submit(command).await;
        let answer = decision.map(|delta| {
            let image = self.image.borrow();
            JoinSnapshot {
                node: number_in(&delta, raft_id).expect("the delta names the node"),
                at: EntryId {
                    term: self.applied_term.get(),
                    index: image.index().0,
                },
                state: snapshot::pieces(&image).flatten().collect(),
            }
        });
        let answer = Buf::from(encode_answer(&answer));
        // A node that went away asks again.
        let _ = send_frame(stream, JOIN, &[answer]).await;
    }

    /// Handles a frame. `None` if it is malformed.
    fn take(self: &Rc<Self>, kind: u8, body: &Buf) -> Option<()> {
        let mut bytes = Bytes(body);
        match kind {
            MESSAGE => {
                self.inbox.push_message(body.clone());
                self.controller.wake();
            }
            HEARTBEAT => self.hear(Heartbeat::take(&mut bytes)?),
            GRANT => self
                .session
                .granted(Grant::take(&mut bytes)?, QuorumState::take(&mut bytes)?),
            SUBMIT => {
                let (ticket, from) = (bytes.u64()?, bytes.text()?);
                let (command, file) = (Command::take(&mut bytes)?, NodeFile::take(&mut bytes)?);
                spawn(Rc::clone(self).decide_for(from, ticket, command, file)).detach();
            }
            DECIDED => self.forwarded.take_answer(&mut bytes)?,
            _ => return None,
        }
        Some(())
    }
}
