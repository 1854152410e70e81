//! The stored progress of a share group, and who may change it.
//!
//! A leader first *opens* a partition with sequence 0 and a random number, its `writer`. From then
//! on, only that writer may store progress, with rising sequences. The next leader, a reset and a
//! deletion each replace the writer. So a former leader can't confirm an acknowledgement that its
//! successor does not know.

use streambus_planted as planted;
use streambus_proto::coordinators::{SharePartitionKey, SharePartitionValue};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use streambus_proto::messages::export_share_progress_response::{ExportedPartition, ExportedTopic};
use streambus_proto::messages::import_share_progress_request::{ImportedPartition, ImportedTopic};
use streambus_proto::messages::import_share_progress_response::{
    ImportedPartitionResult, ImportedTopicResult,
};
use streambus_proto::messages::sync_share_progress_request::SyncedPartition;
use streambus_proto::messages::sync_share_progress_response::SyncResult;
use streambus_proto::partition::PartitionKey;
use streambus_proto::share::{Fate, ShareProgress};

use super::{ShareGroup, topic_key};
use crate::groups::{Position, Topic, Turn};
use crate::shares::stored::StoredProgress;

/// No leader has this number.
const NO_WRITER: i64 = 0;
/// Progress may always grow to this size. So a full coordinator still serves ordinary groups.
const ORDINARY_BYTES: usize = 256;

#[derive(Debug, Clone)]
pub(super) struct StoredPartition {
    /// Its progress is a [`StoredProgress`].
    value: SharePartitionValue<'static>,
}

impl StoredPartition {
    pub(super) fn of(value: SharePartitionValue<'_>) -> StoredPartition {
        let value = SharePartitionValue {
            topic: value.topic.into_owned().into(),
            leader_epoch: value.leader_epoch,
            writer: value.writer,
            sequence: value.sequence,
            progress: value.progress.into_owned().into(),
        };
        StoredPartition { value }
    }

    fn bytes(&self) -> usize {
        2 * size_of::<StoredPartition>() + self.value.topic.len() + self.value.progress.len()
    }
}

pub(super) fn key(group: &str, (topic_id, partition): (TopicId, i32)) -> SharePartitionKey<'_> {
    SharePartitionKey {
        group_id: group.into(),
        topic_id,
        partition,
    }
}

