//! Removes old backups, and the chunks that no other one needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use streambus_proto::inserted::Inserted;
use streambus_telemetry::now_ms;

use crate::digest::is_sha256;
use crate::lease::{Holder, LEASES, Lease};
use crate::manifest::{Manifest, SavedTopic};
use crate::notes::some_of;
use crate::repository::{CHUNKS, Repository};
use crate::{BackupError, Parallelism, encryption, lease, workers};

/// The lease is checked before each such group. If the server has no bulk deletes, its requests
/// still begin together, and so end within one outage.
const REMOVED_AT_ONCE: usize = 20;

/// What to keep. A backup stays if either rule keeps it.
#[derive(Debug, Clone)]
pub struct PruneRequest {
    /// Only backups of the cluster with this id are removed.
    pub cluster: Option<String>,
    /// How many whole backups stay of each cluster and pattern. The newest always does.
    pub keep_last: usize,
    /// Younger backups stay.
    pub keep_within: Duration,
    /// Younger files stay, also if no backup needs them.
    pub grace: Duration,
    /// Whether the files that stay get the newest key.
    pub reencrypt: bool,
    /// Whether to write and remove nothing.
    pub dry_run: bool,
}

/// What a prune has done.
#[derive(Debug, Default, Serialize)]
pub struct PruneReport {
    /// The ids of the backups that stay, the newest first.
    pub kept: Vec<String>,
    /// The ids of the others.
    pub removed: Vec<String>,
    /// The number of deleted files, besides manifests.
    pub deleted_files: u64,
    /// Their size.
    pub deleted_bytes: u64,
    /// The size of the files that no backup needs, and that a later prune deletes.
    pub deferred_bytes: u64,
    /// The number of files that have got the newest key.
    pub reencrypted_files: u64,
    /// The leases of running backups. While there is one, no chunk is deleted.
    pub running: Vec<String>,
    /// What the user should know about the backups that go and stay.
    pub notes: Vec<String>,
}

/// Prunes a repository. It needs no cluster.
///
/// # Errors
/// [`BackupError`]. Every backup that is still listed then has all its files.
pub fn prune(repository: &Repository, request: &PruneRequest) -> Result<PruneReport, BackupError> {
    repository.select(None)?;
    encryption::check(repository)?;
    if request.dry_run {
        return request.run(repository, None);
    }
    let id = repository.new_id(now_ms())?;
    Lease::during(repository, (&id, Holder::Prune), |lease| {
        request.run(repository, Some(lease))
    })
}

fn is_within(age_ms: i64, limit: Duration) -> bool {
    Duration::from_millis(u64::try_from(age_ms).unwrap_or(0)) < limit
}

impl PruneRequest {
    fn run(
        &self,
        repository: &Repository,
        lease: Option<&Lease<'_>>,
    ) -> Result<PruneReport, BackupError> {
        let store_ms = lease.map_or_else(|| Ok(now_ms()), Lease::store_ms)?;
        // Leases first: a backup that has none by now has written its manifest.
        let mut report = PruneReport {
            running: lease::running(repository, Holder::Backup, store_ms)?,
            ..PruneReport::default()
        };
        if self.reencrypt && !report.running.is_empty() {
            let why = "a backup is running, perhaps with an old key; try again after it";
            return Err(BackupError::Invalid(why.to_owned()));
        }
        let needed = self.choose(repository, &mut report)?;
        let mut unneeded = repository.files(CHUNKS)?;
        unneeded.retain(|path, _| {
            let name = path.rsplit('/').next().unwrap_or_default();
            (is_sha256(name) && !needed.contains(name)) || name.ends_with(".unfinished")
        });
        unneeded.extend(
            repository
                .files(LEASES)?
                .into_iter()
                .filter(|(_, file)| lease::has_expired(*file, store_ms)),
        );
        let mut doomed = Vec::new();
        for (name, file) in unneeded {
            if report.running.is_empty() && !is_within(store_ms - file.written_ms, self.grace) {
                report.deleted_files += 1;
                report.deleted_bytes += file.bytes;
                doomed.push(name);
            } else {
                report.deferred_bytes += file.bytes;
            }
        }
        if let Some(lease) = lease {
            report
                .removed
                .iter()
                .rev()
                .try_for_each(|id| repository.remove_manifest(id))?;
            workers::run(
                &doomed.chunks(REMOVED_AT_ONCE).collect::<Vec<_>>(),
                Parallelism::default(),
                || Ok(()),
                |(), names, _| {
                    if lease.has_lapsed() {
                        return Err(BackupError::LeaseLost);
                    }
                    repository.remove_all(names)
                },
            )?;
        }
        if self.reencrypt {
            report.reencrypted_files = encryption::renew(repository, lease)?;
        }
        Ok(report)
    }

