//! Why a node does not start. Kubernetes says that on claims and Pods, where few people look.

use serde_json::Value;

use super::facts::PodState;
use super::observe::{Live, number, pod_state};
use crate::error::Error;
use crate::kubernetes::{Kubernetes, Object as _};

fn unbound(live: &Live) -> impl Iterator<Item = &Value> {
    let claims = live.claims.values();
    claims.filter(|claim| claim.text("/status/phase") == "Pending" && !claim.is_deleting())
}

/// Fails if a claim waits for a storage class that does not exist.
pub(super) async fn check_classes(
    kubernetes: &Kubernetes,
    live: &Live,
    specified: &str,
) -> Result<(), Error> {
    for claim in unbound(live) {
        let class = claim.text("/spec/storageClassName");
        // An operator that is confined to a namespace may not read classes.
        if !class.is_empty() && matches!(kubernetes.has_storage_class(class).await, Ok(false)) {
            let remedy = if class == specified {
                "create the class, or for a new cluster, delete this resource and its pending \
                 claims and create it with another storage.className"
            } else {
                "storage.className is another, so delete this old claim and its Pod"
            };
            return Err(Error::Invalid(format!(
                "there is no StorageClass {class}, so the claim {} gets no volume; {remedy}",
                claim.name()
            )));
        }
    }
    Ok(())
}

/// What holds up the first node that has not started, if Kubernetes says it.
pub(super) fn first(live: &Live) -> Option<String> {
    let set = live.set.as_ref()?;
    let is_stopped = |pod| pod_state(pod) == PodState::Stopped;
    let mut nodes = 0..number(&set["spec"]["replicas"])?;
    let node = nodes.find(|node| live.pods.get(node).is_none_or(is_stopped))?;
    let Some(pod) = live.pods.get(&node) else {
        let name = set.name();
        return Some(format!(
            "if node {node} gets no Pod, `kubectl describe statefulset {name}` says why"
        ));
    };
    let claim = unbound(live).find(|claim| live.claims.get(&node) == Some(claim));
    let of_claim = claim.map(|claim| format!("the claim {} has no volume yet", claim.name()));
    let of_pod = of_pod(pod).map(|why| format!("{}: {why}", pod.name()));
    let all = of_claim.into_iter().chain(of_pod);
    all.reduce(|first, second| format!("{first}; {second}"))
}

fn of_pod(pod: &Value) -> Option<&str> {
    let mut containers = pod.items("/status/containerStatuses").iter();
    let Some(broker) = containers.find(|one| one["name"] == "streambus") else {
        return pod.condition("PodScheduled")?["message"].as_str();
    };
    // After an exit, the message is the end of the log. That says more than "back-off".
    ["state/terminated", "lastState/terminated", "state/waiting"]
        .into_iter()
        .find_map(|state| broker.text(&format!("/{state}/message")).lines().last())
}
