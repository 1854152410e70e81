//! Aligned allocations for buffers, recycled through a pool on each thread.
//!
//! The kernel assigns a page when it is first touched, which takes a microsecond or more per 4 KiB.
//! To keep this out of appends, log memory is allocated ahead, and a kernel thread touches it
//! ([`stock_log_memory`]). That thread runs on the NUMA node of the core, so the pages land there.

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::cell::{Cell, RefCell};
use std::io;
use std::ptr::NonNull;
use std::rc::Rc;

use io_uring::opcode;

use super::BLOCK_BYTES;
use crate::affinity::own_numa_node;
use crate::file_threads::FileThreads;
use crate::probe::page_bytes;
use crate::sim::world;
use crate::task::{Queue, spawn_in};
use crate::tuning::{Tuning, os_result};
use crate::uring::Uring;

/// The size of one piece of log memory.
pub const LOG_PIECE_BYTES: usize = 1 << 20;

/// The same for large commits. It consists of huge pages, which the kernel hands to the disk 512
/// times less often.
pub const BULK_PIECE_BYTES: usize = 4 << 20;
/// The pooled sizes, and the most free allocations of each that a thread keeps. For log memory,
/// that is more than a memtable: a dropped one frees its memory at once, and the next appends use
/// it again. The odd sizes are for reads of tables.
const POOLED: [(usize, usize); 9] = [
    (BLOCK_BYTES, 256),
    (64 << 10, 256),
    (256 << 10, 32),
    (640 << 10, 4),
    (832 << 10, 4),
    (LOG_PIECE_BYTES, 96),
    (1_152 << 10, 8),
    (1_344 << 10, 8),
    (BULK_PIECE_BYTES, 24),
];
/// Larger allocations are mapped directly from the kernel.
const HEAP_BYTES_MAX: usize = 1_344 << 10;

/// Free allocations of each pooled size.
struct Pool([Vec<Raw>; POOLED.len()]);

impl Drop for Pool {
    fn drop(&mut self) {
        for (free, (size, _)) in self.0.iter_mut().zip(POOLED) {
            for raw in free.drain(..) {
                // SAFETY: a block of this size gave it, and nobody else has it.
                unsafe { raw.free(size) };
            }
        }
    }
}

thread_local! {
    /// The bulk pieces that this thread has stocked and not given back. Its pool takes them all:
    /// a deleted topic frees gigabytes, and new memory costs more than the rest of an append.
    static BULK_STOCK: Cell<usize> = const { Cell::new(0) };
    static POOL: RefCell<Pool> =
        const { RefCell::new(Pool([const { Vec::new() }; POOLED.len()])) };
}

/// An allocation, and the first block boundary in it.
///
/// The allocation is larger than needed, so that it always contains a boundary. An aligning
/// allocator would cut off the part before the boundary. When the memory is freed, the rest would
/// then be too small for the next allocation of the same size, and memory use would grow.
#[derive(Clone, Copy)]
struct Raw {
    allocation: NonNull<u8>,
    start: NonNull<u8>,
    /// The NUMA node of the thread that has allocated it.
    numa_node: Option<usize>,
}

impl Raw {
    fn layout(capacity: usize) -> Layout {
        Layout::from_size_align(capacity + BLOCK_BYTES, align_of::<usize>())
            .expect("capacities are far below isize::MAX")
    }

    fn new(capacity: usize) -> Raw {
        if capacity > HEAP_BYTES_MAX {
            return Raw::mapped(capacity);
        }
        let layout = Raw::layout(capacity);
        // SAFETY: the layout's size is not zero: at least one block.
        let allocation = unsafe { alloc_zeroed(layout) };
        let allocation = NonNull::new(allocation).unwrap_or_else(|| handle_alloc_error(layout));
        let before = allocation.align_offset(BLOCK_BYTES);
        assert!(before <= BLOCK_BYTES, "there is a boundary within a block");
        // SAFETY: at most one block into an allocation of more than one.
        let start = unsafe { allocation.add(before) };
        Raw {
            allocation,
            start,
            numa_node: own_numa_node(),
        }
    }

