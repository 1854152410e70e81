//! ACLs, and which of them decides.
//!
//! Each tenant has ACLs of its own. An operator names a tenant's user as that user logs in, such as
//! `User:shop/till`, and so reaches the ACLs of that tenant.

mod directory;
mod flaws;
mod rights;

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigEntry, ConfigResource, RightQuery};
use streambus_client::error::ClientError;
use streambus_proto::acl::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, PatternType, Permission, ResourceType, USER_PREFIX,
    WILDCARD,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::CheckRightsRequest;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::joined;
use streambus_settings::security::ALLOW_EVERYONE;

use crate::{ErrorKind, Hint, Result};
pub use directory::Directory;
pub use flaws::find_flaw;
pub use rights::{Ruling, UserRights, protection_of};

/// An ACL, and the tenant that has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScopedAcl {
    /// `None` for the caller's own tenant.
    tenant: Option<String>,
    /// With the principal as that tenant knows it.
    stored: Acl,
}

impl ScopedAcl {
    /// The ACL with its principal as the caller names it.
    pub fn to_acl(&self) -> Acl {
        let mut acl = self.stored.clone();
        if let Some(user) = self.user() {
            acl.principal = format!("{USER_PREFIX}{}", user.whole_name());
        }
        acl
    }

    /// The tenant that has it, unless that is the caller's own.
    pub fn tenant(&self) -> Option<&str> {
        self.tenant.as_deref()
    }

    fn user(&self) -> Option<Principal> {
        let name = self.stored.principal.strip_prefix(USER_PREFIX)?;
        Some(Principal::user(name).within(self.tenant()))
    }
}

/// Filters, by the tenant whose ACLs they select. `None` is the caller's own.
type FiltersByTenant = BTreeMap<Option<String>, Vec<AclFilter>>;

/// With a `tenant`, all filters select in it, and name its users with or without its id.
///
/// Otherwise, a filter for a tenant's user also selects what Kafka's API has stored for that
/// spelling in the caller's own tenant. Such an ACL has no effect, and must be found to be deleted.
fn group_filters(
    directory: &mut Directory<'_>,
    tenant: Option<&str>,
    filters: &[AclFilter],
) -> Result<FiltersByTenant> {
    if let Some(id) = tenant {
        let whole = format!("{USER_PREFIX}{}", joined(id, ""));
        let mut filters = filters.to_vec();
        for principal in filters.iter_mut().filter_map(|it| it.principal.as_mut()) {
            if let Some(name) = principal.strip_prefix(&whole) {
                *principal = format!("{USER_PREFIX}{name}");
            }
        }
        return Ok(FiltersByTenant::from([(
            directory.resolve_tenant(id)?,
            filters,
        )]));
    }
    let mut grouped = FiltersByTenant::from([(None, filters.to_vec())]);
    for filter in filters {
        let Some(principal) = &filter.principal else {
            continue;
        };
        if let (tenant @ Some(_), principal) = directory.split_principal(principal)? {
            grouped.entry(tenant).or_default().push(AclFilter {
                principal: Some(principal),
                ..filter.clone()
            });
        }
    }
    Ok(grouped)
}

/// Calls `select` within each tenant, and collects the ACLs that it returns.
fn collect_acls(
    directory: &mut Directory<'_>,
    grouped: FiltersByTenant,
    select: fn(&mut Client, &[AclFilter]) -> Result<Vec<Acl>>,
) -> Result<Vec<ScopedAcl>> {
    let mut all = Vec::new();
    for (tenant, filters) in grouped {
        let found = directory.run_within(tenant.as_deref(), |client| select(client, &filters))?;
        all.extend(found.into_iter().map(|stored| ScopedAcl {
            tenant: tenant.clone(),
            stored,
        }));
    }
    Ok(all)
}

fn describe(client: &mut Client, filters: &[AclFilter]) -> Result<Vec<Acl>> {
    if let [only] = filters {
        return Ok(client.describe_acls(only)?);
    }
    if filters.iter().all(|filter| filter.name.is_some()) {
        // A broker finds the ACLs of a name without reading the others.
        let mut found = BTreeSet::new();
        for filter in filters {
            found.extend(client.describe_acls(filter)?);
        }
        return Ok(found.into_iter().collect());
    }
    let mut found = client.describe_acls(&AclFilter::default())?;
    found.retain(|acl| filters.iter().any(|filter| filter.selects(acl)));
    Ok(found)
}

