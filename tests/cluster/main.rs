//! The broker as its own process, over TCP: crashes, hostile clients, listeners, refused starts.

#![allow(clippy::unwrap_used, reason = "a test fails by panic")]

mod accidents;
mod addresses;
mod admin;
mod api;
mod app;
mod backup;
mod bank;
mod bed;
mod broker_ids;
mod check;
mod cli;
mod client_metrics;
mod cores;
mod crash;
mod cuts;
mod debug;
mod deletion;
mod descriptors;
mod dev;
mod entries;
mod every_command;
mod extremes;
mod full_disk;
mod groups;
mod hostile;
mod idle;
mod inside;
mod io_backends;
mod kept;
mod kept_cluster;
mod kept_services;
mod listeners;
mod machine;
mod manual;
mod members;
mod memory;
mod metrics;
mod migration;
mod mirror;
mod monitoring;
mod nodes;
mod offsets;
mod operators;
mod outages;
mod overload;
mod peers;
mod perf;
mod placement;
mod power;
mod previews;
mod production;
mod queries;
mod quotas;
mod rebalance;
mod records;
mod registry;
mod replay;
mod restore;
mod scrub;
mod security;
mod services;
mod settings;
mod several_disks;
mod share_commands;
mod slow_clients;
mod slow_disk;
mod sql_process;
mod startup;
mod storage_command;
mod storm;
mod streams_groups;
mod tiers;
mod topics;
mod tour;
mod transactions;
mod typed_input;
mod upgrade;
mod validation;
mod volume;
mod waiting;
mod wholeness;

use streambus_harness::{process, wire};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

#[test]
fn is_the_broker_when_asked() {
    // Proves nothing by itself: it is the process that the other tests start.
    process::be_the_broker_if_asked();
}
