//! The part of an append that decides whether a batch gets the offsets that it asks for.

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
    pub(super) async fn read_conditions(
        &self,
        item: &AppendItem,
        lane: &Lane,
    ) -> Result<Box<BatchConditions>, AppendRefusal> {
        let (batch, _) = BatchView::split_first(&item.records).map_err(|error| unsound(&error))?;
        let pass = ConditionPass(batch);
        Ok(self.scans.scan(item.connection, &pass, lane).await?.0)
    }

    /// The refusal of a batch that would be appended now, at an offset that it has not asked for.
    pub(super) fn unmet_condition(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        batch: &SoundBatch,
    ) -> Option<AppendState> {
        let end = led.partition.log_end();
        let mut mode = led.conditions;
        let lost_race = |led: &mut HostedPartition, refusal: AppendRefusal| {
            if refusal.code == ErrorCode::OffsetOutOfRange && self.may_miss_records(led) {
                let again = ErrorCode::NotLeaderOrFollower.into();
                return Some(self.put_off(led, item, &batch.facts, again));
            }
            Some(AppendState::Refused(refusal))
        };
        match item.origin {
            AppendOrigin::ClientAt(offset) if offset != end => {
                let message = format!("the log ends at offset {end}");
                return lost_race(
                    led,
                    AppendRefusal::new(ErrorCode::OffsetOutOfRange, message),
                );
            }
            _ if !mode.is_on() => return None,
            // The request has named the offset.
            AppendOrigin::ClientAt(_) => mode = ConditionMode::Optional,
            _ => {}
        }
        let Some(conditions) = &batch.conditions else {
            let message = "append.conditions was set while the batch waited; send it again";
            let refusal = AppendRefusal::new(RETRY, message.to_owned());
            return Some(self.put_off(led, item, &batch.facts, refusal));
        };
        let asked = (&batch.facts, &**conditions);
        let is_for_all = item.acks != Acks::Leader;
        let unmet = led.partition.check_conditions(asked, mode, is_for_all);
        let ended = || {
            let has_ended = conditions.continues_a_claim() && led.has_ended_claims(item.key);
            has_ended.then(|| ConditionRefusal::NotNext(led.partition.log_end()))
        };
        lost_race(led, unmet.err().or_else(ended)?.into())
    }
}
