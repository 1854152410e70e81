//! Verifies transactions before a partition accepts their first batch (KIP-890). The coordinator
//! must know that the partition takes part. Otherwise no marker would ever end the transaction
//! there.
//!
//! Meanwhile the batch waits in a queue of its producer and partition, so that later batches of the
//! producer do not overtake it. Other producers are not delayed.

use std::cell::RefCell;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;
use streambus_rules::partition::{Admission, BatchFacts, Verification, VerificationGuard};
use streambus_rules::transactions::{
    Asker, ProducerIdAndEpoch, Refusal, TopicPartition, TransactionAnswer, TransactionRequest,
    TransactionVersion,
};
use streambus_shards::sync::Line;
use streambus_shards::{spawn, timeout};
use streambus_storage::PartitionKey;

use super::append::{AppendProgress, AppendState, Appender, CheckedBatch};
use super::asks;
use super::asks::{AppendItem, AppendOrigin, AppendRefusal};
use super::remote::{ParticipationQuery, Request};
use crate::Messenger;
use crate::asks::TransactionLink;
use crate::hosted::Partitions;
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;

/// The most times that the coordinator is asked about one batch. Two are usual:
///
/// 1. The first batch of a transaction arrives before the marker of the previous transaction.
/// 2. The coordinator answers only after that marker is written.
/// 3. The marker has made the answer outdated, so the partition asks again. That answer holds.
const ATTEMPTS_MAX: usize = 3;

/// Asks transaction coordinators about the batches of this core's partitions.
pub struct Verifier {
    /// The queues of batches that wait for verification.
    lines: RefCell<FxHashMap<(PartitionKey, ProducerId), Rc<Line>>>,
    partitions: Rc<Partitions>,
    lease: Rc<NodeLease>,
    producers: Rc<KnownProducers>,
    appender: Rc<Appender>,
    transactions: Rc<TransactionLink>,
    messenger: Messenger,
}

