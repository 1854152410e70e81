//! The `spec` of a cluster resource. The API server checks it, and fills in all defaults.
//!
//! `k8s/generator/values.py` describes the fields.

use serde::Deserialize;
use serde_json::{Map, Value};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Spec {
    pub(super) replicas: u32,
    pub(super) image: Image,
    pub(super) cluster_domain: String,
    pub(super) settings: Map<String, Value>,
    pub(super) storage: Storage,
    pub(super) listeners: Listeners,
    /// The definitions of release 0.3 lack the fields with a default.
    #[serde(default)]
    pub(super) service: ClientService,
    pub(super) external: External,
    pub(super) tls: Tls,
    pub(super) auth: Auth,
    pub(super) probes: Map<String, Value>,
    pub(super) anti_affinity: Strictness,
    pub(super) zones: Zones,
    pub(super) env: Vec<Value>,
    pub(super) run_as_user: u32,
    pub(super) seccomp_profile: String,
    pub(super) paused: bool,
    pub(super) finalize_upgrades: bool,
    pub(super) deletion_policy: String,
    /// The fields that go into a Pod as they are.
    #[serde(flatten)]
    pub(super) others: Value,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Image {
    pub(super) repository: String,
    pub(super) tag: String,
    pub(super) pull_policy: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Storage {
    pub(super) size: String,
    pub(super) class_name: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct Listeners {
    pub(super) client: Listener,
    pub(super) registry: RegistryPort,
    pub(super) ipv6: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct RegistryPort {
    pub(super) enabled: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Listener {
    pub(super) port: u16,
    pub(super) advertise: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ClientService {
    pub(super) session_affinity: String,
    pub(super) session_affinity_seconds: u32,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct External {
    pub(super) enabled: bool,
    #[serde(rename = "type")]
    pub(super) service_type: String,
    pub(super) domain: String,
    pub(super) port: u16,
    pub(super) first_node_port: u32,
    pub(super) annotations: Value,
    pub(super) source_ranges: Vec<String>,
}

impl External {
    pub(super) fn is_node_port(&self) -> bool {
        self.service_type == "NodePort"
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Tls {
    pub(super) enabled: bool,
    pub(super) secret_name: String,
    pub(super) node_subjects: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Auth {
    pub(super) enabled: bool,
    pub(super) mechanisms: Vec<String>,
    pub(super) authorize: bool,
    pub(super) admin_user: String,
    pub(super) admin_secret: String,
    #[serde(default)]
    pub(super) kerberos_secret: String,
    #[serde(default)]
    pub(super) delegation_token_secret: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Zones {
    pub(super) spread: Strictness,
    pub(super) as_racks: bool,
    pub(super) check_version: bool,
}

/// How much a rule of placement binds the scheduler.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) enum Strictness {
    None,
    Preferred,
    Required,
}