impl ShareGroup {
    /// For each partition, the offset of a consumer group that would have the same lag.
    pub(crate) fn positions(&self) -> impl Iterator<Item = Position<'_>> {
        self.partitions
            .iter()
            .filter_map(|((_, partition), stored)| {
                let progress = StoredProgress::progress_in(&stored.value.progress)?;
                let offset = progress.end - progress.lag(0, progress.end);
                Some(Position {
                    topic: &stored.value.topic,
                    partition: *partition,
                    offset,
                })
            })
    }

    /// The topic of each partition with progress.
    pub(crate) fn topics_with_progress(&self) -> impl Iterator<Item = &str> {
        self.partitions.values().map(|stored| &*stored.value.topic)
    }

    /// The number of partitions with progress.
    pub(crate) fn partitions_with_progress(&self) -> usize {
        self.partitions.len()
    }

    /// Whether the group has got progress in another topic since the last call.
    pub(crate) fn take_new_topic(&mut self) -> bool {
        std::mem::take(&mut self.has_new_topic)
    }

    /// The group still knows their names, so it skips nothing of a topic that is created again.
    pub(crate) fn forget_deleted_topics(&mut self, turn: &mut Turn<'_>) {
        let gone = self
            .partitions
            .keys()
            .filter(|(id, _)| turn.context.topics.by_id(*id).is_none());
        self.remove_partitions(gone.copied().collect(), turn);
    }

    pub(super) fn has_begun(&self, partition: (TopicId, i32)) -> bool {
        self.partitions
            .get(&partition)
            .is_some_and(|stored| StoredProgress::is_begun(&stored.value.progress))
    }

    /// Whether the group has begun in a partition, or its start is deferred.
    pub(super) fn has_start(&self, key: PartitionKey) -> bool {
        let stored = self.partitions.get(&(key.topic, key.index));
        stored.is_some_and(|stored| !stored.value.progress.is_empty())
    }

    /// Stores that all records from an epoch on are new, unless the partition has a start. A leader
    /// that is choosing one must open the partition again.
    pub(super) fn defer_start(
        &mut self,
        key: PartitionKey,
        epoch: LeaderEpoch,
        turn: &mut Turn<'_>,
    ) {
        let topic = turn.context.topics.by_id(key.topic);
        let Some(topic) =
            topic.filter(|it| self.topics.contains_key(it.name) && !self.has_start(key))
        else {
            return;
        };
        let value = SharePartitionValue {
            topic: topic.name.into(),
            leader_epoch: 0,
            writer: NO_WRITER,
            sequence: 0,
            progress: StoredProgress::Deferred(epoch).encode().into(),
        };
        // A coordinator that is full opens no partition either, and its leaders log that.
        let _ = self.store((key.topic, key.index), value, turn);
    }

    fn remove_partitions(&mut self, partitions: Vec<(TopicId, i32)>, turn: &mut Turn<'_>) {
        for partition in partitions {
            turn.delete(&key(turn.id, partition));
            self.set_partition(partition, None);
        }
    }

    pub(super) fn set_partition(
        &mut self,
        partition: (TopicId, i32),
        stored: Option<StoredPartition>,
    ) {
        let progress = stored
            .as_ref()
            .and_then(|stored| StoredProgress::decode(&stored.value.progress));
        let awaits_leader = progress.is_some_and(|progress| match progress {
            StoredProgress::Unbegun => false,
            StoredProgress::Deferred(_) => true,
            StoredProgress::Begun(it, _) => {
                it.unfinished.iter().any(|one| one.fate != Fate::Deliver)
            }
        });
        if awaits_leader {
            self.awaiting_leaders.insert(partition);
        } else {
            self.awaiting_leaders.remove(&partition);
        }
        self.bytes += stored.as_ref().map_or(0, StoredPartition::bytes);
        let (id, _) = partition;
        let mut of_topic = self.partitions.range((id, i32::MIN)..=(id, i32::MAX));
        self.has_new_topic |= stored.is_some() && of_topic.next().is_none();
        let before = match stored {
            Some(stored) => self.partitions.insert(partition, stored),
            None => self.partitions.remove(&partition),
        };
        self.bytes -= before.as_ref().map_or(0, StoredPartition::bytes);
    }

    fn store(
        &mut self,
        partition: (TopicId, i32),
        value: SharePartitionValue<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        let known = self.partitions.get(&partition);
        if turn.is_full
            && known.is_none_or(|known| {
                value.progress.len() > known.value.progress.len().max(ORDINARY_BYTES)
            })
        {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        turn.put(&key(turn.id, partition), &value, 0);
        self.set_partition(partition, Some(StoredPartition::of(value)));
        Ok(())
    }

    /// Opens a partition for its leader, or stores that leader's progress.
    pub(super) fn sync(
        &mut self,
        asked: &SyncedPartition<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<SyncResult<'static>, ErrorCode> {
        let partition = (asked.topic_id, asked.partition_index);
        let topic = turn
            .context
            .topics
            .by_id(asked.topic_id)
            .filter(|topic| topic.has(asked.partition_index));
        let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let known = self.partitions.get(&partition).map(|known| &known.value);
        let mut own = known.filter(|known| known.writer == asked.writer);
        let mut value = SharePartitionValue {
            topic: topic.name.into(),
            leader_epoch: asked.leader_epoch,
            writer: asked.writer,
            sequence: asked.sequence,
            progress: (&*asked.progress).into(),
        };
        if asked.sequence == 0 {
            let initial = self
                .initial_partitions(&topic)
                .ok_or(ErrorCode::UnknownTopicOrPartition)?;
            if known.is_some_and(|known| known.leader_epoch > asked.leader_epoch) {
                return Err(ErrorCode::FencedLeaderEpoch);
            }
            let progress = known.map_or_default(|known| known.progress.clone());
            if own.is_none() {
                value.progress.clone_from(&progress);
                self.store(partition, value, turn)?;
            }
            return Ok(SyncResult {
                error_code: 0,
                is_added: asked.partition_index >= initial,
                progress,
            });
        }
        if planted::on("share-fences-no-writer") {
            own = known;
        }
        let own = own.ok_or(ErrorCode::FencedStateEpoch)?;
        if asked.sequence > own.sequence && own.progress != asked.progress {
            StoredProgress::progress_in(&asked.progress).ok_or(ErrorCode::InvalidRequest)?;
            self.store(partition, value, turn)?;
        }
        Ok(SyncResult::default())
    }

    pub(super) fn export(&self, name: &str, turn: &Turn<'_>) -> Option<ExportedTopic<'static>> {
        let topic = turn.context.topics.shareable(name)?;
        let stored = self.partitions.range((topic.id, 0)..=(topic.id, i32::MAX));
        let partitions = stored.filter_map(|((_, index), stored)| {
            Some(ExportedPartition {
                partition_index: *index,
                progress: StoredProgress::progress_in(&stored.value.progress)?
                    .encode()
                    .into(),
            })
        });
        Some(ExportedTopic {
            name: name.to_owned().into(),
            initial_partitions: self.initial_partitions(&topic)?,
            partitions: partitions.collect(),
        })
    }

    pub(super) fn import(
        &mut self,
        asked: &ImportedTopic<'_>,
        turn: &mut Turn<'_>,
    ) -> ImportedTopicResult<'static> {
        let topic = turn.context.topics.shareable(&asked.name);
        if topic.is_some() {
            self.learn_topic(
                &asked.name,
                Some(asked.initial_partitions).filter(|count| *count >= 0),
                turn,
            );
        }
        let partitions = asked.partitions.iter().map(|one| {
            let topic = topic
                .filter(|topic| topic.has(one.partition_index))
                .ok_or(ErrorCode::UnknownTopicOrPartition);
            let done = topic.and_then(|topic| self.replace(&topic, &one, turn));
            ImportedPartitionResult {
                partition_index: one.partition_index,
                error_code: done.err().unwrap_or_default().into(),
            }
        });
        ImportedTopicResult {
            name: asked.name.to_string().into(),
            partitions: partitions.collect(),
        }
    }

    fn replace(
        &mut self,
        topic: &Topic<'_>,
        asked: &ImportedPartition<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        let partition = (topic.id, asked.partition_index);
        let mut progress =
            ShareProgress::decode(&asked.progress).ok_or(ErrorCode::InvalidRequest)?;
        // Whatever the source of a mirror has done, it knows no record of a later epoch here.
        let current = turn
            .context
            .topics
            .leader_epoch(topic.id, asked.partition_index);
        progress.leader_epoch_max = progress.leader_epoch_max.into_iter().chain(current).min();
        let known = self.partitions.get(&partition).map(|known| &known.value);
        let value = SharePartitionValue {
            topic: topic.name.into(),
            leader_epoch: known.map_or(0, |known| known.leader_epoch),
            writer: NO_WRITER,
            sequence: 0,
            progress: progress.encode().into(),
        };
        if known == Some(&value) {
            return Ok(());
        }
        self.store(partition, value, turn)
    }

    /// Forgets a topic, as if the group had never subscribed to it.
    pub(super) fn delete_topic(
        &mut self,
        name: &str,
        turn: &mut Turn<'_>,
    ) -> DeleteShareGroupOffsetsResponseTopic<'static> {
        let id = turn.context.topics.shareable(name).map(|topic| topic.id);
        let mut result = DeleteShareGroupOffsetsResponseTopic {
            topic_name: name.to_owned().into(),
            topic_id: id.unwrap_or(TopicId::ZERO),
            ..DeleteShareGroupOffsetsResponseTopic::default()
        };
        if let Some(id) = id
            && self.topics.remove(name).is_some()
        {
            let stored = self.partitions.range((id, 0)..=(id, i32::MAX));
            self.remove_partitions(stored.map(|(partition, _)| *partition).collect(), turn);
            turn.delete(&topic_key(turn.id, name));
        } else {
            result.error_code = ErrorCode::UnknownTopicOrPartition.into();
            result.error_message = Some("The group has no offsets of this topic.".into());
        }
        result
    }
}
