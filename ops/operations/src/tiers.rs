//! Tiered storage: what the disks and the store have of each partition.

use streambus_client::blocking::{Client, TierState, TierStatuses};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gathered;
use streambus_client::partition::TopicPartition;

use crate::{ErrorKind, Result, partitions, topics};

/// The partitions of these topics, or of all tiered topics if none is named.
pub fn status(client: &mut Client, names: &[String]) -> Result<Gathered<TierStatuses>> {
    let topics = topics::named_or_all(client, names)?;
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
