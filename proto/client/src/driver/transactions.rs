//! Transactions for administrators: listing them, finding those open in a partition, and aborting
//! those that hang.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset, ProducerEpoch, ProducerId};
use streambus_proto::messages::describe_producers_request::TopicRequest;
use streambus_proto::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use streambus_proto::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};

use super::AsyncClient;
use super::groups::unanswered;
use super::listings::Listing;
use crate::error::ClientError;
use crate::gathered::Gathered;
use crate::partition::TopicPartition;
use crate::request::Reply;
use crate::router::CoordinatorOf;

/// Where coordinators keep transactions.
const STATE_TOPIC: &str = "__transaction_state";
/// How many partitions one request asks for their producers: each may have thousands.
const PARTITIONS_ASKED_MAX: usize = 100;

/// Which transactions to list. The default is all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// Kafka's names of states, such as `Ongoing`; any if empty.
    pub states: Vec<String>,
    /// Their producers; any if empty.
    pub producers: Vec<ProducerId>,
    /// Only those that have been open for longer than this.
    pub longer_than_ms: Option<i64>,
}

/// A transactional id in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTransaction {
    /// The id.
    pub id: String,
    /// Kafka's name of its state, such as `Ongoing`.
    pub state: String,
    /// Its producer.
    pub producer: ProducerId,
    /// The broker that looks after it.
    pub coordinator: BrokerId,
}

/// A transactional id with its present or last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The id.
    pub id: String,
    /// Kafka's name of its state, such as `Ongoing`.
    pub state: String,
    /// Its producer.
    pub producer: ProducerId,
    /// The producer's incarnation.
    pub epoch: ProducerEpoch,
    /// The broker that looks after it.
    pub coordinator: BrokerId,
    /// How long a transaction may be open before the coordinator aborts it.
    pub timeout_ms: i32,
    /// When the current or last transaction began, in milliseconds since 1970; `None` if there was
    /// none.
    pub started_ms: Option<i64>,
    /// The partitions where it has still to end.
    pub partitions: Vec<TopicPartition>,
}

/// A transaction that is open in a partition, as the partition's leader knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The partition.
    pub partition: TopicPartition,
    /// Who writes.
    pub producer: ProducerId,
    /// The producer's incarnation.
    pub epoch: ProducerEpoch,
    /// The epoch of the coordinator that ended the producer's last transaction in this partition;
    /// `None` if there was none.
    pub coordinator_epoch: Option<i32>,
    /// Its first record. Readers of committed records wait there.
    pub start: Offset,
    /// When its last batch was written, in milliseconds since 1970.
    pub last_write_ms: i64,
}

impl AsyncClient {
    /// The transactions of the coordinators that answer within the client's patience, by id.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers, or one refuses for good.
    pub async fn gather_transactions(
        &mut self,
        filter: &TransactionFilter,
    ) -> Result<Gathered<Vec<ListedTransaction>>, ClientError> {
        let request = ListTransactionsRequest {
            state_filters: filter
                .states
                .iter()
                .map(|state| state.as_str().into())
                .collect(),
            producer_id_filters: filter.producers.iter().map(|producer| producer.0).collect(),
            duration_filter: filter.longer_than_ms.unwrap_or(-1),
            ..Default::default()
        };
        Listing::new(STATE_TOPIC, request, read_transactions)
            .gather(self)
            .await
    }

