//! Decides when the allocator returns free memory to the kernel.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::{Mutex, PoisonError};

use crate::affinity::unpin;

/// A threshold that no heap reaches.
const NEVER: i32 = 1 << 30;
/// Too large for a thread's cache, whose blocks may be from the heap of another thread.
const HANDLE_BYTES: usize = 2 << 10;
/// glibc considers shortening a heap when a block of at least half this size is freed.
const LARGE_BYTES: usize = 128 << 10;

/// A block in the heap of each core. Resizing a block works on its heap, whichever thread does it.
static HANDLES: Mutex<BTreeMap<usize, Vec<u8>>> = Mutex::new(BTreeMap::new());

fn set(parameter: i32, value: i32) {
    // SAFETY: mallopt only sets parameters of the allocator.
    unsafe { libc::mallopt(parameter, value) };
}

/// Stops the allocator from returning large blocks to the kernel after each use. They are log
/// memory and needed again at once.
pub fn keep_large_allocations() {
    set(libc::M_MMAP_THRESHOLD, NEVER);
    set(libc::M_TRIM_THRESHOLD, NEVER);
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
    let mut handles = HANDLES.lock().unwrap_or_else(PoisonError::into_inner);
    for handle in handles.values_mut() {
        set(libc::M_TRIM_THRESHOLD, 0);
        handle.reserve_exact(LARGE_BYTES);
        black_box(handle).shrink_to(HANDLE_BYTES);
        set(libc::M_TRIM_THRESHOLD, NEVER);
    }
}
