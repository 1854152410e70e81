//! The Kafka protocol: connections, the resolver, and the requests that carry records. Only this
//! crate and that of the handlers know request versions.
//!
//! A module uses only those of later rows. `tests/tidy/layers.rs` checks this.
//!
//! | Module | What it does |
//! |---|---|
//! | `connection` | reads requests and sends responses in their order |
//! | `dispatch` | charges a request and starts its handler |
//! | `api` | handles produce, fetch and share fetch |
//! | `row` | what the table of APIs says about each one |
//! | `call` | a request as its handler sees it, and the resolver of topics, groups and transactional ids |
//! | `throttling` | holds a connection back for its `quotas` |
//! | `broker`, `conn` | what a core and a connection know |
//! | the others | responses, limits, listeners, rights, SASL, fetch and share sessions |

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

pub mod access;
mod answer;
pub mod api;
mod broker;
pub mod call;
pub mod close_reason;
pub mod conn;
mod connection;
mod dispatch;
mod fetch_reads;
mod fetch_sessions;
mod guard;
pub mod host;
mod in_flight;
mod limits;
pub mod listener;
mod protection;
mod quiet_partitions;
pub mod quotas;
mod read_position;
pub mod request_memory;
pub mod response;
mod response_memory;
pub mod routing;
pub mod row;
mod session;
mod share_loans;
mod share_sessions;
mod stats;
mod subscriptions;
mod tenancy;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod throttling;
pub mod trace;

pub use broker::Broker;
pub use connection::accept::accept;
pub use connection::in_process::InProcessEntry;
pub use guard::Guard;
pub use limits::ConnectionLimits;
pub use listener::{CorePort, ListenerPlan};
