//! Reads the format of the metadata log that preceded the journal. A node converts it at its start.
//!
//! ```text
//! <index, 20 digits>.log        the deltas from this index on, in frames
//! <index, 20 digits>.snapshot   the image at this index
//! reserve                       space for the next snapshot and log
//! *.tmp                         incomplete files
//! ```
//!
//! Each file begins with a header that names the cluster and the node. A frame is one synced write
//! of whole deltas. An invalid frame is the incomplete end of a log if no valid frame follows.
//! Otherwise it is damage.

use std::path::{Path, PathBuf};

use streambus_metadata::{Change, Identity, Image, MetadataIndex, NodeId, Registration};
use streambus_shards::{Buf, disk};

use super::log::{LogError, remove_if_there};

/// The version of headers and frames.
const FORMAT_VERSION: u32 = 1;
/// The size of a header: one sector.
const HEADER_BYTES: usize = 512;
/// The position of a frame is a multiple of this.
const FRAME_ALIGN: usize = 8;
/// Checksum, length, index.
const FRAME_HEADER_BYTES: usize = 16;
/// Kind and length of a change.
const CHANGE_HEADER_BYTES: usize = 6;

const LOG_MAGIC: [u8; 8] = *b"SBUSMLOG";
const SNAPSHOT_MAGIC: [u8; 8] = *b"SBUSMSNP";

/// The files of an old log, by index.
pub(super) struct OldLog {
    dir: PathBuf,
    logs: Vec<MetadataIndex>,
    snapshots: Vec<MetadataIndex>,
}

impl OldLog {
    /// Finds the files of an old log in `dir`.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub(super) fn find(dir: &Path) -> Result<Option<OldLog>, LogError> {
        if !disk::exists(dir) {
            return Ok(None);
        }
        let names = disk::list(dir)?;
        let of = |suffix: &str| {
            let stems = names.iter().filter_map(|name| name.strip_suffix(suffix));
            let indexes = stems.filter_map(|stem| stem.parse().ok().map(MetadataIndex));
            let mut indexes: Vec<MetadataIndex> = indexes.collect();
            indexes.sort_unstable();
            indexes
        };
        let found = OldLog {
            dir: dir.to_owned(),
            logs: of(".log"),
            snapshots: of(".snapshot"),
        };
        let is_there = !found.logs.is_empty() || !found.snapshots.is_empty();
        Ok(is_there.then_some(found))
    }

    /// Reads the log without changing it.
    ///
    /// # Errors
    /// If the log is damaged, of a later version, or cannot be read.
    pub(super) async fn read(&self) -> Result<(Identity, Image), LogError> {
        let mut found = None;
        if let Some(index) = self.snapshots.last() {
            let path = self.dir.join(snapshot_name(*index));
            let file = OldFile::read(path, SNAPSHOT_MAGIC, *index).await?;
            let mut image = file.initial_image();
            file.restore_snapshot(&mut image)?;
            found = Some((file.identity, image));
        }
        for first in &self.logs {
            let path = self.dir.join(log_name(*first));
            let file = OldFile::read(path, LOG_MAGIC, *first).await?;
            let empty = || (file.identity.clone(), file.initial_image());
            let (identity, image) = found.get_or_insert_with(empty);
            if *identity != file.identity {
                let what = format!(
                    "it is of {:?}, the others are of {identity:?}",
                    file.identity
                );
                return Err(file.damaged(0, &what));
            }
            file.replay(image)?;
        }
        Ok(found.expect("one of the files is there"))
    }

    /// Frees the space that was reserved for the next snapshot.
    pub(super) async fn remove_reserve(&self) -> Result<(), LogError> {
        Ok(remove_if_there(&self.dir.join("reserve")).await?)
    }

    /// Removes all files of the log. Logs and snapshots go last, because after a crash a restart
    /// needs one of them to notice the remaining files.
    ///
    /// # Errors
    /// If the disk fails.
    pub(super) async fn remove(&self) -> Result<(), LogError> {
        let rest = ["reserve", "log.tmp", "snapshot.tmp"].map(str::to_owned);
        let logs = self.logs.iter().copied().map(log_name);
        let snapshots = self.snapshots.iter().copied().map(snapshot_name);
        for name in rest.into_iter().chain(logs).chain(snapshots) {
            remove_if_there(&self.dir.join(name)).await?;
        }
        Ok(disk::sync_dir(&self.dir).await?)
    }
}

