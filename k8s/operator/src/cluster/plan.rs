//! The rules for a cluster: a pure function from the facts to the next step.
//!
//! Each step is one change, and the facts show whether it was made. So no step depends on the
//! operator's memory. At most one node that serves clients stops at a time.

use std::fmt::{self, Display};

use super::facts::{
    Balance, BrokerFacts, Drain, Facts, Member, PodState, Role, SetFacts, SetRevision, VolumeFacts,
    VolumeState,
};

/// The controller begins a throttled rebalance within 15 s of a join. It goes first.
const OWN_REBALANCE_AFTER_SECONDS: i64 = 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Do(Step),
    /// Work is left, and this holds it up.
    Wait(String),
    Paused,
    Rest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Writes the `StatefulSet`, with this many replicas. No Pod restarts by that.
    Apply(u32),
    /// Raises the number of replicas to this.
    ScaleUp(u32),
    Restart(u32),
    ReplaceVolume(u32),
    /// The steps that remove a node, in their order.
    MarkLeaving(u32),
    Decommission(u32),
    RemoveVote(u32),
    Stop(u32),
    Remove(u32),
    ReleaseVolume(u32),
    /// Takes `MarkLeaving` and `Decommission` back.
    Recommission(u32),
    Finalize,
    Rebalance,
    EndRebalance,
}

impl Step {
    /// The word for a condition and an event.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Step::Apply(_) => "Applying",
            Step::ScaleUp(_) | Step::Recommission(_) => "ScalingUp",
            Step::Restart(_) => "Restarting",
            Step::ReplaceVolume(_) => "ReplacingVolume",
            Step::MarkLeaving(_)
            | Step::Decommission(_)
            | Step::RemoveVote(_)
            | Step::Stop(_)
            | Step::Remove(_)
            | Step::ReleaseVolume(_) => "ScalingDown",
            Step::Finalize => "Finalizing",
            Step::Rebalance | Step::EndRebalance => "Rebalancing",
        }
    }
}

impl Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Apply(_) => write!(out, "write the StatefulSet"),
            Step::ScaleUp(replicas) => write!(out, "scale up to {replicas} nodes"),
            Step::Restart(node) => write!(out, "restart node {node}"),
            Step::ReplaceVolume(node) => write!(out, "replace the volume of node {node}"),
            Step::MarkLeaving(node) => write!(out, "mark node {node} as leaving"),
            Step::Decommission(node) => write!(out, "decommission node {node}"),
            Step::RemoveVote(node) => write!(out, "take the vote of node {node}"),
            Step::Stop(node) => write!(out, "stop node {node}"),
            Step::Remove(node) => write!(out, "remove node {node} from the cluster"),
            Step::ReleaseVolume(node) => write!(out, "delete the empty volume of node {node}"),
            Step::Recommission(node) => write!(out, "keep node {node}, which was leaving"),
            Step::Finalize => write!(out, "finalize the cluster version"),
            Step::Rebalance => write!(out, "begin a rebalance"),
            Step::EndRebalance => write!(out, "end the rebalance"),
        }
    }
}

/// What one rule says: a step, nothing to do, or what it waits for.
type Verdict = Result<Option<Step>, String>;

pub(super) fn decide(facts: &Facts) -> Decision {
    if facts.is_paused {
        return Decision::Paused;
    }
    let Some(set) = facts.set else {
        return Decision::Do(Step::Apply(replicas_needed(facts)));
    };
    match set.revision {
        SetRevision::Outdated => return Decision::Do(Step::Apply(set.replicas)),
        SetRevision::Unseen => {
            return Decision::Wait("Kubernetes has not acted on the StatefulSet yet".to_owned());
        }
        SetRevision::Current => {}
    }
    // A rule that waits must not hold up another: the other one may be the remedy.
    let rules = [
        replace_volume,
        replace_failed_pod,
        scale_up,
        scale_down,
        roll,
        settle,
    ];
    let held = facts.held.iter().min();
    let mut waits_for = held.map(|node| format!("node {node} is held for repair"));
    for rule in rules {
        match rule(facts, set) {
            // A repair may be running in its Pod.
            Ok(Some(Step::Restart(node) | Step::ReplaceVolume(node) | Step::Stop(node)))
                if facts.held.contains(&node) => {}
            Ok(Some(step)) => return Decision::Do(step),
            Ok(None) => {}
            Err(why) => waits_for = waits_for.or(Some(why)),
        }
    }
    waits_for.map_or(Decision::Rest, Decision::Wait)
}

