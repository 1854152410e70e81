//! Decides for the leader of a partition which batches are appended, and which offsets consumers
//! may read.
//!
//! This is only the rules, without I/O and clocks. The shard that owns the partition asks them
//! before it writes, and reports what has become durable. Storage keeps the bytes.
//!
//! A transaction's batch is appended only if the transaction's coordinator knows that the partition
//! takes part (KIP-890). Otherwise no marker would ever end the transaction here. For the first
//! such batch, [`Partition::admit`] returns [`Admission::VerifyFirst`]. The caller then
//!
//! 1. waits in a queue of the producer and the partition, so that later batches of the producer do
//!    not overtake this one,
//! 2. asks the coordinator,
//! 3. calls [`Partition::admit_verified`], or [`Partition::refused`] if the coordinator did not
//!    answer.

mod aborted;
pub mod conditions;
pub mod custody;
mod epochs;
pub mod life;
pub mod log_check;
pub mod majority;
mod markers;
pub mod producer_ages;
pub mod producers;
pub mod refusals;
pub mod replicas;
mod retention_hold;
mod unstable;
mod write_cache;

#[cfg(test)]
mod tests;

use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_proto::records::{AbortedTransaction, BatchHeader, BatchView, EndTransactionMarker};

pub use epochs::{
    LogTail, Overlap, compare, doubt_first_epoch, epoch_end, extends, first_foreign, first_missing,
};
pub use markers::{MarkerAdmission, MarkerRefusal};
use producers::{ForgetOutcome, Producer, ProducerBatch, Producers, Verdict};
use retention_hold::RetentionHold;
use write_cache::WriteCache;

/// The facts about a produced batch that the rules need.
#[derive(Debug, Clone, Copy)]
pub struct BatchFacts {
    /// The size of the whole batch with its header.
    pub size_bytes: usize,
    /// The number of records, at least 1.
    pub record_count: i32,
    /// The producer's id, epoch and sequence, if the producer is idempotent.
    pub producer: Option<ProducerBatch>,
}

/// Whether to append a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Append it at this offset, then call [`Partition::appended`].
    Append {
        /// The offset of its first record.
        base_offset: Offset,
    },
    /// The batch is already in the log. Answer with the offsets of the original once that is
    /// committed.
    Duplicate {
        /// The offset of the original's first record.
        base_offset: Offset,
        /// The offset after the original's last record.
        end_offset: Offset,
    },
    /// The batch has the sequences of one whose transaction has ended. Answer as for a duplicate
    /// only if that transaction is known to be committed, and otherwise as for
    /// [`Admission::ReusedSequence`].
    DuplicateOfEnded {
        /// The offset of the original's first record.
        base_offset: Offset,
        /// The offset after the original's last record.
        end_offset: Offset,
    },
    /// `UNKNOWN_PRODUCER_ID`: a transaction that has ended has used this sequence. The batch may be
    /// a late retry, or a new one of a client that has gone back after an abort. After this code,
    /// clients abort and begin a new epoch.
    ReusedSequence,
    /// The batch begins a transaction here. Ask the coordinator, then call
    /// [`Partition::admit_verified`].
    VerifyFirst(VerificationGuard),
    /// `MESSAGE_TOO_LARGE`: the batch is above the topic's `max.message.bytes`.
    TooLarge,
    /// `OUT_OF_ORDER_SEQUENCE_NUMBER`: an earlier batch is missing.
    OutOfOrderSequence {
        /// The expected sequence.
        expected: i32,
    },
    /// `INVALID_PRODUCER_EPOCH`: the producer has a newer epoch.
    FencedProducer,
    /// `INVALID_TXN_STATE`: the producer has an open transaction here, and the batch is not part of
    /// it. This is fatal for clients, but they never write such a batch.
    OutsideTransaction,
    /// An earlier transaction of the producer is still open here, because its marker was lost with
    /// a former leader. `transaction find-hanging` shows it and an operator can abort it. Until
    /// then, clients may retry.
    HangingTransaction {
        /// The offset where that transaction began.
        start: Offset,
    },
}

/// Identifies the moment at which a partition asked to have a batch verified. If the producer's
/// transaction ends here meanwhile, the coordinator's answer is outdated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationGuard {
    leader_epoch: LeaderEpoch,
    log_end: Offset,
}

/// The coordinator's confirmation that the partition takes part in the producer's open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verification {
    /// The question that it answers.
    pub asked: VerificationGuard,
    /// Whether the producer gets a new epoch for each transaction (KIP-890 part 2, from `Produce`
    /// 12 on). If so, its first batch here must have sequence 0, and no later batch can take its
    /// place.
    pub epoch_is_new: bool,
}

