//! Settings of topics.

use streambus_proto::records::Codec;

use crate::field::choice;
use crate::layers::{ConfigMap, Layers};
use crate::section::section;
use crate::table;
use crate::value::Bound::{Any, AtLeast, Between, BetweenOr, OneOf, Real};
use crate::value::{Kind, list_items};
use crate::{Effect::Absent, Effect::Tested, Field, Millionths, SettingError};
use crate::{Scope::Cluster, Scope::Node, Scope::Topic};

/// The setting that says how many replicas a new topic gets.
pub const DEFAULT_REPLICATION_FACTOR: &str = "default.replication.factor";
/// The setting that says how many replicas must be in sync.
pub const IN_SYNC_MIN: &str = "min.insync.replicas";
/// The setting that says how long records are kept.
pub const RETENTION_MS: &str = "retention.ms";
/// The setting that lets a replica lead that may lack records.
pub const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
/// The replication factor of a topic that waits for nodes. A client can only read or delete it.
pub const WANTED_REPLICAS: &str = "streambus.replication.factor";

section! {
    /// How topics are created and deleted, and how often old records are removed.
    pub struct TopicsConfig in "topics" {
        /// Whether a topic is created when a client asks for it.
        auto_create_topics_enable: bool = true, Any, Cluster(&["auto.create.topics.enable"]),
            Tested("settings_of_the_broker_have_their_effect");
        /// The number of partitions of a new topic, if the client does not say it.
        num_partitions: i32 = 1, Between(1, 10_000), Node(&["num.partitions"]),
            Tested("settings_of_the_broker_have_their_effect");
        /// The number of replicas of a new topic's partitions, if the client does not say it.
        /// When unset, three, or one on each node of a smaller cluster.
        default_replication_factor: i32 = 1, Between(1, 1_000), Node(&["default.replication.factor"]),
            Tested("settings_of_the_broker_have_their_effect");
        /// Whether topics may be deleted.
        delete_topic_enable: bool = true, Any, Cluster(&["delete.topic.enable"]),
            Tested("settings_of_the_broker_have_their_effect");
        /// How often `retention.ms` is applied. `retention.bytes` is applied every ten seconds.
        retention_check_interval_ms: u64 = 300_000, Between(100, 86_400_000),
            Node(&["log.retention.check.interval.ms"]),
            Tested("records_go_by_age_as_often_as_is_set_and_by_size_soon");
    }
}

choice! {
    /// The compression of stored batches.
    pub enum Compression {
        /// None.
        Uncompressed = "uncompressed",
        /// Zstandard.
        Zstd = "zstd",
        /// LZ4.
        Lz4 = "lz4",
        /// Snappy.
        Snappy = "snappy",
        /// gzip.
        Gzip = "gzip",
        /// The compression that the producer chose.
        Producer = "producer",
    }
}

choice! {
    /// Which clock sets the timestamps of records.
    pub enum TimestampSource {
        /// The producer's clock.
        CreateTime = "CreateTime",
        /// The broker's clock, at the time of the append.
        LogAppendTime = "LogAppendTime",
    }
}

/// What happens to a topic's old records. With neither, they are kept forever.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Records are deleted by age and size.
    pub delete: bool,
    /// Only the newest record of each key is kept, so every record needs a key.
    pub compact: bool,
}

impl CleanupPolicy {
    const NAMES: &'static [&'static str] = &["compact", "delete"];
    const DELETE: CleanupPolicy = CleanupPolicy {
        delete: true,
        compact: false,
    };
}

impl Field for CleanupPolicy {
    const KIND: Kind = Kind::List;

    fn from_text(text: &str) -> Option<Self> {
        let items = list_items(text);
        Some(CleanupPolicy {
            delete: items.contains(&"delete"),
            compact: items.contains(&"compact"),
        })
    }

    fn to_text(&self) -> Option<String> {
        let text = match (self.compact, self.delete) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        };
        Some(text.to_owned())
    }
}

