//! Copies the partitions out of a request. Without a session, each request names all of them.

use rustc_hash::FxHashMap;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::fetch_request::FetchRequest;
use streambus_rules::partition::refusals::TopicRef;

use crate::fetch_sessions::SessionRequest;
use crate::read_position::ReadPosition;
use crate::request_memory::Steps;

/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;
/// The partitions that are handled between two looks at the core's other work.
const STEP: usize = 16;

/// The partitions of a request, each once. If one is named twice, the last entry counts, as in
/// Kafka.
pub(super) async fn session_request(request: &FetchRequest<'_>, version: i16) -> SessionRequest {
    let by_id = version >= TOPIC_IDS_FROM;
    let name = |name: &str, id: TopicId| {
        if by_id {
            TopicRef::Id(id)
        } else {
            TopicRef::Name(name.into())
        }
    };
    let mut steps = Steps::default();
    let mut wanted = Vec::new();
    for topic in &request.topics {
        steps.next().await;
        let topic_ref = name(&topic.topic, topic.topic_id);
        let mut left = topic.partitions.iter();
        // The request's memory is charged for each of these entries.
        wanted.reserve(left.len());
        while left.len() > 0 {
            steps.take(left.len().min(STEP)).await;
            wanted.extend(left.by_ref().take(STEP).map(|partition| ReadPosition {
                topic: topic_ref.clone(),
                index: partition.partition,
                fetch_offset: partition.fetch_offset,
                bytes_max: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
            }));
        }
    }
    if wanted.len() > 1 && has_repeats(&wanted, &mut steps).await {
        wanted = Box::pin(without_repeats(wanted, &mut steps)).await;
    }
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        steps.next().await;
        let topic_ref = name(&topic.topic, topic.topic_id);
        for index in &topic.partitions {
            steps.next().await;
            forgotten.push((topic_ref.clone(), index));
        }
    }
    SessionRequest {
        session_id: request.session_id,
        epoch: request.session_epoch,
        by_id,
        wanted,
        forgotten,
    }
}

/// A partition is one bit here, so neighbours share a lookup.
async fn has_repeats(wanted: &[ReadPosition], steps: &mut Steps) -> bool {
    let mut words = FxHashMap::<_, u64>::default();
    let share_a_word = |one: &ReadPosition, other: &ReadPosition| {
        one.index >> 6 == other.index >> 6 && one.topic == other.topic
    };
    for run in wanted.chunk_by(share_a_word) {
        steps.next().await;
        let word = words.entry((&run[0].topic, run[0].index >> 6)).or_default();
        for bit in run.iter().map(|one| 1 << (one.index & 63)) {
            if *word & bit != 0 {
                return true;
            }
            *word |= bit;
        }
    }
    false
}

async fn without_repeats(named: Vec<ReadPosition>, steps: &mut Steps) -> Vec<ReadPosition> {
    let mut wanted = Vec::new();
    let mut places = FxHashMap::default();
    for partition in named {
        steps.next().await;
        let place = *places.entry(partition.name()).or_insert(wanted.len());
        match wanted.get_mut(place) {
            Some(earlier) => *earlier = partition,
            None => wanted.push(partition),
        }
    }
    wanted
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};

    use super::*;

    #[test]
    fn the_last_entry_of_a_partition_counts_in_the_place_of_its_first() {
        // The entries, and the numbers of those that count.
        type Case = (&'static [(&'static str, i32)], &'static [i64]);
        let cases: [Case; 5] = [
            (&[("a", 0), ("a", 64), ("b", 0)], &[0, 1, 2]),
            (&[("a", 63), ("a", 63)], &[1]),
            (&[("a", 1), ("a", 70), ("a", 1)], &[2, 1]),
            (&[("a", 1), ("b", 1), ("a", 1)], &[2, 1]),
            (&[("a", -1), ("a", 63), ("a", -1)], &[2, 1]),
        ];
        for (entries, counted) in cases {
            let topics = entries.iter().zip(0..).map(|((name, index), number)| {
                let one = FetchPartition {
                    partition: *index,
                    fetch_offset: number,
                    ..Default::default()
                };
                FetchTopic {
                    topic: (*name).into(),
                    partitions: vec![one].into(),
                    ..Default::default()
                }
            });
            let request = FetchRequest {
                topics: topics.collect(),
                ..Default::default()
            };
            let copied = pin!(session_request(&request, 12));
            let copied = copied.poll(&mut Context::from_waker(Waker::noop()));
            let offsets = copied.map(|it| it.wanted.iter().map(|one| one.fetch_offset).collect());
            assert_eq!(offsets, Poll::Ready(counted.to_vec()), "{entries:?}");
        }
    }
}
