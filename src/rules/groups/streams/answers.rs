//! The tasks of a streams group as responses have them, and its description.

use std::borrow::Cow;
use std::rc::Rc;

use streambus_proto::messages::streams_group_describe_response as described;
use streambus_proto::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TaskIds, TopicPartition,
};
use streambus_proto::wire::Array;

use super::StreamsGroup;
use super::member::StreamsMember;
use super::task::{StreamsTask, TaskRole};
use super::topology::{ManagedTopic, TopologyPart};
use crate::groups::consumer::current::{Current, PartitionId};

/// The description of a topology is not stored (KIP-1331).
const NOT_STORED: i8 = 1;

fn text(text: &str) -> Cow<'static, str> {
    text.to_owned().into()
}

fn assigned(current: &Current) -> impl Iterator<Item = PartitionId> {
    current.assigned.iter().map(|held| held.partition)
}

impl StreamsGroup {
    /// The partitions of each subtopology among sorted tasks, in one role.
    fn by_part(
        &self,
        tasks: impl Iterator<Item = PartitionId>,
        role: TaskRole,
    ) -> Vec<(&TopologyPart, Vec<i32>)> {
        let tasks = tasks.map(StreamsTask::of).filter(|it| it.1 == role);
        let tasks: Vec<StreamsTask> = tasks.map(|it| it.0).collect();
        let parts = tasks.chunk_by(|one, other| one.subtopology == other.subtopology);
        let part = |own: &[StreamsTask]| {
            let part = self.topology.parts.get(usize::from(own[0].subtopology))?;
            Some((part, own.iter().map(|task| task.partition).collect()))
        };
        parts.filter_map(part).collect()
    }

    pub(super) fn tasks_for_member(
        &self,
        current: &Current,
        role: TaskRole,
    ) -> Array<'static, TaskIds<'static>> {
        let parts = self.by_part(assigned(current), role).into_iter();
        let ids = parts.map(|(part, partitions)| TaskIds {
            subtopology_id: text(&part.id),
            partitions: partitions.into(),
        });
        ids.collect()
    }

    /// Which input partitions each endpoint has, for interactive queries.
    pub(super) fn endpoints(&self) -> Array<'static, EndpointToPartitions<'static>> {
        let inputs = |current: &Current, role| {
            let mut topics = Vec::new();
            for (part, partitions) in self.by_part(assigned(current), role) {
                for name in part.inputs() {
                    let count = self
                        .layout
                        .partitions
                        .get(name)
                        .copied()
                        .unwrap_or_default();
                    let own = &partitions[..partitions.partition_point(|it| *it < count)];
                    topics.extend((!own.is_empty()).then(|| TopicPartition {
                        topic: text(name),
                        partitions: own.to_vec().into(),
                    }));
                }
            }
            topics.into()
        };
        let entry = |member: &StreamsMember| {
            let (host, port) = member.profile.endpoint.as_ref()?;
            Some(EndpointToPartitions {
                user_endpoint: Endpoint {
                    host: text(host),
                    port: *port,
                },
                active_partitions: inputs(&member.current, TaskRole::Active),
                standby_partitions: inputs(&member.current, TaskRole::Standby),
            })
        };
        self.members.values().filter_map(entry).collect()
    }

    /// `asks_for_description` is the request's `IncludeTopologyDescription`.
    pub(super) fn described(
        &self,
        id: &str,
        asks_for_description: bool,
    ) -> described::DescribedGroup<'static> {
        let names = |names: &[Rc<str>]| names.iter().map(|name| text(name)).collect();
        let managed =
            |topics: &[ManagedTopic]| topics.iter().map(|it| self.described_topic(it)).collect();
        let parts = self
            .topology
            .parts
            .iter()
            .map(|part| described::Subtopology {
                subtopology_id: text(&part.id),
                source_topics: names(&part.sources),
                repartition_sink_topics: names(&part.sinks),
                state_changelog_topics: managed(&part.changelogs),
                repartition_source_topics: managed(&part.repartitions),
            });
        described::DescribedGroup {
            group_id: text(id),
            group_state: self.state_name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            topology: Some(described::Topology {
                epoch: self.topology.epoch,
                subtopologies: Some(parts.collect()),
            }),
            members: self
                .members
                .iter()
                .map(|(id, it)| self.described_member(id, it))
                .collect(),
            topology_description_status: if asks_for_description { NOT_STORED } else { 0 },
            assignor_name: Some("sticky".into()),
            ..described::DescribedGroup::default()
        }
    }

    fn described_topic(&self, topic: &ManagedTopic) -> described::TopicInfo<'static> {
        let derived = self.layout.partitions.get(&topic.name).copied();
        described::TopicInfo {
            name: text(&topic.name),
            partitions: derived.unwrap_or(topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: pairs(&topic.configs),
        }
    }

    fn described_member(&self, id: &str, member: &StreamsMember) -> described::Member<'static> {
        let assignment = |tasks: &[PartitionId]| {
            let [active_tasks, standby_tasks] = [TaskRole::Active, TaskRole::Standby].map(|role| {
                let parts = self.by_part(tasks.iter().copied(), role).into_iter();
                let ids = parts.map(|(part, partitions)| described::TaskIds {
                    subtopology_id: text(&part.id),
                    partitions: partitions.into(),
                });
                ids.collect()
            });
            described::Assignment {
                active_tasks,
                standby_tasks,
                warmup_tasks: Array::default(),
            }
        };
        let [task_offsets, task_end_offsets] = member.offsets.each_ref().map(|offsets| {
            let offsets = offsets.iter().map(|(task, offset)| described::TaskOffset {
                subtopology_id: text(&self.topology.parts[usize::from(task.subtopology)].id),
                partition: task.partition,
                offset: *offset,
            });
            offsets.collect()
        });
        let profile = &member.profile;
        described::Member {
            member_id: text(id),
            member_epoch: member.current.epoch,
            instance_id: profile.instance.as_deref().map(text),
            rack_id: profile.rack.as_deref().map(text),
            client_id: text(&profile.client_id),
            client_host: text(&profile.client_host),
            topology_epoch: self.topology.epoch,
            process_id: text(&profile.process),
            user_endpoint: profile
                .endpoint
                .as_ref()
                .map(|(host, port)| described::Endpoint {
                    host: text(host),
                    port: *port,
                }),
            client_tags: pairs(&profile.tags),
            task_offsets,
            task_end_offsets,
            assignment: assignment(&assigned(&member.current).collect::<Vec<_>>()),
            target_assignment: assignment(&member.target),
            is_classic: false,
        }
    }
}

fn pairs(pairs: &[(Box<str>, Box<str>)]) -> Array<'static, described::KeyValue<'static>> {
    let pair = |(key, value): &(Box<str>, Box<str>)| described::KeyValue {
        key: text(key),
        value: text(value),
    };
    pairs.iter().map(pair).collect()
}
