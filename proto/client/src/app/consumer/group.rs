//! The part of a consumer's task that decides when partitions change hands, and what is committed.
//!
//! A partition goes to another member only after the application has settled what it took of it.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use streambus_proto::error_code::ErrorCode;

use super::cursor::{ReadCursor, TakenPositions};
use super::state::Reading;
use super::task::FAILURE_PAUSE_MS;
use super::{ConsumerEvent, ConsumerHub};
use crate::app::CommitReply;
use crate::engine::group::GroupSession;
use crate::engine::{Turn, lock, millis};
use crate::error::ClientError;
use crate::member::{GroupError, Member, Step, Subscription};
use crate::partition::TopicPartition;

/// How often the task looks whether the application has let go of its partitions.
const HOLDING_MS: u64 = 10;
/// How long a commit that nobody waits for may be repeated.
pub(super) const LAST_COMMIT_MS: u64 = 5_000;

/// A commit that the application waits for.
#[derive(Debug)]
pub(super) struct CommitCall {
    pub(super) positions: TakenPositions,
    pub(super) reply: CommitReply,
    pub(super) deadline_ms: u64,
}

pub(super) fn fenced() -> ClientError {
    GroupError::Fenced(ErrorCode::UnknownMemberId).into()
}

/// A rebalance that waits for the application.
#[derive(Debug)]
struct Handover {
    partitions: Vec<TopicPartition>,
    deadline_ms: u64,
    has_committed: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Presence {
    In,
    /// The application is stuck, or has closed the consumer. It leaves until this time.
    Leaving(u64),
    Out,
    /// Another consumer has its instance id. The application hears of it again at this time.
    Replaced(u64),
}

pub(super) struct GroupPart {
    hub: Arc<ConsumerHub>,
    pub(super) session: GroupSession,
    presence: Presence,
    /// The commit under way. There is only one, so none overtakes another.
    committing: Option<(TakenPositions, Option<CommitReply>)>,
    commit_ms: u64,
    /// Why the last commit of a closed consumer has failed.
    last_failure: Option<ClientError>,
    handover: Option<Handover>,
    /// How many events `Revoking` it has reported.
    revocations: u64,
    /// The application's count of polls, and when it was last seen to change.
    polls: (u64, u64),
}

impl GroupPart {
    pub(super) fn new(hub: Arc<ConsumerHub>, member: Member) -> GroupPart {
        GroupPart {
            session: session(&hub, member),
            presence: Presence::In,
            committing: None,
            commit_ms: 0,
            last_failure: None,
            handover: None,
            revocations: 0,
            polls: (0, hub.network.now_ms()),
            hub,
        }
    }

    pub(super) fn subscribe(&mut self, subscription: Subscription) {
        self.session.subscription = Some(subscription);
    }

    pub(super) fn trouble(&mut self, turn: &mut Turn) -> Option<String> {
        let is_silent = self.presence == Presence::In && self.session.is_silent(turn);
        let why = self
            .session
            .trouble
            .as_deref()
            .or(is_silent.then_some("its coordinator does not answer"))?;
        Some(format!("group {}: {why}", self.session.member.group()))
    }

    pub(super) fn step(&mut self, reading: &mut Reading, turn: &mut Turn) {
        let is_stuck = self.is_stuck(turn.now_ms);
        match self.presence {
            Presence::In if is_stuck => {
                self.drop_out(reading, Presence::Leaving(turn.now_ms + LAST_COMMIT_MS));
            }
            Presence::In => return self.take_part(reading, turn),
            Presence::Leaving(deadline_ms) => {
                if self
                    .session
                    .leave(&mut reading.router, deadline_ms, turn)
                    .is_none()
                {
                    return self.take_commit_end(reading);
                }
                self.renew(reading);
                self.presence = Presence::Out;
            }
            Presence::Out if is_stuck => return refuse_call(reading),
            Presence::Out => self.presence = Presence::In,
            Presence::Replaced(at_ms) => {
                if turn.is_due(at_ms) {
                    let why = "another consumer has joined with the same instance id";
                    self.hub.report(ClientError::refused(
                        self.session.member.group(),
                        ErrorCode::FencedInstanceId,
                        why,
                    ));
                    self.presence = Presence::Replaced(turn.now_ms + FAILURE_PAUSE_MS);
                }
                return refuse_call(reading);
            }
        }
        turn.again();
    }

    /// Whether the application has not asked for records within `max.poll.interval.ms`.
    fn is_stuck(&mut self, now_ms: u64) -> bool {
        let count = self.hub.polls.load(Relaxed);
        if count != self.polls.0 || lock(&self.hub.inbox).waker.is_some() {
            self.polls = (count, now_ms);
        }
        now_ms - self.polls.1 > self.interval_ms()
    }

