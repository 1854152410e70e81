//! The head of each tiered partition: which of its records are in the store. An upload counts only
//! once a head names its manifest.

use std::collections::{BTreeMap, BTreeSet};

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::PartitionKey;

use super::mirror_steps::{MirrorStep, with_epoch};
use super::tier_folders::retire;
use crate::derived::AsPlain;
use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// The head of one partition. A tiered partition without a record has the default, which is empty.
/// Each core holds all heads, so a head has a fixed size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TierHead {
    /// The generation of the manifest. 0 if there is none.
    pub generation: u64,
    /// The random part of the manifest's name.
    pub manifest: u64,
    /// The first generation of the present history. Earlier manifests may have other records at
    /// the same offsets.
    pub first_generation: u64,
    /// Records before this offset are deleted in both tiers. The start may be after `end`.
    #[rkyv(with = AsPlain)]
    pub start: Offset,
    /// The offset after the uploaded records.
    #[rkyv(with = AsPlain)]
    pub end: Offset,
    /// The leader epoch of the record before the end, if there is one.
    #[rkyv(with = AsPlain)]
    pub last_epoch: Option<LeaderEpoch>,
    /// The bytes of the batches in the manifest.
    pub bytes: u64,
    /// The largest timestamp of those batches.
    pub max_timestamp: i64,
    /// The time from which retention counts the age of the newest of those batches.
    pub newest_ms: i64,
}

impl Record for TierHead {
    type Key = PartitionKey;
}

impl TierHead {
    /// Whether the store has no record of the log.
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// The start of the whole log, for a replica that starts at `local_start`.
    pub fn log_start(&self, local_start: Offset) -> Offset {
        if self.is_empty() {
            self.start.max(local_start)
        } else {
            self.start
        }
    }

    /// The offset before which every record is uploaded or deleted.
    pub fn settled_end(&self) -> Offset {
        self.start.max(self.end)
    }

    /// The bytes in the store that count towards the size of the log.
    pub fn live_bytes(&self) -> u64 {
        if self.is_empty() { 0 } else { self.bytes }
    }

    pub(super) fn keys_of(image: &Image, topic: TopicId) -> impl Iterator<Item = PartitionKey> {
        let [first, last] = [0, i32::MAX].map(|index| PartitionKey { topic, index });
        image
            .table::<TierHead>()
            .range(first..=last)
            .map(|(key, _)| *key)
    }
}

impl Image {
    /// The head of a partition. An untiered partition has an empty head.
    pub fn tier_head(&self, key: PartitionKey) -> TierHead {
        self.table::<TierHead>()
            .get(&key)
            .copied()
            .unwrap_or_default()
    }
}

/// A change of a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum HeadChange {
    /// Moves the log start forward. That needs no access to the store, and may overtake an upload.
    Trim(#[rkyv(with = AsPlain)] Offset),
    /// The manifest of the next generation continues the last one.
    Extend(TierHead),
    /// The manifest of the next generation ends earlier, for a failback. The replicas truncate
    /// their logs at its end.
    Cut(TierHead),
    /// The store has a later manifest than the head names, because the metadata are an older copy.
    Adopt(TierHead),
}

impl HeadChange {
    /// Reports that no replica needs the store any more, after tiering was turned off. This is
    /// encoded as generation 0, which no manifest has, so earlier releases ignore it.
    pub fn release() -> HeadChange {
        HeadChange::Extend(TierHead::default())
    }

    /// As [`Self::applied`], for a topic whose tiering is turned off. A release empties the head,
    /// and an upload does not fill an empty head again.
    fn applied_while_leaving(self, old: TierHead, is_cutting: bool) -> Option<TierHead> {
        let new = match self.applied(old, is_cutting) {
            None if self == HeadChange::release() && !is_cutting => old,
            Some(new) if old.is_empty() && matches!(self, HeadChange::Extend(_)) => new,
            other => return other,
        };
        Some(TierHead {
            end: new.end.min(new.start),
            last_epoch: None,
            ..new
        })
    }

