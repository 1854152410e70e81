//! Decides which records of its base a view shows.
//!
//! A **view** is a read-only topic without storage. Its [`Filter`] compares the bytes of keys and
//! of one header.

mod filter;
mod text;

pub use filter::Filter;
pub use text::{
    ENTRIES_MAX, ENTRY_BYTES_MAX, FilterError, FilterText, HEADER, HEADER_VALUES, KEY_PREFIXES,
    KEYS, TEXT_BYTES_MAX, entries, escape,
};
