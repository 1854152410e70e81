//! Which rule decides whether a user may do something.

use std::net::IpAddr;

use streambus_client::blocking::{Client, ConfigEntry, RightQuery};
use streambus_client::error::ClientError;
use streambus_proto::acl::{Acl, AclFilter, AclOperation, CLUSTER_NAME, Permission, ResourceType};
use streambus_proto::principal::Principal;
use streambus_proto::protection::{Grantors, Protection};
use streambus_proto::tenant::joined;
use streambus_rules::access::{Requester, applying};
use streambus_settings::security::{ADMIN_USER, SUPER_USERS, super_user_names};

use super::{Directory, ScopedAcl, broker_settings, opens_the_uncovered};
use crate::Result;

/// All that decides about one user.
pub struct UserRights {
    user: Principal,
    host: IpAddr,
    /// Those of the user's tenant.
    acls: Vec<Acl>,
    /// Whether the user is a super user, or an admin of the tenant.
    is_super: Option<bool>,
    /// Whether a resource without ACLs is open to everybody.
    is_open: bool,
}

/// What decides about one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ruling<'a> {
    /// The user needs no ACL.
    SuperUser,
    /// The user is an admin of the tenant, and needs no ACL in it.
    TenantAdmin,
    /// It belongs to the cluster, so no ACL allows it to a tenant's user.
    NotForTenants,
    /// This ACL allows or denies it.
    Acl(&'a Acl),
    /// No ACL covers the resource, and the cluster leaves such ones open.
    Open,
    /// No ACL allows it.
    NoAcl,
    /// An ACL would allow it, but the topic is protected.
    Protected,
}

impl UserRights {
    /// Asks about a user, named with or without `User:`, who connects from `host`.
    pub fn of(directory: &mut Directory<'_>, user: &str, host: IpAddr) -> Result<UserRights> {
        let user = directory.resolve_user(user)?;
        directory.client().metadata(Some(&[]))?;
        let acls = directory.run_within(user.tenant(), |client| {
            Ok(client.describe_acls(&AclFilter::default())?)
        })?;
        let mut rights = UserRights {
            user,
            host,
            acls,
            is_super: None,
            is_open: false,
        };
        if rights.user.tenant().is_some() {
            rights.is_super = Some(directory.is_tenant_admin(&rights.user));
        } else if let Some(settings) = broker_settings(directory.client())? {
            rights.is_super = Some(is_super(&settings, rights.user.name()));
            rights.is_open = opens_the_uncovered(&settings);
        }
        Ok(rights)
    }

    /// The ACL of a ruling, with its principal as the caller names it.
    pub fn deciding_acl(&self, ruling: Ruling<'_>) -> Option<Acl> {
        let scoped = ScopedAcl {
            tenant: self.user.tenant().map(str::to_owned),
            stored: ruling.acl()?.clone(),
        };
        Some(scoped.to_acl())
    }

    /// False if the client may not read the super users. Then only ACLs are explained.
    pub fn knows_super_users(&self) -> bool {
        self.is_super.is_some()
    }

