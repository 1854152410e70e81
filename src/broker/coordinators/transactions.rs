//! The transaction coordinator. A core has the transactional ids whose partitions of
//! `__transaction_state` it leads.

mod holds;

use std::cell::RefCell;
use std::future::{Future, ready};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_broker_control::Submit;
use streambus_broker_shard::CoreClock;
use streambus_broker_shard::asks::{
    CoordinatorRequest, MarkerOutcome, MarkerPlace, PendingListings, TransactOutcome,
    TransactionService,
};
use streambus_broker_shard::remote::Markers;
use streambus_broker_shard::remote_asks::{CutFindings, CutStep};
use streambus_broker_shard::{
    AnswerFuture, DeletedName, LeaderLog, LeadershipObserver, Shard, gauge, remote,
};
use streambus_metadata::{Change, Command, Delta, Image};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, ProducerId};
use streambus_proto::wire::DecodeError;
use streambus_rules::groups::{CoreMemory, Ticket};
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::transactions::{
    MarkerResult, MarkerTask, Moment, ProducerIds as IdsAtHand, Refusal, TopicPartition,
    TransactionAnswer, TransactionFilter, TransactionListing, TransactionOutcome,
    TransactionRequest, TransactionView, Transactions,
};
use streambus_shards::sync::Notify;
use streambus_shards::{Task, now, sleep, spawn, wall_ms, yield_if_needed};
use streambus_storage::PartitionKey;
use streambus_telemetry::CoreMetrics;

use super::LISTED_BYTES_MAX;
use super::producer_ids::ProducerIds;
use super::runtime::{CoordinatorRuntime, Effects, Place, Rules};
use super::settings::transaction_settings;
use super::topics::{TRANSACTIONS_TOPIC, partition_of};

/// The transaction coordinator of one core.
pub struct TransactionCoordinator {
    shard: Rc<Shard>,
    runtimes: RefCell<FxHashMap<PartitionKey, LedTransactionPartition>>,
    producer_ids: Rc<ProducerIds>,
    memory: CoreMemory,
    /// Notified when a transaction may have got its last marker.
    markers_came: Notify,
    own: Weak<TransactionCoordinator>,
}

/// A partition that this core leads, with the task that serves it.
struct LedTransactionPartition {
    runtime: Rc<CoordinatorRuntime<TransactionRules>>,
    _serving: Task<()>,
}

impl TransactionCoordinator {
    /// Creates the coordinator, which serves the transactional ids of this core from now on.
    pub fn start(shard: &Rc<Shard>, producer_ids: Rc<ProducerIds>) -> Rc<TransactionCoordinator> {
        let coordinator = Rc::new_cyclic(|own| TransactionCoordinator {
            shard: Rc::clone(shard),
            runtimes: RefCell::default(),
            producer_ids,
            memory: CoreMemory::default(),
            markers_came: Notify::new(),
            own: Weak::clone(own),
        });
        let service: Rc<dyn TransactionService> = Rc::clone(&coordinator) as _;
        shard.coordinators.transactions.serve(&service);
        let observer: Rc<dyn LeadershipObserver> = Rc::clone(&coordinator) as _;
        shard
            .coordinators
            .observers
            .observe_leadership(TRANSACTIONS_TOPIC, &observer);
        coordinator
    }

    fn runtime_of(
        &self,
        transactional_id: &str,
    ) -> Result<Rc<CoordinatorRuntime<TransactionRules>>, ErrorCode> {
        let key = self.partition_of(transactional_id)?;
        let runtimes = self.runtimes.borrow();
        let led = runtimes.get(&key).ok_or(ErrorCode::NotCoordinator)?;
        Ok(Rc::clone(&led.runtime))
    }

    /// Tells the rules which markers were written, if this core still has the transactional id.
    fn delivered(
        &self,
        keeper: PartitionKey,
        transactional_id: &str,
        end: &TransactionEnd,
        results: &[(TopicPartition, MarkerResult)],
    ) {
        let runtimes = self.runtimes.borrow();
        let runtime = runtimes.get(&keeper).map(|led| Rc::clone(&led.runtime));
        drop(runtimes);
        if let Some(runtime) = runtime {
            runtime.tell(|rules| {
                rules.turn(|transactions, moment| {
                    transactions.markers_written(transactional_id, end, results, moment)
                })
            });
        }
        self.markers_came.notify_all();
    }
}