fn log_name(first: MetadataIndex) -> String {
    format!("{:020}.log", first.0)
}

fn snapshot_name(index: MetadataIndex) -> String {
    format!("{:020}.snapshot", index.0)
}

/// The content of a file.
struct OldFile {
    path: PathBuf,
    /// The first index of a log, or the last index of a snapshot.
    index: MetadataIndex,
    identity: Identity,
    /// The number of lanes of the node when the file was created.
    lanes: u16,
    bytes: Buf,
}

/// A frame with a correct checksum.
struct OldFrame<'a> {
    /// The index of the frame's first delta.
    first: MetadataIndex,
    /// The frame's deltas: one group of changes for each.
    groups: &'a [u8],
    /// The position of the next frame.
    next: usize,
}

impl OldFile {
    async fn read(
        path: PathBuf,
        magic: [u8; 8],
        index: MetadataIndex,
    ) -> Result<OldFile, LogError> {
        let bytes = disk::read_whole(&path).await?;
        OldFile::parse(path, magic, index, bytes)
    }

    /// Checks the header in the bytes of a file. `index` is the one in the file's name.
    fn parse(
        path: PathBuf,
        magic: [u8; 8],
        index: MetadataIndex,
        bytes: Buf,
    ) -> Result<OldFile, LogError> {
        let damaged = |what: &str| LogError::damaged(&path, what.to_owned());
        let block = bytes.get(..HEADER_BYTES).unwrap_or_default();
        let rest = block.strip_prefix(magic.as_slice());
        let mut rest = rest.ok_or_else(|| damaged("it does not begin as a metadata file"))?;
        let version = u32_of(&mut rest).unwrap_or(0);
        // The version comes before the checksum, because a later version may move the checksum.
        if version > FORMAT_VERSION {
            let what = format!("its format version is {version}");
            return Err(LogError::OfLaterVersion { path, what });
        }
        let checksum = u32_of(&mut rest);
        if version == 0 || checksum != Some(crc32_of(&[&block[..12], rest])) {
            return Err(damaged("the header's checksum is wrong"));
        }
        let (found, identity, lanes) =
            header_fields(rest).ok_or_else(|| damaged("the header is malformed"))?;
        if found != index {
            let what = format!("its header says index {}, its name another", found.0);
            return Err(damaged(&what));
        }
        Ok(OldFile {
            path,
            index,
            identity,
            lanes,
            bytes,
        })
    }

    /// The image before the first change, which has only the node and its lanes.
    fn initial_image(&self) -> Image {
        let mut bytes = Vec::new();
        let registered = Change::NodeRegistered {
            node: self.identity.node,
            registration: Registration {
                lanes: self.lanes,
                ..Registration::default()
            },
        };
        registered.encode(&mut bytes);
        let mut image = Image::default();
        let restored = image.restore(MetadataIndex(0), &bytes);
        restored.expect("it has lanes");
        image
    }

