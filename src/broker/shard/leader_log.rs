//! Gives a coordinator access to the log that keeps its state. This core leads the partition.

use std::cell::Ref;
use std::fmt;
use std::future::Future;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_rules::lease::Certainty;
use streambus_rules::partition::{Admission, BatchFacts, Verification};
use streambus_shards::Buf;
use streambus_storage::{Batches, PartitionKey};

use super::append::AppendState;
use super::asks::{Acks, AppendItem, AppendOrigin, AppendRefusal, ConnectionKey};
use super::hosted::HostedPartition;
use super::waiters::End;
use super::{Shard, append};
use crate::error;

/// Reads, writes and awaits one partition's log, under one leader epoch.
///
/// A coordinator gets its log from
/// [`LeadershipObserver::became_leader`](super::roles::LeadershipObserver::became_leader). Once the
/// core has resigned, each call fails with [`ErrorCode::NotLeaderOrFollower`], even if the core
/// leads again under a later epoch.
#[derive(Clone)]
pub struct LeaderLog {
    shard: Rc<Shard>,
    key: PartitionKey,
    epoch: LeaderEpoch,
}

impl LeaderLog {
    pub(super) fn new(shard: Rc<Shard>, key: PartitionKey, epoch: LeaderEpoch) -> LeaderLog {
        LeaderLog { shard, key, epoch }
    }

    /// The partition.
    pub fn key(&self) -> PartitionKey {
        self.key
    }

    /// The leader epoch under which this core leads the partition.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Whether no other node can have taken over, so that the state in this log is the latest.
    pub fn is_current(&self) -> bool {
        self.led()
            .is_ok_and(|led| self.shard.lease.certainty_of(&led) == Certainty::Sure)
    }

    /// Waits until [`LeaderLog::is_current`], or until this core has resigned.
    pub async fn current(&self) {
        let is_decided = || (self.is_current() || self.led().is_err()).then_some(());
        self.shard.lifecycle.watch_cluster(is_decided).await;
    }

    /// The log start offset and the log end offset. The last records may not be committed yet.
    ///
    /// # Errors
    /// When this core has resigned.
    pub fn ends(&self) -> Result<(Offset, Offset), ErrorCode> {
        let led = self.led()?;
        Ok((led.partition.log_start(), led.partition.log_end()))
    }

    /// Reads whole batches, starting with the one that contains `from`: about `bytes_max` bytes,
    /// and at least one batch. The batches are durable on this node, but may not be committed yet.
    /// Returns nothing at the log end.
    ///
    /// # Errors
    /// When this core has resigned, or the log can't be read.
    pub async fn read(&self, from: Offset, bytes_max: usize) -> Result<Batches, ErrorCode> {
        loop {
            let (reader, end, high_watermark) = {
                let led = self.led()?;
                let partition = &led.partition;
                (
                    led.reader(self.key),
                    partition.log_end(),
                    partition.high_watermark(),
                )
            };
            let read = reader.batches(from, bytes_max, end).finish().await;
            let batches = read.map_err(|failed| error::of_storage(&failed))?;
            if !batches.bufs.is_empty() || high_watermark >= end {
                return Ok(batches);
            }
            // The remaining batches are on their way to the disk and cannot be read before they
            // arrive.
            self.committed(end).await?;
        }
    }

    /// Whether the partition accepts a batch of a transaction. `verified` is the answer of the
    /// transaction coordinator, if that was asked. The result is valid until the next `.await`.
    ///
    /// # Errors
    /// When this core has resigned.
    pub fn admit(
        &self,
        batch: &BatchFacts,
        verified: Option<Verification>,
    ) -> Result<Admission, ErrorCode> {
        let led = self.led()?;
        Ok(match verified {
            Some(verified) => led.partition.admit_verified(batch, usize::MAX, verified),
            None => led.partition.admit(batch, usize::MAX),
        })
    }

    /// Whether a new batch would have to wait in the partition's line, behind a transaction marker.
    pub fn has_queue(&self) -> bool {
        self.led().is_ok_and(|led| !led.line().is_empty())
    }

    /// Appends one batch of records, and returns the offset after it. Batches are in the log in the
    /// order of the calls. The batch is not committed yet: see [`LeaderLog::committed`].
    ///
    /// # Errors
    /// When nothing of the batch was appended.
    pub fn append(
        &self,
        batch: Buf,
    ) -> impl Future<Output = Result<Offset, AppendRefusal>> + use<> {
        let item = AppendItem {
            key: self.key,
            records: batch,
            acks: Acks::All { deadline: None },
            awaited: None,
            connection: ConnectionKey::default(),
            origin: AppendOrigin::Coordinator(self.epoch),
            writer: None,
        };
        // The batch takes its place now, before the future is polled. No scans are needed.
        let is_led = self.led().map(drop);
        let begun = is_led.map(|()| append::begin_append(&self.shard.writers, &item, &mut 0));
        async move {
            match begun?.done().await {
                AppendState::Committing { goal, .. } => Ok(goal.offset),
                AppendState::Refused(refusal) => Err(refusal),
                AppendState::Duplicate(_) => unreachable!("a coordinator's batch has no sequence"),
            }
        }
    }

    /// Waits until everything before `end` is durable on every in-sync replica.
    ///
    /// # Errors
    /// When that may never happen: this core has resigned or is cut off, or its disk failed.
    pub async fn committed(&self, end: Offset) -> Result<(), ErrorCode> {
        self.await_commit(end, true).await
    }

    /// As [`LeaderLog::committed`], for records that clients wait for.
    ///
    /// # Errors
    /// Also while too few replicas are in sync, instead of waiting for more.
    pub async fn committed_soon(&self, end: Offset) -> Result<(), ErrorCode> {
        self.await_commit(end, false).await
    }

    async fn await_commit(&self, end: Offset, awaits_replicas: bool) -> Result<(), ErrorCode> {
        loop {
            let reached = {
                let led = self.led()?;
                if led.partition.high_watermark() >= end {
                    return Ok(());
                }
                if !self.shard.lease.may_append(&led) {
                    return Err(ErrorCode::NotLeaderOrFollower);
                }
                if self.shard.lifecycle.has_failed() {
                    return Err(ErrorCode::KafkaStorageError);
                }
                if !awaits_replicas && !led.has_enough_replicas() {
                    return Err(ErrorCode::NotEnoughReplicasAfterAppend);
                }
                led.waiters().reach(End::HighWatermark, end)
            };
            reached.await;
        }
    }

    /// The partition, if this core still leads it in the same epoch.
    fn led(&self) -> Result<Ref<'_, HostedPartition>, ErrorCode> {
        let led = self.shard.partitions.led(self.key);
        led.filter(|led| led.partition.leader_epoch() == self.epoch)
            .ok_or(ErrorCode::NotLeaderOrFollower)
    }
}

impl fmt::Debug for LeaderLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LeaderLog({} under epoch {})", self.key, self.epoch.0)
    }
}
