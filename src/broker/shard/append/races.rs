//! Conditional appends: decides whether a batch gets the offsets that it asks for.

use streambus_proto::conditions::ConditionMode;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::BatchView;
use streambus_rules::partition::conditions::{BatchConditions, ConditionRefusal};
use streambus_storage::Lane;

use super::{AppendState, Appender};
use crate::asks::{Acks, AppendItem, AppendOrigin, AppendRefusal};
use crate::conditions::ConditionPass;
use crate::contents::unsound;
use crate::hosted::HostedPartition;
use crate::inspect::SoundBatch;
use crate::validation::RETRY;

impl Appender {
    /// Reads the conditions in the records' headers, in steps.
    pub(super) async fn read_conditions(
        &self,
        item: &AppendItem,
        lane: &Lane,
    ) -> Result<Box<BatchConditions>, AppendRefusal> {
        let (batch, _) = BatchView::split_first(&item.records).map_err(|error| unsound(&error))?;
        let pass = ConditionPass(batch);
        let (conditions, _scan_turn) = self.scans.scan(item.connection, &pass, lane).await?;
        Ok(conditions)
    }

    /// Refuses a batch whose conditions do not hold at the current log end. `None` if they hold, or
    /// if there are none.
    pub(super) fn refuse_if_condition_unmet(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        batch: &SoundBatch,
    ) -> Option<AppendState> {
        let end = led.partition.log_end();
        let mut mode = led.conditions;
        match item.origin {
            AppendOrigin::ClientAt(offset) if offset != end => {
                let message = format!("the log ends at offset {end}");
                let refusal = AppendRefusal::new(ErrorCode::OffsetOutOfRange, message);
                return Some(self.refuse_conditional(led, item, batch, refusal));
            }
            _ if !mode.is_on() => return None,
            // The request has named the offset, so the records need not.
            AppendOrigin::ClientAt(_) => mode = ConditionMode::Optional,
            _ => {}
        }
        let Some(conditions) = &batch.conditions else {
            let message = "append.conditions was set while the batch waited; send it again";
            let refusal = AppendRefusal::new(RETRY, message.to_owned());
            return Some(self.refuse_for_retry(led, item, &batch.facts, refusal));
        };
        let asked = (&batch.facts, &**conditions);
        let is_acks_all = item.acks != Acks::Leader;
        let refusal = match led.partition.check_conditions(asked, mode, is_acks_all) {
            Err(unmet) => unmet,
            Ok(()) if conditions.continues_a_claim() && led.has_ended_claims(item.key) => {
                ConditionRefusal::NotNext(end)
            }
            Ok(()) => return None,
        };
        Some(self.refuse_conditional(led, item, batch, refusal.into()))
    }

    /// Refuses a conditional batch. `OFFSET_OUT_OF_RANGE` says that another writer has won, which
    /// is final. If this log may be outdated, the client is sent to the current leader instead.
    fn refuse_conditional(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        batch: &SoundBatch,
        refusal: AppendRefusal,
    ) -> AppendState {
        if refusal.code == ErrorCode::OffsetOutOfRange && self.may_miss_records(led) {
            let retriable = ErrorCode::NotLeaderOrFollower.into();
            return self.refuse_for_retry(led, item, &batch.facts, retriable);
        }
        AppendState::Refused(refusal)
    }
}
