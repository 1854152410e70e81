//! Verifies the lane's tables regularly, and remembers the damage.
//!
//! The lane continues after damage. The other bytes of the table can still be read. Damaged tables
//! are not merged, cleaned or deleted.

use std::ops::Range;
use std::rc::Rc;

use streambus_shards::disk::{DiskActivity, DiskWork};
use streambus_shards::{now, timeout};

use super::Lane;
use super::state::State;
use crate::damage::Damage;
use crate::error::StorageError;
use crate::scrub::{Scrub, ScrubPace, ScrubStep, ScrubTable};
use crate::table::reader::Table;

/// Runs the scrub until the lane is closed or stops.
pub(super) async fn scrub(lane: Rc<Lane>, pace: ScrubPace) {
    let mut scrub = Scrub::new(pace, now());
    while !lane.is_ending() {
        let passes = scrub.passes();
        let step = lane.next_step(&mut scrub);
        if scrub.passes() > passes {
            Box::pin(lane.verify_catalog()).await;
            Box::pin(lane.verify_manifest()).await;
            Box::pin(lane.verify_wal()).await;
        }
        match step {
            // The wake-up of a closing lane may have come meanwhile.
            _ if lane.is_ending() => {}
            ScrubStep::Wait(wait) => {
                // Continue in both cases, after the time or after the wake-up.
                let _ = timeout(wait, lane.scrub_wake.notified()).await;
            }
            ScrubStep::Blocks { table, blocks } => lane.scrub_range(table, blocks).await,
            ScrubStep::End { table } => lane.scrub_end(table).await,
        }
    }
}

impl Lane {
    /// The number of known damaged places in the lane's tables, and the first of them.
    pub fn damage(&self) -> Option<(usize, Damage)> {
        let mut state = self.state.borrow_mut();
        let (table, position, what) = state.current_damage()?;
        let file = state.tables.get(table)?.table.path().to_owned();
        let first = Damage {
            file,
            position,
            what,
        };
        Some((state.damage.len(), first))
    }

    /// Remembers the damage that a read of a table found.
    pub(super) fn note_error(&self, error: &StorageError) {
        let StorageError::Corrupt { file, .. } = error else {
            return;
        };
        let table = {
            let state = self.state.borrow();
            let mut tables = state.tables.iter().map(|live| &live.table);
            tables.find(|table| table.path() == file).cloned()
        };
        if let Some(table) = table {
            self.note_damaged(&table, 0, error);
        }
    }

    fn next_step(&self, scrub: &mut Scrub) -> ScrubStep {
        let mut state = self.state.borrow_mut();
        let from = |id| {
            let live = state.tables.first_from(id)?;
            Some(ScrubTable {
                id: live.table.id(),
                data_bytes: live.table.footer.data_bytes,
                file_bytes: live.table.file_bytes,
                block_bytes: live.table.footer.block_bytes as u64,
            })
        };
        let step = scrub.step(now(), state.tables.next_id(), from);
        state.stats.scrub_passes = scrub.passes();
        step
    }

    /// Finds the blocks that made a read fail; the disk's error does not name them. Known damage is
    /// not read again, because each try may take seconds.
    pub(super) async fn find_unreadable(&self, table: &Table, bytes: &Range<u64>) {
        let blocks = table.blocks_of(bytes);
        let is_inside = |(id, position)| id == table.id() && blocks.contains(&position);
        if !self.state.borrow().damage.places().any(is_inside) {
            self.scrub_blocks(table.id(), blocks).await;
        }
    }

    /// Verifies the blocks that begin in `range`, when it is their turn at the disk.
    async fn scrub_range(&self, id: u64, range: Range<u64>) {
        let Some(blocks) = self.table(id).map(|table| {
            let first = table.footer.block_at(range.start);
            let start = if first.start < range.start {
                first.end
            } else {
                first.start
            };
            start..table.blocks_of(&range).end
        }) else {
            return;
        };
        if blocks.is_empty() {
            return;
        }
        let bytes = blocks.end - blocks.start;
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
        let _reading = self.during(DiskActivity::Read);
        self.scrub_blocks(id, blocks).await;
    }

    async fn scrub_blocks(&self, id: u64, blocks: Range<u64>) {
        let Some(table) = self.table(id) else { return };
        if table.read_blocks(blocks.clone()).await.is_ok() {
            self.note_sound(&table, &blocks);
        } else {
            for block in table.single_blocks(blocks.clone()) {
                match table.read_blocks(block.clone()).await {
                    Ok(_) => self.note_sound(&table, &block),
                    Err(error) => self.note_damaged(&table, block.start, &error),
                }
            }
        }
        self.state.borrow_mut().stats.scrubbed_bytes += blocks.end - blocks.start;
    }

    async fn scrub_end(&self, id: u64) {
        let Some(table) = self.table(id) else { return };
        let end = table.footer.data_bytes..table.file_bytes;
        let path = table.path().to_owned();
        let files = &self.table_files;
        let opened = Table::open_in(files, path, id, self.nonce, table.file_bytes).await;
        match async { opened?.run_list().await }.await {
            Ok(_) => self.note_sound(&table, &end),
            Err(error) => self.note_damaged(&table, end.start, &error),
        }
        self.state.borrow_mut().stats.scrubbed_bytes += end.end - end.start;
    }

    pub(super) fn table(&self, id: u64) -> Option<Rc<Table>> {
        let state = self.state.borrow();
        Some(Rc::clone(&state.tables.get(id)?.table))
    }

    pub(super) fn note_sound(&self, table: &Table, bytes: &Range<u64>) {
        let cleared = self.state.borrow_mut().damage.clear(table.id(), bytes);
        if cleared > 0 {
            // If the table has more damage, the next merge finds it.
            self.state.borrow_mut().tables.set_readable(table.id());
            self.keeper_wake.notify_one();
            let file = table.path().display();
            let position = bytes.start;
            tracing::info!(%file, position, "damaged bytes can be verified again");
        }
    }

    /// Remembers damage, at a position of at least `least`.
    fn note_damaged(&self, table: &Table, least: u64, error: &StorageError) {
        if error.is_out_of_descriptors() {
            // The table could not be checked. The next pass checks it.
            return;
        }
        let (position, what) = match error {
            StorageError::Corrupt { position, what, .. } => (*position.max(&least), *what),
            _ => (least, "it can't be read"),
        };
        let mut state = self.state.borrow_mut();
        // Ignore tables that were deleted meanwhile.
        let is_there = state.tables.contains(table.id());
        if !is_there || !state.damage.note(table.id(), position, what) {
            return;
        }
        state.stats.damage_found += 1;
        drop(state);
        self.keeper_wake.notify_one();
        tracing::error!(
            file = %table.path().display(),
            position,
            what,
            "a table is damaged, so reads of these bytes fail; unless the node restores them, stop it and run `streambus storage verify`"
        );
    }
}

impl State {
    /// The first damaged place in the current tables.
    fn current_damage(&mut self) -> Option<(u64, u64, &'static str)> {
        let State { damage, tables, .. } = self;
        damage.retain_tables(|table| tables.contains(table));
        damage.first()
    }
}
