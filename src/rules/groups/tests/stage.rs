//! A coordinator's partition without a driver: time passes when a test says so, and each record is
//! committed at once.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use streambus_proto::coordinators::GroupRecord;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{ProducerId, TopicId};
use streambus_proto::messages::join_group_request::JoinGroupRequestProtocol;
use streambus_proto::messages::leave_group_request::MemberIdentity;
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use streambus_proto::messages::sync_group_request::SyncGroupRequestAssignment;
use streambus_proto::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use streambus_proto::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, SyncGroupRequest, SyncGroupResponse, TxnOffsetCommitRequest,
};

use super::log::{self, LogEntry};
use crate::groups::{
    Answer, Caller, Context, GroupSettings, Groups, Outcome, Ticket, Topic, Topics,
};

/// Topics that a test made: name and partitions.
#[derive(Debug, Default, Clone)]
pub(crate) struct FewTopics(pub(crate) BTreeMap<String, (TopicId, u32)>, pub(crate) u64);

impl Topics for FewTopics {
    fn version(&self) -> u64 {
        self.1
    }

    fn by_name(&self, name: &str) -> Option<Topic<'_>> {
        let (name, (id, partitions)) = self.0.get_key_value(name)?;
        Some(Topic {
            id: *id,
            name,
            partitions: *partitions,
            racks_hash: 0,
        })
    }

    fn by_id(&self, wanted: TopicId) -> Option<Topic<'_>> {
        let (name, _) = self.0.iter().find(|(_, (id, _))| *id == wanted)?;
        self.by_name(name)
    }

    fn names_after<'a>(&'a self, name: &str) -> Box<dyn Iterator<Item = &'a str> + 'a> {
        let behind = (Bound::Excluded(name), Bound::Unbounded);
        Box::new(self.0.range::<str, _>(behind).map(|(name, _)| &**name))
    }
}

/// What a test says of a member that joins. The rest is the same for all.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberJoin<'a> {
    pub(crate) member: &'a str,
    pub(crate) instance: Option<&'a str>,
    /// Names of the strategies, each with the same metadata.
    pub(crate) protocols: &'a [&'a str],
    pub(crate) metadata: &'a str,
    pub(crate) protocol_type: &'a str,
    pub(crate) version: i16,
    pub(crate) session_ms: i32,
    pub(crate) rebalance_ms: i32,
}

impl Default for MemberJoin<'_> {
    fn default() -> Self {
        MemberJoin {
            member: "",
            instance: None,
            protocols: &["range"],
            metadata: "",
            protocol_type: "consumer",
            version: 5,
            session_ms: 10_000,
            rebalance_ms: 60_000,
        }
    }
}

pub(crate) struct Stage {
    pub(crate) groups: Groups,
    pub(crate) topics: FewTopics,
    pub(crate) now: Duration,
    /// Members of other groups that the core looks after.
    pub(crate) other_members: usize,
    tickets: u64,
    answers: BTreeMap<Ticket, Answer>,
    /// All that was appended to the partition, in order.
    pub(crate) log: Vec<LogEntry>,
    /// The outcomes that have reported a rebalance.
    pub(crate) rebalances: usize,
}

/// The wall clock when monotonic time is 0.
const START_MS: i64 = 1_000_000;

impl Stage {
    pub(crate) fn new(settings: GroupSettings) -> Stage {
        Stage {
            groups: Groups::new(settings),
            topics: FewTopics::default(),
            now: Duration::from_secs(1),
            other_members: 0,
            tickets: 0,
            answers: BTreeMap::new(),
            log: Vec::new(),
            rebalances: 0,
        }
    }

