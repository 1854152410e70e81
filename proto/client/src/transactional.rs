//! The transactions of one producer: what it agrees with the coordinators, and what it may do next.
//!
//! Nothing here waits or sends. The owner says what it wants ([`Transactions::begin`],
//! [`Transactions::write_to`], [`Transactions::commit_offsets`], [`Transactions::end`]). Then it
//! sends [`Transactions::next_request`] and reports the answer, until there is no next request. The
//! records go through a [`Producer`](crate::producer::Producer) that has the same identity.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};
use streambus_proto::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use streambus_proto::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use streambus_proto::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};
use streambus_proto::wire::Array;

use crate::consumer::Bookmark;
use crate::driver::leaders::by_topic;
use crate::member::GroupMetadata;
use crate::partition::TopicPartition;
use crate::reaction::{Reaction, reaction};
use crate::request::Request;
use crate::versions::TransactionVersion;

/// Why a step of a transaction failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The coordinator cannot answer yet. The same call may succeed later.
    #[error("the coordinator cannot answer yet: {0}")]
    Retriable(ErrorCode),
    /// The transaction cannot be committed. Abort it, then begin the next one.
    #[error("the transaction must be aborted: {0}")]
    Abortable(ErrorCode),
    /// A newer producer has taken over the transactional id. This one cannot continue.
    #[error("a newer producer uses the transactional id")]
    Fenced,
    /// The coordinator refuses this producer, which cannot continue.
    #[error("the coordinator refuses the producer: {0}")]
    Fatal(ErrorCode),
    /// The call does not fit the state of the transaction.
    #[error("{0}")]
    WrongState(&'static str),
}

