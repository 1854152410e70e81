//! Gives a core a connection that another node has opened to it.

use std::rc::Rc;

use streambus_broker_peers::CoreConnection;
use streambus_shards::{CoreId, Traffic};

use super::Ask;
use crate::Messenger;
use crate::Shard;

/// A connection that the control thread has accepted.
#[derive(Debug)]
pub struct ServePeer(Box<CoreConnection>);

impl Ask for ServePeer {
    type Answer = ();

    /// Not `Work`: appends may hold all its tickets until this very connection has replicated them.
    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) {
        // A core that is not in service yet closes the connection.
        if let Some(nodes) = shard.messenger.nodes.get() {
            nodes.serve(*self.0);
        }
    }
}

/// Passes a connection to the core that the other node has named. Closes the connection if this
/// node has no such core: the other node has old metadata, and will connect again.
pub async fn pass_connection(messenger: &Messenger, connection: Box<CoreConnection>) {
    let called = connection.called();
    let is_here = called.node == messenger.image.with(streambus_metadata::NodeView::node);
    if is_here && usize::from(called.core) < messenger.cores() {
        // If the core has stopped, the connection is dropped, and so closed.
        let _ = messenger
            .ask(CoreId(called.core), ServePeer(connection))
            .await;
    }
}
