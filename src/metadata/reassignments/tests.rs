//! Tests the steps of reassignments, and elections on request.

use streambus_settings::layers::ConfigMap;

use super::*;
use crate::{Delta, NodeFile, Registration};

const TOPIC: TopicId = TopicId([1; 16]);
const KEY: PartitionKey = PartitionKey {
    topic: TOPIC,
    index: 0,
};

fn absorb(image: &mut Image, changes: Vec<Change>) {
    image.absorb(&Delta {
        after: image.index(),
        index: image.index().next(),
        changes,
    });
}

/// Four nodes with two lanes each, and a partition with replicas on these.
fn cluster(name: &str, replicas: &[u16]) -> Image {
    let mut image = Image::of_version(5);
    let nodes = (0..4).map(|node| Change::NodeRegistered {
        node: NodeId(node),
        registration: Registration {
            lanes: 2,
            ..Registration::default()
        },
    });
    absorb(&mut image, nodes.collect());
    let on = |node: &u16| Replica {
        node: NodeId(*node),
        lane: 1,
    };
    let place = PartitionPlace::new(replicas.iter().map(on).collect());
    let created = Change::TopicCreated {
        name: name.to_owned(),
        id: TOPIC,
        partitions: vec![place],
        configs: ConfigMap::new(),
    };
    absorb(&mut image, vec![created]);
    image
}

fn to(nodes: &[u16]) -> Vec<Destination> {
    let destination = |node: &u16| Destination {
        node: NodeId(*node),
        lanes: Vec::new(),
    };
    nodes.iter().map(destination).collect()
}

/// The replicas, the ISR, the leader and its epoch, and whether the partition moves.
fn state(image: &Image) -> (Vec<u16>, Vec<u16>, (u16, i32), bool) {
    let place = existing_place(image, KEY).unwrap();
    let numbers = |nodes: &mut dyn Iterator<Item = NodeId>| nodes.map(|node| node.0).collect();
    (
        numbers(&mut place.replicas.iter().map(|replica| replica.node)),
        numbers(&mut place.in_sync.iter().copied()),
        (place.leader.0, place.leader_epoch.0),
        image.reassignment(TOPIC, 0).is_some(),
    )
}

/// The leader reports this ISR.
fn in_sync(image: &mut Image, nodes: &[u16]) {
    request(image, nodes, false);
}

/// The leader reports this ISR, and that all replicas in it have all records.
fn hand_over(image: &mut Image, nodes: &[u16]) {
    request(image, nodes, true);
}

fn request(image: &mut Image, nodes: &[u16], hands_over: bool) {
    let place = existing_place(image, KEY).unwrap();
    let place = PartitionPlace {
        in_sync: nodes.iter().map(|node| NodeId(*node)).collect(),
        partition_epoch: place.partition_epoch + 1,
        ..place.clone()
    };
    let changes = with_in_sync(image, KEY, place, hands_over);
    absorb(image, changes);
}

#[test]
fn old_replicas_stay_until_the_new_ones_are_in_sync() {
    // Proves each step of a reassignment to other nodes, with its end and the new leader.
    let mut image = cluster("t", &[0, 1]);
    let started = start(&image, KEY, &to(&[2, 1])).unwrap();
    absorb(&mut image, started);
    assert_eq!(state(&image), (vec![2, 1, 0], vec![0, 1], (0, 0), true));
    let reassignment = image.reassignment(TOPIC, 0).unwrap();
    let adding: Vec<NodeId> = reassignment.adding().collect();
    let removing: Vec<NodeId> = reassignment
        .removing(existing_place(&image, KEY).unwrap())
        .collect();
    assert_eq!((adding, removing), (vec![NodeId(2)], vec![NodeId(0)]));
    in_sync(&mut image, &[0]);
    assert_eq!(state(&image), (vec![2, 1, 0], vec![0], (0, 0), true));
    in_sync(&mut image, &[0, 1, 2]);
    assert_eq!(state(&image), (vec![2, 1, 0], vec![0, 1, 2], (0, 0), true));
    hand_over(&mut image, &[2, 0, 1]);
    assert_eq!(state(&image), (vec![2, 1, 0], vec![2, 0, 1], (2, 1), true));
    in_sync(&mut image, &[1, 2]);
    assert_eq!(state(&image), (vec![2, 1], vec![1, 2], (2, 2), false));
    // Another order of the same replicas needs no record to be moved.
    let swapped = start(&image, KEY, &to(&[1, 2])).unwrap();
    absorb(&mut image, swapped);
    assert_eq!(state(&image), (vec![1, 2], vec![1, 2], (2, 2), false));
    assert_eq!(start(&image, KEY, &to(&[1, 2])), Ok(Vec::new()));
}

