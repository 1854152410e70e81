//! Remembers when nodes went out of service, so that responses still list them for a while.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{Change, NodeId};
use streambus_shards::{Instant, now};

use super::image::CoreImage;
use super::parts::BaseParts;

/// How long responses still list a node after it went out of service. Kafka's controller takes
/// about as long to notice a failure. librdkafka gives up all work for a broker as soon as a
/// response does not list it, and `send_offsets_to_transaction` may then never return (its issue
/// 5511). As long as the broker is listed, librdkafka tries to connect, and finds out who has taken
/// over.
///
/// A node that was stopped is not listed, as in Kafka. Requests that go to every broker, such as
/// `ListGroups`, would fail during each rolling restart.
const LISTED_FOR: Duration = Duration::from_secs(10);

/// The nodes that went out of service while this core ran.
pub struct Departures {
    /// When each fenced node was fenced.
    left: RefCell<BTreeMap<NodeId, Instant>>,
    image: Rc<CoreImage>,
}

impl Departures {
    pub(super) fn new(base: &BaseParts) -> Departures {
        Departures {
            left: RefCell::default(),
            image: Rc::clone(&base.image),
        }
    }

    /// Records when nodes are fenced, and forgets the nodes that are unfenced.
    pub(super) fn note_fencing(&self, changes: &[Change]) {
        let mut left = self.left.borrow_mut();
        for change in changes {
            match change {
                Change::NodeFenced {
                    node,
                    is_fenced: true,
                } => {
                    left.entry(*node).or_insert_with(now);
                }
                Change::NodeFenced { node, .. } => {
                    left.remove(node);
                }
                _ => {}
            }
        }
    }

    /// Whether a node went out of service only a short time ago, and should still be listed.
    pub fn left_lately(&self, node: NodeId) -> bool {
        // A stopped node stays listed only if no node is in service, because clients treat a
        // response without brokers as an error.
        let is_gone = self.image.with(|image| {
            image.has_stopped(node) && image.nodes().any(|(other, _)| image.serves(other))
        });
        let left = self.left.borrow();
        !is_gone && left.get(&node).is_some_and(|at| at.elapsed() < LISTED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use streambus_shards::sleep;

    use super::*;
    use crate::Shard;
    use crate::tests::{absorb, on_a_core};
    use streambus_metadata::NodeView;

    async fn departure(shard: Rc<Shard>) {
        let node = shard.image(NodeView::node);
        let fence = |is_fenced| absorb(&shard, Change::NodeFenced { node, is_fenced });
        assert!(!shard.cluster.departures.left_lately(node));
        fence(true);
        sleep(LISTED_FOR / 2).await;
        assert!(shard.cluster.departures.left_lately(node));
        fence(true);
        sleep(LISTED_FOR / 2).await;
        assert!(
            !shard.cluster.departures.left_lately(node),
            "it left when it was fenced first"
        );
        fence(false);
        fence(true);
        assert!(shard.cluster.departures.left_lately(node));
        fence(false);
        assert!(!shard.cluster.departures.left_lately(node));
    }

    #[test]
    fn a_node_has_left_lately_for_some_seconds() {
        // Proves how long a node that is out of service is still listed for clients.
        on_a_core(departure);
    }
}
