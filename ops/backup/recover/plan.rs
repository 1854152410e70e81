//! Checks all that can be checked before a recovery changes the cluster.

use streambus_client::blocking::Client;
use streambus_client::mirror::{MirrorChange, MirrorSource};
use streambus_proto::error_code::ErrorCode;
use streambus_settings::recovery::is_placement;
use streambus_settings::tiering::ENABLE;

use super::RecoverRequest;
use super::catalog::StoredTopic;
use crate::cluster::RECOVER_LABEL;
use crate::cluster::settings::LOCAL_RETENTION;
use crate::hold::{HoldPlan, SavedAge};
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

impl RecoveryStep {
    /// Whether the topic still gets records.
    pub(super) fn copies(&self) -> bool {
        !matches!(self, RecoveryStep::Settle | RecoveryStep::Report)
    }
}

/// One for each topic.
pub(super) fn first_steps(
    client: &mut Client,
    request: &RecoverRequest,
    cluster: &str,
    topics: &[StoredTopic],
    notes: &mut Notes<'_>,
) -> Result<Vec<RecoveryStep>, BackupError> {
    let mirrors = mirrors(client)?;
    let present = client.retrying(Client::list_topics)?;
    let mut steps = Vec::new();
    let mut taken = Vec::new();
    let mut holds = HoldPlan::new(client, &request.settings)?;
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
            None => {
                let mut creation = creation(client, request, stored, &source, notes);
                holds.add(name, &mut creation, &age_of(stored, &Settings::new()));
                client.alter_mirror(name, &creation, true)?;
                RecoveryStep::Create(creation)
            }
        });
        if !request.settings.is_empty() && !matches!(steps.last(), Some(RecoveryStep::Create(_))) {
            notes.warn(Warning::SettingsKept(name.to_owned()));
        }
    }
    if !taken.is_empty() {
        return Err(BackupError::TopicsExist(taken));
    }
    holds.check()?;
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
) -> MirrorChange {
    let name = request.name_of(stored);
    let mut settings = settings(request, stored);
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
    create(settings)
}

/// The last upload of a topic counts as the time of its backup.
fn age_of<'a>(stored: &StoredTopic, inherited: &'a Settings) -> SavedAge<'a> {
    let manifests = stored.manifests.values();
    let kept = manifests.flat_map(|it| it.entries.iter().filter(|entry| entry.end > it.start));
    let times = kept.map(|entry| entry.newest_ms);
    // A producer's clock may be wrong, and so may the time of a file that was copied.
    let newest_ms = times.clone().max().unwrap_or(0);
    SavedAge {
        saved_ms: newest_ms.min(stored.written_ms),
        oldest_ms: times.min(),
        inherited,
    }
}

/// Nobody has applied retention since the source was lost.
pub(super) fn warn_of_size(
    request: &RecoverRequest,
    topics: &[StoredTopic],
    notes: &mut Notes<'_>,
) {
    for stored in topics {
        let settings = settings(request, stored);
        let limit = settings.get("retention.bytes");
        let limit = limit.and_then(|bytes| bytes.trim().parse::<u64>().ok());
        let mut sizes = stored.manifests.values().map(|it| it.head().live_bytes());
        if limit.is_some_and(|limit| sizes.any(|bytes| bytes > limit)) {
            notes.warn(Warning::BeyondRetention(request.name_of(stored).to_owned()));
        }
    }
}
