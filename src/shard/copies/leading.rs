//! What a leader does for its followers.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::replicas::Replicas;
use streambus_rules::partition::{Common, compare};
use streambus_shards::now;
use streambus_storage::{Batches, ReadPlan, StorageError};

use super::{Comparison, Content, Copies, News, Outbox};
use crate::shard::Shard;
use crate::shard::hosted::Hosted;
use streambus_metadata::{NodeId, PartitionPlace};

/// The copies of a partition that this core leads.
pub(in crate::shard) struct Led {
    pub(in crate::shard) replicas: Replicas<NodeId>,
    /// The number of copies, without those that a move adds.
    pub(super) count: usize,
    readers: Vec<Reader>,
}

/// A follower whose log has nothing that this one has not.
struct Reader {
    node: NodeId,
    outbox: Rc<Outbox>,
    /// The first offset that was not sent.
    next: Offset,
    /// Whether the partition is in the outbox.
    is_listed: bool,
    /// The log start and the high watermark that were sent last.
    told: (Offset, Offset),
}

/// A node that copies partitions, as it introduced itself on a connection.
#[derive(Debug, Clone, Copy)]
pub struct FollowingNode {
    /// The node.
    pub node: NodeId,
    /// The broker epoch of its latest start.
    pub broker_epoch: u64,
}

impl Led {
    /// `count` is the number of copies without those that a move adds.
    pub(super) fn new(place: &PartitionPlace, count: usize, log_end: Offset, now: Duration) -> Led {
        Led {
            replicas: Replicas::new(
                place.leader,
                (place.in_sync.clone(), place.partition_epoch),
                log_end,
                now,
            ),
            count,
            readers: Vec::new(),
        }
    }

    /// The controller has decided another place with the same leader epoch.
    pub(in crate::shard) fn decided(&mut self, place: &PartitionPlace, count: usize) {
        let stays = |node: NodeId| place.lane_on(node).is_some();
        self.readers.retain(|reader| stays(reader.node));
        self.replicas.keep(stays);
        self.replicas
            .decided(place.in_sync.clone(), place.partition_epoch);
        self.count = count;
    }

    pub(super) fn tell(&mut self, key: PartitionKey) {
        for reader in self.readers.iter_mut().filter(|reader| !reader.is_listed) {
            reader.is_listed = true;
            reader.outbox.push(key);
        }
    }

    /// As [`Led::tell`], but only for followers that know another log start or high watermark.
    pub(super) fn tell_positions(&mut self, key: PartitionKey, positions: (Offset, Offset)) {
        if self.readers.iter().any(|reader| reader.told != positions) {
            self.tell(key);
        }
    }

    fn reader(&mut self, outbox: &Rc<Outbox>) -> Option<&mut Reader> {
        let mut readers = self.readers.iter_mut();
        readers.find(|reader| Rc::ptr_eq(&reader.outbox, outbox))
    }
}

/// The copies of a partition, if this core leads it under this epoch.
fn led(hosted: &mut Hosted, leader_epoch: LeaderEpoch) -> Option<&mut Led> {
    let is_current = hosted.partition.leader_epoch() == leader_epoch;
    match &mut hosted.copies {
        Copies::Led(led) if is_current => Some(led),
        _ => None,
    }
}

