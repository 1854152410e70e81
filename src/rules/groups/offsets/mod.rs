//! The committed offsets of a group, and offsets of open transactions.

mod commit;
mod delete;
mod expiry;
mod fetch;
mod table;

use std::collections::BTreeMap;

use streambus_planted as planted;
use streambus_proto::coordinators::{OffsetCommitKey, OffsetCommitValue};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{ProducerId, TopicId};

use super::admin::Position;
use super::topics::{Topic, Topics};
use super::turn::Turn;

pub(super) use commit::Committer;
pub(super) use expiry::{Retention, Upkeep};
use table::OffsetTable;

/// The committed offset of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CommittedOffset {
    offset: i64,
    /// The leader epoch of the last consumed record, or -1 if the client did not send it.
    leader_epoch: i32,
    /// The text that the client stored with the offset.
    metadata: Box<str>,
    expiry: Expiry,
    /// The id of the topic. All zeros in old records.
    topic_id: TopicId,
    /// Increases with each commit of the group. So a transaction that ends late does not replace a
    /// newer commit.
    order: u64,
}

impl CommittedOffset {
    /// The memory that it takes in a table, where a vector may have room for twice as many.
    fn bytes(&self) -> usize {
        2 * size_of::<(i32, CommittedOffset)>() + self.metadata.len()
    }
}

/// A committed offset with all that a copy of it needs.
#[derive(Debug, Clone, Copy)]
pub struct StoredOffset<'a> {
    /// The partition and the offset.
    pub position: Position<'a>,
    /// The leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// The text that the client stored with the offset.
    pub metadata: &'a str,
}

/// When an offset expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expiry {
    /// Some time after its commit, which was at this time.
    AfterCommit(i64),
    /// At this time, which old clients may choose.
    At(i64),
}

/// All offsets of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct GroupOffsets {
    committed: OffsetTable,
    /// Offsets of open transactions, by producer.
    pending: BTreeMap<ProducerId, OffsetTable>,
    last_order: u64,
    /// Whether a table has got a topic that has no committed offset.
    has_new_topic: bool,
}