#[test]
fn a_reassignment_waits_only_for_added_replicas_and_the_minimum() {
    // The replicas are on nodes 0, 1 and 2. Each row: the target, min.insync.replicas, the ISR
    // that the leader reports, and whether the reassignment ends with that.
    for (target, least, set, ends) in [
        (&[0, 1, 3][..], "2", &[0, 3][..], true),
        (&[0, 1, 3], "3", &[0, 3], false),
        (&[0, 1, 3], "9", &[0, 1, 3], true),
        (&[0, 1, 3], "1", &[0, 1], false),
        (&[0, 1, 2, 3], "2", &[0, 3], true),
        (&[0, 1, 2, 3], "3", &[0, 3], false),
        (&[0, 1], "1", &[0], true),
        (&[0, 1], "2", &[0], false),
        (&[1, 2], "1", &[0], false),
        (&[2, 1, 0], "3", &[0], true),
    ] {
        let mut image = cluster("t", &[0, 1, 2]);
        let configs = ConfigMap::from([(IN_SYNC_MIN.to_owned(), least.to_owned())]);
        let id = TOPIC;
        absorb(&mut image, vec![Change::TopicConfigsSet { id, configs }]);
        let started = start(&image, KEY, &to(target)).unwrap();
        absorb(&mut image, started);
        in_sync(&mut image, set);
        let (replicas, _, _, goes_on) = state(&image);
        assert_eq!(goes_on, !ends, "{target:?} {least} {set:?}");
        let lost_one = (0..3).any(|node| !replicas.contains(&node));
        assert!(if ends { replicas == target } else { !lost_one });
    }
}

#[test]
fn a_stricter_leader_makes_a_reassignment_wait() {
    // Node 1 is behind, and node 3 replaces node 2.
    let mut image = cluster("t", &[0, 1, 2]);
    let started = start(&image, KEY, &to(&[0, 1, 3])).unwrap();
    absorb(&mut image, started);
    in_sync(&mut image, &[0, 2, 3]);
    let unneeded = |image: &Image, in_sync_min| {
        let topic = image.topic_by_id(TOPIC).unwrap();
        let reassignment = image.reassignment(TOPIC, 0).unwrap();
        reassignment.unneeded_with(image, topic, &topic.partitions[0], in_sync_min)
    };
    assert_eq!(unneeded(&image, 2), [NodeId(2)]);
    assert_eq!(unneeded(&image, 3), []);
}

#[test]
fn a_reassignment_can_change_or_be_cancelled() {
    // Proves that what was begun is taken back, and that a partition never loses the replicas
    // that it had before. Each removed replica begins a leader epoch.
    let mut image = cluster("t", &[0]);
    assert!(cancel(&image, KEY).is_err());
    for (target, replicas, epoch) in [(2, vec![2, 0], 0), (3, vec![3, 0], 1)] {
        let started = start(&image, KEY, &to(&[target])).unwrap();
        absorb(&mut image, started);
        assert_eq!(state(&image), (replicas, vec![0], (0, epoch), true));
    }
    let cancelled = cancel(&image, KEY).unwrap();
    absorb(&mut image, cancelled);
    assert_eq!(state(&image), (vec![0], vec![0], (0, 2), false));
    let started = start(&image, KEY, &to(&[3])).unwrap();
    absorb(&mut image, started);
    absorb(&mut image, vec![Change::TopicDeleted { id: TOPIC }]);
    assert_eq!(image.reassignment(TOPIC, 0), None);
}

#[test]
fn only_the_leader_takes_a_replica_out_of_the_isr() {
    // Proves it for a reassignment that only removes the leader, and for the replica that a
    // cancelled reassignment has added. The cancellation does not wait for node 1.
    let mut image = cluster("t", &[0, 1]);
    let started = start(&image, KEY, &to(&[1])).unwrap();
    absorb(&mut image, started);
    assert_eq!(state(&image), (vec![1, 0], vec![0, 1], (0, 0), true));
    hand_over(&mut image, &[0, 1]);
    assert_eq!(state(&image), (vec![1, 0], vec![0, 1], (1, 1), true));
    in_sync(&mut image, &[1]);
    assert_eq!(state(&image), (vec![1], vec![1], (1, 2), false));

    let mut image = cluster("t", &[0, 1]);
    let started = start(&image, KEY, &to(&[2, 3])).unwrap();
    absorb(&mut image, started);
    in_sync(&mut image, &[0, 2]);
    let elected = elect(&image, KEY, Election::Preferred).unwrap();
    absorb(&mut image, elected);
    let cancelled = cancel(&image, KEY).unwrap();
    absorb(&mut image, cancelled);
    hand_over(&mut image, &[0, 2]);
    assert_eq!(state(&image), (vec![0, 1, 2, 3], vec![0, 2], (0, 2), true));
    in_sync(&mut image, &[0]);
    assert_eq!(state(&image), (vec![0, 1], vec![0], (0, 3), false));
}

