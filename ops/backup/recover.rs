//! Recovers tiered topics from the store of another cluster, which it only reads.
//!
//! As in a restore, a topic is a mirror of the files until it has all batches. Its label names the
//! source's folder. So the cluster holds all progress, and the same request continues.

mod catalog;
mod copy;
mod downloads;
mod keys;
mod plan;
mod schemas;

use std::ops::Range;

use streambus_client::blocking::Client;
use streambus_client::mirror::{Fork, MirrorChange};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{Offset, ProducerId};

use crate::cluster::connect;
use crate::notes::Notes;
use crate::restore::access::close_renamed;
use crate::restore::topics::warn_of_aborted;
use crate::{
    BackupError, Connector, Observer, Parallelism, Repository, Stage, Warning, hold, workers,
};
use catalog::StoredTopic;
use copy::PartitionRecovery;
pub use keys::{KeyUse, key_uses};
use plan::RecoveryStep;

/// What to recover.
#[derive(Debug, Clone, Default)]
pub struct RecoverRequest {
    /// Empty for all topics.
    pub topics: Vec<String>,
    /// Another name for the one topic.
    pub new_name: Option<String>,
    /// They replace those of the source when a topic is created.
    pub settings: Vec<(String, String)>,
    /// `None` for the cluster's default.
    pub replication_factor: Option<i16>,
    /// Whether to copy records without a look at their schema ids.
    pub no_schemas: bool,
    /// Only lists what the store has, without a cluster.
    pub dry_run: bool,
    /// How many partitions are copied at once.
    pub parallel: Parallelism,
}

impl RecoverRequest {
    fn name_of<'a>(&'a self, stored: &'a StoredTopic) -> &'a str {
        self.new_name.as_ref().unwrap_or(&stored.facts.name)
    }
}

/// What a recovery has done.
#[derive(Debug)]
pub struct RecoverReport {
    /// The folder of the source's cluster.
    pub cluster: String,
    /// The topics, by name.
    pub topics: Vec<RecoveredTopic>,
    /// What the user should know.
    pub warnings: Vec<Warning>,
}

/// What became of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryState {
    /// A dry run has found it.
    Listed,
    /// It has all records, and is writable.
    Recovered,
    /// An earlier run has completed it.
    RecoveredEarlier,
}

/// One topic of a [`RecoverReport`].
#[derive(Debug)]
pub struct RecoveredTopic {
    /// Its name in the cluster.
    pub name: String,
    /// What became of it.
    pub state: RecoveryState,
    /// All its partitions.
    pub partitions: Vec<RecoveredPartition>,
}

/// One partition of a [`RecoveredTopic`].
#[derive(Debug)]
pub struct RecoveredPartition {
    /// Its index.
    pub index: i32,
    /// The source's offsets that the cluster has. In a dry run, those that the store has.
    pub offsets: Range<Offset>,
    /// Its size in the source's store when the run began.
    pub bytes: u64,
    /// Where the oldest transaction begins that was open at the end.
    pub open_from: Option<Offset>,
    /// How many of those transactions were aborted.
    pub aborted_count: i32,
    /// The first 32 of them, each with its first offset.
    pub aborted: Vec<(ProducerId, Offset)>,
}

/// Copies topics from a store into a cluster, one after the other, at the same offsets.
///
/// # Errors
/// After [`BackupError::Interrupted`], the same request continues. After any other error, the
/// cluster is unchanged.
pub fn recover(
    store: &Repository,
    connector: &dyn Connector,
    request: &RecoverRequest,
    observer: &dyn Observer,
) -> Result<RecoverReport, BackupError> {
    if request.new_name.is_some() && request.topics.len() != 1 {
        return Err(BackupError::Invalid(
            "a new name needs exactly one topic".to_owned(),
        ));
    }
    let cluster = catalog::cluster(store)?;
    let mut notes = Notes::new(observer);
    let stored = catalog::topics(store, &cluster, request, &mut notes)?;
    let mut topics: Vec<_> = stored
        .iter()
        .map(|one| listed(request.name_of(one), one))
        .collect();
    plan::warn_of_size(request, &stored, &mut notes);
    if !request.dry_run {
        let mut client = connect(connector)?;
        let steps = plan::first_steps(&mut client, request, &cluster, &stored, &mut notes)?;
        let recovery = Recovery {
            store,
            connector,
            request,
            observer,
        };
        if !request.no_schemas {
            let unfilled = stored.iter().zip(&steps).filter(|(_, step)| step.copies());
            recovery.check_schemas(&mut client, &cluster, unfilled.map(|(stored, _)| stored))?;
        }
        if let (Some(name), [one], [step]) = (&request.new_name, &*stored, &*steps)
            && step.copies()
        {
            close_renamed(connector, &mut client, &one.facts.name, name)?;
        }
        for ((stored, step), topic) in stored.iter().zip(steps).zip(&mut topics) {
            recovery
                .carry_out(&mut client, stored, &step)
                .and_then(|forks| topic.conclude(&mut client, &step, forks, &mut notes))
                .map_err(|error| BackupError::Interrupted(Box::new(error)))?;
        }
    }
    Ok(RecoverReport {
        cluster,
        topics,
        warnings: notes.warnings,
    })
}

