//! The state of a lane, and its decisions without I/O. A batch passes through these steps:
//! [`State::append`], [`State::seal`], [`State::committed`], [`State::freeze`] and
//! [`State::flushed`].

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::BatchView;
use streambus_shards::disk::CommitMeter;
use streambus_shards::{Instant, now, wall_ms};

use super::clean::CleanRequest;
use super::delete::DoomedFile;
use super::erase::Sweeps;
use super::memtables::Memtables;
use super::mend::Mending;
use super::partitions::Partitions;
use super::space::Space;
use super::tables::Tables;
use super::tend::LaneConditions;
use super::wal::{Purpose, QueuedCommit, Wal};
use crate::config::{AdoptionRules, LaneConfig};
use crate::damage::KnownDamage;
use crate::error::AppendError;
use crate::manifest::{MANIFEST_VERSION, Manifest, TableEntry, WRITE_ONCE_VERSION};
use crate::memtable::Memtable;
use crate::observer::CommitMeasurement;
use crate::observer::Snapshot;
use crate::partition::{FrozenNotes, Partition, ReleasedData};
use crate::stats::LaneStats;
use crate::wal::WalPlace;
use crate::wal::buffer::{BufferRoom, WalBuffer};
use crate::wal::load::CommitSample;
use crate::wal::record::RecordKind;

/// Whether the lane accepts batches and writes commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Status {
    Running,
    /// The lane accepts nothing new, and writes what it has.
    Closing,
    /// A write failed, or the lane is closed. Nothing is written any more. Has the reason.
    Stopped(String),
}

/// The state of a lane. Never borrowed across an `.await`.
pub(super) struct State {
    pub(super) config: LaneConfig,
    pub(super) status: Status,
    pub(super) partitions: Partitions,
    /// What is not in tables yet, on the disk.
    pub(super) wal: Wal,
    /// What is not in tables yet, in memory.
    pub(super) memtables: Memtables,
    pub(super) tables: Tables,
    /// The files that wait for their deletion, oldest first.
    pub(super) doomed: VecDeque<DoomedFile>,
    pub(super) space: Space,
    /// The partitions that wait to be cleaned. They take turns in their order.
    pub(super) cleans: BTreeMap<PartitionKey, CleanRequest>,
    pub(super) cleaned_last: Bound<PartitionKey>,
    /// The known damage in tables.
    pub(super) damage: KnownDamage,
    pub(super) stats: LaneStats,
    /// Whether the lane has the formats of cluster version 3.
    pub(super) writes_once: bool,
    pub(super) conditions: LaneConditions,
    pub(super) mending: Mending,
    pub(super) sweeps: Sweeps,
    meter: CommitMeter,
    /// The partitions in the open commit: slot, key and log end.
    open_ends: Vec<(usize, PartitionKey, Offset)>,
}

impl State {
    pub(super) fn new(config: LaneConfig, manifest: &Manifest, buffer: WalBuffer) -> State {
        State {
            status: Status::Running,
            partitions: Partitions::default(),
            wal: Wal::new(&config, manifest.floor, buffer),
            memtables: Memtables::new(),
            tables: Tables::new(&config, manifest),
            doomed: VecDeque::new(),
            space: Space::default(),
            cleans: BTreeMap::new(),
            cleaned_last: Bound::Unbounded,
            damage: KnownDamage::default(),
            stats: LaneStats::default(),
            writes_once: manifest.version >= WRITE_ONCE_VERSION,
            conditions: LaneConditions::default(),
            mending: Mending::default(),
            sweeps: Sweeps::default(),
            meter: CommitMeter::default(),
            open_ends: Vec::new(),
            config,
        }
    }

    pub(super) fn partition(&self, key: PartitionKey) -> Option<&Partition> {
        self.partitions.get(key)
    }

    pub(super) fn partition_mut(&mut self, key: PartitionKey) -> Option<&mut Partition> {
        self.partitions.get_mut(key)
    }

