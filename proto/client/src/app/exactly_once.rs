//! A producer whose records and consumed positions become valid together, or not at all.

use std::time::Duration;

use super::consumer::TakenPositions;
use super::{
    Cluster, DeliveryFuture, OutgoingRecord, ProducerStats, SharedProducer, StreamConsumer, lock,
};
use crate::driver::AsyncClient;
use crate::driver::transactional::{coordinate, failure_code};
use crate::error::ClientError;
use crate::producer::ProducerConfig;
use crate::transactional::{TransactionError, Transactions};

/// Writes in transactions, and sends in the background.
///
/// After [`TransactionError::Abortable`], abort, [rewind](StreamConsumer::rewind) the consumer, and
/// begin again. After [`TransactionError::Fenced`] and [`TransactionError::Fatal`], drop it. After
/// any other error, and after a call was dropped, repeat that call.
#[derive(Debug)]
pub struct ExactlyOnceProducer {
    batches: SharedProducer,
    client: AsyncClient,
    core: Transactions,
    /// Still set after a call was dropped, whose request may have left.
    is_asking: bool,
    /// What the open transaction commits for consumers.
    positions: Vec<TakenPositions>,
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
        let mut client = self.client();
        let mut core = client.transactions(id, timeout).await?;
        coordinate(&mut client, &mut core).await?;
        Ok(ExactlyOnceProducer {
            batches: self.start_producer(config, Some((id.to_owned(), core.version()))),
            client,
            core,
            is_asking: false,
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
        self.note_dropped_call();
        self.core.begin()?;
        self.coordinate().await?;
        let mut outbox = lock(&self.batches.hub().outbox);
        if let Some((id, epoch)) = self.core.identity()
            && outbox.core.identity() != Some((id, epoch))
        {
            let given_up = outbox.core.set_identity(id, epoch);
            assert!(given_up.is_empty(), "no batch is left of the last one");
        }
        Ok(())
    }

    /// As [`SharedProducer::send`]. The record counts only once the transaction is committed.
    ///
    /// # Errors
    /// Also [`ClientError::Transaction`].
    pub async fn send(
        &mut self,
        record: OutgoingRecord<'_>,
    ) -> Result<DeliveryFuture, ClientError> {
        self.check_batches()?;
        let partition = self.batches.partition_for(&record).await?;
        self.core.write_to(&partition)?;
        self.coordinate().await?;
        self.batches.send(record.partition(partition.index)).await
    }

    /// Adds the positions behind all records that the consumer has returned.
    ///
    /// # Errors
    /// [`TransactionError::Abortable`] if the consumer has lost a partition since its last commit.
    /// [`TransactionError::WrongState`] unless it is in a group and has `commit_every: None`.
    pub async fn send_positions(&mut self, consumer: &StreamConsumer) -> Result<(), ClientError> {
        self.check_batches()?;
        let positions = match consumer.positions_for_transaction() {
            Err(TransactionError::Abortable(code)) => {
                self.core.batch_failed(code);
                return Err(TransactionError::Abortable(code).into());
            }
            positions => positions?,
        };
        if let Some(member) = positions.member.clone().filter(|_| !positions.is_empty()) {
            self.core.commit_bookmarks(member, positions.bookmarks())?;
            self.positions.push(positions);
        }
        self.coordinate().await
    }

    /// Commits once all records are stored.
    ///
    /// # Errors
    /// After [`TransactionError::Abortable`], nothing is committed. After other errors, see
    /// [`ExactlyOnceProducer::is_in_doubt`].
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        self.batches.drain().await;
        self.check_batches()?;
        self.core.end(true)?;
        self.coordinate().await?;
        self.positions.drain(..).for_each(|taken| taken.settle());
        Ok(())
    }

    /// Aborts: the records and the positions never become valid.
    ///
    /// # Errors
    /// [`ClientError::Transaction`].
    pub async fn abort(&mut self) -> Result<(), ClientError> {
        self.note_dropped_call();
        // A part of its records may be given up below, so it must not be committed any more.
        self.core.doom();
        let has_identity = self.batches.hub().until(|outbox| {
            let unsent = outbox.core.give_up();
            outbox.end(unsent);
            outbox.failure = None;
            outbox
                .core
                .is_idle()
                .then(|| outbox.core.identity().is_some())
        });
        if !has_identity.await {
            // A batch that was sent may still arrive.
            self.core.lost();
        }
        self.core.end(false)?;
        self.positions.clear();
        self.coordinate().await
    }

    /// Whether the transaction may be committed although its commit has failed or was dropped.
    /// Committing again finds it out.
    pub fn is_in_doubt(&self) -> bool {
        self.core.is_in_doubt() || self.is_asking && self.core.commits_now()
    }

    /// Its counters.
    pub fn stats(&self) -> ProducerStats {
        self.batches.stats()
    }

    fn note_dropped_call(&mut self) {
        if std::mem::take(&mut self.is_asking) {
            self.core.lost();
        }
    }

    /// Fails the transaction if a batch was given up.
    fn check_batches(&mut self) -> Result<(), ClientError> {
        self.note_dropped_call();
        let failure = lock(&self.batches.hub().outbox)
            .failure
            .as_ref()
            .map(|it| it.error);
        failure.map(failure_code).map_or(Ok(()), |code| {
            self.core.batch_failed(code);
            Err(TransactionError::Abortable(code).into())
        })
    }

    async fn coordinate(&mut self) -> Result<(), ClientError> {
        if self.core.next_request().is_none() {
            return Ok(());
        }
        self.is_asking = true;
        let outcome = coordinate(&mut self.client, &mut self.core).await;
        self.is_asking = false;
        outcome
    }
}
