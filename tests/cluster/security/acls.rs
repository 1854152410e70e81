//! What ACLs allow, and the ways around them that other brokers have had.

use std::time::Instant;

use streambus_client::app::{Cluster, ConsumerOptions};
use streambus_proto::acl::AclFilter;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::join_group_request::JoinGroupRequestProtocol;
use streambus_proto::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::{
    AlterConfigsRequest, FetchRequest, FetchResponse, FindCoordinatorRequest,
    InitProducerIdRequest, JoinGroupRequest, ListOffsetsRequest, ProduceRequest,
};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_proto::wire::Records;

use super::*;
use crate::wire::PATIENCE;

fn fetch(max_wait_ms: i32) -> FetchRequest<'static> {
    let partition = FetchPartition {
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: "t".into(),
        partitions: vec![partition].into(),
        ..Default::default()
    };
    FetchRequest {
        max_wait_ms,
        min_bytes: 1 << 20,
        topics: vec![topic].into(),
        ..Default::default()
    }
}

/// The code of the response or of its partition, and the session.
#[expect(clippy::needless_pass_by_value, reason = "`Wire::ask` passes it so")]
fn fetched(answer: FetchResponse<'_>) -> (i16, i32) {
    let of_partition = answer
        .responses
        .iter()
        .find_map(|it| Some(it.partitions.iter().next()?.error_code));
    (of_partition.unwrap_or(answer.error_code), answer.session_id)
}

#[test]
fn acls_decide_on_every_node_and_survive() {
    // The metadata log is small, so the node that is down catches up by a snapshot.
    let site = Site::with_certificates(PROGRAM);
    let settings = format!("{SECURED} {NODE_TLS} data.metadata_log_bytes=256KiB");
    let mut nodes = site.cluster(&settings);
    let mut admin = site.admin(&nodes[0], &["alice", "gone"]);
    for topic in ["a", "a-denied", "far", "revoked"] {
        admin.create_topic(topic, 1, 3).unwrap();
    }
    let rules = [
        "allow alice all topic a+ 127.0.0.0/8",
        "deny * all topic a-denied",
        "allow alice read topic far 10.0.0.0/8",
        "allow alice read topic revoked",
    ];
    admin.create_acls(&rules.map(acl)).unwrap();
    let all_show = |nodes: &[Broker], expected: &[&str]| {
        for node in nodes {
            eventually("the node shows what is allowed", || {
                topics(&mut site.client(node, "alice")) == expected
            });
        }
    };
    all_show(&nodes, &["a", "revoked"]);

    nodes.pop().unwrap().stop();
    let many: Vec<Acl> = (0..6_000)
        .map(|one| acl(&format!("allow user-{one} read topic {one:060}")))
        .collect();
    admin.create_acls(&many).unwrap();
    assert_eq!(
        admin.delete_acls(&[acl(rules[3]).into()]).unwrap(),
        [acl(rules[3])]
    );
    admin.delete_credentials("gone", &Hash::ALL).unwrap();
    nodes.push(site.member(2, &settings));
    all_show(&nodes, &["a"]);
    assert!(connect(nodes[2].core, site.tls().with_login(scram("gone"))).is_err());
    produce(&mut site.client(&nodes[2], "alice"), "a", b"1").unwrap();

    drop(nodes);
    let mut nodes = site.cluster(&settings);
    all_show(&nodes, &["a"]);
    nodes.remove(0).stop();
    let mut admin = site.client(&nodes[0], "admin");
    admin
        .create_acls(&[acl("allow alice describe topic far")])
        .unwrap();
    all_show(&nodes, &["a", "far"]);
    assert_eq!(
        admin.describe_acls(&AclFilter::default()).unwrap().len(),
        6_004
    );
    assert_eq!(consume(&mut site.client(&nodes[1], "alice"), "a"), [b"1"]);
}

