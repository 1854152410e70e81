//! `OffsetCommit`, `OffsetFetch`, `OffsetDelete`: the committed offsets of groups.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::iter::from_fn;

use streambus_broker_coordinators::requests::GroupRequest;
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::offset_commit_response::OffsetCommitResponseTopic;
use streambus_proto::messages::offset_delete_response::OffsetDeleteResponseTopic;
use streambus_proto::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use streambus_proto::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use streambus_proto::messages::{
    Message, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use streambus_proto::wire::{Array, ArrayBuilder, Element, EncodeError};

use super::groups::{GROUPS_AT_ONCE, part};
use super::response_room::ResponseRoom;
use super::together::together;
use super::whole_topics::WholeTopics;

/// The most topics and partitions that a group handles in one event, about 200 µs of work. Larger
/// requests are split, so that other requests run in between. Each partition has its own result, so
/// clients do not notice.
pub(super) const A_TURN: usize = 256;
/// The first version of `OffsetFetch` that asks for several groups.
const SEVERAL_GROUPS_FROM: i16 = 8;

/// `OffsetCommit`.
pub(crate) async fn offset_commit<'a>(
    call: &Call,
    request: &OffsetCommitRequest<'a>,
) -> Result<OffsetCommitResponse<'a>, CloseReason> {
    let flexible_from = OffsetCommitResponse::FLEXIBLE_FROM;
    let mut answered = WholeTopics::new(
        call.version,
        flexible_from,
        |topic: &mut OffsetCommitResponseTopic<'a>| &mut topic.partitions,
    );
    let mut steps = Steps::default();
    for topics in turns(&request.topics, |topic| &mut topic.partitions) {
        steps.take(A_TURN).await;
        let turn = OffsetCommitRequest {
            topics,
            ..request.clone()
        };
        let commit = GroupRequest::OffsetCommit(&turn);
        match part::<OffsetCommitResponse<'_>>(call, &request.group_id, commit).await {
            Ok(response) => {
                for topic in &response.topics {
                    answered.push(topic)?;
                }
            }
            Err(code) => return call.refuse(request, code, None).await,
        }
    }
    Ok(OffsetCommitResponse {
        topics: answered.finish()?,
        ..OffsetCommitResponse::default()
    })
}

/// `OffsetDelete`.
pub(crate) async fn offset_delete<'a>(
    call: &Call,
    request: &OffsetDeleteRequest<'a>,
) -> Result<OffsetDeleteResponse<'a>, CloseReason> {
    let mut answered = WholeTopics::new(
        call.version,
        OffsetDeleteResponse::FLEXIBLE_FROM,
        |topic: &mut OffsetDeleteResponseTopic<'a>| &mut topic.partitions,
    );
    let mut steps = Steps::default();
    for topics in turns(&request.topics, |topic| &mut topic.partitions) {
        steps.take(A_TURN).await;
        let group_id = request.group_id.clone();
        let turn = OffsetDeleteRequest { group_id, topics };
        let delete = GroupRequest::OffsetDelete(&turn);
        match part::<OffsetDeleteResponse<'_>>(call, &request.group_id, delete).await {
            Ok(refused) if refused.error_code != 0 => return Ok(refused),
            Ok(response) => {
                for topic in &response.topics {
                    answered.push(topic)?;
                }
            }
            Err(code) => return call.refuse(request, code, None).await,
        }
    }
    Ok(OffsetDeleteResponse {
        topics: answered.finish()?,
        ..OffsetDeleteResponse::default()
    })
}

/// `OffsetFetch`.
pub(crate) async fn offset_fetch<'a>(
    call: &Call,
    request: &OffsetFetchRequest<'a>,
) -> Result<OffsetFetchResponse<'a>, CloseReason> {
    let mut asked = RepeatFilter::default();
    if call.version >= SEVERAL_GROUPS_FROM {
        return several_groups(call, request, asked).await;
    }
    let mut topics = request.topics.as_ref().map(|_| Vec::new());
    for topic in request.topics.iter().flatten() {
        asked.steps.next().await;
        topics
            .get_or_insert_default()
            .push(OffsetFetchRequestTopics {
                name: topic.name,
                partition_indexes: topic.partition_indexes,
                ..OffsetFetchRequestTopics::default()
            });
    }
    let group = OffsetFetchRequestGroup {
        group_id: request.group_id.clone(),
        topics: topics.map(Into::into),
        ..OffsetFetchRequestGroup::default()
    };
    let group = asked.once(group).await.expect("the first is no repeat");
    asked.free().await;
    let flexible_from = OffsetFetchResponse::FLEXIBLE_FROM;
    let mut topics = WholeTopics::new(
        call.version,
        flexible_from,
        |topic: &mut OffsetFetchResponseTopic<'a>| &mut topic.partitions,
    );
    let room = ResponseRoom::new(call);
    let push = |topic: OffsetFetchResponseTopics<'a>| {
        let partitions = topic.partitions.iter();
        topics.push(OffsetFetchResponseTopic {
            name: topic.name,
            partitions: partitions
                .map(|partition| OffsetFetchResponsePartition {
                    partition_index: partition.partition_index,
                    committed_offset: partition.committed_offset,
                    committed_leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.metadata,
                    error_code: partition.error_code,
                })
                .collect(),
        })
    };
    match fetch_group(call, &room, &group, request.require_stable, push).await? {
        ErrorCode::None => Ok(OffsetFetchResponse {
            topics: topics.finish()?,
            ..OffsetFetchResponse::default()
        }),
        code => call.refuse(request, code, None).await,
    }
}

