//! Backs up a running cluster.

mod copies;
mod cut;
mod queries;
mod survey;

use regex::Regex;

use streambus_telemetry::now_ms;

use crate::clock::id_prefix;
use crate::cluster::{connect, holds_schemas};
use crate::create::copies::{Copies, CopyContext};
use crate::create::cut::CutSearch;
use crate::lease::{Holder, Lease};
use crate::manifest::{Manifest, SavedTenant, SavedTopic, Summary};
use crate::notes::{Notes, Omission, Warning, summarized};
use crate::repository::{Inventory, PARTIAL, Repository};
use crate::{BackupError, Connector, Observer, Parallelism};
use survey::Survey;

/// How many of the newest backups are searched for one to continue.
const CANDIDATES_MAX: usize = 100;

/// What to back up. The default is the whole cluster.
#[derive(Debug, Clone, Default)]
pub struct CreateRequest {
    /// Only these topics, with their group offsets.
    pub topics: Option<TopicPattern>,
    /// Whether to copy again what an earlier backup has.
    pub full: bool,
    /// Whether to go on without partitions and groups that have no leader.
    pub allow_partial: bool,
    /// Whether to leave stored queries out, so that none has to wait.
    pub no_queries: bool,
    /// How many partitions are copied at once.
    pub parallel: Parallelism,
}

/// A regular expression for the whole names of topics.
#[derive(Debug, Clone)]
pub struct TopicPattern {
    text: String,
    whole: Regex,
}

impl TopicPattern {
    /// `None` if the text is no regular expression.
    pub fn new(text: &str) -> Option<TopicPattern> {
        // Alone first, or `a)|(b` would pass.
        let whole = Regex::new(text).and_then(|_| Regex::new(&format!("^(?:{text})$")));
        Some(TopicPattern {
            text: text.to_owned(),
            whole: whole.ok()?,
        })
    }

    /// The whole names that it spells out. A lone dot counts as a dot, as people mean it.
    fn names(&self) -> impl Iterator<Item = String> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-/".contains(letter);
        let parts = self.text.split('|').map(|part| part.replace("\\.", "."));
        // The `b` of `x(a|b|c)` is no name.
        parts.filter(move |name| {
            !name.is_empty() && name.chars().all(is_plain) && self.whole.is_match(name)
        })
    }
}

/// A finished backup. Its counts include those of tenants.
#[derive(Debug)]
pub struct CreatedBackup {
    /// What a list shows of it.
    pub summary: Summary,
    /// The groups with offsets or settings.
    pub groups: u64,
    /// The users.
    pub users: u64,
    /// The ACLs.
    pub acls: u64,
    /// The stored queries.
    pub queries: u64,
    /// The views. The summary does not count them among its topics.
    pub views: u64,
    /// All that the cluster had and the backup lacks.
    pub omissions: Vec<Omission>,
    /// What else has happened.
    pub warnings: Vec<Warning>,
}

impl CreatedBackup {
    /// Whether a transaction may be in only some of its partitions.
    pub fn may_be_torn(&self) -> bool {
        let mut omissions = self.omissions.iter();
        omissions.any(|one| matches!(one, Omission::BusyCut | Omission::Torn(_)))
    }

    /// Whether it lacks a topic that was named, the schemas of its topics, or their common end.
    pub fn falls_short(&self) -> bool {
        self.omissions.iter().any(|one| {
            matches!(
                one,
                Omission::NamedTopic(_)
                    | Omission::ViewBase { .. }
                    | Omission::Schemas(_)
                    | Omission::BeyondCut(_)
            )
        })
    }
}

