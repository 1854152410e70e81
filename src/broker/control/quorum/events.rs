//! What the controller logs about its cluster.
//!
//! Each committed change of a node gets a line. One failure changes thousands of partitions, so
//! changes of partitions are summed up by topic, at most once a second.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::tables::clean_stops::CleanStop;
use streambus_metadata::{Change, ConfigScope, Delta, Image, Member, NodeId};
use streambus_settings::cluster::MAINTENANCE;
use streambus_shards::{Instant, now};

/// The least time between two summaries.
const SUMMARY_EVERY: Duration = Duration::from_secs(1);
/// How often the log repeats that the same partitions are offline.
const REMINDER_EVERY: Duration = Duration::from_mins(1);
/// The most topics that one line names.
const TOPICS_SHOWN_MAX: usize = 20;

/// A number of partitions for each topic.
#[derive(Debug, Default, PartialEq, Eq)]
struct TopicCounts(BTreeMap<Rc<str>, usize>);

impl TopicCounts {
    fn add(&mut self, topic: &Rc<str>, count: usize) {
        if count > 0 {
            *self.0.entry(Rc::clone(topic)).or_default() += count;
        }
    }

    fn total(&self) -> usize {
        self.0.values().sum()
    }

    /// Takes the counts, if there are any.
    fn take(&mut self) -> Option<TopicCounts> {
        (!self.0.is_empty()).then(|| std::mem::take(self))
    }
}

impl fmt::Display for TopicCounts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (topic, count)) in self.0.iter().take(TOPICS_SHOWN_MAX).enumerate() {
            let comma = if place > 0 { ", " } else { "" };
            write!(out, "{comma}{topic} ({count})")?;
        }
        match self.0.len().saturating_sub(TOPICS_SHOWN_MAX) {
            0 => Ok(()),
            more => write!(out, ", and {more} more"),
        }
    }
}

/// The changes of partitions that are not logged yet. They belong to one term of the controller.
pub(super) struct ClusterEvents {
    new_leaders: TopicCounts,
    shrunk: TopicCounts,
    grown: TopicCounts,
    /// The partitions without a leader, as they were last logged.
    offline: TopicCounts,
    /// Whether anything has changed since the last summary.
    has_changes: bool,
    next_summary: Instant,
    next_reminder: Instant,
}

impl ClusterEvents {
    /// The first summary is delayed, so that the nodes have time to find the new controller.
    pub(super) fn new() -> ClusterEvents {
        ClusterEvents {
            new_leaders: TopicCounts::default(),
            shrunk: TopicCounts::default(),
            grown: TopicCounts::default(),
            offline: TopicCounts::default(),
            has_changes: true,
            next_summary: now() + SUMMARY_EVERY,
            next_reminder: now(),
        }
    }

    /// Records a committed delta. `before` is the image that it changes.
    pub(super) fn record(&mut self, before: &Image, delta: &Delta) {
        log_nodes(before, delta);
        for change in &delta.changes {
            self.has_changes |= matches!(
                change,
                Change::PartitionChanged { .. }
                    | Change::NodeFenced { .. }
                    | Change::TopicDeleted { .. }
            );
            if let Change::PartitionChanged { id, index, place } = change
                && let Some(topic) = before.topic_by_id(*id)
                && let Some(old) = topic.partition(*index)
            {
                let name = &topic.name;
                let has_shrunk = lacks_any(&place.in_sync, &old.in_sync);
                let has_grown = lacks_any(&old.in_sync, &place.in_sync);
                self.new_leaders
                    .add(name, usize::from(old.leader != place.leader));
                self.shrunk.add(name, usize::from(has_shrunk));
                self.grown.add(name, usize::from(has_grown));
            }
        }
    }

    /// Logs a summary if one is due. `image` is as of the last committed delta.
    pub(super) fn summarize(&mut self, image: &Image) {
        let reminds = !self.offline.0.is_empty() && self.next_reminder <= now();
        if self.next_summary > now() || !(self.has_changes || reminds) {
            return;
        }
        self.has_changes = false;
        self.next_summary = now() + SUMMARY_EVERY;
        self.log_changes();
        let mut offline = TopicCounts::default();
        for topic in image.topics() {
            let places = topic.partitions.iter();
            offline.add(
                &topic.name,
                places.filter(|place| !image.is_led(place)).count(),
            );
        }
        if offline == self.offline && !reminds {
            return;
        }
        if offline.0.is_empty() {
            tracing::info!(topics = %self.offline, "no partition is offline any more");
        } else {
            tracing::error!(
                partitions = offline.total(),
                topics = %offline,
                "partitions are offline: no replica with all their records runs; start the nodes, or mend the disks, that `streambus cluster health` names"
            );
        }
        self.offline = offline;
        self.next_reminder = now() + REMINDER_EVERY;
    }

