//! Static members, members that fail in the middle of a rebalance, and full groups.

use streambus_proto::error_code::ErrorCode;

use super::classic::{enter, names, settled};
use super::stage::{MemberJoin, Stage};
use crate::groups::GroupSettings;

fn stage() -> Stage {
    Stage::new(GroupSettings::default())
}

/// A static member, as it starts: it has no id.
fn named(instance: &str) -> MemberJoin<'_> {
    MemberJoin {
        instance: Some(instance),
        version: 9,
        ..MemberJoin::default()
    }
}

/// Two static members, `a` the leader, with the assignments `0` and `1`. Returns their ids.
fn two_static(stage: &mut Stage) -> [String; 2] {
    let tickets = ["a", "b"].map(|instance| stage.join(named(instance)));
    stage.pass(6_000);
    let ids = tickets.map(|ticket| stage.joined(ticket).member_id.into_owned());
    let parts = [(&*ids[0], "0"), (&*ids[1], "1")];
    for id in ids.iter().rev() {
        stage.sync(id, 1, &parts);
    }
    ids
}

#[test]
fn a_static_member_that_starts_again_gets_its_part_back() {
    // Proves KIP-345: no other member notices, the old id is fenced, the leader is asked to keep
    // the assignment (KIP-814), and the new id survives a restart of the coordinator.
    for (instance, place) in [("a", 0), ("b", 1)] {
        let mut stage = stage();
        let ids = two_static(&mut stage);
        let ticket = stage.join(named(instance));
        let response = stage.joined(ticket);
        assert_eq!((response.error_code, response.generation_id), (0, 1));
        let id = response.member_id.clone().into_owned();
        assert_ne!(id, ids[place]);
        assert_eq!(response.skip_assignment, place == 0);
        assert_eq!(names(&response).len(), if place == 0 { 2 } else { 0 });
        stage.restart(GroupSettings::default());
        let ticket = stage.sync(&id, 1, &[]);
        assert_eq!(stage.synced(ticket), (ErrorCode::None, place.to_string()));
        assert_eq!(
            stage.heartbeat(&ids[place], 1, Some(instance)),
            ErrorCode::FencedInstanceId
        );
        assert_eq!(stage.heartbeat(&ids[1 - place], 1, None), ErrorCode::None);
    }
}

#[test]
fn an_older_leader_is_kept_from_assigning_in_a_stable_group() {
    // Proves that versions before 9 get another member as leader instead of `skip_assignment`.
    let mut stage = stage();
    let ids = two_static(&mut stage);
    let ticket = stage.join(MemberJoin {
        version: 8,
        ..named("a")
    });
    let response = stage.joined(ticket);
    assert_eq!(*response.leader, *ids[0]);
    assert_ne!(response.member_id, response.leader);
    assert_eq!(names(&response), [""; 0]);
}

#[test]
fn a_static_member_with_another_strategy_makes_all_join() {
    // Proves that a replaced member does not bring a group out of step with the protocol it chose.
    let mut stage = stage();
    let both = MemberJoin {
        protocols: &["range", "sticky"],
        ..named("a")
    };
    let first = stage.join(both);
    stage.pass(3_000);
    let old = stage.joined(first).member_id.into_owned();
    stage.sync(&old, 1, &[(&old, "0")]);
    let ticket = stage.join(MemberJoin {
        protocols: &["sticky"],
        ..named("a")
    });
    let response = stage.joined(ticket);
    assert_eq!((response.error_code, response.generation_id), (0, 2));
    assert_eq!(response.protocol_name.as_deref(), Some("sticky"));
}

#[test]
fn a_static_member_may_be_away_during_a_rebalance() {
    // Proves that an absent static member keeps its place when others join, until it fails to ask
    // for its assignment in time.
    let mut stage = stage();
    let ids = two_static(&mut stage);
    let (_, newcomer) = enter(&mut stage, MemberJoin::default());
    let leader = stage.join(MemberJoin {
        member: &ids[0],
        session_ms: 1_800_000,
        ..named("a")
    });
    for _ in 0..7 {
        assert!(stage.answer(newcomer).is_none(), "b has not joined");
        assert_eq!(
            stage.heartbeat(&ids[1], 1, Some("b")),
            ErrorCode::RebalanceInProgress
        );
        stage.pass(9_000);
    }
    let response = stage.joined(leader);
    assert_eq!(names(&response).len(), 3);
    assert_eq!(response.generation_id, 2);
}

#[test]
fn a_dynamic_member_that_only_sends_heartbeats_is_removed_at_the_rebalance_timeout() {
    let mut stage = stage();
    let (ids, generation) = settled(&mut stage, 1);
    let (newcomer, ticket) = enter(&mut stage, MemberJoin::default());
    for _ in 0..7 {
        assert!(stage.answer(ticket).is_none(), "the first has not joined");
        let error = stage.heartbeat(&ids[0], generation, None);
        assert_eq!(error, ErrorCode::RebalanceInProgress);
        stage.pass(9_000);
    }
    let response = stage.joined(ticket);
    assert_eq!(*response.leader, *newcomer);
    assert_eq!(names(&response).len(), 1);
    let error = stage.heartbeat(&ids[0], generation, None);
    assert_eq!(error, ErrorCode::UnknownMemberId);
}

