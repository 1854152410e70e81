//! Fits the replicas and the settings of a saved topic to the cluster that gets it.

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_client::mirror::{MirrorChange, MirrorSource};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::recovery::is_query_state;
use streambus_settings::cluster::{FOLLOWER_REPLICAS, LEADER_REPLICAS};
use streambus_settings::quorum::COMMIT_QUORUM;
use streambus_settings::recovery::EFFECTIVE;
use streambus_settings::tiering::{COPY_DISABLE, ENABLE, is_on};
use streambus_settings::views;

use super::Restore;
use super::plan::Target;
use crate::cluster::settings::LOCAL_RETENTION;
use crate::cluster::{holds_schemas, is_final};
use crate::manifest::SavedTopic;
use crate::notes::Notes;
use crate::{BackupError, RestoreFailure, Warning};

impl Restore<'_> {
    pub(super) fn creation(&self, saved: &SavedTopic, source: MirrorSource) -> MirrorChange {
        let mut settings = saved.settings.clone();
        // They name brokers of the other cluster.
        settings.retain(|name, _| ![LEADER_REPLICAS, FOLLOWER_REPLICAS].contains(&&**name));
        if is_on(&settings, ENABLE) {
            // The topic may be larger than the disks, so it uploads from its first batch on. The
            // cluster checks its tiering against these settings, and may have other defaults.
            settings.remove(COPY_DISABLE);
            let checked = ["cleanup.policy", "retention.bytes", "retention.ms"]
                .into_iter()
                .chain(LOCAL_RETENTION);
            settings
                .extend(checked.filter_map(|name| {
                    Some((name.to_owned(), saved.inherited.get(name)?.clone()))
                }));
        }
        if !(holds_schemas(&saved.name) || is_query_state(&saved.name))
            || self.request.names(&saved.name)
        {
            let given = self.request.settings.iter();
            settings.extend(given.filter(|it| !views::is_setting(&it.0)).cloned());
        }
        MirrorChange::Create {
            source,
            partitions: i32::try_from(saved.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: self
                .request
                .replication_factor
                .or(Some(saved.replication_factor)),
            configs: settings.into_iter().collect(),
        }
    }

    /// Asks whether the cluster would create the topic, and gives up what it does not take. Returns
    /// a refusal that concerns only this topic.
    pub(super) fn validate(
        &self,
        client: &mut Client,
        target: &mut Target<'_>,
        notes: &mut Notes<'_>,
    ) -> Result<Option<BackupError>, BackupError> {
        let (name, Some(creation)) = (&target.name, &mut target.creation) else {
            return Ok(None);
        };
        let mut doubtful = Vec::new();
        while let Err(error) = client.alter_mirror(name, creation, true) {
            let MirrorChange::Create {
                replication_factor,
                configs,
                ..
            } = creation
            else {
                return Err(error.into());
            };
            let is_saved = |one: &(String, String)| !self.request.settings.contains(one);
            match error.code() {
                _ if self.is_taken_by_cluster(name, &error) => return Ok(None),
                Some(ErrorCode::InvalidReplicationFactor)
                    if self.request.replication_factor.is_none()
                        && replication_factor.is_some() =>
                {
                    *replication_factor = None;
                    configs.retain(|(name, _)| name != COMMIT_QUORUM);
                    notes.warn(Warning::FewerReplicas {
                        topic: name.clone(),
                        had: target.saved.replication_factor,
                    });
                }
                Some(ErrorCode::InvalidConfig | ErrorCode::UnsupportedVersion)
                    if configs.iter().any(is_saved) =>
                {
                    doubtful.extend(configs.extract_if(.., |one| is_saved(one)));
                }
                // The request or its user is at fault, and no other topic would fare better.
                Some(
                    ErrorCode::InvalidReplicationFactor
                    | ErrorCode::InvalidConfig
                    | ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::UnsupportedVersion,
                ) => return Err(error.into()),
                _ if is_final(&error) => return Ok(Some(error.into())),
                _ => return Err(error.into()),
            }
        }
        // Tiering is last, because it depends on the retention and the policy.
        doubtful.sort_by_key(|(name, _)| name == ENABLE);
        for setting in doubtful {
            try_setting(client, (name, creation), &setting, notes)?;
        }
        Ok(None)
    }
}

/// Adds a setting to a valid creation, unless the cluster refuses it.
fn try_setting(
    client: &mut Client,
    (topic, creation): (&str, &mut MirrorChange),
    (name, value): &(String, String),
    notes: &mut Notes<'_>,
) -> Result<(), ClientError> {
    let mut extended = creation.clone();
    if let MirrorChange::Create { configs, .. } = &mut extended {
        configs.push((name.clone(), value.clone()));
    }
    match client.alter_mirror(topic, &extended, true) {
        Ok(()) => *creation = extended,
        Err(error) if error.may_pass() => return Err(error),
        Err(ClientError::Refused { refusal, .. }) => {
            let cause = refusal.of(format!("{name}={value} of topic {topic}"));
            if EFFECTIVE.contains(&&**name) || name.ends_with(".schema.validation") {
                notes.fail(RestoreFailure::Defaults(cause));
            } else if name == ENABLE {
                notes.warn(Warning::Untiered(cause));
            } else {
                notes.warn(Warning::SettingLeftOut(cause));
            }
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
