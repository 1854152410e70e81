//! Tests which replica leads and which replicas are in sync while nodes come and go.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::commands::SuspectNode;
use crate::eligible::{IN_SYNC_MIN, clear_outdated};
use crate::tables::UncleanElection;
use crate::test_cluster::close_poll;
use crate::{ConfigScope, Delta, Endpoint, Limits, Member, NodeFile, Replica, availability};
use streambus_settings::cluster::{MAINTENANCE, SLOW_DISK};
use streambus_settings::layers::ConfigMap;

const TOPIC: TopicId = TopicId([1; 16]);

fn absorb(image: &mut Image, changes: Vec<Change>) {
    image.absorb(&Delta {
        after: image.index(),
        index: image.index().next(),
        changes,
    });
}

/// The registration of another start each time.
fn registration() -> Registration {
    static STARTS: AtomicU64 = AtomicU64::new(1);
    Registration {
        lanes: 1,
        incarnation: STARTS.fetch_add(1, Ordering::Relaxed),
        versions: crate::Versions::OWN,
        ..Registration::default()
    }
}

fn whole(raft_id: u64) -> DataDirectory {
    DataDirectory {
        raft_id,
        is_whole: true,
        has_torn_tail: false,
    }
}

/// Three nodes that serve, and a partition with a replica on each.
fn cluster() -> Image {
    let mut image = Image::of_version(5);
    for node in [0, 1, 2].map(NodeId) {
        let registered = register(&image, node, whole(u64::from(node.0)), &registration()).unwrap();
        absorb(&mut image, registered);
        let epoch = image.index().0;
        let served = set_fenced(&image, node, epoch, false, places::ALL).unwrap();
        absorb(&mut image, served);
    }
    let replicas = [0, 1, 2].map(|node| Replica {
        node: NodeId(node),
        lane: 0,
    });
    let created = Change::TopicCreated {
        name: "t".to_owned(),
        id: TOPIC,
        partitions: vec![PartitionPlace::new(replicas.to_vec())],
        configs: ConfigMap::new(),
    };
    absorb(&mut image, vec![created]);
    image
}

/// Leader, leader epoch, partition epoch and ISR.
fn state(image: &Image) -> (u16, i32, i32, Vec<u16>) {
    let place = image.topic("t").unwrap().partition(0).unwrap();
    let in_sync = place.in_sync.iter().map(|node| node.0).collect();
    let epoch = place.leader_epoch.0;
    let partition_epoch = place.partition_epoch;
    (place.leader.0, epoch, partition_epoch, in_sync)
}

fn epoch_of(image: &Image, node: u16) -> u64 {
    image.registration(NodeId(node)).unwrap().broker_epoch
}

fn fence(image: &mut Image, node: u16, is_fenced: bool) {
    let epoch = epoch_of(image, node);
    // It is refused if nothing would change.
    if let Ok(changes) = set_fenced(image, NodeId(node), epoch, is_fenced, places::ALL) {
        let changes = clear_outdated(image, changes);
        absorb(image, changes);
    }
}

#[test]
fn leadership_moves_within_the_isr() {
    // Proves who leads while nodes fail one after the other: only a replica that is in sync, under
    // a new epoch. The last one stays, though it does not serve, and leads under another epoch
    // after its restart.
    let mut image = cluster();
    assert_eq!(state(&image), (0, 0, 0, vec![0, 1, 2]));
    fence(&mut image, 1, true);
    assert_eq!(state(&image), (0, 0, 1, vec![0, 2]));
    fence(&mut image, 0, true);
    assert_eq!(state(&image), (2, 1, 2, vec![2]));
    fence(&mut image, 0, false);
    fence(&mut image, 2, true);
    assert_eq!(state(&image), (2, 1, 2, vec![2]), "nobody else may lead");
    assert!(!image.serves(NodeId(2)));
    let restarted = register(&image, NodeId(2), whole(2), &registration()).unwrap();
    absorb(&mut image, restarted);
    assert_eq!(state(&image), (2, 2, 3, vec![2]));
}

