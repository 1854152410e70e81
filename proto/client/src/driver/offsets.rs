//! Where partitions begin and end, and which offset belongs to a time.

use std::collections::BTreeMap;
use std::ops::Range;

use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};

use super::AsyncClient;
use super::leaders::{LeaderQuestion, PartitionAnswers, by_topic, gather};
use super::transport::Pending;
use crate::consumer::{Isolation, Lookup};
use crate::error::{ClientError, Refusal, refusal};
use crate::gathered::Gathered;
use crate::partition::TopicPartition;
use crate::request::Reply;

/// Which offset of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// Of the first record there is.
    Earliest,
    /// Behind the last record that may be read.
    Latest,
    /// Of the first record of this time (milliseconds since 1970) or later.
    Timestamp(i64),
    /// Of the record with the latest timestamp.
    MaxTimestamp,
}

impl OffsetSpec {
    fn of(self, partition: &TopicPartition) -> Lookup {
        Lookup {
            partition: partition.clone(),
            timestamp: self.timestamp(),
        }
    }

    fn timestamp(self) -> i64 {
        match self {
            OffsetSpec::Timestamp(timestamp) => timestamp,
            OffsetSpec::Latest => -1,
            OffsetSpec::Earliest => -2,
            OffsetSpec::MaxTimestamp => -3,
        }
    }
}

/// An offset that was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset; `None` if no record answers the question.
    pub offset: Option<Offset>,
    /// The record's timestamp, if it was asked for by time.
    pub timestamp: Option<i64>,
}

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, Offset>;
/// The start and the end of each partition.
pub type LogRanges = BTreeMap<TopicPartition, Range<Offset>>;

struct OffsetQuestion {
    specs: BTreeMap<TopicPartition, OffsetSpec>,
    isolation: Isolation,
}

impl LeaderQuestion for OffsetQuestion {
    type Answer = ListedOffset;

    fn ask<'a>(
        &'a self,
        client: &'a mut AsyncClient,
        leader: BrokerId,
        partitions: &'a [TopicPartition],
    ) -> Pending<'a, Result<PartitionAnswers<ListedOffset>, ClientError>> {
        let lookups: Vec<_> = partitions
            .iter()
            .map(|one| self.specs[one].of(one))
            .collect();
        Box::pin(async move { client.look_up(Some(leader), &lookups, self.isolation).await })
    }
}

/// Asks for starts or ends, which every partition has.
struct BoundQuestion(OffsetSpec, Isolation);

impl LeaderQuestion for BoundQuestion {
    type Answer = Offset;

    fn ask<'a>(
        &'a self,
        client: &'a mut AsyncClient,
        leader: BrokerId,
        partitions: &'a [TopicPartition],
    ) -> Pending<'a, Result<PartitionAnswers<Offset>, ClientError>> {
        Box::pin(client.look_up_bounds(Some(leader), partitions, self))
    }
}

const STARTS: BoundQuestion = BoundQuestion(OffsetSpec::Earliest, Isolation::ReadUncommitted);

fn ranges(starts: &Offsets, ends: Offsets) -> LogRanges {
    // Retention may pass an open transaction, so a last stable offset can lie before the start.
    let range = |(partition, end): (TopicPartition, Offset)| {
        let start = starts[&partition];
        (partition, start..end.max(start))
    };
    ends.into_iter().map(range).inserted()
}

