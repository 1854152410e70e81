//! The consumer protocol: heartbeats in, epochs and assignments out.

use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::consumer_group_describe_response::Assignment;

use super::beat::Beat;
use super::stage::{Commit, Stage};
use crate::groups::{Answer, GroupSettings};

/// A group's topics: `a` with four partitions, `b` with two.
fn stage() -> Stage {
    let mut stage = Stage::new(GroupSettings {
        consumer_assignment_interval: Duration::ZERO,
        ..GroupSettings::default()
    });
    stage.create_topic("a", 1, 4);
    stage.create_topic("b", 2, 2);
    stage
}

#[test]
fn a_new_member_gets_what_others_give_back() {
    // Proves the way of a partition: taken from one, free once it says so, then given to the other.
    let mut stage = stage();
    let one = stage.accepted(Beat::joining("one", &["a"]));
    assert_eq!((one.epoch, one.member.as_str()), (1, "one"));
    assert_eq!(one.assigned, Some(vec![(1, 0), (1, 1), (1, 2), (1, 3)]));

    let two = stage.accepted(Beat::joining("two", &["a"]));
    assert_eq!((two.epoch, two.assigned), (2, Some(vec![])));
    // Nothing is free yet.
    let two = stage.accepted(Beat::of("two", 2));
    assert_eq!((two.epoch, two.assigned), (2, None));

    let one = stage.accepted(Beat::of("one", 1));
    assert_eq!(
        one.epoch, 1,
        "it stays until it gave back what it shall not have"
    );
    let kept = one.assigned.expect("it gets its assignment");
    assert_eq!(kept.len(), 2);
    let all = [(1, 0), (1, 1), (1, 2), (1, 3)];
    let one = stage.accepted(Beat::of("one", 1).owning(&all));
    assert_eq!((one.epoch, one.assigned), (1, None));
    assert_eq!(stage.accepted(Beat::of("two", 2)).assigned, None);

    let one = stage.accepted(Beat::of("one", 1).owning(&kept));
    assert_eq!((one.epoch, one.assigned), (2, None));
    let two = stage.accepted(Beat::of("two", 2));
    let mut shared = [kept, two.assigned.expect("they are free")].concat();
    shared.sort_unstable();
    assert_eq!(shared, all);
}

#[test]
fn epochs_fence_whoever_is_not_in_them() {
    // Proves which epochs a member may send: its current one, and the previous one if it only
    // missed the response.
    let mut stage = stage();
    stage.accepted(Beat::joining("one", &["a"]));
    stage.accepted(Beat::joining("two", &["a"]));
    let kept = stage.accepted(Beat::of("one", 1)).assigned.unwrap();
    let gone = [[(1, 0)], [(1, 1)], [(1, 2)], [(1, 3)]];
    let gone = gone.iter().find(|own| !kept.contains(&own[0])).unwrap();
    // The member comes into epoch 2; say that the answer is lost.
    stage.accepted(Beat::of("one", 1).owning(&kept));
    for (epoch, owned, expected) in [
        (2, None, ErrorCode::None),
        (1, Some(&kept[..]), ErrorCode::None),
        (1, Some(&[][..]), ErrorCode::None),
        (1, Some(&gone[..]), ErrorCode::FencedMemberEpoch),
        (1, None, ErrorCode::FencedMemberEpoch),
        (3, Some(&kept), ErrorCode::FencedMemberEpoch),
    ] {
        let beat = Beat {
            owned,
            ..Beat::of("one", epoch)
        };
        assert_eq!(stage.beat(beat).error, expected, "{beat:?}");
    }
    for (beat, expected) in [
        (Beat::of("three", 2), ErrorCode::UnknownMemberId),
        (Beat::of("three", -1), ErrorCode::UnknownMemberId),
        (
            Beat {
                group: "other",
                ..Beat::of("one", 2)
            },
            ErrorCode::GroupIdNotFound,
        ),
    ] {
        assert_eq!(stage.beat(beat).error, expected, "{beat:?}");
    }
    // One that was fenced has given up everything, and joins again.
    let again = stage.accepted(Beat::joining("one", &["a"]));
    assert_eq!((again.epoch, again.assigned), (2, Some(kept)));
}

