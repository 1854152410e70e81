//! Groups of the classic protocol. Each test is a history of requests with the answers of Kafka
//! 4.3.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{JoinGroupResponse, SyncGroupRequest};

use super::stage::{MemberJoin, Stage};
use crate::groups::{GroupSettings, Ticket};

const OK: i16 = 0;

fn stage() -> Stage {
    Stage::new(GroupSettings::default())
}

/// Joins a member under the id that it is given. Returns the id and the request that waits.
pub(crate) fn enter(stage: &mut Stage, joining: MemberJoin<'_>) -> (String, Ticket) {
    let member = stage.new_id(joining);
    let ticket = stage.join(MemberJoin {
        member: &member,
        ..joining
    });
    (member, ticket)
}

/// A group whose members all have an assignment: `0` the first, `1` the second, and so on.
pub(crate) fn settled(stage: &mut Stage, count: usize) -> (Vec<String>, i32) {
    let joined: Vec<_> = (0..count)
        .map(|_| enter(stage, MemberJoin::default()))
        .collect();
    stage.pass(10_000);
    let mut generation = 0;
    for (_, ticket) in &joined {
        let response = stage.joined(*ticket);
        assert_eq!(response.error_code, OK);
        generation = response.generation_id;
    }
    let members: Vec<String> = joined.into_iter().map(|(member, _)| member).collect();
    let names: Vec<String> = (0..count).map(|place| place.to_string()).collect();
    let parts: Vec<_> = members
        .iter()
        .zip(&names)
        .map(|(m, part)| (m.as_str(), part.as_str()))
        .collect();
    for member in members.iter().rev() {
        let ticket = stage.sync(member, generation, &parts);
        if *member == members[0] {
            assert_eq!(stage.synced(ticket).0, ErrorCode::None);
        }
    }
    (members, generation)
}

pub(crate) fn names(response: &JoinGroupResponse<'_>) -> Vec<String> {
    response
        .members
        .iter()
        .map(|member| member.member_id.into_owned())
        .collect()
}

#[test]
fn members_join_and_share_what_the_leader_assigns() {
    // Proves how a new group forms: a member first gets an id (KIP-394), the group waits for
    // others, and one leader learns of all members. Each member gets its assignment, whether it
    // asked before or after the leader sent it.
    let mut stage = stage();
    let (first, first_join) = enter(&mut stage, MemberJoin::default());
    stage.pass(2_000);
    let (second, second_join) = enter(&mut stage, MemberJoin::default());
    stage.pass(3_999);
    assert!(
        stage.answer(first_join).is_none(),
        "a member came: the delay is extended once"
    );
    stage.pass(1);
    let to_first = stage.joined(first_join);
    let to_second = stage.joined(second_join);
    assert_eq!((to_first.error_code, to_second.error_code), (OK, OK));
    assert_eq!((to_first.generation_id, to_second.generation_id), (1, 1));
    assert_eq!((&*to_first.leader, &*to_second.leader), (&*first, &*first));
    assert_eq!(to_first.protocol_name.as_deref(), Some("range"));
    assert_eq!(names(&to_first), [first.clone(), second.clone()]);
    assert_eq!(names(&to_second), [""; 0]);

    let early = stage.sync(&second, 1, &[]);
    assert!(
        stage.answer(early).is_none(),
        "the leader has assigned nothing yet"
    );
    let leader = stage.sync(&first, 1, &[(&first, "a"), (&second, "b")]);
    assert_eq!(stage.synced(leader), (ErrorCode::None, "a".into()));
    assert_eq!(stage.synced(early), (ErrorCode::None, "b".into()));
    let late = stage.sync(&second, 1, &[]);
    assert_eq!(stage.synced(late), (ErrorCode::None, "b".into()));
    assert_eq!(stage.heartbeat(&second, 1, None), ErrorCode::None);
}

#[test]
fn a_sync_names_its_protocol_from_version_5_on() {
    // Proves that the protocol is checked before anything else, and that older clients need not
    // name it.
    let mut stage = stage();
    let request = SyncGroupRequest {
        group_id: "none".into(),
        ..SyncGroupRequest::default()
    };
    let mut sync = |version| {
        let ticket = stage.event(version, |groups, caller, context| {
            groups.sync(caller, &request, context)
        });
        stage.synced(ticket).0
    };
    assert_eq!(sync(5), ErrorCode::InconsistentGroupProtocol);
    assert_eq!(sync(4), ErrorCode::UnknownMemberId);
}

