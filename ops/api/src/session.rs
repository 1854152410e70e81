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
use streambus_client::blocking::Client;
use streambus_proto::in_process::Caller;
use streambus_proto::principal::Principal;
use streambus_telemetry::State;

use crate::backend::Backend;
use crate::gate::Login;
use crate::gate::tenants::covers_all_tenants;
use crate::int64::to_json;
use crate::{Api, ApiError};

/// The longest path. The broker closes a connection that sends names far longer than valid ones.
const PATH_BYTES_MAX: usize = 16 << 10;
/// A larger body is parsed on another thread.
const PARSED_HERE_BYTES_MAX: usize = 16 << 10;

/// One call: its caller, and the parameters that all routes share.
pub(crate) struct Session {
    pub(crate) api: Arc<Api>,
    /// Where its clients come from.
    pub(crate) backend: Arc<Backend>,
    pub(crate) caller: Caller,
    /// `None` for an anonymous caller.
    pub(crate) login: Option<Login>,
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
        let (backend, caller) = (Arc::clone(&self.backend), self.caller.clone());
        let health = Arc::clone(&self.api.health);
        match backend.run(caller, move |client| work(client, &self)).await {
            Ok((status, body)) => {
                (status, [(CONTENT_TYPE, "application/json")], body).into_response()
            }
            Err(mut error) => {
                if error.status == StatusCode::SERVICE_UNAVAILABLE
                    && health.state() == State::CutOff
                {
                    error.message = format!("this node has no controller: {}", error.message);
                }
                error.into_response()
            }
        }
    }

    /// `status`, or 200 in a dry run.
    pub(crate) fn unless_dry(&self, status: StatusCode) -> StatusCode {
        if self.dry_run { StatusCode::OK } else { status }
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

impl<T: DeserializeOwned + Send + 'static, S: Sync, const KIB: usize> FromRequest<S>
    for Body<T, KIB>
{
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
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
            let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
            let wrong = |error| ApiError::bad_request(format!("the body is refused: {error}"));
            serde_json::from_slice(text).map(Body).map_err(wrong)
        };
        if is_small {
            return parse();
        }
        let stops = |_| Err(ApiError::unavailable("the node stops; ask another"));
        tokio::task::spawn_blocking(parse)
            .await
            .unwrap_or_else(stops)
    }
}
