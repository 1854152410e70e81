//! What administrators ask of groups, and what they set.

use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::describe_groups_response::DescribedGroup;
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestGroup;
use streambus_proto::messages::{ListGroupsRequest, OffsetDeleteRequest, offset_delete_request};

use super::beat::Beat;
use super::classic::{enter, settled};
use super::stage::{Commit, MemberJoin, Stage};
use crate::groups::{Answer, GroupSettings};

fn stage() -> Stage {
    let mut stage = Stage::new(GroupSettings::default());
    stage.create_topic("topic", 1, 3);
    stage
}

fn describe(stage: &mut Stage, group: &str, version: i16) -> DescribedGroup<'static> {
    let ticket = stage.event(version, |groups, caller, _| groups.describe(caller, group));
    match stage.answer(ticket) {
        Some(Answer::Described(described)) => described,
        other => panic!("{other:?}"),
    }
}

fn delete(stage: &mut Stage, group: &str) -> ErrorCode {
    let ticket = stage.event(2, |groups, caller, context| {
        groups.delete(caller, group, context)
    });
    match stage.answer(ticket) {
        Some(Answer::Deleted(result)) => ErrorCode::from_i16(result.error_code),
        other => panic!("{other:?}"),
    }
}

/// The groups of these states and types, with both.
fn list(stage: &Stage, states: &[&str], types: &[&str]) -> Vec<String> {
    let request = ListGroupsRequest {
        states_filter: states.iter().map(|name| name.to_string().into()).collect(),
        types_filter: types.iter().map(|name| name.to_string().into()).collect(),
    };
    let listing = stage.groups.listing(&request, None);
    assert_eq!(listing.next, None);
    let groups = listing.groups.iter();
    let lines = groups.map(|group| {
        format!(
            "{} {} {}",
            group.group_id, group.group_state, group.group_type
        )
    });
    lines.collect()
}

#[test]
fn groups_are_described_as_far_as_they_are_settled() {
    // Proves how a group is described during and outside a rebalance, and the two ways to report a
    // missing group. A consumer group is also reported as missing.
    let mut stage = stage();
    let (members, _) = settled(&mut stage, 2);
    let group = describe(&mut stage, "group", 6);
    assert_eq!((group.error_code, &*group.group_state), (0, "Stable"));
    assert_eq!(
        (&*group.protocol_type, &*group.protocol_data),
        ("consumer", "range")
    );
    let first = group.members.iter().next().unwrap();
    assert_eq!(
        (&*first.member_id, &*first.member_assignment),
        (&*members[0], &b"0"[..])
    );
    assert_eq!(
        (&*first.client_id, &*first.client_host),
        ("client", "/127.0.0.1")
    );
    stage.leave(&[(&members[0], None)]);
    let group = describe(&mut stage, "group", 6);
    assert_eq!(
        (&*group.group_state, &*group.protocol_data),
        ("PreparingRebalance", "")
    );
    assert_eq!(group.members.len(), 1);

    stage.accepted(Beat {
        group: "new",
        ..Beat::joining("m", &["topic"])
    });
    for (missing, message) in [
        ("none", "Group none not found."),
        ("new", "Group new is not a classic group."),
    ] {
        let group = describe(&mut stage, missing, 5);
        assert_eq!((group.error_code, &*group.group_state), (0, "Dead"));
        let group = describe(&mut stage, missing, 6);
        let error = ErrorCode::GroupIdNotFound.code();
        assert_eq!((group.error_code, &*group.group_state), (error, "Dead"));
        assert_eq!(group.error_message.as_deref(), Some(message));
    }
}

#[test]
fn groups_are_listed_by_state_and_type() {
    // Proves that both filters ignore case, and that together they narrow the list.
    let mut stage = stage();
    settled(&mut stage, 1);
    stage.commit(Commit {
        group: "offsets",
        ..Commit::default()
    });
    stage.accepted(Beat {
        group: "new",
        ..Beat::joining("m", &["topic"])
    });
    stage.pass(1_000);
    let [classic, consumer, offsets] = [
        "group Stable classic",
        "new Stable consumer",
        "offsets Empty classic",
    ];
    let mut many = ["Dead"; 33];
    many[32] = "Empty";
    for (states, types, expected) in [
        (&[][..], &[][..], &[classic, consumer, offsets][..]),
        (&["stable"], &[], &[classic, consumer]),
        (&["Empty", "Dead"], &[], &[offsets]),
        (&[], &["Classic"], &[classic, offsets]),
        (&["STABLE"], &["consumer"], &[consumer]),
        (&[], &["share"], &[]),
        (&many[1..], &[], &[offsets]),
        (&many, &[], &[]),
    ] {
        assert_eq!(
            list(&stage, states, types),
            expected,
            "{states:?} {types:?}"
        );
    }
}

