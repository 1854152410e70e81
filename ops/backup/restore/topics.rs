//! Creates the topics of a restore, gives them their batches, and makes them writable.

use std::sync::atomic::{AtomicUsize, Ordering};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_client::mirror::{Fork, MirrorChange};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::RecordsError;
use streambus_settings::restore_hold::RESTORE_HOLD;

use super::plan::Target;
use super::{Restore, Tally, cut};
use crate::cluster::appends::LogWriter;
use crate::cluster::{connect, is_final, settings};
use crate::manifest::SavedPartition;
use crate::notes::{Notes, RestoreFailure, Warning};
use crate::repository::Repository;
use crate::workers::Stop;
use crate::{Advance, BackupError, Stage, hold, workers};

/// After this many partitions with unreadable files, the whole store is probably away.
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
    /// A file is bad, or the cluster refuses. Other topics can go on.
    Topic(BackupError),
    /// The restore ends.
    Fatal(BackupError),
}

impl FillError {
    fn of_append(error: BackupError) -> FillError {
        match error {
            BackupError::Client(cause) => cause.into(),
            BackupError::TooLarge { .. } => FillError::Topic(error),
            other => FillError::Fatal(other),
        }
    }
}

impl From<RecordsError> for FillError {
    fn from(error: RecordsError) -> Self {
        FillError::Topic(error.into())
    }
}

impl From<ClientError> for FillError {
    fn from(error: ClientError) -> Self {
        if is_final(&error) {
            FillError::Topic(error.into())
        } else {
            FillError::Fatal(error.into())
        }
    }
}

/// Waits for the leaders of the topics, and gives them the settings that they had inherited.
pub(super) fn prepare(
    client: &mut Client,
    targets: &[Target<'_>],
    notes: &mut Notes<'_>,
) -> Result<(), BackupError> {
    for target in targets.iter().filter(|target| !target.is_refused) {
        client.wait_for_topic(&target.name)?;
    }
    let unfinished = || targets.iter().filter(|target| target.is_due());
    let names: Vec<&str> = unfinished().map(|target| &*target.name).collect();
    client.catch_up()?;
    let described = settings::describe(client, ConfigOwner::Topic, &names)?;
    for target in unfinished() {
        // Only what differs, so that the topic follows later changes of the other defaults.
        let mut lacking = target.saved.inherited.clone();
        lacking.remove(RESTORE_HOLD);
        lacking.retain(|name, value| described[&target.name].value(name) != Some(value));
        let owner = (ConfigOwner::Topic, &*target.name);
        settings::add(client, owner, &lacking, |name, refusal| {
            let cause = refusal.of(format!("{name} of topic {}", target.name));
            notes.fail(RestoreFailure::Defaults(cause));
        })?;
    }
    Ok(())
}

impl Restore<'_> {
    /// Creates the topics as read-only.
    pub(super) fn create_topics(
        &self,
        client: &mut Client,
        targets: &mut Vec<Target<'_>>,
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        for mut target in std::mem::take(targets) {
            let creation = target.creation.as_ref();
            match creation.map(|change| client.alter_mirror(&target.name, change, false)) {
                Some(Err(error)) if self.is_taken_by_cluster(&target.name, &error) => {
                    notes.warn(Warning::TopicKept(target.name));
                }
                Some(Err(error)) if is_final(&error) => {
                    target.refuse(error.into(), notes);
                    targets.push(target);
                }
                Some(Err(error)) => return Err(error.into()),
                Some(Ok(())) | None => targets.push(target),
            }
        }
        // Each core counts as a broker, so a node of many takes any usual factor without a refusal.
        let created = targets
            .iter()
            .filter(|it| it.creation.is_some() && !it.is_refused);
        let names: Vec<&str> = created.map(|it| it.name.as_str()).collect();
        let waiting: Vec<String> = client.wanted_replicas(&names)?.into_keys().collect();
        notes.warn_of_all(&waiting, Warning::AwaitNodes);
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
        for target in targets.iter().filter(|target| !target.is_refused) {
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
            Err(FillError::Topic(reason))
                if !matches!(reason, BackupError::Store { .. })
                    || bad.fetch_add(1, Ordering::Relaxed) < BAD_PARTITIONS_MAX =>
            {
                Ok(Err(reason))
            }
            Err(FillError::Topic(error) | FillError::Fatal(error)) => Err(error),
        };
        let mut ends = workers::run(
            &jobs,
            self.request.parallel,
            || connect(self.connector),
            work,
        )?
        .into_iter();
        drop(advance);
        for target in targets.iter_mut().filter(|target| !target.is_refused) {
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
                return Ok(Vec::new());
            }
            // Consumers that have outlived the old cluster know its epochs, and ignore lower ones.
            let last_batches = target
                .saved
                .partitions
                .iter()
                .filter_map(|one| one.last_batch);
            let source_epoch = last_batches.map(|one| LeaderEpoch(one.leader_epoch)).max();
            if !target.was_filled {
                hold::renew(client, &target.name)?;
            }
            // A run that was interrupted may have switched it, and reported nothing.
            if !target.was_complete {
                client.alter_mirror(&target.name, &MirrorChange::Switch { source_epoch }, false)?;
            }
            Ok(client.settle_mirror(&target.name)?.forks)
        };
        let forks = workers::run(
            targets,
            self.request.parallel,
            || connect(self.connector),
            work,
        )?;
        for (target, forks) in targets.iter_mut().zip(forks) {
            target.aborted = warn_of_aborted(&target.name, &forks, false, notes);
        }
        Ok(())
    }
}

