//! Locks the data directories, and creates those that are new.

use std::path::Path;

use streambus_broker_control::log::OpenedLog;
use streambus_settings::Config;
use streambus_settings::node::DataConfig;
use streambus_shards::{DirLock, DiskError, LockError, disk};

use super::NodeError;
use super::disks::Disks;

/// Refuses a directory that another process uses. Writes nothing.
pub(crate) fn refuse_in_use(directory: &Path) -> Result<(), NodeError> {
    // A directory that does not exist or was never locked is not in use.
    let names = disk::list(directory).unwrap_or_default();
    if !names.iter().any(|name| name == DirLock::FILE_NAME) {
        return Ok(());
    }
    match DirLock::acquire_to_look(directory) {
        Err(LockError::Held { holder, .. }) => Err(in_use(directory, &holder)),
        // `prepare` locks the directory and reports other errors.
        Ok(_) | Err(LockError::Io { .. }) => Ok(()),
    }
}

fn in_use(directory: &Path, holder: &str) -> NodeError {
    let holder = if holder.parse::<u32>().is_ok() {
        format!("another broker (process {holder}) uses it")
    } else {
        "another broker uses it".to_owned()
    };
    NodeError::Directory {
        path: directory.display().to_string(),
        reason: format!("{holder}; stop that broker or choose another directory"),
    }
}

/// Locks the data directories. While lanes are missing, a bare one is left alone: it may be the
/// mount point of their disk.
pub(super) fn lock_disks(config: &Config) -> Result<(Disks, Vec<DirLock>), NodeError> {
    let home = Path::new(&config.data.dir);
    refuse_absent(&config.data, home)?;
    create(home)?;
    let mut locks = vec![DirLock::acquire(home).map_err(|error| not_locked(home, error))?];
    let mut disks = Disks::find_working(&config.data).map_err(|error| NodeError::Directory {
        path: config.data.dir.clone(),
        reason: error.to_string(),
    })?;
    let is_whole = disks.missing().is_empty();
    locks.extend(lock_further(config, &mut disks, is_whole)?);
    Ok((disks, locks))
}

/// Locks those that [`lock_disks`] has left alone, unless the metadata show that they had lanes.
pub(super) fn lock_new_disks(
    config: &Config,
    disks: &mut Disks,
    opened: &OpenedLog,
) -> Result<Vec<DirLock>, NodeError> {
    let found = disks.take_missing_for_failed(&opened.image, opened.identity.node);
    found.map_err(|reason| NodeError::Directory {
        path: config.data.dir.clone(),
        reason,
    })?;
    lock_further(config, disks, true)
}

fn lock_further(
    config: &Config,
    disks: &mut Disks,
    also_bare: bool,
) -> Result<Vec<DirLock>, NodeError> {
    let mut locks = Vec::new();
    for (nth, path) in disks.take_unlocked(also_bare) {
        refuse_absent(&config.data, &path)?;
        create(&path)?;
        match DirLock::acquire(&path) {
            Err(LockError::Io { error, .. }) if disk::is_of_device(&error) => {
                disks.fail(nth, &format!("it can't be locked: {error}"));
            }
            locked => locks.push(locked.map_err(|error| not_locked(&path, error))?),
        }
    }
    Ok(locks)
}

/// Refuses a directory that does not exist, if `data.must_exist` says so.
pub(crate) fn refuse_absent(data: &DataConfig, directory: &Path) -> Result<(), NodeError> {
    if !data.must_exist || !matches!(disk::list(directory), Err(DiskError::NotFound { .. })) {
        return Ok(());
    }
    Err(NodeError::Directory {
        path: directory.display().to_string(),
        reason: "it does not exist, and data.must_exist is true; mount its disk, or create the directory if the disk is new".to_owned(),
    })
}

fn create(directory: &Path) -> Result<(), NodeError> {
    disk::create_dir_all(directory).map_err(|error| NodeError::Directory {
        path: directory.display().to_string(),
        reason: format!("{error}; choose another with --data-dir or make it writable"),
    })
}

fn not_locked(directory: &Path, error: LockError) -> NodeError {
    match error {
        LockError::Held { holder, .. } => in_use(directory, &holder),
        LockError::Io { error, .. } => NodeError::Directory {
            path: directory.display().to_string(),
            reason: format!(
                "{error}; check the disk and its free space, and make it writable for this user"
            ),
        },
    }
}
