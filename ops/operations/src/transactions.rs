//! Transactions, including those that hang (KIP-664). Such a one is open in a partition, but no
//! coordinator will end it. Consumers with `read_committed` wait before it until it is aborted.

use std::collections::BTreeSet;

use streambus_client::blocking::{
    Client, ListedTransaction, OpenTransaction, TransactionDescription, TransactionFilter,
};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gathered;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::acl::ResourceType;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;
use streambus_proto::inserted::Inserted;

use crate::time::{ago, duration};
use crate::{ErrorKind, Hint, OperationError, Result, acls, partitions};

/// The default of `transaction.max.timeout.ms`. No transaction may be open for longer.
pub const LONGEST_MS: u64 = 15 * 60_000;

/// The transactional ids that match.
pub fn list(
    client: &mut Client,
    filter: &TransactionFilter,
) -> Result<Gathered<Vec<ListedTransaction>>> {
    const STATES: &str =
        "Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort";
    client
        .gather_transactions(filter)
        .map_err(|error| match error {
            ClientError::Refused { what, refusal } if refusal.code == ErrorCode::InvalidRequest => {
                ErrorKind::Invalid.because(format!("{what} is refused: a transaction is {STATES}"))
            }
            error => error.into(),
        })
}

/// A transactional id with its current or last transaction.
pub fn describe(client: &mut Client, id: &str) -> Result<TransactionDescription> {
    client
        .describe_transaction(id)
        .map_err(|error| match error.code() {
            Some(ErrorCode::TransactionalIdNotFound) => ErrorKind::NotFound
                .because(format!("transaction {id} does not exist"))
                .hinting(Hint::ListTransactions),
            _ => error.into(),
        })
}

/// The open transactions of these topics that have not written for this long.
pub fn silent(
    client: &mut Client,
    topics: &[Topic],
    older_than_ms: u64,
) -> Result<Vec<OpenTransaction>> {
    topics.iter().try_for_each(crate::views::refuse)?;
    let partitions: Vec<_> = topics.iter().flat_map(partitions::all).collect();
    let last_write_ms = ago(older_than_ms);
    let mut open = client.open_transactions(&partitions)?;
    open.retain(|open| open.last_write_ms <= last_write_ms);
    Ok(open)
}

/// The transactions in `open` that no coordinator will end.
/// One whose id the client may not see seems to hang too.
pub fn hanging(
    client: &mut Client,
    mut open: Vec<OpenTransaction>,
) -> Result<Vec<OpenTransaction>> {
    let known = known_to_coordinators(client, &open)?;
    open.retain(|open| !known.iter().any(|known| ends(known, open)));
    // A transaction that ended before the coordinators were asked is no longer open, so it does not
    // hang.
    let partitions: BTreeSet<_> = open.iter().map(|open| open.partition.clone()).inserted();
    let partitions: Vec<_> = partitions.into_iter().collect();
    let still = client.open_transactions(&partitions)?;
    open.retain(|open| still.contains(open));
    Ok(open)
}

/// What coordinators know about the producers of these transactions.
fn known_to_coordinators(
    client: &mut Client,
    open: &[OpenTransaction],
) -> Result<Vec<TransactionDescription>> {
    let producers: BTreeSet<ProducerId> = open.iter().map(|open| open.producer).inserted();
    if producers.is_empty() {
        // An empty filter would match all producers.
        return Ok(Vec::new());
    }
    let filter = TransactionFilter {
        producers: producers.into_iter().collect(),
        ..TransactionFilter::default()
    };
    let mut known = Vec::new();
    for listed in client.gather_transactions(&filter)?.whole()? {
        match client.describe_transaction(&listed.id) {
            Ok(described) => known.push(described),
            // The transactional id has expired.
            Err(ClientError::Refused { refusal, .. })
                if refusal.code == ErrorCode::TransactionalIdNotFound => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(known)
}

/// Whether the coordinator that returned `known` will end `open`.
fn ends(known: &TransactionDescription, open: &OpenTransaction) -> bool {
    known.producer == open.producer && known.partitions.contains(&open.partition)
}

/// The transaction of a producer that hangs in a partition.
pub fn hanging_of(
    client: &mut Client,
    partition: &TopicPartition,
    producer: i64,
) -> Result<OpenTransaction> {
    let mut open = client.open_transactions(std::slice::from_ref(partition))?;
    open.retain(|open| open.producer.0 == producer);
    let Some(hanging) = open.first() else {
        return Err(ErrorKind::Conflict
            .because(format!(
                "producer {producer} has no transaction open in {partition}"
            ))
            .hinting(Hint::FindHanging(partition.topic.to_string())));
    };
    let known = known_to_coordinators(client, &open)?;
    match known.iter().find(|known| ends(known, hanging)) {
        Some(known) => Err(in_hand(known)),
        // A transactional id that the client may not see would seem to hang.
        None => {
            acls::require_sight(client, ResourceType::TransactionalId).map(|()| hanging.clone())
        }
    }
}

/// The error for a transaction that its coordinator will end.
fn in_hand(known: &TransactionDescription) -> OperationError {
    let timeout = duration(u64::try_from(known.timeout_ms).unwrap_or(0));
    ErrorKind::Conflict.because(format!(
        "transaction {id} does not hang: it is {state}, and its coordinator aborts it if its producer has not ended it \
         {timeout} after its start",
        id = known.id,
        state = known.state,
    ))
    .hinting(Hint::DescribeTransaction(known.id.clone()))
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::{BrokerId, Offset, ProducerEpoch};

    use super::*;

    fn open() -> OpenTransaction {
        OpenTransaction {
            partition: TopicPartition::new("orders", 2),
            producer: ProducerId(4_000),
            epoch: ProducerEpoch(3),
            coordinator_epoch: None,
            start: Offset(17),
            last_write_ms: 1_000,
        }
    }

    #[test]
    fn a_coordinator_ends_what_it_knows_to_be_open_in_the_partition() {
        // Proves: neither another partition nor another producer keeps a transaction from hanging.
        let known = |producer, index| TransactionDescription {
            id: "copier".to_owned(),
            state: "Ongoing".to_owned(),
            producer: ProducerId(producer),
            epoch: ProducerEpoch(3),
            coordinator: BrokerId(1),
            timeout_ms: 60_000,
            started_ms: Some(0),
            partitions: vec![TopicPartition::new("orders", index)],
        };
        assert!(ends(&known(4_000, 2), &open()));
        assert!(!ends(&known(4_000, 1), &open()));
        assert!(!ends(&known(4_001, 2), &open()));
        let refused = in_hand(&known(4_000, 2)).to_string();
        assert!(refused.contains("it is Ongoing"), "{refused}");
        assert!(refused.contains("1m after its start"), "{refused}");
    }
}
