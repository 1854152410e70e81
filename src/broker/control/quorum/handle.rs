//! The state that the tasks of the control thread share with the Raft loop: messages, commands,
//! heartbeats, and committed deltas.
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
use streambus_settings::cluster::ClusterConfig;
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

/// How often a waiting task checks whether the controller has changed.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(5);

/// The identity of this node in its cluster.
#[derive(Debug, Clone)]
pub struct OwnNode {
    /// The cluster's id.
    pub cluster_id: String,
    /// The node's `node.id`.
    pub node: NodeId,
    /// The node's id in Raft, which belongs to its data directory.
    pub raft_id: u64,
    /// The address that other nodes connect to, as `HOST:PORT`.
    pub address: String,
}

/// The settings of the cluster that the controller needs.
#[derive(Debug, Clone, Copy)]
pub struct ClusterRules {
    /// The time between two heartbeats of a node.
    pub heartbeat_every: Duration,
    /// How long a node may be silent before others take over its partitions.
    pub session_timeout: Duration,
    /// How long a voter hears nothing from the controller before it may campaign.
    pub election_timeout: Duration,
    /// For this long after its start, a voter can only become the controller if all voters agree.
    pub restart_wait: Duration,
    /// The most voters. Further nodes stay observers.
    pub voters_max: usize,
}

impl ClusterRules {
    /// The rules in a node's settings.
    pub fn of(config: &ClusterConfig) -> ClusterRules {
        ClusterRules {
            heartbeat_every: Duration::from_millis(config.heartbeat_ms),
            session_timeout: Duration::from_millis(config.session_timeout_ms),
            election_timeout: Duration::from_millis(config.election_timeout_ms),
            restart_wait: Duration::from_millis(config.restart_wait_ms),
            voters_max: config.voters,
        }
    }
}

/// The way into this node's [`Quorum`](super::Quorum). It lives on the control thread.
pub struct QuorumHandle {
    /// The disk usage that the nodes have reported for the rebalancer's next plan.
    pub(super) usage: Cell<Option<ClusterUsage>>,
    /// Wakes the task that gathers `usage`.
    pub(super) usage_wanted: Notify,
    pub(super) own: OwnNode,
    /// The address that the metadata had for this node at its start.
    address_at_start: Option<String>,
    /// This node's settings, which accompany each of its commands.
    file: NodeFile,
    pub(super) rules: ClusterRules,
    /// The queue of commands that wait to be decided or forwarded.
    pub(super) commands: Rc<Controller>,
    /// The committed metadata, as of the last applied entry of Raft's log.
    pub(super) image: Rc<RefCell<Image>>,
    /// The term of the last applied entry.
    pub(super) applied_term: Cell<u64>,
    pub(super) peers: Peers,
    /// `None` while no controller is known.
    controller_address: RefCell<Option<Rc<str>>>,
    /// Whether Raft has elected this node.
    is_controller: Cell<bool>,
    /// Whether this node stops, and so should hand the controller's role over.
    is_stopping: Cell<bool>,
    pub(super) inbox: Inbox,
    pub(super) callers: Callers,
    pub(super) search: VoterSearch,
    pub(super) session: NodeSession,
    pub(super) publisher: Publisher,
    pub(super) forwarded: ForwardedCommands,
    /// What the pings have shown about the network links to other nodes.
    pub(super) links: RefCell<Links<NodeId>>,
}

