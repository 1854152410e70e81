//! The metrics that clients push (KIP-714).
//!
//! A client sends its records on the same connection, and responses keep their order. So a push is
//! answered at once, and another thread reads it later.

use streambus_proto::client_metrics::{ClientSearch, MetricsPush, PushingTenant};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::PushTelemetryRequest;
use streambus_rules::client_metrics::{ClientLabels, MetricsOrder};
use streambus_shards::{now, yield_if_needed};

use super::Call;
use crate::access::{Operation, ResourceName};

/// The metric subscriptions and the pushed metrics, as one connection sees them.
#[derive(Clone, Copy)]
pub struct ClientMetrics<'c> {
    call: &'c Call,
}

impl Call {
    /// The metrics that clients push.
    pub fn client_metrics(&self) -> ClientMetrics<'_> {
        ClientMetrics { call: self }
    }
}

impl ClientMetrics<'_> {
    /// Reads what the subscriptions ask of this connection's client.
    pub async fn order<T>(
        self,
        instance_id: TopicId,
        look: impl FnOnce(&MetricsOrder<'_>) -> T,
    ) -> T {
        let all = self
            .call
            .broker
            .subscriptions
            .current(&self.call.broker.shard)
            .await;
        let client = self.labels(instance_id);
        let mut order = MetricsOrder(Vec::new());
        for (_, subscription) in all.iter().map(|it| &**it) {
            if subscription.selects(&client) {
                order.0.push(subscription);
            }
            yield_if_needed().await;
        }
        look(&order)
    }

    fn labels(self, instance_id: TopicId) -> ClientLabels {
        let library = self.call.conn.library();
        let peer = self.call.conn.peer;
        ClientLabels {
            values: [
                instance_id.to_string(),
                self.call.conn.client_id().to_string(),
                self.call.conn.software().to_string(),
                library.map_or_else(String::new, |it| it.version.to_string()),
                peer.ip().to_canonical().to_string(),
                peer.port().to_string(),
            ],
            is_librdkafka: self.call.conn.is_librdkafka(),
        }
    }

    /// Checks a push, and hands it to the thread that keeps it.
    ///
    /// # Errors
    /// Kafka's code. `INVALID_REQUEST` ends a client's pushes until its restart.
    pub async fn take_push(self, push: &PushTelemetryRequest<'_>) -> Result<(), ErrorCode> {
        let sink = self.call.broker.client_metrics.get();
        let sink = sink.ok_or(ErrorCode::UnsupportedVersion)?;
        let instance_id = push.client_instance_id;
        if instance_id == TopicId::ZERO {
            return Err(ErrorCode::InvalidRequest);
        }
        let facts = |it: &MetricsOrder<'_>| (it.id(instance_id), it.interval(), !it.0.is_empty());
        let (id, interval, is_subscribed) = self.order(instance_id, facts).await;
        if id != push.subscription_id {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        let mut pace = self.call.conn.pushes.get();
        pace.admit(interval, push.terminating, now().since_start())?;
        self.call.conn.pushes.set(pace);
        if push.compression_type != 0 {
            return Err(ErrorCode::UnsupportedCompressionType);
        }
        let is_too_large = push.metrics.len() > self.call.config().clients.push_bytes_max;
        if is_subscribed {
            let library = self.call.conn.library();
            sink.take(MetricsPush {
                tenant: self.pushing_tenant(),
                caller: self.call.caller(),
                instance_id,
                client_id: self.call.conn.client_id().to_string(),
                software: library
                    .map_or_else(String::new, |it| format!("{} {}", it.name, it.version)),
                interval,
                is_last: push.terminating,
                payload: if is_too_large {
                    Vec::new()
                } else {
                    push.metrics.to_vec()
                },
                refused_bytes: is_too_large.then_some(push.metrics.len()),
            });
        }
        if is_too_large {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        Ok(())
    }

    fn pushing_tenant(self) -> PushingTenant {
        let tenant = self.call.conn.tenant.as_ref();
        tenant.map(|it| (it.id().to_owned(), it.created))
    }

    /// This node's clients as JSON, or nothing if it asks for no metrics. Only an operator sees the
    /// clients of other tenants.
    ///
    /// # Errors
    /// The code for a node that is too busy.
    pub async fn describe_clients(self, mut search: ClientSearch) -> Result<Vec<u8>, ErrorCode> {
        let Some(sink) = self.call.broker.client_metrics.get() else {
            return Ok(Vec::new());
        };
        let is_operator = self.call.conn.tenant.is_none()
            && self.call.may(Operation::Alter, ResourceName::Cluster);
        search.tenant = (!is_operator).then(|| self.pushing_tenant());
        sink.describe(search)
            .await
            .ok_or(ErrorCode::RequestTimedOut)
    }
}
