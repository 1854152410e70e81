//! Visits every state of one partition on three nodes, with the real rules of leaders.
//!
//! Any step may come at any time, and metadata and requests may be late. A node that crashes is
//! one that takes no step. Leases do not exist here, so commits are safe without them.

#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    reason = "all numbers are below 10"
)]

use std::collections::HashSet;

use streambus_proto::ids::LeaderEpoch;

use super::*;
use crate::partition::LogTail;
use crate::partition::log_check::{ComparedLog, LogCheck, OtherReplica, OwnLog};

const NODES: usize = 3;
const QUORUM: u32 = 2;

/// How far the search goes.
#[derive(Clone, Copy)]
struct Bounds {
    epochs: u8,
    records: u8,
    /// Changes of the ISR or the slack.
    changes: u8,
    lost_disks: u8,
}

/// The leader epoch of each record, and then zeros.
type Log = [u8; 2];

fn end(log: Log) -> usize {
    log.iter().filter(|epoch| **epoch > 0).count()
}

fn common(one: Log, other: Log) -> usize {
    (0..end(one))
        .take_while(|at| one[*at] == other[*at])
        .count()
}

fn prefix(mut log: Log, end: usize) -> Log {
    log[end..].fill(0);
    log
}

/// A set of nodes has one bit for each.
fn nodes(set: u8) -> impl Iterator<Item = usize> + Clone {
    (0..NODES).filter(move |node| set >> node & 1 == 1)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Place {
    leader: u8,
    epoch: u8,
    in_sync: u8,
    eligible: u8,
    slack: u8,
    is_renewed: bool,
}

impl Place {
    fn members(self) -> u8 {
        self.in_sync | self.eligible
    }
}

/// What a node knows while it believes that it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Leader {
    place: Place,
    /// Whether the controller has the same place, and so accepts the requests below.
    is_current: bool,
    is_chosen: bool,
    /// Records before this may be committed.
    committed: u8,
    reports: [Option<u8>; NODES],
    /// One bit for each slack that it has asked for.
    asked_slacks: u8,
    joining: u8,
    /// Nodes that have started with an empty disk since. Their broker epochs are unknown here.
    restarted: u8,
}

