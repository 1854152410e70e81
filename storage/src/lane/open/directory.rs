//! The directory of a lane that is being opened: finds its files, and removes those that do not
//! belong to it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use streambus_shards::{disk, rng_u64};

use crate::error::StorageError;
use crate::lane::catalog::read_catalog;
use crate::lane::write_manifest;
use crate::manifest::{AdoptedFile, Manifest, ManifestError, WRITE_ONCE_VERSION};
use crate::names::{self, FileKind};

/// The files in the lane's directory, by kind.
pub(super) struct Directory {
    path: PathBuf,
    manifest: bool,
    /// The epochs of the WAL files, in order.
    pub(super) wal: Vec<u64>,
    pub(super) tables: BTreeSet<u64>,
    catalogs: Vec<u64>,
    /// The merged indexes, except those that the lane uses.
    pub(super) indexes: BTreeSet<u64>,
    incomplete: Vec<String>,
    unknown: Vec<String>,
}

impl Directory {
    /// Lists the files in `path`. Creates the directory if it is missing.
    pub(super) async fn list(path: &Path) -> Result<Directory, StorageError> {
        let failed = |source| StorageError::disk(path, source);
        disk::make_dir_all(path).await.map_err(failed)?;
        // The previous process may have ended after it renamed a file and before it synced the
        // directory.
        disk::sync_dir(path).await.map_err(failed)?;
        let mut found = Directory {
            path: path.to_owned(),
            manifest: false,
            wal: Vec::new(),
            tables: BTreeSet::new(),
            catalogs: Vec::new(),
            indexes: BTreeSet::new(),
            incomplete: Vec::new(),
            unknown: Vec::new(),
        };
        for name in disk::list(path).map_err(failed)? {
            match FileKind::of(&name) {
                FileKind::Manifest => found.manifest = true,
                FileKind::Wal { epoch } => found.wal.push(epoch),
                FileKind::Table { id } => found.tables.extend([id]),
                FileKind::Catalog { id } => found.catalogs.push(id),
                FileKind::Index { id } => found.indexes.extend([id]),
                FileKind::Incomplete => found.incomplete.push(name),
                FileKind::Quarantine | FileKind::Reserve | FileKind::LostAndFound => {}
                FileKind::Unknown => found.unknown.push(name),
            }
        }
        found.wal.sort_unstable();
        Ok(found)
    }

    /// Reads the manifest. Writes the first one if the directory has no data.
    pub(super) async fn read_manifest(&mut self) -> Result<Manifest, StorageError> {
        let path = self.path.join(names::MANIFEST);
        if !self.manifest {
            if !self.tables.is_empty() || !self.wal.is_empty() {
                let what = "there are tables or WAL files, but the manifest is missing";
                return Err(StorageError::corrupt(&path, 0, what));
            }
            let manifest = Manifest::new(rng_u64());
            write_manifest(&self.path, &manifest).await?;
            // That has renamed the file that an interrupted first start may have left.
            self.incomplete.retain(|name| name != names::MANIFEST_NEW);
            return Ok(manifest);
        }
        let bytes = disk::read_file(&path)
            .await
            .map_err(|error| StorageError::disk(&path, error))?;
        let mut manifest = Manifest::decode(&bytes).map_err(|error| match error {
            ManifestError::OtherVersion(found) => StorageError::OtherVersion {
                file: path,
                found,
                supported: WRITE_ONCE_VERSION,
            },
            ManifestError::Damaged => StorageError::corrupt(&path, 0, "the manifest is not valid"),
        })?;
        read_catalog(&self.path, &mut manifest).await?;
        Ok(manifest)
    }

    /// Renames tables that the manifest names, if a crash prevented that.
    pub(super) async fn name_tables(&mut self, manifest: &Manifest) -> Result<(), StorageError> {
        if let Some(adopted) = manifest.adopted {
            name_adopted(&self.path, adopted).await?;
            self.wal.retain(|epoch| *epoch != adopted.epoch);
        }
        for entry in &manifest.tables {
            let unnamed = names::table_new(entry.id);
            let named = self.tables.contains(&entry.id);
            let mut incomplete = self.incomplete.iter();
            if let Some(at) = incomplete.position(|name| !named && *name == unnamed) {
                let path = self.path.join(names::table(entry.id));
                let renamed = disk::rename(&self.path.join(&unnamed), &path).await;
                renamed.map_err(|source| StorageError::disk(&path, source))?;
                self.incomplete.swap_remove(at);
                self.tables.insert(entry.id);
            }
        }
        Ok(())
    }

    /// Deletes incomplete and obsolete files, and moves unknown files to `quarantine/`. Returns the
    /// names of the latter.
    pub(super) async fn remove_others(
        self,
        manifest: &Manifest,
    ) -> Result<Vec<String>, StorageError> {
        let dir = self.path.as_path();
        let failed = |source| StorageError::disk(dir, source);
        let mut removed = self.incomplete;
        let mut quarantined = self.unknown;
        let current = manifest.catalog.as_ref().map(|catalog| catalog.id);
        let outdated = self.catalogs.into_iter().filter(|id| Some(*id) != current);
        removed.extend(outdated.map(names::catalog));
        removed.extend(self.indexes.into_iter().map(names::index));
        let obsolete: BTreeSet<&u64> = manifest.obsolete.iter().collect();
        for id in self.tables.iter().filter(|id| !manifest.has_table(**id)) {
            let list = if obsolete.contains(id) {
                &mut removed
            } else {
                &mut quarantined
            };
            list.push(names::table(*id));
        }
        for name in &removed {
            disk::remove_file(&dir.join(name)).await.map_err(failed)?;
        }
        if !quarantined.is_empty() {
            let quarantine = dir.join(names::QUARANTINE);
            disk::create_dir_all(&quarantine).map_err(failed)?;
            for name in &quarantined {
                tracing::warn!(dir = %dir.display(), file = %name, "moved an unknown file to quarantine/");
                let to = free_name(&quarantine, name);
                disk::rename(&dir.join(name), &to).await.map_err(failed)?;
            }
            disk::sync_dir(&quarantine).await.map_err(failed)?;
        }
        if !quarantined.is_empty() || !removed.is_empty() {
            disk::sync_dir(dir).await.map_err(failed)?;
        }
        Ok(quarantined)
    }
}

/// Gives an adopted file the name of its table, if a crash prevented that.
pub(crate) async fn name_adopted(dir: &Path, adopted: AdoptedFile) -> Result<(), StorageError> {
    let old = dir.join(names::wal(adopted.epoch));
    let new = dir.join(names::table(adopted.table));
    let named = match (disk::exists(&old), disk::exists(&new)) {
        (false, _) => Ok(()),
        (true, false) => disk::rename(&old, &new).await,
        // Without a journal, a file system may keep both names. The WAL must not reuse the file.
        (true, true) => disk::remove_file(&old).await,
    };
    named.map_err(|source| StorageError::disk(&new, source))
}

/// Returns an unused name in the quarantine, so that no file there is replaced.
pub(crate) fn free_name(quarantine: &Path, name: &str) -> PathBuf {
    let plain = quarantine.join(name);
    let numbered = (1_u32..).map(|nth| quarantine.join(format!("{name}.{nth}")));
    let mut names = std::iter::once(plain).chain(numbered);
    names
        .find(|path| !disk::exists(path))
        .expect("fewer than 2^32 files of one name")
}
