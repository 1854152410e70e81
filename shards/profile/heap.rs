//! Samples allocations, and keeps their stacks while they live.
//!
//! Memory still comes from the system's allocator. While sampling is off, an allocation costs one
//! more load of a flag. The table of samples has a fixed size and no lock.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use crate::{ProfileError, Stack};

/// On average, one allocation is sampled for this many bytes.
pub const HEAP_SAMPLE_BYTES: u32 = 512 << 10;
/// The frames that are kept of a stack.
const FRAMES_MAX: usize = 47;
/// Slots in which an address can be. They fill one cache line, which each release reads.
const WAYS: usize = 8;
/// With 8 slots each, they have room for the samples of about 16 GiB.
const BUCKET_BITS: u32 = 13;
const SLOTS: usize = WAYS << BUCKET_BITS;

/// No allocation has these addresses.
const FREE: usize = 0;
const CLAIMED: usize = 1;
/// Spreads numbers over all bits: 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

#[repr(align(64))]
struct Addresses([AtomicUsize; SLOTS]);

static IS_ON: AtomicBool = AtomicBool::new(false);
static ADDRESSES: Addresses = Addresses([const { AtomicUsize::new(FREE) }; SLOTS]);
/// For each slot the size, then the frames up to a zero. Unused parts take no memory.
static DETAILS: [Details; SLOTS] = [const { [const { AtomicU64::new(0) }; 1 + FRAMES_MAX] }; SLOTS];
static DRAWS: AtomicU64 = AtomicU64::new(0);

/// The most samples in a profile of allocations: those of about 8 GiB.
const RECORDS_MAX: usize = 16 << 10;
/// As [`DETAILS`], in the order of the allocations.
static RECORDS: [Details; RECORDS_MAX] =
    [const { [const { AtomicU64::new(0) }; 1 + FRAMES_MAX] }; RECORDS_MAX];
/// The next free record. It is beyond the last one while no profile is taken.
static NEXT_RECORD: AtomicUsize = AtomicUsize::new(RECORDS_MAX);
static IS_RECORDING: AtomicBool = AtomicBool::new(false);

type Details = [AtomicU64; 1 + FRAMES_MAX];

thread_local! {
    /// The bytes until the next sample. 0 until the thread has drawn them.
    static BYTES_LEFT: Cell<usize> = const { Cell::new(0) };
}

/// The system's allocator, with samples once [`sample_heap`] was called.
pub struct SamplingAllocator;

// SAFETY: each method passes its arguments to the system's allocator, and returns its result.
unsafe impl GlobalAlloc for SamplingAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promise.
        allocated(unsafe { System.alloc(layout) }, layout.size())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promise.
        allocated(unsafe { System.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn realloc(&self, old: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        released(old);
        // SAFETY: the caller's promise.
        allocated(unsafe { System.realloc(old, layout, bytes) }, bytes)
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // First, because another thread may get the address afterwards.
        released(block);
        // SAFETY: the caller's promise.
        unsafe { System.dealloc(block, layout) };
    }
}

#[inline]
fn allocated(block: *mut u8, bytes: usize) -> *mut u8 {
    if IS_ON.load(Relaxed) && !block.is_null() {
        count(block.addr(), bytes);
    }
    block
}

#[inline]
fn released(block: *mut u8) {
    if IS_ON.load(Relaxed) {
        forget(block.addr());
    }
}

fn slots_of(address: usize) -> std::ops::Range<usize> {
    let bucket = (address as u64).wrapping_mul(SPREAD) >> (u64::BITS - BUCKET_BITS);
    let first = usize::try_from(bucket).unwrap_or(0) * WAYS;
    first..first + WAYS
}

fn forget(address: usize) {
    let slots = &ADDRESSES.0[slots_of(address)];
    if let Some(slot) = slots.iter().find(|slot| slot.load(Relaxed) == address) {
        slot.store(FREE, Release);
    }
}

/// A distance with an exponential distribution, so that no pattern of sizes escapes the samples.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "it is positive, and at most 23 times the mean"
)]
fn draw_distance() -> usize {
    let drawn = DRAWS.fetch_add(SPREAD, Relaxed);
    let mixed = (drawn ^ (drawn >> 31)).wrapping_mul(SPREAD);
    let uniform = (f64::from((mixed >> 32) as u32) + 0.5) / (f64::from(u32::MAX) + 1.0);
    1 + (-uniform.ln() * f64::from(HEAP_SAMPLE_BYTES)) as usize
}

