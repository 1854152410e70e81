//! What the rest of a node shares with its part in Raft: messages, commands, heartbeats, and what
//! was decided.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_metadata::codec::{Bytes, put_bytes, put_text};
use streambus_metadata::{
    Change, Command, Decision, Delta, Image, JoinRequest, MetadataIndex, NodeFile, NodeId, Refusal,
    snapshot,
};
use streambus_proto::error_code::ErrorCode;
use streambus_rules::lease::{Certainty, Grants, Lease};
use streambus_shards::sync::{Notified, Notify, Slot, either};
use streambus_shards::{Buf, Instant, now, rng_u64, sleep, spawn, timeout};
use streambus_storage::journal::EntryId;

use super::heartbeats::{Grant, Heartbeat, Leaseholder, QuorumState};
use super::not_controller;
use crate::control::controller::{Controller, Publish, Submission};
use crate::control::founding::{self, KnownCluster, answer_if_asked};
use crate::control::joining::{JOIN, JoinSnapshot, encode_answer, number_in};
use crate::control::repair_check::{self, SPARE};
use crate::peers::{FrameReader, Network, PeerStream, Peers, send_frame, show_life};

/// The most nodes whose addresses are kept besides those in the metadata.
const CALLERS_MAX: usize = 256;
/// The most messages that wait for Raft. It sends again what was dropped.
const MESSAGES_MAX: usize = 4_096;

/// The most deltas and answers that wait for the cores. The failure of a node with a million
/// partitions takes 2,000 deltas.
pub(super) const PUBLISHED_MAX: usize = 50_000;

/// The kinds of frames. [`crate::peers`] uses 0.
const MESSAGE: u8 = 1;
const HEARTBEAT: u8 = 2;
const SUBMIT: u8 = 3;
const DECIDED: u8 = 4;
const GRANT: u8 = 5;

/// How long the controller may take to answer a command that may be sent twice.
const REPEAT_AFTER: Duration = Duration::from_millis(500);
/// How often to look whether there is another controller.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// How long to wait before a command is sent to another controller.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// This node in its cluster.
#[derive(Debug, Clone)]
pub struct OwnNode {
    /// The cluster's id.
    pub cluster_id: String,
    /// The node.
    pub node: NodeId,
    /// Its number in Raft.
    pub raft_id: u64,
    /// Where other nodes connect to, as `HOST:PORT`.
    pub address: String,
}

/// The settings of the cluster that the controller needs.
#[derive(Debug, Clone, Copy)]
pub struct ClusterRules {
    /// The time between two heartbeats of a node.
    pub heartbeat_every: Duration,
    /// How long a node may be silent before others take over its partitions.
    pub session_timeout: Duration,
    /// How long a voter hears nothing from the controller before it may stand for election.
    pub election_timeout: Duration,
    /// The most voters. Further nodes stay observers.
    pub voters_max: usize,
}

/// The heartbeats of this node, and what it got for them.
#[derive(Default)]
struct NodeSession {
    /// That of the last heartbeat.
    broker_epoch: Cell<u64>,
    /// This node has no data of topics that were deleted before this index.
    dropped_before: Cell<MetadataIndex>,
    grants: RefCell<Grants>,
    was_granted: Notify,
    quorum: RefCell<Option<Arc<QuorumState>>>,
    /// When Raft last took a message of another node.
    reached: Cell<Option<Instant>>,
    /// Since when the cores have not taken the lease.
    renewing: Cell<Option<Instant>>,
    /// Whether the node stops.
    has_ended: Cell<bool>,
}

/// A delta that was decided, with the answers that wait until the cores have absorbed it.
struct Publication {
    delta: Option<Arc<Delta>>,
    answers: Vec<(Rc<Slot<Decision>>, Decision)>,
}

/// An answer of the controller: it is true from this index on.
type IndexedDecision = (MetadataIndex, Decision);

