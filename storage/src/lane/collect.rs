//! Frees batches in memory and deletes tables that are no longer needed.

use streambus_planted as planted;
use streambus_shards::{DiskError, disk, yield_if_needed};

use super::Lane;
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
    /// reads the table any more.
    pub(super) async fn collect_dead(&self) -> Result<bool, StorageError> {
        self.remove_abandoned().await;
        let mut dead = Vec::new();
        for obsolete in self.take_dead_tables() {
            let read = obsolete.read.upgrade();
            let may_go = match read {
                None => true,
                Some(table) => self.may_lose_its_name(&table).await,
            };
            if may_go {
                dead.push(obsolete.id);
            }
        }
        if dead.is_empty() {
            return Ok(false);
        }
        self.with_reserve(|| self.drop_tables(&dead)).await?;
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

    /// Removes the tables that no partition needs from the lane. Returns all tables whose files are
    /// not deleted yet.
    fn take_dead_tables(&self) -> Vec<ObsoleteTable> {
        let mut state = self.state.borrow_mut();
        let dead: Vec<u64> = state.tables.dead().collect();
        for id in dead {
            state.tables.retire(id);
        }
        state.tables.obsolete().cloned().collect()
    }

    /// Writes a manifest without the tables, and then deletes their files.
    async fn drop_tables(&self, dead: &[u64]) -> Result<(), StorageError> {
        // The manifest lists them as obsolete, so that the next start deletes the files if a crash
        // prevents it now.
        self.rewrite_manifest().await?;
        for id in dead {
            if planted::on("keep-dead-tables") {
                break;
            }
            let path = self.dir.join(names::table(*id));
            let failed = |source| StorageError::disk(&path, source);
            match disk::remove_file(&path).await {
                // An earlier attempt deleted the file, and then failed with a full disk.
                Ok(()) | Err(DiskError::NotFound { .. }) => {}
                Err(error) => return Err(failed(error)),
            }
            self.cache.forget(*id);
        }
        self.state.borrow_mut().tables.deleted(dead);
        tracing::debug!(dir = %self.dir.display(), tables = dead.len(), "deleted tables");
        self.space_came_back();
        Ok(())
    }
}
