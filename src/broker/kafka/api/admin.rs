//! What admin handlers share: submitting commands, finding repeats, placing partitions.

use std::collections::BTreeSet;

use streambus_proto::ids::BrokerId;

use super::together::together;
use crate::kafka::call::{Call, ClusterFacts};
use crate::kafka::host::Host;
use crate::kafka::request_memory::Steps;
use crate::kafka::routing::Routing;
use streambus_metadata::{Command, Decision, ManualPartition, Refusal};
use streambus_proto::error_code::ErrorCode;

/// The cost of validating a command or returning its result, in entries of a request.
pub(super) const STEPS_OF_A_COMMAND: usize = 16;

/// The most commands of one request that are submitted at once: enough to share syncs, few enough
/// that one client does not fill the controller's queue.
const SUBMITTED_MAX: usize = 256;

/// The message for a request that [`Call::catch_up`] refuses.
pub(super) const NO_CONTROLLER: &str = "no controller answered, so nothing was changed; check `streambus cluster health`, and try again";

/// Submits all commands. Returns the decisions in the order of the commands.
pub(super) async fn submit_all(call: &Call<impl Host>, commands: Vec<Command>) -> Vec<Decision> {
    together(SUBMITTED_MAX, commands, |command| call.submit(command)).await
}

/// Submits the commands of a request's entries. Some entries need none, and some are already
/// refused. Returns the entries with their results, in order.
pub(super) async fn carry_out<T>(
    call: &Call<impl Host>,
    entries: Vec<(T, Result<Option<Command>, Refusal>)>,
) -> Vec<(T, Result<(), Refusal>)> {
    let mut steps = Steps::default();
    let mut commands = Vec::new();
    let mut judged = Vec::with_capacity(entries.len());
    for (entry, command) in entries {
        steps.next().await;
        let is_submitted = command.map(|command| {
            let is_submitted = command.is_some();
            commands.extend(command);
            is_submitted
        });
        judged.push((entry, is_submitted));
    }
    let mut decisions = submit_all(call, commands).await.into_iter();
    let mut results = Vec::with_capacity(judged.len());
    for (entry, is_submitted) in judged {
        steps.next().await;
        let result = is_submitted.and_then(|is_submitted| {
            let decision = is_submitted.then(|| decisions.next()).flatten();
            decision.map_or(Ok(()), |decision| decision.map(drop))
        });
        results.push((entry, result));
    }
    results
}

/// The different items, and those that occur more than once.
pub(super) async fn repeats<T: Ord + Clone>(
    items: impl Iterator<Item = T>,
) -> (BTreeSet<T>, BTreeSet<T>) {
    let mut steps = Steps::default();
    let (mut seen, mut twice) = (BTreeSet::new(), BTreeSet::new());
    for item in items {
        steps.next().await;
        if !seen.insert(item.clone()) {
            twice.insert(item);
        }
    }
    (seen, twice)
}

/// The items that occur more than once.
pub(super) async fn duplicates<T: Ord + Clone>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let (seen, twice) = repeats(items).await;
    Steps::default().free(seen).await;
    twice
}

/// The most settings that a request may name for one resource: many times the number that exist.
const SETTINGS_MAX: usize = 1_000;

/// Refuses a resource with too many settings, before any of them is read.
///
/// # Errors
/// The refusal.
pub(super) fn check_settings(count: usize) -> Result<(), Refusal> {
    if count <= SETTINGS_MAX {
        return Ok(());
    }
    let message = format!(
        "{count} settings are named for one resource, which has far fewer; name each once, \
         {SETTINGS_MAX} at most"
    );
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

/// Text from a client, shortened and made safe to print in a message.
pub(super) fn shown(text: &str) -> String {
    const SHOWN_MAX: usize = 249;
    text.escape_default().take(SHOWN_MAX).collect()
}

/// The place of one partition, from the broker ids that a client assigned it to.
///
/// # Errors
/// If no broker has one of the ids.
pub(super) fn manual_partition(
    cluster: ClusterFacts<'_>,
    brokers: impl Iterator<Item = i32>,
    turn: usize,
) -> Result<ManualPartition, Refusal> {
    let mut replicas = Vec::new();
    let mut lane = None;
    for broker in brokers {
        let place = cluster.routing().place_of(BrokerId(broker)).ok_or_else(|| {
            Refusal::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "The manual partition assignment includes broker {broker}, but no such broker is registered."
                ),
            )
        })?;
        if replicas.is_empty() {
            lane = lane_of(cluster.lane_partitions(place.node), &place.lanes, turn);
        }
        replicas.push(place.node);
    }
    Ok(ManualPartition { replicas, lane })
}

/// Picks one of a core's lanes for the `turn`-th new partition, the least loaded first.
fn lane_of(load: &[usize], lanes: &[u16], turn: usize) -> Option<u16> {
    let mut lanes = lanes.to_vec();
    lanes.sort_by_key(|lane| {
        (
            load.get(usize::from(*lane)).copied().unwrap_or(usize::MAX),
            *lane,
        )
    });
    lanes.get(turn % lanes.len().max(1)).copied()
}

#[cfg(test)]
mod tests;