#[test]
fn a_restart_loses_nothing_but_a_repair_may() {
    // Proves that a restarted node stays in the ISR, and leads on under another epoch,
    // unless its data directory was repaired. If it never comes back into service, it leaves.
    let mut image = cluster();
    let restarted = register(&image, NodeId(0), whole(0), &registration()).unwrap();
    absorb(&mut image, restarted);
    assert_eq!(state(&image), (0, 1, 1, vec![0, 1, 2]));
    fence(&mut image, 0, true);
    assert_eq!(state(&image), (1, 2, 2, vec![1, 2]));
    let again = set_fenced(&image, NodeId(0), epoch_of(&image, 0), true, places::ALL);
    assert!(again.is_err(), "nothing changes");
    let repaired = DataDirectory {
        is_whole: false,
        ..whole(1)
    };
    let repaired = register(&image, NodeId(1), repaired, &registration()).unwrap();
    absorb(&mut image, repaired);
    assert_eq!(state(&image), (2, 3, 3, vec![2]));
}

#[test]
fn replicas_with_a_torn_tail_stay_in_sync_and_lead_last() {
    // Each row: the nodes that start with a torn tail, the node that then fails, and the leader.
    for (torn, failed, leader) in [
        (&[0][..], None, 1),
        (&[0, 1], None, 2),
        (&[1, 0], None, 2),
        (&[0, 1, 2], None, 0),
        (&[1], Some(0), 2),
    ] {
        let mut image = cluster();
        for node in torn.iter().copied() {
            let directory = DataDirectory {
                has_torn_tail: true,
                ..whole(node.into())
            };
            let changes = register(&image, NodeId(node), directory, &registration()).unwrap();
            absorb(&mut image, changes);
            fence(&mut image, node, false);
        }
        assert_eq!(state(&image).3.len(), 3, "{torn:?}");
        if let Some(node) = failed {
            fence(&mut image, node, true);
        }
        assert_eq!(state(&image).0, leader, "{torn:?}");
        assert!(balance(&image).is_err(), "{torn:?}");
    }
}

fn decide(image: &mut Image, command: &crate::Command) {
    let file = NodeFile {
        node: NodeId(0),
        settings: ConfigMap::new().into(),
        limits: Limits::default(),
    };
    let delta = crate::apply(image, command, &file).unwrap();
    image.absorb(&delta);
}

const KEY: PartitionKey = PartitionKey {
    topic: TOPIC,
    index: 0,
};

#[test]
fn a_replica_with_more_records_succeeds_its_leader() {
    // Node 2 is not in sync. Each row: the successor, whether it has restarted since, whether the
    // leader has lost records, and the leader and the ISR afterwards.
    for (successor, has_restarted, has_lost, leader, in_sync) in [
        (1, false, false, 1, vec![1, 0]),
        (1, false, true, 1, vec![1]),
        (2, false, true, 2, vec![2, 1]),
        (1, true, true, 0, vec![0, 1]),
    ] {
        let mut image = cluster();
        fence(&mut image, 2, true);
        fence(&mut image, 2, false);
        let named = (
            NodeId(successor),
            epoch_of(&image, successor) - u64::from(has_restarted),
        );
        let place = &image.topic("t").unwrap().partitions[0];
        let changes = vec![InSyncChange::succession(KEY, place, named, has_lost)];
        decide(
            &mut image,
            &crate::Command::ChangeInSync {
                leader: NodeId(0),
                changes,
            },
        );
        assert_eq!(state(&image), (leader, i32::from(leader != 0), 2, in_sync));
        assert_eq!(UncleanElection::of(&image, KEY), None);
    }
}

#[test]
fn suspects_leave_the_isr_but_for_the_last_one() {
    let mut image = cluster();
    for (node, in_sync) in [(0, vec![1, 2]), (2, vec![1]), (1, vec![1])] {
        let node = NodeId(node);
        let raft_id = 0;
        decide(&mut image, &SuspectNode { node, raft_id }.into());
        assert_eq!((state(&image).0, state(&image).3), (1, in_sync));
        assert_eq!(UncleanElection::of(&image, KEY), None);
    }
}

#[test]
fn reports_of_its_last_start_do_not_bring_a_suspect_back() {
    let mut cluster = crate::test_cluster::TestCluster::new(5, 3, &[]);
    cluster
        .create(crate::test_cluster::assigned(&[0, 1_000, 2_000]), &[])
        .unwrap();
    let node = NodeId(2);
    let raft_id = 0;
    cluster
        .decide(&SuspectNode { node, raft_id }.into())
        .unwrap();
    cluster.catch_up();
    assert_eq!(cluster.place().in_sync, [NodeId(0), NodeId(1)]);
}

