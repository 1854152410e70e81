//! Makes mirrors writable without their source, and says how far each partition came.

use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_client::mirror::{Fork, MirrorChange, MirrorState, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::LeaderEpoch;

use crate::error::{MirrorError, Result};
use crate::operations::chosen;
use crate::options::{Ending, LinkOptions, edit, find, latest};
use crate::status::{self, LinkStatus};

/// Where a partition leaves its source.
#[derive(Debug, Clone, Serialize)]
pub struct PartitionSwitch {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// The offset after the last mirrored batch.
    pub offset: i64,
    /// The source's end, as last heard. The source may have gone on after that.
    pub source_end: Option<i64>,
    /// The number of transactions that were open, and are aborted.
    pub aborted_count: i32,
    /// The first of them.
    pub aborted: Vec<AbortedTransaction>,
}

/// A transaction that a switch aborts in one partition.
#[derive(Debug, Clone, Serialize)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: i64,
    /// Its first offset there.
    pub first_offset: i64,
}

/// Fails over a link, or with a pattern only those of its topics.
///
/// # Errors
/// If a partition has no leader. Run it again then; the cluster also goes on by itself.
pub fn failover(
    client: &mut Client,
    name: &str,
    topics: Option<&str>,
    dry_run: bool,
) -> Result<Vec<PartitionSwitch>> {
    let mirrors = latest(client, false)?;
    chosen(&mirrors, name, topics)?;
    let has_options = find(&mirrors, name).is_ok_and(|link| LinkOptions::of(link).is_ok());
    if dry_run {
        return switches(client, name, topics);
    }
    if has_options && topics.is_none() {
        edit(client, name, |options, _| {
            options.ending.get_or_insert(Ending::FailedOver);
            options.job = None;
            Ok(())
        })?;
    }
    let (status, mirrors) = (last_status(client, name), latest(client, false)?);
    let mut left = chosen(&mirrors, name, topics)?;
    left.retain(|topic| topic.state.is_mirror());
    // One topic without a leader must not keep the others read-only.
    let mut failures = Vec::new();
    for topic in &left {
        let source_epoch = status
            .topics
            .get(&topic.name)
            .map(|it| LeaderEpoch(it.source_epoch));
        if topic.state == MirrorState::Cutting {
            failures.extend(client.settle_mirror(&topic.name).err());
        }
        failures.extend(
            client
                .alter_mirror(&topic.name, &MirrorChange::Switch { source_epoch }, false)
                .err(),
        );
    }
    failures.extend(
        left.iter()
            .filter_map(|topic| client.settle_mirror(&topic.name).err()),
    );
    match failures.into_iter().next() {
        Some(error) => Err(MirrorError::Client(error)),
        None => switches(client, name, topics),
    }
}

/// A switch needs no status, so one that cannot be read is empty.
fn last_status(client: &mut Client, name: &str) -> LinkStatus {
    status::read(client, name)
        .ok()
        .flatten()
        .unwrap_or_default()
}

/// Where the partitions of a link have left their source, or would leave it now.
///
/// # Errors
/// If there is no such link or topic.
pub fn switches(
    client: &mut Client,
    name: &str,
    topics: Option<&str>,
) -> Result<Vec<PartitionSwitch>> {
    let (status, mirrors) = (last_status(client, name), latest(client, true)?);
    let mut all = Vec::new();
    for topic in chosen(&mirrors, name, topics)? {
        let mut own = if topic.state.is_mirror() {
            expected(client, topic)?
        } else {
            forks(topic)
        };
        for one in &mut own {
            let known = status
                .topics
                .get(&topic.name)
                .and_then(|it| it.source_ends.get(&one.partition));
            one.source_end = known.map(|end| one.offset.max(*end));
        }
        all.extend(own);
    }
    Ok(all)
}

fn switch(
    topic: &str,
    (partition, offset): (i32, i64),
    aborted: Vec<AbortedTransaction>,
) -> PartitionSwitch {
    PartitionSwitch {
        topic: topic.to_owned(),
        partition,
        offset,
        source_end: None,
        aborted_count: i32::try_from(aborted.len()).unwrap_or(i32::MAX),
        aborted,
    }
}

fn forks(topic: &MirroredTopic) -> Vec<PartitionSwitch> {
    let of_fork = |fork: &Fork| {
        let aborted = fork
            .aborted
            .iter()
            .map(|(producer, first)| AbortedTransaction {
                producer_id: producer.0,
                first_offset: first.0,
            });
        PartitionSwitch {
            aborted_count: fork.aborted_count,
            ..switch(
                &topic.name,
                (fork.partition, fork.offset.0),
                aborted.collect(),
            )
        }
    };
    topic.forks.iter().map(of_fork).collect()
}

fn expected(client: &mut Client, topic: &MirroredTopic) -> Result<Vec<PartitionSwitch>> {
    let partitions =
        (0..topic.partition_count).map(|index| TopicPartition::new(topic.name.as_str(), index));
    let partitions: Vec<TopicPartition> = partitions.collect();
    let open = client.open_transactions(&partitions)?;
    let of_partition = |partition: &TopicPartition| {
        let own = open.iter().filter(|one| one.partition == *partition);
        let aborted = own.map(|one| AbortedTransaction {
            producer_id: one.producer.0,
            first_offset: one.start.0,
        });
        let end = client.mirror_position(partition)?.log_end;
        Ok(switch(
            &topic.name,
            (partition.index, end.0),
            aborted.collect(),
        ))
    };
    partitions.iter().map(of_partition).collect()
}
