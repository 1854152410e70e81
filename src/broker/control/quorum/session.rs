//! This node's session with the controller: the node sends heartbeats, and gets leases in return.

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

/// How often a node that waits for its next heartbeat checks whether the interval has changed.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The state of this node's heartbeats and leases.
#[derive(Default)]
pub(super) struct NodeSession {
    /// The broker epoch in the last heartbeat.
    broker_epoch: Cell<u64>,
    /// This node has no data of topics that were deleted before this index.
    dropped_before: Cell<MetadataIndex>,
    /// When the last heartbeat was sent.
    sent: Cell<Duration>,
    /// The interval between heartbeats, which adapts to the length of the granted leases.
    pace: Cell<HeartbeatPace>,
    grants: RefCell<Grants>,
    /// The lease that the cores got last.
    lease: Cell<Lease>,
    was_granted: Notify,
    /// The state of Raft that came with the last grant.
    quorum: RefCell<Option<Arc<QuorumState>>>,
    /// When Raft last received a message from another node.
    raft_message_at: Cell<Option<Instant>>,
    /// When the cores were sent a lease that not all of them have accepted yet.
    renewing_since: Cell<Option<Instant>>,
    /// The latency of a synced write, as the cores reported it at the last renewal.
    commit_time: Cell<Duration>,
    /// Whether the node has ended its session, because it stops.
    has_ended: Cell<bool>,
}

impl NodeSession {
    /// Records that Raft has received a message from another node.
    pub(super) fn record_raft_message(&self) {
        self.raft_message_at.set(Some(now()));
    }

    /// Resets the heartbeat interval, because the next controller may have another session timeout.
    pub(super) fn reset_pace(&self) {
        self.pace.take();
    }

    /// Resolves when the next heartbeat is due. `own` is the interval in this node's settings.
    async fn wait_for_next_heartbeat(&self, own: Duration) {
        loop {
            let due = self.sent.get() + self.pace.get().every(own);
            let left = due.saturating_sub(now().since_start());
            sleep(left.min(CHECK_EVERY)).await;
            if left <= CHECK_EVERY {
                return;
            }
        }
    }

    pub(super) fn commit_time(&self) -> Duration {
        self.commit_time.get()
    }

    /// Whether the lease that the cores got last is still valid.
    pub(super) fn has_lease(&self) -> bool {
        self.lease.get().certainty(now().since_start()) == Certainty::Sure
    }

    /// Whether a renewal of the lease has waited for a core for `least` or longer.
    pub(super) fn is_stuck(&self, least: Duration) -> bool {
        let renewing_since = self.renewing_since.get();
        renewing_since.is_some_and(|since| since.elapsed() >= least)
    }

    /// Records the controller's answer to a heartbeat, unless it is for an earlier broker epoch.
    pub(super) fn record_grant(&self, grant: Grant, quorum: QuorumState) {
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
    /// Sends heartbeats and renews the cores' lease, while `incarnation` is the node's latest
    /// registration. A stuck core blocks the heartbeats, so that the controller fences the node.
    pub async fn run_heartbeats(&self, cores: &impl Leaseholder, incarnation: u64) {
        let session = &self.session;
        let every = self.rules.heartbeat_every;
        let mut was_cut_off = true;
        while let Some(broker_epoch) = self.broker_epoch(incarnation)
            && !self.has_ended_session()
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
            // A node that receives no metadata must lose its partitions, even if it can still send.
            // So it sends heartbeats only while Raft's messages arrive.
            let receives_metadata = session
                .raft_message_at
                .get()
                .is_some_and(|at| sent.since(at) < self.rules.session_timeout);
            if self.is_controller() {
                self.queue_heartbeat(heartbeat);
            } else if receives_metadata && let Some(address) = self.controller_address() {
                self.peers.send(&address, HEARTBEAT, heartbeat.encode());
            }
            either(granted, session.wait_for_next_heartbeat(every)).await;
            if session.has_ended.get() {
                return;
            }
            let mut lease = session
                .grants
                .borrow_mut()
                .lease(self.publisher.absorbed().0);
            session.lease.set(lease);
            let is_cut_off = lease.certainty(now().since_start()) == Certainty::CutOff;
            if is_cut_off && !was_cut_off {
                tracing::warn!(
                    "no controller answers, so this node refuses records for partitions with other replicas; check the network, and that most voters run"
                );
            }
            was_cut_off = is_cut_off;
            if is_cut_off && self.is_majority_down() {
                lease = lease.with_majority_down();
            }
            let quorum = session.quorum.borrow().clone();
            session.renewing_since.set(Some(now()));
            let commit_time = cores.renew(lease, quorum).await;
            session.commit_time.set(commit_time);
            session.renewing_since.set(None);
            if !session.has_lease() {
                session.reset_pace();
            }
            session.wait_for_next_heartbeat(every).await;
        }
    }

    /// Whether [`QuorumHandle::end_session`] was called.
    pub fn has_ended_session(&self) -> bool {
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

    /// Sends a lease to the node whose heartbeat it answers. That node may be this one.
    pub(super) fn send_grant(&self, node: NodeId, grant: Grant, quorum: &QuorumState) {
        if node == self.own.node {
            return self.session.record_grant(grant, quorum.clone());
        }
        if let Some(member) = self.image.borrow().members().find(|one| one.node == node) {
            let mut body = grant.encode();
            quorum.encode(&mut body);
            self.peers.send(&self.current_address(member), GRANT, body);
        }
    }

    /// Records that this node has dropped the data of all topics that were deleted before `index`.
    /// The next heartbeat reports that to the controller.
    pub fn record_dropped(&self, index: MetadataIndex) {
        self.session.dropped_before.set(index);
    }
}
