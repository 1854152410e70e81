use std::sync::Arc;

use super::*;
use crate::alteration::{Alteration, ConfigEdit, ConfigOp};
use crate::{
    ConfigScope, Identity, Layout, ManualPartition, NodeId, NodeView, PartitionPlace, Registration,
    Topic,
};
use streambus_proto::ids::TopicId;
use streambus_settings::Field;
use streambus_settings::layers::ConfigMap;
use streambus_settings::topics::{TimestampSource, TopicSettings};

const LIMITS: Limits = Limits {
    topics_max: 10,
    partitions_max: 40,
    partitions_per_topic_max: 20,
    message_bytes_max: 64 << 20,
};

fn empty(lanes: u16) -> NodeView {
    with_file(lanes, &[], LIMITS)
}

/// The view of a node whose file says this.
fn with_file(lanes: u16, settings: &[(&str, &str)], limits: Limits) -> NodeView {
    let pairs = settings.iter();
    let settings: ConfigMap = pairs
        .map(|(name, value)| ((*name).into(), (*value).into()))
        .collect();
    let mut image = Image::of_version(5);
    image.absorb(&Delta {
        after: image.index(),
        index: image.index().next(),
        changes: vec![Change::NodeRegistered {
            node: NodeId(0),
            registration: Registration {
                lanes,
                ..Registration::default()
            },
        }],
    });
    let identity = Identity {
        cluster_id: "test".to_owned(),
        node: NodeId(0),
    };
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::new(settings),
        limits,
    };
    NodeView::new(image, identity, file)
}

fn id(byte: u8) -> TopicId {
    TopicId([byte; 16])
}

fn auto(partitions: i32, replication_factor: i16) -> Layout {
    Layout::Auto {
        partitions,
        replication_factor,
    }
}

fn create(name: &str, byte: u8, layout: Layout, configs: &[(&str, Option<&str>)]) -> Command {
    let configs = configs
        .iter()
        .map(|(name, value)| ((*name).into(), value.map(Into::into)));
    Command::CreateTopic {
        name: name.into(),
        id: id(byte),
        layout,
        configs: configs.collect(),
    }
}

fn done(image: &mut NodeView, command: &Command) -> Delta {
    let delta = image.dry_run(command).expect("the command is good");
    image.absorb(&delta);
    delta
}

fn refused(image: &NodeView, command: &Command) -> Refusal {
    image.dry_run(command).expect_err("the command is bad")
}

fn expect(image: &NodeView, command: &Command, code: ErrorCode, part: &str) {
    let refusal = refused(image, command);
    assert_eq!(refusal.code, code, "{refusal}");
    assert!(refusal.message.contains(part), "{refusal} lacks {part:?}");
}

fn edit(name: &str, op: ConfigOp, value: Option<&str>) -> Command {
    Command::AlterTopicConfig {
        topic: "t".into(),
        alteration: Alteration::Edit(vec![ConfigEdit {
            name: name.into(),
            op,
            value: value.map(Into::into),
        }]),
    }
}

/// The lanes of a topic's leaders.
fn lanes(topic: &Topic) -> Vec<u16> {
    let leaders = topic.partitions.iter();
    leaders.map(PartitionPlace::leader_lane).collect()
}

#[test]
fn a_topic_is_created_spread_and_counted() {
    // Proves placement, the default counts, and that the image knows the topic both ways.
    let mut image = empty(2);
    done(&mut image, &create("a", 1, auto(3, 1), &[]));
    done(
        &mut image,
        &create("b", 2, auto(-1, -1), &[("retention.ms", Some("5"))]),
    );
    let a = image.topic("a").expect("created");
    assert_eq!(lanes(a), [0, 1, 0]);
    assert_eq!(a.partitions[0].in_sync, [NodeId(0)]);
    let b = image.topic_by_id(id(2)).expect("created");
    assert_eq!((b.partition_count(), b.partitions[0].leader_lane()), (1, 1));
    assert_eq!(image.topic_settings(b).retention_ms, 5);
    assert_eq!((image.topic_count(), image.partition_count()), (2, 4));
    assert_eq!(image.lane_partitions(NodeId(0)), [2, 2]);
}