    /// Removes the partition, and releases its batches and tables.
    pub(super) fn remove(&mut self, key: PartitionKey) {
        let removed = self.partitions.remove(key, self.memtables.active_id());
        let Some(partition) = removed else {
            return;
        };
        self.cleans.remove(&key);
        for range in &partition.ranges {
            self.tables.count_out(range.all_bytes());
        }
        if let Some(emptied) = &partition.emptied {
            self.tables.count_out(emptied.note_bytes());
        }
        self.memtables.drop_later(partition.mem.into_segments());
    }

    /// Moves a log start up. Creates the partition if it is unknown. `sequence` is the number of
    /// the record.
    pub(super) fn apply_log_start(&mut self, key: PartitionKey, offset: Offset, sequence: u64) {
        let (_, partition) = self.partitions.get_or_create(key, sequence);
        let released = partition.move_log_start(offset);
        if let Some(trimmed) = partition.trimmed() {
            self.tables.trim(trimmed);
        }
        for part in &released.parts {
            self.tables.note_expiry(part.table, now());
        }
        self.release(released);
    }

    pub(super) fn release(&mut self, released: ReleasedData) {
        self.memtables.drop_later(released.batches);
        for bytes in released.parts {
            self.tables.count_out(bytes);
        }
        if let Some(bytes) = released.still_needed {
            self.tables.count_in(bytes);
        }
        for clip in released.clips {
            self.tables.clip(clip);
        }
    }

    /// Copies the batch into the WAL buffer, if there is room. With a leader epoch, the batch is
    /// placed at the log end. Without one, it is a replica's batch and keeps its offset.
    pub(super) fn append(
        &mut self,
        key: PartitionKey,
        leader_epoch: Option<LeaderEpoch>,
        batch: &BatchView<'_>,
    ) -> Result<LogEnds, AppendError> {
        let bytes = batch.as_bytes().len();
        self.admit(bytes, Purpose::Batch)?;
        let sequence = self.wal.next_sequence();
        let (slot, partition) = self.partitions.get_or_create(key, sequence);
        if partition.is_being_cut {
            return Err(AppendError::BeingCut);
        }
        let (kind, place) = match leader_epoch {
            Some(leader_epoch) => (RecordKind::Batch, (partition.log_end, leader_epoch)),
            None => (RecordKind::ReplicaBatch, partition.place_of_replica(batch)?),
        };
        let (base_offset, leader_epoch) = place;
        let (position, batch) = self.wal.append_batch(kind, key, slot, place, batch);
        partition.log_end = batch.last_offset.next();
        assert!(
            partition.log_end > base_offset,
            "an append that moved nothing"
        );
        partition.note_epoch(leader_epoch, base_offset);
        partition.appended_bytes += bytes as u64;
        self.stats.appended_bytes += bytes as u64;
        let commit_id = self.wal.place().commit_id;
        let end = partition.log_end;
        match partition.commit {
            Some((id, at)) if id == commit_id => {
                let known = self.open_ends.get_mut(at).expect("its end in this commit");
                assert!(known.0 == slot && known.2 < end, "commit ends go back");
                known.2 = end;
            }
            _ => {
                partition.commit = Some((commit_id, self.open_ends.len()));
                self.open_ends.push((slot, key, end));
            }
        }
        let placement = self.memtables.placement_mut();
        placement.note_batch((slot, key), base_offset, position, bytes);
        self.memtables.push(partition, batch);
        Ok(partition.ends())
    }

    /// Adds a control record to the WAL buffer. Returns its sequence number.
    pub(super) fn append_control(
        &mut self,
        kind: RecordKind,
        key: PartitionKey,
        payload: &[u8],
    ) -> Result<u64, AppendError> {
        self.admit(payload.len().max(size_of::<i64>()), Purpose::Control)?;
        Ok(self.wal.append_control(kind, key, payload))
    }

