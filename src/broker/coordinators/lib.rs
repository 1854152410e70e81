//! The coordinators of groups and transactions, on the cores that lead their partitions.
//!
//! `rules::groups` and `rules::transactions` decide. This module reads their state from the log
//! when the core becomes the leader, passes them requests and the time, appends the records that
//! they return, and waits for the commit.
//!
//! | To find out | Look in |
//! |---|---|
//! | how a request becomes an event, records and an answer | `runtime.rs` |
//! | which core has a group | [`groups`] |
//! | which requests a group handles, and how they reach its core | [`requests`] |
//! | which core has a transaction, and how its markers are written | [`transactions`] |
//! | how the state is read from the log | `load.rs` |
//! | the lag of groups, and their number in each state | `lag.rs`, `census.rs` |
//! | starts and loans of share groups | `share_starts.rs`, `share_members.rs` |
//! | how many groups and consumers a tenant may have | `quotas.rs` |

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

mod batches;
mod census;
mod cut_offsets;
mod dead_letters;
pub mod groups;
mod lag;
mod load;
mod long_heartbeats;
pub mod producer_ids;
mod quotas;
pub mod requests;
mod runtime;
mod settings;
mod share_members;
mod share_starts;
pub mod topics;
pub mod transactions;

#[cfg(test)]
mod tests;

/// The most memory for one core's list of groups or transactions: about 250,000 ordinary ids.
const LISTED_BYTES_MAX: usize = 32 << 20;