    /// Sorts the backups into the report. Returns the checksums of the chunks that stay.
    fn choose(
        &self,
        repository: &Repository,
        report: &mut PruneReport,
    ) -> Result<BTreeSet<String>, BackupError> {
        let ids = repository.ids()?;
        let inventory = repository.inventory()?;
        let mut whole = BTreeMap::new();
        let mut needed = BTreeSet::new();
        let unreadable = |error| BackupError::Unprunable(Box::new(error));
        let summaries = ids
            .iter()
            .map(|id| repository.summary(id).map_err(unreadable));
        let summaries = summaries.collect::<Result<Vec<_>, _>>()?;
        if let Some(cluster) = &self.cluster {
            repository.require_cluster(summaries.iter(), cluster)?;
        }
        let mut kept = KeptTopics::default();
        for (id, summary) in ids.into_iter().zip(&summaries).rev() {
            let newer: &mut usize = whole
                .entry((&summary.cluster_id, &summary.pattern))
                .or_default();
            if *newer >= self.keep_last.max(1)
                && !is_within(now_ms() - summary.started_ms, self.keep_within)
                && self
                    .cluster
                    .as_ref()
                    .is_none_or(|id| *id == summary.cluster_id)
            {
                report.removed.push(id);
                continue;
            }
            let manifest = repository.manifest(&id).map_err(unreadable)?;
            let chunks = || manifest.contents.topics.iter().flat_map(SavedTopic::chunks);
            *newer += usize::from(
                !manifest.summary.is_partial() && chunks().all(|chunk| inventory.has(chunk)),
            );
            needed.extend(chunks().map(|chunk| chunk.sha256.clone()));
            kept.add(manifest);
            report.kept.push(id);
        }
        let clusters: BTreeSet<_> = summaries
            .iter()
            .map(|one| one.cluster_id.clone())
            .inserted();
        if clusters.len() > 1 && self.cluster.is_none() {
            let clusters = some_of(&Vec::from_iter(clusters));
            report.notes.push(format!(
                "the backups are of the clusters {clusters}; each keeps its own"
            ));
        }
        for removed in report
            .removed
            .iter()
            .filter_map(|id| repository.manifest(id).ok())
        {
            report.notes.extend(kept.losses(&removed));
        }
        Ok(needed)
    }
}

/// The ids of the topics in the backups that stay, by cluster and name.
#[derive(Default)]
struct KeptTopics(BTreeMap<(String, String), BTreeSet<String>>);

impl KeptTopics {
    fn add(&mut self, Manifest { summary, contents }: Manifest) {
        for topic in contents.topics {
            let ids = self.0.entry((summary.cluster_id.clone(), topic.name));
            ids.or_default().insert(topic.id);
        }
    }

    /// A note for each topic that only seems to stay, because another one has its name.
    fn losses(&mut self, Manifest { summary, contents }: &Manifest) -> Vec<String> {
        let lost = contents.topics.iter().filter(|topic| {
            let ids = self
                .0
                .get_mut(&(summary.cluster_id.clone(), topic.name.clone()));
            topic.chunks().next().is_some() && ids.is_some_and(|ids| ids.insert(topic.id.clone()))
        });
        lost.map(|topic| {
            format!(
                "topic {} was created anew, and its earlier records go with backup {}",
                topic.name, summary.id
            )
        })
        .collect()
    }
}
