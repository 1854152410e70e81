//! Creates the topics of a restore, gives them their batches, and makes them writable.

use std::sync::atomic::{AtomicUsize, Ordering};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::mirror::MirrorChange;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::{Batches, RecordsError};

use super::plan::Target;
use super::{Restore, Tally, cut};
use crate::clock::now_ms;
use crate::cluster::connect;
use crate::cluster::settings;
use crate::manifest::SavedPartition;
use crate::notes::{Notes, RestoreFailure, Warning};
use crate::repository::Repository;
use crate::workers::{self, Stop};
use crate::{Advance, BackupError, Stage};

/// The most bytes in one request, unless one batch has more.
const APPEND_BYTES: usize = 2 << 20;
/// After this many partitions with bad files, the whole store is probably away.
const BAD_PARTITIONS_MAX: usize = 16;

/// One partition to restore.
struct FillJob<'a> {
    partition: TopicPartition,
    saved: &'a SavedPartition,
    until_ms: Option<i64>,
    was_filled: bool,
}

/// Why a partition lacks batches.
enum FillError {
    /// A file is bad. Other topics can go on.
    File(BackupError),
    /// The restore ends.
    Fatal(BackupError),
}

impl From<RecordsError> for FillError {
    fn from(error: RecordsError) -> Self {
        FillError::File(error.into())
    }
}

fn fatal(error: impl Into<BackupError>) -> FillError {
    FillError::Fatal(error.into())
}

/// Creates the topics as read-only, and waits for their leaders.
pub(super) fn create(
    client: &mut Client,
    targets: &[Target<'_>],
    notes: &mut Notes<'_>,
) -> Result<(), BackupError> {
    for target in targets {
        if let Some(creation) = &target.creation {
            client.alter_mirror(&target.name, creation, false)?;
        }
    }
    for target in targets {
        client.wait_for_topic(&target.name)?;
    }
    let unfinished = || targets.iter().filter(|target| !target.was_complete);
    let names: Vec<&str> = unfinished().map(|target| &*target.name).collect();
    let described = settings::describe(client, ConfigOwner::Topic, &names)?;
    let has_expired = |target: &&Target<'_>| {
        let oldest_ms = described[&target.name]
            .retention_ms()
            .map(|ms| now_ms().saturating_sub(ms));
        oldest_ms.is_some_and(|oldest| {
            target
                .saved
                .chunks()
                .any(|chunk| (0..oldest).contains(&chunk.max_timestamp))
        })
    };
    let expired: Vec<_> = unfinished()
        .filter(has_expired)
        .map(|target| target.name.clone())
        .collect();
    if !expired.is_empty() {
        notes.warn(Warning::Expired(expired));
    }
    Ok(())
}

impl Restore<'_> {
    /// Appends what the topics lack. A topic with a bad file stays read-only, and gets no ends.
    pub(super) fn fill(
        &self,
        repository: &Repository,
        targets: &mut [Target<'_>],
        tally: &mut Tally<'_>,
    ) -> Result<(), BackupError> {
        let mut jobs = Vec::new();
        for target in targets.iter() {
            jobs.extend(
                (0..)
                    .zip(&target.saved.partitions)
                    .map(|(index, saved)| FillJob {
                        partition: TopicPartition::new(&*target.name, index),
                        saved,
                        until_ms: target.until_ms,
                        was_filled: target.was_filled,
                    }),
            );
        }
        let lacking = jobs.iter().filter(|job| !job.was_filled);
        let advance = self
            .observer
            .stage(Stage::Restoring, lacking.map(|job| job.saved.bytes()).sum());
        let bad = AtomicUsize::new(0);
        let work = |client: &mut Client, job: &FillJob<'_>, stop: &Stop| match job
            .run(client, repository, &advance, stop)
        {
            Ok(end) => Ok(Ok(end)),
            Err(FillError::File(reason))
                if bad.fetch_add(1, Ordering::Relaxed) < BAD_PARTITIONS_MAX =>
            {
                Ok(Err(reason))
            }
            Err(FillError::File(error) | FillError::Fatal(error)) => Err(error),
        };
        let mut ends = workers::run(
            &jobs,
            self.request.parallel,
            || connect(self.connector),
            work,
        )?
        .into_iter();
        drop(advance);
        for target in targets {
            let own: Vec<_> = ends.by_ref().take(target.saved.partitions.len()).collect();
            match own.into_iter().collect() {
                Ok(own) => target.ends = own,
                Err(cause) => tally.notes.fail(RestoreFailure::Topic {
                    topic: target.name.clone(),
                    cause,
                }),
            }
        }
        Ok(())
    }

    /// Aborts the transactions that are open at the ends, and lets producers write.
    pub(super) fn switch(
        &self,
        targets: &mut [Target<'_>],
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        let work = |client: &mut Client, target: &Target<'_>, _: &Stop| {
            if !target.is_filled() || target.was_complete {
                return Ok(0);
            }
            // Consumers that have outlived the old cluster know its epochs, and ignore lower ones.
            let last_batches = target
                .saved
                .partitions
                .iter()
                .filter_map(|one| one.last_batch);
            let source_epoch = last_batches.map(|one| LeaderEpoch(one.leader_epoch)).max();
            client.alter_mirror(&target.name, &MirrorChange::Switch { source_epoch }, false)?;
            let settled = client.settle_mirror(&target.name)?;
            Ok(settled
                .forks
                .iter()
                .map(|fork| i64::from(fork.aborted_count))
                .sum())
        };
        let aborted = workers::run(
            targets,
            self.request.parallel,
            || connect(self.connector),
            work,
        )?;
        for (target, aborted) in targets.iter_mut().zip(aborted) {
            target.aborted = aborted;
            if aborted > 0 {
                notes.warn(Warning::Aborted {
                    topic: target.name.clone(),
                    transactions: aborted.unsigned_abs(),
                });
            }
        }
        Ok(())
    }
}