/// See the module.
pub struct QuorumHandle {
    own: OwnNode,
    file: NodeFile,
    rules: ClusterRules,
    controller: Rc<Controller>,
    /// As of the last applied entry of Raft's log.
    image: Rc<RefCell<Image>>,
    /// The term of that entry.
    applied_term: Cell<u64>,
    peers: Peers,
    /// The numbers in Raft and the addresses of the nodes that have connected, the latest first.
    callers: RefCell<Vec<(u64, String)>>,
    messages: RefCell<Vec<Buf>>,
    /// The heartbeats since the last look.
    heard: RefCell<Vec<Heartbeat>>,
    session: NodeSession,
    /// The controller's address, if it is known, and whether it is this node.
    leader: RefCell<(Option<Rc<str>>, bool)>,
    /// Whether this node should no longer be the controller, because it stops.
    resigns: Cell<bool>,
    published: RefCell<Vec<Publication>>,
    was_published: Notify,
    /// The last delta that all cores have absorbed.
    absorbed: Cell<MetadataIndex>,
    was_absorbed: Notify,
    asked: RefCell<FxHashMap<u64, Rc<Slot<IndexedDecision>>>>,
    last_ticket: Cell<u64>,
}

impl QuorumHandle {
    /// Begins with an image that all cores have.
    pub fn new(
        own: OwnNode,
        file: NodeFile,
        rules: ClusterRules,
        network: Rc<Network>,
        image: Image,
    ) -> Rc<QuorumHandle> {
        network.configure(&file.layers(&image).resolve());
        let mut hello = Vec::new();
        put_text(&mut hello, &own.cluster_id);
        hello.extend_from_slice(&own.raft_id.to_le_bytes());
        put_text(&mut hello, &own.address);
        Rc::new(QuorumHandle {
            peers: Peers::new(network, hello),
            callers: RefCell::default(),
            own,
            file,
            rules,
            controller: Rc::default(),
            messages: RefCell::default(),
            heard: RefCell::default(),
            session: NodeSession::default(),
            leader: RefCell::default(),
            resigns: Cell::new(false),
            published: RefCell::default(),
            was_published: Notify::new(),
            absorbed: Cell::new(image.index()),
            image: Rc::new(RefCell::new(image)),
            applied_term: Cell::new(0),
            was_absorbed: Notify::new(),
            asked: RefCell::default(),
            // An answer to an earlier start of this node may still arrive.
            last_ticket: Cell::new(rng_u64() / 2),
        })
    }

    /// The way to the other nodes.
    pub fn network(&self) -> &Rc<Network> {
        self.peers.network()
    }

    /// Has a command of this node decided.
    ///
    /// # Errors
    /// The controller's refusal.
    pub async fn submit(&self, command: Command) -> Decision {
        self.controller.submit(command, self.file.clone()).await
    }

    /// The broker epoch that the cluster gave this start of the node, if it is the latest one.
    pub fn broker_epoch(&self, incarnation: u64) -> Option<u64> {
        let image = self.image.borrow();
        let registered = image.registration(self.own.node)?;
        (registered.incarnation == incarnation).then_some(registered.broker_epoch)
    }

    pub(super) fn own(&self) -> &OwnNode {
        &self.own
    }

    pub(super) fn file(&self) -> &NodeFile {
        &self.file
    }

    pub(super) fn controller(&self) -> &Rc<Controller> {
        &self.controller
    }

    pub(super) fn rules(&self) -> &ClusterRules {
        &self.rules
    }

    /// The image that Raft's log leads to. Only [`super::Quorum`] changes it.
    pub(super) fn image(&self) -> Rc<RefCell<Image>> {
        Rc::clone(&self.image)
    }

    /// An entry of this term was applied.
    pub(super) fn applied(&self, term: u64) {
        self.applied_term.set(term);
    }

