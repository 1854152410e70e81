//! Requests about streams groups, before the group itself handles them.

use streambus_proto::coordinators::StreamsRecord;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::streams_group_describe_response::DescribedGroup;
use streambus_proto::messages::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest};
use streambus_proto::wire::DecodeError;

use super::{StreamsBeat, StreamsGroup, check_streams_heartbeat};
use crate::groups::classic::ClassicGroup;
use crate::groups::consumer::{JOIN, MemberRefusal, no_room, not_found, too_long};
use crate::groups::group::Group;
use crate::groups::{Answer, Caller, Context, Groups, ID_BYTES_MAX, Outcome};

fn of_another_type(id: &str) -> MemberRefusal {
    MemberRefusal::new(
        ErrorCode::GroupIdNotFound,
        format!("Group {id} is not a streams group."),
    )
}

impl Groups {
    /// `StreamsGroupHeartbeat`.
    pub fn streams_heartbeat(
        &mut self,
        caller: &Caller<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let refused = |it: MemberRefusal| {
            Answer::StreamsHeartbeat(StreamsBeat::refused(it.error, it.message))
        };
        if let Err(beat) = check_streams_heartbeat(request) {
            return self.answer(caller.ticket, Answer::StreamsHeartbeat(beat));
        }
        let id = &*request.group_id;
        let joins = request.member_epoch == JOIN;
        let is_new = joins && !self.by_id.contains_key(id);
        let refusal = if is_new && id.len() > ID_BYTES_MAX {
            Some(too_long("GroupId", ID_BYTES_MAX))
        } else {
            (is_new && !self.takes_new_groups()).then(no_room)
        };
        if let Some(refusal) = refusal {
            return self.answer(caller.ticket, refused(refusal));
        }
        if is_new {
            self.insert(id, Group::Streams(Box::default()));
        }
        let outcome = self.turn(id, context, |entry, turn| {
            if joins && matches!(entry.group, Group::Classic(_)) {
                entry.end_overdue(turn);
            }
            let beat = match &mut entry.group {
                Group::Streams(group) => group.heartbeat((caller, request), turn, |_| ()),
                // It keeps its offsets.
                Group::Classic(classic) if joins && classic.is_unused() => {
                    let mut group = Box::<StreamsGroup>::default();
                    let beat = group.heartbeat((caller, request), turn, ClassicGroup::delete);
                    beat.inspect(|_| entry.group = Group::Streams(group))
                }
                Group::Classic(_) | Group::Consumer(_) | Group::Share(_) => {
                    Err(of_another_type(id))
                }
            };
            turn.is_deleted |= is_new && beat.is_err();
            turn.answer(
                caller.ticket,
                beat.map_or_else(refused, Answer::StreamsHeartbeat),
            );
        });
        outcome.unwrap_or_else(|| self.answer(caller.ticket, refused(not_found(id))))
    }

    /// Describes one group of a `StreamsGroupDescribe` request.
    pub fn describe_streams_group(
        &mut self,
        (caller, id, context): (&Caller<'_>, &str, &Context<'_>),
        request: &StreamsGroupDescribeRequest<'_>,
    ) -> Outcome {
        let answer = |described: Result<DescribedGroup<'static>, MemberRefusal>| {
            Answer::StreamsDescribed(Box::new(described.unwrap_or_else(|refusal| {
                DescribedGroup {
                    error_code: refusal.error.into(),
                    error_message: Some(refusal.message.into()),
                    group_id: id.to_owned().into(),
                    ..DescribedGroup::default()
                }
            })))
        };
        let outcome = self.turn(id, context, |entry, turn| {
            let described = match &mut entry.group {
                Group::Streams(group) => {
                    group.follow_topics(turn);
                    Ok(group.described(id, request.include_topology_description))
                }
                Group::Classic(_) | Group::Consumer(_) | Group::Share(_) => {
                    Err(of_another_type(id))
                }
            };
            turn.answer(caller.ticket, answer(described));
        });
        outcome.unwrap_or_else(|| self.answer(caller.ticket, answer(Err(not_found(id)))))
    }

    /// Applies a record of a streams group.
    pub(crate) fn replay_streams(
        &mut self,
        record: StreamsRecord<'_>,
        has_value: bool,
    ) -> Result<(), DecodeError> {
        let id = match &record {
            StreamsRecord::Epochs(key, _) => key.group_id.clone(),
            StreamsRecord::Topology(key, _) => key.group_id.clone(),
            StreamsRecord::Member(key, _) => key.group_id.clone(),
        };
        match (
            self.by_id.get_mut(&*id).map(|entry| &mut entry.group),
            record,
        ) {
            (Some(Group::Streams(_)), StreamsRecord::Epochs(_, None)) => self.replay_deletion(&id),
            (Some(Group::Streams(group)), record) => group.replay(record)?,
            (_, record) if has_value => {
                let mut group = Box::<StreamsGroup>::default();
                group.replay(record)?;
                self.insert(&id, Group::Streams(group));
                self.wake_replayed(&id);
            }
            _ => {}
        }
        Ok(())
    }
}
