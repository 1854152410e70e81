//! The only writer of a partition, by conditional appends.

use std::borrow::Cow;
use std::pin::Pin;
use std::task::{Context, Poll};

use streambus_proto::conditions::{APPEND_CONDITIONS, Condition, ConditionMode, is_condition};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;

use super::{DeliveryFuture, OutgoingRecord, Receipt, SharedProducer};
use crate::app::Cluster;
use crate::driver::ConfigResource;
use crate::engine::lock;
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::producer::ProducerConfig;

/// Why a [`SoleWriter`] has not written a record.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClaimError {
    /// The offset is not this writer's, and the record is not stored. Holds the broker's words.
    #[error("{0}")]
    Fenced(String),
    /// The writer holds no claim.
    #[error("{0} is not claimed; read it to its end, and claim it")]
    Unclaimed(TopicPartition),
    /// The topic checks no conditions. A record that was sent is stored, at another offset.
    #[error("{0} checks no conditions; set {APPEND_CONDITIONS}=required on the topic")]
    Unchecked(TopicPartition),
    /// As for any producer. After [`ClientError::Delivery`], only the log says whether the record
    /// is stored.
    #[error(transparent)]
    Client(ClientError),
}

impl From<ClientError> for ClaimError {
    fn from(error: ClientError) -> ClaimError {
        match error.code() {
            Some(ErrorCode::OffsetOutOfRange) => ClaimError::Fenced(error.to_string()),
            _ => ClaimError::Client(error),
        }
    }
}

/// Writes one partition for as long as nobody else does. The topic needs `append.conditions`.
///
/// Read the partition to its end, [claim](SoleWriter::claim) that offset, and
/// [send](SoleWriter::send) without waiting. Once a record is not stored, no later one is. Read on
/// then, and claim again or stay a standby.
#[derive(Debug)]
pub struct SoleWriter {
    producer: SharedProducer,
    partition: TopicPartition,
    /// The offset of the next record, while it holds a claim.
    next: Option<Offset>,
    /// A record that is under way. A failure shows in it, or in the one that is watched after it.
    watched: Option<SoleDelivery>,
    /// The first record of the last batch, unless it is the watched one.
    last: Option<SoleDelivery>,
}

/// Ends with a record's offset when the record is stored. You may drop it.
#[derive(Debug)]
pub struct SoleDelivery {
    delivery: DeliveryFuture,
    offset: Offset,
}

impl SoleDelivery {
    /// The result, if it is known. It never blocks.
    pub fn result(&self) -> Option<Result<Offset, ClaimError>> {
        Some(self.judged(self.delivery.result()?))
    }

    fn judged(&self, result: Result<Receipt, ClientError>) -> Result<Offset, ClaimError> {
        let receipt = result?;
        if receipt.offset.is_some_and(|offset| offset != self.offset) {
            return Err(ClaimError::Unchecked(receipt.partition));
        }
        Ok(self.offset)
    }
}

impl Future for SoleDelivery {
    type Output = Result<Offset, ClaimError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = Pin::new(&mut self.delivery).poll(cx);
        polled.map(|result| self.judged(result))
    }
}

impl Cluster {
    /// A writer for one partition, which has not claimed it yet. It is always idempotent, and waits
    /// for all replicas in sync.
    ///
    /// # Errors
    /// [`ClaimError::Unchecked`] if the topic lacks the setting. That is not checked without the
    /// right to describe the topic's settings.
    pub async fn sole_writer(
        &self,
        partition: TopicPartition,
        mut config: ProducerConfig,
    ) -> Result<SoleWriter, ClaimError> {
        let topic = ConfigResource::Topic(partition.topic.to_string());
        match self.client().describe_configs(&topic, false).await {
            Ok(settings) => {
                let found = settings.iter().find(|it| it.name == APPEND_CONDITIONS);
                if !ConditionMode::of(found.and_then(|it| it.value.as_deref())).is_on() {
                    return Err(ClaimError::Unchecked(partition));
                }
            }
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
            Err(error) => return Err(error.into()),
        }
        config.idempotent = true;
        let producer = self.producer(config);
        // A takeover should not wait for the partition's leader to be found.
        let any = OutgoingRecord::to(&partition.topic).partition(partition.index);
        producer.partition_for(&any).await?;
        Ok(SoleWriter {
            producer,
            partition,
            next: None,
            watched: None,
            last: None,
        })
    }
}

