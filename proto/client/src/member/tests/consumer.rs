//! Members of the consumer protocol.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::ConsumerGroupHeartbeatResponse;
use streambus_proto::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};

use super::*;

type Heartbeat = ConsumerGroupHeartbeatRequest<'static>;

fn member() -> Member {
    let topics = Subscription::Topics(vec!["t".to_owned()]);
    Member::new(MemberConfig::new("g", topics), 1).unwrap()
}

fn reported(epoch: i32, partitions: Option<&[i32]>) -> ConsumerGroupHeartbeatResponse<'static> {
    let assignment = partitions.map(|partitions| Assignment {
        topic_partitions: vec![TopicPartitions {
            topic_id: ID,
            partitions: partitions.to_vec().into(),
        }]
        .into(),
    });
    ConsumerGroupHeartbeatResponse {
        member_epoch: epoch,
        heartbeat_interval_ms: 1_000,
        assignment,
        ..Default::default()
    }
}

/// The epoch and the partitions of the next heartbeat.
fn heartbeat(member: &mut Member, now_ms: u64) -> (i32, Vec<i32>) {
    let Step::Ask(GroupRequest::ConsumerHeartbeat(request)) = member.next(now_ms) else {
        panic!("no heartbeat is due");
    };
    let topics = request.topic_partitions.unwrap();
    let partitions = topics.iter().flat_map(|topic| {
        let partitions: Vec<i32> = topic.partitions.iter().collect();
        partitions
    });
    (request.member_epoch, partitions.collect())
}

#[test]
fn a_member_reads_what_it_is_assigned() {
    // Proves: the member looks up names once, gives partitions up before it takes others, reports
    // each change at once, and then waits for the interval that the coordinator set.
    let mut member = member();
    assert_eq!(heartbeat(&mut member, 0), (0, vec![]));
    member
        .answered::<Heartbeat>(&reported(3, Some(&[0, 2])), 10)
        .unwrap();
    assert_eq!(member.next(10), Step::LookUp(Some(vec!["t".to_owned()])));
    member.learn(std::iter::once(&topic()), 0);
    assert_eq!(member.next(10), Step::Assign(of_t(&[0, 2])));
    assert_eq!(heartbeat(&mut member, 10), (3, vec![0, 2]));
    member
        .answered::<Heartbeat>(&reported(4, Some(&[1, 2])), 20)
        .unwrap();
    assert_eq!(member.next(20), Step::Revoke(of_t(&[0])));
    assert_eq!(member.next(20), Step::Assign(of_t(&[1])));
    for (at, again) in [(20, Some(&[2, 1][..])), (2_000, None)] {
        assert_eq!(heartbeat(&mut member, at), (4, vec![1, 2]));
        member
            .answered::<Heartbeat>(&reported(4, again), at)
            .unwrap();
        assert_eq!(member.next(at), Step::Wait(at + 1_000));
    }
}

#[test]
fn a_fenced_member_loses_its_partitions_and_joins_again() {
    // Proves that the member keeps its id, and that other errors change nothing and are
    // distinguished.
    use ErrorCode as E;
    let retriable = |code| Err(GroupError::Retriable(code));
    let refused = |code| {
        let message = None;
        Err(GroupError::Refused(crate::error::Refusal { code, message }))
    };
    let table = [
        (E::FencedMemberEpoch, Ok(())),
        (E::UnknownMemberId, Ok(())),
        (E::NotCoordinator, retriable(E::NotCoordinator)),
        (
            E::CoordinatorLoadInProgress,
            retriable(E::CoordinatorLoadInProgress),
        ),
        (E::GroupMaxSizeReached, refused(E::GroupMaxSizeReached)),
    ];
    for (code, expected) in table {
        let mut member = member();
        let id = member.metadata().member_id;
        member
            .answered::<Heartbeat>(&reported(3, Some(&[1])), 0)
            .unwrap();
        member.next(0);
        member.learn(std::iter::once(&topic()), 0);
        member.next(0);
        let refusal = ConsumerGroupHeartbeatResponse {
            error_code: code.code(),
            ..Default::default()
        };
        let is_fenced = expected.is_ok();
        assert_eq!(
            member.answered::<Heartbeat>(&refusal, 0),
            expected,
            "{code}"
        );
        if is_fenced {
            assert_eq!(member.next(0), Step::Lose(of_t(&[1])));
        }
        assert_eq!(member.next(0), Step::Wait(RETRY_PAUSE_MS));
        let expected = if is_fenced { (0, vec![]) } else { (3, vec![1]) };
        assert_eq!(heartbeat(&mut member, RETRY_PAUSE_MS), expected);
        assert_eq!(member.metadata().member_id, id);
    }
}