    /// What decides about an operation other than `All`.
    pub fn explain(
        &self,
        client: &mut Client,
        operation: AclOperation,
        resource: (ResourceType, &str),
    ) -> Result<Ruling<'_>> {
        let tenant = self.user.tenant();
        match (tenant, self.is_super) {
            (Some(_), _) if operation == AclOperation::ClusterAction => {
                return Ok(Ruling::NotForTenants);
            }
            (Some(_), Some(true)) => return Ok(Ruling::TenantAdmin),
            (None, Some(true)) => return Ok(Ruling::SuperUser),
            _ => {}
        }
        let who = Requester {
            user: self.user.name(),
            address: self.host.into(),
        };
        let by_acls = |operation, resource| {
            deciding(&self.acls, who, operation, resource).map_or(Ruling::NoAcl, Ruling::Acl)
        };
        let mut usual = by_acls(operation, resource);
        let (kind, name) = resource;
        let is_open = |(kind, name)| {
            self.is_open
                && kind != ResourceType::Subject
                && !self
                    .acls
                    .iter()
                    .any(|acl| acl.resource_type == kind && acl.covers(name))
        };
        let cluster = (ResourceType::Cluster, CLUSTER_NAME);
        if !usual.allows() && (is_open(resource) || is_shared(operation, kind) && is_open(cluster))
        {
            usual = Ruling::Open;
        }
        if kind != ResourceType::Topic || !usual.allows() {
            return Ok(usual);
        }
        let whole_name = tenant.map_or_else(|| name.to_owned(), |id| joined(id, name));
        let protection = protection_of(client, &whole_name)?;
        if usual == Ruling::Open && protection.is_some() {
            return Ok(Ruling::Protected);
        }
        let is_operator = || by_acls(AclOperation::Alter, cluster).allows();
        Ok(
            match protection.map_or(Grantors::Any, |it| it.grantors(operation)) {
                Grantors::Any => usual,
                Grantors::NamingUnlessOperator if is_operator() => usual,
                Grantors::Naming | Grantors::NamingUnlessOperator => {
                    let mut all = applying(&self.acls, who, operation, resource).into_iter();
                    all.find(|acl| acl.name == name)
                        .map_or(Ruling::Protected, Ruling::Acl)
                }
                Grantors::Nobody => Ruling::Protected,
            },
        )
    }
}

/// What is protected of a topic. Kafka protects none.
pub fn protection_of(client: &mut Client, name: &str) -> Result<Option<Protection>> {
    let query = RightQuery {
        operation: AclOperation::Describe,
        resource_type: ResourceType::Topic,
        name,
        is_quiet: true,
        change: None,
    };
    match client.check_right(query) {
        Err(ClientError::Unsupported(_)) => Ok(None),
        decided => Ok(decided?.protection),
    }
}

impl<'a> Ruling<'a> {
    /// Whether the request is allowed.
    pub fn allows(self) -> bool {
        matches!(self, Ruling::SuperUser | Ruling::TenantAdmin | Ruling::Open)
            || self
                .acl()
                .is_some_and(|acl| acl.permission == Permission::Allow)
    }

    /// The ACL that decides.
    fn acl(self) -> Option<&'a Acl> {
        match self {
            Ruling::Acl(acl) => Some(acl),
            _ => None,
        }
    }

    /// Its name in all faces.
    pub fn as_str(self) -> &'static str {
        match self {
            Ruling::SuperUser => "super_user",
            Ruling::TenantAdmin => "tenant_admin",
            Ruling::NotForTenants => "not_for_tenants",
            Ruling::Acl(_) => "acl",
            Ruling::Open => "open",
            Ruling::NoAcl => "no_acl",
            Ruling::Protected => "protected",
        }
    }
}

pub(super) fn is_super(settings: &[ConfigEntry], user: &str) -> bool {
    settings
        .iter()
        .any(|setting| match (&*setting.name, setting.value.as_deref()) {
            (SUPER_USERS, Some(list)) => super_user_names(list).any(|name| name == user),
            (ADMIN_USER, Some(admin)) => admin == user,
            _ => false,
        })
}

/// To create or delete a topic, the same right on the cluster is enough.
fn is_shared(operation: AclOperation, kind: ResourceType) -> bool {
    kind == ResourceType::Topic && [AclOperation::Create, AclOperation::Delete].contains(&operation)
}

/// The ACL that decides.
fn deciding<'a>(
    acls: &'a [Acl],
    who: Requester<'_>,
    operation: AclOperation,
    resource: (ResourceType, &str),
) -> Option<&'a Acl> {
    let first = |resource| applying(acls, who, operation, resource).first().copied();
    let is_shared = is_shared(operation, resource.0);
    let of_cluster = first((ResourceType::Cluster, CLUSTER_NAME));
    let of_cluster = of_cluster.filter(|acl| is_shared && acl.permission == Permission::Allow);
    of_cluster.or_else(|| first(resource))
}
