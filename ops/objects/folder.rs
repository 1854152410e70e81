//! A store in a folder. The files hold records and password hashes, so only their owner reads them.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::{FileFacts, FilePage, PAGE_FILES_MAX, random};

/// How far below the listed folder a file may be. It bounds a loop of links.
const DEPTH_MAX: usize = 2;

/// A folder on this machine.
#[derive(Clone)]
pub(super) struct Folder {
    root: PathBuf,
}

impl Folder {
    pub(super) fn new(root: PathBuf) -> Self {
        Folder { root }
    }

    /// Makes a call on a thread that may block.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce(Folder) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let folder = self.clone();
        tokio::task::spawn_blocking(|| call(folder)).await?
    }

    pub(super) fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.root.join(name);
        let folder = parent(&path);
        make_folder(folder)?;
        let unfinished = folder.join(format!(
            ".{}.{:016x}.unfinished",
            path.file_name().unwrap_or_default().display(),
            u64::from_be_bytes(random()?)
        ));
        let written =
            write_private(&unfinished, bytes).and_then(|()| fs::rename(&unfinished, &path));
        if written.is_err() {
            // It would keep a full disk full. The first error is the one to report.
            let _ = fs::remove_file(&unfinished);
        }
        written?;
        File::open(folder)?.sync_all()
    }

    pub(super) fn get(&self, name: &str, range: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.root.join(name))?;
        let mut bytes = Vec::new();
        let length = file
            .metadata()?
            .len()
            .min(range.end)
            .saturating_sub(range.start);
        bytes.try_reserve_exact(length.try_into().unwrap_or(0))?;
        if range.start > 0 {
            file.seek(SeekFrom::Start(range.start))?;
        }
        file.take(range.end - range.start).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn remove(&self, names: &[String]) -> io::Result<()> {
        let mut changed = BTreeSet::new();
        for path in names.iter().map(|name| self.root.join(name)) {
            match fs::remove_file(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                removed => removed?,
            }
            changed.insert(parent(&path).to_owned());
        }
        // After a power failure, a manifest must not come back without the files that it names.
        changed.iter().try_for_each(|it| File::open(it)?.sync_all())
    }

    /// Removes a folder and those in it, unless a file is left.
    pub(super) fn remove_folder(&self, name: &str) -> io::Result<()> {
        let path = self.root.join(name);
        let inner = fs::read_dir(&path)
            .and_then(|mut all| all.try_for_each(|it| fs::remove_dir(it?.path())));
        match inner.and_then(|()| fs::remove_dir(&path)) {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty
                ) =>
            {
                Ok(())
            }
            removed => removed,
        }
    }

    /// The files behind `last`, in the order of paths.
    pub(super) fn list(&self, folder: &str, last: &str) -> io::Result<FilePage> {
        let mut page = FilePage::default();
        self.walk(folder, 0, Path::new(last), &mut page)?;
        Ok(page)
    }

    fn walk(&self, folder: &str, depth: usize, last: &Path, page: &mut FilePage) -> io::Result<()> {
        let entries = match fs::read_dir(self.root.join(folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let names = entries.map(|it| Ok(format!("{folder}/{}", it?.file_name().to_string_lossy())));
        for name in names.collect::<io::Result<BTreeSet<_>>>()? {
            let is_new = Path::new(&name) > last;
            if page.next.is_some() || !(is_new || last.starts_with(&name)) {
                continue;
            }
            match fs::metadata(self.root.join(&name)) {
                // Another writer has just renamed its unfinished file.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
                Ok(file) if file.is_file() && is_new => {
                    let bytes = file.len();
                    let written_ms = file.mtime().saturating_mul(1_000);
                    page.files
                        .push((name.clone(), FileFacts { bytes, written_ms }));
                    page.next = (page.files.len() == PAGE_FILES_MAX).then_some(name);
                }
                Ok(file) if file.is_dir() && depth < DEPTH_MAX => {
                    self.walk(&name, depth + 1, last, page)?;
                }
                Ok(_) => {}
            }
        }
        Ok(())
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
