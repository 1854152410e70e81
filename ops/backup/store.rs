//! Where the files of backups are: a folder, or a prefix in an S3 bucket.

mod bucket;
mod folder;
mod retries;

use std::collections::BTreeMap;
use std::io;

use crate::BackupError;

/// What a listing says of a file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FileFacts {
    pub(crate) bytes: u64,
    /// By the clock of the store.
    pub(crate) written_ms: i64,
}

/// Files by name. A name is a relative path with `/` between its parts.
pub(crate) trait Store: Send + Sync {
    /// Writes a file durably. A reader sees the old file or the whole new one.
    fn put(&self, name: &str, bytes: Vec<u8>) -> io::Result<()>;

    /// Reads the first `bytes_max` bytes of a file, or all if it has fewer.
    fn get(&self, name: &str, bytes_max: u64) -> io::Result<Vec<u8>>;

    /// The files anywhere below a folder. A missing folder has none.
    fn list(&self, folder: &str) -> io::Result<BTreeMap<String, FileFacts>>;

    /// Removes a file, if it exists.
    fn remove(&self, name: &str) -> io::Result<()>;
}

/// See [`Repository::open`](crate::Repository::open).
pub(crate) fn open(place: &str, may_ask_instance: bool) -> Result<Box<dyn Store>, BackupError> {
    let refused = BackupError::Invalid;
    match place.split_once("://") {
        Some(("s3", rest)) => Ok(Box::new(bucket::Bucket::open(rest, may_ask_instance)?)),
        // The rest is not shown, because a URL may hold a password.
        Some((scheme, _)) => Err(refused(format!(
            "{scheme}:// is not supported: name a folder, or s3://BUCKET/PREFIX"
        ))),
        None if place.is_empty() => Err(refused(
            "the place of the backups is empty: name a folder, or s3://BUCKET/PREFIX".to_owned(),
        )),
        None => Ok(Box::new(folder::Folder::new(place.into()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_url_is_refused_without_its_password() {
        for place in [
            "",
            "ftp://me:hunter2@host/x",
            "s3://me:hunter2@bucket/x",
            "s3://",
        ] {
            let error = open(place, false).err().unwrap().to_string();
            assert!(error.contains("s3://BUCKET/PREFIX"), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
