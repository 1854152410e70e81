//! Settings of groups, with Kafka's names and defaults.

use std::time::Duration;

use super::assign::Assignor;

/// Settings for all groups of a broker. The comment of each field is Kafka's name. Defaults are
/// Kafka's unless the comment gives another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSettings {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout: Duration,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members to join.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`: the most members of a classic group.
    pub max_size: usize,
    /// `group.consumer.session.timeout.ms`: for groups of the new protocol (KIP-848), like all
    /// settings below.
    pub consumer_session_timeout: Duration,
    /// `group.consumer.min.session.timeout.ms`
    pub consumer_min_session_timeout: Duration,
    /// `group.consumer.max.session.timeout.ms`
    pub consumer_max_session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`. Kafka: 5 s.
    pub consumer_heartbeat_interval: Duration,
    /// `group.consumer.min.heartbeat.interval.ms`. Kafka: 5 s.
    pub consumer_min_heartbeat_interval: Duration,
    /// `group.consumer.max.heartbeat.interval.ms`
    pub consumer_max_heartbeat_interval: Duration,
    /// `group.consumer.assignment.interval.ms`
    pub consumer_assignment_interval: Duration,
    /// `group.consumer.min.assignment.interval.ms`
    pub consumer_min_assignment_interval: Duration,
    /// `group.consumer.max.assignment.interval.ms`
    pub consumer_max_assignment_interval: Duration,
    /// `group.consumer.max.size`
    pub consumer_max_size: usize,
    /// `group.consumer.assignors`: the allowed assignors, the default first.
    pub consumer_assignors: Vec<Assignor>,
    /// Whether `group.coordinator.rebalance.protocols` contains `consumer`. The classic protocol is
    /// always enabled.
    pub has_consumer_protocol: bool,
    /// `group.consumer.migration.policy`
    pub consumer_migration_policy: MigrationPolicy,
    /// `offset.metadata.max.bytes`: the longest text that a client may store with an offset.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval: Duration,
    /// `group.share.*`
    pub share: ShareSettings,
    /// `group.streams.*`
    pub streams: StreamsSettings,
}

/// The settings of a share group that concern its members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareSettings {
    /// `share.session.timeout.ms`
    pub session_timeout: Duration,
    /// `share.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `share.assignment.interval.ms`
    pub assignment_interval: Duration,
    /// `group.share.max.size`
    pub max_size: usize,
}

/// The settings of a streams group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamsSettings {
    /// `streams.session.timeout.ms`
    pub session_timeout: Duration,
    /// `streams.heartbeat.interval.ms`: the longest interval.
    pub heartbeat_interval: Duration,
    /// Whether the group has set that interval itself. Members then get no shorter one.
    pub is_interval_fixed: bool,
    /// `streams.assignment.interval.ms`
    pub assignment_interval: Duration,
    /// `streams.initial.rebalance.delay.ms`
    pub initial_delay: Duration,
    /// `streams.num.standby.replicas`
    pub standbys: usize,
    /// `group.streams.max.size`
    pub max_size: usize,
}

impl Default for StreamsSettings {
    fn default() -> StreamsSettings {
        StreamsSettings {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            is_interval_fixed: false,
            assignment_interval: Duration::from_secs(1),
            initial_delay: Duration::from_secs(3),
            standbys: 0,
            max_size: usize::MAX,
        }
    }
}

/// Settings of a single consumer group, limited by those for all groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OwnSettings {
    /// `consumer.session.timeout.ms`
    pub session_timeout: Option<Duration>,
    /// `consumer.heartbeat.interval.ms`: always sent to the members, whatever their state.
    pub heartbeat_interval: Option<Duration>,
    /// `consumer.assignment.interval.ms`
    pub assignment_interval: Option<Duration>,
    /// `share.*`
    pub share: Option<ShareSettings>,
    /// `streams.*`
    pub streams: Option<StreamsSettings>,
}

impl OwnSettings {
    /// Those of a group that has none. The workers of SQL queries replace a dead one within 5 s.
    pub(crate) fn unless_set(group: &str) -> OwnSettings {
        if !group.ends_with(streambus_proto::queries::GROUP_SUFFIX) {
            return OwnSettings::default();
        }
        OwnSettings {
            session_timeout: Some(Duration::from_secs(3)),
            heartbeat_interval: Some(Duration::from_millis(500)),
            assignment_interval: Some(Duration::ZERO),
            ..OwnSettings::default()
        }
    }
}

/// Whether a group with members may change from one protocol to the other. Empty groups always may.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Groups with members keep their protocol, and members of both are never in one group.
    Disabled,
    /// From the classic to the new protocol, when a member of the new protocol joins.
    Upgrade,
    /// From the new to the classic protocol, when the last member of the new protocol leaves.
    Downgrade,
    /// In both directions.
    Bidirectional,
}

impl MigrationPolicy {
    pub(crate) fn allows_upgrade(self) -> bool {
        matches!(
            self,
            MigrationPolicy::Upgrade | MigrationPolicy::Bidirectional
        )
    }

    pub(crate) fn allows_downgrade(self) -> bool {
        matches!(
            self,
            MigrationPolicy::Downgrade | MigrationPolicy::Bidirectional
        )
    }

    pub(crate) fn allows_classic_members(self) -> bool {
        self != MigrationPolicy::Disabled
    }
}

impl Default for GroupSettings {
    fn default() -> GroupSettings {
        GroupSettings {
            min_session_timeout: Duration::from_secs(6),
            max_session_timeout: Duration::from_mins(30),
            initial_rebalance_delay: Duration::from_secs(3),
            max_size: usize::MAX,
            consumer_session_timeout: Duration::from_secs(45),
            consumer_min_session_timeout: Duration::from_secs(45),
            consumer_max_session_timeout: Duration::from_mins(1),
            consumer_heartbeat_interval: Duration::from_secs(1),
            consumer_min_heartbeat_interval: Duration::from_millis(200),
            consumer_max_heartbeat_interval: Duration::from_secs(15),
            consumer_assignment_interval: Duration::from_secs(1),
            consumer_min_assignment_interval: Duration::ZERO,
            consumer_max_assignment_interval: Duration::from_secs(15),
            consumer_max_size: usize::MAX,
            consumer_assignors: Assignor::ALL.to_vec(),
            has_consumer_protocol: true,
            consumer_migration_policy: MigrationPolicy::Bidirectional,
            offset_metadata_max_bytes: 4096,
            offsets_retention: Duration::from_hours(7 * 24),
            offsets_retention_check_interval: Duration::from_mins(10),
            share: ShareSettings {
                session_timeout: Duration::from_secs(45),
                heartbeat_interval: Duration::from_secs(5),
                assignment_interval: Duration::from_secs(1),
                max_size: 200,
            },
            streams: StreamsSettings::default(),
        }
    }
}
