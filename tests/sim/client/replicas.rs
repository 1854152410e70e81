//! Reads each replica of a partition by itself, as consumers in the racks of the replicas do.

use std::collections::BTreeMap;

use streambus_client::router::Topic;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::records::{Batches, DecompressLimits};

use super::{CallError, Client};
use crate::checkers::replicas::{Replica, StoredBatch};
use crate::history::Log;

const FETCH_BYTES_MAX: i32 = 1 << 20;
/// After this many, the replica counts as ending there.
const EMPTY_ANSWERS_MAX: u32 = 10;

impl Client {
    /// All topics, with the broker's own.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn all_topics(&self) -> Result<Vec<Topic>, CallError> {
        Ok(self.look_up_topics(None).await?.topics)
    }

    /// Has a broker move its replicas of these partitions. Returns the code of each.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn move_to_disk(
        &self,
        broker: i32,
        (topic, partitions): (&str, Vec<i32>),
        path: &str,
    ) -> Result<Vec<i16>, CallError> {
        let topic = AlterReplicaLogDirTopic {
            name: topic.to_owned().into(),
            partitions: partitions.into(),
        };
        let dir = AlterReplicaLogDir {
            path: path.to_owned().into(),
            topics: vec![topic].into(),
        };
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![dir].into(),
        };
        let reply = self.call(Some(BrokerId(broker)), &request).await?;
        let mut codes = Vec::new();
        for topic in &reply.read()?.results {
            codes.extend(topic.partitions.iter().map(|one| one.error_code));
        }
        Ok(codes)
    }

    /// The other broker that this one names to a consumer in a rack, if any.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn closer_replica(
        &self,
        broker: BrokerId,
        log: Log,
        rack: &str,
    ) -> Result<Option<BrokerId>, CallError> {
        let reply = self
            .call(Some(broker), &request(rack, log, Offset(0)))
            .await?;
        let mut closer = None;
        for topic in &reply.read()?.responses {
            for data in &topic.partitions {
                CallError::check(data.error_code)?;
                closer = Some(BrokerId(data.preferred_read_replica)).filter(|id| id.0 >= 0);
            }
        }
        Ok(closer)
    }

    /// The committed batches of the replica on a broker.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn read_replica(&self, broker: BrokerId, log: Log) -> Result<Replica, CallError> {
        let rack = self
            .router
            .borrow()
            .broker(broker)
            .and_then(|one| one.rack.clone());
        let rack = rack.unwrap_or_default();
        let (mut batches, mut next) = (Vec::new(), Offset(0));
        let (mut keys, mut scratch, mut empty_answers) = (BTreeMap::new(), Vec::new(), 0);
        loop {
            let reply = self.call(Some(broker), &request(&rack, log, next)).await?;
            let answer = reply.read()?;
            let topic = answer.responses.iter().next();
            let data = topic.and_then(|topic| topic.partitions.iter().next());
            let data = data.ok_or(CallError::Lost("no partition in the answer".to_owned()))?;
            if next.0 < data.log_start_offset {
                next = Offset(data.log_start_offset);
                continue;
            }
            CallError::check(data.error_code)?;
            let from = next;
            let records = data.records.bytes().unwrap_or_default();
            for batch in Batches::new(records).map_while(Result::ok) {
                next = batch.next_offset();
                let read = batch.records(&mut scratch, DecompressLimits::default());
                for record in read.into_iter().flatten().flatten() {
                    if let Some(key) = record.key {
                        keys.insert(key.to_vec(), record.value.map(|_| record.offset));
                    }
                }
                batches.push(StoredBatch {
                    end: next,
                    leader_epoch: batch.partition_leader_epoch(),
                    crc: batch.crc(),
                    is_whole: batch.record_count() == batch.last_offset_delta() + 1
                        && !batch.attributes().has_delete_horizon(),
                });
            }
            // An answer is also empty while its records are being downloaded.
            empty_answers = if next == from { empty_answers + 1 } else { 0 };
            if next == from && (next.0 >= data.high_watermark || empty_answers >= EMPTY_ANSWERS_MAX)
            {
                let offsets = Offset(data.log_start_offset)..Offset(data.high_watermark);
                return Ok(Replica {
                    broker,
                    offsets,
                    batches,
                    keys,
                });
            }
        }
    }
}

fn request(rack: &str, log: Log, from: Offset) -> FetchRequest<'static> {
    let partition = FetchPartition {
        partition: log.partition,
        fetch_offset: from.0,
        partition_max_bytes: FETCH_BYTES_MAX,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic_id: log.topic,
        partitions: vec![partition].into(),
        ..FetchTopic::default()
    };
    FetchRequest {
        max_bytes: FETCH_BYTES_MAX,
        rack_id: rack.to_owned().into(),
        topics: vec![topic].into(),
        ..FetchRequest::default()
    }
}
