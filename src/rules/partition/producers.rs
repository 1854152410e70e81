//! The producers of one partition. Decides which batches are new, duplicates or out of order, and
//! knows which transactions are open.
//!
//! Sources: KIP-98, KIP-890 and KIP-1228. The last five batches of each producer id are remembered.
//! A client has at most five requests in flight (`max.in.flight.requests.per.connection`), so a
//! retry repeats one of those five.
//!
//! Everything here follows from the batches in the log. [`Producers::replay`] rebuilds it, at a
//! start and on a follower.

mod snapshot;
mod table;
mod window;

use streambus_planted as planted;
use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};
use streambus_proto::mirror::RESET_PRODUCER;
use streambus_proto::records::{
    AbortedTransaction, BatchHeader, BatchView, ControlKind, Decision, EndTransactionMarker,
    RecordsError,
};

use super::aborted::AbortedTransactions;
use super::refusals::Sequence;
use super::unstable::UnstableTransactions;
use table::ProducerTable;
use window::{Window, WindowBatch};

pub use window::WINDOW_BATCHES;

/// The producer's fields in the header of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerBatch {
    /// Who wrote it.
    pub producer_id: ProducerId,
    /// The epoch of the producer.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of the first record. `None` for offsets that a group coordinator writes in a
    /// transaction, which have no sequence.
    pub base_sequence: Option<i32>,
    /// The number of records as produced, at least 1. If compaction has removed some, the last
    /// offset delta plus one is still this number.
    pub record_count: i32,
    /// The largest timestamp of its records, in milliseconds. Used only in descriptions.
    pub max_timestamp_ms: i64,
    /// Whether it is part of a transaction.
    pub transactional: bool,
}

/// A marker that ends a producer's transaction in this partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionEnd {
    /// The producer of the transaction.
    pub producer_id: ProducerId,
    /// The epoch in the marker. With transactions v2 it is above the epoch of the transaction.
    pub producer_epoch: ProducerEpoch,
    /// Whether the transaction is committed, and the coordinator's decision.
    pub marker: EndTransactionMarker,
    /// The time of the marker, in milliseconds. Used only in descriptions.
    pub timestamp_ms: i64,
}

/// The result of checking a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// New: append it, then call [`Producers::record`].
    New,
    /// Already in the log: append nothing, and answer with these offsets.
    Duplicate {
        /// The offset of the original's first record.
        base_offset: Offset,
        /// The offset of the original's last record.
        last_offset: Offset,
    },
    /// An earlier sequence is missing: `OUT_OF_ORDER_SEQUENCE_NUMBER`.
    OutOfOrder {
        /// The expected sequence.
        expected: i32,
    },
    /// The producer has a newer epoch: `INVALID_PRODUCER_EPOCH`.
    Fenced {
        /// The newer epoch.
        current: ProducerEpoch,
    },
}

/// The newest marker of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LastMarker {
    /// The last coordinator that wrote one.
    pub(super) coordinator_epoch: i32,
    /// The newest decision that was carried out in this partition.
    pub(super) decision: Option<Decision>,
    /// The offset after the marker.
    pub(super) end: Offset,
}

/// The epoch if no coordinator has written a marker.
const NO_COORDINATOR: i32 = -1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Producer {
    pub(super) epoch: ProducerEpoch,
    /// When the producer last appended, by the broker's clock. Used for expiry, never for order.
    last_append_ms: i64,
    /// The largest timestamp of its last batch or marker.
    last_timestamp_ms: i64,
    window: Window,
    /// The highest sequence that the next batch may have while the window is empty. It is 0 in an
    /// epoch that began with a marker. It is below `i32::MAX` if an earlier batch could not be
    /// appended and must come first.
    first_sequence_max: i32,
    /// The offset where its open transaction began.
    pub(super) transaction_start: Option<Offset>,
    pub(super) last_marker: Option<LastMarker>,
}

