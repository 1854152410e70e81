//! Finds the topics of a store, and the newest manifest of each partition.

use std::collections::BTreeMap;

use streambus_tiers::{
    CLUSTERS, FileId, ListedFile, Manifest, PartitionFolder, TopicFacts, TopicFolder,
};

use super::RecoverRequest;
use crate::notes::{Notes, some_of};
use crate::{BackupError, Parallelism, Repository, Warning, workers};

/// A live source may replace a manifest between its listing and its download.
const LISTINGS_MAX: usize = 10;
/// No cluster takes a topic with more. A manifest's count sizes the report.
const PARTITIONS_MAX: i32 = 1 << 20;

/// What a store has of a topic.
pub(super) struct StoredTopic {
    pub(super) folder: TopicFolder,
    /// Those of the manifest that was written last, with the largest count of partitions.
    pub(super) facts: TopicFacts,
    /// When that manifest was written.
    pub(super) written_ms: i64,
    /// A partition without one is empty.
    pub(super) manifests: BTreeMap<i32, Manifest>,
}

impl StoredTopic {
    pub(super) fn partition(&self, index: i32) -> PartitionFolder {
        PartitionFolder {
            topic: self.folder.clone(),
            index,
        }
    }
}

/// The manifests of a partition's highest generation.
#[derive(Default)]
struct Generation {
    ids: Vec<FileId>,
    written_ms: i64,
}

/// The folder of the cluster that has claimed the store.
pub(super) fn cluster(store: &Repository) -> Result<String, BackupError> {
    let files = store.files(CLUSTERS)?;
    let place = store.place();
    let names = files
        .keys()
        .filter_map(|name| name.get(CLUSTERS.len() + 1..));
    let names = names.filter(|name| !name.is_empty() && !name.contains(['.', '/']));
    let names: Vec<_> = names.map(str::to_owned).collect();
    Err(BackupError::Invalid(match &names[..] {
        [] => format!("{place} has no tiered storage; name the tiering.url of the other cluster"),
        // Each file would look damaged.
        [one]
            if store.key().is_some()
                && matches!(store.key_of(&format!("{CLUSTERS}/{one}")), Ok(None)) =>
        {
            format!("{place} is not encrypted; leave the key file out")
        }
        [one] => return Ok(one.clone()),
        _ => format!(
            "several clusters claim {place}: {}; keep only the right one's file in {CLUSTERS}/",
            some_of(&names)
        ),
    }))
}

/// The requested topics, by name. There is at least one.
pub(super) fn topics(
    store: &Repository,
    cluster: &str,
    request: &RecoverRequest,
    notes: &mut Notes<'_>,
) -> Result<Vec<StoredTopic>, BackupError> {
    let (folders, mut flaws) = read_folders(store, cluster, request.parallel)?;
    let mut named = BTreeMap::new();
    for topic in folders {
        let name = topic.facts.name.clone();
        if !request.topics.is_empty() && !request.topics.contains(&name) {
            flaws.remove(&topic.folder);
        } else if let Some(older) = named.insert(name.clone(), topic) {
            flaws.remove(&older.folder);
            let [folder, _] = older.folder.folders();
            notes.warn(Warning::OlderFolder {
                topic: name,
                folder,
            });
        }
    }
    let lacking: Vec<_> = request
        .topics
        .iter()
        .filter(|it| !named.contains_key(*it))
        .cloned()
        .collect();
    for (folder, flaw) in flaws {
        if request.topics.is_empty()
            || !lacking.is_empty()
            || named.values().any(|it| it.folder == folder)
        {
            return Err(flaw);
        }
        notes.warn(Warning::NamelessFolder(flaw));
    }
    if named.is_empty() || !lacking.is_empty() {
        return Err(BackupError::NotUploaded {
            place: store.place().to_owned(),
            topics: lacking,
        });
    }
    Ok(named.into_values().collect())
}

/// For each folder with a manifest that is missing, damaged or needs another key, one such error.
type Flaws = BTreeMap<TopicFolder, BackupError>;

