//! One transactional id: the answer to each request in each state.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, ProducerId};
use streambus_proto::records::{ControlKind, EndTransactionMarker};

use super::holds::Holds;
use super::markers::Delivery;
use super::transaction::{Standing, Transaction};
use super::{
    BatchNumber, MarkerResult, MarkerTask, Moment, ProducerIdAndEpoch, Refusal, Ticket,
    TopicPartition, TransactionAnswer, TransactionOutcome, TransactionRequest, TransactionSettings,
    TransactionState, TransactionVersion,
};
use crate::groups::MemoryShare;
use crate::partition::producers::TransactionEnd;

/// The most requests of one transactional id that may wait. A client sends one for each partition
/// that its next transaction starts with.
const WAITING_MAX: usize = 1_000;
/// The most bytes for the partitions in a transaction's record. The record must fit a batch of 1
/// MB.
const PARTITION_BYTES_MAX: usize = 900_000;
/// The memory for an id, without its text.
const ID_MEMORY_BYTES: usize = 400;
/// The memory for a partition of a transaction and for its marker, without the topic's name.
const PARTITION_MEMORY_BYTES: usize = 128;

/// A request that waits for the markers of the previous transaction, or for the end of a hold.
#[derive(Debug)]
struct Wait {
    ticket: Ticket,
    request: TransactionRequest,
    until: Duration,
}

/// A transactional id, and the work that this coordinator does for it.
#[derive(Debug)]
pub(super) struct TransactionalId {
    pub(super) id: Arc<str>,
    pub(super) transaction: Transaction,
    /// When the open transaction exceeds its timeout.
    times_out_at: Option<Duration>,
    delivery: Option<Delivery>,
    /// Ordered by arrival.
    waiting: VecDeque<Wait>,
    /// The last batch with a record of this id.
    pub(super) last_batch: BatchNumber,
    /// When this id must be woken. Each such time has an alarm.
    pub(super) wake: Option<Duration>,
    /// The memory that this id takes, as counted in `Transactions::memory`.
    pub(super) bytes: usize,
}

/// An event for one transactional id: what it may use, and where it puts the results.
pub(super) struct TransactionTurn<'a> {
    pub(super) settings: &'a TransactionSettings,
    pub(super) holds: &'a Holds,
    pub(super) moment: &'a Moment<'a>,
    /// The leader epoch of the coordinator.
    pub(super) epoch: LeaderEpoch,
    pub(super) outcome: &'a mut TransactionOutcome,
    /// Whether the core has no memory for more partitions.
    pub(super) is_full: bool,
    /// Whether the transaction has changed, so that its record must be written.
    pub(super) is_changed: bool,
}

/// What to do with a request.
enum Step {
    Answer(TransactionAnswer),
    /// Wait, and try again once the markers are written or the hold has ended.
    Wait,
}

impl From<Refusal> for Step {
    fn from(refusal: Refusal) -> Step {
        Step::Answer(TransactionAnswer::Refused(refusal))
    }
}

impl TransactionTurn<'_> {
    fn answer(&mut self, ticket: Ticket, answer: TransactionAnswer) {
        self.outcome.answers.push((ticket, answer));
    }

    /// A new producer id, if the producer has used all its epochs.
    fn new_id(&self, transaction: &Transaction) -> Result<Option<ProducerId>, Refusal> {
        if !transaction.needs_new_id() {
            return Ok(None);
        }
        let id = self.moment.producer_ids.next();
        id.map(Some).ok_or(Refusal::NoProducerId)
    }
}

impl TransactionalId {
    pub(super) fn new(id: Arc<str>, transaction: Transaction) -> TransactionalId {
        TransactionalId {
            id,
            transaction,
            times_out_at: None,
            delivery: None,
            waiting: VecDeque::new(),
            last_batch: BatchNumber(0),
            wake: None,
            bytes: 0,
        }
    }

