//! Asynchronous access to files and directories.

mod activities;
mod budget;
mod real;
mod threaded;
mod vectored;
mod writers;

pub use activities::{ActivityUnderWay, DiskActivity};
pub use budget::{COMMITS_EXPECTED, CommitMeter, DiskScheduler, DiskWork};
pub use writers::has_writer;

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::buffer::{BLOCK_BYTES, Buf, BufMut};
use crate::sim::{disk as simulated, world};
use real::RealFile;

/// The largest single read, unless the caller asks for smaller ones. A commit waits behind it in
/// the disk's queue: reads of this size get 1,220 MB/s, and make the p99 of commits five times as
/// long.
pub const READ_PIECE_BYTES: usize = 512 << 10;

/// Errors of file operations, by the caller's reaction.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// The file system is full. Stop writing; there may be space later.
    #[error("no space left for {path}")]
    NoSpace {
        /// Which file.
        path: PathBuf,
    },
    /// The file does not exist.
    #[error("{path} does not exist")]
    NotFound {
        /// Which file.
        path: PathBuf,
    },
    /// The file ends before the requested bytes.
    #[error("{path} ends {got} bytes after position {position}, {wanted} were wanted")]
    Short {
        /// Which file.
        path: PathBuf,
        /// The position of the read.
        position: u64,
        /// The number of requested bytes.
        wanted: usize,
        /// The number of bytes that exist.
        got: usize,
    },
    /// The device or the kernel reported an error. After a failed sync, nothing is known about the
    /// written bytes.
    #[error("{operation} of {path} failed: {error}")]
    Io {
        /// Which file.
        path: PathBuf,
        /// The operation that failed.
        operation: &'static str,
        /// The system's error.
        error: io::Error,
    },
}

impl DiskError {
    /// Whether the device or the file system cannot return the bytes to any process. Otherwise only
    /// this process is refused.
    pub fn is_of_medium(&self) -> bool {
        let DiskError::Io { error, .. } = self else {
            return false;
        };
        // The block layer reports a bad sector as ENODATA and a bad checksum of the device as
        // EILSEQ. File systems report their own damage as EUCLEAN or EBADMSG.
        matches!(
            error.raw_os_error(),
            Some(libc::EIO | libc::ENODATA | libc::EILSEQ | libc::EUCLEAN | libc::EBADMSG)
        )
    }

    /// See [`is_of_device`].
    pub fn is_of_device(&self) -> bool {
        self.is_of_medium() || matches!(self, DiskError::Io { error, .. } if is_of_device(error))
    }
}

impl DiskError {
    /// Whether this process or the machine has no file descriptors left.
    pub fn is_out_of_descriptors(&self) -> bool {
        let DiskError::Io { error, .. } = self else {
            return false;
        };
        matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
    }
}

/// Classifies the error of an operation on `path`.
pub fn failure(path: &Path, operation: &'static str, error: io::Error) -> DiskError {
    match error.raw_os_error() {
        Some(libc::ENOSPC | libc::EDQUOT) => DiskError::NoSpace {
            path: path.to_path_buf(),
        },
        Some(libc::ENOENT) => DiskError::NotFound {
            path: path.to_path_buf(),
        },
        _ => DiskError::Io {
            path: path.to_path_buf(),
            operation,
            error,
        },
    }
}

/// Options for opening a file.
#[derive(Debug, Clone, Copy, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "open(2) has exactly these independent flags"
)]
pub struct OpenOptions {
    /// Open the file for writing too.
    pub write: bool,
    /// Create the file if it does not exist.
    pub create: bool,
    /// Create the file, and fail if it exists.
    pub create_new: bool,
    /// Bypass the page cache. Positions, lengths and memory must be whole blocks.
    pub direct: bool,
    /// Each write returns only when it is durable.
    pub dsync: bool,
}

/// An open file. Dropping it closes it without a sync.
#[derive(Debug)]
pub struct File {
    handle: FileHandle,
    path: PathBuf,
    direct: bool,
}

/// A real or a simulated file.
#[derive(Debug)]
enum FileHandle {
    Real(RealFile),
    Sim(simulated::SimFile),
}

impl FileHandle {
    async fn open(path: &Path, options: OpenOptions) -> io::Result<FileHandle> {
        if let Some(world) = world::current() {
            let opened = simulated::SimFile::open(world, path, options).await;
            return opened.map(FileHandle::Sim);
        }
        let file = real::open(path, options).await?;
        if options.write && options.direct {
            writers::mark(&file);
        }
        Ok(FileHandle::Real(file))
    }

    /// Reads up to `want` bytes into the free space of `buf`, with one call.
    async fn read_piece(
        &self,
        position: u64,
        want: usize,
        buf: BufMut,
    ) -> (io::Result<usize>, BufMut) {
        match self {
            FileHandle::Real(file) => real::read(file, position, want, buf).await,
            FileHandle::Sim(file) => file.read(position, want, buf).await,
        }
    }

