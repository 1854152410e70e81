//! The first bytes of a file with surviving memory, which say who owns it.
//!
//! ```text
//! 0 magic "SBSM0001"   8 device u64, inode u64 of the creator's root directory
//! 24 device u64, inode u64 of the owner's directory   40 the owner's absolute path, then zeros
//! ```

use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Room for the fields and the longest path.
pub(super) const LABEL_BYTES: usize = 8 << 10;
const MAGIC: &[u8] = b"SBSM0001";

/// Identifies a directory until the machine stops, whatever its path is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DirectoryId {
    pub(super) device: u64,
    pub(super) inode: u64,
}

impl DirectoryId {
    pub(super) fn of(facts: &Metadata) -> DirectoryId {
        DirectoryId {
            device: facts.dev(),
            inode: facts.ino(),
        }
    }

    fn at(path: &Path) -> io::Result<DirectoryId> {
        path.metadata().map(|facts| DirectoryId::of(&facts))
    }
}

/// The owner of surviving memory.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Label {
    /// Containers may share a tmpfs. A path means nothing to a process with another root.
    pub(super) root: DirectoryId,
    pub(super) directory: DirectoryId,
    pub(super) owner: PathBuf,
}

impl Label {
    pub(super) fn new(owner: &Path) -> io::Result<Label> {
        // A link or a working directory on the way may be gone later, while the owner is not.
        let absolute = std::path::absolute(owner)?;
        let directory = absolute.parent().unwrap_or(&absolute).canonicalize()?;
        let owner = directory.join(absolute.file_name().unwrap_or_default());
        Ok(Label {
            root: DirectoryId::at(Path::new("/"))?,
            directory: DirectoryId::at(&directory)?,
            owner,
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        for id in [self.root, self.directory] {
            bytes.extend(id.device.to_le_bytes());
            bytes.extend(id.inode.to_le_bytes());
        }
        bytes.extend(self.owner.as_os_str().as_bytes());
        bytes.resize(LABEL_BYTES, 0);
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Label> {
        let mut rest = bytes.strip_prefix(MAGIC)?;
        let mut next_id = || {
            let (device, after) = rest.split_first_chunk()?;
            let (inode, after) = after.split_first_chunk()?;
            rest = after;
            Some(DirectoryId {
                device: u64::from_le_bytes(*device),
                inode: u64::from_le_bytes(*inode),
            })
        };
        let root = next_id()?;
        let directory = next_id()?;
        let path = rest.split(|byte| *byte == 0).next()?;
        Some(Label {
            root,
            directory,
            owner: OsStr::from_bytes(path).into(),
        })
    }

    /// Whether the owner is certainly gone. It also seems to be gone while its disk is not mounted,
    /// and from within another container.
    pub(super) fn is_orphan(&self) -> bool {
        let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        if !self.owner.metadata().is_err_and(|error| is_missing(&error)) {
            return false;
        }
        let mut above = self.owner.ancestors().skip(1).map(DirectoryId::at);
        let Some(Ok(nearest)) = above.find(|found| !found.as_ref().is_err_and(is_missing)) else {
            return false;
        };
        let has_same_root = DirectoryId::at(Path::new("/")).is_ok_and(|root| root == self.root);
        nearest == self.directory || (has_same_root && nearest.device == self.directory.device)
    }
}