#[test]
fn static_members_keep_their_partitions_while_they_start_again() {
    // Proves the way back of a static member, and who else may not take its place.
    let mut stage = stage();
    let joining = |member| Beat {
        instance: Some("i"),
        ..Beat::joining(member, &["a", "b"])
    };
    let first = stage.accepted(joining("one"));
    stage.accepted(Beat::joining("other", &["a", "b"]));
    let kept = stage.accepted(Beat::of("one", 1)).assigned.unwrap();
    assert_eq!(stage.accepted(Beat::of("one", 1).owning(&kept)).epoch, 2);
    assert!(first.assigned.unwrap().len() > kept.len());

    assert_eq!(
        stage.beat(joining("two")).error,
        ErrorCode::UnreleasedInstanceId
    );
    let leaving = Beat {
        instance: Some("i"),
        ..Beat::of("one", -2)
    };
    assert_eq!(stage.accepted(leaving).epoch, -2);
    let back = stage.accepted(joining("two"));
    assert_eq!((back.epoch, back.assigned), (2, Some(kept)));
    let late = Beat {
        instance: Some("i"),
        ..Beat::of("one", 2)
    };
    assert_eq!(stage.beat(late).error, ErrorCode::FencedInstanceId);
    assert_eq!(
        stage.beat(Beat::of("one", 2)).error,
        ErrorCode::UnknownMemberId
    );

    // If it does not come back in time, the others get what it had.
    stage.accepted(Beat {
        member: "two",
        ..leaving
    });
    stage.pass(44_000);
    stage.accepted(Beat::of("other", 2));
    stage.pass(2_000);
    let all = stage.accepted(Beat::of("other", 2));
    assert_eq!((all.epoch, all.assigned.unwrap().len()), (3, 6));
}

/// Heartbeats that are refused, with what the answer says.
fn senseless() -> [(Beat<'static>, ErrorCode, &'static str); 11] {
    let join = Beat::joining("m", &["a"]);
    let invalid = ErrorCode::InvalidRequest;
    [
        (Beat { member: "", ..join }, invalid, "MemberId"),
        (Beat { group: "", ..join }, invalid, "GroupId"),
        (
            Beat {
                instance: Some(""),
                ..join
            },
            invalid,
            "InstanceId",
        ),
        (
            Beat {
                rebalance_ms: -1,
                ..join
            },
            invalid,
            "RebalanceTimeoutMs",
        ),
        (
            Beat {
                owned: None,
                ..join
            },
            invalid,
            "TopicPartitions",
        ),
        (
            Beat {
                owned: Some(&[(1, 0)]),
                ..join
            },
            invalid,
            "TopicPartitions",
        ),
        (
            Beat {
                topics: None,
                ..join
            },
            invalid,
            "SubscribedTopicNames",
        ),
        (Beat::of("m", -2), invalid, "InstanceId"),
        (Beat::of("m", -3), invalid, "MemberEpoch"),
        (
            Beat {
                assignor: Some("sticky"),
                ..join
            },
            ErrorCode::UnsupportedAssignor,
            "sticky is not supported, but these are: uniform, range",
        ),
        (
            Beat {
                pattern: Some("(a"),
                ..join
            },
            ErrorCode::InvalidRegularExpression,
            "`(a` is not a valid regular expression: unclosed group",
        ),
    ]
}

#[test]
fn requests_that_make_no_sense_are_refused() {
    // Proves the heartbeat checks that need no group, and the checks of the assignor and the
    // regular expression.
    let mut stage = stage();
    for (beat, error, says) in senseless() {
        let reported = stage.beat(beat);
        assert_eq!(reported.error, error, "{beat:?}: {}", reported.message);
        assert!(
            reported.message.contains(says),
            "{beat:?}: {}",
            reported.message
        );
    }
    assert!(stage.log.is_empty() && stage.groups.by_id.is_empty());
    // The first version has members named by the broker.
    let named = stage
        .accepted(Beat {
            member: "",
            version: 0,
            ..Beat::joining("m", &["a"])
        })
        .member;
    assert_eq!(stage.accepted(Beat::of(&named, 1)).epoch, 1);
}

#[test]
fn librdkafka_is_asked_to_repeat_an_incomplete_join() {
    // Proves that the error is not fatal to librdkafka, and is Kafka's for other clients.
    let mut stage = stage();
    for (software, error) in [
        ("librdkafka", ErrorCode::FencedMemberEpoch),
        ("confluent-kafka-python", ErrorCode::FencedMemberEpoch),
        ("apache-kafka-java", ErrorCode::InvalidRequest),
    ] {
        let beat = Beat {
            software,
            ..Beat::of("m", 0)
        };
        assert_eq!(stage.beat(beat).error, error, "{software}");
    }
}

