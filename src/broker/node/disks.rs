//! The data directories of a node, and which of them has each lane.
//!
//! A lane is where it is found, so an operator may move it while the node is stopped. The first
//! directory has the metadata and the notes about all lanes, such as their ids. A lane with an id
//! that no directory has is missing. Only a repair replaces it, because a disk that is not mounted
//! looks like a new one. Until then, its disk counts as failed.

mod failures;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use streambus_metadata::Identity;
use streambus_settings::node::DataConfig;
use streambus_shards::disk::DiskScheduler;
use streambus_shards::{DiskError, disk};
use streambus_storage::offline;

use super::prepare::{LANE_PREFIX, METADATA_DIR, REPAIRED};
use super::rejoin::REJOIN;
use super::repair::mark;

/// An empty file in the first directory: the node has, or had, further ones.
const SEVERAL: &str = "SEVERAL-DISKS";
/// A file in each further directory that names its node.
const OWNER: &str = "OWNER";
const ID_PREFIX: &str = "ID-OF-LANE-";

/// Why the data directories can't be used.
#[derive(Debug, thiserror::Error)]
pub enum DisksError {
    /// A directory can't be listed.
    #[error(transparent)]
    Unlisted(DiskError),
    /// The file that names a directory's node can't be read.
    #[error("{}", failed(.0))]
    Unread(DiskError),
    /// They are not those of one node, or in the wrong order. The text has the remedy.
    #[error("{0}")]
    Mismatch(String),
}

/// See the module.
pub struct Disks {
    all: Vec<DataDisk>,
    /// The position in `all` of each lane's directory.
    lanes: BTreeMap<u16, usize>,
    /// The lanes that the node has opened before, as far as it has noted their ids.
    noted: Vec<u16>,
    is_several: bool,
}

struct DataDisk {
    path: PathBuf,
    takes_lanes: bool,
    /// Whether it had nothing of a node before this start.
    is_new: bool,
    is_locked: bool,
    /// Once the node serves, this is set only after all cores have stopped using the disk.
    has_failed: AtomicBool,
    scheduler: Arc<DiskScheduler>,
}

impl Disks {
    /// Looks for the lanes. Writes nothing.
    ///
    /// # Errors
    /// If the directories are not those of one node.
    pub fn find(data: &DataConfig) -> Result<Disks, DisksError> {
        Disks::survey(data, false)
    }

    /// Finds the disks. Each one but the first counts as failed if it can't be read.
    pub(crate) fn find_working(data: &DataConfig) -> Result<Disks, DisksError> {
        Disks::survey(data, true)
    }

    fn survey(data: &DataConfig, may_fail: bool) -> Result<Disks, DisksError> {
        let home = Path::new(&data.dir);
        let directories = data.directories();
        let mut disks = Disks {
            all: Vec::new(),
            lanes: BTreeMap::new(),
            noted: numbered(home, ID_PREFIX)?,
            is_several: directories.len() > 1 || disk::exists(&home.join(SEVERAL)),
        };
        let has_node = [METADATA_DIR, REJOIN]
            .iter()
            .any(|name| disk::exists(&home.join(name)));
        if disk::exists(&home.join(OWNER)) && !has_node {
            return Err(DisksError::Mismatch(format!(
                "{} is a further disk of a node; put the directory with {METADATA_DIR}/ first in data.dirs",
                data.dir
            )));
        }
        for (nth, name) in directories.into_iter().enumerate() {
            let path = PathBuf::from(name);
            let (mut lanes, failure) = match numbered(&path, LANE_PREFIX) {
                Err(DisksError::Unlisted(error)) if may_fail && nth > 0 && error.is_of_device() => {
                    (Vec::new(), Some(error.to_string()))
                }
                listed => (listed?, None),
            };
            lanes.retain(|lane| !disks.is_several || !offline::is_empty(&lane_in(&path, *lane)));
            if nth > 0 && disk::exists(&path.join(METADATA_DIR)) {
                return Err(DisksError::Mismatch(format!(
                    "{name} has the metadata of a node; if that is this node, put it first in data.dirs, and unset data.dir"
                )));
            }
            if nth > 0 && !lanes.is_empty() && !has_node {
                return Err(DisksError::Mismatch(format!(
                    "{name} has lanes, but {} has no metadata: mount that disk; if it is lost, empty all directories of data.dirs, and the node begins anew",
                    data.dir
                )));
            }
            let is_known = if nth == 0 {
                has_node
            } else {
                disk::exists(&path.join(OWNER))
            };
            let is_new = !is_known && lanes.is_empty();
            for lane in lanes {
                if let Some(other) = disks.lanes.insert(lane, nth) {
                    return Err(DisksError::Mismatch(format!(
                        "both {} and {name} have {LANE_PREFIX}{lane}; move the older or foreign one away",
                        disks.all[other].path.display()
                    )));
                }
            }
            disks.all.push(DataDisk {
                takes_lanes: data.takes_lanes(&path),
                is_new,
                is_locked: nth == 0,
                has_failed: AtomicBool::new(false),
                path,
                scheduler: Arc::default(),
            });
            if let Some(reason) = failure {
                disks.fail(nth, &reason);
            }
        }
        Ok(disks)
    }

