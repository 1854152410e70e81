//! Queues what other nodes have sent, until the Raft loop takes it.

use std::cell::RefCell;

use streambus_shards::Buf;

use super::heartbeats::Heartbeat;

/// The most messages that wait for Raft. Further ones are dropped, and their sender retries.
const MESSAGES_MAX: usize = 4_096;

/// The received Raft messages and node heartbeats.
#[derive(Default)]
pub(super) struct Inbox {
    messages: RefCell<Vec<Buf>>,
    /// At most one heartbeat of each node.
    heard: RefCell<Vec<Heartbeat>>,
}

impl Inbox {
    /// Queues a Raft message, or drops it if the queue is full.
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
