//! A value that is made of files, and is made again when their content changes.
//!
//! The content is compared, because Kubernetes replaces a symlink above the file, and tools replace
//! a certificate and its key one after the other.

use crate::error::SecurityError;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use streambus_auth::files;

/// A file, and the setting that names it.
#[derive(Debug, Clone)]
pub(crate) struct NamedFile {
    pub(crate) setting: String,
    pub(crate) path: PathBuf,
}

/// The content of a file.
pub(crate) struct Content<'a> {
    pub(crate) file: &'a NamedFile,
    pub(crate) bytes: &'a [u8],
}

impl Content<'_> {
    /// Parses the content. An error gets the setting and the path in front.
    pub(crate) fn parse<T, E: fmt::Display>(
        &self,
        parse: impl FnOnce(&[u8]) -> Result<T, E>,
    ) -> Result<T, SecurityError> {
        let NamedFile { setting, path } = self.file;
        parse(self.bytes)
            .map_err(|reason| SecurityError::of(setting, format!("{} {reason}", path.display())))
    }
}

type Make<T> = Box<dyn Fn(&[Content<'_>]) -> Result<T, SecurityError> + Send + Sync>;
/// The content of all files, or the setting of one that cannot be read and the reason.
type Seen = Result<Vec<Vec<u8>>, (String, String)>;

pub(crate) struct Watched<T> {
    files: Vec<NamedFile>,
    make: Make<T>,
    current: ArcSwap<T>,
    seen: ArcSwap<Seen>,
    /// What was seen could not be used. It is tried again, because a certificate may become valid.
    is_pending: AtomicBool,
}

/// Shows no content.
impl<T> fmt::Debug for Watched<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

fn read_all(all: &[NamedFile]) -> Seen {
    let read = |file: &NamedFile| {
        files::read(&file.path).map_err(|reason| (file.setting.clone(), reason.to_string()))
    };
    all.iter().map(read).collect()
}

fn made<T>(make: &Make<T>, files: &[NamedFile], seen: &Seen) -> Result<T, SecurityError> {
    let seen = seen
        .as_ref()
        .map_err(|(setting, reason)| SecurityError::of(setting, reason))?;
    let contents = files.iter().zip(seen);
    let contents: Vec<_> = contents
        .map(|(file, bytes)| Content { file, bytes })
        .collect();
    make(&contents)
}

impl<T> Watched<T> {
    /// Makes the value for the first time. `make` gets the contents in the order of the files.
    pub(crate) fn load(
        files: Vec<NamedFile>,
        make: impl Fn(&[Content<'_>]) -> Result<T, SecurityError> + Send + Sync + 'static,
    ) -> Result<Watched<T>, SecurityError> {
        let (make, seen): (Make<T>, _) = (Box::new(make), read_all(&files));
        Ok(Watched {
            current: ArcSwap::from_pointee(made(&make, &files, &seen)?),
            seen: ArcSwap::from_pointee(seen),
            is_pending: AtomicBool::new(false),
            files,
            make,
        })
    }

    /// The last value that could be made. Takes no lock.
    pub(crate) fn get(&self) -> Arc<T> {
        self.current.load_full()
    }

    /// Makes the value again if a file has changed. Returns `false` if that fails, once for each
    /// change.
    pub(crate) fn reload(&self) -> bool {
        let seen = read_all(&self.files);
        let is_same = seen == **self.seen.load();
        if is_same && !self.is_pending.load(Ordering::Relaxed) {
            return true;
        }
        let made = made(&self.make, &self.files, &seen);
        self.seen.store(Arc::new(seen));
        self.is_pending.store(made.is_err(), Ordering::Relaxed);
        match made {
            Ok(value) => {
                self.current.store(Arc::new(value));
                tracing::info!(
                    setting = self.files[0].setting,
                    "a changed file is in use now"
                );
                true
            }
            Err(_) if is_same => true,
            Err(error) => {
                tracing::warn!(
                    error = error.to_string(),
                    "a changed file can't be used, so the old content stays in use"
                );
                false
            }
        }
    }
}
