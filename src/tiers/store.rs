//! What a broker needs of a bucket or a folder.

use std::io;
use std::ops::Range;
use std::pin::Pin;

/// A request that runs on other threads. Any executor may poll it, and dropping it gives it up.
///
/// `NotFound` and `InvalidData` mean that the file is lost, and `PermissionDenied` that it needs
/// another key. Any other error is one of the store.
pub type StoreCall<T> = Pin<Box<dyn Future<Output = io::Result<T>>>>;

/// A part of a listing.
#[derive(Debug, Default)]
pub struct Listing {
    /// The whole names of files.
    pub names: Vec<String>,
    /// What asks for the next part, if there may be one.
    pub next: Option<String>,
}

/// Files by name. No call blocks.
pub trait ObjectStore: Send + Sync {
    /// Writes a file durably. After an error it may still appear.
    fn put(&self, name: String, bytes: Vec<u8>) -> StoreCall<()>;

    /// Reads a range, as far as the file reaches.
    fn get(&self, name: String, range: Range<u64>) -> StoreCall<Vec<u8>>;

    /// Lists the files anywhere below a folder.
    fn list(&self, folder: String, next: Option<String>) -> StoreCall<Listing>;

    /// Removes those of the files that exist.
    fn remove(&self, names: Vec<String>) -> StoreCall<()>;

    /// Removes what a file system keeps of a folder without files.
    fn remove_folder(&self, folder: String) -> StoreCall<()>;

    /// A number that changes while bytes arrive or files are removed, for any caller. A
    /// listing of [`crate::CLAIMS`] does not count.
    fn progress(&self) -> u64;

    /// The id of the key that encrypts new files, if one does.
    fn newest_key(&self) -> Option<u64>;

    /// The id of the key that a file needs, if it is encrypted.
    fn key_of(&self, name: String) -> StoreCall<Option<u64>>;
}
