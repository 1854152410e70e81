//! Verifies and replaces what the lane also has in memory: the indexes of tables, the manifest and
//! the WAL. Their damage costs no record while the process runs. The next start would meet it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::disk::{self, DiskWork};
use streambus_shards::{File, Instant, now, timeout};

use super::Lane;
use super::state::State;
use crate::error::StorageError;
use crate::manifest::Manifest;
use crate::names;
use crate::salvage::twice;
use crate::wal::WalPlace;
use crate::wal::record::RecordAt;
use crate::wal::replay::{Replay, ReplayStep};

/// The pause after a run list could not be rebuilt. Each try may read a whole table.
const REBUILD_AGAIN_AFTER: Duration = Duration::from_mins(1);

/// What the keeper has to replace.
#[derive(Debug, Default)]
pub(super) struct Mending {
    /// The generation of a manifest that is damaged.
    manifest: Option<u64>,
    /// The WAL has damage before this sequence number.
    wal_before: u64,
    /// When a run list last could not be rebuilt, and its table.
    failed: Option<(Instant, u64)>,
    /// The damaged tables whose last rebuild has failed.
    not_rebuilt: BTreeSet<u64>,
}

impl State {
    /// Whether a flush is due because the next start could not replay the WAL.
    pub(super) fn has_damaged_wal(&self) -> bool {
        self.wal.floor().sequence < self.mending.wal_before
    }

    /// The partitions that need the bytes at a damaged place, each with its first offset in that
    /// table. All of them need the index.
    pub(super) fn ranges_at(&self, (id, position): (u64, u64)) -> Vec<(PartitionKey, Offset)> {
        let Some(table) = self.tables.get(id).map(|live| &live.table) else {
            return Vec::new();
        };
        let is_data = position < table.footer.data_bytes;
        let block = is_data.then(|| table.blocks_of(&(position..position + 1)));
        let parts = table.footer.parts.iter().filter(|part| {
            let end = part.position + part.stored_bytes();
            block
                .as_ref()
                .is_none_or(|it| part.position < it.end && it.start < end)
        });
        let first = |key| {
            let mut ranges = self.partition(key)?.ranges.iter();
            Some((key, ranges.find(|range| range.table.id() == id)?.start))
        };
        parts.filter_map(|part| first(part.key)).collect()
    }

    /// The damaged places in indexes that could not be rebuilt.
    pub(super) fn with_lost_index(&self) -> impl Iterator<Item = (u64, u64)> {
        self.damage.places().filter(|(id, position)| {
            let live = self.tables.get(*id);
            self.mending.not_rebuilt.contains(id)
                && live.is_some_and(|live| *position >= live.table.footer.data_bytes)
        })
    }

    /// A table whose damage is all in records that are gone. A rewrite leaves it behind.
    fn with_dead_damage(&self) -> Option<u64> {
        let mut tables = BTreeMap::new();
        for place in self.damage.places() {
            let live = self.tables.get(place.0);
            let is_dead = tables
                .entry(place.0)
                .or_insert(live.is_some_and(|it| !it.has_lost_index));
            *is_dead = *is_dead && self.ranges_at(place).is_empty();
        }
        tables
            .into_iter()
            .find_map(|(id, is_dead)| is_dead.then_some(id))
    }

    /// The next table with damage behind its data. After a failure, the others come first.
    fn with_damaged_index(&self) -> Option<u64> {
        let failed = self.mending.failed;
        let resting = failed.filter(|(at, _)| at.elapsed() < REBUILD_AGAIN_AFTER);
        let is_due = |(id, position): &(u64, u64)| {
            let live = self.tables.get(*id).filter(|live| !live.has_lost_index);
            resting.is_none_or(|(_, last)| last < *id)
                && live.is_some_and(|live| *position >= live.table.footer.data_bytes)
        };
        self.damage.places().find(is_due).map(|(id, _)| id)
    }
}

