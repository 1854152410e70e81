//! When the broker shares out partitions anew, by which rule, and how often members ask meanwhile.

use std::time::Duration;

use streambus_proto::error_code::ErrorCode;

use super::beat::Beat;
use super::stage::Stage;
use crate::groups::{GroupSettings, OwnSettings};

/// A topic `a` with four partitions.
fn stage(assignment_interval_ms: u64) -> Stage {
    let mut stage = Stage::new(GroupSettings {
        consumer_assignment_interval: Duration::from_millis(assignment_interval_ms),
        consumer_max_size: 3,
        ..GroupSettings::default()
    });
    stage.create_topic("a", 1, 4);
    stage
}

#[test]
fn members_ask_often_only_while_something_is_pending() {
    // Proves that the heartbeat interval depends on the number of members on the core, on whether
    // the member waits for something, on its client, and on the group's settings.
    let own = Some(Duration::from_secs(5));
    for (others, software, own, stable_ms, pending_ms) in [
        (0, "streambus-client", None, 300, 200),
        (599, "apache-kafka-java", None, 300, 200),
        (1_000, "kgo", None, 500, 200),
        (50_000, "kgo", None, 1_000, 200),
        (0, "librdkafka", None, 1_000, 1_000),
        (0, "confluent-kafka-python", None, 1_000, 1_000),
        (0, "", None, 1_000, 1_000),
        (50_000, "kgo", own, 5_000, 5_000),
        (0, "librdkafka", own, 5_000, 5_000),
    ] {
        let mut stage = stage(0);
        stage.other_members = others;
        let settings = OwnSettings {
            heartbeat_interval: own,
            ..OwnSettings::default()
        };
        stage.groups.configure("group", settings);
        let [alone, waiting] = ["one", "two"].map(|member| {
            let reported = stage.accepted(Beat {
                software,
                ..Beat::joining(member, &["a"])
            });
            reported.interval_ms
        });
        assert_eq!(
            (alone, waiting),
            (stable_ms, pending_ms),
            "{others} {software} {own:?}"
        );
    }
}

#[test]
fn targets_come_no_faster_than_the_group_allows() {
    // Proves that members who join together are assigned together, and that a group's own interval
    // takes precedence.
    for (own, wait_ms) in [(None, 1_000), (Some(Duration::from_secs(3)), 3_000)] {
        let mut stage = stage(1_000);
        let settings = OwnSettings {
            assignment_interval: own,
            ..OwnSettings::default()
        };
        stage.groups.configure("group", settings);
        assert_eq!(stage.accepted(Beat::joining("one", &["a"])).epoch, 1);
        stage.pass(500);
        for member in ["two", "three"] {
            let reported = stage.accepted(Beat::joining(member, &["a"]));
            assert_eq!((reported.epoch, reported.assigned), (1, Some(vec![])));
        }
        stage.pass(wait_ms - 501);
        assert_eq!(stage.accepted(Beat::of("two", 1)).epoch, 1);
        stage.pass(1);
        assert_eq!(stage.accepted(Beat::of("two", 1)).epoch, 3);
        assert!(stage.accepted(Beat::of("one", 1)).assigned.unwrap().len() < 4);
    }
}

#[test]
fn a_first_member_does_not_wait_for_a_large_target() {
    // Proves that a target assignment which takes many steps delays nobody: the member joins at
    // once, and gets its partitions with a later heartbeat.
    let mut stage = stage(1_000);
    stage.create_topic("large", 2, 100_000);
    let reported = stage.accepted(Beat::joining("one", &["a", "large"]));
    assert_eq!((reported.epoch, reported.assigned), (1, Some(vec![])));
    assert_eq!(reported.interval_ms, 200);
    stage.pass(0);
    let reported = stage.accepted(Beat::of("one", 1));
    assert_eq!(
        (reported.epoch, reported.assigned.unwrap().len()),
        (2, 100_004)
    );
}

#[test]
fn most_members_choose_the_assignor() {
    // Proves that the majority chooses the assignor for the next target: with `range`, two members
    // get the same number of each topic's partitions. Also proves that a full group admits nobody.
    let mut stage = stage(0);
    stage.create_topic("b", 2, 4);
    let topics = ["a", "b"];
    for (member, assignor) in [
        ("one", None),
        ("three", Some("range")),
        ("two", Some("uniform")),
    ] {
        stage.accepted(Beat {
            assignor,
            ..Beat::joining(member, &topics)
        });
    }
    let reported = stage.beat(Beat::joining("four", &topics));
    assert_eq!(reported.error, ErrorCode::GroupMaxSizeReached);
    assert_eq!(stage.described("group").assignor_name, "uniform");
    stage.accepted(Beat {
        assignor: Some("range"),
        ..Beat::of("one", 1)
    });
    stage.accepted(Beat::of("two", -1));
    let group = stage.described("group");
    assert_eq!(group.assignor_name, "range");
    for member in &group.members {
        let topics = member.target_assignment.topic_partitions.iter();
        let counts: Vec<usize> = topics.map(|own| own.partitions.iter().count()).collect();
        assert_eq!(counts, [2, 2]);
    }
}
