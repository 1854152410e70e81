//! Copies of batches that are acknowledged before their commit, in memory that survives the
//! process. The crate's documentation has the format. Without I/O.
//!
//! The buffer is a ring. A batch enters it right after its append, and leaves it when its commit is
//! durable. Each change takes effect with one published word, so a kill never leaves half of one.

use std::collections::VecDeque;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_shards::SurvivingMemory;

use super::record::{Nonce, batch_is_intact};
use crate::codec::{Decoder, MalformedBytes};

/// The magic number, and the version of the format.
const FORMAT: u64 = u64::from_le_bytes(*b"SBCB\x01\0\0\0");

// The positions of the header's words.
const FORMAT_AT: usize = 0;
const NONCE_AT: usize = 8;
const WAL_END_AT: usize = 16;
const RUN_AT: usize = 24;
const REPLAY_FROM_AT: usize = 32;
const EXTENT_AT: usize = 40;
const RING_AT: usize = 64;

/// At [`REPLAY_FROM_AT`]: no replay has begun.
const NOT_REPLAYED: u64 = 0;
/// At [`REPLAY_FROM_AT`]: all batches are in the WAL, and no more come.
const RETIRED: u64 = u64::MAX;

const ENTRY_HEADER_BYTES: usize = 56;
const CRC_POSITION: usize = 52;

/// The end of a lane's durable commits, which identifies the state of the lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DurableEnd {
    /// The id of the first commit that is not durable.
    pub(crate) commit_id: u64,
    /// The run that wrote the last commit with records. `None` if that commit is in tables.
    pub(crate) last_run: Option<u32>,
}

/// Where a buffered batch belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchPlace {
    pub(crate) commit_id: u64,
    pub(crate) key: PartitionKey,
    /// The end of the partition's log before the batch. A replay requires that end.
    pub(crate) previous_end: Offset,
    pub(crate) base_offset: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
}

/// A batch as it was produced, with its place.
pub(crate) type BufferedBatch = (BatchPlace, Vec<u8>);

/// The crash buffer of a lane.
///
/// Invariant: the WAL ends where the header says, or one commit of the header's run later. Once
/// the buffer is retired, the WAL ends there or anywhere later.
#[derive(Debug)]
pub(crate) struct CrashBuffer {
    memory: SurvivingMemory,
    nonce: Nonce,
    /// The size of the ring.
    capacity: usize,
    /// The position of the oldest entry in the ring, and the bytes of all entries.
    start: usize,
    used: usize,
    /// The commits with entries, oldest first, each with the bytes of its entries.
    commits: VecDeque<(u64, usize)>,
}

impl CrashBuffer {
    /// An empty buffer in new memory, for a WAL that `run` continues at `end`.
    pub(crate) fn new(
        memory: SurvivingMemory,
        nonce: Nonce,
        end: DurableEnd,
        run: u32,
    ) -> CrashBuffer {
        let mut buffer = CrashBuffer::over(memory, nonce).expect("the settings bound its size");
        buffer.memory.publish(NONCE_AT, nonce.0);
        buffer.continue_at(end, run);
        buffer.memory.publish(FORMAT_AT, FORMAT);
        buffer
    }

    /// Takes the buffer of an earlier process. `None` if it was not written beside this lane in
    /// this state, or is damaged. Otherwise also returns the batches whose commits the WAL lacks.
    pub(crate) fn recover(
        memory: SurvivingMemory,
        nonce: Nonce,
        end: DurableEnd,
    ) -> Option<(CrashBuffer, Vec<BufferedBatch>)> {
        let mut buffer = CrashBuffer::over(memory, nonce)?;
        let memory = &buffer.memory;
        if memory.word(FORMAT_AT) != FORMAT || memory.word(NONCE_AT) != nonce.0 {
            return None;
        }
        let noted_from = memory.word(REPLAY_FROM_AT);
        let mut is_same_state = buffer.was_written_at(end, noted_from == RETIRED);
        if planted::on("replay-onto-another-state") {
            is_same_state = true;
        }
        let replay_from = match noted_from {
            RETIRED => return is_same_state.then(|| (buffer, Vec::new())),
            NOT_REPLAYED => end.commit_id,
            earlier => earlier,
        };
        let mut batches = is_same_state.then(|| buffer.entries()).flatten()?;
        batches.retain(|(place, _)| place.commit_id >= replay_from);
        // A replay uses up commit ids. If it is interrupted, the next one needs the same batches.
        buffer.memory.publish(REPLAY_FROM_AT, replay_from);
        Some((buffer, batches))
    }

