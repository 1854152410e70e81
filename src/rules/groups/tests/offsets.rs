//! Commits, fetches and the end of offsets.

use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::ListGroupsRequest;

use super::stage::{Commit, FetchedOffset, Stage};
use crate::groups::GroupSettings;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn stage() -> Stage {
    let mut stage = Stage::new(GroupSettings::default());
    stage.create_topic("topic", 1, 3);
    stage.create_topic("other", 2, 1);
    stage
}

/// The offsets of the first partitions of `topic`, with their errors.
fn offsets(stage: &mut Stage, partitions: &[i32], require_stable: bool) -> Vec<(i64, ErrorCode)> {
    let fetched = stage.fetch(Some(("topic", partitions)), require_stable);
    fetched
        .into_iter()
        .map(|fetched| (fetched.offset, fetched.error))
        .collect()
}

#[test]
fn clients_without_members_store_offsets() {
    // Proves that a group without members accepts offsets from any client, for partitions that
    // exist, with metadata up to the limit. Replaying the log restores the offsets.
    let mut stage = stage();
    let long = "x".repeat(4_096);
    let longer = "x".repeat(4_097);
    let umlauts = "ü".repeat(4_096);
    let mut commit = |commit: Commit<'_>| stage.commit(commit);
    let ok = ErrorCode::None;
    assert_eq!(
        commit(Commit {
            offsets: &[(0, 10), (3, 1), (-1, 1), (2, 12)],
            metadata: &long,
            ..Commit::default()
        }),
        [
            ok,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::UnknownTopicOrPartition,
            ok
        ]
    );
    assert_eq!(
        commit(Commit {
            offsets: &[(1, 11)],
            metadata: &longer,
            ..Commit::default()
        }),
        [ErrorCode::OffsetMetadataTooLarge]
    );
    assert_eq!(
        commit(Commit {
            offsets: &[(1, 11)],
            metadata: &umlauts,
            ..Commit::default()
        }),
        [ok]
    );
    assert_eq!(
        commit(Commit {
            topic: "none",
            ..Commit::default()
        }),
        [ErrorCode::UnknownTopicOrPartition]
    );
    for _ in 0..2 {
        let fetched = stage.fetch(None, true);
        let expected = [(0, 10, &long), (1, 11, &umlauts), (2, 12, &long)].map(
            |(partition, offset, metadata)| FetchedOffset {
                partition: ("topic".into(), partition),
                offset,
                metadata: metadata.clone(),
                error: ok,
            },
        );
        assert_eq!(fetched, expected);
        stage.restart(GroupSettings::default());
    }
}

#[test]
fn topics_are_named_by_id_where_the_version_says_so() {
    // Proves both namings, and that an unknown id is not taken for an unknown name.
    let mut stage = stage();
    let by_id = Commit {
        topic: "",
        topic_id: 1,
        version: 10,
        ..Commit::default()
    };
    assert_eq!(stage.commit(by_id), [ErrorCode::None]);
    assert_eq!(
        stage.commit(Commit {
            topic_id: 9,
            ..by_id
        }),
        [ErrorCode::UnknownTopicId]
    );
    assert_eq!(
        offsets(&mut stage, &[0, 1], false),
        [(10, ErrorCode::None), (-1, ErrorCode::None)]
    );
}

#[test]
fn a_transaction_shows_its_offsets_when_it_is_committed() {
    // Proves that pending offsets are invisible, that a request for stable offsets gets
    // `UnstableOffsetCommit`, and that an abort leaves nothing. The end of a transaction does not
    // undo a commit that came after the transaction's own.
    let mut stage = stage();
    let nobody = ("", -1);
    assert_eq!(stage.commit(Commit::default()), [ErrorCode::None]);
    for (producer, partition, offset) in [(1, 0, 20), (1, 1, 21), (2, 0, 30), (2, 2, 32)] {
        let error = stage.commit_in_transaction(producer, nobody, ("topic", partition, offset));
        assert_eq!(error, ErrorCode::None);
    }
    let ok = ErrorCode::None;
    let wait = ErrorCode::UnstableOffsetCommit;
    let all = [0, 1, 2];
    assert_eq!(offsets(&mut stage, &all, true), [(-1, wait); 3]);
    assert_eq!(
        offsets(&mut stage, &all, false),
        [(10, ok), (-1, ok), (-1, ok)]
    );
    assert_eq!(
        stage.commit(Commit {
            offsets: &[(1, 99)],
            ..Commit::default()
        }),
        [ok]
    );
    stage.restart(GroupSettings::default());
    stage.end_transaction(2, true);
    assert_eq!(
        offsets(&mut stage, &all, true),
        [(-1, wait), (-1, wait), (32, ok)]
    );
    stage.end_transaction(1, true);
    // The later commit wins: that of the second producer for partition 0, and that of a client
    // without a transaction for partition 1.
    for _ in 0..2 {
        assert_eq!(
            offsets(&mut stage, &all, true),
            [(30, ok), (99, ok), (32, ok)]
        );
        stage.restart(GroupSettings::default());
    }
    stage.commit_in_transaction(1, nobody, ("topic", 0, 50));
    stage.end_transaction(1, false);
    stage.end_transaction(1, true);
    assert_eq!(
        offsets(&mut stage, &all, true),
        [(30, ok), (99, ok), (32, ok)]
    );
}

