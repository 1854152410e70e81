//! The broker as its own process, over TCP: crashes, hostile clients, listeners, refused starts.

#![allow(clippy::unwrap_used, reason = "a test fails by panic")]

mod admin;
mod cli;
mod cores;
mod crash;
mod deletion;
mod descriptors;
mod dev;
mod entries;
mod extremes;
mod full_disk;
mod groups;
mod hostile;
mod idle;
mod inside;
mod kept;
mod large;
mod librdkafka;
mod listeners;
mod members;
mod metrics;
mod nodes;
mod offsets;
mod overload;
mod process;
mod records;
mod scrub;
mod settings;
mod slow_clients;
mod slow_disk;
mod startup;
mod storage_command;
mod storm;
mod topics;
mod tour;
mod transactions;
mod volume;
mod wire;
