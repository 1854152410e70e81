//! Runs SQL queries as transactional members of groups.
//!
//! A stored query is a record in a compacted topic, the catalogue. Each worker that may run it
//! joins one consumer group for each of its stages, and runs a task for each partition that it is
//! assigned. A task is an ordinary Kafka client. One transaction holds its output, its changed
//! state and its position, so a task that moves goes on exactly where the last commit ended.
//!
//! A task has the rights of the query's creator and no others. A node's worker connects in process
//! as that user, whom the catalogue names; the broker lets no ACL reach the catalogue. A worker
//! elsewhere connects with its own login, and gets only the queries that this login created.
//!
//! | To find out | Look in |
//! |---|---|
//! | what commands, routes and workers ask a node | `calls.rs`, `service.rs` |
//! | what is stored, and the names of a query's topics and groups | `definition.rs`, `catalogue.rs` |
//! | whom a query acts as, and who may change it | `owner.rs`, `rights.rs`, `orphans.rs` |
//! | how a query is created, paused, deleted and described | `create.rs`, `changes.rs`, `describe.rs` |
//! | which tasks run where | `worker.rs`, `runner.rs`, `board.rs` |
//! | what a task reads, restores and commits | `task.rs`, `changelog.rs`, `outlets.rs` |
//! | how a `SELECT` runs once | `select.rs` |
//! | a worker outside the nodes | `external.rs` |
#![forbid(unsafe_code)]

mod board;
pub mod calls;
mod catalogue;
mod changelog;
mod changes;
mod connector;
mod create;
mod definition;
mod describe;
mod error;
mod external;
mod orphans;
mod outlets;
mod owner;
mod reports;
mod rights;
mod runner;
mod schemas;
pub mod select;
mod service;
mod task;
mod threads;
mod worker;

pub use error::{QueryError, RefusalKind};
pub use external::ExternalWorker;
pub use schemas::RegistryGet;
pub use service::Queries;
pub use threads::query_thread;
