//! A cluster of three nodes, and a client's requests to it. Most go on until they are answered.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::mirror::{
    MirrorChange, MirrorPosition, MirrorSource, MirrorState, MirroredTopic, Mirrors,
};
use streambus_client::partition::TopicPartition;
use streambus_client::request::{Reply, Request};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use streambus_proto::messages::metadata_request::MetadataRequestTopic;
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::{
    DescribeMirrorsRequest, FetchRequest, MetadataRequest, MirrorAppendRequest, ProduceRequest,
    SettleMirrorRequest,
};
use streambus_proto::records::{BatchBuilder, BatchView, Batches, Codec, NewRecord};
use streambus_proto::wire::Records;
use streambus_settings::{Config, TextList};
use streambus_shards::sim::{Kill, World};
use streambus_shards::{sleep, wall_ms};
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{CORE_PORT, Node, small_config};

use super::TOPIC;

pub(crate) const PAUSE: Duration = Duration::from_millis(50);
/// The replica id with which any replica serves a fetch.
const DEBUGGING: i32 = -2;
/// What stands for a request without an answer.
const LOST: ErrorCode = ErrorCode::NetworkException;

/// The nodes of a cluster, and one client of it.
#[derive(Clone)]
pub(crate) struct Site {
    pub(crate) nodes: Rc<Vec<Node>>,
    pub(crate) client: Rc<Client>,
}

/// What a fetch of one partition returned.
pub(crate) struct Fetched {
    pub(crate) records: Vec<u8>,
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) last_stable_offset: Offset,
}

fn config(address: IpAddr, id: u32) -> Config {
    let mut config = small_config(address, id % 10);
    let first = id - id % 10;
    let of = |id: u32| format!("10.0.0.{}:33145", id + 1);
    config.cluster.address = Some(of(id));
    config.cluster.seeds = TextList((first..first + 3).map(of).collect());
    config.cluster.auto_rebalance = Some(false);
    config.node.cluster_id = None;
    // One node of each cluster passes requests between its cores.
    config.node.cores = if id == first { 2 } else { 1 };
    config.data.lanes = config.node.cores;
    config
}

