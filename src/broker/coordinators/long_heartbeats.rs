//! Encodes a heartbeat with many topics for another core, in steps.
//!
//! Other long requests reach their group in parts. A heartbeat has a meaning only as a whole, and
//! encoding the longest at once takes 7 ms.

use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, Message};
use streambus_proto::wire::{Array, ArrayBuilder, Element, EncodeError, Writer};

use streambus_broker_shard::LongWork;

/// About 100 µs of work.
const TOPICS_PER_STEP: usize = 1_024;

/// Whether it takes more than one step.
pub(super) fn is_long(request: &ConsumerGroupHeartbeatRequest<'_>) -> bool {
    let subscribed = request
        .subscribed_topic_names
        .as_ref()
        .map_or(0, Array::len);
    let owned = request.topic_partitions.as_ref().map_or(0, Array::len);
    subscribed + owned > TOPICS_PER_STEP
}

/// Returns the bytes that [`Message::write`] would write.
pub(super) async fn encode(
    request: &ConsumerGroupHeartbeatRequest<'_>,
    version: i16,
) -> Result<Vec<u8>, EncodeError> {
    let mut request = request.clone();
    let mut writer = Writer::new();
    if let Some(names) = &mut request.subscribed_topic_names {
        *names = encode_topics(names, version).await?;
    }
    if let Some(owned) = &mut request.topic_partitions {
        *owned = encode_topics(owned, version).await?;
    }
    request.write(&mut writer, version)?;
    let mut whole = Vec::with_capacity(writer.total_len());
    let mut taken = 0;
    let (bytes, splices) = writer.into_parts();
    let mut work = LongWork::default();
    for splice in splices {
        let (topics, start) = splice.encoded.expect("a heartbeat has no records");
        whole.extend_from_slice(&bytes[taken..splice.position]);
        whole.extend_from_slice(&topics[start..][..splice.len]);
        taken = splice.position;
        work.yield_now().await;
    }
    whole.extend_from_slice(&bytes[taken..]);
    Ok(whole)
}

async fn encode_topics<'a, T: Element<'a>>(
    topics: &Array<'a, T>,
    version: i16,
) -> Result<Array<'a, T>, EncodeError> {
    let mut encoded = ArrayBuilder::new(version, ConsumerGroupHeartbeatRequest::FLEXIBLE_FROM);
    let mut work = LongWork::default();
    for (index, topic) in topics.iter().enumerate() {
        if index % TOPICS_PER_STEP == 0 {
            work.yield_now().await;
        }
        encoded.push(topic)?;
    }
    Ok(encoded.finish())
}

#[cfg(test)]
mod tests {
    use streambus_proto::messages::consumer_group_heartbeat_request::TopicPartitions;
    use streambus_shards::run_alone;

    use super::*;

    #[test]
    fn steps_do_not_change_the_bytes() {
        // The last row needs several buffers.
        for (names, owned, version) in [
            (None, Some(2_000), 0),
            (Some(2_000), None, 1),
            (Some(0), Some(3), 1),
            (Some(30_000), Some(60_000), 1),
        ] {
            let name = |index: i32| format!("topic-{index}").into();
            let topic = |index| TopicPartitions {
                partitions: vec![index].into(),
                ..TopicPartitions::default()
            };
            let request = ConsumerGroupHeartbeatRequest {
                group_id: "g".into(),
                subscribed_topic_names: names.map(|count| (0..count).map(name).collect()),
                server_assignor: Some("range".into()),
                topic_partitions: owned.map(|count| (0..count).map(topic).collect()),
                ..ConsumerGroupHeartbeatRequest::default()
            };
            let mut at_once = Writer::new();
            request.write(&mut at_once, version).unwrap();
            let in_steps = run_alone(async move { encode(&request, version).await.unwrap() });
            assert!(
                in_steps.unwrap() == at_once.as_slice(),
                "{names:?} {owned:?}"
            );
        }
    }
}
