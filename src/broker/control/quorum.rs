//! The controller of a cluster: Raft over the metadata log.
//!
//! Each voter runs [`Quorum::run`] on its control thread. The voter that Raft elects decides
//! commands on an image that includes its own uncommitted deltas. This image is dropped with the
//! leadership. Other nodes send their commands to it. A delta is applied on every node when it is
//! committed, and a command is answered when the node that received it has absorbed the delta.

mod callers;
mod deciding;
mod events;
mod forwarding;
mod guard;
mod handle;
mod heartbeats;
mod history;
mod inbox;
mod leading;
mod message;
mod metrics;
mod pings;
mod polls;
mod publisher;
mod reach;
mod rebalancer;
mod search;
mod serving;
mod session;
mod store;
#[cfg(test)]
mod tests;
mod walks;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{ConfChange, ConfChangeType, Entry, Message, MessageType, Snapshot};
use raft::{RawNode, ReadState, SnapshotStatus, StateRole, Storage as _};
use streambus_metadata::{
    Change, Decision, Delta, Image, Member, MetadataIndex, RecordError, Refusal,
};
use streambus_shards::sync::{Slot, either};
use streambus_shards::{Instant, now, rng_u64, sleep, yield_if_needed, yield_now};
use streambus_storage::StorageError;
use streambus_storage::journal::{EntryId, Journal};
use streambus_telemetry::{Health, Registry};

use super::log::LogError;
use guard::MessageGuard;
pub use handle::{ClusterRules, OwnNode, QuorumHandle};
pub use heartbeats::{Leaseholder, QuorumState};
use leading::ControllerState;
use metrics::QuorumReport;
pub use rebalancer::Rebalancer;
pub use search::SearchEnd;
use store::Store;

/// Raft counts time in ticks. A leader sends heartbeats with each.
const TICK: Duration = Duration::from_millis(50);
/// Voters that notice the end of a controller stand for election at different times.
const STANDS_WITHIN_MS: u64 = 100;
/// The most bytes of entries in one message.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// The most bytes of entries that are not committed. Further commands wait.
const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Other tasks run after entries of this size, which take about a millisecond.
const APPLIED_BYTES_AT_ONCE: usize = 16 << 10;
/// How long a node may take to install a snapshot. Then Raft looks whether it has it.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(1);

/// An answer that is true once an entry is committed.
struct PendingAnswer {
    /// The index of the entry.
    after: u64,
    slot: Rc<Slot<Decision>>,
    /// `None` for the delta of that entry.
    refusal: Option<Refusal>,
}

/// One node's part in Raft.
pub struct Quorum {
    raft: RawNode<Store>,
    guard: MessageGuard,
    handle: Rc<QuorumHandle>,
    /// As of the last applied entry.
    image: Rc<RefCell<Image>>,
    leading: Option<ControllerState>,
    answers: VecDeque<PendingAnswer>,
    next_tick: Instant,
    /// When to stand for election, because the controller's process has ended.
    stands_at: Option<Instant>,
    /// Whether to stand once more after that, because the votes may split.
    stands_again: bool,
    /// The nodes that a snapshot was sent to, with the time. Raft sends them nothing else until the
    /// snapshot is reported as delivered, and the snapshot may be lost.
    snapshots: Vec<(u64, Instant)>,
    report: QuorumReport,
}

