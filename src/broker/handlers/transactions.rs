//! Transactions: the requests of producers (`InitProducerId`, `AddPartitionsToTxn`,
//! `AddOffsetsToTxn`, `TxnOffsetCommit`, `EndTxn`) and of administrators (`DescribeTransactions`,
//! `ListTransactions`, `WriteTxnMarkers`).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;
use streambus_broker_coordinators::requests::GroupRequest;
use streambus_broker_coordinators::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use streambus_broker_kafka::access::{Needs, Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::coordinators::{GROUP, TRANSACTION};
use streambus_broker_kafka::call::topics::partition;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_shard::asks::MarkerPlace;
use streambus_broker_shard::remote::Markers;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use streambus_proto::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use streambus_proto::messages::describe_transactions_response::{
    TopicData, TransactionState as DescribedTransaction,
};
use streambus_proto::messages::list_transactions_response::TransactionState as ListedTransaction;
use streambus_proto::messages::txn_offset_commit_response::TxnOffsetCommitResponseTopic;
use streambus_proto::messages::write_txn_markers_request::WritableTxnMarker;
use streambus_proto::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use streambus_proto::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListTransactionsRequest, ListTransactionsResponse, Message, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use streambus_proto::records::{ControlKind, EndTransactionMarker};
use streambus_proto::wire::{Array, ArrayBuilder};
use streambus_rules::groups::Pattern;
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::transactions::{
    Asker, ProducerIdAndEpoch, Refusal, TopicPartition, TransactionAnswer, TransactionFilter,
    TransactionRequest, TransactionState, TransactionVersion, TransactionView,
};
use streambus_settings::conditions;
use streambus_shards::wall_ms;

use super::coordinators::idempotent_producer_id;
use super::group_offsets::{A_TURN, turns};
use super::groups::part;
use super::response_room::{LISTING_BYTES, ResponseRoom};
use super::together::describe_each;
use super::whole_topics::WholeTopics;

/// From this version on, `AddPartitionsToTxn` is sent by brokers, for many transactions at once.
const BATCHED_FROM: i16 = 4;

/// Asks the coordinator of a transactional id. `Err` is the code for the client.
async fn ask(
    call: &Call,
    transactional_id: &str,
    request: TransactionRequest,
    asker: Asker,
) -> Result<TransactionAnswer, ErrorCode> {
    let transactions = call.transactions();
    match transactions
        .ask_coordinator(transactional_id, request)
        .await?
    {
        TransactionAnswer::Refused(refusal) => Err(refusal.code(asker)),
        answer => Ok(answer),
    }
}

/// The right to the transactional id comes before all other checks.
fn authorize(call: &Call, transactional_id: &str) -> Result<(), ErrorCode> {
    call.authorize(
        Operation::Write,
        ResourceName::TransactionalId(transactional_id),
    )
}

fn code_of<T>(outcome: Result<T, ErrorCode>) -> i16 {
    outcome.err().unwrap_or(ErrorCode::None).into()
}

/// `InitProducerId`.
pub(crate) async fn init_producer_id(
    call: &Call,
    request: &InitProducerIdRequest<'_>,
) -> Result<InitProducerIdResponse, CloseReason> {
    let Some(id) = request.transactional_id.as_deref() else {
        return idempotent_producer_id(call).await;
    };
    let producer = ProducerIdAndEpoch {
        id: ProducerId(request.producer_id),
        epoch: ProducerEpoch(request.producer_epoch),
    };
    let has_id = producer.id.0 >= 0;
    let has_epoch = producer.epoch.0 >= 0;
    let answer = if has_id == has_epoch {
        let wanted = TransactionRequest::InitProducerId {
            timeout_ms: request.transaction_timeout_ms,
            producer: has_id.then_some(producer),
        };
        ask(call, id, wanted, Asker::InitProducerId(call.version)).await
    } else {
        authorize(call, id).and(Err(ErrorCode::InvalidRequest))
    };
    Ok(match answer {
        Ok(TransactionAnswer::Producer(producer)) => InitProducerIdResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..InitProducerIdResponse::default()
        },
        other => InitProducerIdResponse {
            error_code: code_of(other),
            ..InitProducerIdResponse::default()
        },
    })
}

