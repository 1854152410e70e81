//! `streambus perf`: measures any broker that speaks the Kafka protocol.
//!
//! | Module | Job |
//! |---|---|
//! | `commands` | the verbs and their flags |
//! | `scenarios`, `workload` | the table of presets; what a load consists of |
//! | `shape` | captured traffic, and its file |
//! | `run` | one measurement: creates a topic, drives the load, verifies, deletes the topic |
//! | `load` | the threads that produce and consume, and what they count |
//! | `agent` | the same threads on another machine |
//! | `connect` | all connections to brokers |
//! | `verify` | finds records that are lost, doubled or reordered |
//! | `search`, `compare`, `statistics` | the highest rate; paired runs; what counts as a difference |
//! | `launch`, `process`, `stages` | starts local brokers; reads their CPU time and their metrics |
//! | `stalls` | tells the stalls of the machine and its disk from the broker's |
//! | `probe`, `sink` | the limits of the machine; a server that discards |
//! | `report` | the results as text, JSON and HTML |
#![forbid(unsafe_code)]
#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "measurements move between counts and floats, far below 2^53"
)]

// Its `eprintln!` replaces the standard one, which panics if standard error is closed.
#[macro_use]
extern crate streambus_terminal;

mod agent;
mod commands;
mod compare;
mod connect;
mod error;
mod launch;
mod load;
mod probe;
mod process;
mod report;
mod run;
mod scenarios;
mod search;
mod shape;
mod sink;
mod stages;
mod stalls;
mod statistics;
mod units;
mod verify;
mod workload;

pub use commands::PerfCommand;

#[cfg(test)]
mod tests;
