//! Where partitions are, and who leads them.

use std::collections::BTreeMap;

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use streambus_proto::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use streambus_proto::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use streambus_proto::messages::unregister_broker_request::UnregisterBrokerRequest;
use streambus_proto::messages::{AbandonBrokerRequest, DescribeFormerReplicasRequest};

use super::{AsyncClient, Outcome};
use crate::error::{ClientError, Refusal, refusal};
use crate::partition::TopicPartition;

/// A partition that moves to other brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovingPartition {
    /// The partition.
    pub partition: TopicPartition,
    /// The brokers that get a replica.
    pub adding: Vec<BrokerId>,
    /// The brokers that lose theirs once the new replicas are complete.
    pub removing: Vec<BrokerId>,
}

/// Who may lead after an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// The first replica.
    Preferred,
    /// Any replica, if the partition has no leader. Records may be lost.
    Unclean,
}

/// How long a broker may take over a request.
const TIMEOUT_MS: i32 = 30_000;

pub(super) fn by_topic<T>(
    items: impl Iterator<Item = (TopicPartition, T)>,
) -> BTreeMap<String, Vec<(i32, T)>> {
    let mut topics: BTreeMap<String, Vec<(i32, T)>> = BTreeMap::new();
    for (partition, item) in items {
        let topic = topics.entry(partition.topic.to_string()).or_default();
        topic.push((partition.index, item));
    }
    topics
}

/// What an answer says of one partition.
pub(super) fn outcome(topic: &str, index: i32, refused: Option<Refusal>) -> Outcome {
    (format!("{topic}-{index}"), refused.map_or(Ok(()), Err))
}

impl AsyncClient {
    /// Begins to move partitions to other brokers, the preferred leader first. `None` cancels a
    /// move. Returns before the reassignments end.
    ///
    /// # Errors
    /// [`ClientError`] if the request as a whole failed.
    pub async fn move_partitions(
        &mut self,
        moves: Vec<(TopicPartition, Option<Vec<BrokerId>>)>,
    ) -> Result<Vec<Outcome>, ClientError> {
        let partition = |(partition_index, to): (i32, Option<Vec<BrokerId>>)| {
            let replicas = to.map(|to| to.iter().map(|broker| broker.0).collect());
            ReassignablePartition {
                partition_index,
                replicas,
            }
        };
        let topics = by_topic(moves.into_iter()).into_iter();
        let topics = topics.map(|(name, partitions)| ReassignableTopic {
            name: name.into(),
            partitions: partitions.into_iter().map(partition).collect(),
        });
        let request = AlterPartitionReassignmentsRequest {
            topics: topics.collect(),
            timeout_ms: TIMEOUT_MS,
            ..AlterPartitionReassignmentsRequest::default()
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let message = answer.error_message.as_deref();
        ClientError::check("move partitions", answer.error_code, message)?;
        let mut outcomes = Vec::new();
        for topic in &answer.responses {
            for partition in &topic.partitions {
                let refused = refusal(partition.error_code, partition.error_message.as_deref());
                outcomes.push(outcome(&topic.name, partition.partition_index, refused));
            }
        }
        Ok(outcomes)
    }

    /// The partitions that move.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers.
    pub async fn moving_partitions(&mut self) -> Result<Vec<MovingPartition>, ClientError> {
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            topics: None,
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let message = answer.error_message.as_deref();
        ClientError::check("list reassignments", answer.error_code, message)?;
        let mut moving = Vec::new();
        for topic in &answer.topics {
            let moves = topic.partitions.iter().map(|one| MovingPartition {
                partition: TopicPartition::new(&*topic.name, one.partition_index),
                adding: one.adding_replicas.iter().map(BrokerId).collect(),
                removing: one.removing_replicas.iter().map(BrokerId).collect(),
            });
            moving.extend(moves);
        }
        Ok(moving)
    }

    /// Elects leaders for partitions.
    ///
    /// # Errors
    /// [`ClientError`] if the request as a whole failed.
    pub async fn elect_leaders(
        &mut self,
        partitions: Vec<TopicPartition>,
        election: Election,
    ) -> Result<Vec<Outcome>, ClientError> {
        let partitions = partitions.into_iter().map(|partition| (partition, ()));
        let topics = by_topic(partitions).into_iter();
        let topics = topics.map(|(topic, partitions)| TopicPartitions {
            topic: topic.into(),
            partitions: partitions.into_iter().map(|(index, ())| index).collect(),
        });
        let request = ElectLeadersRequest {
            election_type: i8::from(election == Election::Unclean),
            topic_partitions: Some(topics.collect()),
            timeout_ms: TIMEOUT_MS,
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check("elect leaders", answer.error_code, None)?;
        let mut outcomes = Vec::new();
        for topic in &answer.replica_election_results {
            for partition in &topic.partition_result {
                let refused = refusal(partition.error_code, partition.error_message.as_deref());
                outcomes.push(outcome(&topic.topic, partition.partition_id, refused));
            }
        }
        Ok(outcomes)
    }

    /// Removes a node from the cluster, named by any of its brokers. It must have stopped and hold
    /// no partitions.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the reason.
    pub async fn unregister_broker(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest {
            broker_id: broker.0,
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let message = answer.error_message.as_deref();
        ClientError::check(format!("broker {broker}"), answer.error_code, message)
    }

    /// As [`AsyncClient::unregister_broker`], for a node that is gone for good. Gives up its former
    /// replicas, although they may be last copies.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the reason; [`ClientError::Unsupported`] from Kafka.
    pub async fn abandon_broker(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        let request = AbandonBrokerRequest {
            broker_id: broker.0,
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let message = answer.error_message.as_deref();
        ClientError::check(format!("broker {broker}"), answer.error_code, message)
    }

    /// The number of partitions of which the node of a broker keeps a former replica that may be a
    /// last copy. The node may be down.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the reason; [`ClientError::Unsupported`] from Kafka.
    pub async fn count_last_copies(&mut self, broker: BrokerId) -> Result<usize, ClientError> {
        let request = DescribeFormerReplicasRequest {
            broker_id: broker.0,
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let message = answer.error_message.as_deref();
        ClientError::check(format!("broker {broker}"), answer.error_code, message)?;
        Ok(usize::try_from(answer.last_copies).unwrap_or_default())
    }
}
