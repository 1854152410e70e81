//! A profile of the CPU time of this process.

use std::collections::BTreeMap;
use std::sync::{Mutex, TryLockError};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::Stack;
use crate::snapshots::{set_timer, take_all};
use crate::unwind::StackWalker;

/// How often snapshots are collected.
const COLLECT_EVERY: Duration = Duration::from_millis(10);
/// The most different stacks of a profile, with at most 1 KiB each.
const STACKS_MAX: usize = 50_000;

/// Held during a profile. A process has one profiling timer.
static RUNNING: Mutex<()> = Mutex::new(());

/// Why no profile was taken.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// Try again later.
    #[error("another profile is being taken; try again when it has ended")]
    Busy,
    /// The system does not allow it.
    #[error("the system refuses the profiling timer: {0}; allow the system call setitimer")]
    Timer(#[from] io::Error),
}

/// A stack, and how often a thread was found in it.
#[derive(Debug)]
pub struct CpuSample {
    /// The thread's name.
    pub thread: String,
    /// Its calls. Time in the kernel counts for the function that called the kernel.
    pub stack: Stack,
    /// How often.
    pub count: u64,
}

/// What the threads did.
#[derive(Debug)]
pub struct CpuProfile {
    /// The stacks.
    pub samples: Vec<CpuSample>,
    /// The CPU time that one count stands for.
    pub period: Duration,
    /// Counts that a limit has dropped.
    pub missed: u64,
}

/// Samples `hertz` times in each second of CPU time, as long as `goes_on` says for the time so far.
/// It blocks meanwhile.
///
/// # Errors
/// [`ProfileError`].
pub fn profile_cpu(
    hertz: u32,
    mut goes_on: impl FnMut(Duration) -> bool,
) -> Result<CpuProfile, ProfileError> {
    let _running = match RUNNING.try_lock() {
        Ok(running) => running,
        Err(TryLockError::Poisoned(running)) => running.into_inner(),
        Err(TryLockError::WouldBlock) => return Err(ProfileError::Busy),
    };
    // SAFETY: this thread holds `RUNNING`.
    unsafe { take_all(|_| {}) };
    let mut walker = StackWalker::new();
    let period_us = 1_000_000 / hertz.clamp(1, 1_000);
    let mut counts = BTreeMap::new();
    let mut missed = 0;
    let mut over = 0;
    let began = Instant::now();
    set_timer(period_us)?;
    while goes_on(began.elapsed()) {
        thread::sleep(COLLECT_EVERY);
        let count = |snapshot: &crate::snapshots::Snapshot| {
            let key = (snapshot.thread(), walker.walk(snapshot));
            if counts.len() < STACKS_MAX || counts.contains_key(&key) {
                *counts.entry(key).or_insert(0) += 1;
            } else {
                over += 1;
            }
        };
        // SAFETY: as above.
        missed += unsafe { take_all(count) };
    }
    set_timer(0)?;
    let samples = counts
        .into_iter()
        .map(|((thread, stack), count)| CpuSample {
            thread,
            stack,
            count,
        });
    Ok(CpuProfile {
        samples: samples.collect(),
        period: Duration::from_micros(period_us.into()),
        missed: missed + over,
    })
}