#[inline(never)]
fn count(address: usize, bytes: usize) {
    let left = match BYTES_LEFT.get() {
        0 => draw_distance(),
        left => left,
    };
    if bytes < left {
        return BYTES_LEFT.set(left - bytes);
    }
    // Should the unwinder allocate, that is not sampled.
    BYTES_LEFT.set(usize::MAX);
    let claim = |slot: &usize| {
        let claimed = ADDRESSES.0[*slot].compare_exchange(FREE, CLAIMED, Acquire, Relaxed);
        claimed.is_ok()
    };
    if let Some(slot) = slots_of(address).find(claim) {
        let [size, frames @ ..] = &DETAILS[slot];
        size.store(bytes as u64, Relaxed);
        let mut frames = frames.iter();
        let keep = |frame: &backtrace::Frame| {
            let call = (frame.ip().addr() as u64).saturating_sub(1);
            frames.next().map(|to| to.store(call, Relaxed)).is_some()
        };
        // SAFETY: on Linux the unwinder may run on many threads. The safe variant takes a lock.
        unsafe { backtrace::trace_unsynchronized(keep) };
        frames.for_each(|unused| unused.store(0, Relaxed));
        if let Some(record) = RECORDS.get(NEXT_RECORD.fetch_add(1, Relaxed)) {
            // The size comes last, and says that the record is whole.
            for (to, from) in record.iter().zip(&DETAILS[slot]).rev() {
                to.store(from.load(Relaxed), Release);
            }
        }
        ADDRESSES.0[slot].store(address, Release);
    }
    BYTES_LEFT.set(draw_distance());
}

/// Samples allocations from now on. The binary must have [`SamplingAllocator`] as its allocator.
pub fn sample_heap() {
    IS_ON.store(true, Relaxed);
}

/// A sampled allocation.
#[derive(Debug)]
pub struct HeapSample {
    /// The calls that made it, from within the allocator.
    pub stack: Stack,
    /// The number of allocations that it stands for.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "these are estimates, and far below 2^53"
)]
fn sample_of([size, frames @ ..]: &Details) -> HeapSample {
    let frames = frames.iter().map(|frame| frame.load(Relaxed));
    let bytes = size.load(Relaxed).max(1) as f64;
    let chance = -(-bytes / f64::from(HEAP_SAMPLE_BYTES)).exp_m1();
    HeapSample {
        stack: frames.take_while(|frame| *frame != 0).collect(),
        objects: chance.recip().round() as u64,
        bytes: (bytes / chance) as u64,
    }
}

/// The sampled allocations that live now.
pub fn heap_samples() -> Vec<HeapSample> {
    let slots = ADDRESSES.0.iter().zip(&DETAILS);
    let samples = slots.filter_map(|(slot, details)| {
        let address = Some(slot.load(Acquire)).filter(|address| *address > CLAIMED)?;
        let sample = sample_of(details);
        // Otherwise the slot was reused during the read.
        (slot.load(Acquire) == address).then_some(sample)
    });
    samples.collect()
}

/// The sampled allocations from now on, freed or not. `goes_on` gets the time so far. The profile
/// also ends when its table is full.
///
/// # Errors
/// [`ProfileError::Busy`] while another one is taken.
pub fn profile_allocations(
    mut goes_on: impl FnMut(Duration) -> bool,
) -> Result<Vec<HeapSample>, ProfileError> {
    if IS_RECORDING.swap(true, Acquire) {
        return Err(ProfileError::Busy);
    }
    for record in RECORDS.iter().filter(|record| record[0].load(Relaxed) != 0) {
        record[0].store(0, Relaxed);
    }
    let began = Instant::now();
    NEXT_RECORD.store(0, Release);
    while NEXT_RECORD.load(Relaxed) < RECORDS_MAX && goes_on(began.elapsed()) {
        std::thread::sleep(Duration::from_millis(20));
    }
    let taken = RECORDS.iter().take(NEXT_RECORD.swap(RECORDS_MAX, Relaxed));
    let samples = taken
        .filter(|record| record[0].load(Acquire) != 0)
        .map(sample_of)
        .collect();
    IS_RECORDING.store(false, Release);
    Ok(samples)
}
