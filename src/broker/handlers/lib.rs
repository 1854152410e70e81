//! The table of all APIs, and the handlers of those that carry no records. Each family of APIs has
//! a file. `admin`, `together`, `response_room` and `whole_topics` are shared by the handlers.

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]
#![allow(
    clippy::unused_async,
    reason = "all handlers have one signature, and some never wait"
)]

mod acls;
mod admin;
mod attributes;
mod client_metrics;
mod cluster;
mod configs;
mod coordinators;
mod credentials;
mod cuts;
mod delegation;
mod disks;
mod features;
mod group_offsets;
mod groups;
mod keys;
mod log_dirs;
mod metadata;
mod mirrors;
mod offsets;
mod queries;
mod quorum;
mod quotas;
mod registry;
mod replicas;
mod response_room;
mod sasl;
mod services;
mod share_groups;
mod streams_groups;
mod table;
mod tenants;
#[cfg(test)]
mod tests;
mod together;
mod topic_partitions;
mod topics;
mod transactions;
mod users;
mod whole_topics;

pub use table::APIS;