/// The folders that have a sound manifest, the oldest first.
pub(super) fn read_folders(
    store: &Repository,
    cluster: &str,
    parallel: Parallelism,
) -> Result<(Vec<StoredTopic>, Flaws), BackupError> {
    let mut listed = Vec::from_iter(generations(store, &TopicFolder::all_manifests(cluster))?);
    listed.sort_by_key(|(_, generation)| generation.written_ms);
    let manifests = workers::run(
        &listed,
        parallel,
        || Ok(()),
        |(), (folder, generation), _| match read_current(store, folder, &generation.ids) {
            Err(error) if error.is_outage() => Err(error),
            read => Ok(read),
        },
    )?;
    let mut folders = BTreeMap::new();
    let mut flaws = Flaws::new();
    for (
        (
            PartitionFolder {
                topic: folder,
                index,
            },
            generation,
        ),
        manifest,
    ) in listed.into_iter().zip(manifests)
    {
        match manifest {
            Ok(mut manifest) => {
                let topic = folders
                    .entry((folder.era, folder.topic))
                    .or_insert_with(|| StoredTopic {
                        folder,
                        facts: TopicFacts::default(),
                        written_ms: 0,
                        manifests: BTreeMap::new(),
                    });
                let partitions = topic.facts.partitions.max(manifest.topic.partitions);
                topic.facts = TopicFacts {
                    partitions,
                    ..std::mem::take(&mut manifest.topic)
                };
                topic.written_ms = generation.written_ms;
                topic.manifests.insert(index, manifest);
            }
            Err(flaw) => drop(flaws.insert(folder, flaw)),
        }
    }
    Ok((folders.into_values().collect(), flaws))
}

/// The manifest that a partition has now.
pub(super) fn newest(
    store: &Repository,
    folder: &PartitionFolder,
) -> Result<Option<Manifest>, BackupError> {
    relist(store, folder)?
        .map(|ids| read_current(store, folder, &ids))
        .transpose()
}

fn generations(
    store: &Repository,
    below: &str,
) -> Result<BTreeMap<PartitionFolder, Generation>, BackupError> {
    let mut found = BTreeMap::<_, Generation>::new();
    for (name, facts) in store.files(below)? {
        let Some(file) = ListedFile::parse(&name).filter(|file| !file.is_unfinished) else {
            continue;
        };
        let highest = found.entry(file.folder).or_default();
        highest.ids.retain(|id| id.generation >= file.id.generation);
        if highest
            .ids
            .iter()
            .all(|id| id.generation == file.id.generation)
        {
            highest.ids.push(file.id);
            highest.written_ms = facts.written_ms;
        }
    }
    Ok(found)
}

fn relist(
    store: &Repository,
    folder: &PartitionFolder,
) -> Result<Option<Vec<FileId>>, BackupError> {
    Ok(generations(store, &folder.folders()[0])?
        .remove(folder)
        .map(|it| it.ids))
}

/// Reads the listed manifests, or those that have replaced them.
fn read_current(
    store: &Repository,
    folder: &PartitionFolder,
    ids: &[FileId],
) -> Result<Manifest, BackupError> {
    let mut read = read_longest(store, folder, ids);
    for _ in 0..LISTINGS_MAX {
        if read
            .as_ref()
            .is_err_and(|error| error.missing_path().is_some())
            && let Some(ids) = relist(store, folder)?
        {
            read = read_longest(store, folder, &ids);
        }
    }
    read
}

/// Two leaders may each have written a manifest of one generation. Both have committed records.
fn read_longest(
    store: &Repository,
    folder: &PartitionFolder,
    ids: &[FileId],
) -> Result<Manifest, BackupError> {
    let mut longest = Manifest::default();
    for id in ids {
        let name = folder.manifest(*id);
        let found = Manifest::decode(*id, &store.range(&name, 0..Manifest::BYTES_MAX)?)
            .filter(|it| {
                it.topic.partitions <= PARTITIONS_MAX
                    && (0..it.topic.partitions).contains(&folder.index)
            })
            .ok_or_else(|| {
                store.damaged(&name, "it is damaged, or of a later release".to_owned())
            })?;
        if found.end >= longest.end {
            // The cluster learns the producers from the batches, and they can take megabytes.
            longest = Manifest {
                producers: Vec::new(),
                ..found
            };
        }
    }
    Ok(longest)
}
