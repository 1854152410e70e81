//! Settings of tiered storage. Those of local retention are in [`TopicSettings`].

use crate::layers::ConfigMap;
use crate::section::section;
use crate::topics::TopicSettings;
use crate::value::Bound::{Any, AtLeast, Between, OneOf, TextBytes};
use crate::value::Kind;
use crate::{
    Effect::Tested, Preset, Scope, Scope::Cluster, Scope::File, Setting, SettingError, caching,
};

/// The broker setting that shows whether `tiering.url` is set.
pub const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";
/// The topic setting that turns tiering on.
pub const ENABLE: &str = "remote.storage.enable";
/// The topic setting that pauses uploads.
pub const COPY_DISABLE: &str = "remote.log.copy.disable";
/// The topic setting that allows turning tiering off.
pub const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The topic setting that ends a conflict between the store and the disks.
pub const CONFLICT_WINNER: &str = "remote.log.conflict.winner";
/// The broker setting that leaves the store to another cluster.
pub const READ_ONLY: &str = "tiering.read.only";
/// The local retention that equals the total one.
const AS_THE_TOTAL: i64 = -2;

const PATH_BYTES_MAX: usize = 4_096;

section! {
    /// Tiered storage: where topics with `remote.storage.enable` keep their older records.
    pub struct TieringConfig in "tiering" {
        /// The store, as `s3://BUCKET/PREFIX` or `file:///DIR`. All nodes must see the same one,
        /// and no other cluster may use it. When unset, there is no tiered storage.
        url: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_tiered_topic_answers_as_its_twin");
        /// The longest time that a committed record waits for its upload.
        upload_age_ms: u64 = 600_000, Between(100, 604_800_000), File,
            Tested("records_are_uploaded_by_age_or_by_size");
        /// The size at which the records of a partition are uploaded earlier. Each core uploads
        /// from up to four times this much memory. The default is lowered if memory is short.
        object_bytes: usize = 16 << 20, Between(4 << 10, 256 << 20), File,
            Tested("records_are_uploaded_by_age_or_by_size");
        /// The memory of each core for what it downloads. The default is lowered if memory is
        /// short.
        cache_bytes: usize = 64 << 20, Between(1 << 20, 1 << 30), File,
            Tested("many_readers_share_a_bounded_cache");
        /// Whether downloads slow down while cores that take records wait for their CPUs.
        throttle_replays: bool = true, Any, File,
            Tested("a_replay_is_throttled_only_while_producers_wait_for_a_cpu");
        /// A file with keys, one a line. The first encrypts new objects, and all decrypt. Changes
        /// count within ten seconds. Decide before the first upload whether to encrypt.
        key_file: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("objects_are_encrypted_and_keys_rotate");
        /// Whether credentials for S3 may come from the metadata service of the instance or the
        /// container, if the environment has none.
        instance_credentials: bool = false, Any, File,
            Tested("a_store_that_cannot_be_used_ends_the_start");
        /// How long another cluster with this id must be silent before this one deletes files of
        /// the store, as after a restore from a copy of the disks.
        takeover_ms: u64 = 600_000, Between(20_000, 604_800_000), File,
            Tested("a_restore_takes_the_store_over");
        /// Whether the cluster uploads and deletes nothing. A copy of a cluster sets this when it
        /// finds that the original still uses the store.
        read_only: bool = false, Any, Cluster(&[READ_ONLY]),
            Tested("an_operator_hands_the_store_to_a_clone");
        /// How fast each core uploads at most.
        upload_bytes_per_second: i64 = i64::MAX, AtLeast(1),
            Cluster(&["remote.log.manager.copy.max.bytes.per.second"]),
            Tested("uploads_and_downloads_keep_their_rates");
        /// How fast each core downloads at most.
        download_bytes_per_second: i64 = i64::MAX, AtLeast(1),
            Cluster(&["remote.log.manager.fetch.max.bytes.per.second"]),
            Tested("uploads_and_downloads_keep_their_rates");
        /// How long a fetch without records waits for a download, if its own wait is shorter.
        fetch_wait_ms: i32 = 500, AtLeast(1), Cluster(&["remote.fetch.max.wait.ms"]),
            Tested("a_slow_store_delays_no_local_partition");
        /// How long a search by time waits for the store, if its request names no timeout.
        search_timeout_ms: i64 = 30_000, AtLeast(1),
            Cluster(&["remote.list.offsets.request.timeout.ms"]),
            Tested("a_slow_store_delays_no_local_partition");
    }
}

