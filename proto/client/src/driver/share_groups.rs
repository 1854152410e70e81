//! Share groups as administrators see them, and their progress for backups and mirrors.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use streambus_proto::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use streambus_proto::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use streambus_proto::messages::import_share_progress_request::{ImportedPartition, ImportedTopic};
use streambus_proto::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ExportShareProgressRequest, ImportShareProgressRequest,
    ShareGroupDescribeRequest,
};
use streambus_proto::share::{GROUP_TYPE, ShareProgress};

use super::groups::unanswered;
use super::leaders::by_topic;
use super::{AsyncClient, GroupDescription, GroupMember, Offsets};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::router::CoordinatorOf;

/// Where a share group stands in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharePosition {
    /// All records before this offset are done. `None` until the first fetch decides it.
    pub start: Option<Offset>,
    /// The records that are not done. `None` without a start, or if the leader does not answer.
    pub lag: Option<u64>,
}

/// The partitions of the topics of a share group.
pub type SharePositions = BTreeMap<TopicPartition, SharePosition>;

/// What a share group has done in a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareTopic {
    /// The topic's partitions when the group first subscribed. Later ones are read from the start.
    pub initial_partitions: Option<i32>,
    /// The partitions that the group has begun.
    pub partitions: BTreeMap<i32, ShareProgress>,
}

/// What a share group has done, by the name of the topic.
pub type ShareTopics = BTreeMap<String, ShareTopic>;

