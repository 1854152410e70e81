//! Ensures that only one process uses a data directory.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::sim::{disk as simulated, world};

/// A killed holder gets five seconds to free its memory and its lock.
const EXIT_LOOKS_MAX: u32 = 500;
const EXIT_LOOK_EVERY: std::time::Duration = std::time::Duration::from_millis(10);

/// A random UUID that the kernel draws at each boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// A locked directory. The lock ends when this is dropped or the process ends, for whatever reason.
/// A direct write may last longer: see `disk::has_writer`.
#[derive(Debug)]
pub struct DirLock {
    held: LockHandle,
}

/// The lock, real or simulated.
#[derive(Debug)]
enum LockHandle {
    Real { file: File },
    Sim { lock: simulated::SimLock },
}

/// Why a directory could not be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error("{path} is in use by process {holder}")]
    Held {
        /// The directory.
        path: PathBuf,
        /// The process id of the holder, or `unknown`.
        holder: String,
    },
    /// The lock file can't be created or locked.
    #[error("{path} can't be locked: {error}")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
}

impl DirLock {
    /// The name of the lock file. It contains the process id of the holder.
    pub const FILE_NAME: &str = "lock";

    /// Locks an existing directory.
    ///
    /// # Errors
    /// [`LockError`]. No new files are left behind.
    pub fn acquire(directory: &Path) -> Result<DirLock, LockError> {
        let failed = |error| LockError::Io {
            path: directory.to_path_buf(),
            error,
        };
        if let Some(world) = world::current() {
            let locked = simulated::lock(&world, directory, DirLock::FILE_NAME).map_err(failed)?;
            return match locked {
                Ok(lock) => Ok(DirLock {
                    held: LockHandle::Sim { lock },
                }),
                Err(life) => Err(LockError::Held {
                    path: directory.to_path_buf(),
                    holder: life.to_string(),
                }),
            };
        }
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .mode(0o600)
            .truncate(false)
            .open(directory.join(DirLock::FILE_NAME))
            .map_err(failed)?;
        flock(&mut file, libc::LOCK_EX, directory)?;
        // The id only improves an error message, and a full XFS refuses even this write.
        let named = file
            .set_len(0)
            .and_then(|()| write!(file, "{}", std::process::id()));
        match named {
            Err(error) if !is_full(&error) => return Err(failed(error)),
            _ => {}
        }
        Ok(DirLock {
            held: LockHandle::Real { file },
        })
    }

    /// Identifies the lock file and this boot of the machine. So each earlier process that held a
    /// lock with the same identity has ended, and a copy of the directory has another identity.
    /// `None` if the system does not name its boot.
    pub fn identity(&self) -> Option<u128> {
        let (place, file) = match &self.held {
            LockHandle::Sim { lock } => lock.identity(),
            LockHandle::Real { file } => {
                let boot = std::fs::read_to_string(BOOT_ID).ok()?.replace('-', "");
                let half = |digits| u64::from_str_radix(boot.get(digits)?, 16).ok();
                let facts = file.metadata().ok()?;
                (half(0..16)? ^ half(16..32)? ^ facts.dev(), facts.ino())
            }
        };
        Some((u128::from(place) << 64) | u128::from(file))
    }

