//! The backups in one place: manifests in `backups/`, and the chunks that they share in `chunks/`.
//!
//! A chunk's name is the checksum of its bytes, and each manifest has a new name. So no writer
//! changes what another has written, and none needs a lock. A manifest is written after its chunks.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use streambus_objects::{FileFacts, FileStore, KeyId, KeyRing, StorePatience};
use tokio::runtime::{Builder, Runtime};

use crate::BackupError;
use crate::clock::id_prefix;
use crate::digest::{random_hex, sha256};
use crate::manifest::{Chunk, HEAD_BYTES_MAX, MANIFEST_BYTES_MAX, Manifest, Summary};
use crate::notes::some_of;

pub(crate) const MANIFESTS: &str = "backups";
pub(crate) const CHUNKS: &str = "chunks";
/// Ends the id of a backup that lacks partitions or groups.
pub(crate) const PARTIAL: &str = "-partial";
const SUFFIX: &str = ".manifest";

/// The backups or the tiered topics in one folder, or below one prefix of a bucket.
pub struct Repository {
    store: FileStore,
    /// All threads of a command share it. One of those that wait drives the sockets.
    runtime: Runtime,
    /// As the user wrote it.
    place: String,
}

/// The sizes of the chunks that a repository has.
#[derive(Default)]
pub(crate) struct Inventory(BTreeMap<String, FileFacts>);

impl Inventory {
    pub(crate) fn has(&self, chunk: &Chunk) -> bool {
        self.has_file(&chunk.sha256, chunk.bytes)
    }

    pub(crate) fn has_file(&self, sha256: &str, bytes: u64) -> bool {
        self.0
            .get(&chunk_name(sha256))
            .is_some_and(|file| file.bytes == bytes)
    }
}

impl Repository {
    /// Opens a folder or `s3://BUCKET/PREFIX`. Nothing is read or written yet. `may_ask_instance`
    /// allows credentials from the metadata service of an instance or a container.
    ///
    /// # Errors
    /// [`BackupError::Invalid`] or [`BackupError::NoCredentials`].
    pub fn open(
        place: &str,
        may_ask_instance: bool,
        key_file: Option<&str>,
    ) -> Result<Self, BackupError> {
        let keys = key_file.map(KeyRing::read).transpose()?;
        let runtime = Builder::new_current_thread().enable_all().build();
        Ok(Repository {
            store: FileStore::open(place, may_ask_instance, keys, StorePatience::Minutes)?,
            runtime: runtime.map_err(|error| BackupError::Invalid(error.to_string()))?,
            place: place.trim_end_matches('/').to_owned(),
        })
    }

    /// The key of new files.
    pub(crate) fn key(&self) -> Option<KeyId> {
        self.store.keys().map(KeyRing::newest)
    }

    pub(crate) fn key_of(&self, name: &str) -> Result<Option<KeyId>, BackupError> {
        self.wait("read", name, self.store.key_of(name))
    }

    pub(crate) fn place_of_key(&self, id: Option<KeyId>) -> Option<usize> {
        self.store.keys()?.place_of(id?)
    }

    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// The ids of all finished backups, the oldest first.
    pub(crate) fn ids(&self) -> Result<Vec<String>, BackupError> {
        let files = self.files(MANIFESTS)?;
        let ids = files
            .keys()
            .filter_map(|name| name.get(MANIFESTS.len() + 1..)?.strip_suffix(SUFFIX));
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
        Ok(ids
            .filter(|id| id.chars().all(is_allowed))
            .map(str::to_owned)
            .collect())
    }

    /// The backup with this id, or else all. There is at least one.
    pub(crate) fn select(&self, id: Option<&str>) -> Result<Vec<String>, BackupError> {
        let mut ids = self.ids()?;
        let place = &self.place;
        if ids.is_empty() {
            return Err(BackupError::NoBackups(place.clone()));
        }
        // Each file would look damaged.
        if self.key().is_some() && matches!(self.key_of(&manifest_name(&ids[0])), Ok(None)) {
            crate::encryption::check(self)?;
        }
        if let Some(id) = id {
            ids.retain(|one| one == id);
            if ids.is_empty() {
                return Err(BackupError::UnknownBackup {
                    place: place.clone(),
                    id: id.to_owned(),
                });
            }
        }
        Ok(ids)
    }

