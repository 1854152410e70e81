//! Requests about consumer groups, before and after the group itself handles them.

use streambus_proto::coordinators::GroupRecord;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::consumer_group_describe_response::DescribedGroup;
use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::heartbeat::{self, MemberRefusal};
use super::{ConsumerGroup, record};
use crate::groups::classic::ClassicGroup;
use crate::groups::group::Group;
use crate::groups::{Answer, Caller, Context, Groups, ID_BYTES_MAX, Outcome, Turn};

impl Groups {
    /// `ConsumerGroupHeartbeat`.
    pub fn consumer_heartbeat(
        &mut self,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let refused = |refusal: MemberRefusal| Answer::ConsumerHeartbeat(refusal.response());
        if let Err(refusal) = heartbeat::check(caller, request, &self.settings) {
            return self.answer(caller.ticket, refused(refusal));
        }
        let id = &*request.group_id;
        let is_new = request.member_epoch == heartbeat::JOIN && !self.by_id.contains_key(id);
        if is_new && id.len() > ID_BYTES_MAX {
            return self.answer(
                caller.ticket,
                refused(heartbeat::too_long("GroupId", ID_BYTES_MAX)),
            );
        }
        if is_new && !self.takes_new_groups() {
            return self.answer(caller.ticket, refused(heartbeat::no_room()));
        }
        if is_new {
            self.insert(id, Group::Consumer(Box::default()));
        }
        let outcome = self.turn(id, context, |entry, turn| {
            let response = entry.group.consumer_heartbeat(caller, request, turn);
            turn.is_deleted |= is_new && response.is_err();
            let answer = response.map_or_else(refused, Answer::ConsumerHeartbeat);
            turn.answer(caller.ticket, answer);
        });
        outcome.unwrap_or_else(|| self.answer(caller.ticket, refused(not_found(id))))
    }

    /// Describes one group of a `ConsumerGroupDescribe` request.
    pub fn describe_consumer_group(
        &mut self,
        caller: &Caller<'_>,
        id: &str,
        context: &Context<'_>,
    ) -> Outcome {
        let refused = |MemberRefusal { error, message }: MemberRefusal| {
            Answer::ConsumerDescribed(DescribedGroup {
                error_code: error.into(),
                error_message: Some(message.into()),
                group_id: id.to_owned().into(),
                ..DescribedGroup::default()
            })
        };
        let outcome = self.turn(id, context, |entry, turn| {
            let answer = match &entry.group {
                Group::Consumer(group) => {
                    Answer::ConsumerDescribed(group.consumer_described(id, turn))
                }
                Group::Classic(_) | Group::Share(_) | Group::Streams(_) => {
                    refused(not_a_consumer_group(id))
                }
            };
            turn.answer(caller.ticket, answer);
        });
        outcome.unwrap_or_else(|| self.answer(caller.ticket, refused(not_found(id))))
    }

    /// Applies a record of a consumer group.
    pub(crate) fn replay_consumer(&mut self, record: GroupRecord<'_>) {
        let Some((id, has_value)) = record::group(&record) else {
            return;
        };
        let id = id.to_owned();
        let entry = self.by_id.get_mut(&*id);
        let is_known = entry.is_some_and(|entry| matches!(entry.group, Group::Consumer(_)));
        if !is_known && !has_value {
            // The group was already removed.
            return;
        }
        if matches!(record, GroupRecord::ConsumerGroupMetadata(_, None)) {
            self.replay_deletion(&id);
            return;
        }
        if !is_known {
            self.insert(&id, Group::Consumer(Box::default()));
        }
        if let Some(entry) = self.by_id.get_mut(&*id)
            && let Group::Consumer(group) = &mut entry.group
        {
            group.replay(record);
        }
        self.wake_replayed(&id);
    }
}

impl Group {
    fn consumer_heartbeat(
        &mut self,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse<'static>, MemberRefusal> {
        match self {
            Group::Consumer(group) if heartbeat::is_departure(request) => {
                group.depart(request, turn)
            }
            Group::Consumer(group) => {
                let sender = group.admit(caller, request, turn)?;
                Ok(group.heartbeat(sender, caller, request, turn))
            }
            Group::Classic(classic)
                if request.member_epoch == heartbeat::JOIN && classic.is_empty() =>
            {
                let mut group = ConsumerGroup::default();
                let sender = group.admit(caller, request, turn)?;
                ClassicGroup::delete(turn);
                let response = group.heartbeat(sender, caller, request, turn);
                *self = Group::Consumer(Box::new(group));
                Ok(response)
            }
            Group::Classic(classic) if request.member_epoch == heartbeat::JOIN => {
                let mut group = upgraded(classic, turn)?;
                let sender = group.admit(caller, request, turn)?;
                classic.dismiss(ErrorCode::RebalanceInProgress, &mut turn.outcome.answers);
                ClassicGroup::delete(turn);
                group.store(turn);
                let response = group.heartbeat(sender, caller, request, turn);
                *self = Group::Consumer(Box::new(group));
                Ok(response)
            }
            Group::Classic(_) | Group::Share(_) | Group::Streams(_) => {
                Err(not_a_consumer_group(turn.id))
            }
        }
    }
}

/// Converts a classic group with members to a consumer group. Does not change the classic one.
fn upgraded(classic: &ClassicGroup, turn: &Turn<'_>) -> Result<ConsumerGroup, MemberRefusal> {
    let id = turn.id;
    let refused = |reason: &str| {
        let message =
            format!("Group {id} is a classic group with members, and can't change over: {reason}.");
        MemberRefusal::new(ErrorCode::GroupIdNotFound, message)
    };
    let settings = turn.settings;
    if !settings.consumer_migration_policy.allows_upgrade() {
        return Err(refused("group.consumer.migration.policy forbids it"));
    }
    let (generation, migrants) = classic
        .migrants()
        .ok_or_else(|| refused("its members do not read topics"))?;
    if migrants.len() > settings.consumer_max_size {
        return Err(refused("it has more members than group.consumer.max.size"));
    }
    let group = ConsumerGroup::of_classic(generation, migrants, turn);
    group.ok_or_else(|| refused("its assignment strategy says more than topics and partitions"))
}

pub(crate) fn not_found(id: &str) -> MemberRefusal {
    MemberRefusal::new(ErrorCode::GroupIdNotFound, format!("Group {id} not found."))
}

fn not_a_consumer_group(id: &str) -> MemberRefusal {
    MemberRefusal::new(
        ErrorCode::GroupIdNotFound,
        format!("Group {id} is not a consumer group."),
    )
}
