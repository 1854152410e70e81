//! Verifies the lane's tables regularly, and remembers the damage.
//!
//! The lane continues after damage. The other bytes of the table can still be read. Damaged tables
//! are not merged, cleaned or deleted.
//!
//! The members of a merged index are verified as tables of their own. Damage in one of them has the
//! index split, so that it is handled like any other.

use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use streambus_shards::disk::{DiskActivity, DiskWork};
use streambus_shards::{now, timeout};

use super::Lane;
use super::state::State;
use crate::damage::Damage;
use crate::error::StorageError;
use crate::names::{self, FileKind};
use crate::scrub::{Scrub, ScrubPace, ScrubStep, ScrubTable};
use crate::table::reader::Table;

/// Runs the scrub until the lane is closed or stops.
pub(super) async fn scrub(lane: Rc<Lane>, pace: ScrubPace) {
    let mut scrub = Scrub::new(pace, now());
    // The member of a merged index that is being verified.
    let mut member: Option<Rc<Table>> = None;
    while !lane.is_ending() {
        member.take_if(|it| lane.state.borrow().tables.member(it.id()).is_none());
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
            ScrubStep::Blocks { table, blocks } => {
                if member.as_ref().is_none_or(|it| it.id() != table) {
                    member = Box::pin(lane.open_member(table)).await;
                }
                lane.scrub_range(table, member.as_ref(), blocks).await;
            }
            ScrubStep::End { table } => {
                member = None;
                Box::pin(lane.scrub_end(table)).await;
            }
        }
    }
}

impl Lane {
    /// The number of known damaged places in the lane's tables, and the first of them.
    pub fn damage(&self) -> Option<(usize, Damage)> {
        let mut state = self.state.borrow_mut();
        let (table, position, what) = state.current_damage()?;
        let file = self.dir.join(names::table(table));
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
        let name = file.file_name().and_then(|name| name.to_str());
        if let Some(FileKind::Table { id } | FileKind::Index { id }) = name.map(FileKind::of) {
            self.note_damaged(id, file, 0, error);
        }
    }

    /// Excludes a table from merges after this error. A merged index is split instead, and the
    /// member that has failed is excluded. Otherwise each new index would hide that member again.
    pub(super) fn set_unreadable(&self, id: u64, error: &StorageError) {
        let tables = &mut self.state.borrow_mut().tables;
        tables.set_unreadable(id);
        if let Some(member) = failed_table(error) {
            tables.set_member_unreadable(member);
        }
    }

    /// Opens a table that is in a merged index. `None` if it is in none, or can't be opened.
    async fn open_member(&self, id: u64) -> Option<Rc<Table>> {
        let (merged, member) = {
            let state = self.state.borrow();
            let (merged, member) = state.tables.member(id)?;
            (Rc::clone(&merged.table), member.clone())
        };
        merged.open_member(&member).await.ok().map(Rc::new)
    }

    fn next_step(&self, scrub: &mut Scrub) -> ScrubStep {
        let mut state = self.state.borrow_mut();
        let from = |id| {
            let own = state.tables.first_from(id).map(|live| {
                let table = &live.table;
                let index = table.merged();
                ScrubTable {
                    id: table.id(),
                    data_bytes: index.map_or(table.footer.data_bytes, |_| 0),
                    file_bytes: index.map_or(table.file_bytes, |index| index.file_bytes),
                    block_bytes: table.footer.block_bytes as u64,
                }
            });
            let member = state.tables.first_member_from(id).map(|member| ScrubTable {
                id: member.entry.id,
                data_bytes: member.data_bytes,
                file_bytes: member.entry.file_bytes,
                block_bytes: member.block_bytes.into(),
            });
            own.into_iter().chain(member).min_by_key(|table| table.id)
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
            self.scrub_blocks(table, blocks).await;
        }
    }