/// A volume beyond the wanted nodes may hold replicas. Its node must run to hand them over.
fn replicas_needed(facts: &Facts) -> u32 {
    let kept = facts.volumes.iter();
    let kept =
        kept.filter(|(_, volume)| !volume.is_leaving && volume.state != VolumeState::Deleting);
    kept.map(|(node, _)| node + 1)
        .fold(facts.replicas_wanted, u32::max)
}

fn leaver(facts: &Facts) -> Option<u32> {
    let leaving = facts.volumes.iter().rfind(|(_, volume)| volume.is_leaving);
    leaving.map(|(node, _)| *node)
}

fn is_scaling(facts: &Facts, set: SetFacts) -> bool {
    set.replicas != facts.replicas_wanted || leaver(facts).is_some()
}

fn brokers(facts: &Facts) -> Result<&BrokerFacts, String> {
    facts.brokers.as_ref().map_err(String::clone)
}

fn state(facts: &Facts, node: u32) -> Option<PodState> {
    facts.pods.get(&node).map(|pod| pod.state)
}

/// Checks that the cluster can do without a node now.
fn may_stop(facts: &Facts, node: u32) -> Result<(), String> {
    let member = brokers(facts)?.members.get(&node);
    let Some(member) = member.filter(|member| member.is_running) else {
        return Ok(());
    };
    // The cluster still counts on a node that has only just got its signal.
    let mut pods = facts.pods.iter();
    if let Some((other, _)) = pods.find(|(_, pod)| pod.state == PodState::Terminating) {
        return Err(format!("node {other} is stopping"));
    }
    match member.safety.as_ref().map(|safety| &safety.objection) {
        Some(None) => Ok(()),
        Some(Some(why)) => Err(format!("node {node} is not safe to stop: {why}")),
        None => Err(format!(
            "it is not known whether node {node} is safe to stop"
        )),
    }
}

/// Checks that no record would go with a node's volume.
fn may_lose_volume(facts: &Facts, node: u32) -> Result<(), String> {
    let brokers = brokers(facts)?;
    let needed = |member: &Member| {
        member
            .safety
            .as_ref()
            .is_none_or(|safety| safety.has_only_replica)
    };
    if brokers.leaderless > 0 || brokers.members.get(&node).is_some_and(needed) {
        return Err(format!(
            "the volume of node {node} may hold records that no other node has; restore it, or replicate or delete those topics"
        ));
    }
    may_stop(facts, node)
}

fn replace_volume(facts: &Facts, set: SetFacts) -> Verdict {
    let mut verdict = Ok(None);
    for node in 0..set.replicas {
        let volume = facts.volumes.get(&node);
        if volume.is_some_and(|volume| volume.is_leaving) {
            continue;
        }
        let step = match (volume.map(|volume| volume.state), state(facts, node)) {
            // Only a new Pod makes the StatefulSet create the claim again.
            (None, Some(PodState::Stopped)) => return Ok(Some(Step::Restart(node))),
            (None | Some(VolumeState::Sound), _) => continue,
            (Some(VolumeState::Deleting), None | Some(PodState::Terminating)) => {
                return Err(format!("the old volume of node {node} is being deleted"));
            }
            (Some(VolumeState::Deleting), Some(_)) => Step::Restart(node),
            (Some(VolumeState::Lost), _) => Step::ReplaceVolume(node),
        };
        // A deleted claim can't be taken back. So it must be gone before the next is deleted.
        let is_deleting = |other: &VolumeFacts| other.state == VolumeState::Deleting;
        if step == Step::ReplaceVolume(node) && facts.volumes.values().any(is_deleting) {
            continue;
        }
        match may_lose_volume(facts, node) {
            Ok(()) => return Ok(Some(step)),
            Err(why) => verdict = verdict.and(Err(why)),
        }
    }
    verdict
}

