//! Keeps a [`Member`] in its group: heartbeats, first offsets, commits and the farewell.
//!
//! A step never changes the member's partitions. The owner takes each change when it is ready for
//! it, and heartbeats go on meanwhile.

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    SyncGroupRequest,
};

pub(crate) use super::commits::Bookmarks;
use super::commits::CommitQueue;
use super::placer::Placer;
use super::queries::{CoordinatorLines, Lookout};
use super::{Line, Network, RETRY_MS, Turn};
use crate::connection::Answer;
use crate::error::ClientError;
use crate::member::{
    Farewell, GroupError, GroupRequest, Member, MemberRequest, Step, Subscription,
};
use crate::partition::TopicPartition;
use crate::reaction::{Reaction, reaction};
use crate::request::Reply;
use crate::router::{CoordinatorOf, Router};

/// The last version of `OffsetFetch` that asks for one group.
pub(crate) const FETCH_ONE_LAST: i16 = 7;
/// The first version of `LeaveGroup` that has a list of members.
const LEAVE_AS_LIST_FIRST: i16 = 3;
/// Kafka 3 lists version 0 of `ConsumerGroupHeartbeat` also while that preview is turned off.
const CONSUMER_PROTOCOL_FIRST: i16 = 1;
/// How much longer than the rebalance timeout an answer to a request to join may take.
const JOIN_EXTRA_MS: u64 = 5_000;
/// A member that cannot say farewell is removed when its session ends.
const FAREWELL_FAILURES_MAX: u32 = 3;

// The places of the lines. A request to join may wait for minutes, so it has its own.
const HEARTBEATS: usize = 0;
const COMMITS: usize = 1;
const OFFSETS: usize = 2;
const FAREWELL: usize = 3;

#[derive(Debug)]
pub(crate) struct GroupSession {
    network: Network,
    pub(crate) member: Member,
    coordinator: CoordinatorLines<4>,
    lookout: Lookout,
    pub(crate) commits: CommitQueue,
    pub(crate) placer: Placer,
    /// The member takes it once no answer is awaited.
    pub(crate) subscription: Option<Subscription>,
    /// An error that no retry mends. The owner takes it.
    pub(crate) failure: Option<ClientError>,
    /// Why the last request has failed.
    pub(crate) trouble: Option<String>,
    /// The pause after a `failure`.
    pub(crate) failure_pause_ms: u64,
    paused_until_ms: u64,
    /// The heartbeat under way does not have the last change.
    must_report: bool,
    farewell_failures: u32,
}

impl GroupSession {
    pub(crate) fn new(network: &Network, member: Member) -> GroupSession {
        GroupSession {
            network: network.clone(),
            coordinator: CoordinatorLines::new(network, CoordinatorOf::Group, member.group()),
            member,
            lookout: Lookout::new(network),
            commits: CommitQueue::new(network),
            placer: Placer::new(network),
            subscription: None,
            failure: None,
            trouble: None,
            failure_pause_ms: RETRY_MS,
            paused_until_ms: 0,
            must_report: false,
            farewell_failures: 0,
        }
    }

    pub(crate) fn lines(&mut self) -> impl Iterator<Item = &mut Line> {
        let looks = self
            .lookout
            .any
            .lines
            .iter_mut()
            .chain(&mut self.placer.lookout.any.lines);
        self.coordinator
            .all()
            .chain(looks)
            .chain(&mut self.commits.lookout.any.lines)
    }

    /// Whether a broker should have answered by now.
    pub(crate) fn is_silent(&mut self, turn: &mut Turn) -> bool {
        let is_joining = self.member.is_joining();
        self.lines()
            .skip(is_joining.into())
            .any(|line| line.is_silent(turn))
    }

    /// Returns whether the coordinator has answered the member.
    pub(crate) fn step(&mut self, router: &mut Router, turn: &mut Turn) -> bool {
        if let Err(error) = self.coordinator.step(turn) {
            if let ClientError::Refused { refusal, .. } = &error
                && !is_passing(&error)
            {
                self.commits.refuse(refusal);
            }
            self.note(error, turn);
        }
        self.member.forget_replaced(router);
        let has_heard = self.step_member(router, turn).unwrap_or_else(|error| {
            self.member.lost(turn.now_ms);
            self.paused_until_ms = self.note(error, turn);
            false
        });
        let line = &mut self.coordinator.lines[COMMITS];
        if let Err(error) = self
            .commits
            .take_answers(line, &mut self.member, turn.now_ms)
        {
            self.note(error, turn);
        }
        if !self.member.has_joined() {
            self.commits.fence();
        }
        self.commits.expire(self.trouble.as_deref(), turn);
        self.commits.look_at_doubted(router, turn);
        while let Some(place) = self.commits.next(&self.member, turn)
            && let Some(line) = self.coordinator.ready(COMMITS, turn)
        {
            self.commits.send(place, line, (&self.member, router), turn);
        }
        has_heard
    }