impl AsyncClient {
    /// Looks offsets up. Partitions that nobody leads, or that moved, are asked for again until
    /// the client's patience ends.
    ///
    /// # Errors
    /// [`ClientError`] for the first partition that cannot be had.
    pub async fn list_offsets(
        &mut self,
        wanted: &[(TopicPartition, OffsetSpec)],
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, ListedOffset>, ClientError> {
        self.gather_offsets(wanted, isolation).await.or_cause()
    }

    /// As [`AsyncClient::list_offsets`], but a partition that fails spoils no other.
    pub async fn gather_offsets(
        &mut self,
        wanted: &[(TopicPartition, OffsetSpec)],
        isolation: Isolation,
    ) -> Gathered<BTreeMap<TopicPartition, ListedOffset>> {
        let specs: BTreeMap<_, _> = wanted.iter().cloned().inserted();
        let partitions: Vec<_> = specs.keys().cloned().collect();
        self.ask_leaders(&partitions, &OffsetQuestion { specs, isolation })
            .await
    }

    /// Where a partition ends. Every record that was acknowledged with `acks=all` before this call
    /// lies before it. For committed reads, it ends at the first open transaction instead.
    ///
    /// A new leader refuses this question until it knows (KIP-207), but it answers fetches at once.
    /// So the high watermark of a fetch is no substitute.
    ///
    /// # Errors
    /// [`ClientError`] if no leader knows it within the client's patience.
    pub async fn end_offset(
        &mut self,
        partition: &TopicPartition,
        isolation: Isolation,
    ) -> Result<Offset, ClientError> {
        let ends = self
            .end_offsets(std::slice::from_ref(partition), isolation)
            .await;
        Ok(ends.or_cause()?[partition])
    }

    /// As [`AsyncClient::end_offset`], with one request to each leader.
    pub async fn end_offsets(
        &mut self,
        partitions: &[TopicPartition],
        isolation: Isolation,
    ) -> Gathered<Offsets> {
        self.ask_leaders(partitions, &BoundQuestion(OffsetSpec::Latest, isolation))
            .await
    }

    /// The first offsets of partitions.
    pub async fn start_offsets(&mut self, partitions: &[TopicPartition]) -> Gathered<Offsets> {
        self.ask_leaders(partitions, &STARTS).await
    }

    /// From the first offset of a partition to its [end](AsyncClient::end_offset).
    ///
    /// # Errors
    /// As [`AsyncClient::end_offset`].
    pub async fn log_range(
        &mut self,
        partition: &TopicPartition,
        isolation: Isolation,
    ) -> Result<Range<Offset>, ClientError> {
        let ranges = self
            .log_ranges(std::slice::from_ref(partition), isolation)
            .await;
        Ok(ranges.or_cause()?[partition].clone())
    }

    /// As [`AsyncClient::log_range`], with two requests to each leader.
    pub async fn log_ranges(
        &mut self,
        partitions: &[TopicPartition],
        isolation: Isolation,
    ) -> Gathered<LogRanges> {
        let (starts, mut gaps) = self.start_offsets(partitions).await.partial();
        let started: Vec<_> = starts.keys().cloned().collect();
        let (ends, more) = self.end_offsets(&started, isolation).await.partial();
        gaps.extend(more);
        Gathered::new(ranges(&starts, ends), gaps)
    }

    /// As [`AsyncClient::log_ranges`], but asks one broker once (`None`: the one that the client
    /// connected to). The partitions that it does not lead are gaps.
    ///
    /// # Errors
    /// [`ClientError`] if a request as a whole failed.
    pub async fn log_ranges_at(
        &mut self,
        broker: Option<BrokerId>,
        partitions: &[TopicPartition],
        isolation: Isolation,
    ) -> Result<Gathered<LogRanges>, ClientError> {
        let answers = self.look_up_bounds(broker, partitions, &STARTS).await?;
        let (starts, mut gaps) = gather(partitions, Ok(answers)).partial();
        let started: Vec<_> = starts.keys().cloned().collect();
        let question = BoundQuestion(OffsetSpec::Latest, isolation);
        let answers = self.look_up_bounds(broker, &started, &question).await?;
        let (ends, more) = gather(&started, Ok(answers)).partial();
        gaps.extend(more);
        Ok(Gathered::new(ranges(&starts, ends), gaps))
    }

    async fn look_up_bounds(
        &mut self,
        broker: Option<BrokerId>,
        partitions: &[TopicPartition],
        &BoundQuestion(spec, isolation): &BoundQuestion,
    ) -> Result<PartitionAnswers<Offset>, ClientError> {
        let lookups: Vec<_> = partitions.iter().map(|one| spec.of(one)).collect();
        let answers = self.look_up(broker, &lookups, isolation).await?.into_iter();
        let offset = |listed: ListedOffset| listed.offset.ok_or_else(Refusal::left_out);
        Ok(answers
            .map(|(partition, listed)| (partition, listed.and_then(offset)))
            .collect())
    }

    /// Asks one broker.
    pub(super) async fn look_up(
        &mut self,
        broker: Option<BrokerId>,
        lookups: &[Lookup],
        isolation: Isolation,
    ) -> Result<PartitionAnswers<ListedOffset>, ClientError> {
        read(&self.call(broker, &request(lookups, isolation)).await?)
    }
}

pub(crate) fn request(lookups: &[Lookup], isolation: Isolation) -> ListOffsetsRequest<'_> {
    let entries = lookups.iter().map(|lookup| {
        let entry = ListOffsetsPartition {
            partition_index: lookup.partition.index,
            timestamp: lookup.timestamp,
            ..Default::default()
        };
        (&lookup.partition, entry)
    });
    let topics = by_topic(entries).map(|(name, partitions)| ListOffsetsTopic {
        name: name.into(),
        partitions: partitions.into(),
    });
    ListOffsetsRequest {
        replica_id: -1,
        isolation_level: isolation.to_wire(),
        topics: topics.collect(),
        ..Default::default()
    }
}

pub(crate) fn read(
    reply: &Reply<ListOffsetsRequest<'_>>,
) -> Result<PartitionAnswers<ListedOffset>, ClientError> {
    let mut found = Vec::new();
    for topic in &reply.read()?.topics {
        for partition in &topic.partitions {
            let name = TopicPartition::new(&*topic.name, partition.partition_index);
            let said = |number: i64| (number >= 0).then_some(number);
            let listed = ListedOffset {
                offset: said(partition.offset).map(Offset),
                timestamp: said(partition.timestamp),
            };
            found.push((
                name,
                refusal(partition.error_code, None).map_or(Ok(listed), Err),
            ));
        }
    }
    Ok(found)
}
