//! The notes in tables: the state of producers, and aborted transactions. Copies them when tables
//! are rewritten, and looks up aborted transactions.

use std::ops::Range;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::AbortedTransaction;
use streambus_shards::{Buf, yield_if_needed};

use super::Lane;
use crate::error::StorageError;
use crate::partition::{Partition, TableRange};
use crate::table::notes::decode_aborted;
use crate::table::writer::TableWriter;

/// The number of aborted transactions in one read: 32 KiB.
const ABORTED_AT_ONCE: u32 = 1_024;

/// Where a lane has the aborted transactions of a partition, in the order of their markers.
#[derive(Debug, Default)]
pub(super) struct AbortedSources {
    ranges: Vec<TableRange>,
    frozen: Vec<AbortedTransaction>,
}

impl AbortedSources {
    /// The sources of the transactions with records from `from` on.
    pub(super) fn of(partition: &Partition, from: Offset) -> AbortedSources {
        let first = partition.ranges.partition_point(|range| range.end <= from);
        let ranges = partition.ranges.iter().skip(first);
        let frozen = partition.frozen.iter().flat_map(|notes| &notes.aborted);
        AbortedSources {
            ranges: ranges.filter(|range| range.has_aborted).cloned().collect(),
            frozen: frozen.copied().collect(),
        }
    }
}

impl Lane {
    /// Ends the part of a partition in a new table. Its batches were copied from `sources`, which
    /// are adjacent ranges, oldest first. Copies their notes, but only the aborted transactions
    /// that are `needed`.
    pub(super) async fn take_over_notes(
        &self,
        writer: &mut TableWriter,
        key: PartitionKey,
        sources: &[TableRange],
        needed: impl Fn(&AbortedTransaction) -> bool,
    ) -> Result<(), StorageError> {
        let (Some(first), Some(last)) = (sources.first(), sources.last()) else {
            return Ok(());
        };
        let (epochs, log_start) = {
            let state = self.state.borrow();
            let partition = state.partition(key);
            let epochs = partition.map(|known| known.epochs_of(first.start..last.end));
            let log_start = partition.map_or(Offset(0), |known| known.log_start);
            (epochs.unwrap_or_default(), log_start)
        };
        let mut newest_first = sources.iter().rev();
        let newest = newest_first.find(|range| range.producers_at().is_some());
        let producers = match newest {
            Some(range) => range.table.producers(range.part()).await?,
            None => None,
        };
        if !writer.end_part(key, epochs, producers).await? {
            return Ok(());
        }
        for source in sources {
            let count = source.part().notes.aborted_count;
            for begin in (0..count).step_by(ABORTED_AT_ONCE as usize) {
                let numbers = begin..count.min(begin + ABORTED_AT_ONCE);
                let mut some = source.table.aborted(source.part(), numbers).await?;
                if planted::on("merge-forgets-aborted") {
                    some.clear();
                }
                let counts = log_start..source.end;
                some.retain(|one| counts.contains(&one.last_offset) && needed(one));
                writer.add_aborted(&some).await?;
                yield_if_needed().await;
            }
        }
        Ok(())
    }

    /// Returns the aborted transactions with records from `from` on and before `to`, in the order
    /// of their markers. It finds those that the owner has passed in a snapshot: see
    /// [`Snapshot::aborted`](crate::Snapshot::aborted).
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`], and if the disk fails or is damaged.
    pub async fn aborted_between(
        &self,
        key: PartitionKey,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let (from, sources) = {
            let state = self.state.borrow();
            let partition = state.partition(key);
            let partition = partition.ok_or(StorageError::UnknownPartition(key))?;
            let from = from.max(partition.log_start);
            (from, AbortedSources::of(partition, from))
        };
        self.aborted_among(&sources, from, to).await
    }

    /// As [`Lane::aborted_between`], for the time at which `sources` were taken.
    pub(super) async fn aborted_among(
        &self,
        sources: &AbortedSources,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut found = Vec::new();
        let first = sources.ranges.partition_point(|range| range.end <= from);
        for range in sources.ranges.iter().skip(first) {
            let read = self.aborted_in_range(range, from, to, &mut found).await;
            if read.inspect_err(|error| self.note_error(error))? {
                return Ok(found);
            }
        }
        add_aborted(sources.frozen.iter().copied(), from..to, &mut found);
        Ok(found)
    }

    /// Adds the transactions of a table. Returns whether the search is complete.
    async fn aborted_in_range(
        &self,
        range: &TableRange,
        from: Offset,
        to: Offset,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<bool, StorageError> {
        let count = range.part().notes.aborted_count;
        // Find the first one whose marker is not before `from`.
        let mut low = 0;
        let mut high = count;
        while low < high {
            let middle = low.midpoint(high);
            let bytes = self.read_aborted(range, middle..middle + 1).await?;
            if decode_aborted(&bytes).all(|one| one.last_offset < from) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        for begin in (low..count).step_by(ABORTED_AT_ONCE as usize) {
            let numbers = begin..count.min(begin + ABORTED_AT_ONCE);
            let bytes = self.read_aborted(range, numbers).await?;
            let counts = |one: &AbortedTransaction| one.last_offset < range.end;
            if add_aborted(decode_aborted(&bytes).take_while(counts), from..to, found) {
                return Ok(true);
            }
            yield_if_needed().await;
        }
        Ok(false)
    }

    async fn read_aborted(
        &self,
        range: &TableRange,
        numbers: Range<u32>,
    ) -> Result<Buf, StorageError> {
        let bytes = range.part().aborted_range(numbers);
        let start = bytes.start;
        let read = self.cache.fetch(&range.table, bytes).await?;
        self.cache.used(&range.table, start);
        Ok(read)
    }
}

/// Adds the transactions with records at these offsets. Returns whether the search is complete,
/// because no transaction that was aborted later can have such records.
fn add_aborted(
    transactions: impl Iterator<Item = AbortedTransaction>,
    offsets: Range<Offset>,
    found: &mut Vec<AbortedTransaction>,
) -> bool {
    for one in transactions {
        if one.last_offset >= offsets.start && one.first_offset < offsets.end {
            found.push(one);
        }
        if one.last_stable_offset >= offsets.end {
            return true;
        }
    }
    false
}
