//! Sums the memory of the coordinators of one core, so that a limit holds for the whole core.

use std::cell::Cell;
use std::rc::Rc;

/// The bytes that all coordinators of one kind take on a core. Clones share the sum.
#[derive(Debug, Clone, Default)]
pub struct CoreMemory(Rc<Cell<usize>>);

/// One coordinator's part of a [`CoreMemory`]. Dropping the share subtracts it from the sum.
#[derive(Debug, Default)]
pub(crate) struct MemoryShare {
    core: CoreMemory,
    bytes: usize,
}

impl MemoryShare {
    /// Makes an empty share a part of `core`.
    pub(crate) fn join(&mut self, core: &CoreMemory) {
        assert_eq!(self.bytes, 0, "a coordinator joins before it has state");
        self.core = core.clone();
    }

    /// The sum of all shares of the core.
    pub(crate) fn core_bytes(&self) -> usize {
        self.core.0.get()
    }

    /// Records that an entry's size has changed from `before` to `after` bytes.
    pub(crate) fn resize(&mut self, before: usize, after: usize) {
        assert!(before <= self.bytes, "{before} of {} bytes", self.bytes);
        self.bytes = self.bytes - before + after;
        self.core.0.set(self.core_bytes() - before + after);
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.resize(self.bytes, 0);
    }
}
