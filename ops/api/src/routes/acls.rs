//! ACLs, and which of them decides.

use std::net::{IpAddr, Ipv4Addr};

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_operations::acls;
use streambus_operations::acls::{Directory, ScopedAcl, UserRights};
use streambus_operations::preview::Preview;
use streambus_operations::results::{
    AclOperation, AclRule, Explanation, PatternType, Permission, ResourceType,
};
use streambus_proto::acl;
use streambus_proto::acl::{Acl, AclFilter, CLUSTER_NAME, WILDCARD};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::{Page, Paging};
use crate::rights::Right;
use crate::session::{Body, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_acls, create_acls, delete_acls))
        .routes(routes!(explain_acl))
}

/// The name of a resource. Only that of the cluster may be left out.
fn resource_name(kind: ResourceType, name: Option<String>) -> Result<String, ApiError> {
    let of_cluster = (kind.0 == acl::ResourceType::Cluster).then(|| CLUSTER_NAME.to_owned());
    name.or(of_cluster)
        .ok_or_else(|| ApiError::bad_request("resource_name is missing"))
}

/// Fills in the defaults of a rule from a request.
fn complete_rule(rule: AclRule) -> Result<Acl, ApiError> {
    Ok(Acl {
        name: resource_name(rule.resource_type, rule.resource_name)?,
        resource_type: rule.resource_type.0,
        pattern: rule
            .pattern_type
            .map_or(acl::PatternType::Literal, |it| it.0),
        principal: rule.principal,
        host: rule.host.unwrap_or_else(|| WILDCARD.to_owned()),
        operation: rule.operation.0,
        permission: rule.permission.map_or(acl::Permission::Allow, |it| it.0),
    })
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct AclQuery {
    /// The id of the tenant to select in. It is for operators. The default is the caller's own.
    tenant: Option<String>,
    /// As the ACL spells it, such as `User:alice`. `User:shop/till` selects in the tenant `shop`.
    principal: Option<String>,
    host: Option<String>,
    #[param(inline)]
    resource_type: Option<ResourceType>,
    resource_name: Option<String>,
    /// `match` selects all ACLs that apply to `resource_name`.
    #[param(inline)]
    pattern_type: Option<PatternType>,
    #[param(inline)]
    operation: Option<AclOperation>,
    #[param(inline)]
    permission: Option<Permission>,
}

impl AclQuery {
    fn filter(self) -> AclFilter {
        AclFilter {
            resource_type: self.resource_type.map_or_default(|it| it.0),
            name: self.resource_name,
            pattern: self.pattern_type.map_or_default(|it| it.0),
            principal: self.principal,
            host: self.host,
            operation: self.operation.map_or_default(|it| it.0),
            permission: self.permission.map_or_default(|it| it.0),
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct UserQuery {
    /// Only the ACLs that apply to this user: the user's own, and those for `User:*`.
    user: Option<String>,
}

/// The ACLs that all given filters select. Those of a tenant need `tenant`, or one of its users.
#[utoipa::path(get, path = "/acls", tag = "security", params(Paging, AclQuery, UserQuery), responses((status = 200, body = Page<AclRule>)))]
async fn list_acls(
    session: Session,
    Params(paging): Params<Paging>,
    Params(query): Params<AclQuery>,
    Params(UserQuery { user }): Params<UserQuery>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let directory = &mut Directory::open(client)?;
        let tenant = query.tenant.clone();
        let found = match user {
            Some(_) if query.principal.is_some() || tenant.is_some() => {
                let message =
                    "give user without principal and tenant; name a tenant's user as ID/NAME";
                return Err(ApiError::bad_request(message));
            }
            Some(user) => acls::list_for_user(directory, &user, &query.filter())?,
            None => acls::list(directory, tenant.as_deref(), &[query.filter()])?,
        };
        let key = |scoped: &ScopedAcl| {
            let acl = scoped.to_acl();
            format!(
                "{} {acl}{}",
                acl.principal,
                scoped.tenant().unwrap_or_default()
            )
        };
        let page = paging.of(found, key)?;
        let rules = AclRule::with_flaws(directory, &page.items)?;
        Ok(page.with(rules))
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewAcls {
    acls: Vec<AclRule>,
}

#[derive(Serialize, ToSchema)]
struct ChangedAcls {
    dry_run: bool,
    acls: Vec<AclRule>,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

/// Create ACLs. One that exists is no error. If one would match no request, none is created.
#[utoipa::path(post, path = "/acls", tag = "security", request_body = NewAcls, responses((status = 200, body = ChangedAcls)))]
async fn create_acls(session: Session, Body(new): Body<NewAcls>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let acls: Vec<Acl> = new
            .acls
            .into_iter()
            .map(complete_rule)
            .collect::<Result<_, _>>()?;
        let directory = &mut Directory::open(client)?;
        acls::create(directory, &acls, session.dry_run)?;
        Ok(ChangedAcls {
            dry_run: session.dry_run,
            acls: acls.iter().map(AclRule::of).collect(),
            preview: None,
        })
    };
    session.run(work).await
}

/// Delete the ACLs that all given filters select. At least one filter is needed.
#[utoipa::path(delete, path = "/acls", tag = "security", params(AclQuery), responses((status = 200, body = ChangedAcls)))]
async fn delete_acls(session: Session, Params(query): Params<AclQuery>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let directory = &mut Directory::open(client)?;
        let tenant = query.tenant.clone();
        let acls = acls::delete(
            directory,
            tenant.as_deref(),
            &[query.filter()],
            session.dry_run,
        )?;
        Ok(ChangedAcls {
            dry_run: session.dry_run,
            acls: AclRule::with_flaws(directory, &acls)?,
            preview: session.preview(|| Preview::of_acl_deletion(acls.len())),
        })
    };
    session.run(work).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ExplainQuery {
    /// The user, with or without `User:`. An operator names a tenant's user as `shop/till`.
    principal: String,
    #[param(inline)]
    operation: AclOperation,
    #[param(inline)]
    resource_type: ResourceType,
    /// It may be left out for the cluster.
    resource_name: Option<String>,
    /// The address that the user connects from. The default is 127.0.0.1.
    #[param(value_type = Option<String>, example = "10.0.0.7")]
    host: Option<IpAddr>,
}

/// Whether a user may do something, and which rule decides.
#[utoipa::path(get, path = "/acls/explain", tag = "security", params(ExplainQuery), responses((status = 200, body = Explanation)))]
async fn explain_acl(session: Session, Params(query): Params<ExplainQuery>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        if query.operation.0 == acl::AclOperation::All {
            return Err(ApiError::bad_request("name an operation other than all"));
        }
        let name = resource_name(query.resource_type, query.resource_name)?;
        let host = query.host.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let directory = &mut Directory::open(client)?;
        let rights = UserRights::of(directory, &query.principal, host)?;
        let ruling = rights.explain(client, query.operation.0, (query.resource_type.0, &name))?;
        Ok(Explanation::of(&rights, ruling))
    };
    session.run(work).await
}
