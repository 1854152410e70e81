//! Lets a started StreamBus meet a full disk, while most of the real one stays free.
//!
//! The broker gets a large reserve, and a file without a name takes the space above it, except for
//! a little room. The reserve alone would not do: after a refusal the broker takes writes again
//! only at an eighth above its reserve.

use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::error::{Context, PerfError};
use crate::workload::GIB;

/// The largest value of the broker's setting.
const RESERVE_BYTES_MAX: u64 = 1_024 * GIB;

#[derive(Debug)]
pub(crate) struct SmallDisk {
    dir: PathBuf,
    reserve_bytes: u64,
    /// What the broker may write. Its log and its tables each have a copy of a record.
    room_bytes: u64,
}

impl SmallDisk {
    pub(crate) fn new(dir: &Path, bytes_max: Option<u64>) -> Result<Self, PerfError> {
        Ok(SmallDisk {
            dir: dir.to_owned(),
            reserve_bytes: (free_bytes(dir)? / 5 * 4).min(RESERVE_BYTES_MAX),
            room_bytes: bytes_max.map_or(2 * GIB, |bytes| bytes / 2),
        })
    }

    pub(crate) fn setting(&self) -> String {
        format!("storage.min_free_bytes={}", self.reserve_bytes)
    }

    /// Takes the space. It is free again when the file is closed.
    pub(crate) fn fill(&self) -> Result<File, PerfError> {
        let kept = self.reserve_bytes.saturating_add(self.room_bytes);
        let bytes = free_bytes(&self.dir)?.saturating_sub(kept).max(1);
        let take = || -> std::io::Result<File> {
            let file = tempfile::tempfile_in(&self.dir)?;
            fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
            Ok(file)
        };
        take().cannot(format_args!("allocate a file in {}", self.dir.display()))
    }
}

fn free_bytes(dir: &Path) -> Result<u64, PerfError> {
    let disk = statvfs(dir).cannot(format_args!("read the free space of {}", dir.display()))?;
    Ok(disk.f_bavail * disk.f_frsize)
}