    /// The directories. The first one has the metadata.
    pub fn directories(&self) -> impl ExactSizeIterator<Item = &Path> {
        self.all.iter().map(|one| one.path.as_path())
    }

    /// The directories that had nothing of a node before this start.
    pub(crate) fn new_directories(&self) -> impl Iterator<Item = &Path> {
        self.all
            .iter()
            .filter(|one| one.is_new && !one.has_failed())
            .map(|one| one.path.as_path())
    }

    /// The directories of the lanes, by their numbers.
    pub fn lane_directories(&self) -> Vec<PathBuf> {
        self.lanes.keys().map(|lane| self.lane(*lane)).collect()
    }

    /// The lanes that a node with several disks had, and that are in no directory.
    pub fn missing(&self) -> Vec<u16> {
        let noted = self.noted.iter().copied();
        noted
            .filter(|lane| self.is_several && !self.lanes.contains_key(lane))
            .collect()
    }

    /// The directory of a lane. One that was not found goes to the disk with the fewest.
    pub fn place(&mut self, lane: u16) -> PathBuf {
        let emptiest = self.open().min_by_key(|nth| self.lanes_on(*nth));
        self.lanes.entry(lane).or_insert(emptiest.unwrap_or(0));
        self.lane(lane)
    }

    /// Checks that the further directories belong to no other node.
    ///
    /// # Errors
    /// If one does, or can't be read.
    pub async fn check_owners(&self, identity: &Identity) -> Result<(), DisksError> {
        for (nth, file) in self.owner_files().filter(|(_, file)| disk::exists(file)) {
            let found = match disk::read_file(&file).await {
                Err(error) if self.all[nth].is_locked && error.is_of_device() => {
                    self.fail(nth, &error.to_string());
                    continue;
                }
                read => read.map_err(DisksError::Unread)?,
            };
            let found = String::from_utf8_lossy(&found);
            let own = owner(identity);
            if found.trim() != own {
                return Err(DisksError::Mismatch(format!(
                    "{} names {:.200}, but this is {own}: mount the right disk, or empty this one",
                    file.display(),
                    found.trim().escape_debug().to_string()
                )));
            }
        }
        Ok(())
    }

    /// The working directories that are to be locked now, with their positions.
    pub(super) fn take_unlocked(&mut self, also_new: bool) -> Vec<(usize, PathBuf)> {
        let all = self.all.iter_mut().enumerate();
        let due =
            all.filter(|(_, it)| !it.is_locked && !it.has_failed() && (also_new || !it.is_new));
        let take = |(nth, one): (usize, &mut DataDisk)| {
            one.is_locked = true;
            (nth, one.path.clone())
        };
        due.map(take).collect()
    }

    /// Makes the further directories this node's, and places its new lanes.
    pub(super) async fn claim(&mut self, identity: &Identity, lanes: u16) -> Result<(), String> {
        self.check_owners(identity)
            .await
            .map_err(|error| error.to_string())?;
        if self.is_several && !disk::exists(&self.home().join(SEVERAL)) {
            mark(self.home(), SEVERAL).await?;
        }
        for (_, file) in self.owner_files() {
            if !disk::exists(&file) {
                let written = disk::replace_file(&file, (owner(identity) + "\n").into_bytes());
                written.await.map_err(|error| failed(&error))?;
            }
        }
        for lane in 0..lanes {
            self.place(lane);
            // An interrupted start may have begun the lane on another disk.
            let others = self.open().filter(|nth| *nth != self.disk_of(lane));
            for nth in others.collect::<Vec<_>>() {
                offline::remove_beginning(&lane_in(&self.all[nth].path, lane)).await;
            }
        }
        for nth in self.open().filter(|nth| self.lanes_on(*nth) == 0) {
            tracing::warn!(directory = %self.all[nth].path.display(), "a directory of data.dirs has no lane, so it stays empty; raise data.lanes");
        }
        Ok(())
    }

    /// Lets a node that is alone accept the lanes that a repair has created, once.
    pub(super) async fn accept_repair(&self) -> Result<(), String> {
        let repaired = self.home().join(REPAIRED);
        if !self.is_several || !disk::exists(&repaired) {
            return Ok(());
        }
        for file in self
            .noted
            .iter()
            .map(|lane| self.id_file(*lane))
            .chain([repaired])
        {
            disk::remove_file(&file)
                .await
                .map_err(|error| failed(&error))?;
            disk::sync_dir(self.home())
                .await
                .map_err(|error| failed(&error))?;
        }
        Ok(())
    }

    /// Whether lanes may be, or may have been, outside the first directory.
    pub(super) fn is_several(&self) -> bool {
        self.is_several
    }

