//! Creates the topics of a restore, gives them their batches, and makes them writable.

use std::sync::atomic::{AtomicUsize, Ordering};

use streambus_cli::CliError;
use streambus_cli::output::count;
use streambus_client::blocking::Client;
use streambus_client::mirror::MirrorChange;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::{Batches, RecordsError};

use super::plan::Target;
use super::{Report, RestoreBackup, cut};
use crate::clock::now_ms;
use crate::cluster::settings::{self, Owner};
use crate::cluster::{connect, patiently};
use crate::manifest::SavedPartition;
use crate::meter::Meter;
use crate::repository::Repository;
use crate::warnings::{Warnings, some_of};
use crate::workers::{self, Stop};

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
    File(String),
    /// The restore ends.
    Fatal(CliError),
}

impl From<RecordsError> for FillError {
    fn from(error: RecordsError) -> Self {
        FillError::File(format!("a batch cannot be read: {error}"))
    }
}

fn bad_file(error: &CliError) -> FillError {
    FillError::File(error.to_string())
}

fn fatal(error: impl Into<CliError>) -> FillError {
    FillError::Fatal(error.into())
}

/// Creates the topics as read-only, and learns their ids.
pub(super) fn create(
    client: &mut Client,
    targets: &mut [Target<'_>],
    warnings: &mut Warnings,
) -> Result<(), CliError> {
    for target in targets.iter() {
        if let Some(creation) = &target.creation {
            client.alter_mirror(&target.name, creation, false)?;
        }
    }
    for target in targets.iter_mut() {
        target.id = patiently(client, |client| client.wait_for_topic(&target.name))?.id;
    }
    let unfinished = || targets.iter().filter(|target| !target.was_complete);
    let names: Vec<&str> = unfinished().map(|target| &*target.name).collect();
    let described = settings::describe(client, Owner::Topic, &names)?;
    let has_expired = |target: &&Target<'_>| {
        let oldest_ms = described[&target.name]
            .retention_ms
            .map(|ms| now_ms().saturating_sub(ms));
        oldest_ms.is_some_and(|oldest| {
            target
                .saved
                .chunks()
                .any(|chunk| (0..oldest).contains(&chunk.max_timestamp))
        })
    };
    let expired: Vec<&str> = unfinished()
        .filter(has_expired)
        .map(|target| &*target.name)
        .collect();
    if !expired.is_empty() {
        warnings.add(&format!(
            "records of {} are older than retention.ms, so the cluster will soon remove them; to keep them, delete the topic and restore it with --set retention.ms=-1",
            some_of(&expired)
        ));
    }
    Ok(())
}

impl RestoreBackup {
    /// Appends what the topics lack. A topic with a bad file stays read-only, and gets no ends.
    pub(super) fn fill(
        &self,
        repository: &Repository,
        targets: &mut [Target<'_>],
        report: &mut Report,
    ) -> Result<(), CliError> {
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
        let meter = Meter::bytes("restoring", lacking.map(|job| job.saved.bytes()).sum());
        let bad = AtomicUsize::new(0);
        let work = |client: &mut Client, job: &FillJob<'_>, stop: &Stop| match job
            .run(client, repository, &meter, stop)
        {
            Ok(end) => Ok(Ok(end)),
            Err(FillError::Fatal(error)) => Err(error),
            Err(FillError::File(reason))
                if bad.fetch_add(1, Ordering::Relaxed) < BAD_PARTITIONS_MAX =>
            {
                Ok(Err(reason))
            }
            Err(FillError::File(reason)) => Err(CliError::Refused(reason)),
        };
        let mut ends =
            workers::run(&jobs, self.parallel, || connect(&self.bootstrap), work)?.into_iter();
        drop(meter);
        for target in targets {
            let own: Vec<_> = ends.by_ref().take(target.saved.partitions.len()).collect();
            match own.into_iter().collect() {
                Ok(own) => target.ends = own,
                Err(reason) => report.failures.add(&format!(
                    "topic {} is incomplete and read-only: {reason}; mend the file, or delete the topic and choose another backup with --id",
                    target.name
                )),
            }
        }
        Ok(())
    }

    /// Aborts the transactions that are open at the ends, and lets producers write.
    pub(super) fn switch(
        &self,
        targets: &mut [Target<'_>],
        warnings: &mut Warnings,
    ) -> Result<(), CliError> {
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
            let settled = patiently(client, |client| client.settle_mirror(&target.name))?;
            Ok(settled
                .forks
                .iter()
                .map(|fork| i64::from(fork.aborted_count))
                .sum())
        };
        let aborted = workers::run(targets, self.parallel, || connect(&self.bootstrap), work)?;
        for (target, aborted) in targets.iter_mut().zip(aborted) {
            target.aborted = aborted;
            if aborted > 0 {
                warnings.add(&format!(
                    "aborted {} at the ends of the partitions of {}; other partitions may have them as committed",
                    count(aborted.unsigned_abs(), "open transaction"),
                    target.name
                ));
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
        meter: &Meter,
        stop: &Stop,
    ) -> Result<i64, FillError> {
        let (end, log_start) = (self.end(repository)?, self.saved.log_start);
        if self.was_filled {
            return Ok(end);
        }
        let position = patiently(client, |client| client.mirror_position(&self.partition));
        let mut log_end = position.map_err(fatal)?.log_end.0;
        for chunk in &self.saved.chunks {
            stop.check().map_err(fatal)?;
            if end > log_start && chunk.base_offset < end && chunk.next_offset.min(end) > log_end {
                let bytes = repository.chunk(chunk).map_err(|error| bad_file(&error))?;
                let batches = cut::between(&bytes, log_end.max(log_start), end)?;
                drop(bytes);
                for request in requests(&batches) {
                    log_end = self.append(client, log_end, request)?;
                }
            }
            meter.advance(chunk.bytes);
        }
        if log_end < log_start {
            log_end = self.append(client, log_end, &[])?;
        }
        self.move_log_start(client)?;
        // Only a cut can fall into a gap, which the end of a log cannot have.
        if log_end > end || (log_end < end && end == self.saved.log_end) {
            let reason = format!(
                "{} ends at offset {log_end} instead of {end}; delete the topic",
                self.partition
            );
            return Err(FillError::Fatal(CliError::Refused(reason)));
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
            let bytes = repository.chunk(chunk).map_err(|error| bad_file(&error))?;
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
