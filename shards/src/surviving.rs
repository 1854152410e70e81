//! Memory that survives the end of its process, but not that of the machine.
//!
//! It is a mapped file of a tmpfs, so no access waits for a disk. Each such memory has an
//! **owner**: a file in a data directory that names the memory's id. Memory whose owner is gone is
//! an orphan, which [`SurvivingMemory::remove_orphans`] frees.

mod label;
mod real;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering, compiler_fence};

use crate::off_core::off_core;
use crate::sim::{surviving as simulated, world};
use real::MappedMemory;

/// Why there is no memory that survives the process.
#[derive(Debug, thiserror::Error)]
pub enum SurvivalError {
    /// A write to the directory could wait for a disk.
    #[error("{} is on {kind}, not on a tmpfs", directory.display())]
    NoTmpfs {
        /// The directory.
        directory: PathBuf,
        /// The type of its file system.
        kind: String,
    },
    /// The default directory would be gone after a crash.
    #[error("{} belongs to a container, and ends with it", real::DEFAULT_DIRECTORY)]
    EndsWithContainer,
    /// The system refused, for example because the tmpfs is full.
    #[error("{}: {error}", directory.display())]
    Io {
        /// The directory.
        directory: PathBuf,
        /// The system's error.
        error: io::Error,
    },
}

/// Bytes that the next process on this machine can find. Dropping this leaves them in place.
///
/// A process may be killed between any two instructions. So write data first, and then
/// [publish](SurvivingMemory::publish) a word that refers to them.
#[derive(Debug)]
pub struct SurvivingMemory(MemoryHandle);

/// Real or simulated memory.
#[derive(Debug)]
enum MemoryHandle {
    Real(MappedMemory),
    Sim(simulated::SimMemory),
}

impl SurvivingMemory {
    /// Creates zeroed memory that only this user may read. All its pages exist on return, and are
    /// locked against swapping if the process may do that. Create the file `owner` afterwards; its
    /// directory must exist. Without a `directory`, `/dev/shm` is used unless it ends with a
    /// container.
    ///
    /// # Errors
    /// [`SurvivalError`]. Nothing is left behind.
    pub async fn create(
        directory: Option<&Path>,
        id: u64,
        owner: &Path,
        bytes: usize,
    ) -> Result<SurvivingMemory, SurvivalError> {
        if let Some(world) = world::current() {
            let memory = simulated::create(&world, id, owner, bytes);
            let memory = memory.map_err(|error| real::failure(directory, error))?;
            return Ok(SurvivingMemory(MemoryHandle::Sim(memory)));
        }
        let chosen = directory.map(Path::to_owned);
        let owner = owner.to_owned();
        let created = off_core(move || real::create(chosen.as_deref(), id, &owner, bytes)).await;
        let memory = created.map_err(|error| real::failure(directory, error))??;
        Ok(SurvivingMemory(MemoryHandle::Real(memory)))
    }

    /// Finds the memory that an earlier process has left. The caller must hold the lock of the data
    /// directory with `owner`. If that is a copy of the original directory, the result is a copy
    /// too, which that directory owns. Blocks, so use it only at a start.
    ///
    /// # Errors
    /// If the memory may exist, but can't be mapped.
    pub fn find(
        directory: Option<&Path>,
        id: u64,
        owner: &Path,
    ) -> Result<Option<SurvivingMemory>, SurvivalError> {
        let handle = match world::current() {
            Some(world) => simulated::find(&world, id).map(MemoryHandle::Sim),
            None => real::find(directory, id, owner)?.map(MemoryHandle::Real),
        };
        Ok(handle.map(SurvivingMemory))
    }

    /// Frees this user's memory that no process holds and whose owner is gone. Blocks, so use it
    /// only at a start.
    pub fn remove_orphans(directory: Option<&Path>) {
        match world::current() {
            Some(world) => simulated::remove_orphans(&world),
            None => real::remove_orphans(directory),
        }
    }

    /// Frees the memory. If that fails, it stays as an orphan.
    pub async fn remove(self) {
        match self.0 {
            MemoryHandle::Real(memory) => drop(off_core(move || memory.remove()).await),
            MemoryHandle::Sim(memory) => memory.remove(),
        }
    }

    /// Whether the next process would still find it. Another program may have deleted its file.
    pub fn is_findable(&self) -> bool {
        match &self.0 {
            MemoryHandle::Real(memory) => memory.is_linked(),
            MemoryHandle::Sim(memory) => memory.is_linked(),
        }
    }

    /// Its size in bytes.
    pub fn size(&self) -> usize {
        self.with(<[u8]>::len)
    }

    /// Copies the bytes at `position` into `out`.
    pub fn read(&self, position: usize, out: &mut [u8]) {
        self.with(|all| out.copy_from_slice(&all[position..position + out.len()]));
    }

    /// Copies `bytes` to `position`.
    pub fn write(&mut self, position: usize, bytes: &[u8]) {
        self.with_mut(|all| all[position..position + bytes.len()].copy_from_slice(bytes));
    }

    /// Overwrites `bytes` bytes at `position` with zeros.
    pub fn erase(&mut self, position: usize, bytes: usize) {
        self.with_mut(|all| all[position..position + bytes].fill(0));
    }

    /// The little-endian word at `position`.
    pub fn word(&self, position: usize) -> u64 {
        let mut bytes = [0; size_of::<u64>()];
        self.read(position, &mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// Writes a word in one step, after all earlier writes and before all later ones.
    ///
    /// # Panics
    /// If `position` is no multiple of 8.
    pub fn publish(&mut self, position: usize, word: u64) {
        let MemoryHandle::Real(memory) = &mut self.0 else {
            return self.write(position, &word.to_le_bytes());
        };
        let bytes = &mut memory.bytes_mut()[position..position + size_of::<u64>()];
        #[expect(clippy::cast_ptr_alignment, reason = "the next line checks it")]
        let pointer = bytes.as_mut_ptr().cast::<u64>();
        assert!(pointer.is_aligned(), "a word at position {position}");
        // SAFETY: the pointer is aligned, and comes from an exclusive borrow of eight bytes.
        let atomic = unsafe { AtomicU64::from_ptr(pointer) };
        // A kill interrupts the thread as a signal does, so only the compiler could reorder.
        compiler_fence(Ordering::SeqCst);
        atomic.store(word.to_le(), Ordering::Relaxed);
        compiler_fence(Ordering::SeqCst);
    }

    fn with<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        match &self.0 {
            MemoryHandle::Real(memory) => read(memory.bytes()),
            MemoryHandle::Sim(memory) => memory.with(|all| read(all)),
        }
    }

    fn with_mut(&mut self, change: impl FnOnce(&mut [u8])) {
        match &mut self.0 {
            MemoryHandle::Real(memory) => change(memory.bytes_mut()),
            MemoryHandle::Sim(memory) => memory.with(change),
        }
    }
}
