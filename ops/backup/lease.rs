//! Keeps a prune from deleting the chunks of a running backup, and lets a failed backup resume.
//!
//! Each writes a file in `leases/` and then lists the others, so at least one sees the other. A
//! backup then waits, and a prune deletes no chunk. Ages come from the store's clock alone.

use std::collections::BTreeMap;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use streambus_objects::FileFacts;
use streambus_telemetry::now_ms;

use crate::manifest::{MANIFEST_BYTES_MAX, SavedPartition};
use crate::notes::Notes;
use crate::repository::{Inventory, Repository};
use crate::{BackupError, Warning};

pub(crate) const LEASES: &str = "leases";
const RENEW_EVERY: Duration = Duration::from_mins(1);
/// Others ignore a lease that is not renewed for this long: three times the longest outage.
const EXPIRY_MS: i64 = 15 * 60_000;
/// Its holder gives up earlier, because a request that it has begun may take a whole outage.
const TRUSTED_MS: i64 = 8 * 60_000;
/// How many of the newest failed backups are searched for progress.
const RESUMED_MAX: usize = 3;

/// The written chunks of a backup without a manifest, by `TOPIC-ID/PARTITION`.
pub(crate) type Progress = BTreeMap<String, SavedPartition>;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Holder {
    Backup,
    Prune,
}

impl Holder {
    fn suffix(self) -> &'static str {
        match self {
            Holder::Backup => ".backup",
            Holder::Prune => ".prune",
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct LeaseFile {
    has_ended: bool,
    progress: Progress,
}

struct LeaseState {
    file: LeaseFile,
    renewed_ms: i64,
    has_lapsed: bool,
}

pub(crate) struct Lease<'r> {
    repository: &'r Repository,
    name: String,
    state: Mutex<LeaseState>,
}

impl<'r> Lease<'r> {
    /// Holds a lease while `work` runs.
    pub(crate) fn during<T>(
        repository: &'r Repository,
        (id, holder): (&str, Holder),
        work: impl FnOnce(&Self) -> Result<T, BackupError>,
    ) -> Result<T, BackupError> {
        let lease = &Lease {
            repository,
            name: format!("{LEASES}/{id}{}", holder.suffix()),
            state: Mutex::new(LeaseState {
                file: LeaseFile::default(),
                renewed_ms: now_ms(),
                has_lapsed: false,
            }),
        };
        lease.renew()?;
        let done = std::thread::scope(|scope| {
            let (_working, ended) = channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(RENEW_EVERY) == Err(RecvTimeoutError::Timeout) {
                    // `has_lapsed` shows when failures begin to matter.
                    let _ = lease.renew();
                }
            });
            work(lease)
        });
        if done.is_ok() {
            lease.state().file.progress.clear();
        }
        let has_progress = !lease.state().file.progress.is_empty();
        // A writer need not have the right to delete. If this fails too, the lease expires.
        if has_progress || repository.remove(&lease.name).is_err() {
            lease.state().file.has_ended = true;
            let _ = lease.renew();
        }
        done
    }

    fn state(&self) -> MutexGuard<'_, LeaseState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn renew(&self) -> Result<(), BackupError> {
        let bytes = serde_json::to_vec(&self.state().file).expect("all keys are text");
        let began_ms = now_ms();
        self.repository.put(&self.name, bytes)?;
        let has_lapsed = self.has_lapsed();
        let mut state = self.state();
        (state.has_lapsed, state.renewed_ms) = (has_lapsed, began_ms);
        Ok(())
    }

    /// Whether another may have taken it for expired at any time, as after a machine's sleep.
    pub(crate) fn has_lapsed(&self) -> bool {
        let state = self.state();
        state.has_lapsed || now_ms() - state.renewed_ms > TRUSTED_MS
    }

    /// The store's time at the last renewal.
    pub(crate) fn store_ms(&self) -> Result<i64, BackupError> {
        let own = self.repository.files(LEASES)?.remove(&self.name);
        own.map(|file| file.written_ms)
            .ok_or(BackupError::LeaseLost)
    }

    /// Waits until no prune runs.
    pub(crate) fn await_prunes(&self, notes: &mut Notes<'_>) -> Result<(), BackupError> {
        let mut is_reported = false;
        while let Some(name) = running(self.repository, Holder::Prune, self.store_ms()?)?.pop() {
            if self.has_lapsed() {
                self.renew()?;
            }
            if !std::mem::replace(&mut is_reported, true) {
                notes.warn(Warning::WaitsForPrune(name));
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    }

    /// Notes chunks that are written. The next renewal stores that.
    pub(crate) fn record(&self, key: String, partition: SavedPartition) {
        self.state().file.progress.insert(key, partition);
    }

    /// What the backups after the one with this id have written, as far as its files are there.
    pub(crate) fn inherit(
        &self,
        after: &str,
        inventory: &Inventory,
    ) -> Result<Progress, BackupError> {
        let first = format!("{LEASES}/{after}");
        let mut progress = Progress::new();
        let names = self.repository.files(LEASES)?.into_keys().rev();
        for name in names
            .filter(|name| *name > first && *name != self.name)
            .take(RESUMED_MAX)
        {
            for (key, partition) in read(self.repository, &name).progress {
                if partition.is_sound() && partition.chunks.iter().all(|chunk| inventory.has(chunk))
                {
                    progress.entry(key).or_insert(partition);
                }
            }
        }
        self.state().file.progress.clone_from(&progress);
        Ok(progress)
    }
}

/// A lease that cannot be read counts as held, and has no progress.
fn read(repository: &Repository, name: &str) -> LeaseFile {
    repository
        .read(name, MANIFEST_BYTES_MAX, |bytes| {
            serde_json::from_slice(bytes).map_err(|error| error.to_string())
        })
        .unwrap_or_default()
}

/// The files of the leases that are held at this time of the store.
pub(crate) fn running(
    repository: &Repository,
    holder: Holder,
    store_ms: i64,
) -> Result<Vec<String>, BackupError> {
    let mut files = repository.files(LEASES)?;
    files.retain(|name, file| {
        name.ends_with(holder.suffix())
            && !has_expired(*file, store_ms)
            && !read(repository, name).has_ended
    });
    Ok(files.into_keys().collect())
}

pub(crate) fn has_expired(file: FileFacts, store_ms: i64) -> bool {
    store_ms - file.written_ms > EXPIRY_MS
}
