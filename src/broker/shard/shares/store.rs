//! Loads a group's progress from its coordinator, and stores it there.
//!
//! A group has one request under way for each core. It carries the whole progress of each changed
//! partition. So all acknowledgements that arrive meanwhile share the next commit.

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
use super::partition::{LedShare, millis};
use crate::asks::{EARLIEST, FindOffset, LATEST, Question};
use crate::remote_asks;
use crate::waiters::End;

/// A request ends at this many partitions or bytes. The coordinator handles it in one step.
const PARTITIONS_MAX: usize = 128;
const BYTES_MAX: usize = 32 << 10;
/// How long to wait for a coordinator that moves or loads.
const RETRY_AFTER: Duration = Duration::from_millis(50);

impl LedGroup {
    /// Has the current progress of an open partition stored.
    pub(super) fn store(&self, share: &Rc<LedShare>) {
        share.writes.add_change();
        self.enqueue(share);
    }

    pub(super) fn enqueue(&self, share: &Rc<LedShare>) {
        if !share.writes.is_queued.replace(true) {
            self.unstored.borrow_mut().push_back(Rc::clone(share));
            self.store_is_due.notify_one();
        }
    }

    pub(super) async fn keep_storing(&self) {
        loop {
            let (sent, partitions): (Vec<_>, Vec<_>) = self
                .next_entries()
                .map(|(share, entry)| ((share, entry.sequence), entry))
                .unzip();
            if sent.is_empty() {
                self.refused_since.set(None);
                self.store_is_due.notified().await;
                continue;
            }
            let request = SyncShareProgressRequest {
                group_id: (&*self.id).into(),
                partitions: partitions.into(),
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
            for (share, sequence) in sent {
                let result = results
                    .next()
                    .ok_or(ErrorCode::from_i16(response.error_code));
                match self.take_result(&share, sequence, result).await {
                    Ok(()) => {}
                    Err(ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch) => {
                        self.end(&share, ErrorCode::NotLeaderOrFollower);
                    }
                    // Clients know no code for a partition whose group is gone.
                    Err(ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition) => {
                        self.end(&share, ErrorCode::UnknownTopicOrPartition);
                    }
                    Err(code) => {
                        if share.writes.last_stored().elapsed() > 2 * super::CHECK_EVERY {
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

    fn next_entries(&self) -> impl Iterator<Item = (Rc<LedShare>, SyncedPartition<'static>)> {
        let mut bytes = 0;
        let entries = std::iter::from_fn(move || {
            while bytes < BYTES_MAX {
                let share = self.unstored.borrow_mut().pop_front()?;
                share.writes.is_queued.set(false);
                if let Ok(entry) = self.entry(&share) {
                    bytes += entry.progress.len();
                    return Some((share, entry));
                }
            }
            None
        });
        entries.take(PARTITIONS_MAX)
    }

    fn entry(&self, share: &LedShare) -> Result<SyncedPartition<'static>, ErrorCode> {
        let led = self.led(share)?;
        let leader_epoch = led.partition.leader_epoch();
        let end = led.end(End::seen_by(self.settings().isolation));
        let progress = share.state.borrow().as_ref().map(|state| {
            let mut progress = state.progress();
            progress.identify(&led.known_epochs(share.key), leader_epoch);
            let delays = (state.has_delays() && self.stores_delays()).then(|| {
                let on_the_wall =
                    |(offsets, end)| (offsets, share.zero_ms.saturating_add(millis(end)));
                state.delays().map(on_the_wall).collect()
            });
            StoredProgress::Begun(progress, delays).encode()
        });
        Ok(SyncedPartition {
            topic_id: share.key.topic,
            partition_index: share.key.index,
            leader_epoch: leader_epoch.0,
            writer: share.writes.writer,
            sequence: share.writes.last_change(),
            has_backlog: share.next_offset().is_some_and(|next| next < end.0),
            progress: progress.unwrap_or_default().into(),
        })
    }

    async fn take_result(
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
            let loaded = Box::pin(self.load(share, &result)).await;
            let awaits_store = matches!(
                loaded,
                Err(ErrorCode::RequestTimedOut | ErrorCode::KafkaStorageError)
            );
            if awaits_store && self.led(share)?.tier.is_some() {
                // A retry here would delay the group's other partitions. The next fetch opens it.
                self.end(share, ErrorCode::OffsetNotAvailable);
                return Ok(());
            }
            return loaded;
        }
        let could_lend = share.writes.may_lend();
        share.writes.set_stored(sequence);
        if !could_lend {
            share.waiters.wake_all();
        }
        Ok(())
    }

    /// Continues from what the coordinator has. Nothing is lent before that start is durable.
    async fn load(&self, share: &Rc<LedShare>, opened: &SyncResult<'_>) -> Result<(), ErrorCode> {
        let stored = StoredProgress::decode(&opened.progress).ok_or(ErrorCode::CorruptMessage)?;
        let (mut progress, delays) = if let StoredProgress::Begun(progress, delays) = stored {
            (progress, delays)
        } else {
            let mut start = self.first_offset(share, opened.is_added).await?;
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
        // The epochs of deleted records are gone, but some of those still need their dead letters.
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
        self.change(share, |state| {
            if let Some(delays) = delays {
                state.resume_delays(delays.into_iter().map(|(offsets, end_ms)| {
                    let end_ms = end_ms.saturating_sub(share.zero_ms).try_into();
                    (offsets, Duration::from_millis(end_ms.unwrap_or(0)))
                }));
                state.elapsed(now().since_start());
            }
            state.skip(0..led.log_start().0);
        });
        self.store(share);
        Ok(())
    }

    /// The epochs of both tiers. Without the older ones, a group would seem to have seen records
    /// that the log never had, and would go back.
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

    /// Where the group begins. All records of a partition that `is_added` are new to it.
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
                // The end comes first, or a record that arrives during the search would be skipped.
                let end = find(LATEST).await?;
                let found = find(since.max(0)).await?;
                Ok(if found < 0 { end } else { found })
            }
        }
    }
}
