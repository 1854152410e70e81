//! Requests about share groups, before and after the group itself handles them.

use std::rc::Rc;

use streambus_proto::coordinators::ShareRecord;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::messages::share_group_describe_response::DescribedGroup;
use streambus_proto::messages::sync_share_progress_response::SyncResult;
use streambus_proto::messages::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, ExportShareProgressResponse,
    ImportShareProgressRequest, ImportShareProgressResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, SyncShareProgressRequest, SyncShareProgressResponse,
};
use streambus_proto::partition::PartitionKey;
use streambus_proto::wire::DecodeError;

use super::ShareGroup;
use super::members::{JOIN, LEAVE};
use crate::groups::consumer::{MemberRefusal, no_room, too_long};
use crate::groups::group::Group;
use crate::groups::{
    Answer, Caller, Context, Groups, ID_BYTES_MAX, Outcome, Position, Topics, Turn,
};

const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Makes an answer of this kind from a response or a refusal.
macro_rules! answer {
    ($kind:ident $response:ident $(, $field:ident: $value:expr)?) => {
        |result: Result<$response<'static>, MemberRefusal>| {
            Answer::$kind(result.unwrap_or_else(|refusal| $response {
                error_code: refusal.error.into(),
                error_message: Some(refusal.message.into()),
                $($field: $value,)?
                ..$response::default()
            }))
        }
    };
}

/// A request about the share group with this id.
type ShareEvent<'a> = (&'a Caller<'a>, &'a str, &'a Context<'a>);

impl Groups {
    /// `ShareGroupHeartbeat`.
    pub fn share_heartbeat(
        &mut self,
        event: ShareEvent<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
    ) -> Outcome {
        let caller = event.0;
        let answer = answer!(ShareHeartbeat ShareGroupHeartbeatResponse);
        if let Err(refusal) = check(request) {
            return self.answer(caller.ticket, answer(Err(refusal)));
        }
        self.share_turn(
            event,
            request.member_epoch == JOIN,
            answer,
            |group, turn| group.heartbeat(caller, request, turn),
        )
    }

    /// Describes one group of a `ShareGroupDescribe` request.
    pub fn describe_share_group(&mut self, event: ShareEvent<'_>) -> Outcome {
        let answer = answer!(ShareDescribed DescribedGroup, group_id: event.1.to_owned().into());
        self.share_turn(
            event,
            false,
            answer,
            |group, turn| Ok(group.described(turn)),
        )
    }

    /// `ExportShareProgress`. `DescribeShareGroupOffsets` is made from it.
    pub fn export_share_progress(&mut self, event: ShareEvent<'_>) -> Outcome {
        let answer = answer!(ShareExported ExportShareProgressResponse);
        self.share_turn(event, false, answer, |group, turn| {
            Ok(ExportShareProgressResponse {
                topics: group
                    .topics
                    .keys()
                    .filter_map(|name| group.export(name, turn))
                    .collect(),
                ..ExportShareProgressResponse::default()
            })
        })
    }

    /// `ImportShareProgress`. `AlterShareGroupOffsets` becomes one.
    pub fn import_share_progress(
        &mut self,
        event: ShareEvent<'_>,
        request: &ImportShareProgressRequest<'_>,
    ) -> Outcome {
        let answer = answer!(ShareImported ImportShareProgressResponse);
        self.share_turn(event, true, answer, |group, turn| {
            require_empty(group, turn)?;
            let existing = request
                .topics
                .iter()
                .filter(|topic| turn.context.topics.shareable(&topic.name).is_some());
            let names: Vec<Rc<str>> = existing.map(|topic| topic.name.into()).collect();
            group.make_room(&names, turn)?;
            Ok(ImportShareProgressResponse {
                topics: request
                    .topics
                    .iter()
                    .map(|topic| group.import(&topic, turn))
                    .collect(),
                ..ImportShareProgressResponse::default()
            })
        })
    }

    /// `DeleteShareGroupOffsets`.
    pub fn delete_share_progress(
        &mut self,
        event: ShareEvent<'_>,
        request: &DeleteShareGroupOffsetsRequest<'_>,
    ) -> Outcome {
        let answer = answer!(ShareDeleted DeleteShareGroupOffsetsResponse);
        self.share_turn(event, false, answer, |group, turn| {
            require_empty(group, turn)?;
            Ok(DeleteShareGroupOffsetsResponse {
                responses: request
                    .topics
                    .iter()
                    .map(|topic| group.delete_topic(&topic.topic_name, turn))
                    .collect(),
                ..DeleteShareGroupOffsetsResponse::default()
            })
        })
    }

