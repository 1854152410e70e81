//! Waits for the writes that an earlier process has left in the kernel.
//!
//! A disk may hold a write for longer than its process lives. Recovery would not see that write,
//! and the next commit would take its place in the log. The write would then replace records that
//! were acknowledged.

use std::path::{Path, PathBuf};
use std::time::Duration;

use streambus_planted as planted;
use streambus_shards::{disk, now, sleep};

use super::disks::Disks;
use super::prepare::{LANE_PREFIX, METADATA_DIR};

/// Linux gives up on a command of a disk after 30 s, and then resets the device.
const WAIT_MAX: Duration = Duration::from_mins(1);
/// After each `kill -9` under load, the kernel needs some milliseconds. That is no news.
const QUIET_WAIT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(5);

/// A file that another process may still change.
#[derive(Debug, thiserror::Error)]
#[error(
    "{path} is still open for writing after {} s: the disk holds a write of an earlier process, or another program has the file open; check the disk (dmesg) and the file (fuser), then try again",
    WAIT_MAX.as_secs()
)]
pub struct LateWrite {
    path: PathBuf,
}

/// Returns once no earlier process can change the lanes or the metadata. Lock the directories
/// first, and open none of their files before.
///
/// # Errors
/// [`LateWrite`] if that takes too long. Nothing was changed.
pub async fn await_late_writes(disks: &Disks) -> Result<(), LateWrite> {
    if planted::on("ignore-late-writes") {
        return Ok(());
    }
    let mut began = None;
    let mut has_warned = false;
    for path in disks.directories().flat_map(files_with_direct_writes) {
        // This process can't use a file that it can't open. Recovery reports or repairs that.
        while disk::has_writer(&path).unwrap_or(false) {
            let waited = began.get_or_insert_with(now).elapsed();
            if waited >= WAIT_MAX {
                return Err(LateWrite { path });
            }
            if waited >= QUIET_WAIT && !has_warned {
                has_warned = true;
                tracing::warn!(
                    file = %path.display(),
                    "waiting for a write of an earlier process; the disk is slow or stalled"
                );
            }
            sleep(PAUSE).await;
        }
    }
    Ok(())
}

/// The files of all lanes, also of unfinished ones, and of the metadata. Not those beside them:
/// one of these may be a log that its user keeps open.
fn files_with_direct_writes(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for name in disk::list(directory).unwrap_or_default() {
        if name.starts_with(LANE_PREFIX) || name == METADATA_DIR {
            let folder = directory.join(name);
            let names = disk::list(&folder).unwrap_or_default();
            files.extend(names.iter().map(|name| folder.join(name)));
        }
    }
    files
}
