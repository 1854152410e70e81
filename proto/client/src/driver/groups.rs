//! Groups as administrators see them: which there are, who is in them, how far they have read.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset};
use streambus_proto::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use streambus_proto::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest,
    FindCoordinatorRequest, ListGroupsRequest, OffsetFetchRequest, StreamsGroupDescribeRequest,
    consumer_group_describe_response,
};

use super::leaders::by_topic;
use super::listings::Listing;
use super::{AsyncClient, GroupPosition, GroupPositions};
use crate::engine::group::FETCH_ONE_LAST;
use crate::engine::queries::FIND_ONE_LAST;
use crate::error::{ClientError, refusal};
use crate::gathered::Gathered;
use crate::member::subscription::read_assignment;
use crate::member::{COMMIT_BY_NAME_LAST, GroupMetadata, commit_request};
use crate::partition::TopicPartition;
use crate::request::Reply;
use crate::router::CoordinatorOf;

/// Where coordinators keep groups.
const STATE_TOPIC: &str = "__consumer_offsets";
/// The most offsets with metadata in one commit.
const COMMITTED_AT_ONCE: usize = 1_000;
/// The protocol type of groups whose members read topics.
const CONSUMERS: &str = "consumer";
/// What brokers say of a group that does not exist, where they have no error for it.
const DEAD: &str = "Dead";

/// A group in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    /// Its id.
    pub id: String,
    /// Kafka's name of its state, such as `Stable`; empty if the broker does not say.
    pub state: String,
    /// `classic`, `consumer` (KIP-848), `share` or `streams`; empty if the broker does not say.
    pub kind: String,
    /// What its members do: `consumer` if they read topics; empty if it never had members.
    pub protocol_type: String,
}

/// A group with its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its id.
    pub id: String,
    /// Kafka's name of its state, such as `Stable`.
    pub state: String,
    /// `classic`, `consumer` (KIP-848), `share` or `streams`.
    pub kind: &'static str,
    /// How partitions are assigned; empty if it has no members.
    pub assignor: String,
    /// The broker that looks after it.
    pub coordinator: BrokerId,
    /// Who is in it.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    /// Its id.
    pub id: String,
    /// The name that a static member keeps over restarts.
    pub instance_id: Option<String>,
    /// What its client calls itself.
    pub client_id: String,
    /// Where it connects from.
    pub host: String,
    /// What it reads now.
    pub assignment: Vec<TopicPartition>,
}

/// What a group has committed for a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset that it will read.
    pub offset: Offset,
    /// The consumer's own text. Kafka Streams keeps its time here.
    pub metadata: String,
}

type CommitEntry<'a> = (&'a TopicPartition, &'a CommittedOffset, Option<LeaderEpoch>);

impl AsyncClient {
    /// The groups of the coordinators that answer within the client's patience, by id.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers, or one refuses for good.
    pub async fn gather_groups(&mut self) -> Result<Gathered<Vec<ListedGroup>>, ClientError> {
        Listing::new(STATE_TOPIC, ListGroupsRequest::default(), read_groups)
            .gather(self)
            .await
    }

    /// A group and its members, whichever protocol they speak.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `GROUP_ID_NOT_FOUND` if there is no such group.
    pub async fn describe_group(&mut self, group: &str) -> Result<GroupDescription, ClientError> {
        ask_coordinator!(self, group, |client, coordinator| {
            match client.describe_consumer_group(group, coordinator).await {
                // The group is classic or does not exist, or the broker supports only classic
                // groups.
                Err(ClientError::Unsupported(_)) => {}
                Err(ClientError::Refused { refusal, .. })
                    if refusal.code == ErrorCode::GroupIdNotFound => {}
                described => return described,
            }
            let absent = match client.describe_classic_group(group, coordinator).await {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => error,
                described => return described,
            };
            let is_absent = |error: &ClientError| {
                use ErrorCode::{GroupIdNotFound, UnsupportedVersion};
                matches!(error, ClientError::Unsupported(_))
                    || matches!(error.code(), Some(GroupIdNotFound | UnsupportedVersion))
            };
            let absent = match client.describe_share_group(group, coordinator).await {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => error,
                Err(error) if is_absent(&error) => absent,
                described => return described,
            };
            match client.describe_streams_group(group, coordinator).await {
                Err(error) if is_absent(&error) => Err(absent),
                described => described,
            }
        })
    }

