//! Tables of facts and decisions. Each row changes a healthy cluster of three nodes, in which
//! node 2 is the controller.

use super::super::facts::{PodFacts, Safety};
use super::*;

type Change = fn(&mut Facts);

fn add_node(facts: &mut Facts, node: u32, role: Role) {
    let pod = PodFacts {
        state: PodState::Ready,
        is_outdated: false,
        steady_seconds: 600,
    };
    let volume = VolumeFacts {
        state: VolumeState::Sound,
        is_leaving: false,
    };
    let safety = Some(Safety {
        objection: None,
        is_caught_up: true,
        has_only_replica: false,
    });
    facts.pods.insert(node, pod);
    facts.volumes.insert(node, volume);
    let member = Member {
        is_running: true,
        role,
        drain: Drain::Idle,
        safety,
    };
    facts.cluster().members.insert(node, member);
    facts.set().replicas = node + 1;
}

fn healthy() -> Facts {
    let mut facts = Facts {
        replicas_wanted: 3,
        is_paused: false,
        finalizes: true,
        set: Some(SetFacts {
            replicas: 0,
            revision: SetRevision::Current,
            needs_rebalance: false,
        }),
        pods: [].into(),
        volumes: [].into(),
        held: Vec::new(),
        brokers: Ok(BrokerFacts {
            members: [].into(),
            leaderless: 0,
            version: 2,
            can_finalize: false,
            balance: Balance::Even,
        }),
    };
    for (node, role) in (0..).zip([Role::Voter, Role::Voter, Role::Controller]) {
        add_node(&mut facts, node, role);
    }
    facts
}

impl Facts {
    fn set(&mut self) -> &mut SetFacts {
        self.set.as_mut().unwrap()
    }

    fn cluster(&mut self) -> &mut BrokerFacts {
        self.brokers.as_mut().unwrap()
    }

    fn pod(&mut self, node: u32) -> &mut PodFacts {
        self.pods.get_mut(&node).unwrap()
    }

    fn volume(&mut self, node: u32) -> &mut VolumeFacts {
        self.volumes.get_mut(&node).unwrap()
    }

    fn member(&mut self, node: u32) -> &mut Member {
        self.cluster().members.get_mut(&node).unwrap()
    }

    fn safety(&mut self, node: u32) -> &mut Safety {
        self.member(node).safety.as_mut().unwrap()
    }
}

fn outdated(facts: &mut Facts) {
    facts
        .pods
        .values_mut()
        .for_each(|pod| pod.is_outdated = true);
}

fn silent(facts: &mut Facts) {
    facts.brokers = Err("nobody answers".to_owned());
}

fn down<const NODE: u32>(facts: &mut Facts) {
    facts.pod(NODE).state = PodState::Stopped;
    facts.member(NODE).is_running = false;
    facts.safety(NODE).is_caught_up = false;
}

fn current<const NODE: u32>(facts: &mut Facts) {
    facts.pod(NODE).is_outdated = false;
}

fn terminating<const NODE: u32>(facts: &mut Facts) {
    facts.pod(NODE).state = PodState::Terminating;
}

fn needed<const NODE: u32>(facts: &mut Facts) {
    facts.safety(NODE).objection = Some("orders would go offline".to_owned());
}

fn lost<const NODE: u32>(facts: &mut Facts) {
    facts.volume(NODE).state = VolumeState::Lost;
}

fn deleted<const NODE: u32>(facts: &mut Facts) {
    facts.volume(NODE).state = VolumeState::Deleting;
}

fn wants<const REPLICAS: u32>(facts: &mut Facts) {
    facts.replicas_wanted = REPLICAS;
}

fn fourth(facts: &mut Facts) {
    add_node(facts, 3, Role::Observer);
}

/// Each of the next four includes the one before it.
fn leaving(facts: &mut Facts) {
    fourth(facts);
    facts.volume(3).is_leaving = true;
}

fn drained(facts: &mut Facts) {
    leaving(facts);
    facts.member(3).drain = Drain::Done;
}

fn stopped(facts: &mut Facts) {
    drained(facts);
    facts.set().replicas = 3;
    facts.pods.remove(&3);
    facts.member(3).is_running = false;
}

fn removed(facts: &mut Facts) {
    stopped(facts);
    facts.cluster().members.remove(&3);
}

/// A row has its changes, and the step or the beginning of what the cluster waits for.
fn check(rows: &[(&[Change], &str)]) {
    for (row, (changes, expected)) in rows.iter().enumerate() {
        let mut facts = healthy();
        for change in *changes {
            change(&mut facts);
        }
        let found = match decide(&facts) {
            Decision::Wait(why) => format!("wait: {why}"),
            Decision::Do(step) => format!("{step:?}"),
            other => format!("{other:?}"),
        };
        assert!(
            found.starts_with(expected),
            "row {row}: {found}, not {expected}"
        );
    }
}

