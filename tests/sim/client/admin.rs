//! Topics and old records: made, deleted, cut; each written down.

use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset, TopicId};
use streambus_proto::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use streambus_proto::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use streambus_proto::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use streambus_proto::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use streambus_proto::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use streambus_proto::messages::elect_leaders_request::TopicPartitions;
use streambus_proto::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use streambus_proto::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use streambus_proto::messages::{
    AddRaftVoterRequest, ElectLeadersRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest,
};
use streambus_shards::sleep;

use super::{CallError, Client};
use crate::history::{Recorder, Topic};

/// How long a broker may take over an admin request.
const ADMIN_TIMEOUT_MS: i32 = 5_000;

impl Client {
    /// Creates a topic and waits until its partitions have leaders. Returns its id, or `None` if
    /// `tries` tries were not enough.
    pub async fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        configs: &[(&str, String)],
        tries: u32,
        recorder: &Recorder,
    ) -> Option<TopicId> {
        for _ in 0..tries {
            let created = self.try_create(name, partitions, configs).await;
            let exists = matches!(
                created,
                Ok(()) | Err(CallError::Refused(ErrorCode::TopicAlreadyExists))
            );
            if exists && self.refresh(&[name]).await.is_ok() {
                let names = (0..partitions).map(|index| TopicPartition::new(name, index));
                let all = names.into_iter().all(|name| self.leader(&name).is_some());
                let log = self.log_of(&TopicPartition::new(name, 0)).filter(|_| all);
                if let Some(log) = log {
                    let tombstones = configs
                        .iter()
                        .find(|(name, _)| *name == "delete.retention.ms");
                    let topic = Topic {
                        delete_retention: tombstones
                            .and_then(|(_, ms)| ms.parse().ok())
                            .map(Duration::from_millis),
                        name: name.to_owned(),
                        partitions,
                        retention: configs.iter().any(|(key, _)| key.starts_with("retention")),
                        compacted: configs.iter().any(|(key, value)| {
                            *key == "cleanup.policy" && value.contains("compact")
                        }),
                        may_leave_tier: false,
                        may_have_one_copy: configs.contains(&("min.insync.replicas", "1".into())),
                        delete_invoked: None,
                    };
                    recorder.with(|history| {
                        history.topics.entry(log.topic).or_insert(topic).partitions
                    });
                    return Some(log.topic);
                }
            }
            sleep(self.config().retry_pause).await;
        }
        None
    }

    async fn try_create(
        &self,
        name: &str,
        partitions: i32,
        configs: &[(&str, String)],
    ) -> Result<(), CallError> {
        // Without a value, a topic with three replicas gets 2.
        let least = self.config().in_sync_min;
        let is_named = configs
            .iter()
            .any(|(name, _)| *name == "min.insync.replicas");
        let differs = least > 1 || self.config().replication_factor > 2;
        let least = (differs && !is_named).then(|| ("min.insync.replicas", least.to_string()));
        let configs = configs
            .iter()
            .chain(&least)
            .map(|(name, value)| CreatableTopicConfig {
                name: (*name).into(),
                value: Some(value.as_str().into()),
            });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: name.into(),
                num_partitions: partitions,
                replication_factor: self.config().replication_factor,
                configs: configs.collect(),
                ..Default::default()
            }]
            .into(),
            timeout_ms: ADMIN_TIMEOUT_MS,
            ..Default::default()
        };
        let reply = self.call(None, &request).await?;
        let answer = reply.read()?;
        let code = answer.topics.iter().next().map(|topic| topic.error_code);
        CallError::check(code.unwrap_or_default())
    }

    /// Asks for a topic to be deleted, up to `tries` times; returns whether it is.
    pub async fn delete_topic(
        &self,
        name: &str,
        id: TopicId,
        tries: u32,
        recorder: &Recorder,
    ) -> bool {
        let at = recorder.now();
        recorder.with(|history| {
            if let Some(topic) = history.topics.get_mut(&id) {
                topic.delete_invoked.get_or_insert(at);
            }
        });
        for _ in 0..tries {
            match self.try_delete(name).await {
                Ok(()) | Err(CallError::Refused(ErrorCode::UnknownTopicOrPartition)) => {
                    return true;
                }
                Err(_) => sleep(self.config().retry_pause).await,
            }
        }
        false
    }

    async fn try_delete(&self, name: &str) -> Result<(), CallError> {
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState {
                name: Some(name.to_owned().into()),
                ..Default::default()
            }]
            .into(),
            timeout_ms: ADMIN_TIMEOUT_MS,
            ..Default::default()
        };
        let reply = self.call(None, &request).await?;
        let answer = reply.read()?;
        let code = answer.responses.iter().next().map(|topic| topic.error_code);
        CallError::check(code.unwrap_or_default())
    }

    /// Moves all partitions of a topic to these brokers, up to `tries` tries, and waits until they
    /// are there. Returns whether they are.
    pub async fn reassign_topic(
        &self,
        name: &str,
        partitions: i32,
        to: &[i32],
        tries: u32,
    ) -> bool {
        let mut is_asked = false;
        for _ in 0..tries {
            if !is_asked {
                is_asked = self.try_reassign(name, partitions, Some(to)).await.is_ok();
            } else if matches!(self.moving().await, Ok(0)) {
                return true;
            }
            sleep(self.config().retry_pause).await;
        }
        false
    }

    /// Begins to move all partitions of a topic, or cancels their reassignments.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn try_reassign(
        &self,
        name: &str,
        partitions: i32,
        to: Option<&[i32]>,
    ) -> Result<(), CallError> {
        let moves = (0..partitions).map(|index| (index, to.map(<[i32]>::to_vec)));
        self.try_reassign_each(name, moves.collect()).await
    }

    /// The same with a target for each of some partitions.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn try_reassign_each(
        &self,
        name: &str,
        moves: Vec<(i32, Option<Vec<i32>>)>,
    ) -> Result<(), CallError> {
        let partitions = moves.into_iter();
        let partitions = partitions.map(|(partition_index, to)| ReassignablePartition {
            partition_index,
            replicas: to.map(Into::into),
        });
        let request = AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name: name.into(),
                partitions: partitions.collect(),
            }]
            .into(),
            timeout_ms: ADMIN_TIMEOUT_MS,
            ..Default::default()
        };
        let reply = self.call(None, &request).await?;
        let answer = reply.read()?;
        for topic in &answer.responses {
            for partition in &topic.partitions {
                CallError::check(partition.error_code)?;
            }
        }
        Ok(())
    }

    /// Raises the number of a topic's partitions.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn create_partitions(&self, name: &str, count: i32) -> Result<(), CallError> {
        let topic = CreatePartitionsTopic {
            name: name.into(),
            count,
            assignments: None,
        };
        let request = CreatePartitionsRequest {
            topics: vec![topic].into(),
            timeout_ms: ADMIN_TIMEOUT_MS,
            validate_only: false,
        };
        let reply = self.call(None, &request).await?;
        let code = reply.read()?.results.iter().next().map(|it| it.error_code);
        CallError::check(code.unwrap_or_default())
    }

    /// Asks for an election in all partitions: an unclean one, or that of the preferred replicas.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn elect(&self, is_unclean: bool) -> Result<(), CallError> {
        let request = ElectLeadersRequest {
            election_type: is_unclean.into(),
            topic_partitions: None,
            timeout_ms: 1_000,
        };
        self.call(None, &request).await.map(drop)
    }

    /// Asks for an unclean election of one partition.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn elect_uncleanly(&self, partition: &TopicPartition) -> Result<(), CallError> {
        let named = TopicPartitions {
            topic: (*partition.topic).into(),
            partitions: vec![partition.index].into(),
        };
        let request = ElectLeadersRequest {
            election_type: 1,
            topic_partitions: Some(vec![named].into()),
            timeout_ms: 1_000,
        };
        self.call(None, &request).await.map(drop)
    }

    /// Removes the node of a broker from the cluster.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn unregister(&self, broker_id: i32) -> Result<(), CallError> {
        let request = UnregisterBrokerRequest { broker_id };
        CallError::check(self.call(None, &request).await?.read()?.error_code)
    }

    /// Gives the node of a broker a vote, or takes it away.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn set_vote(&self, broker: BrokerId, votes: bool) -> Result<(), CallError> {
        let cluster_id = None;
        let voter_id = broker.0;
        CallError::check(if votes {
            let request = AddRaftVoterRequest {
                cluster_id,
                voter_id,
                ..Default::default()
            };
            self.call(None, &request).await?.read()?.error_code
        } else {
            let request = RemoveRaftVoterRequest {
                cluster_id,
                voter_id,
                ..Default::default()
            };
            self.call(None, &request).await?.read()?.error_code
        })
    }

    /// Raises the version of the cluster. Returns the reason if that is refused.
    pub async fn finalize(&self, version: i16) -> Option<String> {
        let update = FeatureUpdateKey {
            feature: "streambus.version".into(),
            max_version_level: version,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            feature_updates: vec![update].into(),
            ..Default::default()
        };
        loop {
            if let Ok(reply) = self.call(None, &request).await
                && let Ok(answer) = reply.read()
            {
                return answer
                    .error_message
                    .filter(|_| answer.error_code != 0)
                    .map(Into::into);
            }
            sleep(self.config().retry_pause).await;
        }
    }

    /// The number of topics with partitions that move.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn moving(&self) -> Result<usize, CallError> {
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: ADMIN_TIMEOUT_MS,
            topics: None,
        };
        let reply = self.call(None, &request).await?;
        Ok(reply.read()?.topics.len())
    }

    /// Removes the records before an offset.
    ///
    /// # Errors
    /// [`CallError`]: they may be gone or not.
    pub async fn delete_records(
        &self,
        partition: &TopicPartition,
        before: Offset,
        recorder: &Recorder,
    ) -> Result<Offset, CallError> {
        self.find_leaders(std::slice::from_ref(partition)).await;
        let (Some(log), Some(leader)) = (self.log_of(partition), self.leader(partition)) else {
            return Err(CallError::Refused(ErrorCode::LeaderNotAvailable));
        };
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: partition.topic.to_string().into(),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: partition.index,
                    offset: before.0,
                }]
                .into(),
            }]
            .into(),
            timeout_ms: ADMIN_TIMEOUT_MS,
        };
        let at = recorder.now();
        let cut = recorder.with(|history| history.cut(log, before, at));
        let reply = self.call(Some(leader), &request).await?;
        let answer = reply.read()?;
        let result = answer
            .topics
            .iter()
            .next()
            .and_then(|topic| topic.partitions.iter().next());
        let Some(result) = result else {
            return Err(CallError::Lost(
                "an answer without the partition".to_owned(),
            ));
        };
        CallError::check(result.error_code)?;
        let log_start = Offset(result.low_watermark);
        let at: Duration = recorder.now();
        recorder.with(|history| history.cut_done(cut, at, log_start));
        Ok(log_start)
    }
}
