//! Turns commands into Raft proposals: the commands of all nodes, and the controller's own.

use std::ops::Range;
use std::rc::Rc;

use raft::eraftpb::{Entry, Message, MessageType};
use streambus_metadata::{
    Command, Delta, Image, JoinRequest, Member, MetadataIndex, NodeAvailability, NodeFile, NodeId,
    Refusal, apply_within, next_voter,
};
use streambus_shards::{now, yield_if_needed};

use super::controller_state::{BALANCE_EVERY, FenceChange};
use super::{PendingAnswer, Quorum, encode};
use crate::controller::too_large;

/// A large delta is split into entries of at most this fraction of a log file. By default an entry
/// then changes about 600 partitions, which a core absorbs without a long pause.
const PIECES_PER_FILE: usize = 512;
/// An observer may become a voter if it lags by at most this many committed entries.
const ENTRIES_BEHIND_MAX: u64 = 100;

/// The result of deciding a command.
pub(super) struct CommandOutcome {
    /// The entry that must be committed before the command is answered.
    answer_after: MetadataIndex,
    /// `None` if the command was accepted.
    refusal: Option<Refusal>,
}

impl CommandOutcome {
    fn refused(answer_after: MetadataIndex, refusal: Refusal) -> CommandOutcome {
        CommandOutcome {
            answer_after,
            refusal: Some(refusal),
        }
    }
}

/// A command cannot be decided now, and nothing has changed. The caller tries again later.
#[derive(Debug)]
pub(super) struct CommandDeferred;

impl Quorum {
    /// Runs the controller's own duties: handles heartbeats, fences and unfences nodes, promotes
    /// observers, and balances the cluster. Other nodes discard the heartbeats.
    pub(super) fn supervise_nodes(&mut self) {
        self.update_controller_state();
        let heard = self.handle.take_heartbeats();
        if let Some(version) = self.migrates_to {
            return self.propose_migration(version);
        }
        let Some(controller) = &mut self.controller_state else {
            return;
        };
        let is_balance_due = controller.next_balance <= now();
        let disks = heard
            .iter()
            .filter_map(|one| controller.slow_disk_command(one));
        let mut commands: Vec<Command> = disks.collect();
        commands.extend(controller.lease_length_command());
        commands.extend(controller.polls.close_command(&controller.image));
        let file = self.handle.file().clone();
        let mut fences = controller.update_sessions(self.handle.own().node, heard, is_balance_due);
        let handle = &self.handle;
        let has_ended = |member: &Member| {
            let address = handle.address(member.raft_id);
            address.is_some_and(|address| handle.has_ended(&address))
        };
        fences.extend(
            controller.fences_for_ended_nodes(handle.rules().heartbeat_every * 2, has_ended),
        );
        for FenceChange {
            node,
            broker_epoch,
            is_fenced,
        } in fences
        {
            let command = Command::SetFenced {
                node,
                broker_epoch,
                is_fenced,
            };
            // A deferred command is made again in a later call.
            if is_fenced {
                self.decide_for_all_partitions(command, &file);
            } else {
                let _ = self.decide(&command, &file);
            }
        }
        for command in commands {
            // The next heartbeat tries again.
            let _ = self.decide(&command, &file);
        }
        self.promote_observer_if_needed();
        if is_balance_due {
            self.balance_cluster(&file);
        }
        // Raft accepts no proposal during a transfer, so a node that keeps running tries seldom.
        if is_balance_due || self.handle.should_resign() {
            self.transfer_controller_if_needed();
        }
    }

    /// Starts due reassignments, elects preferred leaders, and forgets deleted topics. This waits
    /// while a node is being fenced.
    fn balance_cluster(&mut self, file: &NodeFile) {
        let Some(controller) = &mut self.controller_state else {
            return;
        };
        if controller.walks.fencing().is_some() {
            return;
        }
        controller.next_balance = now() + BALANCE_EVERY;
        let forgotten = controller.topics_to_forget();
        let rebalancer = &mut controller.rebalancer;
        rebalancer.usage = self.handle.usage.take();
        let rebalance = rebalancer.next(&controller.image, file, now().since_start());
        if rebalancer.wants_usage {
            self.handle.usage_wanted.notify_one();
        }
        for command in rebalance {
            if self.decide(&command, file).is_err() {
                // The next plan includes the reassignments that are dropped here.
                break;
            }
        }
        // These two commands are refused if there is nothing to do.
        self.decide_for_all_partitions(Command::BalanceLeaders, file);
        let _ = self.decide(&Command::SpreadInternalTopics, file);
        if let Some(ids) = forgotten {
            let _ = self.decide(&Command::ForgetTopics { ids }, file);
        }
    }

