//! Reads the batches that no view has needed yet, and decodes them into the cache.
//!
//! Loads wait in lines. That bounds their memory, and a fetch that has waited behind another finds
//! that one's batches in the cache. New records have a line of their own, so that a reader of old
//! records does not delay them. So does a batch that decompresses to far more than one load.

use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::ops::Range;
use std::rc::Rc;

use rustc_hash::FxBuildHasher;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchView, Batches, DecompressLimits, Progress, RecordsError};
use streambus_rules::partition::Isolation;
use streambus_rules::views::{BatchDecoder, DecodedBatches, Effort, RECORD_BYTES_MAX};
use streambus_shards::sync::Line;
use streambus_storage::PartitionKey;

use super::cache::{CachedRange, MemoryCharge};
use super::{EFFORT_PER_TURN, ScanPlace, ViewReads, ViewWork};
use crate::asks::{Fetcher, ReadEnd, ReadFrom, ReadItem, ReadOutcome, VisibleRecords};
use crate::hosted::HostedPartition;
use crate::reader::ReplicaVersion;
use crate::waiters::End;

/// The loads of old records that run at a time on one core.
const OLD_LOADS_MAX: usize = 4;
/// Records in memory are new if they are at most this many offsets before the high watermark.
const NEW_OFFSETS_MAX: i64 = 10_000;
/// The stored bytes of one load, if the cache has room for [`LOADS_PER_CACHE`] of them.
const LOAD_BYTES_MAX: usize = 1 << 20;
const LOADS_PER_CACHE: usize = 64;
/// A load begins no further batch once it has decoded this many times the bytes that it may read.
const EXPANSION_MAX: usize = 8;
/// A batch that decompresses to no more than this is never oversized.
const ORDINARY_BYTES_MIN: usize = 1 << 20;
/// The most difficult batches that a core remembers.
const DIFFICULT_BATCHES_MAX: usize = 256;

/// Why there are no decoded batches at a place.
pub(super) enum LoadFailure {
    /// No whole batch is visible there.
    NoBatch,
    /// The log or its leader epoch has changed since the scan began.
    Changed,
    /// The batches are in tiered storage. Their download has begun, unless this is an error.
    Download(ErrorCode),
    /// The read has failed.
    Unreadable(ErrorCode),
    /// The first batch cannot be decoded.
    Undecodable,
}

/// Why the first attempt to decode a batch has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Difficulty {
    /// It needs more memory than an ordinary load has.
    Oversized,
    /// Each further attempt would fail too.
    Undecodable,
}

/// A batch that is remembered, because its readers ask for it again and again.
struct DifficultBatch {
    key: PartitionKey,
    version: ReplicaVersion,
    offsets: Range<Offset>,
    difficulty: Difficulty,
}

/// The lines of the loads of one core.
#[derive(Default)]
pub(super) struct Loads {
    of_new_records: Rc<Line>,
    /// Each partition always uses the same of these.
    of_old_records: [Rc<Line>; OLD_LOADS_MAX],
    of_oversized_batches: Rc<Line>,
    limits: Cell<DecompressLimits>,
    /// The newest comes first.
    difficult: RefCell<VecDeque<DifficultBatch>>,
    /// The record that was last logged as too large.
    last_refused: Cell<Option<(PartitionKey, Offset)>>,
}

impl Loads {
    pub(super) fn limit(&self, limits: DecompressLimits) {
        self.limits.set(limits);
    }

    fn difficulty_at(&self, place: &ScanPlace) -> Option<Difficulty> {
        let is_there = |batch: &&DifficultBatch| {
            batch.key == place.key
                && batch.version == place.version
                && batch.offsets.contains(&place.from)
        };
        Some(self.difficult.borrow().iter().find(is_there)?.difficulty)
    }

    fn remember(&self, batch: DifficultBatch) {
        let mut difficult = self.difficult.borrow_mut();
        difficult.truncate(DIFFICULT_BATCHES_MAX - 1);
        difficult.push_front(batch);
    }

