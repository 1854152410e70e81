//! Producing in transactions: their records and offsets become valid together, or not at all.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::NewRecord;

use super::{AsyncClient, AsyncProducer, Pending};
use crate::consumer::Bookmark;
use crate::error::ClientError;
use crate::member::GroupMetadata;
use crate::partition::TopicPartition;
use crate::producer::{DeliveryError, ProducerConfig};
use crate::router::CoordinatorOf;
use crate::transactional::{
    CoordinatorAnswer, CoordinatorRequest, TransactionError, TransactionRequest, Transactions,
};
use crate::versions::TransactionVersion;

/// Writes records and commits offsets in transactions.
///
/// Errors of a transaction are [`ClientError::Transaction`]. After [`TransactionError::Abortable`]
/// call [`AsyncTransactionalProducer::abort`] and repeat the transaction. After
/// [`TransactionError::Fenced`] and [`TransactionError::Fatal`] drop the producer. After any other
/// error repeat the call.
///
/// A transaction that is open when the producer is dropped is aborted by the next producer with the
/// same transactional id, or after its timeout.
#[derive(Debug)]
pub struct AsyncTransactionalProducer<'c> {
    batches: AsyncProducer<'c>,
    core: Transactions,
    /// By partition, the last acknowledged record since the latest transaction began.
    last_offsets: BTreeMap<TopicPartition, Offset>,
}

impl AsyncClient {
    /// A producer for transactions. It fences earlier producers with the same transactional id and
    /// aborts their open transaction. The coordinator aborts a transaction that is open for longer
    /// than `timeout`.
    ///
    /// # Errors
    /// [`ClientError::Transaction`] if the coordinator refuses the producer, for example because
    /// the timeout is too long.
    pub async fn transactional_producer(
        &mut self,
        id: &str,
        timeout: Duration,
        config: ProducerConfig,
    ) -> Result<AsyncTransactionalProducer<'_>, ClientError> {
        let core = self.transactions(id, timeout).await?;
        let mut producer = AsyncTransactionalProducer {
            batches: self.producer(config).in_transactions(config, &core),
            core,
            last_offsets: BTreeMap::new(),
        };
        producer.coordinate().await?;
        Ok(producer)
    }

    /// The state of a producer that has not asked for its identity yet.
    pub(crate) async fn transactions(
        &mut self,
        id: &str,
        timeout: Duration,
    ) -> Result<Transactions, ClientError> {
        let version = patiently!(self, |client| {
            let coordinator = client
                .find_coordinator(CoordinatorOf::Transaction, id)
                .await?;
            on_link!(client, Some(coordinator), |link| Ok(link.transactions()))
        })?;
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        Ok(Transactions::new(id, timeout_ms, version))
    }
}