    /// Transfers the controller's role if this node stops, is stuck, or is less available than
    /// another voter, as in maintenance. Of the more available voters, the longest log wins.
    fn transfer_controller_if_needed(&mut self) {
        let raft = &self.raft.raft;
        if self.controller_state.is_none() || raft.lead_transferee.is_some() {
            return;
        }
        let image = self.image.borrow();
        let others = image.voters().iter();
        let own = match image.voter_availability(self.handle.own().node) {
            _ if self.handle.should_resign() => NodeAvailability::OutOfService,
            // This node has just started, and its first heartbeat will unfence it.
            NodeAvailability::OutOfService => return,
            availability => availability,
        };
        let others = others
            .filter(|voter| voter.raft_id != raft.id && image.voter_availability(voter.node) < own);
        let log_end = |id| raft.prs().get(id).map_or(0, |progress| progress.matched);
        let next = others.max_by_key(|voter| log_end(voter.raft_id));
        let next = next.map(|voter| voter.raft_id);
        drop(image);
        if let Some(next) = next {
            self.with_raft(|raft| raft.transfer_leader(next));
        }
    }

    /// Promotes an observer that has caught up, if the cluster needs more voters.
    fn promote_observer_if_needed(&mut self) {
        let Some(controller) = &self.controller_state else {
            return;
        };
        let raft = &self.raft.raft;
        let is_current = |member: &Member| {
            let progress = raft.prs().get(member.raft_id);
            let log_end = progress.map_or(0, |progress| progress.matched);
            log_end + ENTRIES_BEHIND_MAX >= raft.raft_log.committed
        };
        let voters_max = self.handle.rules().voters_max;
        if let Some(raft_id) = next_voter(&controller.image, voters_max, is_current) {
            let file = self.handle.file().clone();
            // A deferred command is made again in a later call.
            let _ = self.decide(&Command::Promote { raft_id }, &file);
        }
    }

    /// Writes the address of a member to the metadata, if the member has given a new one.
    pub(super) fn record_new_addresses(&mut self) {
        let Some(controller) = &self.controller_state else {
            return;
        };
        let moved = controller.image.members().find_map(|member| {
            let address = self.handle.current_address(member);
            (address != member.address).then(|| JoinRequest {
                node: Some(member.node),
                raft_id: member.raft_id,
                address,
                advertised: Vec::new(),
            })
        });
        if let Some(moved) = moved {
            let file = self.handle.file().clone();
            // A deferred command is made again at the next tick.
            let _ = self.decide(&Command::Join(moved), &file);
        }
    }

    /// Decides the queued commands if this node is the controller, and forwards them otherwise.
    pub(super) async fn serve_commands(&mut self) {
        let handle = Rc::clone(&self.handle);
        let commands = handle.commands();
        while let Some(next) = commands.take_next() {
            if self.controller_state.is_none() {
                if let Some(unsent) = handle.forward_command(next) {
                    commands.put_back(unsent);
                    return;
                }
                continue;
            }
            let Ok(outcome) = self.decide(&next.command, &next.file) else {
                commands.put_back(next);
                return;
            };
            self.answers.push_back(PendingAnswer {
                after: outcome.answer_after.0,
                slot: next.answer,
                refusal: outcome.refusal,
            });
            // After a failover, each core of each node has a command of many partitions.
            yield_if_needed().await;
        }
        let applied = self.image.borrow().index();
        self.send_due_refusals(applied);
    }

    /// Refuses the commands that have waited too long for a reachable controller.
    pub(super) fn expire_commands(&mut self) {
        if self.controller_state.is_none() {
            let voters = self.image.borrow().voters().len();
            let limit = self.handle.network().timeouts().command;
            self.handle.commands().expire(limit, || {
                format!("the cluster has no controller: fewer than {} of its {voters} voters reach each other; start them, or check the network between them", voters / 2 + 1)
            });
        }
    }

    /// How many partitions one step of a walk covers. With the default size of the log, a step
    /// takes a few milliseconds.
    fn partitions_at_once(&self) -> usize {
        (self.raft.store().entry_bytes_max() >> 11).clamp(16, 512)
    }

