//! The members of a share group: their heartbeats, sessions and assignments.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::coordinators::{ShareMemberKey, ShareMemberValue};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::share_group_describe_response::{self as describe, DescribedGroup};
use streambus_proto::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use streambus_proto::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::{ShareGroup, assign};
use crate::groups::consumer::{MemberRefusal, no_room};
use crate::groups::{Caller, ShareSettings, Turn};

/// The epochs with which a member joins and leaves.
pub(super) const JOIN: i32 = 0;
pub(super) const LEAVE: i32 = -1;
/// The memory for a member's subscription to one topic, without its name.
const SUBSCRIPTION_BYTES: usize = 96;

#[derive(Debug, Clone, Default)]
pub(super) struct ShareMember {
    rack: Option<String>,
    client_id: String,
    client_host: String,
    /// Sorted.
    topics: Vec<Rc<str>>,
    pub(super) assigned: BTreeMap<TopicId, Vec<u32>>,
    /// The epochs of its last request and of the response, which may be lost. A new coordinator
    /// does not know them.
    epochs: Option<[i32; 2]>,
    session_end: Duration,
}

impl ShareMember {
    pub(super) fn of(value: &ShareMemberValue<'_>) -> ShareMember {
        ShareMember {
            rack: value.rack_id.as_deref().map(str::to_owned),
            client_id: value.client_id.to_string(),
            client_host: value.client_host.to_string(),
            topics: value.subscribed_topic_names.iter().map(Rc::from).collect(),
            ..ShareMember::default()
        }
    }

    pub(super) fn reads(&self, topic: &Rc<str>) -> bool {
        self.topics.binary_search(topic).is_ok()
    }

    fn bytes(&self, id: &str) -> usize {
        let topics: usize = self
            .topics
            .iter()
            .map(|name| SUBSCRIPTION_BYTES + name.len())
            .sum();
        let texts = id.len() + self.client_id.len() + self.client_host.len();
        size_of::<ShareMember>() + topics + texts + self.rack.as_ref().map_or(0, String::len)
    }
}

/// What the current assignment was made from.
#[derive(Debug, Clone, Default)]
pub(super) struct AssignmentBasis {
    /// Whether members and topics are still the same.
    is_current: bool,
    topics_version: u64,
    /// The topics with their numbers of partitions.
    topics: Vec<(TopicId, u32)>,
    /// The earliest time of the next assignment.
    next: Duration,
    pub(super) assigned_bytes: usize,
}

pub(super) fn key<'a>(group: &'a str, member: &'a str) -> ShareMemberKey<'a> {
    ShareMemberKey {
        group_id: group.into(),
        member_id: member.into(),
    }
}

fn settings(turn: &Turn<'_>) -> ShareSettings {
    turn.own_settings.share.unwrap_or(turn.settings.share)
}

impl ShareGroup {
    /// Starts the sessions, after the log has been read.
    pub(crate) fn loaded(&mut self, turn: &mut Turn<'_>) {
        for member in self.members.values_mut() {
            member.session_end = turn.context.now + settings(turn).session_timeout;
            turn.wake_by(member.session_end);
        }
    }

    /// Removes the members whose sessions have ended.
    pub(crate) fn elapsed(&mut self, turn: &mut Turn<'_>) {
        let mut silent = Vec::new();
        for (id, member) in &self.members {
            if member.session_end <= turn.context.now {
                silent.push(Rc::clone(id));
            } else {
                turn.wake_by(member.session_end);
            }
        }
        for id in silent {
            self.remove_member(&id, turn);
        }
        if !self.members.is_empty() {
            self.assign_if_due(turn);
        }
    }

    pub(super) fn set_member(&mut self, id: &str, member: Option<ShareMember>) {
        let before = self.members.remove(id);
        self.bytes -= before.as_ref().map_or(0, |before| before.bytes(id));
        if let Some(mut member) = member {
            member.assigned = before.unwrap_or_default().assigned;
            self.bytes += member.bytes(id);
            self.members.insert(id.into(), member);
        }
        self.basis.is_current = false;
        if self.members.is_empty() {
            self.basis = AssignmentBasis::default();
        }
    }

    fn remove_member(&mut self, id: &str, turn: &mut Turn<'_>) {
        turn.delete(&key(turn.id, id));
        self.set_member(id, None);
    }