    /// Writes with one call. Returns the number of bytes written.
    async fn write_piece(&self, position: u64, bytes: Buf) -> io::Result<usize> {
        match self {
            FileHandle::Real(file) => real::write(file, position, bytes).await,
            FileHandle::Sim(file) => file.write(position, bytes).await,
        }
    }
}

impl FileHandle {
    /// Writes with one call, and syncs if all of `bytes` were written. Returns both results.
    async fn write_and_sync(
        &self,
        position: u64,
        bytes: Buf,
    ) -> (io::Result<usize>, io::Result<()>) {
        match self {
            FileHandle::Real(file) => real::write_and_sync(file, position, bytes).await,
            FileHandle::Sim(file) => {
                let len = bytes.len();
                let written = file.write(position, bytes).await;
                let all = written.as_ref().is_ok_and(|count| *count == len);
                let synced = if all { file.datasync().await } else { Ok(()) };
                (written, synced)
            }
        }
    }
}

fn again(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINTR | libc::EAGAIN))
}

impl File {
    /// Opens a file.
    ///
    /// # Errors
    /// [`DiskError`], also if the file system does not support the options.
    pub async fn open(path: &Path, options: OpenOptions) -> Result<File, DiskError> {
        let handle = FileHandle::open(path, options).await;
        Ok(File {
            handle: handle.map_err(|error| failure(path, "open", error))?,
            path: path.to_path_buf(),
            direct: options.direct,
        })
    }

    fn check(&self, position: u64, len: usize, memory: *const u8) {
        if self.direct {
            let block = BLOCK_BYTES as u64;
            assert_eq!(position % block, 0, "direct I/O at position {position}");
            assert_eq!(len % BLOCK_BYTES, 0, "direct I/O of {len} bytes");
            assert_eq!(
                memory.align_offset(BLOCK_BYTES),
                0,
                "direct I/O from unaligned memory"
            );
        }
    }

    /// Reads exactly `len` bytes at `position`.
    ///
    /// # Errors
    /// [`DiskError::Short`] if the file ends before.
    pub async fn read_at(&self, position: u64, len: usize) -> Result<Buf, DiskError> {
        self.read_into(BufMut::with_capacity(len), position, len)
            .await
    }

    async fn read_into(&self, room: BufMut, position: u64, len: usize) -> Result<Buf, DiskError> {
        let (buf, got) = self.fill(room, position, len).await?;
        if got < len {
            return Err(DiskError::Short {
                path: self.path.clone(),
                position,
                wanted: len,
                got,
            });
        }
        Ok(buf)
    }

    /// Reads up to `len` bytes at `position`. Returns fewer only at the end of the file.
    ///
    /// # Errors
    /// [`DiskError::Io`].
    pub async fn read_up_to(&self, position: u64, len: usize) -> Result<(Buf, usize), DiskError> {
        self.fill(BufMut::with_capacity(len), position, len).await
    }

    async fn fill(
        &self,
        mut buf: BufMut,
        position: u64,
        len: usize,
    ) -> Result<(Buf, usize), DiskError> {
        let mut filled = 0;
        while filled < len {
            let want = (len - filled).min(READ_PIECE_BYTES);
            let start = buf.spare_mut().as_mut_ptr();
            self.check(position + filled as u64, want, start);
            let at = position + filled as u64;
            let (result, back) = self.handle.read_piece(at, want, buf).await;
            buf = back;
            match result {
                Ok(0) => break,
                Ok(count) => {
                    buf.advance(count);
                    filled += count;
                    // A direct read that is not a whole number of blocks has reached the end of the
                    // file.
                    if self.direct && count % BLOCK_BYTES != 0 {
                        break;
                    }
                }
                Err(error) if again(&error) => {}
                Err(error) => return Err(failure(&self.path, "read", error)),
            }
        }
        Ok((buf.freeze(), filled))
    }

    /// Writes all of `bytes` at `position`. They are durable on return only if the file was opened
    /// with `dsync`.
    ///
    /// # Errors
    /// [`DiskError`]. Any part of the bytes may have been written.
    pub async fn write_at(&self, position: u64, bytes: &Buf) -> Result<(), DiskError> {
        let mut written = 0;
        while written < bytes.len() {
            let rest = bytes.slice(written..bytes.len());
            let at = position + written as u64;
            self.check(at, rest.len(), rest.as_ptr());
            match self.handle.write_piece(at, rest).await {
                Ok(0) => {
                    let error = io::Error::from_raw_os_error(libc::EIO);
                    return Err(failure(&self.path, "write", error));
                }
                Ok(count) => written += count,
                Err(error) if again(&error) => {}
                Err(error) => return Err(failure(&self.path, "write", error)),
            }
        }
        Ok(())
    }

