//! Reads batches from memory and from tables.

use std::ops::Range;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::Buf;

use super::Lane;
use super::state::State;
use crate::error::StorageError;
use crate::partition::{Partition, TableRange};
use crate::table::reader::{BatchRange, PickError, Table, TableRead};

/// Whole batches of a partition, in order.
///
/// The slices keep the whole buffers alive that contain them. A caller that keeps them for long
/// must count `Buf::backing_capacity`, not their length.
#[derive(Debug, Clone, Default)]
pub struct Batches {
    /// Their bytes, ready to be sent.
    pub bufs: Vec<Buf>,
    /// The number of bytes in `bufs`.
    pub bytes: usize,
    /// The offset after the last batch, or the requested offset if there is none.
    pub next_offset: Offset,
}

impl Batches {
    fn none_at(offset: Offset) -> Batches {
        Batches {
            bufs: Vec::new(),
            bytes: 0,
            next_offset: offset,
        }
    }

    fn push(&mut self, bytes: Buf, next_offset: Offset) {
        assert!(next_offset > self.next_offset, "a read that goes back");
        self.bytes += bytes.len();
        self.bufs.push(bytes);
        self.next_offset = next_offset;
    }

    /// Adds batches from memory, from the one at `from` on, up to `upto` and `max_bytes`. Always
    /// adds a batch if there is none yet.
    fn push_from_memory(
        &mut self,
        partition: &Partition,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
    ) {
        for batch in partition.mem.batches_from(from) {
            let next = Offset(batch.last_offset.0 + 1);
            let too_much = self.bytes > 0 && self.bytes + batch.bytes.len() > max_bytes;
            if next > upto || too_much {
                break;
            }
            self.push(batch.bytes.clone(), next);
        }
    }
}

/// The result of a read, or how to continue it.
pub enum ReadPlan {
    /// All batches were in memory.
    Ready(Batches),
    /// It needs the disk.
    Cold(ColdRead),
}

/// A read that needs the disk.
pub struct ColdRead {
    lane: Rc<Lane>,
    key: PartitionKey,
    from: Offset,
    max_bytes: usize,
    upto: Offset,
}

/// The source of the next batches.
enum Source {
    Table { range: TableRange },
    Memory,
}

impl Lane {
    /// Reads whole batches, from the one that contains `from` on, or the first one after it.
    /// Returns at most `max_bytes`, but always one batch. All batches end before `upto`.
    ///
    /// # Errors
    /// [`StorageError::UnknownPartition`], or [`StorageError::OffsetOutOfRange`] if `from` is not
    /// between the log start and the log end.
    pub fn read(
        self: &Rc<Lane>,
        key: PartitionKey,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
    ) -> Result<ReadPlan, StorageError> {
        let state = self.state.borrow();
        let partition = state.readable(key, from)?;
        let mut batches = Batches::none_at(from);
        if from >= upto {
            return Ok(ReadPlan::Ready(batches));
        }
        if !partition.mem.reaches(from) && partition.range_at(from).is_some() {
            let lane = Rc::clone(self);
            return Ok(ReadPlan::Cold(ColdRead {
                lane,
                key,
                from,
                max_bytes,
                upto,
            }));
        }
        batches.push_from_memory(partition, from, max_bytes, upto);
        Ok(ReadPlan::Ready(batches))
    }
}

impl Lane {
    /// The bytes of the batches from `from` up to `upto`, which must both be between batches.
    /// Counts only batches in memory, because the caller asks about new ones. Zero if the partition
    /// does not exist.
    pub fn bytes_between(&self, key: PartitionKey, from: Offset, upto: Offset) -> usize {
        let state = self.state.borrow();
        let Some(partition) = state.partition(key) else {
            return 0;
        };
        let batches = partition.mem.batches_from(from);
        let inside = batches.take_while(|batch| batch.base_offset < upto);
        inside.map(|batch| batch.bytes.len()).sum()
    }
}

impl ColdRead {
    /// Reads the batches.
    ///
    /// # Errors
    /// If the partition was deleted, the disk fails, or the bytes are damaged. Damaged bytes are
    /// never returned.
    pub async fn read(self) -> Result<Batches, StorageError> {
        let read = self.read_batches().await;
        read.inspect_err(|error| self.lane.note_error(error))
    }

