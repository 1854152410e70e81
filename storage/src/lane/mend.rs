//! Verifies and replaces what the lane also has in memory: the indexes of tables, the manifest and
//! the WAL. Their damage costs no record while the process runs. The next start would meet it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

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
}

impl State {
    /// Whether a flush is due because the next start could not replay the WAL.
    pub(super) fn has_damaged_wal(&self) -> bool {
        self.wal.floor().sequence < self.mending.wal_before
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
            return Ok(false);
        };
        let saved = Box::pin(table.save_run_list()).await;
        let mut state = self.state.borrow_mut();
        match saved {
            Ok(()) => state.tables.set_index_lost(table.id()),
            Err(_) => state.mending.failed = Some((now(), table.id())),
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