    /// Locks an existing directory for reading. If the lock file is read-only, the lock works but
    /// does not contain this process id. `None` if nobody can hold a lock, because the file does
    /// not exist and the file system is read-only.
    ///
    /// # Errors
    /// [`LockError`]. No new files are left behind.
    pub fn acquire_to_look(directory: &Path) -> Result<Option<DirLock>, LockError> {
        match DirLock::acquire(directory) {
            Err(LockError::Io { error, .. }) => lock_as_reader(directory, error),
            locked => locked.map(Some),
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

/// Locks a lock file that can't be written; `refused` is the error of the attempt. The lock is
/// shared: on network file systems an exclusive lock needs a writable descriptor, and readers do
/// not disturb each other.
fn lock_as_reader(directory: &Path, refused: io::Error) -> Result<Option<DirLock>, LockError> {
    let mut file = match File::open(directory.join(DirLock::FILE_NAME)) {
        Ok(file) => file,
        Err(error)
            if error.kind() == io::ErrorKind::NotFound
                && refused.kind() == io::ErrorKind::ReadOnlyFilesystem =>
        {
            return Ok(None);
        }
        Err(_) => {
            return Err(LockError::Io {
                path: directory.to_path_buf(),
                error: refused,
            });
        }
    };
    flock(&mut file, libc::LOCK_SH, directory)?;
    Ok(Some(DirLock {
        held: LockHandle::Real { file },
    }))
}

/// Locks the open lock file of a directory. If it is already locked, the error names the holder.
fn flock(file: &mut File, how: libc::c_int, directory: &Path) -> Result<(), LockError> {
    let path = directory.to_path_buf();
    let mut holder = String::new();
    let mut known = false;
    for look in 0..EXIT_LOOKS_MAX {
        // SAFETY: plain call on an open descriptor.
        if unsafe { libc::flock(file.as_raw_fd(), how | libc::LOCK_NB) } == 0 {
            return io::Seek::rewind(file).map_err(|error| LockError::Io { path, error });
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::WouldBlock {
            return Err(LockError::Io { path, error });
        }
        known = file.read_to_string(&mut holder).is_ok() && !holder.trim().is_empty();
        let status = std::fs::read_to_string(format!("/proc/{}/status", holder.trim()));
        // A holder that is not there has just ended, or is in another container.
        if !known || !status.map_or(look == 0, |status| is_exiting(&status)) {
            break;
        }
        std::thread::sleep(EXIT_LOOK_EVERY);
    }
    let holder = if known {
        holder.trim().to_owned()
    } else {
        "unknown".to_owned()
    };
    Err(LockError::Held { path, holder })
}

/// Whether a process has got SIGKILL, or its main thread has ended. On a busy machine its threads
/// keep the lock a little longer.
fn is_exiting(status: &str) -> bool {
    let field = |name| {
        status
            .lines()
            .find_map(|line| Some(line.strip_prefix(name)?.trim()))
    };
    let pending = field("ShdPnd:").and_then(|bits| u64::from_str_radix(bits, 16).ok());
    pending.is_some_and(|bits| bits >> (libc::SIGKILL - 1) & 1 == 1)
        || field("State:").is_some_and(|state| state.starts_with('Z'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_lock_file_has_the_same_identity() {
        let [first, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let identity = |path: &Path| DirLock::acquire(path).unwrap().identity().unwrap();
        let before = identity(first.path());
        assert_eq!(identity(first.path()), before);
        assert_ne!(identity(copy.path()), before);
    }

    #[test]
    fn second_holder_is_refused_by_name_and_admitted_after() {
        // Proves that a directory has one holder, and that the refusal says who it is.
        let directory = tempfile::tempdir().unwrap();
        let first = DirLock::acquire(directory.path()).unwrap();
        let refused = DirLock::acquire(directory.path()).unwrap_err();
        assert!(
            refused
                .to_string()
                .contains(&format!("process {}", std::process::id()))
        );
        drop(first);
        DirLock::acquire(directory.path()).unwrap();
    }

    /// Calls `act` as an unprivileged user, who can read world-readable files and cannot override
    /// the lock file's mode.
    fn as_reader<T: Send>(act: impl FnOnce() -> T + Send) -> T {
        std::thread::scope(|scope| {
            let other = scope.spawn(|| {
                // SAFETY: a plain call that changes the file access of this thread only. It fails
                // for users other than root, who do not need it.
                unsafe { libc::setfsuid(65_534) };
                act()
            });
            other.join().unwrap()
        })
    }

    #[test]
    fn a_lock_that_can_only_be_read_is_held_all_the_same() {
        // Proves: a user who may not write the lock file is refused while the lock is held, and
        // afterwards locks out a broker. That user proceeds without a lock only if nobody can take
        // one.
        use std::fs::{Permissions, set_permissions};
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        let holder = DirLock::acquire(path).unwrap();
        let file = path.join(DirLock::FILE_NAME);
        set_permissions(&file, Permissions::from_mode(0o444)).unwrap();
        let look = || as_reader(|| DirLock::acquire_to_look(path));
        let refused = look().unwrap_err();
        assert!(
            matches!(&refused, LockError::Held { holder, .. }
            if *holder == std::process::id().to_string()),
            "{refused}"
        );
        drop(holder);
        let looking = look().unwrap();
        assert!(looking.is_some(), "free, and held now");
        let second = look().unwrap();
        assert!(second.is_some(), "two may look at once");
        set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        let owner = DirLock::acquire(path).unwrap_err();
        assert!(matches!(owner, LockError::Held { .. }), "{owner}");
        drop((looking, second));
        std::fs::remove_file(&file).unwrap();
        set_permissions(path, Permissions::from_mode(0o555)).unwrap();
        assert!(
            matches!(look(), Err(LockError::Io { .. })),
            "a broker can make the file"
        );
        let error = |code| io::Error::from_raw_os_error(code);
        assert!(matches!(lock_as_reader(path, error(libc::EROFS)), Ok(None)));
        assert!(matches!(
            lock_as_reader(path, error(libc::EACCES)),
            Err(LockError::Io { .. })
        ));
    }

    #[test]
    fn a_killed_process_is_exiting_before_it_gets_a_cpu() {
        for (state, pending, expected) in [
            ("S (sleeping)", "0000000000000000", false),
            ("T (stopped)", "0000000000004000", false),
            ("R (running)", "0000000000000100", true),
            ("Z (zombie)", "0000000000000000", true),
        ] {
            let status = format!("Name:\tstreambus\nState:\t{state}\nShdPnd:\t{pending}\n");
            assert_eq!(is_exiting(&status), expected, "{state}");
        }
    }
}
