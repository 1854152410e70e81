//! Reads the records of a partition, from memory, disk or tiered storage.
//!
//! Fetches, followers, share groups, coordinators, moves and searches all use a
//! [`PartitionReader`]. Each caller decides how far it may read. Only this module knows where the
//! records are.

use std::ops::Range;
use std::rc::Rc;
use std::task::Poll;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::{self, AbortedTransaction, BatchView, TimestampType};
use streambus_rules::partition::producers::Producers;
use streambus_rules::tiers::ReaderId;
use streambus_shards::{Instant, wall_ms};
use streambus_storage::{
    Batches, ColdRead, KeySearch, Lane, LogVersion, PartitionKey, ProducerReplay, ReadPlan,
    SearchError, SearchLimits, SearchOwner, SearchScope, StorageError, TimestampHit,
};

use super::asks::ReadFrom;
use super::hosted::{HostedPartition, Partitions};
use super::tiers::{TierAsk, TieredBatches, TieredLog};
use crate::error;

/// Reads one partition. A reader borrows nothing, so it may be held across an `.await`.
pub(super) struct PartitionReader {
    lane: Rc<Lane>,
    key: PartitionKey,
    tier: Option<Rc<TieredLog>>,
}

/// Where a consumer's next records are.
pub(super) enum TierRead {
    /// On this node, from this offset on: read them with [`PartitionReader::batches`].
    Local(Offset),
    /// Being downloaded from tiered storage: wait with [`PartitionReader::downloaded`].
    Downloading,
    /// In tiered storage, and the download has ended with this result.
    Done(Result<Box<TieredBatches>, ErrorCode>),
}

/// A read of local batches that has begun.
#[must_use]
pub(super) enum BatchRead {
    /// The read has ended without touching the disk.
    Done(ReadResult),
    /// The read needs the disk. The caller may drop it instead of waiting.
    Slow(SlowRead),
}

/// A read of batches that are not in memory.
pub(super) struct SlowRead(ColdRead);

/// Changes whenever a replica may return other batches at the same offsets, and with its role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReplicaVersion {
    leader_epoch: LeaderEpoch,
    local: Option<LogVersion>,
    /// The history in tiered storage, and the offset up to which it overrules the disk.
    tiered: Option<(u64, Offset)>,
}

/// Why a search for keys has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SearchFailure {
    /// It has reached its limit of scanned bytes.
    ScanLimit,
    /// It has reached its limit of found bytes.
    FoundLimit,
    /// The records of the batch at this offset can't be read.
    Undecodable(Offset),
    /// Anything else, with the code for the client.
    Code(ErrorCode),
}

impl From<SearchError> for SearchFailure {
    fn from(failed: SearchError) -> SearchFailure {
        match failed {
            SearchError::ScanLimit => SearchFailure::ScanLimit,
            SearchError::FoundLimit => SearchFailure::FoundLimit,
            SearchError::LogChanged => SearchFailure::Code(ErrorCode::OffsetNotAvailable),
            SearchError::Storage(StorageError::Undecodable { offset, .. }) => {
                SearchFailure::Undecodable(offset)
            }
            SearchError::Storage(failed) => SearchFailure::Code(error::of_storage(&failed)),
        }
    }
}

type ReadResult = Result<Batches, StorageError>;

impl HostedPartition {
    /// The version of this replica, whose key is `key`.
    pub(super) fn version(&self, key: PartitionKey) -> ReplicaVersion {
        let tier = self.tier.as_ref();
        ReplicaVersion {
            leader_epoch: self.partition.leader_epoch(),
            local: self.lane().log_version(key),
            tiered: tier.map(|tier| (tier.head().first_generation, tier.distrusted_end())),
        }
    }

    /// The reader of this partition, whose key is `key`.
    pub(super) fn reader(&self, key: PartitionKey) -> PartitionReader {
        PartitionReader {
            tier: self.tier.clone(),
            ..PartitionReader::new(Rc::clone(self.lane()), key)
        }
    }
}

