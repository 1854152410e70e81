//! Topics and the cluster.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use streambus_proto::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use streambus_proto::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use streambus_proto::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use streambus_proto::messages::describe_cluster_request::DescribeClusterRequest;
use streambus_proto::messages::describe_cluster_response::DescribeClusterResponse;

use super::AsyncClient;
use super::groups::unanswered;
use crate::error::{ClientError, Refusal, refusal};
use crate::partition::TopicPartition;
use crate::request::{Reply, Request};
use crate::router::{Broker, Topic};

/// A topic to be created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// How many partitions; `None` for the broker's default.
    pub partitions: Option<i32>,
    /// How many replicas of each; `None` for the broker's default.
    pub replication_factor: Option<i16>,
    /// Which brokers hold which partition, the preferred leader first, instead of the two above.
    pub assignments: BTreeMap<i32, Vec<BrokerId>>,
    /// Settings other than the broker's.
    pub configs: Vec<(String, String)>,
}

/// The size that a new topic gets. Kafka before 2.4 says -1 for both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CreatedTopic {
    /// The number of its partitions.
    pub partitions: i32,
    /// The replicas of each.
    pub replication_factor: i16,
}

/// The description of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    /// Its id.
    pub id: String,
    /// Which broker answers for the controller.
    pub controller: Option<BrokerId>,
    /// Its brokers.
    pub brokers: Vec<Broker>,
}

/// What became of each thing that a request named.
pub type Outcome = (String, Result<(), Refusal>);

/// How long a broker may take over an admin request.
const ADMIN_TIMEOUT_MS: i32 = 30_000;