    /// Maps memory from the kernel. Pages are assigned as they are filled, so a request costs only
    /// the memory of the bytes received so far. Freeing returns the memory to the kernel.
    fn mapped(capacity: usize) -> Raw {
        let read_write = libc::PROT_READ | libc::PROT_WRITE;
        let private = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: a new mapping, where the kernel likes.
        let start =
            unsafe { libc::mmap(std::ptr::null_mut(), capacity, read_write, private, -1, 0) };
        let start = NonNull::new(start.cast::<u8>()).filter(|_| start != libc::MAP_FAILED);
        let start = start.unwrap_or_else(|| handle_alloc_error(Raw::layout(capacity)));
        // Large pages cause fewer faults and are much faster to free.
        // SAFETY: advice about the mapping that was just made.
        let advised =
            unsafe { libc::madvise(start.as_ptr().cast(), capacity, libc::MADV_HUGEPAGE) };
        Tuning::HugePages.check(os_result(advised));
        Raw {
            allocation: start,
            start,
            numa_node: own_numa_node(),
        }
    }

    /// # Safety
    /// `new` gave it for this capacity, and nobody uses it any more.
    unsafe fn free(self, capacity: usize) {
        if capacity > HEAP_BYTES_MAX {
            // SAFETY: `mapped` mapped so much there; the caller has it alone.
            let freed = unsafe { libc::munmap(self.allocation.as_ptr().cast(), capacity) };
            assert_eq!(freed, 0, "{capacity} bytes were mapped");
            return;
        }
        // SAFETY: allocated in `new` with this layout; the caller has it alone.
        unsafe { dealloc(self.allocation.as_ptr(), Raw::layout(capacity)) };
    }
}

/// An aligned, initialised allocation with one owner.
pub(super) struct Block {
    raw: Raw,
    capacity: usize,
}

// SAFETY: a Block is a plain owned allocation; nothing ties it to the thread that made it.
unsafe impl Send for Block {}
// SAFETY: a shared Block is only read, through `Buf`, over bytes that no writer touches any more.
unsafe impl Sync for Block {}

impl Block {
    /// Allocates at least this many bytes, in whole blocks. Uses this thread's pool if possible.
    pub(super) fn new(at_least: usize) -> Block {
        let capacity = at_least.max(1).next_multiple_of(BLOCK_BYTES);
        let pooled = class_of(capacity).and_then(|class| {
            POOL.try_with(|pool| pool.borrow_mut().0[class].pop())
                .ok()
                .flatten()
        });
        let raw = pooled.unwrap_or_else(|| Raw::new(capacity));
        Block { raw, capacity }
    }

