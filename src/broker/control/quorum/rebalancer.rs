//! Starts reassignments automatically: after a node has joined or has gained lanes, at an interval,
//! or to replace a dead node or disk.
//!
//! The controller asks for the next commands every few seconds. The metadata record whether a join
//! has made a rebalance due, so a new controller plans again.

mod healing;
mod layout;

use std::collections::VecDeque;
use std::time::Duration;

use streambus_metadata::commands::NoteRebalance;
use streambus_metadata::{
    Command, Destination, Image, NodeAvailability, NodeFile, NodeId, PartitionPlace, Replica,
};
use streambus_planted as planted;
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_settings::cluster::ClusterConfig;

use crate::usage::ClusterUsage;
use healing::Healer;
use layout::ImageLayout;

/// How long the set of nodes must stay unchanged before a plan is made. Nodes that are started
/// together then share one plan.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);
/// The most partitions that are copied at a time. They share the throttle, and each must be copied
/// faster than it is written.
const MOVING_MAX: usize = 32;
/// The most reassignments that begin at once. Many only change the order of replicas.
const STARTING_MAX: usize = 200;
/// The most steps of one plan. The Raft loop is blocked while a plan is made.
const STEPS_MAX: usize = 2_000;

/// Plans reassignments, and starts them a few at a time. Times are since the start of the node.
#[derive(Default)]
pub struct Rebalancer {
    /// `None` while a node is down or is being drained.
    steady: Option<SteadyNodes>,
    /// The reassignments of the plan that have not started yet.
    waiting: VecDeque<PlannedReassignment>,
    /// When the current `cluster.rebalance_interval_ms` began.
    rests_since: Option<Duration>,
    healer: Healer,
    /// Whether the caller should set [`Rebalancer::usage`], because the next call may make a plan.
    pub wants_usage: bool,
    /// The disk usage that the nodes have reported since the last call of [`Rebalancer::next`].
    pub usage: Option<ClusterUsage>,
}

/// The nodes that accept replicas, and since when that set is unchanged.
struct SteadyNodes {
    nodes: Vec<NodeId>,
    since: Duration,
}

struct PlannedReassignment {
    key: PartitionKey,
    from: Vec<Replica>,
    to: Vec<Destination>,
}

fn unless_zero(ms: i64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms.unsigned_abs()))
}

impl Rebalancer {
    /// The commands to decide now, in order. If one is deferred, the caller drops the rest.
    pub fn next(&mut self, image: &Image, file: &NodeFile, now: Duration) -> Vec<Command> {
        let state = image.auto_rebalance().cloned().unwrap_or_default();
        let settings: ClusterConfig = file.layers(image).resolve();
        let usage = self.usage.take();
        let mut note = NoteRebalance {
            is_due: state.is_due && settings.auto_rebalance.unwrap_or(state.is_default),
            moving: state.moving.clone(),
        };
        note.moving
            .retain(|&(topic, index)| is_moving(image, PartitionKey { topic, index }));
        self.wants_usage = false;
        let heal_after = unless_zero(settings.heal_after_ms);
        let mut commands = self.heal(image, heal_after, usage.as_ref(), &mut note.moving, now);
        commands.extend(heal_after.and_then(|_| self.healer.next_vote_command(image, file.node)));
        let interval = unless_zero(settings.rebalance_interval_ms);
        self.rests_since = interval.and(self.rests_since.or(Some(now)));
        let is_time = interval
            .zip(self.rests_since)
            .is_some_and(|(it, since)| now >= since + it);
        if !note.is_due && !is_time {
            self.steady = None;
            self.waiting = VecDeque::new();
        } else if self.is_steady(image, now) && commands.is_empty() {
            let is_idle = self.waiting.is_empty()
                && image.reassignments().len() == 0
                && image.moving_between_cores().is_empty();
            let mut serving = image.nodes().filter(|(node, _)| image.serves(*node));
            let usage = usage.filter(|it| serving.all(|(node, _)| it.contains_key(&node)));
            if is_idle && usage.is_some() && !self.plan(image, usage.as_ref(), note.is_due) {
                // The plan is empty, so the rebalance is complete.
                note.is_due = false;
                self.rests_since = None;
            }
            commands =
                start_reassignments(image, &mut self.waiting, &mut note.moving, |key, place| {
                    has_full_isr(place) && !is_moving(image, key)
                });
        }
        self.wants_usage |=
            (note.is_due || is_time) && self.waiting.is_empty() && self.steady.is_some();
        if (note.is_due, &note.moving) != (state.is_due, &state.moving) {
            // The note goes first, because it turns on the throttle of the partitions in `moving`.
            commands.insert(0, note.into());
        }
        commands
    }

