//! Names in spans. Only admins and the collector see them, so no right is asked for.

use streambus_telemetry::traces::Span;

use super::Call;
use super::topics::TopicName;

impl Call {
    /// Says which topic a request names first, and how many partitions it names in all.
    pub(crate) fn name_in_span(&self, span: &mut Span, topic: TopicName<'_>, partitions: usize) {
        const KEY: &str = "messaging.destination.name";
        match topic {
            TopicName::Name(name) => span.text(KEY, &self.stored_name(name)),
            TopicName::Id(id) => self.broker.shard.image(|image| {
                if let Some(topic) = image.topic_or_view_by_id(id) {
                    span.text(KEY, topic.name());
                }
            }),
        }
        span.number("kafka.partition.count", partitions);
    }
}
