//! Backs up a running cluster.

mod survey;

use std::collections::BTreeMap;

use regex::Regex;
use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::TopicId;

use crate::clock::{id_prefix, now_ms};
use crate::cluster::{connect, logs::LogReader};
use crate::copier::{Bounds, CHUNK_BYTES, Copier, CopyRules, Incident};
use crate::digest::random_hex;
use crate::manifest::{Contents, Manifest, SavedPartition, SavedTenant, SavedTopic, Summary};
use crate::notes::{Notes, Omission, Warning, summarized};
use crate::repository::Repository;
use crate::workers::{self, Stop};
use crate::{Advance, BackupError, Connector, Observer, Parallelism, Stage};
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
    /// All that the cluster had and the backup lacks.
    pub omissions: Vec<Omission>,
    /// What else has happened.
    pub warnings: Vec<Warning>,
}

/// One partition to copy.
struct CopyJob<'a> {
    partition: TopicPartition,
    topic_id: TopicId,
    previous: Option<&'a SavedPartition>,
    bounds: Bounds,
    rules: CopyRules,
}

/// A partition that was copied.
struct Copied {
    saved: SavedPartition,
    incidents: Vec<Incident>,
    new_bytes: u64,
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
    let ids = repository.ids()?;
    let mut client = connect(connector)?;
    let (mut notes, started_ms) = (Notes::new(observer), now_ms());
    let survey = Survey::take(&mut client, connector, request.topics.as_ref(), &mut notes)?;
    drop(client);
    let id = new_id(started_ms).map_err(|cause| BackupError::Store {
        verb: "write",
        path: repository.place().to_owned(),
        cause,
    })?;
    if let Some(later) = ids.last().filter(|last| **last > id) {
        notes.warn(Warning::LaterBackup(later.clone()));
    }
    let previous = request.previous(repository, &ids, &survey.cluster_id, &mut notes)?;
    let jobs = jobs(&survey, previous.as_ref(), started_ms);
    let copied = request.copy_all(repository, connector, &jobs, observer)?;
    let new_bytes = copied.iter().flatten().map(|one| one.new_bytes).sum();
    let contents = assemble(survey.contents, copied, &mut notes);
    let chunks = || contents.topics.iter().flat_map(SavedTopic::chunks);
    let summary = Summary {
        id,
        cluster_id: survey.cluster_id,
        started_ms,
        pattern: request.topics.as_ref().map(|pattern| pattern.text.clone()),
        topics: contents.topics.len() as u64,
        records: chunks().map(|chunk| chunk.records).sum(),
        bytes: chunks().map(|chunk| chunk.bytes).sum(),
        new_bytes,
        omissions: summarized(&notes.omissions),
    };
    let manifest = Manifest { summary, contents };
    repository.put_manifest(&manifest)?;
    let Manifest { summary, contents } = manifest;
    let with_tenants = |own: usize, of: fn(&SavedTenant) -> usize| {
        (own + contents.tenants.iter().map(of).sum::<usize>()) as u64
    };
    Ok(CreatedBackup {
        summary,
        groups: with_tenants(contents.groups.len(), |one| one.groups.len()),
        users: contents.users.len() as u64,
        acls: with_tenants(contents.acls.len(), |one| one.acls.len()),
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
        ids: &[String],
        cluster_id: &str,
        notes: &mut Notes<'_>,
    ) -> Result<Option<Manifest>, BackupError> {
        if self.full {
            return Ok(None);
        }
        let (mut chosen, mut other_cluster) = (None, None);
        for id in ids.iter().rev().take(CANDIDATES_MAX) {
            match repository.summary(id) {
                Err(error) => notes.warn(Warning::UnreadableBackup(error)),
                Ok(summary) if summary.cluster_id != cluster_id => {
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
        let Some(Ok(mut previous)) = read else {
            return Ok(None);
        };
        let inventory = repository.inventory()?;
        for topic in &mut previous.contents.topics {
            if !topic.chunks().all(|chunk| inventory.has(chunk)) {
                notes.warn(Warning::FilesMissing {
                    topic: topic.name.clone(),
                    id: previous.summary.id.clone(),
                });
                topic.partitions.clear();
            }
        }
        Ok(Some(previous))
    }

    /// `None` stands for a partition whose topic was deleted meanwhile.
    fn copy_all(
        &self,
        repository: &Repository,
        connector: &dyn Connector,
        jobs: &[CopyJob<'_>],
        observer: &dyn Observer,
    ) -> Result<Vec<Option<Copied>>, BackupError> {
        let lacking = |job: &CopyJob<'_>| {
            let from = Copier::new(job.previous, job.bounds, job.rules).log_end();
            job.bounds.high_watermark.abs_diff(from)
        };
        let advance = observer.stage(Stage::BackingUp, jobs.iter().map(lacking).sum());
        let work = |client: &mut Client, job: &CopyJob<'_>, stop: &Stop| {
            copy(client, repository, job, &advance, stop)
        };
        workers::run(jobs, self.parallel, || connect(connector), work)
    }
}

/// An id that sorts by time. The random part keeps two backups of one millisecond apart.
fn new_id(started_ms: i64) -> std::io::Result<String> {
    Ok(format!("{}-{}", id_prefix(started_ms), random_hex::<4>()?))
}

/// A job for each partition, in the order of the survey's topics.
fn jobs<'a>(survey: &Survey, previous: Option<&'a Manifest>, now_ms: i64) -> Vec<CopyJob<'a>> {
    // By id, so that a topic that was deleted and created again starts anew.
    let topics = previous
        .iter()
        .flat_map(|manifest| &manifest.contents.topics);
    let earlier: BTreeMap<&str, &SavedTopic> = topics.map(|topic| (&*topic.id, topic)).collect();
    let previous_ms = previous
        .map(|one| one.summary.started_ms)
        .filter(|ms| *ms <= now_ms);
    let mut jobs = Vec::new();
    for topic in &survey.contents.topics {
        let earlier = earlier.get(&*topic.id).copied();
        let stay_until_ms = || {
            let retention_ms = topic
                .delete_retention_ms?
                .min(earlier?.delete_retention_ms?);
            // A tenth is left for clocks that differ.
            Some(previous_ms?.saturating_add(retention_ms / 10 * 9))
        };
        let rules = CopyRules {
            is_compacted: topic.delete_retention_ms.is_some(),
            tombstones_stay_until_ms: stay_until_ms().unwrap_or(0),
            chunk_bytes: CHUNK_BYTES,
        };
        for (index, place) in (0..).zip(0..topic.partitions.len()) {
            let partition = TopicPartition::new(&*topic.name, index);
            jobs.push(CopyJob {
                topic_id: TopicId::parse(&topic.id).unwrap_or_default(),
                previous: earlier.and_then(|topic| topic.partitions.get(place)),
                bounds: survey.bounds[&partition],
                partition,
                rules,
            });
        }
    }
    jobs
}

fn copy(
    client: &mut Client,
    repository: &Repository,
    job: &CopyJob<'_>,
    advance: &Advance,
    stop: &Stop,
) -> Result<Option<Copied>, BackupError> {
    let mut copier = Copier::new(job.previous, job.bounds, job.rules);
    let mut reader = LogReader::new(job.partition.clone(), job.topic_id);
    let mut new_bytes = 0;
    let mut write = |copier: &mut Copier| {
        copier
            .take_files()
            .into_iter()
            .try_for_each(|(sha256, bytes)| {
                new_bytes += bytes.len() as u64;
                repository.put_chunk(&sha256, bytes)
            })
    };
    while let Some(offset) = copier.position() {
        stop.check()?;
        let Some(fetched) = reader.fetch(client, offset, copier.goal())? else {
            return Ok(None);
        };
        let before = copier.log_end();
        let taken = copier.take(&fetched);
        taken.map_err(|reason| BackupError::Copy {
            partition: job.partition.clone(),
            offset,
            reason,
        })?;
        advance(u64::try_from(copier.log_end() - before).unwrap_or(0));
        write(&mut copier)?;
    }
    let (saved, incidents) = copier.finish();
    write(&mut copier)?;
    Ok(Some(Copied {
        saved,
        incidents,
        new_bytes,
    }))
}

/// Puts the copies into their topics, and reports what happened to them.
fn assemble(
    mut contents: Contents,
    copied: Vec<Option<Copied>>,
    notes: &mut Notes<'_>,
) -> Contents {
    let mut copied = copied.into_iter();
    contents.topics.retain_mut(|topic| {
        let own: Vec<_> = copied.by_ref().take(topic.partitions.len()).collect();
        let Some(own) = own.into_iter().collect::<Option<Vec<Copied>>>() else {
            notes.omit(Omission::DeletedTopic(topic.name.clone()));
            return false;
        };
        for ((index, one), saved) in (0..).zip(own).zip(&mut topic.partitions) {
            for incident in one.incidents {
                notes.warn(warning(TopicPartition::new(&*topic.name, index), incident));
            }
            *saved = one.saved;
        }
        true
    });
    contents
}

fn warning(partition: TopicPartition, incident: Incident) -> Warning {
    match incident {
        Incident::Overtaken { from, until } => Warning::Overtaken {
            partition,
            offsets: from..until,
        },
        Incident::Truncated => Warning::Truncated(partition),
        Incident::Compacted => Warning::Compacted(partition),
    }
}