#[test]
fn a_resource_without_acls_is_open_only_if_that_is_set() {
    let site = Site::with_certificates(PROGRAM);
    let settings = "node.cores=1 security.allow_everyone_if_no_acl_found=true audit.output=topic";
    let broker = site.start(0, &format!("{SECURED} {settings}"));
    let mut admin = site.admin(&broker, &["alice"]);
    for topic in ["free", "pay-1"] {
        admin.create_topic(topic, 1, 1).unwrap();
    }
    admin
        .create_acls(&[acl("allow bob write topic pay+")])
        .unwrap();
    let run = |user, line| super::backup::run_as(&site, &broker, user, line);
    assert_eq!(run("admin", "tenant create shop").code, Some(0));
    let mut alice = site.client(&broker, "alice");
    eventually("the audit topic exists", || {
        topics(&mut admin).contains(&"_audit".to_owned())
    });
    assert_eq!(topics(&mut alice), ["free"]);
    produce(&mut alice, "free", b"1").unwrap();
    for (user, line, code) in [
        ("alice", "topic create new", 0),
        ("alice", "topic describe pay-1", 1),
        ("alice", "topic create _mirrors", 1),
        (
            "admin",
            "acl explain --user=alice --operation=read --topic=_mirrors",
            1,
        ),
        (
            "admin",
            "acl explain --user=alice --operation=read --subject=a",
            1,
        ),
        ("alice", "topic delete _audit --yes", 1),
        ("alice", "tenant delete shop --yes", 1),
        (
            "admin",
            "acl explain --user=alice --operation=read --topic=free",
            0,
        ),
        (
            "admin",
            "acl explain --user=alice --operation=read --topic=pay-1",
            1,
        ),
        (
            "admin",
            "acl explain --user=alice --operation=read --topic=_audit",
            1,
        ),
        (
            "admin",
            "acl create --user=mallory --deny --operation=all --all-resources",
            0,
        ),
        ("alice", "topic create newer", 1),
    ] {
        let output = run(user, line);
        assert_eq!(output.code, Some(code), "{line}: {}", output.errors);
    }
    assert!(topics(&mut alice).is_empty());
}

#[test]
fn a_revoked_right_ends_sessions_and_waiting_requests() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(
        0,
        &format!("{SECURED} node.cores=1 limits.fetch_wait_max_ms=60000"),
    );
    let mut admin = site.admin(&broker, &["alice", "bob"]);
    admin.create_topic("t", 1, 1).unwrap();
    let rules = ["allow alice read topic t", "allow alice read group g"].map(acl);
    admin.create_acls(&rules).unwrap();
    let [mut session, mut waiting, mut first, mut second] =
        [(); 4].map(|()| wire_of(&broker, "alice"));
    let (code, session_id) = session.ask(
        &FetchRequest {
            session_epoch: 0,
            ..fetch(0)
        },
        12,
        fetched,
    );
    assert!(code == 0 && session_id != 0);
    let next = FetchRequest {
        session_id,
        session_epoch: 1,
        ..Default::default()
    };
    assert_eq!(
        wire_of(&broker, "bob").ask(&next, 12, fetched).0,
        70,
        "it is not his"
    );

    let protocol = JoinGroupRequestProtocol {
        name: "p".into(),
        ..Default::default()
    };
    let join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "x".into(),
        protocols: vec![protocol].into(),
        ..Default::default()
    };
    first.ask(
        &FindCoordinatorRequest {
            key: "g".into(),
            ..Default::default()
        },
        3,
        |_| (),
    );
    eventually("a member joins", || {
        first.ask(&join, 3, |it| it.error_code) == 0
    });
    // It waits for the first member to join again.
    second.send(&join, 3).unwrap();
    waiting.send(&fetch(60_000), 12).unwrap();
    eventually("both wait", || {
        admin.describe_group("g").unwrap().members.len() == 2
    });
    let began = Instant::now();
    admin.delete_acls(&rules.map(Into::into)).unwrap();
    assert_eq!(waiting.answer::<FetchRequest<'_>, _>(12, fetched).0, 29);
    assert_eq!(
        second.answer::<JoinGroupRequest<'_>, _>(3, |it| it.error_code),
        30
    );
    assert!(began.elapsed() < PATIENCE);
    assert_eq!(session.ask(&next, 12, fetched).0, 29);
}

/// Sends a batch that continues the transaction of a producer.
fn continue_transaction(
    wire: &mut Wire,
    id: Option<&str>,
    producer: (ProducerId, ProducerEpoch),
) -> i16 {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.set_producer(producer.0, producer.1, 1);
    batch.set_transactional();
    batch.push(&NewRecord {
        timestamp: 0,
        key: None,
        value: Some(b"forged"),
        headers: &[],
    });
    let batch = batch.build();
    let partition = PartitionProduceData {
        index: 0,
        records: Records::Bytes(batch.as_slice()),
    };
    let topic = TopicProduceData {
        name: "t".into(),
        partition_data: vec![partition].into(),
        ..Default::default()
    };
    let request = ProduceRequest {
        transactional_id: id.map(Into::into),
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![topic].into(),
    };
    wire.ask(&request, 9, |it| {
        it.responses
            .iter()
            .next()
            .unwrap()
            .partition_responses
            .iter()
            .next()
            .unwrap()
            .error_code
    })
}

