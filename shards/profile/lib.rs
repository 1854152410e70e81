//! Samples the stacks that use CPU time, and those that hold memory.
//!
//! | To find out | Look in |
//! |---|---|
//! | what a thread does when its timer interrupts it | `snapshots.rs` |
//! | how a copied stack becomes a list of calls | `unwind.rs` |
//! | how allocations are sampled | `heap.rs` |
//!
//! Nothing here takes a lock on a sampled thread, and the build needs no frame pointers.

mod cpu;
mod heap;
mod snapshots;
mod unwind;

use std::ffi::c_void;

pub use cpu::{CpuProfile, CpuSample, ProfileError, profile_cpu};
pub use heap::{HEAP_SAMPLE_BYTES, HeapSample, SamplingAllocator, heap_samples, sample_heap};

/// Addresses within instructions, the innermost call first.
pub type Stack = Vec<u64>;

/// A place in the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The function with its path.
    pub function: String,
    /// Its file, if the binary has line tables.
    pub file: String,
    /// The line in that file, or 0.
    pub line: u32,
}

/// The functions at an address: those that were inlined first, and last the one that contains them.
/// The first call reads the binary's symbols, which takes time and memory.
pub fn frames_at(address: u64) -> Vec<Frame> {
    let mut frames = Vec::new();
    // The library expects a return address, and looks at the byte before it.
    backtrace::resolve(address.wrapping_add(1) as *mut c_void, |symbol| {
        if let Some(name) = symbol.name() {
            let file = symbol.filename().map(|file| file.display().to_string());
            frames.push(Frame {
                function: format!("{name:#}"),
                file: file.unwrap_or_default(),
                line: symbol.lineno().unwrap_or(0),
            });
        }
    });
    if frames.is_empty() {
        frames.push(Frame {
            function: format!("[{}]", unwind::library_at(address)),
            file: String::new(),
            line: 0,
        });
    }
    frames
}

#[cfg(test)]
mod tests;
