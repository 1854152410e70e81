//! Divides the objects of a manifest into downloads, and verifies what those bring.

use std::collections::VecDeque;

use streambus_proto::ids::Offset;
use streambus_proto::records::Batches;
use streambus_tiers::{Block, Entry, Extent, Manifest, ObjectIndex, PartitionFolder};

use crate::{BackupError, Repository};

/// The most bytes of batches in one request, unless one block has more.
const DOWNLOAD_BYTES: u64 = 4 << 20;

/// One request for batches.
pub(super) struct Download {
    name: String,
    object: Entry,
    /// Consecutive blocks. Empty for a small object, which comes whole with its index.
    blocks: Vec<Block>,
}

impl Download {
    /// Returns whole batches.
    pub(super) fn run(self, store: &Repository) -> Result<Vec<u8>, BackupError> {
        let start = self.blocks.first().map_or(0, |first| first.extent.position);
        let last = self
            .blocks
            .last()
            .map_or(self.object.contents, |last| last.extent);
        let mut bytes = store.range(&self.name, start..last.range().end)?;
        let length = self
            .verify(&bytes, start)
            .ok_or_else(|| damaged(store, &self.name))?;
        bytes.truncate(length);
        Ok(bytes)
    }

    /// The length of the batches among these bytes, which begin at `start` in the file.
    fn verify(&self, bytes: &[u8], start: u64) -> Option<usize> {
        let verified = |extent: Extent| {
            let rest = bytes.get(usize::try_from(extent.position - start).ok()?..)?;
            rest.get(..extent.bytes as usize)
                .filter(|part| extent.matches(part))
        };
        let blocks = if self.blocks.is_empty() {
            &ObjectIndex::decode(&self.object, verified(self.object.contents)?)?.blocks
        } else {
            &self.blocks
        };
        let length = |block: &Block| {
            let part = verified(block.extent)?;
            Batches::new(part)
                .all(|batch| batch.is_ok())
                .then_some(part.len())
        };
        blocks.iter().map(length).sum()
    }
}

/// The downloads from an offset on. It holds one page of each level, and one index.
pub(super) struct DownloadPlan<'a> {
    store: &'a Repository,
    folder: &'a PartitionFolder,
    from: Offset,
    /// The next one is the last.
    entries: Vec<Entry>,
    /// Those of the current object.
    ready: VecDeque<Download>,
}

impl<'a> DownloadPlan<'a> {
    pub(super) fn new(
        store: &'a Repository,
        folder: &'a PartitionFolder,
        manifest: &Manifest,
        from: Offset,
    ) -> Self {
        let entries = manifest.entries.iter().rev().copied().collect();
        DownloadPlan {
            store,
            folder,
            from,
            entries,
            ready: VecDeque::new(),
        }
    }

    pub(super) fn next_download(&mut self) -> Result<Option<Download>, BackupError> {
        while self.ready.is_empty()
            && let Some(entry) = self.entries.pop()
        {
            if entry.end > self.from {
                self.open(entry)?;
            }
        }
        Ok(self.ready.pop_front())
    }

    fn open(&mut self, entry: Entry) -> Result<(), BackupError> {
        let download = |blocks| Download {
            name: self.folder.file(&entry),
            object: entry,
            blocks,
        };
        if entry.is_page() {
            let inner = self.contents(&entry, Entry::decode_page)?;
            self.entries.extend(inner.into_iter().rev());
        } else if entry.bytes <= DOWNLOAD_BYTES {
            self.ready.push_back(download(Vec::new()));
        } else {
            let blocks = self.contents(&entry, ObjectIndex::decode)?.blocks;
            for block in blocks.into_iter().filter(|block| block.end > self.from) {
                match self.ready.back_mut() {
                    Some(last)
                        if block.extent.range().end - last.blocks[0].extent.position
                            <= DOWNLOAD_BYTES =>
                    {
                        last.blocks.push(block);
                    }
                    _ => self.ready.push_back(download(vec![block])),
                }
            }
        }
        Ok(())
    }

    fn contents<T>(
        &self,
        entry: &Entry,
        decode: fn(&Entry, &[u8]) -> Option<T>,
    ) -> Result<T, BackupError> {
        let name = self.folder.file(entry);
        let bytes = self.store.range(&name, entry.contents.range())?;
        let found = entry
            .contents
            .matches(&bytes)
            .then(|| decode(entry, &bytes));
        found.flatten().ok_or_else(|| damaged(self.store, &name))
    }
}

fn damaged(store: &Repository, name: &str) -> BackupError {
    store.damaged(
        name,
        "it is damaged; put a sound version of it back".to_owned(),
    )
}