    /// Writes all of `bytes` at `position`, and makes everything written so far durable. Normally
    /// this is a single call to the kernel.
    ///
    /// # Errors
    /// As [`File::write_at`] and [`File::datasync`].
    pub async fn write_synced(&self, position: u64, bytes: &Buf) -> Result<(), DiskError> {
        self.check(position, bytes.len(), bytes.as_ptr());
        let (written, synced) = self.handle.write_and_sync(position, bytes.clone()).await;
        let written = match written {
            Ok(count) if count == bytes.len() => {
                return synced.map_err(|error| failure(&self.path, "fdatasync", error));
            }
            Ok(count) => count,
            Err(error) if again(&error) => 0,
            Err(error) => return Err(failure(&self.path, "write", error)),
        };
        // The write was incomplete. If a sync has run and failed, the next one would hide that.
        if let Err(error) = synced
            && error.raw_os_error() != Some(libc::ECANCELED)
        {
            return Err(failure(&self.path, "fdatasync", error));
        }
        let rest = bytes.slice(written..bytes.len());
        self.write_at(position + written as u64, &rest).await?;
        self.datasync().await
    }

    /// Makes everything written so far durable (`fdatasync`).
    ///
    /// # Errors
    /// [`DiskError`]. Never retry: the kernel may have discarded what it could not write.
    pub async fn datasync(&self) -> Result<(), DiskError> {
        let synced = match &self.handle {
            FileHandle::Real(file) => real::datasync(file).await,
            FileHandle::Sim(file) => file.datasync().await,
        };
        synced.map_err(|error| failure(&self.path, "fdatasync", error))
    }

    /// Reserves space for the first `len` bytes, and makes the file that long.
    ///
    /// # Errors
    /// [`DiskError::NoSpace`] if there is not enough.
    pub async fn allocate(&self, len: u64) -> Result<(), DiskError> {
        let allocated = match &self.handle {
            FileHandle::Real(file) => real::allocate(file, len).await,
            FileHandle::Sim(file) => file.allocate(len).await,
        };
        allocated.map_err(|error| failure(&self.path, "fallocate", error))
    }

    /// The length of the file in bytes.
    ///
    /// # Errors
    /// [`DiskError::Io`].
    pub fn len(&self) -> Result<u64, DiskError> {
        let len = match &self.handle {
            FileHandle::Real(file) => real::len(file),
            FileHandle::Sim(file) => file.len(),
        };
        len.map_err(|error| failure(&self.path, "fstat", error))
    }

    /// How many names the file has.
    ///
    /// # Errors
    /// As [`File::len`].
    pub fn links(&self) -> Result<u64, DiskError> {
        match &self.handle {
            FileHandle::Real(file) => {
                real::links(file).map_err(|error| failure(&self.path, "fstat", error))
            }
            FileHandle::Sim(_) => Ok(1),
        }
    }

    /// Whether the file is empty.
    ///
    /// # Errors
    /// As [`File::len`].
    pub fn is_empty(&self) -> Result<bool, DiskError> {
        Ok(self.len()? == 0)
    }

    /// As [`File::set_len`], without blocking the core. Freeing blocks can take milliseconds.
    ///
    /// # Errors
    /// [`DiskError`].
    pub async fn resize(&self, len: u64) -> Result<(), DiskError> {
        match &self.handle {
            FileHandle::Real(_) if self.len()? == len => Ok(()),
            FileHandle::Real(file) => {
                let resized = real::resize(file, len).await;
                resized.map_err(|error| failure(&self.path, "ftruncate", error))
            }
            FileHandle::Sim(_) => self.set_len(len),
        }
    }

    /// Truncates or extends the file to `len` bytes. Blocks.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn set_len(&self, len: u64) -> Result<(), DiskError> {
        let cut = match &self.handle {
            FileHandle::Real(file) => real::set_len(file, len),
            FileHandle::Sim(file) => file.set_len(len),
        };
        cut.map_err(|error| failure(&self.path, "ftruncate", error))
    }
}

/// Removes a file. This is durable only after [`sync_dir`].
///
/// # Errors
/// [`DiskError`].
pub async fn remove_file(path: &Path) -> Result<(), DiskError> {
    let removed = async {
        if let Some(world) = world::current() {
            return simulated::remove_file(world, path).await;
        }
        real::remove_file(path).await
    };
    let removed = removed.await;
    removed.map_err(|error| failure(path, "unlink", error))
}

/// Renames a file, and replaces an existing file of the new name. This is durable only after
/// [`sync_dir`].
///
/// # Errors
/// [`DiskError`].
pub async fn rename(from: &Path, to: &Path) -> Result<(), DiskError> {
    let renamed = async {
        if let Some(world) = world::current() {
            return simulated::rename(world, from, to).await;
        }
        real::rename(from, to).await
    };
    let renamed = renamed.await;
    renamed.map_err(|error| failure(from, "rename", error))
}

