//! What brokers keep on their disks.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::describe_log_dirs_request::{
    DescribableLogDirTopic, DescribeLogDirsRequest,
};

use super::AsyncClient;
use super::leaders::{LeaderQuestion, PartitionAnswers, by_topic};
use super::transport::Pending;
use crate::error::ClientError;
use crate::gathered::Gathered;
use crate::partition::TopicPartition;

/// A replica in a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaOnDisk {
    /// The partition.
    pub partition: TopicPartition,
    /// Bytes on disk.
    pub size_bytes: i64,
    /// Records that it is behind.
    pub offset_lag: i64,
}

/// A directory of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    /// Its path.
    pub path: String,
    /// Bytes of its file system, if the broker says.
    pub total_bytes: Option<i64>,
    /// Bytes free there, if the broker says.
    pub usable_bytes: Option<i64>,
    /// What it holds.
    pub replicas: Vec<ReplicaOnDisk>,
}

/// A request may name only some thousands of topics. For more, it asks for all.
const TOPICS_NAMED_MAX: usize = 1_000;

struct SizeQuestion;

impl LeaderQuestion for SizeQuestion {
    type Answer = i64;

    fn ask<'a>(
        &'a self,
        client: &'a mut AsyncClient,
        leader: BrokerId,
        partitions: &'a [TopicPartition],
    ) -> Pending<'a, Result<PartitionAnswers<i64>, ClientError>> {
        let topics = by_topic(partitions.iter().map(|one| (one, one.index)));
        let named = topics.map(|(name, indexes)| DescribableLogDirTopic {
            topic: name.into(),
            partitions: indexes.into(),
        });
        let topics = (named.len() <= TOPICS_NAMED_MAX).then(|| named.collect());
        Box::pin(async move {
            let dirs = client
                .log_dirs_at(leader, &DescribeLogDirsRequest { topics }, true)
                .await?;
            let replicas = dirs.into_iter().flat_map(|dir| dir.replicas);
            Ok(replicas
                .map(|one| (one.partition, Ok(one.size_bytes)))
                .collect())
        })
    }
}

impl AsyncClient {
    /// The bytes that partitions take on their leaders' disks.
    pub async fn gather_sizes(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Gathered<BTreeMap<TopicPartition, i64>> {
        self.ask_leaders(partitions, &SizeQuestion).await
    }

    /// The directories of a broker and what they hold of these partitions of a topic.
    ///
    /// # Errors
    /// [`ClientError`]; a directory that is out of order is one, for the whole answer.
    pub async fn describe_log_dirs(
        &mut self,
        broker: BrokerId,
        topic: &str,
        partitions: &[i32],
    ) -> Result<Vec<LogDir>, ClientError> {
        let topic = DescribableLogDirTopic {
            topic: topic.into(),
            partitions: partitions.to_vec().into(),
        };
        let request = DescribeLogDirsRequest {
            topics: Some(vec![topic].into()),
        };
        patiently!(self, |client| client
            .log_dirs_at(broker, &request, false)
            .await)
    }

    /// The directories of a broker with their space, and without their replicas. The space of one
    /// that has failed is not known.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn describe_disks(&mut self, broker: BrokerId) -> Result<Vec<LogDir>, ClientError> {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new().into()),
        };
        patiently!(self, |client| client
            .log_dirs_at(broker, &request, true)
            .await)
    }

    async fn log_dirs_at(
        &mut self,
        broker: BrokerId,
        request: &DescribeLogDirsRequest<'_>,
        may_be_failed: bool,
    ) -> Result<Vec<LogDir>, ClientError> {
        let reply = self.call(Some(broker), request).await?;
        let answer = reply.read()?;
        ClientError::check("describe log dirs", answer.error_code, None)?;
        let mut dirs = Vec::new();
        for dir in &answer.results {
            let path = dir.log_dir.into_owned();
            if !may_be_failed || dir.error_code != i16::from(ErrorCode::KafkaStorageError) {
                ClientError::check(path.as_str(), dir.error_code, None)?;
            }
            let mut replicas = Vec::new();
            for topic in &dir.topics {
                // The copy of a move is no replica yet.
                let partitions = topic.partitions.iter().filter(|one| !one.is_future_key);
                replicas.extend(partitions.map(|partition| ReplicaOnDisk {
                    partition: TopicPartition::new(&*topic.name, partition.partition_index),
                    size_bytes: partition.partition_size,
                    offset_lag: partition.offset_lag,
                }));
            }
            let said = |bytes: i64| (bytes >= 0).then_some(bytes);
            dirs.push(LogDir {
                path,
                total_bytes: said(dir.total_bytes),
                usable_bytes: said(dir.usable_bytes),
                replicas,
            });
        }
        Ok(dirs)
    }
}
