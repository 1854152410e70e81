//! Backups in a folder. The files hold records and password hashes, so only their owner reads them.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::Store;
use crate::digest::random_hex;
use crate::store::FileFacts;

/// How far below the listed folder a file may be. Chunks are one level down.
const DEPTH_MAX: usize = 2;

/// A folder on this machine.
pub(super) struct Folder {
    root: PathBuf,
}

impl Folder {
    pub(super) fn new(root: PathBuf) -> Self {
        Folder { root }
    }

    fn walk(
        &self,
        folder: &str,
        depth: usize,
        found: &mut BTreeMap<String, FileFacts>,
    ) -> io::Result<()> {
        let entries = match fs::read_dir(self.root.join(folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let name = format!("{folder}/{}", entry.file_name().to_string_lossy());
            match fs::metadata(entry.path()) {
                // Another backup has just renamed its unfinished file.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
                Ok(file) if file.is_file() => {
                    let written_ms = file.mtime().saturating_mul(1_000);
                    found.insert(
                        name,
                        FileFacts {
                            bytes: file.len(),
                            written_ms,
                        },
                    );
                }
                Ok(file) if file.is_dir() && depth < DEPTH_MAX => {
                    self.walk(&name, depth + 1, found)?;
                }
                Ok(_) => {}
            }
        }
        Ok(())
    }
}

impl Store for Folder {
    fn put(&self, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        let path = self.root.join(name);
        let folder = parent(&path);
        make_folder(folder)?;
        let unfinished = folder.join(format!(".{}.unfinished", random_hex::<8>()?));
        let written =
            write_private(&unfinished, &bytes).and_then(|()| fs::rename(&unfinished, &path));
        if written.is_err() {
            // It would keep a full disk full. The first error is the one to report.
            let _ = fs::remove_file(&unfinished);
        }
        written?;
        File::open(folder)?.sync_all()
    }

    fn get(&self, name: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(self.root.join(name))?
            .take(bytes_max)
            .read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.root.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            // After a power failure, a manifest must not come back without its chunks.
            removed => removed.and_then(|()| File::open(parent(&path))?.sync_all()),
        }
    }

    fn list(&self, folder: &str) -> io::Result<BTreeMap<String, FileFacts>> {
        let mut found = BTreeMap::new();
        self.walk(folder, 0, &mut found)?;
        Ok(found)
    }
}

fn parent(path: &Path) -> &Path {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// Creates a folder and those above it. Each is synced, or a power failure could lose its files.
fn make_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let above = parent(folder);
    if above != folder {
        make_folder(above)?;
    }
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && folder.is_dir() => {}
        made => made?,
    }
    File::open(above)?.sync_all()
}

fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn files_are_private_and_replaced_whole() {
        let home = tempfile::tempdir().unwrap();
        let folder = Folder::new(home.path().join("new/place"));
        assert!(folder.list("a").unwrap().is_empty());
        folder.put("a/b/c", b"first".to_vec()).unwrap();
        folder.put("a/b/c", b"two".to_vec()).unwrap();
        assert_eq!(folder.get("a/b/c", 9).unwrap(), b"two");
        assert_eq!(folder.get("a/b/c", 2).unwrap(), b"tw");
        assert_eq!(
            folder
                .list("a")
                .unwrap()
                .iter()
                .map(|(name, file)| (&**name, file.bytes))
                .collect::<Vec<_>>(),
            [("a/b/c", 3)]
        );
        for (path, mode) in [("new/place", 0o700), ("new/place/a/b/c", 0o600)] {
            let found = fs::metadata(home.path().join(path)).unwrap().permissions();
            assert_eq!(found.mode() & 0o777, mode, "{path}");
        }
    }
}
