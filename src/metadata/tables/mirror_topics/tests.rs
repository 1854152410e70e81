use streambus_proto::ids::ProducerId;

use super::MirrorTransition::{Cut, Freeze, Pause, Resume, Stop, Switch, Unfreeze};
use super::*;
use crate::derived::Golden;
use crate::tables::mirror_links::AlterMirrorLink;
use crate::tables::mirror_steps::{
    Fork, PrepareMirror, SettleMirror, SettledPartition, SkippedProducerIds,
};
use crate::tables::users::SecretBytes;
use crate::test_cluster::{ID, TestCluster, auto};
use crate::{Command, Edit};

fn source() -> MirrorSource {
    MirrorSource {
        link: "dr".to_owned(),
        cluster: "east".to_owned(),
        topic: TopicId([2; 16]),
    }
}

fn fork() -> Fork {
    Fork {
        offset: Offset(9),
        leader_epoch: Some(LeaderEpoch(3)),
        aborted_count: 1,
        aborted: vec![(ProducerId(4), Offset(5))],
    }
}

impl Golden for Edit<MirrorLink> {
    const BYTES: &'static [u8] = b"\xaa\x003\x00\x00\x00source\xff\xffa:1\xff\xff\xff\xff\xff\x01\x02dr\xff\xff\xff\xff\xff\xff\x01\x07\x00\x00\x00\x00\x00\x00\x00\xdd\xff\xff\xff\x01\x00\x00\x00\xe5\xff\xff\xff\x02\x00\x00\x00";

    fn sample() -> Self {
        let record = Some(MirrorLink {
            revision: 7,
            options: vec![("source".to_owned(), "a:1".to_owned())],
            secret: SecretBytes(vec![1, 2]),
        });
        let key = "dr".to_owned();
        Edit { key, record }
    }
}

impl Golden for Edit<MirrorTopic> {
    const BYTES: &'static [u8] = b"\xab\x00;\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x03dr\xff\xff\xff\xff\xff\xffeast\xff\xff\xff\xff\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02why\xff\xff\xff\xff\xff\x01";

    fn sample() -> Self {
        let record = Some(MirrorTopic {
            state: Stopped as i8,
            source: source(),
            reason: "why".to_owned(),
            shares_producer_ids: true,
        });
        Edit { key: ID, record }
    }
}

impl Golden for Edit<MirrorStep> {
    const BYTES: &'static [u8] = b"\xac\x00?\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x01\x01\t\x00\x00\x00\x00\x00\x00\x00\x01\x03\x00\x00\x00\x01\x00\x00\x00\xc9\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> Self {
        let key = (ID, 2);
        let record = Some(MirrorStep::Forked(fork()));
        Edit { key, record }
    }
}

impl Golden for Edit<SkippedProducerIds> {
    const BYTES: &'static [u8] = b"\xad\x00\x11\x00\x00\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        let record = Some(SkippedProducerIds { first: 1, end: 2 });
        Edit { key: (), record }
    }
}

impl Golden for AlterMirrorLink {
    const BYTES: &'static [u8] = b"F\x005\x00\x00\x00source\xff\xffa:1\xff\xff\xff\xff\xff\x01\x02dr\xff\xff\xff\xff\xff\xff\x01\x07\x00\x00\x00\x00\x00\x00\x00\x01\xdc\xff\xff\xff\x01\x00\x00\x00\x01\xe3\xff\xff\xff\x02\x00\x00\x00";

    fn sample() -> Self {
        AlterMirrorLink {
            name: "dr".to_owned(),
            expected_revision: Some(7),
            options: Some(vec![("source".to_owned(), "a:1".to_owned())]),
            secret: Some(SecretBytes(vec![1, 2])),
        }
    }
}

impl Golden for CreateMirror {
    const BYTES: &'static [u8] = b"G\x00c\x00\x00\x00retention.ms\x8c\x00\x00\x00\xf4\xff\xff\xff\x0160000\xff\xff\xfft\xff\xff\xff\xff\xff\xff\xff\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01dr\xff\xff\xff\xff\xff\xffeast\xff\xff\xff\xff\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x00\x00\x00\x01\x00\xb1\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> Self {
        CreateMirror {
            name: "t".to_owned(),
            id: ID,
            source: source(),
            partitions: 2,
            replication_factor: 1,
            configs: vec![("retention.ms".to_owned(), Some("60000".to_owned()))],
        }
    }
}

impl Golden for AlterMirror {
    const BYTES: &'static [u8] = b"H\x00I\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x06dr\xff\xff\xff\xff\xff\xffeast\xff\xff\xff\xff\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\xbf\xff\xff\xff\x02\x00\x00\x00";

