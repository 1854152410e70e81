//! Serves a member's `ShareFetch` or `ShareAcknowledge`, on the core that leads its partitions.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::mirror::MirrorState;
use streambus_shards::{Instant, now, timeout, yield_if_needed};
use streambus_storage::PartitionKey;

use super::LedGroup;
use super::partition::{LedShare, PendingWrite, STATE_BYTES_MAX};
use crate::asks::{ShareItem, ShareOutcome, ShareTerms};
use crate::waiters::{End, FetchWait};

/// How long acknowledgements wait for their commit, as in Kafka. After a timeout, they may still
/// take effect.
const STORE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long the first fetch of a partition waits for the coordinator, whatever its `max_wait_ms`.
const OPEN_WAIT_MAX: Duration = Duration::from_secs(1);

/// The result of [`LedGroup::open`].
pub(super) struct OpenedShare {
    share: Rc<LedShare>,
    /// Whether the request should wait until the coordinator has loaded or confirmed the state.
    awaits_coordinator: bool,
}

impl LedGroup {
    /// Applies a request's acknowledgements, and acquires the next records while the
    /// acknowledgements are being stored. Returns one outcome for each item.
    pub(crate) async fn exchange(
        &self,
        mut terms: ShareTerms,
        items: &[ShareItem],
    ) -> Vec<ShareOutcome> {
        // The deadlines count from the start of an outage of the coordinator. During a long outage,
        // waiting would only block the connection.
        let began = self.refused_since.get().unwrap_or_else(now);
        let mut writes = Vec::new();
        let mut shares = Vec::new();
        for item in items {
            writes.push(self.acknowledge(&terms, item));
            let opened = if item.is_wanted {
                Some(self.open(item.key, item.is_new))
            } else {
                None
            };
            shares.push(opened);
            yield_if_needed().await;
        }
        let mut outcomes = Vec::with_capacity(items.len());
        for share in shares {
            let mut outcome = ShareOutcome::default();
            let share = match share {
                Some(Ok(opened)) if opened.awaits_coordinator => Some(
                    Box::pin(self.await_coordinator(opened.share, began + OPEN_WAIT_MAX)).await,
                ),
                Some(Ok(opened)) => Some(Ok(opened.share)),
                Some(Err(code)) => Some(Err(code)),
                None => None,
            };
            let lent = match share {
                Some(Ok(share)) if terms.allowance.records > 0 && share.writes.may_lend() => {
                    self.lend(&share, &mut terms, &mut outcome).await
                }
                Some(Err(code)) => Err(code),
                Some(Ok(share)) => {
                    outcome.waiting = self.waiting_records(&share);
                    Ok(())
                }
                None => Ok(()),
            };
            // Records that the member has acquired must reach it, even if a later read failed.
            outcome.error = lent
                .err()
                .filter(|_| outcome.acquired.is_empty())
                .unwrap_or_default();
            outcomes.push(outcome);
            yield_if_needed().await;
        }
        for (write, outcome) in writes.into_iter().zip(&mut outcomes) {
            match write {
                Ok(Some(write)) => await_write(write, began + STORE_WAIT_MAX, outcome).await,
                Ok(None) => {}
                Err(code) => outcome.acknowledge_error = code,
            }
        }
        outcomes
    }

    /// Applies the acknowledgements of one partition. If the session ends, this also releases the
    /// member's other records. Returns the change that must be durable before the response.
    fn acknowledge(
        &self,
        terms: &ShareTerms,
        item: &ShareItem,
    ) -> Result<Option<PendingWrite>, ErrorCode> {
        if item.acknowledgements.is_empty() && !terms.is_final {
            return Ok(None);
        }
        let Some(share) = self.find_share(item.key) else {
            self.shard.partitions.led_in_epoch(item.key, -1)?;
            return Err(ErrorCode::InvalidRecordState);
        };
        let applied = self.update_state(&share, |state| {
            let now = now().since_start();
            let applied = state.acknowledge(terms.holder, &item.acknowledgements, now);
            if terms.is_final {
                state.release_all(terms.holder, now);
            }
            applied
        });
        applied.ok_or(ErrorCode::InvalidRecordState)??;
        if planted::on("share-answers-before-it-is-stored") {
            return Ok(None);
        }
        let change = share.writes.last_change();
        Ok(Some(PendingWrite { share, change }))
    }