#[test]
fn members_that_do_not_fit_are_turned_away() {
    // Proves the error for each way in which a member can't join a settled group.
    let mut stage = stage();
    settled(&mut stage, 2);
    let mut join = |joining| {
        let ticket = stage.join(joining);
        ErrorCode::from_i16(stage.joined(ticket).error_code)
    };
    let joining = MemberJoin::default();
    assert_eq!(
        join(MemberJoin {
            member: "who",
            ..joining
        }),
        ErrorCode::UnknownMemberId
    );
    assert_eq!(
        join(MemberJoin {
            protocol_type: "connect",
            ..joining
        }),
        ErrorCode::InconsistentGroupProtocol
    );
    assert_eq!(
        join(MemberJoin {
            protocols: &["sticky"],
            ..joining
        }),
        ErrorCode::InconsistentGroupProtocol
    );
    assert_eq!(
        join(MemberJoin {
            session_ms: 5_999,
            ..joining
        }),
        ErrorCode::InvalidSessionTimeout
    );
    assert_eq!(
        join(MemberJoin {
            session_ms: 1_800_001,
            ..joining
        }),
        ErrorCode::InvalidSessionTimeout
    );
    assert_eq!(
        join(MemberJoin {
            session_ms: -1,
            ..joining
        }),
        ErrorCode::InvalidSessionTimeout
    );
}

#[test]
fn strangers_and_members_of_the_past_are_refused() {
    // Proves the errors for unknown members and wrong generations, and that such requests change
    // nothing.
    let mut stage = stage();
    let (members, generation) = settled(&mut stage, 2);
    let one = members[0].as_str();
    assert_eq!(
        stage.heartbeat(one, generation + 1, None),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(
        stage.heartbeat("who", generation, None),
        ErrorCode::UnknownMemberId
    );
    assert_eq!(
        stage.heartbeat(one, generation, Some("static")),
        ErrorCode::UnknownMemberId
    );
    for (member, generation, error) in [
        ("who", generation, ErrorCode::UnknownMemberId),
        (one, generation - 1, ErrorCode::IllegalGeneration),
    ] {
        let ticket = stage.sync(member, generation, &[]);
        assert_eq!(stage.synced(ticket).0, error);
    }
    assert_eq!(
        stage.leave(&[("who", None), ("", Some("nobody")), ("", None)]),
        [ErrorCode::UnknownMemberId; 3]
    );
    assert_eq!(
        stage.heartbeat(one, generation, None),
        ErrorCode::None,
        "nothing has changed"
    );
}

#[test]
fn a_lost_member_makes_the_others_share_its_part() {
    // Proves that a session expires after a whole timeout of silence, and not before. The other
    // members are asked to rejoin and wait for nobody else.
    let mut stage = stage();
    let (members, generation) = settled(&mut stage, 2);
    stage.pass(9_000);
    assert_eq!(
        stage.heartbeat(&members[1], generation, None),
        ErrorCode::None
    );
    stage.pass(999);
    assert_eq!(
        stage.heartbeat(&members[1], generation, None),
        ErrorCode::None
    );
    stage.pass(1);
    assert_eq!(
        stage.heartbeat(&members[1], generation, None),
        ErrorCode::RebalanceInProgress
    );
    assert_eq!(
        stage.heartbeat(&members[0], generation, None),
        ErrorCode::UnknownMemberId
    );
    let ticket = stage.join(MemberJoin {
        member: &members[1],
        ..MemberJoin::default()
    });
    let response = stage.joined(ticket);
    assert_eq!(
        (response.error_code, response.generation_id),
        (OK, generation + 1)
    );
    assert_eq!(*response.leader, *members[1], "the leader was lost");
}

#[test]
fn the_silence_of_a_member_counts_at_the_next_coordinator_until_it_is_heard() {
    // A session lasts 10 s. The second member is silent for 6 s at each of two coordinators.
    for (is_heard_between, expected) in [
        (false, ErrorCode::RebalanceInProgress),
        (true, ErrorCode::None),
    ] {
        let mut stage = stage();
        let (members, generation) = settled(&mut stage, 2);
        for is_first in [true, false] {
            stage.restart(GroupSettings::default());
            stage.pass(2_000);
            let beat = stage.heartbeat(&members[0], generation, None);
            assert_eq!(beat, ErrorCode::None);
            stage.pass(4_000);
            if is_first && is_heard_between {
                stage.heartbeat(&members[1], generation, None);
            }
        }
        let beat = stage.heartbeat(&members[0], generation, None);
        assert_eq!(beat, expected, "{is_heard_between}");
    }
}

#[test]
fn a_coordinator_that_starts_again_knows_its_settled_groups() {
    // Proves that replaying a group's records restores the group with its assignments, and that
    // each member then has a whole session timeout to send a heartbeat.
    let mut stage = stage();
    let (members, generation) = settled(&mut stage, 2);
    stage.restart(GroupSettings::default());
    stage.pass(9_999);
    for (place, member) in members.iter().enumerate() {
        assert_eq!(stage.heartbeat(member, generation, None), ErrorCode::None);
        let ticket = stage.sync(member, generation, &[]);
        assert_eq!(stage.synced(ticket), (ErrorCode::None, place.to_string()));
    }
    stage.pass(10_000);
    assert_eq!(
        stage.heartbeat(&members[0], generation, None),
        ErrorCode::UnknownMemberId
    );
}
