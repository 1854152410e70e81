//! Cores wait for each other when a node starts or stops.

use std::rc::Rc;

use streambus_shards::Traffic;

use super::Ask;
use crate::Shard;

/// Waits until a core has started. The ask does nothing: only a started core serves asks.
#[derive(Debug, Clone, Copy)]
pub struct AwaitStart;

impl Ask for AwaitStart {
    type Answer = ();

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, _: Rc<Shard>) {}
}

/// Tells a core that the node stops. The core finishes the requests that have begun, then closes
/// its connections.
#[derive(Debug, Clone, Copy)]
pub struct BeginStop;

impl Ask for BeginStop {
    type Answer = ();

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) {
        shard.lifecycle.begin_stop();
    }
}

/// Tells a core that the sender has no connections left, because the node stops.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionsClosed;

impl Ask for ConnectionsClosed {
    type Answer = ();

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) {
        shard.lifecycle.connections_closed();
    }
}
