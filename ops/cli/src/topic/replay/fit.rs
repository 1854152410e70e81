//! Checks that a target takes the records of a replay, and keeps them as they are.

use streambus_operations::time::{ago, duration};
use streambus_proto::conditions::ConditionMode;

use super::preview::TopicFacts;
use crate::CliError;
use crate::topic::settings::{BATCH_BYTES_SETTING, TopicSettings};

pub(super) const TIMESTAMP_TYPE: &str = "message.timestamp.type";
pub(super) const RETENTION: &str = "retention.ms";
const PAST_MAX: &str = "message.timestamp.before.max.ms";
const FUTURE_MAX: &str = "message.timestamp.after.max.ms";

/// A target, and the records of one source.
pub(super) struct TargetFit<'a> {
    pub(super) name: &'a str,
    pub(super) settings: &'a TopicSettings,
    pub(super) facts: &'a TopicFacts,
    /// How long the replay lasts.
    pub(super) length_ms: u64,
}

impl TargetFit<'_> {
    /// The size of compressed records is not known before they are sent.
    pub(super) fn check_records(&self, is_compressed: bool) -> Result<(), CliError> {
        let name = self.name;
        let bytes_max = self.settings.batch_bytes_max();
        let largest = self.facts.largest.as_ref();
        let why = if self.settings.condition_mode() == Some(ConditionMode::Required) {
            format!(
                "the target {name} has append.conditions=required, and a replay names no offsets; \
                 choose another --prefix or --into"
            )
        } else if self.facts.lacks_keys && self.has_policy("compact") {
            format!(
                "the target {name} is compacted, and some records have no key; choose another \
                 --prefix or --into"
            )
        } else if let Some(it) = largest.filter(|it| it.bytes > bytes_max && !is_compressed) {
            format!(
                "offset {} of {} has {} bytes; raise {BATCH_BYTES_SETTING} of {name}, which is \
                 {bytes_max}",
                it.offset, it.partition, it.bytes
            )
        } else {
            return Ok(());
        };
        Err(CliError::Refused(why))
    }

    /// For `--timestamps=keep`.
    pub(super) fn check_timestamps(&self) -> Result<(), CliError> {
        let exceeds = |setting, ms: u64| self.settings.number(setting).is_some_and(|it| ms > it);
        let newest = self.facts.timestamps.map_or(0, |(_, newest)| newest);
        let ahead_ms = u64::try_from(newest - ago(0)).unwrap_or(0);
        let why = if self.settings.are_hidden() {
            "has settings that the user may not read; allow describe-configs on it".to_owned()
        } else if self.settings.text(TIMESTAMP_TYPE) == Some("LogAppendTime") {
            format!("replaces them; set {TIMESTAMP_TYPE}=CreateTime on it")
        } else if exceeds(PAST_MAX, self.age_ms()) {
            format!("takes none that old; raise its {PAST_MAX}")
        } else if exceeds(FUTURE_MAX, ahead_ms) {
            format!("takes none that far ahead; raise its {FUTURE_MAX}")
        } else {
            return Ok(());
        };
        Err(self.refusal(&why))
    }

    /// Refuses a retention that would delete kept timestamps before the replay ends.
    pub(super) fn check_retention(&self) -> Result<(), CliError> {
        let refusal = |_| {
            self.refusal(&format!(
                "would delete the records, which are up to {} old; raise its {RETENTION}",
                duration(self.age_ms())
            ))
        };
        self.short_retention_ms().map(refusal).map_or(Ok(()), Err)
    }

    /// If the retention is too short: one that keeps the oldest record as long as a new one.
    pub(super) fn longer_retention_ms(&self) -> Option<u64> {
        Some(self.short_retention_ms()? + self.age_ms())
    }

    fn short_retention_ms(&self) -> Option<u64> {
        let retention_ms = self.settings.number(RETENTION)?;
        (self.has_policy("delete") && retention_ms < self.age_ms()).then_some(retention_ms)
    }

    /// The age of the oldest record at the end of the replay.
    fn age_ms(&self) -> u64 {
        let age = |(oldest, _)| u64::try_from(ago(0) - oldest).unwrap_or(0) + self.length_ms;
        self.facts.timestamps.map_or(0, age)
    }

    fn has_policy(&self, word: &str) -> bool {
        let policy = self.settings.text("cleanup.policy");
        policy.is_some_and(|it| it.contains(word))
    }

    fn refusal(&self, why: &str) -> CliError {
        CliError::Refused(format!(
            "the timestamps cannot be kept: the target {} {why}",
            self.name
        ))
    }
}
