//! Consumer groups as administrators see them from the command line.

use std::collections::BTreeMap;
use std::path::Path;

use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use streambus_proto::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest,
    DescribeGroupsRequest, HeartbeatRequest,
};

use crate::cli::{CommandOutput, RunningCommand, client, good, run};
use crate::process::{Broker, eventually};
use crate::slow_clients::terminate;
use crate::wire::Wire;
use streambus_harness::metrics::scrape;

/// The epochs with which a member joins a group and leaves it.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// The last version in which a member joins with one request.
const JOIN_GROUP: i16 = 3;

/// Has the member `m` join or leave the group `billing`, which reads `orders`.
fn heartbeat(client: &mut Client, coordinator: BrokerId, epoch: i32) {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "billing".into(),
        member_id: "m".into(),
        member_epoch: epoch,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["orders".into()].into()),
        topic_partitions: Some(Vec::new().into()),
        ..Default::default()
    };
    let reply = client.call(Some(coordinator), &request).unwrap();
    assert_eq!(reply.read().unwrap().error_code, 0, "{reply:?}");
}

pub(crate) fn assert_row(text: &str, words: &[&str]) {
    let found = text
        .lines()
        .any(|line| line.split_whitespace().collect::<Vec<_>>() == words);
    assert!(found, "{words:?} is not in {text}");
}

pub(crate) fn assert_refused(ran: &CommandOutput, reason: &str) {
    assert_eq!(ran.code, Some(1), "{ran:?}");
    assert!(ran.errors.contains(reason), "{reason} is not in {ran:?}");
}

/// A broker with one core, and 50 members with large subscriptions whose `JoinGroup` waits there.
fn waiting_members(home: &Path) -> (Broker, Vec<Wire>) {
    let settings = [
        ("STREAMBUS_NODE__CORES", "1"),
        ("STREAMBUS_GROUPS__INITIAL_REBALANCE_DELAY_MS", "200000"),
    ];
    let broker = Broker::start(home, &settings);
    good(broker.core, &["topic", "create", "orders"], b"");
    let mut client = client(broker.core);
    let offsets = BTreeMap::from([(TopicPartition::new("orders", 0), Offset(0))]);
    client.set_committed_offsets("large", &offsets).unwrap();
    let protocol = JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: vec![0; 32 << 10].into(),
    };
    let request = JoinGroupRequest {
        group_id: "large".into(),
        session_timeout_ms: 300_000,
        rebalance_timeout_ms: 300_000,
        protocol_type: "connect".into(),
        protocols: vec![protocol].into(),
        ..Default::default()
    };
    let mut members: Vec<Wire> = (0..50).map(|_| Wire::connect(broker.core)).collect();
    for member in &mut members {
        member.send(&request, JOIN_GROUP).unwrap();
    }
    eventually("all members are in the group", || {
        client.describe_group("large").unwrap().members.len() == members.len()
    });
    (broker, members)
}

#[test]
fn members_that_wait_leave_room_for_others() {
    // Proves that large subscriptions do not fill a core while their members wait for each other.
    // Neither do requests behind them, although each of these is charged over 40 MiB.
    let home = tempfile::tempdir().unwrap();
    let (broker, mut members) = waiting_members(home.path());
    let large = HeartbeatRequest {
        group_id: "g".repeat(30_000).into(),
        ..Default::default()
    };
    for member in &mut members {
        member.send(&large, 0).unwrap();
    }
    let mut other = Wire::connect(broker.core);
    for _ in 0..members.len() {
        other.ask(&large, 0, |answer| assert_ne!(answer.error_code, 0));
    }
}

#[test]
fn a_stop_answers_members_that_wait() {
    // Proves that they are sent to look for their coordinator, and do not hold up the stop.
    let home = tempfile::tempdir().unwrap();
    let (mut broker, members) = waiting_members(home.path());
    terminate(&broker);
    for mut member in members {
        member.answer::<JoinGroupRequest<'_>, _>(JOIN_GROUP, |answer| {
            assert_eq!(answer.error_code, i16::from(ErrorCode::NotCoordinator));
        });
    }
    assert!(broker.ended().success());
}

