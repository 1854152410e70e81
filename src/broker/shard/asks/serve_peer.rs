//! Gives a core a connection that another node has opened to it.

use std::rc::Rc;

use streambus_shards::{CoreId, Traffic};

use super::Ask;
use crate::peers::CoreConnection;
use crate::shard::Shard;

/// A connection that the control thread has accepted.
#[derive(Debug)]
pub struct ServePeer(Box<CoreConnection>);

impl Ask for ServePeer {
    type Answer = ();

    /// Appends may hold all tickets for work until this connection has replicated them.
    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) {
        // A core that is not in service yet closes the connection.
        if let Some(nodes) = shard.cluster.nodes.get() {
            nodes.serve(*self.0);
        }
    }
}

/// Passes a connection to its core. Closes it if this node has no such core: the caller has old
/// metadata, and calls again.
pub(crate) async fn pass_connection(shard: &Rc<Shard>, connection: Box<CoreConnection>) {
    let called = connection.called();
    let is_here = called.node == shard.image(streambus_metadata::NodeView::node);
    if is_here && usize::from(called.core) < shard.cores() {
        // A core that has stopped closes it too.
        let _ = shard.ask(CoreId(called.core), ServePeer(connection)).await;
    }
}
