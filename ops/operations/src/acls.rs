//! ACLs, and which of them decides.

use std::collections::BTreeSet;
use std::net::IpAddr;

use streambus_client::blocking::{Client, ConfigResource, RightQuery};
use streambus_client::error::ClientError;
use streambus_proto::acl::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, Permission, ResourceType, USER_PREFIX, WILDCARD,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::CheckRightsRequest;
use streambus_proto::protection::{Grantors, Protection};
use streambus_rules::access::{Requester, applying};
use streambus_settings::security::{ADMIN_USER, SUPER_USERS, super_user_names};

use crate::{ErrorKind, Hint, Result};

/// The ACLs that any of the filters selects.
pub fn list(client: &mut Client, filters: &[AclFilter]) -> Result<Vec<Acl>> {
    if let [only] = filters {
        return Ok(client.describe_acls(only)?);
    }
    let mut found = client.describe_acls(&AclFilter::default())?;
    found.retain(|acl| filters.iter().any(|filter| filter.selects(acl)));
    Ok(found)
}

/// Creates ACLs, unless one is wrong. One that exists is no error.
pub fn create(client: &mut Client, acls: &[Acl], dry_run: bool) -> Result<()> {
    acls.iter()
        .try_for_each(Acl::check)
        .map_err(|why| ErrorKind::Invalid.because(why))?;
    if !dry_run {
        client.create_acls(acls)?;
    } else if let Some(first) = acls.first() {
        // It fails if ACLs are off.
        client.describe_acls(&first.clone().into())?;
    }
    Ok(())
}

/// Deletes the ACLs that any of the filters selects, and returns them.
pub fn delete(client: &mut Client, filters: &[AclFilter], dry_run: bool) -> Result<Vec<Acl>> {
    if filters.contains(&AclFilter::default()) {
        let message = "this would delete all ACLs; give a filter, such as a principal";
        return Err(ErrorKind::Invalid.because(message));
    }
    if dry_run {
        return list(client, filters);
    }
    Ok(client.delete_acls(filters)?)
}

/// Whether the client may describe everything of a kind. Lists leave out the rest without a word.
/// It needs the right to describe the cluster. Kafka can't be asked, and counts as showing all.
pub fn sees_all(client: &mut Client, kind: ResourceType) -> Result<bool> {
    if client
        .version_of::<CheckRightsRequest<'_>>(None)
        .is_err_and(|it| matches!(it, ClientError::Unsupported(_)))
    {
        return Ok(true);
    }
    let may = |client: &mut Client, operation, resource_type, name: &str| {
        let query = RightQuery {
            operation,
            resource_type,
            name,
            is_quiet: true,
            change: None,
        };
        client.check_right(query).map(|it| it.is_allowed)
    };
    // Only an ACL for all names, or the need for none, allows the name `*`.
    if !may(client, AclOperation::Describe, kind, WILDCARD)?
        || !may(
            client,
            AclOperation::Describe,
            ResourceType::Cluster,
            CLUSTER_NAME,
        )?
    {
        return Ok(false);
    }
    let denials = AclFilter {
        resource_type: kind,
        permission: Permission::Deny,
        ..AclFilter::default()
    };
    let denials = match client.describe_acls(&denials) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(true),
        denials => denials?,
    };
    for name in denials.iter().map(|acl| &acl.name).collect::<BTreeSet<_>>() {
        if !may(client, AclOperation::Describe, kind, name)? {
            return Ok(false);
        }
    }
    // Only an operator sees into tenants.
    if may(
        client,
        AclOperation::Alter,
        ResourceType::Cluster,
        CLUSTER_NAME,
    )? {
        return Ok(true);
    }
    match client.describe_tenants(None) {
        // It is a tenant's user, for whom there is nothing else.
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(true),
        tenants => Ok(tenants?.is_empty()),
    }
}

/// For verdicts that would be wrong without what the client may not see.
pub(crate) fn require_sight(client: &mut Client, kind: ResourceType) -> Result<()> {
    if sees_all(client, kind)? {
        return Ok(());
    }
    let message = format!(
        "the user may not describe every {}, so the answer could be wrong",
        kind.as_str()
    );
    Err(ErrorKind::Forbidden
        .because(message)
        .hinting(Hint::ExplainAcls))
}