    /// What the coordinator of a transactional id knows of it.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `TRANSACTIONAL_ID_NOT_FOUND` if nobody uses the id.
    pub async fn describe_transaction(
        &mut self,
        id: &str,
    ) -> Result<TransactionDescription, ClientError> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id.into()].into(),
        };
        patiently!(self, |client| {
            let coordinator = client
                .find_coordinator(CoordinatorOf::Transaction, id)
                .await?;
            let reply = client.call(Some(coordinator), &request).await?;
            let described = reply.read()?.transaction_states.iter().next();
            let described = described.ok_or_else(|| unanswered(id))?;
            ClientError::check(id, described.error_code, None)?;
            let mut partitions = Vec::new();
            for topic in &described.topics {
                let name = |index| TopicPartition::new(&*topic.topic, index);
                partitions.extend(topic.partitions.iter().map(name));
            }
            let started_ms = described.transaction_start_time_ms;
            Ok(TransactionDescription {
                id: id.to_owned(),
                state: described.transaction_state.into_owned(),
                producer: ProducerId(described.producer_id),
                epoch: ProducerEpoch(described.producer_epoch),
                coordinator,
                timeout_ms: described.transaction_timeout_ms,
                started_ms: (started_ms >= 0).then_some(started_ms),
                partitions,
            })
        })
    }

    /// The transactions that are open in these partitions.
    ///
    /// # Errors
    /// [`ClientError`] for the first partition whose leader does not answer.
    pub async fn open_transactions(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<OpenTransaction>, ClientError> {
        let mut open = Vec::new();
        for asked in partitions.chunks(PARTITIONS_ASKED_MAX) {
            open.extend(patiently!(self, |client| client.open_in(asked).await)?);
        }
        Ok(open)
    }

    async fn open_in(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<OpenTransaction>, ClientError> {
        self.find_leaders(partitions).await?;
        let mut by_leader: BTreeMap<BrokerId, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for partition in partitions {
            let topics = by_leader.entry(self.leader_of(partition)?).or_default();
            let indexes = topics.entry(&partition.topic).or_default();
            indexes.push(partition.index);
        }
        let mut open = Vec::new();
        for (leader, topics) in by_leader {
            let topics = topics.into_iter().map(|(name, indexes)| TopicRequest {
                name: name.into(),
                partition_indexes: indexes.into(),
            });
            let request = DescribeProducersRequest {
                topics: topics.collect(),
            };
            let reply = self.call(Some(leader), &request).await?;
            for topic in &reply.read()?.topics {
                for partition in &topic.partitions {
                    let name = TopicPartition::new(&*topic.name, partition.partition_index);
                    let message = partition.error_message.as_deref();
                    ClientError::check(name.to_string(), partition.error_code, message)?;
                    let producers = partition.active_producers.iter();
                    let writing = producers.filter(|state| state.current_txn_start_offset >= 0);
                    open.extend(writing.map(|state| OpenTransaction {
                        partition: name.clone(),
                        producer: ProducerId(state.producer_id),
                        // Two bytes everywhere else in the protocol.
                        epoch: ProducerEpoch(
                            i16::try_from(state.producer_epoch).unwrap_or(i16::MAX),
                        ),
                        coordinator_epoch:
                            Some(state.coordinator_epoch).filter(|epoch| *epoch >= 0),
                        start: Offset(state.current_txn_start_offset),
                        last_write_ms: state.last_timestamp,
                    }));
                }
            }
        }
        Ok(open)
    }

    /// Ends a transaction in one partition, without its coordinator: its records there are never
    /// committed. Only for a transaction that no coordinator will end.
    ///
    /// # Errors
    /// [`ClientError::Refused`], for instance with `INVALID_PRODUCER_EPOCH` if the producer has a
    /// newer epoch.
    pub async fn abort_in_partition(&mut self, open: &OpenTransaction) -> Result<(), ClientError> {
        let topic = WritableTxnMarkerTopic {
            name: (&*open.partition.topic).into(),
            partition_indexes: vec![open.partition.index].into(),
        };
        let marker = WritableTxnMarker {
            producer_id: open.producer.0,
            producer_epoch: open.epoch.0,
            transaction_result: false,
            topics: vec![topic].into(),
            coordinator_epoch: open.coordinator_epoch.unwrap_or(0),
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest {
            markers: vec![marker].into(),
        };
        patiently!(self, |client| {
            client
                .find_leaders(std::slice::from_ref(&open.partition))
                .await?;
            let leader = client.leader_of(&open.partition)?;
            let reply = client.call(Some(leader), &request).await?;
            let what = open.partition.to_string();
            let marker = reply.read()?.markers.iter().next();
            let topic = marker.and_then(|marker| marker.topics.iter().next());
            let written = topic.and_then(|topic| topic.partitions.iter().next());
            let written = written.ok_or_else(|| unanswered(&what))?;
            ClientError::check(what, written.error_code, None)
        })
    }
}

fn read_transactions(
    reply: &Reply<ListTransactionsRequest<'_>>,
    coordinator: BrokerId,
    transactions: &mut BTreeMap<String, ListedTransaction>,
) -> Result<(), ClientError> {
    let answer = reply.read()?;
    if let Some(state) = answer.unknown_state_filters.iter().next() {
        ClientError::check(
            format!("state {state}"),
            ErrorCode::InvalidRequest.code(),
            None,
        )?;
    }
    for listed in &answer.transaction_states {
        let listed = ListedTransaction {
            id: listed.transactional_id.into_owned(),
            state: listed.transaction_state.into_owned(),
            producer: ProducerId(listed.producer_id),
            coordinator,
        };
        transactions.insert(listed.id.clone(), listed);
    }
    ClientError::check("list transactions", answer.error_code, None)
}
