//! A producer that writes in transactions, and commits offsets of groups in them.
//!
//! The client's own state machines decide everything: [`Transactions`] what to ask the
//! coordinators, and [`Producer`] which batches to send.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_client::member::GroupMetadata;
use streambus_client::partition::TopicPartition;
use streambus_client::produce::{Acks, produce_request, results_of};
use streambus_client::producer::{
    BatchId, BatchResult, Delivery, DeliveryError, Producer, ProducerConfig, ReadyBatch,
};
use streambus_client::request::Reply;
use streambus_client::router::CoordinatorOf;
use streambus_client::transactional::{
    CoordinatorAnswer, CoordinatorRequest, TransactionError, TransactionRequest, Transactions,
};
use streambus_client::versions::TransactionVersion;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::{FindCoordinatorRequest, ProduceRequest};
use streambus_proto::records::NewRecord;
use streambus_shards::{now, sleep, wall_ms};

use super::{CallError, Client, clock_ms};
use crate::history::{Value, payload};

/// How long a step is repeated.
const STEP_LIMIT: Duration = Duration::from_secs(15);
/// Small, so that a transaction has several batches for a partition.
const BATCH_BYTES_MAX: usize = 1_500;

/// A record for a partition.
#[derive(Debug, Clone)]
pub struct ToWrite {
    /// The partition.
    pub to: TopicPartition,
    /// What it says.
    pub value: Value,
    /// Its bytes.
    pub bytes: usize,
}

/// One instance of a transactional id.
pub struct Transactional {
    client: Rc<Client>,
    core: Transactions,
    batches: Producer,
}

impl Transactional {
    /// Starts an instance of a transactional id. The broker fences the previous instance and aborts
    /// its open transaction.
    ///
    /// # Errors
    /// [`TransactionError`].
    pub async fn start(
        client: Rc<Client>,
        id: &str,
        version: TransactionVersion,
        timeout_ms: i32,
    ) -> Result<Transactional, TransactionError> {
        for key_type in [0, 1] {
            // This also creates the internal topics.
            let find = FindCoordinatorRequest {
                key_type,
                coordinator_keys: vec![id.into()].into(),
                ..Default::default()
            };
            // If it fails, so does the next request.
            let _ = client.call(None, &find).await;
        }
        let config = ProducerConfig {
            batch_bytes_max: BATCH_BYTES_MAX,
            delivery_timeout_ms: u64::try_from(STEP_LIMIT.as_millis()).expect("seconds"),
            ..ProducerConfig::default()
        };
        let mut producer = Transactional {
            client,
            core: Transactions::new(id, timeout_ms, version),
            batches: Producer::transactional(config),
        };
        producer.coordinate().await?;
        Ok(producer)
    }

    /// Begins a transaction.
    ///
    /// # Errors
    /// [`TransactionError`].
    pub async fn begin(&mut self) -> Result<(), TransactionError> {
        self.core.begin()?;
        self.coordinate().await?;
        let (id, epoch) = self.core.identity().expect("the coordinator gave one");
        if self.batches.identity() != Some((id, epoch)) {
            let given_up = self.batches.set_identity(id, epoch);
            assert!(given_up.is_empty(), "no batch is left of the last one");
        }
        Ok(())
    }

    /// Writes records and waits until all are stored. Returns their lowest known offset.
    ///
    /// # Errors
    /// [`TransactionError`].
    pub async fn write(&mut self, records: &[ToWrite]) -> Result<Option<Offset>, TransactionError> {
        let partitions: BTreeSet<&TopicPartition> = records.iter().map(|it| &it.to).collect();
        for partition in partitions {
            self.core.write_to(partition)?;
        }
        self.coordinate().await?;
        for record in records {
            let payload = payload(record.value, record.bytes);
            let new = NewRecord {
                timestamp: wall_ms(),
                value: Some(&payload),
                ..NewRecord::default()
            };
            let taken = self.batches.append(&record.to, &new, clock_ms());
            taken.expect("the buffer is larger than a transaction");
        }
        self.flush().await
    }