/// Which records a consumer may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Records up to the high watermark.
    ReadUncommitted,
    /// Records up to the last stable offset: none of an open transaction, and none after its start.
    ReadCommitted,
}

/// The offset is outside the log: `OFFSET_OUT_OF_RANGE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutOfRange;

/// The state of one partition on the core that leads it.
///
/// `log_start ≤ last_stable_offset ≤ high_watermark ≤ accepted_end ≤ log_end` holds
/// between any two calls. None of the five ever goes back. The accepted end is the durable end,
/// unless the topic has `write.caching`: then it may be later.
#[derive(Debug)]
pub struct Partition {
    leader_epoch: LeaderEpoch,
    log_start: Offset,
    high_watermark: Offset,
    durable_end: Offset,
    accepted_end: Offset,
    cache: Option<Box<WriteCache>>,
    log_end: Offset,
    producers: Producers,
    retention_hold: RetentionHold,
}

impl Partition {
    /// Creates an empty or a recovered partition without replicas on other nodes. All recovered
    /// records are durable, and so they are committed.
    pub fn new(
        leader_epoch: LeaderEpoch,
        log_start: Offset,
        log_end: Offset,
        producers: Producers,
    ) -> Partition {
        Partition::copy(leader_epoch, (log_start, log_end), log_end, producers)
    }

    /// Creates a recovered partition with replicas on other nodes. Only the records before
    /// `high_watermark` are known to be committed.
    pub fn copy(
        leader_epoch: LeaderEpoch,
        (log_start, log_end): (Offset, Offset),
        high_watermark: Offset,
        mut producers: Producers,
    ) -> Partition {
        assert!(
            log_start <= log_end,
            "log starts at {log_start} and ends at {log_end}"
        );
        let high_watermark = high_watermark.clamp(log_start, log_end);
        producers.committed(high_watermark);
        Partition {
            leader_epoch,
            log_start,
            high_watermark,
            durable_end: log_end,
            accepted_end: log_end,
            cache: None,
            log_end,
            producers,
            retention_hold: RetentionHold::default(),
        }
    }

    /// The epoch that is stamped on new batches.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Starts a new leader epoch.
    pub fn begin_epoch(&mut self, leader_epoch: LeaderEpoch) {
        assert!(
            leader_epoch >= self.leader_epoch,
            "leader epoch {leader_epoch} after {}",
            self.leader_epoch
        );
        if planted::on("a-new-leader-forgets-producers") && leader_epoch > self.leader_epoch {
            self.producers = Producers::default();
        }
        self.leader_epoch = leader_epoch;
    }

    /// The first offset that can be read.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The offset after the last record that every in-sync replica has accepted.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The offset before which every transaction has ended with a committed marker.
    ///
    /// A transaction that began before the log start does not hold this below the log start,
    /// because deleted records are not read.
    pub fn last_stable_offset(&self) -> Offset {
        if planted::on("stable-past-open-transactions") {
            return self.high_watermark;
        }
        match self.producers.first_unstable() {
            Some(first) => first.clamp(self.log_start, self.high_watermark),
            None => self.high_watermark,
        }
    }

    /// The offset after the last record that is durable on this node.
    pub fn durable_end(&self) -> Offset {
        self.durable_end
    }

    /// The offset after the last record that counts for a commit on this node.
    pub fn accepted_end(&self) -> Offset {
        self.accepted_end
    }

    /// Whether records count, or will count, that are not durable here.
    pub fn has_cached(&self) -> bool {
        self.cache.as_ref().is_some_and(|cache| !cache.is_empty())
    }

    /// Lets the newest batch count before its sync, if it may. The log ended at `from` before it.
    /// `secure` is asked last: it stores the batch as the topic requires, or returns `false`.
    pub fn cache(
        &mut self,
        from: Offset,
        batch: &BatchView<'_>,
        now: Duration,
        secure: impl FnOnce() -> bool,
    ) {
        let attributes = batch.attributes();
        let mut must_sync = attributes.is_transactional() || attributes.is_control();
        if planted::on("cache-transactions") {
            must_sync = false;
        }
        if must_sync {
            return;
        }
        let cache = self.cache.get_or_insert_default();
        cache.offer(from..self.log_end, batch.as_bytes().len(), now, secure);
        self.accepted_end = cache.reach(self.accepted_end);
        if planted::on("accepted-is-durable") {
            self.durable(self.accepted_end);
        }
        self.assert_order();
    }