#[test]
fn the_epoch_of_an_unclean_election_is_kept() {
    let mut image = cluster();
    for (node, is_fenced) in [(0, true), (1, true), (2, true), (0, false)] {
        fence(&mut image, node, is_fenced);
    }
    let election = reassignments::Election::Unclean;
    decide(
        &mut image,
        &crate::Command::ElectLeader {
            id: TOPIC,
            index: 0,
            election,
        },
    );
    close_poll(&mut image, KEY, NodeId(0));
    assert_eq!(state(&image).0, 0);
    assert_eq!(UncleanElection::of(&image, KEY), Some(LeaderEpoch(3)));
}

#[test]
fn a_partition_whose_last_replica_was_repaired_waits_for_an_unclean_election() {
    let mut image = cluster();
    fence(&mut image, 0, true);
    fence(&mut image, 1, true);
    let is_led = |image: &Image| image.is_led(&image.topic("t").unwrap().partitions[0]);
    // A further restart changes nothing.
    for is_whole in [false, true] {
        let directory = DataDirectory {
            is_whole,
            ..whole(2)
        };
        let registered = register(&image, NodeId(2), directory, &registration()).unwrap();
        absorb(&mut image, registered);
        fence(&mut image, 2, false);
        assert!(!is_led(&image));
    }
    fence(&mut image, 0, false);
    // Neither the repaired replica nor its replacement counts as complete, so a poll decides.
    let mut replaced = image.clone();
    fence(&mut replaced, 2, true);
    let joining = crate::JoinRequest {
        advertised: Vec::new(),
        node: Some(NodeId(2)),
        raft_id: 9,
        address: "two:1".to_owned(),
    };
    let joined = crate::members::join(&replaced, &joining).unwrap();
    absorb(&mut replaced, joined);
    fence(&mut replaced, 2, false);
    for mut image in [image, replaced] {
        let elected = reassignments::elect(&image, KEY, reassignments::Election::Unclean).unwrap();
        absorb(&mut image, elected);
        assert!(!is_led(&image));
        close_poll(&mut image, KEY, NodeId(0));
        assert!(is_led(&image));
        assert_eq!(state(&image).3, [0]);
    }
}

#[test]
fn a_leader_changes_the_set_that_it_knows() {
    // Proves what is checked before an ISR changes. Each row: leader, leader epoch,
    // partition epoch, wanted set, and the new one unless refused. Node 1 has restarted.
    let mut image = cluster();
    let before = epoch_of(&image, 1);
    let restarted = register(&image, NodeId(1), whole(1), &registration()).unwrap();
    absorb(&mut image, restarted);
    fence(&mut image, 1, true);
    let now = epoch_of(&image, 1);
    let own = epoch_of(&image, 0);
    let change = |image: &Image, leader, leader_epoch, partition_epoch, in_sync: &[_]| {
        let in_sync = in_sync.iter().map(|(node, epoch)| (NodeId(*node), *epoch));
        let wanted = InSyncChange {
            topic: TOPIC,
            index: 0,
            leader_epoch: LeaderEpoch(leader_epoch),
            partition_epoch,
            in_sync: in_sync.collect(),
            hands_over: false,
        };
        change_in_sync(image, NodeId(leader), &[wanted])
    };
    let fenced = change(&image, 0, 0, 1, &[(0, own), (1, now)]);
    absorb(&mut image, fenced.unwrap());
    assert_eq!(
        state(&image),
        (0, 0, 2, vec![0]),
        "no fenced node (KIP-841)"
    );
    fence(&mut image, 1, false);
    let table = [
        (1, 0, 2, vec![(0, own), (1, now)], None),
        (0, 1, 2, vec![(0, own), (1, now)], None),
        (0, 0, 1, vec![(0, own), (1, now)], None),
        (0, 0, 2, vec![(1, now), (2, 0)], None),
        (0, 0, 2, vec![(0, own), (1, before)], Some(vec![0])),
        (0, 0, 3, vec![(0, own), (9, now)], Some(vec![0])),
        (0, 0, 4, vec![(0, own), (1, now)], Some(vec![0, 1])),
    ];
    for (step, (leader, epoch, partition_epoch, in_sync, result)) in table.iter().enumerate() {
        let changed = change(&image, *leader, *epoch, *partition_epoch, in_sync);
        let after = changed.ok().map(|changes| {
            absorb(&mut image, changes);
            state(&image).3
        });
        assert_eq!(after, *result, "step {step}");
    }
}

fn balance(image: &Image) -> Result<Vec<Change>, Refusal> {
    let file = NodeFile {
        node: NodeId(0),
        settings: ConfigMap::new().into(),
        limits: Limits::default(),
    };
    availability::balance_leaders(image, &file, places::ALL)
}

