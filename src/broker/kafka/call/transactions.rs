//! Transactional ids.

use std::borrow::Cow;
use std::sync::Arc;

use streambus_broker_coordinators::topics::OFFSETS_TOPIC;
use streambus_broker_shard::asks;
use streambus_broker_shard::asks::TransactionalWriter;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::split;
use streambus_rules::transactions::{
    TransactionAnswer, TransactionFilter, TransactionListing, TransactionRequest, TransactionView,
};

use super::Call;
use crate::access::Operation;
use crate::access::ResourceName::{Topic, TransactionalId};
use crate::request_memory::Steps;

/// The cost of a pattern that counts as one entry of a request.
const PATTERN_COST_PER_STEP: usize = 128;

/// The transactional ids that one connection may use.
#[derive(Clone, Copy)]
pub struct Transactions<'c> {
    call: &'c Call,
}

impl Call {
    /// The transactional ids.
    pub fn transactions(&self) -> Transactions<'_> {
        Transactions { call: self }
    }
}

impl Transactions<'_> {
    /// Passes a producer's request to the coordinator of its transactional id.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn ask_coordinator(
        self,
        id: &str,
        mut request: TransactionRequest,
    ) -> Result<TransactionAnswer, ErrorCode> {
        let id = self.authorize_id(Operation::Write, id)?;
        if let TransactionRequest::AddPartitions { partitions, .. }
        | TransactionRequest::Verify { partitions, .. } = &mut request
        {
            // The partition of a group's offsets was resolved through its group.
            let named = partitions.iter_mut();
            for partition in named.filter(|one| &*one.topic != OFFSETS_TOPIC) {
                self.call
                    .authorize(Operation::Write, Topic(&partition.topic))?;
                if let Cow::Owned(stored) = self.call.stored_name(&partition.topic) {
                    partition.topic = stored.into();
                }
            }
        }
        asks::transact(
            &self.call.broker.shard.coordinators.transactions,
            &self.call.broker.shard.messenger,
            &id,
            request,
        )
        .await
    }

    /// Checks the right to a transactional id, and returns its stored name.
    fn authorize_id(self, operation: Operation, id: &str) -> Result<Cow<'_, str>, ErrorCode> {
        self.call.authorize(operation, TransactionalId(id))?;
        // The rules refuse the empty id, and would not recognize it behind a prefix.
        if id.is_empty() || operation == Operation::Describe && self.call.sees_all_tenants() {
            return Ok(id.into());
        }
        self.call.stored_id(id).ok_or(TransactionalId(id).denied())
    }

    /// The transaction that the batches of a produce request belong to.
    ///
    /// # Errors
    /// The code for each partition of the request.
    pub(crate) fn writer(self, id: &str) -> Result<Arc<TransactionalWriter>, ErrorCode> {
        let id = self.authorize_id(Operation::Write, id)?;
        Ok(Arc::new(TransactionalWriter {
            transactional_id: (&*id).into(),
            produce_version: self.call.version,
        }))
    }

    /// Describes a transactional id, with the topics that the connection may see. `None` if the id
    /// is unknown.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn describe(self, id: &str) -> Result<Option<TransactionView>, ErrorCode> {
        let id = self.authorize_id(Operation::Describe, id)?;
        let mut found = asks::describe_transaction(
            &self.call.broker.shard.coordinators.transactions,
            &self.call.broker.shard.messenger,
            &id,
        )
        .await?;
        if let Some(view) = &mut found {
            view.partitions.retain_mut(|one| {
                if self.call.conn.tenant.is_some() {
                    let Some((_, own)) = split(&one.topic) else {
                        return false;
                    };
                    one.topic = own.into();
                }
                self.call.may_see(Topic(&one.topic))
            });
        }
        Ok(found)
    }

    /// The transactional ids of this broker that match a filter, and that the connection may see.
    ///
    /// # Errors
    /// The code for the client.
    pub async fn list(
        self,
        mut filter: TransactionFilter,
    ) -> Result<Vec<TransactionListing>, ErrorCode> {
        // A tenant's pattern is about its own names, which the coordinators do not have.
        let pattern = filter.pattern.take_if(|_| self.call.conn.tenant.is_some());
        let listed =
            asks::list_transactions(&self.call.broker.shard.messenger, self.call.cores(), filter);
        let listed = listed.await?;
        let own = |one: TransactionListing, id: String| TransactionListing {
            transactional_id: id.into(),
            ..one
        };
        let seen = self
            .call
            .visible(listed, |one| TransactionalId(&one.transactional_id), own);
        let seen = seen.await;
        let mut steps = Steps::default();
        let Some(pattern) = pattern else {
            return Ok(seen);
        };
        let mut matching = Vec::new();
        for one in seen {
            let cost = pattern.cost(&one.transactional_id) / PATTERN_COST_PER_STEP;
            steps.take(1 + cost).await;
            if pattern.matches(&one.transactional_id) {
                matching.push(one);
            }
        }
        Ok(matching)
    }
}
