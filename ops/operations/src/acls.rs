//! ACLs, and which of them decides.

use std::collections::BTreeSet;
use std::net::IpAddr;

use streambus_client::blocking::{Client, ConfigEntry, ConfigResource, RightQuery};
use streambus_client::error::ClientError;
use streambus_proto::acl::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, PatternType, Permission, ResourceType, USER_PREFIX,
    WILDCARD,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::CheckRightsRequest;
use streambus_proto::protection::{Grantors, Protection};
use streambus_rules::access::{Requester, applying};
use streambus_settings::security::{ADMIN_USER, ALLOW_EVERYONE, SUPER_USERS, super_user_names};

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
    let mut filter = AclFilter {
        resource_type: kind,
        name: Some(WILDCARD.to_owned()),
        pattern: PatternType::Literal,
        ..AclFilter::default()
    };
    let has_wildcard = match client.describe_acls(&filter) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(true),
        found => !found?.is_empty(),
    };
    // Where resources without ACLs are open, each ACL may close one.
    let is_open = broker_settings(client)?.map(|all| opens_the_uncovered(&all));
    if has_wildcard || is_open == Some(false) {
        filter.permission = Permission::Deny;
    }
    (filter.name, filter.pattern) = (None, PatternType::Any);
    let closing = client.describe_acls(&filter)?;
    for name in closing
        .iter()
        .map(|acl| &acl.name)
        .inserted::<BTreeSet<_>>()
    {
        if !may(client, AclOperation::Describe, kind, name)? {
            return Ok(false);
        }
    }
    let of_cluster = AclFilter {
        resource_type: ResourceType::Cluster,
        ..AclFilter::default()
    };
    if is_open == Some(true) && client.describe_acls(&of_cluster)?.is_empty() {
        return Ok(client.describe_tenants(None)?.is_empty());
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
    /// Whether a resource without ACLs is open to everybody.
    is_open: bool,
}

/// What decides about one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ruling<'a> {
    /// The user needs no ACL.
    SuperUser,
    /// This ACL allows or denies it.
    Acl(&'a Acl),
    /// No ACL covers the resource, and the cluster leaves such ones open.
    Open,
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
        let settings = broker_settings(client)?;
        Ok(UserRights {
            who: Requester {
                user,
                address: host.into(),
            },
            acls: client.describe_acls(&AclFilter::default())?,
            is_super: settings.as_deref().map(|all| is_super(all, user)),
            is_open: settings.as_deref().is_some_and(opens_the_uncovered),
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
        let (mut usual, (kind, name)) = (by_acls(operation, resource), resource);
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
        let protection = protection_of(client, name)?;
        if usual == Ruling::Open && protection.is_some() {
            return Ok(Ruling::Protected);
        }
        let is_operator = || by_acls(AclOperation::Alter, cluster).allows();
        Ok(
            match protection.map_or(Grantors::Any, |it| it.grantors(operation)) {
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
        matches!(self, Ruling::SuperUser | Ruling::Open)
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
            Ruling::Open => "open",
            Ruling::NoAcl => "no_acl",
            Ruling::Protected => "protected",
        }
    }
}

/// The settings of some broker. `None` if they cannot be read.
fn broker_settings(client: &mut Client) -> Result<Option<Vec<ConfigEntry>>> {
    let broker = client
        .describe_cluster()?
        .brokers
        .first()
        .map(|broker| broker.id);
    let settings = broker.map(|id| client.describe_configs(&ConfigResource::Broker(id), false));
    Ok(settings.and_then(std::result::Result::ok))
}

fn opens_the_uncovered(settings: &[ConfigEntry]) -> bool {
    let mut named = settings
        .iter()
        .filter(|setting| setting.name == ALLOW_EVERYONE);
    named.any(|setting| setting.value.as_deref() == Some("true"))
}

fn is_super(settings: &[ConfigEntry], user: &str) -> bool {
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