impl SoleWriter {
    /// Writes a record at `end`, where you have read to, and waits for its commit. From then on,
    /// an earlier writer can add nothing. It first waits for what an earlier claim has sent.
    ///
    /// The record's topic and partition are ignored, and so are conditions among its headers.
    ///
    /// # Errors
    /// [`ClaimError::Fenced`] if the log does not end there.
    pub async fn claim(
        &mut self,
        end: Offset,
        record: OutgoingRecord<'_>,
    ) -> Result<(), ClaimError> {
        self.give_up_claim().await;
        let delivery = self.take(record, Condition::at(end)).await?;
        let offset = SoleDelivery {
            delivery,
            offset: end,
        }
        .await?;
        self.next = Some(offset.next());
        Ok(())
    }

    /// Claims the partition wherever its log ends, so it also fences a writer that never pauses.
    /// Writes `record`, which must have no value, and returns its offset after its commit.
    ///
    /// Read up to that offset before you [send](SoleWriter::send): the other writer may have added
    /// records that you have not seen.
    ///
    /// # Errors
    /// As for any producer. The other writer may be fenced even so.
    pub async fn take_over(&mut self, record: OutgoingRecord<'_>) -> Result<Offset, ClaimError> {
        self.give_up_claim().await;
        let delivery = self.take(record, Condition::takeover()).await?;
        let receipt = delivery.await?;
        let unknown = ClaimError::Unclaimed(receipt.partition);
        let offset = receipt.offset.ok_or(unknown)?;
        self.next = Some(offset.next());
        Ok(offset)
    }

    /// Ends the claim, and waits for the records that it has sent.
    async fn give_up_claim(&mut self) {
        self.forget_claim();
        self.producer.drain().await;
        lock(&self.producer.hub().intake).failure = None;
    }

    fn forget_claim(&mut self) {
        self.next = None;
        self.watched = None;
        self.last = None;
    }

    /// Takes the record for [`SoleWriter::next_offset`]. It waits only while the buffer is full. If
    /// you drop it before, the record is not taken.
    ///
    /// # Errors
    /// The failure of an earlier record, which ends the claim. Otherwise as
    /// [`SharedProducer::send`], and the claim goes on.
    pub async fn send(&mut self, record: OutgoingRecord<'_>) -> Result<SoleDelivery, ClaimError> {
        if let Some(result) = self.watched.as_ref().and_then(SoleDelivery::result) {
            self.watched = self.last.take();
            self.go_on(result)?;
        }
        let offset = self.claimed()?;
        let delivery = self.take(record, Condition::next(offset)).await?;
        let taken = SoleDelivery { delivery, offset };
        self.next = Some(offset.next());
        // The records of a batch share their result.
        if let Some(delivery) = taken.delivery.twin_if_first() {
            let twin = Some(SoleDelivery { delivery, offset });
            match self.watched {
                None => self.watched = twin,
                Some(_) => self.last = twin,
            }
        }
        Ok(taken)
    }

    /// Waits until all records are stored.
    ///
    /// # Errors
    /// The failure of a record, which ends the claim.
    pub async fn flush(&mut self) -> Result<(), ClaimError> {
        self.claimed()?;
        self.producer.drain().await;
        let last = self.last.take().or(self.watched.take());
        let result = last.and_then(|it| it.result());
        result.map_or(Ok(()), |result| self.go_on(result))
    }

    /// The offset that the next record gets. `None` without a claim.
    pub fn next_offset(&self) -> Option<Offset> {
        self.next
    }

    fn claimed(&self) -> Result<Offset, ClaimError> {
        self.next
            .ok_or_else(|| ClaimError::Unclaimed(self.partition.clone()))
    }

    /// Ends the claim after a failure. Those of later records only follow from the first.
    fn go_on(&mut self, result: Result<Offset, ClaimError>) -> Result<(), ClaimError> {
        result.map(drop).map_err(|error| {
            self.forget_claim();
            let first = lock(&self.producer.hub().intake).failure.take();
            first.map_or(error, |first| ClientError::from(first).into())
        })
    }

    async fn take(
        &self,
        record: OutgoingRecord<'_>,
        condition: Condition,
    ) -> Result<DeliveryFuture, ClientError> {
        let only = [condition.header()];
        let headers = if record.headers.is_empty() {
            Cow::Borrowed(&only[..])
        } else {
            let others = record.headers.iter().filter(|it| !is_condition(it.key));
            others.copied().chain(only).collect()
        };
        let mut record = record.partition(self.partition.index).headers(&headers);
        record.topic = &self.partition.topic;
        self.producer.send(record).await
    }
}
