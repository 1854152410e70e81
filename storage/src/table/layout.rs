//! Computes the footer of a table while its batches are added. Without I/O.

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchView;

use super::filter::{BuiltFilter, FilterBuilder, FilterKey, HOLE_HASH, SEGMENT_ENTRIES};
use super::footer::{BlockChecksum, Footer, IndexEntry, KeyFilter, TablePart};
use super::notes::{ABORTED_BYTES, Epochs, Notes, ProducerState};
use crate::clean::for_each_key;
use crate::key_hash::KeyHash;
use crate::wal::record::Nonce;

/// The footer of an incomplete table. Batches must be added in the order of partition and offset.
pub(crate) struct Layout {
    nonce: Nonce,
    id: u64,
    block_bytes: usize,
    index_stride_bytes: u64,
    data_bytes: u64,
    block: BlockChecksum,
    block_crcs: Vec<u32>,
    parts: Vec<TablePart>,
    filters: FilterBuilder,
}

impl Layout {
    pub(crate) fn new(nonce: Nonce, id: u64, block_bytes: usize, stride: usize) -> Layout {
        assert!(block_bytes > 0, "blocks of no bytes");
        Layout {
            nonce,
            id,
            block_bytes,
            index_stride_bytes: stride as u64,
            data_bytes: 0,
            block: BlockChecksum::new(nonce, id, 0),
            block_crcs: Vec::new(),
            parts: Vec::new(),
            filters: FilterBuilder::default(),
        }
    }

    /// Adds the next batch. Its bytes follow those of the previous one.
    ///
    /// # Panics
    /// If the batches are not in order, because a table must be sorted.
    pub(crate) fn add(
        &mut self,
        key: PartitionKey,
        base_offset: Offset,
        last_offset: Offset,
        max_timestamp: i64,
        bytes: &[u8],
    ) {
        assert!(
            last_offset >= base_offset,
            "batch that ends before it begins"
        );
        let entry = IndexEntry {
            offset: base_offset,
            position: self.data_bytes,
            max_timestamp,
        };
        match self.parts.last_mut() {
            Some(part) if part.key == key => {
                assert!(base_offset >= part.end, "batches out of order in a table");
                let behind = part.position + part.stored_bytes();
                assert!(
                    behind == self.data_bytes && part.notes == Notes::default(),
                    "a batch behind the notes"
                );
                let last = part
                    .index
                    .last_mut()
                    .expect("a part begins with an index entry");
                if entry.position - last.position >= self.index_stride_bytes {
                    part.index.push(entry);
                } else {
                    last.max_timestamp = last.max_timestamp.max(max_timestamp);
                }
                part.end = Offset(last_offset.0 + 1);
                part.bytes += bytes.len() as u64;
                part.max_timestamp = part.max_timestamp.max(max_timestamp);
            }
            previous => {
                let sorted = previous.is_none_or(|part| part.key < key);
                assert!(sorted, "partitions out of order in a table");
                self.parts.push(TablePart {
                    key,
                    start: base_offset,
                    end: Offset(last_offset.0 + 1),
                    position: self.data_bytes,
                    bytes: bytes.len() as u64,
                    max_timestamp,
                    index: vec![entry],
                    filters: Vec::new(),
                    segment_starts: None,
                    epochs: Epochs::new(),
                    notes: Notes::default(),
                });
            }
        }
        self.checksum(bytes);
    }

    /// Ends the part of a partition after its last batch. Adds its leader epochs and the state of
    /// its producers, whose bytes follow. A partition without batches gets a part only if it has
    /// such a state. Returns whether there is a part.
    pub(crate) fn end_part(
        &mut self,
        key: PartitionKey,
        epochs: Epochs,
        producers: Option<&ProducerState>,
    ) -> bool {
        let is_there = self.parts.last().is_some_and(|part| part.key == key);
        if let Some(state) = producers.filter(|_| !is_there) {
            let sorted = self.parts.last().is_none_or(|part| part.key < key);
            assert!(sorted, "partitions out of order in a table");
            self.parts.push(TablePart {
                key,
                start: state.offset,
                end: state.offset,
                position: self.data_bytes,
                bytes: 0,
                max_timestamp: -1,
                index: Vec::new(),
                filters: Vec::new(),
                segment_starts: None,
                epochs: Epochs::new(),
                notes: Notes::default(),
            });
        }
        let Some(part) = self.parts.last_mut().filter(|part| part.key == key) else {
            return false;
        };
        assert!(part.notes == Notes::default(), "a part that ends twice");
        part.epochs = epochs;
        if let Some(state) = producers {
            part.notes.producers_at = Some(state.offset);
            part.notes.producers_bytes =
                u32::try_from(state.bytes.len()).expect("a state of producers stays below 4 GiB");
            self.checksum(&state.bytes);
        }
        true
    }

