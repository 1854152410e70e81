//! The copies of all partitions of one backup. A topic can be advanced more than once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_client::gathered::{Gap, Gathered};
use streambus_client::mirror::ANSWER_BYTES_MAX;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::is_query_state;
use streambus_telemetry::now_ms;

use crate::cluster::logs::{AllBounds, LogReader};
use crate::cluster::{connect, logs};
use crate::copier::{Bounds, CHUNK_BYTES, Copier, CopyRules, Incident};
use crate::create::CreateRequest;
use crate::create::survey::catch_up;
use crate::lease::Lease;
use crate::manifest::{Manifest, SavedPartition, SavedTopic};
use crate::notes::{Notes, Omission};
use crate::repository::{Inventory, Repository};
use crate::workers::Stop;
use crate::{Advance, BackupError, Connector, Observer, Stage, Warning, workers};

/// Noting progress clones a partition's list of chunks, so a long list is noted less often.
const NOTED_CHUNKS_RATIO: usize = 256;
/// How long a backup waits for the leader of a partition.
const LEADER_PATIENCE: Duration = Duration::from_secs(15);
/// The same if its topic is gone. Where topics come and go, each attempt at a cut waits this long.
const DELETION_PATIENCE: Duration = Duration::from_secs(2);

/// What all threads of a backup share.
pub(super) struct CopyContext<'a> {
    pub(super) repository: &'a Repository,
    pub(super) connector: &'a dyn Connector,
    pub(super) request: &'a CreateRequest,
    pub(super) observer: &'a dyn Observer,
    pub(super) lease: &'a Lease<'a>,
    /// The chunks that need no writing.
    pub(super) inventory: Inventory,
}

/// Why a partition is not copied to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Absence {
    Deleted,
    NoLeader,
}

#[derive(Clone)]
struct PartitionCopy {
    topic_id: TopicId,
    /// What the last pass has, or else an earlier backup.
    saved: Option<SavedPartition>,
    delete_retention_ms: Option<i64>,
    tombstones_stay_until_ms: i64,
    incidents: Vec<Incident>,
    new_bytes: u64,
    absence: Option<Absence>,
    /// Whether this backup has read the partition.
    is_read: bool,
}

pub(super) struct Copies<'a> {
    context: CopyContext<'a>,
    partitions: BTreeMap<TopicPartition, PartitionCopy>,
}

/// A tenth is left for clocks that differ.
fn stay_until_ms(copied_ms: i64, retention_ms: Option<i64>) -> i64 {
    retention_ms.map_or(0, |ms| copied_ms.saturating_add(ms / 10 * 9))
}

fn present_topics(client: &mut Client) -> Result<BTreeSet<Arc<str>>, ClientError> {
    catch_up(client)?;
    let topics = client.retrying(Client::list_topics)?;
    Ok(topics.into_iter().map(|topic| topic.name).collect())
}

/// Whether the cluster confirms that it has none of these topics.
fn are_deleted(client: &mut Client, gaps: &[Gap]) -> bool {
    let mut lacking = gaps.iter().flat_map(Gap::partitions);
    client
        .with_patience(DELETION_PATIENCE, present_topics)
        .is_ok_and(|present| lacking.all(|one| !present.contains(&one.topic)))
}

impl<'a> Copies<'a> {
    pub(super) fn new(
        context: CopyContext<'a>,
        topics: &[SavedTopic],
        previous: Option<&Manifest>,
    ) -> Result<Self, BackupError> {
        // By id, so that a topic that was deleted and created again starts anew.
        let earlier: BTreeMap<&str, &SavedTopic> = previous
            .iter()
            .flat_map(|one| &one.contents.topics)
            .map(|topic| (&*topic.id, topic))
            .inserted();
        let previous_ms = previous
            .map(|one| one.summary.started_ms)
            .filter(|ms| *ms <= now_ms());
        let mut progress = context.lease.inherit(
            previous.map_or("", |one| &one.summary.id),
            &context.inventory,
        )?;
        let mut partitions = BTreeMap::new();
        for topic in topics {
            let earlier = earlier.get(&*topic.id);
            let retention_ms = topic
                .delete_retention_ms
                .min(earlier.and_then(|one| one.delete_retention_ms));
            for (index, place) in (0..).zip(0..topic.partitions.len()) {
                let resumed = progress.remove(&format!("{}/{index}", topic.id));
                let copy = PartitionCopy {
                    saved: resumed.or_else(|| earlier?.partitions.get(place).cloned()),
                    tombstones_stay_until_ms: previous_ms
                        .map_or(0, |ms| stay_until_ms(ms, retention_ms)),
                    ..PartitionCopy::of(topic)
                };
                partitions.insert(TopicPartition::new(&*topic.name, index), copy);
            }
        }
        Ok(Copies {
            context,
            partitions,
        })
    }

