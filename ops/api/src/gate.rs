//! The middleware in front of every route that acts for a caller. It refuses pages of other sites,
//! finds out who calls, and puts the [`Caller`] into the request's extensions.

pub(crate) mod cookies;
mod login;
mod rules;
pub(crate) mod tenants;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{CACHE_CONTROL, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use streambus_http::Peer;
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::principal::Principal;
use streambus_settings::Config;
use streambus_settings::node::AnonymousAccess;

use crate::ApiError;
use crate::backend::Backend;
use crate::rights::{Right, unless_forbidden};
use cookies::Cookies;
pub(crate) use login::Login;
use login::{Logins, Proof};
use rules::{Rules, Visit};

/// The threads that check logins. They are apart from those of calls, because a wrong password
/// holds its thread for `security.failed_login_delay_ms`.
const LOGIN_THREADS_MAX: usize = 8;

/// What differs between the routers behind a gate.
#[derive(Clone, Copy)]
pub struct Policy {
    /// Makes the response for a status, a code and a message.
    pub error: fn(StatusCode, &str, &str) -> Response,
    /// Whether programs may use any `Host`, also without a login on a loopback address.
    pub any_host_outside_browsers: bool,
    /// Whether a request with this method and path changes something.
    pub is_change: fn(&Method, &str) -> bool,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            error: streambus_http::error_response,
            any_host_outside_browsers: false,
            is_change: |method, _| !method.is_safe(),
        }
    }
}

/// Decides who gets through to the routes of one server.
#[derive(Clone)]
pub struct Gate {
    rules: Arc<Rules>,
    logins: Arc<Logins>,
    cookies: Arc<Cookies>,
    backend: Arc<Backend>,
}

impl Gate {
    /// The gate of the admin port.
    pub fn new(settings: &Config, entry: Arc<dyn Entry>) -> Gate {
        Gate {
            rules: Arc::new(Rules::of(settings)),
            logins: Arc::new(Logins::new()),
            cookies: Arc::new(Cookies::new()),
            backend: Backend::new(entry, LOGIN_THREADS_MAX),
        }
    }

    /// The same gate for a server at another address.
    #[must_use]
    pub fn at(&self, address: SocketAddr) -> Gate {
        Gate {
            rules: Arc::new(self.rules.at(address)),
            ..self.clone()
        }
    }

    /// Puts the gate in front of the routes. Unknown paths stay 404.
    pub fn guard(&self, router: Router, policy: Policy) -> Router {
        router.route_layer(from_fn_with_state((self.clone(), policy, false), pass))
    }

    /// As [`Gate::guard`], and only admins get through.
    pub fn guard_for_admins(&self, router: Router) -> Router {
        let state = (self.clone(), Policy::default(), true);
        router.route_layer(from_fn_with_state(state, pass))
    }

    /// Whether the caller may alter the cluster. The audit log gets a denial.
    ///
    /// # Errors
    /// If ACLs are in force and the node does not serve.
    pub async fn is_admin(&self, caller: &Caller) -> Result<bool, ApiError> {
        if caller.principal.tenant().is_some() {
            return Ok(false);
        }
        // Without a core, so that a node whose cores are stuck can still be examined.
        if !self.rules.has_acls {
            return Ok(true);
        }
        let checked = self
            .backend
            .run(caller.clone(), |client| Right::ADMIN.require(client));
        Ok(unless_forbidden(checked.await)?.is_some())
    }

    /// Whether the settings let the caller change things. ACLs may still refuse.
    pub(crate) fn lets_change(&self, caller: &Caller) -> bool {
        caller.principal != Principal::anonymous()
            || self.rules.anonymous() == AnonymousAccess::Change
    }

    pub(crate) fn cookies(&self) -> &Cookies {
        &self.cookies
    }

    pub(crate) fn refuses_strangers(&self) -> bool {
        self.rules.anonymous() == AnonymousAccess::Refuse
    }

    pub(crate) fn has_users(&self) -> bool {
        self.rules.has_users
    }

    /// Whether `admin.console` refuses all changes to requests like this one.
    pub(crate) fn is_read_only(&self, headers: &HeaderMap) -> bool {
        self.rules.is_read_only(headers)
    }

    /// Fails if the settings do not let the caller read records.
    pub(crate) fn check_records(&self, caller: &Caller) -> Result<(), ApiError> {
        if caller.principal == Principal::anonymous() && self.rules.hides_records() {
            return Err(ApiError::forbidden(
                "the listeners serve only this machine, so records need a login at this address; or set admin.anonymous = \"read\" on the node",
            ));
        }
        Ok(())
    }

    async fn admit(&self, request: &mut Parts, policy: Policy) -> Result<Caller, ApiError> {
        let peer = request.extensions.get::<ConnectInfo<Peer>>();
        let of_cookie = self.cookies.find(&request.headers, Instant::now());
        let certificate = peer.and_then(|peer| peer.certificate());
        let proof = Proof::of(&request.headers, of_cookie, certificate);
        let visit = Visit {
            headers: &request.headers,
            has_tls: peer.is_some_and(|peer| peer.has_tls),
            is_anonymous: matches!(proof, Ok(None)),
            is_change: (policy.is_change)(&request.method, request.uri.path()),
        };
        self.rules.check(&visit, policy.any_host_outside_browsers)?;
        let address = peer.map(|peer| peer.address.ip().to_canonical());
        let mut caller = Caller {
            principal: Principal::anonymous(),
            address: address.unwrap_or(Ipv4Addr::LOCALHOST.into()),
        };
        if let Some(proof) = proof? {
            let login = self.logins.check(&self.backend, &caller, proof).await;
            // Otherwise its browser could not even act without a login.
            let login = login.inspect_err(|error| {
                if error.status == StatusCode::UNAUTHORIZED {
                    self.cookies.end(&request.headers);
                }
            })?;
            caller.principal = login.principal();
            request.extensions.insert(login);
        }
        Ok(caller)
    }

    async fn admit_admin(&self, caller: Caller) -> Result<Caller, ApiError> {
        if self.is_admin(&caller).await? {
            return Ok(caller);
        }
        Err(ApiError::forbidden(format!(
            "{} may not alter the cluster, and this is only for admins",
            caller.principal
        )))
    }
}

async fn pass(
    State((gate, policy, only_admins)): State<(Gate, Policy, bool)>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let admitted = match gate.admit(&mut parts, policy).await {
        Ok(caller) if only_admins => gate.admit_admin(caller).await,
        admitted => admitted,
    };
    let admitted = admitted.and_then(|caller| tenants::admit(caller, &parts));
    // A browser answers the challenge Basic with a dialog, which a page's own script does not want.
    let challenge = if parts.headers.contains_key("x-requested-with") {
        "Bearer realm=\"streambus\""
    } else {
        "Basic realm=\"streambus\", charset=\"UTF-8\""
    };
    let mut response = match admitted {
        Ok(caller) => {
            parts.extensions.insert(caller);
            next.run(Request::from_parts(parts, body)).await
        }
        Err(error) => (policy.error)(error.status, error.code, &error.message),
    };
    let is_unauthenticated = response.status() == StatusCode::UNAUTHORIZED;
    let headers = response.headers_mut();
    if is_unauthenticated {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
