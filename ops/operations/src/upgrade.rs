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

    /// A sentence for each node that does not answer while the cluster may be finalized.
    pub fn absences(&self) -> Vec<String> {
        let is_open = self.known().any(|it| it.newest > it.finalized);
        let silent = self.nodes.iter().filter(|(_, it)| is_open && it.is_none());
        let sentence = |(node, _): &(i32, _)| {
            format!("node {node} does not answer; `finalize` counts the release of its last start")
        };
        silent.map(sentence).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_is_named_only_while_finalize_could_end_its_way_back() {
        for (finalized, named) in [(4, 1), (5, 0)] {
            let known = Feature {
                finalized,
                oldest: 1,
                newest: 5,
            };
            let nodes = vec![(0, Some(known)), (1, None)];
            let said = ClusterVersions { nodes }.absences();
            assert_eq!(said.len(), named);
            assert!(said.iter().all(|it| it.starts_with("node 1 ")));
        }
    }
}
