//! What a handler takes from its request. Each of these refuses bad input in our error shape.

use std::sync::Arc;

use axum::body::{HttpBody, to_bytes};
use axum::extract::{FromRequest, FromRequestParts, MatchedPath, Path, Query, Request};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use streambus_auth::text::{Charset, decode};
use streambus_client::blocking::Client;
use streambus_operations::int64::to_json;
use streambus_operations::preview::Preview;
use streambus_proto::in_process::Caller;
use streambus_proto::principal::Principal;
use streambus_runtime::Turn;
use streambus_telemetry::State;

use crate::backend::Backend;
use crate::gate::Login;
use crate::gate::status::OnlyStatus;
use crate::gate::tenants::covers_all_tenants;
use crate::shares::{self, busy, owner_of};
use crate::{Api, ApiError};

/// The longest path. The broker closes a connection that sends names far longer than valid ones.
const PATH_BYTES_MAX: usize = 16 << 10;
/// A larger body is parsed on another thread.
const PARSED_HERE_BYTES_MAX: usize = 16 << 10;

/// One call: its caller, and the parameters that all routes share.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) api: Arc<Api>,
    /// Where its clients come from.
    pub(crate) backend: Arc<Backend>,
    pub(crate) caller: Caller,
    /// `None` for an anonymous caller.
    pub(crate) login: Option<Login>,
    /// Whether the gate lets the caller see only the status of the cluster.
    pub(crate) sees_only_status: bool,
    pub(crate) dry_run: bool,
    pub(crate) int64_as_string: bool,
}

#[derive(Deserialize)]
struct SharedParams {
    dry_run: Option<bool>,
    int64: Option<Int64Form>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
enum Int64Form {
    Number,
    String,
}

impl FromRequestParts<Arc<Api>> for Session {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Session, ApiError> {
        if parts.uri.path().len() > PATH_BYTES_MAX {
            return Err(ApiError::too_large("a path may have 16 KiB at most"));
        }
        // A misspelt `dry_run` or filter must not be ignored.
        let path = parts
            .extensions
            .get::<MatchedPath>()
            .map_or("", MatchedPath::as_str);
        let known = api.document.parameters(&parts.method, path);
        let given: Vec<(String, String)> = query(parts)?;
        if let Some((name, _)) = given.iter().find(|(name, _)| !known.contains(name)) {
            let known = known.join(", ");
            let message = format!("there is no parameter {name:?}; this route takes {known}");
            return Err(ApiError::bad_request(message));
        }
        let shared: SharedParams = query(parts)?;
        let caller = parts.extensions.get::<Caller>().cloned();
        let is_default = |caller: &Caller| caller.principal.tenant().is_none();
        let backend = if covers_all_tenants(path) && caller.as_ref().is_some_and(is_default) {
            &api.all_tenants
        } else {
            &api.backend
        };
        Ok(Session {
            api: Arc::clone(api),
            backend: Arc::clone(backend),
            caller: caller.ok_or_else(|| ApiError::internal("the route has no gate"))?,
            login: parts.extensions.get().cloned(),
            sees_only_status: parts.extensions.get::<OnlyStatus>().is_some(),
            dry_run: shared.dry_run.unwrap_or(false),
            int64_as_string: shared.int64 == Some(Int64Form::String),
        })
    }
}

impl Session {
    /// Does the work on another thread, with a client that acts as the caller, and answers 200.
    pub(crate) async fn run<T: Serialize>(
        self,
        work: impl FnOnce(&mut Client, &Session) -> Result<T, ApiError> + Send + 'static,
    ) -> Response {
        let with_status = |client: &mut Client, session: &Session| {
            work(client, session).map(|answer| (StatusCode::OK, answer))
        };
        self.run_with_status(with_status).await
    }

    pub(crate) async fn run_with_status<T: Serialize>(
        self,
        work: impl FnOnce(&mut Client, &Session) -> Result<(StatusCode, T), ApiError> + Send + 'static,
    ) -> Response {
        self.respond(Box::new(|client, session| {
            let (status, answer) = work(client, session)?;
            Ok((status, to_json(&answer, session.int64_as_string)))
        }))
        .await
    }

    /// Not generic, so that it is compiled once.
    async fn respond(self, work: Work) -> Response {
        match self.work(work).await {
            Ok((status, body)) => {
                (status, [(CONTENT_TYPE, "application/json")], body).into_response()
            }
            Err(error) => error.into_response(),
        }
    }