#[test]
fn groups_are_shown_with_their_lag_and_deleted_when_nobody_is_in_them() {
    // Proves: a group is found whichever core coordinates it, its lag is what it has not read, and
    // it is deleted only once its last member has left.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let group = |verb: &str, more: &[&str]| {
        let arguments = [&["group", verb], more].concat();
        run(broker.core, &arguments, b"")
    };
    good(broker.core, &["topic", "create", "orders"], b"");
    good(broker.core, &["topic", "produce", "orders"], b"a\nb\nc\n");
    let mut client = client(broker.core);
    let offsets = BTreeMap::from([(TopicPartition::new("orders", 0), Offset(1))]);
    let ids = ["billing", "audit", "mail", "search"];
    for id in ids {
        client.set_committed_offsets(id, &offsets).unwrap();
    }
    let coordinator = client.describe_group("billing").unwrap().coordinator;
    heartbeat(&mut client, coordinator, JOIN);
    let listed = group("list", &[]).out;
    assert_eq!(listed.lines().count(), 1 + ids.len(), "{listed}");
    assert_row(&listed, &["mail", "Empty", "classic", "2"]);
    let described = group("describe", &["mail", "billing"]).out;
    assert_row(&described, &["orders", "0", "1", "3", "2", "-"]);
    assert_row(&described, &["orders", "0", "1", "3", "2", "m"]);
    assert_refused(&group("delete", &["billing"]), "group billing is in use");
    heartbeat(&mut client, coordinator, LEAVE);
    let twice = DeleteGroupsRequest {
        groups_names: vec!["unknown".into(); 2].into(),
    };
    Wire::connect(broker.core).ask(&twice, 2, |answer| assert_eq!(answer.results.len(), 1));
    let deleted = group("delete", &["billing"]);
    assert_eq!(deleted.errors, "group billing deleted\n");
    assert_refused(&group("describe", &["billing"]), "does not exist");
    assert_refused(&group("delete", &["billing"]), "does not exist");
    assert_eq!(
        group("delete", &["billing", "--if-exists"]).code,
        Some(0),
        "nothing is left to delete"
    );
}

#[test]
fn a_group_without_members_goes_on_where_it_is_sent() {
    // Proves: a dry run shows the result and changes nothing, each change starts from the one
    // before, a new group can be created, and a group with members keeps its offsets.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let seek = |group: &str, more: &[&str]| {
        let arguments = [&["group", "seek", group], more].concat();
        run(broker.core, &arguments, b"")
    };
    good(broker.core, &["topic", "create", "orders"], b"");
    good(broker.core, &["topic", "produce", "orders"], b"a\nb\nc\n");
    let mut client = client(broker.core);
    assert_refused(&seek("billing", &["--to=earliest"]), "name a --topic");
    let file = home.path().join("offsets.csv");
    std::fs::write(&file, "orders,0,2\n").unwrap();
    let file = format!("from-file:{}", file.display());
    let steps: [(&[&str], [&str; 2]); 7] = [
        (&["--to=latest", "--topic=orders"], ["-", "3"]),
        (&["--to=earliest", "--dry-run"], ["3", "0"]),
        (&["--to=shift-by:-2"], ["3", "1"]),
        (&["--to", &file], ["1", "2"]),
        (&["--to=duration:1h"], ["2", "0"]),
        (&["--to=datetime:9999-12-31T00:00"], ["0", "3"]),
        (&["--to=offset:1"], ["3", "1"]),
    ];
    for (flags, [before, after]) in steps {
        let ran = seek("billing", flags);
        assert_eq!(ran.code, Some(0), "{ran:?}");
        assert_row(&ran.out, &["orders", "0", before, after]);
    }
    let coordinator = client.describe_group("billing").unwrap().coordinator;
    heartbeat(&mut client, coordinator, JOIN);
    for more in [&["--to=latest"][..], &["--to=latest", "--dry-run"]] {
        assert_refused(&seek("billing", more), "group billing is in use");
    }
    let committed = client.committed_offsets("billing").unwrap();
    assert_eq!(committed.into_values().collect::<Vec<_>>(), [Offset(1)]);
}

/// `GROUP_ID_NOT_FOUND`.
const NOT_FOUND: i16 = 69;

/// The numbers of the operations in a bit field. `None` if the response has no operations.
fn operations(bits: i32) -> Option<Vec<i32>> {
    let is_set = |bit: &i32| bits >> bit & 1 == 1;
    (bits != i32::MIN).then(|| (0..32).filter(is_set).collect())
}

#[test]
fn descriptions_have_the_allowed_operations_on_request() {
    // Proves that both describe requests return the operations of groups that exist, and only if
    // the client asks for them.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    good(broker.core, &["topic", "create", "orders"], b"");
    let mut client = client(broker.core);
    let offsets = BTreeMap::from([(TopicPartition::new("orders", 0), Offset(0))]);
    for group in ["audit", "billing"] {
        client.set_committed_offsets(group, &offsets).unwrap();
    }
    let coordinator = client.describe_group("billing").unwrap().coordinator;
    heartbeat(&mut client, coordinator, JOIN);
    // Unlike the requests below, this waits until the coordinator has read its log.
    assert!(client.describe_group("nobody").is_err());
    // Read, delete, describe, describe configs, alter configs: Kafka's operations of a group.
    let all = Some(vec![3, 6, 8, 10, 11]);
    for is_asked in [false, true] {
        let expected = [(0, all.clone().filter(|_| is_asked)), (NOT_FOUND, None)];
        let request = DescribeGroupsRequest {
            groups: vec!["audit".into(), "nobody".into()].into(),
            include_authorized_operations: is_asked,
        };
        let reply = client.call(None, &request).unwrap();
        let answer = reply.read().unwrap();
        let groups = answer.groups.iter();
        let found = groups.map(|it| (it.error_code, operations(it.authorized_operations)));
        assert_eq!(found.collect::<Vec<_>>(), expected, "classic");
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec!["billing".into(), "nobody".into()].into(),
            include_authorized_operations: is_asked,
        };
        let reply = client.call(None, &request).unwrap();
        let answer = reply.read().unwrap();
        let groups = answer.groups.iter();
        let found = groups.map(|it| (it.error_code, operations(it.authorized_operations)));
        assert_eq!(found.collect::<Vec<_>>(), expected, "consumer");
    }
}

