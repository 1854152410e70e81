//! Passes a request to the coordinator of a transactional id. The coordinator is on the core that
//! leads the id's partition of `__transaction_state`.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};

use streambus_proto::error_code::ErrorCode;
use streambus_rules::transactions::{
    TransactionAnswer, TransactionFilter, TransactionListing, TransactionRequest, TransactionView,
};
use streambus_shards::Traffic;
use streambus_storage::PartitionKey;

use super::Ask;
use crate::Messenger;
use crate::Shard;

/// A transactional id and a request. Boxed to fit the slot of a ring.
#[derive(Debug)]
pub struct Transact(Box<(Box<str>, TransactionRequest)>);

/// The result of a request. The error means that the coordinator cannot answer.
pub type TransactOutcome = Result<TransactionAnswer, ErrorCode>;

/// The transaction coordinators of one core. Their crate depends on this one, so the shard knows
/// them only through this trait.
pub trait TransactionService {
    /// The partition that keeps the state of a transactional id.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while `__transaction_state` does not exist.
    fn partition_of(&self, transactional_id: &str) -> Result<PartitionKey, ErrorCode>;

    /// Handles a request. The coordinator must be on this core.
    fn transact(
        self: Rc<Self>,
        transactional_id: Box<str>,
        request: TransactionRequest,
    ) -> Pin<Box<dyn Future<Output = TransactOutcome>>>;

    /// Describes a transactional id of this core.
    ///
    /// # Errors
    /// The code for the client if this core cannot answer.
    fn describe(&self, transactional_id: &str) -> Result<Option<TransactionView>, ErrorCode>;

    /// The transactional ids of this core that match a filter. Fails with
    /// `COORDINATOR_LOAD_IN_PROGRESS` while one of the coordinators replays its log.
    fn list(self: Rc<Self>, filter: Box<TransactionFilter>) -> PendingListings;
}

/// The future of [`TransactionService::list`].
pub type PendingListings =
    Pin<Box<dyn Future<Output = Result<Vec<TransactionListing>, ErrorCode>>>>;

impl Ask for Transact {
    type Answer = Box<TransactOutcome>;

    /// These asks have tickets of their own, because they may take long: a producer's next
    /// transaction waits for the markers of the previous one.
    const TRAFFIC: Traffic = Traffic::Transactions;

    async fn run(self, shard: Rc<Shard>) -> Box<TransactOutcome> {
        let (id, request) = *self.0;
        Box::new(match shard.coordinators.transactions.service() {
            Ok(service) => service.transact(id, request).await,
            Err(code) => Err(code),
        })
    }
}

/// The transaction coordinators of this core, once they are registered.
#[derive(Default)]
pub struct TransactionLink(RefCell<Option<Weak<dyn TransactionService>>>);

impl TransactionLink {
    /// Registers the service that answers requests about transactional ids, until it is dropped.
    pub fn serve(&self, service: &Rc<dyn TransactionService>) {
        *self.0.borrow_mut() = Some(Rc::downgrade(service));
    }

    pub(crate) fn service(&self) -> Result<Rc<dyn TransactionService>, ErrorCode> {
        let service = self.0.borrow();
        let service = service.as_ref().and_then(Weak::upgrade);
        service.ok_or(ErrorCode::CoordinatorNotAvailable)
    }
}

/// Asks the coordinator of a transactional id, on whichever core it is.
///
/// # Errors
/// If the coordinator cannot answer. The client may retry after each of these codes.
pub async fn transact(
    transactions: &TransactionLink,
    messenger: &Messenger,
    transactional_id: &str,
    request: TransactionRequest,
) -> TransactOutcome {
    let key = transactions.service()?.partition_of(transactional_id)?;
    let ask = Transact(Box::new((transactional_id.into(), request)));
    let answer = messenger.ask(messenger.owner(key), ask).await;
    answer.map_or(Err(ErrorCode::NotCoordinator), |answer| *answer)
}
