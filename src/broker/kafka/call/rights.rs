//! What a connection may do.

use std::future::pending;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::protection::{Grantors, Protection, SCHEMAS_TOPIC};

use super::Call;
use crate::access::{Needs, Operation, ResourceName};
use crate::host::Host;
use crate::protection::Namespace;
use crate::request_memory::Steps;
use crate::tenancy::is_open_to_tenants;

/// The requests that a cluster without ACLs does not open to everybody.
const OF_TENANTS: [ApiKey; 3] = [
    ApiKey::AlterTenant,
    ApiKey::DeleteTenant,
    ApiKey::DescribeTenantUse,
];

impl<H: Host> Call<H> {
    /// Whether the connection has its rights on the cluster only because that has no ACL. Such
    /// rights reach no tenant and no protected topic.
    pub(super) fn finds_cluster_open(&self) -> bool {
        let access = self.conn.access.as_ref();
        access.is_some_and(|access| access.is_open(ResourceName::Cluster))
    }

    /// Applies what the request's row in the table of APIs needs of the cluster.
    ///
    /// # Errors
    /// The code that refuses the whole request.
    pub fn gate(&mut self, needs: Needs) -> Result<(), ErrorCode> {
        let on_cluster = |operation: &Operation| self.may(*operation, ResourceName::Cluster);
        match needs {
            _ if !self.is_restricted() => {}
            _ if self.conn.tenant.is_some() && !is_open_to_tenants(self.memory.api()) => {
                return Err(self.not_for_tenants().code);
            }
            _ if self.finds_cluster_open() && OF_TENANTS.contains(&self.memory.api()) => {
                self.log_decision(false, Operation::Alter, ResourceName::Cluster)?;
                self.broker.count_denial();
                return Err(ResourceName::Cluster.denied());
            }
            Needs::Nothing | Needs::Login | Needs::Resources => {}
            Needs::ResourcesOr(operation) if !on_cluster(&operation) => {}
            Needs::ResourcesOr(operation) | Needs::Cluster(operation) => {
                self.authorize(operation, ResourceName::Cluster)?;
                self.is_cleared = true;
            }
            Needs::ClusterEither(one, other) => {
                let operation = Some(other).filter(on_cluster).unwrap_or(one);
                return self.gate(Needs::Cluster(operation));
            }
        }
        Ok(())
    }

    /// Decides whether the connection may do this, and counts and logs a denial. The resolver calls
    /// it. A handler calls it too if it would otherwise judge a request before the resolver does.
    ///
    /// # Errors
    /// The code for a client that may not. It does not tell whether the resource exists.
    #[inline]
    pub fn authorize(
        &self,
        operation: Operation,
        resource: ResourceName<'_>,
    ) -> Result<(), ErrorCode> {
        if self.conn.is_watched && !(self.is_cleared && self.cluster_covers(operation, resource)) {
            return self.decide(operation, resource);
        }
        Ok(())
    }