/// Replaces an outdated Pod that serves nobody, such as one with a wrong setting that was mended.
fn replace_failed_pod(facts: &Facts, set: SetFacts) -> Verdict {
    for node in 0..set.replicas {
        // The new template may be the wrong one. Then it must not reach further Pods.
        match facts.pods.get(&node) {
            Some(pod) if pod.state == PodState::Stopped && !pod.is_outdated => {
                return Err(format!("node {node} has not started; see its Pod"));
            }
            Some(pod) if pod.state != PodState::Terminating => {}
            _ => return Err(format!("the Pod of node {node} is being replaced")),
        }
    }
    let serves = |node: u32| match &facts.brokers {
        Ok(brokers) => brokers
            .members
            .get(&node)
            .is_some_and(|member| member.is_running),
        // The operator may be the only one who can't reach the nodes.
        Err(_) => {
            state(facts, node) == Some(PodState::Started)
                && facts.pods.values().any(|pod| pod.state == PodState::Ready)
        }
    };
    // With a deleted claim, the volume would go with the Pod. Its own rule checks that.
    let keeps_volume = |node: &u32| {
        facts
            .volumes
            .get(node)
            .is_some_and(|volume| volume.state == VolumeState::Sound)
    };
    let failed = facts
        .pods
        .range(..set.replicas)
        .filter(|(node, _)| keeps_volume(node));
    let failed = failed
        .filter(|(node, pod)| pod.is_outdated && pod.state != PodState::Ready && !serves(**node));
    let first = failed.min_by_key(|(_, pod)| pod.state != PodState::Stopped);
    Ok(first.map(|(node, _)| Step::Restart(*node)))
}

/// New nodes may be what an unhealthy cluster needs, so this asks for no health.
#[expect(clippy::unnecessary_wraps, reason = "all rules have one signature")]
fn scale_up(facts: &Facts, set: SetFacts) -> Verdict {
    let needed = replicas_needed(facts);
    // A removed node can't come back with its old volume.
    let may_grow = set.replicas < needed && leaver(facts).is_none();
    Ok(may_grow.then_some(Step::ScaleUp(needed)))
}

/// Removes the last node: decommission, stop, remove, and release its volume.
fn scale_down(facts: &Facts, set: SetFacts) -> Verdict {
    let Some(node) = leaver(facts) else {
        if set.replicas <= facts.replicas_wanted {
            return Ok(None);
        }
        let last = set.replicas - 1;
        brokers(facts)?;
        return match facts.volumes.get(&last) {
            Some(_) => Ok(Some(Step::MarkLeaving(last))),
            None => Err(format!("node {last} has no volume claim yet")),
        };
    };
    let member = brokers(facts)?.members.get(&node);
    let is_stopped = node >= set.replicas;
    // Somebody else has scaled the StatefulSet up. A lower count would stop other nodes too.
    let is_overtaken = node + 1 < set.replicas;
    match member.map(|member| member.drain) {
        _ if is_overtaken => return Ok(Some(Step::Recommission(node))),
        Some(Drain::Idle | Drain::Moving { .. }) if node < facts.replicas_wanted => {
            return Ok(Some(Step::Recommission(node)));
        }
        Some(Drain::Idle) => return Ok(Some(Step::Decommission(node))),
        Some(Drain::Moving { replicas_left }) => {
            return Err(format!("node {node} still has {replicas_left} replicas"));
        }
        Some(Drain::Done) | None => {}
    }
    if !is_stopped {
        return match member
            .filter(|member| member.is_running)
            .map(|member| member.role)
        {
            Some(Role::Controller) => Err(format!("node {node} is still the controller")),
            // The last voter but one could never stop.
            Some(Role::Voter) => Ok(Some(Step::RemoveVote(node))),
            Some(Role::Observer) | None => may_stop(facts, node).map(|()| Some(Step::Stop(node))),
        };
    }
    if facts.pods.contains_key(&node) || member.is_some_and(|member| member.is_running) {
        return Err(format!("node {node} is stopping"));
    }
    match (member, facts.volumes[&node].state) {
        (Some(_), _) => Ok(Some(Step::Remove(node))),
        (None, VolumeState::Deleting) => Err(format!("the volume of node {node} is being deleted")),
        (None, _) => Ok(Some(Step::ReleaseVolume(node))),
    }
}

