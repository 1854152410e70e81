//! Links between nodes that are broken, although both nodes reach the controller.
//!
//! A link counts as broken only if both of its nodes report that. The controller then **avoids** a
//! small set of nodes that includes one end of each broken link. An avoided node leads nothing that
//! another replica can lead. So all leaders and coordinators reach each other.
//!
//! For example, if A reaches neither B nor C, the controller avoids A, and not B and C.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;

use crate::{Change, Decide, Image, NodeFile, NodeId, Record, Refusal};

#[cfg(test)]
mod tests;

/// What a node has last reported. A node that reaches all others has no record.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct NodeLinks {
    /// The nodes that do not answer this node, sorted.
    pub unreached: Vec<NodeId>,
    /// Whether the controller has chosen to avoid this node.
    pub is_avoided: bool,
}

impl Record for NodeLinks {
    type Key = NodeId;

    fn of_node(node: NodeId) -> Option<RangeInclusive<NodeId>> {
        Some(node..=node)
    }
}

impl Image {
    /// The nodes that a node has reported as silent.
    pub fn unreached_by(&self, node: NodeId) -> &[NodeId] {
        let links = self.table::<NodeLinks>().get(&node);
        links.map_or(&[], |links| &links.unreached)
    }

    /// Whether two nodes in service do not reach each other.
    pub fn is_link_broken(&self, one: NodeId, other: NodeId) -> bool {
        let says = |one, other| self.unreached_by(one).contains(&other) && self.serves(one);
        says(one, other) && says(other, one)
    }

    /// The other ends of a node's broken links.
    pub fn cut_off_from(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let unreached = self.unreached_by(node).iter().copied();
        unreached.filter(move |other| self.is_link_broken(node, *other))
    }

    /// Whether a node should lead nothing because of its broken links.
    pub fn is_avoided(&self, node: NodeId) -> bool {
        let links = self.table::<NodeLinks>().get(&node);
        links.is_some_and(|links| links.is_avoided) && self.cut_off_from(node).next().is_some()
    }
}

/// A node reports the nodes that it does not reach.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportLinks {
    /// The node.
    pub node: NodeId,
    /// See [`NodeLinks::unreached`].
    pub unreached: Vec<NodeId>,
}

impl Decide for ReportLinks {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let is_other = |node: &NodeId| *node != self.node && image.registration(*node).is_some();
        let unreached: BTreeSet<NodeId> = self.unreached.iter().copied().filter(is_other).collect();
        let before = image.table::<NodeLinks>();
        let mut changes = Vec::new();
        let mut all = BTreeMap::new();
        for (node, links) in before {
            all.insert(*node, links.unreached.clone());
        }
        if unreached.is_empty() || image.registration(self.node).is_none() {
            if all.remove(&self.node).is_some() {
                changes.push(Change::remove::<NodeLinks>(self.node));
            }
        } else {
            all.insert(self.node, unreached.into_iter().collect());
        }
        let avoided = choose_avoided(image, &all);
        for (node, unreached) in all {
            let links = NodeLinks {
                unreached,
                is_avoided: avoided.contains(&node),
            };
            if before.get(&node) != Some(&links) {
                changes.push(Change::put(node, links));
            }
        }
        Ok(changes)
    }
}

/// Chooses one end of each broken link, greedily: the node with the most broken links comes first.
/// Of equals, a node that is avoided already wins, so that leaders stay where they are.
fn choose_avoided(image: &Image, unreached: &BTreeMap<NodeId, Vec<NodeId>>) -> BTreeSet<NodeId> {
    let mut avoided = BTreeSet::new();
    if planted::on("ignore-broken-links") {
        return avoided;
    }
    loop {
        let is_candidate = |node: &NodeId| !avoided.contains(node) && image.serves(*node);
        let ranked = unreached.iter().filter(|(node, _)| is_candidate(node));
        let ranked = ranked.map(|(node, others)| {
            let agrees = |other: &NodeId| unreached.get(other).is_some_and(|it| it.contains(node));
            let broken = others
                .iter()
                .filter(|other| is_candidate(other) && agrees(other));
            (broken.count(), image.is_avoided(*node), *node)
        });
        // Stop when no candidate has a broken link to another candidate.
        let Some((1.., _, node)) = ranked.max() else {
            return avoided;
        };
        avoided.insert(node);
    }
}
