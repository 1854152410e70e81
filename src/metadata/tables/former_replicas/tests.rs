use streambus_settings::cluster::MAINTENANCE;

use super::*;
use crate::commands::{AbandonNode, AnswerPolls, ClosePolls, ReportDisks};
use crate::derived::Golden;
use crate::tables::log_polls::PollAnswer;
use crate::tables::node_disks::ReportedDisk;
use crate::tables::{NodeDisks, UncleanElection};
use crate::test_cluster::{ID, KEY, TestCluster, assigned};
use crate::{Command, ConfigScope, Edit, Election, InSyncChange, Member};

/// The former replica of most tests.
const FORMER: OtherLane = (KEY, NodeId(0), 0);
const NO_LANES: [u16; 0] = [];

const LOG: PolledLog = PolledLog {
    node: NodeId(2),
    broker_epoch: 3,
    last_epoch: Some(4),
    end: 5,
    has_hole: true,
};

impl Golden for Edit<FormerReplica> {
    const BYTES: &'static [u8] = b"\xc0\x00B\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x02\x00\x01\x00\x01\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\x01\x02\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01\x04\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01";

    fn sample() -> Self {
        let record = Some(FormerReplica {
            since: MetadataIndex(7),
            log_start: Offset(8),
            answer: Some(LOG),
        });
        let key = (KEY, NodeId(2), 1);
        Edit { key, record }
    }
}

impl Golden for ReportFormerReplicas {
    const BYTES: &'static [u8] = b"^\x00\xb3\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x02\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x02\x00\x01\x00\x01\x06\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x02\x00\x01\x00\x02\x07\x00\x00\x00\x00\x00\x00\x00\x02\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01\x04\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01U\xff\xff\xff\x03\x00\x00\x00";

    fn sample() -> Self {
        let states = [
            FormerState::Unrecorded,
            FormerState::Dropped(MetadataIndex(6)),
            FormerState::Polled(MetadataIndex(7), LOG),
        ];
        let lane = (KEY, NodeId(2), 1);
        let reports = states.map(|state| FormerReport { lane, state }).to_vec();
        ReportFormerReplicas { reports }
    }
}

impl Golden for TrimFormerReplicas {
    const BYTES: &'static [u8] = b"_\x00 \x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x07\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        TrimFormerReplicas {
            key: KEY,
            leader_epoch: LeaderEpoch(7),
            log_start: Offset(8),
        }
    }
}

impl Golden for AbandonNode {
    const BYTES: &'static [u8] = b"`\x00\x02\x00\x00\x00\x02\x00";

    fn sample() -> Self {
        AbandonNode { node: NodeId(2) }
    }
}

fn set_in_sync(cluster: &mut TestCluster, nodes: &[u16], hands_over: bool) {
    let place = cluster.place();
    let change = InSyncChange {
        topic: ID,
        index: 0,
        leader_epoch: place.leader_epoch,
        partition_epoch: place.partition_epoch,
        in_sync: nodes.iter().map(|node| (NodeId(*node), 0)).collect(),
        hands_over,
    };
    let command = Command::ChangeInSync {
        leader: place.leader,
        changes: vec![change],
    };
    cluster.decide(&command).unwrap();
}

/// The replica of node 0 has moved to node 2, while node 1 with the other one is down. Nodes 3 to 5
/// vote.
fn stranded(version: u8) -> TestCluster {
    let mut cluster = TestCluster::new(version, 6, &[]);
    let member = |node: u16| Member {
        raft_id: node.into(),
        node: NodeId(node),
        address: String::new(),
    };
    let voters = [3, 4, 5].map(member).to_vec();
    cluster.absorb(Change::VotersSet { voters });
    let settings = [("min.insync.replicas", "1")];
    cluster.create(assigned(&[0, 1_000]), &settings).unwrap();
    cluster.fence(1, true);
    cluster.reassign(&[2_000, 1_000]).unwrap();
    set_in_sync(&mut cluster, &[0, 2], true);
    set_in_sync(&mut cluster, &[2], false);
    assert_eq!(cluster.brokers(), [2_000, 1_000]);
    cluster
}

fn lanes(cluster: &TestCluster) -> Vec<u16> {
    let records = cluster.0.former_replicas(KEY);
    let broker = |((_, node, lane), _): (OtherLane, _)| node.0 * 1_000 + lane;
    records.map(broker).collect()
}

fn log(node: u16, last_epoch: Option<i32>, end: i64) -> PolledLog {
    PolledLog {
        node: NodeId(node),
        broker_epoch: 0,
        last_epoch,
        end,
        has_hole: false,
    }
}

fn submit(cluster: &mut TestCluster, report: Option<FormerReport>) {
    let reports = Vec::from_iter(report);
    cluster
        .decide(&ReportFormerReplicas { reports }.into())
        .unwrap();
}