#[test]
fn the_stateful_set_follows_the_resource() {
    let changed: Change = |facts| facts.set().revision = SetRevision::Outdated;
    let absent: Change = |facts| facts.set = None;
    check(&[
        (&[], "Rest"),
        (&[absent, wants::<5>], "Apply(5)"),
        // Kept volumes of a larger cluster hold replicas.
        (&[fourth, absent], "Apply(4)"),
        // A lower count never reaches the StatefulSet this way.
        (&[changed, wants::<1>], "Apply(3)"),
        (
            &[outdated, |facts| facts.set().revision = SetRevision::Unseen],
            "wait: Kubernetes",
        ),
        (
            &[changed, lost::<0>, |facts| facts.is_paused = true],
            "Paused",
        ),
        (&[down::<1>], "wait: node 1 has not started"),
        (&[silent], "wait: nobody answers"),
    ]);
}

#[test]
fn a_held_node_keeps_its_pod_and_its_volume() {
    fn held<const NODE: u32>(facts: &mut Facts) {
        down::<NODE>(facts);
        facts.pod(NODE).state = PodState::Started;
        facts.held.push(NODE);
    }
    let (waits, released): (_, Change) = ("wait: node 1 is held", |facts| facts.held.clear());
    check(&[
        (&[held::<1>], waits),
        (&[held::<1>, outdated], waits),
        (&[held::<1>, outdated, released], "Restart(1)"),
        (&[held::<1>, lost::<1>], waits),
        (&[held::<1>, lost::<1>, released], "ReplaceVolume(1)"),
        (&[drained, held::<3>], "wait: node 3 is held"),
        (&[drained, held::<3>, released], "Stop(3)"),
        (&[held::<1>, down::<2>, outdated], "Restart(2)"),
        (&[held::<1>, wants::<5>], "ScaleUp(5)"),
    ]);
}

#[test]
fn a_roll_stops_one_node_at_a_time_and_the_controller_last() {
    check(&[
        (&[outdated], "Restart(1)"),
        (&[outdated, current::<1>], "Restart(0)"),
        (&[outdated, current::<1>, current::<0>], "Restart(2)"),
        (
            &[outdated, needed::<1>],
            "wait: node 1 is not safe to stop: orders",
        ),
        (&[outdated, terminating::<1>], "wait: the Pod of node 1"),
        (
            &[outdated, |facts| _ = facts.pods.remove(&1)],
            "wait: the Pod of node 1",
        ),
        (
            &[outdated, current::<1>, |facts| {
                facts.pod(1).state = PodState::Started;
            }],
            "wait: node 1 is not ready",
        ),
        (
            &[outdated, current::<1>, |facts| {
                facts.member(1).is_running = false;
            }],
            "wait: the cluster does not count node 1",
        ),
        (
            &[outdated, current::<1>, |facts| {
                facts.safety(1).is_caught_up = false;
            }],
            "wait: node 1 has not caught up",
        ),
        (
            &[outdated, |facts| facts.member(0).safety = None],
            "wait: node 0 has not caught up",
        ),
        (&[outdated, silent], "wait: nobody answers"),
    ]);
}

#[test]
fn a_wrong_template_reaches_one_pod_and_its_correction_replaces_that_pod() {
    let cut_off: Change = |facts| {
        for node in [0, 2] {
            facts.pod(node).state = PodState::Started;
        }
    };
    let unready: Change = |facts| facts.pod(0).state = PodState::Started;
    check(&[
        (
            &[outdated, current::<1>, down::<1>],
            "wait: node 1 has not started",
        ),
        (
            &[outdated, current::<1>, down::<1>, down::<0>],
            "wait: node 1 has not started",
        ),
        (
            &[outdated, current::<1>, down::<1>, cut_off, silent],
            "wait: node 1 has not started",
        ),
        (&[outdated, down::<1>], "Restart(1)"),
        (&[outdated, down::<1>, cut_off, silent], "Restart(1)"),
        (
            &[outdated, down::<0>, down::<1>, down::<2>, silent],
            "Restart(0)",
        ),
        // Its probe fails, but the cluster may count on it.
        (&[outdated, unready], "wait: node 0 is not ready"),
        (&[outdated, unready, silent], "wait: node 0 is not ready"),
    ]);
}

#[test]
fn a_version_is_finalized_after_the_roll_and_only_if_wanted() {
    let newer: Change = |facts| facts.cluster().can_finalize = true;
    check(&[
        (&[newer], "Finalize"),
        (&[newer, |facts| facts.finalizes = false], "Rest"),
        (&[newer, outdated, needed::<1>], "wait: node 1 is not safe"),
        (&[newer, down::<0>], "wait: node 0"),
    ]);
}

