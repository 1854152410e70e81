//! Tenants, for the operators of the cluster.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Client, TenantChange};
use streambus_operations::preview::Preview;
use streambus_operations::results::{Tenant, TenantQuotas};
use streambus_operations::tenants;
use streambus_proto::tenant::TenantStatus;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::{Page, Paging};
use crate::rights::Right;
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_tenants, create_tenant))
        .routes(routes!(get_tenant, update_tenant, delete_tenant))
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum WantedStatus {
    Active,
    Suspended,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TenantFields {
    /// A new tenant needs it. It never changes.
    #[schema(max_length = 63, pattern = "^[a-zA-Z0-9][a-zA-Z0-9_-]*$")]
    id: Option<String>,
    /// The default is the id.
    name: Option<String>,
    /// A suspended tenant's clients cannot connect. Its data stays.
    status: Option<WantedStatus>,
    /// Notes of the operator. They replace all earlier ones.
    metadata: Option<BTreeMap<String, String>>,
    /// Its users who need no ACLs within it. They replace all earlier ones.
    admins: Option<Vec<String>>,
    quotas: Option<TenantQuotas>,
}

impl TenantFields {
    fn change(self) -> TenantChange {
        TenantChange {
            name: self.name,
            status: self.status.map(|status| match status {
                WantedStatus::Active => TenantStatus::Active,
                WantedStatus::Suspended => TenantStatus::Suspended,
            }),
            metadata: self.metadata,
            admins: self.admins,
            quotas: self.quotas.unwrap_or_default().given(),
        }
    }
}

/// The tenants. The default tenant is not among them.
#[utoipa::path(get, path = "/tenants", tag = "tenants", params(Paging), responses((status = 200, body = Page<Tenant>)))]
async fn list_tenants(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let page = paging.of(client.describe_tenants(None)?, |tenant| tenant.id.clone())?;
        Ok(page.map(|tenant| Tenant::of(tenant.clone(), None)))
    };
    session.run(work).await
}

/// Create a tenant. Quotas that are left out are unlimited.
#[utoipa::path(post, path = "/tenants", tag = "tenants", request_body = TenantFields, responses(
    (status = 200, description = "A dry run.", body = Tenant),
    (status = 201, description = "The tenant exists.", body = Tenant),
))]
async fn create_tenant(session: Session, Body(fields): Body<TenantFields>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let no_id = || ApiError::bad_request("a new tenant needs an `id`");
        let id = fields.id.clone().ok_or_else(no_id)?;
        let tenant = tenants::create(client, &id, fields.change(), session.dry_run)?;
        let tenant = Tenant::of(tenant, Some(session.dry_run));
        Ok((session.unless_dry(StatusCode::CREATED), tenant))
    };
    session.run_with_status(work).await
}

/// A tenant.
#[utoipa::path(get, path = "/tenants/{id}", tag = "tenants", responses((status = 200, body = Tenant)))]
async fn get_tenant(session: Session, Names(id): Names<String>) -> Response {
    let work =
        move |client: &mut Client, _: &Session| Ok(Tenant::of(tenants::find(client, &id)?, None));
    session.run(work).await
}

/// Change, suspend or activate a tenant. Fields and quotas that are left out stay.
#[utoipa::path(put, path = "/tenants/{id}", tag = "tenants", request_body = TenantFields, responses((status = 200, body = Tenant)))]
async fn update_tenant(
    session: Session,
    Names(id): Names<String>,
    Body(fields): Body<TenantFields>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        if fields.id.as_ref().is_some_and(|named| *named != id) {
            let message = "`id` differs from the path; a tenant's id never changes";
            return Err(ApiError::bad_request(message));
        }
        let tenant = tenants::update(client, &id, fields.change(), session.dry_run)?;
        Ok(Tenant::of(tenant, Some(session.dry_run)))
    };
    session.run(work).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TenantDeletion {
    /// Close its connections, and delete its topics with their records.
    force: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct DeletedTenant {
    dry_run: bool,
    id: String,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

/// Delete a tenant with its users and ACLs. Without `force`, it must have neither topics nor
/// connections.
#[utoipa::path(delete, path = "/tenants/{id}", tag = "tenants", params(TenantDeletion), responses((status = 200, body = DeletedTenant)))]
async fn delete_tenant(
    session: Session,
    Names(id): Names<String>,
    Params(deletion): Params<TenantDeletion>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let dry_run = session.dry_run;
        client.delete_tenant(&id, deletion.force == Some(true), dry_run)?;
        let preview = session.preview(|| Preview::of_tenant_deletion(client, &id));
        Ok(DeletedTenant {
            dry_run,
            id,
            preview,
        })
    };
    session.run(work).await
}
