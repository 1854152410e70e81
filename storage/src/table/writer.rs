//! Writes a sorted table with large direct writes. The next one is filled during a write.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use streambus_proto::partition::PartitionKey;
use streambus_proto::records::AbortedTransaction;
use streambus_shards::disk::DiskScheduler;
use streambus_shards::{
    Buf, BufMut, DiskError, File, OpenOptions, Queue, Task, disk, now, spawn_in, yield_if_needed,
};

use super::footer::{TABLE_VERSION, TRAILER_BYTES, TablePart, Trailer, checksum};
use super::layout::Layout;
use super::notes::{Epochs, ProducerState, encode_aborted};
use crate::config::LaneConfig;
use crate::error::StorageError;
use crate::key_hash::KeyHash;
use crate::memtable::MemBatch;
use crate::names;
use crate::wal::record::{BLOCK_BYTES, Nonce};

/// The size of a write. It is large enough to use nearly the full bandwidth of the disk, and small
/// enough that a commit does not wait long for two of them.
pub(super) const WRITE_BYTES: usize = 256 << 10;
/// Such writes get more of the disk, but raise the p99 of commits by a third. So they are for a
/// disk without commits, and for a flush that appends wait for.
const LARGE_WRITE_BYTES: usize = 1 << 20;

/// A complete table that no manifest names yet.
#[derive(Debug)]
pub(crate) struct WrittenTable {
    pub(crate) file_bytes: u64,
    pub(crate) parts: Vec<TablePart>,
}

/// An incomplete table, in the file `table-<id>.new`.
pub(crate) struct TableWriter {
    path: PathBuf,
    nonce: Nonce,
    id: u64,
    file: Rc<File>,
    layout: Layout,
    /// Memory to decompress a batch and read its keys.
    scratch: Vec<u8>,
    chunk: BufMut,
    /// The bytes that were passed to the disk so far.
    position: u64,
    in_flight: Option<Task<Result<(), DiskError>>>,
    device: Arc<DiskScheduler>,
    /// Whether appends wait for this table.
    pub(crate) is_awaited: bool,
}

impl TableWriter {
    /// Creates the file and reserves `bytes_expected`, so that a full disk is detected early.
    pub(crate) async fn create(
        dir: &Path,
        nonce: Nonce,
        id: u64,
        bytes_expected: u64,
        config: &LaneConfig,
    ) -> Result<TableWriter, StorageError> {
        let path = dir.join(names::table_new(id));
        let failed = |source| StorageError::disk(&path, source);
        let options = OpenOptions {
            write: true,
            create: true,
            direct: true,
            ..OpenOptions::default()
        };
        let file = File::open(&path, options).await.map_err(failed)?;
        // A table may have only notes. Reserving 0 bytes is an error.
        let reserve = bytes_expected.max(1).next_multiple_of(BLOCK_BYTES as u64);
        file.allocate(reserve).await.map_err(failed)?;
        Ok(TableWriter {
            nonce,
            id,
            file: Rc::new(file),
            layout: Layout::new(nonce, id, config.block_bytes, config.index_stride_bytes),
            scratch: Vec::new(),
            chunk: BufMut::with_capacity(WRITE_BYTES),
            position: 0,
            in_flight: None,
            device: Arc::clone(&config.device),
            is_awaited: false,
            path,
        })
    }

    /// Adds the next batch. Batches must be in the order of partition and offset. If `keyed`, adds
    /// its keys to a filter. This must be the same for all batches of a partition.
    pub(crate) async fn push(
        &mut self,
        key: PartitionKey,
        batch: &MemBatch,
        keyed: bool,
    ) -> Result<(), StorageError> {
        let base = batch.base_offset;
        let last = batch.last_offset;
        self.layout
            .add(key, base, last, batch.max_timestamp, &batch.bytes);
        if keyed {
            let hash = KeyHash::new(self.nonce);
            self.layout
                .note_keys(&batch.bytes, hash, &mut self.scratch)
                .await;
            yield_if_needed().await;
        }
        self.write(&batch.bytes).await
    }

    /// Adds the notes of a partition after its last batch. Returns whether it has a part in the
    /// table: see [`Layout::end_part`].
    pub(crate) async fn end_part(
        &mut self,
        key: PartitionKey,
        epochs: Epochs,
        producers: Option<ProducerState>,
    ) -> Result<bool, StorageError> {
        let has_part = self.layout.end_part(key, epochs, producers.as_ref());
        if let Some(state) = producers {
            self.write(&state.bytes).await?;
        }
        Ok(has_part)
    }

