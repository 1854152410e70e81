//! Decides what the broker does. Each rule is a plain state machine: it takes an event and returns
//! what to do.
//!
//! Code in this crate cannot wait, read a clock, draw a random number, or use a disk or a socket.
//! The caller passes the time: `now: Duration` is monotonic time since an arbitrary start; `now_ms`
//! and other times in milliseconds are the wall clock's, since 1970. So a test can cover each rule
//! with a table of events, and a simulation can be repeated.
//!
//! | To find out | Look in |
//! |---|---|
//! | which batches a partition accepts, and what consumers see of it | [`partition`] |
//! | which member of a group consumes which partitions | [`groups`] |
//! | which member of a share group holds which records | [`shares`] |
//! | which records a view shows | [`views`] |
//! | what a user may do | [`access`] |
//! | which metrics a client pushes, and how often | [`client_metrics`] |
//! | how a quota is shared among all cores of a cluster | [`quota`] |
//! | which nodes the controller still hears from | [`sessions`] |
//! | whether a node can be sure that it still leads its partitions | [`lease`] |
//! | whose disk slows the cluster down | [`slow_disks`] |
//! | which time counts after the wall clock has jumped | [`clock`] |
//! | when deleted topics can be forgotten | [`deletions`] |
//! | how fast replicas may catch up | [`throttle`] |
//! | when tiered records are uploaded, freed and downloaded | [`tiers`] |
//! | what a mirror asks its source, and when it stops | [`mirror_pull`] |
//! | where replicas move to even out nodes and cores | [`rebalance`] |
//! | how transactions begin, and end in all partitions alike | [`transactions`] |

#![forbid(unsafe_code)]

pub mod access;
pub mod breaker;
pub mod client_metrics;
pub mod clock;
pub mod deletions;
pub mod groups;
pub mod lease;
pub mod links;
pub mod mirror_pull;
pub mod partition;
pub mod quota;
pub mod rebalance;
pub mod sessions;
pub mod shares;
pub mod slow_disks;
pub mod throttle;
pub mod tiers;
pub mod transactions;
pub mod views;
