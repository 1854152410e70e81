//! What a core needs to secure its connections: the node's settings, the ACLs and the audit queue.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use streambus_broker_shard::Rights;
use streambus_metadata::NodeView;
use streambus_proto::acl::{AclOperation, ClientAddress, ResourceType, WILDCARD};
use streambus_proto::principal::Principal;
use streambus_proto::protection::Grantors;
use streambus_rules::access::Requester;
use streambus_security::NodeSecurity;
use streambus_settings::Config;
use streambus_telemetry::audit::AuditQueue;

use super::access::{Access, Operation, ResourceName};
use super::protection::Namespace;

/// How a node secures its connections. The default asks nothing of anybody, and logs nothing.
#[derive(Debug, Clone, Default)]
pub struct Guard {
    /// Certificates, the first admin and super users.
    pub security: Arc<NodeSecurity>,
    /// The way to the audit log, if it is on.
    pub audit: Option<Arc<AuditQueue>>,
}

impl Guard {
    /// The restrictions of a principal under ACLs. `None` if it has none.
    pub(super) fn access(
        &self,
        rights: &Rc<Rights>,
        config: &Arc<Config>,
        principal: &Principal,
        peer: SocketAddr,
    ) -> Option<Box<dyn Access>> {
        if principal.is_service() || self.security.is_super_user(principal.name()) {
            return None;
        }
        Some(Box::new(ByAcls {
            rights: Rc::clone(rights),
            config: Arc::clone(config),
            address: peer.ip().into(),
        }))
    }
}

#[derive(Debug)]
struct ByAcls {
    rights: Rc<Rights>,
    config: Arc<Config>,
    address: ClientAddress,
}

impl ByAcls {
    fn who<'a>(&self, principal: &'a Principal) -> Requester<'a> {
        Requester {
            user: principal.name(),
            address: self.address,
        }
    }
}

impl Access for ByAcls {
    fn allows(
        &self,
        image: &NodeView,
        principal: &Principal,
        operation: Operation,
        resource: ResourceName<'_>,
    ) -> bool {
        let namespace = Namespace::Cluster(&self.config.audit.topic);
        let grantors = namespace.grantors(image, operation, resource);
        let is_protected = || matches!(resource, ResourceName::Topic(name) if namespace.protection(image, name).is_some());
        if grantors == Grantors::Any && self.is_open(resource) && !is_protected() {
            return true;
        }
        let acls = self.rights.acls();
        acls.allows_by(
            grantors,
            self.who(principal),
            operation.in_acls(),
            resource.in_acls(),
        )
    }

    fn allows_writing(&self, principal: &Principal) -> bool {
        let acls = self.rights.acls();
        self.is_open(ResourceName::Topic(WILDCARD))
            || acls.allows_some(
                self.who(principal),
                AclOperation::Write,
                ResourceType::Topic,
            )
    }

    fn is_open(&self, resource: ResourceName<'_>) -> bool {
        // Kafka has no ACLs for subjects, so a move would leave all of them open.
        self.config.security.allow_everyone_if_no_acl_found
            && !matches!(resource, ResourceName::Subject(_))
            && !self.rights.acls().covers(resource.in_acls())
    }
}
