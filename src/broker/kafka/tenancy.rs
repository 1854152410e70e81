//! What confines a connection to its tenant: the APIs that it may use, and its rights.
//! `call/names.rs` maps its names.

use std::rc::Rc;

use streambus_broker_shard::Rights;
use streambus_metadata::{Image, NodeView};
use streambus_proto::acl::{AclOperation, ClientAddress, ResourceType};
use streambus_proto::api::ApiKey;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, TenantStatus, marked_prefix};
use streambus_rules::access::Requester;

use super::access::{Access, Operation, ResourceName};
use super::protection::Namespace;

/// The tenant of a connection, unless that is the default one.
#[derive(Debug)]
pub struct TenantScope {
    id: Box<str>,
    /// The tenant's `created` when the connection began. 0 if there was no such tenant.
    pub(crate) created: u64,
    /// What the stored names of its groups, transactional ids and ACLs begin with.
    pub(crate) marked: String,
}

impl TenantScope {
    /// The tenant that has this id now.
    pub(crate) fn of(image: &Image, id: &str) -> TenantScope {
        let created = image.tenant(id).map_or(0, |tenant| tenant.created);
        TenantScope {
            id: id.into(),
            created,
            marked: marked_prefix(id, created),
        }
    }

    /// The id of the tenant.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Checks that the tenant is served.
    ///
    /// # Errors
    /// Why its connections close.
    pub(crate) fn check(&self, image: &Image) -> Result<(), String> {
        let id = self.id();
        let tenant = image.tenant(id).filter(|one| one.created == self.created);
        match tenant.map(|tenant| tenant.status) {
            Some(TenantStatus::Active) => Ok(()),
            Some(TenantStatus::Suspended) => Err(format!(
                "tenant {id} is suspended; `streambus tenant activate {id}` serves it again"
            )),
            Some(TenantStatus::Deleting) | None => Err(format!(
                "tenant {id} does not exist, or was deleted; `streambus tenant list` shows those that do"
            )),
        }
    }
}

/// Whether tenants may use an API. List one only if all that it shows or changes passes through the
/// resolver. A right on the cluster then stands for one on the tenant as a whole.
pub(crate) fn is_open_to_tenants(api: ApiKey) -> bool {
    use ApiKey as A;
    matches!(
        api,
        A::ApiVersions
            | A::SaslHandshake
            | A::SaslAuthenticate
            | A::Metadata
            | A::DescribeCluster
            | A::DescribeTopicPartitions
            | A::CreateTopics
            | A::DeleteTopics
            | A::CreatePartitions
            | A::DescribeConfigs
            | A::AlterConfigs
            | A::IncrementalAlterConfigs
            | A::ListConfigResources
            | A::DescribeLogDirs
            | A::Produce
            | A::Fetch
            | A::ListOffsets
            | A::OffsetForLeaderEpoch
            | A::DeleteRecords
            | A::DescribeProducers
            | A::DescribeTiers
            | A::LookupKey
            | A::FetchLatest
            | A::TakeCut
            | A::FindCoordinator
            | A::JoinGroup
            | A::SyncGroup
            | A::Heartbeat
            | A::LeaveGroup
            | A::ConsumerGroupHeartbeat
            | A::ConsumerGroupDescribe
            | A::StreamsGroupHeartbeat
            | A::StreamsGroupDescribe
            | A::ShareGroupHeartbeat
            | A::ShareGroupDescribe
            | A::ShareFetch
            | A::ShareAcknowledge
            | A::DescribeShareGroupOffsets
            | A::AlterShareGroupOffsets
            | A::DeleteShareGroupOffsets
            | A::ExportShareProgress
            | A::ImportShareProgress
            | A::DescribeGroups
            | A::ListGroups
            | A::DeleteGroups
            | A::OffsetCommit
            | A::OffsetFetch
            | A::OffsetDelete
            | A::InitProducerId
            | A::AddPartitionsToTxn
            | A::AddOffsetsToTxn
            | A::TxnOffsetCommit
            | A::EndTxn
            | A::DescribeTransactions
            | A::ListTransactions
            | A::DescribeAcls
            | A::CreateAcls
            | A::DeleteAcls
            | A::DescribeUserScramCredentials
            | A::AlterUserScramCredentials
    ) || is_about_tokens_or_metrics(api)
        || is_for_services(api)
}