    fn over(memory: SurvivingMemory, nonce: Nonce) -> Option<CrashBuffer> {
        let capacity = memory.size().checked_sub(RING_AT)?;
        let is_possible = (1..=u32::MAX as usize).contains(&capacity);
        is_possible.then(|| CrashBuffer {
            memory,
            nonce,
            capacity,
            start: 0,
            used: 0,
            commits: VecDeque::new(),
        })
    }

    /// Whether a WAL that ends at `end` has each commit that the buffer has seen end.
    fn was_written_at(&self, end: DurableEnd, is_retired: bool) -> bool {
        let (commit_id, last_run) = halves(self.memory.word(WAL_END_AT));
        match halves(end.commit_id).1.wrapping_sub(commit_id) {
            0 => end.last_run.is_none_or(|run| run == last_run),
            // The WAL goes on without a retired buffer. An older copy of it ends earlier.
            ahead if is_retired => ahead.cast_signed() > 0,
            // The process ended while that commit was being written.
            1 => end.last_run.map(u64::from) == Some(self.memory.word(RUN_AT)),
            _ => false,
        }
    }

    /// Notes that `run` writes the next commit at `end`.
    pub(crate) fn continue_at(&mut self, end: DurableEnd, run: u32) {
        self.note_end(end);
        self.memory.publish(RUN_AT, run.into());
    }

    fn note_end(&mut self, end: DurableEnd) {
        let word = (end.commit_id << 32) | u64::from(end.last_run.unwrap_or(0));
        self.memory.publish(WAL_END_AT, word);
    }

    /// Notes that the WAL has all batches, so that its further commits need not be noted.
    pub(crate) fn retire(&mut self) {
        assert!(self.is_empty(), "retiring a buffer with unsynced batches");
        self.memory.publish(REPLAY_FROM_AT, RETIRED);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.commits.is_empty()
    }

    pub(crate) fn memory(&self) -> &SurvivingMemory {
        &self.memory
    }

    pub(crate) fn into_memory(self) -> SurvivingMemory {
        self.memory
    }

    /// Adds the newest batch. Returns `false` if there is no room.
    pub(crate) fn push(&mut self, place: BatchPlace, batch: &[u8]) -> bool {
        let bytes = ENTRY_HEADER_BYTES + batch.len();
        if self.used + bytes > self.capacity {
            return false;
        }
        let at = self.start + self.used;
        self.write_ring(at, &place.encode(self.nonce, batch.len()));
        self.write_ring(at + ENTRY_HEADER_BYTES, batch);
        self.used += bytes;
        self.publish_extent();
        match self.commits.back_mut() {
            Some((id, sum)) if *id == place.commit_id => *sum += bytes,
            _ => self.commits.push_back((place.commit_id, bytes)),
        }
        true
    }

    /// Notes a durable commit, and removes its batches.
    pub(crate) fn committed(&mut self, end: DurableEnd) {
        self.note_end(end);
        let mut durable_end = end.commit_id;
        if planted::on("unbuffer-a-commit-early") {
            durable_end += 1;
        }
        while let Some((_, bytes)) = self.commits.pop_front_if(|(id, _)| *id < durable_end) {
            let (at, first) = self.locate(self.start, bytes);
            self.used -= bytes;
            // An empty ring begins again at its front, which is still in the CPU's cache.
            self.start = match self.used {
                0 => 0,
                _ => (self.start + bytes) % self.capacity,
            };
            self.publish_extent();
            // Otherwise deleted records would stay here until the ring comes around.
            self.memory.erase(at, first);
            self.memory.erase(RING_AT, bytes - first);
        }
    }