/// `EndTxn`.
pub(crate) async fn end_txn(
    call: &Call,
    request: &EndTxnRequest<'_>,
) -> Result<EndTxnResponse, CloseReason> {
    let asker = Asker::EndTxn(call.version);
    let end = TransactionRequest::End {
        producer: ProducerIdAndEpoch {
            id: ProducerId(request.producer_id),
            epoch: ProducerEpoch(request.producer_epoch),
        },
        commits: request.committed,
        version: asker.version(),
    };
    Ok(
        match ask(call, &request.transactional_id, end, asker).await {
            Ok(TransactionAnswer::Producer(producer)) => EndTxnResponse {
                producer_id: producer.id.0,
                producer_epoch: producer.epoch.0,
                ..EndTxnResponse::default()
            },
            other => EndTxnResponse {
                error_code: code_of(other),
                ..EndTxnResponse::default()
            },
        },
    )
}

/// `AddPartitionsToTxn`.
pub(crate) async fn add_partitions_to_txn(
    call: &Call,
    request: &AddPartitionsToTxnRequest<'_>,
) -> Result<AddPartitionsToTxnResponse<'static>, CloseReason> {
    let mut steps = Steps::default();
    if call.version < BATCHED_FROM {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id.clone(),
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics.clone(),
        };
        return Ok(AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: add_partitions(call, &transaction, &mut steps).await?,
            ..AddPartitionsToTxnResponse::default()
        });
    }
    let call = &mut call.clone();
    if let Err(code) = call.gate(Needs::Cluster(Operation::ClusterAction)) {
        return Ok(AddPartitionsToTxnResponse {
            error_code: code.into(),
            ..AddPartitionsToTxnResponse::default()
        });
    }
    let flexible_from = AddPartitionsToTxnResponse::FLEXIBLE_FROM;
    let mut results = ArrayBuilder::new(call.version, flexible_from);
    for transaction in &request.transactions {
        steps.take(1 + transaction.topics.len()).await;
        results.push(AddPartitionsToTxnResult {
            topic_results: add_partitions(call, &transaction, &mut steps).await?,
            transactional_id: transaction.transactional_id.into_owned().into(),
        })?;
    }
    Ok(AddPartitionsToTxnResponse {
        results_by_transaction: results.finish(),
        ..AddPartitionsToTxnResponse::default()
    })
}

/// The most partitions that the coordinator adds in one step: about 1 ms.
const ADDED_AT_ONCE: usize = 4_096;

/// Adds all partitions to one transaction, or none if one of them does not exist.
async fn add_partitions(
    call: &Call,
    transaction: &AddPartitionsToTxnTransaction<'_>,
    steps: &mut Steps,
) -> Result<Array<'static, AddPartitionsToTxnTopicResult<'static>>, CloseReason> {
    let mut partitions = Vec::new();
    let mut codes: Vec<i16> = Vec::new();
    let allowed = authorize(call, &transaction.transactional_id);
    for topic in &transaction.topics {
        steps.next().await;
        let found = allowed.and_then(|()| call.resolve(Operation::Write, &*topic.name));
        // The transaction's marker would take the offset of a record with a condition.
        let found = found.and_then(|topic| {
            let takes_markers = !conditions::mode(&topic.configs).is_on();
            takes_markers
                .then_some(topic)
                .ok_or(ErrorCode::PolicyViolation)
        });
        let name: Arc<str> = (&*topic.name).into();
        for index in &topic.partitions {
            steps.next().await;
            let known = found.as_ref().map_err(|code| *code);
            let known = known.and_then(|topic| partition(topic, index));
            codes.push(code_of(known));
            partitions.push(TopicPartition {
                topic: Arc::clone(&name),
                index,
            });
        }
    }
    if codes.iter().all(|code| *code == 0) {
        codes = ask_for(call, transaction, &partitions, steps).await;
    } else {
        for code in codes.iter_mut().filter(|code| **code == 0) {
            *code = ErrorCode::OperationNotAttempted.into();
        }
    }
    // Freeing all names at once can take milliseconds.
    while partitions.pop().is_some() {
        steps.next().await;
    }
    let flexible_from = AddPartitionsToTxnResponse::FLEXIBLE_FROM;
    let mut codes = codes.into_iter();
    let mut topics = ArrayBuilder::new(call.version, flexible_from);
    for topic in &transaction.topics {
        steps.next().await;
        let mut results = ArrayBuilder::new(call.version, flexible_from);
        for (partition_index, partition_error_code) in topic.partitions.iter().zip(codes.by_ref()) {
            steps.next().await;
            results.push(AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code,
            })?;
        }
        topics.push_with(
            topic.partitions.len(),
            AddPartitionsToTxnTopicResult {
                results_by_partition: results.finish(),
                name: topic.name.into_owned().into(),
            },
        )?;
    }
    Ok(topics.finish())
}