#[test]
fn long_lists_come_in_parts() {
    // Proves that the parts of a list have each group once.
    let mut stage = stage();
    let names: Vec<String> = (100..400).map(|number| format!("group {number}")).collect();
    for group in &names {
        stage.commit(Commit {
            group,
            ..Commit::default()
        });
    }
    let mut listed = Vec::new();
    let mut after = None;
    let request = ListGroupsRequest::default();
    let mut parts = 0;
    loop {
        let part = stage.groups.listing(&request, after.as_deref());
        listed.extend(part.groups.iter().map(|group| group.group_id.to_string()));
        parts += 1;
        after = part.next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(listed, names);
    assert!(parts > 1);
}

#[test]
fn a_group_is_deleted_with_all_that_it_has() {
    // Proves that a group with members can't be deleted. Deleting a group deletes its offsets,
    // including those of an open transaction, and replaying the log does not bring it back.
    let mut stage = stage();
    assert_eq!(delete(&mut stage, "group"), ErrorCode::GroupIdNotFound);
    let (members, generation) = settled(&mut stage, 1);
    assert_eq!(delete(&mut stage, "group"), ErrorCode::NonEmptyGroup);
    let commit = Commit {
        member: &members[0],
        generation,
        ..Commit::default()
    };
    assert_eq!(stage.commit(commit), [ErrorCode::None]);
    stage.leave(&[(&members[0], None)]);
    stage.commit_in_transaction(1, ("", -1), ("topic", 1, 20));
    assert_eq!(delete(&mut stage, "group"), ErrorCode::None);
    stage.end_transaction(1, true);
    for _ in 0..2 {
        assert_eq!(list(&stage, &[], &[]), [""; 0]);
        assert_eq!(stage.fetch(None, true), []);
        stage.restart(GroupSettings::default());
    }
}

/// What `OffsetDelete` answers for partitions 0 and 5 of a topic, after the code of the whole.
fn delete_offsets(stage: &mut Stage, group: &'static str, topic: &str) -> Vec<ErrorCode> {
    let partitions =
        [0, 5].map(
            |partition_index| offset_delete_request::OffsetDeleteRequestPartition {
                partition_index,
            },
        );
    let request = OffsetDeleteRequest {
        group_id: group.into(),
        topics: vec![offset_delete_request::OffsetDeleteRequestTopic {
            name: topic.into(),
            partitions: partitions.to_vec().into(),
        }]
        .into(),
    };
    let ticket = stage.event(0, |groups, caller, context| {
        groups.delete_offsets(caller, &request, context)
    });
    let Some(Answer::OffsetDelete(response)) = stage.answer(ticket) else {
        panic!("it was not answered");
    };
    let mut errors = vec![ErrorCode::from_i16(response.error_code)];
    for topic in &response.topics {
        let partitions = topic.partitions.iter();
        errors.extend(partitions.map(|partition| ErrorCode::from_i16(partition.error_code)));
    }
    errors
}

#[test]
fn a_member_whose_session_has_ended_blocks_no_administrator() {
    // Proves that the answer does not depend on whether the alarm or the request comes first.
    let classic = |stage: &mut Stage| {
        let connect = MemberJoin {
            protocol_type: "connect",
            ..MemberJoin::default()
        };
        let (member, ticket) = enter(stage, connect);
        stage.pass(3_000);
        stage.joined(ticket);
        stage.sync(&member, 1, &[]);
    };
    let consumer = |stage: &mut Stage| {
        stage.accepted(Beat::joining("m", &["topic"]));
    };
    let joins: [fn(&mut Stage); 2] = [classic, consumer];
    let members = joins.into_iter().zip([10_000, 45_000]);
    let requests: [fn(&mut Stage) -> bool; 3] = [
        |stage| delete(stage, "group") == ErrorCode::None,
        |stage| delete_offsets(stage, "group", "topic").get(1) == Some(&ErrorCode::None),
        |stage| stage.commit(Commit::default()) == [ErrorCode::None],
    ];
    for (join, session_ms) in members {
        for (index, is_accepted) in requests.iter().enumerate() {
            let mut stage = stage();
            join(&mut stage);
            stage.pass(session_ms - 1);
            assert!(!is_accepted(&mut stage), "request {index}, {session_ms} ms");
            stage.now += Duration::from_millis(1);
            assert!(is_accepted(&mut stage), "request {index}, {session_ms} ms");
            // The alarm follows, and the log has no member either.
            stage.pass(0);
            stage.restart(GroupSettings::default());
            stage.pass(0);
            let live = list(&stage, &[], &[]);
            assert!(live.iter().all(|line| line.contains("Empty")), "{live:?}");
        }
    }
}

#[test]
fn a_transaction_contains_no_record_of_the_group_itself() {
    // The stage panics at such a record: after an abort, compaction would remove it.
    let commit = |stage: &mut Stage| stage.commit_in_transaction(1, ("", -1), ("topic", 1, 20));
    let mut stage = stage();
    stage.accepted(Beat::joining("m", &["topic", "late"]));
    // A new coordinator finds that the group needs a new assignment.
    stage.create_topic("late", 2, 1);
    stage.restart(GroupSettings::default());
    assert_eq!(commit(&mut stage), ErrorCode::CoordinatorLoadInProgress);
    stage.pass(0);
    assert_eq!(commit(&mut stage), ErrorCode::None);
    // The session has ended, and the alarm is late.
    stage.now += Duration::from_mins(1);
    assert_eq!(commit(&mut stage), ErrorCode::None);
}

#[test]
fn offsets_are_deleted_where_no_member_reads() {
    // Proves that the offsets of topics that members subscribe to can't be deleted, as far as the
    // subscriptions are known, and that other offsets can.
    let mut stage = stage();
    stage.create_topic("other", 2, 1);
    let delete = |stage: &mut Stage, topic: &str| delete_offsets(stage, "group", topic);
    let ok = ErrorCode::None;
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(delete(&mut stage, "topic"), [ErrorCode::GroupIdNotFound]);
    stage.commit(Commit {
        group: "",
        ..Commit::default()
    });
    let nameless = delete_offsets(&mut stage, "", "topic");
    assert_eq!(nameless, [ErrorCode::InvalidGroupId]);
    // Version 0 of a consumer's subscription: one topic, and no data of its own.
    let reads_topic = "\0\0\0\0\0\x01\0\x05topic\0\0\0\0";
    let joining = MemberJoin {
        metadata: reads_topic,
        ..MemberJoin::default()
    };
    let (member, ticket) = enter(&mut stage, joining);
    stage.pass(3_000);
    stage.joined(ticket);
    stage.sync(&member, 1, &[]);
    for topic in ["topic", "other"] {
        let commit = Commit {
            member: &member,
            generation: 1,
            topic,
            ..Commit::default()
        };
        assert_eq!(stage.commit(commit), [ok]);
    }
    let read = ErrorCode::GroupSubscribedToTopic;
    assert_eq!(delete(&mut stage, "topic"), [ok, read, unknown]);
    assert_eq!(delete(&mut stage, "other"), [ok, ok, unknown]);
    assert_eq!(delete(&mut stage, "none"), [ok, unknown, unknown]);
    assert_eq!(stage.fetch(None, true).len(), 1);

    stage.leave(&[(&member, None)]);
    let connect = MemberJoin {
        protocol_type: "connect",
        ..MemberJoin::default()
    };
    let (_, ticket) = enter(&mut stage, connect);
    stage.pass(3_000);
    stage.joined(ticket);
    assert_eq!(delete(&mut stage, "topic"), [ErrorCode::NonEmptyGroup]);
}

#[test]
fn members_of_consumer_groups_read_offsets_by_their_epoch() {
    // Proves that a member which was replaced or is behind does not begin where it must not.
    let mut stage = stage();
    let epoch = stage.accepted(Beat::joining("m", &["topic"])).epoch;
    let mut fetch = |member: Option<&str>, member_epoch| {
        let request = OffsetFetchRequestGroup {
            group_id: "group".into(),
            member_id: member.map(Into::into),
            member_epoch,
            topics: None,
        };
        let ticket = stage.event(9, |groups, caller, context| {
            groups.fetch_offsets(caller, &request, true, context)
        });
        match stage.answer(ticket) {
            Some(Answer::OffsetFetch(response)) => ErrorCode::from_i16(response.error_code),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(fetch(Some("m"), epoch), ErrorCode::None);
    assert_eq!(fetch(Some("m"), epoch + 1), ErrorCode::StaleMemberEpoch);
    assert_eq!(fetch(Some("who"), epoch), ErrorCode::UnknownMemberId);
    assert_eq!(fetch(None, -1), ErrorCode::None);
}

#[test]
fn groups_report_their_state_members_and_rebalances() {
    let summaries = |stage: &Stage, after| -> Vec<(&'static str, usize)> {
        let found = stage.groups.summaries(after);
        found.map(|(_, state, members)| (state, members)).collect()
    };
    let mut classic = stage();
    settled(&mut classic, 2);
    assert_eq!(summaries(&classic, None), [("Stable", 2)]);
    assert_eq!(summaries(&classic, Some("~")), []);
    enter(&mut classic, MemberJoin::default());
    assert_eq!(summaries(&classic, None), [("PreparingRebalance", 3)]);
    assert_eq!(classic.rebalances, 1, "the second one has not completed");

    let mut consumer = stage();
    let epoch = consumer.accepted(Beat::joining("a", &["topic"])).epoch;
    consumer.accepted(Beat::of("a", epoch));
    assert_eq!(consumer.rebalances, 1, "a heartbeat is no rebalance");
    consumer.accepted(Beat::joining("b", &["topic"]));
    assert_eq!(consumer.rebalances, 2);
    assert!(matches!(
        summaries(&consumer, None)[..],
        [("Assigning" | "Reconciling", 2)]
    ));
}
