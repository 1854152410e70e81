//! What clients have pushed of their metrics. Nodes send these types to commands of other releases,
//! so only add fields that have a default.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Missing;

/// A shorter delay is not slow. Java's producer lingers for 5 ms by default.
const SLOW_FROM_MS: f64 = 10.0;
/// A consumer is busy if it waits for a smaller share of its time. An idle one reports 1 with
/// librdkafka, and 0.5 with Java.
const BUSY_BELOW: f64 = 0.1;

/// Where a client loses its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SlowPart {
    /// Records wait in the producer before they are sent.
    Queue,
    /// Requests take long, in the network or in the broker.
    Wire,
    /// The application is busy between two polls of its consumer.
    Loop,
}

/// The client's own averages over its last window. Of several brokers, the slowest counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClientFigures {
    /// How long a record waits in the producer.
    pub queue_ms: Option<f64>,
    /// How long a produce request takes.
    pub request_ms: Option<f64>,
    /// How long a fetch takes, with its wait for new records.
    pub fetch_ms: Option<f64>,
    /// How long a commit of offsets takes.
    pub commit_ms: Option<f64>,
    /// The time from one poll to the next.
    pub between_polls_ms: Option<f64>,
    /// The share of time in which the consumer waits for records.
    pub idle_ratio: Option<f64>,
}

impl ClientFigures {
    /// The part with the longest delay, if that is slow. A fetch does not count, because it waits
    /// for records. librdkafka does not say how long its loop takes, so that delay is infinite.
    pub fn slowest(&self) -> Option<(SlowPart, f64)> {
        let is_busy = self.idle_ratio.is_some_and(|it| it < BUSY_BELOW);
        let own_ms = is_busy.then_some(self.between_polls_ms.unwrap_or(f64::INFINITY));
        let delays = [
            (SlowPart::Queue, self.queue_ms),
            (SlowPart::Wire, self.request_ms),
            (SlowPart::Wire, self.commit_ms),
            (SlowPart::Loop, own_ms),
        ];
        let known = delays
            .into_iter()
            .filter_map(|(part, ms)| Some((part, ms?)));
        let slow = known.filter(|(_, ms)| *ms >= SLOW_FROM_MS);
        slow.max_by(|one, other| one.1.total_cmp(&other.1))
    }

    /// What clients are sorted by, the highest first.
    pub fn delay_ms(&self) -> f64 {
        self.slowest().map_or(0.0, |(_, ms)| ms)
    }
}

/// One value of a push.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClientMetric {
    /// Its name.
    pub name: String,
    /// Such as the topic or the broker.
    pub labels: BTreeMap<String, String>,
    /// Sums count since the start of the client.
    pub value: f64,
}

/// A client with its latest push.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ClientReport {
    /// As `clientInstanceId()` gives it.
    pub instance_id: String,
    /// Its `client.id`.
    pub client_id: String,
    /// Null in the default tenant.
    pub tenant: Option<String>,
    /// The name of its user.
    pub user: String,
    /// The name and version of its library.
    pub software: String,
    /// Where it connects from.
    pub address: String,
    /// The node that it pushes to.
    pub node: i32,
    /// The time since its push.
    pub age_ms: u32,
    /// Whether it has closed.
    pub is_closed: bool,
    /// Null if no delay reaches 10 ms.
    pub slow_in: Option<SlowPart>,
    /// What the verdict follows from.
    pub figures: ClientFigures,
    /// All values. Empty unless the request names the instance.
    pub metrics: Vec<ClientMetric>,
    /// Why figures or metrics are missing.
    pub problem: Option<String>,
}

/// The answer of one node.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeClients {
    /// The slowest first.
    pub items: Vec<ClientReport>,
    /// All that match, also beyond the limit.
    pub total: usize,
    /// Whether the node has had no room for a push in the last five minutes.
    pub has_dropped: bool,
}

/// The clients that push their metrics.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct ClientReports {
    /// The slowest first.
    pub items: Vec<ClientReport>,
    /// All that match, also beyond the limit.
    pub total: usize,
    /// The nodes without `clients.metrics`.
    pub nodes_without_metrics: Vec<i32>,
    /// The nodes that have dropped pushes in the last five minutes, so clients may be missing.
    pub full_nodes: Vec<i32>,
    /// The nodes that are out of service. Their clients are missing until they push elsewhere.
    pub fenced_nodes: Vec<i32>,
    /// The brokers that have not answered.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Missing>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_delay_names_the_part() {
        use SlowPart::{Loop, Queue, Wire};
        for (figures, expected) in [
            (r#"{"queue_ms": 5, "request_ms": 9}"#, None),
            (r#"{"queue_ms": 50, "request_ms": 20}"#, Some(Queue)),
            (r#"{"queue_ms": 5, "request_ms": 20}"#, Some(Wire)),
            (
                r#"{"fetch_ms": 500, "idle_ratio": 0.5, "between_polls_ms": 900}"#,
                None,
            ),
            (r#"{"commit_ms": 30, "idle_ratio": 1}"#, Some(Wire)),
            (r#"{"commit_ms": 30, "idle_ratio": 0.01}"#, Some(Loop)),
            (
                r#"{"idle_ratio": 0.01, "between_polls_ms": 200}"#,
                Some(Loop),
            ),
            (r#"{"idle_ratio": 0, "between_polls_ms": 1}"#, None),
        ] {
            let read: ClientFigures = serde_json::from_str(figures).unwrap();
            assert_eq!(read.slowest().map(|it| it.0), expected, "{figures}");
        }
    }
}
