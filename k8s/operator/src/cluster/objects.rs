//! The objects that a cluster resource owns.

use serde_json::{Value, json};

use super::{ADMIN_PORT, CLUSTER_PORT, Cluster, REGISTRY_PORT, pod};
use crate::error::Error;
use crate::kubernetes::{Kind, Object as _};

/// The annotation with a hash of what the operator wrote. It shows also that a field was dropped.
pub(super) const REVISION: &str = "streambus.io/revision";

/// The `StatefulSet`, without its `replicas`. `live` is the one that exists.
pub(super) fn stateful_set(cluster: &Cluster, live: Option<&Value>) -> Result<Value, Error> {
    let mut template = pod::template(cluster)?;
    seal(&mut template);
    let when_deleted = if cluster.spec.deletion_policy == "Delete" {
        "Delete"
    } else {
        "Retain"
    };
    let mut set = object(cluster, Kind::SET, "");
    set["spec"] = json!({
        "serviceName": format!("{}-nodes", cluster.name()),
        "podManagementPolicy": "Parallel",
        "updateStrategy": {"type": "OnDelete"},
        "persistentVolumeClaimRetentionPolicy": {"whenDeleted": when_deleted, "whenScaled": "Retain"},
        "selector": {"matchLabels": cluster.labels()},
        "template": template,
    });
    seal(&mut set);
    // The template of claims can't change. The operator grows the claims themselves.
    set["spec"]["volumeClaimTemplates"] = match live {
        Some(live) => live["spec"]["volumeClaimTemplates"].clone(),
        None => json!([claim(cluster)]),
    };
    Ok(set)
}

fn claim(cluster: &Cluster) -> Value {
    let storage = &cluster.spec.storage;
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": Kind::CLAIM.name,
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": storage.size}}},
    });
    if !storage.class_name.is_empty() {
        claim["spec"]["storageClassName"] = json!(storage.class_name);
    }
    claim
}

/// All objects beside the `StatefulSet`, for this many nodes.
pub(super) fn companions(cluster: &Cluster, nodes: u32) -> Vec<(Kind, Value)> {
    let mut account = object(cluster, Kind::ACCOUNT, "");
    account["automountServiceAccountToken"] = json!(false);
    let mut budget = object(cluster, Kind::BUDGET, "");
    budget["spec"] = json!({"maxUnavailable": 1, "selector": {"matchLabels": cluster.labels()}});
    let mut all = vec![(Kind::ACCOUNT, account), (Kind::BUDGET, budget)];
    // The definitions of release 0.5 lack the field.
    if cluster.spec.others["networkPolicy"]["closeNodePort"] != false {
        all.push((Kind::POLICY, node_port_policy(cluster)));
    }

    let admin = port("admin", ADMIN_PORT);
    let mut ports = vec![
        port("kafka", cluster.spec.listeners.client.port),
        admin.clone(),
    ];
    if cluster.spec.listeners.registry.enabled {
        ports.push(port("registry", REGISTRY_PORT));
    }
    let mut client = json!({"ports": ports});
    if cluster.spec.service.session_affinity == "ClientIP" {
        let seconds = cluster.spec.service.session_affinity_seconds;
        client["sessionAffinity"] = json!("ClientIP");
        client["sessionAffinityConfig"] = json!({"clientIP": {"timeoutSeconds": seconds}});
    }
    let mut services = vec![service(cluster, "", "client", client)];
    for (component, port) in [
        ("nodes", &port("cluster", CLUSTER_PORT)),
        ("metrics", &admin),
        ("profiling", &admin),
    ] {
        let spec = json!({"clusterIP": "None", "publishNotReadyAddresses": true, "ports": [port]});
        services.push(service(cluster, &format!("-{component}"), component, spec));
    }
    if cluster.spec.external.enabled {
        services.extend((0..nodes).map(|node| external(cluster, node)));
    }
    all.extend(services.into_iter().map(|service| (Kind::SERVICE, service)));
    for (_, object) in &mut all {
        seal(object);
    }
    all
}

