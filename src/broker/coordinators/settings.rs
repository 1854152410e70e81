//! Converts the settings for the rules of groups and transactions.

use std::time::Duration;

use streambus_metadata::NodeView;
use streambus_rules::groups::assign::Assignor;
use streambus_rules::groups::{
    GroupSettings, MigrationPolicy, OwnSettings, ShareSettings, StreamsSettings,
};
use streambus_rules::transactions::TransactionSettings;

/// The settings of all groups.
pub(super) fn group_settings(image: &NodeView) -> GroupSettings {
    let groups = &image.settings().groups;
    // No group has the empty name, so these are the defaults.
    let defaults = image.group_settings("");
    GroupSettings {
        min_session_timeout: millis(groups.min_session_timeout_ms),
        max_session_timeout: millis(groups.max_session_timeout_ms),
        initial_rebalance_delay: millis(groups.initial_rebalance_delay_ms),
        max_size: count(groups.max_size),
        consumer_session_timeout: millis(defaults.consumer_session_timeout_ms),
        consumer_min_session_timeout: millis(groups.consumer_min_session_timeout_ms),
        consumer_max_session_timeout: millis(groups.consumer_max_session_timeout_ms),
        consumer_heartbeat_interval: millis(defaults.consumer_heartbeat_interval_ms),
        consumer_min_heartbeat_interval: millis(groups.consumer_min_heartbeat_interval_ms),
        consumer_max_heartbeat_interval: millis(groups.consumer_max_heartbeat_interval_ms),
        consumer_assignment_interval: millis(defaults.consumer_assignment_interval_ms),
        consumer_min_assignment_interval: millis(groups.consumer_min_assignment_interval_ms),
        consumer_max_assignment_interval: millis(groups.consumer_max_assignment_interval_ms),
        consumer_max_size: count(groups.consumer_max_size),
        consumer_assignors: { groups.consumer_assignors.0.iter() }
            .filter_map(|name| Assignor::named(name))
            .collect(),
        has_consumer_protocol: groups.coordinator_rebalance_protocols.contains("consumer"),
        consumer_migration_policy: match &*groups.consumer_migration_policy {
            "disabled" => MigrationPolicy::Disabled,
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            _ => MigrationPolicy::Bidirectional,
        },
        offset_metadata_max_bytes: count(groups.offset_metadata_max_bytes),
        offsets_retention: Duration::from_mins(1) * groups.offsets_retention_minutes.unsigned_abs(),
        offsets_retention_check_interval: Duration::from_millis(
            groups.offsets_retention_check_interval_ms.unsigned_abs(),
        ),
        share: share_settings(image, &defaults),
        streams: streams_settings(image, &defaults),
    }
}

/// The settings of one group, within the limits for all groups.
pub(super) fn own_settings(image: &NodeView, group: &str) -> OwnSettings {
    let settings = image.group_settings(group);
    let own = image.group_configs(group);
    let set = |name: &str, ms: i32| {
        let is_set = own.is_some_and(|own| own.contains_key(name));
        is_set.then(|| millis(ms))
    };
    let has = |prefix| own.is_some_and(|own| own.keys().any(|name| name.starts_with(prefix)));
    OwnSettings {
        session_timeout: set(
            "consumer.session.timeout.ms",
            settings.consumer_session_timeout_ms,
        ),
        heartbeat_interval: set(
            "consumer.heartbeat.interval.ms",
            settings.consumer_heartbeat_interval_ms,
        ),
        assignment_interval: set(
            "consumer.assignment.interval.ms",
            settings.consumer_assignment_interval_ms,
        ),
        share: has("share.").then(|| share_settings(image, &settings)),
        streams: has("streams.").then(|| StreamsSettings {
            is_interval_fixed: has("streams.heartbeat.interval.ms"),
            ..streams_settings(image, &settings)
        }),
    }
}

fn streams_settings(
    image: &NodeView,
    own: &streambus_settings::groups::GroupSettings,
) -> StreamsSettings {
    StreamsSettings {
        session_timeout: millis(own.streams_session_timeout_ms),
        heartbeat_interval: millis(own.streams_heartbeat_interval_ms),
        is_interval_fixed: false,
        assignment_interval: millis(own.streams_assignment_interval_ms),
        initial_delay: millis(own.streams_initial_rebalance_delay_ms),
        standbys: count(own.streams_num_standby_replicas),
        max_size: count(image.settings().groups.streams_max_size),
    }
}

fn share_settings(
    image: &NodeView,
    own: &streambus_settings::groups::GroupSettings,
) -> ShareSettings {
    ShareSettings {
        session_timeout: millis(own.share_session_timeout_ms),
        heartbeat_interval: millis(own.share_heartbeat_interval_ms),
        assignment_interval: millis(own.share_assignment_interval_ms),
        max_size: count(image.settings().groups.share_max_size),
    }
}

/// The settings of all transactional ids.
pub(super) fn transaction_settings(image: &NodeView) -> TransactionSettings {
    let transactions = &image.settings().transactions;
    TransactionSettings {
        max_timeout: millis(transactions.max_timeout_ms),
        id_expiration: millis(transactions.transactional_id_expiration_ms),
        wait_max: millis(transactions.completion_wait_max_ms),
        ..TransactionSettings::default()
    }
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(ms.unsigned_abs().into())
}