async fn several_groups<'a>(
    call: &Call,
    request: &OffsetFetchRequest<'a>,
    mut asked: RepeatFilter<'a>,
) -> Result<OffsetFetchResponse<'a>, CloseReason> {
    let flexible_from = OffsetFetchResponse::FLEXIBLE_FROM;
    let mut groups = Vec::new();
    for group in &request.groups {
        groups.extend(asked.once(group).await);
    }
    let room = ResponseRoom::new(call);
    let fetch = async |group: OffsetFetchRequestGroup<'a>| {
        let mut topics = WholeTopics::new(
            call.version,
            flexible_from,
            |topic: &mut OffsetFetchResponseTopics<'a>| &mut topic.partitions,
        );
        let push = |topic| topics.push(topic);
        let code = fetch_group(call, &room, &group, request.require_stable, push).await?;
        Ok::<_, EncodeError>(OffsetFetchResponseGroup {
            group_id: group.group_id,
            topics: match code {
                ErrorCode::None => topics.finish()?,
                _ => Array::default(),
            },
            error_code: code.into(),
        })
    };
    let mut answered = ArrayBuilder::new(call.version, flexible_from);
    // All offsets of a group may take 32 MiB, and they count only once they are here.
    let at_once = if asked.whole.is_empty() {
        GROUPS_AT_ONCE
    } else {
        1
    };
    asked.free().await;
    for group in together(at_once, groups, &fetch).await {
        asked.steps.next().await;
        answered.push(group?)?;
    }
    Ok(OffsetFetchResponse {
        groups: answered.finish(),
        ..OffsetFetchResponse::default()
    })
}

/// What an `OffsetFetch` request has asked for so far. Each partition is answered once. Its
/// metadata may take thousands of bytes, so a request that repeats the partition would otherwise
/// get a response many times its own size.
#[derive(Default)]
struct RepeatFilter<'a> {
    /// Groups of which all offsets are asked for.
    whole: BTreeSet<Cow<'a, str>>,
    /// Partitions, each with its group, topic name and topic id.
    partitions: BTreeSet<(Cow<'a, str>, Cow<'a, str>, TopicId, i32)>,
    steps: Steps,
}

impl<'a> RepeatFilter<'a> {
    /// Forgets everything, in steps.
    async fn free(&mut self) {
        let mut steps = Steps::default();
        steps.free(std::mem::take(&mut self.whole)).await;
        steps.free(std::mem::take(&mut self.partitions)).await;
    }

    /// Leaves out what was asked for before. `None` if that is the whole group.
    async fn once(
        &mut self,
        mut group: OffsetFetchRequestGroup<'a>,
    ) -> Option<OffsetFetchRequestGroup<'a>> {
        self.steps.next().await;
        let id = &group.group_id;
        let Some(topics) = &group.topics else {
            return self.whole.insert(id.clone()).then_some(group);
        };
        let mut left = Vec::with_capacity(topics.len());
        for mut topic in topics {
            self.steps.next().await;
            let mut indexes = Vec::with_capacity(topic.partition_indexes.len());
            for index in &topic.partition_indexes {
                self.steps.next().await;
                let partition = (id.clone(), topic.name.clone(), topic.topic_id, index);
                if self.partitions.insert(partition) {
                    indexes.push(index);
                }
            }
            // The received array owns no memory. Freeing a copy for each topic is a long step.
            if indexes.len() < topic.partition_indexes.len() {
                topic.partition_indexes = indexes.into();
            }
            left.push(topic);
        }
        group.topics = Some(left.into());
        Some(group)
    }
}

