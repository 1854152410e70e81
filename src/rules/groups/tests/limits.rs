//! What a client can make large, or repeat.

use streambus_proto::error_code::ErrorCode;

use super::beat::Beat;
use super::stage::{Commit, MemberJoin, Stage};
use crate::groups::{GroupSettings, ID_BYTES_MAX};

fn stage() -> Stage {
    let mut stage = Stage::new(GroupSettings::default());
    stage.create_topic("topic", 1, 3);
    stage
}

/// The error of a request to join. A request that waits has none.
fn join(stage: &mut Stage, joining: MemberJoin<'_>) -> ErrorCode {
    let ticket = stage.join(joining);
    match stage.peek(ticket) {
        Some(_) => ErrorCode::from_i16(stage.joined(ticket).error_code),
        None => ErrorCode::None,
    }
}

#[test]
fn long_names_are_refused() {
    for (bytes, of_member, of_commit) in [
        (ID_BYTES_MAX, ErrorCode::None, ErrorCode::None),
        (
            ID_BYTES_MAX + 1,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidGroupId,
        ),
    ] {
        let name = &*"x".repeat(bytes);
        let instance = Some(name);
        let topics = vec![name; 4_096];
        let plain = Beat::joining("m", &["topic"]);
        for beat in [
            Beat {
                group: name,
                ..plain
            },
            Beat { instance, ..plain },
            Beat::joining(name, &["topic"]),
            Beat::joining("m", &topics),
        ] {
            assert_eq!(stage().beat(beat).error, of_member);
        }
        let short = &name[ID_BYTES_MAX - 255..];
        let plain = MemberJoin {
            version: 3,
            ..MemberJoin::default()
        };
        for joining in [
            MemberJoin { instance, ..plain },
            MemberJoin {
                protocol_type: short,
                ..plain
            },
            MemberJoin {
                protocols: &[short],
                ..plain
            },
        ] {
            assert_eq!(join(&mut stage(), joining), of_member);
        }
        let commit = Commit {
            group: name,
            ..Commit::default()
        };
        assert_eq!(stage().commit(commit), [of_commit]);
    }
}

#[test]
fn a_group_with_a_long_id_has_fewer_offsets() {
    for (bytes, count, expected) in [
        (300, 50_000, ErrorCode::None),
        (ID_BYTES_MAX, 16_384, ErrorCode::InvalidCommitOffsetSize),
    ] {
        let mut stage = stage();
        stage.create_topic("topic", 1, 60_000);
        let group = &*"x".repeat(bytes);
        let mut commit = |offsets: &[(i32, i64)]| {
            stage.commit(Commit {
                group,
                offsets,
                ..Commit::default()
            })
        };
        commit(&(0..count).map(|index| (index, 1)).collect::<Vec<_>>());
        assert_eq!(commit(&[(0, 2), (count, 2)]), [ErrorCode::None, expected]);
    }
}

#[test]
fn the_names_of_members_count_as_memory() {
    let table: [fn(&mut Stage, &str) -> ErrorCode; 4] = [
        |stage, name| {
            join(
                stage,
                MemberJoin {
                    instance: Some(name),
                    ..MemberJoin::default()
                },
            )
        },
        |stage, name| stage.beat(Beat::joining(name, &[])).error,
        |stage, name| stage.beat(Beat::joining("m", &[name])).error,
        |stage, name| {
            let beat = Beat {
                pattern: Some(name),
                ..Beat::joining("m", &[])
            };
            stage.beat(beat).error
        },
    ];
    for (row, enter) in table.into_iter().enumerate() {
        let [short, long] = [1, 1_001].map(|bytes| {
            let mut stage = stage();
            assert_eq!(enter(&mut stage, &"x".repeat(bytes)), ErrorCode::None);
            stage.groups.memory.core_bytes()
        });
        assert!(long >= short + 1_000, "row {row}: {short}, {long}");
    }
}

#[test]
fn a_consumer_group_limits_the_metadata_of_classic_members() {
    for (bytes, expected) in [(100, 20), (1 << 20, 15), (2 << 20, 0)] {
        let mut stage = stage();
        stage.accepted(Beat::joining("m", &["topic"]));
        let metadata = &*"\0".repeat(bytes);
        let joining = MemberJoin {
            metadata,
            version: 3,
            ..MemberJoin::default()
        };
        let joined = (0..20).filter(|_| join(&mut stage, joining) == ErrorCode::None);
        assert_eq!(joined.count(), expected, "{bytes}");
    }
}

#[test]
fn a_member_has_one_instance() {
    let mut stage = stage();
    for (member, instance, epoch, expected) in [
        ("a", "first", 0, ErrorCode::None),
        ("a", "second", 0, ErrorCode::None),
        ("a", "second", -1, ErrorCode::None),
        ("b", "first", 0, ErrorCode::None),
        ("c", "third", 0, ErrorCode::None),
        ("b", "first", -2, ErrorCode::None),
        ("c", "first", 0, ErrorCode::FencedInstanceId),
    ] {
        let beat = Beat {
            instance: Some(instance),
            epoch,
            ..Beat::joining(member, &["topic"])
        };
        assert_eq!(
            stage.beat(beat).error,
            expected,
            "{member} {instance} {epoch}"
        );
    }
}
