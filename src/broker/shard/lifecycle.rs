//! The end of a core, because the node stops or because its disk failed.

use std::cell::{Cell, RefCell};

use streambus_rules::lease::Certainty;
use streambus_shards::sync::Notify;
use streambus_shards::yield_now;

use super::Shard;
use super::asks::{AwaitStart, BeginStop, ConnectionsClosed};

/// The state of a core that is ending.
#[derive(Default)]
pub struct Lifecycle {
    /// Why nothing is acknowledged any more: a sync failed, so the node stops.
    failure: RefCell<Option<String>>,
    failed: Notify,
    /// Whether the node stops. A core may learn this before it serves requests.
    is_stopping: Cell<bool>,
    stop_began: Notify,
    /// The number of cores without connections, while the node stops.
    closed_cores: Cell<usize>,
    core_closed: Notify,
    /// Notified when the metadata, the lease or the log start of a follower has changed.
    cluster_changed: Notify,
}

impl Lifecycle {
    /// Resolves with the reason when the disk has failed and the node has to end.
    pub async fn failure(&self) -> String {
        until(&self.failed, || self.failure.borrow().clone()).await
    }

    /// Whether the node stops.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    /// Waits until the node stops.
    pub async fn stop_began(&self) {
        until(&self.stop_began, || self.is_stopping().then_some(())).await;
    }

    /// Waits until this many cores have no connections left.
    async fn all_closed(&self, cores: usize) {
        let all = || (self.closed_cores.get() >= cores).then_some(());
        until(&self.core_closed, all).await;
    }

    pub(super) fn fail(&self, reason: String) {
        *self.failure.borrow_mut() = Some(reason);
        self.failed.notify_all();
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    pub(super) fn begin_stop(&self) {
        self.is_stopping.set(true);
        self.stop_began.notify_all();
    }

    pub(super) fn cluster_changed(&self) {
        self.cluster_changed.notify_all();
    }

    /// Waits until `seen` returns a value. Checks again after each [`Lifecycle::cluster_changed`].
    pub async fn watch_cluster<T>(&self, seen: impl Fn() -> Option<T>) -> T {
        until(&self.cluster_changed, seen).await
    }

    /// Counts a core that has no connections left.
    pub(super) fn connections_closed(&self) {
        self.closed_cores.set(self.closed_cores.get() + 1);
        self.core_closed.notify_all();
    }
}

/// Waits until `seen` returns a value. Checks again each time `bell` is notified.
async fn until<T>(bell: &Notify, seen: impl Fn() -> Option<T>) -> T {
    loop {
        let rung = bell.notified();
        if let Some(found) = seen() {
            return found;
        }
        rung.await;
    }
}

impl Shard {
    /// Waits until every core has started.
    pub async fn all_started(&self) {
        self.messenger.ask_all(&AwaitStart).await;
    }

    /// Waits until the cluster has accepted this start of the node, which drew `incarnation`.
    pub async fn in_service(&self, incarnation: u64) {
        let accepted = || {
            self.image(|image| {
                let registration = image.registration(image.node());
                let is_this = registration.is_some_and(|known| known.incarnation == incarnation);
                let has_lease = self.lease.certainty() == Certainty::Sure;
                (is_this && has_lease && image.serves(image.node())).then_some(())
            })
        };
        self.lifecycle.watch_cluster(accepted).await;
    }

    /// Tells every core to stop, including this one. A stuck core does not delay the others.
    pub fn stop_all(&self) {
        self.messenger.tell_all(BeginStop);
    }

    /// Tells all cores that this one has no connections left, and waits until that is true for
    /// every core. Until then, connections of other cores may still need this one.
    pub async fn all_closed(&self) {
        // Wait for the answers. Messages that a core has not sent when it ends are lost, and the
        // others would wait for it until the drain timeout.
        self.messenger.ask_all(&ConnectionsClosed).await;
        self.lifecycle.all_closed(self.messenger.cores()).await;
    }

    /// Writes everything that was appended, closes the lanes, and stops serving other cores.
    pub async fn close(&self) {
        self.upkeep.checkpoints.finish().await;
        self.lanes.close().await;
        self.replicas.marks.end_caching().await;
        // Let the responses to the last commit leave first.
        yield_now().await;
        self.mesh.stop();
    }

    /// Waits until the cluster has finalized this version.
    pub async fn reaches_version(&self, version: u8) {
        let has = || (self.image(|image| image.version()) >= version).then_some(());
        self.lifecycle.watch_cluster(has).await;
    }
}
