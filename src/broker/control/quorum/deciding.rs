//! What the controller decides: the commands of all nodes, and those that it makes by itself.

use std::ops::Range;
use std::rc::Rc;

use raft::eraftpb::{Entry, Message, MessageType};
use streambus_metadata::{
    Command, Image, JoinRequest, Member, MetadataIndex, NodeAvailability, NodeFile, NodeId,
    Refusal, apply_within, next_voter,
};
use streambus_shards::{now, yield_if_needed};

use super::leading::{BALANCE_EVERY, ControllerState};
use super::{PendingAnswer, Quorum, encode};
use crate::controller::too_large;

/// A large delta is split into pieces, and this many pieces fill a log file. By default a piece
/// then changes about 600 partitions, which a core absorbs without a long pause.
const PIECES_PER_FILE: usize = 512;
/// An observer may get a vote if it lacks no more entries than this.
const ENTRIES_BEHIND_MAX: u64 = 100;

impl Quorum {
    /// Does what the controller does unasked.
    pub(super) fn look_after_nodes(&mut self) {
        self.note_role();
        let heard = self.handle.take_heartbeats();
        let Some(leading) = &mut self.leading else {
            return;
        };
        let is_due = leading.next_balance <= now();
        let disks = heard.iter().filter_map(|one| leading.judge_disk(one));
        let mut commands: Vec<Command> = disks.collect();
        commands.extend(leading.record_lease());
        commands.extend(leading.polls.due(&leading.image));
        let file = self.handle.file().clone();
        let mut fences = leading.fences(self.handle.own().node, heard, is_due);
        let handle = &self.handle;
        let has_ended = |member: &Member| {
            let address = handle.address(member.raft_id);
            address.is_some_and(|address| handle.has_ended(&address))
        };
        fences.extend(leading.ended(handle.rules().heartbeat_every * 2, has_ended));
        for (node, broker_epoch, is_fenced) in fences {
            let command = Command::SetFenced {
                node,
                broker_epoch,
                is_fenced,
            };
            // If Raft does not accept it now, the next look tries again.
            if is_fenced {
                self.decide_for_all(command, &file);
            } else {
                let _ = self.decide(&command, &file);
            }
        }
        for command in commands {
            // The next heartbeat tries again.
            let _ = self.decide(&command, &file);
        }
        self.look_for_voters();
        let is_free = |it: &&mut ControllerState| is_due && it.walks.fencing().is_none();
        if let Some(leading) = self.leading.as_mut().filter(is_free) {
            leading.next_balance = now() + BALANCE_EVERY;
            let forgotten = leading.forgotten();
            let rebalancer = &mut leading.rebalancer;
            rebalancer.usage = self.handle.usage.take();
            let rebalance = rebalancer.next(&leading.image, &file, now().since_start());
            if rebalancer.wants_usage {
                self.handle.usage_wanted.notify_one();
            }
            for command in rebalance {
                if self.decide(&command, &file).is_err() {
                    // The next plan has what is dropped here.
                    break;
                }
            }
            // They are refused if there is nothing to do.
            self.decide_for_all(Command::BalanceLeaders, &file);
            let _ = self.decide(&Command::SpreadInternalTopics, &file);
            if let Some(ids) = forgotten {
                let _ = self.decide(&Command::ForgetTopics { ids }, &file);
            }
        }
        // Nothing is decided during an attempt, so a node that goes on running tries seldom.
        if is_due || self.handle.resigns() {
            self.resign_if_asked();
        }
    }

    /// Lets the voter with the most entries become the controller, if this node stops, is stuck, or
    /// should get less work.
    fn resign_if_asked(&mut self) {
        let raft = &self.raft.raft;
        if self.leading.is_none() || raft.lead_transferee.is_some() {
            return;
        }
        let image = self.image.borrow();
        let others = image.voters().iter();
        let own = match image.voter_availability(self.handle.own().node) {
            _ if self.handle.resigns() => NodeAvailability::OutOfService,
            // It has just started.
            NodeAvailability::OutOfService => return,
            availability => availability,
        };
        let others = others
            .filter(|voter| voter.raft_id != raft.id && image.voter_availability(voter.node) < own);
        let has = |id| raft.prs().get(id).map_or(0, |progress| progress.matched);
        let next = others.max_by_key(|voter| has(voter.raft_id));
        let next = next.map(|voter| voter.raft_id);
        drop(image);
        if let Some(next) = next {
            self.call(|raft| raft.transfer_leader(next));
        }
    }

    /// Gives an observer a vote if the cluster needs more voters.
    fn look_for_voters(&mut self) {
        let Some(leading) = &self.leading else { return };
        let raft = &self.raft.raft;
        let is_current = |member: &Member| {
            let progress = raft.prs().get(member.raft_id);
            let has = progress.map_or(0, |progress| progress.matched);
            has + ENTRIES_BEHIND_MAX >= raft.raft_log.committed
        };
        let voters_max = self.handle.rules().voters_max;
        if let Some(raft_id) = next_voter(&leading.image, voters_max, is_current) {
            let file = self.handle.file().clone();
            // The next look tries again.
            let _ = self.decide(&Command::Promote { raft_id }, &file);
        }
    }

