//! The records of a streams group in the log.

use std::rc::Rc;

use streambus_proto::coordinators::streams_member_value::{ClientTag, HeldTask};
use streambus_proto::coordinators::{
    StreamsEpochsKey, StreamsEpochsValue, StreamsMemberKey, StreamsMemberValue, StreamsRecord,
    StreamsTopologyKey, StreamsTopologyValue,
};
use streambus_proto::messages::{Message, StreamsGroupHeartbeatRequest};
use streambus_proto::wire::{DecodeError, Reader, Writer};

use super::StreamsGroup;
use super::member::{StreamsMember, ThreadProfile};
use super::task::{StreamsTask, TaskRole};
use super::topology::AppTopology;
use crate::groups::Turn;
use crate::groups::consumer::current::{Current, HeldPartition, State};

/// The version of all values, and of the heartbeat that holds a topology.
const VERSION: i16 = 0;

pub(super) fn put_topology(request: &StreamsGroupHeartbeatRequest<'_>, turn: &mut Turn<'_>) {
    let only = StreamsGroupHeartbeatRequest {
        topology: request.topology.clone(),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let mut writer = Writer::new();
    only.write(&mut writer, VERSION)
        .expect("it came from the wire");
    let value = StreamsTopologyValue {
        heartbeat: writer.as_slice().into(),
    };
    turn.put(
        &StreamsTopologyKey {
            group_id: turn.id.into(),
        },
        &value,
        VERSION,
    );
}

fn member_key<'a>(group: &'a str, member: &'a str) -> StreamsMemberKey<'a> {
    StreamsMemberKey {
        group_id: group.into(),
        member_id: member.into(),
    }
}

pub(super) fn put_member(id: &str, member: &StreamsMember, turn: &mut Turn<'_>) {
    let profile = &member.profile;
    let current = &member.current;
    let lists = [(&current.assigned, false), (&current.revoking, true)].into_iter();
    let tasks = lists.flat_map(|(list, is_revoking)| {
        list.iter().map(move |held| {
            let (task, role) = StreamsTask::of(held.partition);
            HeldTask {
                subtopology: task.subtopology,
                partition: task.partition,
                is_standby: role == TaskRole::Standby,
                is_revoking,
                since_epoch: held.since,
            }
        })
    });
    let tags = profile.tags.iter().map(|(key, value)| ClientTag {
        key: (&**key).into(),
        value: (&**value).into(),
    });
    let value = StreamsMemberValue {
        instance_id: profile.instance.as_deref().map(Into::into),
        rack_id: profile.rack.as_deref().map(Into::into),
        client_id: (&*profile.client_id).into(),
        client_host: (&*profile.client_host).into(),
        process_id: (&*profile.process).into(),
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        endpoint_host: profile.endpoint.as_ref().map(|(host, _)| (&**host).into()),
        endpoint_port: profile.endpoint.as_ref().map_or(0, |(_, port)| *port),
        tags: tags.collect(),
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.number(),
        tasks: tasks.collect(),
    };
    turn.put(&member_key(turn.id, id), &value, VERSION);
}

pub(super) fn delete_member(id: &str, turn: &mut Turn<'_>) {
    turn.delete(&member_key(turn.id, id));
}

fn member_of(value: &StreamsMemberValue<'_>) -> StreamsMember {
    let [assigned, revoking]: [Vec<_>; 2] = [false, true].map(|is_revoking| {
        let tasks = value
            .tasks
            .iter()
            .filter(|it| it.is_revoking == is_revoking);
        let held = tasks.map(|it| {
            let task = StreamsTask {
                subtopology: it.subtopology,
                partition: it.partition,
            };
            let role = [TaskRole::Active, TaskRole::Standby][usize::from(it.is_standby)];
            HeldPartition {
                partition: task.held_as(role),
                since: it.since_epoch,
            }
        });
        held.collect()
    });
    StreamsMember {
        profile: ThreadProfile {
            instance: value.instance_id.as_deref().map(Rc::from),
            rack: value.rack_id.as_deref().map(Rc::from),
            client_id: (*value.client_id).into(),
            client_host: (*value.client_host).into(),
            process: (*value.process_id).into(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            endpoint: value
                .endpoint_host
                .as_deref()
                .map(|it| (it.into(), value.endpoint_port)),
            tags: value
                .tags
                .iter()
                .map(|tag| (tag.key.into(), tag.value.into()))
                .collect(),
        },
        target: assigned.iter().map(|held| held.partition).collect(),
        current: Current {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: State::from_number(value.state),
            assigned,
            revoking,
        },
        ..StreamsMember::default()
    }
}

impl StreamsGroup {
    pub(super) fn put_epochs(&self, turn: &mut Turn<'_>) {
        let value = StreamsEpochsValue {
            epoch: self.epoch,
            target_epoch: self.target_epoch,
            task_counts: self.basis.0.clone().into(),
            standbys: i32::try_from(self.basis.1).unwrap_or(i32::MAX),
            empty_since_ms: self.empty_since_ms,
        };
        turn.put(
            &StreamsEpochsKey {
                group_id: turn.id.into(),
            },
            &value,
            VERSION,
        );
    }

    /// Writes that the group was deleted. It must be empty.
    pub(crate) fn delete(&self, turn: &mut Turn<'_>) {
        assert!(
            self.members.is_empty(),
            "members are taken out before their group"
        );
        turn.delete(&StreamsTopologyKey {
            group_id: turn.id.into(),
        });
        turn.delete(&StreamsEpochsKey {
            group_id: turn.id.into(),
        });
    }

    /// Applies a record. After compaction, they come in any order. Call [`StreamsGroup::loaded`]
    /// after the last.
    pub(super) fn replay(&mut self, record: StreamsRecord<'_>) -> Result<(), DecodeError> {
        match record {
            StreamsRecord::Epochs(_, value) => {
                let value = value.unwrap_or_default();
                (self.epoch, self.target_epoch) = (value.epoch, value.target_epoch);
                let standbys = usize::try_from(value.standbys).unwrap_or_default();
                self.basis = (value.task_counts.iter().collect(), standbys);
                self.empty_since_ms = value.empty_since_ms;
            }
            StreamsRecord::Topology(_, None) => self.topology = Rc::default(),
            StreamsRecord::Topology(_, Some(value)) => {
                let stored = StreamsGroupHeartbeatRequest::read(
                    &mut Reader::new(&value.heartbeat),
                    VERSION,
                )?;
                let read = AppTopology::read(&stored.topology.unwrap_or_default());
                self.topology = Rc::new(read.unwrap_or_default());
            }
            StreamsRecord::Member(key, None) => drop(self.members.remove(&*key.member_id)),
            StreamsRecord::Member(key, Some(value)) => {
                self.members
                    .insert((*key.member_id).into(), member_of(&value));
            }
        }
        Ok(())
    }

    /// Starts all sessions, after the log has been read.
    pub(crate) fn loaded(&mut self, turn: &mut Turn<'_>) {
        // Members must not take it for an epoch of the last coordinator.
        self.endpoints_epoch = i32::try_from(turn.context.now_ms % (1 << 30)).unwrap_or_default();
        let mut members: Vec<_> = std::mem::take(&mut self.members).into_iter().collect();
        // In a compacted log, two members may seem to have a task. The later epoch is right.
        members.sort_by_key(|(_, member)| std::cmp::Reverse(member.current.epoch));
        for (id, member) in members {
            // Its target is lost, so the group needs a new one.
            self.has_changed |= !member.current.is_settled(self.target_epoch);
            self.insert(&id, member, turn);
        }
        if turn.is_transactional {
            // Such an event writes only offsets.
            return turn.wake_by(turn.context.now);
        }
        self.go_on(turn);
    }

    /// What a restart must keep.
    #[cfg(test)]
    pub(crate) fn durable(&self) -> impl std::fmt::Debug {
        let members = self
            .members
            .iter()
            .map(|(id, it)| (id, &it.profile, &it.current));
        (
            self.epoch,
            self.target_epoch,
            &self.basis,
            &self.topology,
            members.collect::<Vec<_>>(),
        )
    }
}