/// Writes markers, and reports the results to the coordinator, if it still exists.
async fn deliver(
    coordinator: Weak<TransactionCoordinator>,
    keeper: PartitionKey,
    task: MarkerTask,
) {
    let Some(shard) = coordinator.upgrade().map(|own| Rc::clone(&own.shard)) else {
        return;
    };
    let is_known = |partition| {
        shard
            .image(|image| marker_place(image, partition))
            .is_some()
    };
    let is_alone = shard.image(|image| image.voters().is_empty());
    // The leader of a partition may know it before this node does. So an unknown partition counts
    // as deleted only if this node has all changes so far.
    let mut if_unknown = MarkerResult::Done;
    if !is_alone
        && !task.partitions.iter().all(is_known)
        && shard.messenger.submit(Command::Barrier).await.is_err()
    {
        if_unknown = MarkerResult::Failed;
    }
    let mut results = Vec::with_capacity(task.partitions.len());
    let mut waiting = Vec::new();
    let mut places = Vec::new();
    shard.image(|image| {
        for partition in task.partitions {
            let Some(place) = marker_place(image, &partition) else {
                results.push((partition, if_unknown));
                continue;
            };
            places.push(place);
            waiting.push(partition);
        }
    });
    if planted::on("lose-a-marker") && places.pop().is_some() {
        results.extend(
            waiting
                .pop()
                .map(|partition| (partition, MarkerResult::Done)),
        );
    }
    let markers = Markers {
        end: task.end,
        epoch_is_new: task.epoch_is_new,
        places,
    };
    if planted::on("marker-ends-the-next") {
        // A second copy arrives when the producer's next transaction may be open.
        let shard = Rc::clone(&shard);
        let markers = markers.clone();
        let copy = async move {
            sleep(Duration::from_millis(50)).await;
            remote::write_markers(&shard.messenger, markers).await
        };
        spawn(copy).detach();
    }
    let written = remote::write_markers(&shard.messenger, markers);
    let outcomes = written.await.into_iter().map(result);
    assert_eq!(outcomes.len(), waiting.len(), "each marker has one result");
    results.extend(waiting.into_iter().zip(outcomes));
    if let Some(coordinator) = coordinator.upgrade() {
        coordinator.delivered(keeper, &task.transactional_id, &task.end, &results);
    }
}

fn marker_place(image: &Image, partition: &TopicPartition) -> Option<MarkerPlace> {
    let topic = image.topic(&partition.topic)?;
    let index = partition.index;
    Some(MarkerPlace {
        key: PartitionKey {
            topic: topic.id,
            index,
        },
        leader_epoch: Some(topic.partition(index)?.leader_epoch),
    })
}

fn result(outcome: MarkerOutcome) -> MarkerResult {
    match outcome {
        // With this error the producer already has a newer epoch, so the transaction has ended
        // there.
        Ok(()) | Err(ErrorCode::InvalidProducerEpoch) => MarkerResult::Done,
        Err(_) => MarkerResult::Failed,
    }
}

impl TransactionService for TransactionCoordinator {
    fn partition_of(&self, transactional_id: &str) -> Result<PartitionKey, ErrorCode> {
        self.shard.image(|image| {
            let topic = image.topic(TRANSACTIONS_TOPIC);
            let topic = topic.ok_or(ErrorCode::CoordinatorNotAvailable)?;
            Ok(PartitionKey {
                topic: topic.id,
                index: partition_of(transactional_id, topic.partition_count()),
            })
        })
    }

