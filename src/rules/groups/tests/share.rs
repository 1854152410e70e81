//! Share groups at their coordinator.

use streambus_proto::error_code::ErrorCode::{
    self, FencedLeaderEpoch, FencedMemberEpoch, FencedStateEpoch, GroupIdNotFound,
    GroupMaxSizeReached, InconsistentGroupProtocol, InvalidRequest, NonEmptyGroup, UnknownMemberId,
};
use streambus_proto::ids::TopicId;
use streambus_proto::messages::import_share_progress_request::{ImportedPartition, ImportedTopic};
use streambus_proto::messages::sync_share_progress_request::SyncedPartition;
use streambus_proto::messages::{
    ImportShareProgressRequest, ImportShareProgressResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, SyncShareProgressRequest, SyncShareProgressResponse,
};
use streambus_proto::share::ShareProgress;

use super::log::LogEntry;
use super::stage::{MemberJoin, Stage};
use crate::groups::GroupSettings;

fn checked(code: i16) -> Result<(), ErrorCode> {
    if code == 0 {
        Ok(())
    } else {
        Err(ErrorCode::from_i16(code))
    }
}

impl Stage {
    /// A group with the member `a`, and a topic of two partitions.
    fn sharing() -> Stage {
        let mut stage = Stage::new(GroupSettings::default());
        stage.create_topic("t", b't', 2);
        assert_eq!(stage.share_beat("a", 0), Ok((1, Some(2))));
        stage
    }