    /// `SyncShareProgress`, which only the leaders of partitions send.
    pub fn sync_share_progress(
        &mut self,
        event: ShareEvent<'_>,
        request: &SyncShareProgressRequest<'_>,
    ) -> Outcome {
        let answer = |result: Result<_, MemberRefusal>| {
            Answer::ShareSynced(result.unwrap_or_else(|refusal| SyncShareProgressResponse {
                error_code: refusal.error.into(),
                ..SyncShareProgressResponse::default()
            }))
        };
        self.share_turn(event, false, answer, |group, turn| {
            let refused = |code: ErrorCode| SyncResult {
                error_code: code.into(),
                ..SyncResult::default()
            };
            Ok(SyncShareProgressResponse {
                error_code: 0,
                partitions: request
                    .partitions
                    .iter()
                    .map(|one| group.sync(&one, turn).unwrap_or_else(refused))
                    .collect(),
                ..SyncShareProgressResponse::default()
            })
        })
    }

    /// The partitions that a share group has never fetched, and that it will read from their start.
    /// `is_earliest` says that it reads all of them so.
    pub fn unbegun_positions<'t>(
        &self,
        id: &str,
        topics: &'t dyn Topics,
        is_earliest: bool,
    ) -> Vec<Position<'t>> {
        let Some(group) = self.share_group(id) else {
            return Vec::new();
        };
        let known = group
            .topics
            .keys()
            .filter_map(|name| topics.shareable(name));
        let unbegun = known.flat_map(|topic| {
            let first = group
                .initial_partitions(&topic)
                .filter(|_| !is_earliest)
                .unwrap_or(0);
            let indexes = (first..topic.partitions.cast_signed())
                .filter(move |index| !group.has_begun((topic.id, *index)));
            indexes.map(move |partition| Position {
                topic: topic.name,
                partition,
                offset: 0,
            })
        });
        unbegun.collect()
    }

    /// The partitions that a share group subscribes to, and in which its start still depends on the
    /// time of the first fetch.
    pub fn unfixed_share_starts(&self, id: &str, topics: &dyn Topics) -> Vec<PartitionKey> {
        let Some(group) = self.share_group(id) else {
            return Vec::new();
        };
        let is_read = |name: &&Rc<str>| group.members.values().any(|member| member.reads(name));
        let read = group
            .topics
            .keys()
            .filter(is_read)
            .filter_map(|name| topics.shareable(name));
        let keys = read.flat_map(|topic| {
            let initial = group.initial_partitions(&topic).unwrap_or(0);
            (0..initial.min(topic.partitions.cast_signed())).map(move |index| PartitionKey {
                topic: topic.id,
                index,
            })
        });
        keys.filter(|key| !group.has_start(*key)).collect()
    }

    /// Stores for each of these partitions that its records are new from an epoch on.
    pub fn defer_share_starts(
        &mut self,
        id: &str,
        starts: &[(PartitionKey, LeaderEpoch)],
        context: &Context<'_>,
    ) -> Outcome {
        let outcome = self.turn(id, context, |entry, turn| {
            if let Group::Share(group) = &mut entry.group {
                for (key, epoch) in starts {
                    group.defer_start(*key, *epoch, turn);
                }
            }
        });
        self.index_awaiting_leaders(id);
        outcome.unwrap_or_default()
    }

    /// The epoch of a share group, and the partitions of one of its members.
    pub fn share_assignment<'a>(
        &'a self,
        id: &str,
        member: &str,
    ) -> Option<(i32, impl Iterator<Item = PartitionKey> + use<'a>)> {
        let group = self.share_group(id)?;
        let keys = group
            .members
            .get(member)?
            .assigned
            .iter()
            .flat_map(|(topic, own)| {
                own.iter().map(|index| PartitionKey {
                    topic: *topic,
                    index: index.cast_signed(),
                })
            });
        Some((group.epoch, keys))
    }

    /// The share groups with dead letters or deferred starts that wait for a leader, and where.
    pub fn awaiting_leaders(
        &self,
    ) -> impl Iterator<Item = (&Rc<str>, impl Iterator<Item = (TopicId, i32)>)> {
        self.awaiting_leaders
            .iter()
            .filter_map(|id| Some((id, self.share_group(id)?.awaiting_leaders.iter().copied())))
    }

    fn index_awaiting_leaders(&mut self, id: &str) {
        if self
            .share_group(id)
            .is_none_or(|group| group.awaiting_leaders.is_empty())
        {
            self.awaiting_leaders.remove(id);
        } else {
            self.awaiting_leaders.insert(id.into());
        }
    }

    fn share_group(&self, id: &str) -> Option<&ShareGroup> {
        match &self.by_id.get(id)?.group {
            Group::Share(group) => Some(group),
            _ => None,
        }
    }

    /// Passes a request to its group. If `act` refuses, it must write nothing for a new group.
    fn share_turn<T>(
        &mut self,
        (caller, id, context): ShareEvent<'_>,
        may_create: bool,
        answer: impl Fn(Result<T, MemberRefusal>) -> Answer,
        act: impl FnOnce(&mut ShareGroup, &mut Turn<'_>) -> Result<T, MemberRefusal>,
    ) -> Outcome {
        let not_found = |what: &str| {
            MemberRefusal::new(ErrorCode::GroupIdNotFound, format!("Group {id} {what}."))
        };
        let is_new = !self.by_id.contains_key(id);
        if is_new {
            let refusal = if id.is_empty() {
                Some(MemberRefusal::new(
                    ErrorCode::InvalidGroupId,
                    "GroupId can't be empty.",
                ))
            } else if !may_create {
                Some(not_found("not found"))
            } else if id.len() > ID_BYTES_MAX {
                Some(too_long("GroupId", ID_BYTES_MAX))
            } else {
                (!self.takes_new_groups()).then(no_room)
            };
            if let Some(refusal) = refusal {
                return self.answer(caller.ticket, answer(Err(refusal)));
            }
            self.insert(id, Group::Share(Box::default()));
        }
        let outcome = self.turn(id, context, |entry, turn| {
            let Group::Share(group) = &mut entry.group else {
                return turn.answer(
                    caller.ticket,
                    answer(Err(not_found(
                        "is not a share group: use another id, or delete it",
                    ))),
                );
            };
            let result = act(group, turn);
            turn.is_deleted = is_new && result.is_err();
            if is_new && result.is_ok() && group.epoch == 0 {
                group.store_epoch(turn);
            }
            turn.answer(caller.ticket, answer(result));
        });
        self.index_awaiting_leaders(id);
        outcome.expect("the group exists, or was inserted above")
    }

    /// Applies a record, if it belongs to a share group.
    pub(crate) fn replay_share(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        let Some(record) = ShareRecord::decode(key, value)? else {
            return Ok(());
        };
        let id = match &record {
            ShareRecord::Epoch(key, _) => key.group_id.clone(),
            ShareRecord::Member(key, _) => key.group_id.clone(),
            ShareRecord::Topic(key, _) => key.group_id.clone(),
            ShareRecord::Partition(key, _) => key.group_id.clone(),
        };
        match (
            self.by_id.get_mut(&*id).map(|entry| &mut entry.group),
            record,
        ) {
            (Some(Group::Share(_)), ShareRecord::Epoch(_, None)) => self.remove(&id),
            (Some(Group::Share(group)), record) => group.replay(record),
            (_, record) if value.is_some() => {
                let mut group = Box::<ShareGroup>::default();
                group.replay(record);
                self.insert(&id, Group::Share(group));
                self.wake_replayed(&id);
            }
            _ => {}
        }
        self.index_awaiting_leaders(&id);
        Ok(())
    }
}

