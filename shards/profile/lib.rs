//! Samples the stacks of CPU time and of allocations.