    /// Verifies the blocks that begin in `range`, when it is their turn at the disk.
    async fn scrub_range(&self, id: u64, member: Option<&Rc<Table>>, range: Range<u64>) {
        let table = || self.table(id).or_else(|| member.cloned());
        let Some(blocks) = table().map(|table| {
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
        if let Some(table) = table() {
            self.scrub_blocks(&table, blocks).await;
        }
    }

    async fn scrub_blocks(&self, table: &Table, blocks: Range<u64>) {
        if table.read_blocks(blocks.clone()).await.is_ok() {
            self.note_sound(table, &blocks);
        } else {
            for block in table.single_blocks(blocks.clone()) {
                match table.read_blocks(block.clone()).await {
                    Ok(_) => self.note_sound(table, &block),
                    Err(error) => self.note_damaged(table.id(), table.path(), block.start, &error),
                }
            }
        }
        self.state.borrow_mut().stats.scrubbed_bytes += blocks.end - blocks.start;
    }

    async fn scrub_end(&self, id: u64) {
        let own = self.table(id);
        if let Some((table, index)) = own.as_ref().and_then(|it| Some((it, it.merged()?))) {
            table.verify_index(index).await;
            self.state.borrow_mut().stats.scrubbed_bytes += index.file_bytes;
            return;
        }
        let of_member = || {
            let state = self.state.borrow();
            let (_, member) = state.tables.member(id)?;
            Some(member.data_bytes..member.entry.file_bytes)
        };
        let end = own.as_ref().map(|it| it.footer.data_bytes..it.file_bytes);
        let Some(end) = end.or_else(of_member) else {
            return;
        };
        let path = self.dir.join(names::table(id));
        let verified = async {
            let files = &self.table_files;
            let table = Table::open_in(files, path.clone(), id, self.nonce, end.end).await?;
            table.run_list().await.map(|_| table)
        };
        match verified.await {
            Ok(table) => self.note_sound(&table, &end),
            Err(error) => self.note_damaged(id, &path, end.start, &error),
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

    /// Remembers damage in table `id`, at a position of at least `least`.
    fn note_damaged(&self, id: u64, path: &Path, least: u64, error: &StorageError) {
        if error.is_out_of_descriptors() {
            // The table could not be checked. The next pass checks it.
            return;
        }
        let (position, what) = match error {
            StorageError::Corrupt { position, what, .. } => (*position.max(&least), *what),
            _ => (least, "it can't be read"),
        };
        let mut state = self.state.borrow_mut();
        let own = state
            .tables
            .get(id)
            .filter(|it| it.table.merged().is_some());
        let is_index = own.is_some();
        let merged = own.or_else(|| state.tables.member(id).map(|(merged, _)| merged));
        if let Some(merged) = merged.map(|merged| merged.table.id()) {
            state.tables.set_index_lost(merged);
            self.keeper_wake.notify_one();
        }
        if is_index && let Some(member) = failed_table(error) {
            state.tables.set_member_unreadable(member);
        }
        // Ignore tables that were deleted meanwhile. The positions of an index are in no file.
        let is_there = state.tables.has_file(id) && !is_index;
        if !is_there || !state.damage.note(id, position, what) {
            return;
        }
        state.stats.damage_found += 1;
        drop(state);
        self.keeper_wake.notify_one();
        tracing::error!(
            file = %path.display(),
            position,
            what,
            "a table is damaged, so reads of these bytes fail; unless the node restores them, stop it and run `streambus storage verify`"
        );
    }
}

/// The id of the table whose file could not be read.
fn failed_table(error: &StorageError) -> Option<u64> {
    match FileKind::of(error.failed_file()?.file_name()?.to_str()?) {
        FileKind::Table { id } => Some(id),
        _ => None,
    }
}

impl State {
    /// The first damaged place in the current tables.
    fn current_damage(&mut self) -> Option<(u64, u64, &'static str)> {
        let State { damage, tables, .. } = self;
        damage.retain_tables(|table| tables.has_file(table));
        damage.first()
    }
}
