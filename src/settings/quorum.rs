//! The topic setting `commit.quorum`.
//!
//! It has no default in the file or for the cluster: only a topic's own setting may change its
//! durability. Kafka does not have it, so a topic lists it only if it sets it.

use crate::layers::ConfigMap;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

/// The name of the setting.
pub const COMMIT_QUORUM: &str = "commit.quorum";
/// The cluster's setting for the topics of groups and transactions that have none of their own.
pub const INTERNAL_COMMIT_QUORUM: &str = "internal.topics.commit.quorum";
/// A majority of fewer replicas is all of them.
pub const REPLICAS_MIN: usize = 3;

const TOPIC: Setting = Setting {
    file: None,
    kind: Kind::String,
    bound: Bound::OneOf(&["all", "majority"]),
    preset: Preset::Text("all"),
    scope: Scope::Topic(COMMIT_QUORUM, &[]),
    effect: Effect::Tested("a_slow_follower_delays_no_commit_of_a_majority"),
    description: "Which replicas sync a record before acks=all is answered: all in-sync replicas, or a majority of all replicas and at least min.insync.replicas. It needs three replicas.",
};

pub(crate) const SETTINGS: &[Setting] = &[
    TOPIC,
    Setting {
        scope: Scope::Cluster(&[INTERNAL_COMMIT_QUORUM]),
        effect: Effect::Tested("groups_commit_on_a_majority_if_the_cluster_says_so"),
        description: "The commit.quorum of offsets, transactions and share state. It holds for the whole cluster.",
        ..TOPIC
    },
];

/// Whether a setting with this name asks for a majority. `None` if it is not set.
pub fn asks_for_majority(configs: &ConfigMap, name: &str) -> Option<bool> {
    configs.get(name).map(|value| value.trim() == "majority")
}
