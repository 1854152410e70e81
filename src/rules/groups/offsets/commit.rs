//! `OffsetCommit` and `TxnOffsetCommit`: checks who may commit offsets, and writes them.

use streambus_proto::coordinators::{OffsetCommitKey, OffsetCommitValue};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{ProducerEpoch, ProducerId, TopicId};
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use streambus_proto::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use streambus_proto::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use streambus_proto::wire::Array;

use super::{CommittedOffset, Expiry, GroupOffsets, topic};
use crate::groups::classic::ClassicGroup;
use crate::groups::group::Group;
use crate::groups::{Answer, Caller, Context, Groups, ID_BYTES_MAX, Outcome, Topic, Turn};

/// From this version on, requests name topics by id.
const BY_ID_FROM: i16 = 10;
/// From this version on, there is an error for groups that do not exist.
const GROUP_NOT_FOUND_FROM: i16 = 9;
/// The first version of `TxnOffsetCommit` with topic ids, and with the errors of `OffsetCommit` for
/// a missing group and a stale epoch (KIP-1319).
const TRANSACTIONAL_BY_ID_FROM: i16 = 6;
/// Like Kafka, write offsets with their own expiry in the last version that has a field for it, and
/// others in the first version that has the topic's id.
const EXPIRING_VERSION: i16 = 1;
const VALUE_VERSION: i16 = 4;
/// The most bytes that a group's id takes in the keys of all its offsets: 100,000 offsets with an
/// id of 160 bytes. Deleting the group writes all these keys in one event.
const REPEATED_ID_BYTES_MAX: usize = 16 << 20;
/// Above this memory, the offsets of a group get no further metadata. One response must be able to
/// carry all of them.
const WITH_METADATA_BYTES_MAX: usize = 32 << 20;

/// The client that commits, as its request describes it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Committer<'a> {
    /// The member's id. Empty if the request names none.
    pub(crate) member_id: &'a str,
    pub(crate) instance: Option<&'a str>,
    /// The generation, or the member's epoch in groups of the new protocol. Negative if the request
    /// has none.
    pub(crate) generation: i32,
    pub(crate) is_transactional: bool,
    /// The version of the request.
    pub(crate) version: i16,
}

impl Committer<'_> {
    /// The error for a missing group or a stale epoch, or what stands for both in older versions.
    pub(crate) fn exact(&self, error: ErrorCode) -> ErrorCode {
        let known_from = if self.is_transactional {
            TRANSACTIONAL_BY_ID_FROM
        } else {
            GROUP_NOT_FOUND_FROM
        };
        if self.version >= known_from {
            error
        } else {
            ErrorCode::IllegalGeneration
        }
    }

    /// The error if the coordinator has no memory for an offset. Clients report it to the
    /// application, or abort the transaction. They do not repeat the commit.
    fn no_room(&self) -> ErrorCode {
        if self.is_transactional {
            ErrorCode::IllegalGeneration
        } else {
            ErrorCode::InvalidCommitOffsetSize
        }
    }
}

/// The offsets to store.
struct Commit<'a> {
    group: &'a str,
    committer: Committer<'a>,
    topics: &'a Array<'a, OffsetCommitRequestTopic<'a>>,
    /// Whether topics are named by id.
    by_id: bool,
    /// The producer, if the offsets belong to its transaction.
    producer: Option<ProducerId>,
    /// How long old clients want their offsets to be kept, in milliseconds.
    retention_ms: Option<i64>,
}

/// The topics of a response, with a result for each partition.
type TopicResults = Vec<OffsetCommitResponseTopic<'static>>;

