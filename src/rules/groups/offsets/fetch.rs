//! `OffsetFetch`: returns the committed offsets of a group.

use std::borrow::Cow;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestGroup;
use streambus_proto::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};

use super::{CommittedOffset, GroupOffsets, topic};
use crate::groups::{Answer, Caller, Context, Groups, Outcome, Topics};

/// From this version on, requests name topics by id.
const BY_ID_FROM: i16 = 10;

/// The offsets of a group, as one client may see them.
struct View<'o> {
    /// `None` if the group does not exist.
    offsets: Option<&'o GroupOffsets>,
    /// Whether to hide offsets that an open transaction may still change.
    require_stable: bool,
}

impl View<'_> {
    fn partition(
        &self,
        topic: &str,
        id: TopicId,
        partition: i32,
    ) -> OffsetFetchResponsePartitions<'static> {
        let Some(offsets) = self.offsets else {
            return unknown(partition, ErrorCode::None);
        };
        if self.require_stable && offsets.is_pending(topic, partition) {
            return unknown(partition, ErrorCode::UnstableOffsetCommit);
        }
        let committed = offsets.committed.get(topic, partition);
        // The offset may belong to a deleted topic with the same name.
        let of_this = |known: &&CommittedOffset| {
            known.topic_id == id || [known.topic_id, id].contains(&TopicId::ZERO)
        };
        match committed.filter(of_this) {
            None => unknown(partition, ErrorCode::None),
            Some(committed) => OffsetFetchResponsePartitions {
                partition_index: partition,
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                metadata: Some(committed.metadata.to_string().into()),
                error_code: ErrorCode::None.into(),
            },
        }
    }

    /// The offsets of all topics of the group. If topics are named by id, only of those that exist.
    fn all(&self, by_id: bool, topics: &dyn Topics) -> Vec<OffsetFetchResponseTopics<'static>> {
        let committed = self
            .offsets
            .into_iter()
            .flat_map(|offsets| offsets.committed.iter());
        let committed = committed.filter_map(|(name, partitions)| {
            let id = topics.by_name(name).map_or(TopicId::ZERO, |topic| topic.id);
            if by_id && id == TopicId::ZERO {
                return None;
            }
            let partitions = partitions.iter();
            let partitions = partitions.map(|(partition, _)| self.partition(name, id, *partition));
            Some(OffsetFetchResponseTopics {
                partitions: partitions.collect(),
                name: name.to_owned().into(),
                topic_id: id,
            })
        });
        committed.collect()
    }
}

/// A partition without a committed offset.
fn unknown(partition: i32, error: ErrorCode) -> OffsetFetchResponsePartitions<'static> {
    OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Cow::Borrowed("")),
        error_code: error.into(),
    }
}

impl Groups {
    /// Answers one group of an `OffsetFetch` request. Requests of versions with a single group are
    /// converted to the later form.
    pub fn fetch_offsets(
        &self,
        caller: &Caller<'_>,
        request: &OffsetFetchRequestGroup<'_>,
        require_stable: bool,
        context: &Context<'_>,
    ) -> Outcome {
        let by_id = caller.version >= BY_ID_FROM;
        let entry = self.by_id.get(&*request.group_id);
        let member = request.member_id.as_deref();
        let allowed = entry.map_or(Ok(()), |entry| {
            entry.group.check_fetch(member, request.member_epoch)
        });
        let mut response = OffsetFetchResponseGroup {
            group_id: request.group_id.clone().into_owned().into(),
            ..OffsetFetchResponseGroup::default()
        };
        let view = View {
            offsets: entry.map(|entry| &entry.offsets),
            require_stable,
        };
        match (allowed, &request.topics) {
            (Err(error), _) => response.error_code = error.into(),
            (Ok(()), None) => response.topics = view.all(by_id, context.topics).into(),
            (Ok(()), Some(topics)) => {
                let topics = topics.iter().map(|asked| {
                    let found = if by_id {
                        topic(context.topics, true, "", asked.topic_id)
                            .map(|topic| (topic.name, topic.id))
                    } else {
                        let current = context.topics.by_name(&asked.name);
                        Ok((
                            &*asked.name,
                            current.map_or(TopicId::ZERO, |topic| topic.id),
                        ))
                    };
                    let partitions = asked.partition_indexes.iter().map(|partition| match found {
                        Ok((name, id)) => view.partition(name, id, partition),
                        Err(error) => unknown(partition, error),
                    });
                    OffsetFetchResponseTopics {
                        partitions: partitions.collect(),
                        name: asked.name.clone().into_owned().into(),
                        topic_id: asked.topic_id,
                    }
                });
                response.topics = topics.collect();
            }
        }
        let after = entry.map_or(self.last_batch, |entry| entry.last_batch);
        let mut outcome = Outcome {
            after,
            ..Outcome::default()
        };
        outcome
            .answers
            .push(caller.ticket, Answer::OffsetFetch(response));
        outcome
    }
}