impl AsyncClient {
    pub(super) async fn describe_share_group(
        &mut self,
        group: &str,
        coordinator: BrokerId,
    ) -> Result<GroupDescription, ClientError> {
        let request = ShareGroupDescribeRequest {
            group_ids: vec![group.into()].into(),
            ..Default::default()
        };
        let reply = self.call(Some(coordinator), &request).await?;
        let described = reply.read()?.groups.iter().next();
        let described = described.ok_or_else(|| unanswered(group))?;
        ClientError::check(
            group,
            described.error_code,
            described.error_message.as_deref(),
        )?;
        let members = described.members.iter().map(|member| {
            let mut assignment = Vec::new();
            for topic in &member.assignment.topic_partitions {
                assignment.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|index| TopicPartition::new(&*topic.topic_name, index)),
                );
            }
            GroupMember {
                id: member.member_id.into_owned(),
                instance_id: None,
                client_id: member.client_id.into_owned(),
                host: member.client_host.into_owned(),
                assignment,
            }
        });
        Ok(GroupDescription {
            id: group.to_owned(),
            state: described.group_state.into_owned(),
            kind: GROUP_TYPE,
            assignor: described.assignor_name.into_owned(),
            coordinator,
            members: members.collect(),
        })
    }

    /// The start offsets and the lag of a share group.
    ///
    /// # Errors
    /// [`ClientError::Refused`]. A group that does not exist is no error: it has no positions.
    pub async fn share_positions(&mut self, group: &str) -> Result<SharePositions, ClientError> {
        let asked = DescribeShareGroupOffsetsRequestGroup {
            group_id: group.into(),
            topics: None,
        };
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![asked].into(),
        };
        ask_coordinator!(self, group, |client, coordinator| {
            let reply = client.call(Some(coordinator), &request).await?;
            let found = reply.read()?.groups.iter().next();
            let found = found.ok_or_else(|| unanswered(group))?;
            ClientError::check(group, found.error_code, found.error_message.as_deref())?;
            let mut positions = SharePositions::new();
            for topic in &found.topics {
                for one in &topic.partitions {
                    let name = TopicPartition::new(&*topic.topic_name, one.partition_index);
                    ClientError::check(
                        name.to_string(),
                        one.error_code,
                        one.error_message.as_deref(),
                    )?;
                    let start = (one.start_offset >= 0).then_some(Offset(one.start_offset));
                    let lag = one.lag.try_into().ok();
                    positions.insert(name, SharePosition { start, lag });
                }
            }
            Ok(positions)
        })
    }

    /// Lets a share group deliver all records from these offsets on, also those that were done. The
    /// group is made if there is none.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `NON_EMPTY_GROUP` while it has members.
    pub async fn set_share_offsets(
        &mut self,
        group: &str,
        offsets: &Offsets,
    ) -> Result<(), ClientError> {
        let request = alter_request(group, offsets);
        ask_coordinator!(self, group, |client, coordinator| {
            let reply = client.call(Some(coordinator), &request).await?;
            let answer = reply.read()?;
            ClientError::check(group, answer.error_code, answer.error_message.as_deref())?;
            for topic in &answer.responses {
                for one in &topic.partitions {
                    let name = format!("{}-{}", topic.topic_name, one.partition_index);
                    ClientError::check(name, one.error_code, one.error_message.as_deref())?;
                }
            }
            Ok(())
        })
    }

    /// Makes a share group forget these topics.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `NON_EMPTY_GROUP` while it has members.
    pub async fn delete_share_offsets(
        &mut self,
        group: &str,
        topics: &[&str],
    ) -> Result<(), ClientError> {
        let request = DeleteShareGroupOffsetsRequest {
            group_id: group.into(),
            topics: topics
                .iter()
                .map(|name| DeleteShareGroupOffsetsRequestTopic {
                    topic_name: (*name).into(),
                })
                .collect(),
        };
        let reply = ask_coordinator!(self, group, |client, coordinator| {
            let reply = client.call(Some(coordinator), &request).await?;
            let answer = reply.read()?;
            ClientError::check(group, answer.error_code, answer.error_message.as_deref())?;
            drop(answer);
            Ok(reply)
        })?;
        for one in &reply.read()?.responses {
            ClientError::check(
                &*one.topic_name,
                one.error_code,
                one.error_message.as_deref(),
            )?;
        }
        Ok(())
    }

    /// Which records a share group has done, and how often it has tried the others. Kafka tells
    /// only the start offsets.
    ///
    /// # Errors
    /// [`ClientError::Refused`]. A group that does not exist is no error: it has no topics.
    pub async fn export_share_progress(&mut self, group: &str) -> Result<ShareTopics, ClientError> {
        let request = ExportShareProgressRequest {
            group_id: group.into(),
        };
        let unreadable = || {
            ClientError::GaveUp(format!(
                "the progress of group {group} has an unknown format"
            ))
        };
        let exported = ask_coordinator!(self, group, |client, coordinator| {
            let reply = client.call(Some(coordinator), &request).await?;
            let answer = reply.read()?;
            let mut topics = ShareTopics::new();
            ClientError::check(group, answer.error_code, answer.error_message.as_deref())?;
            for topic in &answer.topics {
                let own = topics.entry(topic.name.to_string()).or_default();
                own.initial_partitions = Some(topic.initial_partitions).filter(|count| *count >= 0);
                for one in &topic.partitions {
                    own.partitions.insert(
                        one.partition_index,
                        ShareProgress::decode(&one.progress).ok_or_else(unreadable)?,
                    );
                }
            }
            Ok(topics)
        });
        match exported {
            Err(ClientError::Unsupported(_)) => {}
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
                return Ok(ShareTopics::new());
            }
            exported => return exported,
        }
        let mut topics = ShareTopics::new();
        for (partition, position) in self.share_positions(group).await? {
            let own = topics.entry(partition.topic.to_string()).or_default();
            own.partitions.extend(
                position
                    .start
                    .map(|start| (partition.index, ShareProgress::at(start.0))),
            );
        }
        Ok(topics)
    }

    /// Replaces the progress of a share group in these partitions. The group is made if there is
    /// none. Only StreamBus serves this.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `NON_EMPTY_GROUP` while it has members.
    pub async fn import_share_progress(
        &mut self,
        group: &str,
        topics: &ShareTopics,
    ) -> Result<(), ClientError> {
        let request = import_request(group, topics);
        ask_coordinator!(self, group, |client, coordinator| {
            let reply = client.call(Some(coordinator), &request).await?;
            let answer = reply.read()?;
            ClientError::check(group, answer.error_code, answer.error_message.as_deref())?;
            for topic in &answer.topics {
                for one in &topic.partitions {
                    ClientError::check(
                        format!("{}-{}", topic.name, one.partition_index),
                        one.error_code,
                        None,
                    )?;
                }
            }
            Ok(())
        })
    }
}

fn alter_request<'a>(group: &'a str, offsets: &'a Offsets) -> AlterShareGroupOffsetsRequest<'a> {
    let entries = offsets.iter().map(|(one, offset)| {
        (
            one,
            AlterShareGroupOffsetsRequestPartition {
                partition_index: one.index,
                start_offset: offset.0,
            },
        )
    });
    let topics = by_topic(entries).map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
        topic_name: name.into(),
        partitions: partitions.into(),
    });
    AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect(),
    }
}

fn import_request<'a>(group: &'a str, topics: &'a ShareTopics) -> ImportShareProgressRequest<'a> {
    let topics = topics.iter().map(|(name, topic)| {
        let partitions = topic
            .partitions
            .iter()
            .map(|(index, progress)| ImportedPartition {
                partition_index: *index,
                progress: progress.encode().into(),
            });
        ImportedTopic {
            name: name.as_str().into(),
            initial_partitions: topic.initial_partitions.unwrap_or(-1),
            partitions: partitions.collect(),
        }
    });
    ImportShareProgressRequest {
        group_id: group.into(),
        topics: topics.collect(),
    }
}
