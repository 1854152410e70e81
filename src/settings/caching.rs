//! The topic setting `write.caching`.
//!
//! It has no default in the file or for the cluster: only a topic's own setting may weaken its
//! durability. Kafka does not have it, so a topic lists it only if it sets it.

use streambus_proto::recovery::InternalTopic;
use streambus_proto::tenant;

use crate::layers::ConfigMap;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

/// The name of the setting.
pub const WRITE_CACHING: &str = "write.caching";

pub(crate) const SETTINGS: &[Setting] = &[Setting {
    file: None,
    kind: Kind::Boolean,
    bound: Bound::Any,
    preset: Preset::Text("false"),
    scope: Scope::Topic(WRITE_CACHING, &[]),
    effect: Effect::Tested("one_power_failure_loses_no_cached_record"),
    description: "Whether acks=all is answered once all in-sync replicas have a batch in memory. If they all fail at once, the last records may be lost.",
}];

/// Whether a value turns the setting on.
pub fn is_on(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Whether a topic with these settings of its own asks for caching.
pub fn is_asked(own: &ConfigMap) -> bool {
    own.get(WRITE_CACHING).is_some_and(|value| is_on(value))
}

/// Why a topic syncs before it acknowledges, although it asks for caching.
pub fn obstacle(topic: &str, replicas: usize, in_sync_min: usize) -> Option<&'static str> {
    let name = tenant::split(topic).map_or(topic, |(_, own)| own);
    if InternalTopic::ALL.iter().any(|one| one.name() == name) {
        Some("the topic is internal")
    } else if replicas < 2 {
        Some("the topic has one replica")
    } else if in_sync_min < 2 {
        Some("min.insync.replicas is below 2")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_of_users_that_need_two_replicas_cache() {
        assert_eq!(obstacle("ticks", 2, 2), None);
        for (topic, replicas, least) in [
            ("ticks", 1, 2),
            ("ticks", 3, 1),
            ("__consumer_offsets", 3, 2),
            ("__transaction_state", 3, 2),
            ("_schemas", 3, 2),
        ] {
            assert!(obstacle(topic, replicas, least).is_some(), "{topic}");
        }
    }
}