fn checked(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_i16(code) {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

/// Repeats a call until it succeeds, or is refused for good.
pub(crate) async fn patiently<T>(
    mut call: impl AsyncFnMut() -> Result<T, ErrorCode>,
) -> Result<T, ErrorCode> {
    loop {
        match call().await {
            Err(code) if code.is_retriable() => sleep(PAUSE).await,
            ended => return ended,
        }
    }
}

/// A batch of one record for each value, whose key is the value's first byte.
pub(crate) fn batch(values: &[&str], producer: Option<(i64, i32)>) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some((id, sequence)) = producer {
        builder.set_producer(ProducerId(id), ProducerEpoch(0), sequence);
    }
    for value in values {
        builder.push(&NewRecord {
            timestamp: wall_ms(),
            key: Some(&value.as_bytes()[..1]),
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        });
    }
    builder
}

/// The label of a source that needs no link.
pub(crate) fn source(topic_id: TopicId) -> MirrorSource {
    MirrorSource {
        link: "test:link".to_owned(),
        cluster: "other".to_owned(),
        topic_id,
    }
}

impl Site {
    /// Starts the cluster with this number, 0 or 1.
    pub(crate) async fn start(world: &World, number: u8) -> Site {
        Site::start_with(world, number, |_| {}).await
    }

    pub(crate) async fn start_with(world: &World, number: u8, prepare: impl Fn(&Node)) -> Site {
        let nodes = (0..3).map(|id| Node::new(world, config, number * 10 + id));
        let nodes: Rc<Vec<Node>> = Rc::new(nodes.inspect(prepare).collect());
        nodes.iter().for_each(Node::start);
        for node in nodes.iter() {
            assert_eq!(node.ready().await, Ok(()), "an empty disk opens");
        }
        Site::of(nodes)
    }

    fn of(nodes: Rc<Vec<Node>>) -> Site {
        let config = ClientConfig {
            replication_factor: 3,
            in_sync_min: 2,
            ..ClientConfig::default()
        };
        let bootstrap = nodes.iter().map(|node| node.bootstrap(CORE_PORT));
        let client = Client::new(bootstrap.collect(), config);
        Site { nodes, client }
    }

    /// The same cluster with another client.
    pub(crate) fn again(&self) -> Site {
        Site::of(Rc::clone(&self.nodes))
    }

    /// Starts the nodes that do not run.
    pub(crate) fn revive(&self) {
        let ended = self.nodes.iter().filter(|node| !node.is_alive());
        ended.for_each(Node::start);
    }

    /// Cuts the power of all nodes, and starts them again.
    pub(crate) fn black_out(&self) {
        self.nodes.iter().for_each(|node| node.kill(Kill::Power));
        self.revive();
    }

    /// The topic's id and the leader of a partition, as last heard.
    pub(crate) async fn locate(&self, index: i32) -> Result<(TopicId, BrokerId), ErrorCode> {
        let name = TopicPartition::new(TOPIC, index);
        self.client.find_leaders(std::slice::from_ref(&name)).await;
        let found = self.client.log_of(&name).zip(self.client.leader(&name));
        found.map(|(log, leader)| (log.topic, leader)).ok_or(LOST)
    }

    /// The number of the node that leads a partition now.
    pub(crate) async fn leader(&self, index: i32) -> usize {
        let found = patiently(async || {
            self.client.refresh(&[TOPIC]).await.map_err(|_| LOST)?;
            self.locate(index).await
        });
        usize::try_from(found.await.unwrap().1.0 / 1_000).unwrap()
    }

    /// The topic's id, and the leader epoch of a partition.
    pub(crate) async fn epoch(&self, index: i32) -> Result<(TopicId, LeaderEpoch), ErrorCode> {
        let topic = MetadataRequestTopic {
            name: Some(TOPIC.into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic].into()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let reply = self.call(index, &request).await?;
        let answer = reply.read().unwrap();
        let topic = answer.topics.iter().next().unwrap();
        let mut partitions = topic.partitions.iter();
        let found = partitions.find(|one| one.partition_index == index);
        Ok((topic.topic_id, LeaderEpoch(found.ok_or(LOST)?.leader_epoch)))
    }

    /// Sends a request to the leader of a partition.
    pub(crate) async fn call<R: Request>(
        &self,
        index: i32,
        request: &R,
    ) -> Result<Reply<R>, ErrorCode> {
        let (_, leader) = self.locate(index).await?;
        let reply = self.client.call(Some(leader), request).await;
        reply.map_err(|_| LOST)
    }

    /// The result that a code stands for. After an error, the leader may be another.
    pub(crate) async fn heed(&self, code: i16) -> Result<(), ErrorCode> {
        if code != 0 {
            let _ = self.client.refresh(&[TOPIC]).await;
        }
        checked(code)
    }

    pub(crate) async fn alter(&self, change: &MirrorChange) -> Result<(), ErrorCode> {
        let request = change.request(TOPIC, false);
        patiently(async || {
            let reply = self.client.call(None, &request).await.map_err(|_| LOST)?;
            checked(reply.read().unwrap().error_code)
        })
        .await
    }

    /// Creates the topic as a mirror.
    pub(crate) async fn create(&self, of: TopicId, partitions: i32, configs: &[(&str, &str)]) {
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let change = MirrorChange::Create {
            source: source(of),
            partitions,
            replication_factor: Some(3),
            configs: configs.iter().map(own).collect(),
        };
        assert_eq!(self.alter(&change).await, Ok(()));
    }

    pub(crate) async fn describe(&self) -> MirroredTopic {
        let request = DescribeMirrorsRequest {
            with_forks: true,
            catches_up: true,
            ..Default::default()
        };
        let described = patiently(async || {
            let reply = self.client.call(None, &request).await.map_err(|_| LOST)?;
            let answer = reply.read().unwrap();
            checked(answer.error_code).map(|()| Mirrors::from(&answer))
        });
        described.await.unwrap().topics.remove(0)
    }

    /// Asks each leader once to complete its step.
    pub(crate) async fn try_settle(&self) -> MirroredTopic {
        let topic = self.describe().await;
        let request = SettleMirrorRequest {
            topic_id: topic.id,
            timeout_ms: 1_000,
        };
        let _ = self.client.refresh(&[TOPIC]).await;
        for index in 0..topic.partition_count {
            let _ = self.call(index, &request).await;
        }
        self.describe().await
    }

    /// Completes a switch or a cut.
    pub(crate) async fn settle(&self) -> MirroredTopic {
        loop {
            let topic = self.try_settle().await;
            if !topic.state.is_unsettled() {
                return topic;
            }
            sleep(PAUSE).await;
        }
    }

    pub(crate) async fn switch(&self) -> MirroredTopic {
        let change = MirrorChange::Switch { source_epoch: None };
        assert_eq!(self.alter(&change).await, Ok(()));
        let topic = self.settle().await;
        assert_eq!(topic.state, MirrorState::Writable);
        topic
    }

    /// Sends `MirrorAppend` once.
    pub(crate) async fn append(
        &self,
        index: i32,
        (expected_end, log_start): (i64, i64),
        records: &[u8],
    ) -> Result<MirrorPosition, ErrorCode> {
        let one = MirrorAppendPartition {
            topic_id: self.locate(index).await?.0,
            partition: index,
            expected_end,
            log_start,
            trim_before: -1,
            records: Records::Bytes(records),
        };
        let request = MirrorAppendRequest {
            timeout_ms: 2_000,
            partitions: vec![one].into(),
        };
        let reply = self.call(index, &request).await?;
        let answer = reply.read().unwrap();
        let result = answer.partitions.iter().next().unwrap();
        self.heed(result.error_code).await?;
        Ok(MirrorPosition::from(&result))
    }

    pub(crate) async fn position(&self, index: i32) -> Result<MirrorPosition, ErrorCode> {
        patiently(async || self.append(index, (-1, -1), &[]).await).await
    }

    /// Produces a batch with `acks=all`, and sends it again after errors that pass.
    pub(crate) async fn produce(&self, index: i32, records: &[u8]) -> Result<i64, ErrorCode> {
        patiently(async || {
            let partition = PartitionProduceData {
                index,
                records: Records::Bytes(records),
            };
            let topic = TopicProduceData {
                name: TOPIC.into(),
                topic_id: self.locate(index).await?.0,
                partition_data: vec![partition].into(),
            };
            let request = ProduceRequest {
                acks: -1,
                timeout_ms: 2_000,
                topic_data: vec![topic].into(),
                ..Default::default()
            };
            let reply = self.call(index, &request).await?;
            let answer = reply.read().unwrap();
            let topic = answer.responses.iter().next().unwrap();
            let result = topic.partition_responses.iter().next().unwrap();
            self.heed(result.error_code).await?;
            Ok(result.base_offset)
        })
        .await
    }

    pub(crate) async fn producer_id(&self) -> i64 {
        let drawn = patiently(async || self.client.init_producer_id().await.map_err(|_| LOST));
        drawn.await.unwrap().0.0
    }

    /// Fetches once, from the replica on a node or else from the leader.
    pub(crate) async fn fetch(
        &self,
        (index, node): (i32, Option<i32>),
        current: LeaderEpoch,
        offset: Offset,
    ) -> Result<Fetched, ErrorCode> {
        let (topic_id, leader) = self.locate(index).await?;
        let partition = FetchPartition {
            partition: index,
            current_leader_epoch: current.0,
            fetch_offset: offset.0,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: TOPIC.into(),
            topic_id,
            partitions: vec![partition].into(),
        };
        let request = FetchRequest {
            replica_state: ReplicaState {
                replica_id: node.map_or(-1, |_| DEBUGGING),
                ..Default::default()
            },
            max_wait_ms: if node.is_some() { 0 } else { 300 },
            min_bytes: 1,
            topics: vec![topic].into(),
            ..Default::default()
        };
        let broker = node.map_or(leader, |node| BrokerId(node * 1_000));
        let reply = self.client.call(Some(broker), &request).await;
        let reply = reply.map_err(|_| LOST)?;
        let answer = reply.read().unwrap();
        let topic = answer.responses.iter().next().ok_or(LOST)?;
        let result = topic.partitions.iter().next().ok_or(LOST)?;
        self.heed(result.error_code).await?;
        Ok(Fetched {
            records: result.records.bytes().unwrap_or_default().to_vec(),
            log_start: Offset(result.log_start_offset),
            high_watermark: Offset(result.high_watermark),
            last_stable_offset: Offset(result.last_stable_offset),
        })
    }

    /// The batches of one replica from `from` on, once it has committed those before `until`.
    pub(crate) async fn log(&self, index: i32, node: i32, from: i64, until: i64) -> Vec<u8> {
        let mut log = Vec::new();
        let mut offset = Offset(from);
        while offset.0 < until {
            let fetched = self.fetch((index, Some(node)), LeaderEpoch(-1), offset);
            let records = fetched.await.map_or_default(|one| one.records);
            for batch in Batches::new(&records).flatten() {
                if batch.base_offset().0 < until {
                    log.extend_from_slice(batch.as_bytes());
                }
                offset = batch.next_offset();
            }
            if records.is_empty() {
                let _ = self.client.refresh(&[TOPIC]).await;
                sleep(PAUSE).await;
            }
        }
        log
    }

    /// Checks that each replica has these batches from `from` on.
    pub(crate) async fn assert_log(&self, index: i32, from: i64, expected: &[u8]) {
        let last = Batches::new(expected).flatten().last();
        let until = last.map_or(from, |batch| batch.next_offset().0);
        for node in 0..3 {
            let log = self.log(index, node, from, until).await;
            let offsets = |log: &[u8]| -> Vec<(i64, i32, u32)> {
                let batches = Batches::new(log).flatten();
                let place = |one: BatchView<'_>| {
                    (
                        one.base_offset().0,
                        one.partition_leader_epoch().0,
                        one.crc(),
                    )
                };
                batches.map(place).collect()
            };
            assert!(
                log == expected,
                "partition {index} differs on node {node}: {:?}, not {:?}",
                offsets(&log),
                offsets(expected)
            );
        }
    }
}
