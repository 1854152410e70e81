//! The admin HTTP server. It runs on an ordinary thread, `ops`, outside the data path.
#![forbid(unsafe_code)]

mod admission;
mod error;
mod health_report;
mod http;
mod peer;
mod server;
mod stream;
mod thread;

/// Crates that mount routes build them with this version of axum.
pub use axum;
pub use error::OpsError;
pub use http::{NameAccess, error as error_response};
pub use peer::Peer;
pub use server::{CurrentTls, holding};
pub use thread::{Handles, OpsConfig, OpsThread, serve_apart, start};
