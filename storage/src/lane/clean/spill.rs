//! The file for the keys of a wide survey.
//!
//! Each time that memory is full, all classes of keys are appended. At the end, the pieces of one
//! class are read after those of another. So each key is written once and read once. The file has
//! the name of an incomplete table, which a start deletes.

use std::path::PathBuf;

use streambus_shards::{BufMut, File, OpenOptions, disk, now};

use crate::clean::{CLASSES, Survey};
use crate::error::StorageError;
use crate::lane::Lane;
use crate::lane::delete::DoomedFile;
use crate::names;
use crate::wal::record::BLOCK_BYTES;

/// One step writes about this much.
const WRITE_BYTES: usize = 256 << 10;
/// The most times that memory is emptied. A class then fits in it, and the list of pieces takes
/// 4 MiB.
const ROUNDS_MAX: usize = CLASSES;

/// Keys of one class in the file.
#[derive(Debug, Clone, Copy)]
struct SpilledKeys {
    position: u64,
    bytes: u32,
    /// A damaged number would remove the wrong record.
    checksum: u32,
}

/// See the module. Call [`Spill::remove`] before it is dropped.
pub(super) struct Spill {
    id: u64,
    path: PathBuf,
    file: Option<File>,
    bytes: u64,
    /// The space that the rewriting will need.
    rewrite_bytes: u64,
    rounds: usize,
    /// The next class to write, while memory is being emptied.
    next_class: Option<usize>,
    /// What was not read yet, by class.
    pieces: Vec<Vec<SpilledKeys>>,
}

impl Spill {
    pub(super) fn new(lane: &Lane, rewrite_bytes: u64) -> Spill {
        let id = lane.state.borrow_mut().tables.take_id();
        Spill {
            id,
            path: lane.dir.join(names::table_new(id)),
            file: None,
            bytes: 0,
            rewrite_bytes,
            rounds: 0,
            next_class: None,
            pieces: vec![Vec::new(); CLASSES],
        }
    }

    /// Writes some keys if they fill the survey's memory. Returns whether it did. Closes the survey
    /// instead if the file must not grow.
    pub(super) async fn write_step(
        &mut self,
        lane: &Lane,
        survey: &mut Survey,
    ) -> Result<bool, StorageError> {
        if self.next_class.is_none() && survey.is_crowded() {
            let needed = {
                // The file is still being deleted when the rewriting begins, and appends go on.
                let state = lane.state.borrow();
                let files = self.rewrite_bytes + 2 * state.config.wal_file_bytes;
                state.conditions.free_bytes_min + files
            };
            let fits = disk::free_bytes(&lane.dir).is_ok_and(|free| free > needed);
            if fits && self.rounds < ROUNDS_MAX {
                (self.rounds, self.next_class) = (self.rounds + 1, Some(0));
            } else {
                survey.close();
            }
        }
        let Some(first) = self.next_class.take() else {
            return Ok(false);
        };
        let mut bytes = Vec::new();
        for (class, pieces) in self.pieces.iter_mut().enumerate().skip(first) {
            let start = bytes.len();
            if start >= WRITE_BYTES {
                self.next_class = Some(class);
                break;
            }
            survey.give_keys(class, &mut bytes);
            if let Some(keys) = bytes.get(start..).filter(|keys| !keys.is_empty()) {
                pieces.push(SpilledKeys {
                    position: self.bytes + start as u64,
                    bytes: u32::try_from(keys.len()).expect("they were in memory"),
                    checksum: crc32fast::hash(keys),
                });
            }
        }
        if !bytes.is_empty() {
            let written = self.append(&bytes).await?;
            lane.state.borrow_mut().stats.cleaned_bytes += written;
        }
        Ok(true)
    }

    async fn append(&mut self, bytes: &[u8]) -> Result<u64, StorageError> {
        let failed = |source| StorageError::disk(&self.path, source);
        if self.file.is_none() {
            let options = OpenOptions {
                write: true,
                create: true,
                direct: true,
                ..OpenOptions::default()
            };
            self.file = Some(File::open(&self.path, options).await.map_err(failed)?);
        }
        let length = bytes.len().next_multiple_of(BLOCK_BYTES);
        let mut blocks = BufMut::with_capacity(length);
        blocks.extend_from_slice(bytes);
        blocks.put_zeros(length - bytes.len());
        let file = self.file.as_ref().expect("just opened");
        let blocks = blocks.freeze();
        file.write_at(self.bytes, &blocks).await.map_err(failed)?;
        self.bytes += length as u64;
        Ok(length as u64)
    }

    /// Returns some keys to the survey. Returns whether there are more.
    pub(super) async fn read_step(
        &mut self,
        lane: &Lane,
        survey: &mut Survey,
    ) -> Result<bool, StorageError> {
        while self.pieces.pop_if(|pieces| pieces.is_empty()).is_some() {
            survey.end_class(self.pieces.len());
        }
        let piece = self.pieces.last_mut().and_then(Vec::pop);
        let Some((piece, file)) = piece.zip(self.file.as_ref()) else {
            return Ok(false);
        };
        let before = usize::try_from(piece.position % BLOCK_BYTES as u64).expect("within a block");
        let end = before + piece.bytes as usize;
        let read = file.read_at(
            piece.position - before as u64,
            end.next_multiple_of(BLOCK_BYTES),
        );
        let failed = |source| StorageError::disk(&self.path, source);
        let blocks = read.await.map_err(failed)?;
        let scanned = &lane.table_files.scanned_bytes;
        scanned.set(scanned.get() + blocks.len() as u64);
        let keys = blocks.get(before..end);
        let keys = keys.filter(|keys| crc32fast::hash(keys) == piece.checksum);
        let damaged = || StorageError::corrupt(&self.path, piece.position, "keys are damaged");
        survey.take_keys(keys.ok_or_else(damaged)?);
        Ok(true)
    }

    /// Deletes the file.
    pub(super) async fn remove(self, lane: &Lane) {
        drop(self.file);
        if lane.state.borrow().deletes_slowly(self.bytes) {
            lane.delete_later(DoomedFile {
                path: self.path,
                table: None,
                since: now(),
            });
        } else {
            lane.abandon_tables(&[self.id]).await;
        }
    }
}