    /// The head after this change. `None` if the change cannot follow `old`.
    fn applied(self, old: TierHead, is_cutting: bool) -> Option<TierHead> {
        let follows = |new: &TierHead| new.generation == old.generation + 1;
        let (new, start, first_generation) = match self {
            HeadChange::Trim(start) if start > old.start && !is_cutting => {
                (old, start, old.first_generation)
            }
            HeadChange::Extend(new) if follows(&new) && new.end >= old.end && !is_cutting => {
                (new, new.start.max(old.start), old.first_generation)
            }
            HeadChange::Cut(new) if follows(&new) && is_cutting => (new, new.start, new.generation),
            HeadChange::Adopt(new) if new.generation > old.generation => {
                (new, new.start.max(old.start), new.generation)
            }
            _ => return None,
        };
        Some(TierHead {
            first_generation,
            start,
            ..new
        })
    }
}

/// A change that a leader asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct HeadRequest {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// The era of the topic: see [`super::TierFolder`].
    pub era: u64,
    /// The epoch of the leader. In any other leader epoch, the request is ignored.
    #[rkyv(with = AsPlain)]
    pub leader_epoch: LeaderEpoch,
    /// The change.
    pub change: HeadChange,
}

/// Changes heads. A request that cannot follow its head is ignored, which the leader notices in the
/// metadata.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ChangeTierHeads(pub Vec<HeadRequest>);

impl Decide for ChangeTierHeads {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let mut heads = BTreeMap::new();
        let mut side_effects = BTreeMap::new();
        // The folders of topics whose tiering is turned off, as topic and era.
        let mut leaving = BTreeSet::new();
        for &HeadRequest {
            key,
            era,
            mut leader_epoch,
            change,
        } in &self.0
        {
            let Some(place) = image
                .place(key)
                .filter(|_| image.tier_era(key.topic) == Some(era))
            else {
                continue;
            };
            if planted::on("tier-trusts-an-old-leader") {
                leader_epoch = place.leader_epoch;
            }
            let old = heads
                .get(&key)
                .copied()
                .unwrap_or_else(|| image.tier_head(key));
            let is_cutting = matches!(MirrorStep::of(image, key), Some(MirrorStep::Cutting(_)));
            let new = if image.is_leaving_tier(key.topic) {
                leaving.insert((key.topic, era));
                change.applied_while_leaving(old, is_cutting)
            } else {
                change.applied(old, is_cutting)
            };
            let Some(new) = new.filter(|_| place.leader_epoch == leader_epoch) else {
                continue;
            };
            heads.insert(key, new);
            match change {
                HeadChange::Cut(_) => {
                    let step = MirrorStep::Cutting(new.end);
                    side_effects.insert(key, Change::put((key.topic, key.index), step));
                }
                // New records need a leader epoch above those in the store, and followers must
                // compare their logs again.
                HeadChange::Adopt(_) => {
                    let last = new.last_epoch.unwrap_or(leader_epoch).max(leader_epoch);
                    let next = LeaderEpoch(last.0.saturating_add(1));
                    side_effects.insert(key, with_epoch(key, place, next));
                }
                HeadChange::Trim(_) | HeadChange::Extend(_) => {}
            }
        }
        // A folder is retired once all heads of its topic are empty. That removes the heads too.
        let head_of = |key| heads.get(&key).copied().unwrap_or(image.tier_head(key));
        leaving.retain(|(topic, _)| {
            let changed = heads.keys().copied().filter(|key| key.topic == *topic);
            let mut keys = TierHead::keys_of(image, *topic).chain(changed);
            keys.all(|key| head_of(key).is_empty())
        });
        heads.retain(|key, _| leaving.iter().all(|(topic, _)| *topic != key.topic));
        let retired = leaving
            .iter()
            .flat_map(|&(topic, era)| retire(image, topic, era));
        let heads = heads.into_iter().map(|(key, head)| Change::put(key, head));
        Ok(heads
            .chain(side_effects.into_values())
            .chain(retired)
            .collect())
    }
}

#[cfg(test)]
mod tests;
