//! The calls that StreamBus has for its own services.

use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::messages::{AppendAtRequest, CatchUpRequest, CheckRightsRequest};
use streambus_proto::protection::Protection;

use super::AsyncClient;
use crate::error::ClientError;
use crate::partition::TopicPartition;

/// How long a leader waits for the replicas of an append.
const REPLICAS_TIMEOUT_MS: i32 = 3_000;

/// A right that the client's user may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RightQuery<'a> {
    /// What the user would do.
    pub operation: AclOperation,
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The resource's name.
    pub name: &'a str,
    /// Whether a denial is only an answer. Otherwise it is an error, and the audit log gets it.
    pub is_quiet: bool,
    /// What the audit log gets if the user has the right.
    pub change: Option<&'a str>,
}

/// The answer to a [`RightQuery`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RightDecision {
    /// Whether the user has the right.
    pub is_allowed: bool,
    /// The number of the node that has decided.
    pub node: i32,
    /// What is protected of the topic, if a service of the cluster uses it.
    pub protection: Option<Protection>,
}

impl AsyncClient {
    /// Waits until the node that answers for metadata knows every change that was made before.
    ///
    /// # Errors
    /// [`ClientError::Refused`] without a controller, [`ClientError::Unsupported`] from Kafka.
    pub async fn catch_up(&mut self) -> Result<(), ClientError> {
        patiently!(self, |client| {
            let reply = client.call(None, &CatchUpRequest::default()).await?;
            ClientError::check("the controller", reply.read()?.error_code, None)
        })
    }

    /// Asks whether the user has a right.
    ///
    /// # Errors
    /// [`ClientError::Refused`] for a denial, unless the query is quiet.
    pub async fn check_right(
        &mut self,
        query: RightQuery<'_>,
    ) -> Result<RightDecision, ClientError> {
        let request = CheckRightsRequest {
            resource_type: query.resource_type.code(),
            resource_name: query.name.into(),
            operation: query.operation.code(),
            is_quiet: query.is_quiet,
            change: query.change.map(Into::into),
        };
        let answer = self.call_repeatable(None, &request).await?.read()?;
        let operation = query.operation.as_str();
        let kind = query.resource_type.as_str();
        ClientError::check(
            format!("{operation} {kind} {:?}", query.name),
            answer.error_code,
            None,
        )?;
        Ok(RightDecision {
            is_allowed: answer.is_allowed,
            node: answer.node,
            protection: Protection::from_code(answer.protection),
        })
    }

    /// Appends a batch if the log ends at `end`, and waits until the batch is committed.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with `OFFSET_OUT_OF_RANGE` if the log ends elsewhere. After an
    /// error that may pass, the batch may be in the log. Nothing is tried twice.
    pub async fn append_at(
        &mut self,
        partition: &TopicPartition,
        topic_id: TopicId,
        end: Offset,
        batch: &[u8],
    ) -> Result<(), ClientError> {
        let request = AppendAtRequest {
            topic_id,
            partition: partition.index,
            offset: end.0,
            timeout_ms: REPLICAS_TIMEOUT_MS,
            batch: batch.into(),
        };
        let leader = self.find_leader(partition).await?;
        let reply = self.call(Some(leader), &request).await?;
        let answer = reply.read()?;
        let appended = ClientError::check(
            &*partition.topic,
            answer.error_code,
            answer.error_message.as_deref(),
        );
        if appended.as_ref().is_err_and(ClientError::may_pass) {
            self.router.suspect();
        }
        appended
    }
}
