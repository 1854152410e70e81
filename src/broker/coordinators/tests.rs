//! Tests the group coordinator of one core, in a simulation.

use std::rc::Rc;
use std::time::Duration;

use streambus_broker_shard::testing::{absorb, catches, create, lead, on_a_core, place_on};
use streambus_broker_shard::{LeadershipObserver, Shard};
use streambus_metadata::{Change, NodeId, Registration};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::consumer_group_describe_response::DescribedGroup;
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use streambus_proto::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, OffsetCommitRequest,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetFetchRequest,
};
use streambus_rules::groups::Answer;
use streambus_shards::{sleep, timeout};
use streambus_storage::PartitionKey;

use super::groups::{Client, GroupCoordinator};
use super::requests::GroupRequest;
use super::topics::OFFSETS_TOPIC;

/// How long a client waits while the coordinator reads its log.
const RETRY_AFTER: Duration = Duration::from_millis(10);

const CLIENT: Client<'_> = Client {
    version: 8,
    id: "test",
    host: "/127.0.0.1",
    software: "",
};

/// Commits an offset of `data`-0 without being a member.
async fn commit(groups: &GroupCoordinator, group: &str, offset: i64) -> Result<i16, ErrorCode> {
    let partition = OffsetCommitRequestPartition {
        committed_offset: offset,
        ..OffsetCommitRequestPartition::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "data".into(),
            partitions: vec![partition].into(),
            ..OffsetCommitRequestTopic::default()
        }]
        .into(),
        ..OffsetCommitRequest::default()
    };
    loop {
        let answer = groups.call(group, &CLIENT, GroupRequest::OffsetCommit(&request));
        match answer.await {
            Err(ErrorCode::CoordinatorLoadInProgress) => sleep(RETRY_AFTER).await,
            Ok(Answer::OffsetCommit(OffsetCommitResponse { topics, .. })) => {
                let topic = topics.iter().next().unwrap();
                return Ok(topic.partitions.iter().next().unwrap().error_code);
            }
            other => return Err(other.unwrap_err()),
        }
    }
}

/// The committed offset of `data`-0.
pub(super) async fn committed(groups: &GroupCoordinator, group: &str) -> i64 {
    let asked = OffsetFetchRequestGroup {
        group_id: group.into(),
        topics: Some(
            vec![OffsetFetchRequestTopics {
                name: "data".into(),
                partition_indexes: vec![0].into(),
                ..OffsetFetchRequestTopics::default()
            }]
            .into(),
        ),
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest {
        groups: vec![asked].into(),
        require_stable: true,
        ..OffsetFetchRequest::default()
    };
    loop {
        let answer = groups.call(group, &CLIENT, GroupRequest::OffsetFetch(&request));
        match answer.await {
            Err(ErrorCode::CoordinatorLoadInProgress) => sleep(RETRY_AFTER).await,
            Ok(Answer::OffsetFetch(found)) => {
                let topic = found.topics.iter().next().unwrap();
                return topic.partitions.iter().next().unwrap().committed_offset;
            }
            other => panic!("{other:?}"),
        }
    }
}

async fn offsets_outlive(shard: Rc<Shard>) {
    let data = create(&shard, "data", &[0]);
    let groups = GroupCoordinator::start(&shard);
    let none = commit(&groups, "g", 1).await;
    assert_eq!(none, Err(ErrorCode::CoordinatorNotAvailable));
    create(&shard, OFFSETS_TOPIC, &[0, 0, 1]);
    assert_eq!(commit(&groups, "g", 7).await, Ok(0));
    assert_eq!(commit(&groups, "g", 9).await, Ok(0));
    assert_eq!(committed(&groups, "g").await, 9);
    // Java's hash of "b" is 98: partition 2 of 3, which another node leads.
    let remote = commit(&groups, "b", 1).await;
    assert_eq!(remote, Err(ErrorCode::NotCoordinator));
    let asked = OffsetDeleteRequest {
        group_id: "g".into(),
        ..OffsetDeleteRequest::default()
    };
    let request = GroupRequest::OffsetDelete(&asked);
    let here = groups.call("g", &CLIENT, request).await;
    let client = Client {
        version: 0,
        ..CLIENT
    };
    let written = request.write("g", &client).expect("it can be written");
    let from_another_core = Rc::clone(&groups).handle(Box::new(written));
    assert_eq!(from_another_core.await, here);
    drop(groups);
    let groups = GroupCoordinator::start(&shard);
    assert_eq!(committed(&groups, "g").await, 9);
    absorb(&shard, Change::TopicDeleted { id: data });
    while committed(&groups, "g").await != -1 {
        sleep(RETRY_AFTER).await;
    }
}

#[test]
fn committed_offsets_are_read_back_from_the_log() {
    // Proves that the next coordinator knows an acknowledged offset. Also which errors a client
    // gets without the topic, and for a partition of another node; that a request from another core
    // gets the same answer; and that deleting a topic deletes its offsets.
    on_a_core(offsets_outlive);
}

async fn uncommitted_state(shard: Rc<Shard>) {
    create(&shard, "data", &[0]);
    let key = PartitionKey {
        topic: create(&shard, OFFSETS_TOPIC, &[0]),
        index: 0,
    };
    lead(&shard, key, 3, &[0, 1]);
    let groups = GroupCoordinator::start(&shard);
    let long = Duration::from_secs(5);
    assert!(timeout(long, commit(&groups, "g", 7)).await.is_err());
    lead(&shard, key, 4, &[0, 1]);
    assert!(timeout(long, committed(&groups, "g")).await.is_err());
    lead(&shard, key, 4, &[0]);
    assert_eq!(committed(&groups, "g").await, 7);
}

#[test]
fn a_new_coordinator_waits_until_its_log_is_committed() {
    catches("serve-before-it-is-committed", || {
        on_a_core(uncommitted_state);
    });
}

#[test]
fn settings_that_change_while_the_log_is_read_count() {
    on_a_core(|shard| async move {
        create(&shard, "data", &[0]);
        let topic = create(&shard, OFFSETS_TOPIC, &[0]);
        let key = PartitionKey { topic, index: 0 };
        lead(&shard, key, 3, &[0, 1]);
        let groups = GroupCoordinator::start(&shard);
        let long = Duration::from_secs(5);
        assert!(timeout(long, commit(&groups, "g", 7)).await.is_err());
        // The new coordinator waits until that commit is committed.
        lead(&shard, key, 4, &[0, 1]);
        sleep(long).await;
        let configs = [("consumer.heartbeat.interval.ms".into(), "7000".into())].into();
        let group = "h".to_owned();
        absorb(&shard, Change::GroupConfigsSet { group, configs });
        lead(&shard, key, 4, &[0]);
        assert_eq!(committed(&groups, "g").await, 7);
        let join = ConsumerGroupHeartbeatRequest {
            group_id: "h".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["data".into()].into()),
            topic_partitions: Some(Vec::new().into()),
            ..Default::default()
        };
        let request = GroupRequest::ConsumerGroupHeartbeat(&join);
        let answer = groups.call("h", &CLIENT, request).await;
        let Ok(Answer::ConsumerHeartbeat(answer)) = answer else {
            panic!("{answer:?}");
        };
        assert_eq!(answer.heartbeat_interval_ms, 7_000);
    });
}