#[test]
fn offsets_of_clients_without_members_expire_by_their_commits() {
    // Proves that retention counts from the commit, that a pending transaction keeps an offset,
    // that an old client's own retention time applies, and that the group is removed with its last
    // offset.
    let mut stage = stage();
    let ok = ErrorCode::None;
    stage.commit(Commit {
        offsets: &[(0, 10), (1, 11)],
        ..Commit::default()
    });
    stage.commit(Commit {
        offsets: &[(2, 12)],
        retention_ms: 60_000,
        version: 4,
        ..Commit::default()
    });
    stage.commit_in_transaction(1, ("", -1), ("topic", 1, 21));
    stage.restart(GroupSettings::default());
    stage.pass(DAY_MS);
    assert_eq!(
        offsets(&mut stage, &[0, 1, 2], false),
        [(10, ok), (11, ok), (-1, ok)]
    );
    stage.pass(5 * DAY_MS);
    assert_eq!(offsets(&mut stage, &[0], false), [(10, ok)]);
    stage.pass(DAY_MS + 600_000);
    assert_eq!(offsets(&mut stage, &[0, 1], false), [(-1, ok), (11, ok)]);
    stage.end_transaction(1, false);
    stage.pass(600_000);
    assert_eq!(stage.fetch(None, false), []);
    let before = stage.log.len();
    stage.pass(DAY_MS);
    assert_eq!(
        stage.log.len(),
        before,
        "the group is gone, and nothing more is written of it"
    );
}

#[test]
fn offsets_go_with_their_topic() {
    // Proves that deleting a topic deletes its offsets in all groups, including pending ones, and
    // keeps those of a new topic with the same name.
    let mut stage = stage();
    let ok = ErrorCode::None;
    stage.commit(Commit {
        offsets: &[(0, 10), (1, 11)],
        ..Commit::default()
    });
    stage.commit(Commit {
        topic: "other",
        ..Commit::default()
    });
    stage.commit_in_transaction(1, ("", -1), ("topic", 2, 22));
    stage.create_topic("topic", 3, 3);
    stage.commit(Commit {
        offsets: &[(1, 5)],
        ..Commit::default()
    });
    stage.groups.topic_deleted("topic", TopicId([1; 16]));
    stage.pass(0);
    stage.end_transaction(1, true);
    for _ in 0..2 {
        let fetched = stage.fetch(None, true);
        let left: Vec<_> = fetched
            .iter()
            .map(|fetched| {
                (
                    fetched.partition.0.as_str(),
                    fetched.partition.1,
                    fetched.offset,
                )
            })
            .collect();
        assert_eq!(left, [("other", 0, 10), ("topic", 1, 5)]);
        stage.restart(GroupSettings::default());
    }
    assert_eq!(offsets(&mut stage, &[0, 2], true), [(-1, ok); 2]);
}

#[test]
fn a_new_topic_does_not_get_the_offsets_of_a_deleted_one() {
    // Proves that the topic id is checked if a client sends it, and that offsets are removed if
    // their topic was deleted while the coordinator was down.
    let mut stage = stage();
    stage.commit(Commit {
        offsets: &[(0, 10)],
        ..Commit::default()
    });
    stage.create_topic("topic", 3, 3);
    stage.restart(GroupSettings::default());
    let none = [(-1, ErrorCode::None)];
    assert_eq!(offsets(&mut stage, &[0], false), none);
    assert!(
        stage
            .fetch(None, false)
            .iter()
            .all(|fetched| fetched.offset == -1)
    );
    stage.pass(0);
    let before = stage.log.len();
    stage.pass(DAY_MS);
    assert!(stage.log.len() > before, "the offset is deleted in the log");
    assert_eq!(stage.fetch(None, false).len(), 0);
}

#[test]
fn an_offset_of_a_deleted_topic_takes_no_other_along() {
    // Proves that a pending offset of a new topic is committed, also after a restart, even though
    // the offset of the deleted topic with the same name was removed meanwhile.
    let mut stage = stage();
    stage.commit(Commit {
        offsets: &[(0, 10)],
        ..Commit::default()
    });
    stage.create_topic("topic", 3, 3);
    stage.commit_in_transaction(1, ("", -1), ("topic", 0, 5));
    stage.pass(DAY_MS);
    stage.end_transaction(1, true);
    for _ in 0..2 {
        assert_eq!(offsets(&mut stage, &[0], true), [(5, ErrorCode::None)]);
        stage.restart(GroupSettings::default());
    }
}

#[test]
fn many_groups_are_looked_at_in_steps() {
    // Proves that the scan for expired offsets reaches every group, and that each step writes
    // records for at most one group.
    let mut stage = stage();
    let names: Vec<String> = (0..100).map(|number| format!("group {number}")).collect();
    for group in &names {
        let commit = Commit {
            group,
            ..Commit::default()
        };
        assert_eq!(stage.commit(commit), [ErrorCode::None]);
    }
    let list = |stage: &Stage| {
        let request = ListGroupsRequest::default();
        stage.groups.listing(&request, None).groups.len()
    };
    assert_eq!(list(&stage), 100);
    stage.pass(0);
    stage.now += Duration::from_hours(8 * 24);
    while stage.groups.next_deadline() <= stage.now {
        let before = stage.log.len();
        stage.event(0, |groups, _, context| groups.elapsed(context));
        // The offset and the group.
        assert!(stage.log.len() <= before + 2);
    }
    assert_eq!(list(&stage), 0);
}
