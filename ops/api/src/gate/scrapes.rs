//! Who gets the series of `/metrics` that name topics, groups, tenants and links.
//!
//! No scrape is refused. One without the right gets the other series, so that a wrong password or
//! a node that cannot check logins does not silence all alerts.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use streambus_auth::files::read_secret;
use streambus_auth::scram::Hash;
use streambus_http::NameAccess;
use streambus_proto::acl::AclOperation;
use streambus_settings::Config;
use tokio::time::timeout;

use super::{Gate, Policy};
use crate::ApiError;

/// How long a scrape waits for the cores to check its login. Prometheus waits for 10 s.
const DECIDE_WITHIN: Duration = Duration::from_secs(4);
/// Guesses of the token are not slowed down, so it must be long.
const TOKEN_BYTES_MIN: usize = 16;

/// The token in the file `metrics.token_file`.
///
/// # Errors
/// What is wrong with the file, and the remedy.
pub fn read_scrape_token(path: &str) -> io::Result<String> {
    let refused = |why: String| {
        io::Error::other(format!(
            "metrics.token_file: {why}; write one line of at least {TOKEN_BYTES_MIN} random letters and digits into it"
        ))
    };
    let text = read_secret(Path::new(path)).map_err(|why| refused(why.to_string()))?;
    let token = text.trim();
    if token.len() < TOKEN_BYTES_MIN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(refused(format!("{path} has no usable token")));
    }
    Ok(token.to_owned())
}

/// Whether a request has that token. Each scrape reads the file, so a new token needs no restart.
async fn has_token(request: &Parts, path: Option<Arc<str>>) -> bool {
    let header = request.headers.get(AUTHORIZATION);
    let header = header.and_then(|it| it.to_str().ok()?.split_once(' '));
    let bearer = header.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let (Some((_, sent)), Some(path)) = (bearer, path) else {
        return false;
    };
    let Ok(Ok(token)) = tokio::task::spawn_blocking(move || read_scrape_token(&path)).await else {
        return false;
    };
    // The time that a comparison of signatures takes says nothing about the token.
    let key: [u8; 32] = streambus_auth::random_bytes();
    let sign = |text: &str| Hash::Sha256.sign(&key, text.as_bytes());
    sign(sent.trim()) == sign(&token)
}

impl Gate {
    /// Decides which scrapes get names. `None` without ACLs: then all do.
    ///
    /// # Errors
    /// If `metrics.token_file` has no usable token.
    pub fn name_access(&self, settings: &Config) -> io::Result<Option<NameAccess>> {
        let token_file = settings.metrics.token_file.as_deref();
        token_file.map(read_scrape_token).transpose()?;
        if !self.rules.has_acls {
            return Ok(None);
        }
        let token_file: Option<Arc<str>> = token_file.map(Arc::from);
        let gate = self.clone();
        Ok(Some(Box::new(move |mut request| {
            let gate = gate.clone();
            let token_file = token_file.clone();
            let deciding = Box::pin(async move {
                has_token(&request, token_file).await
                    || gate.may_describe_cluster(&mut request).await == Ok(true)
            });
            Box::pin(async { timeout(DECIDE_WITHIN, deciding).await == Ok(true) })
        })))
    }

    async fn may_describe_cluster(&self, request: &mut Parts) -> Result<bool, ApiError> {
        let mut caller = self.stranger(request);
        let policy = Policy {
            any_host_outside_browsers: true,
            ..Policy::default()
        };
        self.log_in(&mut caller, request, policy).await?;
        // Quietly, or each scrape would add a denial to the audit log.
        self.has_cluster_right(&caller.without_port(), AclOperation::Describe, true)
            .await
    }
}
