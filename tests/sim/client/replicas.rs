//! Reads each replica of a partition by itself, as consumers in the racks of the replicas do.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::router::Topic;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::records::{
    BatchView, Batches, ControlKind, DecompressLimits, EndTransactionMarker,
};

use super::{CallError, Client};
use crate::checkers::replicas::{LatestValue, Replica, StoredBatch};
use crate::history::Log;

const FETCH_BYTES_MAX: i32 = 1 << 20;
/// After this many, the replica counts as ending there.
const EMPTY_ANSWERS_MAX: u32 = 10;

impl Client {
    /// All topics that have replicas: also the broker's own, but no views.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn all_topics(&self) -> Result<Vec<Topic>, CallError> {
        let mut topics = self.look_up_topics(None).await?.topics;
        topics.retain(|topic| !topic.is_view());
        Ok(topics)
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

    /// The committed batches of the replica on a broker, and what it shows a reader with
    /// `read_committed`.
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
        let mut replica = Replica {
            broker,
            offsets: Offset(0)..Offset(0),
            last_stable_offset: Offset(0),
            batches: Vec::new(),
            keys: BTreeMap::new(),
        };
        let mut next = Offset(0);
        let mut empty_answers = 0;
        let mut is_stable = true;
        loop {
            let request = FetchRequest {
                isolation_level: is_stable.into(),
                ..request(&rack, log, next)
            };
            let reply = self.call(Some(broker), &request).await?;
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
            let aborted = data.aborted_transactions.iter().flat_map(|all| all.iter());
            let aborted = aborted.map(|one| (one.producer_id, Offset(one.first_offset)));
            let mut aborted: BTreeSet<_> = aborted.collect();
            let records = data.records.bytes().unwrap_or_default();
            for batch in Batches::new(records).map_while(Result::ok) {
                next = batch.next_offset();
                let is_aborted = is_aborted(&mut aborted, &batch);
                if is_stable && !is_aborted && !batch.attributes().is_control() {
                    note_keys(&mut replica, &batch);
                }
                replica.batches.push(StoredBatch {
                    end: next,
                    leader_epoch: batch.partition_leader_epoch(),
                    crc: batch.crc(),
                    is_whole: batch.record_count() == batch.last_offset_delta() + 1
                        && !batch.attributes().has_delete_horizon(),
                    is_aborted,
                });
            }
            if is_stable {
                replica.last_stable_offset = Offset(data.last_stable_offset);
                is_stable = next < replica.last_stable_offset;
            }
            // An answer is also empty while its records are being downloaded.
            empty_answers = if next == from { empty_answers + 1 } else { 0 };
            if next == from && (next.0 >= data.high_watermark || empty_answers >= EMPTY_ANSWERS_MAX)
            {
                replica.offsets = Offset(data.log_start_offset)..Offset(data.high_watermark);
                return Ok(replica);
            }
        }
    }
}

/// Whether a consumer skips a batch. `aborted` has the producer and the first offset of each
/// aborted transaction of the response whose marker is still to come.
fn is_aborted(aborted: &mut BTreeSet<(i64, Offset)>, batch: &BatchView<'_>) -> bool {
    let producer = batch.producer_id();
    let Some(producer) = producer.filter(|_| batch.attributes().is_transactional()) else {
        return false;
    };
    let begun = (producer.0, Offset(0))..(producer.0, batch.next_offset());
    let Some(transaction) = aborted.range(begun).next().copied() else {
        return false;
    };
    let marker = EndTransactionMarker::of_batch(batch).ok().flatten();
    if marker.is_some_and(|marker| marker.kind == ControlKind::Abort) {
        aborted.remove(&transaction);
    }
    !batch.attributes().is_control()
}

fn note_keys(replica: &mut Replica, batch: &BatchView<'_>) {
    let mut scratch = Vec::new();
    let records = batch.records(&mut scratch, DecompressLimits::default());
    for record in records.into_iter().flatten().flatten() {
        let latest = record.value.map(|value| LatestValue {
            offset: record.offset,
            head: value.first_chunk().copied().unwrap_or_default(),
        });
        replica
            .keys
            .extend(record.key.map(|key| (key.to_vec(), latest)));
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
