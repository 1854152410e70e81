//! Defaults of one topic that are stricter than those of the cluster.
//!
//! Tools that apply a declared topic remove each setting of the topic that the declaration lacks.
//! So these values are kept apart from [`Topic::configs`]. The controller chooses a value when a
//! topic is created without the setting, and when the setting is removed. No other change of the
//! topic alters the value, so a topic of an earlier release keeps its effective settings.
//!
//! Before cluster version 6, nodes of release 0.5 must see these values too. The controller then
//! stores them as the topic's own, and puts them back when a client removes them.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_settings::caching::{self, CachingMode};
use streambus_settings::conditions;
use streambus_settings::layers::{ConfigMap, Layers};
use streambus_settings::topics::{IN_SYNC_MIN, RETENTION_MS, TopicSettings, UNCLEAN_ELECTION};

use crate::eligible::configured_minimum;
use crate::reassignments::planned_replicas;
use crate::{Change, Image, NodeFile, Record, SIXTH_VERSION, Topic, replication, tenant_limits};

/// The safe defaults of one topic. A topic without a record has none. Each change of a record comes
/// with a [`Change::TopicCreated`] or a [`Change::TopicConfigsSet`], so that cores resolve the
/// topic's settings again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SafeDefaults {
    /// The lowest `min.insync.replicas`, used while the cluster has no value.
    in_sync_min: Option<u32>,
    /// The lowest `min.insync.replicas` of a topic with `write.caching`. The value was copied from
    /// one node's settings, so that all nodes enforce it.
    caching_in_sync_min: Option<u32>,
    /// The longest `retention.ms`, from the tenant's quota.
    retention_ms: Option<u64>,
}

impl Record for SafeDefaults {
    type Key = TopicId;

    fn of_topic(id: TopicId) -> Option<RangeInclusive<TopicId>> {
        Some(id..=id)
    }
}

impl Image {
    /// The safe defaults of a topic.
    pub fn safe_defaults(&self, id: TopicId) -> SafeDefaults {
        let record = self.table::<SafeDefaults>().get(&id);
        record.copied().unwrap_or_default()
    }

    /// The effective settings of a topic, on a node with these sources.
    pub fn resolve_topic(&self, layers: &Layers<'_>, topic: &Topic) -> TopicSettings {
        self.safe_defaults(topic.id).resolve(layers, &topic.configs)
    }

    /// The safe defaults that a topic has after these changes.
    pub fn safe_defaults_after(&self, id: TopicId, changes: &[Change]) -> SafeDefaults {
        let mut edits = changes.iter().filter_map(Change::edit::<SafeDefaults>);
        match edits.rfind(|edit| edit.key == id) {
            Some(edit) => edit.record.unwrap_or_default(),
            None => self.safe_defaults(id),
        }
    }
}

impl SafeDefaults {
    /// The effective settings of a topic with these defaults, and these settings of its own.
    pub fn resolve(self, layers: &Layers<'_>, own: &ConfigMap) -> TopicSettings {
        let mut settings = TopicSettings::resolve(layers, own);
        let of_cluster = layers.cluster.and_then(configured_minimum);
        // A node's value counts only if it is higher. The controller relies on the minimum in the
        // metadata when it keeps replicas eligible.
        let least = self.in_sync_min(own, of_cluster);
        settings.min_insync_replicas = settings.min_insync_replicas.max(least);
        let longest = self.retention_ms.and_then(|ms| i64::try_from(ms).ok());
        if let Some(longest) = longest.filter(|_| !own.contains_key(RETENTION_MS))
            && !(0..=longest).contains(&settings.retention_ms)
        {
            settings.retention_ms = longest;
        }
        settings.unclean_leader_election_enable &= !conditions::mode(own).is_on();
        settings
    }

    /// The `min.insync.replicas` that follows from the metadata alone.
    pub(crate) fn in_sync_min(self, own: &ConfigMap, of_cluster: Option<usize>) -> usize {
        let safe = self.in_sync_min.map(|count| count as usize);
        let for_caching = self.caching_in_sync_min.map(|count| count as usize);
        let inherited = of_cluster.or(safe).max(for_caching);
        configured_minimum(own).or(inherited).unwrap_or(1)
    }

    /// The settings whose safe defaults differ from what the topic would inherit from the node and
    /// the cluster.
    pub fn overrides(self, layers: &Layers<'_>, own: &ConfigMap) -> ConfigMap {
        let inherited = SafeDefaults::default().resolve(layers, &ConfigMap::new());
        let safe = self.resolve(layers, &without_safe_settings(own));
        let mut values = ConfigMap::new();
        if safe.min_insync_replicas != inherited.min_insync_replicas {
            values.insert(IN_SYNC_MIN.to_owned(), safe.min_insync_replicas.to_string());
        }
        if safe.retention_ms != inherited.retention_ms {
            values.insert(RETENTION_MS.to_owned(), safe.retention_ms.to_string());
        }
        if safe.unclean_leader_election_enable != inherited.unclean_leader_election_enable {
            values.insert(UNCLEAN_ELECTION.to_owned(), false.to_string());
        }
        values
    }

    /// The defaults that a topic has, or falls back to when its own values are removed.
    pub fn fallback(image: &Image, file: &NodeFile, topic: &Topic) -> SafeDefaults {
        let own = without_safe_settings(&topic.configs);
        TopicChange::of_existing(image, topic).choose(image, file, &own)
    }

