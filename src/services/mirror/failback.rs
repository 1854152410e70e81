//! Makes the old source a mirror of the cluster that took over.
//!
//! A failback runs on the old source, so "local" and "here" mean that cluster. The cluster that
//! took over is the **new source**. In this module, to **cut** means to truncate a log.
//!
//! Each topic becomes read-only, its tail is saved to a file, and only then is the topic cut. A
//! topic that is a mirror already is left alone, so a second run cuts nothing twice.

pub(crate) mod groups;
pub(crate) mod steps;

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::Serialize;
use streambus_client::blocking::{Client, ConfigOwner, EpochQuery};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::mirror::{
    Fork, MirrorChange, MirrorSource, MirrorState, MirroredTopic, Mirrors,
};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::{BatchView, Record};

use crate::error::{MirrorError, Result};
use crate::failback::steps::Failback;
use crate::options::latest_mirrors;
use crate::read::{
    TransactionStarts, for_each_committed_record, read_past_retention,
    transactions_aborted_by_switch, transactions_open_at, was_compacted_from,
};
use crate::requests::partitions_of;
use crate::settings::{LinkSelection, LinkSettings};
use crate::tail_file::TailFile;

const WAIT_PAUSE: Duration = Duration::from_millis(200);

/// A local topic that is to become a mirror of the topic that took over from it.
pub(crate) struct FailbackTopic {
    pub(crate) own: Topic,
    /// The former mirror at the new source, with its forks.
    successor: MirroredTopic,
    /// What the local topic will mirror.
    source: MirrorSource,
    /// Whether an earlier run has cut the topic.
    pub(crate) is_cut: bool,
}

/// What a failback removes from one partition.
#[derive(Debug, Serialize)]
pub struct Tail {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset at which the partition is truncated.
    pub cut: i64,
    /// The partition's end before the truncation.
    pub end: i64,
    /// The number of committed records in the file. `None` in a dry run.
    pub saved: Option<u64>,
    /// The file, if it has records of this partition.
    pub file: Option<PathBuf>,
    /// Whether the partition is emptied and copied anew.
    pub anew: bool,
    /// The number of transactions before the cut that the other cluster has aborted.
    pub aborted_count: i32,
}

impl Tail {
    /// Whether consumers here may have seen records that the new source lacks.
    fn loses_records(&self) -> bool {
        self.cut < self.end || self.saved > Some(0)
    }
}

/// Of two switches of one topic, the later one has the larger sum, if records came in between.
fn fork_sum(topic: &MirroredTopic) -> i128 {
    topic
        .forks
        .iter()
        .map(|fork| i128::from(fork.offset.0))
        .sum()
}

/// A link copies a topic that begins with two underscores only if `topics` spells out its name.
/// Returns `settings` with the name of each such topic that their pattern matches and that the new
/// source has taken over.
fn name_taken_over_topics(
    settings: &LinkSettings,
    local: &mut Client,
    new_source: &mut Client,
) -> Result<LinkSettings> {
    let selection = settings.selection()?;
    let mut named = settings.clone();
    let local_ids: HashSet<_> = local
        .metadata(None)?
        .topics
        .iter()
        .map(|it| it.id)
        .collect();
    for topic in source_mirrors(new_source)?.topics {
        if local_ids.contains(&topic.source.topic_id)
            && !topic.state.is_mirror()
            && !selection.spells_out(&topic.name)
            && selection.reason_left_out(&topic.name).is_some()
        {
            named.topics.extend([",", &topic.name]);
        }
    }
    Ok(named)
}

fn source_mirrors(new_source: &mut Client) -> Result<Mirrors> {
    latest_mirrors(new_source, true).map_err(|error| match error {
        MirrorError::Client(ClientError::Unsupported(_)) => MirrorError::Conflict(
            "the source is no StreamBus cluster, so it has not taken over from this one".to_owned(),
        ),
        error => error,
    })
}

