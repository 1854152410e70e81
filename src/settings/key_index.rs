//! The topic setting `key.index`.
//!
//! It has no default in the file or for the cluster, because it costs each topic a second write of
//! its records. Kafka does not have it, so a topic lists it only if it sets it.

use crate::layers::ConfigMap;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting, caching};

/// The name of the setting.
pub const KEY_INDEX: &str = "key.index";

pub(crate) const SETTINGS: &[Setting] = &[Setting {
    file: None,
    kind: Kind::Boolean,
    bound: Bound::Any,
    preset: Preset::Text("false"),
    scope: Scope::Topic(KEY_INDEX, &[]),
    effect: Effect::Tested("a_topic_with_its_history_needs_the_key_index"),
    description: "Whether the topic's keys are indexed without compaction, so that clients can ask for the latest record of a key. Its records are then always written twice. A compacted topic has the index anyway. It needs cluster version 6.",
}];

/// Whether a topic with these settings of its own asks for the index.
pub fn is_on(own: &ConfigMap) -> bool {
    own.get(KEY_INDEX).is_some_and(|it| caching::is_on(it))
}
