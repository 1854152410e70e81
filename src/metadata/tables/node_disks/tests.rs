use super::DiskState::{Failed, Full, Slow, Sound};
use super::*;
use crate::commands::MoveToDisk;
use crate::derived::Golden;
use crate::test_cluster::{KEY, TestCluster, assigned};
use crate::{Alteration, Command, Edit, Layout, MoveStage};

fn two(states: [DiskState; 2]) -> NodeDisks {
    let disks = ["/a", "/b"].into_iter().zip(states);
    let disk = |(path, state): (&str, _)| ReportedDisk {
        path: path.to_owned(),
        state,
    };
    NodeDisks {
        broker_epoch: 0,
        disks: disks.map(disk).collect(),
        lanes: vec![0, 1],
    }
}

impl Golden for Edit<NodeDisks> {
    const BYTES: &'static [u8] = b"\xc8\x00/\x00\x00\x00/a\xff\xff\xff\xff\xff\xff\x02/b\xff\xff\xff\xff\xff\xff\x03\x00\x01\x03\x00\x01\t\x00\x00\x00\x00\x00\x00\x00\xe1\xff\xff\xff\x02\x00\x00\x00\xeb\xff\xff\xff\x02\x00\x00\x00";

    fn sample() -> Self {
        let ReportDisks { node, disks } = ReportDisks::sample();
        let key = node;
        let record = Some(disks);
        Edit { key, record }
    }
}

impl Golden for ReportDisks {
    const BYTES: &'static [u8] = b"d\x00.\x00\x00\x00/a\xff\xff\xff\xff\xff\xff\x02/b\xff\xff\xff\xff\xff\xff\x03\x00\x01\x03\x00\t\x00\x00\x00\x00\x00\x00\x00\xe2\xff\xff\xff\x02\x00\x00\x00\xec\xff\xff\xff\x02\x00\x00\x00";

    fn sample() -> Self {
        let disks = NodeDisks {
            broker_epoch: 9,
            ..two([Full, Failed])
        };
        let node = NodeId(3);
        ReportDisks { node, disks }
    }
}

fn report(cluster: &mut TestCluster, node: u16, states: [DiskState; 2]) {
    let node = NodeId(node);
    let disks = two(states);
    cluster.decide(&ReportDisks { node, disks }.into()).unwrap();
}

fn with(brokers: &[u16]) -> TestCluster {
    let mut cluster = TestCluster::new(5, 3, &[]);
    (0..3).for_each(|node| report(&mut cluster, node, [Sound; 2]));
    cluster.create(assigned(brokers), &[]).unwrap();
    cluster
}

fn move_to(cluster: &mut TestCluster, path: &str) -> Result<(), ErrorCode> {
    let key = KEY;
    let node = NodeId(0);
    let path = path.to_owned();
    let moved = cluster.decide(&MoveToDisk { key, node, path }.into());
    moved.map_err(|refusal| refusal.code)
}

#[test]
fn a_bad_disk_gives_up_only_its_own_replicas() {
    // Each row: the state of /b on node 0, the broker of that node, the leader, and the ISR.
    for (state, broker, leader, in_sync) in [
        (Failed, 1, 1, 2),
        (Failed, 0, 0, 3),
        (Full, 1, 1, 3),
        (Slow, 1, 1, 3),
        (Slow, 0, 0, 3),
    ] {
        let mut cluster = with(&[broker, 1_000, 2_000]);
        report(&mut cluster, 0, [Sound, state]);
        let _ = cluster.decide(&Command::BalanceLeaders);
        cluster.catch_up();
        let place = cluster.place();
        assert_eq!((place.leader.0, place.in_sync.len()), (leader, in_sync));
        let spared = cluster.0.slow_replica(KEY, place, 2);
        assert_eq!(spared.is_some(), state != Failed && broker == 1);
    }
}

#[test]
fn the_last_replica_waits_for_its_disk_which_returns_only_with_a_start() {
    let mut cluster = with(&[1]);
    report(&mut cluster, 0, [Sound, Failed]);
    report(&mut cluster, 0, [Sound; 2]);
    assert!(!cluster.0.is_led(cluster.place()));
    assert_eq!(
        move_to(&mut cluster, "/a"),
        Err(ErrorCode::KafkaStorageError)
    );
    let node = NodeId(0);
    let mut disks = two([Sound; 2]);
    let mut registration = cluster.0.registration(node).unwrap().clone();
    (registration.broker_epoch, disks.broker_epoch) = (5, 5);
    cluster.absorb(Change::NodeRegistered { node, registration });
    cluster.decide(&ReportDisks { node, disks }.into()).unwrap();
    report(&mut cluster, 0, [Sound, Failed]);
    assert!(cluster.0.is_led(cluster.place()));
}

#[test]
fn new_replicas_avoid_bad_and_cordoned_disks() {
    let mut cluster = TestCluster::new(5, 4, &[]);
    let states = [[Sound, Failed], [Full, Sound], [Sound; 2], [Failed; 2]];
    for (node, states) in (0..).zip(states) {
        report(&mut cluster, node, states);
    }
    cluster.set(ConfigScope::Node(NodeId(2)), &[(CORDONED, "/a/")]);
    for broker in [1, 2_000] {
        let refusal = cluster.create(assigned(&[broker]), &[]).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidReplicaAssignment);
    }
    let layout = Layout::Auto {
        partitions: 6,
        replication_factor: 3,
    };
    cluster.create(layout, &[]).unwrap();
    let counts = [0, 1, 2, 3].map(|node| cluster.0.lane_partitions(NodeId(node)));
    assert_eq!(counts, [[6, 0], [0, 6], [0, 6], [0, 0]]);
    let alteration = Alteration::Replace(vec![(CORDONED.to_owned(), Some("/c".to_owned()))]);
    let scope = ConfigScope::Node(NodeId(2));
    let unknown = cluster.decide(&Command::AlterBrokerConfig { scope, alteration });
    assert!(unknown.unwrap_err().message.contains("no directory /c"));
}

#[test]
fn a_replica_is_copied_to_another_disk_unless_its_own_has_failed() {
    let mut cluster = with(&[1, 1_000]);
    let stage = |it: &TestCluster| it.0.core_move(KEY, NodeId(0)).map(|(_, it)| it.stage);
    assert_eq!(move_to(&mut cluster, "/c"), Err(ErrorCode::LogDirNotFound));
    for (path, expected) in [("/a", Some(MoveStage::Copying)), ("/b", None)] {
        assert_eq!(move_to(&mut cluster, path), Ok(()));
        assert_eq!(stage(&cluster), expected);
    }
    let mut cluster = with(&[1, 1_000]);
    report(&mut cluster, 0, [Sound, Failed]);
    let epoch = cluster.place().leader_epoch;
    assert_eq!(move_to(&mut cluster, "/a"), Ok(()));
    assert_eq!((cluster.brokers(), stage(&cluster)), (vec![0, 1_000], None));
    assert!(cluster.place().leader_epoch > epoch);
    for states in [[Sound, Failed], [Failed, Sound]] {
        let mut cluster = with(&[1, 1_000]);
        move_to(&mut cluster, "/a").unwrap();
        report(&mut cluster, 0, states);
        assert_eq!(stage(&cluster), None);
    }
}
