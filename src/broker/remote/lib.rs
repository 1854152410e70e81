//! Lets a core ask the cores of other nodes, as coordinators of transactions do.
//!
//! `shard::remote` and `shard::remote_asks` have the requests. This crate has their connections and
//! their bytes. A connection arrives at the node's `cluster.address`, and the control thread passes
//! it to its core.

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

mod answers;
mod asks;
mod connection;
pub mod wire;

pub use answers::RemoteRequest;
pub use asks::{Asks, ServeConnection};
pub use connection::{connect, greet, own_broker_epoch};
