//! Requests that are long work although they have few entries: their strings or their answers are
//! long.

use streambus_client::request::{Request, encode};
use streambus_proto::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use streambus_proto::messages::elect_leaders_request::TopicPartitions;
use streambus_proto::messages::produce_request::TopicProduceData;
use streambus_proto::messages::{
    AlterPartitionReassignmentsRequest, DescribeLogDirsRequest, ElectLeadersRequest,
    MetadataRequest, ProduceRequest,
};

use super::{stall_max, stall_of, start};
use crate::process::Broker;

/// Sends a request, and checks how long it keeps a core from other work. Returns the size of its
/// answer.
fn in_short_steps<R: Request>(broker: &Broker, request: &R, version: i16) -> Option<usize> {
    let frame = encode(request, version, 1, "test").unwrap().bytes;
    let (answer_bytes, stall) = stall_of(broker, &frame);
    let name = std::any::type_name::<R>();
    println!("{name}: {answer_bytes:?} bytes, {stall:?}");
    assert!(stall <= stall_max(), "{name} ran for {stall:?}");
    answer_bytes
}

#[test]
fn answers_about_many_partitions_are_built_in_steps() {
    // Proves it for topics that are too few for their number alone to make the answer long work.
    let home = tempfile::tempdir().unwrap();
    let (broker, mut client) = start(home.path());
    for (topic, partitions) in (0..100).map(|topic| (topic, 500)).chain([(100, 10_000)]) {
        client
            .create_topic(&format!("t{topic}"), partitions, 1)
            .unwrap();
    }
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    assert!(in_short_steps(&broker, &all, 12) > Some(60_000 * 26));
    let all = DescribeLogDirsRequest { topics: None };
    assert!(in_short_steps(&broker, &all, 4) > Some(25_000 * 22));
}

#[test]
fn long_names_do_not_make_long_steps() {
    // Proves that a name is not repeated at length for each partition, and that long names are
    // refused unread.
    let home = tempfile::tempdir().unwrap();
    let (broker, _) = start(home.path());
    let name = "\u{1f600}".repeat(249);
    let answer_bytes = 30_000 * 100..30_000 * 320;

    let topic = TopicPartitions {
        topic: name.as_str().into(),
        partitions: (0..150).collect(),
    };
    let elect = ElectLeadersRequest {
        topic_partitions: Some(vec![topic; 200].into()),
        ..Default::default()
    };
    assert!(answer_bytes.contains(&in_short_steps(&broker, &elect, 2).unwrap()));

    let topic = ReassignableTopic {
        name: name.as_str().into(),
        partitions: vec![ReassignablePartition::default(); 150].into(),
    };
    let reassign = AlterPartitionReassignmentsRequest {
        topics: vec![topic; 200].into(),
        ..Default::default()
    };
    assert!(answer_bytes.contains(&in_short_steps(&broker, &reassign, 0).unwrap()));

    let name = "é".repeat(16_000);
    let topic = TopicProduceData {
        name: name.as_str().into(),
        ..Default::default()
    };
    let produce = ProduceRequest {
        acks: -1,
        topic_data: vec![topic; 3_000].into(),
        ..Default::default()
    };
    assert_eq!(in_short_steps(&broker, &produce, 9), None);
}
