//! Decides which replicas outside of an ISR may lead its partition (KIP-966).
//!
//! While fewer replicas are in sync than `min.insync.replicas` asks for, nothing is committed. So a
//! replica that leaves the set at that time has all committed records. It may lead if no replica in
//! the set is in service.
//!
//! Only the topic's own setting counts here. Nodes may have different defaults in their files.

use std::collections::BTreeSet;

use streambus_proto::ids::TopicId;
use streambus_settings::layers::ConfigMap;

use super::delta::Change;
use super::image::{Image, PartitionPlace};
use super::places;

/// The setting that says how many replicas must be in sync.
pub(super) const IN_SYNC_MIN: &str = "min.insync.replicas";

/// Removes replicas from the eligible ones of changed partitions if records may be committed
/// without them from now on.
pub(super) fn bounded(image: &Image, mut changes: Vec<Change>) -> Vec<Change> {
    let mut touched = BTreeSet::new();
    let mut other_minimum = Vec::new();
    for change in &mut changes {
        match change {
            Change::PartitionChanged { id, index, place } => {
                if !place.eligible_leaders.is_empty() && !waits(image, (*id, *index), place) {
                    place.eligible_leaders.clear();
                }
                touched.insert((*id, *index));
            }
            Change::TopicConfigsSet { id, configs } => {
                let topic = image.topic_by_id(*id);
                let before = topic.and_then(|topic| topic.configs.get(IN_SYNC_MIN));
                if configs.get(IN_SYNC_MIN) != before {
                    other_minimum.extend(topic);
                }
            }
            _ => {}
        }
    }
    let places = { other_minimum.into_iter() }.flat_map(|topic| places::of(topic));
    for (topic, index, place) in places {
        if !place.eligible_leaders.is_empty() && !touched.contains(&(topic.id, index)) {
            changes.push(Change::PartitionChanged {
                id: topic.id,
                index,
                place: PartitionPlace {
                    partition_epoch: place.partition_epoch + 1,
                    eligible_leaders: Vec::new(),
                    ..place.clone()
                },
            });
        }
    }
    changes
}

/// Whether nothing can be committed in the partition until more replicas are in sync.
fn waits(image: &Image, (id, index): (TopicId, i32), place: &PartitionPlace) -> bool {
    let Some(topic) = image.topic_by_id(id) else {
        return false;
    };
    let least = minimum(&topic.configs).min(image.settled_replicas(id, index));
    // The number of replicas bounds the minimum, and the end of a reassignment may lower it.
    place.in_sync.len() < least.min(place.replicas.len())
}

/// A topic's own `min.insync.replicas`.
pub(super) fn minimum(configs: &ConfigMap) -> usize {
    let value = configs.get(IN_SYNC_MIN);
    value.and_then(|value| value.parse().ok()).unwrap_or(1)
}
