//! Whether a node starts with its security settings, and when it begins to demand the secret.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_control::log::OpenedLog;
use streambus_broker_control::quorum::QuorumHandle;
use streambus_metadata::{Image, SIXTH_VERSION};
use streambus_security::advice::{Risk, Severity};
use streambus_security::{NodeProof, NodeSecurity};
use streambus_shards::sleep;

use super::NodeError;

/// How often a node looks whether all others have the secret.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Refuses unsafe settings. `cluster` has the metadata if the node is a member already.
///
/// A member of a cluster that is being upgraded starts with them, because its clients need it. They
/// prevent `finalize` instead.
pub(super) fn check_settings(
    security: &NodeSecurity,
    cluster: Option<&Image>,
) -> Result<(), NodeError> {
    let is_refused = |risk: &&Risk| match (risk.severity, cluster) {
        (Severity::Warning, _) | (Severity::RefusedInNewNode, Some(_)) => false,
        (Severity::Refused, Some(image)) => image.version() >= SIXTH_VERSION,
        (_, None) => true,
    };
    match security.risks().iter().find(is_refused) {
        Some(Risk { found, remedy, .. }) => Err(NodeError::Machine(format!("{found}; {remedy}"))),
        None => Ok(()),
    }
}

/// Checks the settings against the metadata, and tells the node whether others may lack the secret.
pub(super) fn apply(security: &NodeSecurity, opened: &OpenedLog) -> Result<(), NodeError> {
    let image = &opened.image;
    let is_member = !image.voters().is_empty();
    check_settings(security, is_member.then_some(image))?;
    if let Some(proof) = &security.cluster {
        proof.await_secret(image.awaits_secret(opened.identity.node));
    }
    Ok(())
}

/// Ends the time in which this node talks to nodes without the secret, once the metadata allow it.
pub(super) async fn demand_secret_when_due(proof: Arc<NodeProof>, handle: Rc<QuorumHandle>) {
    if !proof.await_secret(handle.awaits_secret()) {
        return;
    }
    tracing::warn!(
        "cluster.address also takes connections without the secret, until all nodes have started with cluster.secret_file and the upgrade is finalized"
    );
    while proof.await_secret(handle.awaits_secret()) {
        sleep(LOOK_EVERY).await;
    }
    tracing::info!("all nodes have the secret of cluster.secret_file");
}
