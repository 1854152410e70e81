//! Opens a lane: reads the manifest, the tables, and the WAL from the manifest's floor to its end.
//!
//! The time depends on the unflushed part of the WAL, not on the size of the data, because only the
//! trailers and footers of tables are read, or the merged indexes that stand for them. Nothing on
//! the disk changes before everything was found to be valid.

mod directory;
mod replay;
mod tables;
mod wal;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_shards::{disk, now, rng_u64, wall_ms};

use self::directory::Directory;
pub(crate) use self::directory::{free_name, name_adopted};
use self::wal::FoundWal;
use super::drops::DropWatches;
use super::producers::ProducedBatch;
use super::state::State;
use super::{Lane, Notify};
use crate::cache::BlockCache;
use crate::config::LaneConfig;
use crate::error::StorageError;
use crate::manifest::{MANIFEST_VERSION, Manifest};
use crate::names;
use crate::table::files::TableFiles;
use crate::wal::WalPlace;
use crate::wal::buffer::{WalBounds, WalBuffer};
use crate::wal::files::WalFiles;
use crate::wal::record::Nonce;

/// The result of opening a lane.
#[derive(Debug, Clone, Default)]
pub struct Recovery {
    /// The partitions, sorted.
    pub partitions: Vec<RecoveredPartition>,
    /// The number of tables.
    pub tables: usize,
    /// The number of commits with records that were read from the WAL.
    pub replayed_commits: u64,
    /// Their size.
    pub replayed_bytes: u64,
    /// The bytes that were read from the WAL. This includes bytes after the last commit, to check
    /// that it is the last.
    pub scanned_bytes: u64,
    /// How long this took.
    pub replayed_in: Duration,
    /// The size of an incomplete commit at the end of the WAL, which was removed. Usually a crash
    /// interrupted it before it was acknowledged. After a crash, damage there looks the same.
    pub cut_bytes: u64,
    /// Files that do not belong to the lane, and were moved to `quarantine/`.
    pub quarantined: Vec<String>,
}

/// A partition that was found.
#[derive(Debug, Clone)]
pub struct RecoveredPartition {
    /// The partition.
    pub key: PartitionKey,
    /// The start and the ends of its log. All of it is durable.
    pub ends: LogEnds,
    /// The owner's last snapshot of its producers, with its offset.
    pub producers: Option<(Offset, Vec<u8>)>,
    /// The batches of producers after that offset.
    pub tail: Vec<ProducedBatch>,
    /// The lane knows the aborted transactions whose markers are before this offset. Later markers
    /// are in the tail.
    pub flushed_end: Offset,
    /// The size of its batches.
    pub size_bytes: u64,
    /// The leader epochs, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// A lane that is being opened.
pub(super) struct LaneOpener {
    pub(super) state: State,
    pub(super) recovery: Recovery,
    /// The batches of producers in the WAL, by the slots of their partitions.
    pub(super) produced: BTreeMap<usize, Vec<ProducedBatch>>,
    table_files: Rc<TableFiles>,
    /// The current time. Data of unknown age gets it.
    now_ms: i64,
    /// The time of the commit that is being applied.
    commit_ms: i64,
}

impl Lane {
    /// Whether `dir` contains a lane. Every lane has a manifest.
    pub fn is_in(dir: &Path) -> bool {
        disk::exists(&dir.join(names::MANIFEST))
    }

