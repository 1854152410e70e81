//! Quotas hold for a cluster of three nodes with two cores each, in the simulator's time.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset, ProducerEpoch, ProducerId};
use streambus_proto::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use streambus_proto::messages::alter_tenant_request::TenantQuota;
use streambus_proto::messages::create_topics_request::CreatableTopic;
use streambus_proto::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::{
    AlterClientQuotasRequest, AlterTenantRequest, ConsumerGroupHeartbeatRequest,
    CreateTopicsRequest, DeleteRecordsRequest, DescribeTenantUseRequest, FetchRequest,
    FindCoordinatorRequest, ProduceRequest,
};
use streambus_proto::records::{BatchBuilder, BatchView, Codec, NewRecord};
use streambus_proto::wire::Records;
use streambus_shards::sim::{Kill, Simulation, run};
use streambus_shards::{now, sleep, spawn};
use streambus_tests::client::{Client, ClientConfig, FetchTerms};
use streambus_tests::cluster::{CORE_PORT, NODE_PORT, Node, small_config};
use streambus_tests::history::Recorder;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;
/// How long a rate is measured.
const MEASURED: Duration = Duration::from_secs(12);

/// A cluster whose listener of cores belongs to the tenant `a`, which has a topic.
struct Tenancy {
    nodes: Vec<Node>,
    operator: Rc<Client>,
}

/// An error code with its message.
type Refused = (ErrorCode, String);

fn with_tenant<F: Future<Output = ()> + 'static>(body: impl FnOnce(Rc<Tenancy>) -> F + 'static) {
    let report = run(Simulation::new(1), |world| async move {
        let nodes = Node::cluster(&world, small_config, 3);
        for node in &nodes {
            node.configure(|config| {
                config.cluster.auto_rebalance = Some(false);
                config.groups.offsets_topic_num_partitions = 6;
                config.listeners.get_mut("core").unwrap().tenant = Some("a".to_owned());
            });
            node.start();
        }
        for node in &nodes {
            assert_eq!(node.ready().await, Ok(()));
        }
        let host = world.add_host(IpAddr::from([10, 0, 1, 1]));
        world.boot(host);
        let work = async move {
            let operator = client_of(&nodes, NODE_PORT);
            let tenancy = Rc::new(Tenancy { nodes, operator });
            tenancy.alter(true, &[]).await;
            let client = tenancy.client();
            let recorder = Recorder::new();
            let made = client.create_topic(TOPIC, PARTITIONS, &[], 50, &recorder);
            assert!(made.await.is_some());
            drop(client);
            body(tenancy).await;
        };
        world.spawn_on(host, work).await;
    });
    if let Err(failure) = report.result {
        panic!("{failure}\n{:#?}", report.notes);
    }
}

fn client_of(nodes: &[Node], port: u16) -> Rc<Client> {
    let config = ClientConfig {
        request_timeout: Duration::from_secs(30),
        replication_factor: 3,
        ..ClientConfig::default()
    };
    let bootstrap = nodes.iter().map(|node| node.bootstrap(port));
    Client::new(bootstrap.collect(), config)
}

fn checked(code: i16, message: Option<&str>) -> Result<(), Refused> {
    match ErrorCode::from_i16(code) {
        ErrorCode::None => Ok(()),
        code => Err((code, message.unwrap_or_default().to_owned())),
    }
}

#[track_caller]
fn assert_names(refused: &Refused, quota: &str, limit: u64) {
    let expected = format!("the quota {quota} of tenant a has a limit of {limit}, and ");
    assert!(refused.1.starts_with(&expected), "{refused:?}");
}

#[track_caller]
fn assert_near(what: &str, measured: u64, quota: u64) {
    assert!(measured.abs_diff(quota) <= quota / 10, "{what}: {measured}");
}

impl Tenancy {
    /// A new client of the tenant.
    fn client(&self) -> Rc<Client> {
        client_of(&self.nodes, CORE_PORT)
    }

    async fn alter(&self, is_new: bool, quotas: &[(&str, i64)]) {
        let quota = |(name, value): &(&str, i64)| TenantQuota {
            name: (*name).to_owned().into(),
            value: *value,
        };
        let request = AlterTenantRequest {
            id: "a".into(),
            is_new,
            quotas: quotas.iter().map(quota).collect(),
            ..Default::default()
        };
        let reply = self.operator.call(None, &request).await.unwrap();
        let answer = reply.read().unwrap();
        checked(answer.error_code, answer.error_message.as_deref()).unwrap();
        // Until all nodes have it, and know what was closed.
        sleep(Duration::from_secs(2)).await;
    }

