//! Chooses the backup and its topics, and checks all that can be checked before anything changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_client::mirror::{
    MirrorChange, MirrorQuery, MirrorSource, MirrorState, MirroredTopic,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::{InternalTopic, is_query_state};

use super::{Restore, lineage};
use crate::BackupError;
use crate::cluster::{RESTORE_LABEL, holds_schemas, tenant_of};
use crate::hold::{HoldPlan, SavedAge};
use crate::manifest::{Manifest, SavedTopic};
use crate::notes::{Notes, Omission, RestoreFailure, Warning};
use crate::repository::{PARTIAL, Repository};
use crate::restore::request::Part;

/// The topics of the audit log and of mirror links. A new cluster may have made its own.
pub(super) const OWN_TOPICS: [&str; 2] =
    [InternalTopic::AUDIT.name(), InternalTopic::MIRRORS.name()];

/// A topic to restore.
#[expect(clippy::struct_excessive_bools, reason = "steps of earlier runs")]
pub(super) struct Target<'a> {
    pub(super) saved: &'a SavedTopic,
    /// Its name in the cluster.
    pub(super) name: String,
    /// `None` if this run does not create it.
    pub(super) creation: Option<MirrorChange>,
    /// Whether an earlier run has created it.
    pub(super) was_created: bool,
    /// Whether an earlier run has given it all batches.
    pub(super) was_filled: bool,
    /// Whether that run has also made it writable.
    pub(super) was_complete: bool,
    /// Whether this run leaves it out, with a failure.
    pub(super) is_refused: bool,
    /// Where the restored records of each partition end. Empty until the topic has them all.
    pub(super) ends: Vec<i64>,
    /// The transactions that were open at those ends.
    pub(super) aborted: i64,
}

impl Target<'_> {
    pub(super) fn refuse(&mut self, cause: BackupError, notes: &mut Notes<'_>) {
        (self.is_refused, self.creation) = (true, None);
        notes.fail(RestoreFailure::Uncreated {
            topic: self.name.clone(),
            cause,
        });
    }

    /// Whether this run has work to do on it.
    pub(super) fn is_due(&self) -> bool {
        !self.was_complete && !self.is_refused
    }

    pub(super) fn is_filled(&self) -> bool {
        !self.ends.is_empty()
    }
}

/// The topics of the cluster before the restore changes it.
pub(super) struct PresentTopics {
    names: BTreeSet<Arc<str>>,
    mirrors: BTreeMap<String, MirroredTopic>,
}

impl PresentTopics {
    fn read(client: &mut Client) -> Result<PresentTopics, BackupError> {
        let mirrors = mirrors(client)?;
        let topics = client.retrying(Client::list_topics)?;
        let names = topics.into_iter().map(|topic| topic.name).inserted();
        Ok(PresentTopics { names, mirrors })
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Whether a topic belongs to the cluster with this id, or was copied from there.
    pub(super) fn is_from(&self, client: &Client, name: &str, cluster: &str) -> bool {
        let copy = self.mirrors.get(name);
        client.router().cluster_id() == Some(cluster)
            || copy.is_some_and(|it| it.source.cluster == cluster)
    }
}

impl Restore<'_> {
    pub(super) fn choose_backup(
        &self,
        repository: &Repository,
        notes: &mut Notes<'_>,
    ) -> Result<Manifest, BackupError> {
        let mut ids = repository.select(self.request.id.as_deref())?;
        let summaries = lineage::summaries(repository, &ids)?;
        if let Some(cluster) = &self.request.cluster {
            repository.require_cluster(summaries.values(), cluster)?;
            // One that cannot be read may be of that cluster, and must not be passed over.
            ids.retain(|id| summaries.get(id).is_none_or(|it| it.cluster_id == *cluster));
        }
        if self.request.id.is_none() {
            if let Some(newest) = ids.last().filter(|id| id.ends_with(PARTIAL)) {
                notes.warn(Warning::NewerPartial(newest.clone()));
            }
            ids.retain(|id| !id.ends_with(PARTIAL));
            if ids.is_empty() {
                return Err(BackupError::OnlyPartial(repository.place().to_owned()));
            }
        }
        for (place, id) in ids.iter().enumerate().rev() {
            let mut manifest = repository
                .manifest(id)
                .map_err(|error| BackupError::UnusableBackup(Box::new(error)))?;
            let has = |name: &String| manifest.contents.names().any(|saved| saved == name);
            if !self.request.topics.iter().all(has) {
                continue;
            }
            if self.request.id.is_none() {
                let earlier = ids[..place].iter().rev().filter_map(|id| summaries.get(id));
                let (own, others): (Vec<_>, Vec<_>) =
                    earlier.partition(|it| it.cluster_id == manifest.summary.cluster_id);
                self.check_succession(repository, &manifest, &others)?;
                self.compare_with_earlier(repository, &manifest, &own, notes);
                self.name_recreated(repository, &manifest, &own, notes);
            }
            if let Some(until_ms) = self.request.until_ms {
                self.rewind(repository, &mut manifest, until_ms, notes)?;
            }
            self.tell_limits(&manifest, notes);
            return Ok(manifest);
        }
        Err(BackupError::UnknownTopics {
            place: repository.place().to_owned(),
            topics: self.request.topics.clone(),
            is_by_id: self.request.id.is_some(),
        })
    }