section! {
    /// Settings of single topics. In the file: their defaults.
    pub struct TopicSettings in "topics" {
        /// The largest batch after compression, including its header. Whatever the value, a batch
        /// must also fit a file of the write-ahead log.
        message_max_bytes: usize = 1_048_588, AtLeast(0), Topic("max.message.bytes", &["message.max.bytes"]),
            Tested("settings_of_a_topic_have_their_effect");
        /// How long records are kept if cleanup.policy contains delete; -1 for no limit.
        retention_ms: i64 = 604_800_000, AtLeast(-1),
            Topic("retention.ms", &["log.retention.ms", "log.retention.minutes", "log.retention.hours"]),
            Tested("records_go_by_age_as_often_as_is_set_and_by_size_soon");
        /// How many bytes of a partition are kept if cleanup.policy contains delete; -1 for no
        /// limit.
        retention_bytes: i64 = -1, Any, Topic("retention.bytes", &["log.retention.bytes"]),
            Tested("records_go_by_age_as_often_as_is_set_and_by_size_soon");
        /// How long the disks keep uploaded records of a tiered topic; -2 for retention.ms.
        local_retention_ms: i64 = -2, AtLeast(-2),
            Topic("local.retention.ms", &["log.local.retention.ms"]),
            Tested("the_disks_keep_the_local_retention");
        /// How many bytes of a tiered partition each replica keeps, unless more wait for their
        /// upload; -2 for retention.bytes.
        local_retention_bytes: i64 = -2, AtLeast(-2),
            Topic("local.retention.bytes", &["log.local.retention.bytes"]),
            Tested("the_disks_keep_the_local_retention");
        /// The largest record in a compressed batch, after its decompression. With a lower value
        /// than the default, each such batch is decompressed.
        max_decompressed_message_bytes: usize = DECOMPRESSED_BYTES_ANY, Between(1, 2_147_483_639),
            Topic(DECOMPRESSED_BYTES_MAX, &[DECOMPRESSED_BYTES_MAX]),
            Tested("a_compressed_record_above_the_topics_limit_is_refused");
        /// How old records are before they are uploaded, unless remote.copy.lag.bytes lets them
        /// go; 0 for no lag of either kind, -1 for the local retention.
        remote_copy_lag_ms: i64 = 0, AtLeast(-1),
            Topic("remote.copy.lag.ms", &["log.remote.copy.lag.ms"]),
            Tested("a_lag_delays_uploads_by_time_or_by_size");
        /// How many newer bytes records have behind them before they are uploaded, unless
        /// remote.copy.lag.ms lets them go; 0 and -1 as there.
        remote_copy_lag_bytes: i64 = -1, AtLeast(-1),
            Topic("remote.copy.lag.bytes", &["log.remote.copy.lag.bytes"]),
            Tested("a_lag_delays_uploads_by_time_or_by_size");
        /// Accepted for Kafka's tools.
        segment_bytes: i32 = 1_073_741_824, AtLeast(1_048_576), Topic("segment.bytes", &["log.segment.bytes"]),
            Absent(SEGMENTS);
        /// Accepted for Kafka's tools.
        segment_ms: i64 = 604_800_000, AtLeast(1), Topic("segment.ms", &["log.roll.ms", "log.roll.hours"]),
            Absent(SEGMENTS);
        /// How many in-sync replicas must hold a batch before acks=all is answered. A topic with
        /// fewer replicas needs all of them. When set nowhere, it is 2 for a topic that is
        /// created with three replicas or more, and otherwise 1.
        min_insync_replicas: usize = 1, AtLeast(1), Topic("min.insync.replicas", &["min.insync.replicas"]),
            Tested("too_few_replicas_refuse_records");
        /// What happens to old records: "delete" deletes them by retention.ms and retention.bytes,
        /// "compact" keeps the newest record of each key. Both may be set. An empty list keeps
        /// everything.
        cleanup_policy: CleanupPolicy = CleanupPolicy::DELETE, OneOf(CleanupPolicy::NAMES),
            Topic("cleanup.policy", &["log.cleanup.policy"]),
            Tested("records_without_keys_are_named_and_kept_out_of_compacted_topics");
        /// How batches are stored: "producer" keeps the compression of each batch; with any other
        /// value, batches with another codec are recompressed.
        compression_type: Compression = Compression::Producer, OneOf(Compression::NAMES),
            Topic("compression.type", &["compression.type"]),
            Tested("topics_store_batches_with_their_own_codec");
        /// The gzip level if compression.type is gzip; -1 for gzip's default.
        compression_gzip_level: i32 = -1, BetweenOr(1, 9, -1),
            Topic("compression.gzip.level", &["compression.gzip.level"]),
            Tested("topics_store_batches_with_their_own_codec");
        /// The Zstandard level if compression.type is zstd.
        compression_zstd_level: i32 = 3, Between(-131_072, 22),
            Topic("compression.zstd.level", &["compression.zstd.level"]),
            Tested("topics_store_batches_with_their_own_codec");
        /// Which clock sets the timestamps: `CreateTime` (the producer's) or `LogAppendTime` (the
        /// broker's).
        message_timestamp_type: TimestampSource = TimestampSource::CreateTime, OneOf(TimestampSource::NAMES),
            Topic("message.timestamp.type", &["log.message.timestamp.type"]),
            Tested("settings_of_a_topic_have_their_effect");
        /// How far before the broker's clock a record's timestamp may be, if message.timestamp.type
        /// is `CreateTime`.
        message_timestamp_before_max_ms: i64 = i64::MAX, AtLeast(0),
            Topic("message.timestamp.before.max.ms", &["log.message.timestamp.before.max.ms"]),
            Tested("settings_of_a_topic_have_their_effect");
        /// How far after the broker's clock a record's timestamp may be, if message.timestamp.type
        /// is `CreateTime`.
        message_timestamp_after_max_ms: i64 = 3_600_000, AtLeast(0),
            Topic("message.timestamp.after.max.ms", &["log.message.timestamp.after.max.ms"]),
            Tested("settings_of_a_topic_have_their_effect");
        /// How long compaction keeps a tombstone, so that consumers that start at the beginning see
        /// it.
        delete_retention_ms: i64 = 86_400_000, AtLeast(0),
            Topic("delete.retention.ms", &["log.cleaner.delete.retention.ms"]),
            Tested("a_tombstone_stays_for_its_time");
        /// The shortest time before compaction may remove a record.
        min_compaction_lag_ms: i64 = 0, AtLeast(0),
            Topic("min.compaction.lag.ms", &["log.cleaner.min.compaction.lag.ms"]),
            Tested("records_younger_than_the_lag_wait");
        /// The longest time before a record must be compacted.
        max_compaction_lag_ms: i64 = i64::MAX, AtLeast(1),
            Topic("max.compaction.lag.ms", &["log.cleaner.max.compaction.lag.ms"]),
            Tested("a_quiet_partition_is_compacted_when_its_longest_lag_is_over");
        /// The fraction of a log that must be new before it is compacted.
        min_cleanable_dirty_ratio: Millionths = Millionths(500_000), Real(0.0, 1.0),
            Topic("min.cleanable.dirty.ratio", &["log.cleaner.min.cleanable.ratio"]),
            Tested("a_partition_is_due_by_share_or_by_age");
        /// Whether a replica that may lack acknowledged records can become the leader if no in-sync
        /// replica is left.
        unclean_leader_election_enable: bool = false, Any,
            Topic("unclean.leader.election.enable", &["unclean.leader.election.enable"]),
            Tested("an_incomplete_replica_leads_only_if_its_topic_allows_it");
    }
}

