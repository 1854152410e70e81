//! The Kafka protocol: connections and the handlers of all APIs. Only this module knows request
//! versions. `api::table` lists the APIs.

mod api;
mod broker;
mod connection;
mod routing;

pub use broker::Broker;
pub use connection::accept::accept;
pub use connection::limits::ConnectionLimits;
pub use connection::listener::{CorePort, ListenerPlan};
