//! The simulator: whole nodes run in one thread from a seed, with client workloads, faults, and
//! checkers of the results.
//!
//! | Part | What it is |
//! |---|---|
//! | [`cluster`] | brokers, each on a host of its own, running the code that ships |
//! | [`store`] | their object store, with its faults |
//! | `swarm` | what a seed draws: operations, rates, sizes, faults |
//! | `commands` | each command that changes the metadata, and how seeds come to give it |
//! | `workload` | a seed from beginning to end, one file an operation |
//! | [`run`] | runs seeds, judges them, reports them |
//! | [`speed`] | how fast virtual time passes |
//! | [`client`] | a client over the protocol crate's cores; runs in both worlds |
//! | `planted` | bugs on purpose, by which the checkers are proved |
//! | [`history`] | what clients did and saw, with the virtual times |
//! | [`checkers`] | what must hold of any history; pure, apart from the work that made it |

#![forbid(unsafe_code)]

pub mod broker_log;
pub mod checkers;
pub mod client;
pub mod cluster;
mod commands;
mod dice;
pub mod history;
pub mod planted;
pub mod run;
pub mod speed;
pub mod store;
mod swarm;
mod workload;

pub use swarm::{
    FIRST_ACCOUNTS_SEED, FIRST_CACHING_SEED, FIRST_CLUSTER_SEED, FIRST_DISKS_SEED,
    FIRST_LATEST_SEED, FIRST_MIXED_SEED, FIRST_RACE_SEED, FIRST_REMOVAL_SEED, FIRST_SHARE_SEED,
    FIRST_SMALL_BUDGET_SEED, FIRST_VIEW_SEED, LOCAL_CACHING_SEEDS, TIER_SEEDS,
};