#[test]
fn topics_of_the_broker_keep_their_partitions_and_are_compacted() {
    // Proves that no request can move groups to other partitions or let retention delete them, and
    // that other settings may change.
    let mut image = empty(2);
    let name = "__consumer_offsets";
    let compact = [("cleanup.policy", Some("compact"))];
    done(&mut image, &create(name, 1, auto(3, 1), &compact));
    let more = Command::CreatePartitions {
        topic: name.into(),
        count: 4,
        manual: None,
    };
    expect(
        &image,
        &more,
        ErrorCode::InvalidPartitions,
        "lose their state",
    );
    let id = image.topic(name).unwrap().id;
    expect(
        &image,
        &Command::DeleteTopic { id },
        ErrorCode::InvalidTopicException,
        "lose their state",
    );
    // It may be deleted if all replicas of a partition are gone.
    let mut lost = image.clone();
    let node = image.nodes().next().unwrap().0;
    let broker_epoch = lost.registration(node).unwrap().broker_epoch;
    done(
        &mut lost,
        &Command::SetFenced {
            node,
            broker_epoch,
            is_fenced: true,
        },
    );
    done(&mut lost, &Command::DeleteTopic { id });
    let alter = |alteration| Command::AlterTopicConfig {
        topic: name.into(),
        alteration,
    };
    let edited = |name: &str, op, value: Option<&str>| {
        alter(Alteration::Edit(vec![ConfigEdit {
            name: name.into(),
            op,
            value: value.map(Into::into),
        }]))
    };
    for policy in [
        edited("cleanup.policy", ConfigOp::Set, Some("delete")),
        edited("cleanup.policy", ConfigOp::Append, Some("delete")),
        edited("cleanup.policy", ConfigOp::Delete, None),
        alter(Alteration::Replace(vec![])),
    ] {
        expect(
            &image,
            &policy,
            ErrorCode::InvalidConfig,
            "must stay compact",
        );
    }
    done(
        &mut image,
        &edited("segment.bytes", ConfigOp::Set, Some("1048576")),
    );
}

#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn bad_topics_are_refused_with_kafkas_codes() {
    // Proves each rule of CreateTopics on one node.
    let mut image = empty(2);
    done(&mut image, &create("a.b", 1, auto(1, 1), &[]));
    let one = || auto(1, 1);
    let cases: Vec<(Command, ErrorCode, &str)> = vec![
        (
            create("", 9, one(), &[]),
            ErrorCode::InvalidTopicException,
            "empty string",
        ),
        (
            create("..", 9, one(), &[]),
            ErrorCode::InvalidTopicException,
            "'..' is not allowed",
        ),
        (
            create("a.b", 9, one(), &[]),
            ErrorCode::TopicAlreadyExists,
            "Topic 'a.b' already exists.",
        ),
        (
            create("a_b", 9, one(), &[]),
            ErrorCode::InvalidTopicException,
            "existing topic: a.b",
        ),
        (
            create("__cluster_metadata", 9, one(), &[]),
            ErrorCode::InvalidRequest,
            "prohibited",
        ),
        (
            create("c", 9, auto(0, 1), &[]),
            ErrorCode::InvalidPartitions,
            "non-positive",
        ),
        (
            create("c", 9, auto(-2, 1), &[]),
            ErrorCode::InvalidPartitions,
            "non-positive",
        ),
        (
            create("c", 9, auto(21, 1), &[]),
            ErrorCode::InvalidPartitions,
            "partitions_per_topic_max=20",
        ),
        (
            create("c", 9, auto(1_000_000, 1), &[]),
            ErrorCode::InvalidPartitions,
            "1000000",
        ),
        (
            create("c", 9, auto(1, 0), &[]),
            ErrorCode::InvalidReplicationFactor,
            "larger than 0",
        ),
        (
            create("c", 9, auto(1, 2), &[]),
            ErrorCode::InvalidReplicationFactor,
            "2 time(s)",
        ),
        (
            create("c", 9, one(), &[("retention.mss", Some("1"))]),
            ErrorCode::InvalidConfig,
            "did you mean retention.ms?",
        ),
        (
            create("c", 9, one(), &[("retention.ms", Some("-2"))]),
            ErrorCode::InvalidConfig,
            "Invalid value -2 for configuration retention.ms: Value must be at least -1",
        ),
        (
            create("c", 9, one(), &[("retention.ms", None)]),
            ErrorCode::InvalidConfig,
            "Null value",
        ),
        (
            create(
                "c",
                9,
                one(),
                &[("retention.ms", Some("1")), ("retention.ms", Some("2"))],
            ),
            ErrorCode::InvalidRequest,
            "duplicate config keys",
        ),
        (
            create("c", 9, one(), &[("remote.storage.enable", Some("true"))]),
            ErrorCode::InvalidConfig,
            "Tiered Storage",
        ),
        (
            create(
                "c",
                9,
                one(),
                &[
                    ("max.compaction.lag.ms", Some("1")),
                    ("min.compaction.lag.ms", Some("2")),
                ],
            ),
            ErrorCode::InvalidConfig,
            "min.compaction.lag.ms (2) > max.compaction.lag.ms (1)",
        ),
    ];
    for (command, code, part) in cases {
        expect(&image, &command, code, part);
    }
}

