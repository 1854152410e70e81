//! Chooses the backup and its topics, and checks all that can be checked before anything changes.

use std::collections::{BTreeMap, BTreeSet};

use streambus_cli::CliError;
use streambus_cli::output::plain;
use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_client::mirror::{
    MirrorChange, MirrorQuery, MirrorSource, MirrorState, MirroredTopic,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_settings::cluster::{FOLLOWER_REPLICAS, LEADER_REPLICAS};

use super::RestoreBackup;
use crate::clock::datetime;
use crate::cluster::{code_of, holds_schemas, tenant_of};
use crate::manifest::{Manifest, SavedTopic};
use crate::repository::Repository;
use crate::warnings::{Warnings, some_of};

/// Begins the label of a restored topic. The backup's id follows, and then `--until`.
const LABEL: &str = "restore:";
/// The topics of the audit log and of mirror links. A new cluster may have made its own.
const OWN_TOPICS: [&str; 2] = ["_audit", "_mirrors"];

/// A topic to restore.
pub(super) struct Target<'a> {
    pub(super) saved: &'a SavedTopic,
    /// Its name in the cluster.
    pub(super) name: String,
    /// Its id in the cluster, once it exists.
    pub(super) id: TopicId,
    /// `None` if an earlier run has created it.
    pub(super) creation: Option<MirrorChange>,
    /// Whether an earlier run has given it all batches.
    pub(super) was_filled: bool,
    /// Whether that run has also made it writable.
    pub(super) was_complete: bool,
    pub(super) until_ms: Option<i64>,
    /// Where the restored records of each partition end. Empty until the topic has them all.
    pub(super) ends: Vec<i64>,
    /// The transactions that were open at those ends.
    pub(super) aborted: i64,
}

impl Target<'_> {
    pub(super) fn is_filled(&self) -> bool {
        !self.ends.is_empty()
    }
}

impl RestoreBackup {
    pub(super) fn choose_backup(
        &self,
        repository: &Repository,
        warnings: &mut Warnings,
    ) -> Result<Manifest, CliError> {
        let ids = repository.select(self.id.as_deref())?;
        for (place, id) in ids.iter().enumerate().rev() {
            let manifest = repository.manifest(id).map_err(|error| {
                CliError::Refused(format!(
                    "{error}; `streambus backup list` shows other backups for --id"
                ))
            })?;
            let has = |name: &String| {
                manifest
                    .contents
                    .topics
                    .iter()
                    .any(|topic| topic.name == *name)
            };
            if !self.topic.iter().all(has) {
                continue;
            }
            if self.id.is_none() {
                self.compare_with_earlier(repository, &manifest, &ids[..place], warnings);
            }
            self.tell_limits(&manifest, warnings);
            return Ok(manifest);
        }
        let names: Vec<&str> = self.topic.iter().map(String::as_str).collect();
        Err(CliError::Refused(format!(
            "no {}backup in {} has {}; `streambus backup list --id` shows the topics of one",
            if self.id.is_some() { "such " } else { "" },
            repository.place(),
            some_of(&names)
        )))
    }

    fn tell_limits(&self, manifest: &Manifest, warnings: &mut Warnings) {
        let summary = &manifest.summary;
        if self.topic.is_empty() {
            for omission in &summary.omissions {
                warnings.add(omission);
            }
            if let Some(pattern) = &summary.pattern {
                warnings.add(&format!(
                    "backup {} has only the topics {pattern}, and no users or ACLs",
                    summary.id
                ));
            }
        }
        if self.until.is_some_and(|until| until > summary.started_ms) {
            warnings.add(&format!(
                "the backup ends at {}, before --until",
                datetime(summary.started_ms)
            ));
        }
    }

