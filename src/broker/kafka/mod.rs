//! The Kafka protocol: connections and the handlers of all APIs. Only this module knows request
//! versions. `api::table` lists the APIs.
//!
//! A module uses only those of later rows. `tests/tidy/layers.rs` checks this.
//!
//! | Module | What it does |
//! |---|---|
//! | `connection` | reads requests and sends responses in their order |
//! | `dispatch` | charges a request and starts its handler |
//! | `api` | the table of APIs, and their handlers |
//! | `call` | a request as its handler sees it, and the resolver of topics, groups and transactional ids |
//! | `throttling` | holds a connection back for its `quotas` |
//! | `broker`, `conn` | what a core and a connection know |
//! | the others | responses, limits, listeners, rights, SASL, fetch and share sessions |

mod access;
mod answer;
mod api;
mod broker;
mod call;
mod close_reason;
mod conn;
mod connection;
mod dispatch;
mod fetch_sessions;
mod guard;
mod host;
mod in_flight;
mod limits;
mod listener;
mod protection;
mod quiet_partitions;
mod quotas;
mod read_position;
mod request_memory;
mod response;
mod routing;
mod session;
mod share_loans;
mod share_sessions;
mod stats;
mod tenancy;
mod throttling;
mod trace;

pub use broker::Broker;
pub use connection::accept::accept;
pub use connection::in_process::InProcessEntry;
pub use guard::Guard;
pub use limits::ConnectionLimits;
pub use listener::{CorePort, ListenerPlan};
