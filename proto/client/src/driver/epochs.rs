//! Where the records of a leader epoch end. Two logs are equal up to there.

use std::collections::BTreeMap;

use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset};
use streambus_proto::messages::OffsetForLeaderEpochRequest;
use streambus_proto::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::AsyncClient;
use super::leaders::{PartitionAnswers, by_topic, gather};
use crate::error::{ClientError, refusal};
use crate::gathered::Gathered;
use crate::partition::TopicPartition;
use crate::request::Reply;

/// An epoch whose end is wanted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochQuery {
    /// The partition.
    pub partition: TopicPartition,
    /// The epoch in which the broker must lead now, or -1 for any.
    pub current: LeaderEpoch,
    /// The epoch to find.
    pub wanted: LeaderEpoch,
}

/// For each partition, the last epoch of its log that is not above the wanted one, and its end.
pub type EpochEnds = BTreeMap<TopicPartition, (LeaderEpoch, Offset)>;

impl AsyncClient {
    /// Asks one broker once (`None`: the one that the client connected to).
    ///
    /// # Errors
    /// [`ClientError`] if the request as a whole failed.
    pub async fn epoch_ends_at(
        &mut self,
        broker: Option<BrokerId>,
        queries: &[EpochQuery],
    ) -> Result<Gathered<EpochEnds>, ClientError> {
        let answers = self.look_up_epochs(broker, queries).await?;
        let asked: Vec<_> = queries.iter().map(|one| one.partition.clone()).collect();
        Ok(gather(&asked, Ok(answers)))
    }

    pub(super) async fn look_up_epochs(
        &mut self,
        broker: Option<BrokerId>,
        queries: &[EpochQuery],
    ) -> Result<PartitionAnswers<(LeaderEpoch, Offset)>, ClientError> {
        read(&self.call(broker, &request(queries)).await?)
    }
}

pub(crate) fn read(
    reply: &Reply<OffsetForLeaderEpochRequest<'_>>,
) -> Result<PartitionAnswers<(LeaderEpoch, Offset)>, ClientError> {
    let mut answers = Vec::new();
    for topic in &reply.read()?.topics {
        for one in &topic.partitions {
            let partition = TopicPartition::new(&*topic.topic, one.partition);
            let end = (LeaderEpoch(one.leader_epoch), Offset(one.end_offset));
            answers.push((
                partition,
                refusal(one.error_code, None).map_or(Ok(end), Err),
            ));
        }
    }
    Ok(answers)
}

pub(crate) fn request(queries: &[EpochQuery]) -> OffsetForLeaderEpochRequest<'_> {
    let entries = queries.iter().map(|query| {
        let entry = OffsetForLeaderPartition {
            partition: query.partition.index,
            current_leader_epoch: query.current.0,
            leader_epoch: query.wanted.0,
        };
        (&query.partition, entry)
    });
    let topics = by_topic(entries).map(|(name, partitions)| OffsetForLeaderTopic {
        topic: name.into(),
        partitions: partitions.into(),
    });
    OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics.collect(),
    }
}
