//! Makes sure that the schema ids in restored records keep their meaning.
//!
//! A cluster without a registry gets that of the backup. Otherwise the two are compared. Records
//! are searched only for ids that do not fit, so the usual restore reads no file twice.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use streambus_client::blocking::Client;
use streambus_proto::records::Batches;
use streambus_proto::recovery::{InternalTopic, is_query_state};
use streambus_schemas::{ContextPrefix, IdFit, RegistryIds, SchemaId, each_schema_id};
use streambus_settings::validation::CONTEXT;

use super::cut::limits;
use super::plan::{PresentTopics, Target};
use super::{Restore, RestoreRequest};
use crate::cluster::{self, schemas_of};
use crate::manifest::{Manifest, SavedTopic};
use crate::notes::Notes;
use crate::repository::Repository;
use crate::{BackupError, workers};

/// A topic whose records would not decode as they did.
#[derive(Debug, thiserror::Error)]
#[error("records of topic {topic} name schema {id}, {}; nothing was restored", self.reason())]
pub struct SchemaConflict {
    /// The backup.
    pub backup: String,
    /// The topic's name in the backup.
    pub topic: String,
    /// The first such id.
    pub id: String,
    /// What the id is in the cluster. `None` if one of the registries cannot be read.
    pub fit: Option<IdFit>,
    /// Whether the schemas can be exported from the backup.
    pub has_schemas: bool,
}

impl SchemaConflict {
    fn reason(&self) -> &'static str {
        match self.fit {
            Some(IdFit::Missing) => "which this cluster lacks, so they could not be decoded",
            Some(_) => "which is another schema here, so they would decode to wrong values",
            None if self.has_schemas => {
                "and this user may not read the cluster's _schemas, so they might decode to wrong values"
            }
            None => "and the backup has no schemas, so they might decode to wrong values",
        }
    }
}

/// The registry of some topics in the backup, and the one that takes its place.
struct RegistryPair {
    /// `None` if the backup lacks it, or it is damaged.
    saved: Option<RegistryIds>,
    /// `None` if the user may not read it.
    own: Option<RegistryIds>,
    /// Whether the cluster's registry is the backup's, or a copy of it.
    is_home: bool,
}

impl RegistryPair {
    /// The ids that a topic must not have in its records, each with the reason. `None` stands for
    /// every id, if neither registry is known.
    fn misfits(&self, (from, to): &(ContextPrefix, ContextPrefix)) -> Option<Misfits> {
        // A user who names another context has imported the schemas there.
        let is_trusted = self.is_home || from != to;
        Some(match (&self.saved, &self.own) {
            (Some(saved), Some(own)) => {
                let fits = saved
                    .ids(from)
                    .map(|id| (id, saved.fit((from, id), (own, to))));
                fits.filter(|(_, fit)| *fit != Some(IdFit::Same)).collect()
            }
            _ if is_trusted => Misfits::new(),
            (Some(saved), None) => saved.ids(from).map(|id| (id, None)).collect(),
            (None, Some(own)) => own.ids(to).map(|id| (id, None)).collect(),
            (None, None) => return None,
        })
    }
}

type Misfits = BTreeMap<i32, Option<IdFit>>;

fn context_of(topic: &SavedTopic) -> ContextPrefix {
    ContextPrefix::of_setting(topic.settings.get(CONTEXT).map(String::as_str))
}

fn saved_registry(repository: &Repository, topic: &SavedTopic) -> Result<RegistryIds, BackupError> {
    let mut ids = RegistryIds::default();
    let mut scratch = Vec::new();
    for chunk in topic.chunks() {
        for batch in Batches::new(&repository.chunk(chunk)?) {
            for record in batch?.records(&mut scratch, limits())? {
                let record = record?;
                ids.apply(record.key, record.value);
            }
        }
    }
    Ok(ids)
}

