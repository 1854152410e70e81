//! The result of an event: records to append, and answers to requests.

use streambus_proto::coordinators::KeyedRecords;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use streambus_proto::messages::delete_groups_response::DeletableGroupResult;
use streambus_proto::messages::describe_groups_response::DescribedGroup;
use streambus_proto::messages::offset_fetch_response::OffsetFetchResponseGroup;
use streambus_proto::messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use streambus_proto::messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use streambus_proto::messages::{
    ConsumerGroupHeartbeatResponse, DeleteShareGroupOffsetsResponse, ExportShareProgressResponse,
    HeartbeatResponse, ImportShareProgressResponse, JoinGroupResponse, LeaveGroupResponse,
    OffsetCommitResponse, OffsetDeleteResponse, ShareGroupHeartbeatResponse, SyncGroupResponse,
    SyncShareProgressResponse, TxnOffsetCommitResponse,
};

use super::StreamsBeat;
use super::admin::Listing;

/// The number that the driver gave to a request. The answer has the same number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Counts the batches that the groups of a partition have returned, starting at 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchNumber(pub u64);

/// The answer to a request, in the version of the request. If a request names several groups, this
/// is the part of one group.
#[derive(Debug, Clone, PartialEq)]
#[expect(
    missing_docs,
    reason = "each is the response, or the part of it, that its name says"
)]
pub enum Answer {
    Join(JoinGroupResponse<'static>),
    Sync(SyncGroupResponse<'static>),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse<'static>),
    OffsetCommit(OffsetCommitResponse<'static>),
    TxnOffsetCommit(TxnOffsetCommitResponse<'static>),
    OffsetFetch(OffsetFetchResponseGroup<'static>),
    OffsetDelete(OffsetDeleteResponse<'static>),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse<'static>),
    ConsumerDescribed(DescribedConsumerGroup<'static>),
    Described(DescribedGroup<'static>),
    Deleted(DeletableGroupResult<'static>),
    StreamsHeartbeat(Box<StreamsBeat>),
    StreamsDescribed(Box<DescribedStreamsGroup<'static>>),
    ShareHeartbeat(ShareGroupHeartbeatResponse<'static>),
    ShareDescribed(DescribedShareGroup<'static>),
    ShareExported(ExportShareProgressResponse<'static>),
    ShareImported(ImportShareProgressResponse<'static>),
    ShareDeleted(DeleteShareGroupOffsetsResponse<'static>),
    ShareSynced(SyncShareProgressResponse<'static>),
    Listed(Listing),
}

/// Extracts the response of a type from the answer.
macro_rules! responses {
    ($($answer:ident($response:ty);)*) => {$(
        impl<'a> TryFrom<Answer> for $response {
            type Error = Answer;

            fn try_from(answer: Answer) -> Result<$response, Answer> {
                match answer {
                    Answer::$answer(response) => Ok(response),
                    other => Err(other),
                }
            }
        }
    )*};
}

responses! {
    Join(JoinGroupResponse<'a>);
    Sync(SyncGroupResponse<'a>);
    Heartbeat(HeartbeatResponse);
    Leave(LeaveGroupResponse<'a>);
    OffsetCommit(OffsetCommitResponse<'a>);
    TxnOffsetCommit(TxnOffsetCommitResponse<'a>);
    OffsetFetch(OffsetFetchResponseGroup<'a>);
    OffsetDelete(OffsetDeleteResponse<'a>);
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse<'a>);
    ConsumerDescribed(DescribedConsumerGroup<'a>);
    Described(DescribedGroup<'a>);
    Deleted(DeletableGroupResult<'a>);
    ShareHeartbeat(ShareGroupHeartbeatResponse<'a>);
    ShareDescribed(DescribedShareGroup<'a>);
    ShareExported(ExportShareProgressResponse<'a>);
    ShareImported(ImportShareProgressResponse<'a>);
    ShareDeleted(DeleteShareGroupOffsetsResponse<'a>);
    ShareSynced(SyncShareProgressResponse<'a>);
    StreamsHeartbeat(Box<StreamsBeat>);
    StreamsDescribed(Box<DescribedStreamsGroup<'a>>);
    Listed(Listing);
}

/// What the driver must do after an event.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Records to append as one batch. Each outcome with records is the next batch.
    pub records: KeyedRecords,
    /// The transaction that the batch belongs to, if any.
    pub transaction: Option<(ProducerId, ProducerEpoch)>,
    /// Answers to this request, and to others that waited for this event.
    pub answers: Answers,
    /// Send the answers once this batch and all earlier ones are committed, so that a crash cannot
    /// undo what clients have seen. Batch 0 is always committed.
    pub after: BatchNumber,
    /// Whether the group has begun a new generation or epoch.
    pub has_rebalanced: bool,
}

/// Answers with the tickets of their requests. A single answer needs no allocation, so that
/// heartbeats allocate nothing.
#[derive(Debug, Default)]
pub struct Answers {
    first: Option<(Ticket, Answer)>,
    rest: Vec<(Ticket, Answer)>,
}

impl Answers {
    /// Adds the answer to a request.
    pub fn push(&mut self, ticket: Ticket, answer: Answer) {
        if self.first.is_none() {
            self.first = Some((ticket, answer));
        } else {
            self.rest.push((ticket, answer));
        }
    }
}

impl IntoIterator for Answers {
    type Item = (Ticket, Answer);
    type IntoIter = std::iter::Chain<
        std::option::IntoIter<(Ticket, Answer)>,
        std::vec::IntoIter<(Ticket, Answer)>,
    >;

    fn into_iter(self) -> Self::IntoIter {
        self.first.into_iter().chain(self.rest)
    }
}