impl Lane {
    /// Replaces a damaged manifest, or has a table with a damaged index rewritten. Returns whether
    /// there was such work.
    pub(super) async fn mend(&self) -> Result<bool, StorageError> {
        let (has_damaged_manifest, table) = {
            let state = self.state.borrow();
            let is_damaged = state.mending.manifest == Some(state.tables.generation());
            (is_damaged, state.with_damaged_index())
        };
        if has_damaged_manifest {
            Box::pin(self.with_reserve(|| self.rewrite_manifest())).await?;
            self.state.borrow_mut().stats.damage_restored += 1;
            return Ok(true);
        }
        let Some(table) = table.and_then(|id| self.table(id)) else {
            let mut state = self.state.borrow_mut();
            let dead = state.with_dead_damage();
            return Ok(dead.map(|id| state.tables.set_index_lost(id)).is_some());
        };
        let saved = Box::pin(table.save_run_list()).await;
        let mut state = self.state.borrow_mut();
        let State {
            mending, tables, ..
        } = &mut *state;
        mending
            .not_rebuilt
            .retain(|id| *id != table.id() && tables.contains(*id));
        if saved.is_ok() {
            tables.set_index_lost(table.id());
        } else {
            mending.failed = Some((now(), table.id()));
            mending.not_rebuilt.insert(table.id());
        }
        Ok(true)
    }

    /// Has the manifest replaced if it is damaged.
    pub(super) async fn verify_manifest(&self) {
        let generation = self.state.borrow().tables.generation();
        let path = self.dir.join(names::MANIFEST);
        match twice(|| disk::read_whole(&path)).await {
            Ok(bytes) if Manifest::decode(&bytes).is_ok() => return,
            Err(error) if error.is_out_of_descriptors() => return,
            _ => {}
        }
        let mut state = self.state.borrow_mut();
        if state.mending.manifest.replace(generation) != Some(generation) {
            state.stats.damage_found += 1;
            tracing::error!(file = %path.display(), "a manifest is damaged; writing a new one; check the disk");
        }
        self.keeper_wake.notify_one();
    }

    /// Has the memtables flushed if their commits are damaged. A quiet lane keeps those for long.
    pub(super) async fn verify_wal(&self) {
        let (floor, end) = {
            let wal = &self.state.borrow().wal;
            (wal.floor(), wal.durable())
        };
        if twice(|| self.replay_to(floor, end)).await.is_ok() {
            return;
        }
        let mut state = self.state.borrow_mut();
        // A flush reuses the files, or changes their ends. And it replaces these commits anyway.
        let is_flushing = state.wal.floor() != floor || state.memtables.frozen().len() > 0;
        if is_flushing || state.has_damaged_wal() || state.status != super::Status::Running {
            return;
        }
        state.mending.wal_before = end.sequence;
        // Such a file does not become a table, and is not used again.
        state.wal.ring.erase();
        state.stats.damage_found += 1;
        state.stats.damage_restored += 1;
        tracing::error!(dir = %self.dir.display(), "the write-ahead log is damaged; writing its records again from memory; check the disk");
    }

    /// Reads the commits from `floor` to `end` as a start would.
    async fn replay_to(&self, floor: WalPlace, end: WalPlace) -> Result<(), ()> {
        let files: BTreeMap<u64, Rc<File>> = {
            let ring = &self.state.borrow().wal.ring;
            let file = |epoch| Some((epoch, Rc::clone(&ring.get(epoch)?.file)));
            (floor.epoch..=end.epoch).filter_map(file).collect()
        };
        let lengths = files
            .iter()
            .map(|(epoch, file)| (*epoch, file.len().unwrap_or(0)));
        let mut replay = Replay::<Vec<RecordAt>>::new(self.nonce, lengths.collect(), floor);
        let mut sequence = floor.sequence;
        while sequence < end.sequence
            && !self.is_ending()
            && self.state.borrow().wal.floor() == floor
        {
            let need = replay.need().ok_or(())?;
            let bytes = need.length as u64;
            let wait = self
                .state
                .borrow()
                .config
                .device
                .charge(DiskWork::Scrub, bytes, now());
            if !wait.is_zero() {
                // A wake-up means that the lane closes.
                let _ = timeout(wait, self.scrub_wake.notified()).await;
            }
            let file = files.get(&need.epoch).ok_or(())?;
            let read = file
                .read_at(need.position, need.length)
                .await
                .map_err(drop)?;
            self.state.borrow_mut().stats.scrubbed_bytes += bytes;
            match replay.feed(&read) {
                ReplayStep::Commit { records, .. } => sequence += records.len() as u64,
                ReplayStep::Nothing => {}
                ReplayStep::Corrupt { .. } => return Err(()),
            }
        }
        Ok(())
    }
}
