//! Settings of consumer groups, their committed offsets, and share groups.

use crate::Effect::{self, Absent, Tested};
use crate::layers::{ConfigMap, Layers};
use crate::section::section;
use crate::shares::{self, REACHES_SHARES};
use crate::table;
use crate::value::Bound::{Any, AtLeast, Between, OneOf};
use crate::{Scope::Cluster, Scope::Group, Scope::Node, SettingError, TextList};

/// The test that shows that these settings reach the rules of groups.
const REACHES_GROUPS: Effect = Tested("groups_have_the_brokers_settings");
const REACHES_STREAMS: Effect = Tested("streams_groups_have_their_settings_from_version_5_on");

section! {
    /// Settings for all groups together.
    pub struct GroupsConfig in "groups" {
        /// How long a new classic group waits for more members before its first rebalance.
        initial_rebalance_delay_ms: i32 = 3_000, AtLeast(0), Cluster(&["group.initial.rebalance.delay.ms"]),
            REACHES_GROUPS;
        /// The shortest session timeout that a member of a classic group may request.
        min_session_timeout_ms: i32 = 6_000, AtLeast(1), Cluster(&["group.min.session.timeout.ms"]),
            REACHES_GROUPS;
        /// The longest session timeout that a member of a classic group may request.
        max_session_timeout_ms: i32 = 1_800_000, AtLeast(1), Cluster(&["group.max.session.timeout.ms"]),
            REACHES_GROUPS;
        /// The most members of a classic group.
        max_size: i32 = i32::MAX, AtLeast(1), Cluster(&["group.max.size"]), REACHES_GROUPS;
        /// The protocols that groups may use: "classic" (`JoinGroup`), which is always enabled, and
        /// "consumer" (KIP-848).
        coordinator_rebalance_protocols: TextList = TextList::of("classic,consumer"), OneOf(&["classic", "consumer"]),
            Cluster(&["group.coordinator.rebalance.protocols"]), REACHES_GROUPS;
        /// Whether a group may change its protocol while its members are replaced one by one:
        /// "upgrade" to the consumer protocol, "downgrade" to the classic one, "bidirectional" or
        /// "disabled".
        consumer_migration_policy: String = "bidirectional".to_owned(),
            OneOf(&["disabled", "downgrade", "upgrade", "bidirectional"]),
            Cluster(&["group.consumer.migration.policy"]), REACHES_GROUPS;
        /// The assignors of the consumer protocol. The first one is the default.
        consumer_assignors: TextList = TextList::of("uniform,range"), OneOf(&["uniform", "range"]),
            Cluster(&["group.consumer.assignors"]), REACHES_GROUPS;
        /// The most members of a group of the consumer protocol.
        consumer_max_size: i32 = i32::MAX, AtLeast(1), Cluster(&["group.consumer.max.size"]), REACHES_GROUPS;
        /// The shortest session timeout that a group of the consumer protocol may have.
        consumer_min_session_timeout_ms: i32 = 45_000, AtLeast(1),
            Cluster(&["group.consumer.min.session.timeout.ms"]), REACHES_GROUPS;
        /// The longest session timeout that a group of the consumer protocol may have.
        consumer_max_session_timeout_ms: i32 = 60_000, AtLeast(1),
            Cluster(&["group.consumer.max.session.timeout.ms"]), REACHES_GROUPS;
        /// The shortest heartbeat interval that a group of the consumer protocol may have.
        consumer_min_heartbeat_interval_ms: i32 = 200, AtLeast(1),
            Cluster(&["group.consumer.min.heartbeat.interval.ms"]), REACHES_GROUPS;
        /// The longest heartbeat interval that a group of the consumer protocol may have.
        consumer_max_heartbeat_interval_ms: i32 = 15_000, AtLeast(1),
            Cluster(&["group.consumer.max.heartbeat.interval.ms"]), REACHES_GROUPS;
        /// The shortest assignment interval that a group of the consumer protocol may have.
        consumer_min_assignment_interval_ms: i32 = 0, AtLeast(0),
            Cluster(&["group.consumer.min.assignment.interval.ms"]), REACHES_GROUPS;
        /// The longest assignment interval that a group of the consumer protocol may have.
        consumer_max_assignment_interval_ms: i32 = 15_000, AtLeast(0),
            Cluster(&["group.consumer.max.assignment.interval.ms"]), REACHES_GROUPS;
        /// The lowest assignment interval that a streams group may have.
        streams_min_assignment_interval_ms: i32 = 0, AtLeast(0),
            Cluster(&["group.streams.min.assignment.interval.ms"]), REACHES_STREAMS;
        /// The highest assignment interval that a streams group may have.
        streams_max_assignment_interval_ms: i32 = 15_000, AtLeast(0),
            Cluster(&["group.streams.max.assignment.interval.ms"]), REACHES_STREAMS;
        /// The lowest heartbeat interval that a streams group may have.
        streams_min_heartbeat_interval_ms: i32 = 5_000, AtLeast(1),
            Cluster(&["group.streams.min.heartbeat.interval.ms"]), REACHES_STREAMS;
        /// The highest heartbeat interval that a streams group may have.
        streams_max_heartbeat_interval_ms: i32 = 15_000, AtLeast(1),
            Cluster(&["group.streams.max.heartbeat.interval.ms"]), REACHES_STREAMS;
        /// The lowest session timeout that a streams group may have.
        streams_min_session_timeout_ms: i32 = 45_000, AtLeast(1),
            Cluster(&["group.streams.min.session.timeout.ms"]), REACHES_STREAMS;
        /// The highest session timeout that a streams group may have.
        streams_max_session_timeout_ms: i32 = 60_000, AtLeast(1),
            Cluster(&["group.streams.max.session.timeout.ms"]), REACHES_STREAMS;
        /// The most standby tasks of each task that a streams group may have.
        streams_max_standby_replicas: i32 = 2, AtLeast(0),
            Cluster(&["group.streams.max.standby.replicas"]), REACHES_STREAMS;
        /// The most members of a streams group.
        streams_max_size: i32 = i32::MAX, AtLeast(1), Cluster(&["group.streams.max.size"]), REACHES_STREAMS;
        /// The lowest assignment interval that a share group may have.
        share_min_assignment_interval_ms: i32 = 0, AtLeast(0),
            Cluster(&["group.share.min.assignment.interval.ms"]), REACHES_SHARES;
        /// The highest assignment interval that a share group may have.
        share_max_assignment_interval_ms: i32 = 15_000, AtLeast(0),
            Cluster(&["group.share.max.assignment.interval.ms"]), REACHES_SHARES;
        /// The lowest heartbeat interval that a share group may have.
        share_min_heartbeat_interval_ms: i32 = 5_000, AtLeast(1),
            Cluster(&["group.share.min.heartbeat.interval.ms"]), REACHES_SHARES;
        /// The highest heartbeat interval that a share group may have.
        share_max_heartbeat_interval_ms: i32 = 15_000, AtLeast(1),
            Cluster(&["group.share.max.heartbeat.interval.ms"]), REACHES_SHARES;
        /// The lowest session timeout that a share group may have.
        share_min_session_timeout_ms: i32 = 45_000, AtLeast(1),
            Cluster(&["group.share.min.session.timeout.ms"]), REACHES_SHARES;
        /// The highest session timeout that a share group may have.
        share_max_session_timeout_ms: i32 = 60_000, AtLeast(1),
            Cluster(&["group.share.max.session.timeout.ms"]), REACHES_SHARES;
        /// The lowest lock duration that a share group may have.
        share_min_record_lock_duration_ms: i32 = 15_000, AtLeast(1_000),
            Cluster(&["group.share.min.record.lock.duration.ms"]), REACHES_SHARES;
        /// The highest lock duration that a share group may have.
        share_max_record_lock_duration_ms: i32 = 60_000, AtLeast(1_000),
            Cluster(&["group.share.max.record.lock.duration.ms"]), REACHES_SHARES;
        /// The lowest delivery limit that a share group may have.
        share_min_delivery_count_limit: i32 = 2, Between(2, 25),
            Cluster(&["group.share.min.delivery.count.limit"]), REACHES_SHARES;
        /// The highest delivery limit that a share group may have.
        share_max_delivery_count_limit: i32 = 10, Between(2, 25),
            Cluster(&["group.share.max.delivery.count.limit"]), REACHES_SHARES;
        /// The lowest limit of locks that a share group may have.
        share_min_partition_max_record_locks: i32 = 100, Between(100, 10_000),
            Cluster(&["group.share.min.partition.max.record.locks"]), REACHES_SHARES;
        /// The highest limit of locks that a share group may have.
        share_max_partition_max_record_locks: i32 = 4_000, Between(100, 10_000),
            Cluster(&["group.share.max.partition.max.record.locks"]), REACHES_SHARES;
        /// The most members of a share group.
        share_max_size: i32 = 200, Between(1, 1_000), Cluster(&["group.share.max.size"]), REACHES_SHARES;
        /// The most share sessions of a core. A member has one with each broker that it reads from.
        share_max_share_sessions: i32 = 2_000, Between(1, 100_000), Cluster(&["group.share.max.share.sessions"]),
            Tested("share_sessions_follow_their_epochs_and_their_limit");
        /// What the names of topics for dead letters must begin with.
        dead_letter_topic_prefix: String = "dlq.".to_owned(), Any,
            Cluster(&["errors.deadletterqueue.topic.name.prefix"]), shares::WRITES_LETTERS;
        /// Whether a missing topic for dead letters is created with its first letter.
        dead_letter_auto_create: bool = false, Any,
            Cluster(&["errors.deadletterqueue.auto.create.topics.enable"]), shares::WRITES_LETTERS;
        /// The longest text that a consumer may store with a committed offset.
        offset_metadata_max_bytes: i32 = 4_096, AtLeast(0), Cluster(&["offset.metadata.max.bytes"]),
            REACHES_GROUPS;
        /// How long unused offsets are kept: since the group became empty, or since the last commit
        /// to a topic that the group no longer subscribes to.
        offsets_retention_minutes: i32 = 10_080, AtLeast(1), Cluster(&["offsets.retention.minutes"]),
            REACHES_GROUPS;
        /// How often expired offsets are removed.
        offsets_retention_check_interval_ms: i64 = 600_000, AtLeast(1),
            Cluster(&["offsets.retention.check.interval.ms"]), REACHES_GROUPS;
        /// How long a commit of offsets waits for the replicas of its partition.
        offsets_commit_timeout_ms: i32 = 5_000, AtLeast(1), Cluster(&["offsets.commit.timeout.ms"]),
            Absent("a commit waits for as long as its coordinator leads the partition");
        /// The number of partitions of the topic of committed offsets. It can't change once the
        /// topic exists.
        offsets_topic_num_partitions: i32 = 50, AtLeast(1), Node(&["offsets.topic.num.partitions"]),
            Tested("a_coordinator_is_found_in_every_version");
        /// The number of replicas of the topic of committed offsets, or one per node if there are
        /// fewer nodes.
        offsets_topic_replication_factor: i16 = 3, AtLeast(1), Node(&["offsets.topic.replication.factor"]),
            Tested("a_cluster_survives_each_of_its_nodes");
    }
}

