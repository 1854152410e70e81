//! The files of a lane's tables. A limited number of them is open: those that were used last.
//!
//! A file stays open while it is being read. Other files may be closed, and are opened again by
//! their path. If all open files are in use, a read waits for one of them. This can't deadlock,
//! because a read needs only one file at a time. The name of a table may be deleted while the table
//! is still being read. Then its file is held open until the last read ends.

use std::cell::Cell;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use streambus_shards::disk::READ_PIECE_BYTES;
use streambus_shards::sync::Notify;
use streambus_shards::{BLOCK_BYTES, Buf, DiskError, File, OpenOptions};

use super::adopted::RunList;
use super::merged::PageCache;
use crate::error::StorageError;

/// The most runs whose lists stay in memory, at 56 bytes each. They locate 3 GiB or more.
const RUNS_KEPT_MAX: usize = 1 << 18;
const LISTS_KEPT_MAX: usize = 1_024;

/// The open files of a lane's tables.
#[derive(Debug)]
pub(crate) struct TableFiles {
    files: RefCell<Files>,
    /// Wakes reads that wait for a file, when one is no longer in use.
    released: Notify,
    /// Wakes the task that deletes tables, when a table is no longer being read.
    closed: Rc<Notify>,
    /// The run lists that were read last, oldest first.
    run_lists: RefCell<VecDeque<Rc<RunList>>>,
    /// The bytes that cursors have read since the keeper last paid for them.
    pub(crate) scanned_bytes: Cell<u64>,
    pub(super) pages: RefCell<PageCache>,
    /// The merged indexes that could not be read, until the keeper takes them.
    damaged_indexes: RefCell<BTreeSet<u64>>,
    /// The requests that reads have made of the device, and their bytes.
    pub(crate) requests: Cell<u64>,
    pub(crate) requested_bytes: Cell<u64>,
}

/// Invariants: `idle` has exactly the open files that are not in use, by the number of their last
/// use. `open` and `opening` together are at most `open_max`.
#[derive(Debug)]
struct Files {
    open_max: usize,
    /// By table id.
    open: BTreeMap<u64, OpenedFile>,
    /// Table ids by last use, oldest first.
    idle: BTreeMap<u64, u64>,
    uses: u64,
    opening: usize,
    held: usize,
    /// How often a file was opened, for tests.
    opened: u64,
}

#[derive(Debug)]
struct OpenedFile {
    file: Rc<File>,
    users: usize,
    last_use: u64,
    /// Whether to close it after its last use, because the table was dropped.
    closing: bool,
}

/// A file that stays open until this is dropped.
#[derive(Debug)]
pub(crate) struct TableFile {
    file: Rc<File>,
    id: u64,
    files: Rc<TableFiles>,
    hold: Option<DeletedFile>,
}

/// Counts a file that is held open after its name was deleted.
#[derive(Debug)]
struct DeletedFile(Rc<TableFiles>);

/// Counts a file that is being opened.
struct OpeningFile<'a>(&'a TableFiles);

enum FileLookup {
    Open(Rc<File>),
    Room,
    /// All files are in use.
    Full,
}

impl TableFiles {
    /// `closed` is notified when a table is no longer being read.
    ///
    /// # Panics
    /// If `open_max` is 0.
    pub(crate) fn new(open_max: usize, closed: Rc<Notify>) -> TableFiles {
        assert!(open_max > 0, "tables without files");
        TableFiles {
            files: RefCell::new(Files {
                open_max,
                open: BTreeMap::new(),
                idle: BTreeMap::new(),
                uses: 0,
                opening: 0,
                held: 0,
                opened: 0,
            }),
            released: Notify::new(),
            closed,
            run_lists: RefCell::default(),
            scanned_bytes: Cell::new(0),
            pages: RefCell::default(),
            damaged_indexes: RefCell::default(),
            requests: Cell::new(0),
            requested_bytes: Cell::new(0),
        }
    }

    /// Reads ranges of whole blocks into one buffer. Up to `window_bytes` are on the device at a
    /// time.
    pub(super) async fn read(
        self: &Rc<Self>,
        id: u64,
        path: &Path,
        ranges: &[Range<u64>],
        window_bytes: usize,
    ) -> Result<Buf, StorageError> {
        let file = self.get(id, path).await;
        let file = file.map_err(|source| not_opened(path, source))?;
        let piece_bytes = window_bytes.clamp(BLOCK_BYTES, READ_PIECE_BYTES) as u64;
        for bytes in ranges.iter().map(|range| range.end - range.start) {
            self.requests
                .update(|count| count + bytes.div_ceil(piece_bytes));
            self.requested_bytes.update(|sum| sum + bytes);
        }
        let read = file.read_ranges(ranges, window_bytes).await;
        read.map_err(|source| StorageError::disk(path, source))
    }

    /// Wakes the keeper for a merged index that could not be read.
    pub(super) fn note_damaged_index(&self, id: u64) {
        self.damaged_indexes.borrow_mut().insert(id);
        self.closed.notify_one();
    }

