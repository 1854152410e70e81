//! The simulator's own proof: its checkers fail when they must, and a few hundred seeds pass.

#![allow(clippy::unwrap_used, reason = "a test fails by panic")]

mod answers;
mod caching;
mod checkers;
mod client_model;
mod cluster;
mod compaction;
mod conditions;
mod custody;
mod damage;
mod disks;
mod failover;
mod faults;
mod former_replicas;
mod gathering;
mod healing;
mod indexes;
mod isolation;
mod large_topic;
mod late_writes;
mod links;
mod local_caching;
mod majority;
mod migration;
mod mirror;
mod node;
mod operators;
mod placement;
mod quiet_partitions;
mod quotas;
mod reassignments;
mod restore;
mod retention;
mod rig;
mod scale;
mod seeds;
mod shares;
mod sweep;
mod tiers;
mod transactions;
mod versions;
mod views;
