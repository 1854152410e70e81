//! The default replication factor and the default `min.insync.replicas` of a topic.

use streambus_planted as planted;
use streambus_settings::caching::{self, CachingMode};
use streambus_settings::layers::ConfigMap;
use streambus_settings::topics::{DEFAULT_REPLICATION_FACTOR, TopicSettings, TopicsConfig};

use super::command::Refusal;
use super::eligible;
use super::image::{ConfigScope, Image, Topic};
use super::versions::SIXTH_VERSION;
use super::view::NodeFile;

/// With this many replicas and two of them in sync, a topic takes records while any one node is
/// down, and no record depends on one disk.
const SAFE_REPLICAS: usize = 3;
const SAFE_IN_SYNC: u32 = 2;

impl Image {
    /// How the replicas of a partition may acknowledge batches before they are synced
    /// (`write.caching`). Only a `min.insync.replicas` in the metadata counts, because only that
    /// value keeps a second replica eligible.
    pub fn may_cache(&self, topic: &Topic, index: i32) -> Option<CachingMode> {
        let mode = caching::mode(&topic.configs)?;
        if planted::on("cache-on-one-replica") {
            return Some(mode);
        }
        if topic.partition(index).is_some_and(|it| it.slack.is_some()) {
            return None;
        }
        let replicas = self.settled_replicas(topic.id, index);
        let obstacle = mode.obstacle(&topic.name, replicas, eligible::in_sync_min_of(self, topic));
        obstacle.is_none().then_some(mode)
    }

    /// The replication factor of a new topic if `default.replication.factor` is not set. Fenced
    /// nodes count, so that a topic which is created during a restart is as safe as the others.
    pub fn usual_replication_factor(&self) -> usize {
        self.nodes().len().clamp(1, SAFE_REPLICAS)
    }
}

/// Checks a topic that sets `write.caching`.
pub(super) fn check_caching(image: &Image, configs: &ConfigMap) -> Result<(), Refusal> {
    if caching::mode(configs) == Some(CachingMode::Local) {
        image.require_version(SIXTH_VERSION)?;
    }
    Ok(())
}

/// The node's own `min.insync.replicas`, if it is above the cluster's. A topic with `write.caching`
/// needs that value in the metadata: see [`Image::may_cache`].
pub(super) fn caching_in_sync_min(image: &Image, file: &NodeFile) -> Option<u32> {
    let inherited = TopicSettings::resolve(&file.layers(image), &ConfigMap::new());
    let least = inherited.min_insync_replicas;
    let is_of_node = least > eligible::cluster_minimum(image).unwrap_or(1);
    is_of_node.then(|| u32::try_from(least).unwrap_or(u32::MAX))
}

/// The replication factor of a new topic whose creator names none.
pub(super) fn default_factor(image: &Image, file: &NodeFile) -> usize {
    if !file.settings.contains_key(DEFAULT_REPLICATION_FACTOR) {
        return image.usual_replication_factor();
    }
    let topics: TopicsConfig = file.layers(image).resolve();
    usize::try_from(topics.default_replication_factor).expect("bounded by the settings")
}

/// The default `min.insync.replicas` of a topic with this many replicas. There is none if an
/// operator has chosen less for a node.
pub(super) fn safe_in_sync_min(image: &Image, file: &NodeFile, replicas: usize) -> Option<u32> {
    let of_file = (ConfigScope::Node(file.node), &*file.settings);
    let mut sources = image.broker_config_scopes().chain([of_file]);
    let is_ruled_out =
        sources.any(
            |(scope, configs)| match eligible::configured_minimum(configs) {
                None => false,
                // As the topic's own value, the default would hide the operator's.
                Some(_) if image.version() < SIXTH_VERSION => true,
                Some(chosen) => scope != ConfigScope::Cluster && chosen < SAFE_IN_SYNC as usize,
            },
        );
    (replicas >= SAFE_REPLICAS && !is_ruled_out).then_some(SAFE_IN_SYNC)
}

#[cfg(test)]
mod tests {
    use streambus_settings::topics::IN_SYNC_MIN;

    use super::*;
    use crate::NodeId;
    use crate::test_cluster::{TestCluster, auto};

    #[test]
    fn a_topic_without_settings_survives_the_loss_of_a_node() {
        // Each row: the nodes, the file, the factor that the client names, the topic's settings,
        // and the replicas and `min.insync.replicas` of the topic.
        let factor = DEFAULT_REPLICATION_FACTOR;
        let least = IN_SYNC_MIN;
        for (nodes, file, asked, own, expected) in [
            (1, None, -1, None, (1, 1)),
            (2, None, -1, None, (2, 1)),
            (3, None, -1, None, (3, 2)),
            (5, None, -1, None, (3, 2)),
            (5, None, 5, None, (5, 2)),
            (3, None, 2, None, (2, 1)),
            (3, Some((factor, "1")), -1, None, (1, 1)),
            (5, Some((factor, "4")), -1, None, (4, 2)),
            (3, Some((least, "1")), -1, None, (3, 1)),
            (3, Some((least, "3")), -1, None, (3, 3)),
            (3, None, -1, Some((least, "1")), (3, 1)),
        ] {
            let mut cluster = TestCluster::new(5, nodes, file.as_slice());
            if nodes > 1 {
                cluster.fence(1, true);
            }
            cluster.create(auto(asked), own.as_slice()).unwrap();
            let found = (cluster.place().replicas.len(), cluster.in_sync_min());
            assert_eq!(found, expected, "{nodes} {file:?} {asked} {own:?}");
        }
    }

    #[test]
    fn a_value_that_was_set_at_run_time_is_kept() {
        for scope in [ConfigScope::Cluster, ConfigScope::Node(NodeId(1))] {
            let mut cluster = TestCluster::new(5, 3, &[]);
            cluster.set(scope, &[(IN_SYNC_MIN, "1")]);
            cluster.create(auto(3), &[]).unwrap();
            assert_eq!(cluster.in_sync_min(), 1, "{scope:?}");
        }
    }
}
