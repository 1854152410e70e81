//! The controller: decides changes of the metadata, makes them durable, and sends them to all
//! cores.
//!
//! A *command* asks for a change. The controller *decides* the command: it either refuses it, or
//! turns it into a *delta*. A core *absorbs* the delta by applying it to its *image*, which is the
//! core's copy of the metadata.
//!
//! * A standalone node runs [`Controller::run`] over the [`log`].
//! * The nodes of a cluster run Raft over that log, as Kafka's controllers do: see [`quorum`].
//! * A node without metadata first goes through [`founding`] and [`joining`].

#![forbid(unsafe_code)]

use std::sync::Arc;

use streambus_metadata::{Limits, NodeFile, NodeId};
use streambus_settings::Config;

use streambus_broker_config::lane_config;

mod controller;
pub mod founding;
mod hello;
pub mod joining;
pub mod log;
pub mod new_address;
mod old_log;
pub mod quorum;
pub mod recovery;
pub mod repair_check;
mod scrub;
pub mod second_cluster;
pub mod usage;

pub use controller::{Controller, Publish, Submit, node_stopped};
pub use quorum::{Leaseholder, QuorumState};
pub use scrub::MetadataScrub;

/// The settings that accompany each command of a node.
pub fn node_file(node: NodeId, config: &Config) -> NodeFile {
    NodeFile {
        node,
        settings: Arc::new(config.by_kafkas_names()),
        limits: limits(config),
    }
}

/// The limits on the metadata, from a node's settings.
pub fn limits(config: &Config) -> Limits {
    let limits = &config.limits;
    Limits {
        topics_max: limits.topics_max,
        partitions_max: limits.partitions_max,
        partitions_per_topic_max: limits.partitions_per_topic_max,
        message_bytes_max: lane_config(&config.storage).batch_bytes_max(),
    }
}