    fn transact(
        self: Rc<Self>,
        id: Box<str>,
        request: TransactionRequest,
    ) -> Pin<Box<dyn Future<Output = TransactOutcome>>> {
        Box::pin(async move {
            loop {
                let asked = request.clone();
                let runtime = self.runtime_of(&id)?;
                let answer = runtime.call(&id, |rules, ticket| {
                    rules.turn(|transactions, moment| transactions.ask(ticket, &id, asked, moment))
                });
                let answer = answer.await?;
                if answer != TransactionAnswer::Refused(Refusal::NoProducerId) {
                    return Ok(answer);
                }
                if let Err(refusal) = self.producer_ids.fill(&self.shard.messenger).await {
                    tracing::warn!(%refusal, "could not get producer ids for transactions");
                    return Ok(answer);
                }
            }
        })
    }

    fn describe(&self, transactional_id: &str) -> Result<Option<TransactionView>, ErrorCode> {
        let runtime = self.runtime_of(transactional_id)?;
        runtime.look(|rules| rules.transactions.describe(transactional_id))
    }

    fn list(self: Rc<Self>, filter: Box<TransactionFilter>) -> PendingListings {
        Box::pin(async move { self.list_here(&filter).await })
    }
}

impl TransactionCoordinator {
    async fn list_here(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>, ErrorCode> {
        let runtimes: Vec<Rc<CoordinatorRuntime<TransactionRules>>> = {
            let runtimes = self.runtimes.borrow();
            runtimes
                .values()
                .map(|led| Rc::clone(&led.runtime))
                .collect()
        };
        let mut listings = Vec::new();
        let mut bytes = 0;
        for runtime in runtimes {
            let mut after = None;
            loop {
                let step = runtime
                    .look(|rules| rules.transactions.list(filter, after.as_deref(), wall_ms()));
                let (found, last) = step?;
                for listing in &found {
                    bytes += size_of::<TransactionListing>() + listing.transactional_id.len();
                }
                if bytes > LISTED_BYTES_MAX {
                    return Err(ErrorCode::PolicyViolation);
                }
                listings.extend(found);
                yield_if_needed().await;
                match last {
                    Some(last) => after = Some(last),
                    None => break,
                }
            }
        }
        Ok(listings)
    }
}

impl LeadershipObserver for TransactionCoordinator {
    fn handle(self: Rc<Self>, _: Box<CoordinatorRequest>) -> AnswerFuture {
        // Other cores send `Transact` instead.
        Box::pin(ready(Err(ErrorCode::InvalidRequest)))
    }

    fn take_cut_step(self: Rc<Self>, step: CutStep) -> Pin<Box<dyn Future<Output = CutFindings>>> {
        Box::pin(async move {
            CutFindings {
                covered: self.step_cut(step).await,
                ..CutFindings::default()
            }
        })
    }

    fn became_leader(&self, log: LeaderLog) {
        let key = log.key();
        let epoch = log.epoch();
        let runtime = CoordinatorRuntime::new(log);
        let shard = Rc::clone(&self.shard);
        let producer_ids = Rc::clone(&self.producer_ids);
        let coordinator = Weak::clone(&self.own);
        let memory = self.memory.clone();
        let begin = move || {
            let settings = shard.image(transaction_settings);
            TransactionRules {
                transactions: Transactions::new(settings, epoch).sharing(&memory),
                producer_ids: Rc::clone(&producer_ids),
                coordinator: Weak::clone(&coordinator),
                clock: Rc::clone(&shard.clock),
                metrics: Rc::clone(shard.metrics()),
                key,
            }
        };
        let serving = spawn(Rc::clone(&runtime).run(begin));
        let led = LedTransactionPartition {
            runtime,
            _serving: serving,
        };
        self.runtimes.borrow_mut().insert(key, led);
    }

    fn resigned(&self, key: PartitionKey) {
        let led = self.runtimes.borrow_mut().remove(&key);
        if let Some(led) = led {
            led.runtime.give_up();
        }
    }

    // This topic is never written in transactions.
    fn transaction_ended(&self, _: PartitionKey, _: &TransactionEnd, _: Offset) {}

    fn report(&self) {
        let runtimes = self.runtimes.borrow();
        let open = |led: &LedTransactionPartition| {
            led.runtime.look(|rules| rules.transactions.open()).ok()
        };
        let open: usize = runtimes.values().filter_map(open).sum();
        let metrics = &self.shard.metrics().coordinators;
        metrics.transactions_open.set(gauge(open as u64));
    }

