//! Producing in transactions: their records and offsets become valid together, or not at all.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::records::NewRecord;

use super::producer::wall_ms;
use super::{AsyncClient, AsyncProducer};
use crate::consumer::Bookmark;
use crate::engine::TICK;
use crate::engine::transactor::Transactor;
use crate::error::ClientError;
use crate::member::GroupMetadata;
use crate::partition::TopicPartition;
use crate::producer::{Producer, ProducerConfig};
#[cfg(doc)]
use crate::transactional::TransactionError;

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
    transactor: Transactor,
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
        let mut transactor = Transactor::connect(self.network(), id, timeout).await?;
        let mut batches = self.produce_through(Producer::transactional(config));
        batches.sender.transactional = Some((id.to_owned(), transactor.core().version()));
        Ok(AsyncTransactionalProducer {
            batches,
            transactor,
            last_offsets: BTreeMap::new(),
        })
    }
}

impl AsyncTransactionalProducer<'_> {
    /// Begins a transaction.
    ///
    /// # Errors
    /// [`ClientError::Transaction`].
    pub async fn begin(&mut self) -> Result<(), ClientError> {
        self.transactor.core().begin()?;
        self.last_offsets.clear();
        self.transactor.coordinate().await?;
        self.batches.outbox.adopt(self.transactor.core().identity());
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
        let record = NewRecord {
            timestamp: wall_ms(),
            key,
            value: Some(value),
            headers: &[],
        };
        self.append(partition, &record).await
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
        self.transactor.add(partition).await?;
        self.batches.append(partition, record).await?;
        self.transactor.core().wrote();
        self.check_batches()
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
        let bookmark = |(partition, offset)| (partition, Bookmark::new(offset, None));
        self.send_bookmarks(group, offsets.into_iter().map(bookmark).collect())
            .await
    }

    /// As [`AsyncTransactionalProducer::send_offsets`], with leader epochs and the ids of topics.
    ///
    /// # Errors
    /// As [`AsyncTransactionalProducer::send_offsets`].
    pub async fn send_bookmarks(
        &mut self,
        group: GroupMetadata,
        bookmarks: BTreeMap<TopicPartition, Bookmark>,
    ) -> Result<(), ClientError> {
        self.transactor.core().check_open()?;
        if !bookmarks.is_empty() {
            self.transactor.core().commit_bookmarks(group, bookmarks)?;
        }
        self.transactor.coordinate().await
    }

    /// Waits until all records of the transaction are stored. The transaction stays open.
    ///
    /// # Errors
    /// [`ClientError::Transaction`], with [`TransactionError::Abortable`] if a record is refused.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        while !self.batches.is_idle() {
            self.batches.turn(true, TICK, true).await?;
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
        self.transactor.core().end(true)?;
        self.transactor.coordinate().await
    }

    /// Aborts the transaction: its records and offsets never become valid.
    ///
    /// # Errors
    /// [`ClientError::Transaction`].
    pub async fn abort(&mut self) -> Result<(), ClientError> {
        self.batches.give_up();
        self.batches.take_delivered().for_each(drop);
        if self.batches.outbox.core.identity().is_none() {
            // A batch that was sent may still arrive.
            self.transactor.core().lost();
        }
        self.transactor.core().end(false)?;
        self.transactor.coordinate().await
    }

    /// Whether the last transaction may be committed although
    /// [`AsyncTransactionalProducer::commit`] failed. Committing again finds it out, unless the
    /// producer cannot continue.
    pub fn is_in_doubt(&self) -> bool {
        self.transactor.is_in_doubt()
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
        let failure = ends.find_map(Result::err);
        drop(ends);
        self.transactor.check(failure)
    }
}
