//! Which nodes a secured cluster admits, by the [`Protection`] in their registrations.
//!
//! These rules catch wrong settings, not attackers: they believe what a node says about itself.
//! Certificates and the shared secret keep strangers away.

use streambus_proto::error_code::ErrorCode;
use streambus_settings::protection::Protection;

use super::command::Refusal;
use super::image::Image;
use super::node::{CLUSTER_ENDPOINT, Endpoint, NodeId, Registration};
use super::versions::SIXTH_VERSION;

/// The host of a second [`CLUSTER_ENDPOINT`], whose port has the bits of a [`Protection`].
///
/// `finalize` needs these bits, so a controller of release 0.5 must store them. That release keeps
/// any endpoint, shows none of this name to clients, and calls only the first.
const PROTECTION_HOST: &str = "(protection)";

const PROOF_REMEDY: &str = "restart each node with cluster.secret_file or cluster.tls_cert_file, and with cluster.tls_required on; or with cluster.trust_network = true if only nodes can reach cluster.address and cluster.listen_address";

impl Registration {
    /// Announces what the node's settings protect. Call this after the endpoints are added.
    pub fn announce(&mut self, protection: Protection) {
        if protection != Protection::default() {
            self.listeners.push(Endpoint {
                name: CLUSTER_ENDPOINT.to_owned(),
                host: PROTECTION_HOST.to_owned(),
                port: protection.0,
                core_ports: Vec::new(),
            });
        }
    }

    /// What the node has announced. Releases before 0.6 announce nothing.
    fn protection(&self) -> Protection {
        let mut endpoints = self.listeners.iter();
        let found = endpoints.find(|it| it.name == CLUSTER_ENDPOINT && it.host == PROTECTION_HOST);
        found.map_or_else(Protection::default, |endpoint| Protection(endpoint.port))
    }

    fn announces_protection(&self) -> bool {
        self.versions.newest >= SIXTH_VERSION
    }
}

impl Image {
    /// Checks a new node before it gets the metadata. `own` is the member that the new node has
    /// called. `is_proven` tells whether the new node has shown a certificate or the shared secret.
    ///
    /// # Errors
    /// The refusal for the new node.
    pub fn check_new_node(
        &self,
        own: NodeId,
        protection: Protection,
        is_proven: bool,
    ) -> Result<(), Refusal> {
        let counts = |node| node == own || self.serves(node);
        check_closed(self, counts)?;
        if !is_proven && needs_proof(self, counts) {
            return Err(refusal(
                "this cluster has logins or ACLs, and takes only nodes that prove who they are; give this node the cluster.secret_file or the certificates of the others".to_owned(),
            ));
        }
        check_not_weaker(protection, |fact| any_has(self, fact))
    }

    /// The settings in which `node` lacks a protection that another node has, even if the weakness
    /// is allowed.
    pub fn weakness_of(&self, node: NodeId) -> Option<&'static str> {
        let protection = self.registration(node)?.protection();
        protection.lack(|fact| any_has(self, fact))
    }

    /// Whether a node with the shared secret must still talk to nodes without it. That holds until
    /// all other nodes have started with the secret, and none can go back to release 0.5.
    pub fn awaits_secret(&self, own: NodeId) -> bool {
        let mut others = self.nodes().filter(|(node, _)| *node != own);
        self.version() < SIXTH_VERSION
            || others.any(|(_, other)| !other.protection().has(Protection::SECRET))
    }
}

fn refusal(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidRegistration, message)
}

fn any_has(image: &Image, fact: Protection) -> bool {
    image.nodes().any(|(_, one)| one.protection().has(fact))
}

fn needs_proof(image: &Image, counts: impl Fn(NodeId) -> bool) -> bool {
    let mut nodes = image.nodes();
    nodes.any(|(node, one)| counts(node) && one.protection().has(Protection::NEEDS_PROOF))
}

/// A node that accepts any caller as a node, although the cluster needs proof. Only the nodes for
/// which `counts` returns `true` are considered.
fn open_node(image: &Image, counts: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let is_open = |one: &Registration| {
        one.announces_protection() && !one.protection().has(Protection::DEMANDS_PROOF)
    };
    let (node, _) = image
        .nodes()
        .find(|(node, one)| counts(*node) && is_open(one))?;
    needs_proof(image, counts).then_some(node)
}

fn check_closed(image: &Image, counts: impl Fn(NodeId) -> bool) -> Result<(), Refusal> {
    let Some(NodeId(node)) = open_node(image, counts) else {
        return Ok(());
    };
    Err(refusal(format!(
        "this cluster has logins or ACLs, and takes no new node while anybody can pose as a node to node {node}; {PROOF_REMEDY}"
    )))
}

fn check_not_weaker(
    protection: Protection,
    is_expected: impl Fn(Protection) -> bool,
) -> Result<(), Refusal> {
    let Some(weakness) = protection.weakness(is_expected) else {
        return Ok(());
    };
    Err(refusal(format!(
        "this node would open the cluster: unlike on other nodes, {weakness}; give it their release and their security settings, or set security.allow_weaker_node = true"
    )))
}

/// The controller's check of a join, which a node of release 0.5 may have passed on unchecked. A
/// stopped node does not count, so that a new one can replace it.
pub(super) fn check_join(image: &Image) -> Result<(), Refusal> {
    check_closed(image, |node| image.serves(node))
}

/// Refuses a node that is weaker than the cluster.
///
/// A new node needs each protection that any node has. A restarting node needs only those that all
/// nodes had, including itself. So a cluster can gain a protection node by node, and can turn back
/// until the last node has it.
pub(super) fn check_registration(
    image: &Image,
    node: NodeId,
    registration: &Registration,
) -> Result<(), Refusal> {
    let protection = registration.protection();
    if image.registration(node).is_none() {
        return check_not_weaker(protection, |fact| any_has(image, fact));
    }
    if !registration.announces_protection() {
        // The node has gone back to the previous release.
        return Ok(());
    }
    let all_have = |fact| image.nodes().all(|(_, one)| one.protection().has(fact));
    check_not_weaker(protection, all_have)
}

/// Why the cluster must keep its version: after `finalize`, a node would not start again.
pub(super) fn obstacle_to_finalize(image: &Image) -> Option<String> {
    if let Some(NodeId(node)) = open_node(image, |_| true) {
        return Some(format!(
            "this cluster has logins or ACLs, and anybody can pose as a node to node {node}; {PROOF_REMEDY}"
        ));
    }
    let mut nodes = image.nodes();
    let (NodeId(node), _) = nodes.find(|(_, one)| one.protection().has(Protection::UNSAFE))?;
    Some(format!(
        "node {node} has unsafe settings, with which it would not start after this; its log and `streambus check` name them; restart it with the remedy"
    ))
}

#[cfg(test)]
mod tests;