fn report(cluster: &mut TestCluster, lane: OtherLane, log: Option<PolledLog>) {
    let due = FormerReport::due(&cluster.0, lane, log);
    submit(cluster, due);
}

fn elect(cluster: &mut TestCluster, election: Election) -> Result<(), Refusal> {
    cluster.decide(&Command::ElectLeader {
        id: ID,
        index: 0,
        election,
    })
}

fn answer(cluster: &mut TestCluster, log: PolledLog) {
    let answers = vec![PollAnswer {
        key: KEY,
        leader_epoch: cluster.place().leader_epoch.0,
        log,
    }];
    cluster.decide(&AnswerPolls { answers }.into()).unwrap();
}

fn close(cluster: &mut TestCluster) {
    let command = ClosePolls { keys: vec![KEY] };
    cluster.decide(&command.into()).unwrap();
}

#[test]
fn a_record_lasts_from_the_move_until_the_log_is_dropped_or_resumed() {
    let kept = Some(log(0, Some(0), 9));
    let mut earlier = stranded(5);
    assert_eq!(FormerReport::due(&earlier.0, FORMER, kept), None);
    earlier.absorb(Change::VersionFinalized { version: 6 });
    assert_eq!(lanes(&earlier), NO_LANES);
    report(&mut earlier, FORMER, kept);
    assert_eq!(lanes(&earlier), [0]);

    let mut cluster = stranded(6);
    assert_eq!(lanes(&cluster), [0]);
    assert_eq!(FormerReport::due(&cluster.0, FORMER, kept), None);
    let late = FormerReport::due(&cluster.0, FORMER, None);
    cluster.reassign(&[2_000, 1_000, 0]).unwrap();
    assert_eq!(lanes(&cluster), NO_LANES);
    assert_eq!(FormerReport::due(&cluster.0, FORMER, kept), None);
    cluster.reassign(&[2_000, 1_000]).unwrap();
    submit(&mut cluster, late);
    assert_eq!(lanes(&cluster), [0]);
    report(&mut cluster, FORMER, None);
    assert_eq!(lanes(&cluster), NO_LANES);
    report(&mut cluster, (KEY, NodeId(0), 2), kept);
    assert_eq!(lanes(&cluster), NO_LANES, "the node has no such lane");
}

#[test]
fn a_former_replica_leads_if_it_has_more_than_the_best_replica() {
    // Each row: the answers of the replica on node 1 and of the former one on node 0, and the
    // winner. Node 0 is in maintenance, as during its decommission.
    for (replica, former, winner) in [
        (Some((Some(0), 100)), Some((Some(0), 200)), Some(0)),
        (Some((None, 0)), Some((Some(0), 200)), Some(0)),
        (None, Some((Some(0), 200)), Some(0)),
        (Some((Some(0), 200)), Some((Some(0), 200)), Some(1)),
        (Some((Some(1), 150)), Some((Some(0), 200)), Some(1)),
        (Some((Some(0), 100)), None, Some(1)),
        (None, Some((None, 0)), None),
    ] {
        let mut cluster = stranded(6);
        cluster.set(ConfigScope::Node(NodeId(0)), &[(MAINTENANCE, "true")]);
        cluster.fence(2, true);
        if replica.is_some() {
            cluster.fence(1, false);
        }
        elect(&mut cluster, Election::Unclean).unwrap();
        if let Some((last_epoch, end)) = replica {
            answer(&mut cluster, log(1, last_epoch, end));
        }
        assert!(LogPoll::awaits_answers(&cluster.0, KEY));
        if let Some((last_epoch, end)) = former {
            report(&mut cluster, FORMER, Some(log(0, last_epoch, end)));
            assert!(!LogPoll::awaits_answers(&cluster.0, KEY));
        }
        close(&mut cluster);
        let place = cluster.place();
        let leader = cluster.0.is_led(place).then_some(place.leader.0);
        assert_eq!(leader, winner, "{replica:?} {former:?}");
        let is_unclean = UncleanElection::of(&cluster.0, KEY).is_some();
        assert_eq!(is_unclean, winner.is_some());
        assert_eq!(lanes(&cluster).is_empty(), winner == Some(0));
        let account = LogPoll::describe_outcome(&cluster.0, KEY).unwrap_or_default();
        let is_missed = account.contains("the former replica on node 0 did not answer");
        assert_eq!(is_missed, former.is_none(), "{account}");
    }
}

#[test]
fn an_elected_former_replica_leaves_again_once_the_assigned_ones_have_its_records() {
    let mut cluster = stranded(6);
    cluster.fence(2, true);
    elect(&mut cluster, Election::Unclean).unwrap();
    report(&mut cluster, FORMER, Some(log(0, Some(0), 200)));
    close(&mut cluster);
    assert_eq!(cluster.brokers(), [2_000, 1_000, 0]);
    assert_eq!(cluster.place().in_sync, [NodeId(0)]);
    // Both assigned nodes may be gone for good.
    cluster.reassign(&[3_000, 4_000]).unwrap();
    set_in_sync(&mut cluster, &[0, 3, 4], true);
    set_in_sync(&mut cluster, &[3, 4], false);
    assert_eq!(cluster.brokers(), [3_000, 4_000]);
    assert_eq!(lanes(&cluster), [0, 1_000, 2_000]);
}

