//! Frees batches in memory and deletes tables that are no longer needed.

use std::collections::BTreeSet;

use streambus_planted as planted;
use streambus_shards::disk::DiskActivity;
use streambus_shards::{now, yield_if_needed};

use super::Lane;
use super::delete::DoomedFile;
use super::tables::ObsoleteTable;
use crate::error::StorageError;
use crate::names;
use crate::table::reader::Table;
use crate::table::writer::TableWriter;

impl Lane {
    /// Frees the unneeded batches in memory. Other tasks run in between.
    pub(super) async fn drop_unneeded(&self) {
        while self.state.borrow_mut().memtables.drop_some() {
            yield_if_needed().await;
        }
    }

    /// Deletes incomplete tables. If a file can't be deleted, it is tried again the next time.
    /// Returns the last such error.
    pub(super) async fn remove_abandoned(&self) -> Option<StorageError> {
        let abandoned = self.state.borrow_mut().tables.take_abandoned();
        let mut failed = None;
        for id in abandoned {
            if let Err(error) = TableWriter::abandon(&self.dir, id).await {
                failed = Some(error);
                self.state.borrow_mut().tables.abandon(&[id]);
            }
        }
        failed
    }

    /// Deletes tables that no partition needs. Returns whether there were any.
    ///
    /// If a table is still being read, its open file is held for the readers, and only its name is
    /// deleted. If too many files are held, the name stays too. The keeper is woken when nobody
    /// reads the table any more. Large files are left to the task `delete`.
    pub(super) async fn collect_dead(&self) -> Result<bool, StorageError> {
        self.remove_abandoned().await;
        let mut at_once = Vec::new();
        let mut later = Vec::new();
        for obsolete in self.take_dead_tables() {
            let doomed = DoomedFile {
                path: self.dir.join(names::table(obsolete.id)),
                table: Some((obsolete.id, obsolete.read.clone())),
                since: now(),
            };
            if self.state.borrow().deletes_slowly(obsolete.file_bytes) {
                later.push(doomed);
                continue;
            }
            let may_go = match obsolete.read.upgrade() {
                None => true,
                Some(table) => self.may_lose_its_name(&table).await,
            };
            at_once.extend(may_go.then_some(doomed));
        }
        if planted::on("keep-dead-tables") {
            at_once.append(&mut later);
        }
        if at_once.is_empty() && later.is_empty() {
            return Ok(false);
        }
        self.with_reserve(|| self.drop_tables(&at_once)).await?;
        for doomed in later {
            self.delete_later(doomed);
        }
        Ok(true)
    }

    async fn may_lose_its_name(&self, table: &Table) -> bool {
        match table.hold().await {
            Ok(held) => held,
            // The file is missing, so nobody can read it anyway.
            Err(StorageError::Corrupt { .. }) => true,
            Err(error) => {
                tracing::warn!(dir = %self.dir.display(), %error, "can't keep a deleted table open for its readers; it is deleted later");
                false
            }
        }
    }

    /// Removes the tables that no partition needs from the lane. Returns the tables whose files are
    /// not deleted yet. Those that wait for a slow deletion are among them if space is short.
    fn take_dead_tables(&self) -> Vec<ObsoleteTable> {
        let mut state = self.state.borrow_mut();
        let dead: Vec<u64> = state.tables.dead().collect();
        for id in dead {
            state.tables.retire(id);
        }
        if state.tables.obsolete().len() == 0 {
            return Vec::new();
        }
        let waiting = state.doomed.iter().filter(|_| !state.is_short_of_space());
        let waiting: BTreeSet<u64> = waiting
            .filter_map(|file| Some(file.table.as_ref()?.0))
            .collect();
        let others = state
            .tables
            .obsolete()
            .filter(|table| !waiting.contains(&table.id));
        others.cloned().collect()
    }

    /// Writes a manifest without the tables, and then deletes their files.
    async fn drop_tables(&self, dead: &[DoomedFile]) -> Result<(), StorageError> {
        // The manifest lists them as obsolete, so that the next start deletes the files if a crash
        // prevents it now.
        let deleting = self.during(DiskActivity::Deletion);
        self.rewrite_manifest().await?;
        drop(deleting);
        for doomed in dead {
            if planted::on("keep-dead-tables") {
                let ids = doomed.table.iter().map(|(id, _)| *id);
                ids.for_each(|id| self.state.borrow_mut().tables.deleted(id));
                continue;
            }
            self.delete_now(doomed).await?;
        }
        tracing::debug!(dir = %self.dir.display(), tables = dead.len(), "deleted tables");
        self.space_came_back();
        Ok(())
    }
}