    fn sample() -> Self {
        let transition = Cut(source(), vec![3, 4]);
        AlterMirror { id: ID, transition }
    }
}

impl Golden for PrepareMirror {
    const BYTES: &'static [u8] = b"I\x001\x00\x00\x00\x01\x00\x00\x00\x07\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\xe8\xff\xff\xff\x01\x00\x00\x00\x01\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        PrepareMirror {
            id: ID,
            epochs: vec![(1, 7)],
            producers: Some((2, 3)),
        }
    }
}

impl Golden for SettleMirror {
    const BYTES: &'static [u8] = b"J\x00J\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x04\x00\x00\x00\x01\t\x00\x00\x00\x00\x00\x00\x00\x01\x03\x00\x00\x00\x01\x00\x00\x00\xd6\xff\xff\xff\x01\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\xce\xff\xff\xff\x01\x00\x00\x00";

    fn sample() -> Self {
        let partitions = vec![SettledPartition {
            index: 1,
            leader_epoch: LeaderEpoch(4),
            fork: Some(fork()),
        }];
        SettleMirror { id: ID, partitions }
    }
}

fn link(expected_revision: Option<i64>) -> AlterMirrorLink {
    AlterMirrorLink {
        expected_revision,
        ..AlterMirrorLink::sample()
    }
}

/// The topic "t" has two partitions, and mirrors over the link "dr".
fn mirroring() -> TestCluster {
    let mut cluster = TestCluster::new(5, 2, &[]);
    cluster.decide(&link(Some(0)).into()).unwrap();
    cluster.decide(&CreateMirror::sample().into()).unwrap();
    cluster
}

fn alter(
    cluster: &mut TestCluster,
    transition: MirrorTransition,
) -> Result<MirrorState, ErrorCode> {
    let decided = cluster.decide(&AlterMirror { id: ID, transition }.into());
    decided.map_err(|refusal| refusal.code)?;
    Ok(MirrorTopic::state_of(&cluster.0, ID))
}

fn settle(cluster: &mut TestCluster, index: i32, epoch: i32, fork: Option<Fork>) -> MirrorState {
    let partitions = vec![SettledPartition {
        index,
        leader_epoch: LeaderEpoch(epoch),
        fork,
    }];
    let command = SettleMirror { id: ID, partitions };
    cluster.decide(&command.into()).unwrap();
    MirrorTopic::state_of(&cluster.0, ID)
}

fn in_state(state: MirrorState) -> TestCluster {
    let mut cluster = mirroring();
    let record = cluster.0.table::<MirrorTopic>()[&ID].in_state(state, "");
    cluster.absorb(Change::put(ID, record));
    cluster
}

#[test]
fn each_state_allows_only_its_transitions() {
    // Each row: a state, and two letters of the state after each transition. `-` is refused.
    let stop = Stop("x".to_owned());
    let freeze = Freeze("x".to_owned());
    let cut = Cut(source(), vec![0, 0]);
    let transitions = [Resume, Pause, stop, Switch(0), freeze, Unfreeze, cut];
    for (state, expected) in [
        (Mirroring, "mi pa st sw - - -"),
        (Paused, "mi pa st sw - - cu"),
        (Stopped, "mi st st sw - - cu"),
        (Switching, "- - - sw - - -"),
        (Writable, "- - - wr re wr cu"),
        (ReadOnly, "- - - re re wr cu"),
        (Cutting, "- - - - - - cu"),
    ] {
        let after = transitions.clone().map(|transition| {
            let after = alter(&mut in_state(state), transition);
            after.map_or("-", |state| &state.as_str()[..2])
        });
        assert_eq!(after.join(" "), expected, "{state}");
    }
}

#[test]
fn a_switch_ends_when_the_current_leader_of_each_partition_has_reported() {
    let mut cluster = mirroring();
    assert_eq!(alter(&mut cluster, Switch(6)), Ok(Switching));
    assert_eq!(cluster.place().leader_epoch, LeaderEpoch(6));
    assert_eq!(settle(&mut cluster, 0, 6, Some(fork())), Switching);
    // A repeated report, that of a former leader, and that of a cut count for nothing.
    assert_eq!(settle(&mut cluster, 0, 6, Some(fork())), Switching);
    assert_eq!(settle(&mut cluster, 1, 5, Some(fork())), Switching);
    assert_eq!(settle(&mut cluster, 1, 6, None), Switching);
    assert_eq!(settle(&mut cluster, 1, 6, Some(fork())), Writable);
    let steps: Vec<_> = MirrorStep::all(&cluster.0, ID).collect();
    let forked = MirrorStep::Forked(fork());
    assert_eq!(steps, [(0, &forked), (1, &forked)]);

    assert_eq!(alter(&mut cluster, Cut(source(), vec![9, 9])), Ok(Cutting));
    assert_eq!(settle(&mut cluster, 1, 7, None), Cutting);
    assert_eq!(settle(&mut cluster, 0, 7, None), Mirroring);
    assert_eq!(MirrorStep::all(&cluster.0, ID).count(), 0);
}