    fn interval_ms(&self) -> u64 {
        u64::try_from(self.session.member.config().rebalance_timeout_ms).unwrap_or(0)
    }

    fn take_part(&mut self, reading: &mut Reading, turn: &mut Turn) {
        let has_heard = self.session.step(&mut reading.router, turn);
        self.session.place(&mut reading.router, turn);
        self.take_commit_end(reading);
        self.place(reading);
        if has_heard || self.handover.is_some() || self.session.member.has_change() {
            while self.let_go(reading, turn)
                && let Some(change) = self.session.take_change()
            {
                self.take_commit_end(reading);
                match change {
                    Step::Revoke(partitions) => {
                        self.remove(reading, &partitions, ConsumerEvent::Revoked);
                    }
                    Step::Lose(partitions) => {
                        self.remove(reading, &partitions, ConsumerEvent::Lost);
                    }
                    _ => {}
                }
                turn.again();
            }
            // An application that sees the new epoch must not see the partitions of the old one.
            if !self.session.member.is_fenced() {
                reading.member = Some(self.session.member.metadata());
            }
        }
        if self.committing.is_none() {
            self.commit_if_due(reading, turn);
        }
        match self.session.failure.take() {
            // After a crash, the name is free once the dead member's session has ended.
            Some(ClientError::Group(GroupError::Refused(it)))
                if it.code == ErrorCode::UnreleasedInstanceId => {}
            Some(ClientError::Group(GroupError::Refused(it)))
                if it.code == ErrorCode::FencedInstanceId =>
            {
                self.drop_out(reading, Presence::Replaced(0));
                self.renew(reading);
            }
            Some(error) => self.hub.report(error),
            None => {}
        }
    }

    /// Begins new partitions at their committed offsets.
    fn place(&mut self, reading: &mut Reading) {
        let mut partitions = Vec::new();
        for (partition, topic, at) in self.session.placer.placed.drain(..) {
            reading.place_in(
                &partition,
                at.clone().ok_or(self.hub.options.start),
                Some(topic),
            );
            reading
                .partitions
                .entry(partition.clone())
                .and_modify(|own| own.committed = at);
            partitions.push(partition);
        }
        if !partitions.is_empty() {
            self.hub.tell(ConsumerEvent::Assigned(partitions));
        }
    }

    /// Stops the partitions that the group wants back. Returns whether they can be given up.
    fn let_go(&mut self, reading: &mut Reading, turn: &mut Turn) -> bool {
        let partitions = self.session.member.revocable();
        let is_held = reading.hold_only(&partitions, self.session.member.is_fenced());
        let has_hook = self.hub.has_hook.load(Relaxed);
        if self
            .handover
            .as_ref()
            .is_none_or(|it| it.partitions != partitions)
        {
            let deadline_ms = turn.now_ms + self.interval_ms();
            let deadline_ms = self
                .handover
                .as_ref()
                .map_or(deadline_ms, |it| it.deadline_ms);
            let own = reading.own_of(&partitions);
            if has_hook && !own.is_empty() {
                self.revocations += 1;
                self.hub.tell(ConsumerEvent::Revoking(own));
            }
            self.handover = Some(Handover {
                partitions,
                deadline_ms,
                has_committed: false,
            });
        }
        let Some(handover) = self.handover.as_mut().filter(|_| is_held) else {
            self.handover = None;
            return true;
        };
        turn.is_due(turn.now_ms + HOLDING_MS);
        if handover.partitions.is_empty() || turn.is_due(handover.deadline_ms) {
            return true;
        }
        let is_done = if has_hook && self.revocations > 0 {
            self.hub.released.load(Acquire) >= self.revocations
        } else {
            reading.are_settled(&handover.partitions)
        };
        if !is_done || reading.call.is_some() || self.committing.is_some() {
            return false;
        }
        if !std::mem::replace(&mut handover.has_committed, true) {
            // Without this commit, the next member reads some records again.
            self.commit_settled(reading, turn.now_ms + LAST_COMMIT_MS, turn);
        }
        self.committing.is_none()
    }

    fn remove(
        &mut self,
        reading: &mut Reading,
        partitions: &[TopicPartition],
        event: fn(Vec<TopicPartition>) -> ConsumerEvent,
    ) {
        let own = reading.own_of(partitions);
        if !reading.are_settled(&own) {
            reading.has_lost_records |= self.hub.options.is_manual();
            reading.lost_at_poll = Some(self.hub.polls.load(Relaxed));
        }
        reading.remove(&own);
        self.handover = None;
        refuse_call(reading);
        if !own.is_empty() {
            self.hub.tell(event(own));
        }
    }

