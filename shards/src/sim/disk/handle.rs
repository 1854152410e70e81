//! Lets a test control the disk of a host.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use super::faults::{Fault, Frequency};
use super::operation::Disk;
use super::pages::SECTOR_BYTES;
use crate::OpenOptions;
use crate::sim::host::HostId;
use crate::sim::stream::RandomStream;
use crate::sim::world::WorldState;

/// Controls a host's disk: its faults, and its content. A fault applies to everything below a path,
/// so that one lane fails, or all of them with `/`. The world records each fault that occurs.
#[derive(Clone)]
pub struct DiskFaults {
    world: Rc<WorldState>,
    host: HostId,
}

/// The files below a path, as they were at one moment. See [`DiskFaults::back_up`].
pub struct Backup {
    under: PathBuf,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl DiskFaults {
    pub(crate) fn new(world: Rc<WorldState>, host: HostId) -> DiskFaults {
        DiskFaults { world, host }
    }

    fn with<T>(&self, act: impl FnOnce(&mut Disk) -> T) -> T {
        self.world
            .disks
            .with(&self.world, self.host, |disk, _| act(disk))
    }

    fn set(&self, under: impl AsRef<Path>, fault: Fault, often: Frequency) {
        self.with(|disk| disk.faults.set(under.as_ref(), fault, often));
    }

    /// Makes the next `count` syncs below `under` fail: `datasync`, durable writes and `sync_dir`.
    /// What they covered can still be read until a power failure, but is not durable, and no later
    /// sync reports this. Operations on directories stay pending instead.
    pub fn fail_syncs(&self, under: impl AsRef<Path>, count: u64) {
        self.set(under, Fault::FailSync, Frequency::Next(count));
    }

    /// As [`fail_syncs`](Self::fail_syncs), but with `ENOSPC`. Network file systems and quotas
    /// behave like this, because they assign space only when they write. Does not affect writes
    /// that are durable by themselves.
    pub fn refuse_syncs(&self, under: impl AsRef<Path>, count: u64) {
        self.set(under, Fault::SyncNoSpace, Frequency::Next(count));
    }

    /// Makes opening, removing, renaming and extending files fail with `EIO`, `per_million` times
    /// in a million.
    pub fn fail_names(&self, under: impl AsRef<Path>, per_million: u32) {
        self.set(under, Fault::FailName, Frequency::PerMillion(per_million));
    }

    /// Makes reads of the sector at `position` fail with `EIO`, until it is overwritten or
    /// [mended](Self::mend). Returns whether the file is that long.
    pub fn lose_sector(&self, path: impl AsRef<Path>, position: u64) -> bool {
        let path = path.as_ref();
        let lost = self.with(|disk| disk.lose_sector(path, position));
        let lost = lost.unwrap_or(false);
        if lost {
            let at = position - position % SECTOR_BYTES as u64;
            self.note(&format!(
                "the sector at {at} of {} can't be read",
                path.display()
            ));
        }
        lost
    }

    /// Makes writes fail with `EIO`, `per_million` times in a million. The first bytes may be
    /// written.
    pub fn fail_writes(&self, under: impl AsRef<Path>, per_million: u32) {
        self.set(under, Fault::FailWrite, Frequency::PerMillion(per_million));
    }

    /// Makes reads fail with `EIO`, `per_million` times in a million.
    pub fn fail_reads(&self, under: impl AsRef<Path>, per_million: u32) {
        self.set(under, Fault::FailRead, Frequency::PerMillion(per_million));
    }

    /// Makes writes end early, `per_million` times in a million. Direct writes end after a whole
    /// block. This is no error, and the world does not record it.
    pub fn shorten_writes(&self, under: impl AsRef<Path>, per_million: u32) {
        self.set(under, Fault::ShortWrite, Frequency::PerMillion(per_million));
    }

    /// Makes reads end early, `per_million` times in a million. Direct reads end after a whole
    /// block. This is no error, and the world does not record it.
    pub fn shorten_reads(&self, under: impl AsRef<Path>, per_million: u32) {
        self.set(under, Fault::ShortRead, Frequency::PerMillion(per_million));
    }

    /// Makes reads and writes fail with `EINTR` or `EAGAIN`, `per_million` times in a million. The
    /// world does not record it.
    pub fn interrupt(&self, under: impl AsRef<Path>, per_million: u32) {
        self.set(under, Fault::Interrupt, Frequency::PerMillion(per_million));
    }

    /// Makes the next `count` writes below `under` go to another place in their file, or to another
    /// file in the same directory, and report success. [`Atlas`](super::Atlas) knows whether a good
    /// copy remains.
    pub fn misdirect_writes(&self, under: impl AsRef<Path>, count: u64) {
        self.set(under, Fault::Misdirect, Frequency::Next(count));
    }

    /// Limits the capacity below `under`; `None` removes the limit. Files count with their length,
    /// in whole pages. If more is already used, files cannot grow.
    pub fn set_capacity(&self, under: impl AsRef<Path>, bytes: Option<u64>) {
        let under = under.as_ref();
        let what = bytes.map_or("no limit".to_owned(), |bytes| {
            format!("room for {bytes} bytes")
        });
        self.note(&format!("{what} below {}", under.display()));
        self.with(|disk| disk.files.set_capacity(under, bytes));
    }

    /// Slows down operations below `under` by this factor; 1 is normal speed. Operations in
    /// progress are not affected.
    pub fn slow(&self, under: impl AsRef<Path>, times: u64) {
        let under = under.as_ref();
        self.note(&format!("{times} times slower below {}", under.display()));
        self.with(|disk| disk.faults.slow(under, times));
    }

    /// Holds the direct writes of the running process until `length` has passed. They arrive even
    /// if the process is killed meanwhile, and those of the next process overtake them.
    pub fn hold_writes(&self, length: Duration) {
        self.note(&format!("writes are held for {length:?}"));
        let length_ns = u64::try_from(length.as_nanos()).expect("less than centuries");
        let until_ns = self.world.now_ns() + length_ns;
        self.with(|disk| disk.holds_writes_until_ns = until_ns);
    }

    /// Flips one bit of the byte at `position` of a file, on the medium. Returns whether the file
    /// is that long. [`Atlas`](super::Atlas) knows whether a good copy remains.
    pub fn rot(&self, path: impl AsRef<Path>, position: u64) -> bool {
        let path = path.as_ref();
        let bit = u8::try_from(self.world.below(RandomStream::Faults, 8)).expect("below 8");
        let at = usize::try_from(position % SECTOR_BYTES as u64).expect("below a sector");
        let rotten = self.with(|disk| disk.damage(path, position, |sector| sector[at] ^= 1 << bit));
        let rotten = rotten.unwrap_or(false);
        if rotten {
            self.note(&format!(
                "bit {bit} at {position} of {} rots",
                path.display()
            ));
        }
        rotten
    }

    /// Copies a sector of one file over a sector of another one, or of the same. This is what a
    /// misdirected write leaves if its own place was written correctly too. Returns whether both
    /// sectors exist.
    pub fn misplace(&self, from: (&Path, u64), to: (&Path, u64)) -> bool {
        let mut bytes = [0; SECTOR_BYTES];
        let misplaced = self.with(|disk| {
            let node = disk.files.find(from.0).ok()?;
            let found = disk.files.read(node, from.1, SECTOR_BYTES).ok()?;
            bytes.get_mut(..found.len())?.copy_from_slice(&found);
            disk.damage(to.0, to.1, |sector| *sector = bytes).ok()
        });
        let misplaced = misplaced.unwrap_or(false);
        if misplaced {
            let (from, at) = from;
            let (to, over) = to;
            let from = from.display();
            let to = to.display();
            self.note(&format!(
                "the sector at {at} of {from} lies over {over} of {to}"
            ));
        }
        misplaced
    }

    /// Restores everything that [`rot`](Self::rot), [`misplace`](Self::misplace) and
    /// [`lose_sector`](Self::lose_sector) damaged and that was not overwritten since, as an
    /// operator would from a good copy. Returns the number of sectors.
    pub fn mend(&self) -> usize {
        let mended = self.with(Disk::mend);
        if mended > 0 {
            self.note(&format!("{mended} sectors were mended from a good copy"));
        }
        mended
    }

    /// The position of the latest durable write to a file, or 0 if there was none. If a process
    /// appends and waits for each write, everything before this position is on the disk, and
    /// possibly more.
    pub fn latest_durable_write(&self, path: impl AsRef<Path>) -> u64 {
        let found = self.with(|disk| {
            let node = disk.files.find(path.as_ref()).ok()?;
            let content = disk.files.content_mut(node).ok()?;
            Some(content.durable_write())
        });
        found.unwrap_or(0)
    }

    /// Flips a bit in a random sector of a random file below `under`, drawn from the stream of
    /// faults. Returns its place. `None` if there is no file with bytes.
    pub fn rot_somewhere(&self, under: impl AsRef<Path>) -> Option<(PathBuf, u64)> {
        let mut files = self.files();
        files.retain(|(path, len)| path.starts_with(under.as_ref()) && *len > 0);
        let count = files.len() as u64;
        let index = (count > 0).then(|| self.world.below(RandomStream::Faults, count))?;
        let (path, len) = files.swap_remove(usize::try_from(index).ok()?);
        let sector = SECTOR_BYTES as u64;
        let start = self.world.below(RandomStream::Faults, len.div_ceil(sector)) * sector;
        let position = start
            + self
                .world
                .below(RandomStream::Faults, sector.min(len - start));
        self.rot(&path, position).then_some((path, position))
    }

    /// Ends all faults. Damage and limits of capacity stay.
    pub fn heal(&self) {
        self.note("no faults any more");
        self.with(|disk| disk.faults.heal());
    }

    /// Creates a directory and its parents, and makes all names durable, like an operator who sets
    /// up a machine.
    ///
    /// # Panics
    /// If a file is in the way.
    pub fn create_dir_all(&self, path: impl AsRef<Path>) {
        self.with(|disk| {
            let made = disk.files.create_dir_all(path.as_ref());
            made.expect("nothing but directories is in the way");
            disk.files.settle_names();
        });
    }

    /// Removes the files below `under` permanently, as if another disk or none were mounted there.
    /// Returns their number.
    ///
    /// # Panics
    /// If one of them is open.
    pub fn lose_files(&self, under: impl AsRef<Path>) -> usize {
        let under = under.as_ref();
        self.note(&format!("the files below {} are gone", under.display()));
        let mut files = self.files();
        files.retain(|(path, _)| path.starts_with(under));
        self.with(|disk| {
            for (path, _) in &files {
                let is_open = disk.files.all_opened().any(|open| open.path == *path);
                assert!(!is_open, "{} is open", path.display());
                disk.files.remove(path).expect("just listed");
            }
            disk.files.settle_names();
        });
        files.len()
    }

    /// Copies the files below `under` at one moment, as a snapshot does. A process may use them.
    pub fn back_up(&self, under: impl AsRef<Path>) -> Backup {
        let under = under.as_ref().to_path_buf();
        self.note(&format!("the files below {} are copied", under.display()));
        let paths = self.files().into_iter().map(|(path, _)| path);
        let below = paths.filter(|path| path.starts_with(&under));
        let files = below.filter_map(|path| self.read(&path).map(|bytes| (path, bytes)));
        Backup {
            files: files.collect(),
            under,
        }
    }

    /// Lets the disk go back in time: replaces the files with those of a backup, durably.
    ///
    /// # Panics
    /// If one of the present files is open.
    pub fn restore(&self, backup: &Backup) {
        self.lose_files(&backup.under);
        self.note("an older copy takes their place");
        let options = OpenOptions {
            write: true,
            create: true,
            ..OpenOptions::default()
        };
        let put = |disk: &mut Disk, path: &Path, bytes: &[u8]| {
            disk.files.create_dir_all(path.parent().unwrap_or(path))?;
            let descriptor = disk.files.open(path, options)?;
            disk.files.close(descriptor);
            let node = disk.files.find(path)?;
            let content = disk.files.content_mut(node)?;
            content.write(0, bytes);
            content.complete_sync(&content.begin_sync());
            std::io::Result::Ok(())
        };
        self.with(|disk| {
            for (path, bytes) in &backup.files {
                put(disk, path, bytes).expect("the files were there before");
            }
            disk.files.settle_names();
        });
    }

    /// The bytes that files use, in whole pages, including open files without a name.
    pub fn used_bytes(&self) -> u64 {
        self.with(|disk| disk.files.used(Path::new("/")))
    }

    /// All files with their lengths, ordered by path, including open files without a name.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let files = self.with(|disk| disk.files.files());
        files
            .into_iter()
            .map(|(path, _, len)| (path, len))
            .collect()
    }

    /// The content of a file as readers see it, without faults. `None` if the file does not exist.
    pub fn read(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        self.with(|disk| {
            let node = disk.files.find(path.as_ref()).ok()?;
            let len = usize::try_from(disk.files.len(node).ok()?).ok()?;
            disk.files.read(node, 0, len).ok()
        })
    }

    /// The paths of all open files, one for each descriptor. If this list keeps growing,
    /// descriptors leak.
    pub fn open_files(&self) -> Vec<PathBuf> {
        self.with(|disk| {
            disk.files
                .all_opened()
                .map(|open| open.path.clone())
                .collect()
        })
    }

    fn note(&self, what: &str) {
        self.world
            .note(format!("host {} disk: {what}", self.host.0));
    }
}
