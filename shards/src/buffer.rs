//! Buffers that carry bytes between sockets and files without copies.
//!
//! One owner fills a [`BufMut`]. [`BufMut::split`] turns the filled part into a shared, immutable
//! [`Buf`] and leaves the rest writable. So the front of one megabyte of log memory can be on its
//! way to the disk while fetches read its middle and appends fill its end.
//!
//! Memory is aligned for direct I/O and always initialised. Each thread recycles it through a small
//! pool, because a new megabyte costs 256 page faults.

mod block;
mod uncached;

use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

use self::block::Block;
pub use self::block::{BULK_PIECE_BYTES, LOG_PIECE_BYTES, log_memory_is_short, stock_log_memory};

/// The alignment of positions, lengths and memory for direct I/O. The logical block of a device may
/// be 512 bytes, but 4,096 suits all devices.
pub const BLOCK_BYTES: usize = 4_096;

/// The allocation that a [`Buf`] keeps alive.
enum Memory {
    Block(Block),
    Vec(Vec<u8>),
    Shared(Arc<Vec<u8>>),
}

impl Memory {
    fn start(&self) -> *const u8 {
        match self {
            Memory::Block(block) => block.start(),
            Memory::Vec(bytes) => bytes.as_ptr(),
            Memory::Shared(bytes) => bytes.as_ptr(),
        }
    }
}

/// Bytes that one owner fills. The owner alone uses the memory from `start` up to `capacity`.
pub struct BufMut {
    memory: Arc<Memory>,
    start: usize,
    len: usize,
    capacity: usize,
}

impl BufMut {
    /// Allocates at least `capacity` bytes, rounded up to whole blocks and aligned to a block.
    pub fn with_capacity(capacity: usize) -> BufMut {
        let block = Block::new(capacity);
        let capacity = block.capacity();
        BufMut {
            memory: Arc::new(Memory::Block(block)),
            start: 0,
            len: 0,
            capacity,
        }
    }

    /// As [`BufMut::with_capacity`], but takes up to a quarter more if a pool has that size.
    pub fn pooled(capacity: usize) -> BufMut {
        BufMut::with_capacity(block::pooled_size(capacity))
    }

    /// Splits off the first `count` free bytes, to be filled at another time. Once both are full,
    /// that part [joins](Buf::join) the next one of this buffer.
    ///
    /// # Panics
    /// If bytes are filled, or fewer are free.
    #[must_use]
    pub fn split_spare(&mut self, count: usize) -> BufMut {
        assert!(
            self.is_empty() && count <= self.remaining(),
            "{count} bytes of {self:?}"
        );
        let start = self.start;
        self.start += count;
        BufMut {
            memory: Arc::clone(&self.memory),
            start,
            len: 0,
            capacity: self.start,
        }
    }

    /// The number of filled bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether no bytes are filled.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of filled and free bytes.
    pub fn capacity(&self) -> usize {
        self.capacity - self.start
    }

    /// The number of free bytes.
    pub fn remaining(&self) -> usize {
        self.capacity - self.start - self.len
    }

    fn base(&self) -> *mut u8 {
        // SAFETY: `start` never passes the capacity of the allocation.
        unsafe { self.memory.start().add(self.start).cast_mut() }
    }

    /// The filled bytes.
    pub fn as_slice(&self) -> &[u8] {
        // SAFETY: `len` bytes from `base` are inside the allocation, initialised, and written only
        // through this owner.
        unsafe { std::slice::from_raw_parts(self.base(), self.len) }
    }

    /// The filled bytes, mutable.
    pub fn as_mut_slice(&mut self) -> &mut [u8] {
        // SAFETY: as in `as_slice`; `&mut self` makes this the only reference.
        unsafe { std::slice::from_raw_parts_mut(self.base(), self.len) }
    }

    /// The free bytes. They are initialised but have no meaning. After writing to them, call
    /// [`BufMut::advance`].
    pub fn spare_mut(&mut self) -> &mut [u8] {
        let remaining = self.remaining();
        // SAFETY: `len` is at most the capacity that is left.
        let start = unsafe { self.base().add(self.len) };
        // SAFETY: the bytes up to the capacity are inside the allocation, were initialised when it
        // was made, and belong to this owner alone.
        unsafe { std::slice::from_raw_parts_mut(start, remaining) }
    }

