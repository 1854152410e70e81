//! The CPUs that a thread may run on, and when it gets them.

use std::io;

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

/// Lets this thread run on one CPU only.
pub(crate) fn pin(cpu: usize) -> io::Result<()> {
    // SAFETY: an all-zero set is a valid value of the type.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    assert!(cpu < 8 * size_of_val(&set), "CPU {cpu} fits a set");
    // SAFETY: the number is within the set.
    unsafe { libc::CPU_SET(cpu, &mut set) };
    // SAFETY: the set is valid for its size.
    match unsafe { libc::sched_setaffinity(0, size_of_val(&set), &raw const set) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Lets this thread take the CPU from a busy one as soon as it is woken, for a short time. Its
/// share of the CPU stays the same, so this needs no privilege. Linux before 6.12 ignores it.
pub(crate) fn ask_for_short_slices() {
    /// The shortest slice that Linux gives.
    const SLICE_NS: u64 = 100_000;
    // SAFETY: all its fields are numbers.
    let mut wanted: libc::sched_attr = unsafe { std::mem::zeroed() };
    let size = size_of_val(&wanted);
    // SAFETY: `wanted` is valid to write to, for this size.
    let failed = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut wanted, size, 0) };
    if failed == 0 && wanted.sched_policy.cast_signed() == libc::SCHED_OTHER {
        wanted.sched_runtime = SLICE_NS;
        // SAFETY: `wanted` is valid to read, and has its own size. A failure changes nothing.
        unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const wanted, 0) };
    }
}
