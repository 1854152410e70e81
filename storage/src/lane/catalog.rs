//! The catalog: a file with the entries of many tables, so that the manifest need not repeat them.
//!
//! Each flush writes a manifest, and a large disk has hundreds of thousands of tables. A manifest
//! lists only the tables that have changed since its catalog. When those become many, the keeper
//! writes a new catalog. A catalog never changes, and has the format of a manifest.

use std::path::Path;

use streambus_shards::disk::{self, DiskError};
use streambus_shards::now;

use super::Lane;
use super::flush::write_synced;
use crate::error::StorageError;
use crate::manifest::Manifest;
use crate::names;

/// Adds the tables of its catalog to a manifest that was just decoded.
pub(crate) async fn read_catalog(dir: &Path, manifest: &mut Manifest) -> Result<(), StorageError> {
    let Some(id) = manifest.catalog.as_ref().map(|catalog| catalog.id) else {
        return Ok(());
    };
    let path = dir.join(names::catalog(id));
    let damaged = |what| StorageError::corrupt(&path, 0, what);
    let bytes = crate::salvage::twice(|| disk::read_whole(&path))
        .await
        .map_err(|error| match error {
            DiskError::NotFound { .. } => damaged("the catalog of tables is missing"),
            error => StorageError::disk(&path, error),
        })?;
    let is_own = |found: &Manifest| (found.nonce, found.next_table_id) == (manifest.nonce, id);
    let found = Manifest::decode(&bytes).ok().filter(is_own);
    manifest.complete(found.ok_or_else(|| damaged("the catalog of tables is not valid"))?);
    Ok(())
}

impl Lane {
    /// Has a damaged catalog replaced from memory. Otherwise only the next start would find it.
    pub(super) async fn verify_catalog(&self) {
        let mut manifest = Manifest {
            catalog: self.state.borrow().tables.catalog(),
            ..Manifest::new(self.nonce.0)
        };
        let Some(id) = manifest.catalog.as_ref().map(|link| link.id) else {
            return;
        };
        let Err(error) = read_catalog(&self.dir, &mut manifest).await else {
            return;
        };
        let tables = &mut self.state.borrow_mut().tables;
        tables.note_damaged_catalog(id);
        // It may have been replaced and deleted meanwhile.
        if tables.has_damaged_catalog() {
            tracing::warn!(%error, "the catalog of tables can't be verified; writing a new one");
            self.keeper_wake.notify_one();
        }
    }

    /// Writes a new catalog if one is due. Returns whether it was.
    pub(super) async fn renew_catalog(&self) -> Result<bool, StorageError> {
        let catalog = {
            let state = &mut *self.state.borrow_mut();
            let is_due = state.tables.changes() > state.config.manifest_tables_max
                || state.tables.has_damaged_catalog();
            if !is_due || !state.writes_once || state.space.merges_rest(now()) {
                return Ok(false);
            }
            Manifest {
                next_table_id: state.tables.take_id(),
                tables: state.tables.begin_catalog(),
                ..Manifest::new(self.nonce.0)
            }
        };
        let id = catalog.next_table_id;
        let path = self.dir.join(names::catalog(id));
        let written = write_synced(&path, catalog.encode()).await;
        let old = self
            .state
            .borrow_mut()
            .tables
            .end_catalog(written.is_ok().then_some(id));
        if written.is_err() {
            self.rest_merges();
        }
        // The next start deletes a catalog that stays behind here.
        let unneeded = match written {
            Ok(bytes) => {
                self.state.borrow_mut().stats.manifest_bytes += bytes;
                self.rewrite_manifest().await?;
                old
            }
            Err(error) if error.is_no_space() => Some(id),
            Err(error) => return Err(error),
        };
        if let Some(id) = unneeded
            && let Err(error) = disk::remove_file(&self.dir.join(names::catalog(id))).await
        {
            tracing::debug!(%error, "could not delete a catalog");
        }
        Ok(true)
    }
}
