//! Starts the broker as a process for tests, and talks to it.

#![allow(
    clippy::unwrap_used,
    clippy::missing_errors_doc,
    reason = "a test fails by panic"
)]

pub mod bed;
pub mod benchmark;
pub mod command;
pub mod http;
pub mod metrics;
pub mod ports;
pub mod process;
pub mod service;
pub mod site;
pub mod skips;
pub mod topics;
pub mod wire;

pub use streambus_shards::seccomp;