/// Admits only the nodes to their port. A policy can only allow, so it lists all other ports.
fn node_port_policy(cluster: &Cluster) -> Value {
    let nodes = json!({"matchLabels": cluster.labels()});
    let other_ports = json!([
        {"protocol": "TCP", "port": 1, "endPort": CLUSTER_PORT - 1},
        {"protocol": "TCP", "port": CLUSTER_PORT + 1, "endPort": u16::MAX},
        {"protocol": "UDP"},
    ]);
    let mut policy = object(cluster, Kind::POLICY, "-nodes");
    policy["spec"] = json!({
        "podSelector": nodes,
        "policyTypes": ["Ingress"],
        "ingress": [{"from": [{"podSelector": nodes}]}, {"ports": other_ports}],
    });
    policy
}

fn port(name: &str, port: u16) -> Value {
    json!({"name": name, "port": port, "targetPort": name})
}

fn service(cluster: &Cluster, suffix: &str, component: &str, spec: Value) -> Value {
    let mut service = object(cluster, Kind::SERVICE, suffix);
    service["metadata"]["labels"]["app.kubernetes.io/component"] = json!(component);
    service["spec"] = spec;
    service["spec"]["selector"] = cluster.labels();
    service
}

fn external(cluster: &Cluster, node: u32) -> Value {
    let external = &cluster.spec.external;
    let pod = format!("{}-{node}", cluster.name());
    let mut spec = json!({
        "type": external.service_type,
        "externalTrafficPolicy": "Local",
        "publishNotReadyAddresses": true,
        "ports": [port("external", external.port)],
    });
    if external.is_node_port() {
        spec["ports"][0]["nodePort"] = json!(external.first_node_port + node);
    } else {
        spec["loadBalancerSourceRanges"] = json!(external.source_ranges);
    }
    let mut service = service(cluster, &format!("-{node}"), "external", spec);
    service["spec"]["selector"] = json!({"statefulset.kubernetes.io/pod-name": pod});
    let annotations = &mut service["metadata"]["annotations"];
    *annotations = external.annotations.clone();
    if !external.domain.is_empty() {
        annotations["external-dns.alpha.kubernetes.io/hostname"] =
            json!(format!("{pod}.{}", external.domain));
    }
    service
}

fn object(cluster: &Cluster, kind: Kind, suffix: &str) -> Value {
    let mut labels = cluster.labels();
    labels["app.kubernetes.io/managed-by"] = json!("streambus-operator");
    json!({
        "apiVersion": kind.api_version,
        "kind": kind.name,
        "metadata": {
            "name": format!("{}{suffix}", cluster.name()),
            "namespace": cluster.namespace(),
            "labels": labels,
            "ownerReferences": [{
                "apiVersion": Kind::CLUSTER.api_version,
                "kind": Kind::CLUSTER.name,
                "name": cluster.name(),
                "uid": cluster.resource.uid(),
                "controller": true,
            }],
        },
    })
}

/// Adds the annotation `REVISION`.
fn seal(object: &mut Value) {
    let hash = ring::digest::digest(&ring::digest::SHA256, object.to_string().as_bytes());
    let front = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    object["metadata"]["annotations"][REVISION] =
        json!(format!("{:016x}", u64::from_be_bytes(*front)));
}

/// Whether `live` still has all that `wanted` says. The API server adds defaults, drops empty
/// values, and writes the quantities of `resources` in its own way.
pub(super) fn holds(live: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(fields) => {
            let mut fields = fields.iter().filter(|(key, _)| *key != "resources");
            fields.all(|(key, wanted)| holds(&live[key], wanted))
        }
        Value::Array(items) => {
            let has = |wanted| live.items("").iter().any(|live| holds(live, wanted));
            items.iter().all(has)
        }
        Value::Null => true,
        _ => {
            live == wanted
                || (live.is_null() && [json!(""), json!(false), json!(0)].contains(wanted))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_real_difference_causes_a_write() {
        let live = json!({"a": 1, "ports": [{"port": 1, "protocol": "TCP"}], "resources": {"cpu": "500m"}});
        for (wanted, expected) in [
            (json!({"a": 1, "ports": [{"port": 1}]}), true),
            (json!({"b": "", "c": [], "d": {}, "e": false}), true),
            (json!({"resources": {"cpu": 0.5}}), true),
            (json!({"a": 2}), false),
            (json!({"a": 0}), false),
            (json!({"b": true}), false),
            (json!({"ports": [{"port": 1}, {"port": 2}]}), false),
        ] {
            assert_eq!(holds(&live, &wanted), expected, "{wanted}");
        }
    }
}
