//! How a member joins a share group, and learns its partitions.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::messages::ShareGroupHeartbeatRequest;

use super::AsyncClient;
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::router::{CoordinatorOf, Router};
use crate::share::session::PartitionKey;

/// The time to the next heartbeat after an error, or while the member has no partitions.
const SOON_MS: u64 = 250;
const LEAVING_EPOCH: i32 = -1;

#[derive(Debug)]
pub(super) struct ShareMember {
    pub(super) group: String,
    pub(super) id: String,
    topics: Vec<String>,
    epoch: i32,
    pub(super) due_ms: u64,
    /// Why the last heartbeat has failed. An assignment may be lost with its answer.
    pub(super) failure: Option<String>,
    pub(super) assigned: Vec<PartitionKey>,
}

impl ShareMember {
    pub(super) fn new(group: &str, topics: &[&str], random: u128) -> Self {
        ShareMember {
            group: group.to_owned(),
            id: TopicId(random.to_be_bytes()).to_string(),
            topics: topics.iter().map(|name| (*name).to_owned()).collect(),
            epoch: 0,
            due_ms: 0,
            failure: None,
            assigned: Vec::new(),
        }
    }

    /// Fails only if another heartbeat would not help.
    pub(super) async fn heartbeat(&mut self, client: &mut AsyncClient) -> Result<(), ClientError> {
        let outcome = self.send(client).await;
        self.failure = outcome.as_ref().err().map(ToString::to_string);
        let interval_ms = match outcome {
            Ok(_) if self.assigned.is_empty() => SOON_MS,
            Ok(interval_ms) => interval_ms,
            Err(error)
                if matches!(
                    error.code(),
                    Some(
                        ErrorCode::UnknownMemberId
                            | ErrorCode::FencedMemberEpoch
                            | ErrorCode::GroupIdNotFound
                    )
                ) && self.epoch > 0 =>
            {
                self.epoch = 0;
                self.assigned.clear();
                0
            }
            Err(error) if is_passing(&error) => {
                client.router.suspect();
                SOON_MS
            }
            Err(error) => return Err(error),
        };
        self.due_ms = client.now_ms() + interval_ms;
        Ok(())
    }

    async fn send(&mut self, client: &mut AsyncClient) -> Result<u64, ClientError> {
        let coordinator = client
            .find_coordinator(CoordinatorOf::Group, &self.group)
            .await?;
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone().into(),
            member_id: self.id.clone().into(),
            member_epoch: self.epoch,
            rack_id: None,
            subscribed_topic_names: (self.epoch == 0 || self.failure.is_some())
                .then(|| self.topics.iter().map(|name| name.clone().into()).collect()),
        };
        let reply = client.call(Some(coordinator), &request).await?;
        let answer = reply.read()?;
        ClientError::check(
            format!("group {}", self.group),
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        self.epoch = answer.member_epoch;
        if let Some(assignment) = &answer.assignment {
            self.assigned.clear();
            for topic in &assignment.topic_partitions {
                self.assigned
                    .extend(topic.partitions.iter().map(|index| (topic.topic_id, index)));
            }
        }
        Ok(u64::try_from(answer.heartbeat_interval_ms).unwrap_or(SOON_MS))
    }

    pub(super) async fn leave(&mut self, client: &mut AsyncClient) -> Result<(), ClientError> {
        if std::mem::replace(&mut self.epoch, LEAVING_EPOCH) == 0 {
            return Ok(());
        }
        match patiently!(client, |client| self.send(client).await) {
            Err(error) if error.code() != Some(ErrorCode::UnknownMemberId) => Err(error),
            _ => Ok(()),
        }
    }

    /// `None` until the topic's id is known.
    pub(super) fn name(
        &self,
        router: &Router,
        (id, index): PartitionKey,
    ) -> Option<TopicPartition> {
        let topic = self
            .topics
            .iter()
            .filter_map(|name| router.topic(name))
            .find(|topic| topic.id == id)?;
        Some(TopicPartition::new(topic.name.clone(), index))
    }

    /// The assigned partitions that have leaders.
    pub(super) async fn by_leader(
        &self,
        client: &mut AsyncClient,
    ) -> Result<BTreeMap<BrokerId, BTreeSet<PartitionKey>>, ClientError> {
        let leader = |router: &Router, key: &PartitionKey| router.leader(&self.name(router, *key)?);
        if self
            .assigned
            .iter()
            .any(|key| leader(&client.router, key).is_none())
        {
            client.router.suspect();
        }
        if client.router.refresh_due(client.now_ms()) {
            let names: Vec<&str> = self.topics.iter().map(String::as_str).collect();
            match client.refresh(Some(&names)).await {
                Err(error) if !is_passing(&error) => return Err(error),
                _ => {}
            }
        }
        let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for key in &self.assigned {
            if let Some(broker) = leader(&client.router, key) {
                all.entry(broker).or_default().insert(*key);
            }
        }
        Ok(all)
    }
}

/// Whether a later poll may succeed, perhaps with another broker or a new session.
pub(super) fn is_passing(error: &ClientError) -> bool {
    error.may_pass()
        || matches!(error, ClientError::GaveUp(_))
        || error
            .code()
            .is_some_and(|code| code.is_retriable() || code == ErrorCode::FencedStateEpoch)
}
