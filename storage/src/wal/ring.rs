//! The open files of a running WAL: which is next, which can be reused, and which must go. Without
//! I/O.
//!
//! A small commit is up to four times faster in blocks that were written before. A large one
//! hardly is, and filling a file with zeros would double the bytes written. So the files for bulk
//! work are only allocated, and the log leaves them when its commits get small again.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_shards::File;

use super::WalPlace;
use super::load::WalLoad;
use super::record::FIRST_COMMIT_POSITION;

/// A file of the WAL.
#[derive(Debug, Clone)]
pub(crate) struct RingFile {
    pub(crate) file: Rc<File>,
    /// Whether it has the size of the settings, and all its blocks were written.
    pub(crate) is_written: bool,
    /// The number of erasures before it was created. `None` if it must go in any case.
    pub(crate) erasures: Option<u64>,
}

/// The files of a WAL, by epoch.
#[derive(Debug, Default)]
pub(crate) struct WalRing {
    files: BTreeMap<u64, RingFile>,
    /// Where the commits end in the files that the log has left, from the floor on.
    ends: BTreeMap<u64, u64>,
    erasures: u64,
    pub(crate) load: WalLoad,
}

impl WalRing {
    pub(crate) fn len(&self) -> usize {
        self.files.len()
    }

    pub(crate) fn get(&self, epoch: u64) -> Option<&RingFile> {
        self.files.get(&epoch)
    }

    pub(crate) fn add(&mut self, epoch: u64, file: RingFile) {
        let before = self.files.insert(epoch, file);
        assert!(before.is_none(), "WAL file {epoch} was ready already");
    }

    pub(crate) fn take(&mut self, epoch: u64) -> Option<RingFile> {
        self.files.remove(&epoch)
    }

    /// The log leaves a file of `file_bytes` at this place.
    pub(crate) fn note_end(&mut self, end: WalPlace, file_bytes: u64) {
        self.ends.insert(end.epoch, end.position);
        if let Some(left) = self.files.get_mut(&end.epoch) {
            left.is_written |= end.position >= file_bytes - file_bytes / 32;
        }
    }

    /// The latest place that equals `place`, because no commit lies between them. Its file exists.
    pub(crate) fn skip_ends(&self, mut place: WalPlace) -> WalPlace {
        while self.ends.get(&place.epoch) == Some(&place.position)
            && self.files.contains_key(&(place.epoch + 1))
        {
            (place.epoch, place.position) = (place.epoch + 1, FIRST_COMMIT_POSITION);
        }
        place
    }

    pub(crate) fn note_floor(&mut self, epoch: u64) {
        self.ends = self.ends.split_off(&epoch);
    }

    /// The file gets another size, so it can't be reused.
    pub(crate) fn note_resized(&mut self, epoch: u64) {
        if let Some(resized) = self.files.get_mut(&epoch) {
            resized.is_written = false;
        }
    }

    /// All present files may hold deleted records. The log leaves them, and reuses none.
    pub(crate) fn erase(&mut self) {
        self.erasures += 1;
    }

    pub(crate) fn erasures(&self) -> u64 {
        self.erasures
    }

    /// Whether the file exists and waits for its erasure.
    pub(crate) fn is_stale(&self, epoch: u64) -> bool {
        self.get(epoch)
            .is_some_and(|file| file.erasures < Some(self.erasures))
    }

    /// Whether the file exists and commits should go to another one.
    pub(crate) fn is_unfit(&self, epoch: u64) -> bool {
        let is_slow = !self.load.is_bulk() && self.get(epoch).is_some_and(|file| !file.is_written);
        is_slow || self.is_stale(epoch)
    }

    /// The files before `floor` that can be reused, or those that can't.
    fn unneeded(&self, floor: u64, reusable: bool) -> impl Iterator<Item = u64> {
        let files = self.files.range(..floor);
        files.filter_map(move |(epoch, file)| {
            ((file.is_written && !self.is_stale(*epoch)) == reusable).then_some(*epoch)
        })
    }

    /// Removes a file before `floor` to reuse it, if there are more than `kept`.
    pub(crate) fn take_spare(&mut self, floor: u64, kept: usize) -> Option<(u64, RingFile)> {
        let epoch = self.unneeded(floor, true).nth(kept)?;
        self.files.remove_entry(&epoch)
    }

    /// Removes a file before `floor` to delete it. Up to `kept` stay for reuse.
    pub(crate) fn take_surplus(&mut self, floor: u64, kept: usize) -> Option<u64> {
        let spare = || self.unneeded(floor, true).nth(kept);
        let epoch = self.unneeded(floor, false).next().or_else(spare)?;
        self.files.remove(&epoch).map(|_| epoch)
    }
}
