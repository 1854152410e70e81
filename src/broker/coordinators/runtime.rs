//! Runs the coordinator of one partition that this core leads. The partition stores its state.
//!
//! The rules have the state in memory. Each event changes it at once and returns records, which are
//! appended to the partition. Its answers are sent only after these records are committed, so a
//! crash can't undo what a client knows. If an append fails, the state is dropped and read from the
//! log again.
//!
//! The rules and the runtime each number the batches. If their numbers differed, an answer would be
//! sent before its records are committed, or never. So each event asserts that they agree.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, ready};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_planted as planted;
use streambus_proto::coordinators::KeyedRecords;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::ControlKind;
use streambus_proto::wire::DecodeError;
use streambus_rules::groups::{BatchNumber, Ticket};
use streambus_rules::partition::producers::TransactionEnd;
use streambus_shards::sync::{Notify, Slot, either};
use streambus_shards::{now, sleep, wall_ms, yield_if_needed};

use super::batches::batches_of;
use super::load::load;

use streambus_broker_shard::LeaderLog;

/// How long a coordinator waits before it reads its log again after a failure.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The result of an event. `A` contains requests with their answers.
pub(super) struct Effects<A> {
    /// Records to append. The records of one event count as one batch. Batches are numbered from 1.
    pub(super) records: KeyedRecords,
    /// The transaction that they belong to.
    pub(super) transaction: Option<(ProducerId, ProducerEpoch)>,
    /// Answers to this request, and to others that waited for this event.
    pub(super) answers: A,
    /// The answers may be sent after this batch and all earlier ones are committed.
    pub(super) after: BatchNumber,
    /// Called at the same moment. It must not use the runtime before it returns.
    pub(super) then: Option<Box<dyn FnOnce()>>,
}

/// The place of a record in the log.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    /// Its offset.
    pub(super) offset: Offset,
    /// The leader epoch in which it was appended.
    pub(super) leader_epoch: LeaderEpoch,
    /// The producer of its transaction.
    pub(super) producer: Option<ProducerId>,
}

/// The rules of one kind of coordinator. A runtime calls them.
pub(super) trait Rules: 'static {
    /// The answer to a request.
    type Answer: 'static;
    /// Requests with their answers. One answer should need no allocation.
    type Answers: IntoIterator<Item = (Ticket, Self::Answer)>;

    /// Applies a record of the log. Called in the order of the log.
    ///
    /// # Errors
    /// [`DecodeError`] if this version can't read the record. Then the partition must not be
    /// served.
    fn replay(&mut self, place: Place, key: &[u8], value: Option<&[u8]>)
    -> Result<(), DecodeError>;

    /// Applies the end of a producer's transaction, from the log.
    fn replay_marker(&mut self, producer: ProducerId, is_committed: bool);

    /// Called when the whole log was read. It ends at this offset.
    fn loaded(&mut self, log_end: Offset);

    /// Applies the end of a producer's transaction that the partition has just appended. It counts
    /// as a batch.
    fn end_transaction(&mut self, producer: ProducerId, is_committed: bool);

    /// When to call [`Rules::elapsed`], on the clock of [`streambus_shards::now`].
    fn next_deadline(&self) -> Duration;

    /// Does a part of the work that is due. Called again until the next deadline is in the future.
    fn elapsed(&mut self) -> Effects<Self::Answers>;

    /// Forgets a request whose client has disconnected. `subject` is its group or transactional id.
    fn forget(&mut self, subject: &str, ticket: Ticket);

    /// Drops the state, and answers the requests that wait for other events.
    fn resign(self) -> Self::Answers;
}

type AnswerSlot<A> = Rc<Slot<Result<A, ErrorCode>>>;
/// An append that has begun. Returns the offset after the batch, or why it failed.
type OpenAppend = Pin<Box<dyn Future<Output = Result<Offset, String>>>>;