/// The APIs with which our services act for a tenant's user.
fn is_for_services(api: ApiKey) -> bool {
    use ApiKey as A;
    matches!(
        api,
        A::CheckRights
            | A::PayCall
            | A::LogEvent
            | A::AppendAt
            | A::CatchUp
            | A::AuthorizeSubjects
            | A::LogSubjectChange
            | A::CallQueries
    )
}

fn is_about_tokens_or_metrics(api: ApiKey) -> bool {
    use ApiKey as A;
    matches!(
        api,
        A::CreateDelegationToken
            | A::RenewDelegationToken
            | A::ExpireDelegationToken
            | A::DescribeDelegationToken
            | A::GetTelemetrySubscriptions
            | A::PushTelemetry
            | A::DescribeClients
    )
}

/// The tenant that a request visits. An operator names it with the client id `__all_tenants@ID`,
/// and so reaches its groups and ACLs, which have no names outside of it. Recovery needs that.
#[inline]
pub(super) fn visited_tenant(api: ApiKey, client_id: Option<&str>) -> Option<&str> {
    use ApiKey as A;
    let is_about_groups_or_acls = matches!(
        api,
        A::FindCoordinator
            | A::ListGroups
            | A::OffsetFetch
            | A::OffsetCommit
            | A::ShareGroupDescribe
            | A::DescribeShareGroupOffsets
            | A::AlterShareGroupOffsets
            | A::DeleteShareGroupOffsets
            | A::ExportShareProgress
            | A::ImportShareProgress
            | A::ListConfigResources
            | A::DescribeConfigs
            | A::IncrementalAlterConfigs
            | A::DescribeAcls
            | A::CreateAcls
            | A::DeleteAcls
            | A::ListTransactions
    );
    let client_id = client_id.filter(|_| is_about_groups_or_acls)?;
    client_id
        .strip_prefix(ALL_TENANTS_CLIENT)?
        .strip_prefix('@')
}

/// The rights within a tenant. The cluster's super users and ACLs mean nothing there.
#[derive(Debug)]
pub(super) struct TenantAccess {
    pub(super) tenant: Rc<TenantScope>,
    pub(super) rights: Rc<Rights>,
    pub(super) address: ClientAddress,
    /// Whether ACLs are in force for this connection.
    pub(super) has_acls: bool,
}

impl TenantAccess {
    fn who<'a>(&self, principal: &'a Principal) -> Requester<'a> {
        Requester {
            user: principal.name(),
            address: self.address,
        }
    }
}

impl Access for TenantAccess {
    fn allows(
        &self,
        image: &NodeView,
        principal: &Principal,
        operation: Operation,
        resource: ResourceName<'_>,
    ) -> bool {
        // Brokers name partitions and producers of any tenant.
        if operation == Operation::ClusterAction {
            return false;
        }
        let is_admin = || {
            let tenant = image.tenant(self.tenant.id());
            tenant.is_some_and(|tenant| tenant.admins.iter().any(|one| one == principal.name()))
        };
        let is_granted = || {
            let acls = self.rights.acls_of(&self.tenant.marked);
            let grantors = Namespace::Tenant(self.tenant.id()).grantors(image, operation, resource);
            let who = self.who(principal);
            let operation = operation.in_acls();
            acls.is_some_and(|acls| acls.allows_by(grantors, who, operation, resource.in_acls()))
        };
        !self.has_acls || is_admin() || is_granted()
    }

    fn allows_writing(&self, principal: &Principal) -> bool {
        let acls = self.rights.acls_of(&self.tenant.marked);
        let who = self.who(principal);
        acls.is_some_and(|acls| acls.allows_some(who, AclOperation::Write, ResourceType::Topic))
    }
}
