//! Keeps a place from mixing keys, and retires old ones.
//!
//! A backup reuses chunks without reading them. So `keys/` has a file for each key in use, and a
//! writer must be able to read all of those. Otherwise it could not restore its own backup.

use crate::lease::Lease;
use crate::manifest::MANIFEST_BYTES_MAX;
use crate::repository::{CHUNKS, MANIFESTS, Repository};
use crate::{BackupError, Parallelism, workers};

const KEYS: &str = "keys";

/// Fails unless the given keys, or their absence, fit the place. Returns the files of `keys/`.
pub(crate) fn check(repository: &Repository) -> Result<Vec<String>, BackupError> {
    let marks = match finished(repository, KEYS) {
        // A user's rights may name only the other folders. A manifest then shows any encryption.
        Err(_) if repository.key().is_none() => {
            finished(repository, MANIFESTS)?.pop().into_iter().collect()
        }
        marks => marks?,
    };
    for name in &marks {
        repository.read(name, 64, |_| Ok(()))?;
    }
    if marks.is_empty() && repository.key().is_some() {
        for folder in [MANIFESTS, CHUNKS] {
            if let Some(name) = finished(repository, folder)?.pop()
                && repository.key_of(&name)?.is_none()
            {
                return Err(BackupError::NotEncrypted(repository.place().to_owned()));
            }
        }
    }
    Ok(marks)
}

/// Call this under a lease, before the first chunk or manifest is written.
pub(crate) fn begin_writing(repository: &Repository) -> Result<(), BackupError> {
    let marks = check(repository)?;
    match own_mark(repository).filter(|own| !marks.contains(own)) {
        Some(own) => repository.put(&own, Vec::new()),
        None => Ok(()),
    }
}

/// Gives all files the newest key, while no backup runs. Returns how many had another. Without a
/// lease, it only counts them.
pub(crate) fn renew(
    repository: &Repository,
    lease: Option<&Lease<'_>>,
) -> Result<u64, BackupError> {
    let mut retired = check(repository)?;
    retired.retain(|name| Some(name) != own_mark(repository).as_ref());
    if retired.is_empty() {
        return Ok(0);
    }
    if lease.is_some() {
        begin_writing(repository)?;
    }
    let names = [
        finished(repository, CHUNKS)?,
        finished(repository, MANIFESTS)?,
    ]
    .concat();
    let renewed = workers::run(
        &names,
        Parallelism::default(),
        || Ok(()),
        |(), name, _| {
            let is_old = repository.key_of(name)? != repository.key();
            if is_old && lease.is_some() {
                let bytes = repository.read(name, 2 * MANIFEST_BYTES_MAX, |it| Ok(it.to_vec()))?;
                repository.put(name, bytes)?;
            }
            Ok(u64::from(is_old))
        },
    )?;
    match lease {
        // A backup may have written with an old key meanwhile.
        Some(lease) if lease.has_lapsed() => return Err(BackupError::LeaseLost),
        Some(_) => repository.remove_all(&retired)?,
        None => {}
    }
    Ok(renewed.into_iter().sum())
}

fn own_mark(repository: &Repository) -> Option<String> {
    repository.key().map(|id| format!("{KEYS}/{id}"))
}

/// Without unfinished files, and others that are hidden.
fn finished(repository: &Repository, folder: &str) -> Result<Vec<String>, BackupError> {
    let names = repository.files(folder)?.into_keys();
    Ok(names.filter(|name| !name.contains("/.")).collect())
}
