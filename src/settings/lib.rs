//! Defines every setting of the broker.
//!
//! A setting is one row of a table. The row has its name in `streambus.toml`, Kafka's names, the
//! type, the allowed values, the default, who can set it ([`Scope`]), and the test that shows its
//! effect ([`Effect`]). Parsing, checking and describing settings all use this row.
//!
//! To add a setting, add a row to its section. The row also creates the field that the code reads.
//! The sections are the structs in [`node`], [`storage`], [`limits`], [`topics`], [`groups`] and
//! [`transactions`].
//!
//! | To find out | Look in |
//! |---|---|
//! | what a row consists of | [`Setting`] |
//! | which values are allowed | [`value`] |
//! | how `7d` and `10GiB` become numbers | [`units`] |
//! | how to find a row by name | [`table`] |
//! | which of several values wins | [`layers`] |
//! | what becomes of Kafka's `server.properties` | [`import`], [`java`] |
//!
//! Nothing here reads a file or the environment. `src/broker/config` does.

#![forbid(unsafe_code)]

pub mod caching;
pub mod clients;
pub mod cluster;
pub mod conditions;
mod config;
mod error;
mod field;
pub mod groups;
pub mod import;
pub mod java;
mod kafka;
pub mod key_index;
pub mod layers;
pub mod limits;
pub mod memory;
pub mod node;
pub mod protection;
pub mod queries;
pub mod quorum;
pub mod recovery;
pub mod registry;
pub mod restore_hold;
mod section;
pub mod security;
mod setting;
pub mod shares;
pub mod storage;
pub mod table;
pub mod tiering;
pub mod topics;
pub mod tracing;
pub mod transactions;
pub mod units;
pub mod urls;
pub mod validation;
pub mod value;
pub mod views;

pub use config::{Config, DEFAULT_LISTENER, LISTENERS, NodeSettings};
pub use error::SettingError;
pub use field::{Field, Millionths, TextList};
pub use section::Section;
pub use setting::{Effect, FileKey, Preset, Scope, Setting};

#[cfg(test)]
mod tests;
