//! What the handles and the task of one producer share, behind one lock.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::records::NewRecord;
use tokio::sync::Notify;

use super::outgoing::{BatchEnd, BatchFailure, DeliveryFuture, OutgoingRecord};
use super::topics::TopicTable;
use super::waiting::WaitingSends;
use crate::driver::producer::wall_ms;
use crate::engine::sender::Outbox;
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::producer::{AppendError, BatchId};
use crate::router::Router;

/// What a producer has done since it began.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerStats {
    /// Records that brokers have stored. With `Acks::None`, those that were sent.
    pub stored_records: u64,
    /// Records that were given up.
    pub failed_records: u64,
    /// Batches that had to be sent again.
    pub retries: u64,
    /// Bytes that wait now, sent or not.
    pub buffered_bytes: usize,
    /// Why the last attempt failed. `None` if something was stored since.
    pub trouble: Option<String>,
}

/// One attempt to hand a record over.
#[derive(Debug, Clone, Copy)]
pub(super) struct AppendAttempt<'a> {
    pub(super) now_ms: u64,
    /// When the record began to wait.
    pub(super) since_ms: u64,
    /// Wakes the task.
    pub(super) wake: &'a Notify,
}

#[derive(Debug)]
pub(in crate::app) struct Intake {
    pub(in crate::app) outbox: Outbox,
    pub(super) router: Router,
    pub(super) topics: TopicTable,
    pub(super) waiting: WaitingSends,
    ends: BTreeMap<BatchId, Arc<BatchEnd>>,
    /// The first batch that was given up since the last flush.
    pub(in crate::app) failure: Option<BatchFailure>,
    stats: ProducerStats,
    pub(super) is_closed: bool,
    /// Since when a new batch waits for the task's next step.
    pub(super) due_since_ms: Option<u64>,
}

impl Intake {
    pub(super) fn new(outbox: Outbox) -> Intake {
        Intake {
            outbox,
            router: Router::default(),
            topics: TopicTable::default(),
            waiting: WaitingSends::default(),
            ends: BTreeMap::new(),
            failure: None,
            stats: ProducerStats::default(),
            is_closed: false,
            due_since_ms: None,
        }
    }

    /// The partition for a record. `None` while its topic is looked for.
    pub(super) fn choose(
        &mut self,
        record: &OutgoingRecord<'_>,
        attempt: AppendAttempt<'_>,
    ) -> Result<Option<TopicPartition>, ClientError> {
        match self
            .topics
            .choose(record, &self.router)
            .filter(|_| !self.is_closed)
        {
            Some((partition, _)) => Ok(Some(partition.clone())),
            None => self.search(record, attempt).map(|()| None),
        }
    }

    fn search(
        &mut self,
        record: &OutgoingRecord<'_>,
        attempt: AppendAttempt<'_>,
    ) -> Result<(), ClientError> {
        if self.is_closed {
            return Err(crate::app::stopped());
        }
        let trouble = || self.outbox.trouble.clone().map(|(why, _)| why);
        if self
            .topics
            .search(record, (attempt.since_ms, attempt.now_ms), trouble)?
        {
            attempt.wake.notify_one();
        }
        Ok(())
    }

    /// Takes a record. `None` if it has to wait, for room or for its topic.
    pub(super) fn append(
        &mut self,
        outgoing: &OutgoingRecord<'_>,
        attempt: AppendAttempt<'_>,
    ) -> Result<Option<DeliveryFuture>, ClientError> {
        let Some((partition, last)) = self
            .topics
            .choose(outgoing, &self.router)
            .filter(|_| !self.is_closed)
        else {
            return self.search(outgoing, attempt).map(|()| None);
        };
        let record = NewRecord {
            timestamp: outgoing.timestamp.unwrap_or_else(wall_ms),
            key: outgoing.key,
            value: outgoing.value,
            headers: &outgoing.all_headers(),
        };
        let ticket = match self.outbox.core.append(partition, &record, attempt.now_ms) {
            Err(AppendError::Full) => return Ok(None),
            ticket => ticket?,
        };
        if ticket.offset_delta == 0 {
            let end = Arc::new(BatchEnd::new(partition.clone()));
            self.ends.insert(ticket.batch, Arc::clone(&end));
            *last = Some(end);
            self.due_since_ms.get_or_insert(attempt.now_ms);
            attempt.wake.notify_one();
        }
        // The topic may have been forgotten and found again since the batch began.
        let end = last.get_or_insert_with(|| Arc::clone(&self.ends[&ticket.batch]));
        Ok(Some(DeliveryFuture::new(
            Arc::clone(end),
            ticket.offset_delta,
        )))
    }

    /// Ends the futures of the batches that have ended.
    pub(super) fn end_batches(&mut self) {
        self.outbox.release();
        for (delivery, message) in self.outbox.ended.drain(..) {
            let partition = delivery.partition;
            let records = u64::from(delivery.record_count.unsigned_abs());
            let result = delivery.result.map_err(|error| BatchFailure {
                partition,
                error,
                message,
            });
            if let Err(failure) = &result {
                tracing::warn!(partition = %failure.partition, records, error = %failure.error, "a batch was given up");
                self.stats.failed_records += records;
                self.failure.get_or_insert_with(|| failure.clone());
            } else {
                self.stats.stored_records += records;
            }
            if let Some(end) = self.ends.remove(&delivery.batch) {
                end.resolve(result);
            }
        }
    }

    /// Whether all batches before this one have ended.
    pub(super) fn has_ended(&self, before: BatchId) -> bool {
        self.ends.keys().next().is_none_or(|first| *first >= before)
    }

    pub(super) fn stats(&self) -> ProducerStats {
        let trouble = self
            .outbox
            .trouble
            .clone()
            .map(|(why, broker)| match broker {
                Some(broker) => format!("broker {broker}: {why}"),
                None => why,
            });
        ProducerStats {
            retries: self.outbox.retries,
            buffered_bytes: self.outbox.core.buffered_bytes(),
            trouble,
            ..self.stats
        }
    }

    /// Ends all futures, because no task will.
    pub(super) fn stop(&mut self) {
        self.is_closed = true;
        self.outbox.give_up();
        self.end_batches();
        self.waiting.wake(0);
    }
}