    /// Returns when to try again.
    fn note(&mut self, error: ClientError, turn: &mut Turn) -> u64 {
        tracing::debug!(group = self.member.group(), %error, "a request to the coordinator has failed");
        (self.trouble, self.coordinator.is_lost) = (Some(error.to_string()), true);
        let pause_ms = if is_passing(&error) {
            RETRY_MS
        } else {
            self.failure = Some(error);
            self.failure_pause_ms
        };
        self.coordinator
            .pause_until(turn.now_ms + pause_ms / 2, turn);
        turn.now_ms + pause_ms
    }

    fn step_member(&mut self, router: &mut Router, turn: &mut Turn) -> Result<bool, ClientError> {
        let line = &mut self.coordinator.lines[HEARTBEATS];
        if let Some(answer) = line.take() {
            self.report(answer?, turn.now_ms)?;
            if std::mem::take(&mut self.must_report) {
                self.member.hurry();
            }
            (self.trouble, self.commits.awaits_heartbeat) = (None, false);
            turn.again();
            return Ok(true);
        }
        if line.is_asking() || !turn.is_due(self.paused_until_ms) {
            return Ok(false);
        }
        if let Some(subscription) = self.subscription.take() {
            self.lookout.any.reset();
            self.member.subscribe(subscription)?;
            turn.again();
            return Ok(false);
        }
        match self.member.next_request(turn.now_ms) {
            Step::Ask(request) => self.ask(&request, turn)?,
            Step::LookUp(topics) => {
                let names = topics
                    .as_ref()
                    .map(|it| it.iter().map(String::as_str).collect::<Vec<_>>());
                if let Some(news) = self
                    .lookout
                    .look(router, turn, names.as_deref())
                    .transpose()?
                {
                    self.member.learn(
                        news.found.iter().filter_map(|it| router.topic(it)),
                        turn.now_ms,
                    );
                }
            }
            Step::Wait(due_ms) => _ = turn.is_due(due_ms),
            Step::Revoke(_) | Step::Lose(_) | Step::Assign(_) => unreachable!("these are changes"),
        }
        Ok(false)
    }

    fn ask(&mut self, request: &GroupRequest, turn: &mut Turn) -> Result<(), ClientError> {
        let Some(line) = self.coordinator.ready(HEARTBEATS, turn) else {
            return Ok(());
        };
        if matches!(request, GroupRequest::ConsumerHeartbeat(_))
            && !line.serves(ApiKey::ConsumerGroupHeartbeat, CONSUMER_PROTOCOL_FIRST)
            && self.member.become_classic()?
        {
            turn.again();
            return Ok(());
        }
        line.timeout_ms =
            u64::try_from(self.member.config().rebalance_timeout_ms).unwrap_or(0) + JOIN_EXTRA_MS;
        if !request.waits_for_others() {
            line.timeout_ms = line
                .timeout_ms
                .min(self.network.config.connection.request_timeout_ms);
        }
        self.member.asked(turn.now_ms);
        match request {
            GroupRequest::ConsumerHeartbeat(request) => line.send(request, i16::MAX, turn),
            GroupRequest::Join(request) => line.send(request, i16::MAX, turn),
            GroupRequest::Sync(request) => line.send(request, i16::MAX, turn),
            GroupRequest::Heartbeat(request) => line.send(request, i16::MAX, turn),
        }
        Ok(())
    }

    fn report(&mut self, answer: Answer, now_ms: u64) -> Result<(), ClientError> {
        fn of<R: MemberRequest>(
            member: &mut Member,
            answer: Answer,
            now_ms: u64,
        ) -> Result<(), ClientError> {
            Ok(member.answered::<R>(&Reply::<R>::new(answer).read()?, now_ms)?)
        }
        let report = match ApiKey::from_i16(answer.request.api_key) {
            Some(ApiKey::JoinGroup) => of::<JoinGroupRequest<'_>>,
            Some(ApiKey::SyncGroup) => of::<SyncGroupRequest<'_>>,
            Some(ApiKey::Heartbeat) => of::<HeartbeatRequest<'_>>,
            _ => of::<ConsumerGroupHeartbeatRequest<'_>>,
        };
        report(&mut self.member, answer, now_ms)
    }

    /// Whether [`GroupSession::take_change`] has something.
    pub(crate) fn has_change(&self) -> bool {
        // An answer that is under way would put off the heartbeat that reports the change.
        !self.coordinator.lines[HEARTBEATS].is_asking() && self.member.has_change()
    }

    /// Whether the owner has something to take besides the ends of commits.
    pub(crate) fn has_news(&self) -> bool {
        self.failure.is_some() || !self.placer.placed.is_empty() || self.has_change()
    }

    /// The next change of its partitions. Commits that have not ended fail with a revocation.
    pub(crate) fn take_change(&mut self) -> Option<Step> {
        let change = self.has_change().then(|| self.member.take_change())??;
        match &change {
            Step::Assign(partitions) => self.placer.unplaced.extend(partitions.iter().cloned()),
            Step::Revoke(partitions) | Step::Lose(partitions) => self.give_up(partitions),
            Step::Ask(_) | Step::LookUp(_) | Step::Wait(_) => {}
        }
        // An answer from before the change may lack the last commit of another member.
        (self.placer.topics, self.placer.paused_until_ms) = (None, 0);
        self.placer.lookout.any.reset();
        self.coordinator.lines[OFFSETS].reset();
        Some(change)
    }

