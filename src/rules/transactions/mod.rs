//! Transactions over several partitions: who may write in them, and how they end alike everywhere.
//!
//! [`Transactions`] coordinates the transactional ids whose state is in one partition of
//! `__transaction_state`. Its driver does four things: it loads them from that partition, passes in
//! requests and the time, appends the returned records, and sends each answer once the records
//! before it are committed. If an append fails, the driver discards the state and loads it again
//! with [`Transactions::replay`], which gives the same state.
//!
//! A transaction ends in two steps. First the decision is written as a record. Once it is
//! committed, the client gets its answer, and a marker is sent to each partition that takes part,
//! repeatedly until it is written. Then the producer's next transaction may begin. Requests that
//! arrive earlier wait here, so that clients need not retry. Their partitions are stored meanwhile,
//! together with the decision. So a transaction waits for three commits in a row: its partitions,
//! its records and its decision.
//!
//! | To find out | Look in |
//! |---|---|
//! | what a driver calls, and in which order | [`Transactions`], [`TransactionOutcome`] |
//! | how a request is answered in each state | `id` |
//! | how commits wait for a cut | `holds` |
//! | who is fenced, and which epoch follows | `transaction` |
//! | which error code a client gets, and why | [`refusal`] |
//! | whether a partition accepts a batch or a marker | [`partition`](crate::partition) |

mod admin;
mod holds;
mod id;
mod markers;
mod outcome;
pub mod refusal;
mod replay;
mod request;
mod settings;
mod transaction;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_proto::records::Decision;

pub use crate::groups::{BatchNumber, Ticket};
use crate::groups::{CoreMemory, ID_BYTES_MAX, MemoryShare};
use crate::partition::producers::TransactionEnd;
pub use admin::{TransactionFilter, TransactionListing, TransactionView};
use holds::Holds;
pub use holds::{CutTopics, HOLD_MAX};
use id::{TransactionTurn, TransactionalId};
pub use outcome::{
    DecisionCounts, MarkerResult, MarkerTask, TransactionAnswer, TransactionOutcome,
};
pub use refusal::{Asker, Refusal};
pub use request::TransactionRequest;
pub use settings::TransactionSettings;
use transaction::Transaction;
pub use transaction::{ProducerIdAndEpoch, TopicPartition, TransactionState, TransactionVersion};

/// The most memory that the transactional ids of one core take before it accepts no new ones. This
/// is about a million ids. Each is kept for a week, and Flink creates some for each checkpoint.
const NEW_IDS_BYTES_MAX: usize = 512 << 20;
/// The most memory for all ids of a core. Transactions get partitions until then, so that a client
/// that creates many ids does not stop other producers.
const BYTES_MAX: usize = NEW_IDS_BYTES_MAX + (128 << 20);
/// The most ids that one step checks for expiry, about 50 µs.
const EXPIRY_STEP_IDS: usize = 1_000;

/// Provides new producer ids. The driver gets a new block after a `None`.
pub trait ProducerIds {
    /// An unused id. `None` while the next block is being allocated.
    fn next(&self) -> Option<ProducerId>;
}

/// The time and new producer ids at the moment of an event.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    /// Monotonic time since an arbitrary start.
    pub now: Duration,
    /// The wall clock, in milliseconds since 1970.
    pub now_ms: i64,
    /// The time by which idle ids expire. After a jump of the clock, it is earlier.
    pub expiry_ms: i64,
    /// New producer ids.
    pub producer_ids: &'a dyn ProducerIds,
}

impl fmt::Debug for Moment<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Moment({:?}, {} ms)", self.now, self.now_ms)
    }
}

/// The coordinator of the transactional ids in one partition of `__transaction_state`. Lives on the
/// core that leads the partition.
#[derive(Debug)]
pub struct Transactions {
    settings: TransactionSettings,
    /// The partition's leader epoch, which is also the coordinator's epoch.
    epoch: LeaderEpoch,
    by_id: BTreeMap<Arc<str>, TransactionalId>,
    /// When each id must be woken. Has one entry for each `TransactionalId::wake`.
    alarms: BTreeSet<(Duration, Arc<str>)>,
    /// The offset of the next record. Nobody else writes to the partition.
    log_end: Offset,
    /// The last returned batch of records.
    last_batch: BatchNumber,
    expiry: ExpirySearch,
    /// The memory that all ids take. One request may exceed the limits.
    memory: MemoryShare,
    /// The number of ids whose transaction is ongoing.
    open: usize,
    holds: Holds,
}

/// The search for expired transactional ids.
#[derive(Debug, Default)]
struct ExpirySearch {
    next_at: Duration,
    /// The last id that was checked. `None` between two searches.
    after: Option<Arc<str>>,
}