/// The selected local topics that the new source has taken over, sorted by name.
pub(crate) fn find_failback_topics(
    local: &mut Client,
    new_source: &mut Client,
    link: &str,
    selection: &LinkSelection,
) -> Result<Vec<FailbackTopic>> {
    let at_source = source_mirrors(new_source)?;
    let local_mirrors = latest_mirrors(local, true)?;
    let view = local.metadata(None)?;
    let mut found = Vec::new();
    for topic in at_source
        .topics
        .into_iter()
        .filter(|topic| selection.has_topic(&topic.name))
    {
        let Some(own) = view
            .topics
            .iter()
            .find(|own| own.id == topic.source.topic_id && *own.name == topic.name)
        else {
            continue;
        };
        let state = local_mirrors.topics.iter().find(|one| one.id == own.id);
        let follows = state.filter(|state| state.source.topic_id == topic.id);
        let refused = |why: &str| {
            Err(MirrorError::Conflict(format!(
                "topic {} {why}; leave it out with --exclude",
                topic.name
            )))
        };
        if topic.state.is_mirror() {
            return refused(
                "is still a mirror at the source: promote it or fail it over there first",
            );
        }
        // Cutting at an old fork would remove what this cluster took after a later switch.
        let is_newer = |state: &MirroredTopic| {
            !state.state.is_mirror()
                && (topic.state == MirrorState::ReadOnly || fork_sum(state) > fork_sum(&topic))
        };
        if follows.is_some_and(is_newer) {
            return refused(
                "has switched back to this cluster since: run failback on the other one",
            );
        }
        let is_cut = state.is_some_and(|state| state.state.is_mirror());
        if is_cut && follows.is_none_or(|state| state.source.link != link) {
            return refused("is a mirror of another link");
        }
        let source = MirrorSource {
            link: link.to_owned(),
            cluster: new_source
                .router()
                .cluster_id()
                .unwrap_or_default()
                .to_owned(),
            topic_id: topic.id,
        };
        found.push(FailbackTopic {
            own: own.clone(),
            successor: topic,
            source,
            is_cut,
        });
    }
    found.sort_by(|one, next| one.own.name.cmp(&next.own.name));
    Ok(found)
}

/// The selected local topics that do not fail back, and that are no mirrors either.
pub(crate) fn topics_left_out(
    local: &mut Client,
    selection: &LinkSelection,
    returning: &[FailbackTopic],
) -> Result<Vec<String>> {
    let local_mirrors = latest_mirrors(local, false)?;
    let view = local.metadata(None)?;
    let mirrors = local_mirrors
        .topics
        .iter()
        .filter(|one| one.state.is_mirror());
    let covered: HashSet<&str> = mirrors
        .map(|one| one.name.as_str())
        .chain(returning.iter().map(|one| &*one.own.name))
        .collect();
    let left_out = view
        .topics
        .iter()
        .filter(|topic| selection.has_topic(&topic.name) && !covered.contains(topic.stored_name()));
    Ok(left_out.map(|topic| topic.name.to_string()).collect())
}

impl FailbackTopic {
    fn fork(&self, index: i32) -> Option<&Fork> {
        self.successor
            .forks
            .iter()
            .find(|fork| fork.partition == index)
    }

    /// The offset at which a partition is truncated. That is the fork, unless this cluster has lost
    /// records before the fork and has given their offsets to other records:
    ///
    /// 1. The new source forked at offset 100, and its last copied batch has leader epoch 5.
    /// 2. This cluster lost offsets 90 to 99, and wrote other records there in epoch 6.
    /// 3. Epoch 5 ends at 90 here, so the cut is at 90. Without any epoch 5 here, it is at 0.
    fn cut_offset(&self, local: &mut Client, partition: &TopicPartition) -> Result<Offset> {
        let Some(fork) = self.fork(partition.index) else {
            return Ok(Offset(0));
        };
        let Some(last) = fork.leader_epoch else {
            return Ok(fork.offset);
        };
        let query = EpochQuery {
            partition: partition.clone(),
            current: LeaderEpoch(-1),
            wanted: last,
        };
        // The leader may have to read an old epoch from tiered storage, so the request is retried.
        let ends = local.retrying(|local| {
            let leader = local.router().leader(partition);
            local
                .epoch_ends_at(leader, std::slice::from_ref(&query))?
                .whole()
        })?;
        let (epoch, end) = ends[partition];
        Ok(if epoch == last {
            end.min(fork.offset)
        } else {
            Offset(0)
        })
    }

    /// What the failback would remove from each partition now.
    pub(crate) fn find_tails(
        &self,
        local: &mut Client,
        new_source: &mut Client,
    ) -> Result<Vec<Tail>> {
        local.metadata(Some(&[&self.own.name]))?;
        let partitions: Vec<TopicPartition> = partitions_of(&self.own).collect();
        let ends = local
            .end_offsets(&partitions, Isolation::ReadUncommitted)
            .whole()?;
        let name = &*self.own.name;
        let mut is_compacted = false;
        for side in [&mut *local, &mut *new_source] {
            is_compacted |= side
                .gather_configs(ConfigOwner::Topic, &[name], None)?
                .whole()?[name]
                .delete_retention_ms()
                .is_some();
        }
        let tail = |partition: &TopicPartition| {
            let end = ends[partition];
            let cut = self.cut_offset(local, partition)?.min(end);
            // The partition is copied anew if the new source has deleted records after the cut. The
            // same holds if compaction on either side may have worked on records after the cut.
            let anew = cut.0 > 0
                && (new_source
                    .log_range(partition, Isolation::ReadUncommitted)?
                    .start
                    > cut
                    || (is_compacted
                        && (cut < end || was_compacted_from(new_source, partition, cut)?)));
            Ok(Tail {
                topic: partition.topic.to_string(),
                partition: partition.index,
                cut: cut.0,
                anew,
                aborted_count: self
                    .fork(partition.index)
                    .map_or(0, |fork| fork.aborted_count),
                end: end.0,
                saved: None,
                file: None,
            })
        };
        partitions.iter().map(tail).collect()
    }

