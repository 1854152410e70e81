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

use super::append::{AppendProgress, AppendState, CheckedBatch};
use super::asks::{AppendItem, AppendOrigin, AppendRefusal};
use super::remote::{ParticipationQuery, Request};
use super::{Shard, asks};
use crate::Messenger;
use crate::asks::TransactionLink;
use crate::hosted::Partitions;
use crate::lease::NodeLease;

/// How often the coordinator is asked about a batch. Usually the first batch of a transaction
/// arrives before the marker of the previous one. The coordinator answers after that marker, so its
/// first answer is outdated, and the second is not.
const ASKED_MAX: usize = 3;

/// The queues of batches that wait for verification.
#[derive(Default)]
pub(super) struct Verifications(RefCell<FxHashMap<(PartitionKey, ProducerId), Rc<Line>>>);

impl Verifications {
    fn line(&self, key: PartitionKey, producer: ProducerId) -> Option<Rc<Line>> {
        self.0.borrow().get(&(key, producer)).cloned()
    }

    /// Removes a queue once it is empty.
    fn left(&self, key: PartitionKey, producer: ProducerId) {
        let mut lines = self.0.borrow_mut();
        if lines
            .get(&(key, producer))
            .is_some_and(|line| line.is_empty())
        {
            lines.remove(&(key, producer));
        }
    }

    fn begin_line(&self, key: PartitionKey, producer: ProducerId) -> Rc<Line> {
        let line = Rc::<Line>::default();
        let before = self
            .0
            .borrow_mut()
            .insert((key, producer), Rc::clone(&line));
        assert!(before.is_none(), "{producer:?} has two queues for {key}");
        line
    }
}

/// Queues a client's batch for verification, if it starts a transaction in its partition or
/// follows a batch that does. Otherwise returns it.
pub(super) fn verify_first(
    shard: &Rc<Shard>,
    item: &AppendItem,
    judged: CheckedBatch,
) -> ControlFlow<AppendProgress, CheckedBatch> {
    let facts = match judged.inspected.transactional() {
        Some(facts) if item.origin == AppendOrigin::Client => facts,
        _ => return ControlFlow::Continue(judged),
    };
    let Some(producer) = facts.producer.map(|producer| producer.producer_id) else {
        return ControlFlow::Continue(judged);
    };
    let key = item.key;
    let line = match shard.coordinators.verifications.line(key, producer) {
        Some(line) => line,
        None if unverified(&shard.partitions, key, &facts).is_none() => {
            return ControlFlow::Continue(judged);
        }
        // Its coordinator is out of reach too. Only the append's refusal sends the client away.
        None if is_cut_off(&shard.lease, &shard.partitions, key) => {
            return ControlFlow::Continue(judged);
        }
        None => shard.coordinators.verifications.begin_line(key, producer),
    };
    let place = line.join();
    let shard = Rc::clone(shard);
    let mut item = item.clone();
    let turn = spawn(async move {
        place.first().await;
        let pending = match verify_batch(&shard, &item, &facts).await {
            Ok(verified) => {
                if let Some(verified) = verified {
                    item.origin = AppendOrigin::VerifiedClient(verified);
                }
                shard
                    .writers
                    .appender
                    .begin_judged(&item, judged)
                    .done()
                    .await
            }
            Err(refusal) => {
                if let Some(mut led) = shard.partitions.led_mut(key) {
                    let partition = &mut led.partition;
                    shard.writers.producers.keep_order(partition, key, &facts);
                }
                AppendState::Refused(refusal)
            }
        };
        drop(place);
        shard.coordinators.verifications.left(key, producer);
        pending
    });
    ControlFlow::Break(AppendProgress::InLine(turn.lasting()))
}

fn is_cut_off(lease: &NodeLease, partitions: &Partitions, key: PartitionKey) -> bool {
    let led = partitions.led(key);
    led.is_some_and(|led| !lease.may_append(&led))
}