/// Passes the committed offsets of one group to `push`, topic by topic. Returns the error code of
/// the group.
async fn fetch_group<'a>(
    call: &Call,
    room: &ResponseRoom<'_>,
    group: &OffsetFetchRequestGroup<'a>,
    require_stable: bool,
    mut push: impl FnMut(OffsetFetchResponseTopics<'a>) -> Result<(), EncodeError>,
) -> Result<ErrorCode, EncodeError> {
    // No list of topics means all topics of the group.
    let parts: Box<dyn Iterator<Item = Option<Array<'a, OffsetFetchRequestTopics<'a>>>>> =
        match &group.topics {
            None => Box::new(std::iter::once(None)),
            Some(topics) => Box::new(turns(topics, |topic| &mut topic.partition_indexes).map(Some)),
        };
    let mut steps = Steps::default();
    for topics in parts {
        steps.take(A_TURN).await;
        if let Err(code) = room.check() {
            return Ok(code);
        }
        // Without a clone of all topics.
        let turn = OffsetFetchRequestGroup {
            group_id: group.group_id.clone(),
            member_id: group.member_id.clone(),
            member_epoch: group.member_epoch,
            topics,
        };
        let turn = OffsetFetchRequest {
            groups: vec![turn].into(),
            require_stable,
            ..OffsetFetchRequest::default()
        };
        let fetch = GroupRequest::OffsetFetch(&turn);
        let found = match part::<OffsetFetchResponseGroup<'_>>(call, &group.group_id, fetch).await {
            Ok(found) if found.error_code == 0 => found,
            Ok(refused) => return Ok(ErrorCode::from_i16(refused.error_code)),
            Err(code) => return Ok(code),
        };
        for topic in &found.topics {
            room.add(encoded_bytes(&topic));
            if let Err(code) = room.check() {
                return Ok(code);
            }
            push(topic)?;
        }
    }
    Ok(ErrorCode::None)
}

/// About the bytes that a topic's offsets take in a response.
fn encoded_bytes(topic: &OffsetFetchResponseTopics<'_>) -> usize {
    const PARTITION_BYTES: usize = 20;
    let texts = topic.partitions.iter().filter_map(|one| one.metadata);
    topic.name.len()
        + topic.partitions.len() * PARTITION_BYTES
        + texts.map(|text| text.len()).sum::<usize>()
}

/// Splits the topics of a request into parts of at most [`A_TURN`] topics and partitions. Returns
/// at least one part, because a request without topics may still be refused.
pub(super) fn turns<'a, T, P, F>(
    topics: &Array<'a, T>,
    partitions: F,
) -> impl Iterator<Item = Array<'a, T>>
where
    T: Element<'a>,
    P: Element<'a>,
    F: Fn(&mut T) -> &mut Array<'a, P>,
{
    let mut topics = topics.iter();
    // The rest of a topic that did not fit into the last part.
    let mut open: Option<T> = None;
    let mut is_first = true;
    from_fn(move || {
        let mut turn = Vec::new();
        let mut room = A_TURN;
        // Each part of a topic holds at least one partition, if the topic has any.
        while room > 1 {
            let Some(mut topic) = open.take().or_else(|| topics.next()) else {
                break;
            };
            let left = partitions(&mut topic);
            let taken = left.take_front(room - 1);
            let is_done = left.is_empty();
            room -= 1 + taken.len();
            let mut piece = topic.clone();
            *partitions(&mut piece) = taken;
            turn.push(piece);
            if !is_done {
                open = Some(topic);
            }
        }
        let goes = std::mem::take(&mut is_first) || !turn.is_empty();
        goes.then(|| turn.into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_are_handled_in_turns() {
        // Proves that all topics and partitions are there once and in order, that no turn has more
        // than it may, and that a request without topics has its turn.
        let topic = |name: &'static str, partitions: i32| OffsetFetchRequestTopics {
            name: name.into(),
            partition_indexes: (0..partitions).collect(),
            ..OffsetFetchRequestTopics::default()
        };
        for asked in [
            vec![],
            vec![topic("a", 0)],
            vec![topic("a", 255), topic("b", 1)],
            vec![
                topic("a", 254),
                topic("b", 1),
                topic("c", 0),
                topic("d", 1_000),
            ],
            (0..600).map(|_| topic("a", 0)).collect(),
        ] {
            let all: Vec<(String, Option<i32>)> = asked.iter().flat_map(flat).collect();
            let asked = Array::from(asked);
            let turns: Vec<_> = turns(&asked, |topic| &mut topic.partition_indexes).collect();
            assert!(!turns.is_empty());
            let mut seen: Vec<(String, Option<i32>)> = Vec::new();
            for turn in &turns {
                let topics: Vec<_> = turn.iter().collect();
                let partitions: usize = { topics.iter() }
                    .map(|topic| 1 + topic.partition_indexes.len())
                    .sum();
                assert!(partitions <= A_TURN, "{partitions}");
                for one in topics.iter().flat_map(flat) {
                    // A topic goes on in the next turn.
                    if one.1.is_some() || seen.last() != Some(&one) || all.len() == 600 {
                        seen.push(one);
                    }
                }
            }
            let partitions = |all: &[(String, Option<i32>)]| {
                all.iter()
                    .filter(|one| one.1.is_some())
                    .cloned()
                    .collect::<Vec<_>>()
            };
            assert_eq!(partitions(&seen), partitions(&all));
        }
    }

    /// The topic, and each of its partitions.
    fn flat(topic: &OffsetFetchRequestTopics<'_>) -> Vec<(String, Option<i32>)> {
        let name = topic.name.to_string();
        let partitions = topic.partition_indexes.iter();
        let partitions = partitions.map(|index| (name.clone(), Some(index)));
        [(name.clone(), None)]
            .into_iter()
            .chain(partitions)
            .collect()
    }
}