fn count(most: i32) -> usize {
    usize::try_from(most).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use streambus_metadata::{Change, Delta, Identity, Image, Limits, NodeFile, NodeId};
    use streambus_settings::layers::ConfigMap;

    use super::*;

    fn configs(texts: &[(&str, &str)]) -> ConfigMap {
        let texts = texts.iter();
        texts
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    /// The view of a node with these settings in its file.
    fn view(statics: &[(&str, &str)]) -> NodeView {
        let identity = Identity {
            cluster_id: "test".to_owned(),
            node: NodeId(0),
        };
        let file = NodeFile {
            node: NodeId(0),
            settings: Arc::new(configs(statics)),
            limits: Limits::default(),
        };
        NodeView::new(Image::default(), identity, file)
    }

    #[test]
    fn transactions_have_the_brokers_settings() {
        // Proves that each setting reaches the field of its name.
        let image = view(&[
            ("transaction.max.timeout.ms", "1"),
            ("transactional.id.expiration.ms", "2"),
            ("transaction.completion.wait.max.ms", "3"),
        ]);
        let expected = TransactionSettings {
            max_timeout: millis(1),
            id_expiration: millis(2),
            wait_max: millis(3),
            ..TransactionSettings::default()
        };
        assert_eq!(transaction_settings(&image), expected);
    }

    #[test]
    fn streams_groups_have_their_settings_from_version_5_on() {
        let image = view(&[
            ("group.streams.session.timeout.ms", "900"),
            ("group.streams.min.session.timeout.ms", "500"),
            ("group.streams.max.session.timeout.ms", "700"),
            ("group.streams.heartbeat.interval.ms", "1"),
            ("group.streams.min.heartbeat.interval.ms", "8"),
            ("group.streams.max.heartbeat.interval.ms", "10"),
            ("group.streams.assignment.interval.ms", "1"),
            ("group.streams.min.assignment.interval.ms", "11"),
            ("group.streams.max.assignment.interval.ms", "13"),
            ("group.streams.initial.rebalance.delay.ms", "3"),
            ("group.streams.num.standby.replicas", "5"),
            ("group.streams.max.standby.replicas", "4"),
            ("group.streams.max.size", "14"),
        ]);
        let expected = StreamsSettings {
            session_timeout: millis(700),
            heartbeat_interval: millis(8),
            is_interval_fixed: false,
            assignment_interval: millis(11),
            initial_delay: millis(3),
            standbys: 4,
            max_size: 14,
        };
        assert_eq!(group_settings(&image).streams, expected);
    }

    #[test]
    fn groups_have_the_brokers_settings() {
        // Proves that each setting reaches the field of its name, and that the settings of one
        // group stay within the limits.
        let mut image = view(&[
            ("group.min.session.timeout.ms", "1"),
            ("group.max.session.timeout.ms", "2000"),
            ("group.initial.rebalance.delay.ms", "3"),
            ("group.max.size", "4"),
            ("group.coordinator.rebalance.protocols", "classic"),
            ("group.consumer.session.timeout.ms", "600"),
            ("group.consumer.min.session.timeout.ms", "500"),
            ("group.consumer.max.session.timeout.ms", "700"),
            ("group.consumer.heartbeat.interval.ms", "9"),
            ("group.consumer.min.heartbeat.interval.ms", "8"),
            ("group.consumer.max.heartbeat.interval.ms", "10"),
            ("group.consumer.assignment.interval.ms", "12"),
            ("group.consumer.min.assignment.interval.ms", "11"),
            ("group.consumer.max.assignment.interval.ms", "13"),
            ("group.consumer.max.size", "14"),
            ("group.consumer.assignors", "range"),
            ("group.consumer.migration.policy", "upgrade"),
            ("offset.metadata.max.bytes", "15"),
            ("offsets.retention.minutes", "16"),
            ("offsets.retention.check.interval.ms", "17"),
        ]);
        let expected = GroupSettings {
            min_session_timeout: millis(1),
            max_session_timeout: millis(2_000),
            initial_rebalance_delay: millis(3),
            max_size: 4,
            consumer_session_timeout: millis(600),
            consumer_min_session_timeout: millis(500),
            consumer_max_session_timeout: millis(700),
            consumer_heartbeat_interval: millis(9),
            consumer_min_heartbeat_interval: millis(8),
            consumer_max_heartbeat_interval: millis(10),
            consumer_assignment_interval: millis(12),
            consumer_min_assignment_interval: millis(11),
            consumer_max_assignment_interval: millis(13),
            consumer_max_size: 14,
            consumer_assignors: vec![Assignor::Range],
            has_consumer_protocol: false,
            consumer_migration_policy: MigrationPolicy::Upgrade,
            offset_metadata_max_bytes: 15,
            offsets_retention: Duration::from_mins(16),
            offsets_retention_check_interval: millis(17),
            streams: StreamsSettings {
                max_size: count(i32::MAX),
                ..StreamsSettings::default()
            },
            ..GroupSettings::default()
        };
        assert_eq!(group_settings(&image), expected);
        assert_eq!(own_settings(&image, "one"), OwnSettings::default());
        let own = configs(&[
            ("consumer.session.timeout.ms", "650"),
            ("consumer.heartbeat.interval.ms", "1000"),
        ]);
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes: vec![Change::GroupConfigsSet {
                group: "one".to_owned(),
                configs: own,
            }],
        });
        let expected = OwnSettings {
            session_timeout: Some(millis(650)),
            heartbeat_interval: Some(millis(10)),
            ..OwnSettings::default()
        };
        assert_eq!(own_settings(&image, "one"), expected);
    }
}
