//! Finds where a leader epoch ends, for `OffsetForLeaderEpoch`.

use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_rules::partition::epoch_end;
use streambus_shards::now;
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, Question};
use crate::Shard;

/// How long to wait for old leader epochs from tiered storage. The wait is short, because the other
/// partitions of the request wait too. After it the download goes on, and the client asks again.
const STORE_WAIT_MAX: Duration = Duration::from_secs(1);

/// A partition and a leader epoch.
#[derive(Debug, Clone, Copy)]
pub struct FindEpochEnd {
    /// The partition.
    pub key: PartitionKey,
    /// The leader epoch to find.
    pub leader_epoch: i32,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: i32,
}

impl AboutPartition for FindEpochEnd {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

impl Question for FindEpochEnd {
    /// An epoch and the offset where it ends; see [`epoch_end`]. Both are -1 for a future epoch.
    type Answer = (LeaderEpoch, Offset);

    fn may_wait_for_tier(&self) -> bool {
        true
    }

    async fn answer(self, shard: &Rc<Shard>) -> Result<(LeaderEpoch, Offset), ErrorCode> {
        let asked = LeaderEpoch(self.leader_epoch);
        let tier = shard
            .partitions
            .led_in_epoch(self.key, self.current_leader_epoch)?
            .tier
            .clone();
        // The epoch may be so old that only tiered storage knows it.
        if let Some(tier) = tier.filter(|_| asked.0 >= 0) {
            let poll = || match shard.partitions.led(self.key) {
                Some(led) => led.poll_epochs(self.key, asked).map_ok(drop),
                None => Poll::Ready(Ok(())),
            };
            tier.until_ready(Some(now() + STORE_WAIT_MAX), poll).await?;
        }
        let led = shard
            .partitions
            .led_in_epoch(self.key, self.current_leader_epoch)?;
        let current = led.partition.leader_epoch();
        let log_end = led.partition.log_end();
        let mut history = led.known_epochs(self.key);
        if history.last().is_none_or(|(newest, _)| *newest < current) {
            // The current epoch has no records yet.
            history.push((current, log_end));
        }
        let found = epoch_end(asked, &history, log_end);
        Ok(found.unwrap_or((LeaderEpoch(-1), Offset(-1))))
    }
}
