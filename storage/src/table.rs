//! Sorted tables. A flush writes memtables into them.
//!
//! `footer` has the format. `layout` arranges blocks, index and filters while batches are added.
//! `filter` shows which segments may contain a key. `notes` has what is stored beside the batches.
//! `writer` writes a table, and `reader` finds and verifies batches. `files` limits the number of
//! open files. `cursor` reads batch after batch. `adopted` has tables that were WAL files, and
//! `merged` makes one table of several such. `runs` reads both.

pub(crate) mod adopted;
pub(crate) mod cursor;
pub(crate) mod files;
pub(crate) mod filter;
pub(crate) mod footer;
pub(crate) mod layout;
pub(crate) mod merged;
pub(crate) mod notes;
pub(crate) mod reader;
pub(crate) mod runs;
pub(crate) mod writer;

#[cfg(test)]
mod tests;
