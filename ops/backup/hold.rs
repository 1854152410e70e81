//! Gives the topics of a restore or a recovery their [`RestoreHold`].

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_client::mirror::MirrorChange;
use streambus_settings::layers::Layers;
use streambus_settings::restore_hold::{HOLD_MS_MIN, RESTORE_HOLD, RestoreHold};
use streambus_settings::topics::{RETENTION_MS, TopicSettings};
use streambus_telemetry::now_ms;

use crate::BackupError;
use crate::cluster::settings;
use crate::manifest::Settings;

/// The first cluster version with holds.
const HOLDS_SINCE: i16 = 6;
/// A shorter restore does not renew its holds, which saves a change of the metadata for each topic.
const RENEWED_AFTER_MS: i64 = 60_000;

/// The age of a topic's saved records.
pub(crate) struct SavedAge<'a> {
    /// When they were saved.
    pub(crate) saved_ms: i64,
    /// The lowest of the highest timestamps of their files. `None` without records.
    pub(crate) oldest_ms: Option<i64>,
    /// The defaults that the topic will get after its creation.
    pub(crate) inherited: &'a Settings,
}

/// Plans the holds of one run.
pub(crate) struct HoldPlan {
    now_ms: i64,
    has_holds: bool,
    /// Whether the user has set the retention for this run.
    is_retention_chosen: bool,
    /// The topics that would lose records, because the cluster has no holds.
    expiring: Vec<String>,
}

impl HoldPlan {
    /// `chosen` are the user's settings for the topics.
    pub(crate) fn new(
        client: &mut Client,
        chosen: &[(String, String)],
    ) -> Result<HoldPlan, ClientError> {
        Ok(HoldPlan {
            now_ms: now_ms(),
            has_holds: client.cluster_version()? >= Some(HOLDS_SINCE),
            is_retention_chosen: chosen.iter().any(|(name, _)| name == RETENTION_MS),
            expiring: Vec::new(),
        })
    }

    /// Adds a hold to the creation of a topic, if the age of its records can remove them.
    pub(crate) fn add(&mut self, topic: &str, creation: &mut MirrorChange, age: &SavedAge<'_>) {
        let MirrorChange::Create { configs, .. } = creation else {
            return;
        };
        let mut all = age.inherited.clone();
        all.extend(configs.iter().cloned());
        configs.retain(|(name, _)| name != RESTORE_HOLD);
        let settings = TopicSettings::resolve(&Layers::of_file(&Settings::new()), &all);
        let policy = settings.cleanup_policy;
        let retention_ms = Some(settings.retention_ms).filter(|ms| policy.delete && *ms >= 0);
        let lag_ms = Some(settings.min_compaction_lag_ms).filter(|ms| policy.compact && *ms > 0);
        let Some((oldest_ms, limit_ms)) = age.oldest_ms.zip(retention_ms.max(lag_ms)) else {
            return;
        };
        if self.has_holds {
            // A topic that was restored before its backup keeps the time that it had gained.
            let earlier = all.get(RESTORE_HOLD).and_then(|it| RestoreHold::parse(it));
            let earlier = earlier.filter(|hold| age.saved_ms < hold.end_ms(limit_ms));
            let gained_ms = earlier.map_or(0, RestoreHold::pause_ms);
            let hold = RestoreHold {
                saved_ms: age.saved_ms.saturating_sub(gained_ms).max(0),
                restored_ms: self.now_ms,
            };
            configs.push((RESTORE_HOLD.to_owned(), hold.to_string()));
        } else if let Some(retention_ms) = retention_ms.filter(|_| !self.is_retention_chosen)
            && oldest_ms >= 0
            && oldest_ms.saturating_add(retention_ms) < self.now_ms + HOLD_MS_MIN
        {
            self.expiring.push(topic.to_owned());
        }
    }

    /// Fails if retention would delete records within a day.
    pub(crate) fn check(self) -> Result<(), BackupError> {
        if self.expiring.is_empty() {
            return Ok(());
        }
        Err(BackupError::WouldExpire(self.expiring))
    }
}

/// Lets the hold of a topic begin now. Call it just before the switch, however long the copy took.
pub(crate) fn renew(client: &mut Client, topic: &str) -> Result<(), ClientError> {
    let described = settings::describe(client, ConfigOwner::Topic, &[topic])?;
    let hold = described[topic].value(RESTORE_HOLD);
    let hold = hold.and_then(RestoreHold::parse);
    let Some(hold) = hold.filter(|it| now_ms() - it.restored_ms > RENEWED_AFTER_MS) else {
        return Ok(());
    };
    let change = ConfigChange {
        name: RESTORE_HOLD.to_owned(),
        operation: ConfigOperation::Set(hold.renewed(now_ms()).to_string()),
    };
    client.alter_configs_of(ConfigOwner::Topic, topic, &[change], false)
}

#[cfg(test)]
mod tests {
    use streambus_client::mirror::MirrorSource;

    use super::*;

    const DAY: i64 = HOLD_MS_MIN;

    /// The hold in days for a backup of day 100 that is restored on day 105, or "refused".
    fn planned(has_holds: bool, oldest: Option<i64>, inherited: &[(&str, &str)]) -> String {
        let mut plan = HoldPlan {
            now_ms: 105 * DAY,
            has_holds,
            is_retention_chosen: false,
            expiring: Vec::new(),
        };
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let age = SavedAge {
            saved_ms: 100 * DAY,
            oldest_ms: oldest.map(|day| day * DAY),
            inherited: &inherited.iter().map(owned).collect(),
        };
        let mut creation = MirrorChange::Create {
            source: MirrorSource::default(),
            partitions: 1,
            replication_factor: None,
            configs: Vec::new(),
        };
        plan.add("t", &mut creation, &age);
        let (Ok(()), MirrorChange::Create { configs, .. }) = (plan.check(), creation) else {
            return "refused".to_owned();
        };
        let holds = configs.iter().filter_map(|it| RestoreHold::parse(&it.1));
        let days = holds.map(|it| format!("{} to {}", it.saved_ms / DAY, it.restored_ms / DAY));
        days.collect()
    }

    #[test]
    fn records_that_age_get_a_hold_or_a_refusal() {
        let running = format!("0,{}", 98 * DAY);
        let over = format!("0,{}", 90 * DAY);
        let compact = ("cleanup.policy", "compact");
        for (has_holds, oldest, inherited, expected) in [
            (true, Some(99), &[][..], "100 to 105"),
            (true, None, &[], ""),
            (true, Some(99), &[(RETENTION_MS, "-1")], ""),
            (true, Some(99), &[compact], ""),
            (
                true,
                Some(99),
                &[compact, ("min.compaction.lag.ms", "1")],
                "100 to 105",
            ),
            (true, Some(0), &[(RESTORE_HOLD, &running)], "2 to 105"),
            (true, Some(99), &[(RESTORE_HOLD, &over)], "100 to 105"),
            (false, Some(99), &[], ""),
            (false, Some(98), &[], "refused"),
        ] {
            let found = planned(has_holds, oldest, inherited);
            assert_eq!(found, expected, "{oldest:?} {inherited:?}");
        }
    }
}