impl Transactions {
    /// Creates an empty state. The driver replays the partition's records before it passes in
    /// events.
    pub fn new(settings: TransactionSettings, epoch: LeaderEpoch) -> Transactions {
        Transactions {
            settings,
            epoch,
            by_id: BTreeMap::new(),
            alarms: BTreeSet::new(),
            log_end: Offset(0),
            last_batch: BatchNumber(0),
            expiry: ExpirySearch::default(),
            memory: MemoryShare::default(),
            open: 0,
            holds: Holds::default(),
        }
    }

    /// Shares the memory limits with the other partitions of a core.
    ///
    /// # Panics
    /// If the state is not empty.
    #[must_use]
    pub fn sharing(mut self, core: &CoreMemory) -> Transactions {
        self.memory.join(core);
        self
    }

    /// Changes the settings.
    pub fn set_settings(&mut self, settings: TransactionSettings) {
        self.settings = settings;
    }

    /// The number of transactions that have begun and are not decided.
    pub fn open(&self) -> usize {
        self.open
    }

    /// Answers a request about a transactional id, or makes it wait.
    pub fn ask(
        &mut self,
        ticket: Ticket,
        id: &str,
        request: TransactionRequest,
        moment: &Moment<'_>,
    ) -> TransactionOutcome {
        if let Some(refusal) = self.refuse(id, &request) {
            return self.answer(ticket, TransactionAnswer::Refused(refusal));
        }
        if self.by_id.contains_key(id) {
            return self.turn(id, moment, |entry, turn| entry.ask(ticket, request, turn));
        }
        let TransactionRequest::InitProducerId { timeout_ms, .. } = request else {
            return self.answer(ticket, TransactionAnswer::Refused(Refusal::UnknownProducer));
        };
        let Some(producer_id) = moment.producer_ids.next() else {
            return self.answer(ticket, TransactionAnswer::Refused(Refusal::NoProducerId));
        };
        self.insert(id, Transaction::new(producer_id, timeout_ms, moment.now_ms));
        self.turn(id, moment, |entry, turn| {
            let producer = entry.transaction.current();
            let answer = TransactionAnswer::Producer(producer);
            turn.outcome.answers.push((ticket, answer));
            turn.is_changed = true;
        })
    }

    /// Why a request is refused, whatever the state of its transactional id.
    fn refuse(&self, id: &str, request: &TransactionRequest) -> Option<Refusal> {
        if id.is_empty() || id.len() > ID_BYTES_MAX && !self.by_id.contains_key(id) {
            return Some(Refusal::InvalidId);
        }
        let TransactionRequest::InitProducerId { timeout_ms, .. } = request else {
            return None;
        };
        let timeout = u64::try_from(*timeout_ms).map(Duration::from_millis);
        if !timeout.is_ok_and(|time| !time.is_zero() && time <= self.settings.max_timeout) {
            return Some(Refusal::InvalidTimeout);
        }
        let is_full = self.memory.core_bytes() >= NEW_IDS_BYTES_MAX && !self.by_id.contains_key(id);
        is_full.then_some(Refusal::TooMany)
    }

    /// Applies the results of a [`MarkerTask`], in any number of calls. Late and repeated results
    /// do no harm.
    pub fn markers_written(
        &mut self,
        id: &str,
        end: &TransactionEnd,
        results: &[(TopicPartition, MarkerResult)],
        moment: &Moment<'_>,
    ) -> TransactionOutcome {
        if !self.by_id.contains_key(id) {
            return TransactionOutcome::default();
        }
        self.turn(id, moment, |entry, turn| {
            entry.markers_written(end, results, turn);
        })
    }

    /// Forgets a request whose client has disconnected; it is not answered.
    pub fn forget(&mut self, id: &str, ticket: Ticket) {
        if let Some(entry) = self.by_id.get_mut(id) {
            entry.forget(ticket);
        }
    }

    /// Called when the core no longer leads the partition, or an append failed. Returns the tickets
    /// of all waiting requests. The driver answers them so that their clients look for the
    /// coordinator. It must also replace answers that were waiting for a commit.
    pub fn resign(self) -> Vec<Ticket> {
        let entries = self.by_id.values();
        entries.flat_map(TransactionalId::tickets).collect()
    }

    /// When to call [`Transactions::elapsed`].
    pub fn next_deadline(&self) -> Duration {
        let alarm = self.alarms.first().map(|(at, _)| *at);
        let others = alarm.into_iter().chain(self.holds.next_end());
        others.fold(self.expiry.next_at, Duration::min)
    }

    /// Does what is due for one transactional id, or checks a few ids for expiry. Call this again
    /// until [`Transactions::next_deadline`] is in the future. The core can serve others in
    /// between.
    pub fn elapsed(&mut self, moment: &Moment<'_>) -> TransactionOutcome {
        self.expire_holds(moment.now);
        let due = self.alarms.first().filter(|(at, _)| *at <= moment.now);
        match due.map(|(_, id)| Arc::clone(id)) {
            Some(id) => self.turn(&id, moment, TransactionalId::elapsed),
            None if self.expiry.next_at <= moment.now => self.expire_some(moment),
            None => TransactionOutcome::default(),
        }
    }