/// Asks the coordinator to add partitions, or only whether they are part of the transaction.
/// Returns a code for each.
async fn ask_for(
    call: &Call,
    transaction: &AddPartitionsToTxnTransaction<'_>,
    partitions: &[TopicPartition],
    steps: &mut Steps,
) -> Vec<i16> {
    let asker = Asker::AddPartitionsToTxn(call.version);
    let producer = ProducerIdAndEpoch {
        id: ProducerId(transaction.producer_id),
        epoch: ProducerEpoch(transaction.producer_epoch),
    };
    let mut codes = Vec::with_capacity(partitions.len());
    for some in partitions.chunks(ADDED_AT_ONCE) {
        steps.take(some.len()).await;
        let request = if transaction.verify_only {
            TransactionRequest::Verify {
                producer,
                partitions: some.to_vec(),
            }
        } else {
            TransactionRequest::AddPartitions {
                producer,
                partitions: some.to_vec(),
                version: TransactionVersion::V1,
            }
        };
        match ask(call, &transaction.transactional_id, request, asker).await {
            Ok(TransactionAnswer::Verified(take_part)) => {
                let code = |takes_part: bool| {
                    if takes_part {
                        0
                    } else {
                        Refusal::NotInTransaction.code(asker).into()
                    }
                };
                codes.extend(take_part.into_iter().map(code));
            }
            Ok(_) => codes.resize(codes.len() + some.len(), 0),
            // The producer ends a transaction to which its partitions could not be added. Those
            // that were added do no harm.
            Err(code) => return vec![code.into(); partitions.len()],
        }
    }
    codes
}

/// `AddOffsetsToTxn`: adds the partition that keeps the group's offsets to the transaction.
pub(crate) async fn add_offsets_to_txn(
    call: &Call,
    request: &AddOffsetsToTxnRequest<'_>,
) -> Result<AddOffsetsToTxnResponse, CloseReason> {
    let added = async {
        authorize(call, &request.transactional_id)?;
        call.authorize(Operation::Read, ResourceName::Group(&request.group_id))?;
        // The group may not have a coordinator yet, and its topic may not exist.
        let partitions = call.state_partitions(GROUP).await;
        let partitions = partitions.map_err(|refusal| refusal.code)?;
        let (index, _) = partitions.of(Operation::Read, &request.group_id)?;
        let add = TransactionRequest::AddPartitions {
            producer: ProducerIdAndEpoch {
                id: ProducerId(request.producer_id),
                epoch: ProducerEpoch(request.producer_epoch),
            },
            partitions: vec![TopicPartition {
                topic: OFFSETS_TOPIC.into(),
                index,
            }],
            version: TransactionVersion::V1,
        };
        let asker = Asker::AddOffsetsToTxn(call.version);
        ask(call, &request.transactional_id, add, asker).await
    };
    Ok(AddOffsetsToTxnResponse {
        error_code: code_of(added.await),
        ..AddOffsetsToTxnResponse::default()
    })
}

/// `TxnOffsetCommit`.
pub(crate) async fn txn_offset_commit<'a>(
    call: &Call,
    request: &TxnOffsetCommitRequest<'a>,
) -> Result<TxnOffsetCommitResponse<'a>, CloseReason> {
    let group = ResourceName::Group(&request.group_id);
    let allowed = authorize(call, &request.transactional_id);
    if let Err(code) = allowed.and_then(|()| call.authorize(Operation::Read, group)) {
        return call.refuse(request, code, None).await;
    }
    // A group without a name has no members, and only commits outside of transactions.
    if request.group_id.is_empty() {
        let code = ErrorCode::InvalidGroupId;
        return call.refuse(request, code, None).await;
    }
    let flexible_from = TxnOffsetCommitResponse::FLEXIBLE_FROM;
    let mut answered = WholeTopics::new(
        call.version,
        flexible_from,
        |topic: &mut TxnOffsetCommitResponseTopic<'a>| &mut topic.partitions,
    );
    let mut steps = Steps::default();
    for topics in turns(&request.topics, |topic| &mut topic.partitions) {
        steps.take(A_TURN).await;
        let turn = TxnOffsetCommitRequest {
            topics,
            ..request.clone()
        };
        let commit = GroupRequest::TxnOffsetCommit(&turn);
        match part::<TxnOffsetCommitResponse<'_>>(call, &request.group_id, commit).await {
            Ok(response) => {
                for topic in &response.topics {
                    answered.push(topic)?;
                }
            }
            Err(code) => return call.refuse(request, code, None).await,
        }
    }
    Ok(TxnOffsetCommitResponse {
        topics: answered.finish()?,
        ..TxnOffsetCommitResponse::default()
    })
}

