//! StreamBus: a durable, thread-per-core streaming broker that speaks the Kafka protocol.
//!
//! This crate starts and stops a node. Each other folder of `src/broker` is a crate, and the code
//! map in ARCHITECTURE.md describes them.
//!
//! | Module | What it does |
//! |---|---|
//! | `node` | starts and stops the cores, starts the control thread, and opens the listeners |
//! | `check` | `streambus check`: whether the machine suits a broker |

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

pub mod check;
pub mod node;

pub use streambus_broker_config as config;
pub use streambus_broker_control as control;
pub use streambus_broker_kafka as kafka;
pub use streambus_broker_shard as shard;
