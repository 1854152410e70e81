//! Creates the topics of a restore, gives them their batches, and makes them writable.

use std::sync::atomic::{AtomicUsize, Ordering};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::mirror::{MirrorChange, batch_runs};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::RecordsError;

use super::plan::Target;
use super::{Restore, Tally, cut};
use crate::clock::now_ms;
use crate::cluster::{connect, settings};
use crate::manifest::SavedPartition;
use crate::notes::{Notes, RestoreFailure, Warning};
use crate::repository::Repository;
use crate::workers::Stop;
use crate::{Advance, BackupError, Stage, workers};

/// The most bytes in one request, unless one batch has more.
const APPEND_BYTES: usize = 2 << 20;
/// After this many partitions with bad files, the whole store is probably away.
const BAD_PARTITIONS_MAX: usize = 16;

/// One partition to restore.
struct FillJob<'a> {
    partition: TopicPartition,
    saved: &'a SavedPartition,
    /// The largest request that the cluster takes.
    bytes_max: usize,
    was_filled: bool,
}

/// Why a partition lacks batches.
enum FillError {
    /// A file is bad, or a batch is too large. Other topics can go on.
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

/// Waits for the leaders of the topics, and gives them the settings that they had inherited.
pub(super) fn prepare(
    client: &mut Client,
    targets: &[Target<'_>],
    notes: &mut Notes<'_>,
) -> Result<(), BackupError> {
    for target in targets {
        client.wait_for_topic(&target.name)?;
    }
    let unfinished = || targets.iter().filter(|target| !target.was_complete);
    let names: Vec<&str> = unfinished().map(|target| &*target.name).collect();
    client.catch_up()?;
    let described = settings::describe(client, ConfigOwner::Topic, &names)?;
    for target in unfinished() {
        // Only what differs, so that the topic follows later changes of the other defaults.
        let mut lacking = target.saved.inherited.clone();
        lacking.retain(|name, value| described[&target.name].value(name) != Some(value));
        match settings::add(client, ConfigOwner::Topic, &target.name, &lacking) {
            Err(cause) if !cause.may_pass() => notes.fail(RestoreFailure::Defaults(cause)),
            added => drop(added?),
        }
    }
    let described = settings::describe(client, ConfigOwner::Topic, &names)?;
    warn_of_expiry(
        targets,
        |target| described[&target.name].retention_ms(),
        notes,
    );
    Ok(())
}

pub(super) fn warn_of_expiry(
    targets: &[Target<'_>],
    retention_ms: impl Fn(&Target<'_>) -> Option<i64>,
    notes: &mut Notes<'_>,
) {
    let has_expired = |target: &&Target<'_>| {
        let oldest_ms = retention_ms(target).map(|ms| now_ms().saturating_sub(ms));
        oldest_ms.is_some_and(|oldest| {
            target
                .saved
                .chunks()
                .any(|chunk| (0..oldest).contains(&chunk.max_timestamp))
        })
    };
    let expired: Vec<_> = targets
        .iter()
        .filter(|target| !target.was_complete)
        .filter(has_expired)
        .map(|target| target.name.clone())
        .collect();
    notes.warn_of_all(&expired, Warning::Expired);
}

/// The retention of a topic that is not created yet, if the backup has it.
pub(super) fn planned_retention_ms(target: &Target<'_>) -> Option<i64> {
    let Some(MirrorChange::Create { configs, .. }) = &target.creation else {
        return None;
    };
    let mut all = target.saved.inherited.clone();
    all.extend(configs.iter().cloned());
    all.get("cleanup.policy")
        .filter(|policy| policy.contains("delete"))?;
    all.get("retention.ms")?.parse().ok().filter(|ms| *ms >= 0)
}

impl Restore<'_> {
    /// Creates the topics as read-only.
    pub(super) fn create_topics(
        &self,
        client: &mut Client,
        targets: &mut Vec<Target<'_>>,
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        for target in std::mem::take(targets) {
            let creation = target.creation.as_ref();
            match creation.map(|change| client.alter_mirror(&target.name, change, false)) {
                Some(Err(error)) if self.is_taken_by_cluster(&target.name, &error) => {
                    notes.warn(Warning::TopicKept(target.name));
                }
                Some(Err(error)) => return Err(error.into()),
                Some(Ok(())) | None => targets.push(target),
            }
        }
        Ok(())
    }

    /// Appends what the topics lack. A topic with a bad file stays read-only, and gets no ends.
    pub(super) fn fill(
        &self,
        repository: &Repository,
        bytes_max: usize,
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
                        bytes_max,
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
            if !target.is_filled() {
                return Ok(0);
            }
            // Consumers that have outlived the old cluster know its epochs, and ignore lower ones.
            let last_batches = target
                .saved
                .partitions
                .iter()
                .filter_map(|one| one.last_batch);
            let source_epoch = last_batches.map(|one| LeaderEpoch(one.leader_epoch)).max();
            // A run that was interrupted may have switched it, and reported nothing.
            if !target.was_complete {
                client.alter_mirror(&target.name, &MirrorChange::Switch { source_epoch }, false)?;
            }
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
        let (end, log_start) = (self.saved.log_end, self.saved.log_start);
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
                for request in batch_runs(&batches, APPEND_BYTES.min(self.bytes_max)) {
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
        if log_end > end
            || (log_end < end
                && self
                    .saved
                    .chunks
                    .last()
                    .is_some_and(|last| last.next_offset == end))
        {
            return Err(fatal(BackupError::WrongEnd {
                partition: self.partition.clone(),
                found: log_end,
                expected: end,
            }));
        }
        Ok(log_end)
    }

    fn append(&self, client: &mut Client, log_end: i64, batches: &[u8]) -> Result<i64, FillError> {
        let log_start = Some(Offset(self.saved.log_start));
        let too_large = || {
            FillError::File(BackupError::TooLarge {
                partition: self.partition.clone(),
                bytes: batches.len(),
            })
        };
        if batches.len() > self.bytes_max {
            return Err(too_large());
        }
        match client.mirror_append(&self.partition, Offset(log_end), log_start, batches) {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
                ) =>
            {
                Err(too_large())
            }
            position => Ok(position.map_err(fatal)?.log_end.0),
        }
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
