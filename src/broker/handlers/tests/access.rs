//! Requests of a connection that may not use what they name, through the dispatch of a real core.

use std::fmt::Debug;
use std::rc::Rc;

use streambus_broker_kafka::conn::Conn;
use streambus_broker_kafka::row::Row;
use streambus_broker_kafka::testing::{conn, dispatched, encode, restricted_conn, topic_id};
use streambus_broker_shard::testing::on_a_core;
use streambus_proto::messages::{self as m, Message, Request};
use streambus_proto::wire::{Array, Element, Reader};

use crate::APIS;

/// A topic that [`restricted_conn`] may not use.
const SECRET: &str = "secret";

/// The response as text.
async fn response<R>(conn: Rc<Conn>, version: i16, request: &R) -> String
where
    R: Request<'static>,
    R::Response: Debug,
{
    let is_its_api =
        |row: &&Row| std::any::type_name::<R>().contains(&format!("::{:?}Request", row.api));
    let api = APIS.rows.iter().find(is_its_api).unwrap().api;
    let topics = [(SECRET, 1), ("open", 1), ("__consumer_offsets", 1)];
    let bytes = dispatched(&APIS, &topics, &conn, &encode(api, request, version)).await;
    let tags = usize::from(version >= R::FLEXIBLE_FROM);
    let mut reader = Reader::new(&bytes.leak()[size_of::<i32>() + tags..]);
    format!("{:?}", R::Response::read(&mut reader, version).unwrap())
}

/// An array of one entry, which `fill` changes from its default.
fn one<T: Element<'static> + Default>(fill: impl FnOnce(&mut T)) -> Array<'static, T> {
    let mut entry = T::default();
    fill(&mut entry);
    vec![entry].into()
}

/// Checks that the request gets the code, in the version, with the fields.
macro_rules! denied {
    ($code:literal: $($request:ident $version:literal { $($field:ident: $value:expr),* })*) => {$(
        let mut request = m::$request::default();
        $(request.$field = $value;)*
        let text = Box::pin(response(restricted_conn(), $version, &request)).await;
        assert!(text.contains(concat!("error_code: ", $code)), "{text}");
    )*};
}

/// An array of one entry with these fields.
macro_rules! entry {
    ($($path:ident)::+ { $($field:ident: $value:expr),* }) => {
        one(|entry: &mut m::$($path)::+| { $(entry.$field = $value;)* })
    };
}

#[test]
fn no_request_reaches_a_denied_topic() {
    on_a_core(|_| async {
        let name = || SECRET.into();
        denied! { 29:
            ProduceRequest 8 { acks: 1, topic_data: entry!(produce_request::TopicProduceData { name: name(), partition_data: one(|_| ()) }) }
            ProduceRequest 13 { acks: 1, topic_data: entry!(produce_request::TopicProduceData { topic_id: topic_id(SECRET), partition_data: one(|_| ()) }) }
            FetchRequest 12 { topics: entry!(fetch_request::FetchTopic { topic: name(), partitions: one(|_| ()) }) }
            FetchRequest 13 { topics: entry!(fetch_request::FetchTopic { topic_id: topic_id(SECRET), partitions: one(|_| ()) }) }
            ListOffsetsRequest 5 { topics: entry!(list_offsets_request::ListOffsetsTopic { name: name(), partitions: one(|_| ()) }) }
            MetadataRequest 9 { topics: Some(entry!(metadata_request::MetadataRequestTopic { name: Some("secret-and-missing".into()) })) }
            CreateTopicsRequest 5 { topics: entry!(create_topics_request::CreatableTopic { name: name() }) }
            CreateTopicsRequest 5 { validate_only: true, topics: entry!(create_topics_request::CreatableTopic { name: name() }) }
            ShareGroupHeartbeatRequest 1 { subscribed_topic_names: Some(vec![name()].into()) }
            ShareFetchRequest 2 { group_id: Some("g".into()), member_id: Some("m".into()), topics: entry!(share_fetch_request::FetchTopic { topic_id: topic_id(SECRET), partitions: one(|_| ()) }) }
            AlterConfigsRequest 2 { resources: entry!(alter_configs_request::AlterConfigsResource { resource_type: 32, resource_name: "g".into(), configs: entry!(alter_configs_request::AlterableConfig { name: "errors.deadletterqueue.topic.name".into(), value: Some(name()) }) }) }
            TakeCutRequest 0 { topics: vec![name()].into() }
            FetchLatestRequest 0 { topic: name() }
            AppendAtRequest 0 { topic_id: topic_id(SECRET) }
            DeleteTopicsRequest 5 { topic_names: vec![name()].into() }
            CreatePartitionsRequest 3 { topics: entry!(create_partitions_request::CreatePartitionsTopic { name: name() }) }
            DescribeConfigsRequest 4 { resources: entry!(describe_configs_request::DescribeConfigsResource { resource_type: 2, resource_name: name() }) }
            AlterConfigsRequest 2 { resources: entry!(alter_configs_request::AlterConfigsResource { resource_type: 2, resource_name: name() }) }
        }
    });
}

