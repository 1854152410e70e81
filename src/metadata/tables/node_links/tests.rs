use super::*;
use crate::derived::Golden;
use crate::test_cluster::{TestCluster, assigned};
use crate::{Command, Edit};

impl Golden for Edit<NodeLinks> {
    const BYTES: &'static [u8] =
        b"\xd2\x00\x10\x00\x00\x00\x01\x00\x04\x00\x02\x00\x01\xf9\xff\xff\xff\x02\x00\x00\x00\x01";

    fn sample() -> Self {
        let record = NodeLinks {
            unreached: vec![NodeId(1), NodeId(4)],
            is_avoided: true,
        };
        let key = NodeId(2);
        let record = Some(record);
        Edit { key, record }
    }
}

impl Golden for ReportLinks {
    const BYTES: &'static [u8] =
        b"o\x00\x0e\x00\x00\x00\x01\x00\x04\x00\x02\x00\xfa\xff\xff\xff\x02\x00\x00\x00";

    fn sample() -> Self {
        report(2, &[1, 4])
    }
}

fn report(node: u16, unreached: &[u16]) -> ReportLinks {
    ReportLinks {
        node: NodeId(node),
        unreached: unreached.iter().copied().map(NodeId).collect(),
    }
}

type Reports = &'static [(u16, &'static [u16])];

fn after(reports: Reports, cluster: &mut TestCluster) {
    for (node, unreached) in reports {
        cluster.decide(&report(*node, unreached).into()).unwrap();
    }
    // It is refused if no leader changes.
    let _ = cluster.decide(&Command::BalanceLeaders);
}

#[test]
fn as_few_nodes_as_possible_are_avoided() {
    let table: [(Reports, &[u16]); 7] = [
        (&[(1, &[0, 2, 3, 4])], &[]),
        (&[(1, &[2]), (2, &[1])], &[2]),
        (&[(1, &[2]), (2, &[1]), (1, &[])], &[]),
        (&[(1, &[2, 3, 4]), (2, &[1]), (3, &[1]), (4, &[1])], &[1]),
        (&[(1, &[2]), (2, &[1]), (3, &[4]), (4, &[3])], &[2, 4]),
        // It stays the same node when one of its links mends.
        (&[(1, &[2, 3]), (2, &[1]), (3, &[1]), (3, &[])], &[1]),
        (&[(1, &[1, 9])], &[]),
    ];
    for (reports, expected) in table {
        let mut cluster = TestCluster::new(5, 5, &[]);
        after(reports, &mut cluster);
        let avoided = (0..5).filter(|node| cluster.0.is_avoided(NodeId(*node)));
        assert_eq!(avoided.collect::<Vec<_>>(), expected, "{reports:?}");
    }
}

#[test]
fn the_replica_that_reaches_the_others_leads_until_the_link_mends() {
    let mut cluster = TestCluster::new(5, 3, &[]);
    cluster.create(assigned(&[1_000, 2_000, 0]), &[]).unwrap();
    let steps: [(Reports, u16); 4] = [
        (&[(1, &[2])], 1),
        (&[(2, &[1])], 0),
        (&[], 0),
        (&[(2, &[])], 1),
    ];
    for (reports, leader) in steps {
        after(reports, &mut cluster);
        assert_eq!(cluster.place().leader, NodeId(leader), "{reports:?}");
    }
}

#[test]
fn an_eligible_replica_takes_over_from_a_leader_that_reaches_none() {
    let mut cluster = TestCluster::new(5, 4, &[]);
    let layout = assigned(&[1_000, 2_000, 3_000]);
    cluster.create(layout, &[]).unwrap();
    for (node, is_fenced) in [(2, true), (3, true), (2, false), (3, false)] {
        cluster.fence(node, is_fenced);
    }
    after(&[(1, &[2, 3]), (2, &[1]), (3, &[1])], &mut cluster);
    // The former leader stays in the ISR, because it may not know yet.
    assert_eq!(cluster.place().leader, NodeId(3));
    assert_eq!(cluster.place().in_sync, [3, 1].map(NodeId));
}
