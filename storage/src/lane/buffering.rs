//! Lets a lane's owner acknowledge batches that are only in the lane's **crash buffer**, and writes
//! such batches into the WAL after a crash. `wal/crash_buffer.rs` has the buffer itself.
//!
//! The buffer has only the batches that the owner asks for, so other partitions pay nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchView;
use streambus_shards::{SurvivingMemory, disk, wall_ms};

use super::commit::write_and_sync;
use super::{Lane, Recovery};
use crate::error::StorageError;
use crate::wal::buffer::{BufferRoom, WalBounds, WalBuffer};
use crate::wal::crash_buffer::{BatchPlace, BufferedBatch, CrashBuffer, DurableEnd};
use crate::wal::record::RecordKind;

/// The crash buffer of a running lane.
pub(super) struct Buffering {
    buffer: CrashBuffer,
    /// Whether the buffer takes batches.
    is_open: bool,
    /// What the buffer has taken from `memtables_kept_bytes`.
    borrowed_bytes: usize,
    /// The sequence number after the last control record.
    controls_end: u64,
    /// The sequence numbers of the newest buffered batches that have no other record between them.
    unbroken: Range<u64>,
}

impl Buffering {
    /// Called for each control record, with its sequence number.
    pub(super) fn note_control(&mut self, sequence: u64) {
        self.controls_end = sequence + 1;
    }

    /// Whether the buffer has taken each record with these sequence numbers, and there is one.
    pub(super) fn has_taken(&self, records: Range<u64>) -> bool {
        let ends_alike = self.unbroken.end == records.end;
        self.is_open && !records.is_empty() && self.unbroken.start <= records.start && ends_alike
    }

    /// Called for each durable commit.
    pub(super) fn committed(&mut self, end: DurableEnd) {
        self.buffer.committed(end);
    }
}

impl Lane {
    /// Makes new memory the lane's crash buffer. The lane keeps that many bytes fewer of flushed
    /// memtables meanwhile. Note durably how to find the memory, then call
    /// [`Lane::open_crash_buffer`].
    ///
    /// # Panics
    /// If the lane has a buffer.
    pub fn attach_crash_buffer(&self, memory: SurvivingMemory) {
        let mut borrowed = self.state.borrow_mut();
        let state = &mut *borrowed;
        assert!(state.wal.buffering.is_none(), "a second crash buffer");
        let borrowed_bytes = memory.size().min(state.config.memtables_kept_bytes);
        state.config.memtables_kept_bytes -= borrowed_bytes;
        while let Some(oldest) = state.memtables.evict(&state.config) {
            state.drop_kept(&oldest);
        }
        let wal = &mut state.wal;
        wal.buffering = Some(Box::new(Buffering {
            buffer: CrashBuffer::new(memory, self.nonce, wal.durable_end(), wal.run()),
            is_open: false,
            borrowed_bytes,
            // Any record that is not durable may be a control record.
            controls_end: wal.next_sequence(),
            unbroken: 0..0,
        }));
        drop(borrowed);
        self.size_cache(false);
        self.keeper_wake.notify_one();
    }

    /// Lets the attached buffer take batches.
    pub fn open_crash_buffer(&self) {
        if let Some(buffering) = &mut self.state.borrow_mut().wal.buffering {
            buffering.is_open = true;
        }
    }

    /// Whether the lane has an open crash buffer that the next start would find.
    pub fn has_crash_buffer(&self) -> bool {
        let state = self.state.borrow();
        let buffering = state.wal.buffering.as_ref();
        buffering.is_some_and(|it| it.is_open && it.buffer.memory().is_findable())
    }

    /// Stops buffering. Returns the memory once the batches in it are durable, so call this again
    /// after `None`. From then on, a start that finds the memory knows that nothing was lost.
    pub fn release_crash_buffer(&self) -> Option<SurvivingMemory> {
        let mut state = self.state.borrow_mut();
        let mut released = state.wal.buffering.take_if(|buffering| {
            buffering.is_open = false;
            buffering.buffer.is_empty()
        })?;
        state.config.memtables_kept_bytes += released.borrowed_bytes;
        released.buffer.retire();
        Some(released.buffer.into_memory())
    }

    /// Copies the batch that was just appended into the crash buffer. `previous_end` was the end of
    /// its log before, and `leader_epoch` is the one that the batch has in the log.
    ///
    /// If this returns `true`, the batch survives the end of the process as soon as each earlier
    /// batch of its partition is durable or buffered. Otherwise only its commit makes it safe.
    pub fn buffer_newest(
        &self,
        key: PartitionKey,
        previous_end: Offset,
        leader_epoch: LeaderEpoch,
        batch: &BatchView<'_>,
    ) -> bool {
        let mut state = self.state.borrow_mut();
        let log_end = state.partition(key).expect("it was just appended").log_end;
        let base_offset = Offset(log_end.0 - 1 - i64::from(batch.last_offset_delta()));
        assert!(previous_end <= base_offset, "{key} has another last batch");
        let wal = &mut state.wal;
        let open_commit = wal.place();
        let durable_sequence = wal.durable().sequence;
        let sequence = wal.next_sequence() - 1;
        // A start must not need a new file for the batch, because the disk may be full then.
        let has_file = wal.ring.get(open_commit.epoch).is_some();
        let Some(buffering) = &mut wal.buffering else {
            return false;
        };
        // Control records are not buffered, and the batch may depend on one.
        if !buffering.is_open || buffering.controls_end > durable_sequence || !has_file {
            return false;
        }
        let place = BatchPlace {
            commit_id: open_commit.commit_id,
            key,
            previous_end,
            base_offset,
            leader_epoch,
        };
        if !buffering.buffer.push(place, batch.as_bytes()) {
            return false;
        }
        if buffering.unbroken.end != sequence {
            buffering.unbroken.start = sequence;
        }
        buffering.unbroken.end = sequence + 1;
        true
    }