#[test]
fn no_request_reaches_a_denied_group_or_transactional_id() {
    on_a_core(|_| async {
        let name = || SECRET.into();
        denied! { 30:
            FindCoordinatorRequest 3 { key: name() }
            JoinGroupRequest 5 { group_id: name() }
            SyncGroupRequest 3 { group_id: name() }
            HeartbeatRequest 3 { group_id: name() }
            LeaveGroupRequest 3 { group_id: name() }
            ConsumerGroupHeartbeatRequest 1 { group_id: name() }
            OffsetCommitRequest 8 { group_id: name(), topics: entry!(offset_commit_request::OffsetCommitRequestTopic { partitions: one(|_| ()) }) }
            OffsetFetchRequest 7 { group_id: name() }
            OffsetDeleteRequest 0 { group_id: name() }
            DescribeGroupsRequest 5 { groups: vec![name()].into() }
            ConsumerGroupDescribeRequest 0 { group_ids: vec![name()].into() }
            StreamsGroupHeartbeatRequest 1 { group_id: name() }
            StreamsGroupDescribeRequest 1 { group_ids: vec![name()].into() }
            ShareGroupHeartbeatRequest 1 { group_id: name() }
            ShareGroupDescribeRequest 1 { group_ids: vec![name()].into() }
            ShareFetchRequest 2 { group_id: Some(name()), member_id: Some(name()) }
            ShareAcknowledgeRequest 2 { group_id: Some(name()), member_id: Some(name()), share_session_epoch: 1 }
            DescribeShareGroupOffsetsRequest 1 { groups: entry!(describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup { group_id: name() }) }
            AlterShareGroupOffsetsRequest 0 { group_id: name() }
            DeleteShareGroupOffsetsRequest 0 { group_id: name() }
            ExportShareProgressRequest 0 { group_id: name() }
            ImportShareProgressRequest 0 { group_id: name() }
            DeleteGroupsRequest 2 { groups_names: vec![name()].into() }
            AddOffsetsToTxnRequest 3 { group_id: name() }
            DescribeConfigsRequest 4 { resources: entry!(describe_configs_request::DescribeConfigsResource { resource_type: 32, resource_name: name() }) }
            AlterConfigsRequest 2 { resources: entry!(alter_configs_request::AlterConfigsResource { resource_type: 32, resource_name: name() }) }
        }
        denied! { 53:
            InitProducerIdRequest 4 { transactional_id: Some(name()) }
            EndTxnRequest 3 { transactional_id: name() }
            AddOffsetsToTxnRequest 3 { transactional_id: name() }
            TxnOffsetCommitRequest 3 { transactional_id: name(), group_id: "open".into(), topics: entry!(txn_offset_commit_request::TxnOffsetCommitRequestTopic { partitions: one(|_| ()) }) }
            DescribeTransactionsRequest 0 { transactional_ids: vec![name()].into() }
            ProduceRequest 8 { transactional_id: Some(name()), acks: 1, topic_data: entry!(produce_request::TopicProduceData { name: "open".into(), partition_data: one(|_| ()) }) }
        }
        denied! { 31:
            UnregisterBrokerRequest 0 { broker_id: 0 }
            AbandonBrokerRequest 0 { broker_id: 0 }
            DescribeFormerReplicasRequest 0 { broker_id: 0 }
            LogSubjectChangeRequest 0 { user: name() }
            DescribeMirrorsRequest 0 { with_forks: true }
            AlterMirrorLinkRequest 0 { name: name() }
            AlterMirrorTopicRequest 0 { topic: "open".into() }
            MirrorAppendRequest 0 { partitions: entry!(mirror_append_request::MirrorAppendPartition { topic_id: topic_id("open") }) }
            PrepareRewindRequest 0 { topic_id: topic_id("open") }
            SettleMirrorRequest 0 { topic_id: topic_id("open") }
        }
    });
}

#[test]
fn lists_leave_out_denied_topics() {
    // Proves it against a connection without restrictions, which sees the topic.
    on_a_core(|_| async {
        let metadata = m::MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let page = m::DescribeTopicPartitionsRequest::default();
        let resources = m::ListConfigResourcesRequest::default();
        let elections = m::ElectLeadersRequest {
            topic_partitions: None,
            ..Default::default()
        };
        for (conn, sees) in [(restricted_conn(), false), (Rc::new(conn()), true)] {
            for text in [
                Box::pin(response(Rc::clone(&conn), 9, &metadata)).await,
                Box::pin(response(Rc::clone(&conn), 0, &page)).await,
            ] {
                assert!(text.contains("open"), "{text}");
                assert_eq!(text.contains(SECRET), sees, "{text}");
            }
            // These need a right on the cluster.
            for text in [
                Box::pin(response(Rc::clone(&conn), 1, &resources)).await,
                Box::pin(response(Rc::clone(&conn), 2, &elections)).await,
            ] {
                assert_eq!(text.contains("error_code: 31"), !sees, "{text}");
                assert_eq!(text.contains(SECRET), sees, "{text}");
            }
        }
    });
}