    /// How many lanes the node has opened before, at least. Its metadata may not know the last.
    pub(super) fn noted_lanes(&self) -> u16 {
        self.noted.last().map_or(0, |last| last.saturating_add(1))
    }

    /// How many directories have lanes, or get one of the `registered` lanes that do not exist yet,
    /// and how many others wait for their first.
    pub(super) fn used_and_new(&self, registered: u16) -> (usize, usize) {
        let used = (0..self.all.len()).filter(|nth| self.lanes_on(*nth) > 0);
        let empty = self.open().filter(|nth| self.lanes_on(*nth) == 0).count();
        let served = usize::from(registered)
            .saturating_sub(self.lanes.len())
            .min(empty);
        (used.count() + served, empty - served)
    }

    /// How many more lanes of this size fit, if each disk keeps `reserve` bytes free.
    pub(super) fn room_for_lanes(&self, lane_bytes: u64, reserve: u64) -> u64 {
        // New lanes go to the disks with the fewest, so only those count.
        let fewest = self.open().map(|nth| self.lanes_on(nth)).min();
        let next = self
            .open()
            .filter(|nth| Some(self.lanes_on(*nth)) == fewest);
        let free = next.map(|nth| disk::free_bytes(&self.all[nth].path).unwrap_or(0));
        free.map(|bytes| bytes.saturating_sub(reserve) / lane_bytes)
            .sum()
    }

    /// The position of a lane's disk among [`Disks::directories`].
    pub(super) fn disk_of(&self, lane: u16) -> usize {
        self.lanes[&lane]
    }

    pub(super) fn lane(&self, lane: u16) -> PathBuf {
        lane_in(&self.all[self.disk_of(lane)].path, lane)
    }

    pub(super) fn scheduler(&self, lane: u16) -> Arc<DiskScheduler> {
        Arc::clone(&self.all[self.disk_of(lane)].scheduler)
    }

    /// The path that the notes about a lane are next to, wherever the lane is.
    pub(super) fn notes_of(&self, lane: u16) -> PathBuf {
        lane_in(self.home(), lane)
    }

    pub(super) fn id_file(&self, lane: u16) -> PathBuf {
        self.home().join(format!("{ID_PREFIX}{lane}"))
    }

    /// A file on each further disk that works, with the position of the disk.
    pub(super) fn owner_files(&self) -> impl Iterator<Item = (usize, PathBuf)> {
        let further = self.all.iter().enumerate().skip(1);
        let working = further.filter(|(_, one)| !one.has_failed());
        working.map(|(nth, one)| (nth, one.path.join(OWNER)))
    }

    fn home(&self) -> &Path {
        &self.all[0].path
    }

    fn open(&self) -> impl Iterator<Item = usize> {
        (0..self.all.len()).filter(|nth| self.all[*nth].takes_lanes && !self.all[*nth].has_failed())
    }

    fn lanes_on(&self, disk: usize) -> usize {
        self.lanes.values().filter(|nth| **nth == disk).count()
    }
}

pub(super) fn lane_in(directory: &Path, lane: u16) -> PathBuf {
    directory.join(format!("{LANE_PREFIX}{lane}"))
}

fn owner(identity: &Identity) -> String {
    format!(
        "node {} of cluster {}",
        identity.node.0,
        identity.cluster_id.trim()
    )
}

fn failed(error: &DiskError) -> String {
    format!("{error}; check the disk, and make it writable for this user")
}

/// The numbers behind `prefix` in the names of a directory, in order.
fn numbered(directory: &Path, prefix: &str) -> Result<Vec<u16>, DisksError> {
    let names = match disk::list(directory) {
        Err(DiskError::NotFound { .. }) => Vec::new(),
        listed => listed.map_err(DisksError::Unlisted)?,
    };
    let number = |name: &String| name.strip_prefix(prefix)?.parse().ok();
    let mut numbers: Vec<u16> = names.iter().filter_map(number).collect();
    numbers.sort_unstable();
    numbers.dedup();
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use streambus_metadata::NodeId;
    use streambus_settings::TextList;

    use super::*;
    use streambus_broker_shard::testing::on_a_core;

    #[test]
    fn a_lane_that_was_begun_on_another_disk_leaves_nothing_there() {
        on_a_core(|_| async {
            let begun = Path::new("/first/lane-1/MANIFEST.new");
            for directory in ["/first/lane-1", "/second"] {
                disk::make_dir_all(Path::new(directory)).await.unwrap();
            }
            disk::replace_file(begun, vec![1]).await.unwrap();
            let data = DataConfig {
                dir: "/first".to_owned(),
                dirs: TextList(vec!["/first".to_owned(), "/second".to_owned()]),
                ..DataConfig::default()
            };
            let identity = Identity {
                cluster_id: "test".to_owned(),
                node: NodeId(0),
            };
            let mut disks = Disks::find(&data).unwrap();
            disks.claim(&identity, 2).await.unwrap();
            assert_eq!((disks.disk_of(1), disk::exists(begun)), (1, false));
        });
    }
}
