//! StreamBus: a durable, thread-per-core streaming broker that speaks the Kafka protocol.
//!
//! The broker itself: what each core does with a request. ARCHITECTURE.md is the map.
//!
//! A folder or file may use only those above it in this table:
//!
//! | Folder or file | What it does |
//! |---|---|
//! | `config`, `error` | reads settings from file, environment and flags; maps errors to Kafka's codes |
//! | `peers` | TCP connections between nodes: handshake, frames, timeouts and circuit breakers |
//! | `control` | the controller and its durable log; in a cluster, Raft (`quorum`) |
//! | `shard` | what one core owns: its lanes and partitions, who waits for them, and what cores ask each other |
//! | `replication` | copies partitions from the nodes that lead them, and asks other nodes about partitions |
//! | `coordinators` | runs the rules of groups and transactions on the core that leads their partition |
//! | `kafka` | connections, and a handler for each API; the only place that knows request versions. Handlers get topics, groups and transactional ids only from the resolver, `kafka::call`, which checks the rights first |
//! | `node` | starts and stops the cores, starts the control thread, and opens the listeners |
//! | `check` | `streambus check`: whether the machine suits a broker |

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

pub mod check;
pub mod config;
pub mod control;
pub mod coordinators;
pub mod error;
pub mod kafka;
pub mod node;
pub mod peers;
pub mod replication;
pub mod shard;
