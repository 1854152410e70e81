//! The lag of this core's groups, for the metrics.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_rules::groups::Position;
use streambus_shards::{sleep, yield_if_needed};
use streambus_storage::PartitionKey;
use streambus_telemetry::GroupLags;

use super::groups::GroupCoordinator;
use crate::shard::Shard;

/// The time between two updates.
const EVERY: Duration = Duration::from_secs(10);

/// A committed offset of a partition that exists.
struct GroupOffset {
    topic: Arc<str>,
    key: PartitionKey,
    offset: i64,
}

impl GroupCoordinator {
    /// Updates the lag of at most `groups_max` groups of this core, as long as the core runs.
    /// It asks for the starts of partitions only if the lag `is_shown` somewhere.
    pub async fn keep_lag(self: Rc<Self>, groups_max: usize, is_shown: bool) {
        if groups_max == 0 {
            return;
        }
        loop {
            sleep(EVERY).await;
            let lags = self.lags(groups_max, is_shown).await;
            self.shard.metrics().groups.show(lags);
        }
    }

    async fn lags(&self, groups_max: usize, is_shown: bool) -> GroupLags {
        let mut lags = GroupLags::default();
        let mut groups_left = groups_max;
        for runtime in self.runtimes_in_order() {
            let mut last: Option<Rc<str>> = None;
            while groups_left > 0 {
                let next = runtime.look(|rules| {
                    let (group, positions) = rules.groups.next_progress(last.as_deref())?;
                    let (_, _, members) = rules.groups.summaries(last.as_deref()).next()?;
                    Some((Rc::clone(group), members, existing(positions, &self.shard)))
                });
                // A partition of the offsets topic that is still loading shows no groups.
                let Ok(Some((group, members, committed))) = next else {
                    break;
                };
                // Metrics need no login, so they name no group of a tenant.
                if streambus_proto::tenant::split_marked(&group).is_none() {
                    let found = measure(&committed, &self.shard, is_shown).await;
                    // A lag that is not known must not look like 0.
                    if !found.is_empty() {
                        lags.begin(&group);
                        if is_shown && members > 0 {
                            let others = without_commit(&committed, &self.shard);
                            for (_, records) in measure(&others, &self.shard, true).await {
                                lags.add_uncommitted(records);
                            }
                        }
                    }
                    for (one, lag) in found {
                        lags.add(&one.topic, one.key.index, lag);
                    }
                    groups_left -= 1;
                }
                last = Some(group);
                yield_if_needed().await;
            }
        }
        lags
    }
}

/// The offsets of topics that exist.
fn existing<'a>(positions: impl Iterator<Item = Position<'a>>, shard: &Shard) -> Vec<GroupOffset> {
    shard.image(|image| {
        // Offsets of the same topic follow each other, so its name is looked up once.
        let mut topic: Option<(Arc<str>, _)> = None;
        let committed = positions.filter_map(|position| {
            if topic
                .as_ref()
                .is_none_or(|(name, _)| **name != *position.topic)
            {
                let id = image.topic(position.topic)?.id;
                topic = Some((position.topic.into(), id));
            }
            let (name, id) = topic.as_ref()?;
            Some(GroupOffset {
                topic: Arc::clone(name),
                key: PartitionKey {
                    topic: *id,
                    index: position.partition,
                },
                offset: position.offset,
            })
        });
        committed.collect()
    })
}

/// The other partitions of the same topics, at their starts.
fn without_commit(committed: &[GroupOffset], shard: &Shard) -> Vec<GroupOffset> {
    let mut others = Vec::new();
    for of_topic in committed.chunk_by(|one, next| one.key.topic == next.key.topic) {
        let GroupOffset { topic, key, .. } = &of_topic[0];
        let count = shard.image(|image| image.topic(topic).map_or(0, |it| it.partitions.len()));
        if of_topic.len() < count {
            let known: BTreeSet<_> = of_topic.iter().map(|one| one.key.index).collect();
            let indexes = (0..).take(count).filter(|index| !known.contains(index));
            others.extend(indexes.map(|index| GroupOffset {
                topic: Arc::clone(topic),
                key: PartitionKey { index, ..*key },
                offset: 0,
            }));
        }
    }
    others
}

/// The lag of each partition whose leader answers.
async fn measure<'a>(
    committed: &'a [GroupOffset],
    shard: &Rc<Shard>,
    asks_starts: bool,
) -> Vec<(&'a GroupOffset, u64)> {
    let keys: Vec<PartitionKey> = committed.iter().map(|one| one.key).collect();
    let ends = shard.high_watermarks(&keys).await;
    let ends = committed
        .iter()
        .zip(ends)
        .filter_map(|(one, end)| Some((one, end?.0)));
    let behind = ends
        .clone()
        .filter(|(one, end)| asks_starts && one.offset < *end);
    let starts = shard
        .log_starts(behind.map(|(one, _)| one.key).collect())
        .await;
    let lags = ends.map(|(one, end)| {
        // Deleted records can't be read.
        let next = one.offset.max(starts.get(&one.key).copied().unwrap_or(0));
        (one, u64::try_from(end.saturating_sub(next)).unwrap_or(0))
    });
    lags.collect()
}