/// Returns how many transactions a switch has aborted.
pub(crate) fn warn_of_aborted(
    topic: &str,
    forks: &[Fork],
    is_uneven: bool,
    notes: &mut Notes<'_>,
) -> i64 {
    let aborted: i64 = forks.iter().map(|fork| i64::from(fork.aborted_count)).sum();
    if aborted > 0 {
        notes.warn(Warning::Aborted {
            topic: topic.to_owned(),
            transactions: aborted.unsigned_abs(),
            places: forks.iter().flat_map(aborted_places).collect(),
            is_uneven,
        });
    }
    aborted
}

fn aborted_places(fork: &Fork) -> impl Iterator<Item = String> {
    fork.aborted.iter().map(|(producer, first)| {
        format!(
            "producer {} in partition {} from offset {first}",
            producer.0, fork.partition
        )
    })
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
        let end = self.saved.log_end;
        let log_start = self.saved.log_start;
        if self.was_filled {
            return Ok(end);
        }
        let writer = LogWriter {
            partition: &self.partition,
            log_start: Offset(log_start),
            bytes_max: self.bytes_max,
            stop,
        };
        let position = client.mirror_position(&self.partition);
        let mut log_end = position?.log_end.0;
        for chunk in &self.saved.chunks {
            stop.check().map_err(FillError::Fatal)?;
            if end > log_start && chunk.base_offset < end && chunk.next_offset.min(end) > log_end {
                let bytes = repository.chunk(chunk).map_err(FillError::Topic)?;
                let batches = cut::between(&bytes, log_end.max(log_start), end)?;
                drop(bytes);
                let batches = self.saved.late_commits.abort(batches);
                log_end = writer
                    .append(client, Offset(log_end), &batches)
                    .map_err(FillError::of_append)?
                    .0;
            }
            advance(chunk.bytes);
        }
        log_end = writer
            .finish(client, Offset(log_end))
            .map_err(FillError::of_append)?
            .0;
        // Only a cut can fall into a gap, which the end of a log cannot have.
        if log_end > end
            || (log_end < end
                && self
                    .saved
                    .chunks
                    .last()
                    .is_some_and(|last| last.next_offset == end))
        {
            return Err(FillError::Topic(BackupError::WrongEnd {
                partition: self.partition.clone(),
                found: log_end,
                expected: end,
            }));
        }
        Ok(log_end)
    }
}
