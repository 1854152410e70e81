//! The start of a core, and its shutdown because the node stops or a disk has failed.

use std::cell::{Cell, RefCell};

use streambus_rules::lease::Certainty;
use streambus_shards::sync::Notify;
use streambus_shards::yield_now;

use super::Shard;
use super::asks::{AwaitStart, BeginStop, ConnectionsClosed};

/// Whether a core is stopping or has failed. Tasks can wait for these events, and for changes of
/// the cluster.
#[derive(Default)]
pub struct Lifecycle {
    /// The error of a failed sync that stops the node. Nothing is acknowledged after it.
    failure: RefCell<Option<String>>,
    failed: Notify,
    /// Whether the node is stopping. A core may learn this before it serves requests.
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
        wait_until(&self.failed, || self.failure.borrow().clone()).await
    }

    /// Whether the node is stopping.
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    /// Waits until the node begins to stop.
    pub async fn stop_began(&self) {
        wait_until(&self.stop_began, || self.is_stopping().then_some(())).await;
    }

    /// Waits until this many cores have no connections left.
    async fn all_closed(&self, cores: usize) {
        let all_are_closed = || (self.closed_cores.get() >= cores).then_some(());
        wait_until(&self.core_closed, all_are_closed).await;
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

    /// Waits until `check` returns a value. Calls it again after each change of the metadata, of
    /// the lease, or of a follower's log start.
    pub async fn watch_cluster<T>(&self, check: impl Fn() -> Option<T>) -> T {
        wait_until(&self.cluster_changed, check).await
    }

    /// Counts a core that has no connections left.
    pub(super) fn connections_closed(&self) {
        self.closed_cores.set(self.closed_cores.get() + 1);
        self.core_closed.notify_all();
    }
}

/// Waits until `check` returns a value. Calls it again each time `changed` is notified.
async fn wait_until<T>(changed: &Notify, check: impl Fn() -> Option<T>) -> T {
    loop {
        let notified = changed.notified();
        if let Some(found) = check() {
            return found;
        }
        notified.await;
    }
}

impl Shard {
    /// Waits until every core has started.
    pub async fn all_started(&self) {
        self.messenger.ask_all(&AwaitStart).await;
    }

    /// Waits until the controller has registered this start of the node, has unfenced the node, and
    /// has granted a lease. `incarnation` is the random number that identifies this start.
    pub async fn in_service(&self, incarnation: u64) {
        let accepted = || {
            self.image(|image| {
                let registration = image.registration(image.node());
                let is_registered =
                    registration.is_some_and(|known| known.incarnation == incarnation);
                let has_lease = self.lease.certainty() == Certainty::Sure;
                (is_registered && has_lease && image.serves(image.node())).then_some(())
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
        // Wait for the answers. A core that ends loses its unsent messages, and the other cores
        // would then wait for this one until the drain timeout.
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
}
