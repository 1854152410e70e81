//! Each admin operation once. The command line and the REST API are *faces* over these: they parse
//! a request, call an operation, and show its result. The JSON that both show is in [`results`].
//!
//! * An operation acts through a client, with that client's rights. Nothing here prints.
//! * A change with `dry_run` makes its checks and changes nothing.
//! * A change that destroys something has a [`Preview`](preview::Preview), which says what goes.
//! * A result that several brokers contribute to is a [`Gathered`](streambus_client::gathered),
//!   which says what is missing.
//! * An [`OperationError`] names no flag, command or route. Each face adds its own.
//!
//! What is one typed call of the client, such as the list of users, has no wrapper here. The
//! operations on links and queries are in the crates of their services.
#![forbid(unsafe_code)]
#![expect(
    clippy::missing_errors_doc,
    reason = "`ErrorKind` says what the caller of any operation should do"
)]

pub mod acls;
pub mod checkup;
pub mod client_metrics;
pub mod decommission;
pub mod disks;
mod error;
pub mod groups;
pub mod health;
pub mod int64;
pub mod membership;
mod mover;
pub mod nodes;
pub mod partitions;
pub mod position;
pub mod preview;
pub mod quotas;
pub mod range;
pub mod readiness;
pub mod reassignments;
pub mod rebalance;
pub mod record_json;
pub mod recording;
pub mod resize;
pub mod restart;
pub mod results;
pub mod seek;
pub mod settings;
mod survey;
pub mod tenants;
pub mod tiers;
pub mod time;
pub mod topics;
pub mod transactions;
pub mod unbuffered;
pub mod upgrade;
pub mod users;
pub mod views;

pub use error::{ErrorKind, Field, Hint, OperationError, Result};
pub use mover::Watcher;
pub use survey::PlannedReassignment;