    /// The member's epoch, and the number of its partitions if the response has them.
    fn share_beat(
        &mut self,
        member: &str,
        member_epoch: i32,
    ) -> Result<(i32, Option<usize>), ErrorCode> {
        let request = ShareGroupHeartbeatRequest {
            group_id: "group".into(),
            member_id: member.into(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: (member_epoch == 0).then(|| vec!["t".into()].into()),
        };
        let ticket = self.event(1, |groups, caller, context| {
            groups.share_heartbeat((caller, "group", context), &request)
        });
        let response = ShareGroupHeartbeatResponse::try_from(self.answer(ticket).unwrap()).unwrap();
        let count = response.assignment.map(|it| {
            it.topic_partitions
                .iter()
                .map(|topic| topic.partitions.len())
                .sum()
        });
        checked(response.error_code).map(|()| (response.member_epoch, count))
    }

    /// The leader of an epoch stores that it has come up to `sequence`. With 0 it opens partition
    /// 1, and learns how far the group has come.
    fn share_sync(&mut self, leader_epoch: i32, sequence: i64) -> Result<Option<i64>, ErrorCode> {
        let partition = SyncedPartition {
            topic_id: TopicId([b't'; 16]),
            partition_index: 1,
            leader_epoch,
            writer: i64::from(leader_epoch) + 100,
            sequence,
            has_backlog: false,
            progress: ShareProgress::at(sequence).encode().into(),
        };
        let request = SyncShareProgressRequest {
            partitions: vec![partition].into(),
            ..Default::default()
        };
        let ticket = self.event(0, |groups, caller, context| {
            groups.sync_share_progress((caller, "group", context), &request)
        });
        let response = SyncShareProgressResponse::try_from(self.answer(ticket).unwrap()).unwrap();
        checked(response.error_code)?;
        let result = response.partitions.iter().next().unwrap();
        checked(result.error_code)
            .map(|()| ShareProgress::decode(&result.progress).map(|it| it.end))
    }

    fn share_reset(&mut self, offset: i64) -> Result<(), ErrorCode> {
        let partition = ImportedPartition {
            partition_index: 1,
            progress: ShareProgress::at(offset).encode().into(),
        };
        let topic = ImportedTopic {
            name: "t".into(),
            partitions: vec![partition].into(),
            ..Default::default()
        };
        let request = ImportShareProgressRequest {
            topics: vec![topic].into(),
            ..Default::default()
        };
        let ticket = self.event(0, |groups, caller, context| {
            groups.import_share_progress((caller, "group", context), &request)
        });
        checked(
            ImportShareProgressResponse::try_from(self.answer(ticket).unwrap())
                .unwrap()
                .error_code,
        )
    }
}

#[test]
fn members_of_a_share_group_come_and_go() {
    let mut stage = Stage::sharing();
    for (pause_ms, member, epoch, expected) in [
        (0, "a", 1, Ok((1, None))),
        (0, "b", 0, Ok((1, Some(0)))),
        (1_000, "b", 1, Ok((2, Some(1)))),
        // The response was lost.
        (0, "b", 1, Ok((2, Some(1)))),
        (0, "b", 2, Ok((2, None))),
        (0, "b", 1, Err(FencedMemberEpoch)),
        (0, "c", 2, Err(UnknownMemberId)),
        (0, "", 0, Err(InvalidRequest)),
        (0, "b", -2, Err(InvalidRequest)),
        (44_500, "b", 2, Ok((3, Some(2)))),
        (0, "a", 1, Err(UnknownMemberId)),
    ] {
        stage.pass(pause_ms);
        assert_eq!(
            stage.share_beat(member, epoch),
            expected,
            "{member} {epoch}"
        );
    }
    let mut settings = GroupSettings::default();
    settings.share.max_size = 1;
    stage.restart(settings);
    assert_eq!(stage.share_reset(0), Err(NonEmptyGroup));
    assert_eq!(stage.share_beat("b", 3), Ok((4, Some(2))));
    assert_eq!(stage.share_beat("c", 0), Err(GroupMaxSizeReached));
}

#[test]
fn only_the_latest_leader_stores_progress() {
    let mut stage = Stage::sharing();
    for (leader_epoch, sequence, expected) in [
        (1, 5, Err(FencedStateEpoch)),
        (1, 0, Ok(None)),
        (1, 7, Ok(None)),
        // Two requests that were overtaken.
        (1, 0, Ok(Some(7))),
        (1, 6, Ok(None)),
        (2, 0, Ok(Some(7))),
        (1, 8, Err(FencedStateEpoch)),
        (1, 0, Err(FencedLeaderEpoch)),
    ] {
        assert_eq!(
            stage.share_sync(leader_epoch, sequence),
            expected,
            "{leader_epoch} {sequence}"
        );
        stage.restart(GroupSettings::default());
    }
    assert_eq!(stage.share_beat("a", -1), Ok((-1, None)));
    stage.share_reset(3).unwrap();
    let written = stage.log.len();
    assert_eq!((stage.share_reset(3), stage.log.len()), (Ok(()), written));
    assert_eq!(stage.share_sync(2, 9), Err(FencedStateEpoch));
    stage.pass(30 * 86_400_000);
    assert_eq!(
        stage.share_sync(2, 0),
        Ok(Some(3)),
        "progress never expires"
    );
}

#[test]
fn the_id_of_a_share_group_is_free_only_after_its_deletion() {
    let mut stage = Stage::sharing();
    stage.share_sync(1, 0).unwrap();
    stage.share_beat("a", -1).unwrap();
    let ticket = stage.join(MemberJoin::default());
    assert_eq!(
        checked(stage.joined(ticket).error_code),
        Err(InconsistentGroupProtocol)
    );
    stage.event(2, |groups, caller, context| {
        groups.delete(caller, "group", context)
    });
    stage.restart(GroupSettings::default());
    assert_eq!(stage.share_sync(1, 1), Err(GroupIdNotFound));
    stage.new_id(MemberJoin::default());
    assert_eq!(stage.share_beat("a", 0), Err(GroupIdNotFound));
}

#[test]
fn the_records_of_a_share_group_have_their_golden_bytes() {
    let mut stage = Stage::sharing();
    stage.share_sync(2, 0).unwrap();
    stage.log.pop();
    stage.share_sync(2, 7).unwrap();
    let golden: [(&[u8], &[u8]); 4] = [
        (
            b"\x27\x12\0\x05group\0\x01t",
            b"\0\0tttttttttttttttt\0\0\0\x02\0",
        ),
        (
            b"\x27\x11\0\x05group\0\x01a",
            b"\0\0\0\x07client\x0b/127.0.0.1\x02\x02t\0",
        ),
        (b"\x27\x10\0\x05group", b"\0\0\0\0\0\x01\0"),
        (
            b"\x27\x13\0\x05grouptttttttttttttttt\0\0\0\x01",
            b"\0\0\x02t\0\0\0\x02\0\0\0\0\0\0\0\x66\0\0\0\0\0\0\0\x07\x06\0\x07\0\0\0\0",
        ),
    ];
    let record = |(key, value): (&[u8], &[u8])| LogEntry::Record {
        producer: None,
        key: key.to_vec(),
        value: Some(value.to_vec()),
    };
    assert_eq!(stage.log, golden.map(record));
}
