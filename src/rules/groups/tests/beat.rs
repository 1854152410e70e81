//! Heartbeats of the consumer protocol, as tests write and read them.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::consumer_group_describe_response::DescribedGroup;
use streambus_proto::messages::consumer_group_heartbeat_request::TopicPartitions;
use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::stage::Stage;
use crate::groups::Answer;

/// What a member says in a heartbeat. The rest is the same for all.
#[derive(Debug, Clone, Copy)]
pub(super) struct Beat<'a> {
    pub(super) group: &'a str,
    pub(super) member: &'a str,
    pub(super) epoch: i32,
    pub(super) instance: Option<&'a str>,
    pub(super) topics: Option<&'a [&'a str]>,
    pub(super) pattern: Option<&'a str>,
    /// The ids of topics, each with a partition of it.
    pub(super) owned: Option<&'a [(u8, i32)]>,
    pub(super) rebalance_ms: i32,
    pub(super) assignor: Option<&'a str>,
    pub(super) version: i16,
    pub(super) software: &'static str,
}

impl Default for Beat<'_> {
    fn default() -> Self {
        Beat {
            group: "group",
            member: "m",
            epoch: 0,
            instance: None,
            topics: None,
            pattern: None,
            owned: None,
            rebalance_ms: -1,
            assignor: None,
            version: 1,
            software: "streambus-client",
        }
    }
}

impl<'a> Beat<'a> {
    /// A member that joins, and reads these topics.
    pub(super) fn joining(member: &'a str, topics: &'a [&'a str]) -> Beat<'a> {
        Beat {
            member,
            topics: Some(topics),
            owned: Some(&[]),
            rebalance_ms: 10_000,
            ..Beat::default()
        }
    }

    /// A member that has nothing new to say.
    pub(super) fn of(member: &'a str, epoch: i32) -> Beat<'a> {
        Beat {
            member,
            epoch,
            ..Beat::default()
        }
    }

    /// The same with what the member has.
    pub(super) fn owning(self, owned: &'a [(u8, i32)]) -> Beat<'a> {
        Beat {
            owned: Some(owned),
            ..self
        }
    }
}

/// The heartbeat response that a member gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BeatAnswer {
    pub(super) error: ErrorCode,
    pub(super) message: String,
    pub(super) member: String,
    pub(super) epoch: i32,
    pub(super) interval_ms: i32,
    pub(super) assigned: Option<Vec<(u8, i32)>>,
}

impl Stage {
    pub(super) fn beat(&mut self, beat: Beat<'_>) -> BeatAnswer {
        let owned = beat.owned.map(|owned| {
            let topics = owned.iter().map(|(topic, partition)| TopicPartitions {
                topic_id: TopicId([*topic; 16]),
                partitions: vec![*partition].into(),
            });
            topics.collect()
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: beat.group.into(),
            member_id: beat.member.into(),
            member_epoch: beat.epoch,
            instance_id: beat.instance.map(Into::into),
            rebalance_timeout_ms: beat.rebalance_ms,
            subscribed_topic_names: { beat.topics }
                .map(|topics| topics.iter().map(|name| (*name).into()).collect()),
            subscribed_topic_regex: beat.pattern.map(Into::into),
            server_assignor: beat.assignor.map(Into::into),
            topic_partitions: owned,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let ticket = self.event(beat.version, |groups, caller, context| {
            let caller = crate::groups::Caller {
                software: beat.software,
                ..*caller
            };
            groups.consumer_heartbeat(&caller, &request, context)
        });
        let Some(Answer::ConsumerHeartbeat(response)) = self.answer(ticket) else {
            panic!("{beat:?} was not answered");
        };
        reported(&response)
    }

    /// The same; it must be accepted.
    pub(super) fn accepted(&mut self, beat: Beat<'_>) -> BeatAnswer {
        let reported = self.beat(beat);
        assert_eq!(
            reported.error,
            ErrorCode::None,
            "{beat:?}: {}",
            reported.message
        );
        reported
    }
}

impl Stage {
    /// What an administrator sees of a group.
    pub(super) fn described(&mut self, group: &str) -> DescribedGroup<'static> {
        let ticket = self.event(1, |groups, caller, context| {
            groups.describe_consumer_group(caller, group, context)
        });
        match self.answer(ticket) {
            Some(Answer::ConsumerDescribed(described)) => described,
            other => panic!("{group} was described as {other:?}"),
        }
    }
}

fn reported(response: &ConsumerGroupHeartbeatResponse<'_>) -> BeatAnswer {
    let assigned = response.assignment.as_ref().map(|assignment| {
        let topics = assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|topic| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|partition| (topic.topic_id.0[0], partition));
            partitions.collect::<Vec<_>>()
        });
        partitions.collect()
    });
    BeatAnswer {
        error: ErrorCode::from_i16(response.error_code),
        message: response.error_message.as_deref().unwrap_or_default().into(),
        member: response.member_id.as_deref().unwrap_or_default().into(),
        epoch: response.member_epoch,
        interval_ms: response.heartbeat_interval_ms,
        assigned,
    }
}
