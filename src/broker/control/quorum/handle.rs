//! What the rest of a node shares with its part in Raft: messages, commands, heartbeats, and what
//! was decided.
//!
//! Each part with its own state has a file: `inbox`, `callers`, `search`, `session`, `publisher`
//! and `forwarding`. `serving` reads the frames of other nodes and passes them on.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_peers::{Network, Peers};
use streambus_metadata::{Change, Command, Decision, Delta, Image, Member, NodeFile, NodeId};
use streambus_proto::partition::PartitionKey;
use streambus_rules::links::Links;
use streambus_shards::sync::{Notified, Notify, Slot};
use streambus_shards::{Buf, sleep};

use super::callers::Callers;
use super::forwarding::ForwardedCommands;
use super::heartbeats::Heartbeat;
use super::inbox::Inbox;
use super::publisher::{DueAnswers, Publisher};
use super::search::VoterSearch;
use super::serving::MESSAGE;
use super::session::NodeSession;
use crate::controller::{Controller, Publish};
use crate::founding;
use crate::hello::MemberHello;
use crate::usage::ClusterUsage;

/// How often to look whether there is another controller.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(5);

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
    /// How long a voter that has started needs all voters to become the controller.
    pub restart_wait: Duration,
    /// The most voters. Further nodes stay observers.
    pub voters_max: usize,
}