#[test]
fn totals_are_bounded() {
    // Proves that neither many small topics nor a few large ones pass the limits.
    let mut image = empty(1);
    for byte in 1..=10 {
        done(
            &mut image,
            &create(&format!("t{byte}"), byte, auto(1, 1), &[]),
        );
    }
    expect(
        &image,
        &create("more", 99, auto(1, 1), &[]),
        ErrorCode::PolicyViolation,
        "topics_max allows 10",
    );

    let mut image = empty(1);
    done(&mut image, &create("a", 1, auto(20, 1), &[]));
    done(&mut image, &create("b", 2, auto(20, 1), &[]));
    expect(
        &image,
        &create("c", 3, auto(1, 1), &[]),
        ErrorCode::PolicyViolation,
        "partitions_max=40",
    );
    let grow = Command::CreatePartitions {
        topic: "a".into(),
        count: 21,
        manual: None,
    };
    expect(
        &image,
        &grow,
        ErrorCode::InvalidPartitions,
        "partitions_per_topic_max",
    );
}

#[test]
fn manual_assignments_are_judged() {
    // Proves Kafka's rules for them, and that a named core's lane is taken.
    let mut image = empty(2);
    let on = |replicas: &[u16], lane: Option<u16>| ManualPartition {
        replicas: replicas.iter().map(|node| NodeId(*node)).collect(),
        lanes: Vec::from_iter(lane),
    };
    for (partitions, part) in [
        (vec![on(&[], None)], "empty replica list"),
        (
            vec![on(&[7], None)],
            "includes node 7, but no such node is registered",
        ),
        (vec![on(&[0, 0], None)], "more than once"),
        (vec![on(&[0], Some(2))], "no lane 2"),
    ] {
        let command = create("m", 1, Layout::Manual(partitions), &[]);
        expect(&image, &command, ErrorCode::InvalidReplicaAssignment, part);
    }
    let nothing = create("m", 1, Layout::Manual(Vec::new()), &[]);
    expect(
        &image,
        &nothing,
        ErrorCode::InvalidPartitions,
        "non-positive",
    );
    let good = Layout::Manual(vec![on(&[0], Some(1)), on(&[0], Some(1)), on(&[0], None)]);
    done(&mut image, &create("m", 1, good, &[]));
    assert_eq!(lanes(image.topic("m").expect("made")), [1, 1, 0]);
}

#[test]
fn partitions_only_grow() {
    // Proves Kafka's answers for the same count, a smaller one, and wrong assignments.
    let mut image = empty(3);
    done(&mut image, &create("t", 1, auto(2, 1), &[]));
    let to = |count, manual| Command::CreatePartitions {
        topic: "t".into(),
        count,
        manual,
    };
    expect(
        &image,
        &to(2, None),
        ErrorCode::InvalidPartitions,
        "already has 2 partition(s)",
    );
    expect(
        &image,
        &to(1, None),
        ErrorCode::InvalidPartitions,
        "1 would not be an increase",
    );
    expect(
        &image,
        &to(-1, None),
        ErrorCode::InvalidPartitions,
        "-1 would not be an increase",
    );
    expect(
        &image,
        &to(i32::MIN, None),
        ErrorCode::InvalidPartitions,
        "not be an increase",
    );
    let two = vec![
        ManualPartition {
            replicas: vec![NodeId(0)],
            lanes: Vec::new()
        };
        2
    ];
    expect(
        &image,
        &to(3, Some(two)),
        ErrorCode::InvalidReplicaAssignment,
        "only 2 assignment(s)",
    );
    let missing = Command::CreatePartitions {
        topic: "x\0".into(),
        count: 3,
        manual: None,
    };
    expect(
        &image,
        &missing,
        ErrorCode::UnknownTopicOrPartition,
        "'x\\u{0}' does not exist",
    );
    let delta = done(&mut image, &to(4, None));
    assert!(matches!(
        &delta.changes[..],
        [Change::PartitionsAdded { first: 2, .. }]
    ));
    let topic = image.topic("t").expect("there");
    assert_eq!(
        lanes(topic),
        [0, 1, 2, 0],
        "growth goes on from the least loaded lane"
    );
}