impl AsyncTransactionalProducer<'_> {
    /// Begins a transaction.
    ///
    /// # Errors
    /// [`ClientError::Transaction`].
    pub async fn begin(&mut self) -> Result<(), ClientError> {
        self.core.begin()?;
        self.last_offsets.clear();
        self.coordinate().await?;
        if let Some((id, epoch)) = self.core.identity()
            && self.batches.core.identity() != Some((id, epoch))
        {
            let given_up = self.batches.core.set_identity(id, epoch);
            assert!(given_up.is_empty(), "no batch is left of the last one");
        }
        Ok(())
    }

    /// Takes a record with the current time; see [`AsyncTransactionalProducer::append`].
    ///
    /// # Errors
    /// As [`AsyncTransactionalProducer::append`].
    pub async fn send(
        &mut self,
        partition: &TopicPartition,
        key: Option<&[u8]>,
        value: &[u8],
    ) -> Result<(), ClientError> {
        self.write_to(partition).await?;
        self.batches.send(partition, key, value).await?;
        self.check_batches()
    }

    /// Takes a record, and sends what is due. Waits only while the buffer is full.
    ///
    /// # Errors
    /// [`ClientError::Append`] if the record is too large: the transaction may go on without it.
    /// [`ClientError::Transaction`].
    pub async fn append(
        &mut self,
        partition: &TopicPartition,
        record: &NewRecord<'_>,
    ) -> Result<(), ClientError> {
        self.write_to(partition).await?;
        self.batches.append(partition, record).await?;
        self.check_batches()
    }

    async fn write_to(&mut self, partition: &TopicPartition) -> Result<(), ClientError> {
        self.core.write_to(partition)?;
        if self.core.next_request().is_none() {
            return Ok(());
        }
        self.coordinate().await
    }

    /// Commits offsets in the transaction: of each partition the next one that the group will read.
    /// `group` comes from [`AsyncGroupConsumer::metadata`](super::AsyncGroupConsumer::metadata).
    ///
    /// # Errors
    /// [`ClientError::Transaction`], with [`TransactionError::Abortable`] if the group has replaced
    /// the member.
    pub async fn send_offsets(
        &mut self,
        group: GroupMetadata,
        offsets: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        self.core.commit_offsets(group, offsets)?;
        self.coordinate().await
    }

    /// As [`AsyncTransactionalProducer::send_offsets`], with leader epochs.
    ///
    /// # Errors
    /// As [`AsyncTransactionalProducer::send_offsets`].
    pub async fn send_bookmarks(
        &mut self,
        group: GroupMetadata,
        bookmarks: BTreeMap<TopicPartition, Bookmark>,
    ) -> Result<(), ClientError> {
        self.core.commit_bookmarks(group, bookmarks)?;
        self.coordinate().await
    }

    /// Waits until all records of the transaction are stored. The transaction stays open.
    ///
    /// # Errors
    /// [`ClientError::Transaction`], with [`TransactionError::Abortable`] if a record is refused.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        while !self.batches.core.is_idle() {
            self.batches.turn(true).await?;
            self.check_batches()?;
        }
        Ok(())
    }

    /// Commits the transaction once all its records are stored.
    ///
    /// # Errors
    /// [`ClientError::Transaction`]. After [`TransactionError::Abortable`] nothing is committed.
    /// After other errors see [`AsyncTransactionalProducer::is_in_doubt`].
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        self.flush().await?;
        self.core.end(true)?;
        self.coordinate().await
    }

    /// Aborts the transaction: its records and offsets never become valid.
    ///
    /// # Errors
    /// [`ClientError::Transaction`].
    pub async fn abort(&mut self) -> Result<(), ClientError> {
        self.batches.give_up();
        self.batches.take_delivered().for_each(drop);
        if self.batches.core.identity().is_none() {
            // A batch that was sent may still arrive.
            self.core.lost();
        }
        self.core.end(false)?;
        self.coordinate().await
    }

    /// Whether the last transaction may be committed although
    /// [`AsyncTransactionalProducer::commit`] failed. Committing again finds it out, unless the
    /// producer cannot continue.
    pub fn is_in_doubt(&self) -> bool {
        self.core.is_in_doubt()
    }

    /// The offset of the latest transaction's last acknowledged record in a partition.
    pub fn last_offset(&self, partition: &TopicPartition) -> Option<Offset> {
        self.last_offsets.get(partition).copied()
    }

    /// Fails the transaction if a batch was given up.
    fn check_batches(&mut self) -> Result<(), ClientError> {
        let mut ends = self.batches.take_delivered().map(|end| {
            if let Ok(Some(first)) = end.result {
                let last = Offset(first.0.saturating_add(i64::from(end.record_count) - 1));
                self.last_offsets.insert(end.partition, last);
            }
            end.result
        });
        let Some(error) = ends.find_map(Result::err) else {
            return Ok(());
        };
        drop(ends);
        let code = failure_code(error);
        self.core.batch_failed(code);
        Err(TransactionError::Abortable(code).into())
    }

    fn coordinate(&mut self) -> Pending<'_, Result<(), ClientError>> {
        coordinate(self.batches.client, &mut self.core)
    }
}

/// The reason that a transaction gets for a batch that was given up.
pub(crate) fn failure_code(error: DeliveryError) -> ErrorCode {
    match error {
        DeliveryError::Refused(code) => code,
        DeliveryError::Expired | DeliveryError::Unknown => ErrorCode::RequestTimedOut,
    }
}

/// Asks the coordinators whatever is next, until there is nothing.
pub(crate) fn coordinate<'a>(
    client: &'a mut AsyncClient,
    core: &'a mut Transactions,
) -> Pending<'a, Result<(), ClientError>> {
    Box::pin(async move {
        patiently!(client, |client| {
            while let Some(request) = core.next_request() {
                let version = core.version();
                let of = (CoordinatorOf::Transaction, core.id());
                let answered = match &request {
                    TransactionRequest::Init(request) => ask(client, of, version, request).await,
                    TransactionRequest::AddPartitions(request) => {
                        ask(client, of, version, request).await
                    }
                    TransactionRequest::AddGroup(request) => {
                        ask(client, of, version, request).await
                    }
                    TransactionRequest::CommitOffsets(request) => {
                        let of = (CoordinatorOf::Group, &*request.group_id);
                        ask(client, of, version, request).await
                    }
                    TransactionRequest::End(request) => ask(client, of, version, request).await,
                };
                if answered.as_ref().is_err_and(ClientError::ends_connection) {
                    core.lost();
                }
                core.answered(answered?)?;
            }
            Ok(())
        })
    })
}

async fn ask<R: CoordinatorRequest>(
    client: &mut AsyncClient,
    (of, id): (CoordinatorOf, &str),
    version: TransactionVersion,
    request: &R,
) -> Result<CoordinatorAnswer, ClientError> {
    let coordinator = client.find_coordinator(of, id).await?;
    let reply = client
        .call_up_to(Some(coordinator), version.last_of::<R>(), request)
        .await?;
    Ok(R::read_answer(&reply.read()?))
}
