//! The memory and the priority of the SQL process.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, nice, setrlimit};
use serde::{Deserialize, Serialize};
use streambus_settings::Config;
use streambus_sql::STACK_BYTES;

use crate::worker::WorkerConfig;

/// For what is not state: `SELECT`s, the buffers of tasks, and the row at work.
const BESIDE_STATE_BYTES: u64 = 3 << 29;
/// Less would not run a small query.
const MEMORY_BYTES_MIN: u64 = 64 << 20;
/// One part in this many of the memory stays for the node's connections and other services.
const NODE_SHARE: u64 = 8;
/// Beside a busy core, the process gets a tenth of the CPU. With less, its heartbeats come late.
const NICENESS: i32 = 10;

/// What the node allows its child.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ChildLimits {
    pub(super) memory_bytes: u64,
    threads: usize,
    state_bytes_max: u64,
}

/// What the kernel counts against the limit already. Most of it is the profiler's static tables,
/// which this process never touches.
fn mapped_data_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.split_once("VmData:")?.1.split_whitespace().next()?;
    Some(kib.parse::<u64>().ok()? << 10)
}

impl ChildLimits {
    /// `memory_bytes` is that of the machine or the container, or 0 if it is not known.
    pub(crate) fn new(settings: &Config, lanes: u16, memory_bytes: u64) -> ChildLimits {
        let mut storage = settings.storage.clone();
        storage.fit_memory(lanes, memory_bytes);
        let of_lanes = (storage.lane_memory_bytes() as u64).saturating_mul(lanes.into());
        let spare = match memory_bytes {
            0 => u64::MAX,
            all => (all - all / NODE_SHARE).saturating_sub(of_lanes),
        };
        let state_bytes_max = settings.queries.state_bytes_max as u64;
        ChildLimits {
            memory_bytes: spare.clamp(MEMORY_BYTES_MIN, 2 * state_bytes_max + BESIDE_STATE_BYTES),
            threads: settings.queries.threads,
            state_bytes_max,
        }
    }

    /// The kernel counts whole stacks, although few of their pages are used. Beside the threads of
    /// tasks, there is one for one-off jobs.
    fn stack_bytes(&self) -> u64 {
        ((self.threads + 1) * STACK_BYTES) as u64
    }

    /// Keeps within a limit that the node itself has, which the child inherits.
    pub(super) fn within_own(mut self) -> ChildLimits {
        let own = getrlimit(Resource::Data).current.unwrap_or(u64::MAX);
        self.memory_bytes = self
            .memory_bytes
            .min(own.saturating_sub(self.stack_bytes()));
        self
    }

    /// Puts them on this process. Call it before any thread starts: each has its own priority.
    pub(super) fn impose(&self) -> io::Result<()> {
        let inherited = getrlimit(Resource::Data).current.unwrap_or(u64::MAX);
        let data = self.memory_bytes + self.stack_bytes() + mapped_data_bytes().unwrap_or(0);
        let data = data.min(inherited);
        // A core file at each crash would fill the node's disk with users' records.
        for (resource, bytes) in [(Resource::Data, data), (Resource::Core, 0)] {
            let current = Some(bytes);
            let maximum = Some(bytes);
            setrlimit(resource, Rlimit { current, maximum })?;
        }
        nice(NICENESS)?;
        // The kernel then ends this process before the node. Some containers forbid it.
        let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
        Ok(())
    }

    /// For all `SELECT`s together.
    pub(super) fn select_bytes(&self) -> u64 {
        MEMORY_BYTES_MIN.max(self.memory_bytes / 4)
    }

    pub(super) fn worker(&self, name: String) -> WorkerConfig {
        let half = self.memory_bytes / 2;
        WorkerConfig {
            name,
            threads: self.threads,
            state_bytes_max: self.state_bytes_max.min(half),
            limit_name: if half < self.state_bytes_max {
                "half of the memory that the node has left for SQL"
            } else {
                "queries.state_bytes_max"
            },
            buffer_bytes: usize::try_from(half / 2).unwrap_or(usize::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_child_gets_what_the_lanes_leave() {
        for (memory, lanes, state, wanted, wanted_state) in [
            (0, 1, 256, 2_048..=2_048, 256..=256),
            (24_576, 2, 256, 2_048..=2_048, 256..=256),
            (24_576, 2, 4_096, 9_728..=9_728, 4_096..=4_096),
            (2_048, 1, 256, 512..=1_280, 256..=256),
            (512, 2, 256, 128..=256, 64..=128),
            (64, 1, 256, 64..=64, 32..=32),
        ] {
            let mut settings = Config::default();
            settings.queries.state_bytes_max = state << 20;
            let limits = ChildLimits::new(&settings, lanes, memory << 20);
            assert!(wanted.contains(&(limits.memory_bytes >> 20)), "{limits:?}");
            let state = limits.worker(String::new()).state_bytes_max >> 20;
            assert!(wanted_state.contains(&state), "{limits:?}");
        }
    }
}
