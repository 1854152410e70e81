//! Logging a browser in and out. A session stands for the login with which it began.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::{ConnectInfo, State};
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, SET_COOKIE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde::Serialize;
use streambus_http::Peer;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::gate::cookies::{SESSION_LIFE, set_cookie};
use crate::session::Session;
use crate::{Api, ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(log_in, log_out))
}

/// The route that needs no login.
pub(crate) fn open_routes() -> Routes {
    Routes::new().routes(routes!(get_session))
}

#[derive(Serialize, ToSchema)]
struct SessionState {
    /// Whether calls like this one would be refused for lack of a login.
    needs_login: bool,
    /// Whether this call has the cookie of a session.
    has_session: bool,
    /// Whether the node has users who can log in.
    has_logins: bool,
}

/// Whether the caller must log in. It needs no login itself, and checks none.
#[utoipa::path(get, path = "/session", tag = "cluster", responses((status = 200, body = SessionState)))]
async fn get_session(
    State(api): State<Arc<Api>>,
    peer: Option<Extension<ConnectInfo<Peer>>>,
    headers: HeaderMap,
) -> Response {
    let has_session = api.gate.cookies().find(&headers, Instant::now()).is_some();
    let has_proof = has_session
        || headers.contains_key(AUTHORIZATION)
        || peer.is_some_and(|peer| peer.certificate().is_some());
    let state = SessionState {
        needs_login: !has_proof && api.gate.refuses_strangers(),
        has_session,
        has_logins: api.gate.has_users(),
    };
    ([(CACHE_CONTROL, "no-store")], Json(state)).into_response()
}

#[derive(Serialize, ToSchema)]
struct NewSession {
    dry_run: bool,
    user: String,
    /// It ends earlier after an hour without a call, and with its token or password.
    expires_in_ms: u64,
}

/// Begin a session for the login in the header `Authorization`, and get its cookie.
///
/// Only the node that answers knows the session.
#[utoipa::path(post, path = "/session", tag = "cluster", responses((status = 200, body = NewSession)))]
async fn log_in(
    session: Session,
    peer: Option<Extension<ConnectInfo<Peer>>>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    // A cookie must not renew itself.
    let login = session
        .login
        .filter(|_| headers.contains_key(AUTHORIZATION));
    let login = login.ok_or_else(|| {
        ApiError::unauthenticated("send a user and password (Basic), or a token (Bearer)")
    })?;
    let answer = Json(NewSession {
        dry_run: session.dry_run,
        user: session.caller.principal.name().to_owned(),
        expires_in_ms: SESSION_LIFE.as_secs() * 1_000,
    });
    if session.dry_run {
        return Ok(answer.into_response());
    }
    let cookies = session.api.gate.cookies();
    cookies.end(&headers);
    let token = cookies.begin(login, Instant::now());
    let cookie = set_cookie(&headers, &token, peer.is_some_and(|peer| peer.has_tls));
    Ok(([(SET_COOKIE, cookie)], answer).into_response())
}

#[derive(Serialize, ToSchema)]
struct EndedSession {
    dry_run: bool,
}

/// End the session of the cookie.
#[utoipa::path(delete, path = "/session", tag = "cluster", responses((status = 200, body = EndedSession)))]
async fn log_out(session: Session, headers: HeaderMap) -> Response {
    let dry_run = session.dry_run;
    let removal = (!dry_run).then(|| {
        session.api.gate.cookies().end(&headers);
        [(SET_COOKIE, set_cookie(&headers, "", false))]
    });
    (removal, Json(EndedSession { dry_run })).into_response()
}