impl Shard {
    /// Compares a follower's log with this core's. If the follower may copy, the partition gets
    /// into the outbox. Otherwise returns what to tell it.
    pub fn compare(
        &self,
        outbox: &Rc<Outbox>,
        follower: FollowingNode,
        question: &Comparison,
    ) -> Option<News> {
        let Comparison {
            key,
            leader_epoch,
            tail,
        } = *question;
        let answer = |content| {
            Some(News {
                key,
                leader_epoch,
                content,
            })
        };
        let has_copy = self.image(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            place.lane_on(follower.node)
        });
        let hosted = self.partitions.led_mut(key);
        let Some(mut hosted) = hosted.filter(|_| has_copy.is_some()) else {
            return answer(Content::NotLed);
        };
        let (log_start, log_end) = (hosted.partition.log_start(), hosted.partition.log_end());
        let history = hosted.epochs(key);
        let Some(led) = led(&mut hosted, leader_epoch) else {
            return answer(Content::NotLed);
        };
        match compare(tail, &history, (log_start, log_end)) {
            Common::All => {}
            differs => return answer(Content::Differs(differs)),
        }
        let FollowingNode { node, broker_epoch } = follower;
        let now = now().since_start();
        led.replicas.joined(node, broker_epoch, log_end, now);
        led.readers.retain(|reader| reader.node != node);
        led.readers.push(Reader {
            node,
            outbox: Rc::clone(outbox),
            next: tail.end,
            is_listed: true,
            told: (Offset(0), Offset(0)),
        });
        outbox.push(key);
        None
    }

    /// A follower reports that everything before `end` is durable there.
    pub fn copied(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        end: Offset,
    ) {
        let Some(mut hosted) = self.partitions.led_mut(key) else {
            return;
        };
        let ends = (
            hosted.partition.log_end(),
            hosted.partition.high_watermark(),
        );
        let Some(led) = led(&mut hosted, leader_epoch) else {
            return;
        };
        // A report counts only from the connection on which the logs were compared.
        let Some(reader) = led.reader(outbox).filter(|reader| end <= reader.next) else {
            return;
        };
        let node = reader.node;
        let may_join = led.replicas.reported(node, end, ends, now().since_start());
        hosted.look_at_copies(key);
        if may_join {
            self.cluster.in_sync_due.push(key);
        }
    }

    /// The next batches of a partition in the outbox, about `bytes_max` bytes. If there are more,
    /// the partition gets into the outbox again. `None` if there is nothing to tell any more.
    pub async fn next_news(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
        bytes_max: usize,
    ) -> Option<News> {
        let (lane, leader_epoch, from, until) = {
            let mut hosted = self.partitions.led_mut(key)?;
            let (epoch, until) = (
                hosted.partition.leader_epoch(),
                hosted.partition.durable_end(),
            );
            let reader = led(&mut hosted, epoch)?.reader(outbox)?;
            reader.is_listed = false;
            let from = reader.next;
            (Rc::clone(&hosted.lane), epoch, from, until)
        };
        let news = |content| {
            Some(News {
                key,
                leader_epoch,
                content,
            })
        };
        let read = if from >= until {
            Ok(ReadPlan::Ready(Batches {
                next_offset: from,
                ..Batches::default()
            }))
        } else {
            lane.read(key, from, bytes_max, until)
        };
        let read = match read {
            Ok(ReadPlan::Ready(batches)) => Ok(batches),
            Ok(ReadPlan::Cold(cold)) => cold.read().await,
            Err(failed) => Err(failed),
        };
        let mut hosted = self.partitions.led_mut(key)?;
        let (log_start, high_watermark) = (
            hosted.partition.log_start(),
            hosted.partition.high_watermark(),
        );
        let reader = led(&mut hosted, leader_epoch)?.reader(outbox)?;
        let batches = match read {
            Ok(batches) => batches,
            Err(StorageError::OffsetOutOfRange { .. }) if from < log_start => {
                return news(Content::Differs(Common::Nothing(log_start)));
            }
            Err(failed) => {
                tracing::error!(partition = %key, offset = from.0, error = %failed, "a follower can't copy a partition, because it can't be read");
                return news(Content::NotLed);
            }
        };
        if batches.bufs.is_empty() && from < until {
            tracing::error!(partition = %key, offset = from.0, "a follower can't copy a partition, because its last batches are missing");
            return news(Content::NotLed);
        }
        reader.next = batches.next_offset;
        reader.told = (log_start, high_watermark);
        if reader.next < until && !reader.is_listed {
            reader.is_listed = true;
            outbox.push(key);
        }
        news(Content::Batches {
            from,
            high_watermark,
            log_start,
            batches: batches.bufs,
        })
    }
}