impl QuorumHandle {
    /// Creates the handle. All cores must already have `image`.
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
            commands: Rc::default(),
            inbox: Inbox::default(),
            callers: Callers::default(),
            search: VoterSearch::default(),
            session: NodeSession::default(),
            controller_address: RefCell::default(),
            is_controller: Cell::new(false),
            is_stopping: Cell::new(false),
            publisher: Publisher::new(image.index()),
            image: Rc::new(RefCell::new(image)),
            applied_term: Cell::new(0),
            forwarded: ForwardedCommands::new(),
            links: RefCell::default(),
        })
    }

    /// The network that connects this node to the others.
    pub fn network(&self) -> &Rc<Network> {
        self.peers.network()
    }

    /// Submits a command of this node, and waits until the local cores have absorbed its delta.
    ///
    /// # Errors
    /// The controller's refusal.
    pub async fn submit(&self, command: Command) -> Decision {
        self.commands.submit(command, self.file.clone()).await
    }

    /// Lets [`Quorum::run`](super::Quorum::run) close the metadata log and return.
    pub fn close(&self) {
        self.commands.close();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.commands.is_closed()
    }

    /// This node's broker epoch, if `incarnation` identifies the node's latest registration.
    pub fn broker_epoch(&self, incarnation: u64) -> Option<u64> {
        let image = self.image.borrow();
        let registered = image.registration(self.own.node)?;
        (registered.incarnation == incarnation).then_some(registered.broker_epoch)
    }

    /// The finalized cluster version.
    pub fn cluster_version(&self) -> u8 {
        self.image.borrow().version()
    }

    /// The incarnation of this node's latest registration. Each start has its own incarnation.
    pub fn registered_incarnation(&self) -> Option<u64> {
        let image = self.image.borrow();
        Some(image.registration(self.own.node)?.incarnation)
    }

    /// See [`Image::awaits_secret`].
    pub fn awaits_secret(&self) -> bool {
        self.image.borrow().awaits_secret(self.own.node)
    }

    /// Gathers the disk usage of the nodes whenever the rebalancer asks for it. Never returns.
    pub async fn run_usage_gathering(self: Rc<Self>, gather: impl AsyncFn() -> ClusterUsage) {
        loop {
            self.usage_wanted.notified().await;
            self.usage.set(Some(gather().await));
        }
    }

    /// Whether the metadata record the disk of this node's lane as failed.
    pub fn is_lane_failed(&self, lane: u16) -> bool {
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

    pub(super) fn commands(&self) -> &Rc<Controller> {
        &self.commands
    }

    pub(super) fn rules(&self) -> &ClusterRules {
        &self.rules
    }

    /// The committed metadata. Only [`super::Quorum`] changes the image.
    pub(super) fn image(&self) -> Rc<RefCell<Image>> {
        Rc::clone(&self.image)
    }

    /// Records the term of the entry that was applied last.
    pub(super) fn set_applied_term(&self, term: u64) {
        self.applied_term.set(term);
    }

    /// Resolves when the Raft loop has work: a command, a message or a heartbeat.
    pub(super) fn work_arrived(&self) -> Notified<'_> {
        self.commands.work_arrived()
    }

    pub(super) fn take_messages(&self) -> Vec<Buf> {
        let messages = self.inbox.take_messages();
        if !messages.is_empty() {
            self.session.record_raft_message();
        }
        messages
    }

    pub(super) fn take_heartbeats(&self) -> Vec<Heartbeat> {
        self.inbox.take_heartbeats()
    }

    /// Records whom Raft considers the controller.
    pub(super) fn set_controller(&self, address: Option<&str>, is_this_node: bool) {
        if self.controller_address.borrow().as_deref() != address {
            self.controller_address.replace(address.map(Rc::from));
            self.session.reset_pace();
        }
        self.is_controller.set(is_this_node);
    }

    /// Whether Raft has elected this node.
    pub(super) fn is_controller(&self) -> bool {
        self.is_controller.get()
    }

    /// The controller's address, if it is known. The controller may be this node.
    pub(super) fn controller_address(&self) -> Option<Rc<str>> {
        self.controller_address.borrow().clone()
    }

    /// The controller's address, if the controller is known and is another node.
    pub(super) fn remote_controller(&self) -> Option<Rc<str>> {
        self.controller_address().filter(|_| !self.is_controller())
    }

    /// Hands the controller's role to another voter. Returns once this node is not the controller.
    pub async fn resign(&self) {
        self.is_stopping.set(true);
        self.commands.wake();
        while self.is_controller() {
            sleep(CHECK_EVERY).await;
        }
    }

    /// Asks the other members whether newer metadata than the local ones have removed this node.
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

    /// Whether this node should hand the controller's role over, because it stops or a core is
    /// stuck. A controller never fences its own node, so only a successor can move its partitions.
    pub(super) fn should_resign(&self) -> bool {
        self.is_stopping.get() || self.session.is_stuck(self.rules.session_timeout / 2)
    }

    /// Queues a message again for the next iteration of the Raft loop.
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

    /// Sends an answer once the cores have absorbed all deltas that were published before.
    pub(super) fn publish_answer(&self, answer: Rc<Slot<Decision>>, decision: Decision) {
        self.publisher.push(None, vec![(answer, decision)]);
    }

    /// Fails if the cores no longer absorb what is published, which would fill the memory.
    pub(super) fn check_cores(&self) -> Result<(), String> {
        self.publisher.check_cores()
    }

    /// Sends what was decided to the cores, for as long as the node runs.
    pub async fn run_publisher(self: Rc<Self>, cores: impl Publish) {
        self.publisher.run(cores).await;
    }

    /// Queues a heartbeat for the Raft loop, unless its node is not registered.
    pub(super) fn queue_heartbeat(&self, heartbeat: Heartbeat) {
        if self.image.borrow().registration(heartbeat.node).is_none() {
            return;
        }
        self.inbox.push_heartbeat(heartbeat);
        self.commands.wake();
    }

    /// The current address of a Raft node, even if the local metadata lack the node or its move.
    pub(super) fn address(&self, raft_id: u64) -> Option<String> {
        let image = self.image.borrow();
        match image.members().find(|one| one.raft_id == raft_id) {
            Some(member) => Some(self.current_address(member)),
            None => self.callers.address(raft_id, None),
        }
    }

    /// The current address of a member. An address that it gave recently overrides the metadata.
    pub(super) fn current_address(&self, member: &Member) -> String {
        if member.raft_id == self.own.raft_id {
            return self.own.address.clone();
        }
        let address = self.callers.address(member.raft_id, Some(&member.address));
        address.expect("the metadata have one")
    }

    /// Whether the local metadata have a member at this address.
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

    /// Whether the local metadata still have an old address for this node.
    pub(super) fn has_stale_address(&self) -> bool {
        let image = self.image.borrow();
        let mut members = image.members();
        members.any(|one| one.raft_id == self.own.raft_id && one.address != self.own.address)
    }
}