impl Verifier {
    pub(super) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        appender: &Rc<Appender>,
        transactions: &Rc<TransactionLink>,
        messenger: &Messenger,
    ) -> Verifier {
        Verifier {
            lines: RefCell::default(),
            partitions: Rc::clone(&base.partitions),
            lease: Rc::clone(&base.lease),
            producers: Rc::clone(producers),
            appender: Rc::clone(appender),
            transactions: Rc::clone(transactions),
            messenger: messenger.clone(),
        }
    }

    fn line(&self, key: PartitionKey, producer: ProducerId) -> Option<Rc<Line>> {
        self.lines.borrow().get(&(key, producer)).cloned()
    }

    fn remove_if_empty(&self, key: PartitionKey, producer: ProducerId) {
        let mut lines = self.lines.borrow_mut();
        if lines
            .get(&(key, producer))
            .is_some_and(|line| line.is_empty())
        {
            lines.remove(&(key, producer));
        }
    }

    fn create_line(&self, key: PartitionKey, producer: ProducerId) -> Rc<Line> {
        let line = Rc::<Line>::default();
        let before = self
            .lines
            .borrow_mut()
            .insert((key, producer), Rc::clone(&line));
        assert!(before.is_none(), "{producer:?} has two queues for {key}");
        line
    }

    /// Queues a client's batch for verification, if it starts a transaction in its partition or
    /// follows a batch that does. A task then appends the batch. Any other batch is returned in
    /// `Continue`, for the caller to append.
    pub(super) fn queue_if_unverified(
        self: &Rc<Self>,
        item: &AppendItem,
        checked: CheckedBatch,
    ) -> ControlFlow<AppendProgress, CheckedBatch> {
        let facts = match checked.inspected.transactional_facts() {
            Some(facts) if item.origin == AppendOrigin::Client => facts,
            _ => return ControlFlow::Continue(checked),
        };
        let Some(producer) = facts.producer.map(|producer| producer.producer_id) else {
            return ControlFlow::Continue(checked);
        };
        let key = item.key;
        let line = match self.line(key, producer) {
            Some(line) => line,
            None if verification_guard(&self.partitions, key, &facts).is_none() => {
                return ControlFlow::Continue(checked);
            }
            // A node that is cut off can't reach the coordinator either. The append refuses the
            // batch with `NOT_LEADER_OR_FOLLOWER`, and only that error sends the client to another
            // node.
            None if is_cut_off(&self.lease, &self.partitions, key) => {
                return ControlFlow::Continue(checked);
            }
            None => self.create_line(key, producer),
        };
        let place = line.join();
        let verifier = Rc::clone(self);
        let mut item = item.clone();
        let task = spawn(async move {
            place.first().await;
            let state = match verifier.verify_batch(&item, &facts).await {
                Ok(answer) => {
                    if let Some(verification) = answer {
                        item.origin = AppendOrigin::VerifiedClient(verification);
                    }
                    let appender = &verifier.appender;
                    appender.append_or_queue(&item, checked).done().await
                }
                Err(refusal) => {
                    if let Some(mut led) = verifier.partitions.led_mut(key) {
                        let partition = &mut led.partition;
                        verifier.producers.keep_order(partition, key, &facts);
                    }
                    AppendState::Refused(refusal)
                }
            };
            drop(place);
            verifier.remove_if_empty(key, producer);
            state
        });
        ControlFlow::Break(AppendProgress::InLine(task.lasting()))
    }

    /// As [`Verifier::verify`], for the batch of a produce request.
    async fn verify_batch(
        &self,
        item: &AppendItem,
        facts: &BatchFacts,
    ) -> Result<Option<Verification>, AppendRefusal> {
        let Some(writer) = &item.writer else {
            let message =
                "the batch is part of a transaction, and the request has no transactional id";
            let code = ErrorCode::TransactionalIdAuthorizationFailed;
            return Err(AppendRefusal::new(code, message.to_owned()));
        };
        let asker = Asker::Produce(writer.produce_version);
        let verified = self.verify(item.key, facts, &writer.transactional_id, asker);
        verified.await.map_err(|code| {
        let message = "the coordinator of the transaction does not know that this partition takes part in it now";
        AppendRefusal::new(code, message.to_owned())
    })
    }

    /// Asks the coordinator about a batch that would start a transaction in a partition of this
    /// core. With transactions v2, this also adds the partition to the transaction. Returns `None`
    /// if there is no need to ask.
    ///
    /// # Errors
    /// The code for the client, which depends on the client's version.
    pub async fn verify(
        &self,
        key: PartitionKey,
        facts: &BatchFacts,
        transactional_id: &str,
        asker: Asker,
    ) -> Result<Option<Verification>, ErrorCode> {
        let mut verified = None;
        for _ in 0..ATTEMPTS_MAX {
            verified = self
                .verify_once(key, facts, transactional_id, asker)
                .await?;
            let is_outdated = verified.is_some_and(|verified| {
                self.partitions.led(key).is_some_and(|led| {
                    let admission = led.partition.admit_verified(facts, usize::MAX, verified);
                    matches!(admission, Admission::VerifyFirst(_))
                })
            });
            if !is_outdated {
                break;
            }
        }
        Ok(verified)
    }

    /// One attempt of [`Verifier::verify`].
    async fn verify_once(
        &self,
        key: PartitionKey,
        facts: &BatchFacts,
        transactional_id: &str,
        asker: Asker,
    ) -> Result<Option<Verification>, ErrorCode> {
        let guard = verification_guard(&self.partitions, key, facts);
        let (Some(guard), Some(producer)) = (guard, facts.producer) else {
            return Ok(None);
        };
        let is_v2 = asker.version() == TransactionVersion::V2;
        let verified = Verification {
            asked: guard,
            epoch_is_new: is_v2,
        };
        let (topic, is_enabled) = self.messenger.image.with(|image| {
            let topic = image.topic_by_id(key.topic);
            let is_enabled = image.settings().transactions.partition_verification_enable;
            (topic.map(|topic| (&*topic.name).into()), is_enabled)
        });
        // With transactions v2 the question also adds the partition, so no setting turns it off.
        if !is_v2 && !is_enabled {
            return Ok(Some(verified));
        }
        let question = ParticipationQuery {
            transactional_id: transactional_id.into(),
            producer: ProducerIdAndEpoch {
                id: producer.producer_id,
                epoch: producer.producer_epoch,
            },
            partition: TopicPartition {
                topic: topic.ok_or(ErrorCode::UnknownTopicOrPartition)?,
                index: key.index,
            },
            asker,
        };
        ask_coordinator(&self.transactions, &self.messenger, question).await?;
        Ok(Some(verified))
    }
}