    fn publish_extent(&mut self) {
        let extent = ((self.start as u64) << 32) | self.used as u64;
        self.memory.publish(EXTENT_AT, extent);
    }

    /// Where `bytes` bytes at a position of the ring begin in the memory, and how many of them come
    /// before the ring's end. The others follow at [`RING_AT`].
    fn locate(&self, position: usize, bytes: usize) -> (usize, usize) {
        let position = position % self.capacity;
        (RING_AT + position, bytes.min(self.capacity - position))
    }

    fn write_ring(&mut self, position: usize, bytes: &[u8]) {
        let (at, first) = self.locate(position, bytes.len());
        let (front, wrapped) = bytes.split_at(first);
        self.memory.write(at, front);
        self.memory.write(RING_AT, wrapped);
    }

    /// All published entries. `None` if they are damaged.
    fn entries(&self) -> Option<Vec<BufferedBatch>> {
        let (start, used) = halves(self.memory.word(EXTENT_AT));
        let mut bytes = (used as usize <= self.capacity).then(|| vec![0; used as usize])?;
        let (at, first) = self.locate(start as usize, bytes.len());
        let (front, wrapped) = bytes.split_at_mut(first);
        self.memory.read(at, front);
        self.memory.read(RING_AT, wrapped);
        let mut entries = Vec::new();
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            let (header, after) = rest.split_first_chunk()?;
            let (place, batch_bytes) = BatchPlace::decode(header, self.nonce).ok()?;
            let (batch, after) = after.split_at_checked(batch_bytes)?;
            entries.push((place, batch_is_intact(batch).then(|| batch.to_vec())?));
            rest = after;
        }
        Some(entries)
    }
}

impl BatchPlace {
    fn encode(&self, nonce: Nonce, batch_bytes: usize) -> [u8; ENTRY_HEADER_BYTES] {
        let batch_bytes = u32::try_from(batch_bytes).expect("it fits the ring");
        // Use an array, because this runs for every append, and a vector would need an allocation.
        let mut header = [0; ENTRY_HEADER_BYTES];
        let mut rest = header.as_mut_slice();
        let mut put = |field: &[u8]| {
            let room = rest.split_off_mut(..field.len());
            room.expect("the fields fit").copy_from_slice(field);
        };
        put(&self.commit_id.to_le_bytes());
        put(&self.key.topic.0);
        put(&self.key.index.to_le_bytes());
        put(&self.leader_epoch.0.to_le_bytes());
        put(&self.previous_end.0.to_le_bytes());
        put(&self.base_offset.0.to_le_bytes());
        put(&batch_bytes.to_le_bytes());
        let crc = entry_crc(&header, nonce);
        *header.last_chunk_mut().expect("fixed header") = crc.to_le_bytes();
        header
    }

    /// Also returns the size of the batch.
    fn decode(
        header: &[u8; ENTRY_HEADER_BYTES],
        nonce: Nonce,
    ) -> Result<(BatchPlace, usize), MalformedBytes> {
        let mut decoder = Decoder::new(header);
        let place = BatchPlace {
            commit_id: decoder.u64()?,
            key: PartitionKey {
                topic: TopicId(decoder.uuid()?),
                index: decoder.i32()?,
            },
            leader_epoch: LeaderEpoch(decoder.i32()?),
            previous_end: Offset(decoder.i64()?),
            base_offset: Offset(decoder.i64()?),
        };
        let batch_bytes = decoder.u32()? as usize;
        let is_intact = decoder.u32()? == entry_crc(header, nonce);
        is_intact
            .then_some((place, batch_bytes))
            .ok_or(MalformedBytes)
    }
}

fn entry_crc(header: &[u8; ENTRY_HEADER_BYTES], nonce: Nonce) -> u32 {
    let mut hasher = nonce.hasher();
    hasher.update(header.split_at(CRC_POSITION).0);
    hasher.finalize()
}

/// The upper and the lower half of a word.
#[expect(clippy::cast_possible_truncation, reason = "it takes the lower half")]
fn halves(word: u64) -> (u32, u32) {
    ((word >> 32) as u32, word as u32)
}
