//! The question that the resolver asks before it looks anything up: may this principal do that?

use std::fmt::Debug;

use streambus_metadata::NodeView;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::principal::Principal;

/// What a request wants to do with a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Read its description, or see it in a list.
    Describe,
    /// Read a topic's records or their offsets. Be a member of a group, or commit its offsets.
    Read,
    /// Append records to a topic. Run transactions with a transactional id.
    Write,
    /// Create it.
    Create,
    /// Delete a topic's oldest records.
    DeleteRecords,
    /// Change a topic's partitions or where they are. Change the cluster.
    Alter,
    /// Delete it.
    Delete,
    /// Read its settings.
    DescribeConfigs,
    /// Change its settings.
    AlterConfigs,
}

/// A resource, by the name that the client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResourceName<'a> {
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    Cluster,
}

impl ResourceName<'_> {
    /// The error code for a client that may not use it.
    pub(crate) fn denied(self) -> ErrorCode {
        match self {
            ResourceName::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            ResourceName::Group(_) => ErrorCode::GroupAuthorizationFailed,
            ResourceName::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            ResourceName::Cluster => ErrorCode::ClusterAuthorizationFailed,
        }
    }
}

/// Restricts what one connection may do. It runs on the connection's core, for each topic of each
/// request, so it must not wait, lock or allocate.
pub(crate) trait Access: Debug {
    /// Whether the principal may do this. The resource need not exist.
    fn allows(
        &self,
        image: &NodeView,
        principal: &Principal,
        operation: Operation,
        resource: ResourceName<'_>,
    ) -> bool;
}