    /// The newest backup may already contain the mistake that the user wants to undo. So it is
    /// compared with the one before it, or with the last one before `--until`.
    fn compare_with_earlier(
        &self,
        repository: &Repository,
        chosen: &Manifest,
        ids: &[String],
        warnings: &mut Warnings,
    ) {
        // An id begins with its time.
        let is_before = |id: &&String| {
            self.until
                .is_none_or(|ms| **id < datetime(ms).replace(['-', ':', '.'], ""))
        };
        let Some(Ok(earlier)) = ids
            .iter()
            .rfind(is_before)
            .map(|id| repository.manifest(id))
        else {
            return;
        };
        let now: BTreeMap<&str, &SavedTopic> = chosen
            .contents
            .topics
            .iter()
            .map(|one| (&*one.id, one))
            .collect();
        let is_reduced = |then: &&SavedTopic| {
            now.get(&*then.id).is_none_or(|topic| {
                let mut pairs = topic.partitions.iter().zip(&then.partitions);
                // Without --until, a later start is only retention at work.
                pairs.any(|(now, then)| {
                    now.log_end < then.log_end
                        || (self.until.is_some() && now.log_start > then.log_start)
                })
            })
        };
        let topics = earlier
            .contents
            .topics
            .iter()
            .filter(|topic| self.selects(topic));
        let names: Vec<&str> = topics
            .filter(is_reduced)
            .map(|topic| &*topic.name)
            .collect();
        if !names.is_empty() {
            warnings.add(&format!(
                "the earlier backup {} has records of {} that this one lacks; --id chooses it",
                earlier.summary.id,
                some_of(&names)
            ));
        }
    }

    fn selects(&self, topic: &SavedTopic) -> bool {
        self.topic.is_empty() || self.topic.contains(&topic.name)
    }

