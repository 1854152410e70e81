//! Surviving memory as the file `streambus-ID` of a tmpfs.
//!
//! Other users can create names in `/dev/shm`. So no link is followed, no existing file is taken as
//! a new one, and no file of another user is read.
//!
//! A copy of the owner's directory must not change the original's memory. It gets a copy of the
//! file, `streambus-ID-DEVICE-INODE`, which is named after that directory.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use memmap2::{MmapMut, MmapOptions};

use super::SurvivalError;
use super::label::{DirectoryId, LABEL_BYTES, Label};
use crate::{disk, probe};

pub(super) const DEFAULT_DIRECTORY: &str = "/dev/shm";
const PREFIX: &str = "streambus-";

/// The bytes of a file behind its label. The file is locked for as long as this exists.
#[derive(Debug)]
pub(super) struct MappedMemory {
    map: MmapMut,
    file: File,
    path: PathBuf,
}

impl MappedMemory {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.map
    }

    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.map
    }

    pub(super) fn is_linked(&self) -> bool {
        self.file.metadata().is_ok_and(|facts| facts.nlink() > 0)
    }

    pub(super) fn remove(self) {
        if self.is_linked() {
            // If the file stays, the next start finds it as an orphan.
            let _ = fs::remove_file(&self.path);
        }
    }
}

pub(super) fn failure(directory: Option<&Path>, error: io::Error) -> SurvivalError {
    let directory = directory.unwrap_or(Path::new(DEFAULT_DIRECTORY)).to_owned();
    SurvivalError::Io { directory, error }
}

fn file_name(id: u64) -> String {
    format!("{PREFIX}{id:016x}")
}

/// The directories in which an earlier process may have left memory.
fn searched(chosen: Option<&Path>) -> impl Iterator<Item = &Path> {
    chosen.into_iter().chain([Path::new(DEFAULT_DIRECTORY)])
}

pub(super) fn create(
    chosen: Option<&Path>,
    id: u64,
    owner: &Path,
    bytes: usize,
) -> Result<MappedMemory, SurvivalError> {
    let failed = |error| failure(chosen, error);
    let directory = chosen.unwrap_or(Path::new(DEFAULT_DIRECTORY));
    let kind = probe::file_system(directory).map_err(failed)?;
    if kind != "tmpfs" {
        let directory = directory.to_owned();
        return Err(SurvivalError::NoTmpfs { directory, kind });
    }
    if chosen.is_none() {
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let is_in_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
        if ends_with_container(&mounts, is_in_pod) {
            return Err(SurvivalError::EndsWithContainer);
        }
    }
    // An attempt that must fail would fill the tmpfs for a moment, and other programs use it too.
    let size = (LABEL_BYTES + bytes) as u64;
    if disk::space(directory).is_ok_and(|(all, free)| all > 0 && free < size) {
        return Err(failed(io::Error::from_raw_os_error(libc::ENOSPC)));
    }
    let zeros = io::repeat(0).take(bytes as u64);
    let memory = create_at(directory.join(file_name(id)), owner, zeros).map_err(failed)?;
    // The kernel may swap the pages of a tmpfs out, and a core would then wait for the disk.
    if let Err(error) = memory.map.lock() {
        tracing::warn!(file = %memory.path.display(), %error, "a crash buffer can't be locked in memory, so it may be swapped out; raise `ulimit -l`, or use no swap");
    }
    Ok(memory)
}

fn create_at(path: PathBuf, owner: &Path, content: impl Read) -> io::Result<MappedMemory> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create_new(true).mode(0o600);
    let file = options.open(&path)?;
    match fill(&file, owner, content).and_then(|()| map(&file, true)) {
        Ok(map) => Ok(MappedMemory { map, file, path }),
        Err(error) => {
            // If the file stays, the next start finds it as an orphan.
            let _ = fs::remove_file(&path);
            Err(error)
        }
    }
}

/// Creates a file with these bytes. It gets its name only when it is whole.
fn copy_to(path: PathBuf, owner: &Path, bytes: &[u8]) -> io::Result<MappedMemory> {
    let unfinished = path.with_extension("new");
    // A process that was killed here has left one. If that stays, the creation fails.
    let _ = fs::remove_file(&unfinished);
    let copy = create_at(unfinished, owner, bytes)?;
    fs::rename(&copy.path, &path)?;
    Ok(MappedMemory { path, ..copy })
}

