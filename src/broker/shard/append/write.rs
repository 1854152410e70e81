//! Gives an admitted batch to its lane and to the followers.

use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::records::{self, BatchView};
use streambus_settings::caching::CachingMode;
use streambus_settings::topics::TimestampSource;
use streambus_storage::{AppendError, Lane};

use super::{AppendState, Appender};
use crate::asks::{AppendItem, AppendOrigin, AppendReceipt};
use crate::error;
use crate::hosted::HostedPartition;
use crate::inspect::SoundBatch;
use crate::replicas::Caching;

impl Appender {
    /// Writes an admitted batch to the lane, and updates the partition. First stamps the batch with
    /// `LogAppendTime` if the topic uses that, or corrects the largest timestamp in its header.
    /// `Err` returns the lane if that is full.
    pub(super) fn write(
        &self,
        led: &mut HostedPartition,
        item: &AppendItem,
        batch: &SoundBatch,
        base_offset: Offset,
    ) -> Result<AppendState, Rc<Lane>> {
        // Checked only here, because a topic that has become read-only still answers a duplicate.
        if let Some(refusal) = led.mirror.refusal() {
            return Ok(AppendState::Refused(refusal));
        }
        let key = item.key;
        let facts = &batch.facts;
        let now_ms = self.producers.now_ms();
        if (led.conditions.is_on() || matches!(item.origin, AppendOrigin::ClientAt(_)))
            && let Some(refused) = self.refuse_if_condition_unmet(led, item, batch)
        {
            return Ok(refused);
        }
        let stamps_time = led.stamps_time();
        let mut stamped = Vec::new();
        let mut records: &[u8] = &batch.records;
        if stamps_time {
            stamped.extend_from_slice(records);
            records::set_log_append_time(&mut stamped, now_ms);
            records = &stamped;
        } else if let Some(max_timestamp) = batch.max_timestamp {
            stamped.extend_from_slice(records);
            records::set_max_timestamp(&mut stamped, max_timestamp);
            records = &stamped;
        }
        let mut leader_epoch = led.partition.leader_epoch();
        if planted::on("reuse-offsets-in-their-epoch") {
            leader_epoch = led.tail_at(key, base_offset).epoch.unwrap_or(leader_epoch);
        }
        let stored = BatchView::whole(records).expect("the batch was inspected");
        match led.lane().append(key, leader_epoch, &stored) {
            Ok(ends) => assert_eq!(
                ends.end.0 - i64::from(facts.record_count),
                base_offset.0,
                "the rules and the lane of {key} disagree on its end"
            ),
            Err(AppendError::Full) => return Err(Rc::clone(led.lane())),
            Err(other) => {
                self.producers.keep_order(&mut led.partition, key, facts);
                return Ok(AppendState::refused(
                    error::of_append(&other),
                    other.to_string(),
                ));
            }
        }
        let producer_is_new = led.partition.appended(facts, base_offset, now_ms);
        if let Some(producer) = facts.producer.filter(|_| producer_is_new) {
            self.producers.entered(key, producer.producer_id, now_ms);
        }
        if led.caching().is_on() {
            led.cache_newest(key, base_offset, leader_epoch, &stored);
            if led.caching() == Caching::On(CachingMode::Local) {
                // This replica may be the only one in sync, and then no report would follow.
                led.update_high_watermark(key);
            }
        }
        // Replicate at once: followers need not wait until the lane's running commit has ended.
        led.send_up_to(key, led.partition.log_end());
        let record_count = facts.record_count.unsigned_abs();
        led.figures()
            .appended(records.len() as u64, record_count.into());
        if planted::on("show-before-durable") {
            let log_end = led.partition.log_end();
            led.partition.durable(log_end);
            led.partition.advance_high_watermark(log_end);
        }
        Ok(AppendState::Committing {
            goal: led.goal(item, led.partition.log_end()),
            receipt: AppendReceipt {
                base_offset,
                log_append_time_ms: if stamps_time { now_ms } else { -1 },
                log_start: led.log_start(),
                record_count,
            },
        })
    }
}

impl HostedPartition {
    pub(super) fn stamps_time(&self) -> bool {
        self.settings().message_timestamp_type == TimestampSource::LogAppendTime
    }
}