    fn line(&self, hosted: &HostedPartition, place: &ScanPlace) -> &Rc<Line> {
        if self.difficulty_at(place) == Some(Difficulty::Oversized) {
            return &self.of_oversized_batches;
        }
        let behind = hosted.partition.high_watermark().0 - place.from.0;
        if behind <= NEW_OFFSETS_MAX && hosted.lane().is_in_memory(place.key, place.from) {
            return &self.of_new_records;
        }
        let number = FxBuildHasher.hash_one(place.key) % OLD_LOADS_MAX as u64;
        &self.of_old_records[usize::try_from(number).expect("a small number")]
    }
}

/// Batches that are being decoded.
struct Load {
    decoded: DecodedBatches,
    charge: MemoryCharge,
    limits: DecompressLimits,
}

impl Fetcher {
    /// The decoded batches at a place: from the cache, or else from the log.
    pub(super) async fn decoded_at(
        &self,
        place: &ScanPlace,
        work: &mut ViewWork,
    ) -> Result<Rc<CachedRange>, LoadFailure> {
        let ViewReads { cache, loads, .. } = &*self.views;
        // A further round follows only when the batch has turned out to be more difficult.
        loop {
            if let Some(range) = cache.find(place) {
                return Ok(range);
            }
            let difficulty = loads.difficulty_at(place);
            if difficulty == Some(Difficulty::Undecodable) {
                self.views.metrics.views.undecodable.increment(1);
                return Err(LoadFailure::Undecodable);
            }
            let turn = loads.line(&*self.unchanged(place)?, place).join();
            turn.first().await;
            if let Some(range) = cache.find(place) {
                return Ok(range);
            }
            if loads.difficulty_at(place) != difficulty {
                continue;
            }
            let (stored, isolation) = self.read_stored(place).await?;
            work.loaded_bytes += stored.bytes();
            let is_oversized = difficulty == Some(Difficulty::Oversized);
            let load = self
                .views
                .decode(place, stored, is_oversized, &mut work.effort);
            let Some(Load {
                decoded, charge, ..
            }) = load.await
            else {
                continue;
            };
            // The batches and the aborted transactions may be from before and after a change.
            self.unchanged(place)?;
            let is_settled = isolation == Isolation::ReadCommitted || !decoded.has_transactions();
            return Ok(cache.insert(place, decoded, is_settled, charge));
        }
    }

    /// The partition, if this core still serves the same version of its log.
    pub(super) fn unchanged(
        &self,
        place: &ScanPlace,
    ) -> Result<Ref<'_, HostedPartition>, LoadFailure> {
        let hosted = self.partitions.readable(place.key, ReadFrom::Here);
        let same = hosted.filter(|hosted| hosted.version(place.key) == place.version);
        same.ok_or(LoadFailure::Changed)
    }

    /// Reads as a consumer of the base would. Records before the last stable offset are always read
    /// with their aborted transactions, so that they serve readers of both isolation levels.
    async fn read_stored(
        &self,
        place: &ScanPlace,
    ) -> Result<(ReadOutcome, Isolation), LoadFailure> {
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            let visible = {
                let hosted = self.unchanged(place)?;
                VisibleRecords {
                    reader: hosted.reader(place.key),
                    until: hosted.end(End::seen_by(isolation)),
                }
            };
            if place.from < visible.until {
                let item = ReadItem {
                    key: place.key,
                    from: place.from.0,
                    bytes_max: self.views.load_bytes_max().min(place.load_bytes_max),
                    whole_first: true,
                    isolation,
                    current_leader_epoch: -1,
                    replica: ReadFrom::Here,
                    reader: place.reader,
                    view: None,
                };
                let blank = ReadOutcome::failed(ErrorCode::None);
                let stored = self.read_visible(&item, blank, visible, false).await;
                if stored.end == ReadEnd::Download {
                    return Err(LoadFailure::Download(stored.error));
                }
                if stored.error != ErrorCode::None {
                    return Err(LoadFailure::Unreadable(stored.error));
                }
                if stored.bytes() > 0 {
                    return Ok((stored, isolation));
                }
            }
            if isolation == place.isolation {
                break;
            }
        }
        Err(LoadFailure::NoBatch)
    }
}

