//! Reads the facts of a cluster from Kubernetes and from its nodes.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::facts::{
    Balance, BrokerFacts, Drain, Facts, Member, PodFacts, PodState, Role, Safety, SetFacts,
    SetRevision, VolumeFacts, VolumeState,
};
use super::objects::REVISION;
use super::{Cluster, LEAVING, REBALANCE, REPLACE};
use crate::brokers::Broker;
use crate::error::Error;
use crate::kubernetes::{Kind, Kubernetes, Object as _};

/// `kubectl rollout restart` puts this annotation into the template of the `StatefulSet`.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// The objects of a cluster, as one pass has read them. Maps have the node's number as their key.
pub(super) struct Live {
    pub(super) set: Option<Value>,
    pub(super) pods: BTreeMap<u32, Value>,
    pub(super) claims: BTreeMap<u32, Value>,
}

pub(super) fn number(value: &Value) -> Option<u32> {
    value.as_u64()?.try_into().ok()
}

/// The facts that Kubernetes has. `wanted` is the `StatefulSet` as it should be.
pub(super) fn of_kubernetes(cluster: &Cluster, live: &Live, wanted: &Value) -> Facts {
    let revision = wanted["spec"]["template"].annotation(REVISION);
    // If `podAnnotations` has it too, that value wins: the operator writes it back.
    let sets = [wanted].into_iter().chain(&live.set);
    let restarted_at = sets
        .map(|set| set["spec"]["template"].annotation(RESTARTED_AT))
        .find(|time| !time.is_empty());
    let now = Timestamp::now();
    let pod = |pod: &Value| {
        let since = pod
            .condition("Ready")
            .and_then(|ready| ready.text("/lastTransitionTime").parse().ok());
        PodFacts {
            state: pod_state(pod),
            is_outdated: pod.annotation(REVISION) != revision
                || restarted_at.is_some_and(|time| pod.annotation(RESTARTED_AT) != time),
            steady_seconds: since.map_or(0, |since| now.duration_since(since).as_secs()),
        }
    };
    Facts {
        replicas_wanted: cluster.spec.replicas,
        is_paused: cluster.spec.paused,
        finalizes: cluster.spec.finalize_upgrades,
        set: live.set.as_ref().map(|set| set_facts(set, wanted)),
        pods: live
            .pods
            .iter()
            .map(|(node, one)| (*node, pod(one)))
            .collect(),
        volumes: live
            .claims
            .iter()
            .map(|(node, one)| (*node, volume_facts(one)))
            .collect(),
        held: Vec::new(),
        brokers: Err("no node is ready".to_owned()),
    }
}

fn set_facts(set: &Value, wanted: &Value) -> SetFacts {
    let revision = if set.annotation(REVISION) != wanted.annotation(REVISION) {
        SetRevision::Outdated
    } else if set["status"]["observedGeneration"] != set["metadata"]["generation"] {
        SetRevision::Unseen
    } else {
        SetRevision::Current
    };
    SetFacts {
        replicas: number(&set["spec"]["replicas"]).unwrap_or(0),
        revision,
        needs_rebalance: set.annotation(REBALANCE) == "true",
    }
}

pub(super) fn pod_state(pod: &Value) -> PodState {
    let mut containers = pod.items("/status/containerStatuses").iter();
    if pod.is_deleting() {
        PodState::Terminating
    } else if pod
        .condition("Ready")
        .is_some_and(|ready| ready["status"] == "True")
    {
        PodState::Ready
    } else if containers.any(|one| one["name"] == "streambus" && one["started"] == true) {
        PodState::Started
    } else {
        PodState::Stopped
    }
}

fn volume_facts(claim: &Value) -> VolumeFacts {
    let state = if claim.is_deleting() {
        VolumeState::Deleting
    } else if claim.text("/status/phase") == "Lost" || claim.annotation(REPLACE) == "true" {
        VolumeState::Lost
    } else {
        VolumeState::Sound
    };
    VolumeFacts {
        state,
        is_leaving: claim.annotation(LEAVING) == "true",
    }
}

/// The nodes that are held for repair. They are not asked: one that cannot be reached is held too.
pub(super) async fn held(
    kubernetes: &Kubernetes,
    cluster: &Cluster<'_>,
    live: &Live,
) -> Result<Vec<u32>, Error> {
    let is_started = |pod: &Value| pod_state(pod) == PodState::Started;
    if !live.pods.values().any(is_started) {
        return Ok(Vec::new());
    }
    let map = kubernetes
        .get(Kind::CONFIG_MAP, cluster.namespace(), &cluster.hold_name())
        .await?
        .unwrap_or_default();
    let is_named =
        |name: &str| map["data"][name].is_string() || map["binaryData"][name].is_string();
    let pods = live.pods.iter();
    let held = pods.filter(|(_, pod)| is_started(pod) && is_named(pod.name()));
    Ok(held.map(|(node, _)| *node).collect())
}