    /// Opens the lane in `dir`, or creates it.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if synced bytes are missing or damaged, and
    /// [`StorageError::OtherVersion`]. Nothing on the disk was changed then. Other errors if the
    /// disk fails.
    pub async fn open(
        dir: &Path,
        config: LaneConfig,
    ) -> Result<(Rc<Lane>, Recovery), StorageError> {
        config.validate()?;
        let mut directory = Directory::list(dir).await?;
        let manifest = directory.read_manifest().await?;
        directory.name_tables(&manifest).await?;
        let nonce = Nonce(manifest.nonce);
        let wal_files = WalFiles::new(dir, nonce, &config);
        let mut wal = FoundWal::open(wal_files.clone(), &directory.wal, &manifest).await?;
        let keeper_wake = Rc::new(Notify::new());
        let table_files = TableFiles::new(config.table_files_max, Rc::clone(&keeper_wake));
        let buffer = buffer(&config, nonce, manifest.floor);
        let mut opening = LaneOpener {
            state: State::new(config, &manifest, buffer),
            recovery: Recovery::default(),
            produced: BTreeMap::new(),
            table_files: Rc::new(table_files),
            now_ms: wall_ms(),
            commit_ms: 0,
        };
        let merged = Box::pin(opening.indexes(dir, &mut directory, &manifest)).await;
        opening.tables(dir, &manifest, merged).await?;
        let began = now();
        let (end, last) = opening.replay(&mut wal, manifest.floor).await?;
        opening.recovery.replayed_in = began.elapsed();
        opening.settle(end.cut_bytes);
        let has_moved_cuts = opening.move_cuts(end.place.sequence);
        opening.find_producers().await?;
        // Change files only now, when everything was found to be valid.
        opening.recovery.quarantined = directory.remove_others(&manifest).await?;
        if let Some(last) = last {
            wal.write_again(&last).await?;
        }
        let (files, place) = wal.resume(manifest.floor.epoch, end.place).await?;
        let buffer = self::buffer(&opening.state.config, nonce, place);
        opening.state.wal.resume(files, buffer);
        let (lane, recovery) = opening.into_lane(dir, wal_files, keeper_wake);
        if has_moved_cuts || is_to_be_converted(&manifest) {
            let second = lane.state.borrow().manifest(manifest.floor, &[]);
            lane.with_reserve(|| lane.write_manifest(&second)).await?;
        }
        if manifest.version < MANIFEST_VERSION {
            let from = manifest.version;
            let to = MANIFEST_VERSION;
            tracing::info!(dir = %dir.display(), from, to, "converted the lane to the format of this version; earlier versions can no longer open it");
        }
        lane.keep_reserve().await;
        Ok((Rc::new(lane), recovery))
    }
}

/// Whether another manifest must be written, because this is the first one or lacks something.
fn is_to_be_converted(manifest: &Manifest) -> bool {
    // This stores the times of tables that had none. Otherwise their age would be reset at each
    // start. The new version also prevents earlier builds from opening the lane.
    let mut tables = manifest.tables.iter();
    let ageless = tables.any(|entry| entry.written_ms.is_none());
    manifest.generation == 1 || ageless || manifest.version < MANIFEST_VERSION
}

fn buffer(config: &LaneConfig, nonce: Nonce, place: WalPlace) -> WalBuffer {
    let bounds = WalBounds {
        file_bytes: config.wal_file_bytes,
        commit_bytes_max: config.commit_bytes_max,
    };
    let run = u32::try_from(rng_u64() >> 32).expect("32 bits are left");
    WalBuffer::new(nonce, run, bounds, place)
}

impl LaneOpener {
    /// Completes the state of all partitions, and adds them to the result.
    fn settle(&mut self, cut_bytes: u64) {
        self.recovery.cut_bytes = cut_bytes;
        for partition in self.state.partitions.iter_mut() {
            partition.log_end = partition.log_end.max(partition.log_start);
            partition.durable_end = partition.log_end;
            partition.producers_unseen = false;
            let start = partition.log_start;
            let end = partition.log_end;
            partition.mem.take_below(start);
            if let Some(trimmed) = partition.trimmed() {
                self.state.tables.trim(trimmed);
            }
            // An epoch whose batches were not durable has no records.
            partition.epochs.retain(|(_, begun)| *begun < end);
            self.recovery.partitions.push(RecoveredPartition {
                key: partition.key,
                ends: partition.ends(),
                producers: None,
                tail: Vec::new(),
                flushed_end: partition.flushed_end,
                size_bytes: partition.bytes(),
                epochs: partition.epochs.clone(),
            });
        }
        self.recovery
            .partitions
            .sort_unstable_by_key(|partition| partition.key);
    }

    /// See [`Partition::move_cuts_before`](crate::partition::Partition::move_cuts_before). If this
    /// returns true, another manifest must be written before the next append.
    fn move_cuts(&mut self, end: u64) -> bool {
        let mut has_moved = false;
        for partition in self.state.partitions.iter_mut() {
            has_moved |= partition.move_cuts_before(end);
        }
        has_moved
    }

    fn into_lane(
        self,
        dir: &Path,
        wal_files: WalFiles,
        keeper_wake: Rc<Notify>,
    ) -> (Lane, Recovery) {
        let state = self.state;
        let lane = Lane {
            dir: dir.to_owned(),
            nonce: state.wal.nonce(),
            wal_files,
            cache: Rc::new(BlockCache::new(
                state.config.cache_bytes,
                Arc::clone(&state.config.device),
            )),
            state: RefCell::new(state),
            readers: RefCell::default(),
            observer: RefCell::default(),
            wal_wake: Notify::new(),
            wal_ready: Notify::new(),
            prepare_wake: Notify::new(),
            memory_wake: Notify::new(),
            keeper_wake,
            delete_wake: Notify::new(),
            scrub_wake: Notify::new(),
            durable_wake: Notify::new(),
            commit_under_way: Cell::default(),
            last_commit: Cell::default(),
            writable_wake: Notify::new(),
            line: Rc::default(),
            decompressions: RefCell::default(),
            key_decompressions: Rc::default(),
            recent_keys: RefCell::default(),
            drop_watches: DropWatches::default(),
            tasks: RefCell::default(),
            table_files: self.table_files,
        };
        (lane, self.recovery)
    }
}
