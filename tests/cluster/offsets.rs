//! Committed offsets: many of them, large ones, and those of a node whose disk is almost full.

use streambus_harness::skips::skip;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use streambus_proto::messages::{OffsetCommitRequest, OffsetFetchRequest};

use crate::cli::client;
use crate::process::Broker;
use crate::wire::Wire;

/// A commit for the first partitions of `orders`, by nobody in the group.
pub(crate) fn commit<'a>(
    group: &'a str,
    partitions: i32,
    offset: i64,
    metadata: &'a str,
) -> OffsetCommitRequest<'a> {
    let partitions = (0..partitions).map(|partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: offset,
        committed_metadata: Some(metadata.into()),
        ..Default::default()
    });
    let topic = OffsetCommitRequestTopic {
        name: "orders".into(),
        partitions: partitions.collect(),
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic].into(),
        ..Default::default()
    }
}

/// The result of each partition of a commit. The response must name the topic once.
pub(crate) fn results(wire: &mut Wire, commit: &OffsetCommitRequest<'_>) -> Vec<ErrorCode> {
    wire.ask(commit, 8, |answer| {
        assert_eq!(answer.topics.len(), 1);
        let topic = answer.topics.iter().next().unwrap();
        let partitions = topic.partitions.iter();
        partitions
            .map(|one| ErrorCode::from_i16(one.error_code))
            .collect()
    })
}

/// Creates `orders`, and waits until the coordinators of these groups serve.
pub(crate) fn prepare(broker: &Broker, partitions: i32, groups: &[&str]) -> Wire {
    let mut client = client(broker.core);
    client.create_topic("orders", partitions, 1).unwrap();
    for group in groups {
        client.committed_offsets(group).unwrap();
    }
    Wire::connect(broker.core)
}

#[test]
fn a_response_names_a_topic_once_however_many_partitions_it_has() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut wire = prepare(&broker, 600, &["g"]);
    assert_eq!(
        results(&mut wire, &commit("g", 600, 7, "")),
        [ErrorCode::None; 600]
    );
    let topic = OffsetFetchRequestTopics {
        name: "orders".into(),
        partition_indexes: (0..600).collect(),
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![topic].into()),
        ..Default::default()
    };
    let fetch = OffsetFetchRequest {
        groups: vec![group].into(),
        ..Default::default()
    };
    let counts: Vec<usize> = wire.ask(&fetch, 8, |answer| {
        let group = answer.groups.iter().next().unwrap();
        group
            .topics
            .iter()
            .map(|one| one.partitions.len())
            .collect()
    });
    assert_eq!(counts, [600]);
}

#[test]
fn large_metadata_makes_no_large_response() {
    // Proves that a group's metadata is bounded, that one response can carry it, and that further
    // groups get an error that makes the client ask again.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[("STREAMBUS_NODE__CORES", "1")]);
    let groups = ["a", "b"];
    let mut wire = prepare(&broker, 9_000, &groups);
    let metadata = "m".repeat(4_000);
    for group in groups {
        let mut all = commit(group, 9_000, 7, &metadata);
        let mut rest = all.topics.iter().next().unwrap();
        let mut codes = Vec::new();
        while !rest.partitions.is_empty() {
            let partitions = rest.partitions.take_front(1_000);
            all.topics = vec![OffsetCommitRequestTopic {
                partitions,
                ..rest.clone()
            }]
            .into();
            codes.extend(results(&mut wire, &all));
        }
        assert_eq!(
            [codes[7_900], codes[8_400]],
            [ErrorCode::None, ErrorCode::OffsetMetadataTooLarge]
        );
    }
    let groups = groups.map(|group| OffsetFetchRequestGroup {
        group_id: group.into(),
        topics: None,
        ..Default::default()
    });
    let fetch = OffsetFetchRequest {
        groups: groups.to_vec().into(),
        ..Default::default()
    };
    let codes: Vec<ErrorCode> = wire.ask(&fetch, 8, |answer| {
        answer
            .groups
            .iter()
            .map(|one| ErrorCode::from_i16(one.error_code))
            .collect()
    });
    assert_eq!(
        codes,
        [ErrorCode::None, ErrorCode::CoordinatorLoadInProgress]
    );
}

#[test]
fn groups_go_on_while_space_is_too_low_for_producers() {
    for (percent_of_free, expected) in [(140, ErrorCode::None), (400, ErrorCode::NotCoordinator)] {
        let home = tempfile::tempdir().unwrap();
        let free = streambus_shards::disk::free_bytes(home.path()).unwrap();
        let least = free / 100 * percent_of_free;
        if least > 1 << 40 {
            return skip("more is free here than storage.min_free_bytes can ask for");
        }
        let least = least.to_string();
        let broker = Broker::start(
            home.path(),
            &[("STREAMBUS_STORAGE__MIN_FREE_BYTES", &least)],
        );
        let mut wire = prepare(&broker, 1, &["g"]);
        assert_eq!(results(&mut wire, &commit("g", 1, 7, "")), [expected]);
    }
}