    /// Has the groups handle an event, and takes in what comes of it.
    pub(crate) fn event(
        &mut self,
        version: i16,
        act: impl FnOnce(&mut Groups, &Caller<'_>, &Context<'_>) -> Outcome,
    ) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let caller = Caller {
            ticket,
            version,
            client_id: "client",
            client_host: "/127.0.0.1",
            software: "",
            random: self.tickets.into(),
        };
        let context = Context {
            now: self.now,
            now_ms: START_MS + i64::try_from(self.now.as_millis()).unwrap(),
            expiry_ms: START_MS + i64::try_from(self.now.as_millis()).unwrap(),
            topics: &self.topics,
            core_members: self.groups.consumer_members() + self.other_members,
        };
        let outcome = act(&mut self.groups, &caller, &context);
        self.take_in(outcome);
        ticket
    }

    fn take_in(&mut self, outcome: Outcome) {
        self.rebalances += usize::from(outcome.has_rebalanced);
        let producer = outcome.transaction.map(|(producer, _)| producer);
        for (key, value) in outcome.records.iter().filter(|_| producer.is_some()) {
            let record = GroupRecord::decode(key, value).unwrap();
            let is_offset = matches!(record, Some(GroupRecord::OffsetCommit(..)));
            assert!(is_offset, "an abort would remove {record:?}");
        }
        let records = outcome.records.iter();
        self.log
            .extend(records.map(|(key, value)| LogEntry::Record {
                producer,
                key: key.to_vec(),
                value: value.map(<[u8]>::to_vec),
            }));
        for (ticket, answer) in outcome.answers {
            let before = self.answers.insert(ticket, answer);
            assert!(before.is_none(), "{ticket:?} was answered twice");
        }
    }

    /// Lets time pass. Whatever ends meanwhile ends in its own moment.
    pub(crate) fn pass(&mut self, ms: u64) {
        let end = self.now + Duration::from_millis(ms);
        while self.groups.next_deadline() <= end {
            self.now = self.now.max(self.groups.next_deadline());
            self.event(0, |groups, _, context| groups.elapsed(context));
        }
        self.now = end;
    }

    /// What a request was answered, if it was.
    pub(crate) fn answer(&mut self, ticket: Ticket) -> Option<Answer> {
        self.answers.remove(&ticket)
    }

    /// The same, and leaves the answer where it is.
    pub(crate) fn peek(&self, ticket: Ticket) -> Option<&Answer> {
        self.answers.get(&ticket)
    }

    pub(crate) fn join(&mut self, joining: MemberJoin<'_>) -> Ticket {
        let protocols = joining.protocols.iter();
        let protocols: Vec<_> = protocols
            .map(|name| JoinGroupRequestProtocol {
                name: (*name).into(),
                metadata: joining.metadata.as_bytes().into(),
            })
            .collect();
        let request = JoinGroupRequest {
            group_id: "group".into(),
            session_timeout_ms: joining.session_ms,
            rebalance_timeout_ms: joining.rebalance_ms,
            member_id: joining.member.into(),
            group_instance_id: joining.instance.map(Into::into),
            protocol_type: joining.protocol_type.into(),
            protocols: protocols.into(),
            reason: None,
        };
        self.event(joining.version, |groups, caller, context| {
            groups.join(caller, &request, context)
        })
    }

    /// What a join was answered. It must have been.
    pub(crate) fn joined(&mut self, ticket: Ticket) -> JoinGroupResponse<'static> {
        match self.answer(ticket) {
            Some(Answer::Join(response)) => response,
            other => panic!("{ticket:?} was answered {other:?}"),
        }
    }

    /// The id that a new member is given.
    pub(crate) fn new_id(&mut self, joining: MemberJoin<'_>) -> String {
        let ticket = self.join(joining);
        let response = self.joined(ticket);
        assert_eq!(response.error_code, ErrorCode::MemberIdRequired.code());
        response.member_id.into_owned()
    }

    /// Asks for an assignment; the leader hands in what each member shall have.
    pub(crate) fn sync(
        &mut self,
        member: &str,
        generation: i32,
        assignments: &[(&str, &str)],
    ) -> Ticket {
        let assignments = assignments.iter();
        let assignments = assignments.map(|(member, part)| SyncGroupRequestAssignment {
            member_id: (*member).into(),
            assignment: part.as_bytes().into(),
        });
        let request = SyncGroupRequest {
            group_id: "group".into(),
            generation_id: generation,
            member_id: member.into(),
            assignments: assignments.collect(),
            ..SyncGroupRequest::default()
        };
        self.event(3, |groups, caller, context| {
            groups.sync(caller, &request, context)
        })
    }

    /// What a sync was answered: its error, and the assignment. It must have been.
    pub(crate) fn synced(&mut self, ticket: Ticket) -> (ErrorCode, String) {
        match self.answer(ticket) {
            Some(Answer::Sync(SyncGroupResponse {
                error_code,
                assignment,
                ..
            })) => (
                ErrorCode::from_i16(error_code),
                String::from_utf8(assignment.into_owned()).unwrap(),
            ),
            other => panic!("{ticket:?} was answered {other:?}"),
        }
    }

    pub(crate) fn heartbeat(
        &mut self,
        member: &str,
        generation: i32,
        instance: Option<&str>,
    ) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "group".into(),
            generation_id: generation,
            member_id: member.into(),
            group_instance_id: instance.map(Into::into),
        };
        let ticket = self.event(3, |groups, caller, context| {
            groups.heartbeat(caller, &request, context)
        });
        match self.answer(ticket) {
            Some(Answer::Heartbeat(response)) => ErrorCode::from_i16(response.error_code),
            other => panic!("a heartbeat was answered {other:?}"),
        }
    }

    /// Members with their instances leave at once. Returns each one's error.
    pub(crate) fn leave(&mut self, members: &[(&str, Option<&str>)]) -> Vec<ErrorCode> {
        let members = members.iter().map(|(id, instance)| MemberIdentity {
            member_id: (*id).into(),
            group_instance_id: instance.map(Into::into),
            reason: None,
        });
        let request = LeaveGroupRequest {
            group_id: "group".into(),
            members: members.collect(),
            ..LeaveGroupRequest::default()
        };
        let ticket = self.event(4, |groups, caller, context| {
            groups.leave(caller, &request, context)
        });
        match self.answer(ticket) {
            Some(Answer::Leave(LeaveGroupResponse { members, .. })) => members
                .iter()
                .map(|member| ErrorCode::from_i16(member.error_code))
                .collect(),
            other => panic!("a leave was answered {other:?}"),
        }
    }

    /// The partition gets another leader. Returns the requests that hear of it.
    pub(crate) fn resign(&mut self) -> Vec<Ticket> {
        let answers = std::mem::take(&mut self.groups).resign().into_iter();
        let tickets = answers.map(|(ticket, answer)| {
            let error = match answer {
                Answer::Join(response) => response.error_code,
                Answer::Sync(response) => response.error_code,
                other => panic!("{other:?}"),
            };
            assert_eq!(error, ErrorCode::NotCoordinator.code());
            ticket
        });
        tickets.collect()
    }

    /// The coordinator starts again, from the log alone. Checks that a compacted log would give
    /// the same groups.
    pub(crate) fn restart(&mut self, settings: GroupSettings) {
        log::check_compaction(&self.log, &self.topics);
        self.groups = log::replay(&self.log, settings);
    }

    /// Makes a topic whose id is its place among them.
    pub(crate) fn create_topic(&mut self, name: &str, id: u8, partitions: u32) {
        let topic = (TopicId([id; 16]), partitions);
        self.topics.0.insert(name.into(), topic);
        self.topics.1 += 1;
    }

    /// Commits offsets of partitions of one topic, and returns each one's error.
    pub(crate) fn commit(&mut self, commit: Commit<'_>) -> Vec<ErrorCode> {
        let partitions = commit.offsets.iter();
        let partitions = partitions.map(|(partition, offset)| OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: *offset,
            committed_leader_epoch: 7,
            committed_metadata: Some(commit.metadata.into()),
        });
        let request = OffsetCommitRequest {
            group_id: commit.group.into(),
            generation_id_or_member_epoch: commit.generation,
            member_id: commit.member.into(),
            retention_time_ms: commit.retention_ms,
            topics: vec![OffsetCommitRequestTopic {
                name: commit.topic.into(),
                topic_id: TopicId([commit.topic_id; 16]),
                partitions: partitions.collect(),
            }]
            .into(),
            ..OffsetCommitRequest::default()
        };
        let ticket = self.event(commit.version, |groups, caller, context| {
            groups.commit_offsets(caller, &request, context)
        });
        let Some(Answer::OffsetCommit(response)) = self.answer(ticket) else {
            panic!("a commit was not answered");
        };
        let topics = response.topics.iter();
        let partitions = topics.flat_map(|topic| topic.partitions.iter().collect::<Vec<_>>());
        partitions
            .map(|partition| ErrorCode::from_i16(partition.error_code))
            .collect()
    }

    /// Commits an offset in a producer's transaction.
    pub(crate) fn commit_in_transaction(
        &mut self,
        producer: i64,
        (member, generation): (&str, i32),
        (topic, partition, offset): (&str, i32, i64),
    ) -> ErrorCode {
        let request = TxnOffsetCommitRequest {
            transactional_id: "transaction".into(),
            group_id: "group".into(),
            producer_id: producer,
            producer_epoch: 3,
            generation_id: generation,
            member_id: member.into(),
            topics: vec![TxnOffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![TxnOffsetCommitRequestPartition {
                    partition_index: partition,
                    committed_offset: offset,
                    committed_leader_epoch: 7,
                    ..TxnOffsetCommitRequestPartition::default()
                }]
                .into(),
                ..TxnOffsetCommitRequestTopic::default()
            }]
            .into(),
            ..TxnOffsetCommitRequest::default()
        };
        let ticket = self.event(3, |groups, caller, context| {
            groups.commit_transactional_offsets(caller, &request, context)
        });
        let Some(Answer::TxnOffsetCommit(response)) = self.answer(ticket) else {
            panic!("a commit was not answered");
        };
        let topic = response.topics.iter().next().unwrap();
        ErrorCode::from_i16(topic.partitions.iter().next().unwrap().error_code)
    }

    /// A transaction's marker comes.
    pub(crate) fn end_transaction(&mut self, producer: i64, is_committed: bool) {
        let producer = ProducerId(producer);
        self.groups.end_transaction(producer, is_committed);
        self.log.push(LogEntry::Marker {
            producer,
            is_committed,
        });
    }

    /// The offsets of a topic's partitions, or of all that were committed.
    pub(crate) fn fetch(
        &mut self,
        asked: Option<(&str, &[i32])>,
        require_stable: bool,
    ) -> Vec<FetchedOffset> {
        let topics = asked.map(|(topic, partitions)| {
            vec![OffsetFetchRequestTopics {
                name: topic.into(),
                partition_indexes: partitions.to_vec().into(),
                ..OffsetFetchRequestTopics::default()
            }]
            .into()
        });
        let request = OffsetFetchRequestGroup {
            group_id: "group".into(),
            topics,
            ..OffsetFetchRequestGroup::default()
        };
        let ticket = self.event(9, |groups, caller, context| {
            groups.fetch_offsets(caller, &request, require_stable, context)
        });
        let Some(Answer::OffsetFetch(response)) = self.answer(ticket) else {
            panic!("a fetch was not answered");
        };
        assert_eq!(response.error_code, 0);
        let topics = response.topics.iter();
        let partitions = topics.flat_map(|topic| {
            let partitions = topic.partitions.iter().inspect(|partition| {
                let epoch = if partition.committed_offset < 0 {
                    -1
                } else {
                    7
                };
                assert_eq!(partition.committed_leader_epoch, epoch, "as committed");
            });
            let partitions = partitions.map(|partition| FetchedOffset {
                partition: (topic.name.to_string(), partition.partition_index),
                offset: partition.committed_offset,
                metadata: partition.metadata.unwrap_or_default().into_owned(),
                error: ErrorCode::from_i16(partition.error_code),
            });
            partitions.collect::<Vec<_>>()
        });
        partitions.collect()
    }
}

/// Offsets of one topic to commit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Commit<'a> {
    pub(crate) group: &'a str,
    pub(crate) member: &'a str,
    pub(crate) generation: i32,
    pub(crate) topic: &'a str,
    pub(crate) topic_id: u8,
    /// Partitions with their offsets.
    pub(crate) offsets: &'a [(i32, i64)],
    pub(crate) metadata: &'a str,
    pub(crate) retention_ms: i64,
    pub(crate) version: i16,
}

impl Default for Commit<'_> {
    /// Of a client that is no member.
    fn default() -> Self {
        Commit {
            group: "group",
            member: "",
            generation: -1,
            topic: "topic",
            topic_id: 0,
            offsets: &[(0, 10)],
            metadata: "",
            retention_ms: -1,
            version: 8,
        }
    }
}

/// What a client reads of a committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FetchedOffset {
    pub(crate) partition: (String, i32),
    pub(crate) offset: i64,
    pub(crate) metadata: String,
    pub(crate) error: ErrorCode,
}
