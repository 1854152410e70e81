//! A member's request on the core that leads its partitions.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::mirror::MirrorState;
use streambus_shards::{Instant, now, timeout, yield_if_needed};
use streambus_storage::PartitionKey;

use super::LedGroup;
use super::partition::{LedShare, STATE_BYTES_MAX};
use crate::asks::{ShareItem, ShareOutcome, ShareTerms};
use crate::waiters::{End, FetchWait};

/// How long acknowledgements wait for their commit, as in Kafka. They may still take effect later.
const STORE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long the first fetch of a partition waits for the coordinator, whatever its own limit is.
const OPEN_WAIT_MAX: Duration = Duration::from_secs(1);

/// A partition, and the number of a change that must become durable.
type PendingWrite = (Rc<LedShare>, i64);

impl LedGroup {
    /// Applies the acknowledgements, and reads the next records while those are stored.
    pub(crate) async fn exchange(
        &self,
        mut terms: ShareTerms,
        items: &[ShareItem],
    ) -> Vec<ShareOutcome> {
        // During a long outage of the coordinator, a wait would only hold up the connection.
        let began = self.refused_since.get().unwrap_or_else(now);
        let mut writes = Vec::new();
        let mut shares = Vec::new();
        for item in items {
            writes.push(self.acknowledge(&terms, item));
            shares.push(item.is_wanted.then(|| self.open(item.key, item.is_new)));
            yield_if_needed().await;
        }
        let mut outcomes = Vec::with_capacity(items.len());
        for share in shares {
            let mut outcome = ShareOutcome::default();
            let share = match share {
                Some(Ok((share, true))) => {
                    Some(Box::pin(self.confirmed(share, began + OPEN_WAIT_MAX)).await)
                }
                other => other.map(|opened| opened.map(|(share, _)| share)),
            };
            let lent = match share {
                Some(Ok(share)) if terms.allowance.records > 0 && share.writes.may_lend() => {
                    self.lend(&share, &mut terms, &mut outcome).await
                }
                Some(Err(code)) => Err(code),
                Some(Ok(share)) => {
                    outcome.waiting = self.waiting(&share);
                    Ok(())
                }
                None => Ok(()),
            };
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

    fn acknowledge(
        &self,
        terms: &ShareTerms,
        item: &ShareItem,
    ) -> Result<Option<PendingWrite>, ErrorCode> {
        if item.acknowledgements.is_empty() && !terms.is_final {
            return Ok(None);
        }
        let Some(share) = self.find(item.key) else {
            self.shard.partitions.led_in_epoch(item.key, -1)?;
            return Err(ErrorCode::InvalidRecordState);
        };
        let applied = self.change(&share, |state| {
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
        Ok(Some((share, change)))
    }

    /// The group's state in a partition, and whether the coordinator is now asked about it.
    pub(super) fn open(
        &self,
        key: PartitionKey,
        is_new: bool,
    ) -> Result<(Rc<LedShare>, bool), ErrorCode> {
        if let Some(share) = self.find(key) {
            if is_new && share.state.borrow().is_some() {
                self.store(&share);
                share.writes.doubt();
            }
            return Ok((share, is_new));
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
        Ok((share, true))
    }

    /// Waits for the coordinator. If the group was reset, it opens the partition again.
    async fn confirmed(
        &self,
        share: Rc<LedShare>,
        deadline: Instant,
    ) -> Result<Rc<LedShare>, ErrorCode> {
        let wait = async |share: Rc<LedShare>| {
            let answer = timeout(deadline.since(now()), share.writes.confirmed()).await;
            answer.unwrap_or(Ok(())).map(|()| share)
        };
        let key = share.key;
        match wait(share).await {
            Err(ErrorCode::NotLeaderOrFollower) => wait(self.open(key, false)?.0).await,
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
            let (Some(share), Some(led)) = (self.find(*key), self.shard.partitions.led(*key))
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
            let seen = led.end(end);
            // Records that have left the memory, or come again, have waited long enough.
            let is_old = || {
                share
                    .state
                    .borrow()
                    .as_ref()
                    .is_some_and(|state| next.0 < state.end())
                    || led.lane().bytes_between(*key, next, next.next()) == 0
            };
            // Each record has more than a byte, so the count need not go further.
            let far = Offset(next.0.saturating_add_unsigned(bytes_min as u64));
            if next < seen
                && (is_old() || fetch.found(led.lane().bytes_between(*key, next, seen.min(far))))
            {
                return;
            }
            entries.push(led.waiters().add_fetch(&fetch, end, seen, usize::MAX));
        }
        fetch.woken().await;
    }
}

async fn await_write((share, change): PendingWrite, deadline: Instant, outcome: &mut ShareOutcome) {
    match timeout(deadline.since(now()), share.writes.stored(change)).await {
        Ok(Ok(())) => {}
        // The new locks have ended with the state.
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