/// The coordinator while its state is in memory.
struct LoadedCoordinator<R: Rules> {
    rules: R,
    /// Requests that wait for their answer.
    asked: FxHashMap<Ticket, AnswerSlot<R::Answer>>,
    /// Answers that wait for the commit of a batch.
    held: BTreeMap<(BatchNumber, Ticket), R::Answer>,
    /// Functions to call after the commit of a batch.
    later: Vec<(BatchNumber, Box<dyn FnOnce()>)>,
    /// Batches that are appended but may not be committed, oldest first. One of them may be several
    /// batches in the log.
    batches: VecDeque<Vec<OpenAppend>>,
    /// The last batch that was appended.
    appended: BatchNumber,
    /// All batches up to this one are committed. Never after `appended`.
    committed: BatchNumber,
}

/// Runs a coordinator. See the module.
pub(super) struct CoordinatorRuntime<R: Rules> {
    log: LeaderLog,
    /// `None` while the log is read.
    serving: RefCell<Option<LoadedCoordinator<R>>>,
    /// Continues when the state is read again, because an earlier request may not be dropped yet.
    last_ticket: Cell<u64>,
    /// Notified when a batch is appended.
    appended: Notify,
    /// When to call [`Rules::elapsed`] next.
    alarm: Cell<Duration>,
    /// Notified when `alarm` becomes earlier.
    alarm_moved: Notify,
}

impl<R: Rules> CoordinatorRuntime<R> {
    /// Creates a coordinator. It serves after [`CoordinatorRuntime::run`] is called.
    pub(super) fn new(log: LeaderLog) -> Rc<CoordinatorRuntime<R>> {
        Rc::new(CoordinatorRuntime {
            log,
            serving: RefCell::new(None),
            last_ticket: Cell::new(0),
            appended: Notify::new(),
            alarm: Cell::new(Duration::MAX),
            alarm_moved: Notify::new(),
        })
    }

    /// The log that stores the state.
    pub(super) fn log(&self) -> &LeaderLog {
        &self.log
    }