section! {
    /// Settings of single groups. In the file: their defaults.
    pub struct GroupSettings in "groups" {
        /// A member of the consumer protocol is removed after this time without a heartbeat.
        consumer_session_timeout_ms: i32 = 45_000, AtLeast(1),
            Group("consumer.session.timeout.ms", &["group.consumer.session.timeout.ms"]), REACHES_GROUPS;
        /// How often members of the consumer protocol send heartbeats. The broker may ask for them
        /// more often while an assignment is pending.
        consumer_heartbeat_interval_ms: i32 = 1_000, AtLeast(1),
            Group("consumer.heartbeat.interval.ms", &["group.consumer.heartbeat.interval.ms"]), REACHES_GROUPS;
        /// The shortest time between two assignments of a group of the consumer protocol.
        consumer_assignment_interval_ms: i32 = 1_000, AtLeast(0),
            Group("consumer.assignment.interval.ms", &["group.consumer.assignment.interval.ms"]), REACHES_GROUPS;
        /// The shortest time between two assignments of a streams group.
        streams_assignment_interval_ms: i32 = 1_000, AtLeast(0),
            Group("streams.assignment.interval.ms", &["group.streams.assignment.interval.ms"]), REACHES_STREAMS;
        /// The longest time between two heartbeats in a streams group. The broker asks for them
        /// more often, unless the group has a value of its own.
        streams_heartbeat_interval_ms: i32 = 5_000, AtLeast(1),
            Group("streams.heartbeat.interval.ms", &["group.streams.heartbeat.interval.ms"]), REACHES_STREAMS;
        /// How long an empty streams group waits for more members before its first assignment.
        streams_initial_rebalance_delay_ms: i32 = 3_000, AtLeast(0),
            Group("streams.initial.rebalance.delay.ms", &["group.streams.initial.rebalance.delay.ms"]), REACHES_STREAMS;
        /// How many further processes of a streams group keep the state of each task.
        streams_num_standby_replicas: i32 = 0, AtLeast(0),
            Group("streams.num.standby.replicas", &["group.streams.num.standby.replicas"]), REACHES_STREAMS;
        /// A member of a streams group is removed after this time without a heartbeat.
        streams_session_timeout_ms: i32 = 45_000, AtLeast(1),
            Group("streams.session.timeout.ms", &["group.streams.session.timeout.ms"]), REACHES_STREAMS;
        /// The shortest time between two assignments of a share group.
        share_assignment_interval_ms: i32 = 1_000, AtLeast(0),
            Group("share.assignment.interval.ms", &["group.share.assignment.interval.ms"]), REACHES_SHARES;
        /// How often members of a share group send heartbeats.
        share_heartbeat_interval_ms: i32 = 5_000, AtLeast(1),
            Group("share.heartbeat.interval.ms", &["group.share.heartbeat.interval.ms"]), REACHES_SHARES;
        /// A member of a share group is removed after this time without a heartbeat.
        share_session_timeout_ms: i32 = 45_000, AtLeast(1),
            Group("share.session.timeout.ms", &["group.share.session.timeout.ms"]), REACHES_SHARES;
        /// How long a member of a share group holds a record, unless it renews the lock.
        share_record_lock_duration_ms: i32 = 30_000, AtLeast(1_000),
            Group("share.record.lock.duration.ms", &["group.share.record.lock.duration.ms"]), REACHES_SHARES;
        /// How often a share group delivers a record before it gives up.
        share_delivery_count_limit: i32 = 5, AtLeast(2),
            Group("share.delivery.count.limit", &["group.share.delivery.count.limit"]), REACHES_SHARES;
        /// The most records of one partition that the members of a share group hold at once.
        share_partition_max_record_locks: i32 = 2_000, AtLeast(100),
            Group("share.partition.max.record.locks", &["group.share.partition.max.record.locks"]), REACHES_SHARES;
    }
}