    /// The same for records with these keys and values.
    ///
    /// # Errors
    /// [`TransactionError`].
    pub async fn write_keyed(
        &mut self,
        to: &TopicPartition,
        records: impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
    ) -> Result<(), TransactionError> {
        self.core.write_to(to)?;
        self.coordinate().await?;
        for (key, value) in records {
            let new = NewRecord {
                timestamp: wall_ms(),
                key: Some(&key),
                value: value.as_deref(),
                ..NewRecord::default()
            };
            let taken = self.batches.append(to, &new, clock_ms());
            taken.expect("the buffer is larger than a transaction");
        }
        self.flush().await.map(drop)
    }

    async fn flush(&mut self) -> Result<Option<Offset>, TransactionError> {
        let mut lowest = None;
        while !self.batches.is_idle() {
            let mut ended = self.send_ready().await;
            ended.extend(self.batches.expire(clock_ms()));
            let offsets = ended.iter().filter_map(|delivery| delivery.result.ok()?);
            lowest = offsets.chain(lowest).min();
            let error = ended.into_iter().find_map(|delivery| delivery.result.err());
            if let Some(error) = error {
                let code = match error {
                    DeliveryError::Refused(code) => code,
                    DeliveryError::Expired | DeliveryError::Unknown => ErrorCode::RequestTimedOut,
                };
                self.core.batch_failed(code);
                return Err(TransactionError::Abortable(code));
            }
        }
        Ok(lowest)
    }

    /// Sends what is due without waiting for responses in between, then reads them. Returns the
    /// batches that ended.
    async fn send_ready(&mut self) -> Vec<Delivery> {
        let waiting: Vec<TopicPartition> = self.batches.waiting_partitions().cloned().collect();
        self.client.find_leaders(&waiting).await;
        let client = Rc::clone(&self.client);
        let sends = self
            .batches
            .take_ready(|name| client.leader(name), true, clock_ms());
        if sends.is_empty() {
            sleep(client.config().retry_pause).await;
        }
        let mut by_broker: BTreeMap<BrokerId, Vec<ReadyBatch>> = BTreeMap::new();
        for send in sends {
            by_broker.entry(send.broker).or_default().push(send);
        }
        let mut ended = Vec::new();
        for (broker, sends) in by_broker {
            for (batch, outcome) in self.send_to(broker, sends).await {
                ended.extend(self.batches.finished(batch, outcome, clock_ms()));
            }
        }
        ended
    }

    async fn send_to(
        &self,
        broker: BrokerId,
        sends: Vec<ReadyBatch>,
    ) -> BTreeMap<BatchId, BatchResult> {
        let lost = sends.iter().map(|send| (send.batch, BatchResult::Lost));
        let mut outcomes: BTreeMap<BatchId, BatchResult> = lost.collect();
        let Ok(link) = self.client.link(Some(broker)).await else {
            return outcomes;
        };
        let mut awaited = Vec::new();
        for sends in in_requests(sends) {
            let batches: Vec<_> = { sends.iter() }
                .map(|send| {
                    let log = self.client.log_of(&send.partition);
                    let topic = log.map_or_default(|log| log.topic);
                    (send.batch, send.partition.clone(), topic)
                })
                .collect();
            let parts = sends.iter().zip(&batches);
            let parts = parts.map(|(send, (_, name, topic))| (name, *topic, send.bytes.len()));
            let parts: Vec<_> = parts.collect();
            let request = ProduceRequest {
                transactional_id: Some(self.core.id().into()),
                ..produce_request(&parts, Acks::All)
            };
            let bytes: Vec<&[u8]> = sends.iter().map(|send| &*send.bytes).collect();
            let version = self.core.version().last_of_produce();
            let sent = link.send_up_to(&request, version, &bytes);
            awaited.push((sent, batches));
        }
        for (sent, batches) in awaited {
            let answered = match sent {
                Ok(awaited) => awaited.answer().await,
                Err(error) => Err(error),
            };
            let answered = answered.and_then(|it| Ok(results_of(&Reply::new(it), &batches)?));
            let Ok(answers) = answered else {
                self.client.forget(Some(broker), &link);
                break;
            };
            let answers = answers.into_iter();
            outcomes.extend(answers.map(|answer| (answer.batch, answer.outcome)));
        }
        if outcomes
            .values()
            .any(|outcome| !matches!(outcome, BatchResult::Stored(_)))
        {
            self.client.suspect();
        }
        outcomes
    }