fn is_cut_off(lease: &NodeLease, partitions: &Partitions, key: PartitionKey) -> bool {
    let led = partitions.led(key);
    led.is_some_and(|led| !lease.may_append(&led))
}

/// The guard for a verification, if the batch starts a transaction in its partition. `None` if the
/// coordinator need not be asked.
fn verification_guard(
    partitions: &Partitions,
    key: PartitionKey,
    facts: &BatchFacts,
) -> Option<VerificationGuard> {
    let led = partitions.led(key)?;
    match led.partition.admit(facts, usize::MAX) {
        Admission::VerifyFirst(guard) => Some(guard),
        _ => None,
    }
}

/// As [`takes_part_here`], for a coordinator on any node.
async fn ask_coordinator(
    transactions: &TransactionLink,
    messenger: &Messenger,
    question: ParticipationQuery,
) -> Result<(), ErrorCode> {
    let service = transactions.service();
    let state_partition =
        service.and_then(|service| service.partition_of(&question.transactional_id));
    let remote_core = state_partition
        .ok()
        .and_then(|key| messenger.image.remote_leader(key));
    let Some(core) = remote_core else {
        return takes_part_here(transactions, messenger, question).await;
    };
    let asker = question.asker;
    let request = Request::ParticipationQuery(question);
    let results = messenger.nodes.ask(core, request).await;
    match results.first() {
        Some(result) => result.map(drop),
        // The other node has not answered. This code makes the client retry.
        None => Err(Refusal::StillCompleting.code(asker)),
    }
}

/// Asks the coordinator of a transaction, which is on this node, whether a partition takes
/// part. With transactions v2, adds the partition to the transaction instead.
pub(super) async fn takes_part_here(
    transactions: &TransactionLink,
    messenger: &Messenger,
    question: ParticipationQuery,
) -> Result<(), ErrorCode> {
    let ParticipationQuery {
        transactional_id,
        producer,
        partition,
        asker,
    } = question;
    let partitions = vec![partition];
    let request = if asker.version() == TransactionVersion::V2 {
        TransactionRequest::AddPartitions {
            producer,
            partitions,
            version: TransactionVersion::V2,
        }
    } else {
        TransactionRequest::Verify {
            producer,
            partitions,
        }
    };
    // The coordinator answers only once its records are committed, which may take until other nodes
    // return. Without a limit, each retry of the client would pile up here with its batch.
    let wait_ms = messenger
        .image
        .with(|image| image.settings().transactions.completion_wait_max_ms);
    let limit =
        Duration::from_millis(wait_ms.unsigned_abs().into()) + messenger.image.request_timeout();
    let answer = timeout(
        limit,
        asks::transact(transactions, messenger, &transactional_id, request),
    )
    .await;
    match answer.unwrap_or(Err(ErrorCode::RequestTimedOut)) {
        Ok(TransactionAnswer::Added) => Ok(()),
        Ok(TransactionAnswer::Verified(take_part)) if take_part == [true] => Ok(()),
        Ok(TransactionAnswer::Refused(refusal)) => Err(refusal.code(asker)),
        Ok(_) => Err(Refusal::NotInTransaction.code(asker)),
        // The coordinator is moving, loading its log, or slow. The client should simply retry.
        Err(_) => Err(Refusal::StillCompleting.code(asker)),
    }
}

#[cfg(test)]
mod tests;