    /// Updates the total memory of all ids after this one has changed.
    pub(super) fn count_bytes(&mut self, total: &mut MemoryShare) {
        let Transaction {
            partitions,
            next_partitions,
            ..
        } = &self.transaction;
        let partitions = partitions.iter().chain(next_partitions);
        let partitions = partitions.map(|one| PARTITION_MEMORY_BYTES + one.topic.len());
        let bytes = ID_MEMORY_BYTES + self.id.len() + partitions.sum::<usize>();
        total.resize(self.bytes, bytes);
        self.bytes = bytes;
    }

    /// Answers a request, or makes it wait.
    pub(super) fn ask(
        &mut self,
        ticket: Ticket,
        request: TransactionRequest,
        turn: &mut TransactionTurn<'_>,
    ) {
        let until = turn.moment.now + turn.settings.wait_max;
        self.take_up(
            Wait {
                ticket,
                request,
                until,
            },
            turn,
        );
    }

    fn take_up(&mut self, wait: Wait, turn: &mut TransactionTurn<'_>) {
        let step = match &wait.request {
            TransactionRequest::InitProducerId {
                timeout_ms,
                producer,
            } => self.init(*timeout_ms, *producer, turn),
            TransactionRequest::AddPartitions {
                producer,
                partitions,
                version,
            } => self.add(*producer, partitions, *version, turn),
            TransactionRequest::Verify {
                producer,
                partitions,
            } => self.verify(*producer, partitions),
            TransactionRequest::End {
                producer,
                commits,
                version,
            } => self.end(*producer, *commits, *version, turn),
        };
        match step {
            Step::Answer(answer) => turn.answer(wait.ticket, answer),
            Step::Wait if self.waiting.len() < WAITING_MAX => self.waiting.push_back(wait),
            Step::Wait => turn.answer(
                wait.ticket,
                TransactionAnswer::Refused(Refusal::StillCompleting),
            ),
        }
    }

