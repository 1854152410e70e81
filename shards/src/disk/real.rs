//! File operations of the kernel, through the core's own ring. On the epoll backend, each goes to
//! `threaded` instead.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use io_uring::{opcode, squeue, types};

use super::{OpenOptions, threaded};
use crate::buffer::{Buf, BufMut};
use crate::file_threads::FileThreads;
use crate::uring::Uring;

const HERE: types::Fd = types::Fd(libc::AT_FDCWD);
/// The permissions of a new file. Records and the secrets of links are for the node's user only.
const MODE: u32 = 0o600;

/// An open file. The jobs of `threaded` share it.
pub(super) type RealFile = Arc<File>;

fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes())
        .map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))
}

async fn uring() -> io::Result<Rc<Uring>> {
    let no_ring = |error| io::Error::other(format!("io_uring_setup: {error}"));
    Uring::current().await.map_err(no_ring)
}

/// Runs an operation that points to no memory. A worker of the kernel may look its descriptor up
/// later, so the file stays open: after a cancelled task, the number could name another file.
///
/// # Safety
/// `entry` points to nothing.
async unsafe fn run_on(file: &RealFile, entry: squeue::Entry) -> io::Result<()> {
    // SAFETY: the caller's promise.
    let (result, _) = unsafe { uring().await?.run(entry, Arc::clone(file)).await };
    result.map(drop)
}

fn fd(file: &RealFile) -> types::Fd {
    types::Fd(file.as_raw_fd())
}

pub(super) async fn open(path: &Path, options: OpenOptions) -> io::Result<RealFile> {
    let mut flags = libc::O_CLOEXEC;
    flags |= if options.write {
        libc::O_RDWR
    } else {
        libc::O_RDONLY
    };
    flags |= if options.create || options.create_new {
        libc::O_CREAT
    } else {
        0
    };
    flags |= if options.create_new { libc::O_EXCL } else { 0 };
    flags |= if options.direct { libc::O_DIRECT } else { 0 };
    flags |= if options.dsync { libc::O_DSYNC } else { 0 };
    if FileThreads::are_used() {
        return threaded::open(path, flags, MODE).await.map(Arc::new);
    }
    let name = c_path(path)?;
    let entry = opcode::OpenAt::new(HERE, name.as_ptr())
        .flags(flags)
        .mode(MODE)
        .build();
    // SAFETY: the entry points into the CString's heap memory, which the ring keeps.
    let (opened, _) = unsafe { uring().await?.run(entry, name).await };
    let opened = RawFd::try_from(opened?).expect("descriptors are small");
    // SAFETY: the kernel just gave us this descriptor, and nobody else knows it.
    Ok(Arc::new(unsafe { File::from_raw_fd(opened) }))
}

/// Reads up to `want` bytes into the free space of `buf`, which must have that much.
pub(super) async fn read(
    file: &RealFile,
    position: u64,
    want: usize,
    mut buf: BufMut,
) -> (io::Result<usize>, BufMut) {
    if FileThreads::are_used() {
        return threaded::read(file, position, want, buf).await;
    }
    let start = buf.spare_mut().as_mut_ptr();
    let len = u32::try_from(want).expect("a piece");
    let entry = opcode::Read::new(fd(file), start, len)
        .offset(position)
        .build();
    let ring = match uring().await {
        Ok(ring) => ring,
        Err(error) => return (Err(error), buf),
    };
    // SAFETY: the entry points into the buffer's memory, which the ring keeps with it.
    unsafe { ring.run(entry, buf).await }
}

pub(super) async fn write(file: &RealFile, position: u64, bytes: Buf) -> io::Result<usize> {
    if FileThreads::are_used() {
        return threaded::write(file, position, bytes).await;
    }
    let len = u32::try_from(bytes.len()).expect("a write is below 4 GiB");
    let entry = opcode::Write::new(fd(file), bytes.as_ptr(), len)
        .offset(position)
        .build();
    // SAFETY: the entry points into the shared memory, which the ring keeps with the Buf.
    let (result, _) = unsafe { uring().await?.run(entry, bytes).await };
    result
}

pub(super) async fn write_vectored(
    file: &RealFile,
    position: u64,
    pieces: Vec<Buf>,
) -> io::Result<usize> {
    if FileThreads::are_used() {
        return threaded::write_vectored(file, position, pieces).await;
    }
    let vectors = threaded::vectors(&pieces);
    let count = u32::try_from(vectors.len()).expect("the caller limits them");
    let entry = opcode::Writev::new(fd(file), vectors.as_ptr(), count)
        .offset(position)
        .build();
    // SAFETY: the entry points to the vectors' heap memory, and those into the pieces. The ring
    // keeps both.
    let (result, _) = unsafe { uring().await?.run(entry, (vectors, pieces)).await };
    result
}

