//! What admin handlers share: submitting commands, finding repeats, placing partitions.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeSet;

use streambus_broker_kafka::call::{Call, ClusterFacts};
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::routing::{BrokerPlace, Routing};
use streambus_metadata::{
    Command, Decision, Destination, Layout, ManualPartition, NodeId, Refusal,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;

use super::together::together;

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
    entries: impl IntoIterator<Item = (T, Result<Option<Command>, Refusal>)>,
) -> Vec<(T, Result<(), Refusal>)> {
    let entries = entries.into_iter();
    let mut steps = Steps::default();
    let mut commands = Vec::new();
    let mut judged = Vec::with_capacity(entries.size_hint().0);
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
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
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

/// The places that the brokers of a plan stand for.
///
/// # Errors
/// If no broker has one of the ids, or one is named twice.
pub(super) fn destinations(
    routing: &impl Routing,
    brokers: impl IntoIterator<Item = i32>,
) -> Result<Vec<Destination>, Refusal> {
    let wrong = |what: String| {
        let message = format!("The manual partition assignment includes {what}.");
        Refusal::new(ErrorCode::InvalidReplicaAssignment, message)
    };
    let mut seen = BTreeSet::new();
    let destination = |broker: i32| {
        if !seen.insert(broker) {
            return Err(wrong(format!("the broker {broker} more than once")));
        }
        let BrokerPlace { node, lanes } = routing
            .place_of(BrokerId(broker))
            .ok_or_else(|| wrong(format!("broker {broker}, but no such broker is registered")))?;
        Ok(Destination { node, lanes })
    };
    brokers.into_iter().map(destination).collect()
}

/// The place of one partition, from the broker ids that a client assigned it to.
///
/// # Errors
/// See [`destinations`].
pub(super) fn manual_partition(
    cluster: ClusterFacts<'_>,
    brokers: impl Iterator<Item = i32>,
    turn: usize,
) -> Result<ManualPartition, Refusal> {
    let places = destinations(&cluster.routing(), brokers)?;
    let load = |place: &Destination| cluster.lane_partitions(place.node);
    let names_cores = { places.iter() }.any(|place| place.lanes.len() < load(place).len());
    // Otherwise the controller spreads the followers. See `ManualPartition::lanes` for the bounds.
    let chosen = places
        .iter()
        .take(if names_cores { u8::MAX.into() } else { 1 });
    Ok(ManualPartition {
        lanes: chosen
            .map_while(|place| lane_of(load(place), &place.lanes, turn))
            .collect(),
        replicas: places.iter().map(|place| place.node).collect(),
    })
}

/// The partitions of one request whose plans name a node twice.
#[derive(Default)]
pub(super) struct RepeatedNodes {
    partitions: Cell<usize>,
    first_topic: OnceCell<String>,
}

impl RepeatedNodes {
    /// Counts the partitions of a command about this topic.
    pub(super) fn count(&self, topic: &str, command: &Command) {
        let repeats = |nodes: &[NodeId]| BTreeSet::from_iter(nodes).len() < nodes.len();
        let found = match command {
            Command::CreateTopic {
                layout: Layout::Manual(manual),
                ..
            }
            | Command::CreatePartitions {
                manual: Some(manual),
                ..
            } => manual.iter().filter(|one| repeats(&one.replicas)).count(),
            Command::ReassignPartition {
                destinations: Some(places),
                ..
            } => {
                let nodes: Vec<NodeId> = places.iter().map(|place| place.node).collect();
                repeats(&nodes).into()
            }
            _ => 0,
        };
        if found > 0 {
            self.partitions.set(self.partitions.get() + found);
            self.first_topic.get_or_init(|| shown(topic));
        }
    }

    /// Logs one line for the request.
    pub(super) fn warn(self) {
        if let Some(first_topic) = self.first_topic.into_inner() {
            tracing::warn!(
                partitions = self.partitions.get(),
                first_topic,
                "a plan names two cores of one node for a partition; the second replica goes to another node, or waits until one joins"
            );
        }
    }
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
