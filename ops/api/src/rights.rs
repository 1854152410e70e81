//! Asks the broker what a caller may do. Calls need this if no request of Kafka's would check the
//! right: dry runs, and changes that stay in this crate.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use streambus_client::blocking::{Client, RightDecision, RightQuery};
use streambus_proto::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use streambus_proto::inserted::Inserted;

use crate::ApiError;

/// An operation on a resource.
#[derive(Clone, Copy)]
pub(crate) struct Right<'a>(AclOperation, ResourceType, &'a str);

impl<'a> Right<'a> {
    /// What makes an admin.
    pub(crate) const ADMIN: Right<'static> = Right::on_cluster(AclOperation::Alter);

    pub(crate) const fn on_cluster(operation: AclOperation) -> Right<'static> {
        Right(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    pub(crate) fn on_topic(operation: AclOperation, name: &'a str) -> Right<'a> {
        Right(operation, ResourceType::Topic, name)
    }

    pub(crate) fn on_group(operation: AclOperation, name: &'a str) -> Right<'a> {
        Right(operation, ResourceType::Group, name)
    }

    pub(crate) fn on_subject(operation: AclOperation, name: &'a str) -> Right<'a> {
        Right(operation, ResourceType::Subject, name)
    }

    /// Fails if the caller lacks it. The audit log gets a denial.
    pub(crate) fn require(self, client: &mut Client) -> Result<(), ApiError> {
        self.check(client, false, None).map(drop)
    }

    /// As [`Right::require`]. The audit log also gets the change.
    pub(crate) fn require_for(self, client: &mut Client, change: &str) -> Result<(), ApiError> {
        self.check(client, false, Some(change)).map(drop)
    }

    /// Whether the caller has it. Nothing is logged.
    pub(crate) fn is_held(self, client: &mut Client) -> Result<bool, ApiError> {
        Ok(self.check(client, true, None)?.is_allowed)
    }

    fn check(
        self,
        client: &mut Client,
        is_quiet: bool,
        change: Option<&str>,
    ) -> Result<RightDecision, ApiError> {
        let Right(operation, resource_type, name) = self;
        Ok(client.check_right(RightQuery {
            operation,
            resource_type,
            name,
            is_quiet,
            change,
        })?)
    }
}

/// The number of the node that serves this call. Each decision names it.
pub(crate) fn this_node(client: &mut Client) -> Result<i32, ApiError> {
    Ok(Right::ADMIN.check(client, true, None)?.node)
}

/// `None` for what the caller may not do.
pub(crate) fn unless_forbidden<T>(
    outcome: Result<T, impl Into<ApiError>>,
) -> Result<Option<T>, ApiError> {
    match outcome.map_err(Into::into) {
        Err(error) if error.status == StatusCode::FORBIDDEN => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Fails unless the caller sees these topics. A job acts as its caller, and would skip the others.
pub(crate) fn check_sees<'a>(
    client: &mut Client,
    topics: impl Iterator<Item = &'a str>,
) -> Result<(), ApiError> {
    let topics: BTreeSet<&str> = topics.inserted();
    let mut rights = topics
        .into_iter()
        .map(|name| Right::on_topic(AclOperation::Describe, name));
    rights.try_for_each(|right| right.require(client))
}
