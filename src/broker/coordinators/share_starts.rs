//! Fixes where a share group begins in all its partitions, before a member learns its assignment.
//!
//! If each leader chose at its first fetch, the group would skip what is written there while its
//! members work on the records of other brokers.

use std::time::Duration;

use streambus_broker_shard::remote_asks;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::LeaderEpoch;
use streambus_settings::shares::{OffsetReset, ShareOptions};
use streambus_shards::{now, sleep, timeout, yield_if_needed};
use streambus_storage::PartitionKey;

use super::groups::GroupCoordinator;
use super::topics::ImageTopics;

/// How long a heartbeat waits for leaders. A frozen node is fenced well within this time.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The longest round, after which the leaders are looked up again, and the pause between two.
const ROUND_MAX: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// The most partitions that one round opens, and that one step defers.
const OPENED_MAX: usize = 4_096;
const DEFERRED_MAX: usize = 128;

impl GroupCoordinator {
    /// Has the leaders store the starts that a group lacks.
    ///
    /// # Errors
    /// The error for the client if this core has lost the group meanwhile.
    pub(super) async fn fix_share_starts(&self, group: &str) -> Result<(), ErrorCode> {
        let reset = self
            .shard
            .image(|image| ShareOptions::of(image.group_configs(group)).reset);
        if reset == OffsetReset::Earliest {
            return Ok(());
        }
        let mut deadline = now();
        let mut before = usize::MAX;
        loop {
            let keys = self.runtime_of(group)?.look(|rules| {
                self.shard.image(|image| {
                    rules
                        .groups
                        .unfixed_share_starts(group, &ImageTopics::new(image, group))
                })
            })?;
            if keys.len() < std::mem::replace(&mut before, keys.len()) {
                deadline = now() + WAIT_MAX;
            } else {
                sleep(RETRY_AFTER).await;
            }
            let led = keys
                .iter()
                .filter(|key| self.shard.image.leader(**key).is_some());
            let led: Vec<_> = led.take(OPENED_MAX).copied().collect();
            if led.is_empty() || now() >= deadline {
                return self.defer_share_starts(group, &keys).await;
            }
            // The next round sees what is missing.
            let _ = timeout(
                ROUND_MAX,
                remote_asks::open_shares(&self.shard.messenger, group, led),
            )
            .await;
        }
    }

    /// Lets the group begin without these partitions, and skip none of their later records.
    async fn defer_share_starts(
        &self,
        group: &str,
        keys: &[PartitionKey],
    ) -> Result<(), ErrorCode> {
        if planted::on("share-defers-no-start") {
            return Ok(());
        }
        let first_new_epoch = |key: &PartitionKey| {
            self.shard.image(|image| {
                let place = image.place(*key)?;
                // A leader in service may still append in its epoch.
                let is_over = !image.replica_serves(place, place.leader);
                Some((*key, LeaderEpoch(place.leader_epoch.0 + i32::from(is_over))))
            })
        };
        for keys in keys.chunks(DEFERRED_MAX) {
            let starts: Vec<_> = keys.iter().filter_map(first_new_epoch).collect();
            self.runtime_of(group)?.tell(|rules| {
                rules.turn(group, |groups, context| {
                    groups.defer_share_starts(group, &starts, context)
                })
            });
            yield_if_needed().await;
        }
        Ok(())
    }
}