async fn racks(shard: Rc<Shard>) {
    for node in [1, 2] {
        let registration = Registration {
            lanes: 1,
            rack: Some(format!("rack-{node}")),
            ..Registration::default()
        };
        absorb(
            &shard,
            Change::NodeRegistered {
                node: NodeId(node),
                registration,
            },
        );
    }
    create(&shard, OFFSETS_TOPIC, &[0]);
    let groups = GroupCoordinator::start(&shard);
    assert_eq!(committed(&groups, "g").await, -1);
    for rack in ["rack-1", "rack-2"] {
        let join = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: rack.into(),
            rack_id: Some(rack.into()),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["data".into()].into()),
            topic_partitions: Some(Vec::new().into()),
            ..Default::default()
        };
        groups
            .call("g", &CLIENT, GroupRequest::ConsumerGroupHeartbeat(&join))
            .await
            .unwrap();
    }
    let created = Change::TopicCreated {
        name: "data".to_owned(),
        id: TopicId([1; 16]),
        partitions: [2, 1, 1, 2, 2, 1].map(|node| place_on(&[node])).into(),
        configs: [].into(),
    };
    absorb(&shard, created);
    let shares = async || {
        sleep(Duration::from_secs(3)).await;
        let request = ConsumerGroupDescribeRequest::default();
        let describe = GroupRequest::ConsumerGroupDescribe(&request);
        let described = groups.call("g", &CLIENT, describe).await.unwrap();
        let group = DescribedGroup::try_from(described).unwrap();
        let shares = group.members.iter().map(|member| {
            let topic = member.target_assignment.topic_partitions.iter().next();
            topic.unwrap().partitions.iter().collect()
        });
        shares.collect::<Vec<Vec<i32>>>()
    };
    assert_eq!(shares().await, [[1, 2, 5], [0, 3, 4]]);
    // Two partitions exchange their racks. No member sends a heartbeat.
    for (index, node) in [(0, 1), (5, 2)] {
        let place = streambus_metadata::PartitionPlace {
            partition_epoch: 1,
            ..place_on(&[node])
        };
        let id = TopicId([1; 16]);
        absorb(&shard, Change::PartitionChanged { id, index, place });
    }
    assert_eq!(shares().await, [[0, 1, 2], [3, 4, 5]]);
}

#[test]
fn members_get_the_partitions_of_their_own_rack() {
    on_a_core(racks);
}
