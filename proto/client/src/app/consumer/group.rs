//! The task that keeps a consumer in its group, and commits for it.
//!
//! A partition goes to another member only after the application has settled what it took of it.
//! Heartbeats go on meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use tokio::sync::{mpsc, oneshot};

use super::cursor::{ReadCursor, TakenPositions};
use super::{ConsumerEvent, ConsumerHub};
use crate::app::leaders::{RETRY, TICK};
use crate::app::{lock, millis};
use crate::driver::AsyncClient;
use crate::driver::group_consumer::{is_passing, random};
use crate::driver::linked_member::LinkedMember;
use crate::error::ClientError;
use crate::member::{GroupError, Member, Step};
use crate::partition::TopicPartition;

/// How often the task looks whether the application has let go of its partitions.
const HOLDING: Duration = Duration::from_millis(10);
/// The pause after an error that goes to the application.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// How long the last commit before a partition is given up may be repeated.
const LAST_COMMIT_MS: u64 = 5_000;

/// A commit that the application waits for.
#[derive(Debug)]
pub(super) struct CommitCall {
    pub(super) positions: TakenPositions,
    pub(super) reply: oneshot::Sender<Result<(), ClientError>>,
    pub(super) began_ms: u64,
}

pub(super) fn fenced() -> ClientError {
    GroupError::Fenced(ErrorCode::UnknownMemberId).into()
}

pub(super) struct GroupTask {
    hub: Arc<ConsumerHub>,
    client: AsyncClient,
    linked: LinkedMember,
    /// Partitions whose committed offsets are not known yet.
    unplaced: BTreeSet<TopicPartition>,
    committed: BTreeMap<TopicPartition, Offset>,
    commit_ms: u64,
    call: Option<CommitCall>,
    /// Since when a rebalance waits for the application.
    holding_ms: Option<u64>,
    /// Since when it waits for the last commit.
    committing_ms: Option<u64>,
    /// When a partition last went without its last commit.
    lost_ms: Option<u64>,
    /// The end of the pause after the committed offsets were refused.
    place_ms: u64,
    /// The application's count of polls, and when it was last seen to change.
    polls: (u64, u64),
    /// It has left, because the application is stuck or another has its instance id.
    is_out: bool,
    is_replaced: bool,
}

impl GroupTask {
    pub(super) fn new(hub: Arc<ConsumerHub>, member: Member) -> GroupTask {
        GroupTask {
            client: hub.cluster.impatient_client(),
            linked: LinkedMember::new(member),
            unplaced: BTreeSet::new(),
            committed: BTreeMap::new(),
            commit_ms: 0,
            call: None,
            holding_ms: None,
            committing_ms: None,
            lost_ms: None,
            place_ms: 0,
            polls: (0, hub.cluster.now_ms()),
            is_out: false,
            is_replaced: false,
            hub,
        }
    }