/// Whether `/dev/shm` is the one that a container's runtime has mounted, by the text of
/// `/proc/self/mounts`. Runtimes name it `shm`. That of a pod outlasts the pod's containers.
pub(super) fn ends_with_container(mounts: &str, is_in_pod: bool) -> bool {
    let source = mounts.lines().rev().find_map(|line| {
        let mut fields = line.split(' ');
        let source = fields.next()?;
        (fields.next()? == DEFAULT_DIRECTORY).then_some(source)
    });
    source == Some("shm") && !is_in_pod
}

/// Locks a new file and writes all its pages, because a full tmpfs answers the first use of a
/// mapped page with SIGBUS.
fn fill(mut file: &File, owner: &Path, mut content: impl Read) -> io::Result<()> {
    file.try_lock()?;
    file.write_all(&Label::new(owner)?.encode())?;
    io::copy(&mut content, &mut file).map(drop)
}

fn map(file: &File, is_shared: bool) -> io::Result<MmapMut> {
    let mut options = MmapOptions::new();
    options.offset(LABEL_BYTES as u64).populate();
    if is_shared {
        // SAFETY: only this user can open the file, and only the process that holds the lock of the
        // owner's data directory maps it for writing.
        unsafe { options.map_mut(file) }
    } else {
        // SAFETY: the same, and this mapping gets its own copy of each page at once.
        unsafe { options.map_copy(file) }
    }
}

pub(super) fn find(
    chosen: Option<&Path>,
    id: u64,
    owner: &Path,
) -> Result<Option<MappedMemory>, SurvivalError> {
    for directory in searched(chosen) {
        let found = find_in(directory, id, owner);
        if let Some(memory) = found.map_err(|error| failure(Some(directory), error))? {
            return Ok(Some(memory));
        }
    }
    Ok(None)
}

fn find_in(tmpfs: &Path, id: u64, owner: &Path) -> io::Result<Option<MappedMemory>> {
    let facts = owner.parent().unwrap_or(owner).metadata()?;
    let directory = DirectoryId::of(&facts);
    let DirectoryId { device, inode } = directory;
    let of_copy = tmpfs.join(format!("{}-{device:x}-{inode:x}", file_name(id)));
    for path in [of_copy.clone(), tmpfs.join(file_name(id))] {
        // Root may start a node that has run as the user of its data directory.
        let Some((file, label)) = open(&path, &[own_user(), facts.uid()])? else {
            continue;
        };
        let is_own = label.directory == directory;
        // The kernel releases the lock of a killed process late, which must not stop the owner.
        // For a copy of the data directory, the lock means that the original runs.
        if file.try_lock().is_err() && !is_own {
            return Ok(None);
        }
        let map = map(&file, is_own)?;
        if !is_own {
            match copy_to(of_copy, owner, &map) {
                Ok(copy) => return Ok(Some(copy)),
                Err(error) => {
                    tracing::warn!(file = %path.display(), %error, "a crash buffer can't be copied for this copy of its data directory, so a crash during this start counts as a power failure");
                }
            }
        }
        return Ok(Some(MappedMemory { map, file, path }));
    }
    Ok(None)
}

fn own_user() -> u32 {
    // SAFETY: the call takes no argument and can't fail.
    unsafe { libc::geteuid() }
}

/// Opens a file with a label. `None` if the name is missing, or is no such file of these users.
fn open(path: &Path, users: &[u32]) -> io::Result<Option<(File, Label)>> {
    let is_trusted = |facts: &fs::Metadata| {
        facts.is_file() && users.contains(&facts.uid()) && facts.len() >= LABEL_BYTES as u64
    };
    match path.symlink_metadata() {
        Ok(facts) if is_trusted(&facts) => {}
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => return Ok(None),
    }
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let file = options.open(path)?;
    // The name may have changed since the first look.
    if !is_trusted(&file.metadata()?) {
        return Ok(None);
    }
    let mut bytes = vec![0; LABEL_BYTES];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(Label::decode(&bytes).map(|label| (file, label)))
}

pub(super) fn remove_orphans(chosen: Option<&Path>) {
    let entries = searched(chosen).flat_map(|directory| fs::read_dir(directory).into_iter());
    for entry in entries.flatten().flatten() {
        let path = entry.path();
        // A creator holds the lock from before the label until after the owner exists. So the
        // second look at the owner is final. The first keeps this lock away from memory in use.
        if entry
            .file_name()
            .as_encoded_bytes()
            .starts_with(PREFIX.as_bytes())
            && let Ok(Some((file, label))) = open(&path, &[own_user()])
            && label.is_orphan()
            && file.try_lock().is_ok()
            && label.is_orphan()
            && fs::remove_file(&path).is_ok()
        {
            tracing::info!(file = %path.display(), mark = %label.owner.display(), "deleted a crash buffer whose mark is gone");
        }
    }
}
