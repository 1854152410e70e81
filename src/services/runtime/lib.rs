//! What all services share: their threads, their stop, and what follows a panic.
//!
//! A node aborts after a panic, because a core or the control thread must not go on with a broken
//! invariant. A service holds nothing that the broker relies on. So a panic on a thread of a
//! [`Service`] only unwinds: it fails one call, or that part of the service starts again.
//!
//! | To do this | Use |
//! |---|---|
//! | keep a loop running | [`Service::supervise`], or [`Service::keep_running`] for a task |
//! | run futures | [`Service::executor`] |
//! | fail only one call | [`catch`], [`catch_async`] |
//! | end work | [`stop_pair`] |
//! | share threads or memory between tenants | [`Workers`], [`Turns`] |
//! | keep state in a topic | [`store::Store`] |
//! | ask about copied schemas | [`SchemaOrigin`] |
#![forbid(unsafe_code)]

mod executor;
mod origin;
mod panics;
mod restart;
mod service;
mod stop;
pub mod store;
mod turns;
mod workers;

pub use executor::Executor;
pub use origin::{ForeignCopies, OriginAnswer, SchemaOrigin};
pub use panics::{Panicked, catch, catch_async, lock, log_internal_error};
pub use restart::RestartPause;
pub use service::{Service, ServiceThread, ThreadRefused};
pub use stop::{StopSignal, Stopper, stop_pair};
pub use turns::{Busy, Turn, TurnLimits, Turns};
pub use workers::{WorkLost, Workers};

#[cfg(test)]
mod tests;