    /// The reassignments that replace replicas which have been dead for `after`. `None` turns
    /// healing off. Partitions that start to copy are added to `moving`.
    fn heal(
        &mut self,
        image: &Image,
        after: Option<Duration>,
        usage: Option<&ClusterUsage>,
        moving: &mut Vec<(TopicId, i32)>,
        now: Duration,
    ) -> Vec<Command> {
        let Some(after) = after else {
            self.healer = Healer::default();
            return Vec::new();
        };
        self.healer.track_dead_parts(image, after, now);
        if self.healer.needs_plan(now) {
            self.wants_usage = true;
            if let Some(usage) = usage {
                self.healer.plan(image, usage, now);
            }
        }
        start_reassignments(image, &mut self.healer.waiting, moving, |_, place| {
            image.is_led(place)
        })
    }

    /// Tracks the nodes that accept replicas, and returns whether they have settled enough for a
    /// plan. Drops the current plan if they change, or if a node is down or is being drained.
    fn is_steady(&mut self, image: &Image, now: Duration) -> bool {
        let nodes = image.nodes().map(|(node, _)| node);
        let (open, closed): (Vec<NodeId>, Vec<NodeId>) =
            nodes.partition(|node| image.availability(*node) == NodeAvailability::Full);
        let is_down_or_draining = |node: &NodeId| {
            !image.serves(*node) || image.lane_partitions(*node).iter().any(|count| *count > 0)
        };
        let is_whole = !closed.iter().any(is_down_or_draining);
        match &self.steady {
            Some(steady) if is_whole && steady.nodes == open => {
                now >= steady.since + SETTLES_WITHIN
            }
            _ => {
                self.steady = is_whole.then_some(SteadyNodes {
                    nodes: open,
                    since: now,
                });
                self.waiting.clear();
                false
            }
        }
    }

    /// Makes a plan. Returns `false` if the rebalance is complete: the plan is empty, and after a
    /// join no replica is still catching up.
    fn plan(&mut self, image: &Image, usage: Option<&ClusterUsage>, is_after_join: bool) -> bool {
        let mut found = ImageLayout::of(image, usage);
        if planted::on("plan-without-bytes") {
            found = ImageLayout::of(image, None);
        }
        let is_catching_up = found.places.iter().any(|(_, place)| {
            let mut replicas = place.replicas.iter();
            !has_full_isr(place)
                && image.is_led(place)
                && replicas.all(|it| image.replica_serves(place, it.node))
        });
        let planned = found.layout.rebalanced(STEPS_MAX);
        self.waiting = planned.iter().map(|it| found.reassignment(it)).collect();
        let bytes = planned.iter().map(|it| found.layout.bytes_to_copy(it));
        let partitions = planned.len();
        let bytes = bytes.fold(0, u64::saturating_add);
        match (partitions, is_after_join) {
            (0, true) if !is_catching_up => tracing::info!("the cluster is rebalanced"),
            (0, _) => {}
            (_, true) => tracing::info!(
                partitions,
                bytes,
                "rebalancing, because a node has joined or has new lanes"
            ),
            (_, false) => tracing::info!(
                partitions,
                bytes,
                "rebalancing, because cluster.rebalance_interval_ms is over"
            ),
        }
        (is_catching_up && is_after_join) || partitions > 0
    }
}

/// Takes the next reassignments off a plan, and returns the commands that start them.
///
/// Partitions that copy data are added to `moving`. A partition that has changed since the plan, or
/// that is not ready, is skipped and left to the next plan.
fn start_reassignments(
    image: &Image,
    waiting: &mut VecDeque<PlannedReassignment>,
    moving: &mut Vec<(TopicId, i32)>,
    is_ready: impl Fn(PartitionKey, &PartitionPlace) -> bool,
) -> Vec<Command> {
    let mut commands = Vec::new();
    while commands.len() < STARTING_MAX
        && let Some(planned) = waiting.pop_front_if(|next| {
            moving.len() < MOVING_MAX || moving.contains(&(next.key.topic, next.key.index))
        })
    {
        let key = planned.key;
        let id = planned.key.topic;
        let index = planned.key.index;
        if !image
            .place(key)
            .is_some_and(|it| it.replicas == planned.from && is_ready(key, it))
        {
            continue;
        }
        let is_there = |to: &Destination| {
            let mut from = planned.from.iter();
            from.any(|replica| replica.node == to.node && to.lanes.contains(&replica.lane))
        };
        if !planned.to.iter().all(is_there) && !moving.contains(&(id, index)) {
            moving.push((id, index));
        }
        commands.push(Command::ReassignPartition {
            id,
            index,
            destinations: Some(planned.to),
        });
    }
    commands
}