impl PartitionReader {
    pub(super) fn new(lane: Rc<Lane>, key: PartitionKey) -> PartitionReader {
        PartitionReader {
            lane,
            key,
            tier: None,
        }
    }

    /// If `from` must be read from tiered storage: the tiered log, and the offset at which reads
    /// become local.
    fn tier_serving(&self, from: Offset) -> Option<(&Rc<TieredLog>, Offset)> {
        let tier = self.tier.as_ref().filter(|tier| !tier.head().is_empty())?;
        let end = self.lane.ends(self.key)?.start.max(tier.distrusted_end());
        (from < end).then_some((tier, end))
    }

    /// Reads from tiered storage if this node lacks the batches at `from`. Never waits. Consumers
    /// call this before [`PartitionReader::batches`].
    pub(super) fn tiered(&self, mut from: Offset, ask: TierAsk, until: Offset) -> TierRead {
        while let Some((tier, end)) = self.tier_serving(from).filter(|_| from < until) {
            match tier.poll_batches(from..end.min(until), ask) {
                Poll::Pending => return TierRead::Downloading,
                // These offsets have no batches. Continue after them.
                Poll::Ready(Ok(gap))
                    if gap.batches.bytes == 0 && gap.batches.next_offset > from =>
                {
                    from = gap.batches.next_offset;
                }
                Poll::Ready(read) => return TierRead::Done(read.map(Box::new).map_err(Into::into)),
            }
        }
        TierRead::Local(from)
    }

    /// Waits for the download after [`TierRead::Downloading`].
    pub(super) async fn downloaded(&self, from: Offset, reader: ReaderId) {
        if let Some((tier, end)) = self.tier_serving(from) {
            // The next call of `tiered` reports a failure.
            let _ = tier
                .until_ready(None, || tier.poll_readable(from..end, reader))
                .await;
        }
    }

    /// Whether the result of a local read must be discarded, and tiered storage read instead.
    ///
    /// The lane may have freed the records during the read. Or the disk is damaged, or has the
    /// empty batches that a repair leaves. This then also directs later reads to tiered storage.
    pub(super) fn falls_back_to_tier(&self, from: Offset, read: &ReadResult) -> bool {
        let Some(tier) = self.tier.as_ref().filter(|tier| from < tier.head().end) else {
            return false;
        };
        let is_damaged = match read {
            Ok(found) => found
                .bufs
                .iter()
                .flat_map(|it| records::Batches::new(it))
                .flatten()
                .any(|it| it.record_count() == 0),
            Err(failed) => is_damage(failed),
        };
        if is_damaged {
            tier.distrust_the_disk();
        }
        // Even a successful read is discarded, because the lane no longer has the aborted
        // transactions of records that it has freed.
        self.tier_serving(from).is_some()
    }

    /// Reads local batches before `until`, beginning with the batch that contains `from`. Returns
    /// at most `bytes_max` bytes, unless the first batch is larger.
    pub(super) fn batches(&self, from: Offset, bytes_max: usize, until: Offset) -> BatchRead {
        match self.lane.read(self.key, from, bytes_max, until) {
            Ok(ReadPlan::Ready(batches)) => BatchRead::Done(Ok(batches)),
            Ok(ReadPlan::Cold(cold)) => BatchRead::Slow(SlowRead(cold)),
            Err(failed) => BatchRead::Done(Err(failed)),
        }
    }

    /// Reads about `bytes_max` bytes of durable batches, committed or not. `None` if that fails.
    pub(super) async fn durable(&self, from: Offset, bytes_max: usize) -> Option<Batches> {
        let ends = self.lane.ends(self.key)?;
        // The log may start within the batch that is asked for.
        let read = self.batches(from.max(ends.start), bytes_max, ends.durable_end);
        read.finish().await.ok()
    }

