//! What other nodes have sent, until this node's part in Raft takes it.

use std::cell::RefCell;

use streambus_shards::Buf;

use super::heartbeats::Heartbeat;

/// The most nodes whose addresses are kept besides those in the metadata.
const CALLERS_MAX: usize = 256;
/// The most messages that wait for Raft. It sends again what was dropped.
const MESSAGES_MAX: usize = 4_096;

/// Messages, heartbeats, and the addresses that they came from.
#[derive(Default)]
pub(super) struct Inbox {
    /// The numbers in Raft and the addresses of the nodes that have connected, the latest first.
    callers: RefCell<Vec<(u64, String)>>,
    messages: RefCell<Vec<Buf>>,
    /// The heartbeats since the last look.
    heard: RefCell<Vec<Heartbeat>>,
}

impl Inbox {
    /// Keeps a message of Raft for the next look, unless too many wait.
    pub(super) fn push_message(&self, message: Buf) {
        let mut messages = self.messages.borrow_mut();
        if messages.len() < MESSAGES_MAX {
            messages.push(message);
        }
    }

    pub(super) fn take_messages(&self) -> Vec<Buf> {
        self.messages.take()
    }

    /// Keeps the latest heartbeat of each node.
    pub(super) fn push_heartbeat(&self, heartbeat: Heartbeat) {
        let mut heard = self.heard.borrow_mut();
        heard.retain(|earlier| earlier.node != heartbeat.node);
        heard.push(heartbeat);
    }

    pub(super) fn take_heartbeats(&self) -> Vec<Heartbeat> {
        self.heard.take()
    }

    pub(super) fn remember_caller(&self, raft_id: u64, address: String) {
        let mut callers = self.callers.borrow_mut();
        callers.retain(|(other, _)| *other != raft_id);
        callers.insert(0, (raft_id, address));
        callers.truncate(CALLERS_MAX);
    }

    /// The address that a node gave when it last connected.
    pub(super) fn caller(&self, raft_id: u64) -> Option<String> {
        let callers = self.callers.borrow();
        let (_, address) = callers.iter().find(|(id, _)| *id == raft_id)?;
        Some(address.clone())
    }
}
