//! The partitions of topics: their offsets and sizes, and the removal of their oldest records.
//!
//! A description is wanted most during an outage. So it does not wait for a partition that has no
//! leader, and the client's patience should be short.

use std::collections::BTreeMap;
use std::ops::Range;

use streambus_client::blocking::{Client, ConfigResource, LogRanges, Offsets};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::gathered::{Gap, Gathered, Part};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;

use crate::{ErrorKind, Result};

/// The bytes of partitions on their leaders.
pub type Sizes = BTreeMap<TopicPartition, i64>;

/// A partition that exists.
pub fn find(topic: &Topic, index: i32) -> Result<TopicPartition> {
    if topic.partitions.contains_key(&index) {
        return Ok(TopicPartition::new(topic.name.clone(), index));
    }
    let has = match topic.partitions.len() {
        1 => "partition 0 only".to_owned(),
        count => format!("partitions 0 to {}", count.saturating_sub(1)),
    };
    let message = format!(
        "partition {index} does not exist: topic {} has {has}",
        topic.name
    );
    Err(ErrorKind::NotFound.because(message))
}

/// All partitions of a topic.
pub fn all(topic: &Topic) -> Vec<TopicPartition> {
    let indexes = topic.partitions.keys();
    indexes
        .map(|index| TopicPartition::new(topic.name.clone(), *index))
        .collect()
}

/// The starts and ends of partitions whose topics the client has just asked for.
pub fn ranges(client: &mut Client, partitions: &[TopicPartition]) -> Gathered<LogRanges> {
    of_led(client, partitions, |client, led| {
        client.log_ranges(led, Isolation::ReadUncommitted)
    })
}

/// As [`ranges`], only the ends.
pub fn ends(client: &mut Client, partitions: &[TopicPartition]) -> Gathered<Offsets> {
    of_led(client, partitions, |client, led| {
        client.end_offsets(led, Isolation::ReadUncommitted)
    })
}

/// As [`ranges`], the sizes. They need the right to describe the cluster. A view has the size 0.
pub fn sizes(client: &mut Client, partitions: &[TopicPartition]) -> Gathered<Sizes> {
    let router = client.router();
    let (of_views, stored): (Vec<_>, Vec<_>) = partitions
        .iter()
        .cloned()
        .partition(|one| router.topic(&one.topic).is_some_and(Topic::is_view));
    of_led(client, &stored, Client::gather_sizes).map(|mut sizes| {
        sizes.extend(of_views.into_iter().map(|one| (one, 0)));
        sizes
    })
}

/// The size of one replica of a topic, if that of each partition is known.
pub fn total_size(topic: &Topic, sizes: &Sizes) -> Option<i64> {
    let sum: Option<i64> = all(topic).iter().map(|one| sizes.get(one)).sum();
    sum.filter(|_| !topic.partitions.is_empty())
}

pub(crate) fn of_led<T>(
    client: &mut Client,
    partitions: &[TopicPartition],
    ask: impl FnOnce(&mut Client, &[TopicPartition]) -> Gathered<T>,
) -> Gathered<T> {
    let (led, leaderless): (Vec<_>, Vec<_>) = partitions
        .iter()
        .cloned()
        .partition(|one| client.router().leader(one).is_some());
    let (found, mut gaps) = ask(client, &led).partial();
    if !leaderless.is_empty() {
        gaps.push(Gap {
            parts: leaderless.into_iter().map(Part::Partition).collect(),
            cause: ClientError::refused("", ErrorCode::LeaderNotAvailable, "no replica leads"),
        });
    }
    Gathered::new(found, gaps)
}

/// Fails for a topic that its leaders would not trim. Their answer has no room for the reason.
pub fn check_trim(client: &mut Client, topic: &str) -> Result<()> {
    // A user may delete records without the right to see settings.
    let settings = client
        .describe_configs(&ConfigResource::Topic(topic.to_owned()), false)
        .unwrap_or_default();
    let policy = settings.iter().find(|one| one.name == "cleanup.policy");
    if policy.and_then(|one| one.value.as_deref()) == Some("compact") {
        let why = "a topic that is only compacted is not trimmed; write tombstones, or set cleanup.policy=compact,delete, which also turns retention on";
        return Err(ClientError::refused(topic, ErrorCode::PolicyViolation, why).into());
    }
    Ok(())
}

/// Deletes the records before an offset. Returns the partition's new start.
pub fn trim(
    client: &mut Client,
    partition: &TopicPartition,
    before: Offset,
    dry_run: bool,
) -> Result<Offset> {
    let Range { start, end } =
        client.impatiently(|it| it.log_range(partition, Isolation::ReadUncommitted))?;
    if !(Offset(0)..=end).contains(&before) {
        let message = format!("offset {before} is refused: {partition} ends at {end}");
        return Err(ErrorKind::Invalid.because(message));
    }
    if dry_run {
        return Ok(start.max(before));
    }
    Ok(client.delete_records(partition, before)?)
}
