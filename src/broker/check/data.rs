//! Tries on each data directory what a start does there, in a folder that it removes again.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use streambus_settings::Config;
use streambus_shards::{
    BLOCK_BYTES, BufMut, DirLock, DiskError, File, LockError, OpenOptions, disk, now, probe,
    run_alone,
};

use super::{Finding, Verdict};
use crate::node::{Disks, NodeError, new_lanes, refuse_absent};

/// Durable writes of the probe. At 10 ms each, a slow disk's, it takes a second.
const PROBE_WRITES: u32 = 100;
/// Above this a durable write is slower than clients of an ordinary broker expect.
const SYNC_P99_GOOD_US: u64 = 20_000;

/// The findings about all data directories. Without a backend, nothing `may_write`.
pub(super) fn directories(config: &Config, cores: usize, may_write: bool) -> Vec<Finding> {
    let refused = |found: String| {
        let remedy = "a node does not start until that is corrected";
        Finding::new("data", found, Some((Verdict::Fail, remedy)))
    };
    let disks = match Disks::find_working(&config.data) {
        Ok(disks) => disks,
        Err(error) => return vec![refused(error.to_string())],
    };
    let is_new_node = disks.new_directories().count() == disks.directories().len();
    let mut findings = Vec::new();
    for (nth, directory) in disks.directories().enumerate() {
        // While lanes are missing, a start takes an absent directory for their failed disk.
        if nth == 0 || disks.missing().is_empty() {
            let absent = refuse_absent(&config.data, directory).err();
            findings.extend(absent.as_ref().map(NodeError::to_string).map(refused));
        }
        if let Some(link) = directory.ancestors().find(|path| is_dangling(path)) {
            findings.push(refused(format!(
                "{} is a symbolic link to nothing",
                link.display()
            )));
        }
        let holder = existing(directory);
        findings.push(file_system(&holder));
        if is_new_node {
            let lanes = new_lanes(config, cores) / disks.directories().len();
            findings.extend(space(&holder, lanes as u64 * config.storage.wal_file_bytes));
        }
        if may_write {
            findings.extend(try_files(&holder, is_new_node));
        }
    }
    findings
}

/// A start cannot create a directory in the place of such a link.
fn is_dangling(path: &Path) -> bool {
    path.is_symlink() && !path.exists()
}

/// The directory, or the nearest one above it that exists: a check makes none.
fn existing(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    absolute
        .ancestors()
        .find(|path| disk::exists(path))
        .unwrap_or(Path::new("/"))
        .to_path_buf()
}

fn file_system(path: &Path) -> Finding {
    let name = "file system";
    let kind = match probe::file_system(path) {
        Ok(kind) => kind,
        Err(error) => {
            let judged = (Verdict::Fail, "choose another data.dir");
            return Finding::new(name, format!("{}: {error}", path.display()), Some(judged));
        }
    };
    let remedy = match kind.as_str() {
        "ext4" | "xfs" => None,
        "tmpfs" => Some("data is lost when the machine stops: use ext4 or xfs on a disk"),
        "nfs" => {
            Some("use a local disk with ext4 or xfs: syncs and locks over NFS can't be trusted")
        }
        _ => Some("ext4 and xfs are the ones that are tested"),
    };
    let judged = remedy.map(|remedy| (Verdict::Warn, remedy));
    Finding::new(name, format!("{kind} at {}", path.display()), judged)
        .vital_if(kind == "tmpfs" || kind == "nfs")
}

/// Fails if the first log files of a new node's lanes do not fit.
fn space(path: &Path, needed_bytes: u64) -> Option<Finding> {
    let free_bytes = disk::free_bytes(path).ok()?;
    let found = format!(
        "{} has {} MiB free, and the logs of a new node take {} MiB",
        path.display(),
        free_bytes >> 20,
        needed_bytes >> 20
    );
    let remedy = "use a larger disk, or lower storage.wal_file_bytes";
    (free_bytes < needed_bytes).then(|| Finding::new("disk", found, Some((Verdict::Fail, remedy))))
}

/// A step of the probe that has failed.
struct FailedStep {
    /// The name of its finding.
    name: &'static str,
    /// What to do if the file system or the device does not support the step.
    remedy: &'static str,
    error: DiskError,
}

const UNWRITABLE: &str =
    "make the data directory writable for this user, or choose another data.dir";

impl FailedStep {
    fn of(name: &'static str, remedy: &'static str) -> impl Fn(DiskError) -> FailedStep + Copy {
        move |error| FailedStep {
            name,
            remedy,
            error,
        }
    }

    fn finding(&self, is_new_node: bool) -> Finding {
        let full = "free some space, or use a larger disk";
        let (name, judged) = match &self.error {
            // A node that has its files starts on a full disk, so that topics can be deleted.
            DiskError::NoSpace { .. } if !is_new_node => ("disk", (Verdict::Warn, full)),
            DiskError::NoSpace { .. } => ("disk", (Verdict::Fail, full)),
            DiskError::Io { error, .. }
                if matches!(
                    error.kind(),
                    ErrorKind::InvalidInput | ErrorKind::Unsupported
                ) =>
            {
                (self.name, (Verdict::Fail, self.remedy))
            }
            error if error.is_of_device() => (
                "disk",
                (Verdict::Fail, "check the disk and its mount with `dmesg`"),
            ),
            _ => ("disk", (Verdict::Fail, UNWRITABLE)),
        };
        Finding::new(name, self.error.to_string(), Some(judged)).vital_if(true)
    }
}