    fn tell_limits(&self, manifest: &Manifest, notes: &mut Notes<'_>) {
        let summary = &manifest.summary;
        let all = &manifest.contents.omissions;
        let all = if all.is_empty() {
            &summary.omissions
        } else {
            all
        };
        if self.request.topics.is_empty() || summary.is_partial() {
            for omission in all {
                notes.warn(Warning::Omitted(omission.clone()));
            }
            if let Some(pattern) = &summary.pattern {
                notes.warn(Warning::OnlyTopics {
                    id: summary.id.clone(),
                    pattern: pattern.clone(),
                });
            }
        } else {
            let own = self.request.topics.iter().flat_map(|name| {
                [Omission::Unrestored, Omission::BeyondCut, Omission::Torn]
                    .map(|kind| kind(name.clone()).to_string())
            });
            let own = own.chain([Omission::BusyCut.to_string()]);
            for omission in own.filter(|one| all.contains(one)) {
                notes.warn(Warning::Omitted(omission));
            }
        }
        if self
            .request
            .until_ms
            .is_some_and(|until| until > summary.started_ms)
        {
            notes.warn(Warning::EndsEarly(summary.started_ms));
        }
    }

    pub(super) fn selects(&self, topic: &SavedTopic) -> bool {
        if self.request.topics.is_empty() {
            return (self.has(Part::Queries) || !is_query_state(&topic.name))
                && !(self.request.no_schemas && holds_schemas(&topic.name));
        }
        self.request.topics.contains(&topic.name)
    }

    /// The topics to restore, sorted by their names in the backup.
    pub(super) fn plan<'a>(
        &self,
        client: &mut Client,
        repository: &Repository,
        manifest: &'a Manifest,
        notes: &mut Notes<'_>,
    ) -> Result<Vec<Target<'a>>, BackupError> {
        let present = PresentTopics::read(client)?;
        let mut targets = Vec::new();
        let mut taken = Vec::new();
        let topics = manifest.contents.topics.iter();
        for saved in topics.filter(|topic| self.selects(topic)) {
            let name = self.request.new_name.as_ref().unwrap_or(&saved.name);
            // A backup of chosen topics has a registry only for the sake of those.
            let is_companion = manifest.summary.pattern.is_some()
                && holds_schemas(name)
                && self.request.topics.is_empty();
            match self.target(&present, manifest, saved, name) {
                Some(target) => targets.push(target),
                None if is_companion => {}
                None if self.request.skip_existing || self.leaves_to_cluster(name) => {
                    notes.warn(Warning::TopicKept(name.clone()));
                }
                None => taken.push(name.clone()),
            }
        }
        refuse_taken(&taken, &present.mirrors)?;
        if !self.request.no_schemas {
            let registries =
                self.plan_schemas((client, &present), (repository, manifest), &targets);
            targets.extend(registries?);
        }
        if targets.iter().any(|it| holds_schemas(&it.name)) && client.cluster_version()?.is_none() {
            notes.warn(Warning::ReusedSchemaIds);
        }
        self.plan_holds(client, manifest, &mut targets)?;
        super::permissions::require_rights(client, &targets)?;
        targets.sort_by(|one, other| one.saved.name.cmp(&other.saved.name));
        check_files(repository, &mut targets, notes)?;
        let is_alone = targets.len() == 1 && !self.request.topics.is_empty();
        for target in targets.iter_mut().filter(|it| !self.waits_for_tenant(it)) {
            match self.validate(client, target, notes)? {
                Some(cause) if is_alone => return Err(cause),
                Some(cause) => target.refuse(cause, notes),
                None => {}
            }
        }
        Ok(targets)
    }

    /// What is left to do for a topic under this name. `None` if another topic has the name.
    pub(super) fn target<'a>(
        &self,
        present: &PresentTopics,
        manifest: &Manifest,
        saved: &'a SavedTopic,
        name: &str,
    ) -> Option<Target<'a>> {
        let source = source(manifest, saved, self.until_of(&saved.name));
        let earlier = present.mirrors.get(name).filter(|it| it.source == source);
        if earlier.is_none() && present.has(name) {
            return None;
        }
        let state = earlier.map(|mirror| mirror.state);
        let was_complete = state.is_some_and(|state| !state.is_mirror());
        Some(Target {
            saved,
            name: name.to_owned(),
            creation: earlier.is_none().then(|| self.creation(saved, source)),
            was_created: earlier.is_some(),
            was_filled: was_complete || state.is_some_and(MirrorState::is_unsettled),
            was_complete,
            is_refused: false,
            ends: Vec::new(),
            aborted: 0,
        })
    }

    fn plan_holds(
        &self,
        client: &mut Client,
        manifest: &Manifest,
        targets: &mut [Target<'_>],
    ) -> Result<(), BackupError> {
        let mut holds = HoldPlan::new(client, &self.request.settings)?;
        let until_ms = self.request.until_ms.unwrap_or(i64::MAX);
        for target in targets {
            let age = SavedAge {
                saved_ms: manifest.summary.started_ms.min(until_ms),
                oldest_ms: target.saved.chunks().map(|it| it.max_timestamp).min(),
                inherited: &target.saved.inherited,
            };
            if let Some(creation) = &mut target.creation {
                holds.add(&target.name, creation, &age);
            }
        }
        holds.check()
    }

    fn leaves_to_cluster(&self, topic: &str) -> bool {
        OWN_TOPICS.contains(&topic) && self.request.topics.is_empty()
    }

    /// Whether the cluster has made its own topic meanwhile. The restore's first events do that to
    /// the audit topic of a new cluster.
    pub(super) fn is_taken_by_cluster(&self, topic: &str, error: &ClientError) -> bool {
        self.leaves_to_cluster(topic) && error.code() == Some(ErrorCode::TopicAlreadyExists)
    }

    /// Whether the topic can only be validated once the restore has created the tenants.
    pub(super) fn waits_for_tenant(&self, target: &Target<'_>) -> bool {
        self.request.topics.is_empty() && tenant_of(&target.name).is_some()
    }
}

