//! Maps an input file of a tool into memory.
//!
//! The broker never uses this: a mapping raises SIGBUS on a bad sector, where a read returns an
//! error. It is a crate of its own so that its users need neither `unsafe` nor `io_uring`.

use std::{fs::File, io, ops::Deref};

/// The bytes of a file. The kernel reads them when they are first used.
#[derive(Debug)]
pub struct MappedFile(memmap2::Mmap);

impl MappedFile {
    /// Maps all of `file`. Nobody may change the file meanwhile: if it shrinks, the process ends
    /// with SIGBUS.
    ///
    /// # Errors
    /// The file cannot be mapped, for example because it is a pipe.
    pub fn new(file: &File) -> io::Result<Self> {
        // SAFETY: The mapping is read-only and lives as long as the slices of it. No program can
        // keep another from writing a file, so the tools ask their users not to.
        unsafe { memmap2::Mmap::map(file) }.map(MappedFile)
    }
}

impl Deref for MappedFile {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}
