//! A coordinator whose groups take all the memory that they may.

use streambus_proto::error_code::ErrorCode;

use super::beat::Beat;
use super::classic::settled;
use super::stage::{Commit, MemberJoin, Stage};
use crate::groups::{BYTES_MAX, CoreMemory, GroupSettings, Groups, NEW_GROUPS_BYTES_MAX};

/// A classic group with two members, a consumer group with one, and an offset of each. Returns the
/// generation of the first and the epoch of the second.
fn two_groups(stage: &mut Stage) -> (Vec<String>, i32, i32) {
    stage.create_topic("topic", 1, 3);
    stage.create_topic("other", 2, 3);
    let (members, generation) = settled(stage, 2);
    stage.accepted(Beat {
        group: "consumers",
        ..Beat::joining("m", &["topic"])
    });
    stage.pass(2_000);
    let epoch = stage.accepted(consumer(0)).epoch;
    for (group, generation) in [("group", generation), ("consumers", epoch)] {
        let member = if group == "group" { &members[0] } else { "m" };
        let commit = Commit {
            group,
            member,
            generation,
            metadata: "text",
            version: 9,
            ..Commit::default()
        };
        assert_eq!(stage.commit(commit), [ErrorCode::None]);
    }
    (members, generation, epoch)
}

fn consumer(epoch: i32) -> Beat<'static> {
    let beat = match epoch {
        0 => Beat::joining("m", &["topic"]),
        epoch => Beat::of("m", epoch),
    };
    Beat {
        group: "consumers",
        ..beat
    }
}

#[test]
fn a_full_coordinator_creates_no_groups() {
    // Proves that a new group is refused whichever request names it, with an error after which
    // clients don't ask again, and that groups which exist still get members and offsets.
    let mut stage = Stage::new(GroupSettings::default());
    stage.create_topic("topic", 1, 3);
    let old = Commit {
        group: "old",
        ..Commit::default()
    };
    assert_eq!(stage.commit(old), [ErrorCode::None]);
    stage.groups.memory.resize(0, NEW_GROUPS_BYTES_MAX);
    let ticket = stage.join(MemberJoin::default());
    let joined = ErrorCode::from_i16(stage.joined(ticket).error_code);
    let beat = stage.beat(Beat::joining("m", &["topic"])).error;
    assert_eq!([joined, beat], [ErrorCode::GroupMaxSizeReached; 2]);
    let committed = stage.commit(Commit::default());
    assert_eq!(committed, [ErrorCode::InvalidCommitOffsetSize]);
    let in_transaction = stage.commit_in_transaction(1, ("", -1), ("topic", 0, 1));
    assert_eq!(in_transaction, ErrorCode::IllegalGeneration);
    assert_eq!(stage.groups.by_id.len(), 1);
    let more = Commit {
        offsets: &[(0, 11), (1, 11)],
        metadata: "more",
        ..old
    };
    assert_eq!(stage.commit(more), [ErrorCode::None; 2]);
    let member = Beat {
        group: "old",
        ..Beat::joining("m", &["topic"])
    };
    stage.accepted(member);
}

#[test]
fn groups_of_a_full_coordinator_go_on_and_do_not_grow() {
    // Proves the limit on groups that exist: members keep their sessions, get their assignment
    // again and replace offsets, but there are no new members, no more offsets and no longer texts.
    let mut stage = Stage::new(GroupSettings::default());
    let (members, generation, epoch) = two_groups(&mut stage);
    stage.groups.memory.resize(0, BYTES_MAX);
    assert_eq!(
        stage.heartbeat(&members[1], generation, None),
        ErrorCode::None
    );
    let epoch = stage.accepted(consumer(epoch)).epoch;
    let too_much = ErrorCode::InvalidCommitOffsetSize;
    for (offsets, metadata, expected) in [
        (&[(0, 20)], "TEXT", ErrorCode::None),
        (&[(0, 21)], "longer", too_much),
        (&[(1, 22)], "", too_much),
    ] {
        let commit = Commit {
            member: &members[0],
            generation,
            offsets,
            metadata,
            ..Commit::default()
        };
        assert_eq!(stage.commit(commit), [expected], "{offsets:?} {metadata}");
    }
    let ticket = stage.join(MemberJoin::default());
    let joined = stage.joined(ticket).error_code;
    assert_eq!(joined, ErrorCode::GroupMaxSizeReached.code());
    let other = Beat {
        member: "other",
        ..consumer(0)
    };
    let more = Beat {
        topics: Some(&["other", "topic"]),
        ..consumer(epoch)
    };
    for beat in [other, more] {
        assert_eq!(stage.beat(beat).error, ErrorCode::GroupMaxSizeReached);
    }
    stage.accepted(consumer(0));
    // A member that joins again with the same strategies has the group rebalance.
    for member in &members {
        stage.join(MemberJoin {
            member,
            ..MemberJoin::default()
        });
    }
    assert_eq!(
        stage.heartbeat(&members[0], generation + 1, None),
        ErrorCode::None
    );
}

#[test]
fn the_partitions_of_a_core_share_one_limit() {
    for (bytes, expected) in [
        (NEW_GROUPS_BYTES_MAX - 1, ErrorCode::None),
        (NEW_GROUPS_BYTES_MAX, ErrorCode::InvalidCommitOffsetSize),
    ] {
        let core = CoreMemory::default();
        let mut other = Groups::default().sharing(&core);
        other.memory.resize(0, bytes);
        let mut stage = Stage::new(GroupSettings::default());
        stage.groups = Groups::default().sharing(&core);
        stage.create_topic("topic", 1, 3);
        assert_eq!(stage.commit(Commit::default()), [expected]);
        drop(other);
        assert_eq!(stage.commit(Commit::default()), [ErrorCode::None]);
    }
}
