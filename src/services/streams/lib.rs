//! Runs SQL queries as transactional members of groups.
//!
//! A stored query is a record in a compacted topic, the catalogue. Each worker that may run it
//! joins one consumer group for each of its stages, and runs a task for each partition that it is
//! assigned. A task is an ordinary Kafka client. One transaction holds its output, its changed
//! state and its position, so a task that moves goes on exactly where the last commit ended.
//!
//! A task has the rights of the query's creator and no others. A node's worker is a child process,
//! which connects through the node as that user. The catalogue names the user, and the broker lets
//! no ACL reach it. A worker elsewhere has its own login, and gets only that login's queries.
//!
//! | To find out | Look in |
//! |---|---|
//! | what commands, routes and workers ask a node | `calls.rs`, `service.rs` |
//! | what is stored, and the names of a query's topics and groups | `definition.rs`, `catalogue.rs` |
//! | whom a query acts as, and who may change it | `owner.rs`, `rights.rs`, `orphans.rs` |
//! | how a query is created, paused, replaced, deleted and described | `create.rs`, `changes.rs`, `replace.rs`, `describe.rs` |
//! | how its names are checked, and what a new sink keeps | `names.rs`, `sink_topic.rs` |
//! | what becomes of a query whose source or sink is deleted | `lost_topics.rs` |
//! | why no row follows a pause | `stopping.rs` |
//! | how SQL is kept out of the node's process | `child.rs`, `outline.rs` |
//! | how tenants take turns, and when theirs stop | `slices.rs`, `tenants.rs` |
//! | which tasks run where | `duties.rs`, `worker.rs`, `runner.rs`, `board.rs` |
//! | what a task reads, restores and commits | `task.rs`, `changelog.rs`, `outlets.rs` |
//! | when a source waits for another | `task/pace.rs` |
//! | how a query keeps time in the sink of another | `upstream.rs` |
//! | which schemas rows are read and written with | `schemas.rs`, `sink_format.rs` |
//! | how a `SELECT` runs once | `select.rs` |
//! | what backups and failbacks do with queries | `recovery.rs` |
//! | a worker outside the nodes | `external.rs` |
#![forbid(unsafe_code)]

mod audit;
mod board;
pub mod calls;
mod catalogue;
mod changelog;
mod changes;
mod child;
mod closed_views;
mod connector;
mod contexts;
mod create;
mod definition;
mod describe;
mod duties;
mod error;
mod external;
mod external_failures;
mod inbox;
mod join_keys;
mod lost_topics;
mod names;
mod orphans;
mod outlets;
mod outline;
mod owner;
mod ownership;
pub mod recovery;
mod replace;
mod reports;
mod rights;
mod runner;
mod sampling;
mod schemas;
pub mod select;
mod service;
mod sink_format;
mod sink_topic;
mod slices;
mod stopping;
mod task;
mod tenants;
mod totals;
mod upstream;
mod worker;

pub use child::{
    Delivery, PartHead, RowStream, SQL_PROCESS_ARGUMENT, SelectedRows, SqlProcess, run_sql_process,
};
pub use closed_views::closed_view_note;
pub use error::{QueryError, RefusalKind};
pub use external::ExternalWorker;
pub use schemas::RegistryGet;
pub use service::Queries;
