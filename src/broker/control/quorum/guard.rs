//! Checks each message of another node before Raft sees it.
//!
//! Raft trusts its peers: it panics on a message that no correct node sends, and it stores entries
//! without reading them. It also assumes that no voter forgets a vote or an entry. A data directory
//! that was restored from a backup breaks that assumption, and nothing in the directory shows that.
//!
//! * After its start, a node becomes the controller only if all voters agree, until
//!   `cluster.restart_wait_ms` is over. Otherwise a restored voter could help a lagging one to a
//!   majority, and committed entries would be lost.
//! * A node that has lost entries reports that to the controller, and gets them again.
//! * If the histories have split anyway, the node outside the majority stops before it
//!   stores an entry: see [`super::history`].

#[cfg(test)]
mod tests;

use std::time::Duration;

use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, Raft, StateRole};
use streambus_planted as planted;
use streambus_shards::{Instant, now};

use super::history::{self, History, HistoryFault};
use super::store::Store;

/// How long the controller may take to notice that this node has lost entries. A controller of an
/// earlier release never notices.
const RESENT_WITHIN: Duration = Duration::from_secs(5);
/// The time between two warnings about malformed messages.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// The highest term. At one election a millisecond, it is reached after 9,000 years.
const TERM_MAX: u64 = 1 << 48;

/// The filter between the network and Raft.
pub(super) struct MessageGuard {
    history: History,
    /// Until when this node needs the pre-votes of all voters. `None` once it has had a controller.
    needs_all_until: Option<Instant>,
    /// The granted pre-votes that are held back until all voters agree. At most one of each voter.
    held: Vec<Message>,
    /// The highest committed index that this node once acknowledged, and then found missing.
    lost_index: u64,
    /// Since when the controller believes that this node has entries which it has lost.
    lost_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl MessageGuard {
    /// Creates the guard when the node starts.
    pub(super) fn new(raft: &Raft<Store>, restart_wait: Duration) -> MessageGuard {
        // A new cluster has nothing to lose.
        let mut waits = raft.raft_log.last_index() > 0;
        if planted::on("elect-without-all-voters") {
            waits = false;
        }
        MessageGuard {
            history: History::default(),
            needs_all_until: waits.then(|| now() + restart_wait),
            held: Vec::new(),
            lost_index: 0,
            lost_since: None,
            warned_at: None,
        }
    }

    /// Passes a message to Raft if it passes all checks. `None` stands for undecodable bytes.
    ///
    /// # Errors
    /// Why this node can't take part in its cluster, with the remedy. Nothing of the message is
    /// stored.
    pub(super) fn step(
        &mut self,
        raft: &mut Raft<Store>,
        message: Option<Message>,
    ) -> Result<(), String> {
        let sound = message.filter(|message| is_well_formed(raft, message));
        let taken = sound.map_or(Err(HistoryFault::Malformed), |one| self.dispatch(raft, one));
        if raft.leader_id != INVALID_ID {
            self.needs_all_until = None;
        }
        match taken {
            Ok(()) => Ok(()),
            Err(HistoryFault::Malformed) => {
                if self.warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                    self.warned_at = Some(now());
                    tracing::warn!(
                        "dropped a message that is malformed, or is for a node that had this address before"
                    );
                }
                Ok(())
            }
            Err(fault) => Err(fault.to_string()),
        }
    }

    /// Applies the checks for the type of a well-formed message. Then drops or steps it.
    fn dispatch(&mut self, raft: &mut Raft<Store>, message: Message) -> Result<(), HistoryFault> {
        let log = &raft.raft_log;
        let lacks_entries = log.last_index() < self.lost_index;
        match message.msg_type {
            // A node that was removed must not end the term of the controller.
            MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse
                if raft.prs().get(message.from).is_none() =>
            {
                return Ok(());
            }
            // For a message of an old term, Raft answers with its own term and reads nothing else.
            _ if message.term < raft.term => {}
            MessageType::MsgAppend | MessageType::MsgSnapshot => {
                return self.step_append(raft, message);
            }
            MessageType::MsgHeartbeat => return self.step_heartbeat(raft, message),
            MessageType::MsgAppendResponse if raft.state == StateRole::Leader => {
                self.history = History::default();
                return step_append_response(raft, message);
            }
            // A candidate gets no vote if it lacks entries that this node knows to be committed.
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
                if message.index < self.lost_index || history::lacks_committed(raft, &message) =>
            {
                return Ok(());
            }
            // A node that has lost entries must not become the controller.
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgTimeoutNow
                if lacks_entries =>
            {
                return Ok(());
            }
            MessageType::MsgRequestPreVoteResponse if !message.reject => {
                self.count_pre_vote(raft, message);
                return Ok(());
            }
            // A candidate asks for votes only after it has stored its log.
            MessageType::MsgRequestVoteResponse if log.persisted != log.last_index() => {
                return Ok(());
            }
            _ => {}
        }
        pass_to_raft(raft, message);
        Ok(())
    }

