//! The lag of this core's groups, for the metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_shard::CoreImage;
use streambus_broker_shard::Messenger;
use streambus_broker_shard::{remote, remote_asks};
use streambus_rules::groups::{Groups, Position};
use streambus_settings::shares::{OffsetReset, ShareOptions};
use streambus_shards::{sleep, yield_if_needed};
use streambus_storage::PartitionKey;
use streambus_telemetry::GroupLags;

use super::groups::GroupCoordinator;
use super::topics::ImageTopics;

/// The time between two updates.
const EVERY: Duration = Duration::from_secs(10);

/// A committed offset of a partition that exists.
struct GroupOffset {
    topic: Arc<str>,
    key: PartitionKey,
    offset: i64,
}

/// The starts and ends of partitions. They outlast a leader, so lag does not fall in an outage.
#[derive(Default)]
struct KnownRanges {
    /// Of the previous update. What no group asks for again is forgotten.
    before: BTreeMap<PartitionKey, (i64, i64)>,
    now: BTreeMap<PartitionKey, (i64, i64)>,
}

impl KnownRanges {
    /// Takes what a leader has answered, and fills in the rest.
    fn update(
        &mut self,
        key: PartitionKey,
        start: Option<i64>,
        end: Option<i64>,
    ) -> Option<(i64, i64)> {
        let known = self.now.get(&key).or_else(|| self.before.get(&key));
        let (known_start, known_end) = known.copied().unzip();
        let range = (start.or(known_start).unwrap_or(0), end.or(known_end)?);
        self.now.insert(key, range);
        Some(range)
    }
}

impl GroupCoordinator {
    /// Updates the lag of at most `groups_max` groups of this core, as long as the core runs.
    /// It asks for the starts of partitions only if the lag `is_shown` somewhere.
    pub async fn keep_lag(self: Rc<Self>, groups_max: usize, is_shown: bool) {
        if groups_max == 0 && !is_shown {
            return;
        }
        let mut ranges = KnownRanges::default();
        loop {
            sleep(EVERY).await;
            let lags = self.lags(groups_max, is_shown, &mut ranges).await;
            ranges.before = std::mem::take(&mut ranges.now);
            self.shard.metrics().groups.show(lags);
        }
    }

    /// Records wait for a share group also in partitions that no member has fetched yet.
    fn add_unbegun(&self, groups: &Groups, group: &str, offsets: &mut Vec<GroupOffset>) {
        self.shard.image(|image| {
            let is_earliest =
                ShareOptions::of(image.group_configs(group)).reset == OffsetReset::Earliest;
            let topics = ImageTopics::new(image, group);
            let unbegun = groups.unbegun_positions(group, &topics, is_earliest);
            if !unbegun.is_empty() {
                offsets.extend(existing(unbegun.into_iter(), &self.shard.image));
                offsets.sort_by_key(|one| one.key);
            }
        });
    }

    async fn lags(&self, groups_max: usize, is_shown: bool, ranges: &mut KnownRanges) -> GroupLags {
        let mut lags = GroupLags::default();
        let mut groups_left = groups_max;
        for runtime in self.runtimes_in_order() {
            let mut last: Option<Rc<str>> = None;
            loop {
                let next = runtime.look(|rules| {
                    let (group, positions) = rules.groups.next_progress(last.as_deref())?;
                    let (_, _, members) = rules.groups.summaries(last.as_deref()).next()?;
                    let mut offsets = existing(positions, &self.shard.image);
                    self.add_unbegun(&rules.groups, group, &mut offsets);
                    Some((Rc::clone(group), members, offsets))
                });
                // A partition of the offsets topic that is still loading shows no groups.
                let Ok(Some((group, members, committed))) = next else {
                    break;
                };
                // Metrics need no login, so they name no group of a tenant.
                if streambus_proto::tenant::split_marked(&group).is_none() && !committed.is_empty()
                {
                    if groups_left == 0 {
                        lags.cut();
                        return lags;
                    }
                    let (found, unmeasured) =
                        measure(&committed, &self.shard.messenger, is_shown, ranges).await;
                    lags.begin(&group);
                    lags.set_unmeasured(unmeasured);
                    if is_shown && members > 0 {
                        let others = without_commit(&committed, &self.shard.image);
                        for (_, records) in measure(&others, &self.shard.messenger, true, ranges)
                            .await
                            .0
                        {
                            lags.add_uncommitted(records);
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
fn existing<'a>(
    positions: impl Iterator<Item = Position<'a>>,
    image: &CoreImage,
) -> Vec<GroupOffset> {
    image.with(|image| {
        // Offsets of the same topic follow each other, so its name is looked up once.
        let mut topic: Option<(Arc<str>, _)> = None;
        let committed = positions.filter_map(|position| {
            if topic
                .as_ref()
                .is_none_or(|(name, _)| **name != *position.topic)
            {
                // The lag in a view counts the offsets of its base.
                let id = image.topic_or_view(position.topic)?.base.id;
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
fn without_commit(committed: &[GroupOffset], image: &CoreImage) -> Vec<GroupOffset> {
    let mut others = Vec::new();
    for of_topic in committed.chunk_by(|one, next| one.topic == next.topic) {
        let GroupOffset { topic, key, .. } = &of_topic[0];
        let count = image.with(|image| {
            image
                .topic_by_id(key.topic)
                .map_or(0, |it| it.partitions.len())
        });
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

/// The lag of each partition with a known end, and the number of those without an answer.
async fn measure<'a>(
    committed: &'a [GroupOffset],
    messenger: &Messenger,
    asks_starts: bool,
    ranges: &mut KnownRanges,
) -> (Vec<(&'a GroupOffset, u64)>, u64) {
    let keys: Vec<PartitionKey> = committed.iter().map(|one| one.key).collect();
    let ends = remote::high_watermarks(messenger, &keys).await;
    let unmeasured = ends.iter().filter(|end| end.is_none()).count() as u64;
    let ends = committed.iter().zip(ends);
    let behind = ends
        .clone()
        .filter(|(one, end)| asks_starts && end.is_some_and(|end| one.offset < end.0));
    let starts = remote_asks::log_starts(messenger, behind.map(|(one, _)| one.key).collect()).await;
    let lags = ends.filter_map(|(one, end)| {
        let (start, end) =
            ranges.update(one.key, starts.get(&one.key).copied(), end.map(|end| end.0))?;
        // Deleted records can't be read.
        let next = one.offset.max(start);
        Some((one, u64::try_from(end.saturating_sub(next)).unwrap_or(0)))
    });
    (lags.collect(), unmeasured)
}
