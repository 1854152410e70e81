//! Groups that change from one protocol to the other while their members are replaced one by one.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::ListGroupsRequest;
use streambus_proto::wire::Reader;

use super::beat::Beat;
use super::classic::enter;
use super::stage::{MemberJoin, Stage};
use crate::groups::{Answer, GroupSettings, MigrationPolicy, Ticket};

/// A subscription to the topic `a` (`ConsumerProtocolSubscription`, version 0).
const READS_A: &str = "\0\0\0\0\0\x01\0\x01a\0\0\0\0";
/// Two partitions of it each (`ConsumerProtocolAssignment`, version 0).
const FIRST_HALF: &str = "\0\0\0\0\0\x01\0\x01a\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0\0";
const SECOND_HALF: &str = "\0\0\0\0\0\x01\0\x01a\0\0\0\x02\0\0\0\x02\0\0\0\x03\0\0\0\0";

const CLASSIC: MemberJoin<'_> = MemberJoin {
    member: "",
    instance: None,
    protocols: &["range"],
    metadata: READS_A,
    protocol_type: "consumer",
    version: 5,
    session_ms: 10_000,
    rebalance_ms: 60_000,
};

fn settings(policy: MigrationPolicy) -> GroupSettings {
    GroupSettings {
        consumer_assignment_interval: std::time::Duration::ZERO,
        consumer_migration_policy: policy,
        ..GroupSettings::default()
    }
}

/// A topic `a` with four partitions.
fn stage(policy: MigrationPolicy) -> Stage {
    let mut stage = Stage::new(settings(policy));
    stage.create_topic("a", 1, 4);
    stage
}

/// A classic group of two, each with half of the topic.
fn classic_group(stage: &mut Stage) -> [String; 2] {
    let entered = [0, 1].map(|_| enter(stage, CLASSIC));
    stage.pass(6_000);
    let parts = [(&*entered[0].0, FIRST_HALF), (&*entered[1].0, SECOND_HALF)];
    for (id, join) in &entered {
        assert_eq!(stage.joined(*join).generation_id, 1);
        stage.sync(id, 1, &parts);
    }
    entered.map(|(id, _)| id)
}

impl Stage {
    /// The partitions of `a` that a classic member was given.
    fn shared(&mut self, ticket: Ticket) -> Vec<i32> {
        let Some(Answer::Sync(response)) = self.answer(ticket) else {
            panic!("{ticket:?} was not answered");
        };
        assert_eq!(response.error_code, 0);
        let mut reader = Reader::new(&response.assignment);
        assert_eq!(reader.i16(), Ok(0));
        if reader.i32() == Ok(0) {
            return Vec::new();
        }
        assert_eq!(reader.string().as_deref(), Ok("a"));
        reader.array::<i32>(0).unwrap().iter().collect()
    }

    /// A classic member joins again, and asks what it shall have.
    fn rejoin(&mut self, member: &str) -> (i32, Vec<i32>) {
        let joined = self.join(MemberJoin { member, ..CLASSIC });
        let response = self.joined(joined);
        assert_eq!(response.error_code, 0);
        let synced = self.sync(member, response.generation_id, &[]);
        (response.generation_id, self.shared(synced))
    }

    fn group_type(&self) -> String {
        let listing = self.groups.listing(&ListGroupsRequest::default(), None);
        listing.groups[0].group_type.to_string()
    }
}

#[test]
fn classic_members_live_in_a_consumer_group() {
    // Proves the responses that a classic member gets in a group with a consumer-protocol member:
    // its assignment at once, a request to rejoin when it may have more, and errors for its invalid
    // requests.
    let mut stage = stage(MigrationPolicy::Bidirectional);
    stage.accepted(Beat::joining("one", &["a"]));
    let (id, joined) = enter(&mut stage, CLASSIC);
    let response = stage.joined(joined);
    assert_eq!((response.error_code, response.generation_id), (0, 2));
    assert_eq!(response.protocol_name.as_deref(), Some("range"));
    assert!(
        response.leader.is_empty(),
        "the broker assigns, and nobody else"
    );
    let synced = stage.sync(&id, 2, &[]);
    assert_eq!(stage.shared(synced), []);
    assert_eq!(stage.heartbeat(&id, 2, None), ErrorCode::None);

    let kept = stage.accepted(Beat::of("one", 1)).assigned.unwrap();
    assert_eq!(stage.heartbeat(&id, 2, None), ErrorCode::None);
    stage.accepted(Beat::of("one", 1).owning(&kept));
    assert_eq!(
        stage.heartbeat(&id, 2, None),
        ErrorCode::RebalanceInProgress
    );
    let (generation, part) = stage.rejoin(&id);
    let both = [kept.iter().map(|(_, own)| *own).collect(), part].concat();
    assert_eq!((generation, both.len()), (2, 4));
    assert!((0..4).all(|partition| both.contains(&partition)));
    assert_eq!(stage.heartbeat(&id, 2, None), ErrorCode::None);

    assert_eq!(stage.heartbeat(&id, 1, None), ErrorCode::IllegalGeneration);
    assert_eq!(stage.heartbeat("one", 2, None), ErrorCode::UnknownMemberId);
    for refused in [
        MemberJoin {
            protocol_type: "connect",
            ..CLASSIC
        },
        MemberJoin {
            protocols: &["roundrobin"],
            ..CLASSIC
        },
        MemberJoin {
            metadata: "no subscription",
            ..CLASSIC
        },
    ] {
        let joined = stage.join(refused);
        let error = ErrorCode::from_i16(stage.joined(joined).error_code);
        assert_eq!(error, ErrorCode::InconsistentGroupProtocol, "{refused:?}");
    }
    assert_eq!(stage.leave(&[(&id, None)]), [ErrorCode::None]);
    assert_eq!(
        stage.accepted(Beat::of("one", 2)).assigned.unwrap().len(),
        4
    );
}

