//! Forwards this node's commands to the controller, and answers those that other nodes forward.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_metadata::codec::{Bytes, put_bytes, put_text};
use streambus_metadata::{Command, Decision, Delta, MetadataIndex, NodeFile, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_shards::sync::{Slot, either};
use streambus_shards::{rng_u64, sleep, spawn, timeout};

use super::handle::CHECK_EVERY;
use super::serving::{DECIDED, SUBMIT};
use super::{QuorumHandle, not_controller};
use crate::controller::Submission;

/// How long to wait for the answer to an idempotent command before it is sent again.
const REPEAT_AFTER: Duration = Duration::from_millis(500);
/// How long to wait before a command is sent to another controller.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// An answer of the controller, with the index that the local cores must absorb before the answer
/// is passed on. A client then never sees metadata that are older than its answer.
type IndexedDecision = (MetadataIndex, Decision);

/// The commands that wait for an answer of the controller. A ticket is their correlation id.
pub(super) struct ForwardedCommands {
    asked: RefCell<FxHashMap<u64, Rc<Slot<IndexedDecision>>>>,
    last_ticket: Cell<u64>,
}

impl ForwardedCommands {
    pub(super) fn new() -> ForwardedCommands {
        ForwardedCommands {
            asked: RefCell::default(),
            // A random start keeps answers to an earlier process of this node from matching.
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
        // If the ticket is gone, its sender has stopped waiting.
        if let Some(slot) = self.close(ticket) {
            slot.fill(decided);
        }
        Some(())
    }
}

impl QuorumHandle {
    /// Forwards a command to the controller. Returns the command if no controller is reachable.
    pub(super) fn forward_command(self: &Rc<Self>, next: Submission) -> Option<Submission> {
        // A controller of an earlier release would close the connection.
        if let Err(refusal) = self.image.borrow().require_version(next.command.version()) {
            next.answer.fill(Err(refusal));
            return None;
        }
        let Some(address) = self.remote_controller() else {
            return Some(next);
        };
        if self.peers.is_down(&address) {
            // The controller may have died. The command waits for the next election.
            return Some(next);
        }
        spawn(Rc::clone(self).ask_controller(address, next)).detach();
        None
    }

    /// Sends a command to the controller at `address`, and answers the command or queues it again.
    async fn ask_controller(self: Rc<Self>, address: Rc<str>, next: Submission) {
        let (ticket, slot) = self.forwarded.open();
        let body = encode_submit(ticket, &self.own.address, &next.command, &next.file);
        self.peers.send(&address, SUBMIT, body);
        let repeats = may_repeat(&next.command);
        let within = if repeats {
            REPEAT_AFTER
        } else {
            self.network().timeouts().command
        };
        let mut decided = None;
        let answer = async { decided = Some(slot.take().await) };
        // After a timeout, `decided` stays `None`.
        let _ = timeout(
            within,
            either(answer, self.wait_until_controller_is_gone(&address)),
        )
        .await;
        self.forwarded.close(ticket);
        match decided {
            Some((_, Err(refusal))) if refusal.code == ErrorCode::NotController => {
                sleep(RETRY_AFTER).await;
                self.commands.put_back(next);
                self.commands.wake();
            }
            Some((index, decision)) => {
                self.publisher.wait_until_absorbed(index).await;
                next.answer.fill(decision);
            }
            None if repeats => {
                self.commands.put_back(next);
                self.commands.wake();
            }
            None => {
                let message = "the controller did not answer, and the change may or may not be made; look, and try again";
                let refusal = Refusal::new(ErrorCode::RequestTimedOut, message);
                next.answer.fill(Err(refusal));
            }
        }
    }

    /// Resolves when the node at `address` is down, or another node is known to be the controller.
    async fn wait_until_controller_is_gone(&self, address: &str) {
        let is_still_controller = || self.controller_address().is_none_or(|now| &*now == address);
        while is_still_controller() && !self.peers.is_down(address) {
            sleep(CHECK_EVERY).await;
        }
    }

    /// Decides a command that the node at `from` has forwarded, and sends that node the answer.
    pub(super) async fn decide_forwarded(
        self: Rc<Self>,
        from: String,
        ticket: u64,
        command: Command,
        file: NodeFile,
    ) {
        let decision = if self.is_controller() {
            self.commands.submit(command, file).await
        } else {
            Err(not_controller())
        };
        let mut body = ticket.to_le_bytes().to_vec();
        put_decided(&mut body, self.publisher.absorbed(), &decision);
        self.peers.send(&from, DECIDED, body);
    }
}

/// Whether a command is idempotent, so that it may be sent again if its answer is lost.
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

/// The body of a `SUBMIT` frame. `from` is the address that gets the answer.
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

/// Appends a decision to a `DECIDED` frame. A refusal has no index of its own, so it carries
/// `absorbed`: the last delta that the controller's cores have absorbed.
pub(super) fn put_decided(out: &mut Vec<u8>, absorbed: MetadataIndex, decision: &Decision) {
    match decision {
        Ok(delta) => {
            out.push(0);
            out.extend_from_slice(&delta.index.0.to_le_bytes());
            put_bytes(out, &super::encode(delta));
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
    let changes = super::decode(bytes.bytes()?).ok()?;
    let delta = Delta {
        after: MetadataIndex(index.0.checked_sub(1)?),
        index,
        changes,
    };
    Some((index, Ok(Arc::new(delta))))
}
