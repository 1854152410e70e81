//! Samples the stacks that use CPU time, and those that hold memory.
//!
//! | To find out | Look in |
//! |---|---|
//! | what a thread does when its timer interrupts it | `snapshots.rs` |
//! | how a copied stack becomes a list of calls | `unwind.rs` |
//! | how an address gets the names of its functions | `names.rs` |
//! | how allocations are sampled | `heap.rs` |
//! | how a thread finds its own callers | `own_stack.rs` |
//!
//! Nothing here takes a lock on a sampled thread, and the build needs no frame pointers.

mod cpu;
mod heap;
mod names;
mod own_stack;
mod snapshots;
mod unwind;

pub use cpu::{CpuProfile, CpuSample, ProfileError, profile_cpu};
pub use heap::{
    HEAP_SAMPLE_BYTES, HeapSample, SamplingAllocator, heap_samples, profile_allocations,
    sample_heap,
};
pub use names::{Frame, frames_at};
pub use own_stack::{is_of_rust, own_stack, stack_trace};

/// Addresses within instructions, the innermost call first.
pub type Stack = Vec<u64>;

#[cfg(test)]
mod tests;
