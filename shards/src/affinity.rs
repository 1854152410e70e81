//! The CPUs that a thread may run on.

/// Gives this thread the CPUs of the process's first thread. If that fails, it keeps its own.
pub(crate) fn unpin() {
    if let Some(set) = cpus_of(std::process::id().cast_signed()) {
        // SAFETY: the set is valid for its size.
        unsafe { libc::sched_setaffinity(0, size_of_val(&set), &raw const set) };
    }
}

/// The CPUs that a thread may use. 0 means the calling one.
pub(crate) fn cpus_of(thread: libc::pid_t) -> Option<libc::cpu_set_t> {
    // SAFETY: an all-zero set is a valid value of the type.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    // SAFETY: the set is valid for its size.
    let failed = unsafe { libc::sched_getaffinity(thread, size_of_val(&set), &raw mut set) };
    (failed == 0).then_some(set)
}