    /// Reads the log, and then serves until this core no longer leads the partition. `empty_rules`
    /// creates rules without state.
    pub(super) async fn run(self: Rc<Self>, empty_rules: impl Fn() -> R) {
        loop {
            let mut rules = empty_rules();
            let began = now();
            match load(&self.log, &mut rules).await {
                Ok(()) => {}
                Err(_) if self.log.ends().is_err() => return,
                Err(_) if !self.log.is_current() => {
                    self.log.current().await;
                    continue;
                }
                Err(failed) => {
                    tracing::error!(partition = %self.log.key(), error = %failed, "a coordinator can't read its state, so its groups or transactions are not served; it tries again");
                    sleep(RETRY_AFTER).await;
                    continue;
                }
            }
            tracing::debug!(partition = %self.log.key(), elapsed = ?began.elapsed(), "a coordinator read its state");
            self.alarm.set(rules.next_deadline());
            let before = self.serving.replace(Some(LoadedCoordinator {
                rules,
                asked: FxHashMap::default(),
                held: BTreeMap::new(),
                later: Vec::new(),
                batches: VecDeque::new(),
                appended: BatchNumber(0),
                committed: BatchNumber(0),
            }));
            assert!(before.is_none(), "a partition has one coordinator");
            // `watch_deadlines` never ends, `await_commits` ends when an append fails.
            either(self.watch_deadlines(), self.await_commits()).await;
            self.give_up();
            if self.log.ends().is_ok() {
                // While the disk is full, the next write fails at once too.
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Passes a request to the rules, and waits for its answer.
    ///
    /// # Errors
    /// The error for the client if the coordinator can't handle the request now.
    pub(super) async fn call(
        self: &Rc<Self>,
        subject: &str,
        event: impl FnOnce(&mut R, Ticket) -> Effects<R::Answers>,
    ) -> Result<R::Answer, ErrorCode> {
        if !self.log.is_current() {
            return Err(ErrorCode::NotCoordinator);
        }
        let (ticket, answered) = {
            let mut serving = self.serving.borrow_mut();
            let serving = serving
                .as_mut()
                .ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            self.last_ticket.set(self.last_ticket.get() + 1);
            let ticket = Ticket(self.last_ticket.get());
            let effects = event(&mut serving.rules, ticket);
            if let Some(answer) = self.carry_out(serving, effects, Some(ticket)) {
                return Ok(answer);
            }
            let answered = AnswerSlot::default();
            let other = serving.asked.insert(ticket, Rc::clone(&answered));
            assert!(other.is_none(), "{ticket:?} is given out twice");
            (ticket, answered)
        };
        let _waiting = OpenRequest {
            runtime: self,
            subject,
            ticket,
        };
        answered.take().await
    }

    /// Passes an event to the rules that no request waits for. Does nothing while the log is read.
    pub(super) fn tell(&self, event: impl FnOnce(&mut R) -> Effects<R::Answers>) {
        if let Some(serving) = self.serving.borrow_mut().as_mut() {
            let effects = event(&mut serving.rules);
            self.carry_out(serving, effects, None);
        }
    }

    /// Reads the state of the rules. It may not be committed.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while the log is read.
    pub(super) fn look<T>(&self, look: impl FnOnce(&R) -> T) -> Result<T, ErrorCode> {
        let serving = self.serving.borrow();
        let serving = serving.as_ref();
        let serving = serving.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        Ok(look(&serving.rules))
    }

    /// Called after the end of a producer's transaction was appended to the log. `log_end` is the
    /// new log end.
    pub(super) fn transaction_ended(&self, end: &TransactionEnd, log_end: Offset) {
        let mut serving = self.serving.borrow_mut();
        // If the log is still being read, the end is found there.
        let Some(serving) = serving.as_mut() else {
            return;
        };
        let is_committed = end.marker.kind == ControlKind::Commit;
        serving.rules.end_transaction(end.producer_id, is_committed);
        serving.push_batch(vec![Box::pin(ready(Ok(log_end)))]);
        self.appended.notify_one();
    }

    /// Appends the records and sends the answers that need not wait. Returns the answer to `own` if
    /// it need not wait.
    fn carry_out(
        &self,
        serving: &mut LoadedCoordinator<R>,
        effects: Effects<R::Answers>,
        own: Option<Ticket>,
    ) -> Option<R::Answer> {
        if !effects.records.is_empty() {
            let batches = batches_of(&effects.records, effects.transaction, wall_ms());
            let appends = batches.into_iter().map(|batch| {
                // The append begins here, so the log has the batches in the order of the events.
                let append = self.log.append(batch);
                Box::pin(async move {
                    let appended = append.await;
                    appended.map_err(|refusal| format!("{:?} {}", refusal.code, refusal.message))
                }) as OpenAppend
            });
            serving.push_batch(appends.collect());
            self.appended.notify_one();
            assert_eq!(
                effects.after, serving.appended,
                "answers wait for the records of their event"
            );
        }
        assert!(
            effects.after <= serving.appended,
            "answers wait for {:?}, and only {:?} is appended",
            effects.after,
            serving.appended
        );
        let mut after = effects.after;
        if planted::on("answer-before-it-is-committed") {
            after = serving.committed;
        }
        match effects.then {
            Some(then) if effects.after > serving.committed => {
                serving.later.push((effects.after, then));
            }
            Some(then) => then(),
            None => {}
        }
        let mut own_answer = None;
        for (ticket, answer) in effects.answers {
            if after > serving.committed {
                let other = serving.held.insert((after, ticket), answer);
                assert!(other.is_none(), "{ticket:?} is answered twice");
            } else if own == Some(ticket) {
                let other = own_answer.replace(answer);
                assert!(other.is_none(), "{ticket:?} is answered twice");
            } else {
                serving.answer(ticket, answer);
            }
        }
        let deadline = serving.rules.next_deadline();
        if deadline < self.alarm.get() {
            self.alarm.set(deadline);
            self.alarm_moved.notify_one();
        }
        own_answer
    }

    async fn watch_deadlines(&self) {
        loop {
            let moved = self.alarm_moved.notified();
            let now = now().since_start();
            let left = self.alarm.get().saturating_sub(now);
            if !left.is_zero() {
                either(sleep(left), moved).await;
                continue;
            }
            if let Some(serving) = self.serving.borrow_mut().as_mut() {
                let effects = serving.rules.elapsed();
                // `carry_out` sets the next deadline.
                self.alarm.set(Duration::MAX);
                self.carry_out(serving, effects, None);
            }
            yield_if_needed().await;
        }
    }

    /// Sends answers when their batches are committed. Ends when a batch may be lost.
    async fn await_commits(&self) {
        loop {
            let appended = self.appended.notified();
            let next = match self.serving.borrow_mut().as_mut() {
                Some(serving) => serving.batches.pop_front(),
                None => return,
            };
            let Some(appends) = next else {
                appended.await;
                continue;
            };
            for append in appends {
                if let Err(error) = self.committed(append).await {
                    tracing::warn!(partition = %self.log.key(), %error, "a coordinator could not write its state; it reads it from the log again");
                    return;
                }
            }
            if let Some(serving) = self.serving.borrow_mut().as_mut() {
                serving.commit_batch();
            }
        }
    }

    async fn committed(&self, append: OpenAppend) -> Result<(), String> {
        let end = append.await?;
        let committed = self.log.committed_soon(end).await;
        committed.map_err(|code| format!("{code:?}"))
    }

    /// Drops the state. The clients that wait look for their coordinator again. It may be this one.
    pub(super) fn give_up(&self) {
        let Some(mut serving) = self.serving.borrow_mut().take() else {
            return;
        };
        for (ticket, answer) in serving.rules.resign() {
            if let Some(slot) = serving.asked.remove(&ticket) {
                slot.fill(Ok(answer));
            }
        }
        for slot in serving.asked.into_values() {
            slot.fill(Err(ErrorCode::NotCoordinator));
        }
    }
}

impl<R: Rules> LoadedCoordinator<R> {
    fn push_batch(&mut self, appends: Vec<OpenAppend>) {
        assert!(!appends.is_empty(), "a batch has records");
        self.batches.push_back(appends);
        self.appended.0 += 1;
    }

    /// The oldest open batch is committed.
    fn commit_batch(&mut self) {
        self.committed.0 += 1;
        assert_eq!(
            self.committed.0 + self.batches.len() as u64,
            self.appended.0,
            "each batch is committed or waits for that"
        );
        self.release();
        assert!(
            self.committed < self.appended || (self.held.is_empty() && self.later.is_empty()),
            "something waits although all batches are committed"
        );
    }

    fn answer(&mut self, ticket: Ticket, answer: R::Answer) {
        // If the request is not here, its client has disconnected.
        if let Some(slot) = self.asked.remove(&ticket) {
            slot.fill(Ok(answer));
        }
    }

    /// Sends the answers and calls the functions whose batch is committed.
    fn release(&mut self) {
        let committed = self.committed;
        let due = self.later.extract_if(.., |(after, _)| *after <= committed);
        due.for_each(|(_, then)| then());
        while let Some(first) = self.held.first_entry() {
            if first.key().0 > self.committed {
                return;
            }
            let ((_, ticket), answer) = first.remove_entry();
            self.answer(ticket, answer);
        }
    }
}

/// A request that waits for its answer. When it is dropped, the rules forget the request.
struct OpenRequest<'a, R: Rules> {
    runtime: &'a CoordinatorRuntime<R>,
    subject: &'a str,
    ticket: Ticket,
}

impl<R: Rules> Drop for OpenRequest<'_, R> {
    fn drop(&mut self) {
        let mut serving = self.runtime.serving.borrow_mut();
        let Some(serving) = serving.as_mut() else {
            return;
        };
        if serving.asked.remove(&self.ticket).is_some() {
            serving.rules.forget(self.subject, self.ticket);
        }
    }
}