/// Backs up a cluster. Only what the last backup in the repository lacks is copied.
///
/// # Errors
/// [`BackupError`]. The repository then has no new backup, and the earlier ones stay whole.
pub fn create(
    repository: &Repository,
    connector: &dyn Connector,
    request: &CreateRequest,
    observer: &dyn Observer,
) -> Result<CreatedBackup, BackupError> {
    let mut notes = Notes::new(observer);
    let started_ms = now_ms();
    // A wrong place should show before the cluster is read.
    repository.ids()?;
    crate::encryption::check(repository)?;
    let mut client = connect(connector)?;
    let id = repository.new_id(started_ms)?;
    // Group offsets come before the ends of the logs, so that none lies beyond them.
    let mut survey = Survey::take(&mut client, connector, request, &mut notes)?;
    let manifest = Lease::during(repository, (&id, Holder::Backup), |lease| {
        lease.await_prunes(&mut notes)?;
        crate::encryption::begin_writing(repository)?;
        let ids = repository.ids()?;
        if let Some(later) = ids.last().filter(|last| **last > id_prefix(now_ms() + 1)) {
            notes.warn(Warning::LaterBackup(later.clone()));
        }
        let inventory = if request.full {
            Inventory::default()
        } else {
            repository.inventory()?
        };
        let previous = request.previous(repository, (&ids, &inventory), &survey, &mut notes);
        let context = CopyContext {
            repository,
            connector,
            request,
            observer,
            lease,
            inventory,
        };
        let mut copies = Copies::new(context, &survey.contents.topics, previous.as_ref())?;
        let (mut queries, mut outputs) =
            queries::copy_outputs(&mut client, &mut copies, &survey.queries)?;
        outputs.extend(survey.contents.views_of(&outputs));
        let search = CutSearch {
            connector,
            pattern: request.topics.as_ref(),
            outputs,
        };
        search.copy(&mut client, &mut survey, &mut copies, &mut notes)?;
        // The schemas come last, so that each record has its schema.
        copies.advance(&mut client, holds_schemas)?;
        survey.define_views(&mut client, &mut notes)?;
        queries::check_topics(&mut queries, &survey, &copies, &mut notes);
        survey.contents.queries = queries;
        let new_bytes = copies.finish(&mut survey.contents.topics, &mut notes);
        let manifest = request.manifest(survey, (&id, started_ms), new_bytes, &notes.omissions);
        if lease.has_lapsed() {
            lease.renew()?;
            lease.await_prunes(&mut notes)?;
            crate::encryption::begin_writing(repository)?;
            let inventory = repository.inventory()?;
            let mut chunks = manifest.contents.topics.iter().flat_map(SavedTopic::chunks);
            if !chunks.all(|chunk| inventory.has(chunk)) {
                return Err(BackupError::LeaseLost);
            }
        }
        repository.put_manifest(&manifest).map(|()| manifest)
    })?;
    let Manifest { summary, contents } = manifest;
    let with_tenants = |own: usize, of: fn(&SavedTenant) -> usize| {
        (own + contents.tenants.iter().map(of).sum::<usize>()) as u64
    };
    Ok(CreatedBackup {
        summary,
        groups: with_tenants(contents.groups.len(), |one| one.groups.len()),
        users: contents.users.len() as u64,
        acls: with_tenants(contents.acls.len(), |one| one.acls.len()),
        queries: contents.queries.len() as u64,
        views: contents.views.len() as u64,
        omissions: notes.omissions,
        warnings: notes.warnings,
    })
}

impl CreateRequest {
    /// The backup to continue: the newest of this cluster, and if possible of the same topics.
    /// Partitions whose chunks are missing are emptied, so that they are copied again.
    fn previous(
        &self,
        repository: &Repository,
        (ids, inventory): (&[String], &Inventory),
        survey: &Survey,
        notes: &mut Notes<'_>,
    ) -> Option<Manifest> {
        if self.full {
            return None;
        }
        let mut chosen = None;
        let mut other_cluster = None;
        for id in ids
            .iter()
            .rev()
            .filter(|id| !id.ends_with(PARTIAL))
            .take(CANDIDATES_MAX)
        {
            match repository.summary(id) {
                Err(error) => notes.warn(Warning::UnreadableBackup(error)),
                Ok(summary) if summary.cluster_id != survey.cluster_id => {
                    other_cluster = Some(summary.cluster_id);
                }
                Ok(summary)
                    if summary.pattern.as_ref() == self.topics.as_ref().map(|one| &one.text) =>
                {
                    chosen = Some(id);
                    break;
                }
                Ok(_) => chosen = chosen.or(Some(id)),
            }
        }
        if let (None, Some(other)) = (chosen, other_cluster) {
            notes.warn(Warning::OtherCluster {
                place: repository.place().to_owned(),
                cluster_id: other,
            });
        }
        let read = chosen.map(|id| {
            repository
                .manifest(id)
                .map_err(|error| notes.warn(Warning::UnreadableBackup(error)))
        });
        let mut previous = read?.ok()?;
        let recreated = survey.contents.recreated_since(&previous.contents);
        let names: Vec<_> = recreated.map(|topic| topic.name.clone()).collect();
        notes.warn_of_all(&names, |topics| Warning::Recreated {
            id: previous.summary.id.clone(),
            topics,
        });
        for topic in &mut previous.contents.topics {
            if !topic.chunks().all(|chunk| inventory.has(chunk)) {
                notes.warn(Warning::FilesMissing {
                    topic: topic.name.clone(),
                    id: previous.summary.id.clone(),
                });
                topic.partitions.clear();
            }
        }
        Some(previous)
    }

    fn manifest(
        &self,
        survey: Survey,
        (id, started_ms): (&str, i64),
        new_bytes: u64,
        omissions: &[Omission],
    ) -> Manifest {
        let mut contents = survey.contents;
        let is_partial = omissions
            .iter()
            .any(|one| matches!(one, Omission::Partition { .. } | Omission::Groups(_)));
        contents.omissions = omissions.iter().map(Omission::to_string).collect();
        let chunks = || contents.topics.iter().flat_map(SavedTopic::chunks);
        let summary = Summary {
            id: [id, if is_partial { PARTIAL } else { "" }].concat(),
            cluster_id: survey.cluster_id,
            started_ms,
            pattern: self.topics.as_ref().map(|pattern| pattern.text.clone()),
            topics: contents.topics.len() as u64,
            records: chunks().map(|chunk| chunk.records).sum(),
            bytes: chunks().map(|chunk| chunk.bytes).sum(),
            new_bytes,
            omissions: summarized(omissions),
        };
        Manifest { summary, contents }
    }
}
