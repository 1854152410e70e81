use super::MoveStage::{Copying, Dropping, HandingOver};
use super::MoveStep::{Back, Forward};
use super::*;
use crate::derived::Golden;
use crate::test_cluster::{ID, TestCluster, auto};
use crate::{Command, Edit};

const KEY: PartitionKey = PartitionKey {
    topic: ID,
    index: 0,
};

impl Golden for Edit<CoreMove> {
    const BYTES: &'static [u8] = b"n\x00\"\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x03\x00\x04\x00\x01\x01\x05\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        let stage = HandingOver;
        let since = MetadataIndex(5);
        Edit {
            key: AdvanceCoreMove::sample().lane,
            record: Some(CoreMove { stage, since }),
        }
    }
}

impl Golden for AdvanceCoreMove {
    const BYTES: &'static [u8] = b"\n\x00!\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x03\x00\x04\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01";

    fn sample() -> AdvanceCoreMove {
        AdvanceCoreMove {
            lane: (PartitionKey { index: 2, ..KEY }, NodeId(3), 4),
            since: MetadataIndex(5),
            step: Back,
        }
    }
}

/// The only replica is on lane 0 of node 0, and moves to lane 1.
fn moving() -> TestCluster {
    let mut cluster = TestCluster::new(5, 2, &[]);
    cluster.create(auto(1), &[]).unwrap();
    cluster.reassign(&[1]).unwrap();
    cluster
}

fn request(cluster: &TestCluster, lane: u16, step: MoveStep) -> Command {
    let lane = (KEY, NodeId(0), lane);
    let since = cluster.0.table::<CoreMove>()[&lane].since;
    AdvanceCoreMove { lane, since, step }.into()
}

/// The lane of the replica, the leader epoch, and the stages of the other lanes.
fn state(cluster: &TestCluster) -> (u16, i32, Vec<(u16, MoveStage)>) {
    let others = cluster.0.table::<CoreMove>().iter();
    let others = others.map(|((_, _, lane), record)| (*lane, record.stage));
    let place = cluster.place();
    (place.leader_lane(), place.leader_epoch.0, others.collect())
}

#[test]
fn a_replica_changes_its_lane_only_at_the_end_of_a_handover() {
    // Proves each stage, and that no request counts twice. Each row: the lane that asks, the step,
    // and the state afterwards.
    let mut cluster = moving();
    assert_eq!(state(&cluster), (0, 0, vec![(1, Copying)]));
    let mut late = Vec::new();
    for (lane, step, expected) in [
        (1, Forward, (0, 1, vec![(1, HandingOver)])),
        (1, Back, (0, 2, vec![(1, Copying)])),
        (1, Forward, (0, 3, vec![(1, HandingOver)])),
        (1, Forward, (1, 4, vec![(0, Dropping)])),
        (0, Forward, (1, 4, vec![])),
    ] {
        late.push(request(&cluster, lane, Forward));
        cluster.decide(&request(&cluster, lane, step)).unwrap();
        assert_eq!(state(&cluster), expected);
        assert!(late.iter().all(|late| cluster.0.dry_run(late).is_err()));
        let is_listed = cluster.0.moving_between_cores() == [KEY];
        assert_eq!(is_listed, expected.0 == 0);
    }
}

#[test]
fn a_move_can_be_repeated_changed_and_cancelled() {
    // A plan that ends a handover begins a leader epoch, so that the replica works again. Each row:
    // the plan during the handover, and the state afterwards.
    for (plan, expected) in [
        (Some(&[1][..]), (0, 1, vec![(1, HandingOver)])),
        (Some(&[0]), (0, 2, vec![(1, Dropping)])),
        (Some(&[1_000]), (0, 2, vec![(1, Dropping)])),
        (None, (0, 2, vec![(1, Dropping)])),
    ] {
        let mut cluster = moving();
        cluster.decide(&request(&cluster, 1, Forward)).unwrap();
        let cancel = Command::ReassignPartition {
            id: ID,
            index: 0,
            destinations: None,
        };
        match plan {
            Some(brokers) => cluster.reassign(brokers).unwrap(),
            None => cluster.decide(&cancel).unwrap(),
        }
        assert_eq!(state(&cluster), expected, "{plan:?}");
    }
}

#[test]
fn a_move_ends_with_its_topic_or_its_replica() {
    let mut cluster = moving();
    cluster.decide(&Command::DeleteTopic { id: ID }).unwrap();
    assert!(cluster.0.table::<CoreMove>().is_empty());

    let mut cluster = moving();
    cluster.reassign(&[0, 1_000]).unwrap();
    cluster.reassign(&[0, 1_001]).unwrap();
    assert!(cluster.0.core_move(KEY, NodeId(1)).is_some());
    cluster.reassign(&[0]).unwrap();
    assert_eq!(state(&cluster).2, [(1, Dropping)]);
    assert_eq!(cluster.brokers(), [0]);
}
