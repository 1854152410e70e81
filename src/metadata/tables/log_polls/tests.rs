use super::*;
use crate::derived::Golden;
use crate::tables::UncleanElection;
use crate::test_cluster::{ID, KEY, TestCluster, assigned};
use crate::{Command, ConfigScope, Edit, Election};

const LOG: PolledLog = PolledLog {
    node: NodeId(2),
    broker_epoch: 3,
    last_epoch: Some(4),
    end: 5,
    has_hole: true,
};

impl Golden for Edit<LogPoll> {
    const BYTES: &'static [u8] = b"\xbf\x00<\x00\x00\x00\x02\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01\x04\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x01\x07\x00\x00\x00\x01\x02\x00\xcc\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> Self {
        let record = Some(LogPoll {
            leader_epoch: 7,
            winner: Some(NodeId(2)),
            logs: vec![LOG],
        });
        Edit { key: KEY, record }
    }
}

impl Golden for AnswerPolls {
    const BYTES: &'static [u8] = b"\\\x008\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x07\x00\x00\x00\x02\x00\x03\x00\x00\x00\x00\x00\x00\x00\x01\x04\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01\xd0\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> Self {
        let answers = vec![PollAnswer {
            key: KEY,
            leader_epoch: 7,
            log: LOG,
        }];
        AnswerPolls { answers }
    }
}

impl Golden for ClosePolls {
    const BYTES: &'static [u8] = b"]\x00\x1c\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\xec\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> Self {
        ClosePolls { keys: vec![KEY] }
    }
}

/// Node 3 was the last complete replica, and is down. A poll is open.
fn polling() -> TestCluster {
    let mut cluster = TestCluster::new(5, 4, &[]);
    let layout = assigned(&[0, 1_000, 2_000, 3_000]);
    cluster
        .create(layout, &[("min.insync.replicas", "1")])
        .unwrap();
    (0..4).for_each(|node| cluster.fence(node, true));
    (0..3).for_each(|node| cluster.fence(node, false));
    let elect = Command::ElectLeader {
        id: ID,
        index: 0,
        election: Election::Unclean,
    };
    cluster.decide(&elect).unwrap();
    assert!(LogPoll::awaits_answers(&cluster.0, KEY));
    cluster
}

fn close(cluster: &mut TestCluster) {
    let command = ClosePolls { keys: vec![KEY] };
    cluster.decide(&command.into()).unwrap();
    assert_eq!(LogPoll::open(&cluster.0).count(), 0);
}

#[test]
fn the_replica_with_the_latest_intact_records_leads() {
    // Each row: the epoch, the end and the hole of nodes 0 to 2, if they answer; the node in
    // maintenance; and the winner.
    let [sound, holed] = [false, true].map(|hole| move |epoch, end| Some((Some(epoch), end, hole)));
    let empty = Some((None, 0, false));
    let table = [
        ([empty, sound(1, 300), sound(1, 600)], None, 2),
        ([sound(1, 900), sound(2, 300), None], None, 1),
        ([holed(1, 300), sound(1, 300), empty], None, 1),
        ([sound(1, 300), holed(1, 500), empty], None, 1),
        ([sound(1, 600), sound(1, 300), None], Some(0), 1),
        ([empty, holed(1, 9), sound(1, 600)], Some(2), 2),
        ([None, None, empty], None, 2),
    ];
    for (row, (logs, resting, winner)) in table.into_iter().enumerate() {
        let mut cluster = polling();
        if let Some(node) = resting {
            cluster.set(ConfigScope::Node(NodeId(node)), &[(MAINTENANCE, "true")]);
        }
        let leader_epoch = cluster.place().leader_epoch.0;
        for (node, log) in (0..).zip(logs) {
            // A silent node answers for an earlier start, which does not count.
            let (last_epoch, end, has_hole) = log.unwrap_or((Some(9), 999, false));
            let log = PolledLog {
                node: NodeId(node),
                broker_epoch: u64::from(log.is_none()),
                last_epoch,
                end,
                has_hole,
            };
            let answers = vec![PollAnswer {
                key: KEY,
                leader_epoch,
                log,
            }];
            cluster.decide(&AnswerPolls { answers }.into()).unwrap();
        }
        assert_eq!(
            LogPoll::awaits_answers(&cluster.0, KEY),
            logs.contains(&None)
        );
        close(&mut cluster);
        assert_eq!(cluster.place().in_sync, [NodeId(winner)], "row {row}");
        assert!(UncleanElection::of(&cluster.0, KEY).is_some());
        let account = LogPoll::describe_outcome(&cluster.0, KEY).unwrap();
        assert!(account.contains("node 3 did not answer"), "{account}");
        let gives_up = account.contains("node 0 gives up at least offsets 300 to ");
        assert_eq!(gives_up, [1, 4].contains(&row), "{account}");
    }
}

#[test]
fn a_poll_elects_nobody_without_an_answer_or_if_the_leader_is_back() {
    for is_back in [false, true] {
        let mut cluster = polling();
        if is_back {
            cluster.fence(3, false);
        }
        close(&mut cluster);
        assert_eq!(cluster.place().in_sync, [NodeId(3)]);
        assert_eq!(UncleanElection::of(&cluster.0, KEY), None);
    }
}
