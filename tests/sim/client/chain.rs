//! A writer of records with conditions, which retries and raises its epoch as stock clients do.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_client::partition::TopicPartition;
use streambus_client::produce::{Acks, produce_request};
use streambus_client::producer::{BatchId, BatchResult, DeliveryError, Producer, ProducerConfig};
use streambus_client::request::Reply;
use streambus_proto::conditions::Condition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::ProduceRequest;
use streambus_proto::records::NewRecord;
use streambus_shards::{sleep, wall_ms};

use super::{CallError, Client, clock_ms};

impl Client {
    /// Sends batches to a partition's leader without waiting in between, each once.
    pub async fn pipeline(&self, to: &TopicPartition, batches: &[&[u8]]) -> Vec<BatchResult> {
        let mut results = Vec::new();
        if self.try_pipeline(to, batches, &mut results).await.is_err() {
            self.suspect();
        }
        results.resize(batches.len(), BatchResult::Lost);
        results
    }

    async fn try_pipeline(
        &self,
        to: &TopicPartition,
        batches: &[&[u8]],
        results: &mut Vec<BatchResult>,
    ) -> Result<(), CallError> {
        let (broker, topic) = self.place(&to.topic, to.index).await?;
        let link = self.link(Some(broker)).await?;
        let send = |batch: &&[u8]| {
            let request = produce_request(&[(to, topic, batch.len())], Acks::All);
            link.send(&request, &[batch])
        };
        for call in batches.iter().map(send).collect::<Result<Vec<_>, _>>()? {
            let answer = call.answer().await;
            let answer = answer.inspect_err(|_| self.forget(Some(broker), &link))?;
            let reply = Reply::<ProduceRequest<'_>>::new(answer);
            let topic = reply.read()?.responses.iter().next().unwrap_or_default();
            let one = topic.partition_responses.iter().next().unwrap_or_default();
            results.push(match ErrorCode::from_i16(one.error_code) {
                ErrorCode::None => BatchResult::Stored(Some(Offset(one.base_offset))),
                code => {
                    self.suspect();
                    BatchResult::Refused(code)
                }
            });
        }
        Ok(())
    }
}

/// An idempotent producer for one partition. Its records are texts.
pub struct ChainWriter {
    client: Rc<Client>,
    to: TopicPartition,
    core: Producer,
    texts: BTreeMap<BatchId, Vec<String>>,
}

impl ChainWriter {
    /// A writer that holds nothing yet.
    pub fn new(client: Rc<Client>, to: TopicPartition, config: ProducerConfig) -> ChainWriter {
        ChainWriter {
            client,
            to,
            core: Producer::new(config),
            texts: BTreeMap::new(),
        }
    }

    /// Takes a record. An empty text is a null value.
    pub fn push(&mut self, condition: Condition, text: String) {
        let record = NewRecord {
            timestamp: wall_ms(),
            key: None,
            value: (!text.is_empty()).then_some(text.as_bytes()),
            headers: &[condition.header()],
        };
        let ticket = self.core.append(&self.to, &record, clock_ms());
        let batch = ticket.expect("a few small records fit").batch;
        self.texts.entry(batch).or_default().push(text);
    }

    /// Sends all records. Returns the end of each.
    pub async fn flush(&mut self) -> Vec<(String, Result<Option<Offset>, DeliveryError>)> {
        let client = &self.client;
        let mut ended = Vec::new();
        while !self.core.is_idle() {
            if self.core.needs_identity()
                && let Ok((id, epoch)) = client.init_producer_id().await
            {
                ended.extend(self.core.set_identity(id, epoch));
            }
            client.find_leaders(std::slice::from_ref(&self.to)).await;
            let sends = self
                .core
                .take_ready(|it| client.leader(it), true, clock_ms());
            let bytes: Vec<&[u8]> = sends.iter().map(|send| &*send.bytes).collect();
            for (send, result) in sends.iter().zip(client.pipeline(&self.to, &bytes).await) {
                ended.extend(self.core.finished(send.batch, result, clock_ms()));
            }
            ended.extend(self.core.expire(clock_ms()));
            if sends.is_empty() {
                sleep(client.config().retry_pause / 10).await;
            }
        }
        let mut all = Vec::new();
        for end in ended {
            for (delta, text) in (0..).zip(self.texts.remove(&end.batch).unwrap_or_default()) {
                let offset = |base: Option<Offset>| base.map(|base| Offset(base.0 + delta));
                all.push((text, end.result.map(offset)));
            }
        }
        all
    }
}