    /// Logs the changes of leaders and ISRs so far.
    pub(super) fn log_changes(&mut self) {
        if let Some(topics) = self.new_leaders.take() {
            tracing::info!(partitions = topics.total(), %topics, "partitions have new leaders");
        }
        if let Some(topics) = self.shrunk.take() {
            tracing::warn!(partitions = topics.total(), %topics, "replicas left the ISR of partitions");
        }
        if let Some(topics) = self.grown.take() {
            tracing::info!(partitions = topics.total(), %topics, "replicas joined the ISR of partitions");
        }
    }
}

/// Whether `nodes` lacks at least one of `expected`.
pub(super) fn lacks_any(nodes: &[NodeId], expected: &[NodeId]) -> bool {
    expected.iter().any(|node| !nodes.contains(node))
}

/// Logs one line for each change of a node in a committed delta.
fn log_nodes(before: &Image, delta: &Delta) {
    // A registration also fences the node until its first heartbeat. That is no failure to log.
    let mut has_started = false;
    let is_clean = |change: &Change| change.edit::<CleanStop>().is_some();
    for change in &delta.changes {
        match change {
            Change::NodeRegistered { node, .. } => {
                has_started = true;
                tracing::info!(node = node.0, "a node has started");
            }
            Change::NodeFenced { node, is_fenced } if !is_fenced => {
                tracing::info!(node = node.0, "a node is in service");
            }
            Change::NodeFenced { node, .. }
                if delta.changes.iter().any(is_clean) && !has_started =>
            {
                tracing::info!(node = node.0, "a node was stopped");
            }
            Change::NodeFenced { node, .. } if !has_started => {
                tracing::warn!(
                    node = node.0,
                    "a node is out of service: it has stopped, or the controller does not hear it"
                );
            }
            Change::NodeRemoved { node } => {
                tracing::info!(node = node.0, "a node was removed from the cluster");
            }
            Change::VotersSet { voters } => log_members(before, voters, true),
            Change::ObserversSet { observers } => log_members(before, observers, false),
            Change::BrokerConfigsSet {
                scope: ConfigScope::Node(node),
                configs,
            } => {
                let old = before.broker_configs(ConfigScope::Node(*node));
                let states = [old, Some(configs)].map(|configs| {
                    let value = configs.and_then(|configs| configs.get(MAINTENANCE));
                    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
                });
                match states {
                    [false, true] => tracing::info!(
                        node = node.0,
                        "a node is in maintenance, so other nodes lead its partitions"
                    ),
                    [true, false] => {
                        tracing::info!(node = node.0, "a node is no longer in maintenance");
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }
}

/// Logs the joins, new addresses and new roles in a new list of voters or of observers.
fn log_members(before: &Image, members: &[Member], are_voters: bool) {
    for member in members {
        let node = member.node.0;
        let address = &*member.address;
        let Some(old) = before.members().find(|old| old.raft_id == member.raft_id) else {
            tracing::info!(node, address, "a node has joined the cluster");
            continue;
        };
        if old.address != address {
            tracing::info!(
                node,
                address,
                before = old.address,
                "a node has a new address"
            );
        }
        match (before.voters().contains(old), are_voters) {
            (false, true) => tracing::info!(node, "a node is a voter now"),
            (true, false) => tracing::info!(node, "a node is an observer now"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_a_limited_number_of_topics() {
        let mut counts = TopicCounts::default();
        for (topic, count) in [("b", 1), ("a", 2), ("none", 0), ("b", 3)] {
            counts.add(&topic.into(), count);
        }
        assert_eq!((counts.total(), &*counts.to_string()), (6, "a (2), b (4)"));
        for number in 10..40 {
            counts.add(&format!("t{number}").into(), 1);
        }
        assert!(
            counts.to_string().ends_with("t27 (1), and 12 more"),
            "{counts}"
        );
        assert!(counts.take().is_some() && counts.take().is_none());
    }
}