    /// Finds the group's state in a partition, or begins to load it from the coordinator.
    ///
    /// `is_new` says that the partition has just joined the member's session. The group may have
    /// been reset before that, so lending pauses until the coordinator confirms the state.
    pub(super) fn open(&self, key: PartitionKey, is_new: bool) -> Result<OpenedShare, ErrorCode> {
        if let Some(share) = self.find_share(key) {
            if is_new && share.state.borrow().is_some() {
                self.schedule_store(&share);
                share.writes.pause_lending_until_stored();
            }
            return Ok(OpenedShare {
                share,
                awaits_coordinator: is_new,
            });
        }
        let led = self.shard.partitions.led_in_epoch(key, -1)?;
        let memory = &self.shard.coordinators.shares.state_bytes;
        if memory.get() >= STATE_BYTES_MAX {
            tracing::warn!(
                "share groups take all of their {STATE_BYTES_MAX} bytes on this core, so further partitions wait"
            );
            return Err(ErrorCode::OffsetNotAvailable);
        }
        if !self.shard.lease.knows_the_end(&led) || led.mirror.state == MirrorState::Cutting {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let share = Rc::new(LedShare::new(key, led.partition.leader_epoch(), memory));
        self.partitions.borrow_mut().insert(key, Rc::clone(&share));
        self.enqueue(&share);
        Ok(OpenedShare {
            share,
            awaits_coordinator: true,
        })
    }

    /// Waits until the coordinator has confirmed the state, or until the deadline. If the state is
    /// fenced, as after a reset of the group, this opens the partition once more.
    async fn await_coordinator(
        &self,
        share: Rc<LedShare>,
        deadline: Instant,
    ) -> Result<Rc<LedShare>, ErrorCode> {
        let wait = async |share: Rc<LedShare>| {
            let answer = timeout(deadline.since(now()), share.writes.wait_until_lendable()).await;
            answer.unwrap_or(Ok(())).map(|()| share)
        };
        let key = share.key;
        match wait(share).await {
            Err(ErrorCode::NotLeaderOrFollower) => wait(self.open(key, false)?.share).await,
            other => other,
        }
    }

    /// Waits until these partitions may have `bytes_min` bytes for a member.
    pub(crate) async fn await_records(&self, keys: &[PartitionKey], bytes_min: usize) {
        let fetch = FetchWait::new(bytes_min);
        let end = End::seen_by(self.settings().isolation);
        let mut entries = Vec::with_capacity(2 * keys.len());
        for key in keys {
            yield_if_needed().await;
            let (Some(share), Some(led)) = (self.find_share(*key), self.shard.partitions.led(*key))
            else {
                return;
            };
            entries.push(share.waiters.add_fetch(&fetch, end, Offset(0), usize::MAX));
            let Some(next) = share
                .next_offset()
                .map(Offset)
                .filter(|_| share.writes.may_lend())
            else {
                continue;
            };
            let visible_end = led.end(end);
            // Do not wait for `bytes_min` if the next record is redelivered, or is so old that it
            // has left the memtables.
            let is_old = || {
                share
                    .state
                    .borrow()
                    .as_ref()
                    .is_some_and(|state| next.0 < state.end())
                    || led.lane().bytes_between(*key, next, next.next()) == 0
            };
            // Each record has more than one byte, so `bytes_min` offsets are enough to count.
            let count_end = Offset(next.0.saturating_add_unsigned(bytes_min as u64));
            if next < visible_end
                && (is_old()
                    || fetch.count_bytes(led.lane().bytes_between(
                        *key,
                        next,
                        visible_end.min(count_end),
                    )))
            {
                return;
            }
            entries.push(
                led.waiters()
                    .add_fetch(&fetch, end, visible_end, usize::MAX),
            );
        }
        fetch.woken().await;
    }
}

/// Waits until acknowledgements are durable. Otherwise, it puts the error into `outcome`.
async fn await_write(write: PendingWrite, deadline: Instant, outcome: &mut ShareOutcome) {
    let stored = write.share.writes.wait_until_stored(write.change);
    match timeout(deadline.since(now()), stored).await {
        Ok(Ok(())) => {}
        // The state is closed, so the member does not hold the records that it has just acquired.
        Ok(Err(code)) => {
            *outcome = ShareOutcome {
                error: code,
                acknowledge_error: code,
                ..ShareOutcome::default()
            }
        }
        Err(_) => outcome.acknowledge_error = ErrorCode::RequestTimedOut,
    }
}