#[test]
fn a_removed_classic_member_learns_that_it_has_lost_its_partitions() {
    // Version 1 of the subscription, with partition 0 of `a` as its own.
    let metadata = "\0\x01\0\0\0\x01\0\x01a\0\0\0\0\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\0";
    let mut stage = stage(MigrationPolicy::Bidirectional);
    stage.accepted(Beat::joining("one", &["a"]));
    let (id, joined) = enter(&mut stage, CLASSIC);
    assert_eq!(stage.joined(joined).error_code, 0);
    stage.pass(11_000);
    // An old client keeps its partitions after the error, and must still get in.
    for (member, expected) in [(&*id, ErrorCode::UnknownMemberId), ("", ErrorCode::None)] {
        let joined = stage.join(MemberJoin {
            member,
            metadata,
            ..CLASSIC
        });
        assert_eq!(stage.joined(joined).error_code, expected.code());
    }
}

#[test]
fn a_group_changes_over_and_back_with_its_members() {
    // Proves upgrade and downgrade: no member loses a partition before another member needs it, and
    // the log records the group's type at each point.
    let policy = MigrationPolicy::Bidirectional;
    let mut stage = stage(policy);
    let ids = classic_group(&mut stage);
    assert_eq!(stage.group_type(), "classic");

    let new = stage.accepted(Beat::joining("new", &["a"]));
    assert_eq!((new.epoch, new.assigned), (2, Some(vec![])));
    assert_eq!(stage.group_type(), "consumer");
    stage.restart(settings(policy));
    for id in &ids {
        assert_eq!(stage.heartbeat(id, 1, None), ErrorCode::RebalanceInProgress);
    }
    let parts = [0, 1].map(|member| stage.rejoin(&ids[member]));
    let rest: Vec<i32> = (0..4)
        .filter(|partition| !parts.iter().any(|(_, part)| part.contains(partition)))
        .collect();
    assert_eq!(parts.map(|(generation, _)| generation), [2, 2]);
    let new = stage.accepted(Beat::of("new", 2)).assigned.unwrap();
    assert_eq!(new.iter().map(|(_, own)| *own).collect::<Vec<_>>(), rest);

    stage.accepted(Beat::of("new", -1));
    assert_eq!(stage.group_type(), "classic");
    // The partitions of the member that left have no owner yet. The other members keep theirs while
    // they rejoin.
    for id in &ids {
        assert_eq!(stage.heartbeat(id, 2, None), ErrorCode::RebalanceInProgress);
    }
    stage.restart(settings(policy));
    assert_eq!(stage.group_type(), "classic");
}

#[test]
fn groups_change_over_only_as_the_policy_says() {
    // Proves `group.consumer.migration.policy`, and that empty groups may always change.
    use MigrationPolicy::{Bidirectional, Disabled, Downgrade, Upgrade};
    for (policy, upgrades, mixes, downgrades) in [
        (Disabled, false, false, false),
        (Upgrade, true, true, false),
        (Downgrade, false, true, true),
        (Bidirectional, true, true, true),
    ] {
        let mut up = stage(policy);
        let ids = classic_group(&mut up);
        let reported = up.beat(Beat::joining("new", &["a"]));
        assert_eq!(reported.error == ErrorCode::None, upgrades, "{reported:?}");
        if !upgrades {
            assert_eq!(reported.error, ErrorCode::GroupIdNotFound);
            let all = ids.each_ref().map(|id| (&**id, None));
            assert_eq!(up.leave(&all), [ErrorCode::None; 2]);
            up.accepted(Beat::joining("new", &["a"]));
        }
        assert_eq!(up.group_type(), "consumer");

        let mut down = stage(policy);
        down.accepted(Beat::joining("old", &["a"]));
        let joined = down.join(MemberJoin {
            version: 3,
            ..CLASSIC
        });
        let error = ErrorCode::from_i16(down.joined(joined).error_code);
        assert_eq!(error == ErrorCode::None, mixes, "{error}");
        down.accepted(Beat::of("old", -1));
        if mixes {
            assert_eq!(down.group_type() == "classic", downgrades);
        } else {
            enter(&mut down, CLASSIC);
            assert_eq!(down.group_type(), "classic");
            down.restart(settings(policy));
            assert_eq!(down.group_type(), "classic");
        }
    }
}