/// Writes, and syncs with the same call if everything was written. Returns both results.
pub(super) async fn write_and_sync(
    file: &RealFile,
    position: u64,
    bytes: Buf,
) -> (io::Result<usize>, io::Result<()>) {
    if FileThreads::are_used() {
        return threaded::write_and_sync(file, position, bytes).await;
    }
    let len = u32::try_from(bytes.len()).expect("a write is below 4 GiB");
    let write = opcode::Write::new(fd(file), bytes.as_ptr(), len)
        .offset(position)
        .build();
    let sync = opcode::Fsync::new(fd(file))
        .flags(types::FsyncFlags::DATASYNC)
        .build();
    let ring = match uring().await {
        Ok(ring) => ring,
        Err(error) => return (Err(error), Ok(())),
    };
    let bytes = Box::new(bytes);
    let file = Box::new(Arc::clone(file));
    // SAFETY: the write points into the shared memory, which the ring keeps alive with the `Buf`.
    // The sync points to no memory.
    let (written, synced) = unsafe { ring.run_linked((write, bytes), (sync, file)).await };
    (written, synced.map(drop))
}

pub(super) async fn datasync(file: &RealFile) -> io::Result<()> {
    if FileThreads::are_used() {
        return threaded::datasync(file).await;
    }
    let entry = opcode::Fsync::new(fd(file))
        .flags(types::FsyncFlags::DATASYNC)
        .build();
    // SAFETY: the entry points to nothing.
    unsafe { run_on(file, entry).await }
}

pub(super) async fn sync_dir(path: &Path) -> io::Result<()> {
    let directory = open(path, OpenOptions::default()).await?;
    if FileThreads::are_used() {
        return threaded::sync(&directory).await;
    }
    let entry = opcode::Fsync::new(fd(&directory)).build();
    // SAFETY: the entry points to nothing.
    unsafe { run_on(&directory, entry).await }
}

pub(super) async fn allocate(file: &RealFile, len: u64) -> io::Result<()> {
    if FileThreads::are_used() {
        return threaded::allocate(file, len).await;
    }
    let entry = opcode::Fallocate::new(fd(file), len).build();
    // SAFETY: the entry points to nothing.
    unsafe { run_on(file, entry).await }
}

pub(super) fn len(file: &RealFile) -> io::Result<u64> {
    Ok(u64::try_from(stat(file)?.st_size).unwrap_or(0))
}

#[allow(clippy::useless_conversion, reason = "32 bits on some architectures")]
pub(super) fn links(file: &RealFile) -> io::Result<u64> {
    Ok(u64::from(stat(file)?.st_nlink))
}

fn stat(file: &RealFile) -> io::Result<libc::stat> {
    // `fstat` of an open file does not access the disk.
    let mut stat = std::mem::MaybeUninit::<libc::stat>::uninit();
    // SAFETY: the descriptor is open and `stat` is room for the answer.
    if unsafe { libc::fstat(file.as_raw_fd(), stat.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: fstat succeeded, so it is filled.
    Ok(unsafe { stat.assume_init() })
}

pub(super) async fn resize(file: &RealFile, len: u64) -> io::Result<()> {
    if FileThreads::are_used() {
        return threaded::resize(file, len).await;
    }
    let entry = opcode::Ftruncate::new(fd(file), len).build();
    // SAFETY: the entry points to nothing.
    match unsafe { run_on(file, entry).await } {
        // Rings know this operation from Linux 6.9 on.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
            let shared = Arc::clone(file);
            let moved_off = crate::off_core::off_core(move || set_len(&shared, len)).await;
            moved_off.unwrap_or_else(|_| set_len(file, len))
        }
        result => result,
    }
}

pub(super) fn set_len(file: &RealFile, len: u64) -> io::Result<()> {
    let len = libc::off_t::try_from(len).expect("file sizes fit off_t");
    // SAFETY: plain call on an open descriptor.
    if unsafe { libc::ftruncate(file.as_raw_fd(), len) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

pub(super) async fn remove_file(path: &Path) -> io::Result<()> {
    if FileThreads::are_used() {
        return threaded::remove_file(path).await;
    }
    let name = c_path(path)?;
    let entry = opcode::UnlinkAt::new(HERE, name.as_ptr()).build();
    // SAFETY: the entry points into the CString's heap memory, which the ring keeps.
    let (result, _) = unsafe { uring().await?.run(entry, name).await };
    result.map(drop)
}

pub(super) async fn rename(from: &Path, to: &Path) -> io::Result<()> {
    if FileThreads::are_used() {
        return threaded::rename(from, to).await;
    }
    let names = (c_path(from)?, c_path(to)?);
    let entry = opcode::RenameAt::new(HERE, names.0.as_ptr(), HERE, names.1.as_ptr()).build();
    // SAFETY: the entry points into the CStrings' heap memory, which the ring keeps.
    let (result, _) = unsafe { uring().await?.run(entry, names).await };
    result.map(drop)
}

pub(super) fn list(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(path)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

pub(super) fn space(path: &Path) -> io::Result<(u64, u64)> {
    let name = c_path(path)?;
    let mut stat = std::mem::MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: `name` is a C string and `stat` is room for the answer.
    if unsafe { libc::statvfs(name.as_ptr(), stat.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: statvfs succeeded, so it is filled.
    let stat = unsafe { stat.assume_init() };
    // A full XFS counts its free blocks below zero.
    let free = Some(stat.f_bavail).filter(|free| *free <= stat.f_blocks);
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    Ok((bytes(stat.f_blocks), free.map_or(0, bytes)))
}
