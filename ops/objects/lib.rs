//! Files by name, in a folder or below a prefix of an S3 bucket. Calls need a runtime of tokio.
//!
//! | To see | Open |
//! |---|---|
//! | the two kinds of places | `folder`, `bucket` |
//! | when the listing of a bucket is whole | `listing` |
//! | how long a request is tried | `retries` |
//! | how the cores of a node call it | `threads` |
//! | who signs it | `credentials` |
//! | the user's keys, and the format of an encrypted file | `keys`, `segments` |
//!
//! The kind of an error says what it means for the file. `NotFound` and `InvalidData`: it is lost
//! or damaged. `PermissionDenied`: it needs another key or user. `Other`: the store has failed.
#![forbid(unsafe_code)]

mod bucket;
mod credentials;
mod folder;
mod keys;
mod listing;
mod retries;
mod segments;
#[cfg(test)]
mod tests;
mod threads;

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bucket::Bucket;
use folder::Folder;
pub use keys::{KeyId, KeyRing};
use streambus_auth::text::{Charset, decode};
pub use threads::StoreThreads;

/// The most files of a page.
const PAGE_FILES_MAX: usize = 1_000;

/// How long a server may refuse or be away before a call fails.
#[derive(Debug, Clone, Copy)]
pub enum StorePatience {
    /// For a command, which would have to begin again.
    Minutes,
    /// For a node, which reports the failure and tries again by itself.
    Seconds,
}

/// Why a store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreRefusal {
    /// The place, a variable or a file is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The environment has none for S3.
    #[error("S3 needs credentials")]
    NoCredentials,
}

/// What a listing says of a file.
#[derive(Debug, Clone, Copy)]
pub struct FileFacts {
    /// Its size, without what encryption adds.
    pub bytes: u64,
    /// By the clock of the store.
    pub written_ms: i64,
}

/// A part of a listing.
#[derive(Debug, Default)]
pub struct FilePage {
    /// The files, by name.
    pub files: Vec<(String, FileFacts)>,
    /// What asks for the next page, if there may be one.
    pub next: Option<String>,
}

#[derive(Clone)]
enum StoreBackend {
    Folder(Folder),
    Bucket(Arc<Bucket>),
}

/// See the crate. A name is a relative path with `/` between its parts.
pub struct FileStore {
    backend: StoreBackend,
    keys: Option<KeyRing>,
    /// See [`streambus_tiers::ObjectStore::progress`].
    progress: Arc<AtomicU64>,
}

impl FileStore {
    /// Opens a folder or `s3://BUCKET/PREFIX`. Nothing is read or written yet. `may_ask_instance`
    /// allows credentials from the metadata service of an instance or a container. With `keys`, it
    /// writes and accepts only encrypted files.
    ///
    /// # Errors
    /// [`StoreRefusal`].
    pub fn open(
        place: &str,
        may_ask_instance: bool,
        keys: Option<KeyRing>,
        patience: StorePatience,
    ) -> Result<FileStore, StoreRefusal> {
        let progress = Arc::<AtomicU64>::default();
        let outage_max = match patience {
            StorePatience::Minutes => Duration::from_mins(5),
            StorePatience::Seconds => Duration::from_secs(2),
        };
        let refused = |why: &str| {
            StoreRefusal::Invalid(format!("{why}: name a folder, or s3://BUCKET/PREFIX"))
        };
        let backend = match place.split_once("://") {
            Some(("s3", rest)) => {
                let opened =
                    Bucket::open(rest, may_ask_instance, outage_max, Arc::clone(&progress));
                StoreBackend::Bucket(opened?.into())
            }
            Some(("file", path)) if path.starts_with('/') => {
                StoreBackend::Folder(Folder::new(path.into()))
            }
            Some(("file", _)) => {
                return Err(refused("file:// needs an absolute path, as in file:///DIR"));
            }
            // The rest is not shown, because a URL may hold a password.
            Some((scheme, _)) => return Err(refused(&format!("{scheme}:// is not supported"))),
            None if place.is_empty() => return Err(refused("the place is empty")),
            None => StoreBackend::Folder(Folder::new(place.into())),
        };
        Ok(FileStore {
            backend,
            keys,
            progress,
        })
    }