    /// Writes the address of a member to the metadata, if it calls from a new one.
    pub(super) fn look_for_new_addresses(&mut self) {
        let Some(leading) = &self.leading else { return };
        let moved = leading.image.members().find_map(|member| {
            let address = self.handle.present_address(member);
            (address != member.address).then(|| JoinRequest {
                node: Some(member.node),
                raft_id: member.raft_id,
                address,
                advertised: Vec::new(),
            })
        });
        if let Some(moved) = moved {
            let file = self.handle.file().clone();
            // The next look tries again.
            let _ = self.decide(&Command::Join(moved), &file);
        }
    }

    /// Decides the commands of this node and of others, or sends them to the controller.
    pub(super) async fn serve_commands(&mut self) {
        let handle = Rc::clone(&self.handle);
        let controller = handle.controller();
        while let Some(next) = controller.next() {
            if self.leading.is_none() {
                if let Some(next) = handle.pass_on(next) {
                    controller.put_back(next);
                    return;
                }
                continue;
            }
            let Ok((after, refusal)) = self.decide(&next.command, &next.file) else {
                // Too much is not committed yet.
                controller.put_back(next);
                return;
            };
            self.answers.push_back(PendingAnswer {
                after: after.0,
                slot: next.answer,
                refusal,
            });
            // After a failover, each core of each node has a command of many partitions.
            yield_if_needed().await;
        }
        let applied = self.image.borrow().index();
        self.answer_up_to(applied);
    }

    pub(super) fn expire_commands(&mut self) {
        if self.leading.is_none() {
            let voters = self.image.borrow().voters().len();
            let limit = self.handle.network().timeouts().command;
            self.handle.controller().expire(limit, || {
                format!("the cluster has no controller: fewer than {} of its {voters} voters reach each other; start them, or check the network between them", voters / 2 + 1)
            });
        }
    }

    /// The partitions of one step of a walk. With the default log, it takes a few milliseconds.
    fn partitions_at_once(&self) -> usize {
        (self.raft.store().entry_bytes_max() >> 11).clamp(16, 512)
    }

    /// Decides a command that looks at all partitions, or begins a walk if they are many.
    fn decide_for_all(&mut self, command: Command, file: &NodeFile) {
        let count = self.partitions_at_once();
        match &mut self.leading {
            Some(leading) if leading.image.partition_count() > count => {
                leading.walks.add(command, &leading.image);
            }
            _ => drop(self.decide(&command, file)),
        }
    }

    /// Decides the next range of a walk. Returns whether it did.
    pub(super) fn walk_on(&mut self) -> bool {
        let count = self.partitions_at_once();
        let next = self.leading.as_mut();
        let Some((command, range)) = next.and_then(|it| it.walks.next(&it.image, count)) else {
            return false;
        };
        let end = range.end;
        let file = self.handle.file().clone();
        let is_decided = self.decide_within(&command, &file, range).is_ok();
        if let Some(leading) = self.leading.as_mut().filter(|_| is_decided) {
            leading.walks.decided(&leading.image, end);
        }
        is_decided
    }

    /// Decides a command. Returns the entry that must be committed before the answer, and the
    /// refusal. Fails if Raft accepts no entry now.
    pub(super) fn decide(
        &mut self,
        command: &Command,
        file: &NodeFile,
    ) -> Result<(MetadataIndex, Option<Refusal>), ()> {
        if self.leading.as_ref().ok_or(())?.walks.fencing().is_some() {
            return Err(());
        }
        self.decide_within(command, file, 0..usize::MAX)
    }

    fn decide_within(
        &mut self,
        command: &Command,
        file: &NodeFile,
        range: Range<usize>,
    ) -> Result<(MetadataIndex, Option<Refusal>), ()> {
        let leading = self.leading.as_mut().ok_or(())?;
        let is_applied = |image: &Image| {
            leading.image.voters() == image.voters()
                && leading.image.observers() == image.observers()
        };
        if command.changes_members() && !is_applied(&self.image.borrow()) {
            // Two majorities might not share a node if two changes were under way.
            return Err(());
        }
        let last = leading.image.index();
        let node = self.handle.own().node;
        if *command == (Command::SetVote { node, votes: false }) {
            return Ok((last, Some(keeps_its_vote(node))));
        }
        let delta = match apply_within(&leading.image, command, file, range) {
            Ok(delta) => delta,
            Err(refusal) => return Ok((last, Some(refusal))),
        };
        let bytes_max = self.raft.store().entry_bytes_max();
        let pieces = delta.into_pieces(bytes_max / PIECES_PER_FILE);
        let entry = |piece| Entry {
            data: encode(piece).into(),
            ..Entry::default()
        };
        let entries: Vec<Entry> = pieces.iter().map(entry).collect();
        if entries.iter().any(|entry| entry.data.len() > bytes_max) {
            return Ok((last, Some(too_large())));
        }
        // Raft accepts all entries of one proposal, or none.
        let proposal = Message {
            msg_type: MessageType::MsgPropose,
            from: self.raft.raft.id,
            entries: entries.into(),
            ..Message::default()
        };
        self.raft.step(proposal).map_err(|_| ())?;
        for piece in &pieces {
            leading.decided(piece);
        }
        let last = leading.image.index();
        assert_eq!(
            self.raft.raft.raft_log.last_index(),
            last.0,
            "only the controller adds entries"
        );
        Ok((last, None))
    }
}

/// Raft lets a leader without a vote go on leading, so another node must take over first.
fn keeps_its_vote(NodeId(node): NodeId) -> Refusal {
    use streambus_proto::error_code::ErrorCode::InvalidRequest;
    let message = format!(
        "node {node} is the controller; `streambus cluster maintenance {node}` lets another node take over"
    );
    Refusal::new(InvalidRequest, message)
}
