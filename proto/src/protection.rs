//! The topics of the cluster's services are protected: a wildcard, a prefix or a right on the
//! cluster does not open them. Kafka's `is_internal` stays false, because tools skip such topics.
//! [`InternalTopic`] declares them.

use crate::acl::AclOperation;
use crate::recovery::InternalTopic;

/// The topic of the schema registry. Each tenant has its own.
pub const SCHEMAS_TOPIC: &str = InternalTopic::SCHEMAS.name();

/// The settings with which a service creates the topic of its state. No other registry sets these,
/// so they also mark a `_schemas` of an earlier release or of a backup as ours.
pub const STATE_TOPIC_SETTINGS: [(&str, &str); 2] = [
    ("max.message.bytes", "4194304"),
    ("unclean.leader.election.enable", "false"),
];

/// What is protected of a topic. Its number is part of `CheckRights`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// Only an ACL that names it allows a change.
    Changes = 1,
    /// The same for reading it.
    Contents = 2,
    /// No ACL allows anything.
    Everything = 3,
}

/// The ACLs that can allow an operation. Every ACL can deny it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grantors {
    /// All that cover the resource.
    Any,
    /// Those with its whole name.
    Naming,
    /// Those, and all others for a user who may alter the cluster.
    NamingUnlessOperator,
    /// None: it is for super users.
    Nobody,
}

impl Protection {
    /// The protection with this number.
    pub fn from_code(code: i8) -> Option<Protection> {
        let all = [Self::Changes, Self::Contents, Self::Everything];
        all.into_iter().find(|one| *one as i8 == code)
    }

    /// That of a topic outside tenants, if a service uses it.
    pub fn of(topic: &str, audit_topic: &str) -> Option<Protection> {
        if topic == audit_topic {
            return InternalTopic::AUDIT.protection;
        }
        InternalTopic::ALL
            .iter()
            .find(|one| one.name() == topic)?
            .protection
    }

    /// The ACLs that can allow an operation on such a topic.
    pub fn grantors(self, operation: AclOperation) -> Grantors {
        use AclOperation::{Describe, DescribeConfigs, Read};
        match (self, operation) {
            (Protection::Everything, _) => Grantors::Nobody,
            (Protection::Changes, Read | Describe) | (_, DescribeConfigs) => Grantors::Any,
            // A consumer of a pattern fails on a topic that it sees and may not read. An operator
            // must see each topic to move its replicas.
            (Protection::Contents, Describe) => Grantors::NamingUnlessOperator,
            _ => Grantors::Naming,
        }
    }
}
