//! The disks of a node, and moves between them.

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::DescribeDisksRequest;
use streambus_proto::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};

use super::replicas::{by_topic, outcome};
use super::{AsyncClient, Outcome};
use crate::error::{ClientError, refusal};
use crate::partition::TopicPartition;

/// A data directory of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeDisk {
    /// As the node's settings name it.
    pub path: String,
    /// `online`, `slow`, `full` or `failed`. More may come.
    pub state: String,
    /// Whether an operator wants no new replicas here.
    pub is_cordoned: bool,
    /// The broker of each of its lanes.
    pub brokers: Vec<BrokerId>,
    /// The number of its replicas, also of topics that the user may not describe.
    pub replica_count: u64,
    /// The size of its file system. All sizes of a failed disk are 0.
    pub capacity_bytes: u64,
    /// What is free there.
    pub free_bytes: u64,
    /// What must stay free, with the room that its lanes need to work.
    pub min_free_bytes: u64,
    /// The size of its replicas.
    pub live_bytes: u64,
    /// What rewrites would free.
    pub dead_bytes: u64,
    /// The replicas that the user may describe, if they were asked for.
    pub replicas: Vec<ReplicaWeight>,
}

/// A replica on a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaWeight {
    /// The partition.
    pub partition: TopicPartition,
    /// The size of its batches.
    pub bytes: u64,
    /// What producers have written in the last minutes. 0 on a follower.
    pub bytes_per_second: u64,
    /// If it moves to another lane: the position of that one's disk.
    pub moves_to: Option<usize>,
}

impl AsyncClient {
    /// The disks of a broker's node. The first has the metadata.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`] from Kafka, and from a release without this call.
    pub async fn node_disks(
        &mut self,
        broker: BrokerId,
        with_replicas: bool,
    ) -> Result<Vec<NodeDisk>, ClientError> {
        let request = DescribeDisksRequest { with_replicas };
        let reply = self.call_repeatable(Some(broker), &request).await?;
        let answer = reply.read()?;
        ClientError::check("describe disks", answer.error_code, None)?;
        let disks = answer.disks.iter().map(|disk| NodeDisk {
            path: disk.path.into_owned(),
            state: disk.state.into_owned(),
            is_cordoned: disk.is_cordoned,
            brokers: disk.brokers.iter().map(BrokerId).collect(),
            replica_count: disk.replicas.unsigned_abs(),
            capacity_bytes: disk.capacity_bytes.unsigned_abs(),
            free_bytes: disk.free_bytes.unsigned_abs(),
            min_free_bytes: disk.min_free_bytes.unsigned_abs(),
            live_bytes: disk.live_bytes.unsigned_abs(),
            dead_bytes: disk.dead_bytes.unsigned_abs(),
            replicas: Vec::new(),
        });
        let mut disks: Vec<NodeDisk> = disks.collect();
        let count = disks.len();
        let position = |disk: i16| usize::try_from(disk).ok().filter(|at| *at < count);
        for topic in &answer.topics {
            for one in &topic.partitions {
                let Some(disk) = position(one.disk) else {
                    continue;
                };
                disks[disk].replicas.push(ReplicaWeight {
                    partition: TopicPartition::new(&*topic.name, one.partition_index),
                    bytes: one.bytes.unsigned_abs(),
                    bytes_per_second: one.bytes_per_second.unsigned_abs(),
                    moves_to: position(one.next_disk),
                });
            }
        }
        Ok(disks)
    }

    /// Begins to move a broker's replicas of these partitions to another of its directories.
    ///
    /// # Errors
    /// [`ClientError`] if the request as a whole failed.
    pub async fn move_to_disk(
        &mut self,
        broker: BrokerId,
        path: &str,
        partitions: Vec<TopicPartition>,
    ) -> Result<Vec<Outcome>, ClientError> {
        let topics = by_topic(partitions.into_iter().map(|partition| (partition, ())));
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| AlterReplicaLogDirTopic {
                name: name.into(),
                partitions: partitions.into_iter().map(|(index, ())| index).collect(),
            });
        let dir = AlterReplicaLogDir {
            path: path.into(),
            topics: topics.collect(),
        };
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![dir].into(),
        };
        let reply = self.call_repeatable(Some(broker), &request).await?;
        let mut outcomes = Vec::new();
        for topic in &reply.read()?.results {
            for one in &topic.partitions {
                outcomes.push(outcome(
                    &topic.topic_name,
                    one.partition_index,
                    refusal(one.error_code, None),
                ));
            }
        }
        Ok(outcomes)
    }
}
