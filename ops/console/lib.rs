//! Serves the web console. Its files are in `web`, and are embedded as they are.
//!
//! The pages hold no data, so they need no login. They get all they show from the REST API.
#![forbid(unsafe_code)]

use std::io::Read;

use axum::Router;
use axum::extract::Path;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    IF_NONE_MATCH, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use flate2::read::GzDecoder;
use streambus_http::error_response;

/// Nothing comes from another site, nothing inline runs, and no other page may frame these.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// A file of `web`.
struct Asset {
    path: &'static str,
    content_type: &'static str,
    /// It changes with the content.
    tag: &'static str,
    gzipped: &'static [u8],
}

static ASSETS: &[Asset] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// The page at `/` and at each view's own address under `/ui`, and its files under `/console`.
pub fn router() -> Router {
    let page = get(async |uri: Uri, headers: HeaderMap| {
        let depth = uri.path().matches('/').count().saturating_sub(1);
        serve("index.html", depth, &headers)
    });
    let file = async |Path(path): Path<String>, headers: HeaderMap| serve(&path, 0, &headers);
    Router::new()
        .route("/", page.clone())
        .route("/ui", page.clone())
        .route("/ui/", page.clone())
        .route("/ui/{*view}", page)
        .route("/console/{*path}", get(file))
}

/// The page links to its files relative to its own address, which is `depth` folders deep. So it
/// also works below a prefix that a proxy removes.
fn serve(path: &str, depth: usize, request: &HeaderMap) -> Response {
    let Some(asset) = ASSETS.iter().find(|asset| asset.path == path) else {
        let message = "the console has no such file; load the page again";
        return error_response(StatusCode::NOT_FOUND, "not_found", message);
    };
    let headers = [
        (CONTENT_TYPE, asset.content_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (X_FRAME_OPTIONS, "DENY"),
        (REFERRER_POLICY, "same-origin"),
        // Browsers ask each time, so that an upgrade never mixes old and new files.
        (CACHE_CONTROL, "no-cache"),
        (ETAG, asset.tag),
        (VARY, "accept-encoding"),
    ];
    let has = |name, part: &str| {
        let text = request.get(name).and_then(|value| value.to_str().ok());
        text.is_some_and(|text| text.contains(part))
    };
    if has(IF_NONE_MATCH, asset.tag) {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    if depth == 0 && has(ACCEPT_ENCODING, "gzip") {
        return (headers, [(CONTENT_ENCODING, "gzip")], asset.gzipped).into_response();
    }
    let mut plain = Vec::new();
    let unpacked = GzDecoder::new(asset.gzipped).read_to_end(&mut plain);
    unpacked.expect("the build has compressed it");
    if depth > 0 {
        let folder = format!("\"{}console/", "../".repeat(depth));
        plain = String::from_utf8_lossy(&plain)
            .replace("\"console/", &folder)
            .into_bytes();
    }
    (headers, plain).into_response()
}