impl Commit<'_> {
    fn find<'t>(
        &self,
        asked: &OffsetCommitRequestTopic<'_>,
        context: &Context<'t>,
    ) -> Result<Topic<'t>, ErrorCode> {
        topic(context.topics, self.by_id, &asked.name, asked.topic_id)
    }

    /// The partitions of the request that exist.
    fn known(&self, context: &Context<'_>) -> Vec<(TopicId, i32)> {
        let mut known = Vec::new();
        for asked in self.topics {
            if let Ok(topic) = self.find(&asked, context) {
                let partitions = asked.partitions.iter().map(|asked| asked.partition_index);
                let existing = partitions.filter(|partition| topic.has(*partition));
                known.extend(existing.map(|partition| (topic.id, partition)));
            }
        }
        known
    }

    /// Calls `store` for each partition that exists, and collects the results.
    fn store(
        &self,
        context: &Context<'_>,
        mut store: impl FnMut(&Topic<'_>, &OffsetCommitRequestPartition<'_>) -> ErrorCode,
    ) -> TopicResults {
        let topics = self.topics.iter().map(|asked| {
            let found = self.find(&asked, context);
            let partitions = asked.partitions.iter().map(|asked| {
                let error = match &found {
                    Ok(topic) if topic.has(asked.partition_index) => store(topic, &asked),
                    Ok(_) => ErrorCode::UnknownTopicOrPartition,
                    Err(error) => *error,
                };
                OffsetCommitResponsePartition {
                    partition_index: asked.partition_index,
                    error_code: error.into(),
                }
            });
            OffsetCommitResponseTopic {
                partitions: partitions.collect(),
                name: asked.name.clone().into_owned().into(),
                topic_id: asked.topic_id,
            }
        });
        topics.collect()
    }

    /// Stores one offset in the group, and writes it to the log.
    fn store_one(
        &self,
        topic: &Topic<'_>,
        asked: &OffsetCommitRequestPartition<'_>,
        offsets: &mut GroupOffsets,
        turn: &mut Turn<'_>,
    ) -> ErrorCode {
        let metadata = asked.committed_metadata.as_deref().unwrap_or_default();
        if is_longer(metadata, turn.settings.offset_metadata_max_bytes) {
            return ErrorCode::OffsetMetadataTooLarge;
        }
        let now_ms = turn.context.now_ms;
        let committed = CommittedOffset {
            offset: asked.committed_offset,
            leader_epoch: asked.committed_leader_epoch,
            metadata: metadata.into(),
            expiry: match self.retention_ms {
                Some(retention_ms) => Expiry::At(now_ms.saturating_add(retention_ms)),
                None => Expiry::AfterCommit(now_ms),
            },
            topic_id: topic.id,
            order: 0,
        };
        let before = offsets.replaced_bytes(self.producer, topic.name, asked.partition_index);
        if turn.is_full && committed.bytes() > before {
            return self.committer.no_room();
        }
        let adds_metadata = !metadata.is_empty() && committed.bytes() > before;
        if adds_metadata && offsets.bytes() >= WITH_METADATA_BYTES_MAX {
            return ErrorCode::OffsetMetadataTooLarge;
        }
        write(topic.name, asked.partition_index, &committed, turn);
        offsets.commit(self.producer, topic.name, asked.partition_index, committed);
        ErrorCode::None
    }
}

/// Whether a text has more than `max` characters as Java counts them.
fn is_longer(text: &str, max: usize) -> bool {
    text.len() > max && text.encode_utf16().count() > max
}

fn write(topic: &str, partition: i32, committed: &CommittedOffset, turn: &mut Turn<'_>) {
    let key = OffsetCommitKey {
        group: turn.id.into(),
        topic: topic.into(),
        partition,
    };
    let (version, expire_timestamp) = match committed.expiry {
        Expiry::At(at) => (EXPIRING_VERSION, at),
        Expiry::AfterCommit(_) => (VALUE_VERSION, -1),
    };
    let value = OffsetCommitValue {
        offset: committed.offset,
        leader_epoch: committed.leader_epoch,
        metadata: (&*committed.metadata).into(),
        commit_timestamp: turn.context.now_ms,
        expire_timestamp,
        topic_id: committed.topic_id,
    };
    turn.put(&key, &value, version);
}

impl Groups {
    /// `OffsetCommit`.
    pub fn commit_offsets(
        &mut self,
        caller: &Caller<'_>,
        request: &OffsetCommitRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let commit = Commit {
            group: &request.group_id,
            committer: Committer {
                member_id: &request.member_id,
                instance: request.group_instance_id.as_deref(),
                generation: request.generation_id_or_member_epoch,
                is_transactional: false,
                version: caller.version,
            },
            topics: &request.topics,
            by_id: caller.version >= BY_ID_FROM,
            producer: None,
            retention_ms: Some(request.retention_time_ms).filter(|retention| *retention >= 0),
        };
        self.commit(caller, &commit, context, |topics| {
            Answer::OffsetCommit(OffsetCommitResponse {
                topics: topics.into(),
                ..OffsetCommitResponse::default()
            })
        })
    }