#[test]
fn a_deleted_topic_leaves_nothing() {
    // Proves that counts go back and that the name is free again under another id.
    let mut image = empty(2);
    done(&mut image, &create("x.y", 1, auto(3, 1), &[]));
    done(&mut image, &Command::DeleteTopic { id: id(1) });
    expect(
        &image,
        &Command::DeleteTopic { id: id(1) },
        ErrorCode::UnknownTopicId,
        "topic ID",
    );
    assert!(image.topic("x.y").is_none() && image.topic_by_id(id(1)).is_none());
    assert_eq!(
        (image.partition_count(), image.lane_partitions(NodeId(0))),
        (0, &[0, 0][..])
    );
    done(&mut image, &create("x_y", 2, auto(1, 1), &[]));
    assert_eq!(image.topic("x_y").expect("made").id, id(2));

    let mut image = with_file(1, &[("delete.topic.enable", "false")], LIMITS);
    done(&mut image, &create("kept", 3, auto(1, 1), &[]));
    let delete = Command::DeleteTopic { id: id(3) };
    expect(
        &image,
        &delete,
        ErrorCode::TopicDeletionDisabled,
        "delete_topic_enable",
    );
}

#[test]
fn deleted_topics_are_remembered_until_they_are_forgotten() {
    // Proves that a topic id stays known as deleted, and is not reused, while a lane may still hold
    // its data. Forgetting some ids affects neither the other deleted ids nor those of live topics.
    let mut image = empty(2);
    for byte in 1..=4 {
        done(
            &mut image,
            &create(&format!("t{byte}"), byte, auto(1, 1), &[]),
        );
    }
    let remembered =
        |image: &NodeView| -> Vec<TopicId> { image.deleted_topics().iter().copied().collect() };
    assert_eq!(remembered(&image), []);
    for byte in 1..=3 {
        done(&mut image, &Command::DeleteTopic { id: id(byte) });
    }
    assert_eq!(remembered(&image), [id(1), id(2), id(3)]);
    expect(
        &image,
        &create("again", 2, auto(1, 1), &[]),
        ErrorCode::UnknownServerError,
        "taken",
    );
    let forget = Command::ForgetTopics {
        ids: vec![id(1), id(3), id(4), id(9)],
    };
    let delta = done(&mut image, &forget);
    assert_eq!(
        delta.changes,
        [Change::DeletedTopicsSet { ids: vec![id(2)] }]
    );
    assert_eq!(remembered(&image), [id(2)]);
    assert!(image.topic_by_id(id(4)).is_some(), "it was never deleted");
    done(&mut image, &create("again", 3, auto(1, 1), &[]));
}

#[test]
fn a_list_does_not_grow_without_bound() {
    // Proves that appending stops at the longest value, and that known items take no room.
    let mut image = empty(1);
    done(&mut image, &create("t", 1, auto(1, 1), &[]));
    let append = |broker: u16| {
        let items: Vec<String> = (0..3_000)
            .map(|index| format!("{index}:{broker}"))
            .collect();
        let name = "leader.replication.throttled.replicas";
        edit(name, ConfigOp::Append, Some(&items.join(",")))
    };
    done(&mut image, &append(0));
    done(&mut image, &append(0));
    expect(&image, &append(1), ErrorCode::InvalidConfig, "32767 bytes");
}

