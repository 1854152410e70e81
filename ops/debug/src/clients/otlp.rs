//! Reads the gauges and sums of OTLP's `MetricsData`. Clients push no other kinds.

use prost::{DecodeError, Message};
use streambus_operations::results::{ClientFigures, ClientMetric};
use streambus_proto::inserted::Inserted;

/// The most values that are shown of one push, and the most labels of each.
pub(super) const VALUES_MAX: usize = 5_000;
const LABELS_MAX: usize = 8;
/// Names and labels are cut to this length.
const TEXT_BYTES_MAX: usize = 255;

#[derive(Message)]
pub(super) struct MetricsData {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceMetrics>,
}

#[derive(Message)]
struct ResourceMetrics {
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeMetrics>,
}

#[derive(Message)]
struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    metrics: Vec<OtlpMetric>,
}

#[derive(Message)]
struct OtlpMetric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "5")]
    gauge: Option<DataPoints>,
    #[prost(message, optional, tag = "7")]
    sum: Option<DataPoints>,
}

#[derive(Message)]
struct DataPoints {
    #[prost(message, repeated, tag = "1")]
    points: Vec<DataPoint>,
}

#[derive(Message)]
struct DataPoint {
    #[prost(double, optional, tag = "4")]
    real: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    whole: Option<i64>,
    #[prost(message, repeated, tag = "7")]
    labels: Vec<PointLabel>,
}

#[derive(Message)]
struct PointLabel {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<LabelValue>,
}

#[derive(Message)]
struct LabelValue {
    #[prost(string, tag = "1")]
    text: String,
    #[prost(int64, optional, tag = "3")]
    number: Option<i64>,
}

impl MetricsData {
    pub(super) fn read(payload: &[u8]) -> Result<MetricsData, DecodeError> {
        MetricsData::decode(payload)
    }

    /// Each value with its name. Java sends NaN for a gauge that it has not used.
    fn values(&self) -> impl Iterator<Item = (&str, &DataPoint, f64)> {
        let scopes = self.resources.iter().flat_map(|it| &it.scopes);
        scopes.flat_map(|it| &it.metrics).flat_map(|metric| {
            let points = metric.gauge.iter().chain(&metric.sum);
            points.flat_map(|it| &it.points).filter_map(|point| {
                #[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
                let value = point.real.or(point.whole.map(|it| it as f64))?;
                value.is_finite().then_some((&*metric.name, point, value))
            })
        })
    }

    pub(super) fn figures(&self) -> ClientFigures {
        let mut all = ClientFigures::default();
        for (name, _, value) in self.values() {
            let figure = match name.strip_prefix("org.apache.kafka.").unwrap_or_default() {
                "producer.record.queue.time.avg" => &mut all.queue_ms,
                "producer.request.latency.avg" => &mut all.request_ms,
                "consumer.fetch.manager.fetch.latency.avg"
                | "consumer.share.fetch.manager.fetch.latency.avg" => &mut all.fetch_ms,
                "consumer.coordinator.commit.latency.avg" => &mut all.commit_ms,
                "consumer.time.between.poll.avg" | "consumer.share.time.between.poll.avg" => {
                    &mut all.between_polls_ms
                }
                "consumer.poll.idle.ratio.avg" | "consumer.share.poll.idle.ratio.avg" => {
                    &mut all.idle_ratio
                }
                _ => continue,
            };
            *figure = Some(figure.map_or(value, |other| other.max(value)));
        }
        all
    }

    /// All values, in the order of the push.
    pub(super) fn metrics(&self) -> impl Iterator<Item = ClientMetric> {
        let cut = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        self.values().map(move |(name, point, value)| {
            let labels = point.labels.iter().take(LABELS_MAX).filter_map(|label| {
                let value = label.value.as_ref()?;
                let text = value
                    .number
                    .map_or_else(|| cut(&value.text), |it| it.to_string());
                Some((cut(&label.key), text))
            });
            ClientMetric {
                name: cut(name),
                labels: labels.inserted(),
                value,
            }
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A payload with one gauge of these values.
    pub(in crate::clients) fn payload(name: &str, values: &[f64]) -> Vec<u8> {
        let points = values.iter().zip(0..).map(|(value, node)| DataPoint {
            real: Some(*value),
            whole: None,
            labels: vec![PointLabel {
                key: "node.id".to_owned(),
                value: Some(LabelValue {
                    text: String::new(),
                    number: Some(node),
                }),
            }],
        });
        let metrics = vec![OtlpMetric {
            name: format!("org.apache.kafka.{name}"),
            gauge: Some(DataPoints {
                points: points.collect(),
            }),
            sum: None,
        }];
        let scopes = vec![ScopeMetrics { metrics }];
        let resources = vec![ResourceMetrics { scopes }];
        MetricsData { resources }.encode_to_vec()
    }

    #[test]
    fn the_slowest_broker_counts_and_unused_gauges_do_not() {
        let bytes = payload("producer.record.queue.time.avg", &[3.0, f64::NAN, 7.5, 1.0]);
        let data = MetricsData::read(&bytes).unwrap();
        assert_eq!(data.figures().queue_ms, Some(7.5));
        let nodes = data.metrics().map(|it| it.labels["node.id"].clone());
        assert_eq!(nodes.collect::<Vec<_>>(), ["0", "2", "3"]);
    }

    #[test]
    fn no_bytes_of_a_push_cause_a_panic_or_a_long_name() {
        let samples = [payload(&"é".repeat(200), &[1.0, 2.0]), payload("a", &[])];
        streambus_shards::sim::mutated(&samples, |bytes| {
            if let Ok(data) = MetricsData::read(bytes) {
                data.figures();
                assert!(data.metrics().all(|it| it.name.len() <= TEXT_BYTES_MAX));
            }
        });
    }
}