    /// The `LogAppendTime` of the batch at offset `base`, if the lane still has that batch.
    pub(super) async fn append_time(&self, base: Offset) -> Option<i64> {
        let ends = self.lane.ends(self.key)?;
        let read = self.batches(base.max(ends.start), 1, ends.end);
        let batches = read.finish().await.ok()?;
        let (batch, _) = BatchView::split_first(batches.bufs.first()?).ok()?;
        let is_stamped = batch.attributes().timestamp_type() == TimestampType::LogAppendTime;
        (is_stamped && batch.base_offset() == base).then(|| batch.max_timestamp())
    }

    /// Begins a search for the newest committed records of keys. `offsets` must be those that a
    /// `read_committed` consumer of `hosted` sees now.
    pub(super) fn key_search<O: SearchOwner>(
        &self,
        hosted: &HostedPartition,
        offsets: Range<Offset>,
        limits: SearchLimits,
        owner: O,
    ) -> KeySearch<O> {
        let tiered = self.tier_serving(offsets.start);
        let partition = &hosted.partition;
        let newest_aborted = partition.aborted_since_snapshot(offsets.start, offsets.end);
        let scope = SearchScope {
            partition: self.key,
            trusted_from: tiered.map_or(offsets.start, |(_, end)| end),
            seeks_holes: self.tier.is_some(),
            newest_aborted: newest_aborted.copied().collect(),
            offsets,
        };
        self.lane.begin_key_search(scope, limits, owner)
    }

    /// Runs that search for these keys, or for all. Waits for tiered storage until `deadline`.
    pub(super) async fn find_keys<O: SearchOwner>(
        &self,
        search: &mut KeySearch<O>,
        keys: Option<&[Box<[u8]>]>,
        deadline: Instant,
    ) -> Result<(), SearchFailure> {
        let searched = search.search_lane(keys).await;
        // Without tiered storage, only retention can have taken what is left.
        let Some(tier) = &self.tier else {
            return Ok(searched?);
        };
        // The store has the records that the disk has lost. The client's next attempt reads it.
        let empty_batch = search.oldest_empty_batch();
        let has_hole = empty_batch.is_some_and(|offset| offset < tier.head().end);
        if has_hole || matches!(&searched, Err(SearchError::Storage(it)) if is_damage(it)) {
            tier.distrust_the_disk();
            searched?;
            return Err(SearchFailure::Code(ErrorCode::OffsetNotAvailable));
        }
        searched?;
        while let Some(offsets) = search.unsearched() {
            let block = tier.last_block(offsets, deadline).await;
            let Some(block) = block.map_err(SearchFailure::Code)? else {
                break;
            };
            search
                .search_older(block.start, &block.bytes, block.aborted)
                .await?;
        }
        Ok(())
    }

    /// The first record before `until` with this timestamp or a later one. Waits for tiered storage
    /// until `deadline`.
    pub(super) async fn find_time(
        &self,
        time_ms: i64,
        until: Offset,
        deadline: Instant,
    ) -> Result<Option<TimestampHit>, ErrorCode> {
        let mut searched = Offset(0);
        let mut local = None;
        // The order is: tiered storage, the disk, tiered storage again. The second round covers the
        // records that the lane has freed while the disk was searched.
        for _ in 0..2 {
            if let Some((tier, end)) = self.tier_serving(searched) {
                let search =
                    tier.find_time(&self.lane, searched..end.min(until), time_ms, deadline);
                if let Some(hit) = Box::pin(search).await? {
                    return Ok(Some(hit));
                }
                searched = end;
            }
            if local.is_none() {
                let search = self.lane.offset_for_timestamp(self.key, time_ms, until);
                local = Some(search.await);
            }
        }
        local.map_or(Ok(None), search_result)
    }

