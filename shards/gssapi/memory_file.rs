//! A file in memory. The library takes only paths, and keys must not reach a temporary folder.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;

use crate::GssError;

#[derive(Debug)]
pub(crate) struct MemoryFile(File);

impl MemoryFile {
    pub(crate) fn new(content: &[u8]) -> Result<MemoryFile, GssError> {
        let made = create().and_then(|mut file| file.write_all(content).map(|()| MemoryFile(file)));
        made.map_err(|error| GssError::other(&format!("memfd_create can't make a file: {error}")))
    }

    /// Its name as a keytab or a cache of this type.
    pub(crate) fn name(&self, kind: &str) -> String {
        format!("{kind}:/proc/self/fd/{}", self.0.as_raw_fd())
    }
}

#[cfg(target_os = "linux")]
fn create() -> io::Result<File> {
    // SAFETY: the name ends with a zero.
    match unsafe { libc::memfd_create(c"kerberos".as_ptr(), libc::MFD_CLOEXEC) } {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: the descriptor is new, and has no other owner.
        descriptor => Ok(unsafe { std::os::fd::FromRawFd::from_raw_fd(descriptor) }),
    }
}

/// The client also builds on other systems.
#[cfg(not(target_os = "linux"))]
fn create() -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}
