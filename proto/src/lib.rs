//! The bytes of the Kafka protocol: messages, record batches, ids and error codes.
//!
//! This crate has no I/O and no clock. Decoding borrows from the frame and allocates nothing. Every
//! count and length is checked against the bytes that are there.

#![forbid(unsafe_code)]

pub mod acl;
pub mod api;
pub mod client_metrics;
pub mod conditions;
pub mod coordinators;
pub mod error_code;
pub mod frame;
pub mod ids;
pub mod in_process;
#[doc(hidden)]
pub mod inserted;
pub mod messages;
pub mod mirror;
pub mod partition;
pub mod principal;
pub mod protection;
pub mod queries;
pub mod records;
pub mod recovery;
pub mod share;
pub mod tenant;
pub mod validation;
pub mod wire;
