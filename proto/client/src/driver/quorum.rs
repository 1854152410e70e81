//! The nodes that store the metadata.

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData, TopicData,
};

use super::AsyncClient;
use crate::error::ClientError;

/// The nodes of a cluster, running or not. Each has the id of its first broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The voter that decides. `None` while there is none.
    pub controller: Option<BrokerId>,
    /// The nodes that vote on the metadata.
    pub voters: Vec<BrokerId>,
    /// The nodes that only receive it.
    pub observers: Vec<BrokerId>,
}

impl AsyncClient {
    /// The nodes of the cluster and their roles.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn describe_quorum(&mut self) -> Result<QuorumDescription, ClientError> {
        let log = TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![PartitionData::default()].into(),
        };
        let request = DescribeQuorumRequest {
            topics: vec![log].into(),
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check(
            "describe quorum",
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        let mut found = QuorumDescription::default();
        for topic in &answer.topics {
            for log in &topic.partitions {
                ClientError::check(
                    "describe quorum",
                    log.error_code,
                    log.error_message.as_deref(),
                )?;
                found.controller = (log.leader_id >= 0).then_some(BrokerId(log.leader_id));
                found.voters.extend(
                    log.current_voters
                        .iter()
                        .map(|one| BrokerId(one.replica_id)),
                );
                found
                    .observers
                    .extend(log.observers.iter().map(|one| BrokerId(one.replica_id)));
            }
        }
        Ok(found)
    }
}
