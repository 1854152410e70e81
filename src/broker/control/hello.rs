//! The first frame on a connection between members. The frame identifies the caller.

use streambus_metadata::codec::{Bytes, put_text};

use streambus_broker_peers::{Frame, HELLO};

/// A member of a cluster that has connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MemberHello {
    pub(super) cluster_id: String,
    /// The caller's Raft id.
    pub(super) raft_id: u64,
    /// The caller's `cluster.address`.
    pub(super) address: String,
}

impl MemberHello {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_text(&mut body, &self.cluster_id);
        body.extend_from_slice(&self.raft_id.to_le_bytes());
        put_text(&mut body, &self.address);
        body
    }

    /// Decodes a hello. `None` if the frame is malformed or of another kind.
    pub(super) fn of(frame: &Frame) -> Option<MemberHello> {
        let mut bytes = Bytes(&frame.body);
        let hello = MemberHello {
            cluster_id: bytes.text()?,
            raft_id: bytes.u64()?,
            address: bytes.text()?,
        };
        (frame.kind == HELLO).then_some(hello)
    }
}
