//! Rebalances the cluster after a node has joined or has got lanes. The controller asks for the
//! next commands every few seconds. The metadata says whether a rebalance is due, so a new
//! controller plans again.

use std::collections::VecDeque;
use std::time::Duration;

use streambus_metadata::commands::NoteRebalance;
use streambus_metadata::{
    Command, Destination, Image, NodeAvailability, NodeFile, NodeId, PartitionPlace, Replica,
};
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_rules::rebalance::{ClusterLayout, LayoutNode, LayoutPartition, Site};
use streambus_settings::cluster::ClusterConfig;

/// How long the nodes must stay the same. Nodes that are started together then get one plan.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);
/// The most partitions that are copied at a time. They share the throttle, and each must be copied
/// faster than it is written.
const MOVING_MAX: usize = 32;
/// The most reassignments that begin at once. Many only change the order of replicas.
const BEGINNING_MAX: usize = 200;
/// The most steps of one plan. Raft waits while it is made.
const STEPS_MAX: usize = 2_000;

/// See the module.
#[derive(Default)]
pub(crate) struct Rebalancer {
    /// The nodes that take work, and since when they are the same.
    steady: Option<(Vec<NodeId>, Duration)>,
    /// What is left of the plan.
    waiting: VecDeque<PlannedReassignment>,
}

struct PlannedReassignment {
    partition: (TopicId, i32),
    from: Vec<Replica>,
    to: Vec<Destination>,
}

impl Rebalancer {
    /// The commands to decide now, in order. After one that is not decided, drop the others.
    pub(crate) fn next(&mut self, image: &Image, file: &NodeFile, now: Duration) -> Vec<Command> {
        let Some(state) = image.auto_rebalance() else {
            return Vec::new();
        };
        let settings: ClusterConfig = file.layers(image).resolve();
        let mut note = NoteRebalance {
            is_due: state.is_due && settings.auto_rebalance.unwrap_or(state.is_default),
            moving: state.moving.clone(),
        };
        note.moving.retain(|one| is_moving(image, *one));
        let mut commands = Vec::new();
        if !note.is_due {
            *self = Rebalancer::default();
        } else if self.is_steady(image, now) {
            if self.waiting.is_empty()
                && image.reassignments().len() == 0
                && image.moving_between_cores().is_empty()
            {
                note.is_due = self.plan(image);
            }
            commands = self.begin(image, &mut note.moving);
        }
        if (note.is_due, &note.moving) != (state.is_due, &state.moving) {
            // First, so that no replica is copied without its throttle.
            commands.insert(0, note.into());
        }
        commands
    }

    /// Whether a plan would last. It does not while a node is down, or is being emptied.
    fn is_steady(&mut self, image: &Image, now: Duration) -> bool {
        let nodes = image.nodes().map(|(node, _)| node);
        let (open, closed): (Vec<NodeId>, Vec<NodeId>) =
            nodes.partition(|node| image.availability(*node) == NodeAvailability::Full);
        let is_missed = |node: &NodeId| {
            !image.serves(*node) || image.lane_partitions(*node).iter().any(|count| *count > 0)
        };
        let is_whole = !closed.iter().any(is_missed);
        match &self.steady {
            Some((before, since)) if is_whole && *before == open => now >= *since + SETTLES_WITHIN,
            _ => {
                self.steady = is_whole.then_some((open, now));
                self.waiting.clear();
                false
            }
        }
    }

    /// Makes a plan. Returns whether the rebalance goes on.
    fn plan(&mut self, image: &Image) -> bool {
        let nodes: Vec<NodeId> = image.nodes().map(|(node, _)| node).collect();
        let mut layout = ClusterLayout {
            nodes: nodes.iter().map(|node| layout_node(image, *node)).collect(),
            partitions: Vec::with_capacity(image.partition_count()),
            may_change_cores: true,
        };
        let (mut places, mut is_catching_up) = (Vec::new(), false);
        for (number, topic) in image.topics().enumerate() {
            for (index, place) in (0..).zip(&topic.partitions) {
                let replicas = place.replicas.iter().map(|replica| {
                    let node = nodes.binary_search(&replica.node);
                    let node = node.expect("replicas are on registered nodes");
                    let core = usize::from(replica.lane) % layout.nodes[node].cores;
                    Site { node, core }
                });
                let partition = LayoutPartition {
                    topic: number,
                    replicas: replicas.collect(),
                    behind: Vec::new(),
                    is_pinned: !is_complete(place),
                };
                is_catching_up |= partition.is_pinned && image.is_led(place);
                layout.partitions.push(partition);
                places.push(((topic.id, index), place));
            }
        }
        for planned in layout.rebalanced(STEPS_MAX) {
            let (partition, place) = places[planned.partition];
            let to = planned.to.iter().map(|site| {
                let cores = layout.nodes[site.node].cores;
                destination(image, nodes[site.node], |lane| lane % cores == site.core)
            });
            self.waiting.push_back(PlannedReassignment {
                partition,
                from: place.replicas.clone(),
                to: to.collect(),
            });
        }
        match self.waiting.len() {
            0 if is_catching_up => {}
            0 => tracing::info!("the cluster is rebalanced"),
            partitions => tracing::info!(
                partitions,
                "rebalancing, because a node has joined or has new lanes"
            ),
        }
        is_catching_up || !self.waiting.is_empty()
    }