#[test]
fn the_change_of_a_state_is_never_split_from_its_epochs() {
    let transition = Switch(0);
    let command = AlterMirror { id: ID, transition };
    let delta = mirroring().0.dry_run(&command.into()).unwrap();
    assert_eq!(delta.into_pieces(1).len(), 1);
}

#[test]
fn mirrored_producer_ids_are_never_given_out_or_the_topic_is_marked() {
    let prepare = |cluster: &mut TestCluster, ids| {
        let command = PrepareMirror {
            producers: Some(ids),
            ..PrepareMirror::sample()
        };
        cluster.decide(&command.into()).unwrap();
        assert!(SkippedProducerIds::allows(&cluster.0, ID, ids.0..=ids.1));
        cluster.0.table::<MirrorTopic>()[&ID].shares_producer_ids
    };
    let mut cluster = mirroring();
    assert!(!prepare(&mut cluster, (5, 9)));
    assert!(!prepare(&mut cluster, (0, 5_000_000)));
    let given = cluster.0.next_producer_id();
    assert!(given > 5_000_000);
    let epoch = cluster.0.topic("t").unwrap().partitions[1].leader_epoch;
    assert_eq!(epoch, LeaderEpoch(15));
    let allocate = Command::AllocateProducerIds { count: 10 };
    cluster.decide(&allocate).unwrap();
    assert!(!prepare(&mut cluster, (7, 7)));
    assert!(prepare(&mut cluster, (given, given)));

    // A source cannot use up the ids of this cluster.
    let mut cluster = mirroring();
    assert!(prepare(&mut cluster, (0, i64::MAX)));
    assert_eq!(cluster.0.next_producer_id(), 0);
}

#[test]
fn a_link_keeps_its_secret_and_its_deletion_stops_its_mirrors() {
    let mut cluster = mirroring();
    let mut code = |link: AlterMirrorLink| cluster.decide(&link.into()).map_err(|one| one.code);
    assert_eq!(code(link(Some(0))), Err(ErrorCode::InvalidUpdateVersion));
    assert_eq!(code(link(Some(99))), Err(ErrorCode::InvalidUpdateVersion));
    let mut other = link(None);
    other.name = "a:b".to_owned();
    assert_eq!(code(other), Err(ErrorCode::InvalidRequest));
    let mut change = link(None);
    change.secret = None;
    assert_eq!(code(change.clone()), Ok(()));
    let kept = &cluster.0.table::<MirrorLink>()["dr"];
    assert_eq!(kept.secret.0, [1, 2]);
    assert!(format!("{kept:?}").ends_with("secret: (secret) }"));

    change.options = None;
    cluster.decide(&change.into()).unwrap();
    assert_eq!(MirrorTopic::state_of(&cluster.0, ID), Stopped);
    assert_eq!(
        alter(&mut cluster, Resume),
        Err(ErrorCode::ResourceNotFound)
    );
    assert_eq!(alter(&mut cluster, Switch(0)), Ok(Switching));
    cluster.decide(&Command::DeleteTopic { id: ID }).unwrap();
    assert!(cluster.0.table::<MirrorTopic>().is_empty());
    assert!(cluster.0.table::<MirrorStep>().is_empty());
}

#[test]
fn an_existing_topic_becomes_a_mirror_only_by_a_cut() {
    assert!(mirroring().decide(&CreateMirror::sample().into()).is_ok());
    let mut cluster = TestCluster::new(5, 2, &[]);
    cluster.decide(&link(None).into()).unwrap();
    cluster.create(auto(1), &[]).unwrap();
    let refused = cluster.decide(&CreateMirror::sample().into()).unwrap_err();
    assert_eq!(refused.code, ErrorCode::TopicAlreadyExists);
    let policy = ErrorCode::PolicyViolation;
    let invalid = ErrorCode::InvalidRequest;
    assert_eq!(alter(&mut cluster, Switch(0)), Err(policy));
    assert_eq!(alter(&mut cluster, Cut(source(), vec![])), Err(invalid));
    assert_eq!(alter(&mut cluster, Freeze(String::new())), Ok(ReadOnly));
    assert_eq!(alter(&mut cluster, Unfreeze), Ok(Writable));
    assert!(cluster.0.table::<MirrorTopic>().is_empty());
    assert_eq!(alter(&mut cluster, Cut(source(), vec![0])), Ok(Cutting));
}