impl AsyncClient {
    /// Creates a topic. Returns once the cluster knows of it and every partition has a leader.
    ///
    /// # Errors
    /// [`ClientError::Refused`], among others because it exists.
    pub async fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        replication_factor: i16,
    ) -> Result<Topic, ClientError> {
        let new = NewTopic {
            name: name.to_owned(),
            partitions: Some(partitions),
            replication_factor: Some(replication_factor),
            ..NewTopic::default()
        };
        self.add_topic(&new, false).await?;
        self.wait_for_topic(name).await
    }

    /// Creates topics, each on its own; with `validate_only` only says whether it would.
    ///
    /// # Errors
    /// [`ClientError`] if the request as a whole failed.
    pub async fn create_topics(
        &mut self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<Outcome>, ClientError> {
        let outcomes = self.add_topics(topics, validate_only).await?.into_iter();
        Ok(outcomes
            .map(|(name, outcome)| (name, outcome.map(drop)))
            .collect())
    }

    /// Creates one topic, or with `validate_only` only checks that. Does not wait for its leaders.
    ///
    /// # Errors
    /// [`ClientError::Refused`], among others because it exists.
    pub async fn add_topic(
        &mut self,
        topic: &NewTopic,
        validate_only: bool,
    ) -> Result<CreatedTopic, ClientError> {
        let outcome = self
            .add_topics(std::slice::from_ref(topic), validate_only)
            .await?
            .pop();
        let (name, outcome) = outcome.ok_or_else(|| unanswered(&topic.name))?;
        outcome.map_err(|refusal| refusal.of(name))
    }

    /// Creates a topic unless one has its name. Returns whether it is new.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn ensure_topic(&mut self, topic: &NewTopic) -> Result<bool, ClientError> {
        match self.add_topic(topic, false).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(false),
            added => added.map(|_| true),
        }
    }

    async fn add_topics(
        &mut self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<(String, Result<CreatedTopic, Refusal>)>, ClientError> {
        let request = CreateTopicsRequest {
            topics: topics.iter().map(creatable).collect(),
            timeout_ms: ADMIN_TIMEOUT_MS,
            validate_only,
        };
        let reply = self
            .ask_controller(&request, |reply| {
                Ok(reply
                    .read()?
                    .topics
                    .iter()
                    .map(|topic| topic.error_code)
                    .collect())
            })
            .await?;
        let answer = reply.read()?;
        let outcome = answer.topics.iter().map(|topic| {
            let refused = refusal(topic.error_code, topic.error_message.as_deref());
            let created = CreatedTopic {
                partitions: topic.num_partitions,
                replication_factor: topic.replication_factor,
            };
            (topic.name.into_owned(), refused.map_or(Ok(created), Err))
        });
        Ok(outcome.collect())
    }

    /// Waits until every partition of a topic has a leader.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if that takes longer than the client's patience.
    pub async fn wait_for_topic(&mut self, name: &str) -> Result<Topic, ClientError> {
        patiently!(self, |client| {
            let view = client.metadata(Some(&[name])).await?;
            let ready = view.topics.into_iter().find(|topic| {
                !topic.partitions.is_empty()
                    && topic
                        .partitions
                        .values()
                        .all(|partition| partition.leader.is_some())
            });
            ready.ok_or_else(|| ClientError::Refused {
                what: name.to_owned(),
                refusal: Refusal {
                    code: ErrorCode::LeaderNotAvailable,
                    message: None,
                },
            })
        })
    }

    /// Deletes topics, each on its own.
    ///
    /// # Errors
    /// [`ClientError`] if the request as a whole failed.
    pub async fn delete_topics(&mut self, names: &[&str]) -> Result<Vec<Outcome>, ClientError> {
        // By state since version 6, by bare name before: say both, each version takes its own.
        let by_id = self.version_of::<DeleteTopicsRequest<'_>>(None).await? >= 6;
        let owned = |name: &&str| (*name).to_owned().into();
        let state = |name| DeleteTopicState {
            name: Some(owned(name)),
            ..Default::default()
        };
        let request = DeleteTopicsRequest {
            topics: names.iter().filter(|_| by_id).map(state).collect(),
            topic_names: names.iter().filter(|_| !by_id).map(owned).collect(),
            timeout_ms: ADMIN_TIMEOUT_MS,
        };
        let reply = self
            .ask_controller(&request, |reply| {
                Ok(reply
                    .read()?
                    .responses
                    .iter()
                    .map(|topic| topic.error_code)
                    .collect())
            })
            .await?;
        let answer = reply.read()?;
        let mut outcomes = Vec::new();
        for topic in &answer.responses {
            let name = topic.name.map_or_default(std::borrow::Cow::into_owned);
            self.router.forget(&name);
            let refused = refusal(topic.error_code, topic.error_message.as_deref());
            outcomes.push((name, refused.map_or(Ok(()), Err)));
        }
        Ok(outcomes)
    }

    /// Each of these topics, or why the broker does not show it: it may be unknown, or denied.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers within the client's patience.
    pub async fn describe_topics(
        &mut self,
        names: &[&str],
    ) -> Result<BTreeMap<String, Result<Topic, Refusal>>, ClientError> {
        let (view, reply) =
            patiently!(self, |client| client.refresh_with_reply(Some(names)).await)?;
        let left_out = |name: &&str| ((*name).to_owned(), Err(Refusal::left_out()));
        let mut topics: BTreeMap<_, _> = names.iter().map(left_out).inserted();
        for topic in &reply.read()?.topics {
            if let (Some(name), Some(refusal)) = (topic.name, refusal(topic.error_code, None)) {
                topics.insert(name.into_owned(), Err(refusal));
            }
        }
        topics.extend(
            view.topics
                .into_iter()
                .map(|topic| (topic.name.to_string(), Ok(topic))),
        );
        Ok(topics)
    }

    /// All topics, by name.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers.
    pub async fn list_topics(&mut self) -> Result<Vec<Topic>, ClientError> {
        let mut topics = self.metadata(None).await?.topics;
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// Raises the number of a topic's partitions to `count`. `assignments` says who holds each of
    /// the new ones; empty leaves it to the broker. `validate_only` only checks the request.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn create_partitions(
        &mut self,
        topic: &str,
        count: i32,
        assignments: &[Vec<BrokerId>],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let assigned = |brokers: &Vec<BrokerId>| CreatePartitionsAssignment {
            broker_ids: brokers.iter().map(|broker| broker.0).collect(),
        };
        let wanted = CreatePartitionsTopic {
            name: topic.to_owned().into(),
            count,
            assignments: (!assignments.is_empty())
                .then(|| assignments.iter().map(assigned).collect()),
        };
        let request = CreatePartitionsRequest {
            topics: vec![wanted].into(),
            timeout_ms: ADMIN_TIMEOUT_MS,
            validate_only,
        };
        let reply = self
            .ask_controller(&request, |reply| {
                Ok(reply
                    .read()?
                    .results
                    .iter()
                    .map(|topic| topic.error_code)
                    .collect())
            })
            .await?;
        for result in &reply.read()?.results {
            let message = result.error_message.as_deref();
            ClientError::check(topic, result.error_code, message)?;
        }
        self.router.suspect();
        Ok(())
    }

    /// Describes the cluster.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers.
    pub async fn describe_cluster(&mut self) -> Result<ClusterDescription, ClientError> {
        let request = DescribeClusterRequest::default();
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let message = answer.error_message.as_deref();
        ClientError::check("describe cluster", answer.error_code, message)?;
        Ok(description(&answer))
    }

    /// Removes the records before an offset ([`Offset`] -1: all there are now). Returns the
    /// partition's new first offset.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn delete_records(
        &mut self,
        partition: &TopicPartition,
        before: Offset,
    ) -> Result<Offset, ClientError> {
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
        patiently!(self, |client| {
            client.find_leaders(std::slice::from_ref(partition)).await?;
            let leader = client.leader_of(partition)?;
            let reply = client.call(Some(leader), &request).await?;
            let answer = reply.read()?;
            let result = answer
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().collect::<Vec<_>>());
            let Some(result) = result.into_iter().next() else {
                return Err(ClientError::GaveUp(format!("no answer for {partition}")));
            };
            ClientError::check(partition.to_string(), result.error_code, None)?;
            Ok(Offset(result.low_watermark))
        })
    }

    /// The brokers to ask for what each of them has. Metadata also names those that left lately.
    pub(super) async fn brokers_in_service(&mut self) -> Result<Vec<BrokerId>, ClientError> {
        self.refresh(Some(&[])).await?;
        let mut brokers: Vec<BrokerId> = self.router.brokers().map(|broker| broker.id).collect();
        match self.describe_cluster().await {
            Ok(cluster) => brokers.retain(|id| cluster.brokers.iter().any(|one| one.id == *id)),
            Err(ClientError::Unsupported(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(brokers)
    }

    /// The leader of a partition, or a refusal that is worth trying again.
    pub(super) fn leader_of(&self, partition: &TopicPartition) -> Result<BrokerId, ClientError> {
        self.router.leader(partition).ok_or_else(|| {
            let known = self.router.partition(partition).is_some();
            let code = if known {
                ErrorCode::LeaderNotAvailable
            } else {
                ErrorCode::UnknownTopicOrPartition
            };
            let refusal = Refusal {
                code,
                message: None,
            };
            ClientError::Refused {
                what: partition.to_string(),
                refusal,
            }
        })
    }

    /// Sends to any broker first (all of them forward), and to the controller after a
    /// `NOT_CONTROLLER` answer.
    async fn ask_controller<R: Request>(
        &mut self,
        request: &R,
        codes: fn(&Reply<R>) -> Result<Vec<i16>, ClientError>,
    ) -> Result<Reply<R>, ClientError> {
        let mut target = None;
        patiently!(self, |client| {
            let reply = client.call(target, request).await?;
            let moved = ErrorCode::NotController.code();
            if codes(&reply)?.contains(&moved) {
                client.refresh(Some(&[])).await?;
                target = client.router.controller();
                ClientError::check("admin request", moved, None)?;
            }
            Ok(reply)
        })
    }
}

fn creatable(topic: &NewTopic) -> CreatableTopic<'_> {
    let assigned = !topic.assignments.is_empty();
    let assignments = topic
        .assignments
        .iter()
        .map(|(index, brokers)| CreatableReplicaAssignment {
            partition_index: *index,
            broker_ids: brokers.iter().map(|broker| broker.0).collect(),
        });
    let configs = topic
        .configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig {
            name: name.as_str().into(),
            value: Some(value.as_str().into()),
        });
    CreatableTopic {
        name: topic.name.as_str().into(),
        // -1 stands for the broker's default, and for "see the assignments".
        num_partitions: topic.partitions.filter(|_| !assigned).unwrap_or(-1),
        replication_factor: topic.replication_factor.filter(|_| !assigned).unwrap_or(-1),
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

pub(super) fn description(answer: &DescribeClusterResponse<'_>) -> ClusterDescription {
    let brokers = answer.brokers.iter().map(|broker| Broker {
        id: BrokerId(broker.broker_id),
        host: broker.host.into_owned(),
        port: u16::try_from(broker.port).unwrap_or_default(),
        rack: broker.rack.map(std::borrow::Cow::into_owned),
    });
    ClusterDescription {
        id: answer.cluster_id.to_string(),
        controller: (answer.controller_id >= 0).then_some(BrokerId(answer.controller_id)),
        brokers: brokers.collect(),
    }
}