impl GroupSettings {
    /// The values for a group with these settings of its own. Values outside the current limits for
    /// all groups are moved to the nearest limit.
    pub fn resolve(layers: &Layers<'_>, own: &ConfigMap) -> GroupSettings {
        let mut settings = GroupSettings::default();
        layers.apply(&mut settings, Some(own));
        let groups: GroupsConfig = layers.resolve();
        for range in settings.ranges(&groups) {
            let value = (*range.value).min(range.most).max(range.least);
            *range.value = value;
        }
        settings
    }

    #[rustfmt::skip]
    fn ranges(&mut self, groups: &GroupsConfig) -> [Range<'_>; 13] {
        [
            ("share.assignment.interval.ms", &mut self.share_assignment_interval_ms,
                groups.share_min_assignment_interval_ms, groups.share_max_assignment_interval_ms),
            ("share.heartbeat.interval.ms", &mut self.share_heartbeat_interval_ms,
                groups.share_min_heartbeat_interval_ms, groups.share_max_heartbeat_interval_ms),
            ("share.session.timeout.ms", &mut self.share_session_timeout_ms,
                groups.share_min_session_timeout_ms, groups.share_max_session_timeout_ms),
            ("share.record.lock.duration.ms", &mut self.share_record_lock_duration_ms,
                groups.share_min_record_lock_duration_ms, groups.share_max_record_lock_duration_ms),
            ("share.delivery.count.limit", &mut self.share_delivery_count_limit,
                groups.share_min_delivery_count_limit, groups.share_max_delivery_count_limit),
            ("share.partition.max.record.locks", &mut self.share_partition_max_record_locks,
                groups.share_min_partition_max_record_locks, groups.share_max_partition_max_record_locks),
            ("consumer.heartbeat.interval.ms", &mut self.consumer_heartbeat_interval_ms,
                groups.consumer_min_heartbeat_interval_ms, groups.consumer_max_heartbeat_interval_ms),
            ("consumer.session.timeout.ms", &mut self.consumer_session_timeout_ms,
                groups.consumer_min_session_timeout_ms, groups.consumer_max_session_timeout_ms),
            ("consumer.assignment.interval.ms", &mut self.consumer_assignment_interval_ms,
                groups.consumer_min_assignment_interval_ms, groups.consumer_max_assignment_interval_ms),
            ("streams.assignment.interval.ms", &mut self.streams_assignment_interval_ms,
                groups.streams_min_assignment_interval_ms, groups.streams_max_assignment_interval_ms),
            ("streams.heartbeat.interval.ms", &mut self.streams_heartbeat_interval_ms,
                groups.streams_min_heartbeat_interval_ms, groups.streams_max_heartbeat_interval_ms),
            ("streams.session.timeout.ms", &mut self.streams_session_timeout_ms,
                groups.streams_min_session_timeout_ms, groups.streams_max_session_timeout_ms),
            ("streams.num.standby.replicas", &mut self.streams_num_standby_replicas,
                0, groups.streams_max_standby_replicas),
        ].map(|(name, value, least, most)| Range { name, value, least, most })
    }
}