#[test]
fn a_cancellation_elects_from_the_front_of_the_isr() {
    // Node 0 is at the back, as after a start with a torn tail.
    let mut image = cluster("t", &[0, 1]);
    let started = start(&image, KEY, &to(&[2, 3])).unwrap();
    absorb(&mut image, started);
    in_sync(&mut image, &[2, 1, 0]);
    let elected = elect(&image, KEY, Election::Preferred).unwrap();
    absorb(&mut image, elected);
    let cancelled = cancel(&image, KEY).unwrap();
    absorb(&mut image, cancelled);
    // The set also stays the same if the controller refuses a replica that wants to join.
    in_sync(&mut image, &[2, 1, 0]);
    assert_eq!(state(&image).2, (2, 1), "the leader has not handed over");
    hand_over(&mut image, &[2, 1, 0]);
    assert_eq!(state(&image).2, (1, 2));
}

#[test]
fn a_cancelled_reassignment_keeps_a_replica_that_the_minimum_needs() {
    // Node 1 fails after the cancellation, so records are committed on nodes 0 and 2.
    let mut image = cluster("t", &[0, 1]);
    let configs = ConfigMap::from([(IN_SYNC_MIN.to_owned(), "2".to_owned())]);
    absorb(
        &mut image,
        vec![Change::TopicConfigsSet { id: TOPIC, configs }],
    );
    let started = start(&image, KEY, &to(&[2, 3])).unwrap();
    absorb(&mut image, started);
    in_sync(&mut image, &[0, 1, 2]);
    let cancelled = cancel(&image, KEY).unwrap();
    absorb(&mut image, cancelled);
    for (set, expected) in [(&[0, 2][..], &[][..]), (&[0, 1, 2], &[2, 3])] {
        in_sync(&mut image, set);
        let topic = image.topic_by_id(TOPIC).unwrap();
        let reassignment = image.reassignment(TOPIC, 0).unwrap();
        let unneeded = reassignment.unneeded(&image, topic, &topic.partitions[0]);
        assert!(unneeded.iter().map(|node| &node.0).eq(expected), "{set:?}");
    }
}

#[test]
fn balancing_does_not_undo_a_reassignment() {
    // Node 1 is in maintenance, and the partition moves there anyway.
    let mut image = cluster("t", &[0, 1]);
    let scope = crate::ConfigScope::Node(NodeId(1));
    let configs = ConfigMap::from([(MAINTENANCE.to_owned(), "true".to_owned())]);
    absorb(
        &mut image,
        vec![Change::BrokerConfigsSet { scope, configs }],
    );
    let started = start(&image, KEY, &to(&[1])).unwrap();
    absorb(&mut image, started);
    let file = NodeFile {
        node: NodeId(0),
        settings: ConfigMap::new().into(),
        limits: crate::Limits::default(),
    };
    assert!(crate::availability::balance_leaders(&image, &file, crate::places::ALL).is_err());
}