    /// The offset of the next record.
    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    /// The producers that wrote to the partition.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Decides about a batch with a valid header and checksum. Changes nothing.
    pub fn admit(&self, batch: &BatchFacts, message_bytes_max: usize) -> Admission {
        self.decide_admission(batch, message_bytes_max, None)
    }

    /// Decides again about a batch whose transaction the coordinator has confirmed.
    pub fn admit_verified(
        &self,
        batch: &BatchFacts,
        message_bytes_max: usize,
        verified: Verification,
    ) -> Admission {
        self.decide_admission(batch, message_bytes_max, Some(verified))
    }

    fn decide_admission(
        &self,
        batch: &BatchFacts,
        message_bytes_max: usize,
        verified: Option<Verification>,
    ) -> Admission {
        assert!(
            batch.record_count > 0,
            "a batch of {} records",
            batch.record_count
        );
        if batch.size_bytes > message_bytes_max {
            return Admission::TooLarge;
        }
        let append = Admission::Append {
            base_offset: self.log_end,
        };
        let Some(written) = &batch.producer else {
            return append;
        };
        let producer = self.producers.get(written.producer_id);
        let has_ended = || producer.is_some_and(|producer| producer.has_ended(written));
        match producer.map_or(Verdict::New, |producer| producer.check(written)) {
            Verdict::New => {}
            Verdict::Duplicate {
                base_offset,
                last_offset,
            } if has_ended() => {
                return Admission::DuplicateOfEnded {
                    base_offset,
                    end_offset: last_offset.next(),
                };
            }
            Verdict::Duplicate {
                base_offset,
                last_offset,
            } => {
                return Admission::Duplicate {
                    base_offset,
                    end_offset: last_offset.next(),
                };
            }
            Verdict::OutOfOrder { expected } => {
                // A producer that the coordinator has fenced must learn that, not that its sequence
                // is wrong.
                let of_transaction = written.transactional;
                let ask = || self.refuse_transactional(written, producer, verified);
                return match of_transaction.then(ask).flatten() {
                    Some(ask @ Admission::VerifyFirst(_)) => ask,
                    _ if has_ended() => Admission::ReusedSequence,
                    _ => Admission::OutOfOrderSequence { expected },
                };
            }
            Verdict::Fenced { .. } => return Admission::FencedProducer,
        }
        let refusal = if written.transactional {
            self.refuse_transactional(written, producer, verified)
        } else {
            let open = producer.and_then(|producer| producer.transaction_start);
            open.map(|_| Admission::OutsideTransaction)
        };
        refusal.unwrap_or(append)
    }

    /// Why a transactional batch with the right sequence is refused, if it is.
    fn refuse_transactional(
        &self,
        batch: &ProducerBatch,
        producer: Option<&Producer>,
        verified: Option<Verification>,
    ) -> Option<Admission> {
        let open =
            producer.and_then(|producer| Some((producer.epoch, producer.transaction_start?)));
        if open.is_some_and(|(epoch, _)| epoch == batch.producer_epoch) {
            return None;
        }
        let holds = |verified: &Verification| {
            let asked = verified.asked;
            asked.leader_epoch == self.leader_epoch
                && self
                    .producers
                    .none_ended_since(batch.producer_id, asked.log_end)
        };
        let Some(verified) = verified.filter(holds) else {
            return Some(Admission::VerifyFirst(VerificationGuard {
                leader_epoch: self.leader_epoch,
                log_end: self.log_end,
            }));
        };
        if let Some((_, start)) = open {
            return Some(Admission::HangingTransaction { start });
        }
        let is_first = !self.producers.knows(batch.producer_id);
        let skips = batch.base_sequence.is_some_and(|sequence| sequence > 0);
        (verified.epoch_is_new && is_first && skips)
            .then_some(Admission::OutOfOrderSequence { expected: 0 })
    }

    /// Records that storage has appended the batch at `base_offset`. Consumers cannot see it yet.
    /// Returns whether the producer is new in this partition: see
    /// [`ProducerAges`](producer_ages::ProducerAges).
    pub fn appended(&mut self, batch: &BatchFacts, base_offset: Offset, now_ms: i64) -> bool {
        assert_eq!(base_offset, self.log_end, "offsets are dense");
        self.log_end = Offset(base_offset.0 + i64::from(batch.record_count));
        let written = batch.producer.as_ref();
        let is_new =
            written.is_some_and(|written| self.producers.record(written, base_offset, now_ms));
        self.assert_order();
        is_new
    }

