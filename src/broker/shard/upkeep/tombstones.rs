//! Raises the limit up to which replicas may remove tombstones and markers: see
//! [`streambus_metadata::tables::tombstone_limits`].

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::commands::RaiseTombstoneLimits;
use streambus_metadata::tables::TombstoneLimit;
use streambus_metadata::tables::tombstone_limits::RaisedLimit;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::{sleep, yield_if_needed};

use super::retention::RETENTION_INTERVAL;
use crate::Messenger;
use crate::clock::CoreClock;
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::remote::RemoteCore;
use crate::remote_asks::FindCompactedEnds;

/// The most partitions in one request to another node or to the controller.
const PARTITIONS_MAX: usize = 1_000;

/// Raises the tombstone limits of the partitions that this core leads.
pub struct TombstoneKeeper {
    clock: Rc<CoreClock>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
}

/// The next tombstone limit of a partition, before its followers have said how far they have
/// compacted.
struct LimitDraft {
    raised: RaisedLimit,
    retention_ms: i64,
    /// The lowest offset up to which a replica has compacted, among the replicas asked so far.
    /// `None` if no new mark is due, or if a follower has not answered.
    compacted_end: Option<Offset>,
    /// The cores that have the other replicas.
    followers: Vec<RemoteCore>,
}

impl TombstoneKeeper {
    pub(crate) fn new(base: &BaseParts) -> TombstoneKeeper {
        TombstoneKeeper {
            clock: Rc::clone(&base.clock),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
        }
    }

    /// Raises limits for as long as the core runs, as often as compaction is considered.
    pub async fn run(self: Rc<Self>, messenger: Messenger, check_interval: Duration) {
        loop {
            sleep(RETENTION_INTERVAL.min(check_interval)).await;
            let mut drafts = Vec::new();
            for key in self.partitions.led_keys() {
                drafts.extend(self.draft_limit(key));
                if drafts.len() == PARTITIONS_MAX {
                    self.raise_limits(&messenger, std::mem::take(&mut drafts))
                        .await;
                }
                yield_if_needed().await;
            }
            self.raise_limits(&messenger, drafts).await;
        }
    }

    /// The offset before which the replica on this core has no replaced or aborted record.
    pub(crate) fn compacted_end(&self, key: PartitionKey) -> Offset {
        // The copy that a move is making may have records that compaction has since removed here.
        let hosted = self.partitions.get(key);
        let settled = hosted.filter(|it| !it.is_being_cut() && !self.image.is_moving(key));
        let end = settled.and_then(|hosted| hosted.lane().cleaned_end(key));
        end.unwrap_or_default()
    }

    /// Prepares the next tombstone limit of a partition. `None` if the limit stays as it is.
    fn draft_limit(&self, key: PartitionKey) -> Option<LimitDraft> {
        let led = self.partitions.led(key)?;
        let is_due = led.settings().cleanup_policy.compact
            && led.all_replicas_are_in_sync()
            // Until then, the high watermark may be below what an earlier leader has compacted.
            && !led.may_lag_behind_consumers();
        if !is_due {
            return None;
        }
        let retention_ms = led.settings().delete_retention_ms;
        let high_watermark = led.partition.high_watermark();
        // With slack, a replica in the ISR may lack committed records. But a partition's first
        // limit must cover all tombstones removed so far, so it starts at the high watermark.
        let first = || TombstoneLimit::new(high_watermark);
        self.image.with(|image| {
            image.removable_tombstones_end(key)?;
            let place = image.place(key)?;
            let old = image.table::<TombstoneLimit>().get(&key);
            let mut limit = old.cloned().unwrap_or_else(first);
            limit.expire(retention_ms, self.clock.early_ms());
            let own_end = self.compacted_end(key);
            let followers = self.image.other_replicas(key);
            let wants_mark = limit.wants_mark(own_end, retention_ms, self.clock.late_ms())
                && followers.len() + 1 == place.replicas.len();
            let is_new = old != Some(&limit);
            (is_new || wants_mark).then_some(LimitDraft {
                raised: RaisedLimit {
                    key,
                    partition_epoch: place.partition_epoch,
                    limit,
                },
                retention_ms,
                compacted_end: wants_mark.then_some(own_end),
                followers,
            })
        })
    }

    /// Completes the drafts with the followers' answers, and submits the limits that have changed.
    async fn raise_limits(&self, messenger: &Messenger, mut drafts: Vec<LimitDraft>) {
        collect_compacted_ends(messenger, &mut drafts).await;
        let mut limits = Vec::new();
        for draft in drafts {
            let mut raised = draft.raised;
            if let Some(end) = draft.compacted_end {
                raised.limit.mark(end, self.clock.late_ms());
                let now_ms = self.clock.early_ms();
                raised.limit.expire(draft.retention_ms, now_ms);
            }
            let is_new = self.image.with(|image| {
                image.table::<TombstoneLimit>().get(&raised.key) != Some(&raised.limit)
            });
            if is_new {
                limits.push(raised);
            }
        }
        if !limits.is_empty() {
            // After a refusal, the next pass asks again.
            let command = RaiseTombstoneLimits { limits };
            let _ = messenger.submit(command.into()).await;
        }
    }
}

/// Lowers the `compacted_end` of each draft to that of its slowest replica.
async fn collect_compacted_ends(messenger: &Messenger, drafts: &mut [LimitDraft]) {
    let mut by_core: BTreeMap<RemoteCore, Vec<usize>> = BTreeMap::new();
    for (number, draft) in drafts.iter().enumerate() {
        if draft.compacted_end.is_some() {
            for core in &draft.followers {
                by_core.entry(*core).or_default().push(number);
            }
        }
    }
    for (core, numbers) in by_core {
        let keys: Vec<_> = numbers.iter().map(|at| drafts[*at].raised.key).collect();
        let ask = FindCompactedEnds::new(&keys);
        let answer = messenger.ask_core(core, ask).await;
        for (position, number) in numbers.into_iter().enumerate() {
            let end = answer.as_ref().map(|ends| ends.at(position));
            let lowest = &mut drafts[number].compacted_end;
            *lowest = lowest.zip(end).map(|(known, end)| known.min(end));
        }
    }
}