impl FillJob<'_> {
    /// Returns the offset after the last restored batch.
    fn run(
        &self,
        client: &mut Client,
        repository: &Repository,
        advance: &Advance,
        stop: &Stop,
    ) -> Result<i64, FillError> {
        let (end, log_start) = (self.end(repository)?, self.saved.log_start);
        if self.was_filled {
            return Ok(end);
        }
        let position = client.mirror_position(&self.partition);
        let mut log_end = position.map_err(fatal)?.log_end.0;
        for chunk in &self.saved.chunks {
            stop.check().map_err(fatal)?;
            if end > log_start && chunk.base_offset < end && chunk.next_offset.min(end) > log_end {
                let bytes = repository.chunk(chunk).map_err(FillError::File)?;
                let batches = cut::between(&bytes, log_end.max(log_start), end)?;
                drop(bytes);
                for request in requests(&batches) {
                    log_end = self.append(client, log_end, request)?;
                }
            }
            advance(chunk.bytes);
        }
        if log_end < log_start {
            log_end = self.append(client, log_end, &[])?;
        }
        self.move_log_start(client)?;
        // Only a cut can fall into a gap, which the end of a log cannot have.
        if log_end > end || (log_end < end && end == self.saved.log_end) {
            return Err(fatal(BackupError::WrongEnd {
                partition: self.partition.clone(),
                found: log_end,
                expected: end,
            }));
        }
        Ok(log_end)
    }

    /// No record at or after this offset is restored.
    fn end(&self, repository: &Repository) -> Result<i64, FillError> {
        let Some(until_ms) = self.until_ms else {
            return Ok(self.saved.log_end);
        };
        for chunk in self
            .saved
            .chunks
            .iter()
            .filter(|chunk| chunk.max_timestamp > until_ms)
        {
            let bytes = repository.chunk(chunk).map_err(FillError::File)?;
            if let Some(end) = cut::end_at(&bytes, self.saved.log_start, until_ms)? {
                return Ok(end);
            }
        }
        Ok(self.saved.log_end)
    }

    fn append(&self, client: &mut Client, log_end: i64, batches: &[u8]) -> Result<i64, FillError> {
        let log_start = Some(Offset(self.saved.log_start));
        let position = client.mirror_append(&self.partition, Offset(log_end), log_start, batches);
        Ok(position.map_err(fatal)?.log_end.0)
    }

    /// Hides the deleted records of a first batch that begins before the log start.
    fn move_log_start(&self, client: &mut Client) -> Result<(), FillError> {
        let log_start = Offset(self.saved.log_start);
        if log_start.0 > 0
            && client
                .mirror_position(&self.partition)
                .map_err(fatal)?
                .log_start
                < log_start
        {
            client
                .delete_records(&self.partition, log_start)
                .map_err(fatal)?;
        }
        Ok(())
    }
}

/// Splits whole batches into the parts that one request takes.
fn requests(mut batches: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        for batch in Batches::new(batches).flatten() {
            if bytes > 0 && bytes + batch.as_bytes().len() > APPEND_BYTES {
                break;
            }
            bytes += batch.as_bytes().len();
        }
        batches
            .split_off(..bytes)
            .filter(|request| !request.is_empty())
    })
}
