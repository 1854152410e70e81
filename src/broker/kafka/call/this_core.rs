//! The settings, counts and metrics of the core that serves a request.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use streambus_broker_control::QuorumState;
use streambus_metadata::NodeId;
use streambus_proto::in_process::Reporter;
use streambus_settings::Config;
use streambus_shards::CoreId;
use streambus_shards::sync::Place;
use streambus_telemetry::{CoreMetrics, Health, Registry};

use super::Call;
use crate::host::Host;
use crate::in_flight::InFlight;
use crate::response_memory::ResponseMemory;

impl<H: Host> Call<H> {
    /// The settings that the node was started with.
    pub fn config(&self) -> &Config {
        self.broker.config()
    }

    /// The wall clock, in milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.broker.now_ms()
    }

    /// Whether the metadata may be outdated, because no controller answers.
    pub fn is_cut_off(&self) -> bool {
        self.broker.is_cut_off()
    }

    /// Whether clients must ask another node for metadata.
    pub fn hides_metadata(&self) -> bool {
        self.broker.hides_metadata()
    }

    /// What the controller last said of its voters, if one answers.
    pub fn quorum(&self) -> Option<Arc<QuorumState>> {
        self.broker.quorum()
    }
}

impl Call {
    pub(crate) fn metrics(&self) -> &Rc<CoreMetrics> {
        self.broker.shard.metrics()
    }

    /// What answers the services of other nodes.
    pub fn reporter(&self) -> Option<&dyn Reporter> {
        self.broker.reporter.get().map(|reporter| &**reporter)
    }

    /// What the health of this node is judged by.
    pub fn health_sources(&self) -> Option<(Arc<Health>, Registry)> {
        self.broker.health.get().cloned()
    }

    /// Whether a node went out of service a moment ago.
    pub fn left_lately(&self, node: NodeId) -> bool {
        self.broker.shard.cluster.departures.left_lately(node)
    }

    /// The cores behind the broker that the client talks to. With a core listener, that is one.
    pub fn cores(&self) -> impl Iterator<Item = CoreId> + use<> {
        let shown = self.conn.view.shown_core();
        let all = self.broker.shard.messenger.all_cores();
        all.filter(move |core| shown.is_none_or(|shown| core.0 == shown))
    }

    /// All cores of the node.
    pub fn all_cores(&self) -> impl Iterator<Item = CoreId> + use<> {
        self.broker.shard.messenger.all_cores()
    }

    /// Requests of this core that are read but not answered.
    pub(crate) fn in_flight(&self) -> &Rc<InFlight> {
        &self.broker.in_flight
    }

    /// Bytes that the unsent responses of this core hold.
    pub fn fetch_bytes(&self) -> &Cell<usize> {
        &self.broker.responses.bytes
    }

    /// The room that they leave.
    pub(crate) fn responses(&self) -> &ResponseMemory {
        &self.broker.responses
    }

    /// Waits while unsent responses have used up their memory.
    pub async fn response_room(&self) {
        if self.responses().is_exhausted() {
            self.responses().room().await;
        }
    }

    /// Waits until this request may build a large response. Nothing counts that memory yet, so only
    /// one request of a core may. Hold the turn until the handler returns.
    pub async fn large_response_turn(&self) -> Place {
        let turn = self.responses().builders.join();
        turn.first().await;
        self.response_room().await;
        turn
    }

    /// Whether the node stops.
    pub(crate) fn is_draining(&self) -> bool {
        self.broker.draining.get()
    }

    /// Waits until the node stops.
    pub fn drain_began(&self) -> impl Future<Output = ()> {
        self.broker.drain_began()
    }
}