#[test]
fn topic_settings_change_one_by_one_or_all_at_once() {
    // Proves set, delete, append and subtract, the full replacement, and that the resolved
    // settings follow.
    let mut image = empty(1);
    done(
        &mut image,
        &create("t", 1, auto(1, 1), &[("retention.ms", Some("7"))]),
    );
    let settings = |image: &NodeView| {
        TopicSettings::clone(&image.topic_settings(image.topic("t").expect("there")))
    };
    let policy = |image: &NodeView| settings(image).cleanup_policy.to_text().expect("a list");

    done(
        &mut image,
        &edit("cleanup.policy", ConfigOp::Append, Some("compact")),
    );
    assert_eq!(policy(&image), "compact,delete");
    done(
        &mut image,
        &edit("cleanup.policy", ConfigOp::Subtract, Some("delete")),
    );
    assert_eq!(policy(&image), "compact");
    done(&mut image, &edit("cleanup.policy", ConfigOp::Delete, None));
    assert_eq!(policy(&image), "delete");
    done(
        &mut image,
        &edit(
            "message.timestamp.type",
            ConfigOp::Set,
            Some("LogAppendTime"),
        ),
    );
    assert_eq!(
        settings(&image).message_timestamp_type,
        TimestampSource::LogAppendTime
    );
    assert_eq!(settings(&image).retention_ms, 7, "the rest stays");

    let not_a_list = edit("retention.ms", ConfigOp::Append, Some("1"));
    expect(
        &image,
        &not_a_list,
        ErrorCode::InvalidConfig,
        "Can't APPEND to key retention.ms",
    );
    expect(
        &image,
        &edit("retention.ms", ConfigOp::Set, None),
        ErrorCode::InvalidConfig,
        "Null value",
    );
    expect(
        &image,
        &edit("colour", ConfigOp::Delete, None),
        ErrorCode::InvalidConfig,
        "Unknown topic config",
    );

    let all = Alteration::Replace(vec![("max.message.bytes".into(), Some("2000".into()))]);
    done(
        &mut image,
        &Command::AlterTopicConfig {
            topic: "t".into(),
            alteration: all,
        },
    );
    assert_eq!(settings(&image).message_max_bytes, 2000);
    assert_eq!(
        settings(&image).retention_ms,
        604_800_000,
        "what is not named is gone"
    );
}

#[test]
fn broker_settings_reach_every_topic_without_its_own() {
    // Proves the order topic, node, cluster, default, and that only dynamic settings change.
    let mut image = empty(1);
    done(
        &mut image,
        &create("own", 1, auto(1, 1), &[("retention.ms", Some("7"))]),
    );
    done(&mut image, &create("plain", 2, auto(1, 1), &[]));
    let set = |scope, name: &str, value: &str| Command::AlterBrokerConfig {
        scope,
        alteration: Alteration::Replace(vec![(name.into(), Some(value.into()))]),
    };
    let of = |image: &NodeView, name: &str| {
        image
            .topic_settings(image.topic(name).expect("there"))
            .retention_ms
    };
    done(
        &mut image,
        &set(ConfigScope::Cluster, "log.retention.ms", "100"),
    );
    assert_eq!((of(&image, "own"), of(&image, "plain")), (7, 100));
    done(
        &mut image,
        &set(ConfigScope::Node(NodeId(0)), "log.retention.ms", "50"),
    );
    assert_eq!((of(&image, "own"), of(&image, "plain")), (7, 50));
    let none = Alteration::Replace(Vec::new());
    let scope = ConfigScope::Node(NodeId(0));
    done(
        &mut image,
        &Command::AlterBrokerConfig {
            scope,
            alteration: none,
        },
    );
    assert_eq!(of(&image, "plain"), 100);
    let fixed = set(ConfigScope::Cluster, "node.id", "3");
    expect(&image, &fixed, ErrorCode::InvalidRequest, "streambus.toml");
    let scope = ConfigScope::Cluster;
    let pairs =
        ["node.id", "log.retention.ms", "log.dirs"].map(|name| (name.into(), Some("3".into())));
    let alteration = Alteration::Replace(pairs.to_vec());
    let several = Command::AlterBrokerConfig { scope, alteration };
    expect(
        &image,
        &several,
        ErrorCode::InvalidRequest,
        "dynamically: [node.id, log.dirs]",
    );
    let nobody = set(ConfigScope::Node(NodeId(9)), "log.retention.ms", "3");
    expect(&image, &nobody, ErrorCode::InvalidRequest, "no node 9");
}

