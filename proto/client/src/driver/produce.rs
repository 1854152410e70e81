//! Producing a batch at a time.

use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::messages::ProduceRequest;

use super::AsyncClient;
use crate::error::{ClientError, refusal};
use crate::partition::TopicPartition;
use crate::produce::{Acks, identity_request, produce_request};
use crate::reaction::{Reaction, reaction};
use crate::request::Reply;

/// A batch that a broker has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceReceipt {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// When the broker appended it, if the topic keeps that time.
    pub log_append_time_ms: Option<i64>,
}

impl AsyncClient {
    /// Sends one batch, as it is, once, and waits for the answer; `None` with [`Acks::None`].
    /// The leader must be known: see [`AsyncClient::metadata`].
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the broker's code; a lost connection leaves it open whether
    /// the batch is stored.
    pub async fn produce_batch(
        &mut self,
        partition: &TopicPartition,
        batch: &[u8],
        acks: Acks,
    ) -> Result<Option<ProduceReceipt>, ClientError> {
        let leader = self.find_leader(partition).await?;
        let topic_id = self.topic_id(partition);
        let parts = [(partition, topic_id, batch.len())];
        let request = produce_request(&parts, acks);
        if acks == Acks::None {
            on_link!(self, Some(leader), |link| {
                link.send_unanswered(&request, &[batch]).await
            })?;
            return Ok(None);
        }
        let reply: Reply<ProduceRequest<'_>> = on_link!(self, Some(leader), |link| {
            let id = link.send(&request, &[batch]).await?;
            link.wait(id).await
        })?;
        let answer = reply.read()?;
        self.throttled(leader, answer.throttle_time_ms);
        let mut results = answer
            .responses
            .iter()
            .flat_map(|t| t.partition_responses.iter().collect::<Vec<_>>());
        let Some(result) = results.next() else {
            return Err(ClientError::GaveUp(format!("no answer for {partition}")));
        };
        let message = result.error_message.as_deref();
        if let Some(refusal) = refusal(result.error_code, message) {
            if reaction(refusal.code) == Reaction::RefreshAndRetry {
                let hint = &result.current_leader;
                let leader = BrokerId(hint.leader_id);
                let epoch = LeaderEpoch(hint.leader_epoch);
                self.router.heed(partition, leader, epoch);
            }
            return Err(ClientError::Refused {
                what: partition.to_string(),
                refusal,
            });
        }
        let time = result.log_append_time_ms;
        Ok(Some(ProduceReceipt {
            base_offset: Offset(result.base_offset),
            log_append_time_ms: (time >= 0).then_some(time),
        }))
    }

    /// A new identity for an idempotent producer.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn init_producer_id(&mut self) -> Result<(ProducerId, ProducerEpoch), ClientError> {
        patiently!(self, |client| {
            let reply = client.call(None, &identity_request()).await?;
            let answer = reply.read()?;
            ClientError::check("producer id", answer.error_code, None)?;
            Ok((
                ProducerId(answer.producer_id),
                ProducerEpoch(answer.producer_epoch),
            ))
        })
    }

    pub(super) fn topic_id(&self, partition: &TopicPartition) -> TopicId {
        self.router
            .topic(&partition.topic)
            .map_or_default(|topic| topic.id)
    }
}