#[test]
fn whoever_is_silent_or_holds_on_is_taken_out() {
    // Proves both deadlines of a member: its session, and the time to give partitions back.
    let mut stage = stage();
    stage.accepted(Beat::joining("one", &["a"]));
    stage.accepted(Beat::joining("two", &["a"]));
    stage.accepted(Beat::of("one", 1));
    for _ in 0..9 {
        stage.pass(1_000);
        stage.accepted(Beat::of("one", 1));
    }
    stage.pass(2_000);
    assert_eq!(
        stage.beat(Beat::of("one", 1)).error,
        ErrorCode::UnknownMemberId
    );
    let two = stage.accepted(Beat::of("two", 2));
    assert_eq!((two.epoch, two.assigned.unwrap().len()), (3, 4));
    stage.pass(44_000);
    stage.accepted(Beat::of("two", 3));
    stage.pass(46_000);
    assert_eq!(
        stage.beat(Beat::of("two", 3)).error,
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn new_topics_are_shared_out_before_anybody_asks() {
    // Proves that the target assignment follows added partitions, new topics that match an
    // expression, and deleted topics. Internal topics match only expressions that name them.
    let mut stage = stage();
    stage.create_topic("__consumer_offsets", 9, 3);
    let one = stage.accepted(Beat {
        pattern: Some("b|new.*|__.*"),
        ..Beat::joining("one", &["a"])
    });
    assert_eq!(one.assigned.unwrap().len(), 4 + 2 + 3);
    let two = stage.accepted(Beat {
        topics: None,
        pattern: Some("(new|.*offsets).*"),
        ..Beat::joining("two", &[])
    });
    assert_eq!((two.epoch, two.assigned), (2, Some(vec![])));
    stage.accepted(Beat::of("one", 1));

    stage.pass(1_000);
    let change = |stage: &mut Stage, name: &str, id, partitions| {
        let before = stage.log.len();
        match partitions {
            0 => drop(stage.topics.0.remove(name)),
            partitions => stage.create_topic(name, id, partitions),
        }
        stage.topics.1 += 1;
        stage.groups.topic_changed(name);
        stage.pass(1_000);
        assert!(stage.log.len() > before, "nothing was computed for {name}");
    };
    change(&mut stage, "a", 1, 5);
    let one = stage.accepted(Beat::of("one", 2));
    assert_eq!((one.epoch, one.assigned.unwrap().len()), (3, 10));
    change(&mut stage, "new", 3, 2);
    assert_eq!(
        stage.accepted(Beat::of("two", 2)).assigned,
        Some(vec![(3, 0), (3, 1)])
    );
    change(&mut stage, "a", 1, 0);
    let one = stage.accepted(Beat::of("one", 3));
    assert!(one.assigned.unwrap().iter().all(|(topic, _)| *topic != 1));
}

#[test]
fn administrators_see_who_has_what() {
    // Proves `ConsumerGroupDescribe`, and that the classic `DescribeGroups` does not find the same
    // group.
    let mut stage = stage();
    stage.accepted(Beat {
        pattern: Some("b"),
        ..Beat::joining("one", &["a"])
    });
    stage.accepted(Beat {
        instance: Some("i"),
        ..Beat::joining("two", &["a"])
    });
    let group = stage.described("group");
    let states = (
        &*group.group_state,
        group.group_epoch,
        group.assignment_epoch,
    );
    assert_eq!(states, ("Reconciling", 2, 2));
    let count = |assignment: &Assignment<'_>| -> usize {
        let topics = assignment.topic_partitions.iter();
        topics.map(|topic| topic.partitions.iter().count()).sum()
    };
    let members: Vec<_> = { group.members.iter() }
        .map(|member| {
            let names = member.subscribed_topic_names.iter().count();
            let regex = member.subscribed_topic_regex.unwrap_or_default();
            let instance = member.instance_id.map(std::borrow::Cow::into_owned);
            let has = (count(&member.assignment), count(&member.target_assignment));
            let who = (member.member_epoch, member.member_type);
            (who, names, regex.into_owned(), instance, has)
        })
        .collect();
    assert_eq!(
        members,
        [
            ((1, 1), 1, "b".to_owned(), None, (6, 3)),
            ((2, 1), 1, String::new(), Some("i".to_owned()), (0, 3)),
        ]
    );
    assert_eq!(
        stage.described("other").error_code,
        ErrorCode::GroupIdNotFound.code()
    );
    for (version, error) in [(5, ErrorCode::None), (6, ErrorCode::GroupIdNotFound)] {
        let ticket = stage.event(version, |groups, caller, _| {
            groups.describe(caller, "group")
        });
        let Some(Answer::Described(described)) = stage.answer(ticket) else {
            panic!("it was not answered");
        };
        assert_eq!(described.group_state, "Dead");
        assert_eq!(described.error_code, error.code());
    }
}

/// The committed offset of a partition; -1 for none.
fn offset_of(stage: &mut Stage, topic: &str, partition: i32) -> i64 {
    stage.fetch(Some((topic, &[partition])), false)[0].offset
}

#[test]
fn a_late_commit_is_not_stored_while_its_partition_has_no_owner() {
    // The first member stays in its epoch, because it must give up more.
    let mut stage = stage();
    stage.accepted(Beat::joining("one", &["a"]));
    stage.accepted(Beat::joining("two", &["a"]));
    let kept = stage.accepted(Beat::of("one", 1)).assigned.unwrap();
    stage.accepted(Beat::joining("three", &["a"]));
    stage.accepted(Beat::joining("four", &["a"]));
    assert_eq!(stage.accepted(Beat::of("one", 1).owning(&kept)).epoch, 1);
    let given = stage.accepted(Beat::of("two", 2)).assigned.unwrap();
    stage.accepted(Beat::of("two", -1));
    let late = stage.commit_in_transaction(7, ("one", 1), ("a", given[0].1, 5));
    assert_eq!(late, ErrorCode::IllegalGeneration);
    for (topic, partition, expected) in [
        ("a", given[0].1, -1),
        ("a", kept[0].1, 5),
        ("a", kept[1].1, 5),
        // The group does not share this topic.
        ("b", 0, 5),
    ] {
        let errors = stage.commit(Commit {
            member: "one",
            generation: 1,
            topic,
            offsets: &[(partition, 5)],
            version: 9,
            ..Commit::default()
        });
        assert_eq!(errors, [ErrorCode::None], "{topic} {partition}");
        let stored = offset_of(&mut stage, topic, partition);
        assert_eq!(stored, expected, "{topic} {partition}");
    }
}

#[test]
fn a_commit_with_a_revoked_partition_stores_the_own_offsets() {
    // Proves that the commit succeeds, that the new owner's offset stays, also in the log, and that
    // a transaction is refused.
    let mut stage = stage();
    stage.accepted(Beat::joining("one", &["a"]));
    stage.accepted(Beat::joining("two", &["a"]));
    let kept = stage.accepted(Beat::of("one", 1)).assigned.unwrap();
    stage.accepted(Beat::of("one", 1).owning(&kept));
    let given = stage.accepted(Beat::of("two", 2)).assigned.unwrap();
    let (kept, given, unread) = (kept[0].1, given[0].1, given[1].1);
    let whole_map = [(given, 3), (kept, 3), (unread, 3)];
    for (member, offsets) in [("two", &[(given, 9)][..]), ("one", &whole_map)] {
        let errors = stage.commit(Commit {
            member,
            generation: 2,
            topic: "a",
            offsets,
            version: 9,
            ..Commit::default()
        });
        assert_eq!(errors, vec![ErrorCode::None; offsets.len()], "{member}");
    }
    let in_transaction = stage.commit_in_transaction(7, ("one", 2), ("a", given, 4));
    assert_eq!(in_transaction, ErrorCode::IllegalGeneration);
    for _ in 0..2 {
        let stored = [kept, given, unread].map(|index| offset_of(&mut stage, "a", index));
        assert_eq!(stored, [3, 9, -1]);
        stage.restart(GroupSettings::default());
    }
}

#[test]
fn offsets_are_committed_for_what_a_member_has() {
    // Proves who may commit. A member may commit in its epoch, or in an earlier one for partitions
    // that it has owned since then (KIP-1251). Non-members may not commit while the group has
    // members.
    let mut stage = stage();
    stage.accepted(Beat::joining("one", &["a"]));
    stage.accepted(Beat::joining("two", &["a"]));
    let kept = stage.accepted(Beat::of("one", 1)).assigned.unwrap();
    stage.accepted(Beat::of("one", 1).owning(&kept));
    let given = stage.accepted(Beat::of("two", 2)).assigned.unwrap();
    let kept = kept[0].1;
    let given = given[0].1;
    for (member, epoch, partition, version, expected) in [
        ("one", 2, kept, 9, ErrorCode::None),
        ("one", 1, kept, 9, ErrorCode::None),
        ("one", 1, given, 9, ErrorCode::StaleMemberEpoch),
        ("one", 3, kept, 9, ErrorCode::StaleMemberEpoch),
        ("one", 2, kept, 8, ErrorCode::UnsupportedVersion),
        ("two", 2, given, 9, ErrorCode::None),
        ("two", 1, given, 9, ErrorCode::StaleMemberEpoch),
        ("three", 2, kept, 9, ErrorCode::UnknownMemberId),
        ("", -1, kept, 9, ErrorCode::UnknownMemberId),
    ] {
        let errors = stage.commit(Commit {
            member,
            generation: epoch,
            topic: "a",
            topic_id: 1,
            offsets: &[(partition, 5)],
            version,
            ..Commit::default()
        });
        assert_eq!(
            errors,
            [expected],
            "{member} {epoch} {partition} v{version}"
        );
    }
    stage.accepted(Beat::of("one", -1));
    stage.accepted(Beat::of("two", -1));
    let anybody = Commit {
        topic: "a",
        ..Commit::default()
    };
    assert_eq!(stage.commit(anybody), [ErrorCode::None]);
}
