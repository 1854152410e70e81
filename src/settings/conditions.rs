//! The topic setting `append.conditions`.
//!
//! It has no default in the file or for the cluster, because copies of records carry its headers
//! into other topics. Kafka does not have it, so a topic lists it only if it sets it.

use streambus_proto::conditions::{APPEND_CONDITIONS, ConditionMode};

use crate::layers::ConfigMap;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

pub(crate) const SETTINGS: &[Setting] = &[Setting {
    file: None,
    kind: Kind::String,
    bound: Bound::OneOf(&["off", "optional", "required"]),
    preset: Preset::Text("off"),
    scope: Scope::Topic(APPEND_CONDITIONS, &[]),
    effect: Effect::Tested("the_setting_decides_which_records_are_checked"),
    description: "Whether a record with the header streambus-at or streambus-next is written only at that offset. With required, each record needs one of them.",
}];

/// The mode of a topic with these settings of its own.
pub fn mode(own: &ConfigMap) -> ConditionMode {
    ConditionMode::of(own.get(APPEND_CONDITIONS).map(String::as_str))
}
