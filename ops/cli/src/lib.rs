//! The commands: flags and printing over `streambus_operations`, the services and the backup.
//!
//! Data goes to standard output, progress and errors to standard error. Exit codes are 0 for
//! success, 1 for a failed command, and 2 for wrong arguments. `streambus health`, `streambus
//! cluster health` and `streambus storage` exit with 0 if everything is sound or repaired, and 1 if
//! not.
#![forbid(unsafe_code)]

// Its `eprintln!` replaces the standard one, which panics if standard error is closed.
#[macro_use]
extern crate streambus_terminal;

pub mod acl;
mod arguments;
pub mod backup;
pub mod client;
pub mod cluster;
pub mod completion;
mod confirm;
pub mod connect;
pub mod debug;
pub mod disk;
mod error;
mod gaps;
pub mod group;
pub mod health;
mod input;
pub mod json;
mod line;
pub mod mirror;
pub mod node;
mod offsets_file;
pub mod parse;
pub mod partition;
mod password;
mod planned;
pub mod profiles;
pub mod quota;
pub mod registry;
pub mod schema;
mod shortfall;
pub mod sql;
pub mod tenant;
mod tenant_stats;
pub mod tier;
mod time;
pub mod top;
pub mod topic;
pub mod transaction;
pub mod user;

pub use error::CliError;
