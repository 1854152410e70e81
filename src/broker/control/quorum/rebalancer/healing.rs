//! Replaces the replicas and the vote of a node or a disk that stays dead, if a setting says so.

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

/// A node, or one of its lanes.
type DeadPart = (NodeId, Option<u16>);

/// What is dead, and since when this controller knows that.
#[derive(Default)]
pub(super) struct Healer {
    since: BTreeMap<DeadPart, Duration>,
    /// What has been dead for long enough.
    due: Vec<DeadPart>,
    rests_until: Duration,
    /// What is left of the plan.
    pub(super) waiting: VecDeque<PlannedReassignment>,
}

/// The nodes out of service that still have replicas or a vote.
fn away(image: &Image) -> Vec<NodeId> {
    let votes = |node| image.voters().iter().any(|voter| voter.node == node);
    let holds = |node| image.lane_partitions(node).iter().any(|count| *count > 0);
    let nodes = image.nodes().map(|(node, _)| node);
    nodes
        .filter(|node| !image.serves(*node) && (votes(*node) || holds(*node)))
        .collect()
}

impl Healer {
    /// Looks at the nodes and disks. Returns whether replicas wait for a plan.
    pub(super) fn look(&mut self, image: &Image, after: Duration, now: Duration) -> bool {
        let away = away(image);
        let mut dead: Vec<DeadPart> = away.iter().map(|node| (*node, None)).collect();
        for (node, _) in image.nodes().filter(|(node, _)| image.serves(*node)) {
            let used = (0_u16..)
                .zip(image.lane_partitions(node))
                .filter(|(_, count)| **count > 0);
            let failed =
                used.filter(|(lane, _)| image.lane_state(node, *lane) == DiskState::Failed);
            dead.extend(failed.map(|(lane, _)| (node, Some(lane))));
        }
        self.since.retain(|part, _| dead.contains(part));
        dead.retain(|part| now >= *self.since.entry(*part).or_insert(now) + after);
        // Several at once are rather a network or a rack, and copies would burden the rest.
        let mut may_act = away.len() < 2;
        if planted::on("heal-while-several-are-away") {
            may_act = true;
        }
        dead.retain(|(node, _)| may_act && !image.is_in_maintenance(*node));
        if dead != self.due {
            (self.due, self.rests_until) = (dead, now);
            self.waiting.clear();
        }
        !self.due.is_empty() && self.waiting.is_empty() && now >= self.rests_until
    }

    pub(super) fn plan(&mut self, image: &Image, usage: &ClusterUsage, now: Duration) {
        let found = ImageLayout::of(image, Some(usage));
        let is_dead = |place: &PartitionPlace, node| {
            self.due.contains(&(node, None)) || self.due.contains(&(node, place.lane_on(node)))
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
        // Those on their way to the dead node hold the places of all others.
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
        self.rests_until = now + PLAN_AGAIN_AFTER;
        if replicas > 0 {
            tracing::warn!(
                replicas,
                "no node has room for the replicas of a dead node or disk; add one"
            );
        }
    }

    /// The next step that moves the vote of the dead node, or one of a rack with too many.
    pub(super) fn vote(&self, image: &Image, controller: NodeId) -> Option<Command> {
        let dead = self.due.iter().find(|(_, lane)| lane.is_none());
        let replacing = dead.and_then(|(node, _)| replace_voter(image, *node));
        replacing.or_else(|| spread_votes(image, controller))
    }
}