impl Leader {
    fn slack(self) -> Slack<usize> {
        Slack {
            decided: self.place.slack.into(),
            is_renewed: self.place.is_renewed || self.place.slack == 0,
            eligible: nodes(self.place.eligible)
                .filter(|_| self.place.slack > 0)
                .collect(),
            asked: nodes(self.asked_slacks).next(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct World {
    place: Place,
    logs: [Log; NODES],
    /// The leader epoch that each node knows.
    epochs: [u8; NODES],
    leaders: [Option<Leader>; NODES],
    acknowledged: Log,
    /// The records, changes and lost disks so far.
    used: [u8; 3],
}

impl World {
    fn new() -> World {
        let place = Place {
            leader: 0,
            epoch: 1,
            in_sync: 0b111,
            eligible: 0,
            slack: 1,
            is_renewed: true,
        };
        let mut world = World {
            place,
            logs: [[0; 2]; NODES],
            epochs: [1; NODES],
            leaders: [None; NODES],
            acknowledged: [0; 2],
            used: [0; 3],
        };
        world.learn(0);
        world.leaders[0].as_mut().unwrap().is_chosen = true;
        world
    }

    fn decide(mut self, mut place: Place, used: usize) -> World {
        if place.slack == 0 && place.in_sync.count_ones() >= QUORUM {
            place.eligible = 0;
        }
        self.place = place;
        if used > 0 {
            self.used[used] += 1;
        }
        for leader in self.leaders.iter_mut().flatten() {
            leader.is_current = false;
        }
        self
    }

    fn learn(&mut self, node: usize) {
        let place = self.place;
        let known = self.leaders[node].filter(|it| it.place.epoch == place.epoch);
        self.epochs[node] = place.epoch;
        self.leaders[node] = (usize::from(place.leader) == node).then(|| Leader {
            place,
            is_current: true,
            is_chosen: known.map_or(place.slack == 0, |it| it.is_chosen),
            committed: known.map_or(end(self.logs[node]) as u8, |it| it.committed),
            reports: known.map_or([None; NODES], |it| it.reports),
            asked_slacks: 0,
            joining: 0,
            restarted: 0,
        });
    }

    fn controller_steps(self, bounds: Bounds, next: &mut Vec<World>) {
        let place = self.place;
        for node in nodes(place.members()) {
            let bit = 1 << node;
            let leads = usize::from(place.leader) == node;
            if place.epoch < bounds.epochs {
                let elected = Place {
                    leader: node as u8,
                    epoch: place.epoch + 1,
                    in_sync: place.in_sync | bit,
                    eligible: place.eligible & !bit,
                    is_renewed: false,
                    ..place
                };
                next.push(self.decide(elected, 0));
            }
            let without = |eligible| Place {
                in_sync: place.in_sync & !bit,
                eligible,
                ..place
            };
            if !leads && place.in_sync & bit != 0 && self.used[1] < bounds.changes {
                next.push(self.decide(without(place.eligible | bit), 1));
            }
            if !leads && self.used[2] < bounds.lost_disks {
                let mut lost = self.decide(without(place.eligible & !bit), 2);
                lost.logs[node] = [0; 2];
                for leader in lost.leaders.iter_mut().flatten() {
                    leader.restarted |= bit;
                }
                lost.learn(node);
                next.push(lost);
            }
        }
        let leader = self.leaders[usize::from(place.leader)];
        let Some(leader) = leader.filter(|it| it.is_current && self.used[1] < bounds.changes)
        else {
            return;
        };
        for slack in nodes(leader.asked_slacks) {
            let set = Place {
                eligible: 0,
                slack: slack as u8,
                is_renewed: true,
                ..place
            };
            next.push(self.decide(set, 1));
        }
        for node in nodes(leader.joining) {
            let grown = Place {
                in_sync: place.in_sync | 1 << node,
                eligible: place.eligible & !(1 << node),
                ..place
            };
            next.push(self.decide(grown, 1));
        }
    }

    /// Whether a new leader may lead once these nodes have described their logs.
    fn is_chosen(self, own: usize, place: Place, heard: u8) -> bool {
        let tail = |node: usize| LogTail {
            end: Offset(end(self.logs[node]) as i64),
            epoch: (self.logs[node].iter().rfind(|epoch| **epoch > 0))
                .map(|epoch| LeaderEpoch((*epoch).into())),
        };
        let mut check = LogCheck::default();
        let mut members = Vec::new();
        for node in nodes(heard).filter(|node| *node != own) {
            if !planted::on("describe-before-the-epoch") && self.epochs[node] != place.epoch {
                return false;
            }
            let log = ComparedLog {
                broker_epoch: 0,
                tail: tail(node),
                log_start: Some(Offset(0)),
                missing_from: None,
            };
            check.compared(node, log);
            if planted::on("hear-an-emptied-replica") || place.members() >> node & 1 == 1 {
                members.push(OtherReplica {
                    node,
                    is_complete: true,
                    broker_epoch: Some(0),
                });
            }
        }
        let own = OwnLog {
            tail: tail(own),
            log_start: Offset(0),
            high_watermark: Offset(0),
            is_suspect: false,
        };
        let mut is_sure = check.outnumbers(place.slack.into(), &members);
        if planted::on("trust-the-isr") {
            is_sure = true;
        }
        is_sure && check.successor(own, &members).is_none()
    }

    /// Returns the steps of a node that believes that it leads. `None` if one loses a record.
    fn leader_steps(self, own: usize, bounds: Bounds, next: &mut Vec<World>) -> Option<()> {
        let leader = self.leaders[own]?;
        let log = self.logs[own];
        let mut with = |change: &dyn Fn(&mut World, &mut Leader)| {
            let mut world = self;
            let mut leader = leader;
            change(&mut world, &mut leader);
            world.leaders[own] = Some(leader);
            next.push(world);
        };
        if !leader.is_chosen {
            if (0..1 << NODES)
                .any(|heard| self.is_chosen(own, leader.place, heard & !leader.restarted))
            {
                with(&|_, leader| leader.is_chosen = true);
            }
            return Some(());
        }
        if leader.place.epoch == self.place.epoch
            && prefix(log, end(self.acknowledged)) != self.acknowledged
        {
            return None;
        }
        if self.used[0] < bounds.records {
            with(&|world, leader| {
                world.logs[own][end(log)] = leader.place.epoch;
                world.used[0] += 1;
            });
        }
        for node in (0..NODES).filter(|it| *it != own && self.epochs[*it] == leader.place.epoch) {
            let kept = common(self.logs[node], log);
            for copied in kept..=end(log).min(kept + 1) {
                with(&|world, leader| {
                    world.logs[node] = prefix(log, copied);
                    leader.reports[node] = Some(copied as u8);
                });
            }
            // The controller refuses a report from before a loss of the disk.
            let has_all = leader.reports[node]
                .is_some_and(|end| (leader.committed..=kept as u8).contains(&end));
            if has_all && leader.place.in_sync >> node & 1 == 0 {
                with(&|_, leader| leader.joining |= 1 << node);
            }
        }
        let Some(spare) = leader.place.in_sync.count_ones().checked_sub(QUORUM) else {
            return Some(());
        };
        let end_of = |node: usize| {
            let end = leader.reports[node].or((node == own).then_some(end(log) as u8));
            end.map(|end| Offset(end.into()))
        };
        for goal in [0, spare as usize] {
            let ends = nodes(leader.place.in_sync);
            let committed = leader.committed.into();
            if leader
                .slack()
                .ask(goal, ends.map(end_of), Offset(committed))
            {
                with(&|_, leader| leader.asked_slacks |= 1 << goal);
            }
            let counted = nodes(leader.place.in_sync | leader.joining);
            let Some(Offset(to)) = leader.slack().committed(goal, &counted, end_of) else {
                continue;
            };
            let to = to as usize;
            if common(log, self.acknowledged) < to.min(end(self.acknowledged)) {
                return None;
            }
            with(&|world, leader| {
                leader.committed = leader.committed.max(to as u8);
                world.acknowledged = world.acknowledged.max(prefix(log, to));
            });
        }
        Some(())
    }
}

/// The number of states, or the first one in which an acknowledged record is lost.
fn search(bounds: Bounds) -> Result<usize, String> {
    let mut seen: HashSet<World, rustc_hash::FxBuildHasher> = HashSet::default();
    let mut open = std::collections::VecDeque::from([World::new()]);
    let mut next = Vec::new();
    while let Some(world) = open.pop_front() {
        world.controller_steps(bounds, &mut next);
        for node in 0..NODES {
            let leader = world.leaders[node];
            if leader.is_some() && world.leader_steps(node, bounds, &mut next).is_none() {
                return Err(format!("{world:?}"));
            }
            if leader.is_none_or(|it| !it.is_current) {
                let mut learned = world;
                learned.learn(node);
                next.push(learned);
            }
        }
        open.extend(next.drain(..).filter(|world| seen.insert(*world)));
    }
    Ok(seen.len())
}

const fn bounds(epochs: u8, records: u8, changes: u8, lost_disks: u8) -> Bounds {
    Bounds {
        epochs,
        records,
        changes,
        lost_disks,
    }
}

#[test]
#[ignore = "slow"]
fn no_state_of_three_nodes_loses_an_acknowledged_record() {
    for bounds in [bounds(4, 2, 1, 0), bounds(2, 1, 3, 1)] {
        let states = search(bounds).unwrap();
        println!("{states} states");
        assert!(states > 1_000);
    }
}

#[test]
#[ignore = "slow"]
fn each_rule_is_needed() {
    for (bug, bounds) in [
        ("trust-the-isr", bounds(2, 1, 0, 0)),
        ("describe-before-the-epoch", bounds(2, 1, 0, 0)),
        ("hear-an-emptied-replica", bounds(2, 1, 0, 1)),
        ("commit-before-the-renewal", bounds(4, 2, 0, 0)),
        ("tighten-before-the-replicas", bounds(2, 1, 1, 0)),
        ("forget-the-asked-slack", bounds(2, 1, 1, 0)),
        ("renew-without-the-former-leader", bounds(4, 2, 1, 0)),
    ] {
        planted::plant(Some(bug));
        let outcome = search(bounds);
        planted::plant(None);
        assert!(outcome.is_err(), "{bug} loses nothing");
    }
}