/// Gives the topic one setting, and balances until nothing changes.
fn balance_with(image: &mut Image, name: &str, value: &str) {
    let configs = ConfigMap::from([(name.to_owned(), value.to_owned())]);
    absorb(image, vec![Change::TopicConfigsSet { id: TOPIC, configs }]);
    while let Ok(changes) = balance(image) {
        absorb(image, changes);
    }
}

#[test]
fn a_node_in_maintenance_or_with_a_slow_disk_leads_nothing() {
    // Each row: what is set for node 0, `min.insync.replicas`, and the replica that can be spared.
    for (name, least, spared) in [
        (MAINTENANCE, 1, None),
        (SLOW_DISK, 2, Some(NodeId(0))),
        (SLOW_DISK, 3, None),
    ] {
        let mut image = cluster();
        let scope = ConfigScope::Node(NodeId(0));
        let configs = ConfigMap::from([(name.to_owned(), "true".to_owned())]);
        absorb(
            &mut image,
            vec![Change::BrokerConfigsSet { scope, configs }],
        );
        balance_with(&mut image, IN_SYNC_MIN, &least.to_string());
        assert_eq!((state(&image).0, state(&image).3), (1, vec![0, 1, 2]));
        let place = &image.topic_by_id(TOPIC).unwrap().partitions[0];
        assert_eq!(
            image.slow_replica(crate::test_cluster::KEY, place, least),
            spared,
            "{name} {least}"
        );
        fence(&mut image, 1, true);
        assert_eq!(state(&image).0, 2, "{name}");
    }
}

#[test]
fn an_incomplete_replica_leads_only_if_its_topic_allows_it() {
    let mut image = cluster();
    for node in 0..3 {
        fence(&mut image, node, true);
    }
    fence(&mut image, 0, false);
    for (value, leader) in [("false", 2), ("true", 0)] {
        balance_with(&mut image, "unclean.leader.election.enable", value);
        close_poll(&mut image, KEY, NodeId(0));
        assert_eq!((state(&image).0, state(&image).3), (leader, vec![leader]));
    }
}

#[test]
fn preferred_replicas_lead_again() {
    // Proves that balancing returns leadership to the first replica, once it is in sync.
    let mut image = cluster();
    fence(&mut image, 0, true);
    fence(&mut image, 0, false);
    assert!(balance(&image).is_err(), "node 0 is not in sync");
    let wanted = InSyncChange {
        topic: TOPIC,
        index: 0,
        leader_epoch: LeaderEpoch(1),
        partition_epoch: 1,
        in_sync: [0, 1, 2]
            .map(|node| (NodeId(node), epoch_of(&image, node)))
            .to_vec(),
        hands_over: false,
    };
    let changes = change_in_sync(&image, NodeId(1), &[wanted]).unwrap();
    absorb(&mut image, changes);
    let balanced = balance(&image).unwrap();
    absorb(&mut image, balanced);
    assert_eq!(state(&image), (0, 2, 3, vec![0, 1, 2]));
}

#[test]
fn a_number_belongs_to_one_data_directory() {
    // Proves that a second node with the number of a voter is refused, as are lost lanes.
    let mut image = cluster();
    let voter = Member {
        raft_id: 77,
        node: NodeId(1),
        address: "b:1".to_owned(),
    };
    absorb(
        &mut image,
        vec![Change::VotersSet {
            voters: vec![voter],
        }],
    );
    let own = registration();
    let registered = register(&image, NodeId(1), whole(77), &own).unwrap();
    assert!(!registered.is_empty());
    absorb(&mut image, registered);
    let again = register(&image, NodeId(1), whole(77), &own).unwrap();
    assert_eq!(again, [], "a repeated registration changes nothing");
    let other = register(&image, NodeId(1), whole(78), &registration()).unwrap_err();
    assert!(other.message.contains("another data directory"), "{other}");
    let other = Registration {
        lanes: 0,
        ..registration()
    };
    let without_lanes = register(&image, NodeId(2), whole(2), &other);
    assert!(without_lanes.unwrap_err().message.contains("1 lanes"));
}

