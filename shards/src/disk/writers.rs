//! Finds files that an earlier process may still write.
//!
//! A direct write on the ring outlives its process, and so outlives the lock of the directory. All
//! other operations run on a thread of the process, which keeps that lock until they end.
//!
//! The kernel keeps a file open until its last write has ended. Two things show that:
//!
//! * The kernel refuses a read lease on the file. This needs no help from the writer, so it also
//!   finds a process of an older release. But only the file's owner may ask, and not everywhere.
//! * A lock of the open file (`F_OFD_SETLK`) is still there. Each direct writer takes one.

use std::fs::{File, OpenOptions};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::{DiskError, failure};
use crate::sim::{disk as simulated, world};

/// From `asm-generic/fcntl.h`. The crate `libc` lacks it.
const F_SETSIG: libc::c_int = 10;
/// No file is that long. On SMB, a lock on real bytes would refuse writes to them.
const MARKED_BYTE: libc::off_t = libc::off_t::MAX - 1;
/// NFS, CIFS and SMB2. They also refuse a lease if their server has not delegated the file.
const REMOTE_FILE_SYSTEMS: [i128; 3] = [0x6969, 0xFF53_4D42, 0xFE53_4D42];

/// Whether a direct write may still reach the file. This process must not have it open for
/// writing. Blocks, so use it only at a start.
///
/// # Errors
/// [`DiskError`] if the file can't be opened.
pub fn has_writer(path: &Path) -> Result<bool, DiskError> {
    if let Some(world) = world::current() {
        return Ok(simulated::has_late_write(&world, path));
    }
    // Without the flag, opening a named pipe would wait.
    let mut options = OpenOptions::new();
    let opened = options.read(true).custom_flags(libc::O_NONBLOCK).open(path);
    let file = opened.map_err(|error| failure(path, "open", error))?;
    Ok(is_marked(&file) || refuses_lease(&file))
}

/// Marks a file that was opened for direct writes, until the kernel closes it.
pub(super) fn mark(file: &File) {
    // If the file system has no such locks, the lease remains.
    drop(lock_last_byte(file, libc::F_OFD_SETLK, libc::F_RDLCK));
}

fn is_marked(file: &File) -> bool {
    let found = lock_last_byte(file, libc::F_OFD_GETLK, libc::F_WRLCK);
    found.is_ok_and(|(kind, start)| kind != libc::F_UNLCK && start == MARKED_BYTE)
}

/// Takes or looks for a lock, without waiting. Returns the kind and the start of the lock.
fn lock_last_byte(
    file: &File,
    command: libc::c_int,
    kind: libc::c_int,
) -> io::Result<(libc::c_int, libc::off_t)> {
    let mut lock = libc::flock {
        l_type: kind.try_into().expect("a small constant"),
        l_whence: 0,
        l_start: MARKED_BYTE,
        l_len: 1,
        l_pid: 0,
    };
    // SAFETY: the descriptor is open, and both commands take a pointer to such a struct.
    if unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok((lock.l_type.into(), lock.l_start))
}

fn refuses_lease(file: &File) -> bool {
    let control = |command: libc::c_int, argument: libc::c_int| {
        // SAFETY: plain call on an open descriptor. The commands below take a number.
        match unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // Whoever opens the file during the lease causes a signal. The usual one would end the process.
    let leased =
        control(F_SETSIG, libc::SIGURG).and_then(|()| control(libc::F_SETLEASE, libc::F_RDLCK));
    match leased {
        Ok(()) => {
            drop(control(libc::F_SETLEASE, libc::F_UNLCK));
            false
        }
        Err(error) => error.kind() == io::ErrorKind::WouldBlock && !is_remote(file),
    }
}

fn is_remote(file: &File) -> bool {
    let mut stat = MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: the descriptor is open and `stat` is room for the answer.
    if unsafe { libc::fstatfs(file.as_raw_fd(), stat.as_mut_ptr()) } != 0 {
        return false;
    }
    // SAFETY: fstatfs succeeded, so it is filled.
    let stat = unsafe { stat.assume_init() };
    REMOTE_FILE_SYSTEMS.contains(&i128::from(stat.f_type))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::{disk, run_alone};

    /// A child of another test may have the descriptor for a moment.
    fn assert_released(path: &Path) {
        let end = Instant::now() + Duration::from_secs(10);
        while has_writer(path).unwrap() {
            assert!(Instant::now() < end, "the file still has a writer");
        }
    }

    #[test]
    fn a_writer_without_a_mark_is_found_and_a_reader_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let writer = File::create(&path).unwrap();
        let _reader = File::open(&path).unwrap();
        assert!(has_writer(&path).unwrap());
        drop(writer);
        assert_released(&path);
        assert!(!has_writer(directory.path()).unwrap());
    }

    #[test]
    fn a_direct_writer_is_found_without_a_lease() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        let options = disk::OpenOptions {
            write: true,
            create: true,
            direct: true,
            ..disk::OpenOptions::default()
        };
        let writer = run_alone(disk::File::open(&path, options))
            .unwrap()
            .unwrap();
        assert!(is_marked(&File::open(&path).unwrap()));
        drop(writer);
        assert_released(&path);
    }
}