    /// Makes room for a record of `payload_bytes`, or returns why there is none.
    fn admit(&mut self, payload_bytes: usize, purpose: Purpose) -> Result<(), AppendError> {
        if self.status != Status::Running {
            return Err(AppendError::Failed);
        }
        if purpose == Purpose::Batch && self.memory_is_full() {
            return Err(self.full());
        }
        match self.wal.room_for(payload_bytes, purpose) {
            None => return Err(self.full()),
            Some(BufferRoom::Fits) => {}
            Some(BufferRoom::Seal) => self.seal(),
            Some(BufferRoom::Roll) => {
                self.seal();
                if purpose == Purpose::Batch && !self.space.is_out() && self.wants_own_file() {
                    // The owner gives no snapshots during its own call, so the writer freezes.
                    self.memtables.close();
                    return Err(AppendError::Full);
                }
                self.wal.roll();
            }
            Some(BufferRoom::Never) => {
                return Err(AppendError::TooLarge {
                    bytes: payload_bytes,
                });
            }
        }
        Ok(())
    }

    fn full(&mut self) -> AppendError {
        self.stats.full += 1;
        if self.space.is_out() {
            AppendError::NoSpace
        } else {
            AppendError::Full
        }
    }

    fn memory_is_full(&self) -> bool {
        let open_bytes = self.wal.open_bytes();
        self.memtables.are_full(open_bytes, &self.config)
    }

    /// Whether the lane would accept a batch of ordinary size now.
    pub(super) fn is_writable(&self) -> bool {
        self.status == Status::Running && !self.memory_is_full() && !self.wal.is_full()
    }

    /// Seals the open commit and queues it.
    pub(super) fn seal(&mut self) {
        let now_ms = wall_ms();
        let Some(commit) = self.wal.seal(now_ms) else {
            return;
        };
        self.memtables.hold(commit.held_bytes);
        self.memtables.note_time(now_ms);
        self.memtables
            .placement_mut()
            .note_commit(commit.place, commit.bytes);
        let ends = std::mem::take(&mut self.open_ends);
        for (slot, ..) in &ends {
            if let Some(partition) = self.partitions.in_slot_mut(*slot) {
                partition.note_time(now_ms);
            }
        }
        self.wal.enqueue(QueuedCommit {
            place: commit.place,
            pieces: commit.pieces,
            records: commit.records,
            next: self.wal.place(),
            ends,
        });
    }

    /// Counts a commit that `began` then in the file of `epoch`, and adapts the WAL to the load.
    pub(super) fn measured(&mut self, began: Instant, epoch: u64, commit: CommitMeasurement) {
        let bytes = commit.bytes as u64;
        self.stats.commits += 1;
        self.stats.commit_bytes += bytes;
        self.stats.commit_records += u64::from(commit.records);
        self.stats.sync_ns += u64::try_from(commit.sync.as_nanos()).unwrap_or(u64::MAX);
        self.meter
            .committed(&self.config.device, bytes, began, commit.sync);
        let sample = CommitSample {
            bytes,
            ended: (began + commit.sync).since_start(),
            took: commit.sync,
            overwrites: self.wal.ring.get(epoch).is_some_and(|file| file.is_written),
        };
        let rules = self.bulk_rules();
        self.wal.ring.load.note_commit(sample, rules);
        self.wal.tune(self.ready_memory().0, self.writes_once);
    }

    /// What counts as bulk work. Without adoption, a high rate alone gains nothing from it.
    pub(super) fn bulk_rules(&self) -> AdoptionRules {
        let mut rules = self.config.adoption.unwrap_or_default();
        if self.config.adoption.is_none() || !self.writes_once {
            rules.bytes_per_second_min = 0;
        }
        rules
    }

    /// Returns the next commit to write. Seals the open one if no other is queued.
    pub(super) fn next_commit(&mut self) -> Option<QueuedCommit> {
        self.wal.next_queued().or_else(|| {
            self.seal();
            self.wal.next_queued()
        })
    }

    /// Called when a commit is durable. Returns the partitions with batches in it, and their new
    /// ends.
    pub(super) fn committed(
        &mut self,
        next: WalPlace,
        ends: Vec<(usize, PartitionKey, Offset)>,
    ) -> Vec<(PartitionKey, LogEnds)> {
        self.wal.committed(next);
        for (slot, key, end) in &ends {
            let Some(partition) = self.partitions.in_slot_mut(*slot) else {
                continue;
            };
            assert!(
                partition.key == *key,
                "slot {slot} was given away under a commit"
            );
            assert!(*end <= partition.log_end, "durable beyond the log end");
            partition.durable_end = partition.durable_end.max(*end);
        }
        self.apply_cuts(next.sequence);
        let moved = ends
            .into_iter()
            .filter_map(|(slot, key, _)| Some((key, self.partitions.in_slot(slot)?.ends())));
        moved.collect()
    }