impl ViewReads {
    fn load_bytes_max(&self) -> usize {
        (self.cache.bytes_max() / LOADS_PER_CACHE).clamp(1, LOAD_BYTES_MAX)
    }

    /// Decodes some of the stored batches, and remembers a difficult one. `None` if that is the
    /// first. An oversized batch is decoded alone.
    async fn decode(
        &self,
        place: &ScanPlace,
        stored: ReadOutcome,
        is_oversized: bool,
        effort: &mut Effort,
    ) -> Option<Load> {
        let bytes_max = self.load_bytes_max() * EXPANSION_MAX;
        let mut load = Load {
            decoded: DecodedBatches::new(place.from, stored.bytes()),
            charge: self.cache.new_charge(),
            limits: self.loads.limits.get(),
        };
        if !is_oversized {
            let ordinary_bytes_max = bytes_max.max(ORDINARY_BYTES_MIN);
            load.limits.bytes_max = load.limits.bytes_max.min(ordinary_bytes_max);
        }
        let next_cached = self.cache.next_start(place);
        let mut decoded_bytes = 0;
        for batch in stored.records.iter().flat_map(|bytes| Batches::new(bytes)) {
            let start = load.decoded.offsets().end;
            let added = match batch {
                Ok(batch) => self.decode_batch(batch, &mut load, effort).await,
                Err(error) => Err(error),
            };
            match added {
                Ok(bytes) => decoded_bytes += bytes,
                Err(error) => {
                    let offsets = batch.map_or(start..start.next(), |batch| {
                        start.min(batch.base_offset())..batch.next_offset().max(start.next())
                    });
                    self.remember_failure(place, offsets, &error, is_oversized);
                    break;
                }
            }
            if is_oversized
                || load.decoded.decoded_bytes() >= bytes_max
                || next_cached == Some(load.decoded.offsets().end)
            {
                break;
            }
        }
        let figures = &self.metrics.views;
        figures.decoded_bytes.increment(decoded_bytes as u64);
        load.decoded.finish(stored.aborted);
        (decoded_bytes > 0).then_some(load)
    }

    /// Adds a batch to a load. Returns its size as stored.
    async fn decode_batch(
        &self,
        batch: BatchView<'_>,
        load: &mut Load,
        effort: &mut Effort,
    ) -> Result<usize, RecordsError> {
        let mut decoder = BatchDecoder::new(batch, load.limits, &load.decoded, effort)?;
        loop {
            let progress = decoder.step(&mut load.decoded, effort)?;
            if effort.0 >= EFFORT_PER_TURN {
                self.cache.charge(&load.charge, &load.decoded);
                self.pace(effort).await;
            }
            if progress == Progress::Done {
                return Ok(batch.as_bytes().len());
            }
        }
    }

    fn remember_failure(
        &self,
        place: &ScanPlace,
        offsets: Range<Offset>,
        error: &RecordsError,
        is_oversized: bool,
    ) {
        let difficulty = if matches!(error, RecordsError::TooLarge { .. }) && !is_oversized {
            Difficulty::Oversized
        } else {
            tracing::warn!(
                partition = %place.key,
                offset = offsets.start.0,
                next_offset = offsets.end.0,
                %error,
                "views stop at a batch that cannot be decoded; move their consumers to next_offset, or raise limits.decompressed_bytes_max if the batch is too large"
            );
            Difficulty::Undecodable
        };
        self.loads.remember(DifficultBatch {
            key: place.key,
            version: place.version,
            offsets,
            difficulty,
        });
    }

    /// Counts a read that stops at a record which is too large to be taken out of its batch.
    pub(super) fn refuse_record(&self, key: PartitionKey, offset: Offset) {
        self.metrics.views.undecodable.increment(1);
        if self.loads.last_refused.replace(Some((key, offset))) != Some((key, offset)) {
            tracing::warn!(
                partition = %key,
                offset = offset.0,
                bytes_max = RECORD_BYTES_MAX,
                "a view stops at a record that is too large to be taken out of its batch; move its consumers past it, and write such records in batches of their own"
            );
        }
    }
}
