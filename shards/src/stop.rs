//! Stops the process on SIGINT or SIGTERM.
//!
//! A separate thread receives the signal, wakes the core that waits for it, and then watches the
//! stop. A core could not do this, because it may be the one that is stuck.

use std::future::poll_fn;
use std::io::{self, Write};
use std::process;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::thread;
use std::time::Duration;

use atomic_waker::AtomicWaker;

use crate::sim::world;

/// The interval at which a stop is checked.
const LOOK_EVERY: Duration = Duration::from_millis(500);

static REQUESTED: AtomicBool = AtomicBool::new(false);
/// The task in [`stop_requested`].
static WAITING: AtomicWaker = AtomicWaker::new();
static SIGNALS: OnceLock<Signals> = OnceLock::new();

/// The signals that request a stop.
struct Signals(libc::sigset_t);

// SAFETY: a signal set is a plain value.
unsafe impl Send for Signals {}
// SAFETY: as above; nothing writes to it once it is made.
unsafe impl Sync for Signals {}

/// Resolves when the process receives SIGINT or SIGTERM. Only one task of the process may wait, and
/// [`watch_stop`] must run.
pub async fn stop_requested() {
    if let Some(world) = world::current() {
        world.stop_requested().await;
        return;
    }
    poll_fn(|cx| {
        WAITING.register(cx.waker());
        if REQUESTED.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

/// Blocks SIGINT and SIGTERM, so that [`watch_stop`] receives them. Call this before any thread
/// starts: threads inherit the blocked signals, and a thread without them would let a signal end
/// the process at once. Repeated calls do nothing.
///
/// # Errors
/// The kernel's error.
pub fn catch_stop_signals() -> io::Result<()> {
    // SAFETY: an all-zero set is valid, and is initialised properly on the next line.
    let mut set: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: the set is ours.
    unsafe { libc::sigemptyset(&raw mut set) };
    for signal in [libc::SIGINT, libc::SIGTERM] {
        // SAFETY: the set is ours and the signals exist.
        unsafe { libc::sigaddset(&raw mut set, signal) };
    }
    // SAFETY: the set is initialised.
    if unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut()) } != 0
    {
        return Err(io::Error::last_os_error());
    }
    SIGNALS.get_or_init(|| Signals(set));
    Ok(())
}

/// Starts the thread that receives the signal. After the signal, it calls `look` every half second
/// with the time since then. If `look` returns a reason and an exit code, the process ends.
///
/// # Errors
/// If [`catch_stop_signals`] was not called, or no thread can be started.
pub fn watch_stop(
    mut look: impl FnMut(Duration) -> Option<(String, i32)> + Send + 'static,
) -> io::Result<()> {
    let signals = SIGNALS
        .get()
        .ok_or_else(|| io::Error::other("signals are not blocked yet"))?;
    let watch = move || {
        wait_for(signals);
        let asked = crate::now();
        REQUESTED.store(true, Ordering::Release);
        WAITING.wake();
        loop {
            thread::sleep(LOOK_EVERY);
            if let Some((reason, code)) = look(asked.elapsed()) {
                // `eprintln!` would panic if standard error is closed.
                let _ = writeln!(io::stderr(), "streambus: {reason}");
                process::exit(code);
            }
        }
    };
    let thread = thread::Builder::new().name("stop".to_owned());
    thread.spawn(watch).map(drop)
}

/// Blocks the calling thread until the process receives SIGINT or SIGTERM. For a process without
/// cores, instead of [`watch_stop`].
///
/// # Panics
/// If [`catch_stop_signals`] was not called.
pub fn wait_for_stop_signal() {
    wait_for(SIGNALS.get().expect("signals are blocked"));
}

/// Sends SIGTERM to another process, by its id. Nothing happens if the process has ended and was
/// waited for.
pub fn ask_to_stop(process: u32) {
    let Ok(process) = libc::pid_t::try_from(process) else {
        return;
    };
    // SAFETY: sending a signal touches no memory of this process.
    unsafe { libc::kill(process, libc::SIGTERM) };
}

fn wait_for(signals: &Signals) {
    let mut signal = 0;
    // SAFETY: the set is initialised, and `signal` is ours to write to.
    while unsafe { libc::sigwait(&raw const signals.0, &raw mut signal) } != 0 {}
}