    /// Passes entries or a snapshot to Raft, if they continue this node's history.
    fn step_append(
        &mut self,
        raft: &mut Raft<Store>,
        message: Message,
    ) -> Result<(), HistoryFault> {
        let Some(checked) = self.history.check(raft, &message)? else {
            return Ok(());
        };
        let sent = raft.msgs.len();
        pass_to_raft(raft, message);
        // Acknowledge only what was compared. Raft would acknowledge all that is committed here:
        // 1. This node has committed up to entry 20, and its history differs from entry 15 on.
        // 2. The controller sends the entries 10 to 12, which match.
        // 3. If Raft acknowledged 20, the controller would never send entry 15 to show the split.
        for answer in raft.msgs.iter_mut().skip(sent) {
            if answer.msg_type == MessageType::MsgAppendResponse && !answer.reject {
                answer.index = answer.index.min(checked);
            }
        }
        Ok(())
    }

    /// Passes a Raft heartbeat on, and detects lost entries. The heartbeat names the last committed
    /// entry that this node has acknowledged. If the log ends before that entry, a rejection makes
    /// the controller send the missing entries again.
    fn step_heartbeat(
        &mut self,
        raft: &mut Raft<Store>,
        mut message: Message,
    ) -> Result<(), HistoryFault> {
        let log = &raft.raft_log;
        let confirmed = message.commit;
        let last = log.last_index();
        let rejection = Message {
            msg_type: MessageType::MsgAppendResponse,
            to: message.from,
            from: raft.id,
            term: message.term,
            reject: true,
            index: confirmed,
            reject_hint: last,
            ..Message::default()
        };
        if !log.match_term(confirmed, message.term) {
            // A restored log may have another entry at that index, which must not be committed.
            // The next append carries the commit index too.
            message.commit = 0;
        }
        pass_to_raft(raft, message);
        if confirmed <= last {
            self.lost_since = None;
            return Ok(());
        }
        self.lost_index = self.lost_index.max(confirmed);
        let since = *self.lost_since.get_or_insert_with(|| {
            tracing::warn!(
                confirmed,
                last,
                "this node has lost metadata entries, so its data directory is an older copy; it copies them again"
            );
            now()
        });
        if since.elapsed() >= RESENT_WITHIN {
            return Err(HistoryFault::Lost { confirmed, last });
        }
        raft.msgs.push(rejection);
        Ok(())
    }

    /// Passes a granted pre-vote to Raft. Soon after a start, holds it until all voters have
    /// agreed.
    fn count_pre_vote(&mut self, raft: &mut Raft<Store>, granted: Message) {
        if self.needs_all_until.is_none_or(|until| until <= now()) {
            return pass_to_raft(raft, granted);
        }
        let voters = raft.prs().conf().to_conf_state().voters;
        self.held
            .retain(|held| held.from != granted.from && held.term == granted.term);
        if voters.contains(&granted.from) {
            self.held.push(granted);
        }
        if self.held.len() + 1 >= voters.len() {
            for held in self.held.drain(..) {
                pass_to_raft(raft, held);
            }
        }
    }
}

fn pass_to_raft(raft: &mut Raft<Store>, message: Message) {
    // An error means that the sender is not in this node's Raft configuration.
    let _ = raft.step(message);
}

/// On the controller, passes a node's response to an append to Raft.
fn step_append_response(raft: &mut Raft<Store>, answer: Message) -> Result<(), HistoryFault> {
    let is_current = answer.term == raft.term;
    let last = raft.raft_log.last_index();
    if is_current && answer.index > last {
        return Err(HistoryFault::Malformed);
    }
    let progress = raft.mut_prs().get_mut(answer.from);
    // Normally a node's log never ends before what the node has acknowledged.
    match progress.filter(|known| is_current && answer.reject && answer.reject_hint < known.matched)
    {
        // The node has lost acknowledged entries. Raft by itself would never send them again.
        Some(progress) => {
            progress.become_probe();
            progress.matched = 0;
            progress.next_idx = answer.reject_hint + 1;
        }
        None => pass_to_raft(raft, answer),
    }
    Ok(())
}

/// Whether a correct node could have sent this message, regardless of the content of the logs.
fn is_well_formed(raft: &Raft<Store>, message: &Message) -> bool {
    let is_between_nodes = matches!(
        message.msg_type,
        MessageType::MsgAppend
            | MessageType::MsgAppendResponse
            | MessageType::MsgSnapshot
            | MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgTimeoutNow
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
    );
    is_between_nodes
        && message.to == raft.id
        && ![INVALID_ID, raft.id].contains(&message.from)
        && (1..=TERM_MAX).contains(&message.term)
        && message.request_snapshot == 0
}
