//! A producer whose records and consumed positions become valid together, or not at all.

use std::time::Duration;

use super::consumer::TransactionPositions;
use super::{
    Cluster, DeliveryFuture, OutgoingRecord, ProducerOptions, ProducerStats, SharedProducer,
    StreamConsumer,
};
use crate::driver::fencing::SILENCE_MS;
use crate::engine::lock;
use crate::engine::transactor::Transactor;
use crate::error::ClientError;
use crate::producer::ProducerConfig;
use crate::transactional::TransactionError;

/// Writes in transactions, and sends in the background.
///
/// After [`TransactionError::Abortable`], abort, [rewind](StreamConsumer::rewind) the consumer, and
/// begin again. After [`TransactionError::Fenced`] and [`TransactionError::Fatal`], drop it. After
/// any other error, and after a call was dropped, repeat that call.
#[derive(Debug)]
pub struct ExactlyOnceProducer {
    batches: SharedProducer,
    transactor: Transactor,
    /// What the open transaction commits for consumers.
    positions: Vec<TransactionPositions>,
}

impl Cluster {
    /// A producer for transactions. It fences earlier ones with this transactional id, and aborts
    /// their open transaction. The coordinator aborts one that is open for longer than `timeout`.
    ///
    /// # Errors
    /// [`ClientError::Transaction`] if the coordinator refuses it.
    pub async fn exactly_once_producer(
        &self,
        id: &str,
        timeout: Duration,
        config: ProducerConfig,
    ) -> Result<ExactlyOnceProducer, ClientError> {
        self.exactly_once_producer_with(id, timeout, config.into())
            .await
    }

    /// As [`Cluster::exactly_once_producer`], with another hash of keys.
    ///
    /// # Errors
    /// As [`Cluster::exactly_once_producer`].
    pub async fn exactly_once_producer_with(
        &self,
        id: &str,
        timeout: Duration,
        options: ProducerOptions,
    ) -> Result<ExactlyOnceProducer, ClientError> {
        let network = self.network();
        let mut transactor = Transactor::connect(network.clone(), id, timeout).await?;
        let transactional = (id.to_owned(), transactor.core().version());
        Ok(ExactlyOnceProducer {
            batches: self.start_producer(network, options, Some(transactional)),
            transactor,
            positions: Vec::new(),
        })
    }
}

impl ExactlyOnceProducer {
    /// Begins a transaction.
    ///
    /// # Errors
    /// [`ClientError::Transaction`].
    pub async fn begin(&mut self) -> Result<(), ClientError> {
        self.transactor.core().begin()?;
        self.transactor.coordinate().await?;
        lock(&self.batches.hub().intake)
            .outbox
            .adopt(self.transactor.core().identity());
        Ok(())
    }

    /// As [`SharedProducer::send`]. The record counts only once the transaction is committed.
    ///
    /// # Errors
    /// Also [`ClientError::Transaction`].
    pub async fn send(
        &mut self,
        mut record: OutgoingRecord<'_>,
    ) -> Result<DeliveryFuture, ClientError> {
        self.check_batches()?;
        self.transactor.core().check_open()?;
        if self.transactor.adds_partitions() {
            let partition = self.batches.partition_for(&record).await?;
            self.transactor.add(&partition).await?;
            record = record.partition(partition.index);
        }
        let delivery = self.batches.send(record).await?;
        self.transactor.core().wrote();
        Ok(delivery)
    }

    /// Adds the positions behind all records that the consumer has returned.
    ///
    /// # Errors
    /// [`TransactionError::Abortable`] if the consumer has lost a partition since its last commit,
    /// or has returned records of a topic that is deleted.
    /// [`TransactionError::WrongState`] unless it is in a group and has `commit_every: None`.
    pub async fn send_positions(&mut self, consumer: &StreamConsumer) -> Result<(), ClientError> {
        self.check_batches()?;
        let positions = match consumer.positions_for_transaction() {
            Err(TransactionError::Abortable(code)) => {
                self.transactor.core().batch_failed(code);
                return Err(TransactionError::Abortable(code).into());
            }
            positions => positions?,
        };
        self.transactor.core().check_open()?;
        if let Some((member, bookmarks)) = positions.to_commit() {
            self.transactor.core().commit_bookmarks(member, bookmarks)?;
            self.positions.push(positions);
        }
        self.transactor.coordinate().await
    }

    /// Commits once all records are stored.
    ///
    /// # Errors
    /// After [`TransactionError::Abortable`], nothing is committed. After other errors, see
    /// [`ExactlyOnceProducer::is_in_doubt`].
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        self.batches.drain().await;
        self.check_batches()?;
        self.transactor.core().end(true)?;
        self.transactor.coordinate().await?;
        self.positions
            .drain(..)
            .for_each(|taken| taken.note_commit());
        Ok(())
    }

    /// Aborts: the records and the positions never become valid.
    ///
    /// # Errors
    /// [`ClientError::Transaction`].
    pub async fn abort(&mut self) -> Result<(), ClientError> {
        // A part of its records may be given up below, so it must not be committed any more.
        self.transactor.core().doom();
        let hub = self.batches.hub();
        hub.give_up(false);
        // An answer spares the coordinator a new epoch. A silent leader is not waited for.
        tokio::select! {
            biased;
            () = hub.until(|intake| intake.outbox.core.in_flight() == 0) => {}
            () = hub.network.transport.sleep(Duration::from_millis(SILENCE_MS)) => {}
        }
        if !hub.give_up(true) {
            // A batch that was sent may still arrive.
            self.transactor.core().lost();
        }
        self.transactor.core().end(false)?;
        self.positions.clear();
        self.transactor.coordinate().await
    }

    /// Whether the transaction may be committed although its commit has failed or was dropped.
    /// Committing again finds it out.
    pub fn is_in_doubt(&self) -> bool {
        self.transactor.is_in_doubt()
    }

    /// Its counters.
    pub fn stats(&self) -> ProducerStats {
        self.batches.stats()
    }

    /// Fails the transaction if a batch was given up.
    fn check_batches(&mut self) -> Result<(), ClientError> {
        let failure = lock(&self.batches.hub().intake)
            .failure
            .as_ref()
            .map(|it| it.error);
        self.transactor.check(failure)
    }
}
