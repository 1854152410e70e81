//! What commands share: tables, progress, profiles and common flags.
//!
//! Data goes to standard output, progress and errors to standard error.
#![forbid(unsafe_code)]

// First, so that all modules use its macros.
#[macro_use]
mod stderr;

pub mod bootstrap;
pub mod files;
pub mod http;
pub mod interrupt;
pub mod output;
pub mod profile;
mod program;
pub mod progress;
pub mod range;
pub mod remedy;
pub mod usage;

pub use output::Format;
pub use program::{as_called, program};