    fn absorbed(&self, delta: &Delta, _deleted: &[DeletedName]) {
        let is_set = |change: &Change| matches!(change, Change::BrokerConfigsSet { .. });
        if !delta.changes.iter().any(is_set) {
            return;
        }
        let settings = self.shard.image(transaction_settings);
        for led in self.runtimes.borrow().values() {
            led.runtime.tell(|rules| {
                rules.turn(|transactions, _| {
                    transactions.set_settings(settings.clone());
                    TransactionOutcome::default()
                })
            });
        }
    }
}

impl IdsAtHand for ProducerIds {
    fn next(&self) -> Option<ProducerId> {
        self.at_hand()
    }
}

/// The transactional ids of one partition, with what they need to know from the rest of the core.
pub(super) struct TransactionRules {
    transactions: Transactions,
    producer_ids: Rc<ProducerIds>,
    coordinator: Weak<TransactionCoordinator>,
    clock: Rc<CoreClock>,
    metrics: Rc<CoreMetrics>,
    /// The partition that stores them.
    key: PartitionKey,
}

type TransactionAnswers = Vec<(Ticket, TransactionAnswer)>;

impl TransactionRules {
    fn turn(
        &mut self,
        event: impl FnOnce(&mut Transactions, &Moment<'_>) -> TransactionOutcome,
    ) -> Effects<TransactionAnswers> {
        let moment = Moment {
            now: now().since_start(),
            now_ms: self.clock.late_ms(),
            expiry_ms: self.clock.early_ms(),
            producer_ids: &*self.producer_ids,
        };
        let outcome = event(&mut self.transactions, &moment);
        let metrics = &self.metrics.coordinators;
        let decided = outcome.decided;
        metrics.committed.increment(decided.committed.into());
        metrics.aborted.increment(decided.aborted.into());
        metrics.timed_out.increment(decided.timed_out.into());
        let markers = outcome.markers.map(|task| self.delivery(task));
        Effects {
            records: outcome.records,
            transaction: None,
            answers: outcome.answers,
            after: outcome.after,
            then: markers,
        }
    }

    /// Returns a function that writes the markers. It is called after the decision is committed.
    fn delivery(&self, task: MarkerTask) -> Box<dyn FnOnce()> {
        let coordinator = Weak::clone(&self.coordinator);
        let key = self.key;
        Box::new(move || spawn(deliver(coordinator, key, task)).detach())
    }
}

impl Rules for TransactionRules {
    type Answer = TransactionAnswer;
    type Answers = TransactionAnswers;

    fn replay(
        &mut self,
        place: Place,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        let Place {
            offset,
            leader_epoch,
            ..
        } = place;
        self.transactions.replay(offset, leader_epoch, key, value)
    }

    fn replay_marker(&mut self, _: ProducerId, _: bool) {}

    fn end_transaction(&mut self, _: ProducerId, _: bool) {
        unreachable!("no transaction writes to the topic of transactions");
    }

    fn loaded(&mut self, log_end: Offset) {
        if let Some(coordinator) = self.coordinator.upgrade() {
            // They may have changed while the log was read.
            let settings = coordinator.shard.image(transaction_settings);
            self.transactions.set_settings(settings);
        }
        self.transactions.loaded(log_end);
    }

    fn next_deadline(&self) -> Duration {
        self.transactions.next_deadline()
    }

    fn elapsed(&mut self) -> Effects<TransactionAnswers> {
        let effects = self.turn(Transactions::elapsed);
        // An abort after a timeout may need a new producer id, and no client may ever ask for one.
        if self.producer_ids.take_miss()
            && let Some(coordinator) = self.coordinator.upgrade()
        {
            let ids = Rc::clone(&self.producer_ids);
            let shard = Rc::clone(&coordinator.shard);
            // After a refusal, the next miss asks again.
            spawn(async move { ids.fill(&shard.messenger).await }).detach();
        }
        effects
    }

    fn forget(&mut self, transactional_id: &str, ticket: Ticket) {
        self.transactions.forget(transactional_id, ticket);
    }

    fn resign(self) -> TransactionAnswers {
        // The clients that wait look for the coordinator again.
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