impl Quorum {
    /// Continues from the journal. The handle's image has all entries that were committed when it
    /// was last written.
    pub fn new(handle: Rc<QuorumHandle>, journal: Journal, registry: &Registry) -> Quorum {
        let image = handle.image();
        let applied = image.borrow().index().0;
        handle.applied(journal.term(applied).unwrap_or(0));
        let store = Store::new(journal, Rc::clone(&image));
        let config = raft::Config {
            id: handle.own().raft_id,
            election_tick: election_ticks(handle.rules()),
            heartbeat_tick: 1,
            applied,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            check_quorum: true,
            pre_vote: true,
            max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
            max_committed_size_per_ready: MESSAGE_BYTES_MAX,
            ..raft::Config::default()
        };
        // Raft's own log output is discarded: `note_role` logs its events.
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&config, store, &log);
        let raft = raft.expect("the settings are sound, and the journal was read");
        let mut quorum = Quorum {
            guard: MessageGuard::new(&raft.raft, handle.rules().restart_wait),
            report: QuorumReport::new(registry, handle.own().node),
            raft,
            handle,
            image,
            leading: None,
            answers: VecDeque::new(),
            next_tick: now() + TICK,
            stands_at: None,
            stands_again: false,
            snapshots: Vec::new(),
        };
        quorum.draw_timeout();
        quorum
    }

    /// Takes part until [`QuorumHandle::close`], and returns `None` then. Otherwise returns why the
    /// process must end: the disk fails, a core is stuck for good, or another version wrote
    /// something that this one cannot read.
    pub async fn run(
        mut self,
        mut scrub: super::MetadataScrub,
        health: Arc<Health>,
    ) -> Option<String> {
        if let [only] = self.image.borrow().voters()
            && only.raft_id == self.id()
        {
            // There is nobody to wait for. An error means that entries must be applied first.
            let _ = self.raft.campaign();
        }
        while !self.handle.is_closed() {
            let handle = Rc::clone(&self.handle);
            let came = handle.came();
            self.tick();
            // A tick may have counted all partitions.
            yield_if_needed().await;
            if let Err(failed) = self.take_messages().and_then(|()| handle.check_cores()) {
                return Some(failed);
            }
            self.look_after_nodes();
            self.serve_commands().await;
            let has_walked = self.walk_on();
            if self.raft.has_ready() {
                health.note_metadata_write();
                if let Err(failed) = self.carry_out().await {
                    return Some(failed);
                }
                health.note_metadata_write();
                continue;
            }
            if has_walked {
                yield_now().await;
                continue;
            }
            if let Err(error) = self.raft.mut_store().scrub(&mut scrub).await {
                return Some(failed(error));
            }
            let left = self.next_tick.since(now());
            either(came, sleep(left)).await;
            let late = self.next_tick.elapsed();
            if let Some(leading) = self
                .leading
                .as_mut()
                .filter(|_| late > TICK && !left.is_zero())
            {
                leading.stood_still(late);
            }
        }
        self.raft.mut_store().close().await;
        None
    }

    fn id(&self) -> u64 {
        self.raft.raft.id
    }

    /// Replaces Raft's random election timeout by one from this node's generator, which the
    /// simulator controls. Called after everything that may begin a term or a role.
    fn draw_timeout(&mut self) {
        let ticks = election_ticks(self.handle.rules()) as u64;
        let drawn = usize::try_from(ticks + rng_u64() % ticks).expect("a few ticks");
        self.raft.raft.set_randomized_election_timeout(drawn);
    }

    /// Calls Raft, and draws a new timeout if a term or a role began.
    fn call<T>(&mut self, act: impl FnOnce(&mut RawNode<Store>) -> T) -> T {
        let state = |raft: &RawNode<Store>| (raft.raft.term, raft.raft.state);
        let before = state(&self.raft);
        let done = act(&mut self.raft);
        if state(&self.raft) != before {
            self.draw_timeout();
        }
        done
    }

    fn take_messages(&mut self) -> Result<(), String> {
        for bytes in self.handle.take_messages() {
            let message = message::decode(&bytes);
            let log = &self.raft.raft.raft_log;
            let is_timeout = |message: &Message| message.msg_type == MessageType::MsgTimeoutNow;
            if message.as_ref().is_some_and(is_timeout) && log.applied() != log.committed {
                // See `tick`.
                self.handle.put_back_message(bytes);
                continue;
            }
            self.step(message)?;
        }
        Ok(())
    }

    /// Passes a message of another node to Raft. See [`MessageGuard::step`].
    fn step(&mut self, message: Option<Message>) -> Result<(), String> {
        let raft = &mut self.raft.raft;
        let before = (raft.term, raft.state);
        self.guard.step(raft, message)?;
        if (raft.term, raft.state) != before {
            self.draw_timeout();
        }
        Ok(())
    }

    /// Lets Raft count time. Not while committed entries wait: they may change the voters, and a
    /// node must not stand for election among former ones.
    fn tick(&mut self) {
        let log = &self.raft.raft.raft_log;
        if self.next_tick <= now() && log.applied() == log.committed {
            // A node that stood still does not make up for the ticks that it missed.
            self.next_tick = now() + TICK;
            self.call(RawNode::tick);
            self.ask_for_confirmation();
            self.notice_dead_controller();
            self.expire_commands();
            self.look_for_new_addresses();
            self.report.raft(&self.raft.raft);
            self.report.partitions(&self.image.borrow());
            if let Some(leading) = &mut self.leading {
                leading.events.summarize(&self.image.borrow());
            }
            let due = |(_, sent): &mut (u64, Instant)| sent.elapsed() >= SNAPSHOT_WITHIN;
            let due: Vec<(u64, Instant)> = self.snapshots.extract_if(.., due).collect();
            for (node, _) in due {
                self.call(|raft| raft.report_snapshot(node, SnapshotStatus::Finish));
            }
        }
    }

    /// Asks the voters whether this is still the controller, before it answers heartbeats. The next
    /// controller then begins to count sessions after these heartbeats were sent.
    fn ask_for_confirmation(&mut self) {
        self.note_role();
        let timeout = self.handle.rules().session_timeout;
        let leading = self.leading.as_mut();
        if let Some(round) = leading.and_then(|leading| leading.begin_round(timeout)) {
            self.raft.read_index(round.to_le_bytes().to_vec());
        }
    }

    fn answer_heartbeats(&mut self, confirmed: &[ReadState]) {
        let round = confirmed
            .last()
            .and_then(|state| state.request_ctx.first_chunk());
        if let (Some(leading), Some(round)) = (&mut self.leading, round) {
            let raft = &self.raft.raft;
            let log_end = |voter: &Member| {
                Some((
                    voter.node,
                    MetadataIndex(raft.prs().get(voter.raft_id)?.matched),
                ))
            };
            let state = QuorumState {
                controller: self.handle.own().node,
                term: raft.term,
                log_ends: leading.image.members().filter_map(log_end).collect(),
            };
            for (node, grant) in leading.confirmed(u64::from_le_bytes(*round)) {
                self.handle.grant(node, grant, &state);
            }
        }
    }

    /// Stands for election soon after the controller's process has ended, instead of after the
    /// election timeout. Each voter does so, and forgets the controller: otherwise it would refuse
    /// its vote until that timeout.
    fn notice_dead_controller(&mut self) {
        let leader = self.raft.raft.leader_id;
        let has_ended = self
            .handle
            .address(leader)
            .is_some_and(|address| self.handle.has_ended(&address));
        if leader != self.id() && has_ended {
            let term = self.raft.raft.term;
            self.raft.raft.become_follower(term, raft::INVALID_ID);
            self.draw_timeout();
            self.stands_at = Some(now() + Duration::from_millis(rng_u64() % STANDS_WITHIN_MS));
            self.stands_again = true;
        }
        if self.stands_at.is_some_and(|at| at <= now()) {
            // Voters that have split the votes must not draw the same tick again.
            let own = self.id();
            let before = |ticks: u32, voter: &Member| ticks + u32::from(voter.raft_id < own);
            let rank = self.image.borrow().voters().iter().fold(0, before);
            let again = now() + self.handle.rules().election_timeout / 4 + TICK * rank;
            self.stands_at = std::mem::take(&mut self.stands_again).then_some(again);
            // Raft would let an observer stand, and win.
            if self.raft.raft.leader_id == raft::INVALID_ID && self.raft.raft.promotable() {
                // After an error, the election timeout follows.
                let _ = self.call(RawNode::campaign);
            }
        }
    }

    /// Begins to lead once everything of earlier terms is applied, and ends with the term.
    fn note_role(&mut self) {
        let raft = &self.raft.raft;
        let is_controller = raft.state == StateRole::Leader;
        let leader = self.handle.address(raft.leader_id);
        self.handle.set_leader(leader.as_deref(), is_controller);
        let term = raft.term;
        if self
            .leading
            .as_ref()
            .is_some_and(|leading| leading.term == term && is_controller)
        {
            return;
        }
        if let Some(mut ended) = self.leading.take() {
            ended.events.log_changes();
            tracing::info!(term, "this node is no longer the controller");
            // The next controller may or may not have these entries.
            for answer in self.answers.drain(..) {
                self.handle.publish_answer(answer.slot, Err(unknown()));
            }
        }
        let index = self.image.borrow().index().0;
        if is_controller && self.raft.store().term(index) == Ok(term) {
            tracing::info!(term, "this node is the controller now");
            self.handle.usage.take();
            let image = self.image.borrow().clone();
            let timeout = self.handle.rules().session_timeout;
            self.leading = Some(ControllerState::new(term, image, timeout));
        }
    }

    /// Does what Raft wants: write, apply and send.
    async fn carry_out(&mut self) -> Result<(), String> {
        let mut ready = self.raft.ready();
        self.send(ready.take_messages());
        self.answer_heartbeats(&ready.take_read_states());
        if !ready.snapshot().is_empty() {
            self.install(ready.snapshot()).await?;
        }
        let committed = ready.take_committed_entries();
        let entries = ready.take_entries();
        let began = now();
        let store = self.raft.mut_store();
        store.append(&entries).await.map_err(failed)?;
        if let Some(state) = ready.hs() {
            store.set_hard_state(state).await.map_err(failed)?;
        }
        store.commit().await.map_err(failed)?;
        if let Some(last) = entries.last() {
            streambus_telemetry::traces::work("raft.append", began.elapsed(), |span| {
                span.number("raft.term", last.term);
                span.number("raft.index", last.index);
                span.number("raft.entries", entries.len());
            });
        }
        self.send(ready.take_persisted_messages());
        let mut light = self.call(|raft| raft.advance(ready));
        self.send(light.take_messages());
        if let Some(commit) = light.commit_index() {
            // A restart begins with what is known to be committed. Lanes may have partitions that
            // these entries create.
            let store = self.raft.mut_store();
            store.set_commit(commit).await.map_err(failed)?;
            store.commit().await.map_err(failed)?;
        }
        let has_committed = !committed.is_empty() || !light.committed_entries().is_empty();
        self.apply(committed).await?;
        self.apply(light.take_committed_entries()).await?;
        self.raft.advance_apply();
        // A node that has just started keeps its entries, to compare its history with that of others.
        if has_committed {
            self.raft.mut_store().release_applied();
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        for mut message in messages {
            history::add_fingerprints(&self.raft.raft, &mut message);
            if message.msg_type == MessageType::MsgSnapshot {
                self.snapshots.push((message.to, now()));
            }
            let to = self.handle.address(message.to);
            if let (Some(address), Some(bytes)) = (to, message::encode(&message)) {
                self.handle.send_message(&address, bytes);
            }
        }
    }

    async fn apply(&mut self, entries: Vec<Entry>) -> Result<(), String> {
        let mut bytes = 0;
        for entry in entries {
            if bytes >= APPLIED_BYTES_AT_ONCE {
                bytes = 0;
                yield_now().await;
            }
            bytes += entry.data.len();
            let after = self.image.borrow().index();
            let delta = Delta {
                after,
                index: after.next(),
                changes: decode(&entry.data)
                    .map_err(|error| format!("metadata entry {}: {error}", entry.index))?,
            };
            assert_eq!(entry.index, delta.index.0, "Raft skips no entry");
            if let Some(leading) = &mut self.leading {
                leading.events.record(&self.image.borrow(), &delta);
            }
            self.report.changes(&self.image.borrow(), &delta);
            self.image.borrow_mut().absorb(&delta);
            self.handle.applied(entry.term);
            let changes_members = |change: &Change| {
                matches!(
                    change,
                    Change::VotersSet { .. } | Change::ObserversSet { .. }
                )
            };
            if delta.changes.iter().any(changes_members) {
                self.count_votes_of_members();
            }
            let delta = Arc::new(delta);
            let answers = self.answers_to(&delta);
            self.handle.publish(delta, answers);
        }
        Ok(())
    }

    /// Makes Raft count the votes of the voters that the metadata name, and send entries to all
    /// members.
    fn count_votes_of_members(&mut self) {
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let numbers =
            |members: &[Member]| -> Vec<u64> { members.iter().map(|one| one.raft_id).collect() };
        let (voters, observers) = {
            let image = self.image.borrow();
            (numbers(image.voters()), numbers(image.observers()))
        };
        let before = self.raft.raft.prs().conf().to_conf_state();
        let all = before.voters.iter().chain(&before.learners);
        let gone = all.filter(|id| !voters.contains(id) && !observers.contains(id));
        let watch = observers.iter().filter(|id| !before.learners.contains(id));
        let vote = voters.iter().filter(|id| !before.voters.contains(id));
        // New voters come first, because Raft refuses to be without any.
        let steps = { vote.map(|id| (AddNode, *id)) }
            .chain(watch.map(|id| (AddLearnerNode, *id)))
            .chain(gone.map(|id| (RemoveNode, *id)));
        for (kind, id) in steps.collect::<Vec<_>>() {
            let mut change = ConfChange::default();
            change.set_change_type(kind);
            change.node_id = id;
            let changed = self.raft.apply_conf_change(&change);
            changed.expect("each step changes one member, and a voter remains");
        }
    }

    /// The answers that are true now that this delta is committed.
    fn answers_to(&mut self, delta: &Arc<Delta>) -> Vec<(Rc<Slot<Decision>>, Decision)> {
        let index = delta.index.0;
        let due = self.answers.partition_point(|answer| answer.after <= index);
        let due = self.answers.drain(..due);
        let answers = due.map(|PendingAnswer { slot, refusal, .. }| {
            (slot, refusal.map_or_else(|| Ok(Arc::clone(delta)), Err))
        });
        answers.collect()
    }

    /// Sends refusals that rest on nothing uncommitted.
    fn answer_up_to(&mut self, applied: MetadataIndex) {
        while let Some(first) = self.answers.front()
            && first.after <= applied.0
        {
            let first = self.answers.pop_front().expect("just seen");
            let refusal = first
                .refusal
                .expect("a delta is answered when it is applied");
            self.handle.publish_answer(first.slot, Err(refusal));
        }
    }

    /// Replaces everything by the snapshot of another node.
    async fn install(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        let at = snapshot.get_metadata();
        let mut newer = Image::default();
        let restored = newer.restore(MetadataIndex(at.index), &snapshot.data);
        restored.map_err(|error| format!("snapshot of the metadata: {error}"))?;
        let delta = self.image.borrow().difference(&newer);
        tracing::info!(
            index = at.index,
            "this node missed many changes and got a snapshot"
        );
        *self.image.borrow_mut() = newer;
        let term = at.term;
        let index = at.index;
        self.handle.applied(term);
        let store = self.raft.mut_store();
        store
            .install(EntryId { term, index })
            .await
            .map_err(failed)?;
        self.handle.publish(Arc::new(delta), Vec::new());
        Ok(())
    }
}