    /// Makes the topic read-only. Transactions that are open can still end.
    pub(crate) fn freeze(&self, local: &mut Client) -> Result<()> {
        let reason = format!("it fails back through link {}", self.source.link);
        Ok(local.alter_mirror(&self.own.name, &MirrorChange::Freeze(reason), false)?)
    }

    /// Waits until the read-only topic has no open transaction. After that, it no longer grows.
    pub(crate) fn await_transactions_end(
        &self,
        local: &mut Client,
        timeout: Duration,
    ) -> Result<()> {
        let began = Instant::now();
        for partition in partitions_of(&self.own) {
            while local
                .mirror_position(&partition)
                .map(|it| it.last_stable_offset < it.log_end)?
            {
                if began.elapsed() > timeout {
                    return Err(MirrorError::Conflict(format!(
                        "{partition} still has an open transaction; run this again after it has timed out, or see `streambus transaction list`"
                    )));
                }
                std::thread::sleep(WAIT_PAUSE);
            }
        }
        Ok(())
    }

    /// Durably writes the committed records that the truncation loses to a file. Sets `saved` and
    /// `file` in each tail.
    pub(crate) fn save_tails(
        &self,
        local: &mut Client,
        new_source: &mut Client,
        tails: &mut [Tail],
        request: &Failback<'_>,
    ) -> Result<()> {
        let Failback {
            folder, line, note, ..
        } = *request;
        let ranges: Vec<_> = tails.iter().map(|tail| (tail.cut, tail.end)).collect();
        let mut file = TailFile::new(folder, &self.own.name, (self.own.id, ranges));
        let path = file.path();
        let write_error = |error: std::io::Error| {
            MirrorError::Conflict(format!(
                "{} can't be written: {error}; the topic is read-only, and not cut",
                path.display()
            ))
        };
        let partitions: Vec<TopicPartition> = partitions_of(&self.own).collect();
        for (partition, tail) in partitions.iter().zip(&mut *tails) {
            // The switch has aborted these transactions, though they may have committed here. So
            // their records before the cut are lost too.
            let listed = match self.fork(partition.index) {
                Some(fork) => transactions_aborted_by_switch(new_source, partition, fork),
                None => Some(TransactionStarts::new()),
            };
            let aborted = match listed {
                Some(aborted) => aborted,
                None => transactions_open_at(local, partition, Offset(tail.cut))?,
            };
            let first = aborted
                .values()
                .copied()
                .fold(Offset(tail.cut), Offset::min);
            let mut saved = 0;
            let mut write = |batch: &BatchView<'_>, record: &Record<'_>| {
                let transaction_start = batch
                    .producer_id()
                    .and_then(|producer| aborted.get(&producer));
                if record.offset.0 < tail.cut
                    && transaction_start.is_none_or(|first| record.offset < *first)
                {
                    return Ok(());
                }
                saved += 1;
                file.write(&line(partition, record)).map_err(write_error)
            };
            let read = |local: &mut Client, range| {
                for_each_committed_record(local, partition, range, &mut write)
            };
            if let Some(start) =
                read_past_retention(local, partition, first..Offset(tail.end), read)?
            {
                note(&format!(
                    "offsets {first} to {} of {partition} were deleted here, and may be neither mirrored nor saved",
                    start.0 - 1
                ));
            }
            tail.saved = Some(saved);
            tail.file = (saved > 0).then(|| path.clone());
        }
        file.publish().map_err(write_error)
    }

    /// Replaces a schemas topic with an empty mirror. The new topic id makes every registry forget
    /// what it has read. A registry might miss a truncation, because the log soon has its old
    /// length again.
    pub(crate) fn recreate(&self, local: &mut Client) -> Result<()> {
        let name = &*self.own.name;
        let configs = local
            .gather_configs(ConfigOwner::Topic, &[name], None)?
            .whole()?;
        for (_, outcome) in local.delete_topics(&[name])? {
            outcome.map_err(|refusal| refusal.of(name))?;
        }
        crate::follow::create_mirror_topic(local, &self.own, self.source.clone(), &configs[name])
    }

    /// Truncates each partition, and makes the topic a mirror.
    pub(crate) fn cut_at(&self, local: &mut Client, tails: &[Tail]) -> Result<()> {
        let change = MirrorChange::Cut {
            source: self.source.clone(),
            offsets: tails
                .iter()
                .map(|tail| Offset(if tail.anew { 0 } else { tail.cut }))
                .collect(),
        };
        Ok(local.alter_mirror(&self.own.name, &change, false)?)
    }
}
