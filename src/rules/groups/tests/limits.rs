//! What a client can make large, or repeat.

use streambus_proto::error_code::ErrorCode;

use super::beat::Beat;
use super::stage::{Commit, Joining, Stage};
use crate::groups::{GroupSettings, ID_BYTES_MAX};

fn stage() -> Stage {
    let mut stage = Stage::new(GroupSettings::default());
    stage.create_topic("topic", 1, 3);
    stage
}

/// The error of a request to join. A request that waits has none.
fn join(stage: &mut Stage, joining: Joining<'_>) -> ErrorCode {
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
        let (instance, topics) = (Some(name), vec![name; 4_096]);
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
        let plain = Joining {
            version: 3,
            ..Joining::default()
        };
        for joining in [
            Joining { instance, ..plain },
            Joining {
                protocol_type: short,
                ..plain
            },
            Joining {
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
