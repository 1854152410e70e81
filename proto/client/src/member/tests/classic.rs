//! Members of classic groups.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::join_group_response::JoinGroupResponseMember;
use streambus_proto::messages::{HeartbeatResponse, JoinGroupResponse, SyncGroupResponse};

use super::*;
use crate::member::assignor::Assignor;
use crate::member::subscription::{MemberSubscription, read_assignment, write_assignment};

type Join = JoinGroupRequest<'static>;
type Sync = SyncGroupRequest<'static>;
type Heartbeat = HeartbeatRequest<'static>;

fn member(assignor: Assignor, subscription: Subscription) -> Member {
    let config = MemberConfig {
        protocol: GroupProtocol::Classic(assignor),
        ..MemberConfig::new("g", subscription)
    };
    Member::new(config, 1).unwrap()
}

fn of_topic() -> Subscription {
    Subscription::Topics(vec!["t".to_owned()])
}

/// What the next request to join says that the member has.
fn joins(member: &mut Member, now_ms: u64) -> (String, Vec<TopicPartition>) {
    let Step::Ask(GroupRequest::Join(request)) = member.next(now_ms) else {
        panic!("the member does not join");
    };
    let protocol = request.protocols.iter().next().unwrap();
    let subscription = MemberSubscription::read(&protocol.metadata).unwrap();
    assert_eq!(subscription.topics, ["t"]);
    (request.member_id.into_owned(), subscription.owned)
}

/// The answer to the member `m`, which leads the group if `others` names all other members.
fn joined(generation: i32, others: Option<&[&'static str]>) -> JoinGroupResponse<'static> {
    let subscription = MemberSubscription {
        topics: vec!["t".to_owned()],
        ..MemberSubscription::default()
    };
    let of = |id: &'static str| JoinGroupResponseMember {
        member_id: id.into(),
        metadata: subscription.write().into(),
        ..Default::default()
    };
    let members = others.map(|others| others.iter().copied().chain(["m"]).map(of).collect());
    JoinGroupResponse {
        generation_id: generation,
        leader: if others.is_some() { "m" } else { "n" }.into(),
        member_id: "m".into(),
        members: members.unwrap_or_default(),
        ..Default::default()
    }
}

fn synced(partitions: &[i32]) -> SyncGroupResponse<'static> {
    SyncGroupResponse {
        assignment: write_assignment(&of_t(partitions)).into(),
        ..Default::default()
    }
}

/// Joins a generation and gets these partitions.
fn enter(member: &mut Member, generation: i32, partitions: &[i32]) {
    member
        .answered::<Join>(&joined(generation, None), 0)
        .unwrap();
    assert!(matches!(member.next(0), Step::Ask(GroupRequest::Sync(_))));
    member.answered::<Sync>(&synced(partitions), 0).unwrap();
}

fn beat(member: &mut Member, code: ErrorCode) -> Result<(), GroupError> {
    let response = HeartbeatResponse {
        error_code: code.code(),
        ..Default::default()
    };
    member.answered::<Heartbeat>(&response, 0)
}

#[test]
fn a_member_joins_under_the_id_that_it_gets_and_stays() {
    // Proves KIP-394, and that heartbeats come in time.
    let mut member = member(Assignor::Range, of_topic());
    assert_eq!(joins(&mut member, 0), (String::new(), vec![]));
    assert_eq!(member.farewell(), None);
    let named = JoinGroupResponse {
        error_code: ErrorCode::MemberIdRequired.code(),
        member_id: "m".into(),
        ..Default::default()
    };
    member.answered::<Join>(&named, 0).unwrap();
    assert_eq!(joins(&mut member, 0), ("m".to_owned(), vec![]));
    assert!(matches!(member.farewell(), Some(Farewell::Classic(_))));
    enter(&mut member, 1, &[1, 3]);
    assert_eq!(member.next(0), Step::Assign(of_t(&[1, 3])));
    for _ in 0..2 {
        assert!(matches!(
            member.next(0),
            Step::Ask(GroupRequest::Heartbeat(_))
        ));
        beat(&mut member, ErrorCode::None).unwrap();
        assert_eq!(member.next(0), Step::Wait(3_000));
        member.hurry();
    }
    let metadata = member.metadata();
    assert_eq!((&*metadata.member_id, metadata.generation), ("m", 1));
}

