//! The controller of a cluster: Raft over the metadata log.
//!
//! Each node runs [`Quorum::run`] on its control thread. The voter that Raft elects is the
//! controller. Other nodes forward their commands to the controller, and a command takes this path:
//!
//! 1. The controller decides the command on an image that includes its own uncommitted deltas.
//! 2. Raft replicates and commits the resulting delta.
//! 3. Every node applies the delta to its committed image, and publishes it to its cores.
//! 4. The node that received the command answers once all its cores have absorbed the delta.
//!
//! A node is *in service* while it is registered and not fenced.

mod callers;
mod controller_state;
mod deciding;
mod events;
mod forwarding;
mod guard;
mod handle;
mod heartbeats;
mod history;
mod inbox;
mod message;
mod metrics;
mod migration;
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
use controller_state::ControllerState;
use guard::MessageGuard;
pub use handle::{ClusterRules, OwnNode, QuorumHandle};
pub use heartbeats::{Leaseholder, QuorumState};
use metrics::QuorumReport;
use publisher::DueAnswers;
pub use rebalancer::Rebalancer;
pub use search::SearchEnd;
use store::Store;

/// Raft counts time in ticks. The controller sends Raft's heartbeats at each tick.
const TICK: Duration = Duration::from_millis(50);
/// A voter that sees the controller's process end campaigns after a random delay below this bound,
/// so that the voters do not all campaign at once.
const CAMPAIGN_DELAY_MS_MAX: u64 = 100;
/// The most bytes of entries in one message.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// The most bytes of entries that are not committed. Further commands wait.
const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// Applying entries yields to other tasks after this many bytes, which take about a millisecond.
const APPLIED_BYTES_AT_ONCE: usize = 16 << 10;
/// How long a node may take to install a snapshot. After this time, Raft probes the node's log.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(1);

/// The answer to a decided command, held back until an entry is committed.
///
/// Refusals wait too, because they may rest on an entry that is later lost:
///
/// 1. One command creates the topic `a`. Its delta is entry 7, which is not committed yet.
/// 2. A second command for `a` is refused with "the topic exists".
/// 3. If the controller fails now, the next controller may lack entry 7, and `a` never existed.
struct PendingAnswer {
    /// The index of the entry that must be committed first.
    after: u64,
    slot: Rc<Slot<Decision>>,
    /// `None` if the command was accepted. The answer is then the delta of that entry.
    refusal: Option<Refusal>,
}

/// A snapshot that was sent to another node, and that Raft still considers in flight.
struct SentSnapshot {
    to_raft_id: u64,
    sent_at: Instant,
}

/// One node's Raft state machine, with the loop that drives it. It lives on the control thread.
pub struct Quorum {
    raft: RawNode<Store>,
    guard: MessageGuard,
    handle: Rc<QuorumHandle>,
    /// The committed metadata, as of the last applied entry.
    image: Rc<RefCell<Image>>,
    /// `Some` while this node is the controller.
    controller_state: Option<ControllerState>,
    /// Ordered by the entry that each answer waits for.
    answers: VecDeque<PendingAnswer>,
    next_tick: Instant,
    /// When to campaign early, because the controller's process has ended.
    campaign_at: Option<Instant>,
    /// Whether a second early campaign follows, in case the votes split in the first.
    campaigns_again: bool,
    /// Raft sends a node nothing else until its snapshot is reported as delivered. A snapshot may
    /// be lost, so each is reported after [`SNAPSHOT_WITHIN`].
    snapshots: Vec<SentSnapshot>,
    report: QuorumReport,
    /// `Some` if Raft runs only to raise the cluster to this version: see [`Quorum::migrate`].
    migrates_to: Option<u8>,
}

