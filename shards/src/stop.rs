//! Stops the process on SIGINT or SIGTERM, and lets it read its files again on SIGHUP.
//!
//! A separate thread receives the signal, wakes the core that waits for it, and then watches the
//! stop. A core could not do this, because it may be the one that is stuck.

use std::future::poll_fn;
use std::io::{self, Write};
use std::process;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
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
/// What [`on_hangup`] was given.
static RELOADS: Mutex<Vec<Box<dyn FnMut() + Send>>> = Mutex::new(Vec::new());
/// How many SIGHUPs wait for their reload, or are in it.
static HANGUPS: AtomicUsize = AtomicUsize::new(0);

/// The signals that are caught.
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

/// Blocks SIGINT, SIGTERM and SIGHUP, so that [`watch_stop`] receives them. Call this before any
/// thread starts: threads inherit the blocked signals, and a thread without them would let a signal
/// end the process at once. Repeated calls do nothing.
///
/// # Errors
/// The kernel's error.
pub fn catch_stop_signals() -> io::Result<()> {
    // SAFETY: an all-zero set is valid, and is initialised properly on the next line.
    let mut set: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: the set is ours.
    unsafe { libc::sigemptyset(&raw mut set) };
    for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGHUP] {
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
        while wait_for(signals) == libc::SIGHUP {
            begin_reload();
        }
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

/// Has `reload` called after each SIGHUP, while [`watch_stop`] runs.
pub fn on_hangup(reload: impl FnMut() + Send + 'static) {
    let mut all = RELOADS.lock().unwrap_or_else(PoisonError::into_inner);
    all.push(Box::new(reload));
}

/// Reloads on a thread of its own, because a file that hangs must not prevent a stop.
fn begin_reload() {
    if HANGUPS.fetch_add(1, Ordering::AcqRel) > 0 {
        return;
    }
    let reload = || {
        let mut due = HANGUPS.load(Ordering::Acquire);
        while due > 0 {
            let mut all = RELOADS.lock().unwrap_or_else(PoisonError::into_inner);
            all.iter_mut().for_each(|reload| reload());
            due = HANGUPS.fetch_sub(due, Ordering::AcqRel) - due;
        }
    };
    let thread = thread::Builder::new().name("reload".to_owned());
    if let Err(error) = thread.spawn(reload) {
        HANGUPS.store(0, Ordering::Release);
        let _ = writeln!(
            io::stderr(),
            "streambus: SIGHUP has reloaded nothing: {error}"
        );
    }
}

/// Blocks the calling thread until the process receives SIGINT, SIGTERM, or SIGHUP outside of
/// `nohup`. For a process without cores, instead of [`watch_stop`].
///
/// # Panics
/// If [`catch_stop_signals`] was not called.
pub fn wait_for_stop_signal() {
    let signals = SIGNALS.get().expect("signals are blocked");
    while wait_for(signals) == libc::SIGHUP && ignores_hangups() {}
}

fn ignores_hangups() -> bool {
    // SAFETY: an all-zero action is valid.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action, the call only writes to `action`, which is ours.
    unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) };
    action.sa_sigaction == libc::SIG_IGN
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

fn wait_for(signals: &Signals) -> libc::c_int {
    let mut signal = 0;
    // SAFETY: the set is initialised, and `signal` is ours to write to.
    while unsafe { libc::sigwait(&raw const signals.0, &raw mut signal) } != 0 {}
    signal
}
