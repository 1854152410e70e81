//! The file for the records that a failover or a failback removes from a topic.

use std::fs::{File, OpenOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use streambus_client::partition::TopicPartition;
use streambus_proto::records::Record;

/// Turns a saved record into its line of the file.
pub type RecordLine = fn(&TopicPartition, &Record<'_>) -> serde_json::Value;

/// A file of JSON lines. The first line creates it under a temporary name, and
/// [`TailFile::publish`] gives it its final name once it is durable.
pub(crate) struct TailFile<'a> {
    folder: &'a Path,
    path: PathBuf,
    partial: PathBuf,
    out: Option<BufWriter<File>>,
}

impl<'a> TailFile<'a> {
    /// The file's name has a hash of `tail`. So a repeated run writes the same file, and a run with
    /// other offsets never replaces that file.
    pub(crate) fn new(folder: &'a Path, topic: &str, tail: impl Hash) -> TailFile<'a> {
        let mut hasher = DefaultHasher::new();
        tail.hash(&mut hasher);
        let name = format!(
            "{:.200}.{:016x}.jsonl",
            topic.replace('/', "+"),
            hasher.finish()
        );
        TailFile {
            folder,
            path: folder.join(&name),
            partial: folder.join(format!("{name}.partial")),
            out: None,
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.path.clone()
    }

    pub(crate) fn write(&mut self, line: &serde_json::Value) -> io::Result<()> {
        let out = if let Some(out) = &mut self.out {
            out
        } else {
            std::fs::create_dir_all(self.folder)?;
            let file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&self.partial)?;
            self.out.insert(BufWriter::new(file))
        };
        writeln!(out, "{line}")
    }

    /// Syncs the file and gives it its final name. Does nothing if no line was written.
    pub(crate) fn publish(self) -> io::Result<()> {
        let Some(out) = self.out else {
            return Ok(());
        };
        out.into_inner()?.sync_all()?;
        // An earlier run may have saved records that retention or compaction has removed since. So
        // the larger file stays.
        let bytes = self.partial.metadata()?.len();
        let earlier = self.path.metadata();
        if earlier.is_ok_and(|earlier| earlier.len() > bytes) {
            std::fs::remove_file(&self.partial)?;
        } else {
            std::fs::rename(&self.partial, &self.path)?;
        }
        // The folder may be new too, so its parent is synced as well.
        let folder = self.folder.canonicalize()?;
        folder
            .ancestors()
            .take(2)
            .try_for_each(|one| File::open(one)?.sync_all())
    }
}
