//! The admin HTTP server. It runs on an ordinary thread, `ops`, outside the data path.
#![forbid(unsafe_code)]

mod admission;
mod error;
mod http;
mod thread;

pub use error::OpsError;
pub use thread::{Handles, OpsConfig, OpsThread, start};