#[test]
fn the_lag_of_groups_is_shown() {
    // Proves: each core shows groups up to its limit, with their total, maximum and per-partition
    // lag, wherever the partitions are. A deleted group is no longer shown.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[("STREAMBUS_METRICS__GROUPS_MAX", "1")]);
    good(broker.core, &["topic", "create", "orders", "-p=2"], b"");
    let produce = ["topic", "produce", "orders", "--partition=1"];
    good(broker.core, &produce, b"a\nb\nc\n");
    let mut client = client(broker.core);
    let offsets = [(0, 0), (1, 1)]
        .map(|(partition, offset)| (TopicPartition::new("orders", partition), Offset(offset)));
    let ids = ["billing", "audit", "mail"];
    for id in ids {
        client
            .set_committed_offsets(id, &BTreeMap::from(offsets.clone()))
            .unwrap();
    }
    let shown = || {
        let text = scrape(broker.admin);
        let lines = text.lines();
        let lines = lines.filter(|line| line.starts_with("streambus_group_lag"));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    let mut lines = Vec::new();
    eventually("groups are shown", || {
        lines = shown();
        !lines.is_empty()
    });
    let groups: Vec<&str> = ids
        .into_iter()
        .filter(|id| lines.contains(&format!("streambus_group_lag_sum{{group=\"{id}\"}} 2")))
        .collect();
    assert!(
        matches!(groups.len(), 1..=2),
        "one for each of two cores: {lines:?}"
    );
    assert_eq!(lines.len(), 4 * groups.len(), "{lines:?}");
    for id in groups {
        for line in [
            format!("streambus_group_lag_max{{group=\"{id}\"}} 2"),
            format!("streambus_group_lag{{group=\"{id}\",topic=\"orders\",partition=\"0\"}} 0"),
            format!("streambus_group_lag{{group=\"{id}\",topic=\"orders\",partition=\"1\"}} 2"),
        ] {
            assert!(lines.contains(&line), "{line} is not in {lines:?}");
        }
    }
    good(broker.core, &[&["group", "delete"][..], &ids].concat(), b"");
    eventually("deleted groups are shown no more", || shown().is_empty());
}

#[test]
fn members_share_a_topic_and_each_record_is_printed_once() {
    // Proves: exactly what was printed is committed, so the next member continues after it. Two
    // members get one partition each, and Ctrl-C leaves nothing uncommitted.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let lines = |numbers: std::ops::Range<u32>| -> Vec<String> {
        numbers.map(|number| format!("{number:03}\n")).collect()
    };
    let produce = |numbers| {
        let input = lines(numbers).concat();
        good(
            broker.core,
            &["topic", "produce", "orders"],
            input.as_bytes(),
        );
    };
    good(broker.core, &["topic", "create", "orders", "-p=2"], b"");
    produce(0..100);
    let consume = ["topic", "consume", "orders", "--group=billing"];
    let first = good(broker.core, &[&consume[..], &["-n=30"]].concat(), b"").out;
    let rest = good(broker.core, &consume, b"").out;
    assert_eq!((first.lines().count(), rest.lines().count()), (30, 70));
    let follow = [&consume[..], &["--follow"]].concat();
    let members = [(); 2].map(|()| RunningCommand::start(broker.core, &follow));
    let mut client = client(broker.core);
    eventually("each member has a partition", || {
        let members = client.describe_group("billing").unwrap().members;
        members.len() == 2 && members.iter().all(|member| member.assignment.len() == 1)
    });
    produce(100..200);
    eventually("all records are committed", || {
        let committed = client.committed_offsets("billing").unwrap();
        committed.values().map(|offset| offset.0).sum::<i64>() == 200
    });
    let shares = members.map(|member| {
        member.interrupt();
        let ran = member.end_by_itself();
        assert_eq!(ran.code, Some(0), "{ran:?}");
        assert!(!ran.out.is_empty(), "{ran:?}");
        ran.out
    });
    let all = [&first, &rest, &shares[0], &shares[1]].map(|out| out.lines());
    let mut all: Vec<String> = all
        .into_iter()
        .flatten()
        .map(|line| format!("{line}\n"))
        .collect();
    all.sort_unstable();
    assert_eq!(all, lines(0..200));
    let group = client.describe_group("billing").unwrap();
    assert_eq!(group.members, [], "who ends leaves the group");
}
