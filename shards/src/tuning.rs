//! Requests to the kernel and the allocator that only make a node faster.
//!
//! A machine may refuse each of them, and the node still works. The log says so once, because
//! nothing else would explain the lost speed.

use std::io;
use std::sync::atomic::{AtomicU8, Ordering};

/// One bit for each [`Tuning`] whose refusal was logged.
static LOGGED: AtomicU8 = AtomicU8::new(0);

/// A request that the machine may refuse.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tuning {
    Allocator,
    HugePages,
    Populate,
    Release,
    LocalMemory,
    ThreadCpus,
    RingWorkerCpus,
}

impl Tuning {
    /// Returns whether the request was granted. Logs the first refusal in this process.
    pub(crate) fn check(self, result: io::Result<()>) -> bool {
        let Err(error) = result else {
            return true;
        };
        let bit = 1 << self as u8;
        if LOGGED.fetch_or(bit, Ordering::Relaxed) & bit == 0 {
            tracing::warn!(%error, "{}", self.consequence());
        }
        false
    }

    fn consequence(self) -> &'static str {
        match self {
            Tuning::Allocator => {
                "the allocator refuses mallopt, so it may map memory again for each large buffer; remove a preloaded allocator"
            }
            Tuning::HugePages => {
                "the kernel refuses MADV_HUGEPAGE, so large commits cost more CPU time; use a kernel with transparent huge pages"
            }
            Tuning::Populate => {
                "the kernel refuses MADV_POPULATE_WRITE, so appends wait for page faults; that needs Linux 5.14 and free memory"
            }
            Tuning::Release => {
                "the kernel refuses MADV_DONTNEED, so cores wait while large buffers are freed; do not lock the node's memory"
            }
            Tuning::LocalMemory => {
                "the kernel refuses set_mempolicy, so a core's memory may be on another NUMA node; allow that call in the seccomp profile"
            }
            Tuning::ThreadCpus => {
                "the kernel refuses sched_setaffinity, so threads may delay a core; restart the node after a change of its cpuset"
            }
            Tuning::RingWorkerCpus => {
                "the kernel refuses IORING_REGISTER_IOWQ_AFF, so the workers of io_uring may run on any CPU; that needs Linux 5.14 and an unchanged cpuset"
            }
        }
    }
}

/// The result of a system call that returns 0 or sets `errno`.
pub(crate) fn os_result(returned: impl Into<i64>) -> io::Result<()> {
    match returned.into() {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
