//! Copies partitions from the nodes that lead them.
//!
//! A core that follows partitions connects to each core that leads some of them. One connection
//! serves all partitions of this pair of cores. This crate moves the batches: it has the two ends
//! of such a connection, and their bytes. It changes no log: `shard::replicas` does.

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

mod follower;
mod leader;
mod restore;
mod wire;

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::{Queue, sleep, spawn, spawn_in};

use streambus_broker_peers::Network;
use streambus_broker_remote::{Asks, ServeConnection};
use streambus_broker_shard::Shard;
use streambus_broker_shard::remote::OtherNodes;

/// How often a core's network gets the present settings.
const CONFIGURE_EVERY: Duration = Duration::from_secs(1);

/// Copies partitions from other nodes and sends them to others, for as long as the core runs.
/// The node must have registered.
/// The result must be kept for as long. `session` is how long a lease lasts.
pub fn start(shard: &Rc<Shard>, network: Rc<Network>, session: Duration) -> Rc<dyn OtherNodes> {
    spawn(keep_configuring(Rc::clone(shard), Rc::clone(&network))).detach();
    let following = Rc::clone(shard);
    let calling = Rc::clone(&network);
    spawn(async move {
        loop {
            let source = following.replicas.sources.next_source().await;
            spawn(follower::replicate_from(
                Rc::clone(&following),
                Rc::clone(&calling),
                source,
            ))
            .detach();
        }
    })
    .detach();
    spawn(Rc::clone(&shard.replicas.in_sync).run(shard.messenger.clone(), session)).detach();
    for (number, lane) in shard.lanes() {
        let lane = (number, Rc::clone(lane));
        let restoring = restore::keep_restoring(Rc::clone(shard), Rc::clone(&network), lane);
        spawn_in(Queue::Background, restoring).detach();
    }
    let serve: ServeConnection = |shard, stream| Box::pin(leader::serve(shard, stream));
    let nodes: Rc<dyn OtherNodes> = Asks::new(Rc::clone(shard), network, serve);
    shard.messenger.nodes.connect(&nodes);
    nodes
}

async fn keep_configuring(shard: Rc<Shard>, network: Rc<Network>) {
    loop {
        shard.image(|image| network.configure(&image.settings().cluster));
        network.forget_unused();
        sleep(CONFIGURE_EVERY).await;
    }
}
