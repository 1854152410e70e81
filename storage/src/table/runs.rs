//! Finds and reads the runs of an adopted table, or those of the tables behind a merged index.

use std::ops::Range;

use streambus_shards::{Buf, yield_if_needed};

use super::adopted::{FileRun, RUN_BYTES, plan_reads};
use super::reader::Table;
use crate::error::StorageError;

/// Below this mean size, runs cost a lone reader over an eighth more bytes, and many requests.
const SHORT_RUN_BYTES: u64 = 32 << 10;

/// A run, and the file that has it.
#[derive(Debug, Clone)]
pub(crate) struct LocatedRun {
    /// Its position in the table that was asked.
    pub(crate) position: u64,
    /// The id of the adopted table with its bytes, and the run as that table lists it.
    pub(crate) table: u64,
    pub(crate) run: FileRun,
}

impl LocatedRun {
    /// Its bytes in the table that was asked.
    pub(crate) fn bytes(&self) -> Range<u64> {
        self.position..self.position + (self.run.bytes.end - self.run.bytes.start)
    }
}

/// The whole runs to read for these bytes. A last one that reaches further is left for later,
/// unless it is the only one.
pub(crate) fn whole_runs(runs: &[LocatedRun], bytes: &Range<u64>) -> Range<u64> {
    let first = runs.partition_point(|run| run.bytes().end <= bytes.start);
    let end = runs.partition_point(|run| run.position < bytes.end);
    match runs.get(first..end).unwrap_or_default() {
        [first, .., last] if last.bytes().end > bytes.end => first.position..last.position,
        [first, .., last] => first.position..last.bytes().end,
        [only] => only.bytes(),
        [] => unreachable!("the runs cover the table"),
    }
}

impl Table {
    /// The mean size of its runs. `None` for a sorted table.
    pub(crate) fn mean_run_bytes(&self) -> Option<u64> {
        let runs = u64::from(self.footer.run_list?.bytes) / RUN_BYTES as u64;
        Some(self.footer.data_bytes / runs.max(1))
    }

    /// Whether readers gain much if they share the reads of its files.
    pub(crate) fn has_short_runs(&self) -> bool {
        self.mean_run_bytes()
            .is_some_and(|bytes| bytes < SHORT_RUN_BYTES)
    }

    /// The runs that have bytes in this range, in order. A sorted table has none.
    pub(crate) async fn runs(&self, bytes: &Range<u64>) -> Result<Vec<LocatedRun>, StorageError> {
        if let Some(index) = self.merged() {
            return Box::pin(self.merged_runs(index, bytes)).await;
        }
        let list = self.run_list().await?;
        let runs = list.iter().flat_map(|list| list.within(bytes));
        let located = runs.map(|run| LocatedRun {
            position: run.bytes.start,
            table: self.id(),
            run: run.clone(),
        });
        Ok(located.collect())
    }

    /// Reads runs of one file. Returns the batches or the notes of each, or `None` if it is
    /// damaged. Runs on adjacent pages share a request if they follow each other in `runs`.
    pub(crate) async fn read_runs(
        &self,
        runs: &[LocatedRun],
        window_bytes: usize,
    ) -> Result<Vec<Option<Vec<Buf>>>, StorageError> {
        let Some(id) = runs.first().map(|first| first.table) else {
            return Ok(Vec::new());
        };
        let (ranges, places) = plan_reads(runs.iter().map(|located| &located.run));
        let path = self.path_of(id);
        let read = self.files.read(id, &path, &ranges, window_bytes).await?;
        let mut verified = Vec::with_capacity(runs.len());
        for (located, place) in runs.iter().zip(places) {
            assert!(located.table == id, "runs of two files in one read");
            verified.push(located.run.verified(&read.slice(place), self.nonce, id));
            yield_if_needed().await;
        }
        Ok(verified)
    }

    /// Reads and verifies the whole runs in `blocks`.
    pub(super) async fn read_whole_runs(
        &self,
        blocks: &Range<u64>,
        window_bytes: usize,
    ) -> Result<Vec<Buf>, StorageError> {
        let runs = self.runs(blocks).await?;
        let whole = whole_runs(&runs, blocks);
        assert!(whole == *blocks, "{blocks:?} are not whole runs");
        let mut pieces = Vec::with_capacity(runs.len());
        for of_file in runs.chunk_by(|one, next| one.table == next.table) {
            let read = self.read_runs(of_file, window_bytes).await?;
            for (located, verified) in of_file.iter().zip(read) {
                let what =
                    "a run does not match its checksum (the position is that in sorted order)";
                let position = located.run.bytes.start;
                let damaged =
                    || StorageError::corrupt(&self.path_of(located.table), position, what);
                pieces.extend(verified.ok_or_else(damaged)?);
            }
        }
        Ok(pieces)
    }
}