impl Quorum {
    /// Resumes Raft from the journal. The handle's image must include every entry that the journal
    /// records as committed.
    pub fn new(handle: Rc<QuorumHandle>, journal: Journal, registry: &Registry) -> Quorum {
        let image = handle.image();
        let applied = image.borrow().index().0;
        handle.set_applied_term(journal.term(applied).unwrap_or(0));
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
        // Raft's own log output is discarded: `update_controller_state` logs its events.
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&config, store, &log);
        let raft = raft.expect("the settings are sound, and the journal was read");
        let mut quorum = Quorum {
            guard: MessageGuard::new(&raft.raft, handle.rules().restart_wait),
            report: QuorumReport::new(registry, handle.own().node),
            raft,
            handle,
            image,
            controller_state: None,
            answers: VecDeque::new(),
            next_tick: now() + TICK,
            campaign_at: None,
            campaigns_again: false,
            snapshots: Vec::new(),
            migrates_to: None,
        };
        quorum.draw_election_timeout();
        quorum
    }

    /// Runs Raft until [`QuorumHandle::close`], and then returns `None`.
    ///
    /// Otherwise returns why the process must end: the disk has failed, a core is stuck, or the
    /// cluster's metadata are unreadable or conflict with those of this node.
    pub async fn run(
        mut self,
        mut scrub: super::MetadataScrub,
        health: Arc<Health>,
    ) -> Option<String> {
        if let [only] = self.image.borrow().voters()
            && only.raft_id == self.id()
        {
            // A single voter needs no votes. An error means that entries must be applied first.
            let _ = self.raft.campaign();
        }
        while !self.handle.is_closed() {
            let handle = Rc::clone(&self.handle);
            let work_arrived = handle.work_arrived();
            self.tick();
            // A tick is slow if it counts all partitions for the metrics.
            yield_if_needed().await;
            if let Err(failed) = self
                .step_received_messages()
                .and_then(|()| handle.check_cores())
            {
                return Some(failed);
            }
            self.supervise_nodes();
            self.serve_commands().await;
            let has_walked = self.advance_walk();
            if self.raft.has_ready() {
                health.note_metadata_write();
                if let Err(failed) = self.handle_ready().await {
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
                return Some(journal_failure(error));
            }
            let left = self.next_tick.since(now());
            either(work_arrived, sleep(left)).await;
            // If this thread overslept, it could not receive heartbeats either. That time must not
            // count against the sessions of other nodes.
            let late = self.next_tick.elapsed();
            let has_overslept = late > TICK && !left.is_zero();
            if has_overslept && let Some(controller) = &mut self.controller_state {
                controller.extend_sessions(late);
            }
        }
        self.raft.mut_store().close().await;
        None
    }

    fn id(&self) -> u64 {
        self.raft.raft.id
    }

    /// Replaces Raft's random election timeout by one from this node's generator, which the
    /// simulator controls. Call this after each change of the term or the role.
    fn draw_election_timeout(&mut self) {
        let ticks = election_ticks(self.handle.rules()) as u64;
        let drawn = usize::try_from(ticks + rng_u64() % ticks).expect("a few ticks");
        self.raft.raft.set_randomized_election_timeout(drawn);
    }

    /// Runs `act` on Raft, and draws a new election timeout if the term or the role has changed.
    fn with_raft<T>(&mut self, act: impl FnOnce(&mut RawNode<Store>) -> T) -> T {
        let state = |raft: &RawNode<Store>| (raft.raft.term, raft.raft.state);
        let before = state(&self.raft);
        let done = act(&mut self.raft);
        if state(&self.raft) != before {
            self.draw_election_timeout();
        }
        done
    }

    /// Passes the received messages to Raft. Returns why the process must end, if it must.
    fn step_received_messages(&mut self) -> Result<(), String> {
        for bytes in self.handle.take_messages() {
            let message = message::decode(&bytes);
            let log = &self.raft.raft.raft_log;
            let is_timeout = |message: &Message| message.msg_type == MessageType::MsgTimeoutNow;
            if message.as_ref().is_some_and(is_timeout) && log.applied() != log.committed {
                // This message starts a campaign, which must wait as a tick does: see `tick`.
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
            self.draw_election_timeout();
        }
        Ok(())
    }

    /// Advances Raft's clock and runs the periodic work, if a tick is due.
    ///
    /// No tick happens while committed entries wait to be applied. Those entries may change the
    /// voters, and a node must not campaign among former voters.
    fn tick(&mut self) {
        let log = &self.raft.raft.raft_log;
        if self.next_tick <= now() && log.applied() == log.committed {
            // A node that was paused does not make up for the ticks that it missed.
            self.next_tick = now() + TICK;
            self.with_raft(RawNode::tick);
            self.request_controller_confirmation();
            self.campaign_if_controller_died();
            self.expire_commands();
            self.record_new_addresses();
            self.report.record_raft_state(&self.raft.raft);
            self.report.count_partitions_if_due(&self.image.borrow());
            if let Some(controller) = &mut self.controller_state {
                controller.events.summarize(&self.image.borrow());
            }
            let is_due = |sent: &mut SentSnapshot| sent.sent_at.elapsed() >= SNAPSHOT_WITHIN;
            let due: Vec<SentSnapshot> = self.snapshots.extract_if(.., is_due).collect();
            for sent in due {
                self.with_raft(|raft| {
                    raft.report_snapshot(sent.to_raft_id, SnapshotStatus::Finish);
                });
            }
        }
    }

    /// Asks the voters to confirm that this node is still the controller, with Raft's read index.
    /// Heartbeats get their leases only after that, so no lease outlasts its session:
    ///
    /// 1. Node A sends a heartbeat at time 0, and asks for a lease until `session_timeout`.
    /// 2. A majority confirms this controller afterwards. So no newer controller existed at time 0.
    /// 3. A newer controller starts A's session after time 0, and fences A only after the lease.
    fn request_controller_confirmation(&mut self) {
        self.update_controller_state();
        let timeout = self.handle.rules().session_timeout;
        let controller = self.controller_state.as_mut();
        if let Some(round) = controller.and_then(|controller| controller.begin_round(timeout)) {
            self.raft.read_index(round.to_le_bytes().to_vec());
        }
    }

    /// Sends the leases of all heartbeat rounds that a majority of the voters has confirmed.
    fn send_confirmed_leases(&mut self, confirmed: &[ReadState]) {
        let round = confirmed
            .last()
            .and_then(|state| state.request_ctx.first_chunk());
        if let (Some(controller), Some(round)) = (&mut self.controller_state, round) {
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
                log_ends: controller.image.members().filter_map(log_end).collect(),
            };
            for (node, grant) in controller.take_confirmed_grants(u64::from_le_bytes(*round)) {
                self.handle.send_grant(node, grant, &state);
            }
        }
    }

    /// Campaigns soon after the controller's process has ended, without waiting for the election
    /// timeout. Each voter first forgets the dead controller. Otherwise Raft would make the voter
    /// refuse its vote until that timeout.
    fn campaign_if_controller_died(&mut self) {
        let leader = self.raft.raft.leader_id;
        let has_ended = self
            .handle
            .address(leader)
            .is_some_and(|address| self.handle.has_ended(&address));
        if leader != self.id() && has_ended {
            let term = self.raft.raft.term;
            self.raft.raft.become_follower(term, raft::INVALID_ID);
            self.draw_election_timeout();
            self.campaign_at =
                Some(now() + Duration::from_millis(rng_u64() % CAMPAIGN_DELAY_MS_MAX));
            self.campaigns_again = true;
        }
        if self.campaign_at.is_some_and(|at| at <= now()) {
            // After a split vote, each voter retries at another tick, in the order of the Raft ids.
            let own = self.id();
            let count_lower = |count: u32, voter: &Member| count + u32::from(voter.raft_id < own);
            let rank = self.image.borrow().voters().iter().fold(0, count_lower);
            let again = now() + self.handle.rules().election_timeout / 4 + TICK * rank;
            self.campaign_at = self.campaigns_again.then_some(again);
            self.campaigns_again = false;
            // Without `promotable`, Raft would let an observer campaign and win.
            if self.raft.raft.leader_id == raft::INVALID_ID && self.raft.raft.promotable() {
                // If this fails, the ordinary election timeout starts the next campaign.
                let _ = self.with_raft(RawNode::campaign);
            }
        }
    }

    /// Creates or drops the [`ControllerState`] to follow Raft's role. An elected node becomes the
    /// controller only once it has applied an entry of its own term, and so all earlier entries.
    fn update_controller_state(&mut self) {
        let raft = &self.raft.raft;
        let is_controller = raft.state == StateRole::Leader;
        let leader = self.handle.address(raft.leader_id);
        self.handle.set_controller(leader.as_deref(), is_controller);
        let term = raft.term;
        if self
            .controller_state
            .as_ref()
            .is_some_and(|controller| controller.term == term && is_controller)
        {
            return;
        }
        if let Some(mut ended) = self.controller_state.take() {
            ended.events.log_changes();
            tracing::info!(term, "this node is no longer the controller");
            // The next controller may or may not have these entries.
            for answer in self.answers.drain(..) {
                self.handle
                    .publish_answer(answer.slot, Err(outcome_unknown()));
            }
        }
        let index = self.image.borrow().index().0;
        if is_controller && self.raft.store().term(index) == Ok(term) {
            tracing::info!(term, "this node is the controller now");
            // Disk usage that was gathered in an earlier term is stale.
            self.handle.usage.take();
            let image = self.image.borrow().clone();
            let timeout = self.handle.rules().session_timeout;
            self.controller_state = Some(ControllerState::new(term, image, timeout));
        }
    }

    /// Handles Raft's `Ready`: writes entries and state, sends messages, and applies what is
    /// committed. Returns why the process must end, if it must.
    async fn handle_ready(&mut self) -> Result<(), String> {
        let mut ready = self.raft.ready();
        self.send_messages(ready.take_messages());
        self.send_confirmed_leases(&ready.take_read_states());
        if !ready.snapshot().is_empty() {
            self.install_snapshot(ready.snapshot()).await?;
        }
        let committed = ready.take_committed_entries();
        let entries = ready.take_entries();
        let began = now();
        let store = self.raft.mut_store();
        store.append(&entries).await.map_err(journal_failure)?;
        if let Some(state) = ready.hs() {
            store.set_hard_state(state).await.map_err(journal_failure)?;
        }
        store.commit().await.map_err(journal_failure)?;
        if let Some(last) = entries.last() {
            streambus_telemetry::traces::work("raft.append", began.elapsed(), |span| {
                span.number("raft.term", last.term);
                span.number("raft.index", last.index);
                span.number("raft.entries", entries.len());
            });
        }
        self.send_messages(ready.take_persisted_messages());
        let mut light = self.with_raft(|raft| raft.advance(ready));
        self.send_messages(light.take_messages());
        if let Some(commit) = light.commit_index() {
            // The commit index must be durable before the entries are applied. A restart replays
            // only up to that index, and lanes may already hold partitions of these entries.
            let store = self.raft.mut_store();
            store.set_commit(commit).await.map_err(journal_failure)?;
            store.commit().await.map_err(journal_failure)?;
        }
        let has_committed = !committed.is_empty() || !light.committed_entries().is_empty();
        self.apply_entries(committed).await?;
        self.apply_entries(light.take_committed_entries()).await?;
        self.raft.advance_apply();
        // A node that has just started keeps its entries in memory for `history` to compare.
        if has_committed {
            self.raft.mut_store().release_applied();
        }
        Ok(())
    }

    fn send_messages(&mut self, messages: Vec<Message>) {
        for mut message in messages {
            history::add_fingerprints(&self.raft.raft, &mut message);
            if message.msg_type == MessageType::MsgSnapshot {
                self.snapshots.push(SentSnapshot {
                    to_raft_id: message.to,
                    sent_at: now(),
                });
            }
            let to = self.handle.address(message.to);
            if let (Some(address), Some(bytes)) = (to, message::encode(&message)) {
                self.handle.send_message(&address, bytes);
            }
        }
    }

    /// Applies committed entries to the image, and publishes their deltas to the cores.
    async fn apply_entries(&mut self, entries: Vec<Entry>) -> Result<(), String> {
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
            if let Some(controller) = &mut self.controller_state {
                controller.events.record(&self.image.borrow(), &delta);
            }
            self.report.count_changes(&self.image.borrow(), &delta);
            self.image.borrow_mut().absorb(&delta);
            self.handle.set_applied_term(entry.term);
            let changes_members = |change: &Change| {
                matches!(
                    change,
                    Change::VotersSet { .. } | Change::ObserversSet { .. }
                )
            };
            if delta.changes.iter().any(changes_members) {
                self.update_raft_membership();
            }
            let delta = Arc::new(delta);
            let answers = self.take_due_answers(&delta);
            self.handle.publish(delta, answers);
        }
        Ok(())
    }

    /// Makes Raft's voters and learners equal to the voters and observers in the metadata.
    fn update_raft_membership(&mut self) {
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let voters = raft_ids(self.image.borrow().voters());
        let observers = raft_ids(self.image.borrow().observers());
        let before = self.raft.raft.prs().conf().to_conf_state();
        let all = before.voters.iter().chain(&before.learners);
        let removed = all.filter(|id| !voters.contains(id) && !observers.contains(id));
        let new_observers = observers.iter().filter(|id| !before.learners.contains(id));
        let new_voters = voters.iter().filter(|id| !before.voters.contains(id));
        // New voters come first, because Raft refuses a configuration without voters.
        let steps = new_voters
            .map(|id| (AddNode, *id))
            .chain(new_observers.map(|id| (AddLearnerNode, *id)))
            .chain(removed.map(|id| (RemoveNode, *id)));
        for (kind, id) in steps.collect::<Vec<_>>() {
            let mut change = ConfChange::default();
            change.set_change_type(kind);
            change.node_id = id;
            let changed = self.raft.apply_conf_change(&change);
            changed.expect("each step changes one member, and a voter remains");
        }
    }

    /// Removes and returns the answers that waited for the commit of this delta.
    fn take_due_answers(&mut self, delta: &Arc<Delta>) -> DueAnswers {
        let index = delta.index.0;
        let due = self.answers.partition_point(|answer| answer.after <= index);
        let due = self.answers.drain(..due);
        let answers = due.map(|PendingAnswer { slot, refusal, .. }| {
            (slot, refusal.map_or_else(|| Ok(Arc::clone(delta)), Err))
        });
        answers.collect()
    }

    /// Sends the refusals that wait for no entry after `applied`.
    fn send_due_refusals(&mut self, applied: MetadataIndex) {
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

    /// Replaces the image and the log by the controller's snapshot. The cores get the difference
    /// between the old image and the new one as a single delta.
    async fn install_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), String> {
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
        self.handle.set_applied_term(term);
        let store = self.raft.mut_store();
        store
            .install(EntryId { term, index })
            .await
            .map_err(journal_failure)?;
        self.handle.publish(Arc::new(delta), Vec::new());
        Ok(())
    }
}

