//! What each core last said of its tasks, queues and memory. A core that is stuck can't be asked,
//! so each one publishes regularly.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

static BOARD: OnceLock<Mutex<BTreeMap<u16, (Instant, CoreStats)>>> = OnceLock::new();

/// A task that ran for long without a yield.
#[derive(Debug, Clone)]
pub struct StallStats {
    /// The function of the task.
    pub task: &'static str,
    /// When it ended, in milliseconds since 1970.
    pub ended_ms: i64,
    /// How long it ran.
    pub took: Duration,
}

/// The state of one core.
#[derive(Debug, Clone)]
pub struct CoreStats {
    /// Its tasks.
    pub tasks: u64,
    /// What waits, by name.
    pub queues: Vec<(&'static str, u64)>,
    /// Bytes of memory, by use.
    pub memory_bytes: Vec<(&'static str, u64)>,
    /// The longest stalls, the longest first.
    pub stalls: Vec<StallStats>,
}

/// Has the cores that start from now on publish.
pub fn enable() {
    BOARD.get_or_init(Mutex::default);
}

/// Whether anybody reads what cores publish.
pub fn is_enabled() -> bool {
    BOARD.get().is_some()
}

/// Replaces the state of a core. It never waits: if the board is in use, the next call counts.
pub fn publish(core: u16, stats: CoreStats) {
    if let Some(Ok(mut board)) = BOARD.get().map(Mutex::try_lock) {
        board.insert(core, (Instant::now(), stats));
    }
}

/// The state of each core, with its number and the age of the state.
pub fn all() -> Vec<(u16, Duration, CoreStats)> {
    let Some(board) = BOARD.get() else {
        return Vec::new();
    };
    let board = board.lock().unwrap_or_else(PoisonError::into_inner);
    let cores = board.iter();
    let cores = cores.map(|(core, (at, stats))| (*core, at.elapsed(), stats.clone()));
    cores.collect()
}