    /// Records that storage has appended a batch of the leader to this replica. The batch keeps its
    /// offset, and there may be a gap before it. Returns whether the producer is new in this
    /// partition.
    pub fn copied(
        &mut self,
        batch: &BatchHeader,
        marker: Option<EndTransactionMarker>,
        now_ms: i64,
    ) -> bool {
        assert!(
            batch.base_offset >= self.log_end,
            "a batch at {} in a log that ends at {}",
            batch.base_offset,
            self.log_end
        );
        self.log_end = batch.next_offset();
        let is_new = self.producers.replay_header(batch, marker, now_ms);
        self.assert_order();
        is_new
    }

    /// Records that a batch could not be appended, because the disk is full or the coordinator did
    /// not answer. If it had the right sequence, no later batch of its producer may overtake it.
    /// Returns whether the producer is new in this partition.
    pub fn refused(&mut self, batch: &BatchFacts, now_ms: i64) -> bool {
        let in_order = |written: &&ProducerBatch| self.producers.check(written) == Verdict::New;
        let written = batch.producer.as_ref().filter(in_order);
        written.is_some_and(|written| self.producers.refused(written, now_ms))
    }

    /// Forgets a producer that has not written since `idle_since_ms`.
    pub fn forget_producer(
        &mut self,
        id: ProducerId,
        idle_since_ms: i64,
        now_ms: i64,
    ) -> ForgetOutcome {
        self.producers.forget(id, idle_since_ms, now_ms)
    }

    /// Records that everything before `end` is durable on this node. Outdated reports change
    /// nothing.
    pub fn durable(&mut self, end: Offset) {
        assert!(
            end <= self.log_end,
            "durable up to {end}, but the log ends at {}",
            self.log_end
        );
        self.durable_end = self.durable_end.max(end);
        self.accepted_end = self.accepted_end.max(end);
        if let Some(cache) = &mut self.cache {
            cache.synced(end);
            self.accepted_end = cache.reach(self.accepted_end);
        }
    }

    /// Records that every in-sync replica has accepted everything before `to`. Returns whether
    /// consumers can now see more. Never goes back.
    pub fn advance_high_watermark(&mut self, to: Offset) -> bool {
        assert!(
            to <= self.accepted_end,
            "committed up to {to}, but durable or cached up to {} here",
            self.accepted_end
        );
        if to <= self.high_watermark {
            return false;
        }
        self.high_watermark = to;
        self.producers.committed(to);
        self.assert_order();
        true
    }

    /// Moves the log start forward, for retention or `DeleteRecords`.
    ///
    /// # Errors
    /// [`OutOfRange`] if `to` is above the high watermark. An offset below the log start is no
    /// error and changes nothing.
    pub fn advance_log_start(&mut self, to: Offset) -> Result<bool, OutOfRange> {
        if to > self.high_watermark {
            return Err(OutOfRange);
        }
        if to <= self.log_start {
            return Ok(false);
        }
        self.log_start = to;
        self.producers.aborted_mut().forget_before(to);
        self.assert_order();
        Ok(true)
    }

    /// The end of the records that a consumer at `from` may see. This is `from` itself if the
    /// consumer has seen everything. A consumer may also be ahead, because another leader may have
    /// known more to be committed.
    ///
    /// # Errors
    /// [`OutOfRange`] if `from` is before the log start or after the log end.
    pub fn readable_until(&self, from: Offset, isolation: Isolation) -> Result<Offset, OutOfRange> {
        if from < self.log_start || from > self.log_end {
            return Err(OutOfRange);
        }
        let end = match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable_offset(),
        };
        Ok(end.max(from))
    }

    /// The newest aborted transactions that a `read_committed` consumer needs to know for the
    /// offsets from `from` up to, but not including, `until`. `Lane::aborted_between` returns the
    /// older ones, which storage has saved.
    pub fn aborted_since_snapshot(
        &self,
        from: Offset,
        until: Offset,
    ) -> impl Iterator<Item = &AbortedTransaction> {
        self.producers.aborted().between(from, until)
    }

    /// Removes aborted transactions whose markers are before `end`, because storage has saved them.
    pub fn aborted_are_stored(&mut self, end: Offset) {
        self.producers.aborted_mut().forget_before(end);
    }

    fn assert_order(&self) {
        let positions = [
            self.log_start,
            self.last_stable_offset(),
            self.high_watermark,
            self.accepted_end,
            self.log_end,
        ];
        assert!(
            positions.is_sorted(),
            "log start, last stable offset, high watermark, accepted end and log end out of order: {positions:?}"
        );
    }
}
