//! Handles reads that fail. A transient read error is not damage, so each read is tried a second
//! time. After a second error there is a finding. If the disk can't read the bytes, they are lost
//! like damaged ones. If this process may not read the file, or does not know its format, a repair
//! does not change it.

use std::path::Path;

use streambus_shards::DiskError;

use super::{Finding, Remedy};
use crate::error::StorageError;

/// Converts an error to a finding. `remedy` is used for damaged and lost data. Files that this
/// process can't read get [`Remedy::Unread`].
pub(super) fn finding(path: &Path, error: StorageError, remedy: Remedy) -> Finding {
    let (file, position, what, remedy) = match error {
        StorageError::Corrupt {
            file,
            position,
            what,
        } => (file, position, what.to_owned(), remedy),
        StorageError::Disk { file, source } => {
            let of_medium = source.is_of_medium();
            let remedy = if of_medium { remedy } else { Remedy::Unread };
            (file, 0, unreadable(&source), remedy)
        }
        StorageError::OtherVersion {
            file,
            found,
            supported,
        } => {
            let what =
                format!("it has format version {found}, but this build reads version {supported}");
            (file, 0, what, Remedy::Unread)
        }
        other => (path.to_owned(), 0, other.to_string(), Remedy::Unread),
    };
    Finding {
        file,
        position,
        what,
        remedy,
        lost: Vec::new(),
    }
}

/// The description of bytes that the disk can't read.
pub(super) fn unreadable(error: &DiskError) -> String {
    format!("it can't be read: {error}")
}
