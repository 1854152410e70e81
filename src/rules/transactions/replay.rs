//! Converts transactional ids to records of the log, and back.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::coordinators::transaction_log_value::{NextPartitions, PartitionsSchema};
use streambus_proto::coordinators::{
    KeyedRecords, TransactionLogKey, TransactionLogValue, TransactionRecord,
};
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::Decision;
use streambus_proto::wire::{Array, DecodeError};

use super::transaction::Transaction;
use super::{
    ProducerIdAndEpoch, TopicPartition, TransactionState, TransactionVersion, Transactions,
};

/// The version of the records' values, the first that has the fields for v2.
const VALUE_VERSION: i16 = 1;

impl Transactions {
    /// Called when the whole log was read. `log_end` is its end.
    pub fn loaded(&mut self, log_end: Offset) {
        assert!(log_end >= self.log_end, "{log_end} before {}", self.log_end);
        self.log_end = log_end;
    }

    /// The end of the partition's log once all returned records are appended.
    #[cfg(test)]
    pub(super) fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Applies a record of the partition, in the order of the log, with its offset and the leader
    /// epoch of its batch.
    ///
    /// # Errors
    /// [`DecodeError`]: the record is damaged or from a newer version. The partition must not be
    /// served.
    pub fn replay(
        &mut self,
        offset: Offset,
        epoch: LeaderEpoch,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        assert!(offset >= self.log_end, "{offset} after {}", self.log_end);
        assert!(
            epoch <= self.epoch,
            "led in {} before {}",
            epoch,
            self.epoch
        );
        self.log_end = offset.next();
        match TransactionRecord::decode(key, value)? {
            Some(TransactionRecord::TransactionLog(key, Some(value))) => {
                let decision = Decision { epoch, offset };
                self.insert(&key.transactional_id, read(&value, decision)?);
                // Wake the id with the first event after the log was read.
                self.set_alarm(&key.transactional_id, Some(Duration::ZERO));
            }
            Some(TransactionRecord::TransactionLog(key, None)) => {
                self.remove(&key.transactional_id);
            }
            None => {}
        }
        Ok(())
    }
}

/// Adds the record of a transactional id.
pub(super) fn put(records: &mut KeyedRecords, id: &str, transaction: &Transaction) {
    let producer_id = |id: Option<ProducerId>| id.map_or(-1, |id| id.0);
    let schema = |topic, partition_ids| PartitionsSchema {
        topic,
        partition_ids,
    };
    let has_begun = transaction.state != TransactionState::Empty;
    let partitions = has_begun.then(|| by_topic(&transaction.partitions, schema));
    let next = |topic, partition_ids| NextPartitions {
        topic,
        partition_ids,
    };
    let next = by_topic(&transaction.next_partitions, next);
    // Otherwise this record is the decision.
    let decision = transaction.decision.filter(|_| !next.is_empty());
    let value = TransactionLogValue {
        producer_id: transaction.producer.id.0,
        previous_producer_id: producer_id(transaction.previous_id),
        next_producer_id: producer_id(transaction.next_id),
        producer_epoch: transaction.producer.epoch.0,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.number(),
        transaction_partitions: partitions.map(Into::into),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms.unwrap_or(-1),
        client_transaction_version: match transaction.version {
            TransactionVersion::V1 => 0,
            TransactionVersion::V2 => 2,
        },
        next_partitions: next.into(),
        decision_epoch: decision.map_or(-1, |earlier| earlier.epoch.0),
        decision_offset: decision.map_or(-1, |earlier| earlier.offset.0),
        ..TransactionLogValue::default()
    };
    records
        .put(&key(id), &value, VALUE_VERSION)
        .expect("strings came from the wire, so their lengths can be written");
}

/// Adds the record that deletes a transactional id.
pub(super) fn delete(records: &mut KeyedRecords, id: &str) {
    records
        .delete(&key(id))
        .expect("the id came from the wire, so its length can be written");
}

fn key(id: &str) -> TransactionLogKey<'_> {
    TransactionLogKey {
        transactional_id: id.into(),
    }
}

/// Groups partitions by topic.
fn by_topic<'a, T>(
    partitions: &'a BTreeSet<TopicPartition>,
    schema: impl Fn(Cow<'a, str>, Array<'a, i32>) -> T,
) -> Vec<T> {
    let mut topics: Vec<(&str, Vec<i32>)> = Vec::new();
    for TopicPartition { topic, index } in partitions {
        match topics.last_mut() {
            Some((last, indexes)) if *last == &**topic => indexes.push(*index),
            _ => topics.push((topic, vec![*index])),
        }
    }
    let topics = topics.into_iter();
    topics
        .map(|(topic, indexes)| schema(topic.into(), indexes.into()))
        .collect()
}

fn add_topic(partitions: &mut BTreeSet<TopicPartition>, topic: &str, indexes: &Array<'_, i32>) {
    let topic: Arc<str> = topic.into();
    partitions.extend(indexes.iter().map(|index| TopicPartition {
        topic: Arc::clone(&topic),
        index,
    }));
}

fn read(value: &TransactionLogValue<'_>, own: Decision) -> Result<Transaction, DecodeError> {
    let status = value.transaction_status;
    // A newer version may have more states.
    let state = TransactionState::from_number(status)
        .ok_or(DecodeError::UnknownVersion(i16::from(status)))?;
    let producer_id = |id: i64| (id >= 0).then_some(ProducerId(id));
    let id = producer_id(value.producer_id).ok_or(DecodeError::BadLength(value.producer_id))?;
    let mut partitions = BTreeSet::new();
    let mut next_partitions = BTreeSet::new();
    for schema in value.transaction_partitions.iter().flatten() {
        add_topic(&mut partitions, &schema.topic, &schema.partition_ids);
    }
    for next in value.next_partitions.iter().filter(|_| state.is_prepared()) {
        add_topic(&mut next_partitions, &next.topic, &next.partition_ids);
    }
    if planted::on("forget-the-next-transaction") {
        next_partitions.clear();
    }
    // With another number, a marker that is sent again would end the next transaction.
    let earlier = (value.decision_offset >= 0).then_some(Decision {
        epoch: LeaderEpoch(value.decision_epoch),
        offset: Offset(value.decision_offset),
    });
    Ok(Transaction {
        producer: ProducerIdAndEpoch {
            id,
            epoch: ProducerEpoch(value.producer_epoch.max(0)),
        },
        previous_id: producer_id(value.previous_producer_id),
        next_id: producer_id(value.next_producer_id),
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions,
        started_ms: Some(value.transaction_start_timestamp_ms).filter(|started| *started >= 0),
        updated_ms: value.transaction_last_update_timestamp_ms,
        version: if value.client_transaction_version >= 2 {
            TransactionVersion::V2
        } else {
            TransactionVersion::V1
        },
        decision: state.is_prepared().then_some(earlier.unwrap_or(own)),
        next_partitions,
    })
}