#[test]
fn members_that_never_ask_for_their_assignment_are_removed() {
    // Proves that the leader is one of them: a group whose leader hangs goes on with another one.
    let mut stage = stage();
    let joined = [(); 2].map(|()| enter(&mut stage, MemberJoin::default()));
    stage.pass(6_000);
    let [(leader, first), (other, second)] = joined;
    assert_eq!(*stage.joined(first).leader, *leader);
    stage.joined(second);
    let waiting = stage.sync(&other, 1, &[]);
    for _ in 0..7 {
        assert!(stage.answer(waiting).is_none());
        assert_eq!(stage.heartbeat(&leader, 1, None), ErrorCode::None);
        stage.pass(9_000);
    }
    assert_eq!(stage.synced(waiting).0, ErrorCode::RebalanceInProgress);
    let again = stage.join(MemberJoin {
        member: &other,
        ..MemberJoin::default()
    });
    let response = stage.joined(again);
    assert_eq!((&*response.leader, response.generation_id), (&*other, 2));
}

#[test]
fn who_repeats_a_request_gets_one_answer() {
    // Proves that a client which gives up waiting and asks again is answered once, and that its
    // first request is answered immediately.
    let mut stage = stage();
    let (member, first) = enter(&mut stage, MemberJoin::default());
    let joining = MemberJoin {
        member: &member,
        ..MemberJoin::default()
    };
    let second = stage.join(joining);
    assert_eq!(
        stage.joined(first).error_code,
        ErrorCode::RebalanceInProgress.code()
    );
    stage.pass(3_000);
    assert_eq!(stage.joined(second).error_code, 0);
    // The answer was lost: with the same metadata there is no new generation.
    let third = stage.join(joining);
    assert_eq!(stage.joined(third).generation_id, 1);
    let fourth = stage.join(MemberJoin {
        metadata: "changed",
        ..joining
    });
    assert_eq!(stage.joined(fourth).generation_id, 2);
}

#[test]
fn a_client_that_is_gone_is_not_answered() {
    // Proves that the client's member still counts, because it may come back, and that the other
    // members are not delayed.
    let mut stage = stage();
    let (gone, lost) = enter(&mut stage, MemberJoin::default());
    let (_, stays) = enter(&mut stage, MemberJoin::default());
    stage.groups.forget("group", lost);
    stage.pass(6_000);
    assert_eq!(stage.joined(stays).error_code, 0);
    assert!(stage.answer(lost).is_none());
    assert_eq!(stage.heartbeat(&gone, 1, None), ErrorCode::None);
}

#[test]
fn who_waits_hears_when_the_coordinator_moves() {
    // Proves that both kinds of waiting requests are answered, so no client has to wait for its own
    // timeout.
    let mut stage = stage();
    let joined = [(); 2].map(|()| enter(&mut stage, MemberJoin::default()));
    stage.pass(6_000);
    let syncing = stage.sync(&joined[1].0, 1, &[]);
    assert!(stage.answer(syncing).is_none());
    assert_eq!(stage.resign(), [syncing]);
    let (_, joining) = enter(&mut stage, MemberJoin::default());
    assert_eq!(stage.resign(), [joining]);
}

#[test]
fn ids_that_are_never_used_hold_nobody_up_for_long() {
    // Proves that a rebalance waits for a member that was given an id, but no longer than its
    // session timeout.
    let mut stage = stage();
    let (members, generation) = settled(&mut stage, 1);
    stage.new_id(MemberJoin::default());
    let ticket = stage.join(MemberJoin {
        member: &members[0],
        ..MemberJoin::default()
    });
    stage.pass(9_999);
    assert!(stage.answer(ticket).is_none());
    stage.pass(1);
    assert_eq!(stage.joined(ticket).generation_id, generation + 1);
}

#[test]
fn members_leave_together_or_by_name() {
    // Proves that each member in a batch gets its own error code, that an administrator can name a
    // static member by its instance id alone, and that an empty group keeps its generation.
    let mut stage = stage();
    let ids = two_static(&mut stage);
    assert_eq!(
        stage.leave(&[("", Some("a")), ("who", None), (&ids[1], Some("a"))]),
        [
            ErrorCode::None,
            ErrorCode::UnknownMemberId,
            ErrorCode::UnknownMemberId
        ]
    );
    assert_eq!(
        stage.heartbeat(&ids[1], 1, None),
        ErrorCode::RebalanceInProgress
    );
    assert_eq!(stage.leave(&[(&ids[1], None)]), [ErrorCode::None]);
    assert_eq!(
        stage.heartbeat(&ids[1], 2, None),
        ErrorCode::UnknownMemberId
    );
    stage.restart(GroupSettings::default());
    let (_, ticket) = enter(&mut stage, MemberJoin::default());
    stage.pass(3_000);
    assert_eq!(stage.joined(ticket).generation_id, 3);
}

#[test]
fn a_full_group_takes_nobody_in() {
    // Proves `group.max.size`, and that a lowered limit rejects the last member to rejoin.
    let of = |max_size| GroupSettings {
        max_size,
        ..GroupSettings::default()
    };
    let mut stage = Stage::new(of(2));
    let (members, _) = settled(&mut stage, 2);
    let full = ErrorCode::GroupMaxSizeReached.code();
    let ticket = stage.join(MemberJoin::default());
    assert_eq!(stage.joined(ticket).error_code, full);
    stage.restart(of(1));
    stage.pass(0);
    let [stays, goes] = [&members[1], &members[0]].map(|member| {
        stage.join(MemberJoin {
            member,
            ..MemberJoin::default()
        })
    });
    assert_eq!(stage.joined(goes).error_code, full);
    let response = stage.joined(stays);
    assert_eq!(names(&response), [members[1].clone()]);
}
