//! Transactional ids.

use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_rules::transactions::{
    TransactionAnswer, TransactionFilter, TransactionListing, TransactionRequest, TransactionView,
};

use super::Call;
use crate::coordinators::topics::OFFSETS_TOPIC;
use crate::kafka::access::Operation;
use crate::kafka::access::ResourceName::{Topic, TransactionalId};
use crate::shard::asks::TransactionalWriter;

impl Call {
    /// Passes a producer's request to the coordinator of its transactional id.
    ///
    /// # Errors
    /// The code for the client.
    pub(crate) async fn transact(
        &self,
        id: &str,
        request: TransactionRequest,
    ) -> Result<TransactionAnswer, ErrorCode> {
        self.authorize(Operation::Write, TransactionalId(id))?;
        if let TransactionRequest::AddPartitions { partitions, .. }
        | TransactionRequest::Verify { partitions, .. } = &request
        {
            // The partition of a group's offsets was resolved through its group.
            for partition in partitions.iter().filter(|one| &*one.topic != OFFSETS_TOPIC) {
                self.authorize(Operation::Write, Topic(&partition.topic))?;
            }
        }
        self.broker.shard.transact(id, request).await
    }

    /// The transaction that the batches of a produce request belong to.
    ///
    /// # Errors
    /// The code for each partition of the request.
    pub(crate) fn transactional_writer(
        &self,
        id: &str,
    ) -> Result<Arc<TransactionalWriter>, ErrorCode> {
        self.authorize(Operation::Write, TransactionalId(id))?;
        Ok(Arc::new(TransactionalWriter {
            transactional_id: id.into(),
            produce_version: self.version,
        }))
    }

    /// Describes a transactional id, with the topics that the connection may see. `None` if the id
    /// is unknown.
    ///
    /// # Errors
    /// The code for the client.
    pub(crate) async fn describe_transaction(
        &self,
        id: &str,
    ) -> Result<Option<TransactionView>, ErrorCode> {
        self.authorize(Operation::Describe, TransactionalId(id))?;
        let mut found = self.broker.shard.describe_transaction(id).await?;
        if let Some(view) = &mut found {
            view.partitions
                .retain(|one| self.may_see(Topic(&one.topic)));
        }
        Ok(found)
    }

    /// The transactional ids of this broker that match a filter, and that the connection may see.
    ///
    /// # Errors
    /// The code for the client.
    pub(crate) async fn list_transactions(
        &self,
        filter: TransactionFilter,
    ) -> Result<Vec<TransactionListing>, ErrorCode> {
        let listed = self.broker.shard.list_transactions(self.cores(), filter);
        let listed = listed.await?;
        Ok(self
            .visible(listed, |one| TransactionalId(&one.transactional_id))
            .await)
    }
}