impl GroupOffsets {
    /// Whether the group has no offsets.
    pub(super) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.pending.is_empty()
    }

    /// The number of offsets, including those of open transactions.
    fn len(&self) -> usize {
        self.committed.len() + self.pending.values().map(OffsetTable::len).sum::<usize>()
    }

    /// The memory that the offsets take.
    pub(super) fn bytes(&self) -> usize {
        let pending = self.pending.values().map(OffsetTable::bytes);
        self.committed.bytes() + pending.sum::<usize>()
    }

    fn tables(&self) -> impl Iterator<Item = &OffsetTable> {
        std::iter::once(&self.committed).chain(self.pending.values())
    }

    /// The topics with offsets, including those of open transactions. May repeat.
    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        let topics = self.tables().flat_map(OffsetTable::iter);
        topics.map(|(topic, _)| topic)
    }

    /// At least the number of different [`GroupOffsets::topics`].
    pub(super) fn topic_count_max(&self) -> usize {
        self.tables().map(OffsetTable::topic_count).sum()
    }

    /// Whether [`GroupOffsets::topics`] may have got another name since the last call.
    pub(super) fn take_new_topic(&mut self) -> bool {
        std::mem::take(&mut self.has_new_topic)
    }

    /// Each committed offset.
    pub(super) fn positions(&self) -> impl Iterator<Item = Position<'_>> {
        self.stored().map(|stored| stored.position)
    }

    /// The same with leader epochs and metadata.
    pub(super) fn stored(&self) -> impl Iterator<Item = StoredOffset<'_>> {
        self.committed.iter().flat_map(|(topic, partitions)| {
            let partitions = partitions.iter();
            partitions.map(move |(partition, committed)| StoredOffset {
                position: Position {
                    topic,
                    partition: *partition,
                    offset: committed.offset,
                },
                leader_epoch: committed.leader_epoch,
                metadata: &committed.metadata,
            })
        })
    }

    /// Whether an open transaction may still change the offset.
    fn is_pending(&self, topic: &str, partition: i32) -> bool {
        let mut tables = self.pending.values();
        tables.any(|table| table.get(topic, partition).is_some())
    }

    /// Stores an offset at once, or when the producer's transaction is committed.
    fn commit(
        &mut self,
        mut producer: Option<ProducerId>,
        topic: &str,
        partition: i32,
        mut committed: CommittedOffset,
    ) {
        if planted::on("show-pending-offsets") {
            producer = None;
        }
        self.last_order += 1;
        committed.order = self.last_order;
        let is_committed = producer.is_some() && self.committed.has_topic(topic);
        let table = match producer {
            Some(producer) => self.pending.entry(producer).or_default(),
            None => &mut self.committed,
        };
        let topics = table.topic_count();
        table.put(topic, partition, committed);
        self.has_new_topic |= table.topic_count() > topics && !is_committed;
    }

    /// The memory that is freed when [`GroupOffsets::commit`] replaces an offset. 0 if there is
    /// none.
    fn replaced_bytes(&self, producer: Option<ProducerId>, topic: &str, partition: i32) -> usize {
        let table = match producer {
            Some(producer) => self.pending.get(&producer),
            None => Some(&self.committed),
        };
        let replaced = table.and_then(|table| table.get(topic, partition));
        replaced.map_or(0, CommittedOffset::bytes)
    }

    /// Ends a transaction. Its offsets become valid, or are dropped.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, is_committed: bool) {
        let Some(table) = self.pending.remove(&producer) else {
            return;
        };
        if !is_committed {
            return;
        }
        for (topic, partition, pending) in table.into_entries() {
            let current = self.committed.get(&topic, partition);
            if current.is_none_or(|current| current.order < pending.order) {
                self.committed.put(&topic, partition, pending);
            }
        }
    }

    /// Removes an offset, including those of open transactions.
    fn remove(&mut self, topic: &str, partition: i32) {
        self.committed.remove(topic, partition);
        self.pending.retain(|_, table| {
            table.remove(topic, partition);
            !table.is_empty()
        });
    }

    /// Removes an offset if there is one, and writes this to the log.
    fn delete(&mut self, topic: &str, partition: i32, turn: &mut Turn<'_>) {
        if self.committed.get(topic, partition).is_some() || self.is_pending(topic, partition) {
            self.remove(topic, partition);
            write_deletion(topic, partition, turn);
        }
    }

    /// Removes matching offsets, including those of open transactions, and writes this to the log.
    fn delete_where(
        &mut self,
        turn: &mut Turn<'_>,
        mut gone: impl FnMut(&str, i32, &CommittedOffset) -> bool,
    ) {
        let mut removed = Vec::new();
        let tables = self.pending.values_mut();
        for table in std::iter::once(&mut self.committed).chain(tables) {
            table.retain(|topic, partition, committed| {
                let gone = gone(topic, partition, committed);
                if gone {
                    removed.push((Box::<str>::from(topic), partition));
                }
                !gone
            });
        }
        self.pending.retain(|_, table| !table.is_empty());
        for (topic, partition) in removed {
            // The record deletes all offsets of the partition, also one that is left.
            let is_left = self.committed.get(&topic, partition).is_some()
                || self.is_pending(&topic, partition);
            if !is_left {
                write_deletion(&topic, partition, turn);
            }
        }
    }

    /// Removes all offsets of a deleted group.
    pub(super) fn delete_all(&mut self, turn: &mut Turn<'_>) {
        self.delete_where(turn, |_, _, _| true);
    }

    /// Applies a record of the log.
    pub(super) fn replay(
        &mut self,
        producer: Option<ProducerId>,
        key: &OffsetCommitKey<'_>,
        value: Option<&OffsetCommitValue<'_>>,
    ) {
        let Some(value) = value else {
            self.remove(&key.topic, key.partition);
            return;
        };
        let committed = CommittedOffset {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: (&*value.metadata).into(),
            expiry: match value.expire_timestamp {
                -1 => Expiry::AfterCommit(value.commit_timestamp),
                at => Expiry::At(at),
            },
            topic_id: value.topic_id,
            order: 0,
        };
        self.commit(producer, &key.topic, key.partition, committed);
    }
}

fn write_deletion(topic: &str, partition: i32, turn: &mut Turn<'_>) {
    turn.delete(&OffsetCommitKey {
        group: turn.id.into(),
        topic: topic.into(),
        partition,
    });
}

/// The topic that a request means, by its id or its name.
fn topic<'t>(
    topics: &'t dyn Topics,
    by_id: bool,
    name: &str,
    id: TopicId,
) -> Result<Topic<'t>, ErrorCode> {
    if by_id {
        topics.by_id(id).ok_or(ErrorCode::UnknownTopicId)
    } else {
        let topic = topics.by_name(name);
        topic.ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}
