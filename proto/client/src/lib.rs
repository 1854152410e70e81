//! A Rust client for the Kafka protocol: sans-IO cores, and one engine under three APIs.
//!
//! The cores ([`connection`], [`router`], [`producer`], [`consumer`]) are state machines without a
//! socket or a clock. One engine connects them to brokers. [`driver`] runs it inside your calls,
//! and [`blocking`] is that over `std::net`. Applications use `app`, which runs it in the
//! background. That needs the feature `tokio`.

#![forbid(unsafe_code)]
#![warn(unnameable_types)]
#![cfg_attr(not(feature = "tokio"), allow(dead_code, reason = "`app` uses it"))]

#[cfg(feature = "tokio")]
pub mod app;
pub mod blocking;
pub mod category;
pub mod connection;
pub mod consumer;
pub mod driver;
mod engine;
pub mod error;
pub mod gathered;
pub mod inbound;
pub mod member;
pub mod mirror;
pub mod partition;
pub mod partitioner;
pub mod produce;
pub mod producer;
pub mod reaction;
pub mod request;
pub mod retry;
pub mod router;
pub mod security;
pub mod share;
pub mod trace;
pub mod transactional;
pub mod versions;

#[cfg(feature = "tokio")]
pub use futures_core;
/// The types of logins that this API names.
pub use streambus_auth as auth;
/// The ids, records, error codes and messages that this API names.
pub use streambus_proto as proto;

/// The examples of the guides are compiled with the tests.
#[cfg(all(doctest, feature = "tokio"))]
#[doc = include_str!("../README.md")]
struct Guide;

#[cfg(all(doctest, feature = "tokio"))]
#[doc = include_str!("../applications.md")]
struct ApplicationGuide;

#[cfg(all(doctest, feature = "tokio"))]
#[doc = include_str!("../../../README.md")]
struct ProjectGuide;