    /// Stores the values as the topic's own, as cluster versions before 6 do.
    fn store_as_own(self, own: &mut ConfigMap) {
        if let Some(count) = self.in_sync_min.max(self.caching_in_sync_min) {
            own.insert(IN_SYNC_MIN.to_owned(), count.to_string());
        }
        if let Some(ms) = self.retention_ms {
            own.insert(RETENTION_MS.to_owned(), ms.to_string());
        }
        if conditions::mode(own).is_on() {
            own.insert(UNCLEAN_ELECTION.to_owned(), false.to_string());
        }
    }

    /// Stores the defaults of a topic. Returns the change of its record, if it needs one.
    fn store(self, image: &Image, id: TopicId, own: &mut ConfigMap) -> Option<Change> {
        if image.version() < SIXTH_VERSION {
            self.store_as_own(own);
            None
        } else if self == image.safe_defaults(id) {
            None
        } else if self == SafeDefaults::default() {
            Some(Change::remove::<SafeDefaults>(id))
        } else {
            Some(Change::put(id, self))
        }
    }
}

/// A topic's own settings without those that have safe defaults.
fn without_safe_settings(own: &ConfigMap) -> ConfigMap {
    let mut rest = own.clone();
    rest.retain(|name, _| ![IN_SYNC_MIN, RETENTION_MS, UNCLEAN_ELECTION].contains(&name.as_str()));
    rest
}

/// A topic that is created, or whose settings change.
struct TopicChange<'a> {
    name: &'a str,
    /// `None` for a new topic.
    before: Option<&'a Topic>,
    replicas: usize,
}

impl<'a> TopicChange<'a> {
    fn of_existing(image: &Image, topic: &'a Topic) -> TopicChange<'a> {
        let planned = |index| planned_replicas(image, topic.id, index);
        TopicChange {
            name: &topic.name,
            before: Some(topic),
            replicas: (0..topic.partition_count()).map(planned).max().unwrap_or(0),
        }
    }

    /// The defaults of the topic once it has these settings of its own.
    fn choose(&self, image: &Image, file: &NodeFile, own: &ConfigMap) -> SafeDefaults {
        let mut chosen = SafeDefaults::default();
        // The topic before the change, if it already had no value of its own for this setting.
        let inheriting = |name| self.before.filter(|it| !it.configs.contains_key(name));
        let defaults_of = |topic: &Topic| image.safe_defaults(topic.id);
        if !own.contains_key(IN_SYNC_MIN) {
            chosen.in_sync_min = match inheriting(IN_SYNC_MIN) {
                Some(topic) => defaults_of(topic).in_sync_min,
                None => replication::safe_in_sync_min(image, file, self.replicas),
            };
            chosen.caching_in_sync_min = match inheriting(IN_SYNC_MIN) {
                _ if !caches_in_replicas(own) => None,
                Some(topic) if caches_in_replicas(&topic.configs) => {
                    defaults_of(topic).caching_in_sync_min
                }
                _ => replication::caching_in_sync_min(image, file),
            };
        }
        if !own.contains_key(RETENTION_MS) {
            let kept = inheriting(RETENTION_MS).and_then(|it| defaults_of(it).retention_ms);
            let limited =
                tenant_limits::default_retention_ms(image, file, self.name, self.before, own);
            chosen.retention_ms = kept.into_iter().chain(limited).min();
        }
        chosen
    }
}

/// Chooses the safe defaults of the topics that these changes create or alter.
pub(crate) fn follow_topics(image: &Image, changes: &mut Vec<Change>, file: &NodeFile) {
    let mut records = Vec::new();
    for change in changes.iter_mut() {
        let (id, topic, own) = match change {
            Change::TopicCreated {
                name,
                id,
                partitions,
                configs,
            } => {
                let topic = TopicChange {
                    name,
                    before: None,
                    replicas: partitions.first().map_or(0, |place| place.replicas.len()),
                };
                (*id, topic, configs)
            }
            Change::TopicConfigsSet { id, configs } => match image.topic_by_id(*id) {
                Some(topic) => (*id, TopicChange::of_existing(image, topic), configs),
                None => continue,
            },
            _ => continue,
        };
        records.extend(topic.choose(image, file, own).store(image, id, own));
    }
    changes.append(&mut records);
}

/// Gives a topic that has grown to this many replicas the `min.insync.replicas` of a new one.
pub(crate) fn follow_growth(
    image: &Image,
    file: &NodeFile,
    topic: &Topic,
    replicas: usize,
) -> Vec<Change> {
    let before = image.safe_defaults(topic.id);
    let in_sync_min = replication::safe_in_sync_min(image, file, replicas);
    if topic.configs.contains_key(IN_SYNC_MIN) || in_sync_min <= before.in_sync_min {
        return Vec::new();
    }
    let grown = SafeDefaults {
        in_sync_min,
        ..before
    };
    let id = topic.id;
    let mut configs = topic.configs.clone();
    let record = grown.store(image, id, &mut configs);
    let altered = Change::TopicConfigsSet { id, configs };
    [altered].into_iter().chain(record).collect()
}

/// Whether a topic has the kind of `write.caching` that needs a second replica in sync.
fn caches_in_replicas(own: &ConfigMap) -> bool {
    caching::mode(own) == Some(CachingMode::Replicas)
}

#[cfg(test)]
mod tests;