/// Whether replicas of a partition are on their way to other nodes or lanes.
fn is_moving(image: &Image, key: PartitionKey) -> bool {
    image.reassignment(key.topic, key.index).is_some() || image.core_moves(key).next().is_some()
}

/// Whether all replicas of a partition are in its ISR.
fn has_full_isr(place: &PartitionPlace) -> bool {
    place.in_sync.len() == place.replicas.len()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use streambus_metadata::{Change, Delta, Layout, Limits, Registration, apply};

    use super::*;
    use crate::usage::NodeUsage;

    const ENABLE: &str = "cluster.auto.rebalance.enable";

    struct Stage {
        image: Image,
        file: NodeFile,
        rebalancer: Rebalancer,
        now: Duration,
    }

    impl Stage {
        /// A cluster that began with a node and 100 partitions. A second node has just joined. Only
        /// a cluster of release 0.1 has no record of its first node.
        fn new(has_record: bool, setting: Option<&str>) -> Stage {
            let settings = setting.map(|value| (ENABLE.to_owned(), value.to_owned()));
            let file = NodeFile {
                node: NodeId(0),
                settings: Arc::new(settings.into_iter().collect()),
                limits: Limits {
                    topics_max: 1,
                    partitions_max: 100,
                    partitions_per_topic_max: 100,
                    message_bytes_max: 1 << 20,
                },
            };
            let mut stage = Stage {
                image: Image::of_version(5),
                file,
                rebalancer: Rebalancer::default(),
                now: Duration::ZERO,
            };
            stage.register(0, has_record);
            stage.decide(&Command::CreateTopic {
                name: "t".to_owned(),
                id: TopicId([1; 16]),
                layout: Layout::Auto {
                    partitions: 100,
                    replication_factor: 1,
                },
                configs: Vec::new(),
            });
            stage.register(1, true);
            stage
        }

        fn absorb(&mut self, changes: Vec<Change>) {
            let after = self.image.index();
            let index = self.image.index().next();
            self.image.absorb(&Delta {
                after,
                index,
                changes,
            });
        }

        fn register(&mut self, node: u16, has_record: bool) {
            let registration = Registration {
                cores: 1,
                lanes: 1,
                ..Registration::default()
            };
            let node = NodeId(node);
            let mut changes = vec![Change::NodeRegistered { node, registration }];
            let record = self.image.rebalance_for(node, &Registration::default());
            changes.extend(record.filter(|_| has_record));
            self.absorb(changes);
        }

        fn decide(&mut self, command: &Command) {
            let delta = apply(&self.image, command, &self.file).unwrap();
            self.image.absorb(&delta);
        }

        /// The number of reassignments after this many looks, and whether more are due.
        fn look(&mut self, looks: usize) -> (usize, bool) {
            for _ in 0..looks {
                self.now += Duration::from_secs(5);
                let usage = NodeUsage {
                    rooms: vec![1 << 40],
                    replicas: Vec::new(),
                };
                let usages = self.image.nodes().map(|(node, _)| (node, usage.clone()));
                self.rebalancer.usage = Some(usages.collect());
                for command in self.rebalancer.next(&self.image, &self.file, self.now) {
                    self.decide(&command);
                }
            }
            let state = self.image.auto_rebalance().unwrap();
            assert_eq!(state.moving.len(), self.image.reassignments().len());
            (state.moving.len(), state.is_due)
        }
    }

    #[test]
    fn only_new_clusters_rebalance_unless_a_setting_says_otherwise() {
        for (has_record, setting, runs) in [
            (true, None, true),
            (true, Some("false"), false),
            (false, None, false),
            (false, Some("true"), true),
        ] {
            let mut stage = Stage::new(has_record, setting);
            assert_eq!(stage.look(2), (0, runs), "it waits for further nodes");
            let moving = if runs { MOVING_MAX } else { 0 };
            assert_eq!(stage.look(5), (moving, runs), "{has_record} {setting:?}");
            // A restart is no join.
            stage.register(1, true);
            assert_eq!(stage.look(1), (moving, runs), "{has_record} {setting:?}");
        }
    }

    #[test]
    fn a_rebalance_waits_while_a_node_is_down() {
        let mut stage = Stage::new(true, None);
        for (is_fenced, looks, moving) in [(true, 9, 0), (false, 2, 0), (false, 1, MOVING_MAX)] {
            let node = NodeId(1);
            stage.absorb(vec![Change::NodeFenced { node, is_fenced }]);
            assert_eq!(stage.look(looks), (moving, true));
        }
    }
}