    /// Resolves when there is something to do for this node's part in Raft.
    pub(super) fn came(&self) -> Notified<'_> {
        self.controller.came()
    }

    pub(super) fn take_messages(&self) -> Vec<Buf> {
        if !self.messages.borrow().is_empty() {
            self.session.reached.set(Some(now()));
        }
        self.messages.take()
    }

    pub(super) fn take_heartbeats(&self) -> Vec<Heartbeat> {
        self.heard.take()
    }

    pub(super) fn set_leader(&self, address: Option<&str>, is_own: bool) {
        let mut leader = self.leader.borrow_mut();
        if leader.0.as_deref() != address {
            leader.0 = address.map(Rc::from);
        }
        leader.1 = is_own;
    }

    /// The controller's address, if it is known, and whether it is this node.
    fn leader(&self) -> (Option<Rc<str>>, bool) {
        self.leader.borrow().clone()
    }

    /// Lets another node become the controller, if this one is. Returns once that has happened.
    pub async fn resign(&self) {
        self.resigns.set(true);
        self.controller.wake();
        while let (_, true) = self.leader() {
            sleep(LOOK_EVERY).await;
        }
    }

    /// Whether the cluster has removed this node while it did not run.
    pub async fn was_removed(&self) -> bool {
        let (members, index) = {
            let image = self.image.borrow();
            (image.members().cloned().collect::<Vec<_>>(), image.index())
        };
        founding::was_removed(self.network(), &self.own, &members, index).await
    }

    /// See [`Peers::has_ended`].
    pub(super) fn has_ended(&self, address: &str) -> bool {
        self.peers.has_ended(address)
    }

    /// Whether the node stops, or a core is stuck. A controller never fences its own node.
    pub(super) fn resigns(&self) -> bool {
        let is_stuck = |since: Instant| since.elapsed() >= self.rules.session_timeout / 2;
        self.resigns.get() || self.session.renewing.get().is_some_and(is_stuck)
    }

    /// Keeps a message for the next look.
    pub(super) fn put_back_message(&self, message: Buf) {
        self.messages.borrow_mut().push(message);
    }

    pub(super) fn send_message(&self, to: &str, bytes: Vec<u8>) {
        self.peers.send(to, MESSAGE, bytes);
    }

    /// Sends a committed delta to the cores, and then the answers.
    pub(super) fn publish(&self, delta: Arc<Delta>, answers: Vec<(Rc<Slot<Decision>>, Decision)>) {
        let has_settings = |change: &Change| matches!(change, Change::BrokerConfigsSet { .. });
        if delta.changes.iter().any(has_settings) {
            self.network()
                .configure(&self.file.layers(&self.image.borrow()).resolve());
        }
        let delta = Some(delta);
        self.published
            .borrow_mut()
            .push(Publication { delta, answers });
        self.was_published.notify_one();
    }

    /// Sends an answer once the cores have absorbed everything before it.
    pub(super) fn publish_answer(&self, answer: Rc<Slot<Decision>>, decision: Decision) {
        self.published.borrow_mut().push(Publication {
            delta: None,
            answers: vec![(answer, decision)],
        });
        self.was_published.notify_one();
    }

    /// Fails if the cores no longer absorb what is published, which would fill the memory.
    pub(super) fn check_cores(&self) -> Result<(), String> {
        if self.published.borrow().len() < PUBLISHED_MAX {
            return Ok(());
        }
        Err(format!(
            "a core is stuck: it has not absorbed the last {PUBLISHED_MAX} changes of the metadata; start the node again"
        ))
    }

    /// Sends what was decided to the cores, for as long as the node runs.
    pub async fn keep_publishing(self: Rc<Self>, cores: impl Publish) {
        loop {
            let came = self.was_published.notified();
            let published = self.published.take();
            if published.is_empty() {
                came.await;
                continue;
            }
            let deltas = published.iter().filter_map(|one| one.delta.clone());
            let deltas: Vec<Arc<Delta>> = deltas.collect();
            if let Some(last) = deltas.last() {
                cores.publish(&deltas).await;
                self.absorbed.set(last.index);
                self.was_absorbed.notify_all();
            }
            for (answer, decision) in published.into_iter().flat_map(|one| one.answers) {
                answer.fill(decision);
            }
        }
    }

    async fn absorbs(&self, index: MetadataIndex) {
        loop {
            let moved = self.was_absorbed.notified();
            if self.absorbed.get() >= index {
                return;
            }
            moved.await;
        }
    }

    /// Sends heartbeats and renews the lease, for as long as this start of the node is the
    /// registered one. A core that is stuck holds up the heartbeats, so that others take over.
    pub async fn keep_beating(&self, cores: &impl Leaseholder, incarnation: u64) {
        let (session, every) = (&self.session, self.rules.heartbeat_every);
        let (mut was_cut_off, mut commit_time) = (true, Duration::ZERO);
        while let Some(broker_epoch) = self.broker_epoch(incarnation)
            && !self.has_left()
        {
            self.network().forget_unused();
            let (sent, granted) = (now(), session.was_granted.notified());
            session.broker_epoch.set(broker_epoch);
            let heartbeat = Heartbeat {
                node: self.own.node,
                broker_epoch,
                dropped_before: session.dropped_before.get(),
                sent: sent.since_start(),
                commit_time,
            };
            // A node that gets no metadata must lose its partitions, even if it reaches the others.
            let is_reached = session
                .reached
                .get()
                .is_some_and(|at| sent.since(at) < self.rules.session_timeout);
            match self.leader() {
                (_, true) => self.hear(heartbeat),
                (Some(leader), false) if is_reached => {
                    self.peers.send(&leader, HEARTBEAT, heartbeat.encode());
                }
                (_, false) => {}
            }
            either(granted, sleep(every)).await;
            if session.has_ended.get() {
                return;
            }
            let lease = session.grants.borrow_mut().lease(self.absorbed.get().0);
            let is_cut_off = lease.certainty(now().since_start()) == Certainty::CutOff;
            if !std::mem::replace(&mut was_cut_off, is_cut_off) && is_cut_off {
                tracing::warn!(
                    "no controller answers, so this node refuses records for partitions with other replicas; check the network, and that most voters run"
                );
            }
            let quorum = session.quorum.borrow().clone();
            session.renewing.set(Some(now()));
            commit_time = cores.renew(lease, quorum).await;
            session.renewing.set(None);
            sleep((sent + every).since(now())).await;
        }
    }

    /// Whether [`QuorumHandle::end_session`] was called.
    pub fn has_left(&self) -> bool {
        self.session.has_ended.get()
    }

    /// Ends the heartbeats and the lease, so that other nodes may take over at once.
    pub async fn end_session(&self, cores: &impl Leaseholder) {
        self.session.has_ended.set(true);
        let lease = self
            .session
            .grants
            .borrow_mut()
            .lease(self.absorbed.get().0);
        cores
            .renew(lease.min(Lease::until(now().since_start())), None)
            .await;
    }

    /// Answers the heartbeat of a node, which may be this one.
    pub(super) fn grant(&self, node: NodeId, grant: Grant, quorum: &QuorumState) {
        if node == self.own.node {
            return self.granted(grant, quorum.clone());
        }
        if let Some(member) = self.image.borrow().members().find(|one| one.node == node) {
            let mut body = grant.encode();
            quorum.encode(&mut body);
            self.peers.send(&member.address, GRANT, body);
        }
    }

    fn granted(&self, grant: Grant, quorum: QuorumState) {
        if grant.broker_epoch == self.session.broker_epoch.get() {
            let mut grants = self.session.grants.borrow_mut();
            grants.granted(grant.index.0, Lease::until(grant.until));
            self.session.quorum.replace(Some(Arc::new(quorum)));
            self.session.was_granted.notify_all();
        }
    }

    /// This node has no data of topics that were deleted before this index.
    pub fn record_dropped(&self, index: MetadataIndex) {
        self.session.dropped_before.set(index);
    }

    fn hear(&self, heartbeat: Heartbeat) {
        if self.image.borrow().registration(heartbeat.node).is_none() {
            return;
        }
        let mut heard = self.heard.borrow_mut();
        heard.retain(|earlier| earlier.node != heartbeat.node);
        heard.push(heartbeat);
        drop(heard);
        self.controller.wake();
    }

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
        let ticket = self.last_ticket.get() + 1;
        self.last_ticket.set(ticket);
        let slot = Rc::new(Slot::new());
        self.asked.borrow_mut().insert(ticket, Rc::clone(&slot));
        let mut body = ticket.to_le_bytes().to_vec();
        put_text(&mut body, &self.own.address);
        next.command.encode(&mut body);
        next.file.encode(&mut body);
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
        self.asked.borrow_mut().remove(&ticket);
        match decided {
            Some((_, Err(refusal))) if refusal.code == ErrorCode::NotController => {
                sleep(RETRY_AFTER).await;
                self.controller.put_back(next);
                self.controller.wake();
            }
            Some((index, decision)) => {
                self.absorbs(index).await;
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

    /// Serves the connection of another node.
    pub async fn serve(self: Rc<Self>, stream: PeerStream) {
        let mut reader = FrameReader::new(stream.clone());
        let Ok(hello) = reader.first().await else {
            return;
        };
        let known = || KnownCluster {
            cluster_id: self.own.cluster_id.clone(),
            index: self.image.borrow().index(),
            version: self.image.borrow().version(),
            voters: self.image.borrow().voters().to_vec(),
            observers: self.image.borrow().observers().to_vec(),
        };
        if answer_if_asked(&stream, &hello, known).await {
            return;
        }
        if hello.kind == SPARE {
            let judge = || {
                repair_check::judge(&hello.body, &self.own.cluster_id, &self.image.borrow())
                    == Some(true)
            };
            // Without a controller, the metadata here may be old too.
            let is_spare = judge() && self.submit(Command::Barrier).await.is_ok() && judge();
            return repair_check::answer(&stream, is_spare).await;
        }
        if hello.kind == JOIN {
            return self.admit(&stream, &hello.body).await;
        }
        let mut hello = Bytes(&hello.body);
        let cluster_id = hello.text();
        if cluster_id.as_ref() != Some(&self.own.cluster_id) {
            let peer = stream.peer_addr().ok();
            tracing::warn!(
                ?peer,
                ?cluster_id,
                own = self.own.cluster_id,
                "refused a connection from a node of another cluster; correct cluster.seeds or cluster.address of one of them"
            );
            return;
        }
        let (Some(raft_id), Some(address)) = (hello.u64(), hello.text()) else {
            return;
        };
        self.remember_caller(raft_id, address);
        let receiving = async {
            while let Ok(frame) = reader.next_of_living().await {
                if self.take(frame.kind, &frame.body).is_none() {
                    let peer = stream.peer_addr().ok();
                    tracing::warn!(
                        ?peer,
                        kind = frame.kind,
                        "closed the connection of another node: it sent a malformed frame"
                    );
                    return;
                }
            }
        };
        either(receiving, show_life(&stream)).await;
        stream.shutdown();
    }

    fn remember_caller(&self, raft_id: u64, address: String) {
        let mut callers = self.callers.borrow_mut();
        callers.retain(|(other, _)| *other != raft_id);
        callers.insert(0, (raft_id, address));
        callers.truncate(CALLERS_MAX);
    }

    /// Where a node of Raft is. The controller may have joined while this node was away, so that
    /// the metadata here do not name it.
    pub(super) fn address(&self, raft_id: u64) -> Option<String> {
        let (image, callers) = (self.image.borrow(), self.callers.borrow());
        let members = image.members().map(|one| (one.raft_id, &one.address));
        let mut all = members.chain(callers.iter().map(|(id, address)| (*id, address)));
        all.find(|(id, _)| *id == raft_id)
            .map(|(_, address)| address.clone())
    }

    /// Answers a node that wants to join.
    async fn admit(&self, stream: &PeerStream, body: &Buf) {
        let Some(joining) = JoinRequest::take(&mut Bytes(body)) else {
            return;
        };
        let raft_id = joining.raft_id;
        let command = Command::Join(joining);
        let decision = self.submit(command).await;
        let answer = decision.map(|delta| {
            let image = self.image.borrow();
            JoinSnapshot {
                node: number_in(&delta, raft_id).expect("the delta names the node"),
                at: EntryId {
                    term: self.applied_term.get(),
                    index: image.index().0,
                },
                state: snapshot::pieces(&image).flatten().collect(),
            }
        });
        let answer = Buf::from(encode_answer(&answer));
        // A node that went away asks again.
        let _ = send_frame(stream, JOIN, &[answer]).await;
    }

    /// Handles a frame. `None` if it is malformed.
    fn take(self: &Rc<Self>, kind: u8, body: &Buf) -> Option<()> {
        let mut bytes = Bytes(body);
        match kind {
            MESSAGE if self.messages.borrow().len() >= MESSAGES_MAX => {}
            MESSAGE => {
                self.messages.borrow_mut().push(body.clone());
                self.controller.wake();
            }
            HEARTBEAT => self.hear(Heartbeat::take(&mut bytes)?),
            GRANT => self.granted(Grant::take(&mut bytes)?, QuorumState::take(&mut bytes)?),
            SUBMIT => {
                let (ticket, from) = (bytes.u64()?, bytes.text()?);
                let (command, file) = (Command::take(&mut bytes)?, NodeFile::take(&mut bytes)?);
                spawn(Rc::clone(self).decide_for(from, ticket, command, file)).detach();
            }
            DECIDED => {
                let ticket = bytes.u64()?;
                let decided = take_decided(&mut bytes)?;
                let slot = self.asked.borrow_mut().remove(&ticket);
                // If the ticket is gone, the command was given up.
                if let Some(slot) = slot {
                    slot.fill(decided);
                }
            }
            _ => return None,
        }
        Some(())
    }

    async fn decide_for(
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
        put_decided(&mut body, self.absorbed.get(), &decision);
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

fn put_decided(out: &mut Vec<u8>, absorbed: MetadataIndex, decision: &Decision) {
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