    /// The owner has stopped reading these partitions, whatever the group has said meanwhile.
    pub(crate) fn give_up(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.placer.unplaced.remove(partition);
        }
        self.member.give_up(partitions);
        self.commits.fence();
        self.must_report = self.coordinator.lines[HEARTBEATS].is_asking();
    }

    /// Works for the [`Placer`].
    pub(crate) fn place(&mut self, router: &mut Router, turn: &mut Turn) {
        if let Err(error) = self.try_place(router, turn) {
            self.placer.topics = None;
            self.placer.paused_until_ms = self.note(error, turn);
        }
    }

    fn try_place(&mut self, router: &mut Router, turn: &mut Turn) -> Result<(), ClientError> {
        let line = &mut self.coordinator.lines[OFFSETS];
        if let Some(answer) = line.take() {
            line.reset();
            self.placer
                .take(&Reply::new(answer?), self.member.group(), turn.now_ms)?;
        }
        if !line.is_asking()
            && self.placer.look(router, turn)?
            && let Some(line) = self.coordinator.ready(OFFSETS, turn)
        {
            self.placer.ask(line, self.member.group(), turn);
        }
        Ok(())
    }

    /// Ends the commits, and takes the member out of its group. Call it in place of each step,
    /// until it has the result.
    pub(crate) fn leave(
        &mut self,
        router: &mut Router,
        deadline_ms: u64,
        turn: &mut Turn,
    ) -> Option<Result<(), ClientError>> {
        turn.stall_until(deadline_ms);
        let is_late = turn.is_due(deadline_ms);
        // Only the answer to its first heartbeat shows whether the group knows the member.
        let is_entering =
            self.member.farewell().is_none() && self.coordinator.lines[HEARTBEATS].is_asking();
        if !is_late && (self.commits.is_pending() || is_entering && !self.member.is_classic()) {
            self.step(router, turn);
            if !self.commits.ended.is_empty() {
                turn.again();
            }
            return None;
        }
        self.commits.abandon(self.trouble.as_deref());
        let Some(farewell) = self.member.farewell() else {
            return Some(Ok(()));
        };
        let is_last = is_late || self.farewell_failures == FAREWELL_FAILURES_MAX;
        match self.say_farewell(&farewell, turn) {
            Ok(true) => Some(Ok(())),
            Err(error) if is_last || !is_passing(&error) => Some(Err(error)),
            Err(error) => {
                self.farewell_failures += 1;
                self.note(error, turn);
                None
            }
            Ok(false) => is_late.then(|| {
                let why = "the coordinator does not answer; others take over when this member's session ends";
                Err(ClientError::refused(self.member.group(), ErrorCode::RequestTimedOut, why))
            }),
        }
    }

    /// Returns whether the coordinator has taken it.
    fn say_farewell(&mut self, farewell: &Farewell, turn: &mut Turn) -> Result<bool, ClientError> {
        self.coordinator.lines[COMMITS].reset();
        self.coordinator.step(turn)?;
        let Some(answer) = self.coordinator.lines[FAREWELL].take().transpose()? else {
            if !self.coordinator.lines[FAREWELL].is_asking()
                && let Some(line) = self.coordinator.ready(FAREWELL, turn)
            {
                match farewell {
                    Farewell::Consumer(request) => line.send(request, i16::MAX, turn),
                    Farewell::Classic(request)
                        if line.serves(ApiKey::LeaveGroup, LEAVE_AS_LIST_FIRST) =>
                    {
                        line.send(request, i16::MAX, turn);
                    }
                    Farewell::Classic(request) => {
                        let member = request.members.iter().next().unwrap_or_default();
                        let alone = LeaveGroupRequest {
                            group_id: request.group_id.clone(),
                            member_id: member.member_id,
                            ..Default::default()
                        };
                        line.send(&alone, i16::MAX, turn);
                    }
                }
            }
            return Ok(false);
        };
        let code = match farewell {
            Farewell::Consumer(_) => {
                Reply::<ConsumerGroupHeartbeatRequest<'_>>::new(answer)
                    .read()?
                    .error_code
            }
            Farewell::Classic(_) => {
                Reply::<LeaveGroupRequest<'_>>::new(answer)
                    .read()?
                    .error_code
            }
        };
        // The member is out already, for example by an attempt whose answer was lost.
        if code != ErrorCode::UnknownMemberId.code() {
            ClientError::check(self.member.group(), code, None)?;
        }
        Ok(true)
    }
}

/// Whether the group may be well again soon, perhaps with another coordinator.
fn is_passing(error: &ClientError) -> bool {
    match error {
        ClientError::Transport(_)
        | ClientError::GaveUp(_)
        | ClientError::Group(GroupError::Retriable(_)) => true,
        ClientError::Refused { refusal, .. } => reaction(refusal.code) != Reaction::GiveUp,
        _ => false,
    }
}