/// Whether a batch starts a transaction in its partition, so that the coordinator must be
/// asked.
fn unverified(
    partitions: &Partitions,
    key: PartitionKey,
    facts: &BatchFacts,
) -> Option<VerificationGuard> {
    let led = partitions.led(key)?;
    match led.partition.admit(facts, usize::MAX) {
        Admission::VerifyFirst(unverified) => Some(unverified),
        _ => None,
    }
}

async fn verify_batch(
    shard: &Rc<Shard>,
    item: &AppendItem,
    facts: &BatchFacts,
) -> Result<Option<Verification>, AppendRefusal> {
    let Some(writer) = &item.writer else {
        let message = "the batch is part of a transaction, and the request has no transactional id";
        let code = ErrorCode::TransactionalIdAuthorizationFailed;
        return Err(AppendRefusal::new(code, message.to_owned()));
    };
    let asker = Asker::Produce(writer.produce_version);
    let verified = verify(shard, item.key, facts, &writer.transactional_id, asker);
    verified.await.map_err(|code| {
        let message = "the coordinator of the transaction does not know that this partition takes part in it now";
        AppendRefusal::new(code, message.to_owned())
    })
}

/// Asks the coordinator about a batch that would start a transaction in a partition of this
/// core. With transactions v2, the partition takes part from then on. Returns `None` if there
/// is no need to ask.
///
/// # Errors
/// The code for the client, which depends on the client's version.
pub async fn verify(
    shard: &Rc<Shard>,
    key: PartitionKey,
    facts: &BatchFacts,
    transactional_id: &str,
    asker: Asker,
) -> Result<Option<Verification>, ErrorCode> {
    let mut verified = None;
    for _ in 0..ASKED_MAX {
        verified = verify_once(shard, key, facts, transactional_id, asker).await?;
        let holds = |verified| {
            let led = shard.partitions.led(key)?;
            let admission = led.partition.admit_verified(facts, usize::MAX, verified);
            Some(!matches!(admission, Admission::VerifyFirst(_)))
        };
        if verified.and_then(holds) != Some(false) {
            break;
        }
    }
    Ok(verified)
}

async fn verify_once(
    shard: &Rc<Shard>,
    key: PartitionKey,
    facts: &BatchFacts,
    transactional_id: &str,
    asker: Asker,
) -> Result<Option<Verification>, ErrorCode> {
    let Some((unverified, written)) = unverified(&shard.partitions, key, facts).zip(facts.producer)
    else {
        return Ok(None);
    };
    let epoch_is_new = asker.version() == TransactionVersion::V2;
    let verified = Verification {
        asked: unverified,
        epoch_is_new,
    };
    let (topic, is_wanted) = shard.image(|image| {
        let topic = image.topic_by_id(key.topic);
        let is_wanted = image.settings().transactions.partition_verification_enable;
        (topic.map(|topic| (&*topic.name).into()), is_wanted)
    });
    if !epoch_is_new && !is_wanted {
        return Ok(Some(verified));
    }
    let question = ParticipationQuery {
        transactional_id: transactional_id.into(),
        producer: ProducerIdAndEpoch {
            id: written.producer_id,
            epoch: written.producer_epoch,
        },
        partition: TopicPartition {
            topic: topic.ok_or(ErrorCode::UnknownTopicOrPartition)?,
            index: key.index,
        },
        asker,
    };
    let service = shard.coordinators.transactions.service();
    let coordinator = service.and_then(|service| service.partition_of(transactional_id));
    let remote = coordinator
        .ok()
        .and_then(|key| shard.image.remote_leader(key));
    let answer = match remote {
        Some(core) => {
            let codes = shard
                .messenger
                .nodes
                .ask(core, Request::ParticipationQuery(question))
                .await;
            let answer = codes.first().map(|result| result.map(drop));
            answer.unwrap_or_else(|| Err(Refusal::StillCompleting.code(asker)))
        }
        None => takes_part_here(&shard.coordinators.transactions, &shard.messenger, question).await,
    };
    answer.map(|()| Some(verified))
}

/// Asks the coordinator of a transaction, which is on this node, whether a partition takes
/// part. With transactions v2, it does from then on.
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
    // The coordinator answers only once its records are committed. That may take until other
    // nodes return, and each retry of the client would wait here with its batch.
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