/// Starts a node with the topic `t`, and connects users who may write, read and describe it.
fn three_users(site: &Site) -> (Broker, Client, [Wire; 3]) {
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["writer", "reader", "looker"]);
    admin.create_topic("t", 1, 1).unwrap();
    let rules = [
        "allow writer write topic t",
        "allow reader read topic t",
        "allow looker describe topic t",
    ];
    admin.create_acls(&rules.map(acl)).unwrap();
    let wires = ["writer", "reader", "looker"].map(|user| wire_of(&broker, user));
    (broker, admin, wires)
}

#[test]
fn nobody_continues_the_transaction_of_another() {
    let site = Site::with_certificates(PROGRAM);
    let (broker, mut admin, [mut writer, ..]) = three_users(&site);
    let mut owner = site.client(&broker, "admin");
    let mut producer = owner
        .transactional_producer("x", 3 * PATIENCE, ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    let partition = TopicPartition::new("t", 0);
    producer.send(&partition, None, b"own").unwrap();
    producer.flush().unwrap();
    let open = admin.open_transactions(&[partition]).unwrap().remove(0);
    for id in [None, Some("x")] {
        assert_eq!(
            continue_transaction(&mut writer, id, (open.producer, open.epoch)),
            53
        );
    }
    producer.commit().unwrap();
    assert_eq!(consume(&mut admin, "t"), [b"own"]);
}

#[test]
fn no_side_door_leads_past_a_missing_right() {
    let site = Site::with_certificates(PROGRAM);
    let (_broker, _, [mut writer, mut reader, mut looker]) = three_users(&site);
    assert_eq!(reader.ask(&fetch(0), 12, fetched).0, 0);
    assert_eq!(
        reader
            .ask(
                &FetchRequest {
                    replica_id: 7,
                    ..fetch(0)
                },
                12,
                fetched
            )
            .0,
        29
    );
    assert_eq!(looker.ask(&fetch(0), 12, fetched).0, 29);
    let partitions = vec![ListOffsetsPartition {
        timestamp: -2,
        ..Default::default()
    }]
    .into();
    let topics = vec![ListOffsetsTopic {
        name: "t".into(),
        partitions,
    }]
    .into();
    let offsets = ListOffsetsRequest {
        replica_id: -1,
        topics,
        ..Default::default()
    };
    let code = looker.ask(&offsets, 5, |it| {
        it.topics
            .iter()
            .next()
            .unwrap()
            .partitions
            .iter()
            .next()
            .unwrap()
            .error_code
    });
    assert_eq!(code, 0);
    let idempotent = InitProducerIdRequest {
        transactional_id: None,
        ..Default::default()
    };
    assert_eq!(
        [&mut writer, &mut reader].map(|wire| wire.ask(&idempotent, 4, |it| it.error_code)),
        [0, 31]
    );
}

#[test]
fn neither_a_wrong_setting_nor_a_wrong_name_is_looked_at_before_the_right() {
    let site = Site::with_certificates(PROGRAM);
    let (broker, _, [_, mut reader, _]) = three_users(&site);
    for (resource_type, name, code) in [
        (2, "t", 29),
        (2, "no name", 29),
        (4, "99", 31),
        (8, "0", 31),
        (32, "", 30),
    ] {
        let configs = vec![AlterableConfig {
            name: "no.such".into(),
            value: None,
        }]
        .into();
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs,
        };
        let request = AlterConfigsRequest {
            resources: vec![resource].into(),
            validate_only: true,
        };
        assert_eq!(
            reader.ask(&request, 2, |it| it
                .responses
                .iter()
                .next()
                .unwrap()
                .error_code),
            code
        );
    }
    let text = streambus_harness::metrics::scrape(broker.admin);
    assert!(streambus_harness::metrics::counter(&text, "streambus_denials_total") >= 5);
}

#[test]
fn a_commit_names_the_right_that_its_member_has_lost() {
    let site = Site::with_certificates(PROGRAM);
    let broker = site.start(0, SECURED);
    let mut admin = site.admin(&broker, &["bob"]);
    let rules = ["allow bob read topic t", "allow bob read group g"].map(acl);
    admin.create_topic("t", 1, 1).unwrap();
    admin.create_acls(&rules).unwrap();
    produce(&mut admin, "t", b"1").unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(async {
        let address = broker.core.to_string();
        let security = site.tls().with_login(scram("bob"));
        let cluster = Cluster::connect_with(&address, ClientConfig::default(), security).await;
        let mut consumer = cluster
            .unwrap()
            .consumer(ConsumerOptions::in_group("g", &["t"]))
            .unwrap();
        consumer.recv().await.unwrap();
        admin.delete_acls(&[rules[1].clone().into()]).unwrap();
        consumer.recv().await.unwrap_err();
        let error = consumer.commit().await.unwrap_err();
        assert!(
            !error.may_pass() && error.to_string().contains("GROUP_AUTH"),
            "{error}"
        );
    });
}
