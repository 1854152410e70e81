//! Sends this node's commands to the controller on another node, and answers those of others.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_metadata::codec::{Bytes, put_bytes, put_text};
use streambus_metadata::{Change, Command, Decision, Delta, MetadataIndex, NodeFile, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_shards::sync::{Slot, either};
use streambus_shards::{rng_u64, sleep, spawn, timeout};

use super::handle::LOOK_EVERY;
use super::serving::{DECIDED, SUBMIT};
use super::{QuorumHandle, not_controller};
use crate::controller::Submission;

/// How long the controller may take to answer a command that may be sent twice.
const REPEAT_AFTER: Duration = Duration::from_millis(500);
/// How long to wait before a command is sent to another controller.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// An answer of the controller: it is true from this index on.
type IndexedDecision = (MetadataIndex, Decision);

/// The commands that wait for an answer of the controller, by their tickets.
pub(super) struct ForwardedCommands {
    asked: RefCell<FxHashMap<u64, Rc<Slot<IndexedDecision>>>>,
    last_ticket: Cell<u64>,
}

impl ForwardedCommands {
    pub(super) fn new() -> ForwardedCommands {
        ForwardedCommands {
            asked: RefCell::default(),
            // An answer to an earlier start of this node may still arrive.
            last_ticket: Cell::new(rng_u64() / 2),
        }
    }

    /// A new ticket, and the slot for its answer.
    fn open(&self) -> (u64, Rc<Slot<IndexedDecision>>) {
        let ticket = self.last_ticket.get() + 1;
        self.last_ticket.set(ticket);
        let slot = Rc::new(Slot::new());
        self.asked.borrow_mut().insert(ticket, Rc::clone(&slot));
        (ticket, slot)
    }

    fn close(&self, ticket: u64) -> Option<Rc<Slot<IndexedDecision>>> {
        self.asked.borrow_mut().remove(&ticket)
    }

    /// Handles the controller's answer. `None` if it is malformed.
    pub(super) fn take_answer(&self, bytes: &mut Bytes<'_>) -> Option<()> {
        let ticket = bytes.u64()?;
        let decided = take_decided(bytes)?;
        // If the ticket is gone, the command was given up.
        if let Some(slot) = self.close(ticket) {
            slot.fill(decided);
        }
        Some(())
    }
}

impl QuorumHandle {
    /// Sends a command to the controller on another node. Returns it if none can be reached.
    pub(super) fn pass_on(self: &Rc<Self>, next: Submission) -> Option<Submission> {
        // A controller of an earlier release would close the connection.
        if let Err(refusal) = self.image.borrow().require_version(next.command.version()) {
            next.answer.fill(Err(refusal));
            return None;
        }
        let (Some(leader), false) = self.leader() else {
            return Some(next);
        };
        if self.peers.is_down(&leader) {
            // It may have died, and then another one is elected soon.
            return Some(next);
        }
        spawn(Rc::clone(self).ask(leader, next)).detach();
        None
    }

    async fn ask(self: Rc<Self>, leader: Rc<str>, next: Submission) {
        let (ticket, slot) = self.forwarded.open();
        let body = encode_submit(ticket, &self.own.address, &next.command, &next.file);
        self.peers.send(&leader, SUBMIT, body);
        let repeats = may_repeat(&next.command);
        let within = if repeats {
            REPEAT_AFTER
        } else {
            self.network().timeouts().command
        };
        let mut decided = None;
        let answer = async { decided = Some(slot.take().await) };
        // If the time is up, there is no answer.
        let _ = timeout(within, either(answer, self.is_gone(&leader))).await;
        self.forwarded.close(ticket);
        match decided {
            Some((_, Err(refusal))) if refusal.code == ErrorCode::NotController => {
                sleep(RETRY_AFTER).await;
                self.controller.put_back(next);
                self.controller.wake();
            }
            Some((index, decision)) => {
                self.publisher.absorbs(index).await;
                next.answer.fill(decision);
            }
            None if repeats => {
                self.controller.put_back(next);
                self.controller.wake();
            }
            None => {
                let message = "the controller did not answer, and the change may or may not be made; look, and try again";
                let refusal = Refusal::new(ErrorCode::RequestTimedOut, message);
                next.answer.fill(Err(refusal));
            }
        }
    }

    /// Resolves when the node at this address has ended, or is no longer the controller.
    async fn is_gone(&self, leader: &str) {
        let is_still_controller = || self.leader().0.is_none_or(|now| &*now == leader);
        while is_still_controller() && !self.peers.is_down(leader) {
            sleep(LOOK_EVERY).await;
        }
    }

    /// Decides the command of another node, and sends the answer.
    pub(super) async fn decide_for(
        self: Rc<Self>,
        from: String,
        ticket: u64,
        command: Command,
        file: NodeFile,
    ) {
        let decision = match self.leader() {
            (_, true) => self.controller.submit(command, file).await,
            _ => Err(not_controller()),
        };
        let mut body = ticket.to_le_bytes().to_vec();
        put_decided(&mut body, self.publisher.absorbed(), &decision);
        self.peers.send(&from, DECIDED, body);
    }
}

/// Whether a command may be carried out twice.
fn may_repeat(command: &Command) -> bool {
    match command {
        Command::AllocateProducerIds { .. }
        | Command::RegisterNode { .. }
        | Command::SetFenced { .. }
        | Command::ChangeInSync { .. }
        | Command::ForgetTopics { .. }
        | Command::Barrier
        | Command::BalanceLeaders
        | Command::SpreadInternalTopics
        | Command::ReassignPartition { .. }
        | Command::Join(_)
        | Command::FinalizeVersion { .. }
        | Command::Promote { .. } => true,
        Command::CreateTopic { .. }
        | Command::DeleteTopic { .. }
        | Command::CreatePartitions { .. }
        | Command::AlterTopicConfig { .. }
        | Command::AlterBrokerConfig { .. }
        | Command::AlterGroupConfig { .. }
        | Command::ElectLeader { .. }
        | Command::SetVote { .. }
        | Command::RemoveNode { .. } => false,
        Command::Derived(command) => command.may_repeat(),
    }
}

/// `from` is the address that gets the answer.
pub(super) fn encode_submit(
    ticket: u64,
    from: &str,
    command: &Command,
    file: &NodeFile,
) -> Vec<u8> {
    let mut body = ticket.to_le_bytes().to_vec();
    put_text(&mut body, from);
    command.encode(&mut body);
    file.encode(&mut body);
    body
}

pub(super) fn put_decided(out: &mut Vec<u8>, absorbed: MetadataIndex, decision: &Decision) {
    match decision {
        Ok(delta) => {
            out.push(0);
            out.extend_from_slice(&delta.index.0.to_le_bytes());
            let mut changes = Vec::new();
            delta
                .changes
                .iter()
                .for_each(|change| change.encode(&mut changes));
            put_bytes(out, &changes);
        }
        Err(refusal) => {
            out.push(1);
            out.extend_from_slice(&absorbed.0.to_le_bytes());
            refusal.encode(out);
        }
    }
}

fn take_decided(bytes: &mut Bytes<'_>) -> Option<IndexedDecision> {
    let is_refused = bytes.bool()?;
    let index = MetadataIndex(bytes.u64()?);
    if is_refused {
        return Some((index, Err(Refusal::take(bytes)?)));
    }
    let mut encoded = bytes.bytes()?;
    let mut changes = Vec::new();
    while !encoded.is_empty() {
        changes.push(Change::take(&mut encoded).ok()?);
    }
    let delta = Delta {
        after: MetadataIndex(index.0.checked_sub(1)?),
        index,
        changes,
    };
    Some((index, Ok(Arc::new(delta))))
}