    /// Decides a command that visits all partitions. With many partitions, this only queues a walk:
    /// see [`super::walks`].
    fn decide_for_all_partitions(&mut self, command: Command, file: &NodeFile) {
        let count = self.partitions_at_once();
        match &mut self.controller_state {
            Some(controller) if controller.image.partition_count() > count => {
                controller.walks.add(command, &controller.image);
            }
            _ => drop(self.decide(&command, file)),
        }
    }

    /// Decides the next range of partitions of the first queued walk. Returns whether it did.
    pub(super) fn advance_walk(&mut self) -> bool {
        let count = self.partitions_at_once();
        let next = self.controller_state.as_mut();
        let Some((command, range)) = next.and_then(|it| it.walks.next_step(&it.image, count))
        else {
            return false;
        };
        let end = range.end;
        let file = self.handle.file().clone();
        let is_decided = self.decide_within(&command, &file, range).is_ok();
        if let Some(controller) = self.controller_state.as_mut().filter(|_| is_decided) {
            controller.walks.advance(&controller.image, end);
        }
        is_decided
    }

    /// Decides a command, and proposes its delta to Raft.
    ///
    /// # Errors
    /// If this node is not the controller or migrates, a node is being fenced, another change of
    /// the members is uncommitted, or Raft accepts no proposal now.
    pub(super) fn decide(
        &mut self,
        command: &Command,
        file: &NodeFile,
    ) -> Result<CommandOutcome, CommandDeferred> {
        let controller = self.controller_state.as_ref().ok_or(CommandDeferred)?;
        if controller.walks.fencing().is_some() || self.migrates_to.is_some() {
            return Err(CommandDeferred);
        }
        self.decide_within(command, file, 0..usize::MAX)
    }

    /// As [`Quorum::decide`], for a range of the cluster's partitions, and also during a fencing.
    fn decide_within(
        &mut self,
        command: &Command,
        file: &NodeFile,
        range: Range<usize>,
    ) -> Result<CommandOutcome, CommandDeferred> {
        let controller = self.controller_state.as_ref().ok_or(CommandDeferred)?;
        let is_applied = |image: &Image| {
            controller.image.voters() == image.voters()
                && controller.image.observers() == image.observers()
        };
        if command.changes_members() && !is_applied(&self.image.borrow()) {
            // Raft allows one change of the members at a time. With two changes in flight, the old
            // majority and the new majority might not overlap.
            return Err(CommandDeferred);
        }
        let last = controller.image.index();
        let node = self.handle.own().node;
        if *command == (Command::SetVote { node, votes: false }) {
            return Ok(CommandOutcome::refused(
                last,
                controller_must_stay_voter(node),
            ));
        }
        match apply_within(&controller.image, command, file, range) {
            Ok(delta) => self.propose(delta),
            Err(refusal) => Ok(CommandOutcome::refused(last, refusal)),
        }
    }

    /// Proposes a delta to Raft. The delta must follow the controller's image.
    pub(super) fn propose(&mut self, delta: Delta) -> Result<CommandOutcome, CommandDeferred> {
        let controller = self.controller_state.as_mut().ok_or(CommandDeferred)?;
        let last = controller.image.index();
        let bytes_max = self.raft.store().entry_bytes_max();
        let pieces = delta.into_pieces(bytes_max / PIECES_PER_FILE);
        let entry = |piece| Entry {
            data: encode(piece).into(),
            ..Entry::default()
        };
        let entries: Vec<Entry> = pieces.iter().map(entry).collect();
        if entries.iter().any(|entry| entry.data.len() > bytes_max) {
            return Ok(CommandOutcome::refused(last, too_large()));
        }
        // Raft accepts all entries of one proposal, or none.
        let proposal = Message {
            msg_type: MessageType::MsgPropose,
            from: self.raft.raft.id,
            entries: entries.into(),
            ..Message::default()
        };
        self.raft.step(proposal).map_err(|_| CommandDeferred)?;
        for piece in &pieces {
            controller.absorb_proposed(piece);
        }
        let last = controller.image.index();
        assert_eq!(
            self.raft.raft.raft_log.last_index(),
            last.0,
            "only the controller adds entries"
        );
        Ok(CommandOutcome {
            answer_after: last,
            refusal: None,
        })
    }
}

/// The refusal to demote the controller to an observer. Raft would let the demoted node keep its
/// role, so another node must take over first.
fn controller_must_stay_voter(NodeId(node): NodeId) -> Refusal {
    use streambus_proto::error_code::ErrorCode::InvalidRequest;
    let message = format!(
        "node {node} is the controller; `streambus cluster maintenance {node}` lets another node take over"
    );
    Refusal::new(InvalidRequest, message)
}
