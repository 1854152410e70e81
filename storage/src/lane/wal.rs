//! The write-ahead log of a running lane: the open commit, the commits that wait to be written, and
//! the files. `commit` writes them.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchView;
use streambus_shards::{Buf, File};

use super::buffering::Buffering;
use super::cut::CutUnderWay;
use crate::config::LaneConfig;
use crate::wal::WalPlace;
use crate::wal::buffer::FramedBatch;
use crate::wal::buffer::{BufferRoom, SealedCommit, WalBuffer};
use crate::wal::crash_buffer::DurableEnd;
use crate::wal::record::{FIRST_COMMIT_POSITION, Nonce, RecordKind};
use crate::wal::ring::{RingFile, WalRing};

/// The bytes at the end of the last WAL file that only control records may use. This is room for
/// hundreds of deletions while the disk is full and everything else waits.
const CONTROL_RESERVE_BYTES: u64 = 256 << 10;

/// The purpose of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Batch,
    /// Control records are accepted when batches must wait, because they are small and can free
    /// disk space.
    Control,
}

/// A sealed commit that is not written yet, with the new durable ends of its partitions.
#[derive(Debug)]
pub(super) struct QueuedCommit {
    pub(super) place: WalPlace,
    pub(super) pieces: Vec<Buf>,
    pub(super) records: u32,
    /// The place in the WAL after it.
    pub(super) next: WalPlace,
    pub(super) ends: Vec<(usize, PartitionKey, Offset)>,
}

/// The write-ahead log of a lane.
///
/// Invariants: `floor ≤ durable ≤ place of the first queued commit ≤ place of the open commit`.
/// Commits are queued and become durable in the order of their ids.
pub(super) struct Wal {
    /// The open commit.
    buffer: WalBuffer,
    queue: VecDeque<QueuedCommit>,
    /// Everything before this place is on the disk.
    durable: WalPlace,
    /// Everything before this place is in tables.
    floor: WalPlace,
    /// Whether the last durable commit has no records, because a clean stop wrote it.
    is_closed: bool,
    /// See [`DurableEnd::last_run`].
    last_run: Option<u32>,
    /// The crash buffer, while the owner needs one.
    pub(super) buffering: Option<Box<Buffering>>,
    /// The files. Those before the floor are no longer needed.
    pub(super) ring: WalRing,
    /// Whether the last flush kept its file as a table.
    adopts: bool,
    /// The most files from the floor on.
    files_max: u64,
    /// The epoch of the file that the next commit waits for.
    file_awaited: Option<u64>,
    /// Whether a record was refused because all files were full. Then a memtable is frozen, so that
    /// files can be reused. Cleared when there may be room again.
    is_full: bool,
    /// Truncations whose records are not durable yet, in order.
    cuts: VecDeque<CutUnderWay>,
}

impl Wal {
    /// A log without files, which continues at the place of `buffer`.
    pub(super) fn new(config: &LaneConfig, floor: WalPlace, buffer: WalBuffer) -> Wal {
        Wal {
            durable: buffer.place(),
            buffer,
            queue: VecDeque::new(),
            floor,
            is_closed: false,
            last_run: None,
            buffering: None,
            ring: WalRing::default(),
            adopts: false,
            files_max: config.wal_files_max,
            file_awaited: None,
            is_full: false,
            cuts: VecDeque::new(),
        }
    }

    /// Continues after a restart: with the files that were found, at the place of `buffer`.
    pub(super) fn resume(&mut self, files: BTreeMap<u64, RingFile>, buffer: WalBuffer) {
        assert!(self.queue.is_empty(), "resuming a log that is in use");
        assert!(
            buffer.place().commit_id >= self.floor.commit_id,
            "the log ends before its floor"
        );
        self.durable = buffer.place();
        self.buffer = buffer;
        for (epoch, mut file) in files {
            // Bulk work may have left it without zeros.
            file.is_written &= !self.ring.load.is_bulk();
            self.ring.add(epoch, file);
        }
    }

    /// Called for each commit that a start reads, with its run if it has records.
    pub(super) fn note_replayed(&mut self, run: Option<u32>) {
        self.is_closed = run.is_none();
        self.last_run = run.or(self.last_run);
    }

