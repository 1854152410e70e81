//! Copies of the registers and the stack of threads that the profiling timer interrupts.
//!
//! Unwinding in a signal handler can deadlock or crash. So the handler only copies bytes into a
//! free slot, with system calls, and another thread unwinds the copy.

use std::cell::UnsafeCell;
use std::ffi::{c_int, c_void};
use std::io;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU8, AtomicU64};

/// The kernel copies whole pieces, and stops at the first that is not mapped. No page is smaller.
const PIECE_BYTES: usize = 4 << 10;
/// The pieces of a stack that are copied. Deeper calls lose their outermost frames.
const PIECES: usize = 32;
/// Enough for 128 busy cores between two looks. Slots that are never used take no memory.
const SLOTS_MAX: usize = 128;

const FREE: u8 = 0;
const WRITTEN: u8 = 1;
const FULL: u8 = 2;

/// The registers that unwinding needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Registers {
    pub(crate) instruction: u64,
    pub(crate) stack: u64,
    pub(crate) frame: u64,
    #[cfg(target_arch = "aarch64")]
    pub(crate) link: u64,
}

/// A thread at one moment.
pub(crate) struct Snapshot {
    pub(crate) registers: Registers,
    thread: [u8; 16],
    /// The address of the first byte of `stack`.
    start: u64,
    copied: usize,
    stack: [u8; PIECES * PIECE_BYTES],
}

impl Snapshot {
    pub(crate) fn thread(&self) -> String {
        let name = self.thread.split(|byte| *byte == 0).next();
        String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
    }

    /// The word of the stack at an address, if it was copied.
    pub(crate) fn word(&self, address: u64) -> Option<u64> {
        let position = usize::try_from(address.checked_sub(self.start)?).ok()?;
        let bytes = self.stack[..self.copied].get(position..)?.first_chunk()?;
        Some(u64::from_ne_bytes(*bytes))
    }
}

struct Slot {
    state: AtomicU8,
    snapshot: UnsafeCell<Snapshot>,
}

// SAFETY: a handler uses the snapshot only between FREE and FULL, which one handler at a time
// reaches. `take_all` only reads it, while it is FULL.
unsafe impl Sync for Slot {}

// SAFETY: a slot has only integers, and zero means FREE.
static SLOTS: [Slot; SLOTS_MAX] = unsafe { std::mem::zeroed() };
static MISSED: AtomicU64 = AtomicU64::new(0);

#[cfg(target_arch = "x86_64")]
fn registers(context: &libc::ucontext_t) -> Registers {
    let register =
        |number: c_int| context.uc_mcontext.gregs[number.unsigned_abs() as usize].cast_unsigned();
    Registers {
        instruction: register(libc::REG_RIP),
        stack: register(libc::REG_RSP),
        frame: register(libc::REG_RBP),
    }
}

#[cfg(target_arch = "aarch64")]
fn registers(context: &libc::ucontext_t) -> Registers {
    let machine = &context.uc_mcontext;
    Registers {
        instruction: machine.pc,
        stack: machine.sp,
        frame: machine.regs[29],
        link: machine.regs[30],
    }
}

extern "C" fn on_timer(_: c_int, _: *mut libc::siginfo_t, context: *mut c_void) {
    let claim = |slot: &&Slot| {
        let claimed = slot.state.compare_exchange(FREE, WRITTEN, Acquire, Relaxed);
        claimed.is_ok()
    };
    let Some(slot) = SLOTS.iter().find(claim) else {
        MISSED.fetch_add(1, Relaxed);
        return;
    };
    // SAFETY: this has no preconditions.
    let errno = unsafe { libc::__errno_location() };
    // SAFETY: it points to this thread's errno.
    let interrupted_errno = unsafe { *errno };
    // SAFETY: this handler has claimed the slot.
    let snapshot = unsafe { &mut *slot.snapshot.get() };
    // SAFETY: with SA_SIGINFO, the kernel passes a valid context.
    snapshot.registers = registers(unsafe { &*context.cast() });
    // SAFETY: the kernel writes at most 16 bytes.
    unsafe { libc::prctl(libc::PR_GET_NAME, snapshot.thread.as_mut_ptr()) };
    copy_stack(snapshot);
    slot.state.store(FULL, Release);
    // SAFETY: as above.
    unsafe { *errno = interrupted_errno };
}

/// The end of the stack is not known, so the kernel copies: it stops where a read would crash.
fn copy_stack(snapshot: &mut Snapshot) {
    snapshot.start = snapshot.registers.stack & !(PIECE_BYTES as u64 - 1);
    let pieces: [libc::iovec; PIECES] = std::array::from_fn(|piece| libc::iovec {
        iov_base: snapshot.start.wrapping_add((piece * PIECE_BYTES) as u64) as *mut c_void,
        iov_len: PIECE_BYTES,
    });
    let copy = libc::iovec {
        iov_base: snapshot.stack.as_mut_ptr().cast(),
        iov_len: snapshot.stack.len(),
    };
    let process = std::process::id().cast_signed();
    let count = PIECES as libc::c_ulong;
    // SAFETY: the kernel writes only to `copy`, and checks the addresses that it reads.
    let copied =
        unsafe { libc::process_vm_readv(process, &raw const copy, 1, pieces.as_ptr(), count, 0) };
    snapshot.copied = usize::try_from(copied).unwrap_or(0);
}

/// Takes a snapshot each time that the process has used this much CPU time; 0 stops that. The
/// handler stays, because a late signal without it would end the process.
pub(crate) fn set_timer(every_us: u32) -> io::Result<()> {
    // SAFETY: zeros are a valid action with an empty mask.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    action.sa_sigaction = on_timer as *const () as usize;
    action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
    // SAFETY: the action is valid, and its handler makes only system calls.
    if unsafe { libc::sigaction(libc::SIGPROF, &raw const action, std::ptr::null_mut()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let every = libc::timeval {
        tv_sec: (every_us / 1_000_000).into(),
        tv_usec: (every_us % 1_000_000).into(),
    };
    let timer = libc::itimerval {
        it_interval: every,
        it_value: every,
    };
    let which = libc::ITIMER_PROF;
    let no_old = std::ptr::null_mut::<libc::itimerval>();
    // SAFETY: the kernel only reads `timer`.
    match unsafe { libc::syscall(libc::SYS_setitimer, which, &raw const timer, no_old) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Passes on the snapshots that wait, and frees their slots. Returns how many found no slot.
///
/// # Safety
/// Only one thread at a time may call this.
pub(crate) unsafe fn take_all(mut take: impl FnMut(&Snapshot)) -> u64 {
    for slot in SLOTS.iter().filter(|slot| slot.state.load(Acquire) == FULL) {
        // SAFETY: no handler writes a full slot, and only this thread frees it.
        take(unsafe { &*slot.snapshot.get() });
        slot.state.store(FREE, Release);
    }
    MISSED.swap(0, Relaxed)
}