/// A setting of a group, with the limits for all groups.
struct Range<'a> {
    /// Kafka's name. It begins with the type of the group.
    name: &'static str,
    value: &'a mut i32,
    least: i32,
    most: i32,
}

/// Checks the settings of a group against the limits for all groups, and against each other.
///
/// # Errors
/// Kafka's sentence about the problem.
pub fn check_together(layers: &Layers<'_>, own: &ConfigMap) -> Result<(), SettingError> {
    let groups: GroupsConfig = layers.resolve();
    let mut settings = GroupSettings::default();
    layers.apply(&mut settings, Some(own));
    for Range {
        name,
        value,
        least,
        most,
    } in settings.ranges(&groups)
    {
        if !own.contains_key(name) {
            continue;
        }
        let (word, bound, limit) = match *value {
            value if value < least => ("greater", "min", least),
            value if value > most => ("less", "max", most),
            _ => continue,
        };
        let of_broker = name
            .replacen('.', &format!(".{bound}."), 1)
            .replace(".num.", ".");
        return Err(SettingError::Conflict(format!(
            "{name} must be {word} than or equal to group.{of_broker}, which is {limit}"
        )));
    }
    for (kind, timeout, interval) in [
        (
            "consumer",
            settings.consumer_session_timeout_ms,
            settings.consumer_heartbeat_interval_ms,
        ),
        (
            "share",
            settings.share_session_timeout_ms,
            settings.share_heartbeat_interval_ms,
        ),
        (
            "streams",
            settings.streams_session_timeout_ms,
            settings.streams_heartbeat_interval_ms,
        ),
    ] {
        if timeout <= interval {
            return Err(SettingError::Conflict(format!(
                "{kind}.session.timeout.ms must be greater than {kind}.heartbeat.interval.ms"
            )));
        }
    }
    Ok(())
}