fn try_files(directory: &Path, is_new_node: bool) -> Vec<Finding> {
    let folder = directory.join(format!(".streambus-check-{}", std::process::id()));
    let outcome = run_alone(async move {
        let outcome = write_log(&folder).await;
        // A folder that was never made can't be removed: then the outcome says why.
        let _ = std::fs::remove_dir_all(&folder);
        outcome
    });
    match outcome {
        Err(error) => vec![Finding::new(
            "disk",
            error.to_string(),
            Some((Verdict::Fail, "see the findings above")),
        )],
        Ok(Err(step)) => vec![step.finding(is_new_node)],
        Ok(Ok(latencies)) => vec![
            Finding::new("direct I/O", "works", None),
            sync_latency(latencies),
        ],
    }
}

/// Creates a log file as a lane does. Returns how long each durable write to it took, in µs.
async fn write_log(folder: &Path) -> Result<Vec<u64>, FailedStep> {
    let unsupported = FailedStep::of("disk", "use a local disk with ext4 or xfs");
    let no_direct_io = FailedStep::of(
        "direct I/O",
        "use a file system with O_DIRECT, such as ext4 or xfs",
    );
    let no_fallocate = FailedStep::of(
        "disk",
        "use a file system with fallocate, such as ext4 or xfs; ext2 and ext3 have none",
    );
    let large_sectors = FailedStep::of(
        "direct I/O",
        "the disk refuses writes of 4 KiB: format it with sectors of at most 4 KiB (`lsblk -o NAME,LOG-SEC`)",
    );
    disk::create_dir_all(folder).map_err(unsupported)?;
    let _lock = lock(folder).map_err(unsupported)?;
    let unfinished = folder.join("new");
    let path = folder.join("log");
    let options = OpenOptions {
        write: true,
        create: true,
        direct: true,
        ..OpenOptions::default()
    };
    let opened = File::open(&unfinished, options).await;
    let file = opened.map_err(no_direct_io)?;
    file.allocate(BLOCK_BYTES as u64)
        .await
        .map_err(no_fallocate)?;
    let mut block = BufMut::with_capacity(BLOCK_BYTES);
    block.put_zeros(BLOCK_BYTES);
    let block = block.freeze();
    // The first write makes the block, which takes longer than overwriting it: not counted.
    file.write_at(0, &block).await.map_err(large_sectors)?;
    file.datasync().await.map_err(unsupported)?;
    disk::rename(&unfinished, &path)
        .await
        .map_err(unsupported)?;
    disk::sync_dir(folder).await.map_err(unsupported)?;
    let mut latencies = Vec::new();
    for _ in 0..PROBE_WRITES {
        let start = now();
        file.write_synced(0, &block).await.map_err(unsupported)?;
        latencies.push(u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX));
    }
    Ok(latencies)
}

fn lock(folder: &Path) -> Result<DirLock, DiskError> {
    DirLock::acquire(folder).map_err(|refused| match refused {
        LockError::Io { path, error } => disk::failure(&path, "flock", error),
        LockError::Held { path, .. } => disk::failure(&path, "flock", ErrorKind::WouldBlock.into()),
    })
}

fn sync_latency(mut latencies: Vec<u64>) -> Finding {
    latencies.sort_unstable();
    let at = |percent: usize| {
        latencies
            .get(latencies.len() * percent / 100)
            .copied()
            .unwrap_or(0)
    };
    let median = at(50);
    let tail = at(99);
    let slow = (
        Verdict::Warn,
        "acknowledgements wait for this: use a faster disk, or one with power-loss protection",
    );
    Finding::new(
        "durable write",
        format!("4 KiB p50 {median} us, p99 {tail} us"),
        (tail > SYNC_P99_GOOD_US).then_some(slow),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_syncs_are_a_warning() {
        assert_eq!(sync_latency(vec![100; 100]).verdict, Verdict::Ok);
        assert_eq!(sync_latency(vec![50_000; 100]).verdict, Verdict::Warn);
    }

    #[test]
    fn only_a_file_system_that_loses_records_is_vital() {
        assert!(file_system(Path::new("/dev/shm")).is_vital);
        assert!(!file_system(Path::new("/proc")).is_vital);
    }

    #[test]
    fn the_remedy_of_a_step_is_given_only_if_the_step_is_not_supported() {
        let own = "the remedy of the step";
        let fail = Verdict::Fail;
        // The first column is an `errno`: EINVAL, EOPNOTSUPP, EACCES, EIO and ENOSPC.
        for (code, is_new_node, verdict, remedy) in [
            (22, true, fail, own),
            (95, false, fail, own),
            (13, true, fail, "writable"),
            (5, true, fail, "dmesg"),
            (28, true, fail, "space"),
            (28, false, Verdict::Warn, "space"),
        ] {
            let error = std::io::Error::from_raw_os_error(code);
            let step = FailedStep::of("disk", own)(disk::failure(Path::new("log"), "write", error));
            let finding = step.finding(is_new_node);
            assert_eq!(finding.verdict, verdict, "{finding:?}");
            assert!(finding.remedy.unwrap().contains(remedy), "{finding:?}");
        }
    }

    #[test]
    fn a_check_leaves_nothing_behind() {
        let parent = tempfile::tempdir().unwrap();
        let mut config = Config::default();
        config.data.dir = parent.path().join("not/there").display().to_string();
        let findings = directories(&config, 1, true);
        assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0);
        let is_timed = |finding: &Finding| finding.name == "durable write";
        assert!(findings.iter().any(is_timed), "{findings:?}");
    }
}
