//! Keeps the WAL file of a memtable as a table, instead of writing its batches again.
//!
//! The order of the steps makes it safe to crash at any time:
//!
//! * Write and sync the index behind the last commit. After a crash here, the file is still part of
//!   the WAL. Its commits are unchanged, and a replay ignores what follows them.
//! * Replace the manifest. It names the table and the file, and its floor is in the next file.
//!   After a crash here, the next start renames the file.
//! * Take the file out of the WAL, so that it is never reused, and rename it.

use std::collections::BTreeSet;
use std::rc::Rc;

use streambus_planted as planted;
use streambus_shards::{File, yield_if_needed};

use super::Lane;
use super::flush::Part;
use super::state::State;
use crate::error::StorageError;
use crate::memtable::Memtable;
use crate::merge::MERGES_MAX;
use crate::table::adopted::{AdoptedIndex, AdoptedPart, Shadow};
use crate::wal::WalPlace;
use crate::wal::placement::WalShare;

/// Each part of a table takes memory. So an adopted table is merged like any other if its mean part
/// is below this fraction of `hot_table_bytes`: 1 MiB, or 64 partitions in a file, by default.
const SMALL_PART: u64 = 8;

/// A WAL file that becomes a table, and the parts that stay in it.
pub(super) struct Adoption {
    pub(super) epoch: u64,
    /// The number of merges to store for the table.
    pub(super) merges: u32,
    file: Rc<File>,
    parts: Vec<Part>,
}

impl State {
    /// Whether the active memtable should end together with its WAL file.
    pub(super) fn wants_own_file(&self) -> bool {
        let stays = |share: &WalShare| {
            let partition = self.partitions.in_slot(share.slot);
            partition.is_some_and(|known| !known.keyed)
        };
        self.writes_once
            && self
                .memtables
                .placement()
                .pays(&self.config, self.wal.ring.load.is_bulk(), stays)
    }

    /// Decides whether the memtable's file is kept. If so, takes the parts that stay in it.
    pub(super) fn adoption(
        &mut self,
        memtable: &Memtable,
        floor: WalPlace,
        parts: &mut Vec<Part>,
    ) -> Option<Adoption> {
        let rules = self.config.adoption.filter(|_| self.writes_once)?;
        let placement = &memtable.placement;
        let ring = &mut self.wal.ring;
        let epoch = placement.own_file()?;
        if memtable.wal_end?.epoch != epoch || floor.epoch == epoch || ring.is_stale(epoch) {
            return None;
        }
        let stays = |part: &&Part| {
            // The runs say where the batches are only if none was deleted.
            placement.share(part.slot).is_some_and(|share| {
                let start = part.batches.first().map(|batch| batch.base_offset);
                let is_whole = start == Some(share.start) && part.bytes == share.bytes;
                is_whole && !part.keyed && share.has_long_runs(rules)
            })
        };
        let slots: BTreeSet<usize> = parts.iter().filter(stays).map(|part| part.slot).collect();
        if !placement.pays(&self.config, ring.load.is_bulk(), |share| {
            slots.contains(&share.slot)
        }) {
            return None;
        }
        let file = Rc::clone(&ring.get(epoch)?.file);
        ring.note_resized(epoch);
        let parts: Vec<Part> = parts
            .extract_if(.., |part| slots.contains(&part.slot))
            .collect();
        let mean = parts.iter().map(|part| part.bytes).sum::<u64>() / parts.len() as u64;
        let is_fragmented = mean < self.config.hot_table_bytes / SMALL_PART;
        Some(Adoption {
            epoch,
            merges: if is_fragmented { 0 } else { MERGES_MAX },
            file,
            parts,
        })
    }
}

impl Lane {
    /// Appends the index of table `id` to the file, and syncs it. Returns the size of the file.
    pub(super) async fn write_index(
        &self,
        id: u64,
        memtable: &Memtable,
        adoption: &Adoption,
    ) -> Result<u64, StorageError> {
        let placement = &memtable.placement;
        let position = memtable.wal_end.expect("it is frozen").position;
        let mut index = AdoptedIndex::new(self.nonce, id, position, &self.state.borrow().config);
        let file = &adoption.file;
        let mut file_bytes = position;
        let failed = |source| StorageError::disk(&self.wal_files.path(adoption.epoch), source);
        for part in &adoption.parts {
            index.add(AdoptedPart {
                key: part.key,
                batches: &part.batches,
                runs: &placement.share(part.slot).expect("it stays").runs,
                epochs: &part.epochs,
                producers: part.producers.as_ref(),
                aborted: &part.aborted,
            });
            while let Some(notes) = index.next_write() {
                file.write_at(file_bytes, &notes).await.map_err(failed)?;
                file_bytes += notes.len() as u64;
            }
            yield_if_needed().await;
        }
        let slots: BTreeSet<usize> = adoption.parts.iter().map(|part| part.slot).collect();
        let others = placement
            .shares()
            .iter()
            .filter(|share| !slots.contains(&share.slot));
        let shadows = others.map(|&WalShare { key, start, .. }| Shadow { key, start });
        let last = index.finish(shadows.collect());
        file.write_at(file_bytes, &last).await.map_err(failed)?;
        file_bytes += last.len() as u64;
        file.resize(file_bytes).await.map_err(failed)?;
        if !planted::on("adopt-before-sync") {
            file.datasync().await.map_err(failed)?;
        }
        let stats = &mut self.state.borrow_mut().stats;
        stats.flushed_bytes += file_bytes - position;
        stats.adopted_bytes += position;
        Ok(file_bytes)
    }
}