    /// Passes an event to a transactional id.
    fn turn(
        &mut self,
        id: &str,
        moment: &Moment<'_>,
        act: impl FnOnce(&mut TransactionalId, &mut TransactionTurn<'_>),
    ) -> TransactionOutcome {
        let entry = self.by_id.get_mut(id).expect("the caller looked it up");
        let mut outcome = TransactionOutcome::default();
        let mut turn = TransactionTurn {
            settings: &self.settings,
            holds: &self.holds,
            moment,
            epoch: self.epoch,
            outcome: &mut outcome,
            is_full: self.memory.core_bytes() >= BYTES_MAX,
            is_changed: false,
        };
        self.open -= open_count(&entry.transaction);
        act(entry, &mut turn);
        entry.follow_up(&mut turn);
        self.open += open_count(&entry.transaction);
        if turn.is_changed {
            if entry.transaction.state.is_prepared() {
                entry.transaction.decision.get_or_insert(Decision {
                    epoch: self.epoch,
                    offset: self.log_end,
                });
            }
            entry.count_bytes(&mut self.memory);
            replay::put(&mut turn.outcome.records, id, &entry.transaction);
            self.log_end = self.log_end.next();
            self.last_batch.0 += 1;
            entry.last_batch = self.last_batch;
        }
        entry.send_markers(&mut turn);
        outcome.after = entry.last_batch;
        let wake = entry.next_deadline();
        self.set_alarm(id, wake);
        outcome
    }

    fn set_alarm(&mut self, id: &str, wake: Option<Duration>) {
        let Some(entry) = self.by_id.get_mut(id) else {
            return;
        };
        if entry.wake == wake {
            return;
        }
        if let Some(before) = std::mem::replace(&mut entry.wake, wake) {
            self.alarms.remove(&(before, Arc::clone(&entry.id)));
        }
        if let Some(wake) = wake {
            self.alarms.insert((wake, Arc::clone(&entry.id)));
        }
    }

    /// Adds a transactional id, or replaces its state by a newer one from the log.
    fn insert(&mut self, id: &str, transaction: Transaction) {
        self.open += open_count(&transaction);
        if let Some(entry) = self.by_id.get_mut(id) {
            self.open -= open_count(&entry.transaction);
            entry.transaction = transaction;
            entry.count_bytes(&mut self.memory);
            return;
        }
        let id: Arc<str> = id.into();
        let mut entry = TransactionalId::new(Arc::clone(&id), transaction);
        entry.count_bytes(&mut self.memory);
        self.by_id.insert(id, entry);
    }

    fn remove(&mut self, id: &str) {
        self.set_alarm(id, None);
        if let Some(removed) = self.by_id.remove(id) {
            self.memory.resize(removed.bytes, 0);
            self.open -= open_count(&removed.transaction);
        }
    }

    /// An answer that needs no transactional id. It may say that there is none, so it is valid only
    /// once all records are committed.
    fn answer(&self, ticket: Ticket, answer: TransactionAnswer) -> TransactionOutcome {
        TransactionOutcome {
            answers: vec![(ticket, answer)],
            after: self.last_batch,
            ..TransactionOutcome::default()
        }
    }

    /// Continues the search for expired ids.
    fn expire_some(&mut self, moment: &Moment<'_>) -> TransactionOutcome {
        let after = self.expiry.after.take();
        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let looked_at: Vec<&TransactionalId> = self
            .by_id
            .range::<str, _>((from, Bound::Unbounded))
            .map(|(_, entry)| entry)
            .take(EXPIRY_STEP_IDS)
            .collect();
        if looked_at.len() == EXPIRY_STEP_IDS {
            self.expiry.after = looked_at.last().map(|entry| Arc::clone(&entry.id));
        } else {
            self.expiry.next_at = moment.now + self.settings.id_expiration_check_interval;
        }
        let expiration = i64::try_from(self.settings.id_expiration.as_millis());
        let expired_ms = moment
            .expiry_ms
            .saturating_sub(expiration.unwrap_or(i64::MAX));
        let expired: Vec<Arc<str>> = looked_at
            .into_iter()
            .filter(|entry| {
                entry.transaction.is_idle() && entry.transaction.updated_ms <= expired_ms
            })
            .map(|entry| Arc::clone(&entry.id))
            .collect();
        let mut outcome = TransactionOutcome::default();
        for id in &expired {
            replay::delete(&mut outcome.records, id);
            self.remove(id);
            self.log_end = self.log_end.next();
        }
        if !expired.is_empty() {
            self.last_batch.0 += 1;
        }
        outcome.after = self.last_batch;
        outcome
    }
}

/// What a transaction adds to [`Transactions::open`].
fn open_count(transaction: &Transaction) -> usize {
    usize::from(transaction.state == TransactionState::Ongoing)
}
