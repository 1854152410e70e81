//! Reads the batches that no view has needed yet, and decodes them into the cache.
//!
//! Loads wait in lines. That bounds their memory, and a fetch that has waited behind another finds
//! that one's batches in the cache. New records have a line of their own, so that a reader of old
//! records does not delay them.

use std::cell::{Cell, Ref};
use std::hash::BuildHasher;
use std::rc::Rc;

use rustc_hash::FxBuildHasher;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchView, Batches, DecompressLimits, Progress, RecordsError};
use streambus_rules::partition::Isolation;
use streambus_rules::views::{BatchDecoder, DecodedBatches, Effort};
use streambus_shards::sync::{Line, Place};
use streambus_storage::PartitionKey;

use super::cache::{CachedRange, MemoryCharge};
use super::{EFFORT_PER_TURN, ScanPlace, ViewReads};
use crate::asks::{Fetcher, ReadEnd, ReadFrom, ReadItem, ReadOutcome, VisibleRecords};
use crate::hosted::HostedPartition;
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
    /// The first batch cannot be decoded. This many bytes were read.
    Undecodable(usize),
}

/// The lines of the loads of one core.
#[derive(Default)]
pub(super) struct Loads {
    of_new_records: Rc<Line>,
    /// Each partition always uses the same of these.
    of_old_records: [Rc<Line>; OLD_LOADS_MAX],
    /// Loads that have outgrown their share of the memory, because of one large batch.
    oversized: Rc<Line>,
    limits: Cell<DecompressLimits>,
    /// The batch that was last logged as undecodable. Its readers ask for it again and again.
    last_logged: Cell<Option<(PartitionKey, Offset)>>,
}

impl Loads {
    pub(super) fn limit(&self, limits: DecompressLimits) {
        self.limits.set(limits);
    }

    fn line(&self, hosted: &HostedPartition, place: &ScanPlace) -> &Rc<Line> {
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
    /// Its place among the oversized loads, once it is one.
    oversized_turn: Option<Place>,
}

impl Fetcher {
    /// The decoded batches at a place: from the cache, or else from the log.
    pub(super) async fn decoded_at(
        &self,
        place: &ScanPlace,
        effort: &mut Effort,
    ) -> Result<Rc<CachedRange>, LoadFailure> {
        let views = &self.views;
        if let Some(range) = views.cache.find(place) {
            return Ok(range);
        }
        let turn = views.loads.line(&*self.unchanged(place)?, place).join();
        turn.first().await;
        if let Some(range) = views.cache.find(place) {
            return Ok(range);
        }
        let (stored, isolation) = self.read_stored(place).await?;
        let load = views.decode(place, stored, effort).await?;
        // The batches and the aborted transactions may be from before and after a change.
        self.unchanged(place)?;
        let is_settled = isolation == Isolation::ReadCommitted || !load.decoded.has_transactions();
        Ok(views
            .cache
            .insert(place, load.decoded, is_settled, load.charge))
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
                    bytes_max: self.views.load_bytes_max(),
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

    /// Decodes at least the first of the stored batches.
    async fn decode(
        &self,
        place: &ScanPlace,
        stored: ReadOutcome,
        effort: &mut Effort,
    ) -> Result<Load, LoadFailure> {
        let mut load = Load {
            decoded: DecodedBatches::new(place.from, stored.bytes()),
            charge: self.cache.new_charge(),
            oversized_turn: None,
        };
        let next_cached = self.cache.next_start(place);
        let mut decoded_bytes = 0;
        for batch in stored.records.iter().flat_map(|bytes| Batches::new(bytes)) {
            let added = match batch {
                Ok(batch) => self.decode_batch(batch, &mut load, effort).await,
                Err(error) => Err(error),
            };
            match added {
                Ok(bytes) => decoded_bytes += bytes,
                // The next load begins with this batch, and reports the error.
                Err(_) if decoded_bytes > 0 => break,
                Err(error) => {
                    self.report_undecodable(place, &error);
                    return Err(LoadFailure::Undecodable(stored.bytes()));
                }
            }
            if load.decoded.decoded_bytes() >= self.load_bytes_max() * EXPANSION_MAX
                || next_cached == Some(load.decoded.offsets().end)
            {
                break;
            }
        }
        let figures = &self.metrics.views;
        figures.decoded_bytes.increment(decoded_bytes as u64);
        load.decoded.finish(stored.aborted);
        Ok(load)
    }

    /// Adds a batch to a load. Returns its size as stored.
    async fn decode_batch(
        &self,
        batch: BatchView<'_>,
        load: &mut Load,
        effort: &mut Effort,
    ) -> Result<usize, RecordsError> {
        let limits = self.loads.limits.get();
        let mut decoder = BatchDecoder::new(batch, limits, &load.decoded, effort)?;
        loop {
            let progress = decoder.step(&mut load.decoded, effort)?;
            if effort.0 >= EFFORT_PER_TURN {
                self.cache.charge(&load.charge, &load.decoded);
                let share = 2 * self.load_bytes_max() * EXPANSION_MAX;
                if load.decoded.decoded_bytes() > share && load.oversized_turn.is_none() {
                    let turn = load.oversized_turn.insert(self.loads.oversized.join());
                    turn.first().await;
                }
                self.pace(effort).await;
            }
            if progress == Progress::Done {
                return Ok(batch.as_bytes().len());
            }
        }
    }

    fn report_undecodable(&self, place: &ScanPlace, error: &RecordsError) {
        self.metrics.views.undecodable.increment(1);
        let batch = Some((place.key, place.from));
        if self.loads.last_logged.replace(batch) != batch {
            tracing::warn!(
                partition = %place.key,
                offset = place.from.0,
                %error,
                "views stop at a batch that cannot be decoded; move their consumers past it, or raise limits.decompressed_bytes_max if it is too large"
            );
        }
    }
}