    /// `TxnOffsetCommit`. The offsets become valid when the transaction is committed; see
    /// [`Groups::end_transaction`]. The driver has checked that the producer's transaction is open,
    /// and that the partition accepts its batches.
    pub fn commit_transactional_offsets(
        &mut self,
        caller: &Caller<'_>,
        request: &TxnOffsetCommitRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let producer = ProducerId(request.producer_id);
        let topics = request.topics.iter().map(|asked| {
            let partitions = asked
                .partitions
                .iter()
                .map(|asked| OffsetCommitRequestPartition {
                    partition_index: asked.partition_index,
                    committed_offset: asked.committed_offset,
                    committed_leader_epoch: asked.committed_leader_epoch,
                    committed_metadata: asked.committed_metadata,
                });
            OffsetCommitRequestTopic {
                partitions: partitions.collect(),
                name: asked.name,
                topic_id: asked.topic_id,
            }
        });
        let commit = Commit {
            group: &request.group_id,
            committer: Committer {
                member_id: &request.member_id,
                instance: request.group_instance_id.as_deref(),
                generation: request.generation_id,
                is_transactional: true,
                version: caller.version,
            },
            topics: &topics.collect(),
            by_id: caller.version >= TRANSACTIONAL_BY_ID_FROM,
            producer: Some(producer),
            retention_ms: None,
        };
        let mut outcome = self.commit(caller, &commit, context, |topics| {
            Answer::TxnOffsetCommit(TxnOffsetCommitResponse {
                topics: topics.into_iter().map(in_transaction).collect(),
                ..TxnOffsetCommitResponse::default()
            })
        });
        if !outcome.records.is_empty() {
            outcome.transaction = Some((producer, ProducerEpoch(request.producer_epoch)));
            let groups = self.transactions.entry(producer).or_default();
            groups.insert(commit.group.into());
        }
        outcome
    }

    /// Stores offsets in a group if the client may commit to it. Creates the group if it does not
    /// exist and the client does not claim to be a member.
    fn commit(
        &mut self,
        caller: &Caller<'_>,
        commit: &Commit<'_>,
        context: &Context<'_>,
        answer: impl Fn(TopicResults) -> Answer,
    ) -> Outcome {
        let id = commit.group;
        let committer = &commit.committer;
        let known = commit.known(context);
        let is_new = !self.by_id.contains_key(id);
        if known.is_empty() || is_new && committer.generation >= 0 {
            let error = committer.exact(ErrorCode::GroupIdNotFound);
            let stored = commit.store(context, |_, _| error);
            return self.answer(caller.ticket, answer(stored));
        }
        if is_new && id.len() > ID_BYTES_MAX {
            let stored = commit.store(context, |_, _| ErrorCode::InvalidGroupId);
            return self.answer(caller.ticket, answer(stored));
        }
        if is_new && !self.takes_new_groups() {
            let stored = commit.store(context, |_, _| committer.no_room());
            return self.answer(caller.ticket, answer(stored));
        }
        if committer.is_transactional && self.by_id.get(id).is_some_and(|entry| entry.is_replayed) {
            // The group's first event may write records of the group, which an abort must not
            // remove. Its alarm is due, so the client's next try succeeds.
            let stored = commit.store(context, |_, _| ErrorCode::CoordinatorLoadInProgress);
            return self.answer(caller.ticket, answer(stored));
        }
        if is_new {
            self.insert(id, Group::Classic(ClassicGroup::new(context.now_ms)));
        }
        let outcome = self.turn(id, context, |entry, turn| {
            turn.is_full |= entry.offsets.len() * id.len() >= REPEATED_ID_BYTES_MAX;
            turn.is_transactional = committer.is_transactional;
            if committer.generation < 0 && !committer.is_transactional {
                entry.end_overdue(turn);
            }
            let allowed = entry.group.check_commit(committer, &known, turn);
            let stored = commit.store(context, |topic, asked| match &allowed {
                // Clients fail the whole commit if one partition has an error.
                Ok(foreign) if foreign.contains(&(topic.id, asked.partition_index)) => {
                    ErrorCode::None
                }
                Ok(_) => commit.store_one(topic, asked, &mut entry.offsets, turn),
                Err(error) => *error,
            });
            turn.answer(caller.ticket, answer(stored));
            turn.is_deleted = is_new && entry.offsets.is_empty();
        });
        outcome.expect("the group was inserted above")
    }
}

/// Converts the response for a commit in a transaction.
fn in_transaction(
    topic: OffsetCommitResponseTopic<'static>,
) -> TxnOffsetCommitResponseTopic<'static> {
    let partitions = topic.partitions.iter();
    let partitions = partitions.map(|partition| TxnOffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: partition.error_code,
    });
    TxnOffsetCommitResponseTopic {
        partitions: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    }
}
