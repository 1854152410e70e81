//! What other nodes have sent, until this node's part in Raft takes it.

use std::cell::RefCell;

use streambus_shards::Buf;

use super::heartbeats::Heartbeat;

/// The most messages that wait for Raft. It sends again what was dropped.
const MESSAGES_MAX: usize = 4_096;

/// Messages of Raft, and heartbeats.
#[derive(Default)]
pub(super) struct Inbox {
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
}