    pub(crate) fn take_damaged_indexes(&self) -> BTreeSet<u64> {
        self.damaged_indexes.take()
    }

    /// Keeps a run list in memory, in place of the oldest ones.
    pub(crate) fn keep_run_list(&self, list: Rc<RunList>) {
        let mut kept = self.run_lists.borrow_mut();
        kept.push_back(list);
        let size = |list: &Rc<RunList>| list.runs.len() + list.shadows.len();
        let mut runs: usize = kept.iter().map(size).sum();
        while kept.len() > LISTS_KEPT_MAX || (runs > RUNS_KEPT_MAX && kept.len() > 1) {
            runs -= kept.pop_front().as_ref().map_or(0, size);
        }
    }

    /// Returns the open file of a table, or opens it. Waits while all files are in use.
    ///
    /// # Errors
    /// If the file can't be opened. If the process has no file descriptor left, this closes another
    /// table's file first, if possible.
    pub(crate) async fn get(self: &Rc<Self>, id: u64, path: &Path) -> Result<TableFile, DiskError> {
        loop {
            let released = self.released.notified();
            let found = self.files.borrow_mut().find(id);
            let _room = match found {
                FileLookup::Open(file) => return Ok(self.guard(id, file)),
                FileLookup::Room => OpeningFile(self),
                FileLookup::Full => {
                    released.await;
                    continue;
                }
            };
            let options = OpenOptions {
                direct: true,
                ..OpenOptions::default()
            };
            let opened = File::open(path, options).await;
            let mut files = self.files.borrow_mut();
            match opened {
                Ok(file) => {
                    let file = files.insert(id, file);
                    drop(files);
                    return Ok(self.guard(id, file));
                }
                // Sockets may use all file descriptors.
                Err(error) if error.is_out_of_descriptors() && files.close_idle() => {}
                Err(error) => {
                    // The name may have been deleted meanwhile. Then the file is held open.
                    let known = files.known(id);
                    drop(files);
                    return known.map(|file| self.guard(id, file)).ok_or(error);
                }
            }
        }
    }

    /// Returns the file of a table whose name will be deleted, so that its readers can continue.
    /// Returns `None` if too many files are held already. Then the name must stay.
    ///
    /// # Errors
    /// Like [`TableFiles::get`].
    pub(crate) async fn hold(
        self: &Rc<Self>,
        id: u64,
        path: &Path,
    ) -> Result<Option<TableFile>, DiskError> {
        {
            // The other half is for normal reads.
            let mut files = self.files.borrow_mut();
            if files.held >= files.open_max / 2 {
                return Ok(None);
            }
            files.held += 1;
        }
        let held = DeletedFile(Rc::clone(self));
        let mut file = self.get(id, path).await?;
        file.hold = Some(held);
        Ok(Some(file))
    }

    /// Closes the file of a dropped table.
    pub(crate) fn close(&self, id: u64) {
        self.files.borrow_mut().close(id);
        self.released.notify_all();
        self.closed.notify_one();
    }

    /// The number of open files.
    #[cfg(test)]
    pub(crate) fn open_count(&self) -> usize {
        self.files.borrow().open.len()
    }

    /// How often a file was opened.
    #[cfg(test)]
    pub(crate) fn opened(&self) -> u64 {
        self.files.borrow().opened
    }

    fn guard(self: &Rc<Self>, id: u64, file: Rc<File>) -> TableFile {
        TableFile {
            file,
            id,
            files: Rc::clone(self),
            hold: None,
        }
    }
}

pub(super) fn not_opened(path: &Path, source: DiskError) -> StorageError {
    match source {
        DiskError::NotFound { .. } => StorageError::corrupt(path, 0, "the table is missing"),
        source => StorageError::disk(path, source),
    }
}

impl Files {
    /// Returns the open file, or reserves room to open one.
    fn find(&mut self, id: u64) -> FileLookup {
        if let Some(known) = self.known(id) {
            return FileLookup::Open(known);
        }
        if self.open.len() + self.opening >= self.open_max && !self.close_idle() {
            return FileLookup::Full;
        }
        self.opening += 1;
        FileLookup::Room
    }

    /// Adds a file that was just opened. If another task was faster, returns its file.
    fn insert(&mut self, id: u64, file: File) -> Rc<File> {
        self.opened += 1;
        if let Some(known) = self.known(id) {
            return known;
        }
        let file = Rc::new(file);
        let opened = OpenedFile {
            file: Rc::clone(&file),
            users: 1,
            last_use: 0,
            closing: false,
        };
        let before = self.open.insert(id, opened);
        assert!(before.is_none(), "the file of table {id} is open twice");
        file
    }

    /// Returns the open file and counts the use.
    fn known(&mut self, id: u64) -> Option<Rc<File>> {
        let known = self.open.get_mut(&id)?;
        if known.users == 0 {
            self.idle.remove(&known.last_use);
        }
        known.users += 1;
        known.closing = false;
        Some(Rc::clone(&known.file))
    }

