//! Lists the files of a lane and reads its manifest.

use std::path::{Path, PathBuf};

use streambus_shards::{DiskError, File, OpenOptions, disk};

use super::reading;
use super::{Examination, Finding, Remedy};
use crate::error::StorageError;
use crate::lane::read_catalog;
use crate::manifest::{Manifest, ManifestError, WRITE_ONCE_VERSION};
use crate::names::{self, FileKind};
use crate::salvage::twice;

/// The kind of a file, according to its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileRole {
    Wal {
        epoch: u64,
    },
    Table {
        id: u64,
    },
    Manifest,
    /// An incomplete file, a merged index, or the reserve. Nothing refers to it.
    Idle,
    Unknown,
}

/// A file in the lane's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FoundFile {
    pub(super) path: PathBuf,
    pub(super) kind: FileRole,
}

/// The files of the lane, sorted by name, without `quarantine/` and `lost+found/`.
pub(super) fn list(dir: &Path) -> Result<Vec<FoundFile>, StorageError> {
    let names = disk::list(dir).map_err(|source| StorageError::disk(dir, source))?;
    let files = names.iter().filter_map(|name| {
        let kind = match FileKind::of(name) {
            FileKind::Manifest | FileKind::Catalog { .. } => FileRole::Manifest,
            FileKind::Wal { epoch } => FileRole::Wal { epoch },
            FileKind::Table { id } => FileRole::Table { id },
            FileKind::Incomplete | FileKind::Reserve | FileKind::Index { .. } => FileRole::Idle,
            FileKind::Quarantine | FileKind::LostAndFound => return None,
            FileKind::Unknown => FileRole::Unknown,
        };
        let path = dir.join(name);
        Some(FoundFile { path, kind })
    });
    Ok(files.collect())
}

/// Whether `dir` contains no data of a lane, or does not exist.
pub fn is_empty(dir: &Path) -> bool {
    let is_idle = |file: &FoundFile| matches!(file.kind, FileRole::Idle | FileRole::Unknown);
    !disk::exists(dir) || list(dir).is_ok_and(|found| found.iter().all(is_idle))
}

/// Removes the unfinished first manifest of a lane that was never created in `dir`.
pub async fn remove_beginning(dir: &Path) {
    let unfinished = dir.join(crate::names::MANIFEST_NEW);
    if disk::exists(&unfinished) && is_empty(dir) {
        // It is only a few bytes, and the next start tries again.
        let _ = disk::remove_file(&unfinished).await;
    }
}

pub(super) async fn length(path: &Path) -> Result<u64, StorageError> {
    let failed = |source| StorageError::disk(path, source);
    let file = File::open(path, OpenOptions::default()).await;
    file.and_then(|file| file.len()).map_err(failed)
}

/// Reads the manifest. Returns `None` if it is missing or damaged. This is a finding, unless the
/// lane has no data.
pub(super) async fn read_manifest(
    dir: &Path,
    found: &[FoundFile],
    findings: &mut Vec<Finding>,
) -> Option<Manifest> {
    let path = dir.join(names::MANIFEST);
    let holds_data =
        |file: &FoundFile| matches!(file.kind, FileRole::Wal { .. } | FileRole::Table { .. });
    let error = match twice(|| disk::read_file(&path)).await {
        Ok(bytes) => match Manifest::decode(&bytes) {
            Ok(mut manifest) => match read_catalog(dir, &mut manifest).await {
                Ok(()) => return Some(manifest),
                Err(error) => error,
            },
            Err(ManifestError::OtherVersion(found)) => StorageError::OtherVersion {
                file: path.clone(),
                found,
                supported: WRITE_ONCE_VERSION,
            },
            Err(ManifestError::Damaged) => StorageError::corrupt(
                &path,
                0,
                "the manifest is not valid, and the lane can't be read without it; restore it from a backup if there is one",
            ),
        },
        Err(DiskError::NotFound { .. }) if found.iter().any(holds_data) => StorageError::corrupt(
            &path,
            0,
            "the manifest is missing, but there are tables or WAL files; restore it from a backup if there is one",
        ),
        Err(DiskError::NotFound { .. }) => return None,
        Err(source) => StorageError::disk(&path, source),
    };
    findings.push(reading::finding(&path, error, Remedy::EmptyLane));
    None
}

/// Finds files that the manifest does not name.
pub(super) fn find_strangers(found: &[FoundFile], manifest: &Manifest, examined: &mut Examination) {
    let known = |id| manifest.has_table(id);
    for file in found {
        match file.kind {
            FileRole::Unknown => examined.unknown.push(file.path.clone()),
            FileRole::Table { id } if !known(id) && !manifest.obsolete.contains(&id) => {
                let what = "the manifest does not know this table";
                let error = StorageError::corrupt(&file.path, 0, what);
                let finding = reading::finding(&file.path, error, Remedy::Quarantine);
                examined.findings.push(finding);
            }
            _ => {}
        }
    }
}