    /// Gives all partitions up, so that others take over.
    fn drop_out(&mut self, reading: &mut Reading, presence: Presence) {
        let partitions = reading.own();
        let mut turn = self.hub.network.turn();
        reading.hold_only(&partitions, true);
        if self.committing.is_none() {
            // The others read these records again if this fails.
            self.commit_settled(reading, turn.now_ms + LAST_COMMIT_MS, &mut turn);
        }
        self.remove(reading, &partitions, ConsumerEvent::Lost);
        self.presence = presence;
    }

    /// Makes it a new member, which has not joined.
    fn renew(&mut self, reading: &mut Reading) {
        self.take_commit_end(reading);
        if let Some((_, Some(reply))) = self.committing.take() {
            let _ = reply.send(Err(fenced()));
        }
        let mut config = self.session.member.config().clone();
        config.subscription = self
            .session
            .subscription
            .take()
            .unwrap_or(config.subscription);
        let member = Member::new(config, self.hub.network.transport.random());
        self.session = session(&self.hub, member.expect("its subscription was checked"));
    }

    fn commit_if_due(&mut self, reading: &mut Reading, turn: &mut Turn) {
        if let Some(call) = reading.call.take() {
            self.commit(call.positions, Some(call.reply), call.deadline_ms, turn);
        } else if let Some(interval) = self.hub.options.commit_every
            && turn.is_due(self.commit_ms)
        {
            self.commit_ms = turn.now_ms.saturating_add(millis(interval).max(1));
            let deadline_ms = self
                .hub
                .network
                .deadline_ms()
                .min(turn.now_ms + LAST_COMMIT_MS);
            self.commit_settled(reading, deadline_ms, turn);
        }
    }

    /// Commits what the application has finished, unless it commits itself.
    fn commit_settled(&mut self, reading: &Reading, deadline_ms: u64, turn: &mut Turn) {
        if !self.hub.options.is_manual() {
            let mut positions = reading.positions(ReadCursor::settled);
            positions
                .places
                .retain(|it, (_, at)| !reading.partitions[it].has_committed(at));
            self.commit(positions, None, deadline_ms, turn);
        }
    }

    fn commit(
        &mut self,
        positions: TakenPositions,
        reply: Option<CommitReply>,
        deadline_ms: u64,
        turn: &mut Turn,
    ) {
        if !positions.places.is_empty() {
            self.session
                .commits
                .push(positions.bookmarks(), deadline_ms, true);
            self.committing = Some((positions, reply));
            turn.again();
        } else if let Some(reply) = reply {
            let _ = reply.send(Ok(()));
        }
    }

    fn take_commit_end(&mut self, reading: &mut Reading) {
        let Some((_, outcome)) = self.session.commits.ended.pop_front() else {
            return;
        };
        let (positions, reply) = self.committing.take().expect("each commit was noted");
        match &outcome {
            Ok(()) => reading.note_commit(&positions, self.hub.options.is_manual()),
            Err(error) => {
                tracing::warn!(group = self.session.member.group(), %error, "a commit has failed");
            }
        }
        match (reply, outcome) {
            (Some(reply), outcome) => drop(reply.send(outcome)),
            (None, Err(error @ ClientError::Group(GroupError::Refused(_))))
                if reading.closing.is_none() =>
            {
                self.hub.report(error);
            }
            (None, outcome) => self.last_failure = outcome.err(),
        }
    }

    /// Commits for the last time, and leaves. Call it in place of each step, until it has the
    /// result.
    pub(super) fn close(
        &mut self,
        reading: &mut Reading,
        deadline_ms: u64,
        turn: &mut Turn,
    ) -> Option<Result<(), ClientError>> {
        if self.presence == Presence::In {
            self.session.step(&mut reading.router, turn);
            self.take_commit_end(reading);
            if self.committing.is_some() && !turn.is_due(deadline_ms) {
                return None;
            }
            (self.presence, self.last_failure) = (Presence::Leaving(deadline_ms), None);
            if self.committing.is_none() {
                self.commit_settled(reading, deadline_ms, turn);
            }
        }
        let left = self.session.leave(&mut reading.router, deadline_ms, turn);
        self.take_commit_end(reading);
        left.map(|left| self.last_failure.take().map_or(left, Err))
    }
}

fn session(hub: &ConsumerHub, member: Member) -> GroupSession {
    let member = member.with_instance_id(hub.options.instance_id.clone());
    let mut session = GroupSession::new(&hub.network, member);
    session.failure_pause_ms = FAILURE_PAUSE_MS;
    session
}

/// Positions that were taken before a partition went must not be committed.
fn refuse_call(reading: &mut Reading) {
    if let Some(call) = reading.call.take() {
        let outcome = if call.positions.places.is_empty() {
            Ok(())
        } else {
            Err(fenced())
        };
        // The caller may have gone.
        let _ = call.reply.send(outcome);
    }
}