/// A voter campaigns after one to two times this many ticks without a controller.
fn election_ticks(rules: &ClusterRules) -> usize {
    let ticks = rules.election_timeout.as_millis() / TICK.as_millis();
    usize::try_from(ticks).expect("bounded by the settings")
}

fn raft_ids(members: &[Member]) -> Vec<u64> {
    members.iter().map(|member| member.raft_id).collect()
}

/// The reason for ending the process after a failure of the journal.
fn journal_failure(error: StorageError) -> String {
    LogError::from(error).to_string()
}

/// The refusal of a command that reached a node which is not the controller. The command had no
/// effect.
fn not_controller() -> Refusal {
    use streambus_proto::error_code::ErrorCode::NotController;
    Refusal::new(
        NotController,
        "another node has become the controller; try again",
    )
}

/// The refusal of a command whose entry may or may not survive a change of the controller.
fn outcome_unknown() -> Refusal {
    use streambus_proto::error_code::ErrorCode::RequestTimedOut;
    let message = "another node has become the controller, and the change may or may not be made; look, and try again";
    Refusal::new(RequestTimedOut, message)
}

/// The data of the Raft entry for a delta.
fn encode(delta: &Delta) -> Vec<u8> {
    let mut data = Vec::new();
    for change in &delta.changes {
        change.encode(&mut data);
    }
    data
}

/// The changes in the data of a Raft entry.
fn decode(mut data: &[u8]) -> Result<Vec<Change>, RecordError> {
    let mut changes = Vec::new();
    while !data.is_empty() {
        changes.push(Change::take(&mut data)?);
    }
    Ok(changes)
}
