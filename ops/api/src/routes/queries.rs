//! Stored SQL queries. The service of the node decides; these routes only carry its calls.

use std::net::IpAddr;

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_operations::preview::Preview;
use streambus_streams::calls::{
    self, NewQuery, QueryAction, QueryChange, QueryDescription, QuerySummary,
};
use streambus_streams::{QueryError, RefusalKind};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::{Page, Paging};
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_queries, create_query))
        .routes(routes!(get_query, delete_query))
        .routes(routes!(replace_query))
        .routes(routes!(pause_query))
        .routes(routes!(resume_query))
        .routes(routes!(transfer_query))
}

impl From<QueryError> for ApiError {
    fn from(QueryError { kind, message }: QueryError) -> ApiError {
        match kind {
            RefusalKind::Invalid => ApiError::bad_request(message),
            RefusalKind::Forbidden => ApiError::forbidden(message),
            RefusalKind::NotFound => ApiError::not_found(message),
            RefusalKind::Exists => ApiError::already_exists(message),
            RefusalKind::Conflict => ApiError::conflict(message),
            RefusalKind::Unavailable => ApiError::unavailable(message),
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct QueryScope {
    /// For an operator: also those of all tenants, as `TENANT/NAME`. That name describes, pauses
    /// and resumes one.
    all_tenants: Option<bool>,
}

/// The caller's queries. An admin gets those of all users.
#[utoipa::path(get, path = "/queries", tag = "queries", params(Paging, QueryScope), responses((status = 200, body = Page<QuerySummary>)))]
async fn list_queries(
    session: Session,
    Params(paging): Params<Paging>,
    Params(scope): Params<QueryScope>,
) -> Response {
    let all_tenants = scope.all_tenants.unwrap_or(false);
    session
        .run(move |client, _| {
            paging.of(calls::list(client, all_tenants)?, |query| {
                query.name.clone()
            })
        })
        .await
}

/// Store a query. It runs with the caller's rights until it is deleted.
#[utoipa::path(post, path = "/queries", tag = "queries", request_body = NewQuery, responses(
    (status = 201, body = QueryChange),
    (status = 200, description = "A dry run.", body = QueryChange),
))]
async fn create_query(session: Session, Body(new): Body<NewQuery>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let created = calls::create(client, new, session.dry_run)?;
        Ok((session.unless_dry(StatusCode::CREATED), created))
    };
    session.run_with_status(work).await
}

/// A query's plan, rates, lag and state, and why rows are missing.
#[utoipa::path(get, path = "/queries/{query}", tag = "queries", responses((status = 200, body = QueryDescription)))]
async fn get_query(session: Session, Names(name): Names<String>) -> Response {
    session
        .run(move |client, _| Ok(calls::describe(client, name)?))
        .await
}

async fn change(session: Session, name: String, action: QueryAction) -> Response {
    session
        .run(move |client, session| Ok(calls::change(client, name, action, session.dry_run)?))
        .await
}

#[derive(Serialize, ToSchema)]
struct DeletedQuery {
    #[serde(flatten)]
    change: QueryChange,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

/// Delete a query with its state and its side topic. The sink stays.
#[utoipa::path(delete, path = "/queries/{query}", tag = "queries", responses((status = 200, body = DeletedQuery)))]
async fn delete_query(session: Session, Names(name): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let change = calls::change(client, name, QueryAction::Delete, session.dry_run)?;
        let preview = session.preview(|| Preview::of_query_deletion(client, &change.name));
        Ok(DeletedQuery { change, preview })
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewText {
    /// `INSERT INTO topic SELECT …`, with the same topics.
    sql: String,
}

/// Give your query another text. It keeps its positions and its state, or the answer says why not.
#[utoipa::path(put, path = "/queries/{query}/sql", tag = "queries", request_body = NewText,
    responses((status = 200, body = QueryChange)))]
async fn replace_query(
    session: Session,
    Names(name): Names<String>,
    Body(NewText { sql }): Body<NewText>,
) -> Response {
    change(session, name, QueryAction::Replace { sql }).await
}

/// Stop a query's tasks. Their state and positions stay.
#[utoipa::path(post, path = "/queries/{query}/pause", tag = "queries", responses((status = 200, body = QueryChange)))]
async fn pause_query(session: Session, Names(name): Names<String>) -> Response {
    change(session, name, QueryAction::Pause).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ResumeParams {
    /// Another limit for the state of each task.
    #[param(minimum = 1024)]
    state_bytes_max: Option<u64>,
}

/// Let a paused query go on where it stopped.
#[utoipa::path(post, path = "/queries/{query}/resume", tag = "queries", params(ResumeParams), responses((status = 200, body = QueryChange)))]
async fn resume_query(
    session: Session,
    Names(name): Names<String>,
    Params(ResumeParams { state_bytes_max }): Params<ResumeParams>,
) -> Response {
    change(session, name, QueryAction::Resume { state_bytes_max }).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewOwner {
    /// A user of the query's tenant, who has the rights that it needs.
    owner: String,
    /// The IP address that it acts from, for ACLs that name a host. By default it stays.
    #[schema(value_type = Option<String>)]
    host: Option<IpAddr>,
}

/// Give a query another owner. It is only for super users and the admins of its tenant.
#[utoipa::path(put, path = "/queries/{query}/owner", tag = "queries", request_body = NewOwner, responses((status = 200, body = QueryChange)))]
async fn transfer_query(
    session: Session,
    Names(name): Names<String>,
    Body(NewOwner { owner, host }): Body<NewOwner>,
) -> Response {
    change(session, name, QueryAction::Transfer { owner, host }).await
}
