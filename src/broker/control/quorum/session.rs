//! This node's session with the controller: it sends heartbeats, and gets its lease in return.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::{MetadataIndex, NodeId};
use streambus_rules::lease::{Certainty, Grants, HeartbeatPace, Lease};
use streambus_shards::sync::{Notify, either};
use streambus_shards::{Instant, now, sleep};

use super::QuorumHandle;
use super::heartbeats::{Grant, Heartbeat, Leaseholder, QuorumState};
use super::serving::{GRANT, HEARTBEAT};

/// How often a node that waits for its next heartbeat looks whether the pace has changed.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The heartbeats of this node, and what it got for them.
#[derive(Default)]
pub(super) struct NodeSession {
    /// The broker epoch in the last heartbeat.
    broker_epoch: Cell<u64>,
    /// This node has no data of topics that were deleted before this index.
    dropped_before: Cell<MetadataIndex>,
    /// When the last heartbeat was sent.
    sent: Cell<Duration>,
    pace: Cell<HeartbeatPace>,
    grants: RefCell<Grants>,
    /// The lease that the cores got last.
    lease: Cell<Lease>,
    was_granted: Notify,
    quorum: RefCell<Option<Arc<QuorumState>>>,
    /// When Raft last took a message of another node.
    reached: Cell<Option<Instant>>,
    /// Since when the cores have not taken the lease.
    renewing: Cell<Option<Instant>>,
    /// How long a commit takes, as the cores have last said.
    commit_time: Cell<Duration>,
    /// Whether the node stops.
    has_ended: Cell<bool>,
}

impl NodeSession {
    /// Raft has taken a message of another node.
    pub(super) fn record_reached(&self) {
        self.reached.set(Some(now()));
    }

    /// There is another controller, which may have another session.
    pub(super) fn forget_pace(&self) {
        self.pace.take();
    }

    /// Resolves when the next heartbeat is due. `own` is this node's setting.
    async fn next_is_due(&self, own: Duration) {
        loop {
            let due = self.sent.get() + self.pace.get().every(own);
            let left = due.saturating_sub(now().since_start());
            sleep(left.min(LOOK_EVERY)).await;
            if left <= LOOK_EVERY {
                return;
            }
        }
    }

    pub(super) fn commit_time(&self) -> Duration {
        self.commit_time.get()
    }

    /// Whether the controller has answered lately.
    pub(super) fn has_lease(&self) -> bool {
        self.lease.get().certainty(now().since_start()) == Certainty::Sure
    }

    /// Whether the cores have not taken the lease for this long.
    pub(super) fn is_stuck(&self, least: Duration) -> bool {
        let renewing = self.renewing.get();
        renewing.is_some_and(|since| since.elapsed() >= least)
    }

    /// The controller has answered a heartbeat.
    pub(super) fn granted(&self, grant: Grant, quorum: QuorumState) {
        if grant.broker_epoch == self.broker_epoch.get() {
            let mut grants = self.grants.borrow_mut();
            grants.granted(grant.index.0, Lease::until(grant.until));
            let mut pace = self.pace.get();
            pace.granted(self.sent.get(), grant.until);
            self.pace.set(pace);
            self.quorum.replace(Some(Arc::new(quorum)));
            self.was_granted.notify_all();
        }
    }
}

impl QuorumHandle {
    /// Sends heartbeats and renews the lease, for as long as this start of the node is the
    /// registered one. A core that is stuck holds up the heartbeats, so that others take over.
    pub async fn keep_beating(&self, cores: &impl Leaseholder, incarnation: u64) {
        let session = &self.session;
        let every = self.rules.heartbeat_every;
        let mut was_cut_off = true;
        while let Some(broker_epoch) = self.broker_epoch(incarnation)
            && !self.has_left()
        {
            self.network().forget_unused();
            let sent = now();
            let granted = session.was_granted.notified();
            session.broker_epoch.set(broker_epoch);
            session.sent.set(sent.since_start());
            let heartbeat = Heartbeat {
                node: self.own.node,
                broker_epoch,
                dropped_before: session.dropped_before.get(),
                sent: sent.since_start(),
                commit_time: session.commit_time(),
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
            either(granted, session.next_is_due(every)).await;
            if session.has_ended.get() {
                return;
            }
            let mut lease = session
                .grants
                .borrow_mut()
                .lease(self.publisher.absorbed().0);
            session.lease.set(lease);
            let is_cut_off = lease.certainty(now().since_start()) == Certainty::CutOff;
            if !std::mem::replace(&mut was_cut_off, is_cut_off) && is_cut_off {
                tracing::warn!(
                    "no controller answers, so this node refuses records for partitions with other replicas; check the network, and that most voters run"
                );
            }
            if is_cut_off && self.is_majority_down() {
                lease = lease.with_majority_down();
            }
            let quorum = session.quorum.borrow().clone();
            session.renewing.set(Some(now()));
            session.commit_time.set(cores.renew(lease, quorum).await);
            session.renewing.set(None);
            if !session.has_lease() {
                session.forget_pace();
            }
            session.next_is_due(every).await;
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
            .lease(self.publisher.absorbed().0);
        cores
            .renew(lease.min(Lease::until(now().since_start())), None)
            .await;
    }

    /// Answers the heartbeat of a node, which may be this one.
    pub(super) fn grant(&self, node: NodeId, grant: Grant, quorum: &QuorumState) {
        if node == self.own.node {
            return self.session.granted(grant, quorum.clone());
        }
        if let Some(member) = self.image.borrow().members().find(|one| one.node == node) {
            let mut body = grant.encode();
            quorum.encode(&mut body);
            self.peers.send(&self.present_address(member), GRANT, body);
        }
    }

    /// This node has no data of topics that were deleted before this index.
    pub fn record_dropped(&self, index: MetadataIndex) {
        self.session.dropped_before.set(index);
    }
}