fn source(manifest: &Manifest, saved: &SavedTopic, until_ms: Option<i64>) -> MirrorSource {
    let until = until_ms.map_or_default(|ms| format!(":{ms}"));
    MirrorSource {
        link: format!("{RESTORE_LABEL}{}{until}", manifest.summary.id),
        cluster: manifest.summary.cluster_id.clone(),
        topic_id: TopicId::parse(&saved.id).unwrap_or_default(),
    }
}

/// The topics that are or were mirrors, by name.
pub(crate) fn mirrors(client: &mut Client) -> Result<BTreeMap<String, MirroredTopic>, BackupError> {
    let query = MirrorQuery {
        catches_up: true,
        ..MirrorQuery::default()
    };
    match client.describe_mirrors(&query) {
        Err(ClientError::Unsupported(_)) => Err(BackupError::UnfitCluster),
        mirrors => Ok(mirrors?
            .topics
            .into_iter()
            .map(|topic| (topic.name.clone(), topic))
            .collect()),
    }
}

fn refuse_taken(
    taken: &[String],
    mirrors: &BTreeMap<String, MirroredTopic>,
) -> Result<(), BackupError> {
    if taken.is_empty() {
        return Ok(());
    }
    let unfinished = taken.iter().find_map(|name| {
        let mirror = mirrors
            .get(name)
            .filter(|mirror| mirror.state.is_mirror())?;
        Some((name, mirror.source.link.strip_prefix(RESTORE_LABEL)?))
    });
    let Some((topic, label)) = unfinished else {
        return Err(BackupError::TopicsExist(taken.to_vec()));
    };
    let (id, until) = label.split_once(':').unwrap_or((label, ""));
    Err(BackupError::OtherRestore {
        topic: topic.clone(),
        id: id.to_owned(),
        until_ms: until.parse().ok(),
    })
}

/// Refuses the topics that lack files. Fails if that leaves none.
fn check_files(
    repository: &Repository,
    targets: &mut [Target<'_>],
    notes: &mut Notes<'_>,
) -> Result<(), BackupError> {
    let inventory = repository.inventory()?;
    let lacks_files = |target: &Target<'_>| {
        !target.was_filled && !target.saved.chunks().all(|chunk| inventory.has(chunk))
    };
    if !targets.is_empty() && targets.iter().all(lacks_files) {
        let names = targets.iter().map(|target| target.saved.name.clone());
        return Err(BackupError::FilesMissing(names.collect()));
    }
    for target in targets.iter_mut().filter(|target| lacks_files(target)) {
        target.refuse(BackupError::LacksFiles, notes);
    }
    Ok(())
}