    /// Marks `count` of the free bytes as filled.
    pub fn advance(&mut self, count: usize) {
        assert!(
            count <= self.remaining(),
            "{count} bytes into {} free",
            self.remaining()
        );
        self.len += count;
    }

    /// Appends a copy of `bytes`.
    ///
    /// # Panics
    /// If they do not fit.
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.spare_mut()[..bytes.len()].copy_from_slice(bytes);
        self.len += bytes.len();
    }

    /// As [`BufMut::extend_from_slice`], for bytes that only the disk reads soon. The copy goes
    /// past the CPU's caches, so the memory is not read before it is written.
    pub fn extend_uncached(&mut self, bytes: &[u8]) {
        uncached::copy(bytes, &mut self.spare_mut()[..bytes.len()]);
        self.len += bytes.len();
    }

    /// Appends `count` zero bytes.
    pub fn put_zeros(&mut self, count: usize) {
        self.spare_mut()[..count].fill(0);
        self.len += count;
    }

    /// Splits off all filled bytes as a shared buffer. The free bytes stay here.
    pub fn split(&mut self) -> Buf {
        self.split_to(self.len)
    }

    /// Splits off the first `count` filled bytes as a shared buffer. The others stay in place.
    ///
    /// # Panics
    /// If fewer bytes are filled.
    pub fn split_to(&mut self, count: usize) -> Buf {
        assert!(count <= self.len, "{count} bytes of {} filled", self.len);
        let shared = Buf {
            start: self.base(),
            len: count,
            memory: Arc::clone(&self.memory),
        };
        self.start += count;
        self.len -= count;
        shared
    }

    /// Converts the filled bytes to a shared buffer, and drops the rest.
    pub fn freeze(mut self) -> Buf {
        self.split()
    }
}

impl fmt::Debug for BufMut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BufMut({} of {} bytes)", self.len, self.capacity())
    }
}

/// Shared, immutable bytes. A clone costs one atomic increment, so a core can pass them to another
/// core without a copy.
#[derive(Clone)]
pub struct Buf {
    start: *const u8,
    len: usize,
    memory: Arc<Memory>,
}

// SAFETY: the bytes are immutable for as long as any Buf sees them, and the count is atomic.
unsafe impl Send for Buf {}
// SAFETY: as above: shared reading only.
unsafe impl Sync for Buf {}

impl Buf {
    /// No bytes.
    pub fn empty() -> Buf {
        Buf::from(Vec::new())
    }

    /// The pieces as one buffer. Several are copied into aligned memory.
    pub fn concat(pieces: &[Buf]) -> Buf {
        if let [only] = pieces {
            return only.clone();
        }
        let mut all = BufMut::pooled(pieces.iter().map(|piece| piece.len()).sum());
        for piece in pieces {
            all.extend_from_slice(piece);
        }
        all.freeze()
    }

    /// A part of these bytes, in the same memory.
    #[must_use]
    pub fn slice(&self, range: Range<usize>) -> Buf {
        assert!(
            range.start <= range.end && range.end <= self.len,
            "{range:?} of {}",
            self.len
        );
        // SAFETY: the range is inside this view, just asserted.
        let start = unsafe { self.start.add(range.start) };
        Buf {
            start,
            len: range.end - range.start,
            memory: Arc::clone(&self.memory),
        }
    }

    /// The size of the whole allocation that this buffer keeps alive.
    pub fn backing_capacity(&self) -> usize {
        match &*self.memory {
            Memory::Block(block) => block.capacity(),
            Memory::Vec(bytes) => bytes.capacity(),
            Memory::Shared(bytes) => bytes.capacity(),
        }
    }

    /// Whether `other` begins where this buffer ends, in the same memory.
    pub fn joins(&self, other: &Buf) -> bool {
        let end = self.start.wrapping_add(self.len);
        Arc::ptr_eq(&self.memory, &other.memory) && std::ptr::eq(end, other.start)
    }