/// A voter stands for election after one to two times this many ticks without a controller.
fn election_ticks(rules: &ClusterRules) -> usize {
    let ticks = rules.election_timeout.as_millis() / TICK.as_millis();
    usize::try_from(ticks).expect("bounded by the settings")
}

fn failed(error: StorageError) -> String {
    LogError::from(error).to_string()
}

/// The refusal of a command that reached a node which is not the controller. It was not carried
/// out.
fn not_controller() -> Refusal {
    use streambus_proto::error_code::ErrorCode::NotController;
    Refusal::new(
        NotController,
        "another node has become the controller; try again",
    )
}

/// The refusal of a command whose entry may be lost.
fn unknown() -> Refusal {
    use streambus_proto::error_code::ErrorCode::RequestTimedOut;
    let message = "another node has become the controller, and the change may or may not be made; look, and try again";
    Refusal::new(RequestTimedOut, message)
}

fn encode(delta: &Delta) -> Vec<u8> {
    let mut data = Vec::new();
    for change in &delta.changes {
        change.encode(&mut data);
    }
    data
}

fn decode(mut data: &[u8]) -> Result<Vec<Change>, RecordError> {
    let mut changes = Vec::new();
    while !data.is_empty() {
        changes.push(Change::take(&mut data)?);
    }
    Ok(changes)
}
