//! Fields and codes of responses that only a cluster has.

use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::describe_topic_partitions_request::TopicRequest;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::{
    DescribeTopicPartitionsRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest,
    HeartbeatRequest, ListPartitionReassignmentsRequest, ProduceRequest,
};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_proto::wire::Records;
use streambus_shards::sim::Kill;
use streambus_shards::sleep;
use streambus_tests::client::Client;

use crate::rig::{PARTITIONS, Rig, TOPIC, clustered, clustered_with};

const BROKERS: [BrokerId; 3] = [BrokerId(0), BrokerId(1_000), BrokerId(2_000)];

/// Sends one record to a broker with `acks=all`. Returns the error code, the leader that the
/// response names, and the brokers whose addresses it has.
pub(crate) async fn produce_at(
    client: &Client,
    broker: BrokerId,
    partition: &TopicPartition,
) -> (i16, i32, Vec<i32>) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&NewRecord::default());
    let batch = builder.build();
    let data = PartitionProduceData {
        index: partition.index,
        records: Records::Bytes(&batch),
    };
    let produce = ProduceRequest {
        acks: -1,
        timeout_ms: 200,
        topic_data: vec![TopicProduceData {
            topic_id: client.log_of(partition).unwrap().topic,
            partition_data: vec![data].into(),
            ..Default::default()
        }]
        .into(),
        ..Default::default()
    };
    let reply = client.call(Some(broker), &produce).await.unwrap();
    let answer = reply.read().unwrap();
    let topic = answer.responses.iter().next().unwrap();
    let one = topic.partition_responses.iter().next().unwrap();
    let named = answer.node_endpoints.iter().map(|node| node.node_id);
    (
        one.error_code,
        one.current_leader.leader_id,
        named.collect(),
    )
}

async fn hints(client: Rc<Client>) {
    let partition = TopicPartition::new(TOPIC, 0);
    client.find_leaders(std::slice::from_ref(&partition)).await;
    let leader = client.leader(&partition).unwrap();
    let topic_id = client.log_of(&partition).unwrap().topic;
    let other = BROKERS.into_iter().find(|broker| *broker != leader);
    let expected = (ErrorCode::NotLeaderOrFollower.into(), leader.0);
    let (code, hint, named) = produce_at(&client, other.unwrap(), &partition).await;
    assert_eq!(((code, hint), named), (expected, vec![leader.0]));
    let fetch = FetchRequest {
        topics: vec![FetchTopic {
            topic_id,
            partitions: vec![FetchPartition::default()].into(),
            ..Default::default()
        }]
        .into(),
        ..Default::default()
    };
    let reply = client.call(other, &fetch).await.unwrap();
    let answer = reply.read().unwrap();
    let topic = answer.responses.iter().next().unwrap();
    let one = topic.partitions.iter().next().unwrap();
    assert_eq!((one.error_code, one.current_leader.leader_id), expected);
    let named = answer.node_endpoints.iter().map(|node| node.node_id);
    assert_eq!(named.collect::<Vec<_>>(), [leader.0]);
}

#[test]
fn a_node_that_does_not_lead_names_the_leader() {
    // Proves KIP-951 for `Produce` and `Fetch`.
    clustered(0, 1, |rig| async move {
        assert_eq!(rig.produce(3, 30_000).await, 3);
        rig.on_client(hints(Rc::clone(&rig.client))).await;
    });
}

async fn wrong_coordinators(client: Rc<Client>) {
    client.refresh(&[TOPIC]).await.unwrap();
    for key_type in [0, 1] {
        let find = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec!["id".into()].into(),
            ..Default::default()
        };
        // The first request creates the coordinators' topic.
        client.call(None, &find).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        let reply = client.call(None, &find).await.unwrap();
        let found = reply.read().unwrap().coordinators.iter().next().unwrap();
        for broker in BROKERS {
            let (code, own) = if key_type == 0 {
                let heartbeat = HeartbeatRequest {
                    group_id: "id".into(),
                    ..Default::default()
                };
                let reply = client.call(Some(broker), &heartbeat).await.unwrap();
                (reply.read().unwrap().error_code, ErrorCode::UnknownMemberId)
            } else {
                let end = EndTxnRequest {
                    transactional_id: "id".into(),
                    ..Default::default()
                };
                let reply = client.call(Some(broker), &end).await.unwrap();
                let code = reply.read().unwrap().error_code;
                (code, ErrorCode::InvalidProducerIdMapping)
            };
            let expected = if broker.0 == found.node_id {
                own
            } else {
                ErrorCode::NotCoordinator
            };
            assert_eq!(ErrorCode::from_i16(code), expected, "broker {broker}");
        }
    }
}

#[test]
fn only_the_coordinator_answers_for_a_group_or_a_transaction() {
    clustered(0, 1, |rig| async move {
        let asking = wrong_coordinators(Rc::clone(&rig.client));
        rig.on_client(asking).await;
    });
}

async fn unfinished_reassignment(rig: Rc<Rig>) {
    rig.move_to(&[0]).await;
    rig.others[1].kill(Kill::Power);
    sleep(Duration::from_secs(3)).await;
    let client = Rc::clone(&rig.client);
    let asking = async move {
        let to = Some(&[2_000][..]);
        while client.try_reassign(TOPIC, PARTITIONS, to).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
        let list = ListPartitionReassignmentsRequest {
            topics: None,
            timeout_ms: 5_000,
        };
        let reply = client.call(None, &list).await.unwrap();
        let topic = reply.read().unwrap().topics.iter().next().unwrap();
        assert_eq!(topic.partitions.len(), 3);
        for one in &topic.partitions {
            let lists = [one.adding_replicas, one.removing_replicas];
            let lists = lists.map(|list| list.iter().collect::<Vec<_>>());
            assert_eq!((lists, one.replicas.len()), ([vec![2_000], vec![0]], 2));
        }
    };
    rig.on_client(asking).await;
}

#[test]
fn a_reassignment_is_listed_with_the_replicas_that_come_and_go() {
    clustered(0, 1, unfinished_reassignment);
}

async fn eligible(rig: Rc<Rig>) {
    rig.move_to(&[0, 1]).await;
    assert_eq!(rig.produce(3, 30_000).await, 3);
    rig.others[0].kill(Kill::Power);
    sleep(Duration::from_secs(5)).await;
    let client = Rc::clone(&rig.client);
    let asking = async move {
        let request = DescribeTopicPartitionsRequest {
            topics: vec![TopicRequest { name: TOPIC.into() }].into(),
            ..Default::default()
        };
        let reply = client.call(Some(BROKERS[0]), &request).await.unwrap();
        let topic = reply.read().unwrap().topics.iter().next().unwrap();
        assert_eq!(topic.partitions.len(), 3);
        for one in &topic.partitions {
            let lists = [one.isr_nodes, one.eligible_leader_replicas.unwrap()];
            let lists = lists.map(|list| list.iter().collect::<Vec<_>>());
            assert_eq!(lists, [[0], [1_000]]);
        }
    };
    rig.on_client(asking).await;
}

fn two_in_sync() -> Vec<(&'static str, String)> {
    vec![("min.insync.replicas", "2".to_owned())]
}

#[test]
fn a_replica_that_left_a_set_below_its_minimum_is_shown_as_eligible() {
    clustered_with(0, 2, two_in_sync(), eligible);
}

#[test]
fn the_minimum_of_replicas_in_sync_is_at_most_their_number() {
    clustered_with(0, 1, two_in_sync(), |rig| async move {
        assert_eq!(rig.produce(3, 30_000).await, 3);
    });
}