#[test]
fn impossible_destinations_are_refused() {
    // Proves the reason for each.
    let image = cluster("t", &[0, 1]);
    for (destinations, part) in [
        (vec![], "an empty replica list"),
        (to(&[2, 2]), "more than once"),
        (to(&[9]), "no such node"),
    ] {
        let refusal = start(&image, KEY, &destinations).unwrap_err();
        assert!(refusal.message.contains(part), "{refusal}");
    }
    let unknown = start(&image, PartitionKey { index: 1, ..KEY }, &to(&[0])).unwrap_err();
    assert_eq!(unknown.code, ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn the_brokers_own_topics_grow_with_the_cluster() {
    // Proves that only they get more replicas, as many as wanted or as there are nodes.
    for (name, wanted, replicas) in [
        ("t", 3, None),
        ("__consumer_offsets", 3, Some(3)),
        ("__consumer_offsets", 9, Some(4)),
        ("__consumer_offsets", 1, None),
    ] {
        let mut image = cluster(name, &[2]);
        let spread = grow_replication(&image, |_| wanted);
        assert_eq!(spread.is_ok(), replicas.is_some(), "{name} {wanted}");
        if let Ok(changes) = spread {
            absorb(&mut image, changes);
            let in_sync_min = image.topic(name).unwrap().configs.get(IN_SYNC_MIN);
            assert_eq!(in_sync_min.map(String::as_str), Some("2"));
            let (now, in_sync, leader, reassignments) = state(&image);
            assert_eq!((Some(now.len()), now[0]), (replicas, 2));
            assert_eq!((in_sync, leader, reassignments), (vec![2], (2, 0), true));
        }
    }
}

#[test]
fn an_unclean_election_prefers_the_front_of_the_isr() {
    // Node 1 is at the back, as after a start with a torn tail.
    let mut image = cluster("t", &[0, 1, 2]);
    in_sync(&mut image, &[0, 2, 1]);
    let node = NodeId(0);
    let is_fenced = true;
    absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
    let place = existing_place(&image, KEY).unwrap();
    assert_eq!(any_leader(&image, place), Some(NodeId(2)));
}

#[test]
fn maintenance_chooses_among_replicas_that_may_all_lack_records() {
    // Node 0 has led, and is down. Each row: the ISR, the nodes in maintenance, and the leader.
    for (set, resting, expected) in [
        (&[0][..], &[][..], 1),
        (&[0], &[1], 2),
        (&[0], &[1, 2], 1),
        (&[0, 1], &[1], 1),
    ] {
        let mut image = cluster("t", &[0, 1, 2]);
        in_sync(&mut image, set);
        let node = NodeId(0);
        let is_fenced = true;
        absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
        for node in resting {
            let scope = crate::ConfigScope::Node(NodeId(*node));
            let configs = ConfigMap::from([(MAINTENANCE.to_owned(), "true".to_owned())]);
            absorb(
                &mut image,
                vec![Change::BrokerConfigsSet { scope, configs }],
            );
        }
        let leader = any_leader(&image, existing_place(&image, KEY).unwrap());
        assert_eq!(leader, Some(NodeId(expected)), "{set:?} {resting:?}");
    }
}

#[test]
fn leaders_are_elected_on_request() {
    // Proves who leads after each election. Each row: the nodes out of service, the in-sync
    // set, the election, and the outcome.
    use ErrorCode::{ElectionNotNeeded, EligibleLeadersNotAvailable, PreferredLeaderNotAvailable};
    for (fenced, set, election, expected) in [
        (
            &[][..],
            &[0, 1][..],
            Election::Preferred,
            Err(ElectionNotNeeded),
        ),
        (&[], &[0, 1], Election::Unclean, Err(ElectionNotNeeded)),
        (&[0], &[0], Election::Unclean, Ok((1, vec![1]))),
        (&[0], &[0, 1], Election::Unclean, Ok((1, vec![0, 1]))),
        (
            &[0, 1],
            &[0],
            Election::Unclean,
            Err(EligibleLeadersNotAvailable),
        ),
    ] {
        let mut image = cluster("t", &[0, 1]);
        in_sync(&mut image, set);
        for node in fenced.iter().map(|node| NodeId(*node)) {
            let is_fenced = true;
            absorb(&mut image, vec![Change::NodeFenced { node, is_fenced }]);
        }
        let elected = elect(&image, KEY, election).map_err(|refusal| refusal.code);
        let elected = elected.map(|changes| {
            absorb(&mut image, changes);
            crate::test_cluster::close_poll(&mut image, KEY, NodeId(1));
            let (_, in_sync, (leader, _), _) = state(&image);
            (leader, in_sync)
        });
        assert_eq!(elected, expected, "{fenced:?} {set:?} {election:?}");
    }
    // Another node leads, and the preferred one is in sync again, or not.
    let mut image = cluster("t", &[1, 0]);
    let swapped = start(&image, KEY, &to(&[0, 1])).unwrap();
    absorb(&mut image, swapped);
    let elected = elect(&image, KEY, Election::Preferred).unwrap();
    absorb(&mut image, elected);
    assert_eq!(state(&image).2, (0, 1));
    let mut image = cluster("t", &[1, 0]);
    let swapped = start(&image, KEY, &to(&[0, 1])).unwrap();
    absorb(&mut image, swapped);
    in_sync(&mut image, &[1]);
    let refused = elect(&image, KEY, Election::Preferred).unwrap_err();
    assert_eq!(refused.code, PreferredLeaderNotAvailable);
}
