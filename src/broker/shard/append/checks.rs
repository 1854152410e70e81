//! The checks of a batch that need no state of its producer: its bytes, and the topic's settings.

use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::validation::TopicValidation;
use streambus_rules::partition::conditions::ConditionRefusal;
use streambus_shards::sync::Line;
use streambus_shards::wall_ms;
use streambus_storage::Lane;

use super::Appender;
use super::refusals::mirror_refusal;
use crate::asks::{AppendItem, AppendOrigin, AppendRefusal};
use crate::conditions::conditions_at_once;
use crate::inspect::{InspectionOutcome, inspect, inspect_coordinator_batch};
use crate::tenant_header::passes_at_once;

/// A batch that has passed [`Appender::check_batch`], with the checks that remain.
pub(crate) struct CheckedBatch {
    pub(crate) inspected: InspectionOutcome,
    /// The checks of schemas or of the tenant that its records must still pass.
    pub(super) validation: Option<Rc<TopicValidation>>,
    /// Whether the topic has `append.conditions`, and the records' headers must still be read.
    pub(super) has_unread_conditions: bool,
    pub(super) lane: Rc<Lane>,
    pub(super) partition_line: Rc<Line>,
}

impl Appender {
    /// Checks a batch for damage, and against the topic's settings. Producer epochs and sequences
    /// are checked later, in [`Appender::try_append`]. Call this once for each batch, because the
    /// checksum reads all its bytes.
    pub(super) fn check_batch(
        &self,
        item: &AppendItem,
        scans_left: &mut usize,
    ) -> Result<CheckedBatch, AppendRefusal> {
        let Some(led) = self.partitions.led(item.key) else {
            return Err(self.refuse_as_not_leader(item));
        };
        if let Some(refusal) = mirror_refusal(&led) {
            return Err(refusal);
        }
        let mut inspected = match item.origin {
            AppendOrigin::Client | AppendOrigin::ClientAt(_) if led.is_internal() => {
                return Err(ErrorCode::InvalidTopicException.into());
            }
            AppendOrigin::Client | AppendOrigin::ClientAt(_) | AppendOrigin::VerifiedClient(_) => {
                let file_bytes_max = led.lane().batch_bytes_max();
                inspect(
                    &item.records,
                    led.settings(),
                    file_bytes_max,
                    wall_ms(),
                    scans_left,
                )?
            }
            AppendOrigin::Coordinator(_) => {
                InspectionOutcome::Sound(inspect_coordinator_batch(&item.records)?)
            }
        };
        let mut has_unread_conditions = led.conditions.is_on();
        if has_unread_conditions {
            // Refuse a transactional batch before its verification adds the partition to the
            // transaction. Otherwise the transaction's marker would take an offset here.
            let mut is_transactional = inspected.transactional_facts().is_some();
            if planted::on("conditions-in-transactions") {
                is_transactional = false;
            }
            if is_transactional {
                return Err(ConditionRefusal::Transactional.into());
            }
            if let InspectionOutcome::Sound(batch) = &mut inspected {
                batch.conditions = conditions_at_once(&item.records);
                has_unread_conditions = batch.conditions.is_none();
            }
        }
        let validation = led.validation().cloned();
        let validation =
            validation.filter(|topic| !led.is_internal() && !passes_at_once(topic, &item.records));
        Ok(CheckedBatch {
            inspected,
            has_unread_conditions,
            validation,
            lane: Rc::clone(led.lane()),
            partition_line: Rc::clone(led.line()),
        })
    }
}
