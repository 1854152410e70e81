//! Decides which replicas outside of an ISR may lead its partition (KIP-966).
//!
//! While fewer replicas are in sync than `min.insync.replicas` asks for, nothing is committed. So a
//! replica that leaves the ISR at that time has all committed records. That replica may lead if no
//! replica of the ISR is in service. For example, with `min.insync.replicas=2`:
//!
//! 1. The ISR is A, B and C. C leaves and is not eligible, because A and B commit without it.
//! 2. B leaves and is eligible, because A alone commits nothing.
//! 3. A is fenced. B may lead, and no committed record is lost.
//!
//! Only a minimum in the metadata counts here: the topic's own, the cluster's, or the topic's safe
//! default. The configuration files of nodes may have other values. A leader may require more
//! replicas, but never fewer: see [`crate::NodeView::topic_settings`].

use std::collections::BTreeSet;

use streambus_proto::partition::PartitionKey;
use streambus_settings::layers::ConfigMap;
use streambus_settings::quorum::COMMIT_QUORUM;
pub(super) use streambus_settings::topics::IN_SYNC_MIN;

use super::delta::Change;
use super::image::{ConfigScope, Image, PartitionPlace, Topic};
use super::majority::is_asked_for_internal;
use super::places;

/// Clears the eligible replicas wherever records may be committed without them after `changes`.
///
/// That concerns a changed partition with enough in-sync replicas, and each partition of a topic
/// whose `min.insync.replicas` or commit quorum changes.
pub(super) fn clear_outdated(image: &Image, mut changes: Vec<Change>) -> Vec<Change> {
    let mut changed_partitions = BTreeSet::new();
    let mut reconfigured_topics = Vec::new();
    for change in &changes {
        if let Change::TopicConfigsSet { id, configs } = change
            && let Some(topic) = image.topic_by_id(*id)
        {
            let defaults = image.safe_defaults_after(*id, &changes);
            let is_other_minimum = defaults.in_sync_min(configs, cluster_minimum(image))
                != in_sync_min_of(image, topic);
            if is_other_minimum || configs.get(COMMIT_QUORUM) != topic.configs.get(COMMIT_QUORUM) {
                reconfigured_topics.push(topic);
            }
        }
    }
    for change in &mut changes {
        match change {
            Change::PartitionChanged { id, index, place } => {
                let key = PartitionKey {
                    topic: *id,
                    index: *index,
                };
                if may_clear(place) && !is_under_min_isr(image, key, place) {
                    place.eligible_leaders.clear();
                }
                changed_partitions.insert((*id, *index));
            }
            Change::BrokerConfigsSet {
                scope: ConfigScope::Cluster,
                configs,
            } => {
                let before = image.broker_configs(ConfigScope::Cluster);
                let old_minimum = cluster_minimum(image);
                let new_minimum = configured_minimum(configs);
                let is_other_minimum = |topic: &Topic| {
                    let defaults = image.safe_defaults(topic.id);
                    defaults.in_sync_min(&topic.configs, old_minimum)
                        != defaults.in_sync_min(&topic.configs, new_minimum)
                };
                let is_other_quorum =
                    is_asked_for_internal(configs) != before.is_some_and(is_asked_for_internal);
                reconfigured_topics.extend(image.topics().filter(|topic| {
                    is_other_minimum(topic) || (is_other_quorum && topic.is_internal())
                }));
            }
            _ => {}
        }
    }
    let places = reconfigured_topics
        .into_iter()
        .flat_map(|topic| places::of(topic));
    for (topic, index, place) in places {
        if may_clear(place) && !changed_partitions.contains(&(topic.id, index)) {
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

/// Whether the place has eligible replicas that the controller may clear. With slack, an election
/// may need those replicas, so only the leader removes them.
fn may_clear(place: &PartitionPlace) -> bool {
    !place.eligible_leaders.is_empty() && place.slack.is_none()
}

/// Whether nothing can be committed in the partition until more replicas are in sync.
pub(super) fn is_under_min_isr(image: &Image, key: PartitionKey, place: &PartitionPlace) -> bool {
    let Some(topic) = image.topic_by_id(key.topic) else {
        return false;
    };
    let least = in_sync_min_of(image, topic).min(image.settled_replicas(key.topic, key.index));
    let least = least.max(image.majority(topic, key.index).unwrap_or(0));
    // The number of replicas bounds the minimum, and the end of a reassignment may lower it.
    place.in_sync.len() < least.min(place.replicas.len())
}

/// The lowest `min.insync.replicas` that any leader of the topic enforces.
pub(super) fn in_sync_min_of(image: &Image, topic: &Topic) -> usize {
    let defaults = image.safe_defaults(topic.id);
    defaults.in_sync_min(&topic.configs, cluster_minimum(image))
}

/// The `min.insync.replicas` that was set for the whole cluster.
pub(super) fn cluster_minimum(image: &Image) -> Option<usize> {
    configured_minimum(image.broker_configs(ConfigScope::Cluster)?)
}

/// The `min.insync.replicas` among these settings.
pub(super) fn configured_minimum(configs: &ConfigMap) -> Option<usize> {
    configs.get(IN_SYNC_MIN)?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;
    use crate::test_cluster::{TestCluster, auto};

    /// Node 0 is alone in the ISR. Node 1 has left it last.
    fn after_two_failures(mut cluster: TestCluster, own: &[(&str, &str)]) -> TestCluster {
        cluster.create(auto(3), own).unwrap();
        cluster.fence(2, true);
        cluster.fence(1, true);
        cluster
    }

    #[test]
    fn only_a_minimum_that_every_leader_uses_makes_replicas_eligible() {
        // Each row: who has the value 2, and whether node 1 is eligible.
        let two = [(IN_SYNC_MIN, "2")];
        for (scope, is_eligible) in [
            (Some(ConfigScope::Cluster), true),
            (Some(ConfigScope::Node(NodeId(0))), false),
            (None, false),
        ] {
            let file = if scope.is_none() { &two[..] } else { &[] };
            let mut cluster = TestCluster::new(5, 3, file);
            if let Some(scope) = scope {
                cluster.set(scope, &two);
            }
            let cluster = after_two_failures(cluster, &[]);
            let expected = is_eligible.then_some(NodeId(1));
            assert_eq!(cluster.place().eligible_leaders, expected.as_slice());
            assert_eq!(cluster.in_sync_min(), 2);
        }
    }

    #[test]
    fn another_value_of_the_cluster_clears_the_eligible_replicas() {
        // Each row: the topic's settings, the cluster's new ones, and whether node 1 stays.
        let two = (IN_SYNC_MIN, "2");
        let other = ("log.retention.ms", "5");
        for (own, new, stays) in [
            (&[][..], &[(IN_SYNC_MIN, "1")][..], false),
            (&[], &[(IN_SYNC_MIN, "3")], false),
            (&[], &[], false),
            (&[], &[two, other], true),
            (&[two], &[], true),
        ] {
            let mut cluster = TestCluster::new(5, 3, &[]);
            cluster.set(ConfigScope::Cluster, &[two]);
            let mut cluster = after_two_failures(cluster, own);
            cluster.set(ConfigScope::Cluster, new);
            let eligible = &cluster.place().eligible_leaders;
            assert_eq!(!eligible.is_empty(), stays, "{own:?} {new:?}");
        }
    }

    #[test]
    fn a_leader_never_asks_for_fewer_replicas_than_the_controller_assumes() {
        // The cluster has 2. Each row: the node's value, the topic's settings, and the result.
        for (of_node, own, expected) in [
            ("1", &[][..], 2),
            ("1", &[("retention.ms", "5")], 2),
            ("3", &[], 3),
            ("3", &[(IN_SYNC_MIN, "1")], 1),
        ] {
            let mut cluster = TestCluster::new(5, 3, &[(IN_SYNC_MIN, "1")]);
            cluster.set(ConfigScope::Cluster, &[(IN_SYNC_MIN, "2")]);
            cluster.set(ConfigScope::Node(NodeId(0)), &[(IN_SYNC_MIN, of_node)]);
            cluster.create(auto(3), own).unwrap();
            assert_eq!(cluster.in_sync_min(), expected, "{of_node} {own:?}");
        }
    }
}
