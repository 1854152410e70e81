//! The template of a node's Pod. A test keeps it equal to that of the Helm chart.

use serde_json::{Value, json};

use super::settings::{self, ADMIN_FOLDER, KERBEROS_FOLDER, TLS_FOLDER, TOKENS_FOLDER};
use super::spec::{Spec, Strictness};
use super::{ADMIN_PORT, CLUSTER_PORT, Cluster, REGISTRY_PORT};
use crate::error::Error;

/// The files of `/etc/streambus` are annotations of the Pod. A shared `ConfigMap` would hand a
/// wrong setting also to nodes that restart by themselves, while the roll has stopped at the first.
const FILES: [(&str, &str); 2] = [
    ("streambus.toml", "streambus.io/settings"),
    ("admin.profile", "streambus.io/profile"),
];
/// Further nodes then change no template, and restart no Pod.
const SEEDS_MAX: u32 = 3;
/// A node leaves its volume alone while this folder has a file with the name of its Pod.
const HOLD_FOLDER: &str = "/run/streambus/hold";
/// Where the command line looks for a broker, unless a flag names another address.
const COMMAND_LINE_PORT: u16 = 9092;

pub(super) fn template(cluster: &Cluster) -> Result<Value, Error> {
    let spec = &cluster.spec;
    let own = own_settings(cluster)?;
    let paths: Vec<&str> = own.iter().map(|(path, _)| *path).collect();
    let mut texts = vec![settings::to_toml(&settings::of(spec, &paths)?)];
    let mut variables = vec![
        named("POD_NAME", field("metadata.name")),
        named("POD_NAMESPACE", field("metadata.namespace")),
        named(
            "POD_HOLD_FILE",
            literal(&format!("{HOLD_FOLDER}/$(POD_NAME)")),
        ),
    ];
    for (path, source) in own {
        let name = path.replace('.', "__").to_uppercase();
        variables.push(named(&format!("STREAMBUS_{name}"), source));
    }
    if spec.tls.enabled || spec.auth.enabled {
        texts.push(settings::to_toml(&settings::profile(
            spec,
            &cluster.bootstrap(),
        )));
        variables.push(named(
            "STREAMBUS_PROFILE",
            literal("/etc/streambus/admin.profile"),
        ));
    } else if spec.listeners.client.port != COMMAND_LINE_PORT {
        let address = format!("127.0.0.1:{}", spec.listeners.client.port);
        variables.push(named("STREAMBUS_BOOTSTRAP", literal(&address)));
    }
    if spec.auth.enabled && !spec.tls.enabled {
        variables.push(named("POD_DEFAULTS", literal(&defaults_without_tls(spec)?)));
    }
    if !spec.auth.kerberos_secret.is_empty() {
        let file = format!("{KERBEROS_FOLDER}/krb5.conf");
        variables.push(named("KRB5_CONFIG", literal(&file)));
    }
    variables.extend_from_slice(&spec.env);

    let (mut annotations, mut files) = (spec.others["podAnnotations"].clone(), Vec::new());
    for ((file, annotation), text) in FILES.into_iter().zip(texts) {
        annotations[annotation] = json!(text);
        let source = format!("metadata.annotations['{annotation}']");
        files.push(json!({"path": file, "fieldRef": {"fieldPath": source}}));
    }
    let mut labels = spec.others["podLabels"].clone();
    for (key, value) in cluster.labels().as_object().into_iter().flatten() {
        labels[key] = value.clone();
    }
    let mut pod = json!({
        "serviceAccountName": cluster.name(),
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "securityContext": security(spec),
        "containers": [container(spec, &variables)],
    });
    for key in [
        "affinity",
        "imagePullSecrets",
        "nodeSelector",
        "priorityClassName",
        "terminationGracePeriodSeconds",
        "tolerations",
    ] {
        pod[key] = spec.others[key].clone();
    }
    add_volumes(cluster, &files, &mut pod);
    add_placement(cluster, &mut pod);
    Ok(json!({"metadata": {"labels": labels, "annotations": annotations}, "spec": pod}))
}

/// What logins without TLS need. The image of an earlier release would refuse these settings in
/// the file.
fn defaults_without_tls(spec: &Spec) -> Result<String, Error> {
    let http = "security.allow_clear_text_http=true";
    if settings::given(spec)?.get("cluster.trust_network") == Some(&json!(true)) {
        return Ok(http.to_owned());
    }
    Ok(format!(
        "{http} cluster.secret_file={ADMIN_FOLDER}/password"
    ))
}

fn named(name: &str, mut source: Value) -> Value {
    source["name"] = json!(name);
    source
}

fn field(path: &str) -> Value {
    json!({"valueFrom": {"fieldRef": {"fieldPath": path}}})
}

fn literal(text: &str) -> Value {
    json!({"value": text})
}

