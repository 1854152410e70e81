//! Tiered storage: what the disks and the store have of each partition.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_client::blocking::{Client, OffsetSpec, RangeCursor, TierState, TierStatuses};
use streambus_client::consumer::{Isolation, Start};
use streambus_client::error::ClientError;
use streambus_client::gathered::{Gap, Gathered, Part};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;

use crate::{ErrorKind, Result, partitions, topics, views};

/// A read that fails takes half a second, so a thousand partitions can't all be tried.
const TRIED_MAX: usize = 8;
/// What each gap of [`unreadable`] says.
pub const UNREADABLE: &str = "cannot be read from the disk or from tiered storage";

/// The partitions of these topics, or of all tiered topics if none is named.
pub fn status(client: &mut Client, names: &[String]) -> Result<Gathered<TierStatuses>> {
    let topics = topics::named_or_all(client, names)?;
    topics.iter().try_for_each(views::refuse)?;
    let chosen = topics
        .iter()
        .filter(|topic| !names.is_empty() || !topic.is_internal);
    let all: Vec<_> = chosen.flat_map(partitions::all).collect();
    Ok(of_partitions(client, &all)?.map(|mut found| {
        found.retain(|_, one| !names.is_empty() || one.state != TierState::Off);
        found
    }))
}

/// The status of partitions whose topics the client has just asked for. It waits for no election.
pub fn of_partitions(
    client: &mut Client,
    asked: &[TopicPartition],
) -> Result<Gathered<TierStatuses>> {
    let (found, gaps) = client
        .impatiently(|client| partitions::of_led(client, asked, Client::describe_tiers))
        .partial();
    if found.is_empty()
        && gaps
            .iter()
            .any(|gap| matches!(gap.cause, ClientError::Unsupported(_)))
    {
        let why = "the broker does not describe tiers: it is Kafka, or of an earlier release";
        return Err(ErrorKind::Conflict.because(why.to_owned()));
    }
    Ok(Gathered::new(found, gaps))
}

/// The partitions whose leaders answer, but cannot read these positions from a disk or the store.
/// It waits with the client's patience, and names none as soon as one can go on. It tries only
/// the first few, and judges the others by their status.
pub fn unreadable(client: &mut Client, positions: &[(TopicPartition, Start)]) -> Vec<Gap> {
    let mut failed = BTreeMap::new();
    let refused = |why: String| ClientError::refused("", ErrorCode::KafkaStorageError, why);
    let outcome = client.retrying(|client| {
        for (partition, start) in positions.iter().take(TRIED_MAX) {
            let read = |it: &mut Client| read_at(it, partition, *start);
            let mut tried = client.with_patience(Duration::ZERO, read);
            // The try may have ended just as the leader began a failing download again.
            if let Some((_, Some(ErrorCode::OffsetNotAvailable))) = tried {
                tried = client.with_patience(Duration::ZERO, read);
            }
            let Some((what, code)) = tried else { continue };
            match code {
                Some(ErrorCode::KafkaStorageError) => drop(failed.insert(partition.clone(), what)),
                // A download is under way. The caller's own blocks go if it stays away for long.
                Some(ErrorCode::OffsetNotAvailable) if !failed.is_empty() => {}
                _ => return Ok(()),
            }
        }
        if failed.is_empty() {
            Ok(())
        } else {
            Err(refused(String::new()))
        }
    });
    if outcome.is_ok() {
        return Vec::new();
    }
    let statuses = statuses_at(client, positions);
    // A try may also have met the next download of a file that fails.
    let is_held_up = |position: &&_| needs_failing_store(&statuses, position);
    for (partition, _) in positions.iter().filter(is_held_up) {
        let unnamed = || "its next record".to_owned();
        failed.entry(partition.clone()).or_insert_with(unnamed);
    }
    let gap = |(partition, what): (TopicPartition, String)| {
        let problem = statuses.get(&partition).and_then(|it| it.problem.as_ref());
        let problem = problem.map_or_default(|it| format!(": {it}"));
        let why = format!("{what} {UNREADABLE}{problem}");
        Gap::of(Part::Partition(partition), refused(why))
    };
    failed.into_iter().map(gap).collect()
}

/// The same for a reader that may only be idle. It costs one request to each leader, unless a
/// position needs a store that fails.
pub fn blocked_by_store(client: &mut Client, positions: &[(TopicPartition, Start)]) -> Vec<Gap> {
    let statuses = statuses_at(client, positions);
    let mut suspects = positions.to_vec();
    suspects.retain(|position| needs_failing_store(&statuses, position));
    unreadable(client, &suspects)
}

fn statuses_at(client: &mut Client, positions: &[(TopicPartition, Start)]) -> TierStatuses {
    let asked: Vec<_> = positions.iter().map(|(one, _)| one.clone()).collect();
    client
        .impatiently(|it| it.describe_tiers(&asked))
        .partial()
        .0
}

fn needs_failing_store(
    statuses: &TierStatuses,
    (partition, start): &(TopicPartition, Start),
) -> bool {
    statuses.get(partition).is_some_and(|it| {
        it.state == TierState::Failing
            && !matches!(start, Start::Offset(at) if *at >= it.local_start)
    })
}

/// Tries a position once. Returns its description and the error's code, unless no store is needed.
fn read_at(
    client: &mut Client,
    partition: &TopicPartition,
    start: Start,
) -> Option<(String, Option<ErrorCode>)> {
    let all = Isolation::ReadUncommitted;
    let (what, error) = match start {
        Start::Offset(offset) => {
            let range = offset..Offset(offset.0.saturating_add(1));
            let read = client.read_next(&mut RangeCursor::new(partition.clone(), range, all));
            (format!("offset {offset}"), read.err())
        }
        Start::Timestamp(ms) => {
            let found = client.list_offsets(&[(partition.clone(), OffsetSpec::Timestamp(ms))], all);
            (format!("the offset of timestamp {ms}"), found.err())
        }
        Start::Earliest | Start::Latest => return None,
    };
    Some((what, error.and_then(|it| it.code())))
}