#[test]
fn the_last_replica_in_sync_can_be_replaced_if_it_committed_nothing_alone() {
    // Proves who leads after the nodes have stopped one after the other, and all but the last
    // one have come back. Each row: `min.insync.replicas`, the leader, the ISR, and the
    // eligible replicas.
    for (least, leader, in_sync, eligible) in [
        ("1", 2, &[2][..], &[][..]),
        ("2", 1, &[1], &[2]),
        ("3", 0, &[0], &[1, 2]),
    ] {
        let mut image = cluster();
        let configs = ConfigMap::from([(IN_SYNC_MIN.to_owned(), least.to_owned())]);
        absorb(
            &mut image,
            vec![Change::TopicConfigsSet { id: TOPIC, configs }],
        );
        for node in 0..3 {
            fence(&mut image, node, true);
        }
        for node in 0..2 {
            fence(&mut image, node, false);
        }
        // The controller does so regularly with nodes that are silent.
        fence(&mut image, 2, true);
        let place = image.topic("t").unwrap().partition(0).unwrap();
        let numbers = |nodes: &[NodeId]| {
            let mut numbers: Vec<u16> = nodes.iter().map(|node| node.0).collect();
            numbers.sort_unstable();
            numbers
        };
        assert_eq!(place.leader, NodeId(leader), "{least}: {place:?}");
        assert_eq!(numbers(&place.in_sync), in_sync, "{least}: {place:?}");
        assert_eq!(
            numbers(&place.eligible_leaders),
            eligible,
            "{least}: {place:?}"
        );
    }
}

#[test]
fn a_replica_is_eligible_only_while_nothing_is_committed_without_it() {
    // Proves what ends that: a lost disk, another minimum, and enough replicas in sync.
    let waiting = || {
        let mut image = cluster();
        let configs = ConfigMap::from([(IN_SYNC_MIN.to_owned(), "2".to_owned())]);
        absorb(
            &mut image,
            vec![Change::TopicConfigsSet { id: TOPIC, configs }],
        );
        fence(&mut image, 0, true);
        fence(&mut image, 1, true);
        image
    };
    let eligible = |image: &Image| {
        let place = image.topic("t").unwrap().partition(0).unwrap();
        place.eligible_leaders.clone()
    };
    let mut image = waiting();
    assert_eq!(eligible(&image), [NodeId(1)]);
    let lost = DataDirectory {
        is_whole: false,
        ..whole(1)
    };
    let registered = register(&image, NodeId(1), lost, &registration()).unwrap();
    absorb(&mut image, registered);
    assert_eq!(eligible(&image), []);

    let mut image = waiting();
    let change = Change::TopicConfigsSet {
        id: TOPIC,
        configs: ConfigMap::new(),
    };
    let changes = clear_outdated(&image, vec![change]);
    absorb(&mut image, changes);
    assert_eq!(eligible(&image), []);

    let mut image = waiting();
    fence(&mut image, 0, false);
    let place = image.topic("t").unwrap().partition(0).unwrap();
    let epoch = |node| {
        (
            NodeId(node),
            image.registration(NodeId(node)).unwrap().broker_epoch,
        )
    };
    let wanted = InSyncChange {
        topic: TOPIC,
        index: 0,
        leader_epoch: place.leader_epoch,
        partition_epoch: place.partition_epoch,
        in_sync: vec![epoch(2), epoch(0)],
        hands_over: false,
    };
    let changes = change_in_sync(&image, NodeId(2), &[wanted]).unwrap();
    let changes = clear_outdated(&image, changes);
    absorb(&mut image, changes);
    assert_eq!(eligible(&image), []);
}

#[test]
fn clients_find_one_node_at_an_address() {
    // Proves that a node is refused if one in service has any of its addresses, and accepted if
    // that one has ended.
    let mut image = cluster();
    let at = |port, core_ports: &[u16]| Registration {
        listeners: vec![Endpoint {
            name: "main".to_owned(),
            host: "a".to_owned(),
            port,
            core_ports: core_ports.to_vec(),
        }],
        ..registration()
    };
    let first = register(&image, NodeId(0), whole(0), &at(1, &[2, 3])).unwrap();
    absorb(&mut image, first);
    let epoch = image.index().0;
    let same = at(3, &[]);
    assert!(register(&image, NodeId(1), whole(1), &same).is_ok());
    let served = set_fenced(&image, NodeId(0), epoch, false, places::ALL).unwrap();
    absorb(&mut image, served);
    let refused = register(&image, NodeId(1), whole(1), &same).unwrap_err();
    assert!(
        refused
            .message
            .contains("a:3 to clients, and so does node 0"),
        "{refused}"
    );
    assert!(register(&image, NodeId(0), whole(0), &same).is_ok());
    assert!(register(&image, NodeId(1), whole(1), &at(4, &[5])).is_ok());
}