/// `WriteTxnMarkers`, which administrators send to abort a hanging transaction. This cluster's own
/// coordinators do not use it.
pub(crate) async fn write_txn_markers<'a>(
    call: &Call,
    request: &WriteTxnMarkersRequest<'a>,
) -> Result<WriteTxnMarkersResponse<'a>, CloseReason> {
    let mut steps = Steps::default();
    let flexible_from = WriteTxnMarkersResponse::FLEXIBLE_FROM;
    let mut markers = ArrayBuilder::new(call.version, flexible_from);
    for marker in &request.markers {
        steps.take(1 + marker.topics.len()).await;
        let details =
            || json!({"producer_id": marker.producer_id, "commits": marker.transaction_result});
        let change = match call.begin_change("end_transaction", ResourceName::Cluster, details) {
            Ok(change) => change,
            Err(refusal) => return call.refuse(request, refusal.code, None).await,
        };
        let (written, first_error) = write_marker(call, &marker, &mut steps).await?;
        change.end(first_error.unwrap_or(ErrorCode::None));
        markers.push(written)?;
    }
    Ok(WriteTxnMarkersResponse {
        markers: markers.finish(),
    })
}

/// Also returns the first error of a partition.
async fn write_marker(
    call: &Call,
    marker: &WritableTxnMarker<'_>,
    steps: &mut Steps,
) -> Result<(WritableTxnMarkerResult<'static>, Option<ErrorCode>), CloseReason> {
    let end = TransactionEnd {
        producer_id: ProducerId(marker.producer_id),
        producer_epoch: ProducerEpoch(marker.producer_epoch),
        marker: EndTransactionMarker {
            kind: if marker.transaction_result {
                ControlKind::Commit
            } else {
                ControlKind::Abort
            },
            coordinator_epoch: marker.coordinator_epoch,
            decision: None,
        },
        timestamp_ms: wall_ms(),
    };
    let mut keys = Vec::new();
    let mut places = Vec::new();
    for topic in &marker.topics {
        steps.next().await;
        // This topic keeps the state of transactions. No transaction writes to it.
        let found = if topic.name == TRANSACTIONS_TOPIC {
            Err(ErrorCode::InvalidTopicException)
        } else {
            call.resolve(Operation::Describe, &*topic.name)
        };
        for index in &topic.partition_indexes {
            steps.next().await;
            let known = found.as_ref().map_err(|code| *code);
            let key = known.and_then(|topic| partition(topic, index));
            places.extend(key.ok().map(|key| MarkerPlace {
                key,
                leader_epoch: None,
            }));
            keys.push(key);
        }
    }
    let markers = Markers {
        end,
        epoch_is_new: false,
        places,
    };
    let written = call.write_markers(markers).await;
    // One result for each partition that exists, in the order of the partitions.
    let mut written = written.into_iter();
    let mut keys = keys.into_iter();
    let mut first_error = None;
    let flexible_from = WriteTxnMarkersResponse::FLEXIBLE_FROM;
    let mut topics = ArrayBuilder::new(call.version, flexible_from);
    for topic in &marker.topics {
        steps.next().await;
        let mut partitions = ArrayBuilder::new(call.version, flexible_from);
        for (partition_index, key) in topic.partition_indexes.iter().zip(keys.by_ref()) {
            steps.next().await;
            let outcome = key.and_then(|_| written.next().unwrap_or(Ok(())));
            first_error = first_error.or(outcome.err());
            partitions.push(WritableTxnMarkerPartitionResult {
                partition_index,
                error_code: code_of(outcome),
            })?;
        }
        topics.push_with(
            topic.partition_indexes.len(),
            WritableTxnMarkerTopicResult {
                partitions: partitions.finish(),
                name: topic.name.into_owned().into(),
            },
        )?;
    }
    let result = WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: topics.finish(),
    };
    Ok((result, first_error))
}