/// See the module.
pub struct QuorumHandle {
    /// What the nodes have answered for the next plan.
    pub(super) usage: Cell<Option<ClusterUsage>>,
    pub(super) usage_wanted: Notify,
    pub(super) own: OwnNode,
    /// The address that the metadata had for this node at its start.
    address_at_start: Option<String>,
    file: NodeFile,
    pub(super) rules: ClusterRules,
    pub(super) controller: Rc<Controller>,
    /// As of the last applied entry of Raft's log.
    pub(super) image: Rc<RefCell<Image>>,
    /// The term of that entry.
    pub(super) applied_term: Cell<u64>,
    pub(super) peers: Peers,
    /// The controller's address, if it is known, and whether it is this node.
    leader: RefCell<(Option<Rc<str>>, bool)>,
    /// Whether this node should no longer be the controller, because it stops.
    resigns: Cell<bool>,
    pub(super) inbox: Inbox,
    pub(super) callers: Callers,
    pub(super) search: VoterSearch,
    pub(super) session: NodeSession,
    pub(super) publisher: Publisher,
    pub(super) forwarded: ForwardedCommands,
    pub(super) links: RefCell<Links<NodeId>>,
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
        let hello = MemberHello {
            cluster_id: own.cluster_id.clone(),
            raft_id: own.raft_id,
            address: own.address.clone(),
        };
        let stored = image.members().find(|one| one.raft_id == own.raft_id);
        Rc::new(QuorumHandle {
            usage: Cell::default(),
            usage_wanted: Notify::default(),
            address_at_start: stored.map(|member| member.address.clone()),
            peers: Peers::new(network, hello.encode()),
            own,
            file,
            rules,
            controller: Rc::default(),
            inbox: Inbox::default(),
            callers: Callers::default(),
            search: VoterSearch::default(),
            session: NodeSession::default(),
            leader: RefCell::default(),
            resigns: Cell::new(false),
            publisher: Publisher::new(image.index()),
            image: Rc::new(RefCell::new(image)),
            applied_term: Cell::new(0),
            forwarded: ForwardedCommands::new(),
            links: RefCell::default(),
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

    /// Lets [`Quorum::run`](super::Quorum::run) close the metadata log and return.
    pub fn close(&self) {
        self.controller.close();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.controller.is_closed()
    }

    /// The broker epoch that the cluster gave this start of the node, if it is the latest one.
    pub fn broker_epoch(&self, incarnation: u64) -> Option<u64> {
        let image = self.image.borrow();
        let registered = image.registration(self.own.node)?;
        (registered.incarnation == incarnation).then_some(registered.broker_epoch)
    }

    /// The cluster's version, and the start of this node that it has registered last.
    pub fn registered_start(&self) -> (u8, Option<u64>) {
        let image = self.image.borrow();
        let registered = image.registration(self.own.node);
        (image.version(), registered.map(|one| one.incarnation))
    }

    /// See [`Image::awaits_secret`].
    pub fn awaits_secret(&self) -> bool {
        self.image.borrow().awaits_secret(self.own.node)
    }

    /// Gathers the usage of the nodes each time that a plan needs it.
    pub async fn keep_weighing(self: Rc<Self>, gather: impl AsyncFn() -> ClusterUsage) {
        loop {
            self.usage_wanted.notified().await;
            self.usage.set(Some(gather().await));
        }
    }

    /// Whether this node has last reported that the disk of a lane has failed.
    pub fn had_failed(&self, lane: u16) -> bool {
        self.image.borrow().lane_state(self.own.node, lane) == streambus_metadata::DiskState::Failed
    }

    /// The partitions with a replica in this lane of this node.
    pub fn own_replicas(&self, lane: u16) -> Vec<PartitionKey> {
        let image = self.image.borrow();
        let mut keys = Vec::new();
        for topic in image.topics() {
            let places = (0..).zip(&topic.partitions);
            let own = places.filter(|(_, place)| place.lane_on(self.own.node) == Some(lane));
            let topic = topic.id;
            keys.extend(own.map(|(index, _)| PartitionKey { topic, index }));
        }
        keys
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
        let messages = self.inbox.take_messages();
        if !messages.is_empty() {
            self.session.record_reached();
        }
        messages
    }

    pub(super) fn take_heartbeats(&self) -> Vec<Heartbeat> {
        self.inbox.take_heartbeats()
    }

    pub(super) fn set_leader(&self, address: Option<&str>, is_own: bool) {
        let mut leader = self.leader.borrow_mut();
        if leader.0.as_deref() != address {
            leader.0 = address.map(Rc::from);
            self.session.forget_pace();
        }
        leader.1 = is_own;
    }

    /// The controller's address, if it is known, and whether it is this node.
    pub(super) fn leader(&self) -> (Option<Rc<str>>, bool) {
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

    /// Whether the cluster has removed this node since its metadata.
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
        self.resigns.get() || self.session.is_stuck(self.rules.session_timeout / 2)
    }

    /// Keeps a message for the next look.
    pub(super) fn put_back_message(&self, message: Buf) {
        self.inbox.push_message(message);
    }

    pub(super) fn send_message(&self, to: &str, bytes: Vec<u8>) {
        self.peers.send(to, MESSAGE, bytes);
    }

    /// Sends a committed delta to the cores, and then the answers.
    pub(super) fn publish(&self, delta: Arc<Delta>, answers: DueAnswers) {
        let has_settings = |change: &Change| matches!(change, Change::BrokerConfigsSet { .. });
        if delta.changes.iter().any(has_settings) {
            self.network()
                .configure(&self.file.layers(&self.image.borrow()).resolve());
        }
        self.publisher.push(Some(delta), answers);
    }

    /// Sends an answer once the cores have absorbed everything before it.
    pub(super) fn publish_answer(&self, answer: Rc<Slot<Decision>>, decision: Decision) {
        self.publisher.push(None, vec![(answer, decision)]);
    }

    /// Fails if the cores no longer absorb what is published, which would fill the memory.
    pub(super) fn check_cores(&self) -> Result<(), String> {
        self.publisher.check_cores()
    }

    /// Sends what was decided to the cores, for as long as the node runs.
    pub async fn keep_publishing(self: Rc<Self>, cores: impl Publish) {
        self.publisher.run(cores).await;
    }

    pub(super) fn hear(&self, heartbeat: Heartbeat) {
        if self.image.borrow().registration(heartbeat.node).is_none() {
            return;
        }
        self.inbox.push_heartbeat(heartbeat);
        self.controller.wake();
    }

    /// Where a node of Raft is. The metadata here may not name it, or have an old address.
    pub(super) fn address(&self, raft_id: u64) -> Option<String> {
        let image = self.image.borrow();
        match image.members().find(|one| one.raft_id == raft_id) {
            Some(member) => Some(self.present_address(member)),
            None => self.callers.address(raft_id, None),
        }
    }

    /// Where a member is, by its own word if it has called lately.
    pub(super) fn present_address(&self, member: &Member) -> String {
        if member.raft_id == self.own.raft_id {
            return self.own.address.clone();
        }
        let address = self.callers.address(member.raft_id, Some(&member.address));
        address.expect("the metadata have one")
    }

    /// Whether the metadata here have a member at this address.
    pub fn has_member_at(&self, address: &str) -> bool {
        self.image
            .borrow()
            .members()
            .any(|one| one.address == address)
    }

    /// Whether this node has another address than at its last start.
    pub fn has_moved(&self) -> bool {
        self.address_at_start
            .as_ref()
            .is_some_and(|old| *old != self.own.address)
    }

    /// Whether the metadata here have another address for this node.
    pub(super) fn has_new_address(&self) -> bool {
        let image = self.image.borrow();
        let mut members = image.members();
        members.any(|one| one.raft_id == self.own.raft_id && one.address != self.own.address)
    }
}
