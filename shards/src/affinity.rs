//! The CPUs that a thread may run on, and when it gets them.

use std::cell::Cell;
use std::io;
use std::sync::OnceLock;

use crate::tuning::{Tuning, os_result};

/// Which threads of a node run on which CPUs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CpuRoles {
    /// The CPU of each core. Empty if the cores are not pinned.
    pub data: Vec<usize>,
    /// The CPU of the control thread.
    pub control: Option<usize>,
    /// The CPUs of all other threads, and of child processes.
    pub services: Vec<usize>,
    /// The CPUs of each NUMA node of the machine. Empty if that is unknown.
    pub numa_nodes: Vec<Vec<usize>>,
}

impl CpuRoles {
    /// The position in `numa_nodes` of a CPU's node.
    fn numa_node(&self, cpu: usize) -> Option<usize> {
        self.numa_nodes.iter().position(|cpus| cpus.contains(&cpu))
    }

    /// The CPUs of the workers of a thread that is pinned to `owner`, or of one that is not pinned.
    fn worker_cpus(&self, owner: Option<usize>) -> Vec<usize> {
        let mut cpus = [self.data.as_slice(), &self.services].concat();
        cpus.retain(|cpu| Some(*cpu) != self.control);
        match owner {
            // Raft's syncs must not depend on a CPU that a core keeps busy.
            Some(cpu) if owner == self.control => cpus.push(cpu),
            // A page lands on the node of the thread that first touches it.
            Some(own) => cpus.retain(|cpu| self.numa_node(*cpu) == self.numa_node(own)),
            None => {}
        }
        cpus.sort_unstable();
        cpus.dedup();
        cpus
    }
}

static ROLES: OnceLock<CpuRoles> = OnceLock::new();

