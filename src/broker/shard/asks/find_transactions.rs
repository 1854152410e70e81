//! Describes and lists the transactional ids that a core coordinates, for operators.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_rules::transactions::{TransactionFilter, TransactionListing, TransactionView};
use streambus_shards::CoreId;

use super::Ask;
use crate::Messenger;
use crate::Shard;
use crate::asks::TransactionLink;

/// Asks for one transactional id. The answer is `None` if it is unknown.
#[derive(Debug, Clone)]
pub struct DescribeTransaction(Box<str>);

impl Ask for DescribeTransaction {
    type Answer = Result<Option<Box<TransactionView>>, ErrorCode>;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        let found = shard
            .coordinators
            .transactions
            .service()?
            .describe(&self.0)?;
        Ok(found.map(Box::new))
    }
}

/// Asks for the transactional ids that match a filter.
#[derive(Clone)]
pub struct ListTransactions(Box<TransactionFilter>);

impl Ask for ListTransactions {
    type Answer = Result<Vec<TransactionListing>, ErrorCode>;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        shard
            .coordinators
            .transactions
            .service()?
            .list(self.0)
            .await
    }
}

/// Describes a transactional id, on whichever core it is.
///
/// # Errors
/// The code for the client if the coordinator cannot answer.
pub async fn describe_transaction(
    transactions: &TransactionLink,
    messenger: &Messenger,
    transactional_id: &str,
) -> Result<Option<TransactionView>, ErrorCode> {
    let key = transactions.service()?.partition_of(transactional_id)?;
    let ask = DescribeTransaction(transactional_id.into());
    let answer = messenger.ask(messenger.owner(key), ask).await;
    let found = answer.unwrap_or(Err(ErrorCode::NotCoordinator))?;
    Ok(found.map(|view| *view))
}

/// The transactional ids of these cores that match a filter.
///
/// # Errors
/// `COORDINATOR_LOAD_IN_PROGRESS` while a core still reads one of its logs.
pub async fn list_transactions(
    messenger: &Messenger,
    cores: impl Iterator<Item = CoreId>,
    filter: TransactionFilter,
) -> Result<Vec<TransactionListing>, ErrorCode> {
    let ask = ListTransactions(Box::new(filter));
    let mut listings = Vec::new();
    for core in cores {
        let answer = messenger.ask(core, ask.clone()).await;
        listings.extend(answer.unwrap_or(Err(ErrorCode::NotCoordinator))?);
    }
    Ok(listings)
}