    /// Commits offsets of a group in the transaction.
    ///
    /// # Errors
    /// [`TransactionError`].
    pub async fn commit_offsets(
        &mut self,
        group: GroupMetadata,
        offsets: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), TransactionError> {
        self.core.commit_offsets(group, offsets)?;
        self.coordinate().await
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// [`TransactionError`]. See [`Transactional::is_in_doubt`].
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        self.core.end(true)?;
        self.coordinate().await
    }

    /// Aborts the transaction.
    ///
    /// # Errors
    /// [`TransactionError`].
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        self.batches.give_up();
        if self.batches.identity().is_none() {
            // A batch that was sent may still arrive.
            self.core.lost();
        }
        self.core.end(false)?;
        self.coordinate().await
    }

    /// Whether the last transaction may be committed although its commit failed.
    pub fn is_in_doubt(&self) -> bool {
        self.core.is_in_doubt()
    }

    /// Asks the coordinators whatever is next, until there is nothing.
    async fn coordinate(&mut self) -> Result<(), TransactionError> {
        let end = now() + STEP_LIMIT;
        let id = self.core.id().to_owned();
        loop {
            let client = &self.client;
            let version = self.core.version();
            let Some(request) = self.core.next_request() else {
                return Ok(());
            };
            let to = match &request {
                TransactionRequest::CommitOffsets(request) => {
                    (CoordinatorOf::Group, request.group_id.to_string())
                }
                _ => (CoordinatorOf::Transaction, id.clone()),
            };
            let answered = match &request {
                TransactionRequest::Init(request) => ask(client, to, version, request).await,
                TransactionRequest::AddPartitions(request) => {
                    ask(client, to, version, request).await
                }
                TransactionRequest::AddGroup(request) => ask(client, to, version, request).await,
                TransactionRequest::CommitOffsets(request) => {
                    ask(client, to, version, request).await
                }
                TransactionRequest::End(request) => ask(client, to, version, request).await,
            };
            let error = if let Ok(answer) = answered {
                match self.core.answered(answer) {
                    Ok(()) => continue,
                    Err(error @ TransactionError::Retriable(_)) => error,
                    Err(error) => return Err(error),
                }
            } else {
                self.core.lost();
                TransactionError::Retriable(ErrorCode::NetworkException)
            };
            self.client.forget_coordinators();
            if now() >= end {
                return Err(error);
            }
            sleep(self.client.config().retry_pause).await;
        }
    }
}

async fn ask<R: CoordinatorRequest>(
    client: &Client,
    to: (CoordinatorOf, String),
    version: TransactionVersion,
    request: &R,
) -> Result<CoordinatorAnswer, CallError> {
    let last = version.last_of::<R>();
    let reply = client.call_coordinator(to, request, last).await?;
    Ok(R::read_answer(&reply.read()?))
}

/// Divides batches for one broker into requests: each has at most one batch of a partition. Batches
/// of a partition keep their order.
fn in_requests(sends: Vec<ReadyBatch>) -> Vec<Vec<ReadyBatch>> {
    let mut requests: Vec<Vec<ReadyBatch>> = Vec::new();
    let mut places: BTreeMap<TopicPartition, usize> = BTreeMap::new();
    for send in sends {
        let place = places.entry(send.partition.clone()).or_default();
        if *place == requests.len() {
            requests.push(Vec::new());
        }
        requests[*place].push(send);
        *place += 1;
    }
    requests
}
