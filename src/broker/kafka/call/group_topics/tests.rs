use streambus_proto::messages::consumer_group_describe_response::Member;
use streambus_proto::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestGroup;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponseGroup;
use streambus_proto::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    OffsetCommitResponse,
};
use streambus_proto::wire::Array;

use super::*;
use crate::testing::{TestHost, answered, restricted_conn, topic_id};

/// What a restricted client gets if the coordinator answers with `coordinator`.
fn asked(
    request: GroupRequest<'_>,
    coordinator: impl Fn(GroupRequest<'_>) -> Answer,
) -> Result<Answer, ErrorCode> {
    let mut call = TestHost::new(&[("open", 1), ("secret", 1)]).call(1);
    call.conn = restricted_conn();
    let ask = async |request: GroupRequest<'_>| Ok(coordinator(request));
    answered(async { Ok(call.ask_about_allowed_topics(request, ask).await) })
}

#[test]
fn the_coordinator_gets_no_offset_of_a_denied_topic() {
    // Proves it for topics by name and by id, and that the client learns which were refused.
    for by_id in [false, true] {
        let topic = |name: &'static str| OffsetCommitRequestTopic {
            name: if by_id { "" } else { name }.into(),
            topic_id: if by_id { topic_id(name) } else { TopicId::ZERO },
            partitions: vec![OffsetCommitRequestPartition::default()].into(),
        };
        let request = OffsetCommitRequest {
            topics: vec![topic("secret"), topic("open")].into(),
            ..OffsetCommitRequest::default()
        };
        let answer = asked(GroupRequest::OffsetCommit(&request), |passed| {
            let GroupRequest::OffsetCommit(passed) = passed else {
                panic!("{passed:?}")
            };
            let passed: Vec<_> = passed
                .topics
                .iter()
                .map(|one| (one.name, one.topic_id))
                .collect();
            assert_eq!(passed, [(topic("open").name, topic("open").topic_id)]);
            Answer::OffsetCommit(OffsetCommitResponse::default())
        });
        let Ok(Answer::OffsetCommit(response)) = answer else {
            panic!("{answer:?}")
        };
        let refused = response.topics.iter().next().unwrap();
        let code = refused.partitions.iter().next().unwrap().error_code;
        let secret = topic("secret");
        assert_eq!(
            (refused.name, refused.topic_id, code),
            (secret.name, secret.topic_id, 29)
        );
    }
}

#[test]
fn offsets_of_a_denied_topic_are_not_shown() {
    // Proves that the topic is refused if it was named, and missing if all were asked for.
    let stored = |_: GroupRequest<'_>| {
        let topic = |name: &'static str| OffsetFetchResponseTopics {
            name: name.into(),
            topic_id: TopicId::ZERO,
            partitions: vec![OffsetFetchResponsePartitions {
                committed_offset: 7,
                ..Default::default()
            }]
            .into(),
        };
        Answer::OffsetFetch(OffsetFetchResponseGroup {
            topics: vec![topic("open"), topic("secret")].into(),
            ..Default::default()
        })
    };
    for (topics, expected) in [
        (None, &[(7, 0)][..]),
        (Some(Array::default()), &[(7, 0), (-1, 29)]),
    ] {
        let request = OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                topics,
                ..Default::default()
            }]
            .into(),
            ..Default::default()
        };
        let answer = asked(GroupRequest::OffsetFetch(&request), stored);
        let Ok(Answer::OffsetFetch(group)) = answer else {
            panic!("{answer:?}")
        };
        let first = group
            .topics
            .iter()
            .map(|topic| topic.partitions.iter().next().unwrap());
        let found: Vec<_> = first
            .map(|one| (one.committed_offset, one.error_code))
            .collect();
        assert_eq!(found, expected);
    }
}

#[test]
fn a_subscription_reaches_no_denied_topic() {
    // Proves it for a name, for a pattern, and for the description of the group.
    let assigns_all = |_: GroupRequest<'_>| {
        let topics = ["open", "secret"].map(|name| TopicPartitions {
            topic_id: topic_id(name),
            partitions: vec![0].into(),
        });
        Answer::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse {
            assignment: Some(Assignment {
                topic_partitions: topics.to_vec().into(),
            }),
            ..Default::default()
        })
    };
    let mut request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some(".*".into()),
        ..Default::default()
    };
    let answer = asked(GroupRequest::ConsumerGroupHeartbeat(&request), assigns_all);
    let Ok(Answer::ConsumerHeartbeat(response)) = answer else {
        panic!("{answer:?}")
    };
    let assigned = response.assignment.unwrap().topic_partitions;
    let ids: Vec<_> = assigned.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(ids, [topic_id("open")]);
    request.subscribed_topic_names = Some(vec!["secret".into()].into());
    let answer = asked(GroupRequest::ConsumerGroupHeartbeat(&request), assigns_all);
    assert_eq!(answer.err(), Some(DENIED));
    for (name, expected) in [("open", None), ("secret", Some(DENIED))] {
        let request = ConsumerGroupDescribeRequest::default();
        let answer = asked(GroupRequest::ConsumerGroupDescribe(&request), |_| {
            let member = Member {
                subscribed_topic_names: vec![name.into()].into(),
                ..Default::default()
            };
            Answer::ConsumerDescribed(DescribedGroup {
                members: vec![member].into(),
                ..Default::default()
            })
        });
        assert_eq!(answer.err(), expected, "{name}");
    }
}
