//! Replaces the replicas and the vote of a node or a disk that has been dead for
//! `cluster.heal_after_ms`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use streambus_metadata::{
    Command, DiskState, Image, NodeId, PartitionPlace, replace_voter, spread_votes,
};
use streambus_planted as planted;

use super::layout::ImageLayout;
use super::{PlannedReassignment, STEPS_MAX};
use crate::usage::ClusterUsage;

/// The pause after a plan that found no place for any replica.
const PLAN_AGAIN_AFTER: Duration = Duration::from_secs(30);

/// A dead node, or a lane on a failed disk of a running node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct DeadPart {
    node: NodeId,
    /// `None` if the whole node is dead.
    lane: Option<u16>,
}

/// Tracks dead nodes and disks, and plans the replacement of their replicas.
#[derive(Default)]
pub(super) struct Healer {
    /// When this controller first saw each part dead.
    since: BTreeMap<DeadPart, Duration>,
    /// The parts that have been dead for long enough to be replaced.
    due: Vec<DeadPart>,
    /// No plan is made before this time.
    paused_until: Duration,
    /// The reassignments of the plan that have not started yet.
    pub(super) waiting: VecDeque<PlannedReassignment>,
}

/// The fenced nodes that still have replicas or a vote.
fn absent_nodes(image: &Image) -> Vec<NodeId> {
    let votes = |node| image.voters().iter().any(|voter| voter.node == node);
    let holds = |node| image.lane_partitions(node).iter().any(|count| *count > 0);
    let nodes = image.nodes().map(|(node, _)| node);
    nodes
        .filter(|node| !image.serves(*node) && (votes(*node) || holds(*node)))
        .collect()
}

impl Healer {
    /// Updates which nodes and lanes have been dead for `after`. A change drops the current plan.
    pub(super) fn track_dead_parts(&mut self, image: &Image, after: Duration, now: Duration) {
        let away = absent_nodes(image);
        let whole_nodes = away.iter().map(|&node| DeadPart { node, lane: None });
        let mut dead: Vec<DeadPart> = whole_nodes.collect();
        for (node, _) in image.nodes().filter(|(node, _)| image.serves(*node)) {
            let used = (0_u16..)
                .zip(image.lane_partitions(node))
                .filter(|(_, count)| **count > 0);
            let failed =
                used.filter(|(lane, _)| image.lane_state(node, *lane) == DiskState::Failed);
            dead.extend(failed.map(|(lane, _)| DeadPart {
                node,
                lane: Some(lane),
            }));
        }
        self.since.retain(|part, _| dead.contains(part));
        for part in &dead {
            self.since.entry(*part).or_insert(now);
        }
        dead.retain(|part| now >= self.since[part] + after);
        // Several absent nodes suggest a failed network or rack. Copying would overload the rest.
        let mut may_act = away.len() < 2;
        if planted::on("heal-while-several-are-away") {
            may_act = true;
        }
        dead.retain(|part| may_act && !image.is_in_maintenance(part.node));
        if dead != self.due {
            self.due = dead;
            self.paused_until = now;
            self.waiting.clear();
        }
    }

    /// Whether dead parts wait for a plan, and the pause after the last empty plan is over.
    pub(super) fn needs_plan(&self, now: Duration) -> bool {
        !self.due.is_empty() && self.waiting.is_empty() && now >= self.paused_until
    }

    /// Plans new places for the dead replicas of all partitions that have a leader.
    pub(super) fn plan(&mut self, image: &Image, usage: &ClusterUsage, now: Duration) {
        let found = ImageLayout::of(image, Some(usage));
        let is_dead = |place: &PartitionPlace, node| {
            let lane = place.lane_on(node);
            self.due.contains(&DeadPart { node, lane: None })
                || self.due.contains(&DeadPart { node, lane })
        };
        let mut lost = Vec::new();
        for (at, (_, place)) in found
            .places
            .iter()
            .enumerate()
            .filter(|(_, it)| image.is_led(it.1))
        {
            let nodes = found.layout.partitions[at]
                .replicas
                .iter()
                .map(|site| site.node);
            lost.extend(
                nodes
                    .filter(|node| is_dead(place, found.nodes[*node]))
                    .map(|node| (at, node)),
            );
        }
        lost.truncate(STEPS_MAX);
        let planned = found.layout.healed(&lost);
        let mut planned: Vec<_> = planned.iter().map(|it| found.reassignment(it)).collect();
        // Running reassignments to the dead node never end, and count against `MOVING_MAX`. They
        // go first, or they would block all others.
        planned.sort_by_key(|it| !super::is_moving(image, it.key));
        self.waiting = planned.into();
        let replicas = lost.len();
        let partitions = self.waiting.len();
        if partitions > 0 {
            tracing::warn!(
                partitions,
                "replacing the replicas of a dead node or disk, because cluster.heal_after_ms is over"
            );
            return;
        }
        self.paused_until = now + PLAN_AGAIN_AFTER;
        if replicas > 0 {
            tracing::warn!(
                replicas,
                "no node has room for the replicas of a dead node or disk; add one"
            );
        }
    }

    /// The next command that replaces a dead voter, or else spreads the voters over the racks.
    pub(super) fn next_vote_command(&self, image: &Image, controller: NodeId) -> Option<Command> {
        let dead = self.due.iter().find(|part| part.lane.is_none());
        let replacing = dead.and_then(|part| replace_voter(image, part.node));
        replacing.or_else(|| spread_votes(image, controller))
    }
}