    /// As [`Session::run`], for one step of a call.
    pub(crate) async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Client, &Session) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let caller = self.caller.clone();
        let session = self.clone();
        let working = self
            .backend
            .run(caller, move |client| work(client, &session));
        working.await.map_err(|error| self.explained(error))
    }

    /// Adds the state of the node to an error that it may have caused.
    pub(crate) fn explained(&self, mut error: ApiError) -> ApiError {
        let is_cut_off = self.api.health.state() == State::CutOff;
        if error.status == StatusCode::SERVICE_UNAVAILABLE && is_cut_off {
            error.message = format!("this node has no controller: {}", error.message);
        }
        error
    }

    /// Whose share of the node the call uses.
    pub(crate) fn owner(&self) -> String {
        owner_of(&self.caller.principal)
    }

    /// A place among the live tails.
    pub(crate) fn stream_turn(&self) -> Result<Turn, ApiError> {
        let owner = self.owner();
        let most = shares::STREAMS.held_max;
        self.api.streams.try_take(&owner).map_err(|_| {
            busy(format!(
                "{owner} has its share of this node's tails and SELECTs, which is {most} at most; close one, or ask another node"
            ))
        })
    }

    /// Fails if the login has ended since the call began. A fetch does not notice that.
    pub(crate) async fn check_login(&self) -> Result<(), ApiError> {
        match &self.login {
            Some(login) if !self.api.gate.holds(login, self.caller.address).await? => Err(
                ApiError::unauthenticated("the login has ended; log in again"),
            ),
            _ => Ok(()),
        }
    }

    /// `status`, or 200 in a dry run.
    pub(crate) fn unless_dry(&self, status: StatusCode) -> StatusCode {
        if self.dry_run { StatusCode::OK } else { status }
    }

    /// What the call would destroy, if this is a dry run.
    pub(crate) fn preview(&self, make: impl FnOnce() -> Preview) -> Option<Preview> {
        self.dry_run.then(make)
    }

    /// Does `change` unless this is a dry run.
    pub(crate) fn change<T, E: Into<ApiError>>(
        &self,
        change: impl FnOnce() -> Result<T, E>,
    ) -> Result<(), ApiError> {
        if self.dry_run {
            return Ok(());
        }
        change().map(drop).map_err(Into::into)
    }

    /// A client that sees all topics. It is for verdicts that would be wrong without what the
    /// caller may not see. Check the caller's own right first.
    pub(crate) fn seeing_all(&self) -> Result<Client, ApiError> {
        self.backend.connect(self.as_service())
    }

    /// The API itself as a caller.
    pub(crate) fn as_service(&self) -> Caller {
        Caller {
            principal: Principal::service("api").within(self.caller.principal.tenant()),
            address: self.caller.address,
            port: 0,
        }
    }
}

type Work = Box<dyn FnOnce(&mut Client, &Session) -> Result<(StatusCode, String), ApiError> + Send>;

fn query<T: DeserializeOwned>(parts: &Parts) -> Result<T, ApiError> {
    let parsed = Query::try_from_uri(&parts.uri).map(|Query(it)| it);
    parsed.map_err(|error| ApiError::bad_request(error.body_text()))
}

/// Some parameters of the query.
pub(crate) struct Params<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Params<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        query(parts).map(Params)
    }
}

/// The names and numbers in the path.
pub(crate) struct Names<T>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Names<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        match Path::from_request_parts(parts, state).await {
            Ok(Path(names)) => Ok(Names(names)),
            Err(error) => {
                let text = error.body_text();
                let hint = if text.contains("`key`") {
                    "; send a binary key with key_encoding=base64"
                } else {
                    ""
                };
                Err(ApiError::bad_request(text + hint))
            }
        }
    }
}

/// A JSON body of at most `KIB` KiB.
pub(crate) struct Body<T, const KIB: usize = 512>(pub(crate) T);

impl<T: DeserializeOwned + Send + 'static, const KIB: usize> FromRequest<Arc<Api>>
    for Body<T, KIB>
{
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Arc<Api>) -> Result<Self, ApiError> {
        let caller = request.extensions().get::<Caller>();
        let owner = caller.map_or_default(|it| owner_of(&it.principal));
        let kind = request
            .headers()
            .get(CONTENT_TYPE)
            .and_then(|it| it.to_str().ok());
        let kind = kind
            .and_then(|kind| kind.split(';').next())
            .unwrap_or_default();
        // A form of another site cannot send this type.
        if !kind.trim().eq_ignore_ascii_case("application/json") {
            return Err(ApiError {
                status: StatusCode::UNSUPPORTED_MEDIA_TYPE,
                code: "unsupported_media_type",
                message: "send JSON with the header Content-Type: application/json".to_owned(),
            });
        }
        let too_large = || ApiError::too_large(format!("the body has more than {KIB} KiB"));
        let announced = request.body().size_hint().exact();
        if announced.is_some_and(|bytes| bytes > (KIB as u64) << 10) {
            return Err(too_large());
        }
        let bytes =
            to_bytes(request.into_body(), KIB << 10)
                .await
                .map_err(|_| match announced {
                    Some(_) => ApiError::bad_request("the body is shorter than its Content-Length"),
                    None => too_large(),
                })?;
        let is_small = bytes.len() <= PARSED_HERE_BYTES_MAX;
        let parse = move || {
            let refused = |why: &dyn std::fmt::Display| {
                ApiError::bad_request(format!("the body is refused: {why}"))
            };
            let text = decode(&bytes, Charset::Utf8).map_err(|error| refused(&error))?;
            serde_json::from_str(&text)
                .map(Body)
                .map_err(|error| refused(&error))
        };
        if is_small {
            return parse();
        }
        api.workers.run(&owner, parse).await?
    }
}