thread_local! {
    /// The CPU that this thread is pinned to.
    static OWN_CPU: Cell<Option<usize>> = const { Cell::new(None) };
    /// The NUMA node of that CPU.
    static OWN_NUMA_NODE: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Moves all present threads to the CPUs of services, which later threads inherit. Cores and the
/// control thread take theirs when they start. Only the first call in a process counts.
pub fn assign_cpus(roles: CpuRoles) {
    let roles = ROLES.get_or_init(|| roles);
    Tuning::LocalMemory.check(set_local_policy(roles));
    let threads = std::fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten();
    let threads = threads.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    for thread in threads {
        // A thread may have ended. The call below reports any other refusal.
        let _ = confine(thread, &roles.services);
    }
    run_on(&roles.services);
}

/// Moves the calling thread to the CPU of the control thread, or else to those of services.
pub fn take_control_cpu() {
    let Some(roles) = ROLES.get() else {
        return;
    };
    match roles.control {
        // The CPU may have left the process's set since the start. The thread works anywhere.
        Some(cpu) => _ = Tuning::ThreadCpus.check(pin(cpu)),
        None => run_on(&roles.services),
    }
}

/// The CPUs that were assigned to the cores.
pub(crate) fn data_cpus() -> Option<Vec<usize>> {
    ROLES.get().map(|roles| roles.data.clone())
}

/// The NUMA node of the calling thread, if it is pinned.
pub(crate) fn own_numa_node() -> Option<usize> {
    OWN_NUMA_NODE.get()
}

/// Lets each thread take new memory from the NUMA node that it runs on, and keeps the pages there.
/// Does nothing unless cores are pinned on a machine with several nodes. Call this before any
/// thread starts, because a thread inherits the policy.
///
/// The policy of the cores alone is not enough. The kernel's NUMA balancing moves a page to any
/// thread with the default policy that touches it. A service that reads one counter of a core would
/// take 2 MiB of that core's heap to the other socket, and the page would never come back.
pub fn keep_memory_local(roles: &CpuRoles) {
    // The log has no thread yet. `assign_cpus` repeats the call, and reports a refusal.
    let _ = set_local_policy(roles);
}

fn set_local_policy(roles: &CpuRoles) -> io::Result<()> {
    const MPOL_LOCAL: libc::c_long = 4;
    if roles.data.is_empty() || roles.numa_nodes.len() < 2 {
        return Ok(());
    }
    // SAFETY: this mode takes no mask. A failure leaves the policy as it is.
    os_result(unsafe {
        libc::syscall(
            libc::SYS_set_mempolicy,
            MPOL_LOCAL,
            std::ptr::null::<libc::c_ulong>(),
            0_usize,
        )
    })
}

/// The CPUs for threads that work for all cores: those of the process, without the control CPU.
pub(crate) fn shared_cpus() -> Vec<usize> {
    let assigned = ROLES.get().map(|roles| roles.worker_cpus(None));
    assigned.unwrap_or_else(process_cpus)
}

/// The CPUs for threads that do the I/O of the calling thread. For a pinned core, these are the
/// shared CPUs of its NUMA node.
pub(crate) fn worker_cpus() -> Vec<usize> {
    let assigned = ROLES.get().map(|roles| roles.worker_cpus(OWN_CPU.get()));
    assigned.unwrap_or_else(process_cpus)
}

/// Moves the calling thread to the shared CPUs.
pub(crate) fn unpin() {
    run_on(&shared_cpus());
}

/// Moves the calling thread to these CPUs. If that fails, it keeps its own.
pub(crate) fn run_on(cpus: &[usize]) {
    Tuning::ThreadCpus.check(confine(0, cpus));
}

/// The CPUs of the main thread. After [`assign_cpus`], these are only those of services.
pub(crate) fn process_cpus() -> Vec<usize> {
    cpus_of(std::process::id().cast_signed()).unwrap_or_default()
}

/// The CPUs that a thread may use. 0 means the calling one.
pub(crate) fn cpus_of(thread: libc::pid_t) -> Option<Vec<usize>> {
    let mut set = cpu_set(&[]);
    // SAFETY: the set is valid for its size.
    let failed = unsafe { libc::sched_getaffinity(thread, size_of_val(&set), &raw mut set) };
    // SAFETY: the number is within the set.
    let cpus = (0..8 * size_of_val(&set)).filter(|cpu| unsafe { libc::CPU_ISSET(*cpu, &set) });
    (failed == 0).then(|| cpus.collect())
}

/// Lets this thread run on one CPU only.
pub(crate) fn pin(cpu: usize) -> io::Result<()> {
    confine(0, &[cpu])?;
    OWN_CPU.set(Some(cpu));
    if let Some(roles) = ROLES.get().filter(|roles| roles.numa_nodes.len() > 1) {
        OWN_NUMA_NODE.set(roles.numa_node(cpu));
    }
    Ok(())
}

/// Lets the calling thread count as pinned to a NUMA node.
#[cfg(test)]
pub(crate) fn pretend_numa_node(node: usize) {
    OWN_NUMA_NODE.set(Some(node));
}

/// These CPUs as the kernel takes them.
pub(crate) fn cpu_set(cpus: &[usize]) -> libc::cpu_set_t {
    // SAFETY: an all-zero set is a valid value of the type.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    for &cpu in cpus {
        assert!(cpu < 8 * size_of_val(&set), "CPU {cpu} fits a set");
        // SAFETY: the number is within the set.
        unsafe { libc::CPU_SET(cpu, &mut set) };
    }
    set
}

/// Lets a thread run on these CPUs only. 0 means the calling one.
fn confine(thread: libc::pid_t, cpus: &[usize]) -> io::Result<()> {
    let set = cpu_set(cpus);
    // SAFETY: the set is valid for its size.
    os_result(unsafe { libc::sched_setaffinity(thread, size_of_val(&set), &raw const set) })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_stay_on_the_numa_node_of_their_core_and_off_the_control_cpu() {
        let mut roles = CpuRoles {
            data: vec![1, 2, 3, 4],
            control: Some(0),
            services: vec![0, 5],
            numa_nodes: vec![vec![0, 2, 4, 6], vec![1, 3, 5, 7]],
        };
        assert_eq!(roles.worker_cpus(Some(2)), [2, 4]);
        assert_eq!(roles.worker_cpus(Some(3)), [1, 3, 5]);
        assert_eq!(roles.worker_cpus(None), [1, 2, 3, 4, 5]);
        assert_eq!(roles.worker_cpus(Some(0)), [0, 1, 2, 3, 4, 5]);
        roles.numa_nodes.clear();
        assert_eq!(roles.worker_cpus(Some(2)), [1, 2, 3, 4, 5]);
    }
}