fn listed(name: &str, stored: &StoredTopic) -> RecoveredTopic {
    let partition = |index| {
        let manifest = stored.manifests.get(&index);
        RecoveredPartition {
            index,
            offsets: manifest.map_or_default(|it| it.start..it.end),
            bytes: manifest.map_or(0, |it| it.head().live_bytes()),
            open_from: manifest.and_then(|it| it.open.first_offset()),
            aborted_count: 0,
            aborted: Vec::new(),
        }
    };
    RecoveredTopic {
        name: name.to_owned(),
        state: RecoveryState::Listed,
        partitions: (0..stored.facts.partitions).map(partition).collect(),
    }
}

impl RecoveredTopic {
    /// Replaces what the store has promised with what the cluster has.
    fn conclude(
        &mut self,
        client: &mut Client,
        step: &RecoveryStep,
        mut forks: Vec<Fork>,
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        self.state = match step {
            RecoveryStep::Report => RecoveryState::RecoveredEarlier,
            _ => RecoveryState::Recovered,
        };
        warn_of_aborted(&self.name, &forks, true, notes);
        forks.sort_by_key(|fork| fork.partition);
        // A live source may have grown since an earlier run.
        self.partitions.truncate(forks.len());
        let names: Vec<_> = forks
            .iter()
            .map(|it| TopicPartition::new(&*self.name, it.partition))
            .collect();
        let starts = client.start_offsets(&names).whole()?;
        for ((one, fork), (partition, start)) in self.partitions.iter_mut().zip(forks).zip(starts) {
            let start = start.min(fork.offset);
            if start > one.offsets.start {
                notes.warn(Warning::FrontRemoved {
                    partition,
                    offsets: one.offsets.start.0..start.0,
                });
            }
            let firsts = fork.aborted.iter().map(|(_, first)| *first);
            one.open_from = firsts
                .chain(one.open_from.filter(|_| one.offsets.end == fork.offset))
                .min();
            one.offsets = start..fork.offset;
            (one.aborted_count, one.aborted) = (fork.aborted_count, fork.aborted);
        }
        Ok(())
    }
}

/// One run of a request.
struct Recovery<'r> {
    store: &'r Repository,
    connector: &'r dyn Connector,
    request: &'r RecoverRequest,
    observer: &'r dyn Observer,
}

impl Recovery<'_> {
    /// Takes a topic from a step to the end. Returns where its partitions have left the source.
    fn carry_out(
        &self,
        client: &mut Client,
        stored: &StoredTopic,
        step: &RecoveryStep,
    ) -> Result<Vec<Fork>, BackupError> {
        let name = self.request.name_of(stored);
        match step {
            RecoveryStep::Create(creation) => client.alter_mirror(name, creation, false)?,
            RecoveryStep::Grow => {
                client.create_partitions(name, stored.facts.partitions, &[], false)?;
            }
            RecoveryStep::Fill => {}
            RecoveryStep::Settle | RecoveryStep::Report => {
                return Ok(client.settle_mirror(name)?.forks);
            }
        }
        client.wait_for_topic(name)?;
        let bytes_max = client.mirror_bytes_max()?;
        let jobs = Vec::from_iter(&stored.manifests);
        let sizes = stored.manifests.values().map(|it| it.head().live_bytes());
        let advance = self
            .observer
            .stage(Stage::Restoring, sizes.fold(0, u64::saturating_add));
        workers::run(
            &jobs,
            self.request.parallel,
            || connect(self.connector),
            |client, &(&index, manifest), stop| {
                let job = PartitionRecovery {
                    store: self.store,
                    folder: stored.partition(index),
                    partition: TopicPartition::new(name, index),
                    bytes_max,
                    advance: &advance,
                    stop,
                };
                job.run(client, manifest.clone())
            },
        )?;
        hold::renew(client, name)?;
        // Consumers that have outlived the old cluster know its epochs, and ignore lower ones.
        let source_epoch = stored
            .manifests
            .values()
            .filter_map(|it| Some(it.epochs.last()?.0))
            .max();
        client.alter_mirror(name, &MirrorChange::Switch { source_epoch }, false)?;
        Ok(client.settle_mirror(name)?.forks)
    }
}