    /// A member's assignment is the input partitions of its active tasks.
    async fn describe_streams_group(
        &mut self,
        group: &str,
        coordinator: BrokerId,
    ) -> Result<GroupDescription, ClientError> {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![group.into()].into(),
            ..Default::default()
        };
        let reply = self.call(Some(coordinator), &request).await?;
        let answer = reply.read()?;
        let described = answer.groups.iter().next();
        let described = described.ok_or_else(|| unanswered(group))?;
        let message = described.error_message.as_deref();
        ClientError::check(group, described.error_code, message)?;
        let parts = described.topology.iter().flat_map(|it| &it.subtopologies);
        let inputs = parts.flatten().map(|part| {
            let managed = part.repartition_source_topics.iter().map(|it| it.name);
            let names: Vec<_> = part.source_topics.iter().chain(managed).collect();
            (part.subtopology_id, names)
        });
        let inputs: BTreeMap<_, _> = inputs.collect();
        // The inputs of a task may differ in their number of partitions.
        let names: Vec<&str> = inputs.values().flatten().map(|name| &**name).collect();
        self.metadata(Some(&names)).await?;
        let members = described.members.iter().map(|member| {
            let mut assignment = Vec::new();
            for tasks in &member.assignment.active_tasks {
                for topic in inputs.get(&tasks.subtopology_id).into_iter().flatten() {
                    let own = tasks
                        .partitions
                        .iter()
                        .map(|it| TopicPartition::new(&**topic, it));
                    assignment.extend(own.filter(|it| self.router.partition(it).is_some()));
                }
            }
            assignment.sort_unstable();
            GroupMember {
                id: member.member_id.into_owned(),
                instance_id: member.instance_id.map(std::borrow::Cow::into_owned),
                client_id: member.client_id.into_owned(),
                host: member.client_host.into_owned(),
                assignment,
            }
        });
        Ok(GroupDescription {
            members: members.collect(),
            id: group.to_owned(),
            state: described.group_state.to_string(),
            kind: "streams",
            assignor: described
                .assignor_name
                .as_deref()
                .unwrap_or("sticky")
                .to_owned(),
            coordinator,
        })
    }

    async fn describe_consumer_group(
        &mut self,
        group: &str,
        coordinator: BrokerId,
    ) -> Result<GroupDescription, ClientError> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group.into()].into(),
            ..Default::default()
        };
        let reply = self.call(Some(coordinator), &request).await?;
        let answer = reply.read()?;
        let described = answer.groups.iter().next();
        let described = described.ok_or_else(|| unanswered(group))?;
        let message = described.error_message.as_deref();
        ClientError::check(group, described.error_code, message)?;
        let members = described.members.iter().map(|member| GroupMember {
            id: member.member_id.into_owned(),
            instance_id: member.instance_id.map(std::borrow::Cow::into_owned),
            client_id: member.client_id.into_owned(),
            host: member.client_host.into_owned(),
            assignment: assigned(&member.assignment),
        });
        Ok(GroupDescription {
            id: group.to_owned(),
            state: described.group_state.into_owned(),
            kind: "consumer",
            assignor: described.assignor_name.into_owned(),
            coordinator,
            members: members.collect(),
        })
    }

    async fn describe_classic_group(
        &mut self,
        group: &str,
        coordinator: BrokerId,
    ) -> Result<GroupDescription, ClientError> {
        let request = DescribeGroupsRequest {
            groups: vec![group.into()].into(),
            ..Default::default()
        };
        let reply = self.call(Some(coordinator), &request).await?;
        let answer = reply.read()?;
        let described = answer.groups.iter().next();
        let described = described.ok_or_else(|| unanswered(group))?;
        let message = described.error_message.as_deref();
        ClientError::check(group, described.error_code, message)?;
        if described.group_state == DEAD {
            ClientError::check(group, ErrorCode::GroupIdNotFound.code(), None)?;
        }
        let reads_topics = described.protocol_type == CONSUMERS;
        let mut members = Vec::with_capacity(described.members.len());
        for member in &described.members {
            let assignment = if reads_topics {
                read_assignment(&member.member_assignment)?
            } else {
                Vec::new()
            };
            members.push(GroupMember {
                id: member.member_id.into_owned(),
                instance_id: member.group_instance_id.map(std::borrow::Cow::into_owned),
                client_id: member.client_id.into_owned(),
                host: member.client_host.into_owned(),
                assignment,
            });
        }
        Ok(GroupDescription {
            id: group.to_owned(),
            state: described.group_state.into_owned(),
            kind: "classic",
            assignor: described.protocol_data.into_owned(),
            coordinator,
            members,
        })
    }

    /// Deletes a group with the offsets that it committed.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `NON_EMPTY_GROUP` while it has members.
    pub async fn delete_group(&mut self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest {
            groups_names: vec![group.into()].into(),
        };
        ask_coordinator!(self, group, |client, coordinator| {
            let reply = client.call(Some(coordinator), &request).await?;
            let result = reply.read()?.results.iter().next();
            let result = result.ok_or_else(|| unanswered(group))?;
            ClientError::check(group, result.error_code, result.error_message.as_deref())
        })
    }

    /// The offsets that a group has committed: of each partition the next one it will read.
    ///
    /// # Errors
    /// [`ClientError::Refused`]. A group that does not exist is not an error: it has no committed
    /// offsets.
    pub async fn committed_offsets(
        &mut self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let positions = self.group_positions(group, false).await?.into_iter();
        Ok(positions
            .map(|(partition, position)| (partition, position.commit.offset))
            .collect())
    }

    /// As [`AsyncClient::committed_offsets`], with each offset's metadata and leader epoch. With
    /// `require_stable`, the call waits for transactions that commit offsets.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn group_positions(
        &mut self,
        group: &str,
        require_stable: bool,
    ) -> Result<GroupPositions, ClientError> {
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: None,
            require_stable,
            ..Default::default()
        };
        ask_coordinator!(self, group, |client, coordinator| {
            let reply = client
                .call_up_to(Some(coordinator), FETCH_ONE_LAST, &request)
                .await?;
            let answer = reply.read()?;
            ClientError::check(group, answer.error_code, None)?;
            let mut offsets = BTreeMap::new();
            for topic in &answer.topics {
                for partition in &topic.partitions {
                    let name = TopicPartition::new(&*topic.name, partition.partition_index);
                    ClientError::check(name.to_string(), partition.error_code, None)?;
                    if partition.committed_offset >= 0 {
                        let offset = Offset(partition.committed_offset);
                        let metadata = partition.metadata.unwrap_or_default().into_owned();
                        let epoch = LeaderEpoch(partition.committed_leader_epoch);
                        let position = GroupPosition {
                            commit: CommittedOffset { offset, metadata },
                            leader_epoch: (epoch.0 >= 0).then_some(epoch),
                        };
                        offsets.insert(name, position);
                    }
                }
            }
            Ok(offsets)
        })
    }

    /// Sets where a group without members will go on reading. The group is made if there is none.
    ///
    /// # Errors
    /// [`ClientError::Refused`] for the first partition whose offset was refused. The code is
    /// `UNKNOWN_MEMBER_ID` if the group has members, because only they may commit.
    pub async fn set_committed_offsets(
        &mut self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        let nobody = GroupMetadata::without_member(group);
        self.commit_for(group, &commit_request(&nobody, offsets))
            .await
    }

    /// As [`AsyncClient::set_committed_offsets`], with each offset's metadata. The offsets get no
    /// leader epoch.
    ///
    /// # Errors
    /// As [`AsyncClient::set_committed_offsets`].
    pub async fn set_group_commits(
        &mut self,
        group: &str,
        commits: &[(TopicPartition, CommittedOffset)],
    ) -> Result<(), ClientError> {
        let entries: Vec<_> = commits
            .iter()
            .map(|(partition, one)| (partition, one, None))
            .collect();
        self.commit_entries(group, &entries).await
    }

    /// As [`AsyncClient::set_group_commits`], with leader epochs. Pass positions of another cluster
    /// through [`AsyncClient::fit_epochs`] first: a Java consumer waits forever for a higher epoch
    /// than its partition has.
    ///
    /// # Errors
    /// As [`AsyncClient::set_committed_offsets`].
    pub async fn set_group_positions(
        &mut self,
        group: &str,
        positions: &GroupPositions,
    ) -> Result<(), ClientError> {
        let entries: Vec<_> = positions
            .iter()
            .map(|(partition, one)| (partition, &one.commit, one.leader_epoch))
            .collect();
        self.commit_entries(group, &entries).await
    }

    async fn commit_entries(
        &mut self,
        group: &str,
        entries: &[CommitEntry<'_>],
    ) -> Result<(), ClientError> {
        for some in entries.chunks(COMMITTED_AT_ONCE) {
            self.commit_for(group, &commit_with_metadata(group, some))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn commit_for(
        &mut self,
        group: &str,
        request: &OffsetCommitRequest<'_>,
    ) -> Result<(), ClientError> {
        ask_coordinator!(self, group, |client, coordinator| {
            let reply = client
                .call_up_to(Some(coordinator), COMMIT_BY_NAME_LAST, request)
                .await?;
            for topic in &reply.read()?.topics {
                for partition in &topic.partitions {
                    let name = TopicPartition::new(&*topic.name, partition.partition_index);
                    ClientError::check(name.to_string(), partition.error_code, None)?;
                }
            }
            Ok(())
        })
    }

    /// The broker that looks after a group or a transactional id.
    pub(super) async fn find_coordinator(
        &mut self,
        of: CoordinatorOf,
        id: &str,
    ) -> Result<BrokerId, ClientError> {
        if let Some(known) = self.router.coordinator(of, id) {
            return Ok(known);
        }
        let request = FindCoordinatorRequest {
            key: id.into(),
            key_type: of as i8,
            ..Default::default()
        };
        let reply = self.call_up_to(None, FIND_ONE_LAST, &request).await?;
        let answer = reply.read()?;
        if let Some(refusal) = refusal(answer.error_code, answer.error_message.as_deref()) {
            let what = format!("coordinator of {id}");
            return Err(ClientError::Refused { what, refusal });
        }
        let coordinator = BrokerId(answer.node_id);
        if self.router.broker(coordinator).is_none() {
            self.refresh(Some(&[])).await?;
        }
        if self.router.broker(coordinator).is_none() {
            let what = format!("coordinator of {id}");
            let why = format!("broker {coordinator} has left");
            return Err(ClientError::refused(
                what,
                ErrorCode::CoordinatorNotAvailable,
                why,
            ));
        }
        self.router.learn_coordinator(of, id, coordinator);
        Ok(coordinator)
    }
}

fn read_groups(
    reply: &Reply<ListGroupsRequest<'_>>,
    _: BrokerId,
    groups: &mut BTreeMap<String, ListedGroup>,
) -> Result<(), ClientError> {
    let answer = reply.read()?;
    for group in &answer.groups {
        let listed = ListedGroup {
            id: group.group_id.into_owned(),
            state: group.group_state.into_owned(),
            kind: group.group_type.into_owned(),
            protocol_type: group.protocol_type.into_owned(),
        };
        groups.insert(listed.id.clone(), listed);
    }
    ClientError::check("list groups", answer.error_code, None)
}

fn commit_with_metadata<'a>(
    group: &'a str,
    commits: &[CommitEntry<'a>],
) -> OffsetCommitRequest<'a> {
    let entries = commits.iter().map(|&(partition, one, leader_epoch)| {
        let entry = OffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset: one.offset.0,
            committed_leader_epoch: leader_epoch.map_or(-1, |epoch| epoch.0),
            committed_metadata: Some(one.metadata.as_str().into()),
        };
        (partition, entry)
    });
    let topics = by_topic(entries).map(|(name, partitions)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: partitions.into(),
        ..Default::default()
    });
    OffsetCommitRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..Default::default()
    }
}

pub(super) fn unanswered(what: &str) -> ClientError {
    ClientError::GaveUp(format!("the broker's answer leaves {what} out"))
}

fn assigned(assignment: &consumer_group_describe_response::Assignment<'_>) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for topic in &assignment.topic_partitions {
        let name = |index| TopicPartition::new(&*topic.topic_name, index);
        partitions.extend(topic.partitions.iter().map(name));
    }
    partitions
}
