//! The registry as a router.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Extension, Router};
use serde_json::json;
use streambus_proto::in_process::Caller;

use crate::error::{Code, Result};
use crate::route;
use crate::service::Registry;

/// Where the admin port serves the registry.
pub const ADMIN_PREFIX: &str = "/registry";
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The largest schema with its escapes, or the largest message in base64.
const BODY_BYTES_MAX: usize = 4 << 20;

/// Whether a request may change the registry. The path may begin with [`ADMIN_PREFIX`].
pub fn is_change(method: &Method, path: &str) -> bool {
    route::is_change(
        method.as_str(),
        path.strip_prefix(ADMIN_PREFIX).unwrap_or(path),
    )
}

/// A refusal before the registry has seen the request, in the shape that its clients read.
pub fn error_response(status: StatusCode, _code: &str, message: &str) -> Response {
    let number = match status.as_u16() {
        status @ (401 | 403) => status * 100 + 1,
        status => status,
    };
    refusal(status, number, message)
}

fn refusal(status: StatusCode, number: u16, message: &str) -> Response {
    respond(
        status,
        json!({"error_code": number, "message": message}).to_string(),
    )
}

fn respond(status: StatusCode, text: String) -> Response {
    let headers = [
        (header::CONTENT_TYPE, MEDIA_TYPE),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, Body::from(text)).into_response()
}

/// One handler takes all paths: a context may stand in front of each, and unknown ones get the
/// registry's own error.
pub(crate) fn router(registry: Registry, prefix: &'static str) -> Router {
    let handler = any(
        move |Extension(caller): Extension<Caller>, request: Request| async move {
            let response = match serve(&registry, caller, request, prefix).await {
                Ok(text) if text.is_empty() => StatusCode::NO_CONTENT.into_response(),
                Ok(text) => respond(StatusCode::OK, text),
                Err(error) => {
                    let status = StatusCode::from_u16(error.code.status()).unwrap_or_default();
                    refusal(status, error.code.number(), &error.message)
                }
            };
            let metrics = &registry.workshop.metrics;
            metrics.count_request(response.status().as_u16());
            response
        },
    );
    let paths = [
        prefix.to_owned(),
        format!("{prefix}/"),
        format!("{prefix}/{{*rest}}"),
    ];
    let paths = paths.iter().filter(|path| !path.is_empty());
    paths.fold(Router::new(), |router, path| {
        router.route(path, handler.clone())
    })
}

async fn serve(
    registry: &Registry,
    caller: Caller,
    request: Request,
    prefix: &'static str,
) -> Result<String> {
    let (head, body) = request.into_parts();
    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| {
        Code::TooLarge.because(format!(
            "The body is cut off, or has more than {BODY_BYTES_MAX} bytes"
        ))
    })?;
    let service = registry.of_tenant(caller.principal.tenant());
    service
        .serve(
            (caller, head.extensions.get().cloned()),
            (head.method, head.uri, prefix),
            body,
        )
        .await
}