    fn init(
        &mut self,
        timeout_ms: i32,
        producer: Option<ProducerIdAndEpoch>,
        turn: &mut TransactionTurn<'_>,
    ) -> Step {
        let standing = producer.map(|producer| self.transaction.standing(producer));
        if matches!(standing, Some(Standing::Fenced | Standing::Stranger)) {
            return Refusal::Fenced.into();
        }
        match self.transaction.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => Step::Wait,
            TransactionState::Ongoing => {
                let aborted = self.abort(turn);
                if standing.is_none() && aborted.is_ok() {
                    // A new instance of the producer starts. The previous one must not continue.
                    self.transaction.previous_id = None;
                }
                aborted.map_or_else(Step::from, |()| Step::Wait)
            }
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => {
                let transaction = &mut self.transaction;
                // A producer that asks in its previous epoch missed the response with the current
                // one. Nobody has used the current epoch, so return it again.
                if standing != Some(Standing::Previous) {
                    match turn.new_id(transaction) {
                        Ok(new_id) => transaction.renew(new_id, standing.is_some()),
                        Err(refusal) => return refusal.into(),
                    }
                }
                transaction.state = TransactionState::Empty;
                transaction.timeout_ms = timeout_ms;
                transaction.started_ms = None;
                transaction.updated_ms = turn.moment.now_ms;
                turn.is_changed = true;
                Step::Answer(TransactionAnswer::Producer(transaction.current()))
            }
        }
    }

    /// Why a producer may not add partitions to the transaction or verify them.
    fn refuse(&self, producer: ProducerIdAndEpoch) -> Option<Refusal> {
        match self.transaction.standing(producer) {
            Standing::Current => None,
            Standing::Previous if self.transaction.state.commits() == Some(false) => {
                Some(Refusal::TimedOut)
            }
            Standing::Previous | Standing::Fenced => Some(Refusal::Fenced),
            Standing::Stranger => Some(Refusal::UnknownProducer),
        }
    }

    fn add(
        &mut self,
        producer: ProducerIdAndEpoch,
        partitions: &[TopicPartition],
        version: TransactionVersion,
        turn: &mut TransactionTurn<'_>,
    ) -> Step {
        if let Some(refusal) = self.refuse(producer) {
            return refusal.into();
        }
        let transaction = &mut self.transaction;
        if transaction.state.is_prepared() {
            add_early(transaction, partitions, turn);
            return Step::Wait;
        }
        let are_in = |known: &TopicPartition| transaction.partitions.contains(known);
        let is_open = transaction.state == TransactionState::Ongoing;
        if partitions.is_empty() || (is_open && partitions.iter().all(are_in)) {
            return Step::Answer(TransactionAnswer::Added);
        }
        if turn.is_full
            || record_bytes(transaction.partitions.iter().chain(partitions)) > PARTITION_BYTES_MAX
        {
            return Refusal::TooMany.into();
        }
        if !is_open {
            self.times_out_at = Some(turn.moment.now + millis(transaction.timeout_ms));
        }
        transaction.add(partitions.iter().cloned(), version, turn.moment.now_ms);
        turn.is_changed = true;
        Step::Answer(TransactionAnswer::Added)
    }

    fn verify(&self, producer: ProducerIdAndEpoch, partitions: &[TopicPartition]) -> Step {
        if let Some(refusal) = self.refuse(producer) {
            return refusal.into();
        }
        if self.transaction.state.is_prepared() {
            return Step::Wait;
        }
        let takes_part = |partition| self.transaction.partitions.contains(partition);
        let verified = partitions.iter().map(takes_part).collect();
        Step::Answer(TransactionAnswer::Verified(verified))
    }

    fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        commits: bool,
        version: TransactionVersion,
        turn: &mut TransactionTurn<'_>,
    ) -> Step {
        let transaction = &mut self.transaction;
        let state = transaction.state;
        let same = state.commits() == Some(commits);
        let done = Step::Answer(TransactionAnswer::Producer(transaction.current()));
        match (transaction.standing(producer), version) {
            (Standing::Stranger, _) => Refusal::UnknownProducer.into(),
            (Standing::Fenced, _) => Refusal::Fenced.into(),
            // The client repeats its request, because it missed the response with its new epoch. Or
            // the transaction took too long and was aborted.
            (Standing::Previous, _) => match state {
                _ if same && state.is_prepared() => Step::Wait,
                _ if same => done,
                TransactionState::PrepareAbort | TransactionState::CompleteAbort => {
                    Refusal::TimedOut.into()
                }
                TransactionState::PrepareCommit | TransactionState::CompleteCommit => {
                    Refusal::WrongState.into()
                }
                TransactionState::Empty | TransactionState::Ongoing => Refusal::Fenced.into(),
            },
            (Standing::Current, _) if state == TransactionState::Ongoing => {
                let mut is_held = commits && turn.holds.delay(transaction);
                if planted::on("cut-holds-no-commit") {
                    is_held = false;
                }
                if is_held {
                    return Step::Wait;
                }
                let new_id = match version {
                    TransactionVersion::V1 => Ok(None),
                    TransactionVersion::V2 => turn.new_id(transaction),
                };
                let decided = new_id.map(|new_id| self.decide(commits, version, new_id, turn));
                decided.map_or_else(Step::from, |()| {
                    Step::Answer(TransactionAnswer::Producer(self.transaction.current()))
                })
            }
            // With v1, the epoch does not tell a repeated request from the end of the next
            // transaction.
            (Standing::Current, TransactionVersion::V1) => match state {
                _ if same && state.is_prepared() => Step::Wait,
                // The next one may have been open under the last coordinator.
                _ if !transaction.next_partitions.is_empty() => Step::Wait,
                _ if same => done,
                _ => Refusal::WrongState.into(),
            },
            (Standing::Current, TransactionVersion::V2) if state.is_prepared() => Step::Wait,
            // Clients do not commit a transaction without partitions. They abort one, because their
            // first batch may have failed after it had added its partition.
            (Standing::Current, TransactionVersion::V2) if commits => Refusal::WrongState.into(),
            (Standing::Current, TransactionVersion::V2) => match turn.new_id(transaction) {
                Ok(new_id) => {
                    transaction.renew(new_id, true);
                    transaction.state = TransactionState::CompleteAbort;
                    transaction.version = version;
                    transaction.started_ms = Some(turn.moment.now_ms);
                    transaction.updated_ms = turn.moment.now_ms;
                    turn.is_changed = true;
                    Step::Answer(TransactionAnswer::Producer(transaction.current()))
                }
                Err(refusal) => refusal.into(),
            },
        }
    }

    /// Aborts the open transaction and gives it a new epoch. The producer did not request this, so
    /// everything that it still writes must be refused.
    fn abort(&mut self, turn: &mut TransactionTurn<'_>) -> Result<(), Refusal> {
        let new_id = turn.new_id(&self.transaction)?;
        self.decide(false, TransactionVersion::V2, new_id, turn);
        Ok(())
    }

    fn decide(
        &mut self,
        commits: bool,
        version: TransactionVersion,
        new_id: Option<ProducerId>,
        turn: &mut TransactionTurn<'_>,
    ) {
        let now_ms = turn.moment.now_ms;
        self.transaction.prepare(commits, version, new_id, now_ms);
        self.times_out_at = None;
        turn.is_changed = true;
        turn.outcome.decided.committed += u32::from(commits);
        turn.outcome.decided.aborted += u32::from(!commits);
    }

    /// Applies the results of markers. Ignores those of earlier transactions.
    pub(super) fn markers_written(
        &mut self,
        end: &TransactionEnd,
        results: &[(TopicPartition, MarkerResult)],
        turn: &mut TransactionTurn<'_>,
    ) {
        if end.marker.decision != self.transaction.decision {
            return;
        }
        let Some(delivery) = &mut self.delivery else {
            return;
        };
        for (partition, result) in results {
            delivery.answered(partition, *result, turn.moment.now);
        }
    }

    /// Does everything that is due.
    pub(super) fn elapsed(&mut self, turn: &mut TransactionTurn<'_>) {
        let now = turn.moment.now;
        let waits_on = self.waiting.partition_point(|wait| wait.until <= now);
        for wait in self.waiting.drain(..waits_on) {
            let refused = TransactionAnswer::Refused(Refusal::StillCompleting);
            turn.answer(wait.ticket, refused);
        }
        if self.times_out_at.is_some_and(|at| at <= now) {
            match self.abort(turn) {
                Ok(()) => turn.outcome.decided.timed_out += 1,
                // There is no producer id now. Try again soon.
                Err(_) => self.times_out_at = Some(now + Duration::from_secs(1)),
            }
        }
    }

    /// Called after an event, and after the log was read. Completes the transaction once all
    /// markers are written, then handles the requests that waited for it.
    pub(super) fn follow_up(&mut self, turn: &mut TransactionTurn<'_>) {
        if self.is_held() {
            self.take_up_waiting(turn);
        }
        loop {
            self.set_timeout(turn.moment);
            if self.transaction.state.is_prepared() && self.delivery.is_none() {
                self.delivery = Some(Delivery::new(&self.transaction.partitions));
            }
            if !self.delivery.as_ref().is_some_and(Delivery::is_done) {
                return;
            }
            self.delivery = None;
            let transaction = &mut self.transaction;
            let now_ms = turn.moment.now_ms;
            // The record with the next partitions already says all this, so its answers wait for no
            // other. After slow markers, a new record starts the transaction's timeout afresh.
            let waited_ms = now_ms.saturating_sub(transaction.updated_ms).unsigned_abs();
            let is_stored = !transaction.next_partitions.is_empty()
                && Duration::from_millis(waited_ms) <= turn.settings.wait_max;
            transaction.complete(if is_stored {
                transaction.updated_ms
            } else {
                now_ms
            });
            turn.is_changed |= !is_stored;
            self.take_up_waiting(turn);
        }
    }

    fn take_up_waiting(&mut self, turn: &mut TransactionTurn<'_>) {
        for wait in std::mem::take(&mut self.waiting) {
            self.take_up(wait, turn);
        }
    }

    /// Whether a commit waits for a hold. Nothing else waits while a transaction is open.
    pub(super) fn is_held(&self) -> bool {
        !self.waiting.is_empty() && self.transaction.state == TransactionState::Ongoing
    }

    /// Sets the deadline of an open transaction that was read from the log, which has wall clock
    /// times. If the clock was changed since, the transaction still ends within its timeout from
    /// now.
    fn set_timeout(&mut self, moment: &Moment<'_>) {
        let transaction = &self.transaction;
        if transaction.state == TransactionState::Ongoing && self.times_out_at.is_none() {
            let timeout = i64::from(transaction.timeout_ms);
            let began_ms = transaction.started_ms.unwrap_or(moment.now_ms);
            let left = began_ms
                .saturating_add(timeout)
                .saturating_sub(moment.now_ms);
            let left = i32::try_from(left.clamp(0, timeout.max(0))).unwrap_or(i32::MAX);
            self.times_out_at = Some(moment.now + millis(left));
        }
    }

    /// Returns the markers that are due. The decision must be in the log.
    pub(super) fn send_markers(&mut self, turn: &mut TransactionTurn<'_>) {
        let Some(delivery) = &mut self.delivery else {
            return;
        };
        let partitions = delivery.due(turn.moment.now);
        if partitions.is_empty() {
            return;
        }
        let transaction = &self.transaction;
        let commits = transaction.state.commits() == Some(true);
        turn.outcome.markers = Some(MarkerTask {
            transactional_id: Arc::clone(&self.id),
            end: TransactionEnd {
                producer_id: transaction.producer.id,
                producer_epoch: transaction.producer.epoch,
                marker: EndTransactionMarker {
                    kind: if commits {
                        ControlKind::Commit
                    } else {
                        ControlKind::Abort
                    },
                    coordinator_epoch: turn.epoch.0,
                    decision: transaction.decision,
                },
                timestamp_ms: turn.moment.now_ms,
            },
            epoch_is_new: transaction.version == TransactionVersion::V2,
            partitions,
        });
    }

    /// The next time at which something is due.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        let waits = self.waiting.front().map(|wait| wait.until);
        let markers = self.delivery.as_ref().map(Delivery::next_at);
        [self.times_out_at, waits, markers]
            .into_iter()
            .flatten()
            .min()
    }

    /// Forgets a request whose client has disconnected.
    pub(super) fn forget(&mut self, ticket: Ticket) {
        self.waiting.retain(|wait| wait.ticket != ticket);
    }

    /// The tickets of all waiting requests.
    pub(super) fn tickets(&self) -> impl Iterator<Item = Ticket> {
        self.waiting.iter().map(|wait| wait.ticket)
    }
}

/// Stores partitions for the next transaction, so that their commit runs beside the markers.
/// Their request waits for both. If they do not fit, it adds them afterwards.
fn add_early(
    transaction: &mut Transaction,
    partitions: &[TopicPartition],
    turn: &mut TransactionTurn<'_>,
) {
    let next = &mut transaction.next_partitions;
    let all = transaction
        .partitions
        .iter()
        .chain(&*next)
        .chain(partitions);
    let fits = !turn.is_full && record_bytes(all) <= PARTITION_BYTES_MAX;
    if fits && !partitions.iter().all(|one| next.contains(one)) {
        next.extend(partitions.iter().cloned());
        transaction.updated_ms = turn.moment.now_ms;
        turn.is_changed = true;
    }
}

/// The most bytes that partitions take in a record, as if each had a topic of its own.
fn record_bytes<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> usize {
    const FIXED_BYTES: usize = 3 + 1 + 4 + 1;
    partitions
        .map(|partition| partition.topic.len() + FIXED_BYTES)
        .sum()
}

fn millis(value: i32) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}
