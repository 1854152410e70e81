//! The CPUs that a thread may run on, and when it gets them.

use std::io;
use std::sync::OnceLock;

/// Which threads of a node run on which CPUs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CpuRoles {
    /// The CPU of each core. Empty if the cores are not pinned.
    pub data: Vec<usize>,
    /// The CPU of the control thread.
    pub control: Option<usize>,
    /// The CPUs of all other threads, and of child processes.
    pub services: Vec<usize>,
    /// Whether the machine has several NUMA nodes.
    pub is_numa: bool,
}

static ROLES: OnceLock<CpuRoles> = OnceLock::new();

/// Moves all present threads to the CPUs of services, which later threads inherit. Cores and the
/// control thread take theirs when they start. Only the first call in a process counts.
pub fn assign_cpus(roles: CpuRoles) {
    let roles = ROLES.get_or_init(|| roles);
    let threads = std::fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten();
    let threads = threads.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    for thread in threads.chain([0]) {
        // A thread may have ended. One that stays where it is costs only latency.
        let _ = confine(thread, roles.services.iter().copied());
    }
}

/// Moves the calling thread to the CPU of the control thread, or else to those of services.
pub fn take_control_cpu() {
    if let Some(roles) = ROLES.get() {
        // The CPU may have left the process's set since the start. The thread works anywhere.
        let _ = match roles.control {
            Some(cpu) => pin(cpu),
            None => confine(0, roles.services.iter().copied()),
        };
    }
}

/// The CPUs that were assigned to the cores.
pub(crate) fn data_cpus() -> Option<Vec<usize>> {
    ROLES.get().map(|roles| roles.data.clone())
}

/// Lets this thread take new memory from the NUMA node that it runs on, while that has any. The
/// kernel then also stops unmapping its pages to find out where they belong.
fn prefer_local_memory() {
    const MPOL_LOCAL: libc::c_long = 4;
    // SAFETY: this mode takes no mask. A failure leaves the policy as it is.
    unsafe {
        libc::syscall(
            libc::SYS_set_mempolicy,
            MPOL_LOCAL,
            std::ptr::null::<libc::c_ulong>(),
            0_usize,
        )
    };
}

/// Gives a thread that works for the cores the CPUs of the process, without that of the control
/// thread. If that fails, it keeps its own.
pub(crate) fn unpin() {
    if let Some(roles) = ROLES.get() {
        let all = roles.data.iter().chain(&roles.services).copied();
        let _ = confine(0, all.filter(|cpu| Some(*cpu) != roles.control));
    } else if let Some(set) = cpus_of(std::process::id().cast_signed()) {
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
    confine(0, [cpu])?;
    if ROLES.get().is_some_and(|roles| roles.is_numa) {
        prefer_local_memory();
    }
    Ok(())
}

/// Lets a thread run on these CPUs only. 0 means the calling one.
fn confine(thread: libc::pid_t, cpus: impl IntoIterator<Item = usize>) -> io::Result<()> {
    // SAFETY: an all-zero set is a valid value of the type.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    for cpu in cpus {
        assert!(cpu < 8 * size_of_val(&set), "CPU {cpu} fits a set");
        // SAFETY: the number is within the set.
        unsafe { libc::CPU_SET(cpu, &mut set) };
    }
    // SAFETY: the set is valid for its size.
    match unsafe { libc::sched_setaffinity(thread, size_of_val(&set), &raw const set) } {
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
