//! Reads every file of backups, and checks it.

use std::collections::BTreeMap;
use std::ops::Range;

use streambus_client::partition::TopicPartition;
use streambus_proto::records::Batches;

use crate::manifest::{Chunk, Manifest, SavedTopic};
use crate::repository::Repository;
use crate::workers;
use crate::{BackupError, Observer, Parallelism, Stage, Summary};

/// What to verify. The default is all backups.
#[derive(Debug, Clone, Default)]
pub struct VerifyRequest {
    /// Only this backup.
    pub id: Option<String>,
    /// How many files are read at once.
    pub parallel: Parallelism,
}

/// The state of one backup.
#[derive(Debug)]
pub struct Verdict {
    /// The backup.
    pub id: String,
    /// `None` if its manifest cannot be read.
    pub summary: Option<Summary>,
    /// Empty if the backup is sound.
    pub damage: Vec<Damage>,
}

/// A part of a backup that cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    /// All of it.
    #[error(transparent)]
    Manifest(BackupError),
    /// The records of one file.
    #[error("{partition}, offsets {} to {}: {reason}", .offsets.start, .offsets.end - 1)]
    Records {
        /// Their partition.
        partition: TopicPartition,
        /// Their offsets.
        offsets: Range<i64>,
        /// What is wrong with the file.
        reason: String,
    },
}

/// What is wrong with each chunk that has been read, by its checksum. Backups share chunks.
type Findings = BTreeMap<String, Option<String>>;

/// Verifies backups one by one as the iterator advances, the oldest first. It needs no cluster.
///
/// # Errors
/// If there is no such backup, the store fails, or a key is wrong. Damage is no error.
pub fn verify(
    repository: &Repository,
    request: &VerifyRequest,
    observer: &dyn Observer,
) -> Result<impl Iterator<Item = Result<Verdict, BackupError>>, BackupError> {
    let ids = repository.select(request.id.as_deref())?;
    let mut findings = Findings::new();
    Ok(ids.into_iter().map(move |id| {
        let (damage, summary) = match repository.manifest(&id) {
            Err(error) if error.is_no_damage() => return Err(error),
            Err(error) => (vec![Damage::Manifest(error)], None),
            Ok(manifest) => (
                request.damage(repository, &manifest, &mut findings, observer)?,
                Some(manifest.summary),
            ),
        };
        Ok(Verdict {
            id,
            summary,
            damage,
        })
    }))
}

impl VerifyRequest {
    fn damage(
        &self,
        repository: &Repository,
        manifest: &Manifest,
        findings: &mut Findings,
        observer: &dyn Observer,
    ) -> Result<Vec<Damage>, BackupError> {
        let topics = &manifest.contents.topics;
        let chunks = topics.iter().flat_map(SavedTopic::chunks);
        let unread: Vec<&Chunk> = chunks
            .filter(|chunk| !findings.contains_key(&chunk.sha256))
            .collect();
        let advance = observer.stage(
            Stage::Verifying,
            unread.iter().map(|chunk| chunk.bytes).sum(),
        );
        let found = workers::run(
            &unread,
            self.parallel,
            || Ok(()),
            |(), chunk, _| {
                let read = match repository.chunk(chunk) {
                    Err(error) if error.is_no_damage() => return Err(error),
                    read => read.map_err(|error| error.to_string()),
                };
                advance(chunk.bytes);
                Ok((
                    chunk.sha256.clone(),
                    read.and_then(|bytes| check_batches(chunk, &bytes)).err(),
                ))
            },
        )?;
        findings.extend(found);
        let mut damage = Vec::new();
        for topic in topics {
            for (index, partition) in (0..).zip(&topic.partitions) {
                damage.extend(partition.chunks.iter().filter_map(|chunk| {
                    Some(Damage::Records {
                        reason: findings.get(&chunk.sha256)?.clone()?,
                        partition: TopicPartition::new(&*topic.name, index),
                        offsets: chunk.base_offset..chunk.next_offset,
                    })
                }));
            }
        }
        Ok(damage)
    }
}

/// Checks that a chunk has sound batches in order, with the offsets that the manifest names.
pub(crate) fn check_batches(chunk: &Chunk, bytes: &[u8]) -> Result<(), String> {
    let mut next_offset = chunk.base_offset;
    let mut records = 0;
    for batch in Batches::new(bytes) {
        let batch = batch.and_then(|batch| batch.verify().map(|()| batch));
        let batch = batch.map_err(|error| format!("a batch is damaged: {error}"))?;
        if batch.base_offset().0 < next_offset {
            return Err("its batches are out of order".to_owned());
        }
        next_offset = batch.next_offset().0;
        records += u64::from(batch.record_count().unsigned_abs());
    }
    if (next_offset, records) != (chunk.next_offset, chunk.records) {
        return Err("its batches are not those that the manifest names".to_owned());
    }
    Ok(())
}