    /// Closes the least recently used file, among those not in use. Returns whether there was one.
    fn close_idle(&mut self) -> bool {
        let Some((_, id)) = self.idle.pop_first() else {
            return false;
        };
        let closed = self.open.remove(&id).expect("an idle file is open");
        assert!(closed.users == 0, "closing a file in use");
        true
    }

    fn close(&mut self, id: u64) {
        let Some(known) = self.open.get_mut(&id) else {
            return;
        };
        if known.users > 0 {
            known.closing = true;
            return;
        }
        self.idle.remove(&known.last_use);
        self.open.remove(&id);
    }

    fn release(&mut self, id: u64) {
        self.uses += 1;
        let uses = self.uses;
        let known = self.open.get_mut(&id).expect("a file in use is open");
        assert!(known.users > 0, "a file is released that nobody uses");
        known.users -= 1;
        if known.users > 0 {
            return;
        }
        if known.closing {
            self.open.remove(&id);
            return;
        }
        known.last_use = uses;
        let before = self.idle.insert(uses, id);
        assert!(before.is_none(), "two files released at once");
    }
}

impl std::ops::Deref for TableFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for TableFile {
    fn drop(&mut self) {
        drop(self.hold.take());
        let mut files = self.files.files.borrow_mut();
        files.release(self.id);
        drop(files);
        self.files.released.notify_all();
    }
}

impl Drop for DeletedFile {
    fn drop(&mut self) {
        self.0.files.borrow_mut().held -= 1;
    }
}

impl Drop for OpeningFile<'_> {
    fn drop(&mut self) {
        let mut files = self.0.files.borrow_mut();
        files.opening -= 1;
        assert!(
            files.open.len() + files.opening <= files.open_max,
            "more tables open than may be"
        );
        drop(files);
        self.0.released.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use streambus_shards::{run_alone, spawn, yield_now};

    use super::*;

    fn made(dir: &Path, count: u64) -> Vec<PathBuf> {
        let path = |id| dir.join(format!("{id}"));
        let paths: Vec<_> = (0..count).map(path).collect();
        for path in &paths {
            std::fs::write(path, [0; 4096]).unwrap();
        }
        paths
    }

    #[test]
    fn the_file_that_was_used_the_longest_time_ago_is_closed() {
        // Proves the limit, the order in which files are closed, and that files in use stay open.
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let paths = made(dir.path(), 5);
            let files = Rc::new(TableFiles::new(3, Rc::default()));
            let get = async |id: usize| files.get(id as u64, &paths[id]).await.unwrap();
            let kept = get(0).await;
            for id in [1, 2, 1] {
                drop(get(id).await);
            }
            assert_eq!((files.open_count(), files.opened()), (3, 3));
            drop(get(3).await); // Closes 2.
            drop(get(1).await);
            assert_eq!((files.open_count(), files.opened()), (3, 4));
            drop(get(2).await); // Closes 3, because 0 is in use and 1 was used later.
            drop(get(1).await);
            drop(get(0).await);
            assert_eq!((files.open_count(), files.opened()), (3, 5));
            drop(kept);
            files.close(0);
            files.close(4);
            assert_eq!(files.open_count(), 2);
        })
        .unwrap();
    }

    #[test]
    fn whoever_finds_all_files_in_use_waits() {
        // Proves that a read waits for a free file instead of failing, also if a read before it is
        // cancelled. Also that held files leave room for others.
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let paths = made(dir.path(), 4);
            let files = Rc::new(TableFiles::new(2, Rc::default()));
            let held = files.hold(0, &paths[0]).await.unwrap();
            assert!(held.is_some());
            assert!(files.hold(1, &paths[1]).await.unwrap().is_none());
            let used = files.get(1, &paths[1]).await.unwrap();
            let waits = |id: usize| {
                let files = Rc::clone(&files);
                let path = paths[id].clone();
                spawn(async move { drop(files.get(id as u64, &path).await.unwrap()) })
            };
            let given_up = waits(2);
            let waiting = waits(3);
            for _ in 0..10 {
                yield_now().await;
            }
            assert_eq!(files.opened(), 2);
            assert!(given_up.cancel().await.is_none());
            drop(used);
            waiting.await;
            assert_eq!(files.open_count(), 2);
            std::fs::remove_file(&paths[0]).unwrap();
            held.unwrap().read_at(0, 4096).await.unwrap();
            assert!(files.hold(1, &paths[1]).await.unwrap().is_some());
        })
        .unwrap();
    }

    #[test]
    fn a_file_that_cant_be_opened_takes_no_room() {
        // Proves that the room is free again after an error.
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let paths = made(dir.path(), 1);
            let files = Rc::new(TableFiles::new(1, Rc::default()));
            for _ in 0..3 {
                let missing = files.get(7, &dir.path().join("none")).await;
                assert!(matches!(missing, Err(DiskError::NotFound { .. })));
            }
            drop(files.get(0, &paths[0]).await.unwrap());
        })
        .unwrap();
    }
}
