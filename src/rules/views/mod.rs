//! Decides which records of its base a view shows.
//!
//! A **view** is a read-only topic without storage. Its [`Filter`] compares the bytes of keys and
//! of one header.
//!
//! A fetch of a view takes three steps. The first two happen once for all views of a partition:
//!
//! 1. A [`BatchDecoder`] decompresses and checks each batch, and adds it to [`DecodedBatches`].
//! 2. The first filter that searches a block of those records hashes their keys into an index.
//! 3. A [`Selection`] looks the filter's keys up there, and copies the records that match.
//!
//! Each of them works in steps, and counts its [`Effort`], so that the caller can yield.

mod decoded;
mod filter;
mod index;
mod selection;
#[cfg(test)]
mod tests;
mod text;

pub use decoded::{BatchDecoder, DecodedBatches, Effort, MatchedRecord, ScanWindow, SearchResults};
pub use filter::Filter;
pub use selection::{
    MARKER_BYTES, RECORD_BYTES_MAX, SelectedRecords, Selection, SelectionBounds, SelectionEnd,
    VIEW_PRODUCER,
};
pub use text::{
    ENTRIES_MAX, ENTRY_BYTES_MAX, FilterError, FilterText, HEADER, HEADER_VALUES, KEY_PREFIXES,
    KEYS, TEXT_BYTES_MAX, entries, escape,
};