    /// The frame at a byte position. `None` if it is incomplete, or its checksum is wrong.
    fn frame_at(&self, position: usize) -> Option<OldFrame<'_>> {
        let mut rest = self.bytes.get(position..)?;
        let checksum = u32_of(&mut rest)?;
        let covered = rest;
        let length = usize::try_from(u32_of(&mut rest)?).ok()?;
        let first = MetadataIndex(u64_of(&mut rest)?);
        let groups = rest.get(..length)?;
        let covered = covered.get(..FRAME_HEADER_BYTES - 4 + length)?;
        // The checksum includes the index of the file, so a frame of another file is invalid.
        let is_valid = checksum == crc32_of(&[&self.index.0.to_le_bytes(), covered]);
        let end = position + FRAME_HEADER_BYTES + length;
        is_valid.then_some(OldFrame {
            first,
            groups,
            next: end.next_multiple_of(FRAME_ALIGN),
        })
    }

    fn damaged(&self, position: usize, what: &str) -> LogError {
        LogError::damaged(&self.path, format!("at byte {position}: {what}"))
    }

    /// Splits the changes of one delta off a frame's groups.
    fn take_group<'a>(&self, groups: &mut &'a [u8], position: usize) -> Result<&'a [u8], LogError> {
        let split = first_group(groups);
        let (changes, rest) =
            split.ok_or_else(|| self.damaged(position, "a group of changes is cut short"))?;
        *groups = rest;
        Ok(changes)
    }

    fn restore(
        &self,
        image: &mut Image,
        index: MetadataIndex,
        changes: &[u8],
        position: usize,
    ) -> Result<(), LogError> {
        let restored = image.restore(index, changes);
        restored
            .map_err(|error| LogError::misread(&self.path, &format!("at byte {position}"), &error))
    }

    fn restore_snapshot(&self, image: &mut Image) -> Result<(), LogError> {
        let mut position = HEADER_BYTES;
        for number in 0.. {
            let frame = self.frame_at(position);
            let frame = frame.filter(|frame| frame.first.0 == number);
            let frame = frame.ok_or_else(|| {
                self.damaged(position, "a frame of the snapshot is damaged or missing")
            })?;
            // A snapshot ends with an empty frame.
            if frame.groups.is_empty() {
                break;
            }
            let mut groups = frame.groups;
            while !groups.is_empty() {
                let changes = self.take_group(&mut groups, position)?;
                self.restore(image, MetadataIndex(0), changes, position)?;
            }
            position = frame.next;
        }
        self.restore(image, self.index, &[], position)
    }

    /// Applies the deltas of this log file that `image` does not have yet.
    fn replay(&self, image: &mut Image) -> Result<(), LogError> {
        let missing = |position| self.damaged(position, "deltas are missing before this one");
        if self.index > image.index().next() {
            return Err(missing(0));
        }
        let mut position = HEADER_BYTES;
        while let Some(frame) = self.frame_at(position) {
            let mut index = frame.first;
            let mut groups = frame.groups;
            while !groups.is_empty() {
                let changes = self.take_group(&mut groups, position)?;
                if index > image.index().next() {
                    return Err(missing(position));
                }
                // The snapshot or the log before may already include this delta.
                if index > image.index() {
                    self.restore(image, index, changes, position)?;
                }
                index = index.next();
            }
            position = frame.next;
        }
        // An invalid frame is a torn last write, unless a valid frame follows it.
        let rest = self.bytes.get(position..).unwrap_or_default();
        let written = rest.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let mut later = (FRAME_ALIGN..=written).step_by(FRAME_ALIGN);
        if later.any(|at| self.frame_at(position + at).is_some()) {
            return Err(self.damaged(position, "a frame is damaged, for a valid one follows it"));
        }
        Ok(())
    }
}

/// The header's fields after the checksum: the file's index, its owner, and the number of lanes.
fn header_fields(mut rest: &[u8]) -> Option<(MetadataIndex, Identity, u16)> {
    let index = MetadataIndex(u64_of(&mut rest)?);
    let node = NodeId(u16_of(&mut rest)?);
    let lanes = u16_of(&mut rest).filter(|lanes| *lanes > 0)?;
    let length = usize::try_from(u32_of(&mut rest)?).ok()?;
    let cluster_id = std::str::from_utf8(rest.get(..length)?).ok()?.to_owned();
    Some((index, Identity { cluster_id, node }, lanes))
}

/// The changes of the first group, and the bytes after it.
fn first_group(mut groups: &[u8]) -> Option<(&[u8], &[u8])> {
    let count = u32_of(&mut groups)?;
    let mut end = 0;
    for _ in 0..count {
        let mut length = groups.get(end + 2..end + CHANGE_HEADER_BYTES)?;
        let length = usize::try_from(u32_of(&mut length)?).ok()?;
        end += CHANGE_HEADER_BYTES + length;
    }
    groups.split_at_checked(end)
}

fn crc32_of(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize()
}

fn array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (field, behind) = rest.split_first_chunk::<N>()?;
    *rest = behind;
    Some(*field)
}

fn u16_of(rest: &mut &[u8]) -> Option<u16> {
    array(rest).map(u16::from_le_bytes)
}

fn u32_of(rest: &mut &[u8]) -> Option<u32> {
    array(rest).map(u32::from_le_bytes)
}

fn u64_of(rest: &mut &[u8]) -> Option<u64> {
    array(rest).map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests;