    /// The place for the commit that closes the log. `None` if the next start replays no commit
    /// that needs one, or if some records are not written.
    pub(super) fn closing_place(&self) -> Option<WalPlace> {
        let is_flushed = self.floor.commit_id == self.durable.commit_id;
        if self.is_closed || is_flushed || !self.is_written() {
            return None;
        }
        let mut place = self.place();
        if place.position == self.buffer.file_bytes() {
            place.epoch += 1;
            place.position = FIRST_COMMIT_POSITION;
        }
        Some(place)
    }

    /// See [`WalBuffer::tune`].
    pub(super) fn tune(&mut self, chunk_bytes: usize, head_only: bool) {
        self.buffer.tune(chunk_bytes, head_only);
    }

    /// See [`Manifest::nonce`](crate::manifest::Manifest::nonce).
    pub(super) fn nonce(&self) -> Nonce {
        self.buffer.nonce()
    }

    /// The place of the open commit.
    pub(super) fn place(&self) -> WalPlace {
        self.buffer.place()
    }

    /// Everything before this place is on the disk.
    pub(super) fn durable(&self) -> WalPlace {
        self.durable
    }

    /// The same place, as a crash buffer notes it.
    pub(super) fn durable_end(&self) -> DurableEnd {
        DurableEnd {
            commit_id: self.durable.commit_id,
            last_run: self.last_run,
        }
    }

    /// The run of the commits from now on.
    pub(super) fn run(&self) -> u32 {
        self.buffer.run()
    }

    /// Everything before this place is in tables.
    pub(super) fn floor(&self) -> WalPlace {
        self.floor
    }

    /// The sequence number of the next record.
    pub(super) fn next_sequence(&self) -> u64 {
        self.buffer.next_sequence()
    }

    /// The size of the open commit.
    pub(super) fn open_bytes(&self) -> usize {
        self.buffer.open_bytes()
    }

    /// Whether all records are durable.
    pub(super) fn is_written(&self) -> bool {
        !self.buffer.has_open_commit() && self.durable.commit_id == self.place().commit_id
    }

    /// Whether the open commit is the only one to write, and the crash buffer has all its records.
    pub(super) fn has_only_buffered_batches(&self) -> bool {
        self.buffering.as_ref().is_some_and(|buffering| {
            let unwritten = self.durable.sequence..self.next_sequence();
            self.queue.is_empty() && buffering.has_taken(unwritten)
        })
    }

    /// What must happen before a record can be added. `None` if it must wait for a file, because
    /// the last one is full. Its end is reserved for control records.
    pub(super) fn room_for(
        &mut self,
        payload_bytes: usize,
        purpose: Purpose,
    ) -> Option<BufferRoom> {
        let room = self.buffer.room_for(payload_bytes);
        if self.place().epoch + 1 - self.floor.epoch < self.files_max {
            return Some(room);
        }
        let into_reserve = purpose == Purpose::Batch && !self.reserve_stays(payload_bytes);
        if into_reserve || room == BufferRoom::Roll {
            self.is_full = true;
            return None;
        }
        Some(room)
    }

    fn reserve_stays(&self, payload_bytes: usize) -> bool {
        let file_bytes = self.buffer.file_bytes();
        let reserve = CONTROL_RESERVE_BYTES.min(file_bytes / 4);
        let taken = self.place().position + (self.open_bytes() + payload_bytes) as u64;
        taken + reserve <= file_bytes
    }

    /// Whether a record was refused because all files were full.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Called when a memtable is frozen, because its flush makes room.
    pub(super) fn expect_room(&mut self) {
        self.is_full = false;
    }

    /// Copies a batch into the open commit. Returns its position in the file, and the copy.
    pub(super) fn append_batch(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        slot: usize,
        place: (Offset, LeaderEpoch),
        batch: &BatchView<'_>,
    ) -> (u64, FramedBatch) {
        let position = self.buffer.next_payload_position();
        (
            position,
            self.buffer.append_batch(kind, key, slot, place, batch),
        )
    }

    /// Adds a control record to the open commit. Returns its sequence number.
    pub(super) fn append_control(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        payload: &[u8],
    ) -> u64 {
        let sequence = self.buffer.next_sequence();
        self.buffer.append_payload(kind, key, payload);
        if let Some(buffering) = &mut self.buffering {
            buffering.note_control(sequence);
        }
        sequence
    }

    /// Seals the open commit. Returns `None` if it has no records. Pass the commit to
    /// [`Wal::enqueue`].
    pub(super) fn seal(&mut self, now_ms: i64) -> Option<SealedCommit> {
        self.buffer.seal(now_ms)
    }