impl Restore<'_> {
    /// Returns the registries that must come along with these topics.
    ///
    /// # Errors
    /// [`BackupError::Schemas`] if the cluster's own registry does not fit a topic.
    pub(super) fn plan_schemas<'a>(
        &self,
        (client, present): (&mut Client, &PresentTopics),
        (repository, manifest): (&Repository, &'a Manifest),
        targets: &[Target<'a>],
    ) -> Result<Vec<Target<'a>>, BackupError> {
        let mut by_registry = BTreeMap::<_, Vec<_>>::new();
        for target in targets {
            let name = &target.saved.name;
            if InternalTopic::named(name).is_none() && !is_query_state(name) {
                let registries = (schemas_of(name), schemas_of(&target.name));
                by_registry.entry(registries).or_default().push(target);
            }
        }
        for target in targets {
            by_registry.remove(&(target.saved.name.clone(), target.name.clone()));
        }
        let mut brought = Vec::new();
        for ((saved_name, name), mut topics) in by_registry {
            topics.retain(|it| !it.was_filled);
            let saved = manifest
                .contents
                .topics
                .iter()
                .find(|it| it.name == saved_name);
            let registry = saved.and_then(|saved| self.target(present, manifest, saved, &name));
            let is_new = registry.as_ref().is_some_and(|it| !it.was_created);
            if registry
                .as_ref()
                .is_some_and(|it| it.was_created && !it.was_complete)
            {
                brought.extend(registry);
                continue;
            }
            if topics.is_empty() {
                continue;
            }
            let pair = RegistryPair {
                saved: match saved.map(|saved| saved_registry(repository, saved)) {
                    Some(Err(error)) if error.is_no_damage() => return Err(error),
                    read => read.and_then(Result::ok),
                },
                own: cluster::registry::read(client, &name, present.has(&name))?,
                is_home: present.is_from(client, &name, &manifest.summary.cluster_id)
                    && saved_name == name,
            };
            let keeps_context = topics
                .iter()
                .all(|it| self.contexts(it).0 == self.contexts(it).1);
            match &pair.saved {
                Some(ids) if is_new && keeps_context && pair.own.is_some() => {
                    if self.uses_any(repository, ids, &topics)? {
                        brought.extend(registry);
                    }
                }
                _ => self.compare((repository, manifest), &pair, &topics)?,
            }
        }
        Ok(brought)
    }

    /// The context of a topic in the backup, and in the cluster.
    fn contexts(&self, target: &Target<'_>) -> (ContextPrefix, ContextPrefix) {
        let saved = context_of(target.saved);
        let chosen = self.request.settings.iter().rfind(|it| it.0 == CONTEXT);
        let chosen = chosen.map(|(_, value)| ContextPrefix::of_setting(Some(value)));
        (saved.clone(), chosen.unwrap_or(saved))
    }

    fn uses_any(
        &self,
        repository: &Repository,
        ids: &RegistryIds,
        topics: &[&Target<'_>],
    ) -> Result<bool, BackupError> {
        for target in topics {
            let context = context_of(target.saved);
            let found = self.search(repository, target.saved, |id| ids.has(&context, id))?;
            if found.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn compare(
        &self,
        (repository, manifest): (&Repository, &Manifest),
        pair: &RegistryPair,
        topics: &[&Target<'_>],
    ) -> Result<(), BackupError> {
        let all: BTreeSet<_> = topics.iter().map(|it| self.contexts(it)).collect();
        for contexts in all {
            let misfits = pair.misfits(&contexts);
            if misfits.as_ref().is_some_and(Misfits::is_empty) {
                continue;
            }
            let misfit = |id| match (id, &misfits) {
                (SchemaId::Number(id), Some(misfits)) => misfits.get(&id).copied(),
                (SchemaId::Number(1..), None) => Some(None),
                // A GUID names the same schema in each registry.
                _ => None,
            };
            for target in topics.iter().filter(|it| self.contexts(it) == contexts) {
                if let Some(id) =
                    self.search(repository, target.saved, |id| misfit(id).is_some())?
                {
                    return Err(BackupError::Schemas(Box::new(SchemaConflict {
                        backup: manifest.summary.id.clone(),
                        topic: target.saved.name.clone(),
                        id: id.to_string(),
                        fit: misfit(id).flatten(),
                        has_schemas: pair.saved.is_some(),
                    })));
                }
            }
        }
        Ok(())
    }

    /// An id in the records of a topic that `is_sought` accepts.
    fn search(
        &self,
        repository: &Repository,
        topic: &SavedTopic,
        is_sought: impl Fn(SchemaId) -> bool + Sync,
    ) -> Result<Option<SchemaId>, BackupError> {
        let found = std::sync::OnceLock::new();
        let chunks: Vec<_> = topic.chunks().collect();
        workers::run(
            &chunks,
            self.request.parallel,
            || Ok(()),
            |(), chunk, _| {
                if found.get().is_some() {
                    return Ok(());
                }
                let bytes = match repository.chunk(chunk) {
                    Err(error) if error.is_no_damage() => return Err(error),
                    // The copy stops at a damaged file, and the next run searches it.
                    read => read.unwrap_or_default(),
                };
                each_schema_id(&bytes, |id| {
                    if is_sought(id) {
                        found.get_or_init(|| id);
                    }
                });
                Ok(())
            },
        )?;
        Ok(found.into_inner())
    }
}

/// The schemas that the records of a topic in a backup can name, as lines of `schema export`.
/// `id` is the backup. `None` is the newest one that has the topic.
///
/// # Errors
/// If there is no such backup, or it has no schemas for the topic.
pub fn export_schemas(
    repository: &Repository,
    id: Option<&str>,
    topic: &str,
) -> Result<Vec<Value>, BackupError> {
    let request = RestoreRequest {
        id: id.map(str::to_owned),
        topics: vec![topic.to_owned()],
        ..RestoreRequest::default()
    };
    let restore = Restore::new(&request, &NoCluster, &());
    let manifest = restore.choose_backup(repository, &mut Notes::new(&()))?;
    let topics = manifest.contents.topics_by_name();
    let Some(registry) = topics.get(&*schemas_of(topic)) else {
        return Err(BackupError::Invalid(format!(
            "backup {} has no schemas for topic {topic}; export them from the old registry",
            manifest.summary.id
        )));
    };
    let ids = saved_registry(repository, registry)?;
    let context = context_of(topics[topic]);
    Ok(ids.export(&context).collect())
}

/// Choosing a backup reads only files.
struct NoCluster;

impl crate::Connector for NoCluster {
    fn connect(&self, _: &str) -> Result<Client, BackupError> {
        Err(BackupError::Invalid("an export has no cluster".to_owned()))
    }
}