    /// Adds aborted transactions to the last ended part, in the order of their markers.
    pub(crate) async fn add_aborted(
        &mut self,
        transactions: &[AbortedTransaction],
    ) -> Result<(), StorageError> {
        if transactions.is_empty() {
            return Ok(());
        }
        let encoded = encode_aborted(transactions);
        self.layout.add_aborted(&encoded);
        self.write(&encoded).await
    }

    /// Whether the table has no parts. Such a table can't be finished.
    pub(crate) fn is_empty(&self) -> bool {
        self.layout.is_empty()
    }

    /// Writes the rest, the filters, the footer and the trailer, and syncs the file.
    pub(crate) async fn finish(mut self) -> Result<WrittenTable, StorageError> {
        let mut layout =
            std::mem::replace(&mut self.layout, Layout::new(self.nonce, self.id, 1, 1));
        for filter in layout.place_filters().await {
            self.write(&filter).await?;
        }
        let footer = layout.finish();
        self.pad().await?;
        let footer_position = self.position + self.chunk.len() as u64;
        let encoded = footer.encode();
        let footer_bytes = u32::try_from(encoded.len()).expect("footers stay below 4 GiB");
        let footer_crc = checksum(self.nonce, self.id, footer_position, &encoded);
        self.write(&encoded).await?;
        self.pad().await?;
        let trailer = Trailer {
            version: TABLE_VERSION,
            id: self.id,
            footer_position,
            footer_bytes,
            footer_crc,
        };
        let mut block = [0; BLOCK_BYTES];
        for (to, from) in block.iter_mut().zip(trailer.encode(self.nonce)) {
            *to = from;
        }
        const { assert!(TRAILER_BYTES <= BLOCK_BYTES) };
        self.write(&block).await?;
        self.send_chunk().await?;
        self.settle().await?;
        let failed = |source| StorageError::disk(&self.path, source);
        // The reserved space may be larger than the table.
        self.file.resize(self.position).await.map_err(failed)?;
        self.file.datasync().await.map_err(failed)?;
        Ok(WrittenTable {
            file_bytes: self.position,
            parts: footer.parts,
        })
    }

    /// Deletes the file of an incomplete table, if it exists.
    ///
    /// # Errors
    /// If the file could not be deleted.
    pub(crate) async fn abandon(dir: &Path, id: u64) -> Result<(), StorageError> {
        let path = dir.join(names::table_new(id));
        match disk::remove_file(&path).await {
            Ok(()) | Err(DiskError::NotFound { .. }) => Ok(()),
            Err(error) => Err(StorageError::disk(&path, error)),
        }
    }

    async fn write(&mut self, mut bytes: &[u8]) -> Result<(), StorageError> {
        while !bytes.is_empty() {
            let take = bytes.len().min(self.chunk.remaining());
            let (first, later) = bytes.split_at(take);
            self.chunk.extend_from_slice(first);
            if self.chunk.remaining() == 0 {
                self.send_chunk().await?;
            }
            bytes = later;
        }
        Ok(())
    }

    async fn pad(&mut self) -> Result<(), StorageError> {
        let padding = self.chunk.len().next_multiple_of(BLOCK_BYTES) - self.chunk.len();
        self.chunk.put_zeros(padding);
        if self.chunk.remaining() == 0 {
            self.send_chunk().await
        } else {
            Ok(())
        }
    }

    /// Waits for the previous write, starts the next one, and continues with a new chunk.
    async fn send_chunk(&mut self) -> Result<(), StorageError> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        assert!(
            self.chunk.len().is_multiple_of(BLOCK_BYTES),
            "unaligned table write"
        );
        self.settle().await?;
        let next = BufMut::with_capacity(self.next_write_bytes());
        let chunk = std::mem::replace(&mut self.chunk, next);
        let bytes: Buf = chunk.freeze();
        let file = Rc::clone(&self.file);
        let position = self.position;
        self.position += bytes.len() as u64;
        let write = async move { file.write_at(position, &bytes).await };
        self.in_flight = Some(spawn_in(Queue::Background, write));
        yield_if_needed().await;
        Ok(())
    }

    pub(super) fn next_write_bytes(&self) -> usize {
        if self.is_awaited || !self.device.has_commits(now()) {
            LARGE_WRITE_BYTES
        } else {
            WRITE_BYTES
        }
    }

    async fn settle(&mut self) -> Result<(), StorageError> {
        let Some(write) = self.in_flight.take() else {
            return Ok(());
        };
        write
            .await
            .map_err(|source| StorageError::disk(&self.path, source))
    }
}