/// The settings that depend on the Pod, with the source of each one's variable.
fn own_settings(cluster: &Cluster) -> Result<Vec<(&'static str, Value)>, Error> {
    let (spec, name) = (&cluster.spec, cluster.name());
    let domain = format!("{name}-nodes.$(POD_NAMESPACE).svc.{}", spec.cluster_domain);
    let seeds = 0..spec.replicas.min(SEEDS_MAX);
    let seeds: Vec<String> = seeds
        .map(|node| format!("{name}-{node}.{domain}:{CLUSTER_PORT}"))
        .collect();
    let mut own = vec![
        (
            "node.id",
            field("metadata.labels['apps.kubernetes.io/pod-index']"),
        ),
        (
            "cluster.address",
            literal(&format!("$(POD_NAME).{domain}:{CLUSTER_PORT}")),
        ),
        ("cluster.seeds", literal(&seeds.join(","))),
        (
            "listeners.main.advertised_host",
            literal(&format!("$(POD_NAME).{domain}")),
        ),
    ];
    if !settings::given(spec)?.contains_key("node.cores") {
        let request = json!({"resource": "requests.cpu", "divisor": "1"});
        own.push((
            "node.cores",
            json!({"valueFrom": {"resourceFieldRef": request}}),
        ));
    }
    if spec.zones.as_racks {
        own.push(("node.rack", field(super::zones::ZONE_FIELD)));
    }
    let external = &spec.external;
    if external.enabled {
        let host = match external.domain.as_str() {
            "" => field("status.hostIP"),
            domain => literal(&format!("$(POD_NAME).{domain}")),
        };
        own.push(("listeners.external.advertised_host", host));
    }
    if external.enabled && external.is_node_port() {
        // Variables can be joined, but not added. So the node's number is the port's last digit.
        let port = format!("{}$(STREAMBUS_NODE__ID)", external.first_node_port / 10);
        own.push(("listeners.external.advertised_port", literal(&port)));
    }
    Ok(own)
}

fn security(spec: &Spec) -> Value {
    let profile = match spec.seccomp_profile.as_str() {
        "" => json!({"type": "RuntimeDefault"}),
        file => json!({"type": "Localhost", "localhostProfile": file}),
    };
    let mut context = json!({"runAsNonRoot": true, "fsGroupChangePolicy": "OnRootMismatch", "seccompProfile": profile});
    if spec.run_as_user != 0 {
        for key in ["runAsUser", "runAsGroup", "fsGroup"] {
            context[key] = json!(spec.run_as_user);
        }
    }
    context
}

fn container(spec: &Spec, variables: &[Value]) -> Value {
    let ports = [
        ("kafka", spec.listeners.client.port),
        ("cluster", CLUSTER_PORT),
        ("admin", ADMIN_PORT),
    ];
    let registry = spec
        .listeners
        .registry
        .enabled
        .then_some(("registry", REGISTRY_PORT));
    let ports = ports.into_iter().chain(registry).chain(
        spec.external
            .enabled
            .then_some(("external", spec.external.port)),
    );
    let ports: Value = ports
        .map(|(name, port)| json!({"name": name, "containerPort": port}))
        .collect();
    let mut container = json!({
        "name": "streambus",
        "image": format!("{}:{}", spec.image.repository, spec.image.tag),
        "imagePullPolicy": spec.image.pull_policy,
        "args": ["start", "--config=/etc/streambus/streambus.toml"],
        "env": variables,
        "ports": ports,
        "resources": spec.others["resources"],
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
    });
    let scheme = if spec.tls.enabled { "HTTPS" } else { "HTTP" };
    for (kind, timing) in &spec.probes {
        let path = if kind == "readiness" {
            "/health/ready"
        } else {
            "/health/live"
        };
        let mut probe = timing.clone();
        probe["httpGet"] = json!({"path": path, "port": "admin", "scheme": scheme});
        container[format!("{kind}Probe")] = probe;
    }
    container
}

fn add_volumes(cluster: &Cluster, files: &[Value], pod: &mut Value) {
    let spec = &cluster.spec;
    let mut volumes = vec![json!({"name": "settings", "downwardAPI": {"items": files}})];
    let mut mounts = vec![
        json!({"name": "data", "mountPath": "/var/lib/streambus"}),
        json!({"name": "settings", "mountPath": "/etc/streambus", "readOnly": true}),
    ];
    // The API server lets a resource name a Secret exactly if it uses that Secret.
    for (name, secret, folder) in [
        ("tls", &spec.tls.secret_name, TLS_FOLDER),
        ("admin", &spec.auth.admin_secret, ADMIN_FOLDER),
        ("kerberos", &spec.auth.kerberos_secret, KERBEROS_FOLDER),
        ("tokens", &spec.auth.delegation_token_secret, TOKENS_FOLDER),
    ] {
        if !secret.is_empty() {
            volumes.push(
                json!({"name": name, "secret": {"secretName": secret, "defaultMode": 0o440}}),
            );
            mounts.push(json!({"name": name, "mountPath": folder, "readOnly": true}));
        }
    }
    let hold = cluster.hold_name();
    volumes.push(json!({"name": "hold", "configMap": {"name": hold, "optional": true}}));
    mounts.push(json!({"name": "hold", "mountPath": HOLD_FOLDER, "readOnly": true}));
    pod["volumes"] = Value::Array(volumes);
    pod["containers"][0]["volumeMounts"] = Value::Array(mounts);
}

fn add_placement(cluster: &Cluster, pod: &mut Value) {
    let selector = json!({"matchLabels": cluster.labels()});
    let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": selector});
    if pod["affinity"]["podAntiAffinity"].is_null() {
        let rule = match cluster.spec.anti_affinity {
            Strictness::None => None,
            Strictness::Preferred => {
                Some(("preferred", json!({"weight": 100, "podAffinityTerm": term})))
            }
            Strictness::Required => Some(("required", term)),
        };
        if let Some((word, rule)) = rule {
            pod["affinity"]["podAntiAffinity"] =
                json!({format!("{word}DuringSchedulingIgnoredDuringExecution"): [rule]});
        }
    }
    let otherwise = match cluster.spec.zones.spread {
        Strictness::None => return,
        Strictness::Preferred => "ScheduleAnyway",
        Strictness::Required => "DoNotSchedule",
    };
    pod["topologySpreadConstraints"] = json!([{
        "topologyKey": "topology.kubernetes.io/zone",
        "maxSkew": 1,
        "whenUnsatisfiable": otherwise,
        "labelSelector": selector,
    }]);
}