    /// Takes in the partitions that are new since the start of the backup.
    pub(super) fn include(&mut self, topics: &[SavedTopic]) {
        for topic in topics {
            for (index, _) in (0..).zip(&topic.partitions) {
                let entry = self
                    .partitions
                    .entry(TopicPartition::new(&*topic.name, index));
                entry.or_insert_with(|| PartitionCopy::of(topic));
            }
        }
    }

    /// The offsets that are copied of a partition, unless it is missing.
    pub(super) fn copied(&self, partition: &TopicPartition) -> Option<Bounds> {
        self.partitions.get(partition)?.bounds()
    }

    /// The id of a topic, if none of its partitions is missing.
    pub(super) fn whole_topic(&self, name: &str) -> Option<TopicId> {
        let own = self
            .partitions
            .range(TopicPartition::new(name, 0)..=TopicPartition::new(name, i32::MAX));
        let id = own.clone().next()?.1.topic_id;
        { own }
            .all(|(_, copy)| copy.absence.is_none())
            .then_some(id)
    }

    /// The present bounds of the chosen topics, without the partitions that are missing.
    pub(super) fn bounds(
        &mut self,
        client: &mut Client,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<AllBounds, BackupError> {
        let chosen = self
            .partitions
            .iter()
            .filter(|(one, copy)| copy.absence.is_none() && is_chosen(&one.topic));
        let chosen: Vec<_> = chosen.map(|(one, _)| one.clone()).collect();
        let (mut bounds, mut gaps) = logs::bounds(client, &chosen, DELETION_PATIENCE).partial();
        if !gaps.is_empty() && !are_deleted(client, &gaps) {
            (bounds, gaps) = logs::bounds(client, &chosen, LEADER_PATIENCE).partial();
        }
        if gaps.is_empty() {
            return Ok(bounds);
        }
        let present = present_topics(client)?;
        for partition in gaps.iter().flat_map(Gap::partitions) {
            let absence = if present.contains(&partition.topic) {
                Absence::NoLeader
            } else {
                Absence::Deleted
            };
            self.partitions
                .entry(partition.clone())
                .and_modify(|copy| copy.absence = Some(absence));
        }
        gaps.retain(|gap| {
            !self.context.excuses(&gap.cause)
                && gap.partitions().any(|one| present.contains(&one.topic))
        });
        Ok(Gathered::new(bounds, gaps).whole()?)
    }

    /// Copies the chosen topics up to their present ends. Returns the partitions in which a
    /// transaction from before this call may still be open.
    pub(super) fn advance(
        &mut self,
        client: &mut Client,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<Vec<TopicPartition>, BackupError> {
        let began_ms = now_ms();
        let before = self.bounds(client, &is_chosen)?;
        if before.is_empty() {
            return Ok(Vec::new());
        }
        let open = logs::await_markers(client, &before);
        let bounds = self.bounds(client, &is_chosen)?;
        self.advance_to(&bounds, began_ms)?;
        Ok(open)
    }

    /// Copies partitions up to bounds that were read after `began_ms`. One that compaction or
    /// retention overtakes is copied further.
    pub(super) fn advance_to(
        &mut self,
        bounds: &AllBounds,
        began_ms: i64,
    ) -> Result<(), BackupError> {
        let context = &self.context;
        let partitions = &self.partitions;
        let mut jobs = Vec::from_iter(bounds.clone());
        jobs.retain(|(one, bounds)| partitions[one].bounds() != Some(*bounds));
        if jobs.is_empty() {
            return Ok(());
        }
        // Compacted partitions come first, which leaves compaction the least time.
        jobs.sort_by_key(|(one, _)| partitions[one].delete_retention_ms.is_none());
        let lacking = jobs.iter().map(|(one, bounds)| {
            bounds
                .high_watermark
                .abs_diff(partitions[one].copier(*bounds).log_end())
        });
        let advance = context.observer.stage(Stage::BackingUp, lacking.sum());
        let reader = || {
            Ok(connect(context.connector)?
                .sibling(|config| config.connection.frame_bytes_max = ANSWER_BYTES_MAX)?)
        };
        let copied = workers::run(
            &jobs,
            context.request.parallel,
            reader,
            |client, job, stop| {
                let mut copy = partitions[&job.0].clone();
                context.copy(client, job, &mut copy, &advance, stop)?;
                copy.tombstones_stay_until_ms = stay_until_ms(began_ms, copy.delete_retention_ms);
                Ok((job.0.clone(), copy))
            },
        )?;
        self.partitions.extend(copied);
        Ok(())
    }

    /// Puts the copies into their topics, and reports what happened. Returns the new bytes.
    pub(super) fn finish(mut self, topics: &mut Vec<SavedTopic>, notes: &mut Notes<'_>) -> u64 {
        let mut new_bytes = 0;
        topics.retain_mut(|topic| {
            let own: Vec<_> = (0..)
                .map_while(|index| {
                    self.partitions
                        .remove_entry(&TopicPartition::new(&*topic.name, index))
                })
                .collect();
            if own
                .iter()
                .any(|(_, copy)| copy.absence == Some(Absence::Deleted))
            {
                notes.omit(Omission::DeletedTopic(topic.name.clone()));
                return false;
            }
            for ((partition, copy), saved) in own.into_iter().zip(&mut topic.partitions) {
                *saved = copy.saved.unwrap_or_default();
                new_bytes += copy.new_bytes.min(saved.bytes());
                // A query deletes what it has read of its own topics.
                for incident in copy
                    .incidents
                    .into_iter()
                    .filter(|_| !is_query_state(&topic.name))
                {
                    notes.warn(warning(partition.clone(), incident));
                }
                if copy.absence.is_some() {
                    notes.omit(Omission::Partition {
                        partition,
                        from: saved.log_end,
                    });
                }
            }
            true
        });
        new_bytes
    }
}

impl PartitionCopy {
    fn of(topic: &SavedTopic) -> PartitionCopy {
        PartitionCopy {
            topic_id: TopicId::parse(&topic.id).unwrap_or_default(),
            saved: None,
            delete_retention_ms: topic.delete_retention_ms,
            tombstones_stay_until_ms: 0,
            incidents: Vec::new(),
            new_bytes: 0,
            absence: None,
            is_read: false,
        }
    }

    /// The offsets that this backup has read or confirmed.
    fn bounds(&self) -> Option<Bounds> {
        let saved = self
            .saved
            .as_ref()
            .filter(|_| self.is_read && self.absence.is_none())?;
        Some(Bounds {
            log_start: saved.log_start,
            high_watermark: saved.log_end,
        })
    }

    fn copier(&self, bounds: Bounds) -> Copier {
        let rules = CopyRules {
            is_compacted: self.delete_retention_ms.is_some(),
            tombstones_stay_until_ms: self.tombstones_stay_until_ms,
            chunk_bytes: CHUNK_BYTES,
        };
        Copier::new(self.saved.as_ref(), bounds, rules)
    }
}

impl CopyContext<'_> {
    fn excuses(&self, error: &ClientError) -> bool {
        self.request.allow_partial && error.may_pass()
    }

    fn copy(
        &self,
        client: &mut Client,
        (partition, bounds): &(TopicPartition, Bounds),
        copy: &mut PartitionCopy,
        advance: &Advance,
        stop: &Stop,
    ) -> Result<(), BackupError> {
        let mut copier = copy.copier(*bounds);
        let mut reader = LogReader::new(partition.clone(), copy.topic_id);
        let mut until_noted = 0_usize;
        let mut write = |copier: &mut Copier| {
            let files = copier.take_files();
            let is_due = files.len() > until_noted;
            until_noted = until_noted.saturating_sub(files.len());
            for (sha256, bytes) in files {
                if !self.inventory.has_file(&sha256, bytes.len() as u64) {
                    copy.new_bytes += bytes.len() as u64;
                    self.repository.put_chunk(&sha256, bytes)?;
                }
            }
            if is_due && let Some(progress) = copier.progress() {
                until_noted = progress.chunks.len() / NOTED_CHUNKS_RATIO;
                self.lease
                    .record(format!("{}/{}", copy.topic_id, partition.index), progress);
            }
            Ok::<(), BackupError>(())
        };
        while let Some(offset) = copier.position() {
            stop.check()?;
            let fetched = match reader.fetch(client, offset, copier.goal()) {
                Err(error) if self.excuses(&error) => Err(Absence::NoLeader),
                fetched => fetched?.ok_or(Absence::Deleted),
            };
            let Ok(fetched) = fetched.map_err(|absence| copy.absence = Some(absence)) else {
                return Ok(());
            };
            let before = copier.log_end();
            copier.take(&fetched).map_err(|reason| BackupError::Copy {
                partition: partition.clone(),
                offset,
                reason,
            })?;
            advance(u64::try_from(copier.log_end() - before).unwrap_or(0));
            write(&mut copier)?;
        }
        let (saved, incidents) = copier.finish();
        write(&mut copier)?;
        (copy.saved, copy.is_read) = (Some(saved), true);
        copy.incidents.extend(incidents);
        copy.incidents.dedup();
        Ok(())
    }
}

fn warning(partition: TopicPartition, incident: Incident) -> Warning {
    match incident {
        Incident::Overtaken { from, until } => Warning::Overtaken {
            partition,
            offsets: from..until,
        },
        Incident::Truncated => Warning::Truncated(partition),
        Incident::Compacted => Warning::Compacted(partition),
    }
}
