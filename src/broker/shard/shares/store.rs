//! Loads a group's progress from its coordinator, and stores it there.
//!
//! A group has at most one request in flight from each core. The request has the whole progress of
//! each changed partition. So all acknowledgements that arrive meanwhile share the next commit.

use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::messages::SyncShareProgressRequest;
use streambus_proto::messages::sync_share_progress_request::SyncedPartition;
use streambus_proto::messages::sync_share_progress_response::SyncResult;
use streambus_proto::share::ShareProgress;
use streambus_rules::shares::SharePartition;
use streambus_rules::shares::stored::StoredProgress;
use streambus_settings::shares::OffsetReset;
use streambus_shards::{now, sleep, wall_ms};

use super::LedGroup;
use super::partition::{LedShare, PendingWrite, millis};
use crate::asks::{EARLIEST, FindOffset, LATEST, Question};
use crate::remote_asks;

/// A request is full at this many partitions or bytes. The coordinator handles it without yielding.
const PARTITIONS_MAX: usize = 128;
const BYTES_MAX: usize = 32 << 10;
/// The pause before a retry, as when the coordinator is moving or loading.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The next request to the coordinator.
#[derive(Default)]
struct ProgressSync {
    entries: Vec<SyncedPartition<'static>>,
    /// What each of the entries is about, in the same order.
    writes: Vec<PendingWrite>,
}

impl LedGroup {
    /// Counts a change of an open partition, and queues its progress for the coordinator.
    pub(super) fn schedule_store(&self, share: &Rc<LedShare>) {
        share.writes.add_change();
        self.enqueue(share);
    }

    /// Adds a partition to the next request to the coordinator.
    pub(super) fn enqueue(&self, share: &Rc<LedShare>) {
        if !share.writes.is_queued.get() {
            share.writes.is_queued.set(true);
            self.unstored.borrow_mut().push_back(Rc::clone(share));
            self.store_is_due.notify_one();
        }
    }

