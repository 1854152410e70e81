//! Checks all that can be checked before a recovery changes the cluster.

use streambus_client::blocking::Client;
use streambus_client::mirror::{MirrorChange, MirrorSource};
use streambus_proto::error_code::ErrorCode;
use streambus_settings::recovery::is_placement;
use streambus_settings::tiering::ENABLE;

use super::RecoverRequest;
use super::catalog::StoredTopic;
use crate::clock::now_ms;
use crate::cluster::RECOVER_LABEL;
use crate::cluster::settings::LOCAL_RETENTION;
use crate::manifest::Settings;
use crate::notes::Notes;
use crate::restore::plan::mirrors;
use crate::{BackupError, Warning};

/// Where the work on a topic begins. An earlier run has done what comes before.
pub(super) enum RecoveryStep {
    Create(MirrorChange),
    /// The source has got more partitions since that run.
    Grow,
    Fill,
    Settle,
    Report,
}

/// One for each topic.
pub(super) fn first_steps(
    client: &mut Client,
    request: &RecoverRequest,
    cluster: &str,
    topics: &[StoredTopic],
    notes: &mut Notes<'_>,
) -> Result<Vec<RecoveryStep>, BackupError> {
    let (mirrors, present) = (mirrors(client)?, client.retrying(Client::list_topics)?);
    let (mut steps, mut taken) = (Vec::new(), Vec::new());
    for stored in topics {
        let name = request.name_of(stored);
        let source = MirrorSource {
            link: format!("{RECOVER_LABEL}{}", stored.folder.era),
            cluster: cluster.to_owned(),
            topic_id: stored.folder.topic,
        };
        steps.push(match mirrors.get(name).filter(|it| it.source == source) {
            Some(earlier) if earlier.state.is_unsettled() => RecoveryStep::Settle,
            Some(earlier) if !earlier.state.is_mirror() => RecoveryStep::Report,
            Some(earlier) if earlier.partition_count < stored.facts.partitions => {
                RecoveryStep::Grow
            }
            Some(_) => RecoveryStep::Fill,
            None if present.iter().any(|topic| *topic.name == *name) => {
                taken.push(name.to_owned());
                continue;
            }
            None => RecoveryStep::Create(creation(client, request, stored, &source, notes)?),
        });
        if !request.settings.is_empty() && !matches!(steps.last(), Some(RecoveryStep::Create(_))) {
            notes.warn(Warning::SettingsKept(name.to_owned()));
        }
    }
    if !taken.is_empty() {
        return Err(BackupError::TopicsExist(taken));
    }
    Ok(steps)
}

/// The store does not know the source's replicas, so the settings about them are left out.
fn settings(request: &RecoverRequest, stored: &StoredTopic) -> Settings {
    let mut settings = stored.facts.settings.clone();
    settings.retain(|name, _| !is_placement(name) || LOCAL_RETENTION.contains(&&**name));
    settings.extend(request.settings.iter().cloned());
    settings
}

fn creation(
    client: &mut Client,
    request: &RecoverRequest,
    stored: &StoredTopic,
    source: &MirrorSource,
    notes: &mut Notes<'_>,
) -> Result<MirrorChange, BackupError> {
    let (name, mut settings) = (request.name_of(stored), settings(request, stored));
    let create = |configs: Settings| MirrorChange::Create {
        source: source.clone(),
        partitions: stored.facts.partitions,
        replication_factor: request.replication_factor,
        configs: configs.into_iter().collect(),
    };
    if !settings.contains_key(ENABLE) {
        // Any cluster with a store takes these. So a wrong setting never costs a topic its tiering.
        let [bytes, ms] = LOCAL_RETENTION.map(|name| (name, "-2"));
        let probe = [(ENABLE, "true"), ("cleanup.policy", "delete"), bytes, ms];
        let probe = probe.map(|(name, value)| (name.to_owned(), value.to_owned()));
        match client.alter_mirror(name, &create(probe.into()), true) {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::InvalidConfig | ErrorCode::UnsupportedVersion)
                ) =>
            {
                notes.warn(Warning::Untiered(error));
            }
            _ => drop(settings.insert(ENABLE.to_owned(), "true".to_owned())),
        }
    }
    let creation = create(settings);
    client.alter_mirror(name, &creation, true)?;
    Ok(creation)
}

/// Nobody has applied retention since the source was lost.
pub(super) fn warn_of_expiry(
    request: &RecoverRequest,
    topics: &[StoredTopic],
    notes: &mut Notes<'_>,
) {
    for stored in topics {
        let settings = settings(request, stored);
        let limit = |name: &str| settings.get(name)?.trim().parse::<u64>().ok();
        let mut entries = stored
            .manifests
            .values()
            .flat_map(|it| it.entries.iter().filter(|entry| entry.end > it.start));
        let oldest_ms = limit("retention.ms").map(|ms| now_ms().saturating_sub_unsigned(ms));
        let is_old = oldest_ms.is_some_and(|oldest| entries.any(|entry| entry.newest_ms < oldest));
        let is_large = limit("retention.bytes").is_some_and(|bytes| {
            stored
                .manifests
                .values()
                .any(|it| it.head().live_bytes() > bytes)
        });
        for (setting, is_exceeded) in [("retention.ms", is_old), ("retention.bytes", is_large)] {
            if is_exceeded {
                notes.warn(Warning::BeyondRetention {
                    topic: request.name_of(stored).to_owned(),
                    setting,
                });
            }
        }
    }
}
