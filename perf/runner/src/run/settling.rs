//! Waits until the disks have finished what earlier runs left them.

use std::time::{Duration, Instant};

use super::Runner;
use crate::error::PerfError;

const STEP: Duration = Duration::from_millis(250);
/// A started Kafka removes the files of a deleted topic after a second.
const WAIT_MIN: Duration = Duration::from_millis(1_250);
/// 2 MiB in a step. Idle brokers write far less.
const IDLE_SECTORS_MAX: u64 = 4_096;

impl Runner {
    /// Returns whether the disks of this machine became idle within `limit`.
    pub(super) fn settle(&self, limit: Duration) -> Result<bool, PerfError> {
        self.bar.set_message("letting the disk settle");
        let moved = || sectors(&std::fs::read_to_string("/proc/diskstats").unwrap_or_default());
        let began = Instant::now();
        rustix::fs::sync();
        while !self.is_stopped() {
            let before = moved();
            std::thread::sleep(STEP.min(limit));
            // Also makes the file system discard the blocks of deleted files now.
            rustix::fs::sync();
            let is_idle = moved().saturating_sub(before) <= IDLE_SECTORS_MAX;
            if is_idle && began.elapsed() >= WAIT_MIN || began.elapsed() >= limit {
                return Ok(is_idle);
            }
        }
        Err(PerfError::Interrupted)
    }
}

/// The sectors that all devices have read, written and discarded.
fn sectors(diskstats: &str) -> u64 {
    let of_device =
        |line: &str| [5, 9, 16].map(|at| line.split_whitespace().nth(at)?.parse::<u64>().ok());
    diskstats.lines().flat_map(of_device).flatten().sum()
}

#[cfg(test)]
mod tests {
    #[test]
    fn reads_writes_and_discards_keep_a_disk_busy() {
        let stats =
            " 254 0 vda 7 7 1 7 7 7 20 7 7 7 7 7 7 300 7 7 7\n8 0 sda 7 7 4000 7 7 7 0 7 7 7 7";
        assert_eq!(super::sectors(stats), 4_321);
    }
}