    fn namespace(&self) -> Namespace<'_> {
        match &self.conn.tenant {
            Some(tenant) => Namespace::Tenant(tenant.id()),
            None => Namespace::Cluster(&self.broker.config().audit.topic),
        }
    }

    /// What is protected of a topic. Only those who may see the topic or the ACLs learn it.
    pub fn protection(&self, name: &str) -> Option<Protection> {
        let found = self
            .broker
            .image(|image| self.namespace().protection(image, name));
        found.filter(|_| {
            self.may_see(ResourceName::Topic(name)) || self.may_see(ResourceName::Cluster)
        })
    }

    /// Whether a right on the cluster can stand for this one. It moves the replicas of every topic,
    /// and it mirrors and restores schemas.
    pub fn cluster_covers(&self, operation: Operation, resource: ResourceName<'_>) -> bool {
        let is_operating = match operation {
            Operation::Describe | Operation::FindOffsets | Operation::Alter => true,
            Operation::Write => resource.in_acls().1.rsplit('/').next() == Some(SCHEMAS_TOPIC),
            _ => false,
        };
        let grantors = || {
            self.broker
                .image(|image| self.namespace().grantors(image, operation, resource))
        };
        is_operating && !self.finds_cluster_open() || grantors() == Grantors::Any
    }

    fn decide(&self, operation: Operation, resource: ResourceName<'_>) -> Result<(), ErrorCode> {
        let is_allowed = self.may(operation, resource);
        self.log_decision(is_allowed, operation, resource)?;
        if is_allowed {
            return Ok(());
        }
        self.broker.count_denial();
        Err(resource.denied())
    }

    /// As [`Call::authorize`], if a right on the cluster allows it too.
    pub(super) fn authorize_here_or_on_cluster(
        &self,
        operation: Operation,
        resource: ResourceName<'_>,
    ) -> Result<(), ErrorCode> {
        if self.is_restricted()
            && self.may(operation, ResourceName::Cluster)
            && self.cluster_covers(operation, resource)
        {
            return self.authorize(operation, ResourceName::Cluster);
        }
        self.authorize(operation, resource)
    }

    /// Decides whether the connection may have the id of an idempotent producer.
    ///
    /// # Errors
    /// The code for a client that may not.
    pub(super) fn authorize_idempotence(&self) -> Result<(), ErrorCode> {
        let access = self.conn.access.as_ref();
        if access.is_none_or(|access| access.allows_writing(&self.conn.principal)) {
            return Ok(());
        }
        self.authorize(Operation::IdempotentWrite, ResourceName::Cluster)
    }

    /// Whether the connection has a right. Nothing is logged.
    pub fn may(&self, operation: Operation, resource: ResourceName<'_>) -> bool {
        self.conn.access.as_ref().is_none_or(|access| {
            let principal = &self.conn.principal;
            self.broker
                .image(|image| access.allows(image, principal, operation, resource))
        })
    }

    /// The operations that the connection may do with a resource, one bit each (KIP-430).
    pub fn authorized_operations(&self, resource: ResourceName<'_>) -> i32 {
        if resource == ResourceName::Cluster && !self.may(Operation::Describe, resource) {
            return 0;
        }
        let allowed = resource.operations().filter(|one| self.may(*one, resource));
        allowed.map(|one| 1 << one.in_acls().code()).sum()
    }

    /// Whether a list may show the resource to this connection.
    pub(super) fn may_see(&self, resource: ResourceName<'_>) -> bool {
        self.is_cleared || self.may(Operation::Describe, resource)
    }

    /// The groups or transactional ids of a long list that the connection may see. `own` gives one
    /// of them the id that the connection knows.
    pub(super) async fn visible<T>(
        &self,
        all: Vec<T>,
        resource: fn(&T) -> ResourceName<'_>,
        own: impl Fn(T, String) -> T,
    ) -> Vec<T> {
        let mut seen = Vec::new();
        let mut steps = Steps::default();
        let sees_all = self.sees_all_tenants();
        for mut one in all {
            steps.next().await;
            let named = resource(&one);
            // Without the transactions of tenants, an operator would take them for hanging ones.
            let is_shown = matches!(named, ResourceName::TransactionalId(_)) && sees_all;
            let stored = named.in_acls().1;
            let Some(id) = self.own_id(stored).or(is_shown.then_some(stored)) else {
                continue;
            };
            if self.conn.tenant.is_some() {
                let id = id.to_owned();
                one = own(one, id);
            }
            if self.may_see(resource(&one)) {
                seen.push(one);
            }
        }
        seen
    }

    /// Whether anything may be denied or logged. If not, no message is searched for names.
    pub(crate) fn is_restricted(&self) -> bool {
        self.conn.is_watched
    }
}

impl Call {
    /// Waits until the connection may have lost a right, from this call on.
    pub(crate) fn rights_changed(&self) -> impl Future<Output = ()> {
        let has_acls = self.conn.access.is_some();
        let changed = has_acls.then(|| self.broker.shard.rights.acls_changed());
        async move {
            match changed {
                Some(changed) => changed.await,
                None => pending().await,
            }
        }
    }
}
