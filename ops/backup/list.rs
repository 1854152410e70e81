//! What a repository holds.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::{BackupError, Parallelism, Repository, Summary, workers};

/// The backups of a repository.
#[derive(Debug, Default)]
pub struct BackupList {
    /// The oldest first.
    pub backups: Vec<Summary>,
    /// An error for each backup that is missing above.
    pub unreadable: Vec<BackupError>,
}

/// A topic in a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSummary {
    /// Its name.
    pub name: String,
    /// Its id in the cluster that was backed up.
    pub id: String,
    /// The replicas of each partition.
    pub replication_factor: i16,
    /// Those that were set for it.
    pub settings: BTreeMap<String, String>,
    /// With the markers of transactions.
    pub records: u64,
    /// The size of its batches.
    pub bytes: u64,
    /// The offsets of each partition.
    pub partitions: Vec<Range<i64>>,
    /// For a view, its base. A view has no partitions, replicas or records of its own.
    pub view_of: Option<String>,
}

/// Lists the backups.
///
/// # Errors
/// [`BackupError::NoBackups`], or the store cannot be listed.
pub fn list(repository: &Repository) -> Result<BackupList, BackupError> {
    let ids = repository.select(None)?;
    let mut list = BackupList::default();
    let read = workers::run(
        &ids,
        Parallelism::default(),
        || Ok(()),
        |(), id, _| Ok(repository.summary(id)),
    )?;
    for summary in read {
        match summary {
            Ok(summary) => list.backups.push(summary),
            Err(error) => list.unreadable.push(error),
        }
    }
    Ok(list)
}

/// Lists the topics of one backup, and then its views.
///
/// # Errors
/// [`BackupError::UnknownBackup`], or its manifest cannot be read.
pub fn list_topics(repository: &Repository, id: &str) -> Result<Vec<TopicSummary>, BackupError> {
    repository.select(Some(id))?;
    let contents = repository.manifest(id)?.contents;
    let views = contents.views.into_iter().map(|view| TopicSummary {
        name: view.name,
        id: view.id,
        replication_factor: 0,
        settings: view.settings,
        records: 0,
        bytes: 0,
        partitions: Vec::new(),
        view_of: Some(view.base),
    });
    let summaries = contents.topics.into_iter().map(|topic| TopicSummary {
        records: topic.chunks().map(|chunk| chunk.records).sum(),
        bytes: topic.chunks().map(|chunk| chunk.bytes).sum(),
        partitions: topic
            .partitions
            .iter()
            .map(|one| one.log_start..one.log_end)
            .collect(),
        name: topic.name,
        id: topic.id,
        replication_factor: topic.replication_factor,
        settings: topic.settings,
        view_of: None,
    });
    Ok(summaries.chain(views).collect())
}