    fn with_keys(&self, keys: KeyRing) -> FileStore {
        FileStore {
            backend: self.backend.clone(),
            keys: Some(keys),
            progress: Arc::clone(&self.progress),
        }
    }

    async fn remove_folder(&self, name: String) -> io::Result<()> {
        match &self.backend {
            StoreBackend::Folder(folder) => folder.run(move |it| it.remove_folder(&name)).await,
            StoreBackend::Bucket(_) => Ok(()),
        }
    }

    /// Those that it was opened with.
    pub fn keys(&self) -> Option<&KeyRing> {
        self.keys.as_ref()
    }

    /// Writes a file durably. A reader sees the old file or the whole new one.
    ///
    /// # Errors
    /// See the crate. The file may still appear later.
    pub async fn put(&self, name: &str, mut bytes: Vec<u8>) -> io::Result<()> {
        if let Some(keys) = &self.keys {
            bytes = segments::seal(keys, name, random()?, &bytes)?;
        }
        let name = name.to_owned();
        match &self.backend {
            StoreBackend::Folder(folder) => folder.run(move |it| it.put(&name, &bytes)).await,
            StoreBackend::Bucket(bucket) => bucket.put(&name, bytes).await,
        }
    }

    /// Reads a range that begins within the file, as far as the file reaches.
    ///
    /// # Errors
    /// See the crate.
    pub async fn get(&self, name: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        if let Some(keys) = &self.keys {
            let stored = self
                .get_stored(name, segments::stored_range(&range))
                .await?;
            return segments::unseal(keys, name, &range, stored);
        }
        let bytes = self.get_stored(name, range.clone()).await?;
        match segments::key_of(&bytes).filter(|_| range.start == 0) {
            Some(id) => Err(keys::lacking(id, None)),
            None => Ok(bytes),
        }
    }

    /// The key of a file, if that is encrypted.
    ///
    /// # Errors
    /// See the crate.
    pub async fn key_of(&self, name: &str) -> io::Result<Option<KeyId>> {
        let header = self
            .get_stored(name, 0..segments::HEADER_BYTES as u64)
            .await?;
        Ok(segments::key_of(&header))
    }

    async fn get_stored(&self, name: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let name = name.to_owned();
        match &self.backend {
            _ if range.is_empty() => Ok(Vec::new()),
            StoreBackend::Folder(folder) => folder.run(move |it| it.get(&name, &range)).await,
            StoreBackend::Bucket(bucket) => bucket.get(&name, range).await,
        }
    }

    /// A page of the files anywhere below a folder. A missing folder has none.
    ///
    /// # Errors
    /// See the crate.
    pub async fn list(&self, below: &str, next: Option<String>) -> io::Result<FilePage> {
        let below = below.to_owned();
        let mut page = match &self.backend {
            StoreBackend::Folder(folder) => {
                folder
                    .run(move |it| it.list(&below, &next.unwrap_or_default()))
                    .await
            }
            StoreBackend::Bucket(bucket) => bucket.list(&below, next).await,
        }?;
        for (_, file) in page.files.iter_mut().filter(|_| self.keys.is_some()) {
            file.bytes = segments::plain_bytes(file.bytes);
        }
        Ok(page)
    }

    /// Removes those of the files that exist, in any order.
    ///
    /// # Errors
    /// See the crate. Some may be gone.
    pub async fn remove(&self, names: Vec<String>) -> io::Result<()> {
        match &self.backend {
            StoreBackend::Folder(folder) => folder.run(move |it| it.remove(&names)).await,
            StoreBackend::Bucket(bucket) => bucket.remove(&names).await,
        }
    }
}

fn random<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| io::Error::other("no random numbers"))?;
    Ok(bytes)
}

/// Reads a small file of the user, without its byte order mark.
fn read_text(path: &str) -> io::Result<String> {
    const BYTES_MAX: u64 = 1 << 20;
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    if file.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other("it has more than 1 MiB"));
    }
    let text = decode(&bytes, Charset::Utf8).map_err(io::Error::other)?;
    Ok(text.into_owned())
}
