//! `OffsetDelete`, and what happens to offsets when a transaction ends.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{ProducerId, TopicId};
use streambus_proto::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use streambus_proto::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::topic;
use crate::groups::{Answer, BatchNumber, Caller, Context, Groups, Outcome};

impl Groups {
    /// `OffsetDelete`: deletes offsets of topics that no member consumes.
    pub fn delete_offsets(
        &mut self,
        caller: &Caller<'_>,
        request: &OffsetDeleteRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let id = &*request.group_id;
        let refused = |error: ErrorCode| {
            Answer::OffsetDelete(OffsetDeleteResponse {
                error_code: error.into(),
                ..OffsetDeleteResponse::default()
            })
        };
        if id.is_empty() {
            // Although offsets can be committed for this group id.
            return self.answer(caller.ticket, refused(ErrorCode::InvalidGroupId));
        }
        let outcome = self.turn(id, context, |entry, turn| {
            entry.end_overdue(turn);
            if let Err(error) = entry.group.check_delete_offsets() {
                turn.answer(caller.ticket, refused(error));
                return;
            }
            let names = request.topics.iter().map(|asked| asked.name);
            let names = names.filter(|name| context.topics.by_name(name).is_some());
            let unread = entry.group.unread(names.map(Box::from).collect());
            let topics = request.topics.iter().map(|asked| {
                let found = topic(context.topics, false, &asked.name, TopicId::ZERO);
                let is_read = !unread.contains(&*asked.name);
                let partitions = asked.partitions.iter().map(|asked_partition| {
                    let partition = asked_partition.partition_index;
                    let error = match found {
                        Ok(topic) if !topic.has(partition) => ErrorCode::UnknownTopicOrPartition,
                        Ok(_) if is_read => ErrorCode::GroupSubscribedToTopic,
                        Ok(_) => {
                            entry.offsets.delete(&asked.name, partition, turn);
                            ErrorCode::None
                        }
                        Err(error) => error,
                    };
                    OffsetDeleteResponsePartition {
                        partition_index: partition,
                        error_code: error.into(),
                    }
                });
                OffsetDeleteResponseTopic {
                    partitions: partitions.collect(),
                    name: asked.name.clone().into_owned().into(),
                }
            });
            let topics = topics.collect();
            let response = OffsetDeleteResponse {
                topics,
                ..OffsetDeleteResponse::default()
            };
            turn.answer(caller.ticket, Answer::OffsetDelete(response));
        });
        outcome.unwrap_or_else(|| self.answer(caller.ticket, refused(ErrorCode::GroupIdNotFound)))
    }

    /// Called when a transaction's marker was appended to the partition. The offsets that the
    /// producer committed in the transaction become valid, or are dropped. The marker counts as a
    /// batch of records; returns its number.
    pub fn end_transaction(&mut self, producer: ProducerId, is_committed: bool) -> BatchNumber {
        self.last_batch.0 += 1;
        for group in self.replay_marker(producer, is_committed) {
            if let Some(entry) = self.by_id.get_mut(&*group) {
                entry.last_batch = self.last_batch;
            }
        }
        self.last_batch
    }

    /// Applies a transaction's marker of the log. Returns the groups that it concerns.
    pub fn replay_marker(
        &mut self,
        producer: ProducerId,
        is_committed: bool,
    ) -> impl Iterator<Item = Box<str>> + use<> {
        let groups = self.transactions.remove(&producer).unwrap_or_default();
        for group in &groups {
            if let Some(entry) = self.by_id.get_mut(&**group) {
                entry.offsets.end_transaction(producer, is_committed);
                entry.is_transactional |= is_committed;
                entry.count_bytes(&mut self.memory);
            }
        }
        groups.into_iter()
    }
}