/// Checks one setting of a group.
///
/// # Errors
/// Kafka's sentence about the problem, and a suggestion for an unknown name.
pub fn check(name: &str, value: &str) -> Result<(), SettingError> {
    table::known_group(name)?.check(name, value)?;
    shares::check(name, value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::map;

    #[test]
    fn a_groups_settings_stay_within_the_limits_of_all_groups() {
        // Proves the refusals on both sides of a limit, and that an older value is clamped to new
        // limits.
        let none = ConfigMap::new();
        let layers = Layers::of_file(&none);
        let cases = [
            ("consumer.session.timeout.ms", "50000", ""),
            (
                "consumer.session.timeout.ms",
                "44999",
                "consumer.session.timeout.ms must be greater than or equal to \
                 group.consumer.min.session.timeout.ms, which is 45000",
            ),
            (
                "consumer.heartbeat.interval.ms",
                "15001",
                "consumer.heartbeat.interval.ms must be less than or equal to \
                 group.consumer.max.heartbeat.interval.ms, which is 15000",
            ),
        ];
        for (name, value, expected) in cases {
            let refused = check_together(&layers, &map(&[(name, value)])).err();
            let refused = refused.map(|error| error.to_string());
            assert_eq!(refused.unwrap_or_default(), expected, "{name}={value}");
        }
        let file = map(&[("group.consumer.max.session.timeout.ms", "46000")]);
        let own = map(&[("consumer.session.timeout.ms", "50000")]);
        let settings = GroupSettings::resolve(&Layers::of_file(&file), &own);
        assert_eq!(settings.consumer_session_timeout_ms, 46_000);
        assert_eq!(settings.consumer_heartbeat_interval_ms, 1_000);
    }

    #[test]
    fn a_session_outlasts_a_heartbeat() {
        // Proves the relation of a group's own two settings.
        let file = map(&[
            ("group.consumer.min.session.timeout.ms", "1000"),
            ("group.consumer.session.timeout.ms", "2000"),
        ]);
        let own = map(&[("consumer.heartbeat.interval.ms", "2000")]);
        let refused = check_together(&Layers::of_file(&file), &own).expect_err("equal");
        assert!(
            refused.to_string().contains("must be greater than"),
            "{refused}"
        );
    }
}