    /// Extends this buffer by `other`, which must [follow it directly](Buf::joins).
    #[must_use]
    pub fn join(&self, other: &Buf) -> Buf {
        assert!(self.joins(other), "only neighbours can be joined");
        Buf {
            start: self.start,
            len: self.len + other.len,
            memory: Arc::clone(&self.memory),
        }
    }
}

impl Deref for Buf {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: the view lies inside memory that `self.memory` keeps alive, and is immutable.
        unsafe { std::slice::from_raw_parts(self.start, self.len) }
    }
}

impl AsRef<[u8]> for Buf {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Buf {
    fn whole(memory: Memory, len: usize) -> Buf {
        let memory = Arc::new(memory);
        Buf {
            start: memory.start(),
            len,
            memory,
        }
    }
}

impl From<Vec<u8>> for Buf {
    fn from(bytes: Vec<u8>) -> Buf {
        let len = bytes.len();
        Buf::whole(Memory::Vec(bytes), len)
    }
}

impl From<Arc<Vec<u8>>> for Buf {
    fn from(bytes: Arc<Vec<u8>>) -> Buf {
        let len = bytes.len();
        Buf::whole(Memory::Shared(bytes), len)
    }
}

impl fmt::Debug for Buf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Buf({} bytes)", self.len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_shares_the_front_and_keeps_the_rest_writable() {
        // Proves that a split-off view never changes while its owner goes on writing.
        let mut filling = BufMut::with_capacity(10_000);
        assert_eq!(filling.capacity(), 12_288);
        filling.extend_from_slice(b"first");
        let first = filling.split();
        filling.extend_from_slice(b"second");
        let second = filling.split();
        filling.extend_from_slice(b"third");
        assert_eq!((&first[..], &second[..]), (&b"first"[..], &b"second"[..]));
        assert!(first.joins(&second) && !second.joins(&first));
        assert_eq!(&first.join(&second)[..], b"firstsecond");
        assert_eq!(filling.as_slice(), b"third");
        assert_eq!(filling.remaining(), 12_288 - 16);
    }

    #[test]
    fn memory_is_aligned_and_recycled() {
        // Proves that a pooled size comes back aligned, and without old bytes where it is filled.
        let mut filling = BufMut::with_capacity(64 << 10);
        filling.put_zeros(64 << 10);
        filling.as_mut_slice().fill(7);
        let address = filling.as_slice().as_ptr();
        assert_eq!(address.align_offset(BLOCK_BYTES), 0);
        drop(filling);
        let mut again = BufMut::with_capacity(64 << 10);
        again.put_zeros(10);
        assert_eq!(
            again.as_slice().as_ptr(),
            address,
            "the thread's pool gave it back"
        );
        assert_eq!(again.as_slice(), [0; 10]);
    }

    #[test]
    fn memory_of_other_sizes_is_used_again() {
        // Proves that blocks too large for any pool reuse the addresses of earlier ones. Each block
        // is held while the next is allocated, like a window that moves over a log.
        crate::keep_large_allocations();
        let size = 5 << 20;
        let mut places = std::collections::BTreeSet::new();
        let mut held = BufMut::with_capacity(size);
        for _ in 0..64 {
            let next = BufMut::with_capacity(size);
            assert_eq!(next.base().align_offset(BLOCK_BYTES), 0);
            places.insert(next.base() as usize);
            held = next;
        }
        drop(held);
        assert!(places.len() <= 8, "{} places", places.len());
    }

    #[test]
    fn views_cross_threads() {
        // Proves that a view read on another thread sees the bytes and frees the memory there.
        let mut filling = BufMut::with_capacity(100);
        filling.extend_from_slice(&[9; 100]);
        let view = filling.freeze();
        let part = view.slice(10..20);
        drop(view);
        let sum = std::thread::spawn(move || part.iter().map(|byte| u32::from(*byte)).sum::<u32>());
        assert_eq!(sum.join().expect("no panic"), 90);
    }
}