impl Producer {
    fn new(epoch: ProducerEpoch, now_ms: i64) -> Producer {
        Producer {
            epoch,
            last_append_ms: now_ms,
            last_timestamp_ms: -1,
            window: Window::default(),
            first_sequence_max: i32::MAX,
            transaction_start: None,
            last_marker: None,
        }
    }

    /// Whether the log has any batch of the producer. If not, one of its batches was refused. Its
    /// epoch must not fence anybody, because anyone could have sent it.
    pub(super) fn has_written(&self) -> bool {
        !self.window.is_empty() || self.last_marker.is_some() || self.transaction_start.is_some()
    }

    pub(super) fn check(&self, batch: &ProducerBatch) -> Verdict {
        if batch.producer_epoch < self.epoch {
            return if self.has_written() {
                Verdict::Fenced {
                    current: self.epoch,
                }
            } else {
                Verdict::New
            };
        }
        let Some(base_sequence) = batch.base_sequence else {
            return Verdict::New;
        };
        if batch.producer_epoch > self.epoch {
            return match base_sequence {
                0 => Verdict::New,
                _ => Verdict::OutOfOrder { expected: 0 },
            };
        }
        if let Some(known) = self.window.find(base_sequence, batch.record_count) {
            return Verdict::Duplicate {
                base_offset: known.base_offset,
                last_offset: known.last_offset(),
            };
        }
        let expected = match self.window.newest() {
            Some(newest) => newest.next_sequence(),
            None if base_sequence <= self.first_sequence_max => return Verdict::New,
            None => self.first_sequence_max,
        };
        if base_sequence == expected {
            Verdict::New
        } else {
            Verdict::OutOfOrder { expected }
        }
    }

    /// Whether a transaction that has ended has used the first sequence of a transactional batch.
    pub(super) fn has_ended(&self, batch: &ProducerBatch) -> bool {
        let (Some(sequence), Some(marker)) = (batch.base_sequence, self.last_marker) else {
            return false;
        };
        let mut ended = self.window.iter().filter(|it| it.base_offset < marker.end);
        batch.transactional
            && batch.producer_epoch == self.epoch
            && ended.any(|known| known.contains(sequence))
    }

    /// Starts a higher epoch, in which sequences begin at 0.
    fn begin_epoch(&mut self, epoch: ProducerEpoch) {
        self.epoch = epoch;
        self.window.clear();
        self.first_sequence_max = 0;
    }
}

/// A producer, as `DescribeProducers` returns it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerView {
    /// Its id.
    pub producer_id: ProducerId,
    /// Its newest epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of its last record, or -1 if unknown.
    pub last_sequence: i32,
    /// The timestamp of its last batch or marker, in milliseconds.
    pub last_timestamp_ms: i64,
    /// The epoch of the coordinator that wrote its last marker, or -1 if there is none.
    pub coordinator_epoch: i32,
    /// The offset where its open transaction began.
    pub transaction_start: Option<Offset>,
}

/// The result of asking a partition to forget a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgetOutcome {
    /// The partition has forgotten it.
    Now,
    /// The partition did not know it.
    Before,
    /// Not forgotten, because it has written since or has an open transaction.
    Not {
        /// The time to count as its last activity, in milliseconds.
        seen_ms: i64,
    },
}

/// The producers of one partition. Lives on the core that hosts the partition.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Producers {
    by_id: ProducerTable,
    unstable: UnstableTransactions,
    aborted: AbortedTransactions,
    /// The end of the newest marker of all forgotten producers.
    forgotten_end: Offset,
    /// The end of the newest marker of a transaction, or 0.
    markers_end: Offset,
}

/// The memory of one producer: its id and state, and its share of a map that is two thirds full.
pub const PRODUCER_BYTES: usize = size_of::<(i64, Producer)>() + 24;
const _: () = assert!(
    PRODUCER_BYTES <= 256,
    "producers grew: look at the bound of a core"
);