#[test]
fn a_batch_limit_above_a_log_file_is_stored_as_a_plain_number() {
    // Proves it for a topic that is created or altered, and for the broker's default.
    let mut image = with_file(1, &[], LIMITS);
    let given = [("max.message.bytes", Some("100MiB"))];
    done(&mut image, &create("t", 1, auto(1, 1), &given));
    let stored = |image: &NodeView| image.topic("t").unwrap().configs["max.message.bytes"].clone();
    assert_eq!(stored(&image), "104857600");
    let set =
        |name: &str, value| Alteration::Replace(vec![(name.into(), Some(String::from(value)))]);
    let alter = Command::AlterTopicConfig {
        topic: "t".into(),
        alteration: set("max.message.bytes", "2147483647"),
    };
    done(&mut image, &alter);
    assert_eq!(stored(&image), "2147483647");
    let default = Command::AlterBrokerConfig {
        scope: ConfigScope::Cluster,
        alteration: set("message.max.bytes", "1GB"),
    };
    done(&mut image, &default);
    let cluster = image.broker_configs(ConfigScope::Cluster).unwrap();
    assert_eq!(cluster["message.max.bytes"], "1000000000");
}

#[test]
fn producer_ids_are_given_once() {
    // Proves that blocks follow each other without overlap and are bounded.
    let mut image = empty(1);
    for first in [0, 10, 20] {
        let delta = done(&mut image, &Command::AllocateProducerIds { count: 10 });
        assert_eq!(
            delta.changes,
            [Change::ProducerIdsAllocated { first, count: 10 }]
        );
    }
    for count in [0, u32::MAX] {
        let command = Command::AllocateProducerIds { count };
        expect(&image, &command, ErrorCode::InvalidRequest, "not from 1");
    }
}

#[test]
#[should_panic(expected = "skipped or absorbed twice")]
fn a_delta_is_absorbed_once() {
    // Proves that an image notices when it would differ from the others.
    let mut image = empty(1);
    let delta = done(&mut image, &Command::AllocateProducerIds { count: 1 });
    image.absorb(&delta);
}

#[test]
fn topics_are_created_while_a_node_is_down() {
    // Proves that a node out of service gets replicas that are not in sync, and that another one
    // leads, for new topics, more partitions and the client's own places. There must be such a
    // node.
    let mut image = empty(1);
    let mut changes: Vec<Change> = [1, 2]
        .map(|node| Change::NodeRegistered {
            node: NodeId(node),
            registration: Registration {
                lanes: 1,
                ..Registration::default()
            },
        })
        .into();
    changes.push(Change::NodeFenced {
        node: NodeId(2),
        is_fenced: true,
    });
    let delta = Delta {
        after: image.index(),
        index: image.index().next(),
        changes,
    };
    image.absorb(&delta);
    done(&mut image, &create("a", 1, auto(1, 3), &[]));
    let more = Command::CreatePartitions {
        topic: "a".into(),
        count: 4,
        manual: None,
    };
    done(&mut image, &more);
    let on = |nodes: &[u16]| {
        Layout::Manual(vec![ManualPartition {
            replicas: nodes.iter().copied().map(NodeId).collect(),
            lanes: Vec::new(),
        }])
    };
    done(&mut image, &create("b", 2, on(&[2, 1, 0]), &[]));
    for topic in ["a", "b"] {
        for place in &image.topic(topic).unwrap().partitions {
            assert_eq!(place.replicas.len(), 3);
            assert!(!place.in_sync.contains(&NodeId(2)), "{place:?}");
            assert_eq!((place.in_sync.len(), place.leader), (2, place.in_sync[0]));
        }
    }
    let four = create("c", 3, auto(1, 4), &[]);
    let code = ErrorCode::InvalidReplicationFactor;
    expect(&image, &four, code, "only 3 broker(s) are registered");
    let code = ErrorCode::InvalidReplicaAssignment;
    expect(&image, &create("c", 3, on(&[2]), &[]), code, "are fenced");
}