#[test]
fn a_former_replica_beside_a_failed_last_replica_wins_uncleanly() {
    let mut cluster = stranded(6);
    let beside = (KEY, NodeId(2), 1);
    let kept = Some(log(2, Some(0), 200));
    report(&mut cluster, beside, kept);
    report(&mut cluster, FORMER, None);
    let disk = |state| ReportedDisk {
        path: format!("/{state:?}"),
        state,
    };
    let disks = NodeDisks {
        broker_epoch: 0,
        disks: [DiskState::Failed, DiskState::Sound].map(disk).to_vec(),
        lanes: vec![0, 1],
    };
    let node = NodeId(2);
    cluster.decide(&ReportDisks { node, disks }.into()).unwrap();
    elect(&mut cluster, Election::Unclean).unwrap();
    report(&mut cluster, beside, kept);
    close(&mut cluster);
    assert_eq!(cluster.brokers(), [2_001, 1_000]);
    assert!(cluster.0.is_led(cluster.place()));
    assert!(UncleanElection::of(&cluster.0, KEY).is_some());
    assert_eq!(lanes(&cluster), [2_000]);
}

#[test]
fn only_an_unclean_election_polls_a_former_replica() {
    let mut cluster = stranded(6);
    cluster.fence(2, true);
    assert!(elect(&mut cluster, Election::Preferred).is_err());
    assert!(cluster.decide(&Command::BalanceLeaders).is_err());
    let setting = [("unclean.leader.election.enable", "true")];
    cluster.set(ConfigScope::Cluster, &setting);
    cluster.decide(&Command::BalanceLeaders).unwrap();
    assert!(LogPoll::awaits_answers(&cluster.0, KEY));
}

#[test]
fn an_answer_counts_for_one_poll_and_one_log_start() {
    let mut cluster = stranded(6);
    cluster.fence(2, true);
    elect(&mut cluster, Election::Unclean).unwrap();
    let kept = Some(log(0, Some(0), 200));
    let late = FormerReport::due(&cluster.0, FORMER, kept);
    submit(&mut cluster, late);
    // The leader returns, so the first poll ends without a winner.
    cluster.fence(2, false);
    close(&mut cluster);
    cluster.fence(2, true);
    elect(&mut cluster, Election::Unclean).unwrap();
    submit(&mut cluster, late);
    assert!(LogPoll::awaits_answers(&cluster.0, KEY));
    report(&mut cluster, FORMER, kept);
    assert!(!LogPoll::awaits_answers(&cluster.0, KEY));

    let trim = TrimFormerReplicas::due(&cluster.0, KEY, Offset(50)).unwrap();
    let outdated = TrimFormerReplicas {
        leader_epoch: LeaderEpoch(0),
        ..trim.clone()
    };
    assert!(cluster.decide(&outdated.into()).is_err());
    cluster.decide(&trim.into()).unwrap();
    assert!(LogPoll::awaits_answers(&cluster.0, KEY));
    assert_eq!(TrimFormerReplicas::due(&cluster.0, KEY, Offset(50)), None);
}

#[test]
fn a_node_with_a_possible_last_copy_is_removed_only_by_force() {
    type Preparation = fn(&mut TestCluster);
    // Each row: what happens first, and whether the former replica is still needed then.
    let table: [(Preparation, bool); 6] = [
        (|_| (), true),
        (|cluster| cluster.fence(2, true), true),
        (|cluster| cluster.fence(1, false), true),
        (|cluster| cluster.reassign(&[2_000]).unwrap(), false),
        (
            |cluster| {
                cluster.fence(1, false);
                cluster.catch_up();
            },
            false,
        ),
        (
            |cluster| cluster.decide(&Command::DeleteTopic { id: ID }).unwrap(),
            false,
        ),
    ];
    let node = NodeId(0);
    for (row, (prepare, is_needed)) in table.into_iter().enumerate() {
        let mut cluster = stranded(6);
        assert!(cluster.decide(&AbandonNode { node }.into()).is_err());
        cluster.fence(0, true);
        prepare(&mut cluster);
        let removed = cluster.decide(&Command::RemoveNode { node });
        assert_eq!(removed.is_err(), is_needed, "row {row}: {removed:?}");
        if let Err(refusal) = removed {
            assert!(refusal.message.contains("such as t-0"), "{refusal}");
            cluster.decide(&AbandonNode { node }.into()).unwrap();
        }
        assert!(cluster.0.registration(node).is_none());
        assert!(!lanes(&cluster).contains(&0), "row {row}");
    }
}