impl Producers {
    /// Checks a batch. Changes nothing: the caller appends the batch first and then records it.
    pub fn check(&self, batch: &ProducerBatch) -> Verdict {
        // An unknown producer is new or was forgotten. As in Kafka, any sequence is accepted.
        // Otherwise a producer whose state has merely expired could never continue.
        self.get(batch.producer_id)
            .map_or(Verdict::New, |producer| producer.check(batch))
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<&Producer> {
        self.by_id.get(id.0)
    }

    /// Records that a batch with the right sequence could not be appended, because the disk is full
    /// or the coordinator did not answer. Returns whether the producer is new.
    ///
    /// This changes nothing for producers with records in the log. For any other producer, the next
    /// batch would be accepted with any sequence, and this one would then be refused forever
    /// (KAFKA-14920).
    pub fn refused(&mut self, batch: &ProducerBatch, now_ms: i64) -> bool {
        let before = self.by_id.len();
        let new = || Producer::new(batch.producer_epoch, now_ms);
        let producer = self.by_id.entry(batch.producer_id.0, new);
        let sequence = batch.base_sequence.unwrap_or(i32::MAX);
        if batch.producer_epoch > producer.epoch && !producer.has_written() {
            producer.epoch = batch.producer_epoch;
            producer.first_sequence_max = sequence;
        } else if batch.producer_epoch == producer.epoch && producer.window.is_empty() {
            producer.first_sequence_max = producer.first_sequence_max.min(sequence);
        }
        self.by_id.len() > before
    }

    /// Remembers a batch that was appended at `base_offset`, at `now_ms` by the broker's clock.
    /// Returns whether the producer is new.
    ///
    /// Recovery uses this too, without checking the batches of the log.
    pub fn record(&mut self, batch: &ProducerBatch, base_offset: Offset, now_ms: i64) -> bool {
        assert!(
            batch.record_count > 0,
            "a batch of {} records",
            batch.record_count
        );
        let before = self.by_id.len();
        let new = || Producer::new(batch.producer_epoch, now_ms);
        let producer = self.by_id.entry(batch.producer_id.0, new);
        if producer.epoch != batch.producer_epoch {
            producer.begin_epoch(batch.producer_epoch);
        }
        if planted::on("dedup-window-of-one") {
            producer.window.clear();
        }
        if let Some(base_sequence) = batch.base_sequence {
            producer.window.push(WindowBatch {
                base_sequence,
                record_count: batch.record_count,
                base_offset,
            });
            producer.first_sequence_max = i32::MAX;
        }
        producer.last_append_ms = now_ms;
        producer.last_timestamp_ms = batch.max_timestamp_ms;
        if batch.transactional && producer.transaction_start.is_none() {
            producer.transaction_start = Some(base_offset);
            let is_alone = self.unstable.begins(base_offset);
            assert!(is_alone, "two transactions begin at {base_offset}");
        }
        self.by_id.len() > before
    }

    /// Records a marker that was appended at `offset`. Returns whether the producer is new.
    pub fn record_end(&mut self, end: &TransactionEnd, offset: Offset, now_ms: i64) -> bool {
        if end.producer_id == RESET_PRODUCER && !self.has_transaction(RESET_PRODUCER) {
            // The last stable offset depends on open transactions. A switch aborts them first.
            let all = self.by_id.iter();
            self.by_id = all
                .filter(|(_, one)| one.transaction_start.is_some())
                .cloned()
                .collect();
            self.forgotten_end = offset.next();
            return false;
        }
        let before = self.by_id.len();
        let new = || Producer::new(end.producer_epoch, now_ms);
        let producer = self.by_id.entry(end.producer_id.0, new);
        if end.producer_epoch > producer.epoch {
            producer.begin_epoch(end.producer_epoch);
        }
        producer.last_append_ms = now_ms;
        producer.last_timestamp_ms = end.timestamp_ms;
        self.markers_end = offset.next();
        let earlier = producer.last_marker;
        producer.last_marker = Some(LastMarker {
            // An operator's marker has no decision, and any epoch. It must not lock out the
            // coordinator.
            coordinator_epoch: match end.marker.decision {
                Some(_) => end.marker.coordinator_epoch,
                None => earlier.map_or(NO_COORDINATOR, |last| last.coordinator_epoch),
            },
            decision: end
                .marker
                .decision
                .max(earlier.and_then(|last| last.decision)),
            end: offset.next(),
        });
        if let Some(start) = producer.transaction_start.take() {
            let last_stable_offset = self.unstable.end(start, offset.next());
            if end.marker.kind == ControlKind::Abort {
                self.aborted.push(AbortedTransaction {
                    producer_id: end.producer_id,
                    first_offset: start,
                    last_offset: offset,
                    last_stable_offset,
                });
            }
        }
        self.by_id.len() > before
    }

    /// Records a batch of the log, at a start and on a follower. Returns whether the producer is
    /// new.
    ///
    /// # Errors
    /// If it is a control batch that can't be read.
    pub fn replay(&mut self, batch: &BatchView<'_>, now_ms: i64) -> Result<bool, RecordsError> {
        let is_control = batch.attributes().is_control();
        let marker = is_control.then(|| EndTransactionMarker::of_batch(batch));
        let marker = marker.transpose()?.flatten();
        Ok(self.replay_header(&batch.header(), marker, now_ms))
    }

    /// Records a batch of the log by its header, and by its `marker` if it is a control batch.
    /// Returns whether the producer is new.
    pub fn replay_header(
        &mut self,
        batch: &BatchHeader,
        marker: Option<EndTransactionMarker>,
        now_ms: i64,
    ) -> bool {
        let Some(producer_id) = batch.producer_id else {
            return false;
        };
        let producer_epoch = batch.producer_epoch;
        if batch.attributes.is_control() {
            let end = marker.map(|marker| TransactionEnd {
                producer_id,
                producer_epoch,
                marker,
                timestamp_ms: batch.max_timestamp,
            });
            return end.is_some_and(|end| self.record_end(&end, batch.base_offset, now_ms));
        }
        let written = ProducerBatch {
            producer_id,
            producer_epoch,
            base_sequence: Some(batch.base_sequence).filter(|sequence| *sequence >= 0),
            record_count: batch.last_offset_delta.saturating_add(1).max(1),
            max_timestamp_ms: batch.max_timestamp,
            transactional: batch.attributes.is_transactional(),
        };
        self.record(&written, batch.base_offset, now_ms)
    }

    /// Whether `batch` is one of the last batches of a known producer, which may send it again.
    pub fn is_recent(&self, batch: &BatchHeader) -> bool {
        let producer = batch.producer_id.and_then(|id| self.get(id));
        let mut window = producer.into_iter().flat_map(|one| one.window.iter());
        window.any(|known| known.last_offset() == batch.last_offset())
    }

    /// The offset after the producer's last record, if the producer is known.
    pub(super) fn end_of(&self, id: ProducerId) -> Option<Offset> {
        Some(self.get(id)?.window.newest()?.last_offset().next())
    }

    /// Whether the producer has an open transaction.
    pub fn has_transaction(&self, id: ProducerId) -> bool {
        self.get(id)
            .is_some_and(|producer| producer.transaction_start.is_some())
    }

    /// Whether a transaction is open, or has ended at this offset or later. A start forgets the
    /// markers of producers that have expired.
    pub fn has_transactions_from(&self, offset: Offset) -> bool {
        self.markers_end > offset || self.first_unstable().is_some()
    }

    /// Whether the producer is known by any batch or marker.
    pub fn has_written(&self, id: ProducerId) -> bool {
        self.get(id).is_some_and(Producer::has_written)
    }

    /// Whether the producer takes memory here, if only for a batch that was refused.
    pub fn has_entry(&self, id: ProducerId) -> bool {
        self.get(id).is_some()
    }

    /// Whether the producer is known.
    pub fn knows(&self, id: ProducerId) -> bool {
        self.get(id)
            .is_some_and(|producer| !producer.window.is_empty())
    }

    /// For each producer, its first batch at or after `from`, if there is one.
    pub fn first_since(&self, from: Offset) -> impl Iterator<Item = Sequence> {
        self.by_id.iter().filter_map(move |(id, producer)| {
            let mut batches = producer.window.iter();
            let first = batches.find(|batch| batch.base_offset >= from)?;
            Some(Sequence {
                producer_id: ProducerId(*id),
                producer_epoch: producer.epoch,
                base_sequence: first.base_sequence,
            })
        })
    }

    /// Forgets a producer that has not written since `idle_since_ms`, because of
    /// `producer.id.expiration.ms` or to make room. A producer with an open transaction stays,
    /// because the last stable offset depends on it.
    pub fn forget(&mut self, id: ProducerId, idle_since_ms: i64, now_ms: i64) -> ForgetOutcome {
        let Some(producer) = self.get(id) else {
            return ForgetOutcome::Before;
        };
        if producer.transaction_start.is_some() {
            return ForgetOutcome::Not { seen_ms: now_ms };
        }
        if producer.last_append_ms > idle_since_ms {
            return ForgetOutcome::Not {
                seen_ms: producer.last_append_ms,
            };
        }
        if let Some(marker) = producer.last_marker {
            self.forgotten_end = self.forgotten_end.max(marker.end);
        }
        self.by_id.remove(id.0);
        ForgetOutcome::Now
    }

    /// Whether no transaction of the producer has ended in this partition at or after `offset`.
    pub(super) fn none_ended_since(&self, id: ProducerId, offset: Offset) -> bool {
        let end = match self.get(id) {
            Some(producer) => producer.last_marker.map(|marker| marker.end),
            None => Some(self.forgotten_end),
        };
        end.is_none_or(|end| end <= offset)
    }

    /// The start of the first transaction that is open or whose marker is not committed.
    pub(super) fn first_unstable(&self) -> Option<Offset> {
        self.unstable.first()
    }

    /// The same among the transactions that began at `from` or later.
    pub(super) fn first_unstable_from(&self, from: Offset) -> Option<Offset> {
        self.unstable.first_from(from)
    }

    /// Everything before `high_watermark` is now committed.
    pub(super) fn committed(&mut self, high_watermark: Offset) {
        self.unstable.committed(high_watermark);
    }

    pub(super) fn aborted(&self) -> &AbortedTransactions {
        &self.aborted
    }

    pub(super) fn aborted_mut(&mut self) -> &mut AbortedTransactions {
        &mut self.aborted
    }

    /// Each producer with the time of its last append, in milliseconds.
    pub fn last_appends(&self) -> impl Iterator<Item = (ProducerId, i64)> {
        let all = self.by_id.iter();
        all.map(|(id, producer)| (ProducerId(*id), producer.last_append_ms))
    }

    /// The number of producers.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there are no producers.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All producers with records in the log, ordered by id.
    pub fn views(&self) -> Vec<ProducerView> {
        let written = self.by_id.iter().filter(|(_, one)| one.has_written());
        let mut views: Vec<ProducerView> = written
            .map(|(id, producer)| ProducerView {
                producer_id: ProducerId(*id),
                producer_epoch: producer.epoch,
                last_sequence: producer
                    .window
                    .newest()
                    .map_or(-1, WindowBatch::last_sequence),
                last_timestamp_ms: producer.last_timestamp_ms,
                coordinator_epoch: producer
                    .last_marker
                    .map_or(NO_COORDINATOR, |marker| marker.coordinator_epoch),
                transaction_start: producer.transaction_start,
            })
            .collect();
        views.sort_unstable_by_key(|view| view.producer_id.0);
        views
    }
}

/// Adds to a sequence, which wraps from `i32::MAX` to 0.
fn add_sequence(sequence: i32, increment: i32) -> i32 {
    debug_assert!(sequence >= 0 && increment >= 0);
    sequence.wrapping_add(increment) & i32::MAX
}

#[cfg(test)]
mod tests;
