//! The handlers of all APIs. `table` lists the APIs, each family has a file, and the other files
//! are shared by the handlers.

#![allow(
    clippy::unused_async,
    reason = "all handlers have one signature, and some never wait"
)]

mod acls;
mod admin;
mod attributes;
mod cluster;
mod configs;
mod coordinators;
mod credentials;
mod delegation;
mod disks;
pub(super) mod features;
pub(super) mod fetch;
mod group_offsets;
mod groups;
mod keys;
mod leaders;
mod log_dirs;
mod metadata;
mod mirrors;
mod offsets;
pub(super) mod produce;
mod queries;
mod quorum;
mod quotas;
mod registry;
mod replicas;
mod response_room;
mod sasl;
mod services;
pub(super) mod share_fetch;
mod share_groups;
pub(super) mod table;
mod tenants;
#[cfg(test)]
pub(super) mod test_host;
mod together;
mod topic_partitions;
mod topics;
mod transactions;
mod users;
mod whole_topics;