    async fn read_batches(&self) -> Result<Batches, StorageError> {
        let mut batches = Batches::none_at(self.from);
        let mut next = self.from;
        loop {
            let source = match self.source(next) {
                Ok(source) => source,
                // The log start moved during the read. Return the batches that were already read.
                Err(_) if batches.bytes > 0 => return Ok(batches),
                Err(error) => return Err(error),
            };
            let Source::Table { range } = source else {
                let state = self.lane.state.borrow();
                if let Some(partition) = state.partition(self.key) {
                    batches.push_from_memory(partition, next, self.max_bytes, self.upto);
                }
                return Ok(batches);
            };
            let left = self.max_bytes.saturating_sub(batches.bytes);
            let mut range_end = range.end;
            if planted::on("clip-too-late") {
                range_end = range_end.next();
            }
            let wanted = BatchRange {
                from: next,
                upto: self.upto.min(range_end),
                max_bytes: left,
            };
            let Some(read) = self.read_range(&range, wanted).await? else {
                // The log was truncated at a gap. Continue after it.
                next = range.end;
                if next < self.upto {
                    continue;
                }
                return Ok(batches);
            };
            if batches.bytes > 0 && read.bytes.len() > left {
                return Ok(batches); // The batch is too large. The next read begins with it.
            }
            let part = range.part();
            let whole = part.position..part.position + part.bytes;
            self.lane.cache.note(&range.table, &whole, &read.range);
            let whole_range = read.next_offset >= range.end;
            batches.push(unpinned(read.bytes), read.next_offset);
            next = batches.next_offset;
            if !whole_range || batches.bytes >= self.max_bytes || next >= self.upto {
                return Ok(batches);
            }
        }
    }

    fn source(&self, offset: Offset) -> Result<Source, StorageError> {
        let state = self.lane.state.borrow();
        let partition = state.readable(self.key, offset)?;
        if partition.mem.reaches(offset) {
            return Ok(Source::Memory);
        }
        let range = partition.range_at(offset).cloned();
        Ok(range.map_or(Source::Memory, |range| Source::Table { range }))
    }

    async fn read_range(
        &self,
        range: &TableRange,
        wanted: BatchRange,
    ) -> Result<Option<TableRead>, StorageError> {
        let (table, part) = (&range.table, range.part());
        let mut span = table.range_for(part, wanted);
        loop {
            let fetched = self.lane.cache.fetch(table, span.clone()).await;
            if matches!(&fetched, Err(StorageError::Disk { source, .. }) if source.is_of_medium()) {
                Box::pin(self.lane.find_unreadable(table, &span)).await;
            }
            let bytes = fetched?;
            match Table::pick(part, &bytes, span.start, wanted) {
                Ok(Some(read)) => return Ok(Some(read)),
                Ok(None) => return Ok(None),
                Err(PickError::Cut(further)) => span = further_span(&span, further),
                Err(PickError::NoBatch { position }) => {
                    let what = "there is no batch where the index names one";
                    return Err(StorageError::corrupt(table.path(), position, what));
                }
            }
        }
    }
}

/// Copies the bytes if they are less than three quarters of their buffer. Otherwise a response with
/// many small batches would keep a whole block of 64 KiB for each, even after the cache has freed
/// it.
fn unpinned(bytes: Buf) -> Buf {
    if bytes.len() + bytes.len() / 3 < bytes.backing_capacity() {
        Buf::from(bytes.to_vec())
    } else {
        bytes
    }
}

/// Returns the larger span to read instead of `span`.
fn further_span(span: &Range<u64>, further: Range<u64>) -> Range<u64> {
    let progress = further.start > span.start || further.end > span.end;
    assert!(progress, "a read that would be repeated as it was");
    further
}

impl State {
    /// Returns the partition, if `offset` is within its log.
    fn readable(&self, key: PartitionKey, offset: Offset) -> Result<&Partition, StorageError> {
        let partition = self
            .partition(key)
            .ok_or(StorageError::UnknownPartition(key))?;
        let Partition {
            log_start, log_end, ..
        } = *partition;
        if offset < log_start || offset > log_end {
            return Err(StorageError::OffsetOutOfRange {
                offset,
                log_start,
                log_end,
            });
        }
        Ok(partition)
    }
}
