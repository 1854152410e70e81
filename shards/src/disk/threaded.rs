//! File operations of the kernel on the epoll backend. Each is the blocking form of the operation
//! that `real` gives to the ring, made on a thread of `file_threads`.
//!
//! A job shares the descriptor of its file. Otherwise the file could be closed under a job whose
//! task was dropped, and the job would write to the next file that gets the same number.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use crate::buffer::{Buf, BufMut};
use crate::file_threads::FileThreads;

/// Makes a call on a file.
async fn on<T: Send + 'static>(
    file: &Arc<File>,
    call: impl FnOnce(&File) -> T + Send + 'static,
) -> T {
    let file = Arc::clone(file);
    FileThreads::run(move || call(&file)).await
}

pub(super) async fn open(path: &Path, flags: libc::c_int, mode: u32) -> io::Result<File> {
    let mut options = fs::OpenOptions::new();
    let writes = flags & libc::O_ACCMODE == libc::O_RDWR;
    options.read(true).write(writes);
    options.custom_flags(flags).mode(mode);
    let path = path.to_owned();
    FileThreads::run(move || options.open(path)).await
}

pub(super) async fn read(
    file: &Arc<File>,
    position: u64,
    want: usize,
    mut buf: BufMut,
) -> (io::Result<usize>, BufMut) {
    let read = move |file: &File| (file.read_at(&mut buf.spare_mut()[..want], position), buf);
    on(file, read).await
}

pub(super) async fn write(file: &Arc<File>, position: u64, bytes: Buf) -> io::Result<usize> {
    // The job returns the bytes, so that their memory goes to the pool of the core.
    let (written, _) = on(file, move |file| (file.write_at(&bytes, position), bytes)).await;
    written
}

/// The pieces as the kernel takes them. They are valid while the pieces live.
pub(super) fn vectors(pieces: &[Buf]) -> Vec<libc::iovec> {
    let vector = |piece: &Buf| libc::iovec {
        iov_base: piece.as_ptr().cast_mut().cast(),
        iov_len: piece.len(),
    };
    pieces.iter().map(vector).collect()
}

pub(super) async fn write_vectored(
    file: &Arc<File>,
    position: u64,
    pieces: Vec<Buf>,
) -> io::Result<usize> {
    let write = move |file: &File| {
        let vectors = vectors(&pieces);
        let count = libc::c_int::try_from(vectors.len()).expect("the caller limits them");
        let position = position.cast_signed();
        // SAFETY: the descriptor is open, and the kernel only reads the pieces, which live here.
        let written = unsafe { libc::pwritev(file.as_raw_fd(), vectors.as_ptr(), count, position) };
        let written = usize::try_from(written).map_err(|_| io::Error::last_os_error());
        (written, pieces)
    };
    on(file, write).await.0
}

pub(super) async fn resize(file: &Arc<File>, len: u64) -> io::Result<()> {
    on(file, move |file| file.set_len(len)).await
}

/// Writes, and syncs in the same job if everything was written. A sync that did not run returns
/// `ECANCELED`.
pub(super) async fn write_and_sync(
    file: &Arc<File>,
    position: u64,
    bytes: Buf,
) -> (io::Result<usize>, io::Result<()>) {
    let both = move |file: &File| {
        let written = file.write_at(&bytes, position);
        let synced = match written {
            Ok(count) if count == bytes.len() => file.sync_data(),
            _ => Err(io::Error::from_raw_os_error(libc::ECANCELED)),
        };
        (written, synced, bytes)
    };
    let (written, synced, _) = on(file, both).await;
    (written, synced)
}

pub(super) async fn datasync(file: &Arc<File>) -> io::Result<()> {
    on(file, File::sync_data).await
}

pub(super) async fn sync(file: &Arc<File>) -> io::Result<()> {
    on(file, File::sync_all).await
}

pub(super) async fn allocate(file: &Arc<File>, len: u64) -> io::Result<()> {
    let len = libc::off_t::try_from(len).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))?;
    let allocate = move |file: &File| {
        // SAFETY: plain call on an open descriptor.
        while unsafe { libc::fallocate(file.as_raw_fd(), 0, 0, len) } != 0 {
            let error = io::Error::last_os_error();
            // Some file systems stop for a signal, such as that of a profiler.
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }
        Ok(())
    };
    on(file, allocate).await
}

pub(super) async fn remove_file(path: &Path) -> io::Result<()> {
    let path = path.to_owned();
    FileThreads::run(move || fs::remove_file(path)).await
}

pub(super) async fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let from = from.to_owned();
    let to = to.to_owned();
    FileThreads::run(move || fs::rename(from, to)).await
}
