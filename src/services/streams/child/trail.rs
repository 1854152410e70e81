//! Whose work the SQL process does at each moment.
//!
//! A process that runs out of memory or stack cannot say so afterwards. So it writes a mark to a
//! pipe before and after each slice of work. A mark without its twin names a suspect.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::io::{BufReader, Read, Write};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use streambus_runtime::lock;

use crate::definition::Definition;
use crate::owner::Owner;

/// The reader lets marks gather, so that a slice does not wake it. The pipe holds 4,096.
const GATHER_FOR: Duration = Duration::from_millis(20);
/// How long slices run one at a time, after a crash that had several suspects.
const CAREFUL_FOR: Duration = Duration::from_mins(10);

/// Who answers for some work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Suspect(pub(super) u64);

impl Suspect {
    pub(crate) fn tasks_of(query: &Definition) -> Suspect {
        Suspect::of(("tasks", &query.id, query.revision))
    }

    /// For a list or a description, which is not the fault of whoever asks.
    pub(super) fn plan_of(query: &Definition) -> Suspect {
        Suspect::of(("plan", &query.id))
    }

    /// For text that is not stored.
    pub(super) fn user(who: &Owner) -> Suspect {
        Suspect::of(("user", &who.tenant, &who.user))
    }

    /// The hash is the same in both processes, because they are one binary.
    fn of(name: impl Hash) -> Suspect {
        Suspect(BuildHasherDefault::<DefaultHasher>::new().hash_one(name))
    }
}

/// The child's end.
pub(crate) struct Trail {
    pipe: File,
    slices: AtomicU64,
    careful_until: Option<Instant>,
    alone: Mutex<()>,
}

impl Trail {
    pub(super) fn new(pipe: File, is_careful: bool) -> Trail {
        Trail {
            pipe,
            slices: AtomicU64::new(0),
            careful_until: is_careful.then(|| Instant::now() + CAREFUL_FOR),
            alone: Mutex::new(()),
        }
    }

    pub(crate) fn during<T>(&self, suspect: Suspect, slice: impl FnOnce() -> T) -> T {
        let is_careful = self.careful_until.is_some_and(|end| Instant::now() < end);
        let _alone = is_careful.then(|| lock(&self.alone));
        let mark = [self.slices.fetch_add(1, Ordering::Relaxed), suspect.0].map(u64::to_le_bytes);
        // A pipe never splits so short a write. It fails only if the node has ended.
        let _ = (&self.pipe).write_all(mark.as_flattened());
        let done = slice();
        let _ = (&self.pipe).write_all(mark.as_flattened());
        done
    }
}

/// By their numbers, the slices that have begun and not ended.
pub(super) type OpenSlices = Mutex<BTreeMap<u64, Suspect>>;

/// In the node: blocks until the child has ended and all its marks are read.
pub(super) fn follow(pipe: impl Read, open: &OpenSlices) {
    let mut pipe = BufReader::with_capacity(64 << 10, pipe);
    let mut mark = [[0; 8]; 2];
    while pipe.read_exact(mark.as_flattened_mut()).is_ok() {
        let [number, suspect] = mark.map(u64::from_le_bytes);
        let mut slices = lock(open);
        if slices.remove(&number).is_none() {
            slices.insert(number, Suspect(suspect));
        }
        drop(slices);
        if pipe.buffer().is_empty() {
            std::thread::sleep(GATHER_FOR);
        }
    }
}
