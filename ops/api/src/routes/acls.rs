//! ACLs, and which of them decides.

use std::net::{IpAddr, Ipv4Addr};

use axum::response::Response;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use streambus_client::blocking::Client;
use streambus_operations::acls;
use streambus_operations::acls::{Directory, ScopedAcl, UserRights};
use streambus_operations::preview::Preview;
use streambus_proto::acl;
use streambus_proto::acl::{Acl, AclFilter, CLUSTER_NAME, WILDCARD};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{IntoParams, PartialSchema, ToSchema};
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

/// Wraps the enums of the protocol, so that the API has each of their values.
macro_rules! named {
    ($($name:ident)*) => {$(
        #[derive(Clone, Copy)]
        struct $name(acl::$name);

        impl $name {
            fn names() -> Vec<String> {
                acl::$name::ALL.iter().map(|one| one.as_str().replace('-', "_")).collect()
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0.as_str().replace('-', "_"))
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let name = String::deserialize(deserializer)?;
                let wrong = || de::Error::custom(format!("{name:?} is not in: {}", Self::names().join(", ")));
                acl::$name::from_name(&name).map($name).ok_or_else(wrong)
            }
        }

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                ObjectBuilder::new().schema_type(Type::String).enum_values(Some(Self::names())).into()
            }
        }

        impl ToSchema for $name {}
    )*};
}

named!(ResourceType PatternType AclOperation Permission);

/// One rule. Answers have all its fields.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct AclRule {
    /// Such as `User:alice` or `User:*`. An operator names a tenant's user as `User:shop/till`.
    #[schema(example = "User:alice")]
    principal: String,
    /// An address or a range. The default is `*`.
    host: Option<String>,
    resource_type: ResourceType,
    /// A name, a prefix, or `*`. That of the cluster is `kafka-cluster`, and may be left out.
    resource_name: Option<String>,
    /// The default is `literal`. `match` is only for filters.
    pattern_type: Option<PatternType>,
    operation: AclOperation,
    /// The default is `allow`.
    permission: Option<Permission>,
    /// Why the rule matches no request. Only such rules have this field; Kafka's API accepts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    never_matches: Option<String>,
}

/// The name of a resource. Only that of the cluster may be left out.
fn resource_name(kind: ResourceType, name: Option<String>) -> Result<String, ApiError> {
    let of_cluster = (kind.0 == acl::ResourceType::Cluster).then(|| CLUSTER_NAME.to_owned());
    name.or(of_cluster)
        .ok_or_else(|| ApiError::bad_request("resource_name is missing"))
}

impl AclRule {
    fn of(acl: &Acl) -> AclRule {
        AclRule {
            principal: acl.principal.clone(),
            host: Some(acl.host.clone()),
            resource_type: ResourceType(acl.resource_type),
            resource_name: Some(acl.name.clone()),
            pattern_type: Some(PatternType(acl.pattern)),
            operation: AclOperation(acl.operation),
            permission: Some(Permission(acl.permission)),
            never_matches: None,
        }
    }

    fn marked(directory: &mut Directory<'_>, acls: &[ScopedAcl]) -> Result<Vec<AclRule>, ApiError> {
        let rules = acls.iter().map(|scoped| {
            Ok(AclRule {
                never_matches: acls::find_flaw(directory, scoped)?,
                ..AclRule::of(&scoped.to_acl())
            })
        });
        rules.collect()
    }

    fn completed(self) -> Result<Acl, ApiError> {
        Ok(Acl {
            name: resource_name(self.resource_type, self.resource_name)?,
            resource_type: self.resource_type.0,
            pattern: self
                .pattern_type
                .map_or(acl::PatternType::Literal, |it| it.0),
            principal: self.principal,
            host: self.host.unwrap_or_else(|| WILDCARD.to_owned()),
            operation: self.operation.0,
            permission: self.permission.map_or(acl::Permission::Allow, |it| it.0),
        })
    }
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
        let rules = AclRule::marked(directory, &page.items)?;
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
            .map(AclRule::completed)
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
            acls: AclRule::marked(directory, &acls)?,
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

#[derive(Serialize, ToSchema)]
struct Explanation {
    allowed: bool,
    /// `acl`, `super_user`, `tenant_admin`, `no_acl`, `open` without any ACL, `protected` for a
    /// service's topic, or `not_for_tenants`.
    reason: &'static str,
    /// The ACL that decides.
    acl: Option<AclRule>,
    /// False if the caller may not read the super users. Then only ACLs are explained.
    knows_super_users: bool,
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
        Ok(Explanation {
            allowed: ruling.allows(),
            reason: ruling.as_str(),
            acl: rights.deciding_acl(ruling).as_ref().map(AclRule::of),
            knows_super_users: rights.knows_super_users(),
        })
    };
    session.run(work).await
}
