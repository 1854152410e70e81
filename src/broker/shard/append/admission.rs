//! Decides by the state of its producer whether a batch is new, a duplicate, or refused.

use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_rules::partition::{Admission, BatchFacts, Partition, Verification};
use streambus_storage::Lane;

use super::refusals::{mirror_refusal, reused_sequence_refusal};
use super::{AppendState, Appender};
use crate::asks::{AppendItem, AppendOrigin};
use crate::hosted::HostedPartition;
use crate::inspect::{SoundBatch, too_large};

impl Appender {
    /// Checks the batch against the state of its producer, and appends it without waiting.
    ///
    /// A refusal is `Ok` too. `Err` returns the lane if that is full: wait for room, and try again.
    pub(super) fn try_append(
        &self,
        item: &AppendItem,
        batch: &SoundBatch,
    ) -> Result<AppendState, Rc<Lane>> {
        let facts = &batch.facts;
        let led = self.partitions.led_mut(item.key);
        let Some(mut led) =
            led.filter(|led| self.lease.may_append(led) && led.is_open_to(item.origin))
        else {
            return Ok(AppendState::Refused(self.refuse_as_not_leader(item)));
        };
        if let Some(refusal) =
            mirror_refusal(&led).or_else(|| self.overtaking_refusal(&led, item, facts))
        {
            return Ok(AppendState::Refused(refusal));
        }
        // Coordinators bound the size of their own records. A refusal would cost them their state.
        let bytes_max = match item.origin {
            AppendOrigin::Coordinator(_) => usize::MAX,
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                led.settings().message_max_bytes
            }
        };
        if planted::on("check-conditions-first")
            && let Some(refused) = self.refuse_if_condition_unmet(&mut led, item, batch)
        {
            return Ok(refused);
        }
        let state = match admit_batch(&led.partition, item.origin, facts, bytes_max) {
            Admission::Append { base_offset } => {
                // Checked only here, because a duplicate is answered even if the disk has no space.
                let refusal = self
                    .retriable_error(&led, item)
                    .or_else(|| self.too_many_producers_refusal(&led, item, facts));
                if let Some(refusal) = refusal {
                    return Ok(self.refuse_for_retry(&mut led, item, facts, refusal));
                }
                return self.write(&mut led, item, batch, base_offset);
            }
            Admission::Duplicate {
                mut base_offset,
                end_offset,
            } => {
                if planted::on("retry-at-zero") {
                    base_offset = Offset(0);
                }
                led.duplicate_state(item, base_offset..end_offset, None)
            }
            Admission::DuplicateOfEnded {
                base_offset,
                end_offset,
            } => {
                let producer = facts.producer.expect("it is a duplicate").producer_id;
                led.duplicate_state(item, base_offset..end_offset, Some(producer))
            }
            Admission::ReusedSequence => AppendState::Refused(reused_sequence_refusal()),
            Admission::TooLarge => AppendState::Refused(too_large(facts.size_bytes, bytes_max)),
            Admission::OutOfOrderSequence { expected } => {
                AppendState::Refused(self.out_of_order_refusal(&led, item, expected))
            }
            Admission::FencedProducer => {
                AppendState::refused(ErrorCode::InvalidProducerEpoch, String::new())
            }
            // The batch was verified, but its transaction has ended since.
            Admission::VerifyFirst(_) => AppendState::refused(
                ErrorCode::NotEnoughReplicas,
                "the producer's transaction ended before this batch arrived; send it again"
                    .to_owned(),
            ),
            Admission::OutsideTransaction => AppendState::refused(
                ErrorCode::InvalidTxnState,
                "the producer has a transaction open here, and this batch is not part of it"
                    .to_owned(),
            ),
            Admission::HangingTransaction { start } => AppendState::refused(
                ErrorCode::NotEnoughReplicas,
                format!(
                    "a transaction of this producer that began at offset {start} was never ended; find it with `transaction find-hanging` and abort it"
                ),
            ),
        };
        Ok(state)
    }
}

impl HostedPartition {
    /// Whether this writer may append now. A coordinator writes only in its own leader epoch,
    /// because its successor may have replayed the log already.
    fn is_open_to(&self, origin: AppendOrigin) -> bool {
        match origin {
            AppendOrigin::Coordinator(epoch) => epoch == self.partition.leader_epoch(),
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                true
            }
        }
    }
}

/// Whether the partition accepts a batch, given what is known of its transaction.
pub(super) fn admit_batch(
    partition: &Partition,
    origin: AppendOrigin,
    facts: &BatchFacts,
    bytes_max: usize,
) -> Admission {
    if let AppendOrigin::VerifiedClient(verified) = origin {
        return partition.admit_verified(facts, bytes_max, verified);
    }
    match partition.admit(facts, bytes_max) {
        // The batch holds offsets that a transaction commits. The group coordinator has already
        // verified that transaction.
        Admission::VerifyFirst(asked) if matches!(origin, AppendOrigin::Coordinator(_)) => {
            let verified = Verification {
                asked,
                epoch_is_new: false,
            };
            partition.admit_verified(facts, bytes_max, verified)
        }
        admission => admission,
    }
}