/// Makes the entries of a directory durable.
///
/// # Errors
/// [`DiskError`].
pub async fn sync_dir(path: &Path) -> Result<(), DiskError> {
    let synced = async {
        if let Some(world) = world::current() {
            return simulated::sync_dir(world, path).await;
        }
        real::sync_dir(path).await
    };
    let synced = synced.await;
    synced.map_err(|error| failure(path, "fsync", error))
}

/// Creates a directory and its parents. This is durable only after [`sync_dir`] of the parent.
/// Blocks, so use it only at a start.
///
/// # Errors
/// [`DiskError`].
pub fn create_dir_all(path: &Path) -> Result<(), DiskError> {
    if let Some(world) = world::current() {
        let made = simulated::create_dir_all(&world, path);
        return made.map_err(|error| failure(path, "mkdir", error));
    }
    let made = std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path);
    made.map_err(|error| failure(path, "mkdir", error))
}

/// Creates a directory and its parents durably. Without a durable entry in its parent, a directory
/// may disappear with all its synced files. Syncs the parents even if they exist, because the
/// process that created them may have died before its sync.
///
/// # Errors
/// [`DiskError`].
pub async fn make_dir_all(path: &Path) -> Result<(), DiskError> {
    create_dir_all(path)?;
    let above = path.ancestors().skip(1);
    for (steps, directory) in above.enumerate() {
        let is_here = directory.as_os_str().is_empty();
        let directory = if is_here { Path::new(".") } else { directory };
        let synced = sync_dir(directory).await;
        match synced {
            // Ignore parents that this process may not open or that cannot be synced. This process
            // did not create them.
            Err(DiskError::Io { error, .. })
                if steps > 0 && error.raw_os_error() != Some(libc::EIO) => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// The names in a directory, sorted. Blocks, so use it only at a start.
///
/// # Errors
/// [`DiskError`].
pub fn list(path: &Path) -> Result<Vec<String>, DiskError> {
    if let Some(world) = world::current() {
        let names = simulated::list(&world, path);
        return names.map_err(|error| failure(path, "readdir", error));
    }
    real::list(path).map_err(|error| failure(path, "readdir", error))
}

/// Whether the path exists. Blocks for one `stat` call.
pub fn exists(path: &Path) -> bool {
    if let Some(world) = world::current() {
        return simulated::exists(&world, path);
    }
    path.exists()
}

/// Reads a whole small file.
///
/// # Errors
/// [`DiskError`].
pub async fn read_file(path: &Path) -> Result<Vec<u8>, DiskError> {
    Ok(read_whole(path).await?.to_vec())
}

/// Reads a whole file into one buffer.
///
/// # Errors
/// [`DiskError`].
pub async fn read_whole(path: &Path) -> Result<Buf, DiskError> {
    let file = File::open(path, OpenOptions::default()).await?;
    let len = usize::try_from(file.len()?).expect("a file fits memory");
    file.read_at(0, len).await
}

/// Replaces a small file. The new content is durable on return. After a crash, the file has either
/// the old or the new content.
///
/// # Errors
/// [`DiskError`].
pub async fn replace_file(path: &Path, bytes: Vec<u8>) -> Result<(), DiskError> {
    let new = path.with_extension("new");
    let file = File::open(
        &new,
        OpenOptions {
            write: true,
            create: true,
            ..OpenOptions::default()
        },
    )
    .await?;
    file.resize(0).await?;
    file.write_at(0, &Buf::from(bytes)).await?;
    file.datasync().await?;
    rename(&new, path).await?;
    sync_dir(path.parent().unwrap_or(Path::new("."))).await
}

/// The bytes that an ordinary user can still write to the file system of `path`.
///
/// # Errors
/// [`DiskError`].
pub fn free_bytes(path: &Path) -> Result<u64, DiskError> {
    space(path).map(|(_, free)| free)
}

/// Whether a disk is gone or fails. After errors, a file system may also turn read-only.
pub fn is_of_device(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EIO | libc::EUCLEAN | libc::EROFS | libc::ENXIO | libc::ENODEV)
    )
}

/// The size of the file system of `path`, and the bytes that an ordinary user can still write to
/// it.
///
/// # Errors
/// [`DiskError`].
pub fn space(path: &Path) -> Result<(u64, u64), DiskError> {
    if let Some(world) = world::current() {
        let space = simulated::space(&world, path);
        return space.map_err(|error| failure(path, "statvfs", error));
    }
    real::space(path).map_err(|error| failure(path, "statvfs", error))
}

#[cfg(test)]
mod tests;