    /// The next reassignments of the plan. Adds those that copy to `moving`.
    fn begin(&mut self, image: &Image, moving: &mut Vec<(TopicId, i32)>) -> Vec<Command> {
        let mut commands = Vec::new();
        while moving.len() < MOVING_MAX
            && commands.len() < BEGINNING_MAX
            && let Some(planned) = self.waiting.pop_front()
        {
            let (id, index) = planned.partition;
            let place = image.topic_by_id(id).and_then(|it| it.partition(index));
            // The next plan looks at a partition that has changed meanwhile.
            if place.is_none_or(|place| place.replicas != planned.from || !is_complete(place))
                || is_moving(image, planned.partition)
            {
                continue;
            }
            let is_there = |to: &Destination| {
                let mut from = planned.from.iter();
                from.any(|replica| replica.node == to.node && to.lanes.contains(&replica.lane))
            };
            if !planned.to.iter().all(is_there) {
                moving.push(planned.partition);
            }
            commands.push(Command::ReassignPartition {
                id,
                index,
                destinations: Some(planned.to),
            });
        }
        commands
    }
}

/// Whether replicas of a partition are on their way to other nodes or cores.
fn is_moving(image: &Image, (topic, index): (TopicId, i32)) -> bool {
    let mut between_cores = image.core_moves(PartitionKey { topic, index });
    image.reassignment(topic, index).is_some() || between_cores.next().is_some()
}

fn is_complete(place: &PartitionPlace) -> bool {
    place.in_sync.len() == place.replicas.len()
}

fn layout_node(image: &Image, node: NodeId) -> LayoutNode {
    let cores = image.registration(node).map(|it| it.cores.min(it.lanes));
    LayoutNode {
        rack: image.rack(node).map(str::to_owned),
        cores: cores.unwrap_or(1).max(1).into(),
        is_open: image.availability(node) == NodeAvailability::Full,
    }
}

fn destination(image: &Image, node: NodeId, is_of_core: impl Fn(usize) -> bool) -> Destination {
    let lanes = (0_u16..).take(image.lane_partitions(node).len());
    let lanes = lanes.filter(|lane| is_of_core(usize::from(*lane)));
    Destination {
        node,
        lanes: lanes.collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use streambus_metadata::{Change, Delta, Layout, Limits, Registration, apply};

    use super::*;

    const ENABLE: &str = "cluster.auto.rebalance.enable";

    struct Stage {
        image: Image,
        file: NodeFile,
        rebalancer: Rebalancer,
        now: Duration,
    }

    impl Stage {
        /// A cluster that began in this version with a node and 100 partitions. A second node has
        /// just joined.
        fn new(version: u8, setting: Option<&str>) -> Stage {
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
                image: Image::default(),
                file,
                rebalancer: Rebalancer::default(),
                now: Duration::ZERO,
            };
            stage.absorb(vec![Change::VersionFinalized { version: 2 }]);
            stage.register(0, version);
            stage.decide(&Command::CreateTopic {
                name: "t".to_owned(),
                id: TopicId([1; 16]),
                layout: Layout::Auto {
                    partitions: 100,
                    replication_factor: 1,
                },
                configs: Vec::new(),
            });
            stage.register(1, 2);
            stage
        }

        fn absorb(&mut self, changes: Vec<Change>) {
            let (after, index) = (self.image.index(), self.image.index().next());
            self.image.absorb(&Delta {
                after,
                index,
                changes,
            });
        }

        fn register(&mut self, node: u16, version: u8) {
            let registration = Registration {
                cores: 1,
                lanes: 1,
                ..Registration::default()
            };
            let node = NodeId(node);
            let mut changes = vec![Change::NodeRegistered { node, registration }];
            changes.extend(
                self.image
                    .rebalance_for(node, &Registration::default(), version),
            );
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
        for (version, setting, runs) in [
            (2, None, true),
            (2, Some("false"), false),
            (1, None, false),
            (1, Some("true"), true),
        ] {
            let mut stage = Stage::new(version, setting);
            assert_eq!(stage.look(2), (0, runs), "it waits for further nodes");
            let moving = if runs { MOVING_MAX } else { 0 };
            assert_eq!(stage.look(5), (moving, runs), "{version} {setting:?}");
            // A restart is no join.
            stage.register(1, 2);
            assert_eq!(stage.look(1), (moving, runs), "{version} {setting:?}");
        }
    }

    #[test]
    fn a_rebalance_waits_while_a_node_is_down() {
        let mut stage = Stage::new(2, None);
        for (is_fenced, looks, moving) in [(true, 9, 0), (false, 2, 0), (false, 1, MOVING_MAX)] {
            let node = NodeId(1);
            stage.absorb(vec![Change::NodeFenced { node, is_fenced }]);
            assert_eq!(stage.look(looks), (moving, true));
        }
    }
}
