//! A member of a group with a connection of its own to the coordinator.
//!
//! The coordinator answers a request to join once all members have joined. On a shared connection
//! fetches would wait behind it.

use std::time::Duration;

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest,
};

use super::AsyncClient;
use super::fencing::SILENCE_MS;
use super::link::Link;
use crate::error::ClientError;
use crate::member::{Farewell, GroupRequest, Member, MemberRequest};
use crate::router::CoordinatorOf;

/// How long a poll waits for an answer that comes at once in a sound cluster.
const ANSWER_WAIT_MS: u64 = 50;
/// How much longer than the rebalance timeout an answer to a request to join may take.
const JOIN_EXTRA_MS: u64 = 5_000;

/// A request that was sent.
#[derive(Debug)]
struct SentRequest {
    request: GroupRequest,
    correlation_id: i32,
    sent_ms: u64,
    /// When to ask whether the coordinator is still in the cluster.
    doubted_ms: u64,
}

/// A member, and what it has asked the coordinator.
#[derive(Debug)]
pub(crate) struct LinkedMember {
    pub(crate) member: Member,
    link: Option<(BrokerId, Link)>,
    asked: Option<SentRequest>,
}

impl LinkedMember {
    pub(crate) fn new(member: Member) -> Self {
        LinkedMember {
            member,
            link: None,
            asked: None,
        }
    }

    /// Sends a request of the member.
    pub(crate) async fn ask(
        &mut self,
        client: &mut AsyncClient,
        request: GroupRequest,
    ) -> Result<(), ClientError> {
        let link = self.link(client).await?;
        let sent = match &request {
            GroupRequest::ConsumerHeartbeat(request) => link.send(request, &[]).await,
            GroupRequest::Join(request) => link.send(request, &[]).await,
            GroupRequest::Sync(request) => link.send(request, &[]).await,
            GroupRequest::Heartbeat(request) => link.send(request, &[]).await,
        };
        self.asked = Some(SentRequest {
            correlation_id: sent?,
            sent_ms: client.now_ms(),
            doubted_ms: client.now_ms() + SILENCE_MS,
            request,
        });
        Ok(())
    }

    async fn link(&mut self, client: &mut AsyncClient) -> Result<&mut Link, ClientError> {
        if self.link.is_none() {
            let coordinator = client
                .find_coordinator(CoordinatorOf::Group, self.member.group())
                .await?;
            let timeout_ms = self.member.config().rebalance_timeout_ms;
            let timeout_ms = u64::try_from(timeout_ms).unwrap_or(0) + JOIN_EXTRA_MS;
            self.link = Some((
                coordinator,
                client.open_link(coordinator, timeout_ms).await?,
            ));
        }
        Ok(&mut self.link.as_mut().expect("connected above").1)
    }

    /// Gives the member the metadata of these topics, or of all.
    pub(crate) async fn look_up(
        &mut self,
        client: &mut AsyncClient,
        topics: Option<Vec<String>>,
    ) -> Result<(), ClientError> {
        let names = topics.as_ref().map(|it| it.iter().map(String::as_str));
        let names: Option<Vec<&str>> = names.map(Iterator::collect);
        let view = client.refresh(names.as_deref()).await?;
        self.member.learn(view.topics.iter(), client.now_ms());
        Ok(())
    }

    /// Takes the answer to the last request. Returns whether none is awaited any more. `is_idle`:
    /// the caller has nothing else to do meanwhile.
    pub(crate) async fn take_answer(
        &mut self,
        client: &mut AsyncClient,
        is_idle: bool,
    ) -> Result<bool, ClientError> {
        if self.take_arrived(client, is_idle).await? {
            return Ok(true);
        }
        let (Some((coordinator, _)), Some(asked)) = (&self.link, &mut self.asked) else {
            return Ok(true);
        };
        let now_ms = client.now_ms();
        let waited_ms = now_ms - asked.sent_ms;
        let mut is_late = !asked.request.waits_for_others()
            && waited_ms > client.config.connection.request_timeout_ms;
        if !is_late && now_ms >= asked.doubted_ms {
            // A rebalance may take minutes, and all its members wait.
            asked.doubted_ms = now_ms + SILENCE_MS.max(waited_ms / 4);
            is_late = client.has_left(*coordinator).await;
        }
        if is_late {
            return Err(super::TransportError::TimedOut.into());
        }
        Ok(false)
    }

    async fn take_arrived(
        &mut self,
        client: &AsyncClient,
        is_idle: bool,
    ) -> Result<bool, ClientError> {
        let Some(asked) = &self.asked else {
            return Ok(true);
        };
        let wait = Duration::from_millis(match (is_idle, asked.request.waits_for_others()) {
            (true, _) => ANSWER_WAIT_MS,
            (false, true) => 0,
            (false, false) => (asked.sent_ms + ANSWER_WAIT_MS).saturating_sub(client.now_ms()),
        });
        match &asked.request {
            GroupRequest::ConsumerHeartbeat(_) => {
                self.report::<ConsumerGroupHeartbeatRequest<'_>>(client, wait)
                    .await
            }
            GroupRequest::Join(_) => self.report::<JoinGroupRequest<'_>>(client, wait).await,
            GroupRequest::Sync(_) => self.report::<SyncGroupRequest<'_>>(client, wait).await,
            GroupRequest::Heartbeat(_) => self.report::<HeartbeatRequest<'_>>(client, wait).await,
        }
    }

    async fn report<R: MemberRequest>(
        &mut self,
        client: &AsyncClient,
        wait: Duration,
    ) -> Result<bool, ClientError> {
        let (Some((_, link)), Some(asked)) = (&mut self.link, &self.asked) else {
            return Ok(true);
        };
        let Some(reply) = link.wait_within::<R>(asked.correlation_id, wait).await? else {
            return Ok(false);
        };
        self.asked = None;
        self.member.answered::<R>(&reply.read()?, client.now_ms())?;
        Ok(true)
    }

    /// Takes the member out of the group. It uses a shared connection, because a request to join
    /// may still be unanswered on its own one.
    pub(crate) async fn leave(&self, client: &mut AsyncClient) -> Result<(), ClientError> {
        let Some(farewell) = self.member.farewell() else {
            return Ok(());
        };
        let group = self.member.group();
        let coordinator = client.find_coordinator(CoordinatorOf::Group, group).await?;
        let code = match &farewell {
            Farewell::Consumer(farewell) => {
                client
                    .call(Some(coordinator), farewell)
                    .await?
                    .read()?
                    .error_code
            }
            Farewell::Classic(farewell) => {
                client
                    .call(Some(coordinator), farewell)
                    .await?
                    .read()?
                    .error_code
            }
        };
        ClientError::check(group, code, None)
    }

    /// Forgets the coordinator after an error. The member asks again later.
    pub(crate) fn disconnect(&mut self, client: &mut AsyncClient) {
        self.link = None;
        self.asked = None;
        self.member.lost(client.now_ms());
        client.router.suspect();
    }
}
