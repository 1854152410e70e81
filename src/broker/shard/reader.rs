//! The one way to the records of a partition.
//!
//! Fetches, followers, share groups, coordinators, moves and searches all use a
//! [`PartitionReader`]. Each caller decides how far it may read. Only this module knows where the
//! records are.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::AbortedTransaction;
use streambus_rules::partition::producers::Producers;
use streambus_shards::wall_ms;
use streambus_storage::{
    Batches, ColdRead, KeyHit, Lane, PartitionKey, ProducerReplay, ReadPlan, StorageError,
    TimestampHit,
};

use super::asks::ReadFrom;
use super::hosted::{HostedPartition, Partitions};
use crate::error;

/// Reads one partition. It borrows nothing, so it may be held across an `.await`.
pub(super) struct PartitionReader {
    lane: Rc<Lane>,
    key: PartitionKey,
}

/// A read that has begun.
#[must_use]
pub(super) enum BatchRead {
    /// It needed no disk.
    Done(ReadResult),
    /// It needs the disk. The caller may drop it instead of waiting.
    Slow(SlowRead),
}

/// A read of batches that are not in memory.
pub(super) struct SlowRead(ColdRead);

type ReadResult = Result<Batches, StorageError>;

impl HostedPartition {
    /// The reader of this partition, whose key is `key`.
    pub(super) fn reader(&self, key: PartitionKey) -> PartitionReader {
        PartitionReader::new(Rc::clone(self.lane()), key)
    }
}

impl PartitionReader {
    pub(super) fn new(lane: Rc<Lane>, key: PartitionKey) -> PartitionReader {
        PartitionReader { lane, key }
    }

    /// Reads whole batches before `until`, from the one that contains `from`. They have at most
    /// `bytes_max` bytes, unless the first one is larger.
    pub(super) fn batches(&self, from: Offset, bytes_max: usize, until: Offset) -> BatchRead {
        match self.lane.read(self.key, from, bytes_max, until) {
            Ok(ReadPlan::Ready(batches)) => BatchRead::Done(Ok(batches)),
            Ok(ReadPlan::Cold(cold)) => BatchRead::Slow(SlowRead(cold)),
            Err(failed) => BatchRead::Done(Err(failed)),
        }
    }

    /// About `bytes_max` bytes of durable batches, committed or not. `None` if they can't be read.
    pub(super) async fn durable(&self, from: Offset, bytes_max: usize) -> Option<Batches> {
        let ends = self.lane.ends(self.key)?;
        // The log may start within the batch that is asked for.
        let read = self.batches(from.max(ends.start), bytes_max, ends.durable_end);
        read.finish().await.ok()
    }

    /// The newest record of a key before `until`, outside the `skipped` transactions.
    pub(super) async fn find_key(
        &self,
        key: &[u8],
        until: Offset,
        skipped: &[AbortedTransaction],
    ) -> Result<Option<KeyHit>, ErrorCode> {
        let search = self
            .lane
            .latest_by_key_except(self.key, key, until, skipped);
        found(search.await)
    }

    /// The first record before `until` with this timestamp or a later one.
    pub(super) async fn find_time(
        &self,
        time_ms: i64,
        until: Offset,
    ) -> Result<Option<TimestampHit>, ErrorCode> {
        let search = self.lane.offset_for_timestamp(self.key, time_ms, until);
        found(search.await)
    }

    /// The first record before `until` that has the largest timestamp.
    pub(super) async fn find_latest_time(
        &self,
        until: Offset,
    ) -> Result<Option<TimestampHit>, ErrorCode> {
        found(self.lane.offset_of_max_timestamp(self.key, until).await)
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
        let (lane, key) = (&self.lane, self.key);
        // The lane determines what it has saved before it first awaits. So no snapshot happens
        // between the two answers, and each transaction is in exactly one of them.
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

    /// The state of the producers at the log end. The log must not change meanwhile.
    pub(super) async fn producers(&self) -> Result<Producers, StorageError> {
        let mut producers = Producers::default();
        let now_ms = wall_ms();
        let replayed = self.lane.replay_producers(self.key, |one| match one {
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
    /// The batches, from wherever they are.
    pub(super) async fn finish(self) -> ReadResult {
        match self {
            BatchRead::Done(read) => read,
            BatchRead::Slow(slow) => slow.finish(true).await,
        }
    }
}

impl SlowRead {
    /// Without `whole_first`, the result is empty if the first batch is too large.
    pub(super) fn finish(self, whole_first: bool) -> impl Future<Output = ReadResult> {
        self.0.whole_first(whole_first).read()
    }

    /// Reads for a follower that catches up: see [`ColdRead::for_replica`].
    pub(super) fn finish_for_replica(self) -> impl Future<Output = ReadResult> {
        self.0.for_replica().read()
    }
}

/// The result of a search, for the client.
fn found<T>(result: Result<Option<T>, StorageError>) -> Result<Option<T>, ErrorCode> {
    match result {
        // The lane does not know a partition that was never written to.
        Err(StorageError::UnknownPartition(_)) => Ok(None),
        other => other.map_err(|failed| error::of_storage(&failed)),
    }
}