    pub(super) fn heartbeat(
        &mut self,
        caller: &Caller<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<ShareGroupHeartbeatResponse<'static>, MemberRefusal> {
        let id = &*request.member_id;
        let now = turn.context.now;
        let settings = settings(turn);
        self.admit(id, request.member_epoch, settings.max_size)?;
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(id.to_owned().into()),
            member_epoch: LEAVE,
            ..ShareGroupHeartbeatResponse::default()
        };
        if request.member_epoch == LEAVE {
            self.remove_member(id, turn);
            return Ok(response);
        }
        self.subscribe(caller, request, turn)?;
        self.assign_if_due(turn);
        let member = self
            .members
            .get_mut(id)
            .expect("it is known, or has just subscribed");
        member.epochs = Some([request.member_epoch, self.epoch]);
        member.session_end = now + settings.session_timeout;
        turn.wake_by(member.session_end);
        let mut interval = settings.heartbeat_interval;
        if !self.basis.is_current {
            interval = interval.min(self.basis.next.saturating_sub(now) + Duration::from_millis(1));
        }
        response.heartbeat_interval_ms = i32::try_from(interval.as_millis()).unwrap_or(i32::MAX);
        response.member_epoch = self.epoch;
        if request.member_epoch != self.epoch || request.subscribed_topic_names.is_some() {
            let topics = member.assigned.iter().map(|(id, own)| TopicPartitions {
                topic_id: *id,
                partitions: own.iter().map(|index| index.cast_signed()).collect(),
            });
            response.assignment = Some(Assignment {
                topic_partitions: topics.collect(),
            });
        }
        Ok(response)
    }

    fn admit(&self, id: &str, epoch: i32, max_size: usize) -> Result<(), MemberRefusal> {
        let is_its = |member: &ShareMember| {
            member
                .epochs
                .map_or(epoch <= self.epoch, |known| known.contains(&epoch))
        };
        let (error, message) = match self.members.get(id) {
            None if epoch != JOIN => (
                ErrorCode::UnknownMemberId,
                format!("Member {id} is not a member of the group."),
            ),
            None if self.size() >= max_size => (
                ErrorCode::GroupMaxSizeReached,
                format!(
                    "The share group has {max_size} members, the value of group.share.max.size."
                ),
            ),
            Some(member) if epoch > JOIN && !is_its(member) => (
                ErrorCode::FencedMemberEpoch,
                format!("Epoch {epoch} is not that of the member, which must join again."),
            ),
            _ => return Ok(()),
        };
        Err(MemberRefusal::new(error, message))
    }

    /// Adds the member, or changes its topics.
    fn subscribe(
        &mut self,
        caller: &Caller<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), MemberRefusal> {
        let Some(names) = &request.subscribed_topic_names else {
            return Ok(());
        };
        let names: BTreeSet<Rc<str>> = names.iter().map(Rc::from).collect();
        let names = Vec::from_iter(names);
        let known = self.members.get(&*request.member_id);
        if known.is_some_and(|known| known.topics == names) {
            return Ok(());
        }
        if turn.is_full {
            return Err(no_room());
        }
        let value = ShareMemberValue {
            rack_id: request
                .rack_id
                .clone()
                .or_else(|| known?.rack.clone().map(Into::into)),
            client_id: caller.client_id.into(),
            client_host: caller.client_host.into(),
            subscribed_topic_names: names.iter().map(|name| (&**name).into()).collect(),
        };
        self.make_room(&names, turn)?;
        for name in &names {
            self.learn_topic(name, None, turn);
        }
        turn.put(&key(turn.id, &request.member_id), &value, 0);
        self.set_member(&request.member_id, Some(ShareMember::of(&value)));
        Ok(())
    }

    fn assign_if_due(&mut self, turn: &mut Turn<'_>) {
        let topics = turn.context.topics;
        let basis = &mut self.basis;
        if basis.is_current && basis.topics_version == topics.version() {
            return;
        }
        let existing = self
            .topics
            .keys()
            .filter_map(|name| Some((name, topics.shareable(name)?)));
        let sizes: Vec<_> = existing
            .clone()
            .map(|(_, topic)| (topic.id, topic.partitions))
            .collect();
        basis.is_current &= basis.topics == sizes;
        (basis.topics, basis.topics_version) = (sizes, topics.version());
        if basis.is_current || turn.context.now < basis.next {
            return;
        }
        let mut members: Vec<_> = self
            .members
            .values_mut()
            .map(|member| (std::mem::take(&mut member.assigned), member, 0))
            .collect();
        for (name, topic) in existing {
            let mut readers: Vec<_> = members
                .iter_mut()
                .filter(|(_, member, _)| member.reads(name))
                .collect();
            // Those with the fewest partitions of other topics get the remainder.
            readers.sort_by_key(|(_, _, load)| *load);
            let mut parts: Vec<_> = readers
                .iter_mut()
                .map(|(before, ..)| before.remove(&topic.id).unwrap_or_default())
                .collect();
            if !parts.is_empty() {
                assign::spread(topic.partitions, &mut parts);
            }
            for ((_, member, load), part) in readers.into_iter().zip(parts) {
                *load += part.len();
                member.assigned.insert(topic.id, part);
            }
        }
        basis.assigned_bytes = members
            .iter()
            .map(|(_, _, load)| load * size_of::<u32>())
            .sum();
        (basis.is_current, basis.next) =
            (true, turn.context.now + settings(turn).assignment_interval);
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.store_epoch(turn);
        turn.outcome.has_rebalanced = true;
    }

    pub(super) fn described(&self, turn: &Turn<'_>) -> DescribedGroup<'static> {
        let members = self.members.iter().map(|(id, member)| {
            let assigned = member.assigned.iter().filter_map(|(id, own)| {
                Some(describe::TopicPartitions {
                    topic_id: *id,
                    topic_name: turn.context.topics.by_id(*id)?.name.to_owned().into(),
                    partitions: own.iter().map(|index| index.cast_signed()).collect(),
                })
            });
            describe::Member {
                member_id: id.to_string().into(),
                rack_id: member.rack.clone().map(Into::into),
                member_epoch: member.epochs.map_or(self.epoch, |[_, sent]| sent),
                client_id: member.client_id.clone().into(),
                client_host: member.client_host.clone().into(),
                subscribed_topic_names: member
                    .topics
                    .iter()
                    .map(|name| name.to_string().into())
                    .collect(),
                assignment: describe::Assignment {
                    topic_partitions: assigned.collect(),
                },
            }
        });
        DescribedGroup {
            group_id: turn.id.to_owned().into(),
            group_state: self.state_name().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.epoch,
            assignor_name: "simple".into(),
            members: members.collect(),
            ..DescribedGroup::default()
        }
    }
}