    /// Runs until the consumer is closed or dropped.
    pub(super) async fn run(
        mut self,
        mut calls: mpsc::Receiver<CommitCall>,
    ) -> Result<(), ClientError> {
        while !calls.is_closed() {
            let mut pause = match self.take_step().await {
                Ok(pause) => pause,
                Err(error) => self.recover(error),
            };
            let is_placed = self.place().await;
            if !self.commit_if_due().await || !is_placed {
                pause = pause.min(RETRY);
            }
            tokio::select! {
                biased;
                call = calls.recv(), if self.call.is_none() => self.call = call,
                () = std::future::ready(()), if pause.is_zero() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
        self.client
            .set_patience(Duration::from_millis(LAST_COMMIT_MS));
        let committed = self.commit_settled().await;
        committed.and(self.linked.leave(&mut self.client).await)
    }

    fn recover(&mut self, error: ClientError) -> Duration {
        self.linked.disconnect(&mut self.client);
        if is_passing(&error) {
            return RETRY;
        }
        if let ClientError::Group(GroupError::Refused(refusal)) = &error {
            // After a crash, the name is free once the dead member's session has ended.
            if refusal.code == ErrorCode::UnreleasedInstanceId {
                lock(&self.hub.reading).cluster_failure = Some(refusal.to_string());
                return FAILURE_PAUSE;
            }
            self.is_replaced |= refusal.code == ErrorCode::FencedInstanceId;
        }
        self.hub.report(Err(error));
        FAILURE_PAUSE
    }

    fn interval_ms(&self) -> u64 {
        u64::try_from(self.linked.member.config().rebalance_timeout_ms).unwrap_or(0)
    }

    /// Whether the application has not asked for records within `max.poll.interval.ms`.
    fn is_stuck(&mut self) -> bool {
        let (count, now_ms) = (self.hub.polls.load(Relaxed), self.client.now_ms());
        if count != self.polls.0 || lock(&self.hub.inbox).waker.is_some() {
            self.polls = (count, now_ms);
        }
        now_ms - self.polls.1 > self.interval_ms()
    }

    /// Returns the pause before the next step.
    async fn take_step(&mut self) -> Result<Duration, ClientError> {
        let must_leave = self.is_stuck() || self.is_replaced;
        if must_leave != std::mem::replace(&mut self.is_out, must_leave) && must_leave {
            self.drop_out().await?;
        }
        if self.is_replaced {
            let why = "another consumer has joined with the same instance id";
            return Err(ClientError::refused(
                self.linked.member.group(),
                ErrorCode::FencedInstanceId,
                why,
            ));
        }
        if self.is_out {
            return Ok(RETRY);
        }
        if !self.linked.take_answer(&mut self.client, true).await? {
            return Ok(Duration::ZERO);
        }
        let now_ms = self.client.now_ms();
        let may_go_on = self.let_go(now_ms).await;
        if !may_go_on {
            if let Some(heartbeat) = self.linked.member.keep_alive(now_ms) {
                self.linked.ask(&mut self.client, heartbeat).await?;
            }
            return Ok(HOLDING);
        }
        match self.linked.member.next(now_ms) {
            Step::Wait(due_ms) => {
                return Ok(TICK.min(Duration::from_millis(due_ms.saturating_sub(now_ms))));
            }
            Step::Ask(request) => self.linked.ask(&mut self.client, request).await?,
            Step::LookUp(topics) => self.linked.look_up(&mut self.client, topics).await?,
            Step::Revoke(partitions) => self.remove(partitions, ConsumerEvent::Revoked),
            Step::Lose(partitions) => self.remove(partitions, ConsumerEvent::Lost),
            Step::Assign(partitions) => self.unplaced.extend(partitions),
        }
        Ok(Duration::ZERO)
    }

    /// Stops the partitions that the group wants back. Returns whether they can be given up.
    async fn let_go(&mut self, now_ms: u64) -> bool {
        let leaving = BTreeSet::from_iter(self.linked.member.revocable());
        let is_settled = self.hold(&leaving);
        if leaving.is_empty() {
            (self.holding_ms, self.committing_ms) = (None, None);
            return true;
        }
        let held_ms = now_ms - *self.holding_ms.get_or_insert(now_ms);
        if !is_settled && held_ms < self.interval_ms() {
            return false;
        }
        let Err(error) = self.commit_settled().await else {
            return true;
        };
        // Without this commit, the next member reads some records again.
        let tried_ms = now_ms - *self.committing_ms.get_or_insert(now_ms);
        let gives_up =
            !may_pass(&error) || tried_ms >= LAST_COMMIT_MS || held_ms >= self.interval_ms();
        if gives_up {
            self.lost_ms = Some(self.client.now_ms());
        }
        gives_up
    }

    /// Returns whether all of `leaving` is settled.
    fn hold(&self, leaving: &BTreeSet<TopicPartition>) -> bool {
        let reading = &mut *lock(&self.hub.reading);
        let mut is_settled = true;
        for partition in leaving {
            reading.hold(partition, |own| own.is_leaving = true);
            if let Some(cursor) = reading.cursor(partition) {
                cursor.close();
                is_settled &= cursor.is_settled();
            }
        }
        // An application that sees the new epoch must not see the partitions of the old one.
        if !self.linked.member.is_fenced() {
            reading.member = Some(self.linked.member.metadata());
        }
        // The group has changed its mind about these.
        let all = reading.partitions.iter();
        let kept = all.filter(|(partition, own)| own.is_leaving && !leaving.contains(partition));
        for partition in kept.map(|(it, _)| it.clone()).collect::<Vec<_>>() {
            match reading.cursor(&partition).cloned() {
                Some(cursor) if !cursor.is_settled() || self.linked.member.is_fenced() => continue,
                Some(cursor) => reading.place(&partition, Ok(cursor.bookmark(cursor.taken()))),
                None => {}
            }
            reading.hold(&partition, |own| own.is_leaving = false);
        }
        is_settled
    }

    fn remove(
        &mut self,
        partitions: Vec<TopicPartition>,
        event: fn(Vec<TopicPartition>) -> ConsumerEvent,
    ) {
        for partition in &partitions {
            self.unplaced.remove(partition);
            self.committed.remove(partition);
        }
        let mut reading = lock(&self.hub.reading);
        let is_unsettled = reading.remove(&partitions);
        reading.has_lost_records |= is_unsettled && self.hub.options.is_manual();
        let event = event(partitions);
        if is_unsettled || matches!(event, ConsumerEvent::Lost(_)) {
            self.lost_ms = Some(self.client.now_ms());
        }
        reading.tell(event);
    }

    /// Leaves the group, so that others take over. The next step joins as a new member.
    async fn drop_out(&mut self) -> Result<(), ClientError> {
        let partitions: Vec<_> = self.linked.member.partitions().cloned().collect();
        self.hold(&partitions.iter().cloned().collect());
        // The others read these records again if this fails, and wait for the session's end.
        let _ = self.commit_settled().await;
        self.remove(partitions, ConsumerEvent::Lost);
        let _ = self.linked.leave(&mut self.client).await;
        let member = Member::new(self.linked.member.config().clone(), random())?;
        self.linked =
            LinkedMember::new(member.with_instance_id(self.hub.options.instance_id.clone()));
        Ok(())
    }

    /// Begins new partitions at their committed offsets. Returns whether none is left.
    async fn place(&mut self) -> bool {
        if self.unplaced.is_empty() || self.client.now_ms() < self.place_ms {
            return self.unplaced.is_empty();
        }
        let mut committed = match self
            .client
            .group_bookmarks(self.linked.member.group())
            .await
        {
            Ok(committed) => committed,
            Err(error) => {
                let pause = if may_pass(&error) {
                    RETRY
                } else {
                    FAILURE_PAUSE
                };
                self.place_ms = self.client.now_ms() + millis(pause);
                self.note_failure(error);
                return false;
            }
        };
        let reading = &mut *lock(&self.hub.reading);
        let partitions = Vec::from_iter(std::mem::take(&mut self.unplaced));
        for partition in &partitions {
            let at = committed.remove(partition);
            self.committed
                .extend(at.as_ref().map(|at| (partition.clone(), at.offset())));
            reading.place(partition, at.ok_or(self.hub.options.start));
        }
        reading.cluster_failure = None;
        reading.tell(ConsumerEvent::Assigned(partitions));
        self.hub.manage.notify_one();
        true
    }

    /// Reports an error that no further attempt mends.
    fn note_failure(&mut self, error: ClientError) {
        self.client.router.suspect();
        if !may_pass(&error) {
            self.hub.report(Err(error));
        }
    }

    /// Returns whether nothing is left to try again.
    async fn commit_if_due(&mut self) -> bool {
        let now_ms = self.client.now_ms();
        if let Some(mut call) = self.call.take() {
            {
                // A partition that was handed over meanwhile has its last commit already.
                let reading = lock(&self.hub.reading);
                let is_own = |it: &TopicPartition, cursor| {
                    reading
                        .cursor(it)
                        .is_some_and(|own| Arc::ptr_eq(own, &cursor))
                };
                call.positions
                    .places
                    .retain(|it, (cursor, _)| is_own(it, Arc::clone(cursor)));
            }
            let outcome = self.commit(&call.positions).await;
            let patience_ms = millis(self.hub.cluster.seed.config.patience);
            if outcome.as_ref().is_err_and(may_pass)
                && now_ms.saturating_sub(call.began_ms) < patience_ms
            {
                self.call = Some(call);
                return false;
            }
            if outcome.is_ok() && self.hub.options.is_manual() {
                call.positions.settle();
            }
            let has_lost = self.lost_ms >= Some(call.began_ms);
            let outcome = outcome.and(if has_lost { Err(fenced()) } else { Ok(()) });
            // The caller may have gone.
            let _ = call.reply.send(outcome);
        }
        if let Some(interval) = self
            .hub
            .options
            .commit_every
            .filter(|_| now_ms >= self.commit_ms)
        {
            self.commit_ms = now_ms.saturating_add(millis(interval));
            if let Err(error) = self.commit_settled().await {
                self.note_failure(error);
            }
        }
        true
    }

    /// Commits what the application has finished, unless it commits itself.
    async fn commit_settled(&mut self) -> Result<(), ClientError> {
        if self.hub.options.is_manual() {
            return Ok(());
        }
        let mut positions = lock(&self.hub.reading).positions(ReadCursor::settled);
        positions
            .places
            .retain(|partition, (_, at)| self.committed.get(partition) != Some(&at.offset()));
        self.commit(&positions).await
    }

    /// One attempt.
    async fn commit(&mut self, positions: &TakenPositions) -> Result<(), ClientError> {
        if positions.is_empty() {
            return Ok(());
        }
        let member = &mut self.linked.member;
        if member.is_rebalancing() || !member.has_joined() {
            return Err(GroupError::Retriable(ErrorCode::RebalanceInProgress).into());
        }
        let bookmarks = positions.bookmarks();
        let committed = self
            .client
            .commit_bookmarks(&member.newest_metadata(), &bookmarks)
            .await;
        if committed.is_ok() {
            self.committed
                .extend(bookmarks.into_iter().map(|(it, at)| (it, at.offset())));
        } else {
            // The next heartbeat tells whether the member has a new epoch, or has lost everything.
            member.hurry();
            self.client.router.suspect();
        }
        committed
    }
}

fn may_pass(error: &ClientError) -> bool {
    is_passing(error) || matches!(error, ClientError::Group(GroupError::Fenced(_)))
}