    /// Whether batches that may be acknowledged already wait for their commit.
    pub(super) fn has_buffered_batches(&self) -> bool {
        let state = self.state.borrow();
        let buffering = state.wal.buffering.as_ref();
        buffering.is_some_and(|it| !it.buffer.is_empty())
    }

    /// Called before the commit that closes the log, which the buffer does not follow.
    pub(super) fn retire_crash_buffer(&self) {
        if let Some(buffering) = &mut self.state.borrow_mut().wal.buffering
            && buffering.buffer.is_empty()
        {
            buffering.buffer.retire();
        }
    }

    /// Makes the batches of an earlier process's crash buffer durable. Call this on what
    /// [`Lane::open`] has returned, and go on with the result instead.
    ///
    /// Also returns the number of batches that only the buffer had. That is `None` if the buffer
    /// belongs to another lane or state, or is damaged. Its batches are lost then.
    ///
    /// # Errors
    /// As [`Lane::open`]. The next start can use the buffer again.
    pub async fn replay_crash_buffer(
        self: Rc<Lane>,
        recovery: Recovery,
        memory: SurvivingMemory,
    ) -> Result<(Rc<Lane>, Recovery, Option<usize>), StorageError> {
        assert!(self.observer().is_none(), "the lane was already started");
        let end = self.state.borrow().wal.durable_end();
        let Some((mut buffer, mut batches)) = CrashBuffer::recover(memory, self.nonce, end) else {
            return Ok((self, recovery, None));
        };
        if planted::on("skip-the-crash-buffer") {
            batches.clear();
        }
        let batches = self.continuing(&batches);
        self.write_back(&mut buffer, &batches).await?;
        buffer.retire();
        if batches.is_empty() {
            return Ok((self, recovery, Some(0)));
        }
        // The usual recovery then finds the batches with their producers and leader epochs.
        let dir = self.dir.clone();
        let config = self.state.borrow().config.clone();
        drop(self);
        let (lane, mut second) = Lane::open(&dir, config).await?;
        second.cut_bytes = recovery.cut_bytes;
        second.quarantined = recovery.quarantined;
        Ok((lane, second, Some(batches.len())))
    }

    /// The batches that continue their logs. One behind a lost batch was never acknowledged.
    fn continuing<'a>(&self, batches: &'a [BufferedBatch]) -> Vec<(BatchPlace, BatchView<'a>)> {
        let mut ends = BTreeMap::new();
        let mut continuing = Vec::new();
        for (place, bytes) in batches {
            let stored_end = || self.ends(place.key).map_or(Offset(0), |ends| ends.end);
            let end = ends.entry(place.key).or_insert_with(stored_end);
            if *end == place.previous_end {
                let batch = BatchView::whole(bytes).expect("the buffer has checked it");
                *end = Offset(place.base_offset.0 + i64::from(batch.last_offset_delta()) + 1);
                continuing.push((*place, batch));
            }
        }
        continuing
    }

    /// Writes batches behind the end of the WAL. The state of the lane does not learn of them.
    async fn write_back(
        &self,
        buffer: &mut CrashBuffer,
        batches: &[(BatchPlace, BatchView<'_>)],
    ) -> Result<(), StorageError> {
        let mut commits = {
            let state = self.state.borrow();
            let run = state.wal.run();
            buffer.continue_at(state.wal.durable_end(), run);
            let bounds = WalBounds {
                file_bytes: state.config.wal_file_bytes,
                commit_bytes_max: state.config.commit_bytes_max,
            };
            WalBuffer::new(self.nonce, run, bounds, state.wal.place())
        };
        for (place, batch) in batches {
            let bytes = batch.as_bytes().len();
            match commits.room_for(bytes) {
                BufferRoom::Fits => {}
                BufferRoom::Seal => self.write_sealed(&mut commits, buffer).await?,
                BufferRoom::Roll => {
                    self.write_sealed(&mut commits, buffer).await?;
                    commits.roll();
                }
                BufferRoom::Never => {
                    return Err(StorageError::Config {
                        setting: "wal_file_bytes",
                        value: commits.file_bytes(),
                        wants: format!(
                            "as large as before the crash, for a batch of {bytes} bytes"
                        ),
                    });
                }
            }
            let kind = if place.base_offset == place.previous_end {
                RecordKind::Batch
            } else {
                RecordKind::ReplicaBatch
            };
            let in_log = (place.base_offset, place.leader_epoch);
            commits.append_batch(kind, place.key, 0, in_log, batch);
        }
        self.write_sealed(&mut commits, buffer).await
    }

    /// Seals the open commit of a replay, if it has one, and makes it durable.
    async fn write_sealed(
        &self,
        commits: &mut WalBuffer,
        buffer: &mut CrashBuffer,
    ) -> Result<(), StorageError> {
        let Some(commit) = commits.seal(wall_ms()) else {
            return Ok(());
        };
        let epoch = commit.place.epoch;
        let sync = self.state.borrow().config.sync;
        if !disk::exists(&self.wal_files.path(epoch)) {
            self.wal_files.create(epoch).await?;
        }
        let file = self.wal_files.open(epoch).await?;
        let written = write_and_sync(&file, commit.place.position, &commit.pieces, sync).await;
        written.map_err(|source| StorageError::disk(&self.wal_files.path(epoch), source))?;
        buffer.committed(DurableEnd {
            commit_id: commits.place().commit_id,
            last_run: Some(commits.run()),
        });
        Ok(())
    }
}
