//! Finds out what the machine allows.

use std::io;
use std::path::Path;

use io_uring::{IoUring, Probe, opcode};

/// Why `io_uring` is not available.
#[derive(Debug, thiserror::Error)]
pub enum UringRefused {
    /// The kernel or a seccomp profile forbids it.
    #[error(
        "io_uring is forbidden here ({0}): allow the io_uring system calls in the container's seccomp profile, or set kernel.io_uring_disabled=0"
    )]
    Forbidden(io::Error),
    /// The kernel does not support it. Podman's default profile gives the same error.
    #[error(
        "a seccomp profile hides io_uring, or this kernel has no io_uring ({0}): allow it in the container's profile, or run Linux 5.14 or later"
    )]
    Missing(io::Error),
    /// The process may not lock enough memory for the rings.
    #[error(
        "too little locked memory for io_uring ({0}; memlock limit {1} bytes): raise it with `ulimit -l unlimited` or LimitMEMLOCK=infinity, or serve with fewer cores (node.cores)"
    )]
    Memlock(io::Error, u64),
    /// Another error.
    #[error("io_uring can't be set up: {0}")]
    Other(io::Error),
}

/// Tries each system call of `io_uring` on a small ring, because a filter may refuse any of them.
///
/// # Errors
/// [`UringRefused`], with the remedy.
pub fn io_uring() -> Result<(), UringRefused> {
    let ring = IoUring::new(8)?;
    let mut operations = Probe::new();
    ring.submitter().register_probe(&mut operations)?;
    ring.submit()?;
    // The newest operation that files need.
    if !operations.is_supported(opcode::UnlinkAt::CODE) {
        return Err(io::Error::from_raw_os_error(libc::ENOSYS).into());
    }
    Ok(())
}

impl From<io::Error> for UringRefused {
    fn from(error: io::Error) -> UringRefused {
        match error.raw_os_error() {
            Some(libc::EPERM | libc::EACCES) => UringRefused::Forbidden(error),
            Some(libc::ENOSYS) => UringRefused::Missing(error),
            Some(libc::ENOMEM) => UringRefused::Memlock(error, memlock_bytes()),
            _ => UringRefused::Other(error),
        }
    }
}

fn limits(resource: libc::__rlimit_resource_t) -> libc::rlimit {
    let mut limits = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `limits` is valid to write to. It stays as it is if the call fails.
    unsafe { libc::getrlimit(resource, &raw mut limits) };
    limits
}

fn limit(resource: libc::__rlimit_resource_t) -> u64 {
    limits(resource).rlim_cur
}

/// The bytes that this process may lock in memory; `u64::MAX` for no limit.
pub fn memlock_bytes() -> u64 {
    limit(libc::RLIMIT_MEMLOCK)
}

/// The largest file that this process may write; `u64::MAX` for no limit.
pub fn file_bytes_max() -> u64 {
    limit(libc::RLIMIT_FSIZE)
}

/// The number of file descriptors that this process may have open.
pub fn open_files() -> u64 {
    limit(libc::RLIMIT_NOFILE)
}

/// Raises the limit of open file descriptors as far as this process may. Returns the new limit.
pub fn raise_open_files() -> u64 {
    let mut wanted = limits(libc::RLIMIT_NOFILE);
    wanted.rlim_cur = wanted.rlim_max;
    // SAFETY: `wanted` is valid to read. If the call fails, the old limit holds, which is returned.
    unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const wanted) };
    open_files()
}

/// The CPU time that the calling thread has used.
pub fn thread_cpu_time() -> std::time::Duration {
    time_of(libc::CLOCK_THREAD_CPUTIME_ID)
}

/// The same, as counted by the kernel's timer ticks, which are up to 10 ms apart. It includes the
/// kernel's work for the thread.
pub(crate) fn thread_tick_time() -> std::time::Duration {
    // `MAKE_THREAD_CPUCLOCK(0, CPUCLOCK_PROF)` of Linux.
    time_of((!0 << 3) | 4)
}

fn time_of(clock: libc::clockid_t) -> std::time::Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid to write to. It stays zero if the call fails.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    std::time::Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// The size of a page of memory. Kernels for ARM and POWER may have 16 or 64 KiB.
pub(crate) fn page_bytes() -> usize {
    // SAFETY: the call takes no pointer.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("Linux tells each process its page size")
}

/// The version of the kernel, as `uname -r` prints it.
pub fn kernel_release() -> String {
    std::fs::read_to_string("/proc/sys/kernel/osrelease")
        .map_or_else(|_| "unknown".to_owned(), |text| text.trim().to_owned())
}

/// The type of the file system of `path`.
///
/// # Errors
/// The kernel's error.
pub fn file_system(path: &Path) -> io::Result<String> {
    use std::os::unix::ffi::OsStrExt;
    let name = std::ffi::CString::new(path.as_os_str().as_bytes())?;
    let mut stat = std::mem::MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: `name` is a C string and `stat` is room for the answer.
    if unsafe { libc::statfs(name.as_ptr(), stat.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: statfs succeeded, so it is filled.
    let magic = unsafe { stat.assume_init() }.f_type;
    Ok(match magic {
        0xEF53 => "ext4".to_owned(),
        0x5846_5342 => "xfs".to_owned(),
        0x9123_683E => "btrfs".to_owned(),
        0x0102_1994 => "tmpfs".to_owned(),
        0x794C_7630 => "overlayfs".to_owned(),
        0x6969 => "nfs".to_owned(),
        0x2FC1_2FC1 => "zfs".to_owned(),
        other => format!("type {other:#x}"),
    })
}