/// The setting that limits the records in compressed batches.
pub const DECOMPRESSED_BYTES_MAX: &str = "max.decompressed.message.bytes";
/// Its default, which is no limit.
pub const DECOMPRESSED_BYTES_ANY: usize = 2_147_483_639;

/// Why Kafka's settings of segments have no effect.
pub(crate) const SEGMENTS: &str = "sorted tables take the place of segments";

impl TopicSettings {
    /// The current values for a topic with these settings of its own.
    pub fn resolve(layers: &Layers<'_>, own: &ConfigMap) -> TopicSettings {
        let mut settings = TopicSettings::default();
        layers.apply(&mut settings, Some(own));
        settings
    }

    /// The codec for stored batches. `None` keeps the producer's.
    pub fn stored_codec(&self) -> Option<Codec> {
        match self.compression_type {
            Compression::Producer => None,
            Compression::Uncompressed => Some(Codec::None),
            Compression::Gzip => Some(Codec::Gzip),
            Compression::Snappy => Some(Codec::Snappy),
            Compression::Lz4 => Some(Codec::Lz4),
            Compression::Zstd => Some(Codec::Zstd),
        }
    }

    /// The compression level, if the codec has levels.
    pub fn compression_level(&self) -> Option<i32> {
        match self.compression_type {
            Compression::Gzip => Some(self.compression_gzip_level),
            Compression::Zstd => Some(self.compression_zstd_level),
            Compression::Producer
            | Compression::Uncompressed
            | Compression::Snappy
            | Compression::Lz4 => None,
        }
    }
}

/// Checks the settings of a topic that depend on each other.
///
/// # Errors
/// Kafka's sentence about the problem.
pub fn check_together(own: &ConfigMap) -> Result<(), SettingError> {
    let none = ConfigMap::new();
    let settings = TopicSettings::resolve(&Layers::of_file(&none), own);
    let at_least = settings.min_compaction_lag_ms;
    let at_most = settings.max_compaction_lag_ms;
    if at_least > at_most {
        return Err(SettingError::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({at_least}) > \
             max.compaction.lag.ms ({at_most})"
        )));
    }
    Ok(())
}

/// Checks one setting of a topic.
///
/// # Errors
/// Kafka's sentence about the problem, and a suggestion for an unknown name.
pub fn check(name: &str, value: &str) -> Result<(), SettingError> {
    table::known_topic(name)?.check(name, value)
}