fn require_empty(group: &mut ShareGroup, turn: &mut Turn<'_>) -> Result<(), MemberRefusal> {
    // A busy core may handle the request before the group's alarm.
    group.elapsed(turn);
    if group.size() == 0 {
        return Ok(());
    }
    Err(MemberRefusal::new(
        ErrorCode::NonEmptyGroup,
        "The group has members: stop them first.",
    ))
}

fn check(request: &ShareGroupHeartbeatRequest<'_>) -> Result<(), MemberRefusal> {
    let invalid = |message: String| Err(MemberRefusal::new(ErrorCode::InvalidRequest, message));
    let rack = request.rack_id.iter().map(|rack| ("RackId", rack));
    for (field, text) in [
        ("MemberId", &request.member_id),
        ("GroupId", &request.group_id),
    ]
    .into_iter()
    .chain(rack)
    {
        if text.trim().is_empty() {
            return invalid(format!("{field} can't be empty."));
        }
        if text.len() > ID_BYTES_MAX {
            return Err(too_long(field, ID_BYTES_MAX));
        }
    }
    let names = || request.subscribed_topic_names.iter().flatten();
    if request.member_epoch < LEAVE {
        invalid("MemberEpoch is invalid.".to_owned())
    } else if request.member_epoch == JOIN && names().next().is_none() {
        invalid("SubscribedTopicNames must be set in first request.".to_owned())
    } else if names().nth(super::TOPICS_MAX).is_some() {
        invalid(format!(
            "A share group can't have more than {} topics.",
            super::TOPICS_MAX
        ))
    } else if names().any(|name| name.len() > TOPIC_NAME_BYTES_MAX) {
        Err(too_long("A topic's name", TOPIC_NAME_BYTES_MAX))
    } else {
        Ok(())
    }
}
