//! Tables of what coordinators answer, and what the member does next.

mod assignor;
mod classic;
mod consumer;

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::ids::TopicId;

use super::*;

const ID: TopicId = TopicId([7; 16]);

/// The topic `t`, with four partitions.
fn topic() -> Topic {
    let partition = |index| crate::router::Partition {
        index,
        leader: None,
        leader_epoch: streambus_proto::ids::LeaderEpoch(0),
        replicas: vec![],
        in_sync: vec![],
    };
    Topic {
        name: Arc::from("t"),
        id: ID,
        is_internal: false,
        view_of: None,
        partitions: (0..4)
            .map(|index| (index, partition(index)))
            .collect::<BTreeMap<_, _>>(),
    }
}

fn of_t(partitions: &[i32]) -> Vec<TopicPartition> {
    let named = partitions
        .iter()
        .map(|index| TopicPartition::new("t", *index));
    named.collect()
}