#[test]
fn the_leader_assigns_what_exists() {
    // Proves that it looks up the topics of all members, and joins again once there are more
    // partitions.
    let mut member = member(Assignor::Range, of_topic());
    member
        .answered::<Join>(&joined(1, Some(&["n"])), 0)
        .unwrap();
    assert_eq!(member.next(0), Step::LookUp(Some(vec!["t".to_owned()])));
    member.learn(std::iter::once(&topic()), 0);
    let Step::Ask(GroupRequest::Sync(request)) = member.next(0) else {
        panic!("the leader does not assign");
    };
    let parts: Vec<_> = { request.assignments.iter() }
        .map(|part| {
            (
                part.member_id.into_owned(),
                read_assignment(&part.assignment).unwrap(),
            )
        })
        .collect();
    let expected = [("m", &[0, 1]), ("n", &[2, 3])];
    assert_eq!(parts, expected.map(|(id, own)| (id.to_owned(), of_t(own))));
    member.answered::<Sync>(&synced(&[0, 1]), 0).unwrap();
    assert_eq!(member.next(0), Step::Assign(of_t(&[0, 1])));
    let later = 40_000;
    let mut larger = topic();
    for (sizes, rejoins) in [(4, false), (5, true)] {
        assert!(matches!(member.next(later), Step::LookUp(Some(_))));
        let partition = larger.partitions[&0].clone();
        larger.partitions.insert(sizes - 1, partition);
        member.learn(std::iter::once(&larger), later);
        let next = member.next(later);
        assert_eq!(next == Step::Revoke(of_t(&[0, 1])), rejoins, "{next:?}");
        member.hurry();
        if !rejoins {
            assert!(matches!(next, Step::Ask(GroupRequest::Heartbeat(_))));
            assert!(matches!(member.next(later + 40_000), Step::LookUp(_)));
            member.learn(std::iter::once(&larger), 0);
        }
    }
}

#[test]
fn members_give_up_partitions_as_their_assignor_wants() {
    // Proves: with an eager one all before they join, with a cooperative one only what others get,
    // and then they join again.
    let mut eager = member(Assignor::Range, of_topic());
    enter(&mut eager, 1, &[0, 1]);
    eager.next(0);
    beat(&mut eager, ErrorCode::RebalanceInProgress).unwrap();
    assert_eq!(eager.next(0), Step::Revoke(of_t(&[0, 1])));
    assert_eq!(joins(&mut eager, 0).1, []);

    let mut cooperative = member(Assignor::CooperativeSticky, of_topic());
    enter(&mut cooperative, 1, &[0, 1]);
    cooperative.next(0);
    beat(&mut cooperative, ErrorCode::RebalanceInProgress).unwrap();
    assert_eq!(joins(&mut cooperative, 0).1, of_t(&[0, 1]));
    enter(&mut cooperative, 2, &[0]);
    assert_eq!(cooperative.next(0), Step::Revoke(of_t(&[1])));
    assert_eq!(joins(&mut cooperative, 0).1, of_t(&[0]));
    enter(&mut cooperative, 3, &[0]);
    assert!(matches!(cooperative.next(0), Step::Wait(_)));
}

#[test]
fn a_replaced_member_loses_its_partitions_and_joins_again() {
    // Proves which errors mean that, and that others are for the owner.
    use ErrorCode as E;
    for (code, id) in [(E::UnknownMemberId, ""), (E::IllegalGeneration, "m")] {
        let mut member = member(Assignor::CooperativeSticky, of_topic());
        enter(&mut member, 1, &[2]);
        member.next(0);
        beat(&mut member, code).unwrap();
        assert_eq!(member.next(0), Step::Lose(of_t(&[2])), "{code}");
        assert!(!member.has_joined());
        assert_eq!(joins(&mut member, RETRY_PAUSE_MS), (id.to_owned(), vec![]));
    }
    let mut member = member(Assignor::Range, of_topic());
    enter(&mut member, 1, &[2]);
    let moved = beat(&mut member, E::NotCoordinator);
    assert_eq!(moved, Err(GroupError::Retriable(E::NotCoordinator)));
    let refused = beat(&mut member, E::GroupAuthorizationFailed);
    assert!(matches!(refused, Err(GroupError::Refused(_))));
}

#[test]
fn a_pattern_finds_topics_that_are_created_later() {
    // Proves that it matches whole names, and no internal topics.
    let mut member = member(Assignor::Range, Subscription::Pattern("t|__.*".to_owned()));
    assert_eq!(member.next(0), Step::LookUp(None));
    member.learn(std::iter::empty(), 0);
    assert!(matches!(member.next(0), Step::Ask(GroupRequest::Join(_))));
    enter(&mut member, 1, &[]);
    assert_eq!(member.next(30_000), Step::LookUp(None));
    let other = |name: &str, is_internal| Topic {
        name: name.into(),
        is_internal,
        ..topic()
    };
    let topics = [topic(), other("tt", false), other("__offsets", true)];
    member.learn(topics.iter(), 30_000);
    assert_eq!(joins(&mut member, 30_000).1, []);
    let config = MemberConfig {
        protocol: GroupProtocol::Classic(Assignor::Range),
        ..MemberConfig::new("g", Subscription::Pattern("(".to_owned()))
    };
    assert!(matches!(
        Member::new(config, 1),
        Err(GroupError::Refused(_))
    ));
}

#[test]
fn offsets_go_with_the_generation_that_assigned_their_partitions() {
    let mut member = member(Assignor::CooperativeSticky, of_topic());
    enter(&mut member, 1, &[0]);
    assert_eq!(member.next(0), Step::Assign(of_t(&[0])));
    beat(&mut member, ErrorCode::RebalanceInProgress).unwrap();
    member.answered::<Join>(&joined(2, None), 0).unwrap();
    assert_eq!(member.metadata().generation, 1);
    member.answered::<Sync>(&synced(&[0]), 0).unwrap();
    assert_eq!(member.metadata().generation, 2);
}
