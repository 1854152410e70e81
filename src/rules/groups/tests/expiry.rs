//! When the offsets of groups with members expire.

use std::time::Duration;

use streambus_proto::error_code::ErrorCode;

use super::beat::Beat;
use super::classic::enter;
use super::stage::{Commit, MemberJoin, Stage};
use crate::groups::GroupSettings;

#[derive(Debug, Clone, Copy)]
enum Step {
    Seconds(u64),
    Leave,
    Restart,
    CommitOther,
}

/// Offsets expire sooner than sessions, so members need no heartbeats.
fn settings() -> GroupSettings {
    GroupSettings {
        offsets_retention: Duration::from_secs(20),
        offsets_retention_check_interval: Duration::from_secs(1),
        consumer_session_timeout: Duration::from_mins(10),
        ..GroupSettings::default()
    }
}

fn commit(stage: &mut Stage, topic: &str, member: &str, generation: i32) {
    let commit = Commit {
        member,
        generation,
        topic,
        version: 9,
        ..Commit::default()
    };
    assert_eq!(stage.commit(commit), [ErrorCode::None]);
}

/// Adds a member that subscribes to `topic`. Returns its id and generation.
fn subscribe(stage: &mut Stage, is_classic: bool) -> (String, i32) {
    if !is_classic {
        let epoch = stage.accepted(Beat::joining("m", &["topic"])).epoch;
        return ("m".to_owned(), epoch);
    }
    let joining = MemberJoin {
        metadata: "\0\0\0\0\0\x01\0\x05topic",
        session_ms: 600_000,
        ..MemberJoin::default()
    };
    let (member, ticket) = enter(stage, joining);
    stage.pass(10_000);
    let generation = stage.joined(ticket).generation_id;
    stage.sync(&member, generation, &[]);
    (member, generation)
}

#[test]
fn offsets_expire_only_after_the_group_stops_reading_their_topic() {
    use Step::{CommitOther, Leave, Restart, Seconds};
    let table: [(&[Step], &[&str]); 7] = [
        (&[Seconds(18)], &["other", "topic"]),
        (&[Seconds(22)], &["topic"]),
        (&[Seconds(30), Leave, Seconds(18)], &["topic"]),
        (&[Seconds(30), Leave, Seconds(22)], &[]),
        (&[Seconds(30), Leave, Restart, Seconds(18)], &["topic"]),
        (&[Leave, Seconds(12), Restart, Seconds(10)], &[]),
        (&[Leave, Seconds(12), CommitOther, Seconds(10)], &["other"]),
    ];
    for (steps, expected) in table {
        for is_classic in [true, false] {
            let mut stage = Stage::new(settings());
            stage.create_topic("topic", 1, 1);
            stage.create_topic("other", 2, 1);
            let (member, generation) = subscribe(&mut stage, is_classic);
            commit(&mut stage, "topic", &member, generation);
            commit(&mut stage, "other", &member, generation);
            for step in steps {
                match step {
                    Seconds(seconds) => stage.pass(seconds * 1_000),
                    Leave if is_classic => drop(stage.leave(&[(&member, None)])),
                    Leave => drop(stage.accepted(Beat::of(&member, -1))),
                    Restart => stage.restart(settings()),
                    CommitOther => commit(&mut stage, "other", "", -1),
                }
            }
            let kept = stage.fetch(None, false);
            let kept: Vec<&str> = kept.iter().map(|one| &*one.partition.0).collect();
            assert_eq!(kept, expected, "{steps:?}, classic: {is_classic}");
        }
    }
}
