//! `streambus backup create`.

mod survey;

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use regex::Regex;
use streambus_cli::connect::local_broker;
use streambus_cli::output::{bytes, count};
use streambus_cli::{CliError, Format};
use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::TopicId;

use crate::clock::{datetime, now_ms};
use crate::cluster::{connect, logs};
use crate::copier::{Bounds, CHUNK_BYTES, Copier, CopyRules, Incident};
use crate::digest::random_hex;
use crate::manifest::{Contents, Manifest, SavedPartition, SavedTenant, SavedTopic, Summary};
use crate::meter::Meter;
use crate::repository::Repository;
use crate::warnings::Warnings;
use crate::workers::{self, Stop};
use survey::Survey;

/// How many of the newest backups are searched for one to continue.
const CANDIDATES_MAX: usize = 100;

/// Back up a running cluster. Only what the last backup in the same place lacks is copied. The
/// files hold records and password hashes, and are not encrypted.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "create")]
pub(crate) struct CreateBackup {
    /// a folder, or `s3://BUCKET/PREFIX` with credentials in the usual AWS variables
    #[argh(option)]
    to: String,
    /// only the topics whose whole name matches this regular expression, with their group offsets
    #[argh(option, from_str_fn(pattern))]
    topics: Option<Pattern>,
    /// copy everything again
    #[argh(switch)]
    full: bool,
    /// how many partitions are copied at once (default: 4)
    #[argh(option, default = "workers::THREADS", from_str_fn(workers::threads))]
    parallel: usize,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// The value of `--topics`.
#[derive(Debug)]
struct Pattern {
    text: String,
    whole: Regex,
}

fn pattern(text: &str) -> Result<Pattern, String> {
    // Alone first, or `a)|(b` would pass.
    let whole = Regex::new(text).and_then(|_| Regex::new(&format!("^(?:{text})$")));
    let whole = whole.map_err(|_| "expected a regular expression, such as 'orders|logs-.*'")?;
    let text = text.to_owned();
    Ok(Pattern { text, whole })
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

impl CreateBackup {
    pub(crate) fn run(&self) -> Result<(), CliError> {
        let repository = Repository::open(&self.to, self.instance_credentials)?;
        let ids = repository.ids()?;
        let mut client = connect(&self.bootstrap)?;
        let (mut warnings, mut omissions) = (Warnings::default(), Warnings::default());
        let started_ms = now_ms();
        let survey = Survey::take(
            &mut client,
            &self.bootstrap,
            self.topics.as_ref(),
            &mut omissions,
        )?;
        drop(client);
        let id = new_id(started_ms)?;
        if let Some(later) = ids.last().filter(|last| **last > id) {
            warnings.add(&format!(
                "backup {later} is from a later time than now, and stays the newest; check the clocks"
            ));
        }
        let previous = self.previous(&repository, &ids, &survey.cluster_id, &mut warnings)?;
        let jobs = jobs(&survey, previous.as_ref(), started_ms);
        let copied = self.copy_all(&repository, &jobs)?;
        let new_bytes = copied.iter().flatten().map(|one| one.new_bytes).sum();
        let contents = assemble(survey.contents, copied, &mut warnings, &mut omissions);
        let chunks = || contents.topics.iter().flat_map(SavedTopic::chunks);
        let summary = Summary {
            id,
            cluster_id: survey.cluster_id,
            started_ms,
            pattern: self.topics.as_ref().map(|pattern| pattern.text.clone()),
            topics: contents.topics.len() as u64,
            records: chunks().map(|chunk| chunk.records).sum(),
            bytes: chunks().map(|chunk| chunk.bytes).sum(),
            new_bytes,
            omissions: omissions.finish(),
        };
        let manifest = Manifest { summary, contents };
        repository.put_manifest(&manifest)?;
        self.report(&manifest, &warnings.finish())
    }

    /// The backup to continue: the newest of this cluster, and if possible of the same topics.
    /// Partitions whose chunks are missing are emptied, so that they are copied again.
    fn previous(
        &self,
        repository: &Repository,
        ids: &[String],
        cluster_id: &str,
        warnings: &mut Warnings,
    ) -> Result<Option<Manifest>, CliError> {
        if self.full {
            return Ok(None);
        }
        let (mut chosen, mut other_cluster) = (None, None);
        for id in ids.iter().rev().take(CANDIDATES_MAX) {
            match repository.summary(id) {
                Err(error) => warnings.add(&error.to_string()),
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
            warnings.add(&format!(
                "the earlier backups in {} are of another cluster, {other}; to restore one of them from now on, name it with --id",
                repository.place()
            ));
        }
        let read = chosen.map(|id| {
            repository
                .manifest(id)
                .map_err(|error| warnings.add(&error.to_string()))
        });
        let Some(Ok(mut previous)) = read else {
            return Ok(None);
        };
        let inventory = repository.inventory()?;
        for topic in &mut previous.contents.topics {
            if !topic.chunks().all(|chunk| inventory.has(chunk)) {
                let (id, name) = (&previous.summary.id, &topic.name);
                warnings.add(&format!("files of topic {name} in backup {id} are missing or damaged; the topic is copied again"));
                topic.partitions.clear();
            }
        }
        Ok(Some(previous))
    }

    /// `None` stands for a partition whose topic was deleted meanwhile.
    fn copy_all(
        &self,
        repository: &Repository,
        jobs: &[CopyJob<'_>],
    ) -> Result<Vec<Option<Copied>>, CliError> {
        let lacking = |job: &CopyJob<'_>| {
            let from = Copier::new(job.previous, job.bounds, job.rules).log_end();
            job.bounds.high_watermark.abs_diff(from)
        };
        let meter = Meter::records("backing up", jobs.iter().map(lacking).sum());
        let work = |client: &mut Client, job: &CopyJob<'_>, stop: &Stop| {
            copy(client, repository, job, &meter, stop)
        };
        workers::run(jobs, self.parallel, || connect(&self.bootstrap), work)
    }

    fn report(&self, manifest: &Manifest, warnings: &[String]) -> Result<(), CliError> {
        let Manifest { summary, contents } = manifest;
        if self.format == Format::Json {
            let mut object = crate::list::json(summary);
            object["warnings"] = warnings.into();
            return crate::print(&format!("{object}\n"));
        }
        let with_tenants = |own: usize, of: fn(&SavedTenant) -> usize| {
            (own + contents.tenants.iter().map(of).sum::<usize>()) as u64
        };
        crate::print(&format!(
            "created backup {}: {}, {}, {}, {}, {}; {}, of which {} are new\n",
            summary.id,
            count(summary.topics, "topic"),
            count(summary.records, "record"),
            count(
                with_tenants(contents.groups.len(), |one| one.groups.len()),
                "group"
            ),
            count(contents.users.len() as u64, "user"),
            count(
                with_tenants(contents.acls.len(), |one| one.acls.len()),
                "ACL"
            ),
            bytes(summary.bytes),
            bytes(summary.new_bytes),
        ))
    }
}

/// An id that sorts by time. The random part keeps two backups of one millisecond apart.
fn new_id(started_ms: i64) -> Result<String, CliError> {
    let random = random_hex::<4>().map_err(|error| CliError::Refused(error.to_string()))?;
    Ok(format!(
        "{}-{random}",
        datetime(started_ms).replace(['-', ':', '.'], "")
    ))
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
    meter: &Meter,
    stop: &Stop,
) -> Result<Option<Copied>, CliError> {
    let mut copier = Copier::new(job.previous, job.bounds, job.rules);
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
        let Some(fetched) = logs::fetch(client, &job.partition, job.topic_id, offset)? else {
            return Ok(None);
        };
        let before = copier.log_end();
        let taken = copier.take(&fetched);
        taken.map_err(|reason| {
            CliError::Refused(format!(
                "cannot back up {} at offset {offset}: {reason}",
                job.partition
            ))
        })?;
        meter.advance(u64::try_from(copier.log_end() - before).unwrap_or(0));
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
    warnings: &mut Warnings,
    omissions: &mut Warnings,
) -> Contents {
    let mut copied = copied.into_iter();
    contents.topics.retain_mut(|topic| {
        let own: Vec<_> = copied.by_ref().take(topic.partitions.len()).collect();
        let Some(own) = own.into_iter().collect::<Option<Vec<Copied>>>() else {
            omissions.add(&format!(
                "topic {} was deleted during the backup, and is not in it",
                topic.name
            ));
            return false;
        };
        for (index, one) in own.into_iter().enumerate() {
            for incident in one.incidents {
                warnings.add(&described(&format!("{}-{index}", topic.name), incident));
            }
            topic.partitions[index] = one.saved;
        }
        true
    });
    contents
}

fn described(partition: &str, incident: Incident) -> String {
    match incident {
        Incident::Overtaken { from, until } => format!(
            "offsets {from} to {} of {partition} were removed before a backup had them; back up more often than retention removes records",
            until - 1
        ),
        Incident::Truncated => format!(
            "{partition} has lost records that were backed up, and was copied again; only earlier backups have them"
        ),
        Incident::Compacted => format!(
            "{partition} was copied again, because compaction may have removed tombstones since the last backup"
        ),
    }
}