/// All that decides about one user.
pub struct UserRights<'a> {
    who: Requester<'a>,
    acls: Vec<Acl>,
    is_super: Option<bool>,
}

/// What decides about one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ruling<'a> {
    /// The user needs no ACL.
    SuperUser,
    /// This ACL allows or denies it.
    Acl(&'a Acl),
    /// No ACL allows it.
    NoAcl,
    /// An ACL would allow it, but the topic is protected.
    Protected,
}

impl<'a> UserRights<'a> {
    /// Asks about a user, named with or without `User:`, who connects from `host`.
    pub fn of(client: &mut Client, user: &'a str, host: IpAddr) -> Result<UserRights<'a>> {
        let user = user.strip_prefix(USER_PREFIX).unwrap_or(user);
        client.metadata(Some(&[]))?;
        Ok(UserRights {
            who: Requester {
                user,
                address: host.into(),
            },
            acls: client.describe_acls(&AclFilter::default())?,
            is_super: is_super(client, user)?,
        })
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
        if self.is_super == Some(true) {
            return Ok(Ruling::SuperUser);
        }
        let by_acls = |operation, resource| {
            deciding(&self.acls, self.who, operation, resource).map_or(Ruling::NoAcl, Ruling::Acl)
        };
        let (usual, (kind, name)) = (by_acls(operation, resource), resource);
        if kind != ResourceType::Topic || !usual.allows() {
            return Ok(usual);
        }
        let is_operator =
            || by_acls(AclOperation::Alter, (ResourceType::Cluster, CLUSTER_NAME)).allows();
        Ok(
            match protection_of(client, name)?.map_or(Grantors::Any, |it| it.grantors(operation)) {
                Grantors::Any => usual,
                Grantors::NamingUnlessOperator if is_operator() => usual,
                Grantors::Naming | Grantors::NamingUnlessOperator => {
                    let mut all = applying(&self.acls, self.who, operation, resource).into_iter();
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
        self == Ruling::SuperUser
            || self
                .acl()
                .is_some_and(|acl| acl.permission == Permission::Allow)
    }

    /// The ACL that decides.
    pub fn acl(self) -> Option<&'a Acl> {
        match self {
            Ruling::Acl(acl) => Some(acl),
            _ => None,
        }
    }

    /// Its name in all faces.
    pub fn as_str(self) -> &'static str {
        match self {
            Ruling::SuperUser => "super_user",
            Ruling::Acl(_) => "acl",
            Ruling::NoAcl => "no_acl",
            Ruling::Protected => "protected",
        }
    }
}

/// Whether a broker's settings make the user a super user. `None` if they cannot be read.
fn is_super(client: &mut Client, user: &str) -> Result<Option<bool>> {
    let broker = client
        .describe_cluster()?
        .brokers
        .first()
        .map(|broker| broker.id);
    let settings = broker.map(|id| client.describe_configs(&ConfigResource::Broker(id), false));
    let Some(Ok(settings)) = settings else {
        return Ok(None);
    };
    Ok(Some(settings.iter().any(|setting| {
        match (&*setting.name, setting.value.as_deref()) {
            (SUPER_USERS, Some(list)) => super_user_names(list).any(|name| name == user),
            (ADMIN_USER, Some(admin)) => admin == user,
            _ => false,
        }
    })))
}

/// The ACL that decides. To create or delete a topic, the same right on the cluster is enough.
fn deciding<'a>(
    acls: &'a [Acl],
    who: Requester<'_>,
    operation: AclOperation,
    resource: (ResourceType, &str),
) -> Option<&'a Acl> {
    let first = |resource| applying(acls, who, operation, resource).first().copied();
    let is_shared = resource.0 == ResourceType::Topic
        && [AclOperation::Create, AclOperation::Delete].contains(&operation);
    let of_cluster = first((ResourceType::Cluster, CLUSTER_NAME));
    let of_cluster = of_cluster.filter(|acl| is_shared && acl.permission == Permission::Allow);
    of_cluster.or_else(|| first(resource))
}