/// Checks that all Pods are ready, and that the cluster counts on all their nodes.
fn all_serve(facts: &Facts, set: SetFacts) -> Result<&BrokerFacts, String> {
    if let Some(node) = (0..set.replicas).find(|node| state(facts, *node) != Some(PodState::Ready))
    {
        return Err(format!("node {node} is not ready"));
    }
    let brokers = brokers(facts)?;
    let runs = |node: &u32| {
        brokers
            .members
            .get(node)
            .is_some_and(|member| member.is_running)
    };
    match (0..set.replicas).find(|node| !runs(node)) {
        Some(node) => Err(format!("the cluster does not count node {node} as running")),
        None => Ok(brokers),
    }
}

/// Restarts outdated Pods from the highest number down, and the controller last.
fn roll(facts: &Facts, set: SetFacts) -> Verdict {
    // A restart would delete a volume whose claim is deleted. Its own rule checks that.
    let is_sound = facts
        .volumes
        .values()
        .all(|volume| volume.state == VolumeState::Sound);
    let outdated = facts.pods.iter().filter(|(_, pod)| pod.is_outdated);
    if outdated.clone().next().is_none() || is_scaling(facts, set) || !is_sound {
        return Ok(None);
    }
    let members = &all_serve(facts, set)?.members;
    for (node, member) in members.range(..set.replicas) {
        if !member
            .safety
            .as_ref()
            .is_some_and(|safety| safety.is_caught_up)
        {
            return Err(format!("node {node} has not caught up"));
        }
    }
    let is_controller = |node: &u32| {
        members
            .get(node)
            .is_some_and(|member| member.role == Role::Controller)
    };
    let next = outdated
        .map(|(node, _)| *node)
        .max_by_key(|node| (!is_controller(node), *node));
    next.map(|node| may_stop(facts, node).map(|()| Step::Restart(node)))
        .transpose()
}

/// Ends an upgrade or a scale-up, once all Pods are current.
fn settle(facts: &Facts, set: SetFacts) -> Verdict {
    let brokers = all_serve(facts, set)?;
    if is_scaling(facts, set) || facts.pods.values().any(|pod| pod.is_outdated) {
        return Ok(None);
    }
    if facts.finalizes && brokers.can_finalize {
        return Ok(Some(Step::Finalize));
    }
    let is_early = facts
        .pods
        .values()
        .any(|pod| pod.steady_seconds < OWN_REBALANCE_AFTER_SECONDS);
    match brokers.balance {
        _ if !set.needs_rebalance => Ok(None),
        Balance::Even => Ok(Some(Step::EndRebalance)),
        Balance::Moving => Err("partitions are moving to the new nodes".to_owned()),
        Balance::Uneven if is_early => Err("the controller may begin the rebalance".to_owned()),
        Balance::Uneven => Ok(Some(Step::Rebalance)),
    }
}

#[cfg(test)]
mod tests;