    /// Fails unless one of these backups is of the cluster.
    pub(crate) fn require_cluster<'s>(
        &self,
        mut backups: impl Iterator<Item = &'s Summary>,
        cluster: &str,
    ) -> Result<(), BackupError> {
        if backups.any(|one| one.cluster_id == cluster) {
            return Ok(());
        }
        Err(BackupError::UnknownCluster {
            place: self.place.clone(),
            cluster: cluster.to_owned(),
        })
    }

    pub(crate) fn summary(&self, id: &str) -> Result<Summary, BackupError> {
        self.read(&manifest_name(id), HEAD_BYTES_MAX, Summary::decode)
    }

    pub(crate) fn manifest(&self, id: &str) -> Result<Manifest, BackupError> {
        self.read(&manifest_name(id), MANIFEST_BYTES_MAX, Manifest::decode)
    }

    /// Finishes a backup. All its chunks must have been written.
    pub(crate) fn put_manifest(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let name = manifest_name(&manifest.summary.id);
        let bytes = manifest.encode().map_err(io::Error::other);
        self.put(
            &name,
            bytes.map_err(|error| self.failed("write", &name, error))?,
        )
    }

    pub(crate) fn inventory(&self) -> Result<Inventory, BackupError> {
        self.files(CHUNKS).map(Inventory)
    }

    pub(crate) fn files(&self, folder: &str) -> Result<BTreeMap<String, FileFacts>, BackupError> {
        let mut files = BTreeMap::new();
        let mut next = None;
        loop {
            let page = self.wait("list", folder, self.store.list(folder, next))?;
            files.extend(page.files);
            if page.next.is_none() {
                return Ok(files);
            }
            next = page.next;
        }
    }

    pub(crate) fn put(&self, name: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        self.wait("write", name, self.store.put(name, bytes))
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), BackupError> {
        self.remove_all(&[name.to_owned()])
    }

    pub(crate) fn remove_all(&self, names: &[String]) -> Result<(), BackupError> {
        self.wait("delete", &some_of(names), self.store.remove(names.to_vec()))
    }

    pub(crate) fn remove_manifest(&self, id: &str) -> Result<(), BackupError> {
        self.remove(&manifest_name(id))
    }

    /// An id that sorts by time. The random part keeps two of one millisecond apart.
    pub(crate) fn new_id(&self, started_ms: i64) -> Result<String, BackupError> {
        let random = random_hex::<4>().map_err(|error| self.failed("write", MANIFESTS, error))?;
        Ok(format!("{}-{random}", id_prefix(started_ms)))
    }

    /// The bytes of a chunk, if they have its checksum.
    pub(crate) fn chunk(&self, chunk: &Chunk) -> Result<Vec<u8>, BackupError> {
        let name = chunk_name(&chunk.sha256);
        // One more byte, to notice a file that has grown.
        let bytes = self.wait("read", &name, self.store.get(&name, 0..chunk.bytes + 1))?;
        if sha256(&bytes) != chunk.sha256 {
            return Err(self.damaged(&name, "it is damaged: its checksum is wrong".to_owned()));
        }
        Ok(bytes)
    }

    /// Writes a chunk even if it exists, which replaces a damaged one.
    pub(crate) fn put_chunk(&self, sha256: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        self.put(&chunk_name(sha256), bytes)
    }

    pub(crate) fn read<T>(
        &self,
        name: &str,
        bytes_max: u64,
        decode: fn(&[u8]) -> Result<T, String>,
    ) -> Result<T, BackupError> {
        let bytes = self.wait("read", name, self.store.get(name, 0..bytes_max))?;
        decode(&bytes).map_err(|reason| self.damaged(name, reason))
    }

    /// A part of a file, as far as the file reaches.
    pub(crate) fn range(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, BackupError> {
        self.wait("read", name, self.store.get(name, range))
    }

    fn wait<T>(
        &self,
        verb: &'static str,
        name: &str,
        call: impl Future<Output = io::Result<T>>,
    ) -> Result<T, BackupError> {
        self.runtime
            .block_on(call)
            .map_err(|error| self.failed(verb, name, error))
    }

    fn failed(&self, verb: &'static str, name: &str, cause: io::Error) -> BackupError {
        let path = format!("{}/{name}", self.place);
        BackupError::Store { verb, path, cause }
    }

    pub(crate) fn damaged(&self, name: &str, reason: String) -> BackupError {
        let path = format!("{}/{name}", self.place);
        BackupError::Damaged { path, reason }
    }
}

fn manifest_name(id: &str) -> String {
    format!("{MANIFESTS}/{id}{SUFFIX}")
}

/// The first two digits name a folder, so that none gets too many files.
fn chunk_name(sha256: &str) -> String {
    format!("{CHUNKS}/{}/{sha256}", &sha256[..2])
}