/// The ACLs that any of the filters selects. Without a `tenant`, only a filter for one of its users
/// selects in another tenant than the caller's.
pub fn list(
    directory: &mut Directory<'_>,
    tenant: Option<&str>,
    filters: &[AclFilter],
) -> Result<Vec<ScopedAcl>> {
    let grouped = group_filters(directory, tenant, filters)?;
    collect_acls(directory, grouped, describe)
}

/// The ACLs that the filter selects among those for a user and for all users of that user's tenant.
pub fn list_for_user(
    directory: &mut Directory<'_>,
    user: &str,
    filter: &AclFilter,
) -> Result<Vec<ScopedAcl>> {
    let user = directory.resolve_user(user)?;
    let filters = [user.name(), WILDCARD].map(|name| AclFilter {
        principal: Some(format!("{USER_PREFIX}{name}")),
        ..filter.clone()
    });
    let grouped = FiltersByTenant::from([(user.tenant().map(str::to_owned), filters.into())]);
    collect_acls(directory, grouped, describe)
}

/// Creates ACLs, unless one is wrong or would match no request. One that exists is no error.
pub fn create(
    directory: &mut Directory<'_>,
    acls: &[Acl],
    dry_run: bool,
) -> Result<Vec<ScopedAcl>> {
    let mut all = Vec::new();
    let mut grouped: BTreeMap<Option<String>, Vec<Acl>> = BTreeMap::new();
    for acl in acls {
        acl.check().map_err(|why| ErrorKind::Invalid.because(why))?;
        let (tenant, principal) = directory.split_principal(&acl.principal)?;
        let stored = Acl {
            principal,
            ..acl.clone()
        };
        let scoped = ScopedAcl { tenant, stored };
        if let Some(flaw) = find_flaw(directory, &scoped)? {
            return Err(ErrorKind::Invalid.because(flaw));
        }
        let of_tenant = grouped.entry(scoped.tenant.clone()).or_default();
        of_tenant.push(scoped.stored.clone());
        all.push(scoped);
    }
    for (tenant, acls) in grouped {
        directory.run_within(tenant.as_deref(), |client| {
            if dry_run {
                // It fails if ACLs are off.
                client.describe_acls(&acls[0].clone().into())?;
            } else {
                client.create_acls(&acls)?;
            }
            Ok(())
        })?;
    }
    Ok(all)
}

/// Deletes the ACLs that [`list`] finds, and returns them.
pub fn delete(
    directory: &mut Directory<'_>,
    tenant: Option<&str>,
    filters: &[AclFilter],
    dry_run: bool,
) -> Result<Vec<ScopedAcl>> {
    if filters.contains(&AclFilter::default()) {
        let message = "this would delete all ACLs; give a filter, such as a principal";
        return Err(ErrorKind::Invalid.because(message));
    }
    if dry_run {
        return list(directory, tenant, filters);
    }
    let grouped = group_filters(directory, tenant, filters)?;
    collect_acls(directory, grouped, |client, filters| {
        Ok(client.delete_acls(filters)?)
    })
}

/// Fails if the user lacks a right. A dry run asks this in place of the request that it leaves out.
/// Kafka can't be asked, and counts as allowing all.
pub fn require(
    client: &mut Client,
    operation: AclOperation,
    resource_type: ResourceType,
    name: &str,
) -> Result<()> {
    let query = RightQuery {
        operation,
        resource_type,
        name,
        is_quiet: false,
        change: None,
    };
    match client.check_right(query) {
        Ok(_) | Err(ClientError::Unsupported(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Fails unless the user may alter the cluster, as changes of users and ACLs need.
pub fn require_admin(client: &mut Client) -> Result<()> {
    require(
        client,
        AclOperation::Alter,
        ResourceType::Cluster,
        CLUSTER_NAME,
    )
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
