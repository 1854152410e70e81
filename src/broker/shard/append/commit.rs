//! The second step of an append: waits until a batch in the log may be acknowledged.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;
use streambus_rules::lease::Certainty;
use streambus_shards::{Instant, now, timeout};

use super::refusals::reused_sequence_refusal;
use super::state::DuplicateLookup;
use super::{AppendState, Appender, Goal};
use crate::CommitStages;
use crate::asks::{AppendOutcome, AppendReceipt, AppendRefusal};
use crate::waiters::End;

impl Appender {
    /// Waits while the node's lease is in doubt. Fails if this core turns out not to lead.
    async fn confirm_leadership(&self, goal: Goal) -> Result<(), AppendRefusal> {
        let is_sure = || {
            let led = self
                .partitions
                .get(goal.key)
                .filter(|led| led.is_led_since(goal.leader_epoch));
            match led.map(|led| self.lease.certainty_of(&led)) {
                Some(Certainty::Sure) => Some(Ok(())),
                Some(Certainty::InDoubt) => None,
                Some(Certainty::CutOff) | None => Some(Err(ErrorCode::NotLeaderOrFollower.into())),
            }
        };
        self.lifecycle.watch_cluster(is_sure).await
    }

    /// Waits until each batch is committed, or can never be.
    async fn await_outcomes(&self, states: Vec<AppendState>) -> Vec<AppendOutcome> {
        let mut outcomes = Vec::with_capacity(states.len());
        for state in states {
            outcomes.push(match state {
                AppendState::Refused(refusal) => Err(refusal),
                AppendState::Committing { goal, receipt } => {
                    self.await_acknowledgeable(goal).await.map(|()| receipt)
                }
                AppendState::Duplicate(lookup) => Box::pin(self.answer_duplicate(*lookup)).await,
            });
        }
        outcomes
    }

    /// Answers a duplicate with what the log says of its original.
    async fn answer_duplicate(&self, lookup: DuplicateLookup) -> AppendOutcome {
        let DuplicateLookup {
            goal,
            mut receipt,
            ended_transaction_of,
        } = lookup;
        self.await_acknowledgeable(goal).await?;
        let led = self.partitions.led(goal.key);
        let stamping = led.filter(|led| led.stamps_time());
        if let Some(reader) = stamping.map(|led| led.reader(goal.key)) {
            let time_ms = reader.append_time(receipt.base_offset).await;
            receipt.log_append_time_ms = time_ms.unwrap_or(-1);
        }
        match ended_transaction_of {
            Some(producer) => self.refuse_if_aborted(goal, receipt, producer).await,
            None => Ok(receipt),
        }
    }

    /// Waits until a batch in the log may be acknowledged. With `acks=1` no follower has confirmed
    /// the batch, so this node must also be sure that it still leads.
    async fn await_acknowledgeable(&self, goal: Goal) -> Result<(), AppendRefusal> {
        match self.await_goal(goal).await {
            Ok(()) if goal.end == End::Durable => self.confirm_leadership(goal).await,
            reached => reached,
        }
    }

    /// Returns the receipt of a duplicate's original only if the log shows that its transaction was
    /// not aborted.
    async fn refuse_if_aborted(
        &self,
        goal: Goal,
        original: AppendReceipt,
        producer: ProducerId,
    ) -> AppendOutcome {
        let led = self.partitions.led(goal.key);
        // Compaction forgets aborted transactions, so a compacted log proves nothing.
        let led = led.filter(|led| !led.settings().cleanup_policy.compact);
        let reader = led.map(|led| led.reader(goal.key));
        let reader = reader.ok_or_else(reused_sequence_refusal)?;
        let from = original.base_offset;
        let aborted = reader.aborted(&self.partitions, from, goal.offset).await;
        let is_committed = aborted.is_ok_and(|aborted| {
            let mut of_producer = aborted.iter().filter(|it| it.producer_id == producer);
            !of_producer.any(|it| (it.first_offset..it.last_offset).contains(&from))
        });
        is_committed
            .then_some(original)
            .ok_or_else(reused_sequence_refusal)
    }

    /// Waits until a partition has reached a goal. Fails instead of waiting for space on a full
    /// disk, or for more replicas.
    pub(crate) async fn await_goal(&self, goal: Goal) -> Result<(), AppendRefusal> {
        loop {
            let reached = match self.partitions.get(goal.key) {
                // The replica has moved, or its disk has failed.
                None if self.image.replica_lane(goal.key).is_some() => {
                    return Err(ErrorCode::NotLeaderOrFollower.into());
                }
                // The partition was deleted.
                None => return Err(ErrorCode::UnknownTopicOrPartition.into()),
                Some(hosted)
                    if !hosted.is_led_since(goal.leader_epoch)
                        || !self.lease.may_append(&hosted) =>
                {
                    return Err(ErrorCode::NotLeaderOrFollower.into());
                }
                Some(led) if led.end(goal.end) >= goal.offset => return Ok(()),
                Some(_) if self.lifecycle.has_failed() => {
                    return Err(ErrorCode::KafkaStorageError.into());
                }
                // The batch may still be committed later, so the client must not assume that it
                // failed.
                Some(led) if led.lane().is_starved() => return Err(no_log_space_refusal()),
                // This batch may be committed later too. Waiting for more replicas would delay the
                // responses for the connection's other partitions.
                Some(led) if goal.end == End::HighWatermark && !led.has_enough_replicas() => {
                    return Err(ErrorCode::NotEnoughReplicasAfterAppend.into());
                }
                Some(led) => match self.space.hang_refusal(led.lane()) {
                    Some(refusal) => return Err(refusal),
                    None => led.waiters().reach(goal.end, goal.offset),
                },
            };
            let Some(deadline) = goal.deadline else {
                reached.await;
                continue;
            };
            let is_late = timeout(deadline.since(now()), reached).await.is_err();
            let led = self.partitions.led(goal.key).filter(|_| is_late);
            if led.is_some_and(|led| led.end(goal.end) < goal.offset) {
                return Err(ErrorCode::RequestTimedOut.into());
            }
        }
    }

    /// Waits until each batch is committed, or can never be. A traced request passes `appended`,
    /// when its batches were in the log, and also gets the durations of the stages since then.
    pub(crate) async fn committed_in_stages(
        &self,
        states: Vec<AppendState>,
        appended: Option<Instant>,
    ) -> (Vec<AppendOutcome>, CommitStages) {
        // Only a wait for other nodes has a deadline.
        let is_replicated = states.iter().any(
            |state| matches!(state, AppendState::Committing { goal, .. } if goal.deadline.is_some()),
        );
        let outcomes = self.await_outcomes(states).await;
        let times = &self.commit_times;
        let durations = appended.map(|appended| times.stages(appended, now(), is_replicated));
        (outcomes, durations.unwrap_or_default())
    }
}

/// The refusal of a batch that is in memory while the disk has no space for its log file.
fn no_log_space_refusal() -> AppendRefusal {
    let message = "the disk has no space for the log file that this batch needs; it may still be committed when there is space: free some space, and send it again";
    AppendRefusal::new(ErrorCode::KafkaStorageError, message.to_owned())
}
