//! Kafka's quotas for users and client ids.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Client, QuotaEntity};
use streambus_operations::quotas;
use streambus_operations::quotas::QuotaHolder;
use streambus_operations::results::{ClientQuotas, EntityName};
use streambus_proto::acl::AclOperation;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::{Page, Paging};
use crate::rights::Right;
use crate::session::{Body, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(
        list_client_quotas,
        alter_client_quotas,
        delete_client_quotas
    ))
}

/// The quotas of users and client ids. They hold for the whole cluster.
#[utoipa::path(get, path = "/client-quotas", tag = "quotas", params(Paging), responses((status = 200, body = Page<ClientQuotas>)))]
async fn list_client_quotas(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let all = client.client_quotas()?.into_iter();
        let all = all.map(ClientQuotas::of);
        paging.of(all, |one| serde_json::json!(one.entity).to_string())
    };
    session.run(work).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct HolderQuery {
    /// `TENANT/NAME` for a user of a tenant.
    user: Option<String>,
    /// Each user without quotas of its own.
    default_user: Option<bool>,
    client_id: Option<String>,
    /// Each client id without quotas of its own.
    default_client_id: Option<bool>,
    /// An IP address, instead of a user and a client id.
    ip: Option<String>,
    /// Each address without a quota of its own.
    default_ip: Option<bool>,
}

impl HolderQuery {
    /// The entity, if the caller may change quotas.
    fn entity(self, client: &mut Client) -> Result<QuotaEntity, ApiError> {
        Right::on_cluster(AclOperation::AlterConfigs).require(client)?;
        let holder = QuotaHolder {
            user: self.user,
            default_user: self.default_user == Some(true),
            client_id: self.client_id,
            default_client_id: self.default_client_id == Some(true),
            ip: self.ip,
            default_ip: self.default_ip == Some(true),
        };
        Ok(holder.entity()?)
    }
}

/// A number above 0, or null for no limit.
#[derive(Deserialize, ToSchema)]
struct QuotaEdit(Option<f64>);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct QuotasPatch {
    /// Some of `producer_byte_rate`, `consumer_byte_rate`, `request_percentage` and
    /// `controller_mutation_rate`; for an address, `connection_creation_rate`. The others stay.
    quotas: BTreeMap<String, QuotaEdit>,
}

#[derive(Serialize, ToSchema)]
struct ChangedQuotas {
    dry_run: bool,
    entity: BTreeMap<String, EntityName>,
}

/// Set quotas of a user, a client id, or both together. Open connections follow them at once.
#[utoipa::path(patch, path = "/client-quotas", tag = "quotas", params(HolderQuery), request_body = QuotasPatch, responses((status = 200, body = ChangedQuotas)))]
async fn alter_client_quotas(
    session: Session,
    Params(holder): Params<HolderQuery>,
    Body(patch): Body<QuotasPatch>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let entity = holder.entity(client)?;
        let dry_run = session.dry_run;
        let changes: Vec<_> = patch
            .quotas
            .iter()
            .map(|(key, it)| (&**key, it.0))
            .collect();
        quotas::set(client, &entity, &changes, dry_run)?;
        Ok(ChangedQuotas {
            dry_run,
            entity: EntityName::all(entity),
        })
    };
    session.run(work).await
}

/// Remove all quotas of a user, a client id, or both together.
#[utoipa::path(delete, path = "/client-quotas", tag = "quotas", params(HolderQuery), responses((status = 200, body = ChangedQuotas)))]
async fn delete_client_quotas(session: Session, Params(holder): Params<HolderQuery>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let entity = holder.entity(client)?;
        let dry_run = session.dry_run;
        quotas::delete(client, &entity, dry_run)?;
        Ok(ChangedQuotas {
            dry_run,
            entity: EntityName::all(entity),
        })
    };
    session.run(work).await
}