#[test]
fn new_nodes_are_added_at_once_and_then_get_their_share() {
    let added: Change = |facts| facts.set().needs_rebalance = true;
    let uneven: Change = |facts| facts.cluster().balance = Balance::Uneven;
    check(&[
        (&[wants::<5>], "ScaleUp(5)"),
        (&[wants::<5>, down::<0>, silent], "ScaleUp(5)"),
        // Somebody has scaled the StatefulSet down.
        (&[fourth, |facts| facts.set().replicas = 2], "ScaleUp(4)"),
        (&[added, uneven], "Rebalance"),
        (
            &[added, uneven, |facts| facts.pod(2).steady_seconds = 5],
            "wait: the controller may",
        ),
        (
            &[added, |facts| facts.cluster().balance = Balance::Moving],
            "wait: partitions are moving",
        ),
        (&[added], "EndRebalance"),
        (&[added, down::<2>], "wait: node 2"),
        // Partitions that a person has placed stay.
        (&[uneven], "Rest"),
    ]);
}

#[test]
fn a_node_leaves_in_order() {
    let moving: Change = |facts| facts.member(3).drain = Drain::Moving { replicas_left: 7 };
    check(&[
        (&[fourth], "MarkLeaving(3)"),
        (&[fourth, silent], "wait: nobody answers"),
        (&[leaving], "Decommission(3)"),
        (&[leaving, down::<3>], "Decommission(3)"),
        (&[leaving, moving, outdated], "wait: node 3 still has 7"),
        (
            &[drained, |facts| facts.member(3).role = Role::Controller],
            "wait: node 3 is still the controller",
        ),
        (
            &[drained, |facts| facts.member(3).role = Role::Voter],
            "RemoveVote(3)",
        ),
        (&[drained, needed::<3>], "wait: node 3 is not safe"),
        (&[drained], "Stop(3)"),
        (
            &[drained, terminating::<3>, |facts| facts.set().replicas = 3],
            "wait: node 3 is stopping",
        ),
        (
            &[stopped, |facts| facts.member(3).is_running = true],
            "wait: node 3 is stopping",
        ),
        (
            &[stopped, |facts| facts.member(3).drain = Drain::Idle],
            "Decommission(3)",
        ),
        (&[stopped], "Remove(3)"),
        (&[removed], "ReleaseVolume(3)"),
        (&[removed, silent], "wait: nobody answers"),
        (&[removed, deleted::<3>], "wait: the volume of node 3"),
        // It never found a machine.
        (
            &[leaving, down::<3>, |facts| {
                _ = facts.cluster().members.remove(&3);
            }],
            "Stop(3)",
        ),
    ]);
}

#[test]
fn a_node_that_is_wanted_again_stays_or_returns_with_a_new_volume() {
    check(&[
        (&[leaving, wants::<5>], "Recommission(3)"),
        (&[drained, wants::<4>], "Stop(3)"),
        (&[stopped, wants::<4>], "Remove(3)"),
        (&[removed, wants::<4>], "ReleaseVolume(3)"),
        (
            &[removed, wants::<4>, deleted::<3>],
            "wait: the volume of node 3",
        ),
        (
            &[removed, wants::<4>, |facts| _ = facts.volumes.remove(&3)],
            "ScaleUp(4)",
        ),
        (
            &[drained, |facts| add_node(facts, 4, Role::Observer)],
            "Recommission(3)",
        ),
    ]);
}

#[test]
fn a_volume_is_replaced_only_if_others_have_its_records() {
    let only: Change = |facts| facts.safety(1).has_only_replica = true;
    let refused = "wait: the volume of node 1 may hold records";
    check(&[
        (&[lost::<1>, down::<1>], "ReplaceVolume(1)"),
        (&[lost::<1>], "ReplaceVolume(1)"),
        (&[lost::<1>, needed::<1>], "wait: node 1 is not safe"),
        (&[lost::<1>, only], refused),
        (
            &[lost::<1>, down::<1>, |facts| facts.cluster().leaderless = 1],
            refused,
        ),
        (&[lost::<1>, down::<1>, silent], "wait: nobody answers"),
        (&[deleted::<1>], "Restart(1)"),
        (&[deleted::<1>, only, outdated], refused),
        (&[deleted::<1>, only, outdated, down::<1>], refused),
        (
            &[deleted::<1>, terminating::<0>],
            "wait: node 0 is stopping",
        ),
        (&[lost::<0>, deleted::<1>], "Restart(1)"),
        (
            &[lost::<0>, deleted::<1>, terminating::<1>],
            "wait: the old volume of node 1",
        ),
        (
            &[down::<1>, |facts| _ = facts.volumes.remove(&1)],
            "Restart(1)",
        ),
        // The decommission may be waiting for this node.
        (&[leaving, lost::<1>, down::<1>], "ReplaceVolume(1)"),
    ]);
}
