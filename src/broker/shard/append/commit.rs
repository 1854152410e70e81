//! The second step of an append: the wait until a batch of the log may be acknowledged.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;
use streambus_rules::lease::Certainty;
use streambus_shards::{Instant, now, timeout};

use super::{AppendState, Appender, Goal, Repetition, reused_sequence};
use crate::CommitStages;
use crate::asks::{AppendOutcome, AppendReceipt, AppendRefusal};
use crate::waiters::End;

impl Appender {
    /// Waits until this node is sure that it leads a partition, or that it does not. Records that
    /// no other replica has confirmed are acknowledged only then.
    async fn sure_to_lead(&self, goal: Goal) -> Result<(), AppendRefusal> {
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
    async fn committed(&self, pending: Vec<AppendState>) -> Vec<AppendOutcome> {
        let mut outcomes = Vec::with_capacity(pending.len());
        for one in pending {
            outcomes.push(match one {
                AppendState::Refused(refusal) => Err(refusal),
                AppendState::Committing { goal, appended } => {
                    self.acknowledged(goal).await.map(|()| appended)
                }
                AppendState::Repeated(original) => Box::pin(self.repeated(*original)).await,
            });
        }
        outcomes
    }

    /// Answers a repeated batch with what the log says of its original.
    async fn repeated(&self, (goal, mut original, ended): Repetition) -> AppendOutcome {
        self.acknowledged(goal).await?;
        let led = self.partitions.led(goal.key);
        let stamped = led.filter(|led| led.stamps_time());
        if let Some(reader) = stamped.map(|led| led.reader(goal.key)) {
            let time_ms = reader.append_time(original.base_offset).await;
            original.log_append_time_ms = time_ms.unwrap_or(-1);
        }
        match ended {
            Some(producer) => self.unless_aborted(goal, original, producer).await,
            None => Ok(original),
        }
    }

    /// Waits until a batch of the log may be acknowledged.
    async fn acknowledged(&self, goal: Goal) -> Result<(), AppendRefusal> {
        match self.reached(goal).await {
            Ok(()) if goal.end == End::Durable => self.sure_to_lead(goal).await,
            reached => reached,
        }
    }

    /// Returns the original if the log shows that its transaction was not aborted.
    async fn unless_aborted(
        &self,
        goal: Goal,
        original: AppendReceipt,
        producer: ProducerId,
    ) -> AppendOutcome {
        let led = self.partitions.led(goal.key);
        // Compaction forgets aborted transactions.
        let led = led.filter(|led| !led.settings().cleanup_policy.compact);
        let reader = led.map(|led| led.reader(goal.key));
        let reader = reader.ok_or_else(reused_sequence)?;
        let from = original.base_offset;
        let aborted = reader.aborted(&self.partitions, from, goal.offset).await;
        let is_committed = aborted.is_ok_and(|all| {
            let mut own = all.iter().filter(|it| it.producer_id == producer);
            !own.any(|it| (it.first_offset..it.last_offset).contains(&from))
        });
        is_committed.then_some(original).ok_or_else(reused_sequence)
    }

    /// Waits until a partition has reached a goal. Fails instead of waiting for space on a full
    /// disk, or for more replicas.
    pub(crate) async fn reached(&self, goal: Goal) -> Result<(), AppendRefusal> {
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
                Some(led) if led.lane().is_starved() => return Err(starved()),
                // The same here. A wait would hold up the connection's other partitions.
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

    /// As [`Appender::committed`], with the stages since `appended` for a traced request.
    pub(crate) async fn committed_in_stages(
        &self,
        pending: Vec<AppendState>,
        appended: Option<Instant>,
    ) -> (Vec<AppendOutcome>, CommitStages) {
        // Only a wait for other nodes has a deadline.
        let is_replicated = pending.iter().any(
            |one| matches!(one, AppendState::Committing { goal, .. } if goal.deadline.is_some()),
        );
        let outcomes = self.committed(pending).await;
        let times = &self.commit_times;
        let stages = appended.map(|appended| times.stages(appended, now(), is_replicated));
        (outcomes, stages.unwrap_or_default())
    }
}

/// The refusal of a batch that is in memory while the disk has no space for its log file.
fn starved() -> AppendRefusal {
    let message = "the disk has no space for the log file that this batch needs; it may still be committed when there is space: free some space, and send it again";
    AppendRefusal::new(ErrorCode::KafkaStorageError, message.to_owned())
}
