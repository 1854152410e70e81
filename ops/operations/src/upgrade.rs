//! How far a rolling upgrade is, and its end.

use streambus_client::blocking::{Client, Feature};
use streambus_client::gathered::{Gap, Gathered, Part};
use streambus_client::versions::VERSION_FEATURE;

use crate::nodes::Node;
use crate::{ErrorKind, OperationError, Result};

/// The versions of all nodes.
#[derive(Debug)]
pub struct ClusterVersions {
    /// Each node's number, with its versions if it answers.
    pub nodes: Vec<(i32, Option<Feature>)>,
}

impl ClusterVersions {
    /// Asks each node. One that counts as running and does not answer is a gap.
    pub fn gather(client: &mut Client, nodes: &[Node]) -> Gathered<ClusterVersions> {
        let mut gaps = Vec::new();
        let mut ask = |node: &Node| {
            let broker = node.brokers.first()?.id;
            client
                .feature(broker, VERSION_FEATURE)
                .unwrap_or_else(|cause| {
                    gaps.push(Gap::of(Part::Broker(broker), cause));
                    None
                })
        };
        let nodes = nodes.iter().map(|node| (node.number, ask(node))).collect();
        Gathered::new(ClusterVersions { nodes }, gaps)
    }

    /// The version that the cluster uses.
    pub fn finalized(&self) -> Option<i16> {
        self.known().map(|it| it.finalized).max()
    }

    /// Whether all nodes answer, and know a newer version.
    pub fn can_finalize(&self) -> bool {
        self.nodes
            .iter()
            .all(|(_, known)| known.map(|it| it.newest) > self.finalized())
    }

    fn known(&self) -> impl Iterator<Item = Feature> {
        self.nodes.iter().filter_map(|(_, known)| *known)
    }
}

/// Lets the cluster use the newest version, and returns that. Afterwards no node can go back.
pub fn finalize(client: &mut Client, dry_run: bool) -> Result<i16> {
    let nodes = Node::all(client)?;
    // The controller refuses a version that a silent node does not know.
    let (versions, _) = client
        .impatiently(|client| ClusterVersions::gather(client, &nodes))
        .partial();
    let Some(newest) = versions.known().map(|it| it.newest).max() else {
        let message = format!("no running node has the feature {VERSION_FEATURE}; start the nodes");
        return Err(ErrorKind::Unavailable.because(message));
    };
    if versions.finalized() != Some(newest) {
        client
            .update_feature(VERSION_FEATURE, newest, dry_run)
            .map_err(OperationError::of_state)?;
    }
    Ok(newest)
}