    /// Sets or removes a quota of the default client id.
    async fn limit_clients(&self, key: &str, value: Option<f64>) {
        let entity = EntityData {
            entity_type: "client-id".into(),
            entity_name: None,
        };
        let op = OpData {
            key: key.into(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        };
        let entry = EntryData {
            entity: vec![entity].into(),
            ops: vec![op].into(),
        };
        let request = AlterClientQuotasRequest {
            entries: vec![entry].into(),
            validate_only: false,
        };
        let reply = self.operator.call(None, &request).await.unwrap();
        let answer = reply.read().unwrap();
        assert_eq!(answer.entries.iter().next().unwrap().error_code, 0);
        sleep(Duration::from_secs(1)).await;
    }

    async fn used(&self, quota: &str) -> u64 {
        let request = DescribeTenantUseRequest {
            tenant_id: "a".into(),
        };
        let reply = self.operator.call(None, &request).await.unwrap();
        let answer = reply.read().unwrap();
        let found = answer.quotas.iter().find(|one| one.name == quota);
        found.unwrap().used.unsigned_abs()
    }

    /// How many batches get stored in a second, if one client for each of `partitions` sends as
    /// fast as it can. They do not wait by themselves. `reconnects` gives each batch a new client.
    async fn batches_a_second(
        self: &Rc<Self>,
        partitions: &[i32],
        batch: &[u8],
        reconnects: bool,
    ) -> u64 {
        let stored = Rc::new(Cell::new(0));
        let throttled = Rc::new(Cell::new(false));
        let sender = |index: &i32| {
            let this = Rc::clone(self);
            let batch = batch.to_vec();
            let index = *index;
            let stored = Rc::clone(&stored);
            let throttled = Rc::clone(&throttled);
            spawn(async move {
                let mut client = this.client();
                loop {
                    if let Ok(throttle_ms) = produce(&client, index, &batch).await {
                        stored.set(stored.get() + 1);
                        throttled.set(throttled.get() || throttle_ms > 0);
                    } else {
                        sleep(Duration::from_millis(100)).await;
                    }
                    if reconnects {
                        client = this.client();
                    }
                }
            })
        };
        let _senders: Vec<_> = partitions.iter().map(sender).collect();
        sleep(Duration::from_secs(2)).await;
        stored.set(0);
        sleep(MEASURED).await;
        assert!(throttled.get(), "answers name the pauses");
        stored.get() / MEASURED.as_secs()
    }
}

/// A batch of ten records and about this many bytes.
fn batch(bytes: usize, producer: Option<i64>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    let value = vec![7; bytes / 10 - 22];
    if let Some(id) = producer {
        builder.set_producer(ProducerId(id), ProducerEpoch(0), 0);
    }
    for _ in 0..10 {
        builder.push(&NewRecord {
            timestamp: streambus_shards::wall_ms(),
            key: None,
            value: Some(&value),
            headers: &[],
        });
    }
    builder.build()
}

async fn leader_of(
    client: &Client,
    index: i32,
) -> (Option<BrokerId>, streambus_proto::ids::TopicId) {
    let partition = TopicPartition::new(TOPIC, index);
    if client.leader(&partition).is_none() {
        client.find_leaders(std::slice::from_ref(&partition)).await;
    }
    let log = client.log_of(&partition);
    (
        client.leader(&partition),
        log.map_or_default(|log| log.topic),
    )
}

/// Returns `throttle_time_ms`.
async fn produce(client: &Client, index: i32, batch: &[u8]) -> Result<i32, Refused> {
    let (leader, topic_id) = leader_of(client, index).await;
    let partition = PartitionProduceData {
        index,
        records: Records::Bytes(batch),
    };
    let topic = TopicProduceData {
        name: TOPIC.into(),
        topic_id,
        partition_data: vec![partition].into(),
    };
    let request = ProduceRequest {
        acks: 1,
        topic_data: vec![topic].into(),
        ..Default::default()
    };
    let reply = client.call(leader, &request).await;
    let done = reply.map_err(|error| (ErrorCode::NetworkException, error.to_string()));
    let done = done.and_then(|reply| {
        let answer = reply.read().unwrap();
        let topic = answer.responses.iter().next().unwrap();
        let result = topic.partition_responses.iter().next().unwrap();
        checked(result.error_code, result.error_message.as_deref())?;
        Ok(answer.throttle_time_ms)
    });
    if done.is_err() {
        let _ = client.refresh(&[TOPIC]).await;
    }
    done
}

/// Returns the bytes of records.
async fn fetch(client: &Client, index: i32) -> u64 {
    let (leader, topic_id) = leader_of(client, index).await;
    let partition = FetchPartition {
        partition: index,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: TOPIC.into(),
        topic_id,
        partitions: vec![partition].into(),
    };
    let request = FetchRequest {
        topics: vec![topic].into(),
        ..Default::default()
    };
    let reply = client.call(leader, &request).await.unwrap();
    let answer = reply.read().unwrap();
    let topic = answer.responses.iter().next().unwrap();
    let result = topic.partitions.iter().next().unwrap();
    assert_eq!(result.error_code, 0);
    let records = result.records.bytes().unwrap_or_default();
    assert!(BatchView::split_first(records).is_ok());
    records.len() as u64
}

#[test]
fn a_byte_rate_holds_wherever_the_load_goes() {
    with_tenant(async |tenancy| {
        tenancy.alter(false, &[("bytes_per_second", 100_000)]).await;
        for (what, partitions, reconnects) in [
            ("all cores", &[0, 1, 2, 3, 4, 5][..], false),
            ("one partition", &[1, 1, 1], false),
            ("a connection for each batch", &[2], true),
        ] {
            let batch = batch(4_000, None);
            let batches = tenancy.batches_a_second(partitions, &batch, reconnects);
            assert_near(what, batches.await * 4_000, 100_000);
            assert_near(what, tenancy.used("bytes_per_second").await, 100_000);
        }
        let client = tenancy.client();
        let mut bytes = 0;
        // Each connection's first fetch comes before any pause.
        for index in (0..PARTITIONS).chain(0..PARTITIONS) {
            fetch(&client, index).await;
        }
        let began = now();
        for index in (0..PARTITIONS).cycle() {
            bytes += fetch(&client, index).await;
            if began.elapsed() >= MEASURED {
                break;
            }
        }
        let ms = u64::try_from(began.elapsed().as_millis()).unwrap();
        assert_near("fetches", bytes * 1_000 / ms, 100_000);
    });
}

#[test]
fn a_reader_of_a_view_pays_for_what_is_scanned() {
    with_tenant(async |tenancy| {
        let client = tenancy.client();
        for _ in 0..100 {
            produce(&client, 0, &batch(4_000, None)).await.unwrap();
        }
        let filter = [("view.keys", "none")];
        while client.create_view("mine", TOPIC, &filter).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
        tenancy.alter(false, &[("bytes_per_second", 100_000)]).await;
        let view = TopicPartition::new("mine", 0);
        let terms = FetchTerms::at_once(client.leader(&view).unwrap());
        let from_the_start = [(view, Offset(0))];
        let scan = async || {
            let shown = client.fetch_at(&from_the_start, terms).await.unwrap();
            assert!(shown[0].records.is_empty());
            // Ten records take 4,000 bytes.
            shown[0].next.0.unsigned_abs() * 400
        };
        for _ in 0..12 {
            scan().await;
        }
        let began = now();
        let mut bytes = 0;
        while began.elapsed() < MEASURED {
            bytes += scan().await;
        }
        let ms = u64::try_from(began.elapsed().as_millis()).unwrap();
        assert_near("scans", bytes * 1_000 / ms, 100_000);
    });
}

#[test]
fn each_other_rate_holds() {
    with_tenant(async |tenancy| {
        let all = [1, 2, 3, 4, 5];
        let batch = batch(1_000, None);
        // A connection that has last seen a higher quota must not bring it back.
        tenancy
            .alter(false, &[("records_per_second", 1 << 30)])
            .await;
        let idle = tenancy.client();
        produce(&idle, 0, &batch).await.unwrap();
        for (quota, limit) in [("records_per_second", 300), ("requests_per_second", 30)] {
            tenancy.alter(false, &[(quota, limit)]).await;
            assert_near(
                quota,
                tenancy.batches_a_second(&all, &batch, false).await,
                30,
            );
            tenancy.alter(false, &[(quota, -1)]).await;
        }
        tenancy
            .limit_clients("producer_byte_rate", Some(30_000.0))
            .await;
        let batches = tenancy.batches_a_second(&all, &batch, false).await;
        assert_near("producer_byte_rate", batches, 30);
    });
}

#[test]
fn a_rate_holds_after_the_node_that_counts_has_failed() {
    with_tenant(async |tenancy| {
        tenancy.alter(false, &[("bytes_per_second", 100_000)]).await;
        let shows = |node: &&Node| node.metrics().contains("streambus_tenant_quota_limit{");
        sleep(Duration::from_secs(2)).await;
        let homes: Vec<_> = tenancy.nodes.iter().filter(shows).collect();
        assert_eq!(homes.len(), 1);
        homes[0].kill(Kill::Power);
        let all = [0, 1, 2, 3, 4, 5];
        let batch = batch(4_000, None);
        let meanwhile = tenancy.batches_a_second(&all, &batch, false).await * 4_000;
        assert!((50_000..=200_000).contains(&meanwhile), "{meanwhile}");
        let batches = tenancy.batches_a_second(&all, &batch, false).await;
        assert_near("with a new home", batches * 4_000, 100_000);
    });
}

#[test]
fn a_raised_quota_ends_a_pause() {
    with_tenant(async |tenancy| {
        tenancy.alter(false, &[("bytes_per_second", 100)]).await;
        let client = tenancy.client();
        let batch = batch(50_000, None);
        assert!(produce(&client, 0, &batch).await.unwrap() > 50_000);
        let began = now();
        let waiting = spawn(async move { produce(&client, 0, &batch).await });
        sleep(Duration::from_secs(3)).await;
        tenancy.alter(false, &[("bytes_per_second", -1)]).await;
        assert_eq!(waiting.await, Ok(0));
        assert!(began.elapsed() < Duration::from_secs(6));
    });
}

#[test]
fn a_full_tenant_reads_and_deletes_and_writes_again() {
    with_tenant(async |tenancy| {
        tenancy.alter(false, &[("stored_bytes", 100_000)]).await;
        let client = tenancy.client();
        let batch = batch(10_000, None);
        let mut stored = 0;
        let refused = loop {
            match produce(&client, 0, &batch).await {
                Ok(_) => stored += batch.len(),
                Err(refused) => break refused,
            }
            assert!(stored < 120_000, "{stored}");
        };
        assert!(stored >= 90_000, "{stored}");
        assert_eq!(refused.0, ErrorCode::PolicyViolation);
        assert_names(&refused, "stored_bytes", 100_000);
        sleep(Duration::from_secs(3)).await;
        assert_near(
            "one replica",
            tenancy.used("stored_bytes").await,
            stored as u64,
        );
        let elsewhere = produce(&client, 1, &batch).await.unwrap_err();
        assert_names(&elsewhere, "stored_bytes", 100_000);
        assert_eq!(fetch(&client, 0).await, stored as u64);
        let all = DeleteRecordsPartition {
            partition_index: 0,
            offset: -1,
        };
        let topic = DeleteRecordsTopic {
            name: TOPIC.into(),
            partitions: vec![all].into(),
        };
        let request = DeleteRecordsRequest {
            topics: vec![topic].into(),
            timeout_ms: 5_000,
        };
        let leader = leader_of(&client, 0).await.0;
        client.call(leader, &request).await.unwrap();
        sleep(Duration::from_secs(4)).await;
        assert_eq!(produce(&client, 1, &batch).await, Ok(0));
    });
}

#[test]
fn connections_and_producers_are_counted_over_all_nodes() {
    with_tenant(async |tenancy| {
        tenancy.alter(false, &[("connections", 4)]).await;
        let connect = |nth: usize| {
            let client = client_of(&tenancy.nodes[nth % 3..][..1], CORE_PORT);
            spawn(async move { client.refresh(&[]).await.ok().map(|()| client) })
        };
        let mut open = Vec::new();
        for connecting in (0..9).map(connect).collect::<Vec<_>>() {
            open.extend(connecting.await);
        }
        assert_eq!(open.len(), 4, "of nine at once");
        open.pop();
        assert!(connect(1).await.is_some(), "a place is free at once");
        drop(open);
        tenancy
            .alter(false, &[("connections", -1), ("producers", 2)])
            .await;
        let mut clients = vec![tenancy.client(), tenancy.client(), tenancy.client()];
        for index in 0..PARTITIONS {
            produce(&clients[0], index, &batch(1_000, Some(5)))
                .await
                .unwrap();
            produce(&clients[1], index, &batch(1_000, None))
                .await
                .unwrap();
        }
        for producer in [None, Some(6)] {
            let refused = produce(&clients[2], 3, &batch(1_000, producer)).await;
            assert_names(&refused.unwrap_err(), "producers", 2);
        }
        clients.remove(0);
        sleep(Duration::from_secs(2)).await;
        assert_eq!(tenancy.used("producers").await, 1);
        produce(&clients[1], 3, &batch(1_000, None)).await.unwrap();
    });
}

/// Sends a member's heartbeat with this epoch to its coordinator.
async fn beat(client: &Client, group: &str, member: &str, epoch: i32) -> Result<(), Refused> {
    let find = FindCoordinatorRequest {
        coordinator_keys: vec![group.into()].into(),
        ..Default::default()
    };
    let request = ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch: epoch,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()].into()),
        topic_partitions: Some(Vec::new().into()),
        ..Default::default()
    };
    for _ in 0..50 {
        client.refresh(&[]).await.unwrap();
        let found = client.call(None, &find).await.unwrap();
        let broker = found
            .read()
            .unwrap()
            .coordinators
            .iter()
            .next()
            .unwrap()
            .node_id;
        if let Ok(reply) = client.call(Some(BrokerId(broker)), &request).await {
            let answer = reply.read().unwrap();
            if !ErrorCode::from_i16(answer.error_code).is_retriable() {
                return checked(answer.error_code, answer.error_message.as_deref());
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("{group} has no coordinator");
}

#[test]
fn groups_and_consumers_are_counted_over_all_nodes() {
    with_tenant(async |tenancy| {
        tenancy
            .alter(false, &[("groups", 2), ("consumers", 3)])
            .await;
        let client = tenancy.client();
        beat(&client, "g", "1", 0).await.unwrap();
        beat(&client, "h", "2", 0).await.unwrap();
        assert_names(&beat(&client, "i", "3", 0).await.unwrap_err(), "groups", 2);
        beat(&client, "g", "3", 0).await.unwrap();
        assert_names(
            &beat(&client, "h", "4", 0).await.unwrap_err(),
            "consumers",
            3,
        );
        beat(&client, "g", "3", 0)
            .await
            .expect("a member may join again");
        beat(&client, "g", "3", -1).await.unwrap();
        beat(&client, "h", "4", 0)
            .await
            .expect("a place is free at once");
        sleep(Duration::from_secs(2)).await;
        assert_eq!(tenancy.used("groups").await, 2);
        assert_eq!(tenancy.used("consumers").await, 3);
    });
}

#[test]
fn a_mutation_rate_refuses_until_its_debt_is_paid() {
    with_tenant(async |tenancy| {
        tenancy
            .limit_clients("controller_mutation_rate", Some(1.0))
            .await;
        let client = tenancy.client();
        let create = async |name: &str| {
            let topic = CreatableTopic {
                name: name.into(),
                num_partitions: 15,
                replication_factor: 1,
                ..Default::default()
            };
            let request = CreateTopicsRequest {
                topics: vec![topic].into(),
                ..Default::default()
            };
            let reply = client.call(None, &request).await.unwrap();
            let answer = reply.read().unwrap();
            let code = answer.topics.iter().next().unwrap().error_code;
            (ErrorCode::from_i16(code), answer.throttle_time_ms)
        };
        assert_eq!(create("first").await, (ErrorCode::None, 0));
        let (code, throttle_ms) = create("second").await;
        assert_eq!(code, ErrorCode::ThrottlingQuotaExceeded);
        assert!((3_000..=4_300).contains(&throttle_ms), "{throttle_ms}");
        sleep(Duration::from_secs(5)).await;
        assert_eq!(create("second").await.0, ErrorCode::None);
    });
}

#[test]
#[ignore = "slow"]
fn many_short_lived_producers_together_get_the_rate() {
    // Twenty wait in line for 16 s. Of sixty, some are sent away.
    for loops in [20, 60] {
        with_tenant(move |tenancy| async move {
            tenancy.alter(false, &[("bytes_per_second", 10_000)]).await;
            let settled = now() + Duration::from_mins(1);
            let stored = Rc::new(Cell::new(0));
            let sender = |number: i32| {
                let tenancy = Rc::clone(&tenancy);
                let stored = Rc::clone(&stored);
                spawn(async move {
                    loop {
                        let sent =
                            produce(&tenancy.client(), number % PARTITIONS, &batch(8_000, None))
                                .await;
                        assert!(sent.is_ok() || loops > 20 || now() < settled, "{sent:?}");
                        stored.set(stored.get() + sent.map_or(0, |_| 8_000));
                    }
                })
            };
            let _senders: Vec<_> = (0..loops).map(sender).collect();
            sleep(Duration::from_mins(1)).await;
            stored.set(0);
            sleep(Duration::from_mins(3)).await;
            assert_near("bytes", stored.get() / 180, 10_000);
        });
    }
}