    pub(super) fn start(&self) -> *const u8 {
        self.raw.start.as_ptr()
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    /// Whether a pool would turn this into log memory on the wrong NUMA node. Another core may drop
    /// the buffer of a request or of a fetched batch last.
    fn is_remote_log_memory(&self) -> bool {
        matches!(self.capacity, LOG_PIECE_BYTES | BULK_PIECE_BYTES)
            && self.raw.numa_node != own_numa_node()
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        let keep = |class: usize| {
            POOL.try_with(|pool| {
                let free = &mut pool.borrow_mut().0[class];
                let is_stock = self.capacity == BULK_PIECE_BYTES && free.len() < BULK_STOCK.get();
                let room = is_stock || free.len() < POOLED[class].1;
                if room {
                    free.push(self.raw);
                }
                room
            })
        };
        let class = class_of(self.capacity).filter(|_| !self.is_remote_log_memory());
        if class.is_some_and(|class| keep(class).unwrap_or(false)) {
            return;
        }
        SpareMemory {
            raw: self.raw,
            capacity: self.capacity,
        }
        .release();
    }
}

/// Unused memory, freed when this is dropped.
struct SpareMemory {
    raw: Raw,
    capacity: usize,
}

// SAFETY: as a Block, it is a plain owned allocation.
unsafe impl Send for SpareMemory {}

impl SpareMemory {
    /// Frees it, on another thread if that takes long.
    fn release(self) {
        if self.capacity <= HEAP_BYTES_MAX {
            return;
        }
        if let Some(uring) = Uring::existing() {
            spawn_in(Queue::Background, empty(uring, self)).detach();
        } else if FileThreads::exist() {
            spawn_in(Queue::Background, FileThreads::run(move || drop(self))).detach();
        }
    }
}

impl Drop for SpareMemory {
    fn drop(&mut self) {
        // SAFETY: made for this capacity, and handed on to nobody.
        unsafe { self.raw.free(self.capacity) };
    }
}

/// Lets a kernel thread release the pages of a mapping. This takes about a microsecond per page,
/// which is too long for a core if a request had 100 MiB.
async fn empty(uring: Rc<Uring>, freed: SpareMemory) {
    let start = freed.raw.start.as_ptr();
    let len = libc::off_t::try_from(freed.capacity).expect("less than any address");
    let entry = opcode::Madvise::new(start.cast(), len, libc::MADV_DONTNEED).build();
    // SAFETY: the entry points into memory that the ring keeps with it and nobody uses.
    let (released, freed) = unsafe { uring.run(entry, freed).await };
    Tuning::Release.check(released.map(drop));
    // If this failed, dropping the memory releases its pages now.
    drop(freed);
}

/// The next pooled size, unless it is over a quarter larger.
pub(super) fn pooled_size(bytes: usize) -> usize {
    let mut sizes = POOLED.iter().map(|(size, _)| *size);
    let near = sizes.find(|size| (bytes..=bytes + bytes / 4).contains(size));
    near.unwrap_or(bytes)
}

fn class_of(capacity: usize) -> Option<usize> {
    POOLED.iter().position(|(size, _)| *size == capacity)
}

/// Whether this thread has fewer than `pieces` free pieces of a pooled size. Always false in a
/// simulation, because the pool may hold memory from another seed, which must not influence this
/// one.
pub fn log_memory_is_short(piece_bytes: usize, pieces: usize) -> bool {
    if world::current().is_some() {
        return false;
    }
    let class = class_of(piece_bytes).expect("log memory is pooled");
    POOL.try_with(|pool| pool.borrow().0[class].len() < pieces.min(POOLED[class].1))
        .unwrap_or(false)
}

/// Lets the kernel prepare memory until this thread has `pieces` free pieces of a pooled size. A
/// buffer of that size then causes no page faults. Does nothing in a simulation. With it, commits
/// from new memory reach 0.8 of the disk's speed instead of 0.6.
pub async fn stock_log_memory(capacity: usize, pieces: usize) {
    while log_memory_is_short(capacity, pieces) {
        if capacity == BULK_PIECE_BYTES {
            BULK_STOCK.set(BULK_STOCK.get() + 1);
        } else {
            shrink_bulk_stock();
        }
        let raw = Raw::new(capacity);
        // The piece goes to the pool when the kernel has finished.
        if !Tuning::Populate.check(populate(Block { raw, capacity }).await) {
            return;
        }
    }
}

/// Gives a free bulk piece back, so that smaller pieces take its place and do not add to it.
fn shrink_bulk_stock() {
    let capacity = BULK_PIECE_BYTES;
    let class = class_of(capacity).expect("log memory is pooled");
    let surplus = POOL.with_borrow_mut(|pool| {
        let free = &mut pool.0[class];
        (free.len() > POOLED[class].1).then(|| free.pop())?
    });
    if let Some(raw) = surplus {
        BULK_STOCK.set(BULK_STOCK.get().saturating_sub(1));
        SpareMemory { raw, capacity }.release();
    }
}

/// Lets another thread touch all pages of `block`.
async fn populate(block: Block) -> io::Result<()> {
    if FileThreads::are_used() {
        let (touched, _) = FileThreads::run(move || (touch(&block), block)).await;
        return touched;
    }
    let uring = Uring::current().await?;
    let (start, len) = pages_of(&block, page_bytes());
    let len = libc::off_t::try_from(len).expect("a piece");
    let entry = opcode::Madvise::new(start, len, libc::MADV_POPULATE_WRITE).build();
    // SAFETY: the entry points to the pages of the block, and changes none of their bytes. The ring
    // keeps the block with the entry, so they stay mapped.
    let (touched, _) = unsafe { uring.run(entry, block).await };
    touched.map(drop)
}

/// Touches all pages of `block` on this thread.
fn touch(block: &Block) -> io::Result<()> {
    let (start, len) = pages_of(block, page_bytes());
    // SAFETY: the block keeps these pages mapped, and the advice changes none of their bytes.
    os_result(unsafe { libc::madvise(start, len, libc::MADV_POPULATE_WRITE) })
}

/// The start and the length of the pages that contain `block`. `madvise` refuses an address inside
/// a page, and a block is aligned only to 4 KiB. The first and last page may have other contents.
fn pages_of(block: &Block, page_bytes: usize) -> (*mut libc::c_void, usize) {
    let start = block.raw.start.as_ptr();
    let before = start.addr() % page_bytes;
    let len = (before + block.capacity).next_multiple_of(page_bytes);
    (start.wrapping_sub(before).cast(), len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BufMut;
    use crate::run_alone;
    use crate::sim::{Simulation, run};

    /// Page faults of this thread so far.
    fn faults() -> i64 {
        let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
        // SAFETY: `usage` is room for the answer.
        let got = unsafe { libc::getrusage(libc::RUSAGE_THREAD, usage.as_mut_ptr()) };
        assert_eq!(got, 0, "the kernel counts");
        // SAFETY: zeroed, and filled by the call.
        unsafe { usage.assume_init() }.ru_minflt
    }

    /// Counts the page faults caused by filling `pieces` pieces of log memory. Returns the pieces
    /// too, because they must not come back from the pool.
    fn faults_of_filling(pieces: usize) -> (i64, Vec<BufMut>) {
        let mut filled: Vec<BufMut> = (0..pieces)
            .map(|_| BufMut::with_capacity(LOG_PIECE_BYTES))
            .collect();
        let before = faults();
        for piece in &mut filled {
            piece.put_zeros(LOG_PIECE_BYTES);
        }
        let after = faults();
        (after - before, filled)
    }

    /// An executor that ends leaks the memory of unfinished operations, which fails the sanitizer.
    async fn let_the_kernel_finish() {
        loop {
            crate::sleep(std::time::Duration::from_millis(1)).await;
            if Uring::unfinished() == 0 {
                return;
            }
        }
    }

    #[test]
    fn memory_in_stock_costs_its_first_user_no_page_fault() {
        // Proves that the kernel has already faulted in the stocked pieces, and that the stock has
        // the requested number of pieces.
        const PIECES: usize = 4;
        crate::keep_large_allocations();
        let outcome = run_alone(async {
            let pages = i64::try_from(PIECES * LOG_PIECE_BYTES / page_bytes()).expect("some");
            let (new, _held) = faults_of_filling(PIECES);
            assert!(log_memory_is_short(LOG_PIECE_BYTES, 1));
            stock_log_memory(LOG_PIECE_BYTES, PIECES).await;
            assert!(
                !log_memory_is_short(LOG_PIECE_BYTES, PIECES)
                    && log_memory_is_short(LOG_PIECE_BYTES, PIECES + 1)
            );
            let (stocked, _held) = faults_of_filling(PIECES);
            assert!(
                log_memory_is_short(LOG_PIECE_BYTES, 1),
                "all of it was taken"
            );
            (new, stocked, pages)
        });
        let (new, stocked, pages) = outcome.expect("a core to run on");
        assert!(new > pages / 2, "{new} faults of {pages} pages");
        // An address sanitizer has a page of its own for eight of them.
        assert!(stocked < pages / 4, "{stocked} faults of {pages} pages");
    }

    #[test]
    fn advice_covers_a_piece_with_whole_pages_of_any_size() {
        let pieces: Vec<Block> = (0..16).map(|_| Block::new(LOG_PIECE_BYTES)).collect();
        for page in [4 << 10, 16 << 10, 64 << 10] {
            for piece in &pieces {
                let (start, len) = pages_of(piece, page);
                assert_eq!((start.addr() % page, len % page), (0, 0));
                let before = piece.start().addr() - start.addr();
                let after = len - before - LOG_PIECE_BYTES;
                assert!(before < page && after < page, "{before} and {after}");
            }
        }
    }

    #[test]
    fn log_memory_of_another_numa_node_is_not_pooled() {
        let on_node_0 = || {
            crate::affinity::pretend_numa_node(0);
            [LOG_PIECE_BYTES, BULK_PIECE_BYTES].map(Block::new)
        };
        for (node, is_pooled) in [(0, true), (1, false)] {
            let pieces = std::thread::spawn(on_node_0).join().unwrap();
            let drop_them = move || {
                crate::affinity::pretend_numa_node(node);
                drop(pieces);
                [LOG_PIECE_BYTES, BULK_PIECE_BYTES].map(|bytes| !log_memory_is_short(bytes, 1))
            };
            let pooled = std::thread::spawn(drop_them).join().unwrap();
            assert_eq!(pooled, [is_pooled; 2]);
        }
    }

    #[test]
    fn large_memory_goes_back() {
        // Proves that a mapping is gone after a while, once on a core with a ring and once on one
        // without. On epoll, a core always has a thread for it.
        use std::os::unix::fs::FileExt;
        const MARK: [u8; 12] = *b"large memory";
        let outcome = run_alone(async {
            let memory = std::fs::File::open("/proc/self/mem").expect("Linux has it");
            for with_ring in [false, true] {
                let on_epoll = FileThreads::are_used();
                if with_ring && !on_epoll {
                    Uring::current().await.expect("a ring");
                }
                let mut large = BufMut::with_capacity(8 * LOG_PIECE_BYTES);
                large.put_zeros(8 * LOG_PIECE_BYTES);
                large.as_mut_slice()[..MARK.len()].copy_from_slice(&MARK);
                let start = large.as_mut_slice().as_ptr().addr() as u64;
                // Another thread may map the same address at once, but without the mark.
                let is_mapped = || {
                    let mut found = [0; MARK.len()];
                    memory.read_exact_at(&mut found, start).is_ok() && found == MARK
                };
                assert!(is_mapped());
                drop(large);
                assert!(
                    with_ring || on_epoll || !is_mapped(),
                    "nobody else would do it"
                );
                while is_mapped() {
                    crate::sleep(std::time::Duration::from_millis(1)).await;
                }
            }
            let_the_kernel_finish().await;
        });
        outcome.expect("a core to run on");
    }

    #[test]
    fn memory_is_never_short_in_the_simulated_world() {
        // Proves that a seed does the same whatever its thread did before.
        let pieces = 16;
        let report = run(Simulation::new(1), move |_| async move {
            stock_log_memory(LOG_PIECE_BYTES, pieces).await;
            log_memory_is_short(LOG_PIECE_BYTES, pieces)
        });
        assert_eq!(report.result, Ok(false));
    }

    #[test]
    fn stocked_bulk_memory_stays_until_smaller_pieces_replace_it() {
        let class = class_of(BULK_PIECE_BYTES).unwrap();
        let free = move || POOL.with_borrow(|pool| pool.0[class].len());
        crate::run_alone(async move {
            let mut held = Vec::new();
            for _ in 0..28 {
                stock_log_memory(BULK_PIECE_BYTES, 1).await;
                held.push(Block::new(BULK_PIECE_BYTES));
            }
            // The buffer of a request is not part of the stock.
            held.push(Block::new(BULK_PIECE_BYTES));
            drop(held);
            assert_eq!(free(), 28);
            stock_log_memory(LOG_PIECE_BYTES, 8).await;
            assert_eq!(free(), POOLED[class].1);
            let_the_kernel_finish().await;
        })
        .unwrap();
    }
}
