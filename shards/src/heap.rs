//! Decides when the allocator returns free memory to the kernel.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use crate::affinity::{process_cpus, unpin};
use crate::tuning::Tuning;

/// A threshold that no heap reaches.
const NEVER: i32 = 1 << 30;
/// The highest `M_MMAP_THRESHOLD` that glibc accepts up to 2.34, which RHEL 9 has.
const OLD_GLIBC_THRESHOLD_MAX: i32 = 32 << 20;
/// glibc's own default.
const ARENAS_PER_CPU: usize = 8;
/// Too large for a thread's cache, whose blocks may be from the heap of another thread.
const HANDLE_BYTES: usize = 2 << 10;
/// glibc considers shortening a heap when a block of at least half this size is freed.
const LARGE_BYTES: usize = 128 << 10;

/// A block in the heap of each core. Resizing a block works on its heap, whichever thread does it.
static HANDLES: Mutex<BTreeMap<usize, Vec<u8>>> = Mutex::new(BTreeMap::new());
/// Whether the thresholds are ours. If not, glibc adapts them and shortens heaps by itself.
static KEEPS_FREE_MEMORY: AtomicBool = AtomicBool::new(false);

fn set(parameter: i32, value: i32) -> io::Result<()> {
    // SAFETY: mallopt only sets parameters of the allocator.
    match unsafe { libc::mallopt(parameter, value) } {
        0 => Err(io::Error::other(format!("mallopt({parameter}, {value})"))),
        _ => Ok(()),
    }
}

/// Stops the allocator from returning large blocks to the kernel after each use. They are log
/// memory and needed again at once. Call this before any thread is pinned.
pub fn keep_large_allocations() {
    let keeps = Tuning::Allocator.check(raise_thresholds(set));
    KEEPS_FREE_MEMORY.store(keeps, Ordering::Relaxed);
    allow_an_arena_for_each_core();
}

fn raise_thresholds(mut set: impl FnMut(i32, i32) -> io::Result<()>) -> io::Result<()> {
    set(libc::M_MMAP_THRESHOLD, NEVER)
        .or_else(|_| set(libc::M_MMAP_THRESHOLD, OLD_GLIBC_THRESHOLD_MAX))?;
    // Alone, this call would freeze the other threshold at 128 KiB.
    set(libc::M_TRIM_THRESHOLD, NEVER)
}

/// Some versions of glibc limit the arenas by the CPUs of the thread that asks for one. A pinned
/// thread has one CPU, so all cores would share eight arenas, with their locks and NUMA nodes.
fn allow_an_arena_for_each_core() {
    let tunables = std::env::var("GLIBC_TUNABLES").unwrap_or_default();
    if std::env::var_os("MALLOC_ARENA_MAX").is_some() || tunables.contains("arena_max") {
        return;
    }
    let arenas = ARENAS_PER_CPU * process_cpus().len().max(1);
    let arenas = i32::try_from(arenas).expect("a set has 1,024 CPUs");
    Tuning::Allocator.check(set(libc::M_ARENA_MAX, arenas));
}

/// Lets [`give_memory_back`] reach this thread's heap. A core calls it before it serves.
pub(crate) fn register_heap(core: usize) {
    let mut handles = HANDLES.lock().unwrap_or_else(PoisonError::into_inner);
    handles.insert(core, Vec::with_capacity(HANDLE_BYTES));
}

/// Returns the allocator's free memory to the kernel. Call this after a peak that will not repeat
/// soon. Runs in its own thread, because it searches all memory.
pub fn give_memory_back() {
    let trim = || {
        unpin();
        shorten_heaps();
        // The result says only whether there was anything to return.
        // SAFETY: malloc_trim has no preconditions.
        unsafe { libc::malloc_trim(0) };
    };
    // If the thread cannot start, the memory stays until the next call.
    let _ = std::thread::Builder::new()
        .name("trim".to_owned())
        .spawn(trim);
}

/// Returns the free end of each core's heap, which has up to 64 MiB. `malloc_trim` does that only
/// for the main thread.
fn shorten_heaps() {
    if !KEEPS_FREE_MEMORY.load(Ordering::Relaxed) {
        return;
    }
    let mut handles = HANDLES.lock().unwrap_or_else(PoisonError::into_inner);
    for handle in handles.values_mut() {
        Tuning::Allocator.check(set(libc::M_TRIM_THRESHOLD, 0));
        handle.reserve_exact(LARGE_BYTES);
        black_box(handle).shrink_to(HANDLE_BYTES);
        Tuning::Allocator.check(set(libc::M_TRIM_THRESHOLD, NEVER));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heaps_stay_long_only_if_large_blocks_come_from_them() {
        let mmap = libc::M_MMAP_THRESHOLD;
        let trim = libc::M_TRIM_THRESHOLD;
        // The first column is the highest threshold for mappings that the allocator accepts.
        for (highest, expected) in [
            (i32::MAX, vec![(mmap, NEVER), (trim, NEVER)]),
            (32 << 20, vec![(mmap, 32 << 20), (trim, NEVER)]),
            (0, vec![]),
        ] {
            let mut accepted = Vec::new();
            let result = raise_thresholds(|parameter, value| {
                if parameter == mmap && value > highest {
                    return Err(io::ErrorKind::InvalidInput.into());
                }
                accepted.push((parameter, value));
                Ok(())
            });
            assert_eq!(result.is_ok(), !expected.is_empty());
            assert_eq!(accepted, expected);
        }
    }
}