    /// The topics to restore, sorted by their names in the backup.
    pub(super) fn plan<'a>(
        &self,
        client: &mut Client,
        repository: &Repository,
        manifest: &'a Manifest,
        warnings: &mut Warnings,
    ) -> Result<Vec<Target<'a>>, CliError> {
        let mirrors = mirrors(client)?;
        let present: BTreeSet<_> = client
            .list_topics()?
            .into_iter()
            .map(|topic| topic.name)
            .collect();
        let (mut targets, mut taken) = (Vec::new(), Vec::new());
        for saved in manifest
            .contents
            .topics
            .iter()
            .filter(|topic| self.selects(topic))
        {
            let name = self.new_name.as_ref().unwrap_or(&saved.name);
            // A record may use a schema that is younger than the record's timestamp.
            let until_ms = self
                .until
                .filter(|_| !holds_schemas(&saved.name) || !self.topic.is_empty());
            let source = source(manifest, saved, until_ms);
            let earlier = mirrors.get(name).filter(|mirror| mirror.source == source);
            if earlier.is_none() && present.contains(&**name) {
                if self.skip_existing || (OWN_TOPICS.contains(&&**name) && self.topic.is_empty()) {
                    warnings.add(&format!("topic {name} exists and is left as it is; --topic and --as restore it under another name"));
                } else {
                    taken.push(&**name);
                }
                continue;
            }
            let state = earlier.map(|mirror| mirror.state);
            let was_complete = state.is_some_and(|state| !state.is_mirror());
            targets.push(Target {
                saved,
                name: name.clone(),
                id: TopicId::ZERO,
                creation: earlier.is_none().then(|| self.creation(saved, source)),
                was_filled: was_complete || state.is_some_and(MirrorState::is_unsettled),
                was_complete,
                until_ms,
                ends: Vec::new(),
                aborted: 0,
            });
        }
        refuse_taken(&taken, &mirrors)?;
        targets.sort_by(|one, other| one.saved.name.cmp(&other.saved.name));
        check_files(repository, &targets)?;
        for target in &mut targets {
            if !self.waits_for_tenant(target) {
                self.validate(client, target, warnings)?;
            }
        }
        Ok(targets)
    }

    /// Whether the topic can only be validated once the restore has created the tenants.
    pub(super) fn waits_for_tenant(&self, target: &Target<'_>) -> bool {
        self.topic.is_empty() && tenant_of(&target.name).is_some()
    }

    fn creation(&self, saved: &SavedTopic, source: MirrorSource) -> MirrorChange {
        let mut settings = saved.settings.clone();
        // They name brokers of the other cluster.
        settings.retain(|name, _| ![LEADER_REPLICAS, FOLLOWER_REPLICAS].contains(&&**name));
        if !holds_schemas(&saved.name) || !self.topic.is_empty() {
            settings.extend(self.set.iter().cloned());
        }
        MirrorChange::Create {
            source,
            partitions: i32::try_from(saved.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: self.replication_factor.or(Some(saved.replication_factor)),
            configs: settings.into_iter().collect(),
        }
    }

    /// Asks whether the cluster would create the topic. A smaller cluster chooses the replicas.
    pub(super) fn validate(
        &self,
        client: &mut Client,
        target: &mut Target<'_>,
        warnings: &mut Warnings,
    ) -> Result<(), CliError> {
        let Some(creation) = &mut target.creation else {
            return Ok(());
        };
        let refused = match client.alter_mirror(&target.name, creation, true) {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        let may_shrink = self.replication_factor.is_none()
            && code_of(&refused) == Some(ErrorCode::InvalidReplicationFactor);
        match creation {
            MirrorChange::Create {
                replication_factor, ..
            } if may_shrink => *replication_factor = None,
            _ => return Err(refused.into()),
        }
        warnings.add(&format!(
            "topic {} had {} replicas, and gets this cluster's default, because it has too few nodes",
            target.name, target.saved.replication_factor
        ));
        Ok(client.alter_mirror(&target.name, creation, true)?)
    }
}

fn source(manifest: &Manifest, saved: &SavedTopic, until_ms: Option<i64>) -> MirrorSource {
    let until = until_ms.map(|ms| format!(":{ms}")).unwrap_or_default();
    MirrorSource {
        link: format!("{LABEL}{}{until}", manifest.summary.id),
        cluster: manifest.summary.cluster_id.clone(),
        topic_id: TopicId::parse(&saved.id).unwrap_or_default(),
    }
}

/// The topics that are or were mirrors, by name.
fn mirrors(client: &mut Client) -> Result<BTreeMap<String, MirroredTopic>, CliError> {
    let query = MirrorQuery {
        catches_up: true,
        ..MirrorQuery::default()
    };
    match client.describe_mirrors(&query) {
        Err(ClientError::Unsupported(_)) => Err(CliError::Refused(
            "this broker cannot take records at their old offsets; restore into a cluster of this release".to_owned(),
        )),
        mirrors => Ok(mirrors?.topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect()),
    }
}

fn refuse_taken(taken: &[&str], mirrors: &BTreeMap<String, MirroredTopic>) -> Result<(), CliError> {
    if taken.is_empty() {
        return Ok(());
    }
    let unfinished = taken.iter().find_map(|name| {
        let mirror = mirrors
            .get(*name)
            .filter(|mirror| mirror.state.is_mirror())?;
        Some((name, mirror.source.link.strip_prefix(LABEL)?))
    });
    Err(CliError::Refused(match unfinished {
        Some((name, label)) => format!(
            "topic {name} is left from another restore; continue that one with --id {}, or delete the topic",
            plain(&label.replace(':', " --until "))
        ),
        None => format!(
            "the cluster already has {}, and nothing was restored; delete such a topic first, restore it with --topic and --as under another name, or give --skip-existing",
            some_of(taken)
        ),
    }))
}

fn check_files(repository: &Repository, targets: &[Target<'_>]) -> Result<(), CliError> {
    let inventory = repository.inventory()?;
    let lacks_files =
        |target: &&Target<'_>| !target.saved.chunks().all(|chunk| inventory.has(chunk));
    let broken: Vec<&str> = targets
        .iter()
        .filter(lacks_files)
        .map(|target| &*target.saved.name)
        .collect();
    if broken.is_empty() {
        return Ok(());
    }
    Err(CliError::Refused(format!(
        "files of {} are missing or damaged, and nothing was restored; `streambus backup verify` lists them; choose another backup with --id, or other topics with --topic",
        some_of(&broken)
    )))
}
