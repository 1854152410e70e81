//! Combines the tables of one busy partition into a few large ones.
//!
//! A busy partition gets its own table from each flush. These tables are contiguous and fast to
//! read, but their number would grow with the data. When they are as large as two large tables, the
//! oldest ranges are rewritten as one table, including ranges between them in shared tables. This
//! is done in steps, like a merge. It writes each byte once more, and uses the same budget as
//! merges. It only saves files, so it waits for an idle disk, and leaves adopted tables alone.

use streambus_proto::partition::PartitionKey;
use streambus_shards::{disk, now};

use super::Lane;
use super::merge::{BatchChoice, copy_some};
use super::replace::Replacement;
use super::state::State;
use crate::error::StorageError;
use crate::merge::MERGES_MAX;
use crate::partition::TableRange;
use crate::table::cursor::TableCursor;
use crate::table::reader::Table;
use crate::table::writer::TableWriter;

/// Adjacent ranges of a partition that are copied into one table.
pub(super) struct GatherJob {
    created_sequence: u64,
    copied: BatchChoice,
    ranges: Vec<TableRange>,
    bytes: u64,
    /// The current range, its cursor, and the position in it. `None` at its start.
    at: usize,
    cursor: Option<TableCursor>,
    position: Option<u64>,
    /// The new table, while no manifest names it.
    unpublished: Option<u64>,
    writer: Option<TableWriter>,
}

impl GatherJob {
    /// The table that could not be read, if that is the error.
    pub(super) fn unreadable(&self, error: &StorageError) -> Option<u64> {
        Table::unreadable(self.ranges.iter().map(|range| &range.table), error)
    }

    /// Copies the batches of one read. Returns whether there are more.
    async fn copy(&mut self, writer: &mut TableWriter) -> Result<bool, StorageError> {
        let Some(range) = self.ranges.get(self.at) else {
            return Ok(false);
        };
        let part = range.part();
        let end = part.position + range.batch_bytes();
        let position = self.position.unwrap_or(part.position);
        let cursor = self
            .cursor
            .get_or_insert_with(|| TableCursor::new(&range.table));
        let copied = BatchChoice {
            end: range.end,
            ..self.copied
        };
        let next = copy_some(cursor, copied, position..end, writer).await?;
        assert!(next > position && next <= end, "a copy that goes nowhere");
        self.position = (next < end).then_some(next);
        if next == end {
            self.at += 1;
            self.cursor = None;
        }
        Ok(true)
    }
}

impl Lane {
    /// Begins to gather the next partition that is due.
    pub(super) fn begin_gathering(&self) -> Option<GatherJob> {
        let mut state = self.state.borrow_mut();
        // Without a catalog, each table makes each manifest larger, so that can't wait.
        let can_wait = state.writes_once || state.tables.len() < state.config.manifest_tables_max;
        if state.space.merges_rest(now()) || (can_wait && !state.config.device.is_idle(now())) {
            return None;
        }
        let budget = state.merge_budget();
        while let Some(key) = state.tables.gathering_due() {
            if budget < state.config.gathered_table_bytes {
                return None;
            }
            let Some(gathering) = state.gathering(key) else {
                state.tables.nothing_to_gather(key);
                continue;
            };
            // The data exists twice at the end, and the WAL must still have space.
            let needed = gathering.bytes + 2 * state.config.wal_file_bytes;
            let enough = || disk::free_bytes(&self.dir).is_ok_and(|free| free > needed);
            return (gathering.bytes <= budget && enough()).then_some(gathering);
        }
        None
    }

    /// Does one step. Returns whether there are more. Abandon the gathering after an error.
    pub(super) async fn gather_step(
        &self,
        gathering: &mut GatherJob,
    ) -> Result<bool, StorageError> {
        let Some(mut writer) = gathering.writer.take() else {
            let id = self.state.borrow_mut().tables.take_id();
            gathering.unpublished = Some(id);
            let config = self.state.borrow().config.clone();
            let bytes = gathering.bytes;
            let created = TableWriter::create(&self.dir, self.nonce, id, bytes, &config).await;
            gathering.writer = Some(created?);
            return Ok(true);
        };
        if gathering.copy(&mut writer).await? {
            gathering.writer = Some(writer);
            return Ok(true);
        }
        self.end_gathering(gathering, writer).await?;
        Ok(false)
    }

    /// Abandons the gathering and deletes its file.
    pub(super) async fn abandon_gathering(&self, gathering: GatherJob) {
        self.abandon_tables(gathering.unpublished.as_slice()).await;
        self.rest_merges();
    }

    async fn end_gathering(
        &self,
        gathering: &mut GatherJob,
        writer: TableWriter,
    ) -> Result<(), StorageError> {
        let BatchChoice { key, .. } = gathering.copied;
        let mut writer = writer;
        self.take_over_notes(&mut writer, key, &gathering.ranges, |_| true)
            .await?;
        let written = writer.finish().await?;
        let id = gathering.unpublished.take().expect("the table was begun");
        if !self.is_same(key, gathering.created_sequence) {
            self.abandon_tables(&[id]).await;
            return Ok(());
        }
        let replacement = Replacement {
            key,
            created_sequence: gathering.created_sequence,
            ranges: &gathering.ranges,
            settled: None,
            drops_batches: false,
        };
        // This many merges prevent the table from being gathered again, even if the log start
        // leaves little of it.
        self.publish_replacements(&[replacement], id, &written, MERGES_MAX)
            .await?;
        let mut state = self.state.borrow_mut();
        state.stats.merges += 1;
        state.stats.merged_bytes += written.file_bytes;
        Ok(())
    }
}

impl State {
    /// The oldest adjacent ranges of the partition that are enough for a large table. `None` if
    /// there are none. Compacted partitions are not gathered, because cleaning combines their
    /// ranges. Nor are those with a key index: the filters of a large table may not fit in memory.
    fn gathering(&self, key: PartitionKey) -> Option<GatherJob> {
        let partition = self.partition(key).filter(|known| !known.keyed)?;
        let large = self.config.gathered_table_bytes;
        let mut first = 0;
        let mut bytes = 0;
        for (at, range) in partition.ranges.iter().enumerate() {
            let live = self.tables.get(range.table.id())?;
            let gathered = live.merges >= MERGES_MAX
                && (live.table.footer.parts.len() == 1 || live.table.is_adopted());
            if gathered || live.unreadable || range.batch_bytes() >= large {
                (first, bytes) = (at + 1, 0);
                continue;
            }
            bytes += range.batch_bytes();
            if bytes >= large {
                let ranges = partition.ranges.get(first..=at)?.to_vec();
                return Some(GatherJob {
                    created_sequence: partition.created_sequence,
                    copied: BatchChoice {
                        key,
                        log_start: partition.log_start,
                        end: partition.log_end,
                        keyed: false,
                    },
                    ranges,
                    bytes,
                    at: 0,
                    cursor: None,
                    position: None,
                    unpublished: None,
                    writer: None,
                });
            }
        }
        None
    }
}
