//! The write-ahead log. A lane writes every batch here before it is acknowledged.
//!
//! `record` has the format. `buffer` collects appends into commits in memory. `replay` decides
//! which commits are valid after a restart. `files` creates and reuses the files, and `ring`
//! decides when, by the `load`. `placement` says whether a file is worth keeping.
//! `lane::commit` writes the commits. `crash_buffer` has the batches that are acknowledged earlier.

use std::collections::BTreeMap;

pub(crate) mod buffer;
pub(crate) mod crash_buffer;
pub(crate) mod files;
pub(crate) mod load;
pub(crate) mod placement;
pub(crate) mod record;
pub(crate) mod replay;
pub(crate) mod ring;

#[cfg(test)]
pub(crate) mod tests;

/// A point in the WAL, between two commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WalPlace {
    /// The epoch of the file.
    pub(crate) epoch: u64,
    /// The byte in the file. A multiple of the block size.
    pub(crate) position: u64,
    /// The id of the commit that begins here.
    pub(crate) commit_id: u64,
    /// The sequence number of that commit's first record.
    pub(crate) sequence: u64,
}

impl WalPlace {
    /// The beginning of the WAL of a new lane.
    pub(crate) const START: WalPlace = WalPlace {
        epoch: 1,
        position: record::FIRST_COMMIT_POSITION,
        commit_id: 1,
        sequence: 1,
    };
}

/// Returns the first missing file, from the file `floor` on. The files are created in order, and
/// the name of each is durable before the next one is created. So a gap means that a file was lost.
/// `begun` says whether the file `floor` was ever created.
pub(crate) fn missing_file<T>(files: &BTreeMap<u64, T>, floor: u64, begun: bool) -> Option<u64> {
    let there = files.range(floor..).map(|(epoch, _)| *epoch);
    let gap = (floor..).zip(there).find(|(due, found)| due != found);
    let none = begun && !files.contains_key(&floor);
    none.then_some(floor).or(gap.map(|(due, _)| due))
}
