//! The question that the resolver asks before it looks anything up: may this principal do that?

use std::fmt::Debug;

use streambus_metadata::NodeView;
use streambus_proto::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::principal::Principal;

/// What a request wants to do with a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Read its description, or see it in a list.
    Describe,
    /// Look up offsets of a topic's records.
    FindOffsets,
    /// Read a topic's records. Be a member of a group, or commit its offsets.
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
    /// Send what only brokers send in Kafka.
    ClusterAction,
    /// Get the id of an idempotent producer.
    IdempotentWrite,
    /// Create delegation tokens that a user owns.
    CreateTokens,
    /// Read a user's delegation tokens.
    DescribeTokens,
}

impl Operation {
    /// The operation that an ACL must allow.
    pub fn in_acls(self) -> AclOperation {
        match self {
            Operation::Describe | Operation::FindOffsets => AclOperation::Describe,
            Operation::Read => AclOperation::Read,
            Operation::Write => AclOperation::Write,
            Operation::Create => AclOperation::Create,
            Operation::Delete | Operation::DeleteRecords => AclOperation::Delete,
            Operation::Alter => AclOperation::Alter,
            Operation::DescribeConfigs => AclOperation::DescribeConfigs,
            Operation::AlterConfigs => AclOperation::AlterConfigs,
            Operation::ClusterAction => AclOperation::ClusterAction,
            Operation::IdempotentWrite => AclOperation::IdempotentWrite,
            Operation::CreateTokens => AclOperation::CreateTokens,
            Operation::DescribeTokens => AclOperation::DescribeTokens,
        }
    }

    /// The operation with the name of an ACL's. `None` if no request needs that one.
    fn of_acls(operation: AclOperation) -> Option<Operation> {
        Some(match operation {
            AclOperation::Describe => Operation::Describe,
            AclOperation::Read => Operation::Read,
            AclOperation::Write => Operation::Write,
            AclOperation::Create => Operation::Create,
            AclOperation::Delete => Operation::Delete,
            AclOperation::Alter => Operation::Alter,
            AclOperation::DescribeConfigs => Operation::DescribeConfigs,
            AclOperation::AlterConfigs => Operation::AlterConfigs,
            AclOperation::ClusterAction => Operation::ClusterAction,
            AclOperation::IdempotentWrite => Operation::IdempotentWrite,
            AclOperation::CreateTokens => Operation::CreateTokens,
            AclOperation::DescribeTokens => Operation::DescribeTokens,
            AclOperation::Unknown
            | AclOperation::Any
            | AclOperation::All
            | AclOperation::TwoPhaseCommit => return None,
        })
    }
}

/// What a client needs for an API. Each row of the table of APIs has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// Not even a login.
    Nothing,
    /// Only a login.
    Login,
    /// A right on each resource that it names. The resolver checks them.
    Resources,
    /// A right on each resource that the request names, or this right on the cluster.
    ResourcesOr(Operation),
    /// This right on the cluster, and then no other.
    Cluster(Operation),
    /// One of these two rights on the cluster, and then no other.
    ClusterEither(Operation, Operation),
}

/// What an API does with a view. Each row of the table of APIs has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnViews {
    /// Its requests use no topic.
    NoTopic,
    /// It refuses a view, or leaves views out of a list.
    Refuses,
    /// It treats a view like a topic, and returns no record.
    Serves,
    /// It returns only the records that match a view's filter.
    Filters,
}

impl OnViews {
    /// Whether the resolver gives the API's handler a view for this operation.
    pub(crate) fn allows(self, operation: Operation) -> bool {
        use Operation::{Delete, Describe, DescribeConfigs, FindOffsets, Read};
        match operation {
            Read => self == OnViews::Filters,
            Describe | DescribeConfigs | FindOffsets | Delete => {
                matches!(self, OnViews::Serves | OnViews::Filters)
            }
            _ => false,
        }
    }
}

/// A resource, by the name that the client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceName<'a> {
    /// A topic.
    Topic(&'a str),
    /// A group of any type.
    Group(&'a str),
    /// A transactional id.
    TransactionalId(&'a str),
    /// Of the schema registry.
    Subject(&'a str),
    /// By its id.
    DelegationToken(&'a str),
    /// The owner of delegation tokens, as `User:alice`.
    User(&'a str),
    /// The cluster, or the caller's tenant.
    Cluster,
}

impl<'a> ResourceName<'a> {
    /// Its type and name in ACLs.
    pub(crate) fn in_acls(self) -> (ResourceType, &'a str) {
        match self {
            ResourceName::Topic(name) => (ResourceType::Topic, name),
            ResourceName::Group(name) => (ResourceType::Group, name),
            ResourceName::TransactionalId(name) => (ResourceType::TransactionalId, name),
            ResourceName::Subject(name) => (ResourceType::Subject, name),
            ResourceName::DelegationToken(id) => (ResourceType::DelegationToken, id),
            ResourceName::User(name) => (ResourceType::User, name),
            ResourceName::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
        }
    }

    /// The operations that Kafka lists for its type.
    pub fn operations(self) -> impl Iterator<Item = Operation> + use<> {
        let (kind, _) = self.in_acls();
        kind.operations()
            .iter()
            .copied()
            .filter_map(Operation::of_acls)
    }

    /// The error code for a client that may not use it.
    pub fn denied(self) -> ErrorCode {
        match self {
            ResourceName::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            ResourceName::Group(_) => ErrorCode::GroupAuthorizationFailed,
            ResourceName::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            ResourceName::DelegationToken(_) | ResourceName::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
            ResourceName::Subject(_) | ResourceName::Cluster => {
                ErrorCode::ClusterAuthorizationFailed
            }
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

    /// Whether the principal may write to at least one topic.
    fn allows_writing(&self, _: &Principal) -> bool {
        false
    }

    /// Whether everybody has all rights on this resource, because no ACL covers it.
    fn is_open(&self, _: ResourceName<'_>) -> bool {
        false
    }
}

/// The rights of a client that has not logged in yet.
#[derive(Debug)]
pub(crate) struct NoAccess;

impl Access for NoAccess {
    fn allows(&self, _: &NodeView, _: &Principal, _: Operation, _: ResourceName<'_>) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_of_a_resource_type_can_be_checked() {
        for listed in ResourceType::ALL.iter().flat_map(|kind| kind.operations()) {
            let operation = Operation::of_acls(*listed);
            assert_eq!(operation.map(Operation::in_acls), Some(*listed));
        }
    }
}