    /// Continues in the next file.
    pub(super) fn roll(&mut self) {
        self.ring.note_end(self.place(), self.buffer.file_bytes());
        self.buffer.roll();
    }

    /// Whether the next file is ready, so that the log can leave this one early.
    pub(super) fn can_roll(&self) -> bool {
        let next = self.place().epoch + 1;
        next - self.floor.epoch < self.files_max && self.ring.get(next).is_some()
    }

    /// Adds a sealed commit to the queue of the writer.
    pub(super) fn enqueue(&mut self, commit: QueuedCommit) {
        let last = self.queue.back().map_or(self.durable, |last| last.next);
        assert!(
            commit.place.commit_id >= last.commit_id,
            "commits queued out of order"
        );
        self.queue.push_back(commit);
    }

    /// Removes the next commit from the queue, to write it.
    pub(super) fn next_queued(&mut self) -> Option<QueuedCommit> {
        self.queue.pop_front()
    }

    /// Called when a commit is durable. `next` is the place after it.
    pub(super) fn committed(&mut self, next: WalPlace) {
        assert!(
            next.commit_id == self.durable.commit_id + 1,
            "commits synced out of order"
        );
        self.durable = next;
        self.is_closed = false;
        self.last_run = Some(self.run());
        let end = self.durable_end();
        if let Some(buffering) = &mut self.buffering {
            buffering.committed(end);
        }
    }

    /// Called when everything before `floor` is in tables, and a manifest says so.
    pub(super) fn flushed(&mut self, floor: WalPlace) {
        assert!(
            floor.commit_id <= self.durable.commit_id,
            "flushed what is not durable"
        );
        assert!(floor.epoch >= self.floor.epoch, "the floor goes back");
        self.floor = floor;
        self.ring.note_floor(floor.epoch);
        self.is_full = false;
    }

    /// Remembers a truncation until its record is durable.
    pub(super) fn begin_cut(&mut self, cut: CutUnderWay) {
        self.cuts.push_back(cut);
    }

    /// Removes and returns the oldest truncation, if its record is before the sequence number
    /// `durable`.
    pub(super) fn take_cut(&mut self, durable: u64) -> Option<CutUnderWay> {
        let oldest = self.cuts.front()?;
        (oldest.sequence() < durable).then(|| self.cuts.pop_front())?
    }

    /// Called when a manifest names the tables of a flush. Removes the file that it `adopted`.
    pub(super) fn give_away(&mut self, adopted: Option<u64>) {
        self.adopts = adopted.is_some();

        if let Some(epoch) = adopted {
            self.ring.take(epoch).expect("it was not below the floor");
        }
    }

    /// Whether a commit waits for its file.
    pub(super) fn awaits_file(&self) -> bool {
        self.file_awaited.is_some()
    }

    /// Returns the file of `epoch` to write a commit. If there is none yet, the commit waits for it
    /// from now on.
    pub(super) fn file_to_write(&mut self, epoch: u64) -> Option<Rc<File>> {
        let file = self.ring.get(epoch).map(|ready| Rc::clone(&ready.file));
        self.file_awaited = file.is_none().then_some(epoch);
        file
    }

    /// The epoch of the next file to prepare, if one is missing.
    pub(super) fn missing_epoch(&self) -> Option<u64> {
        let ahead = self.place().epoch + 1;
        let limit = self.floor.epoch + self.files_max;
        (self.floor.epoch..limit.min(ahead + 1)).find(|epoch| self.ring.get(*epoch).is_none())
    }

    /// Makes room for another file of `epoch`. Returns `false` if the log has entered the old one.
    pub(super) fn vacate(&mut self, epoch: u64) -> bool {
        if self.place().epoch < epoch {
            self.ring.take(epoch);
        }
        // A file before the floor is gone because it was needed, and is no longer.
        self.ring.get(epoch).is_none() && epoch >= self.durable.epoch.max(self.floor.epoch)
    }

    /// Removes a file that is no longer needed, to reuse it for `epoch`.
    pub(super) fn take_spare(&mut self, epoch: u64) -> Option<(u64, RingFile)> {
        let mut floor = self.floor.epoch;
        if planted::on("recycle-too-early") {
            floor = self.durable.epoch.min(epoch);
        }
        // A table would keep the last written file, which small commits need after bulk work.
        let kept = usize::from(self.adopts && self.ring.load.is_bulk());
        self.ring.take_spare(floor, kept)
    }
}
