//! The schema registry: Confluent's REST API over the topic `_schemas`.
//!
//! Every node serves reads and changes, and keeps a copy of the state in memory. There is no
//! elected writer. A node decides a change on the log up to some offset, and appends its records
//! with `AppendAt`, which succeeds only at that offset. If another node was faster, it reads on and
//! decides again. So each change has seen all changes before it.
//!
//! A read first asks the partition's leader for the end of the log, and waits until the copy has
//! reached it. For an id that the copy knows, an answer from the last 50 ms is enough, because only
//! a hard delete changes it, and that waits for as long.
//!
//! | To find out | Look in |
//! |---|---|
//! | which paths and parameters exist | `route.rs`, `request.rs` |
//! | what a request answers or writes | `rules` |
//! | what the records look like, and what they mean | `record.rs`, `state.rs` |
//! | how a node reads and writes the topic | `replica.rs`, `writer.rs` |
//! | who may do what | `rights.rs` |
//! | which thread does what | `service.rs` |
//! | what follows a panic | `restart.rs` |
//! | how tenants are kept apart | `tenants.rs` |
#![forbid(unsafe_code)]

mod catalog;
mod error;
mod http;
mod record;
mod relatives;
mod replica;
mod request;
mod restart;
mod rights;
mod route;
mod rules;
mod service;
mod state;
mod subject;
mod tenants;
mod writer;

pub use http::{ADMIN_PREFIX, error_response, is_change};
pub use service::Registry;
