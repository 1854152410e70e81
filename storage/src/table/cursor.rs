//! Reads a table from its start to its end, for merges and cleanings.

use std::ops::Range;
use std::rc::Rc;

use streambus_proto::records::{BATCH_BYTES_MIN, BatchHeader};
use streambus_shards::Buf;

use super::reader::Table;
use crate::error::StorageError;

/// Bytes of one read. Tables are read from front to back, so a cursor uses no more memory than
/// this, unless a batch is larger.
const WINDOW_BYTES: u64 = 256 << 10;

/// A table, and the bytes that were read last.
pub(crate) struct TableCursor {
    table: Rc<Table>,
    window: Option<(u64, Buf)>,
}

impl TableCursor {
    pub(crate) fn new(table: &Rc<Table>) -> TableCursor {
        TableCursor {
            table: Rc::clone(table),
            window: None,
        }
    }

    pub(crate) fn table(&self) -> &Rc<Table> {
        &self.table
    }

    /// Whether its window may have other parts, and is not that of a huge batch.
    fn serves_neighbours(&self) -> bool {
        let is_small = |(_, bytes): &(u64, Buf)| bytes.len() as u64 <= 2 * WINDOW_BYTES;
        self.table.footer.parts.len() > 1 && self.window.as_ref().is_some_and(is_small)
    }

    /// Returns bytes from `range.start` on, within `range`, with at least one whole batch.
    pub(crate) async fn batches_at(&mut self, range: &Range<u64>) -> Result<Buf, StorageError> {
        let start = self.bytes_at(range.start, 1, range.end).await?;
        let bytes = self.extended(start, BATCH_BYTES_MIN, range).await?;
        let first = BatchHeader::read(&bytes);
        let first = first.filter(|info| range.start + info.size_bytes as u64 <= range.end);
        let damaged = "there is no batch where one should begin";
        let first =
            first.ok_or_else(|| StorageError::corrupt(self.table.path(), range.start, damaged))?;
        self.extended(bytes, first.size_bytes, range).await
    }

    /// Extends the first bytes of `range` to `least`, as far as the range has them. Most windows
    /// end within a batch, and a new window from its start would read their last block again.
    async fn extended(
        &mut self,
        bytes: Buf,
        least: usize,
        range: &Range<u64>,
    ) -> Result<Buf, StorageError> {
        let position = range.start + bytes.len() as u64;
        let end = range.end.min(range.start + least as u64);
        if position >= end {
            return Ok(bytes);
        }
        let rest = self.bytes_at(position, end - position, end).await?;
        Ok(Buf::concat(&[bytes, rest]))
    }

    async fn bytes_at(&mut self, position: u64, least: u64, end: u64) -> Result<Buf, StorageError> {
        if let Some((start, bytes)) = &self.window {
            let window_end = start + bytes.len() as u64;
            if *start <= position && position + least <= window_end {
                return Ok(slice_of(bytes, *start, position, end));
            }
        }
        self.load(position, least, end).await
    }

    /// Reads the next blocks, from the one with `position` on.
    async fn load(&mut self, position: u64, least: u64, end: u64) -> Result<Buf, StorageError> {
        let start = self.table.block_start(position);
        let least_end = (position + least).max(start + WINDOW_BYTES);
        let wanted = position..least_end.min(self.table.footer.data_bytes);
        let blocks = self.table.blocks_of(&wanted);
        let bytes = self.table.scan_blocks(blocks).await?;
        let slice = slice_of(&bytes, start, position, end);
        self.window = Some((start, bytes));
        Ok(slice)
    }
}

/// The cursors of a cleaning. Small partitions are neighbours in the same few tables, so one read
/// serves many of them.
#[derive(Default)]
pub(crate) struct TableCursors {
    /// The last one was used last.
    cursors: Vec<TableCursor>,
}

impl TableCursors {
    /// The most cursors besides the current one.
    const KEPT_MAX: usize = 16;

    pub(crate) fn of(&mut self, table: &Rc<Table>) -> &mut TableCursor {
        let is_it = |cursor: &TableCursor| cursor.table.id() == table.id();
        let known = self.cursors.iter().position(is_it);
        let known = known.map(|at| self.cursors.remove(at));
        // The tables come in a cycle, so the one that was used last is needed last.
        let is_full = self.cursors.len() > Self::KEPT_MAX;
        self.cursors
            .pop_if(|last| is_full || !last.serves_neighbours());
        self.cursors
            .push(known.unwrap_or_else(|| TableCursor::new(table)));
        self.cursors.last_mut().expect("just pushed")
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.cursors.len()
    }
}

/// The part of `bytes` from `position` to `end`. `bytes` begin at `start` of the table.
fn slice_of(bytes: &Buf, start: u64, position: u64, end: u64) -> Buf {
    let from = usize::try_from(position - start).expect("within the window");
    let length = usize::try_from(end - position).unwrap_or(usize::MAX);
    bytes.slice(from..bytes.len().min(from.saturating_add(length)))
}