/// `DescribeTransactions`. Describes a transactional id once, even if it is named twice.
pub(crate) async fn describe_transactions<'a>(
    call: &Call,
    request: &DescribeTransactionsRequest<'a>,
) -> Result<DescribeTransactionsResponse<'a>, CloseReason> {
    let view = async |id: &str| match call.transactions().describe(id).await {
        Err(denied @ ErrorCode::TransactionalIdAuthorizationFailed) => Err(denied),
        _ if id.is_empty() => Err(ErrorCode::InvalidRequest),
        Ok(Some(view)) => Ok(described(view)),
        Ok(None) => Err(ErrorCode::TransactionalIdNotFound),
        Err(code) => Err(code),
    };
    let describe = async |id: Cow<'a, str>, room: Result<(), ErrorCode>| {
        let described = match room {
            Ok(()) => view(&id).await,
            Err(code) => Err(code),
        };
        let state = described.unwrap_or_else(|code| DescribedTransaction {
            error_code: code.into(),
            ..DescribedTransaction::default()
        });
        DescribedTransaction {
            transactional_id: id,
            ..state
        }
    };
    let flexible_from = DescribeTransactionsResponse::FLEXIBLE_FROM;
    let ids = &request.transactional_ids;
    Ok(DescribeTransactionsResponse {
        transaction_states: describe_each(call, flexible_from, ids, &describe).await?,
        ..DescribeTransactionsResponse::default()
    })
}

fn described(view: TransactionView) -> DescribedTransaction<'static> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for partition in view.partitions {
        let indexes = topics.entry(partition.topic.to_string()).or_default();
        indexes.push(partition.index);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| TopicData {
        topic: topic.into(),
        partitions: partitions.into(),
    });
    DescribedTransaction {
        transaction_state: view.state.name().into(),
        transaction_timeout_ms: view.timeout_ms,
        transaction_start_time_ms: view.started_ms.unwrap_or(-1),
        producer_id: view.producer.id.0,
        producer_epoch: view.producer.epoch.0,
        topics: topics.collect(),
        ..DescribedTransaction::default()
    }
}

/// `ListTransactions`: the transactions that this broker coordinates. Clients ask each broker.
pub(crate) async fn list_transactions(
    call: &Call,
    request: &ListTransactionsRequest<'_>,
) -> Result<ListTransactionsResponse<'static>, CloseReason> {
    let flexible_from = ListTransactionsResponse::FLEXIBLE_FROM;
    let mut states = Vec::new();
    let mut unknown = ArrayBuilder::new(call.version, flexible_from);
    let mut steps = Steps::default();
    for name in &request.state_filters {
        steps.next().await;
        match TransactionState::from_name(&name) {
            Some(state) => states.push(state),
            None => unknown.push(Cow::Owned(name.into_owned()))?,
        }
    }
    let unknown = unknown.finish();
    let refused = |code: ErrorCode| ListTransactionsResponse {
        error_code: code.into(),
        ..ListTransactionsResponse::default()
    };
    let pattern = request.transactional_id_pattern.as_deref();
    let pattern = pattern.filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(Pattern::parse).transpose() else {
        return Ok(refused(ErrorCode::InvalidRegularExpression));
    };
    let nothing_known = states.is_empty() && !unknown.is_empty();
    let filter = TransactionFilter {
        states: states.into_iter().collect(),
        producer_ids: request.producer_id_filters.iter().map(ProducerId).collect(),
        longer_than_ms: Some(request.duration_filter).filter(|duration| *duration >= 0),
        pattern,
    };
    let listed = if nothing_known {
        Ok(Vec::new())
    } else {
        call.transactions().list(filter).await
    };
    let listed = match listed {
        Ok(listed) => listed,
        Err(code) => return Ok(refused(code)),
    };
    let room = ResponseRoom::new(call);
    room.take(listed.len() * LISTING_BYTES)?;
    let mut states = ArrayBuilder::new(call.version, flexible_from);
    for one in listed {
        steps.next().await;
        room.take(one.transactional_id.len())?;
        states.push(ListedTransaction {
            transactional_id: String::from(one.transactional_id).into(),
            producer_id: one.producer_id.0,
            transaction_state: one.state.name().into(),
        })?;
    }
    Ok(ListTransactionsResponse {
        error_code: call.listing_code(TRANSACTION).into(),
        unknown_state_filters: unknown,
        transaction_states: states.finish(),
        ..ListTransactionsResponse::default()
    })
}