    pub(super) fn freeze_is_due(&self) -> bool {
        let open_bytes = self.wal.open_bytes();
        let wal_is_full = self.wal.is_full();
        self.memtables
            .freeze_is_due(open_bytes, wal_is_full, &self.config)
    }

    /// The partitions with batches in the active memtable. Before it is frozen, the owner provides
    /// a snapshot of each.
    pub(super) fn active_keys(&mut self) -> Vec<PartitionKey> {
        self.seal();
        let slots = self.memtables.active_slots();
        let keys = slots.filter_map(|slot| Some(self.partitions.in_slot(slot)?.key));
        keys.collect()
    }

    /// Freezes the active memtable, with the owner's snapshots of its partitions.
    pub(super) fn freeze(&mut self, snapshots: Vec<(PartitionKey, Snapshot)>) {
        assert!(self.wal.open_bytes() == 0, "freezing under an open commit");
        let ends_its_file = self.wal.can_roll() && self.wants_own_file();
        let memtable = self.memtables.freeze(self.wal.place());
        if ends_its_file {
            self.wal.roll();
        }
        for (key, snapshot) in snapshots {
            if let Some(partition) = self.partition_mut(key) {
                let Snapshot {
                    producers,
                    mut aborted,
                } = snapshot;
                let end = partition.log_end;
                aborted.retain(|one| one.last_offset < end);
                partition.frozen.push_back(FrozenNotes {
                    memtable,
                    end,
                    producers: (!partition.producers_unseen).then_some(producers),
                    aborted,
                });
            }
        }
        self.wal.expect_room();
    }

    /// Called when the oldest frozen memtable is in tables, and the manifest names them.
    pub(super) fn flushed(&mut self, floor: WalPlace, now: Instant) {
        self.wal.flushed(floor);
        let memtable = self.memtables.flushed(floor, now);
        self.stats.flushes += 1;
        self.partitions.flushed(memtable.id);
        for slot in &memtable.slots {
            if let Some(partition) = self.partitions.in_slot_mut(*slot) {
                partition.flushed(memtable.id, floor.sequence);
            }
        }
        // Keep only as many flushed memtables as their memory limit allows.
        while let Some(oldest) = self.memtables.evict(&self.config) {
            self.drop_kept(&oldest);
        }
    }

    /// Takes the batches of what was the oldest flushed memtable from their partitions.
    pub(super) fn drop_kept(&mut self, oldest: &Memtable) {
        for slot in &oldest.slots {
            // If another partition has the slot now, it has no batches in such an old memtable.
            let known = self.partitions.in_slot_mut(*slot);
            let taken = known.and_then(|known| known.mem.take_flushed(oldest.id));
            self.memtables.drop_later(taken);
        }
    }

    /// Returns a manifest with the current state.
    ///
    /// It does not contain partitions that were created after its floor, because the WAL has them.
    /// If the record that created one never becomes durable, another record gets its sequence
    /// number.
    pub(super) fn manifest(&self, floor: WalPlace, new_tables: &[TableEntry]) -> Manifest {
        let flushed = self.memtables.newest_before(floor);
        let partitions = self.partitions.iter();
        let partitions = partitions.filter(|known| known.created_sequence < floor.sequence);
        Manifest {
            version: if self.writes_once {
                WRITE_ONCE_VERSION
            } else {
                MANIFEST_VERSION
            },
            adopted: None,
            catalog: self.tables.catalog(),
            nonce: self.wal.nonce().0,
            generation: self.tables.generation() + 1,
            floor,
            next_table_id: self.tables.next_id(),
            tables: self
                .tables
                .entries()
                .chain(new_tables.iter().cloned())
                .collect(),
            obsolete: self.tables.obsolete().map(|table| table.id).collect(),
            partitions: partitions
                .map(|known| known.entry(floor.sequence, flushed))
                .collect(),
        }
    }
}
