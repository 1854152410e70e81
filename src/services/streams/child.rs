//! The SQL process: a child of the node that plans and runs all users' SQL.
//!
//! Only a process bounds memory and survives a stack overflow. The node keeps the catalogue and the
//! rights, and never parses a query. The child is the same binary, so nothing between the two has a
//! version. It inherits three descriptors and no secret:
//!
//! | Descriptor | Carries |
//! |---|---|
//! | standard input, a socket | jobs, their answers, and Kafka connections (`link.rs`, `relay.rs`) |
//! | standard output | whose work runs at each moment (`trail.rs`) |
//! | standard error | the log, and the last words of a crash (`launch.rs`) |
//!
//! `supervisor.rs` is the node's side, and `inside.rs` the child's. A new use of SQL is a variant
//! of `Job` in `messages.rs`, a method of [`SqlProcess`], and an arm in `inside.rs`.

mod blame;
mod inside;
mod launch;
mod limits;
mod link;
mod messages;
mod relay;
mod rows;
mod select_memory;
mod supervisor;
mod trail;

pub use inside::run_sql_process;
pub use launch::SQL_PROCESS_ARGUMENT;
pub(crate) use limits::ChildLimits;
pub use rows::{Delivery, PartHead, RowStream, SelectedRows};
pub use supervisor::SqlProcess;
pub(crate) use trail::{Suspect, Trail};