/// A request to a coordinator.
#[derive(Debug, Clone, PartialEq)]
pub enum TransactionRequest<'a> {
    /// Asks for an identity, or for a new epoch.
    Init(InitProducerIdRequest<'a>),
    /// Adds partitions before records are written to them.
    AddPartitions(AddPartitionsToTxnRequest<'a>),
    /// Adds a group before its offsets are committed.
    AddGroup(AddOffsetsToTxnRequest<'a>),
    /// Commits offsets. This one goes to the coordinator of the group, the others to that of the
    /// transactional id.
    CommitOffsets(TxnOffsetCommitRequest<'a>),
    /// Commits or aborts.
    End(EndTxnRequest<'a>),
}

/// What a coordinator answered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CoordinatorAnswer {
    /// [`ErrorCode::None`] if it did what it was asked.
    pub code: ErrorCode,
    /// The producer's identity from now on, if the answer has one.
    pub identity: Option<(ProducerId, ProducerEpoch)>,
}

/// One of the requests in [`TransactionRequest`].
pub trait CoordinatorRequest: Request {
    /// The last version for a cluster with [`TransactionVersion::V1`]. Later ones mean
    /// [`TransactionVersion::V2`].
    const V1_LAST: i16;

    /// Reads an answer.
    fn read_answer(response: &Self::Response<'_>) -> CoordinatorAnswer;
}

/// The last version of `Produce` for a cluster with [`TransactionVersion::V1`].
const PRODUCE_V1_LAST: i16 = 11;

impl TransactionVersion {
    /// The last version of a request to a coordinator.
    pub fn last_of<R: CoordinatorRequest>(self) -> i16 {
        self.last(R::V1_LAST)
    }

    /// The last version of `Produce`.
    pub fn last_of_produce(self) -> i16 {
        self.last(PRODUCE_V1_LAST)
    }

    fn last(self, v1: i16) -> i16 {
        match self {
            TransactionVersion::V1 => v1,
            TransactionVersion::V2 => i16::MAX,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TransactionStage {
    /// There is no transaction.
    Closed,
    /// The transaction begins once the producer has its new epoch.
    Beginning,
    Open,
    /// The transaction can only be aborted.
    Failed(ErrorCode),
    /// The coordinator has not confirmed the commit.
    Committing,
    /// The coordinator has not confirmed the abort.
    Aborting,
    /// The producer cannot continue.
    Over(TransactionError),
}

/// What to ask a coordinator next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TransactionStep {
    /// Aborts whatever the epoch may have begun, before the producer asks for the next one.
    Retire,
    Init,
    AddPartitions,
    AddGroup,
    CommitOffsets,
    End,
}

/// What takes part in the present transaction.
#[derive(Debug, Default)]
struct Participants {
    /// Whether the coordinator may know of the transaction.
    have_begun: bool,
    /// Partitions and groups that the coordinator knows. Both stay empty with V2.
    partitions: BTreeSet<TopicPartition>,
    groups: BTreeSet<String>,
    /// Partitions that the coordinator does not know yet. Stays empty with V2.
    new_partitions: BTreeSet<TopicPartition>,
    /// Offsets that are not committed yet.
    offsets: Option<(GroupMetadata, BTreeMap<TopicPartition, Bookmark>)>,
}

impl Participants {
    fn are_none(&self) -> bool {
        !self.have_begun && self.new_partitions.is_empty() && self.offsets.is_none()
    }

    /// What a coordinator must know before the transaction can go on.
    fn next_step(&self, version: TransactionVersion) -> Option<TransactionStep> {
        if !self.new_partitions.is_empty() {
            return Some(TransactionStep::AddPartitions);
        }
        let (group, _) = self.offsets.as_ref()?;
        if version == TransactionVersion::V1 && !self.groups.contains(&group.group) {
            return Some(TransactionStep::AddGroup);
        }
        Some(TransactionStep::CommitOffsets)
    }

    fn topics_to_add(&self) -> Array<'_, AddPartitionsToTxnTopic<'_>> {
        let partitions = self.new_partitions.iter().map(|it| (it, it.index));
        let topics = by_topic(partitions);
        let topics = topics.map(|(name, partitions)| AddPartitionsToTxnTopic {
            name: name.into(),
            partitions: partitions.into(),
        });
        topics.collect()
    }
}

fn topics_to_commit(
    offsets: &BTreeMap<TopicPartition, Bookmark>,
) -> Array<'_, TxnOffsetCommitRequestTopic<'_>> {
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (partition, bookmark) in offsets {
        let topic = topics.entry((&*partition.topic, bookmark.topic_id()));
        topic.or_default().push(TxnOffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset: bookmark.offset().0,
            committed_leader_epoch: bookmark.committed_epoch().map_or(-1, |epoch| epoch.0),
            committed_metadata: Some("".into()),
        });
    }
    let topics = topics
        .into_iter()
        .map(|((name, id), partitions)| TxnOffsetCommitRequestTopic {
            name: name.into(),
            topic_id: id.unwrap_or_default(),
            partitions: partitions.into(),
        });
    topics.collect()
}

/// The transactions of a producer, one after another.
#[derive(Debug)]
pub struct Transactions {
    id: String,
    timeout_ms: i32,
    version: TransactionVersion,
    identity: Option<(ProducerId, ProducerEpoch)>,
    /// Whether the producer must ask for a new epoch. With V1 the broker cannot tell a late request
    /// of one transaction from a request of the next. With V2 each end brings a new epoch.
    needs_epoch: bool,
    /// Whether the coordinator has no open transaction of the epoch that is to be replaced. Kafka
    /// fences a producer that asks for a new epoch while it has one.
    is_retired: bool,
    stage: TransactionStage,
    participants: Participants,
    /// Whether the transaction may be committed although no answer says so.
    is_in_doubt: bool,
}

impl Transactions {
    /// A producer that has no identity yet. The first request asks for one: it fences the earlier
    /// producers with this transactional id and aborts their open transaction. The coordinator
    /// aborts a transaction that is open for longer than `timeout_ms`.
    pub fn new(id: impl Into<String>, timeout_ms: i32, version: TransactionVersion) -> Self {
        Transactions {
            id: id.into(),
            timeout_ms,
            version,
            identity: None,
            needs_epoch: true,
            is_retired: true,
            stage: TransactionStage::Aborting,
            participants: Participants::default(),
            is_in_doubt: false,
        }
    }

    /// The transactional id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// How the cluster handles transactions.
    pub fn version(&self) -> TransactionVersion {
        self.version
    }

    /// The identity that the batches of the present transaction need.
    pub fn identity(&self) -> Option<(ProducerId, ProducerEpoch)> {
        self.identity
    }

    /// Whether the last transaction may be committed although its commit failed: no coordinator has
    /// said what became of it.
    pub fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    /// Begins a transaction.
    ///
    /// # Errors
    /// [`TransactionError::WrongState`] if the previous one has not ended.
    /// [`TransactionError::Fenced`] and [`TransactionError::Fatal`] if the producer cannot
    /// continue.
    pub fn begin(&mut self) -> Result<(), TransactionError> {
        match self.stage {
            TransactionStage::Closed | TransactionStage::Beginning => {
                self.is_in_doubt = false;
                self.stage = if self.needs_epoch {
                    TransactionStage::Beginning
                } else {
                    TransactionStage::Open
                };
                Ok(())
            }
            TransactionStage::Over(error) => Err(error),
            TransactionStage::Open
            | TransactionStage::Failed(_)
            | TransactionStage::Committing
            | TransactionStage::Aborting => Err(TransactionError::WrongState(
                "the previous transaction has not ended",
            )),
        }
    }

    /// Makes a partition part of the transaction. Its batches may be sent once there is no next
    /// request.
    ///
    /// # Errors
    /// [`TransactionError`], but never [`TransactionError::Retriable`].
    pub fn write_to(&mut self, partition: &TopicPartition) -> Result<(), TransactionError> {
        self.check_open()?;
        let participants = &mut self.participants;
        if self.version == TransactionVersion::V2 {
            participants.have_begun = true;
        } else if !participants.partitions.contains(partition) {
            participants.new_partitions.insert(partition.clone());
        }
        Ok(())
    }

    /// Notes that a producer has taken a record for the open transaction.
    pub(crate) fn wrote(&mut self) {
        self.participants.have_begun = true;
    }

    /// Commits offsets of a group in the transaction: of each partition the next one to be read.
    ///
    /// # Errors
    /// [`TransactionError`], but never [`TransactionError::Retriable`].
    pub fn commit_offsets(
        &mut self,
        group: GroupMetadata,
        offsets: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), TransactionError> {
        let bookmark = |(partition, offset)| (partition, Bookmark::new(offset, None));
        self.commit_bookmarks(group, offsets.into_iter().map(bookmark).collect())
    }

    /// As [`Transactions::commit_offsets`], with leader epochs.
    ///
    /// # Errors
    /// [`TransactionError`], but never [`TransactionError::Retriable`].
    pub fn commit_bookmarks(
        &mut self,
        group: GroupMetadata,
        offsets: BTreeMap<TopicPartition, Bookmark>,
    ) -> Result<(), TransactionError> {
        self.check_open()?;
        self.participants.have_begun |= self.version == TransactionVersion::V2;
        self.participants.offsets = Some((group, offsets));
        Ok(())
    }

    /// Whether all offsets that are to be committed know the ids of their topics.
    pub(crate) fn commits_by_id(&self) -> bool {
        let mut all = self
            .participants
            .offsets
            .iter()
            .flat_map(|(_, it)| it.values());
        all.all(|bookmark| bookmark.topic_id().is_some())
    }

    pub(crate) fn check_open(&self) -> Result<(), TransactionError> {
        match self.stage {
            TransactionStage::Open => Ok(()),
            TransactionStage::Failed(code) => Err(TransactionError::Abortable(code)),
            TransactionStage::Over(error) => Err(error),
            TransactionStage::Closed
            | TransactionStage::Beginning
            | TransactionStage::Committing
            | TransactionStage::Aborting => {
                Err(TransactionError::WrongState("no transaction is open"))
            }
        }
    }

    /// Notes that a batch was given up: the transaction can only be aborted.
    pub fn batch_failed(&mut self, code: ErrorCode) {
        if self.stage == TransactionStage::Open {
            self.fail(code);
        }
    }

    /// Lets an open transaction only be aborted, although nothing has failed.
    pub(crate) fn doom(&mut self) {
        if self.stage == TransactionStage::Open {
            self.stage = TransactionStage::Failed(ErrorCode::TransactionAbortable);
        }
    }

    fn fail(&mut self, code: ErrorCode) {
        self.stage = TransactionStage::Failed(code);
        self.spend_epoch();
    }

    /// Notes that a request or a batch got no answer. It may still reach the broker.
    pub fn lost(&mut self) {
        self.is_in_doubt |= self.commits_now();
        self.spend_epoch();
    }

    pub(crate) fn commits_now(&self) -> bool {
        self.stage == TransactionStage::Committing && self.step() == Some(TransactionStep::End)
    }

    fn spend_epoch(&mut self) {
        self.needs_epoch |= self.version == TransactionVersion::V1;
    }

    /// Ends the transaction. Before a commit all its batches must be stored. The call may be
    /// repeated while the coordinator has not confirmed the end.
    ///
    /// # Errors
    /// [`TransactionError`], but never [`TransactionError::Retriable`].
    pub fn end(&mut self, commits: bool) -> Result<(), TransactionError> {
        match self.stage {
            TransactionStage::Beginning
            | TransactionStage::Failed(_)
            | TransactionStage::Aborting
                if !commits => {}
            TransactionStage::Committing if commits => {}
            TransactionStage::Committing => {
                return Err(TransactionError::WrongState(
                    "the transaction may be committed already",
                ));
            }
            _ => self.check_open()?,
        }
        let participants = &self.participants;
        if commits && !participants.are_none() {
            self.stage = TransactionStage::Committing;
        // With V1, a lost request may have begun the transaction.
        } else if !commits && (participants.have_begun || self.needs_epoch) {
            self.stage = TransactionStage::Aborting;
        } else {
            self.close();
        }
        Ok(())
    }

    fn close(&mut self) {
        self.stage = TransactionStage::Closed;
        self.participants = Participants::default();
    }

    fn step(&self) -> Option<TransactionStep> {
        let participants = &self.participants;
        match self.stage {
            TransactionStage::Aborting if !self.needs_epoch => Some(TransactionStep::End),
            TransactionStage::Beginning | TransactionStage::Aborting if self.is_retired => {
                Some(TransactionStep::Init)
            }
            TransactionStage::Beginning | TransactionStage::Aborting => {
                Some(TransactionStep::Retire)
            }
            TransactionStage::Open | TransactionStage::Committing => {
                let end =
                    (self.stage == TransactionStage::Committing).then_some(TransactionStep::End);
                participants.next_step(self.version).or(end)
            }
            TransactionStage::Closed | TransactionStage::Failed(_) | TransactionStage::Over(_) => {
                None
            }
        }
    }

    /// What to ask a coordinator now. Stays the same until it is
    /// [answered](Transactions::answered).
    pub fn next_request(&self) -> Option<TransactionRequest<'_>> {
        let id = self.id.as_str();
        let (producer_id, producer_epoch) = self
            .identity
            .map_or((-1, -1), |(id, epoch)| (id.0, epoch.0));
        Some(match self.step()? {
            TransactionStep::Init => TransactionRequest::Init(InitProducerIdRequest {
                transactional_id: Some(id.into()),
                transaction_timeout_ms: self.timeout_ms,
                producer_id,
                producer_epoch,
                ..Default::default()
            }),
            TransactionStep::AddPartitions => {
                TransactionRequest::AddPartitions(AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: id.into(),
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: self.participants.topics_to_add(),
                    ..Default::default()
                })
            }
            TransactionStep::AddGroup => {
                let (group, _) = self.participants.offsets.as_ref()?;
                TransactionRequest::AddGroup(AddOffsetsToTxnRequest {
                    transactional_id: id.into(),
                    producer_id,
                    producer_epoch,
                    group_id: group.group.as_str().into(),
                })
            }
            TransactionStep::CommitOffsets => {
                let (group, offsets) = self.participants.offsets.as_ref()?;
                TransactionRequest::CommitOffsets(TxnOffsetCommitRequest {
                    transactional_id: id.into(),
                    group_id: group.group.as_str().into(),
                    producer_id,
                    producer_epoch,
                    generation_id: group.generation,
                    member_id: group.member_id.as_str().into(),
                    topics: topics_to_commit(offsets),
                    ..Default::default()
                })
            }
            TransactionStep::End | TransactionStep::Retire => {
                TransactionRequest::End(EndTxnRequest {
                    transactional_id: id.into(),
                    producer_id,
                    producer_epoch,
                    committed: self.stage == TransactionStage::Committing,
                })
            }
        })
    }

    /// Takes the answer to [`Transactions::next_request`].
    ///
    /// # Errors
    /// [`TransactionError`]. After [`TransactionError::Retriable`] the same request is next, after
    /// a pause.
    pub fn answered(&mut self, answer: CoordinatorAnswer) -> Result<(), TransactionError> {
        let Some(step) = self.step() else {
            return Ok(());
        };
        let had_nothing_to_abort = step == TransactionStep::Retire
            && matches!(
                answer.code,
                ErrorCode::InvalidTxnState
                    | ErrorCode::InvalidProducerIdMapping
                    | ErrorCode::UnknownProducerId
                    | ErrorCode::TransactionAbortable
            );
        if answer.code != ErrorCode::None && !had_nothing_to_abort {
            return Err(self.refused(step, answer.code));
        }
        self.identity = answer.identity.or(self.identity);
        let participants = &mut self.participants;
        match step {
            TransactionStep::Retire => self.is_retired = true,
            TransactionStep::Init => {
                (self.needs_epoch, self.is_retired) = (false, false);
                let begins = self.stage == TransactionStage::Beginning;
                self.close();
                if begins {
                    self.stage = TransactionStage::Open;
                }
            }
            TransactionStep::AddPartitions => {
                participants.have_begun = true;
                participants
                    .partitions
                    .append(&mut participants.new_partitions);
            }
            TransactionStep::AddGroup => {
                participants.have_begun = true;
                let group = participants.offsets.as_ref().map(|(group, _)| &group.group);
                participants.groups.extend(group.cloned());
            }
            TransactionStep::CommitOffsets => participants.offsets = None,
            TransactionStep::End => {
                self.is_in_doubt = false;
                self.close();
            }
        }
        Ok(())
    }

    fn refused(&mut self, step: TransactionStep, code: ErrorCode) -> TransactionError {
        let error = match (code, step) {
            (ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch, _) => {
                TransactionError::Fenced
            }
            // Offsets of a deleted topic can never be committed.
            _ if reaction(code) != Reaction::GiveUp && code != ErrorCode::UnknownTopicId => {
                // A coordinator that is replaced does not know whether its last record survives.
                self.is_in_doubt |= self.commits_now();
                return TransactionError::Retriable(code);
            }
            // The transaction took too long.
            (ErrorCode::TransactionAbortable | ErrorCode::UnknownProducerId, _)
            // If more than this transaction is affected, the abort is refused.
            | (_, TransactionStep::AddPartitions | TransactionStep::AddGroup | TransactionStep::CommitOffsets) => {
                self.is_in_doubt = false;
                self.fail(code);
                return TransactionError::Abortable(code);
            }
            (_, TransactionStep::Retire | TransactionStep::Init | TransactionStep::End) => TransactionError::Fatal(code),
        };
        self.stage = TransactionStage::Over(error);
        error
    }
}

fn identity(id: i64, epoch: i16) -> Option<(ProducerId, ProducerEpoch)> {
    (id >= 0).then_some((ProducerId(id), ProducerEpoch(epoch)))
}

/// The answer that the first error code of several partitions stands for.
fn answer_of(codes: impl Iterator<Item = i16>) -> CoordinatorAnswer {
    // A partition that was not tried says nothing about the cause.
    let mut codes = codes
        .map(ErrorCode::from_i16)
        .filter(|code| !matches!(code, ErrorCode::None | ErrorCode::OperationNotAttempted));
    CoordinatorAnswer {
        code: codes.next().unwrap_or(ErrorCode::None),
        identity: None,
    }
}

impl CoordinatorRequest for InitProducerIdRequest<'_> {
    const V1_LAST: i16 = i16::MAX;

    fn read_answer(response: &Self::Response<'_>) -> CoordinatorAnswer {
        CoordinatorAnswer {
            code: ErrorCode::from_i16(response.error_code),
            identity: identity(response.producer_id, response.producer_epoch),
        }
    }
}

impl CoordinatorRequest for AddPartitionsToTxnRequest<'_> {
    // Later versions are for brokers.
    const V1_LAST: i16 = 3;

    fn read_answer(response: &Self::Response<'_>) -> CoordinatorAnswer {
        let topics = response.results_by_topic_v3_and_below.iter();
        answer_of(topics.flat_map(|topic| {
            let partitions = topic.results_by_partition.iter();
            partitions
                .map(|partition| partition.partition_error_code)
                .collect::<Vec<_>>()
        }))
    }
}

impl CoordinatorRequest for AddOffsetsToTxnRequest<'_> {
    const V1_LAST: i16 = i16::MAX;

    fn read_answer(response: &Self::Response<'_>) -> CoordinatorAnswer {
        answer_of(std::iter::once(response.error_code))
    }
}

impl CoordinatorRequest for TxnOffsetCommitRequest<'_> {
    const V1_LAST: i16 = 4;

    fn read_answer(response: &Self::Response<'_>) -> CoordinatorAnswer {
        answer_of(response.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions
                .map(|partition| partition.error_code)
                .collect::<Vec<_>>()
        }))
    }
}

impl CoordinatorRequest for EndTxnRequest<'_> {
    const V1_LAST: i16 = 4;

    fn read_answer(response: &Self::Response<'_>) -> CoordinatorAnswer {
        CoordinatorAnswer {
            code: ErrorCode::from_i16(response.error_code),
            identity: identity(response.producer_id, response.producer_epoch),
        }
    }
}

#[cfg(test)]
mod tests;