const fn switch(scope: Scope, test: &'static str, description: &'static str) -> Setting {
    Setting {
        file: None,
        kind: Kind::Boolean,
        bound: Any,
        preset: Preset::Text("false"),
        scope,
        effect: Tested(test),
        description,
    }
}

#[rustfmt::skip]
pub(crate) const SETTINGS: &[Setting] = &[
    switch(Scope::Node(&[SYSTEM_ENABLE]), "tiering_is_refused_with_the_reason",
        "Whether the node has tiered storage. Setting tiering.url turns it on."),
    switch(Scope::Topic(ENABLE, &[]), "a_tiered_topic_answers_as_its_twin",
        "Whether records are uploaded to the store of tiering.url, so that the disks keep only the local retention."),
    switch(Scope::Topic(COPY_DISABLE, &[]), "uploads_pause_and_tiering_ends",
        "Whether uploads pause. Uploaded records stay readable. The local retention must equal the total one, or be -2."),
    switch(Scope::Topic(DELETE_ON_DISABLE, &[]), "uploads_pause_and_tiering_ends",
        "Whether remote.storage.enable may be turned off. That deletes the records that no disk has."),
    Setting {
        kind: Kind::String,
        bound: OneOf(&["none", "store", "disks"]),
        preset: Preset::Text("none"),
        ..switch(Scope::Topic(CONFLICT_WINNER, &[]), "after_a_conflict_both_histories_stay_until_one_is_chosen",
            "Which records stay if the store and the disks have different ones at the same offsets, as after a restore. With none, both stay and uploads stop.")
    },
];

/// Whether one of the switches above is on.
pub fn is_on(configs: &ConfigMap, name: &str) -> bool {
    configs.get(name).is_some_and(|value| caching::is_on(value))
}

impl TopicSettings {
    /// The local retention in milliseconds and in bytes. `None` is no limit of its own.
    pub fn local_retention(&self) -> (Option<u64>, Option<u64>) {
        (
            self.local_retention_ms.try_into().ok(),
            self.local_retention_bytes.try_into().ok(),
        )
    }

    /// The same, with the total retention where it has no limit of its own.
    pub fn effective_local_retention(&self) -> (Option<u64>, Option<u64>) {
        let effective = |local, total| if local == AS_THE_TOTAL { total } else { local };
        (
            u64::try_from(effective(self.local_retention_ms, self.retention_ms)).ok(),
            u64::try_from(effective(self.local_retention_bytes, self.retention_bytes)).ok(),
        )
    }
}

/// Checks the lag of a tiered topic's uploads against its local retention.
///
/// # Errors
/// What contradicts, and the remedy.
pub fn check_copy_lag(settings: &TopicSettings) -> Result<(), SettingError> {
    let (ms, bytes) = settings.effective_local_retention();
    for (unit, lag, local) in [
        ("ms", settings.remote_copy_lag_ms, ms),
        ("bytes", settings.remote_copy_lag_bytes, bytes),
    ] {
        if let Some(local) = local.filter(|it| u64::try_from(lag).is_ok_and(|lag| lag > *it)) {
            return Err(SettingError::Conflict(format!(
                "remote.copy.lag.{unit}={lag} must not be more than the local retention, which is {local}; lower it, or raise local.retention.{unit}"
            )));
        }
    }
    Ok(())
}

/// Checks the local retention of a tiered topic against its total one.
///
/// # Errors
/// What contradicts, and the remedy.
pub fn check_retention(settings: &TopicSettings, is_paused: bool) -> Result<(), SettingError> {
    for (unit, local, total) in [
        ("ms", settings.local_retention_ms, settings.retention_ms),
        (
            "bytes",
            settings.local_retention_bytes,
            settings.retention_bytes,
        ),
    ] {
        let problem = if local == AS_THE_TOTAL || local == total {
            continue;
        } else if total >= 0 && !(0..=total).contains(&local) {
            "must not be more than"
        } else if is_paused {
            "has no effect with remote.log.copy.disable=true, so it must equal"
        } else {
            continue;
        };
        return Err(SettingError::Conflict(format!(
            "local.retention.{unit}={local} {problem} retention.{unit}={total}; change one of them, or set local.retention.{unit}=-2"
        )));
    }
    Ok(())
}
