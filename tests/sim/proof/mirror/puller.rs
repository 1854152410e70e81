//! Drives the rules of a mirrored partition between two simulated clusters, as the service does.

use std::cell::Cell;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use streambus_proto::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use streambus_proto::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
use streambus_rules::mirror_pull::{Pull, PullPosition, PullStep, PullStop};
use streambus_shards::{sleep, wall_ms};

use super::TOPIC;
use super::site::{PAUSE, Site};

/// Copies one partition.
pub(super) struct Puller {
    pub(super) from: Site,
    pub(super) to: Site,
    pub(super) source_topic: TopicId,
    pub(super) index: i32,
}

impl Puller {
    /// Copies until the mirror takes no more batches, or must stop. `acknowledged` follows the end
    /// of what the mirror has acknowledged.
    pub(super) async fn run(&self, acknowledged: &Cell<i64>) -> Result<(), PullStop> {
        while let Ok(position) = self.to.position(self.index).await {
            let mut end = position.log_end;
            let epoch = position.last_epoch;
            let mut pull = Pull::new(self.source_topic, PullPosition { end, epoch }, wall_ms());
            loop {
                let Some((records, log_start)) = self.step(&mut pull).await? else {
                    continue;
                };
                let appended = self.to.append(self.index, (end.0, log_start.0), &records);
                match appended.await {
                    Ok(_) => end = pull.position().end,
                    Err(ErrorCode::PolicyViolation) => return Ok(()),
                    Err(ErrorCode::InvalidRecord) => panic!("the source's batches are refused"),
                    Err(_) => break,
                }
                acknowledged.set(acknowledged.get().max(end.0));
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Sends one request to the source. Returns batches to append, and the source's log start.
    async fn step(&self, pull: &mut Pull) -> Result<Option<(Vec<u8>, Offset)>, PullStop> {
        let asked = match pull.step() {
            PullStep::Locate => {
                let found = self.from.epoch(self.index).await;
                found.map(|(topic, current)| pull.located(topic, current))
            }
            PullStep::Compare { current, last } => {
                let found = self.epoch_end(current, last).await;
                found.map(|(epoch, end)| pull.compared(epoch, end))
            }
            PullStep::Bound => match (self.bound(-2).await, self.bound(-1).await) {
                (Ok(start), Ok(end)) => Ok(pull.bounded(start, end)),
                (Err(code), _) | (_, Err(code)) => Err(code),
            },
            PullStep::Fetch { current, offset } => {
                match self.from.fetch((self.index, None), current, offset).await {
                    Ok(one) => {
                        let new = pull.fetched(&one.records, one.high_watermark, wall_ms())?;
                        let new = one.records[new].to_vec();
                        return Ok((!new.is_empty()).then_some((new, one.log_start)));
                    }
                    Err(ErrorCode::OffsetOutOfRange) => {
                        pull.out_of_range();
                        Ok(Ok(()))
                    }
                    Err(code) => Err(code),
                }
            }
        };
        if let Ok(decided) = asked {
            decided?;
        } else {
            pull.doubt();
            sleep(PAUSE).await;
        }
        Ok(None)
    }

    async fn epoch_end(
        &self,
        current: LeaderEpoch,
        last: LeaderEpoch,
    ) -> Result<(LeaderEpoch, Offset), ErrorCode> {
        let partition = OffsetForLeaderPartition {
            partition: self.index,
            current_leader_epoch: current.0,
            leader_epoch: last.0,
        };
        let topic = OffsetForLeaderTopic {
            topic: TOPIC.into(),
            partitions: vec![partition].into(),
        };
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![topic].into(),
        };
        let reply = self.from.call(self.index, &request).await?;
        let answer = reply.read().unwrap();
        let topic = answer.topics.iter().next().unwrap();
        let found = topic.partitions.iter().next().unwrap();
        self.from.heed(found.error_code).await?;
        Ok((LeaderEpoch(found.leader_epoch), Offset(found.end_offset)))
    }

    async fn bound(&self, timestamp: i64) -> Result<Offset, ErrorCode> {
        let partition = ListOffsetsPartition {
            partition_index: self.index,
            timestamp,
            ..Default::default()
        };
        let topic = ListOffsetsTopic {
            name: TOPIC.into(),
            partitions: vec![partition].into(),
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![topic].into(),
            ..Default::default()
        };
        let reply = self.from.call(self.index, &request).await?;
        let answer = reply.read().unwrap();
        let topic = answer.topics.iter().next().unwrap();
        let found = topic.partitions.iter().next().unwrap();
        self.from.heed(found.error_code).await?;
        Ok(Offset(found.offset))
    }
}