/// The facts that the nodes have. `ready` are the nodes that can be asked, and is not empty.
///
/// The first one drives decommissions and rebalances, so only it knows whether they run. The
/// controller has the newest metadata, so it judges the safety.
pub(super) async fn of_brokers(
    facts: &Facts,
    ready: &BTreeMap<u32, Broker>,
) -> Result<BrokerFacts, Error> {
    let first = ready.values().next().expect("the caller has checked");
    let mut members = members(first).await?;
    let controller = members
        .iter()
        .find(|(_, member)| member.role == Role::Controller);
    let Some((controller, _)) = controller else {
        return Err(Error::Unreachable(
            "the cluster has no controller".to_owned(),
        ));
    };
    let judge = ready.get(controller).unwrap_or(first);
    // The answer looks at all partitions, so it is asked for only when a Pod has to stop.
    let may_stop = facts.pods.values().any(|pod| pod.is_outdated)
        || facts
            .volumes
            .values()
            .any(|volume| volume.is_leaving || volume.state != VolumeState::Sound);
    for (node, member) in members.iter_mut().filter(|_| may_stop) {
        member.safety = Some(safety(
            &judge
                .get(&format!("/api/v1/nodes/{node}/restart-safety"))
                .await?,
        ));
        if facts
            .volumes
            .get(node)
            .is_some_and(|volume| volume.is_leaving)
        {
            member.drain = drain(
                &first
                    .get(&format!("/api/v1/nodes/{node}/decommission"))
                    .await?,
            );
        }
    }
    let mut balance = Balance::Even;
    if facts.set.is_some_and(|set| set.needs_rebalance) {
        let job = first.get("/api/v1/cluster/rebalance").await?;
        if job["running"] == true || job["reassigning"] != 0 {
            balance = Balance::Moving;
        } else if job["balanced"] != true {
            balance = Balance::Uneven;
        }
    }
    let health = judge.get("/api/v1/cluster/health").await?;
    let upgrade = judge.get("/api/v1/cluster/upgrade").await?;
    let lacks = |field| Error::Unreachable(format!("the answer of {} lacks {field}", judge.host));
    let version = upgrade["version"]
        .as_u64()
        .ok_or_else(|| lacks("version"))?;
    let knows_newer = |node: &Value| node["newest"].as_u64() > Some(version);
    Ok(BrokerFacts {
        members,
        leaderless: health["leaderless"]
            .as_u64()
            .ok_or_else(|| lacks("leaderless"))?,
        version,
        can_finalize: upgrade["can_finalize"] == true
            && upgrade.items("/nodes").iter().all(knows_newer),
        balance,
    })
}

async fn members(broker: &Broker) -> Result<BTreeMap<u32, Member>, Error> {
    let mut members = BTreeMap::new();
    for node in broker.list("/api/v1/nodes?").await? {
        let role = match node.text("/role") {
            "controller" => Role::Controller,
            "observer" => Role::Observer,
            _ => Role::Voter,
        };
        let member = Member {
            is_running: node["state"] != "down",
            role,
            drain: Drain::Idle,
            safety: None,
        };
        members.extend(number(&node["node"]).map(|number| (number, member)));
    }
    Ok(members)
}

/// What an answer does not clearly allow counts as unsafe.
fn safety(answer: &Value) -> Safety {
    let reasons: Vec<&str> = answer
        .items("/reasons")
        .iter()
        .map(|reason| reason.text("/message"))
        .collect();
    let only = answer["partitions"]["single_replica"].as_object();
    Safety {
        objection: (answer["safe"] != true).then(|| reasons.join("; ")),
        is_caught_up: answer["caught_up"] == true,
        has_only_replica: only.is_none_or(|topics| !topics.is_empty()),
    }
}

fn drain(answer: &Value) -> Drain {
    if answer["state"] == "done" {
        Drain::Done
    } else if answer["running"] == true {
        let replicas_left = answer["replicas_left"].as_u64().unwrap_or(0);
        Drain::Moving { replicas_left }
    } else {
        Drain::Idle
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_answer_of_another_shape_allows_nothing() {
        let unknown = safety(&json!({}));
        assert!(unknown.objection.is_some() && !unknown.is_caught_up && unknown.has_only_replica);
        assert_eq!(drain(&json!({})), Drain::Idle);
        let clear =
            safety(&json!({"safe": true, "caught_up": true, "partitions": {"single_replica": {}}}));
        assert!(clear.objection.is_none() && clear.is_caught_up && !clear.has_only_replica);
    }
}
