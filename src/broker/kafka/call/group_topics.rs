//! The topics inside the requests and answers of groups: offsets, subscriptions and assignments.
//!
//! A coordinator looks topics up without knowing the connection. So denied topics are taken out of
//! a request before it gets there, and out of the answer. That includes the topics that a pattern
//! matched.

use streambus_broker_coordinators::requests::GroupRequest;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::consumer_group_describe_response::DescribedGroup;
use streambus_proto::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use streambus_proto::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use streambus_proto::messages::offset_fetch_response::{
    OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use streambus_proto::messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use streambus_proto::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use streambus_proto::messages::{
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, TxnOffsetCommitRequest,
};
use streambus_rules::groups::{Answer, topics_of_topology};

use super::Call;
use crate::access::Operation::{self, Describe, Read};
use crate::access::ResourceName::Topic;
use crate::host::Host;

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

/// Asks about the allowed topics of a request that changes offsets, and refuses the others.
macro_rules! change_offsets {
    ($call:ident, $ask:ident, $asked:ident, $api:ident, $request:ident, $topic:ident, $partition:ident $(, $id:ident)?) => {{
        let (allowed, denied): (Vec<_>, Vec<_>) = $asked.topics.iter().partition(|topic| {
            let id = [$(topic.$id,)? TopicId::ZERO][0];
            $call.allows_topic(Read, &topic.name, id)
        });
        let topics = allowed.into();
        #[allow(clippy::needless_update, reason = "not for all three requests")]
        let allowed = $request { topics, ..$asked.clone() };
        let mut answer = $ask(GroupRequest::$api(&allowed)).await?;
        if let Answer::$api(response) = &mut answer {
            let refused = denied.into_iter().map(|topic| $topic {
                partitions: { topic.partitions.iter() }
                    .map(|one| $partition {
                        partition_index: one.partition_index,
                        error_code: DENIED.into(),
                    })
                    .collect(),
                name: topic.name.into_owned().into(),
                $($id: topic.$id,)?
            });
            response.topics = response.topics.iter().chain(refused).collect();
        }
        Ok(answer)
    }};
}

impl<H: Host> Call<H> {
    /// Passes a request to `ask`, as far as the connection may use its topics.
    pub(super) async fn ask_about_allowed_topics(
        &self,
        request: GroupRequest<'_>,
        ask: impl AsyncFn(GroupRequest<'_>) -> Result<Answer, ErrorCode>,
    ) -> Result<Answer, ErrorCode> {
        match request {
            GroupRequest::OffsetCommit(asked) => change_offsets!(
                self,
                ask,
                asked,
                OffsetCommit,
                OffsetCommitRequest,
                OffsetCommitResponseTopic,
                OffsetCommitResponsePartition,
                topic_id
            ),
            GroupRequest::TxnOffsetCommit(asked) => change_offsets!(
                self,
                ask,
                asked,
                TxnOffsetCommit,
                TxnOffsetCommitRequest,
                TxnOffsetCommitResponseTopic,
                TxnOffsetCommitResponsePartition,
                topic_id
            ),
            GroupRequest::OffsetDelete(asked) => change_offsets!(
                self,
                ask,
                asked,
                OffsetDelete,
                OffsetDeleteRequest,
                OffsetDeleteResponseTopic,
                OffsetDeleteResponsePartition
            ),
            GroupRequest::OffsetFetch(asked) => Ok(self.hide_offsets(asked, ask(request).await?)),
            GroupRequest::ConsumerGroupHeartbeat(asked) => {
                for name in asked.subscribed_topic_names.iter().flatten() {
                    self.authorize(Describe, Topic(&name))?;
                }
                Ok(self.hide_assigned(ask(request).await?))
            }
            GroupRequest::ConsumerGroupDescribe(_) => match ask(request).await? {
                Answer::ConsumerDescribed(group) if !self.may_see_topics_of(&group) => Err(DENIED),
                answer => Ok(answer),
            },
            GroupRequest::StreamsGroupHeartbeat(asked) => {
                for name in asked.topology.iter().flat_map(topics_of_topology) {
                    self.authorize(Describe, Topic(&name))?;
                }
                ask(request).await
            }
            GroupRequest::StreamsGroupDescribe(_) => match ask(request).await? {
                Answer::StreamsDescribed(group) if !self.may_see_topology_of(&group) => Err(DENIED),
                answer => Ok(answer),
            },
            GroupRequest::ShareGroupHeartbeat(_)
            | GroupRequest::ShareGroupDescribe(_)
            | GroupRequest::ExportShareProgress(_)
            | GroupRequest::ImportShareProgress(_)
            | GroupRequest::DeleteShareGroupOffsets(_)
            | GroupRequest::SyncShareProgress(_) => {
                Box::pin(self.ask_about_shared_topics(request, ask)).await
            }
            // Members of classic groups learn of topics from `Metadata`, and assign them.
            GroupRequest::JoinGroup(_)
            | GroupRequest::SyncGroup(_)
            | GroupRequest::Heartbeat(_)
            | GroupRequest::LeaveGroup(_)
            | GroupRequest::DescribeGroups(_)
            | GroupRequest::DeleteGroups(_) => ask(request).await,
        }
    }

    /// Whether the connection may use a topic that a message names by id, or else by name. The
    /// coordinator refuses an id that no topic has.
    fn allows_topic(&self, operation: Operation, name: &str, id: TopicId) -> bool {
        if id == TopicId::ZERO {
            return self.authorize(operation, Topic(name)).is_ok();
        }
        self.resolve(operation, id).err() != Some(DENIED)
    }

    /// Refuses the denied topics that a request named. Leaves them out if it asked for all.
    fn hide_offsets(&self, asked: &OffsetFetchRequest<'_>, mut answer: Answer) -> Answer {
        let Answer::OffsetFetch(group) = &mut answer else {
            return answer;
        };
        let names_topics = asked.groups.iter().any(|group| group.topics.is_some());
        let refused = |one: OffsetFetchResponsePartitions<'_>| OffsetFetchResponsePartitions {
            partition_index: one.partition_index,
            committed_offset: -1,
            committed_leader_epoch: -1,
            metadata: Some("".into()),
            error_code: DENIED.into(),
        };
        let topics = group.topics.iter().filter_map(|topic| {
            if self.allows_topic(Describe, &topic.name, topic.topic_id) {
                return Some(topic);
            }
            let partitions = topic.partitions.iter().map(refused).collect();
            names_topics.then_some(OffsetFetchResponseTopics {
                partitions,
                ..topic
            })
        });
        group.topics = topics.collect();
        answer
    }

    /// Leaves the denied topics out of a member's assignment.
    fn hide_assigned(&self, mut answer: Answer) -> Answer {
        if let Answer::ConsumerHeartbeat(response) = &mut answer
            && let Some(assignment) = &mut response.assignment
        {
            let topics = assignment.topic_partitions.iter();
            let seen = topics.filter(|topic| self.allows_topic(Describe, "", topic.topic_id));
            assignment.topic_partitions = seen.collect();
        }
        answer
    }

    fn may_see_topology_of(&self, group: &DescribedStreamsGroup<'_>) -> bool {
        let parts = group.topology.iter().flat_map(|it| &it.subtopologies);
        parts.flatten().all(|part| {
            let managed = part
                .repartition_source_topics
                .iter()
                .chain(&part.state_changelog_topics);
            let names = part
                .source_topics
                .iter()
                .chain(&part.repartition_sink_topics);
            names
                .chain(managed.map(|it| it.name))
                .all(|name| self.may_see(Topic(&name)))
        })
    }

    /// Whether the connection may see all topics that the members subscribe to or have.
    fn may_see_topics_of(&self, group: &DescribedGroup<'_>) -> bool {
        group.members.iter().all(|member| {
            let assigned = member.assignment.topic_partitions.iter();
            let assigned = assigned.chain(&member.target_assignment.topic_partitions);
            let mut names = assigned
                .map(|topic| topic.topic_name)
                .chain(&member.subscribed_topic_names);
            names.all(|name| self.may_see(Topic(&name)))
        })
    }
}

#[cfg(test)]
mod tests;
