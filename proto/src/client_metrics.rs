//! The way of clients' metrics (KIP-714) from a core to the thread that keeps them.

use std::time::Duration;

use crate::ids::TopicId;
use crate::in_process::{Answering, Caller};

/// A tenant's id, with a number that tells it from an earlier tenant of that id. `None` is the
/// default tenant.
pub type PushingTenant = Option<(String, u64)>;

/// One `PushTelemetry` of a subscribed client.
#[derive(Debug, Clone)]
pub struct MetricsPush {
    /// The tenant of the connection.
    pub tenant: PushingTenant,
    /// The user and the address of the connection.
    pub caller: Caller,
    /// The client may choose it, so it is unique only together with the user.
    pub instance_id: TopicId,
    /// The client's `client.id`.
    pub client_id: String,
    /// The name and version of its library.
    pub software: String,
    /// The time until its next push.
    pub interval: Duration,
    /// Whether the client closes.
    pub is_last: bool,
    /// OTLP's `MetricsData`, which nobody has checked.
    pub payload: Vec<u8>,
    /// The size of a push that was too large. Its payload is empty.
    pub refused_bytes: Option<usize>,
}

/// Which clients a `DescribeClients` asks for.
#[derive(Debug, Clone, Default)]
pub struct ClientSearch {
    /// Only those of this tenant. `None` for those of all tenants.
    pub tenant: Option<PushingTenant>,
    /// Only those whose `client.id` contains this.
    pub text: String,
    /// Only those with this id, and with all their metrics.
    pub instance_id: Option<TopicId>,
    /// The most clients.
    pub limit: usize,
}

/// Keeps the latest metrics of each client of a node. A core calls it, so it never waits.
pub trait ClientMetricsSink: Send + Sync {
    /// Queues a push, or drops and counts it.
    fn take(&self, push: MetricsPush);

    /// Begins to answer with JSON.
    fn describe(&self, search: ClientSearch) -> Answering;
}
