//! Who may do what with a query. The broker decides by its ACLs, and writes the audit log.

use std::sync::Arc;

use streambus_client::driver::{AsyncClient, RightQuery};
use streambus_proto::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use streambus_proto::queries::CATALOGUE_TOPIC;
use streambus_proto::tenant::split;

use crate::catalogue::Stored;
use crate::definition::{Definition, check_name, key, prefix};
use crate::error::{RefusalKind, Result};
use crate::owner::Owner;

/// An operation on a resource.
pub(crate) type Permission<'a> = (AclOperation, ResourceType, &'a str);

pub(crate) const ADMIN: Permission<'static> =
    (AclOperation::Alter, ResourceType::Cluster, CLUSTER_NAME);

/// A record of the catalogue names the user that its query acts as, so no ACL gives this right.
pub(crate) const SUPER_USER: Permission<'static> =
    (AclOperation::Write, ResourceType::Topic, CATALOGUE_TOPIC);

/// One call: its caller, and a client that acts as the caller.
pub(crate) struct Visitor {
    pub(crate) who: Owner,
    pub(crate) client: AsyncClient,
    /// Whether the call has reached another user's query.
    pub(crate) acts_as_admin: bool,
    /// Whether somebody else asks about this user. The audit log then gets no denial.
    pub(crate) is_absent: bool,
}

impl Visitor {
    pub(crate) async fn decide(&mut self, right: Permission<'_>, is_quiet: bool) -> Result<bool> {
        let decided = Box::pin(
            self.client
                .check_right(question(right, is_quiet || self.is_absent)),
        )
        .await;
        match decided.map_err(crate::QueryError::from) {
            Err(error) if error.kind == RefusalKind::Forbidden => Ok(false),
            checked => checked.map(|decision| decision.is_allowed),
        }
    }

    pub(crate) async fn is_admin(&mut self) -> Result<bool> {
        self.decide(ADMIN, true).await
    }

    /// Fails unless the caller is an admin of the default tenant.
    pub(crate) async fn require_operator(&mut self) -> Result<()> {
        if self.who.tenant.is_none() && self.decide(ADMIN, false).await? {
            self.acts_as_admin = true;
            return Ok(());
        }
        Err(RefusalKind::Forbidden.because(
            "only an operator of the cluster reaches the queries of all tenants; name your own without a tenant",
        ))
    }

    /// The name by which the caller knows a query.
    pub(crate) fn name_of(&self, query: &Definition) -> String {
        if query.owner.tenant == self.who.tenant {
            query.name.clone()
        } else {
            key(&query.owner, &query.name)
        }
    }

    /// Fails if the caller lacks a right that the query with this name needs.
    pub(crate) async fn require(&mut self, query: &str, right: Permission<'_>) -> Result<()> {
        if self.decide(right, false).await? {
            return Ok(());
        }
        let (operation, kind, name) = right;
        let own = prefix(query);
        let user = self.who.user.escape_debug();
        let remedy = if name.starts_with(&own) {
            format!(
                "an admin grants what the query needs with `streambus acl create --user {user} --operation all --prefix --topic {own} --group {own} --transactional-id {own}`"
            )
        } else {
            "an admin's `streambus acl explain` shows why".to_owned()
        };
        Err(RefusalKind::Forbidden.because(format!(
            "User:{user} lacks the right to {} {} {name}, and a query has only its creator's rights; {remedy}",
            operation.as_str(),
            kind.as_str(),
        )))
    }

    /// Fails if the caller could have no query of this name.
    pub(crate) async fn require_name(&mut self, name: &str) -> Result<()> {
        check_name(name)?;
        let own = prefix(name);
        let right = (AclOperation::Write, ResourceType::TransactionalId, &*own);
        self.require(name, right).await
    }

    /// The query with this name, for its creator or an admin. An operator may name `TENANT/NAME`.
    pub(crate) async fn find(&mut self, stored: &Stored, name: &str) -> Result<Arc<Definition>> {
        let found = if let Some((_, own)) = split(name) {
            check_name(own)?;
            self.require_operator().await?;
            stored.get(name)
        } else {
            check_name(name)?;
            stored.get(&key(&self.who, name))
        };
        if let Some(Some(query)) = found
            && query.owner.is(&self.who)
        {
            return Ok(Arc::clone(query));
        }
        let is_admin = self.is_admin().await?;
        self.acts_as_admin = is_admin;
        if !is_admin {
            self.require_name(name).await?;
        }
        match found {
            None => Err(no_query(name)),
            Some(None) => Err(RefusalKind::Conflict.because(format!(
                "query {name} is of a later release; ask a node of that release"
            ))),
            Some(Some(query)) if is_admin => Ok(Arc::clone(query)),
            Some(Some(_)) => Err(RefusalKind::Forbidden.because(format!(
                "query {name} is another user's; only its creator and admins may see or change it"
            ))),
        }
    }
}

pub(crate) fn no_query(name: &str) -> crate::QueryError {
    RefusalKind::NotFound.because(format!(
        "query {name} does not exist; `streambus query list` shows those that do"
    ))
}

pub(crate) fn question(
    (operation, resource_type, name): Permission<'_>,
    is_quiet: bool,
) -> RightQuery<'_> {
    RightQuery {
        operation,
        resource_type,
        name,
        is_quiet,
        change: None,
    }
}