    /// Adds aborted transactions to the last part. Their bytes follow.
    pub(crate) fn add_aborted(&mut self, encoded: &[u8]) {
        assert!(
            encoded.len().is_multiple_of(ABORTED_BYTES),
            "a part of a transaction"
        );
        let count =
            u32::try_from(encoded.len() / ABORTED_BYTES).expect("fewer than 2^32 at a time");
        let part = self.parts.last_mut().expect("a part was ended");
        part.notes.aborted_count += count;
        self.checksum(encoded);
    }

    /// Adds the keys of the last batch to the filter of its segment.
    ///
    /// Call this for all batches of a part or for none.
    pub(crate) async fn note_keys(&mut self, batch: &[u8], hash: KeyHash, scratch: &mut Vec<u8>) {
        let part = self.parts.len().checked_sub(1).expect("a batch was added");
        let entries = self.parts.last().map_or(0, |part| part.index.len());
        let segment = entries.saturating_sub(1) / SEGMENT_ENTRIES;
        let segment = u32::try_from(segment).expect("an index has fewer than 2^32 entries");
        self.filters.enter(part, segment).await;
        let is_hole = BatchView::whole(batch)
            .is_ok_and(|batch| batch.record_count() == 0 && batch.producer_id().is_none());
        if is_hole {
            self.filters.note(FilterKey::new(HOLE_HASH));
        }
        let note = |key: &[u8]| self.filters.note(FilterKey::new(hash.of(key)));
        if for_each_key(batch, scratch, note).await.is_err() {
            self.filters.spoil();
        }
    }

    /// Assigns positions to the filters after the last batch. Returns their bytes, which must be
    /// written next.
    pub(crate) async fn place_filters(&mut self) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        let filters = std::mem::take(&mut self.filters);
        for built in filters.finish().await {
            let BuiltFilter { part, bytes, .. } = built;
            let filter = KeyFilter {
                first_segment: built.first_segment,
                segments: built.segments,
                position: self.data_bytes,
                bytes: u32::try_from(bytes.len()).expect("filters stay below 4 GiB"),
                probes: built.probes,
            };
            let part = self.parts.get_mut(part).expect("filters of its parts");
            part.filters.push(filter);
            self.checksum(&bytes);
            all.push(bytes);
        }
        all
    }

    fn checksum(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = usize::try_from(self.block.bytes()).expect("less than a block");
            let take = bytes.len().min(self.block_bytes - filled);
            let (now, later) = bytes.split_at(take);
            self.block.update(now);
            self.data_bytes += take as u64;
            if filled + take == self.block_bytes {
                self.close_block();
            }
            bytes = later;
        }
    }

    fn close_block(&mut self) {
        let next = BlockChecksum::new(self.nonce, self.id, self.data_bytes);
        let block = std::mem::replace(&mut self.block, next);
        self.block_crcs.push(block.finish());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    pub(crate) fn finish(mut self) -> Footer {
        assert!(!self.parts.is_empty(), "a table of nothing");
        if self.block.bytes() > 0 {
            self.close_block();
        }
        let blocks = self.data_bytes.div_ceil(self.block_bytes as u64);
        assert!(
            self.block_crcs.len() as u64 == blocks,
            "a checksum for each block"
        );
        Footer {
            id: self.id,
            block_bytes: self.block_bytes,
            data_bytes: self.data_bytes,
            block_crcs: self.block_crcs,
            parts: self.parts,
            run_list: None,
        }
    }
}