    /// Sends the queued partitions to the coordinator, for as long as the group runs.
    pub(super) async fn keep_storing(&self) {
        loop {
            let ProgressSync { entries, writes } = self.take_queued();
            if writes.is_empty() {
                self.refused_since.set(None);
                self.store_is_due.notified().await;
                continue;
            }
            let request = SyncShareProgressRequest {
                group_id: (&*self.id).into(),
                partitions: entries.into(),
                ..SyncShareProgressRequest::default()
            };
            let response = remote_asks::sync_share_progress(
                &self.shard.coordinators.observers,
                &self.shard.messenger,
                &request,
            )
            .await;
            let mut results = response.partitions.iter();
            let mut must_retry = false;
            for PendingWrite { share, change } in writes {
                let result = results
                    .next()
                    .ok_or(ErrorCode::from_i16(response.error_code));
                match self.apply_sync_result(&share, change, result).await {
                    Ok(()) => {}
                    Err(ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch) => {
                        self.close(&share, ErrorCode::NotLeaderOrFollower);
                    }
                    // Clients do not expect an error about the group for a single partition.
                    Err(ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition) => {
                        self.close(&share, ErrorCode::UnknownTopicOrPartition);
                    }
                    Err(code) => {
                        if share.writes.last_stored().elapsed() > 2 * super::FENCING_CHECK_EVERY {
                            tracing::warn!(
                                group = self.logged_id(),
                                error = code.name(),
                                "the progress of a share group can't be stored; trying again"
                            );
                        }
                        must_retry = true;
                        self.enqueue(&share);
                    }
                }
            }
            let since = self.refused_since.get().unwrap_or_else(now);
            self.refused_since.set(must_retry.then_some(since));
            if must_retry {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Takes as many partitions from the queue as fit into one request. Skips closed ones.
    fn take_queued(&self) -> ProgressSync {
        let mut sync = ProgressSync::default();
        let mut bytes = 0;
        while sync.entries.len() < PARTITIONS_MAX && bytes < BYTES_MAX {
            let Some(share) = self.unstored.borrow_mut().pop_front() else {
                break;
            };
            share.writes.is_queued.set(false);
            if let Ok(entry) = self.request_entry(&share) {
                bytes += entry.progress.len();
                let change = entry.sequence;
                sync.writes.push(PendingWrite { share, change });
                sync.entries.push(entry);
            }
        }
        sync
    }

    /// Encodes a partition's progress for the coordinator. The progress is empty before the load.
    fn request_entry(&self, share: &LedShare) -> Result<SyncedPartition<'static>, ErrorCode> {
        let led = self.led(share)?;
        let leader_epoch = led.partition.leader_epoch();
        let progress = share.state.borrow().as_ref().map(|state| {
            let mut progress = state.progress();
            progress.identify(&led.known_epochs(share.key), leader_epoch);
            let delays = state.has_delays().then(|| {
                let to_wall_clock =
                    |(offsets, end)| (offsets, share.zero_ms.saturating_add(millis(end)));
                state.delays().map(to_wall_clock).collect()
            });
            StoredProgress::Begun(progress, delays).encode()
        });
        Ok(SyncedPartition {
            topic_id: share.key.topic,
            partition_index: share.key.index,
            leader_epoch: leader_epoch.0,
            writer: share.writes.writer,
            sequence: share.writes.last_change(),
            // No coordinator reads it. The field stays, because release 0.5 has it.
            has_backlog: false,
            progress: progress.unwrap_or_default().into(),
        })
    }

    /// Handles the share coordinator's answer for one partition. If `sequence` is 0, the answer has
    /// the stored progress. Otherwise it confirms the write of the progress with that number.
    async fn apply_sync_result(
        &self,
        share: &Rc<LedShare>,
        sequence: i64,
        result: Result<SyncResult<'_>, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let result = result?;
        if result.error_code != 0 {
            return Err(ErrorCode::from_i16(result.error_code));
        }
        if sequence == 0 {
            let loaded = Box::pin(self.load_progress(share, &result)).await;
            let awaits_store = matches!(
                loaded,
                Err(ErrorCode::RequestTimedOut | ErrorCode::KafkaStorageError)
            );
            if awaits_store && self.led(share)?.tier.is_some() {
                // The object store is slow or fails. A retry here would delay the group's other
                // partitions, so the next fetch opens this one again.
                self.close(share, ErrorCode::OffsetNotAvailable);
                return Ok(());
            }
            return loaded;
        }
        // Fetches may have waited for this confirmation before they acquire more records.
        let could_lend = share.writes.may_lend();
        share.writes.set_stored(sequence);
        if !could_lend {
            share.waiters.wake_all();
        }
        Ok(())
    }

    /// Creates the state from the coordinator's progress, or from the group's reset policy if it
    /// has none. The progress is truncated if the log has lost records that it refers to.
    async fn load_progress(
        &self,
        share: &Rc<LedShare>,
        opened: &SyncResult<'_>,
    ) -> Result<(), ErrorCode> {
        let stored = StoredProgress::decode(&opened.progress).ok_or(ErrorCode::CorruptMessage)?;
        let (mut progress, delays) = if let StoredProgress::Begun(progress, delays) = stored {
            (progress, delays)
        } else {
            let mut start = self.first_offset(share, opened.is_added).await?;
            // The partition had no leader that could say where the group begins. The group must get
            // all records from the epoch `first_new` on.
            if let StoredProgress::Deferred(first_new) = stored {
                let epochs = self.epochs_since(share, LeaderEpoch(first_new.0 - 1))?;
                let new = epochs.iter().find(|(epoch, _)| *epoch >= first_new);
                start = new.map_or(start, |(_, offset)| start.min(offset.0));
            }
            (ShareProgress::at(start), None)
        };
        let led = self.led(share)?;
        let oldest = progress
            .epochs
            .last()
            .map(|last| last.0)
            .or(progress.leader_epoch_max);
        let mut end = progress.shared_end(
            &self.epochs_since(share, oldest.unwrap_or(led.role().epoch()))?,
            led.partition.log_end(),
        );
        if planted::on("share-ignores-a-cut-log") {
            end = progress.end;
        }
        // The epochs of deleted records are unknown, so those records can't be compared. Their
        // progress stays, because some may still need a dead letter.
        end = end.max(led.log_start().0.min(progress.end));
        if end < progress.end {
            tracing::info!(group = self.logged_id(), partition = %share.key, from = progress.end, to = end, "a share group goes back, because the log does not have the records that it has seen");
        }
        progress.truncate(end);
        share.state.replace(Some(SharePartition::new(
            &progress,
            self.settings().delivery,
            now().since_start(),
        )));
        self.update_state(share, |state| {
            if let Some(delays) = delays {
                state.resume_delays(delays.into_iter().map(|(offsets, end_ms)| {
                    let end_ms = end_ms.saturating_sub(share.zero_ms).try_into();
                    (offsets, Duration::from_millis(end_ms.unwrap_or(0)))
                }));
                state.elapsed(now().since_start());
            }
            state.skip(0..led.log_start().0);
        });
        self.schedule_store(share);
        Ok(())
    }

    /// The leader epochs of both tiers. Without the epochs in the store, the progress would seem to
    /// refer to records that the log never had, and would be truncated. Fails while the manifest is
    /// being downloaded.
    fn epochs_since(
        &self,
        share: &LedShare,
        oldest: LeaderEpoch,
    ) -> Result<Vec<(LeaderEpoch, Offset)>, ErrorCode> {
        match self.led(share)?.poll_epochs(share.key, oldest) {
            Poll::Ready(epochs) => Ok(epochs?),
            Poll::Pending => Err(ErrorCode::RequestTimedOut),
        }
    }

    /// The offset at which the group begins, by `share.auto.offset.reset`. `is_added` says that the
    /// partition was added after the group began to read the topic, so `latest` skips none of it.
    async fn first_offset(&self, share: &LedShare, is_added: bool) -> Result<i64, ErrorCode> {
        let settings = self.settings();
        let find = async |timestamp| {
            let question = FindOffset {
                key: share.key,
                timestamp,
                isolation: settings.isolation,
                current_leader_epoch: -1,
                wait: Some(Duration::ZERO),
            };
            question.answer(&self.shard).await.map(|found| found.offset)
        };
        match settings.options.reset {
            OffsetReset::Latest if !is_added => find(LATEST).await,
            OffsetReset::Latest | OffsetReset::Earliest => find(EARLIEST).await,
            OffsetReset::ByDuration(age) => {
                let since = wall_ms().saturating_sub(millis(age));
                // Find the end first. Otherwise a record that arrives during the search is skipped.
                let end = find(LATEST).await?;
                let found = find(since.max(0)).await?;
                Ok(if found < 0 { end } else { found })
            }
        }
    }
}