    /// The first record before `until` that has the largest timestamp.
    pub(super) async fn find_latest_time(
        &self,
        until: Offset,
        deadline: Instant,
    ) -> Result<Option<TimestampHit>, ErrorCode> {
        let Some(tier) = &self.tier else {
            return search_result(self.lane.offset_of_max_timestamp(self.key, until).await);
        };
        let bound = self
            .lane
            .max_timestamp_bound(self.key, until)
            .max(tier.head().max_timestamp);
        Box::pin(TimestampHit::latest(bound, async |time_ms| {
            self.find_time(time_ms, until, deadline).await
        }))
        .await
    }

    /// The aborted transactions with records from `from` up to, but not including, `until`, in the
    /// order of their markers.
    ///
    /// Fails if the log start has passed `from`, as it may while the caller reads the records. The
    /// transactions before it are forgotten, so their records would pass for committed ones.
    pub(super) async fn aborted(
        &self,
        partitions: &Partitions,
        from: Offset,
        until: Offset,
    ) -> Result<Vec<AbortedTransaction>, ErrorCode> {
        let lane = &self.lane;
        let key = self.key;
        // The partition has the transactions aborted since the last snapshot, the lane the earlier
        // ones. The lane fixes its set before it first awaits. So no snapshot happens between the
        // two lookups, and each transaction is in exactly one of them.
        let newest: Vec<AbortedTransaction> = {
            let hosted = partitions.readable(key, ReadFrom::Here);
            let hosted = hosted.ok_or(ErrorCode::NotLeaderOrFollower)?;
            if from < hosted.partition.log_start()
                || lane.ends(key).is_some_and(|ends| from < ends.start)
            {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let newest = hosted.partition.aborted_since_snapshot(from, until);
            newest.copied().collect()
        };
        let stored = lane.aborted_between(key, from, until).await;
        let mut aborted = stored.map_err(|failed| {
            tracing::warn!(partition = %key, offset = from.0, error = %failed, "the aborted transactions can't be read");
            error::of_storage(&failed)
        })?;
        aborted.extend(newest);
        Ok(aborted)
    }

    /// Rebuilds the state of the producers at the log end. The log must not change meanwhile.
    pub(super) async fn producers(&self) -> Result<Producers, StorageError> {
        let mut producers = Producers::default();
        let now_ms = wall_ms();
        let replayed = self.lane.replay_producers(self.key, |step| match step {
            ProducerReplay::State { bytes, .. } => {
                producers = Producers::decode(bytes).expect("this process wrote or checked it");
            }
            ProducerReplay::Batch(batch) => {
                producers.replay_header(&batch.header, batch.marker, now_ms);
            }
        });
        replayed.await?;
        Ok(producers)
    }
}

impl BatchRead {
    /// Returns the batches, after a read from the disk if that is needed.
    pub(super) async fn finish(self) -> ReadResult {
        match self {
            BatchRead::Done(read) => read,
            BatchRead::Slow(slow) => slow.finish(true).await,
        }
    }
}

impl SlowRead {
    /// Reads from the disk. Without `whole_first`, the result is empty if the first batch is too
    /// large.
    pub(super) fn finish(self, whole_first: bool) -> impl Future<Output = ReadResult> {
        self.0.whole_first(whole_first).read()
    }

    /// Reads for a follower that catches up: see [`ColdRead::for_replica`].
    pub(super) fn finish_for_replica(self) -> impl Future<Output = ReadResult> {
        self.0.for_replica().read()
    }
}

/// Whether a read has failed because the disk has lost its bytes.
fn is_damage(failed: &StorageError) -> bool {
    match failed {
        StorageError::Disk { source, .. } => source.is_of_medium(),
        other => matches!(other, StorageError::Corrupt { .. }),
    }
}

/// Converts the error of a search into Kafka's code.
fn search_result<T>(result: Result<Option<T>, StorageError>) -> Result<Option<T>, ErrorCode> {
    match result {
        // The lane does not know a partition that was never written to.
        Err(StorageError::UnknownPartition(_)) => Ok(None),
        other => other.map_err(|failed| error::of_storage(&failed)),
    }
}
