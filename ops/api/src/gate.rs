//! The middleware in front of every route that acts for a caller. It refuses pages of other sites,
//! finds out who calls, and puts the [`Caller`] into the request's extensions.

pub(crate) mod cookies;
mod denials;
mod login;
mod meter;
mod rules;
pub(crate) mod scrapes;
pub(crate) mod status;
pub(crate) mod tenants;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::http::header::{CACHE_CONTROL, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use futures_util::StreamExt;
use streambus_client::driver::RightQuery;
use streambus_http::{Peer, holding};
use streambus_proto::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::principal::Principal;
use streambus_runtime::{Turn, Turns, WorkLost, catch_async};
use streambus_settings::Config;
use streambus_settings::node::AnonymousAccess;
use streambus_settings::security::AuditOutput;

use crate::clients::AsyncClients;
use crate::rights::unless_forbidden;
use crate::shares::{self, SMALL_BODY_BYTES_MAX, busy, owner_of, wait_for};
use crate::{ApiError, PREFIX};
use cookies::Cookies;
use denials::Denials;
pub(crate) use login::Login;
use login::{Logins, Proof};
use meter::Meter;
use rules::{Rules, Visit};
use tenants::Payment;

/// How long the body of a call without a turn is read and dropped. A client that still sends would
/// otherwise see a broken connection, and not the answer.
const DISCARD_FOR: Duration = Duration::from_secs(1);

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
    clients: Arc<AsyncClients>,
    meter: Arc<Meter>,
    /// `None` without an audit log.
    denials: Option<Arc<Denials>>,
    large_bodies: Turns,
}

impl Gate {
    /// The gate of the admin port.
    pub fn new(settings: &Config, entry: Arc<dyn Entry>) -> Gate {
        Gate {
            rules: Arc::new(Rules::of(settings)),
            logins: Arc::new(Logins::new(Arc::clone(&entry))),
            cookies: Arc::new(Cookies::new()),
            meter: Arc::new(Meter::new(Arc::clone(&entry))),
            denials: (settings.audit.output != AuditOutput::Off)
                .then(|| Arc::new(Denials::new(Arc::clone(&entry)))),
            clients: Arc::new(AsyncClients::new(entry)),
            large_bodies: Turns::new(shares::LARGE_BODIES),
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

    /// The same gate for the routes of the schema registry: it follows `registry.anonymous`.
    #[must_use]
    pub fn of_registry(&self) -> Gate {
        Gate {
            rules: Arc::new(self.rules.of_registry()),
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
        self.has_cluster_right(caller, AclOperation::Alter, false)
            .await
    }

    /// A tenant's users have no right on the cluster as a whole.
    async fn has_cluster_right(
        &self,
        caller: &Caller,
        operation: AclOperation,
        is_quiet: bool,
    ) -> Result<bool, ApiError> {
        if caller.principal.tenant().is_some() {
            return Ok(false);
        }
        // Without a core, so that a node whose cores are stuck can still be examined.
        if !self.rules.has_acls {
            return Ok(true);
        }
        let query = RightQuery {
            operation,
            resource_type: ResourceType::Cluster,
            name: CLUSTER_NAME,
            is_quiet,
            change: None,
        };
        let mut client = self.clients.take(caller).await?;
        let checked = unless_forbidden(Box::pin(client.check_right(query)).await);
        let decision = self.clients.give_back(caller, client, checked)?;
        Ok(decision.is_some_and(|it| it.is_allowed))
    }

    /// Whether the token of a login is still valid, or its user still has that password.
    pub(crate) async fn holds(&self, login: &Login, address: IpAddr) -> Result<bool, ApiError> {
        self.logins.holds(login, address).await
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

    /// The caller of a request before its login.
    fn stranger(&self, request: &Parts) -> Caller {
        let peer = request
            .extensions
            .get::<ConnectInfo<Peer>>()
            .map(|peer| peer.address);
        Caller {
            principal: Principal::anonymous(),
            address: peer.map_or(Ipv4Addr::LOCALHOST.into(), |it| it.ip().to_canonical()),
            // Each port needs clients of its own, and only the audit log has a use for it.
            port: peer
                .filter(|_| self.denials.is_some())
                .map_or(0, |it| it.port()),
        }
    }

    async fn log_in(
        &self,
        caller: &mut Caller,
        request: &mut Parts,
        policy: Policy,
    ) -> Result<(), ApiError> {
        let peer = request.extensions.get::<ConnectInfo<Peer>>();
        let server_address = peer.and_then(|peer| peer.server_address);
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
        if let Some(proof) = proof? {
            let login = self
                .logins
                .check((caller.address, caller.port), proof)
                .await;
            let login = match login {
                Ok(login) => login,
                Err(error) if error.status == StatusCode::UNAUTHORIZED => {
                    // Otherwise its browser could not even act without a login.
                    self.cookies.end(&request.headers);
                    return Err(error);
                }
                // The user of a suspended tenant must be able to leave too.
                Err(_) if is_logout(request) => return Ok(()),
                Err(error) => return Err(error),
            };
            caller.principal = login.principal();
            request.extensions.insert(login);
        } else if self.rules.shows_only_status(server_address) {
            status::admit(request)?;
        }
        Ok(())
    }

    /// Counts the call towards its owner's share of the server. A large body also waits for a turn,
    /// before any of it is in memory.
    async fn take_turns(
        &self,
        caller: &Caller,
        request: &Parts,
        body_bytes: Option<u64>,
    ) -> Result<[Option<Turn>; 2], ApiError> {
        let owner = owner_of(&caller.principal);
        let peer = request.extensions.get::<ConnectInfo<Peer>>();
        let call = peer.map(|peer| peer.count_call(&owner)).transpose();
        let call = call.map_err(|_| {
            busy(format!("{owner} has its share of this port's calls, so this one did nothing; try again with fewer at a time"))
        })?;
        if body_bytes.is_some_and(|bytes| bytes <= SMALL_BODY_BYTES_MAX) {
            return Ok([call, None]);
        }
        let what = "slow or throttled calls with a large body";
        let body = wait_for(&self.large_bodies, &owner, what).await?;
        Ok([call, Some(body)])
    }

    async fn serve(
        &self,
        (caller, payment): (&Caller, Payment),
        (mut parts, body): (Parts, Body),
        next: Next,
    ) -> Result<Response, ApiError> {
        let body_bytes = body.size_hint().upper();
        let turns = match self.take_turns(caller, &parts, body_bytes).await {
            Ok(turns) => turns,
            Err(refusal) => {
                discard(body);
                return Err(refusal);
            }
        };
        parts.extensions.insert(caller.clone());
        let request = Request::from_parts(parts, body);
        let response = catch_async(async {
            if payment == Payment::AtGate {
                return Box::pin(self.meter.run(caller, request, next)).await;
            }
            Ok(next.run(request).await)
        });
        Ok(holding(response.await.map_err(WorkLost::from)??, turns))
    }

    async fn admit_admin(&self, caller: &Caller) -> Result<(), ApiError> {
        if self.is_admin(caller).await? {
            return Ok(());
        }
        Err(ApiError::forbidden(format!(
            "the user {:?} may not alter the cluster, and this is only for admins",
            caller.principal.whole_name()
        )))
    }
}

/// Whether a request only ends the session of its own cookie.
fn is_logout(request: &Parts) -> bool {
    let route = request.extensions.get::<MatchedPath>();
    let route = route.and_then(|route| route.as_str().strip_prefix(PREFIX));
    request.method == Method::DELETE && route == Some("/session")
}

fn discard(body: Body) {
    let mut chunks = body.into_data_stream();
    let reading = async move { while let Some(Ok(_)) = chunks.next().await {} };
    tokio::spawn(tokio::time::timeout(DISCARD_FOR, reading));
}

async fn pass(
    State((gate, policy, only_admins)): State<(Gate, Policy, bool)>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let mut caller = gate.stranger(&parts);
    let method = parts.method.clone();
    let uri = parts.uri.clone();
    let admitted = match gate.log_in(&mut caller, &mut parts, policy).await {
        Ok(()) if only_admins => gate.admit_admin(&caller).await,
        admitted => admitted,
    };
    let admitted = admitted.and_then(|()| tenants::admit(&caller, &parts));
    // A browser answers the challenge Basic with a dialog, which a page's own script does not want.
    let challenge = if parts.headers.contains_key("x-requested-with") {
        "Bearer realm=\"streambus\""
    } else {
        "Basic realm=\"streambus\", charset=\"UTF-8\""
    };
    let served = match admitted {
        Ok(payment) => gate.serve((&caller, payment), (parts, body), next).await,
        Err(refusal) => Err(refusal),
    };
    let mut response = served.unwrap_or_else(|error| {
        let mut response = (policy.error)(error.status, error.code, &error.message);
        response.extensions_mut().insert(error);
        response
    });
    let is_unauthenticated = response.status() == StatusCode::UNAUTHORIZED;
    if let Some(denials) = &gate.denials
        && (is_unauthenticated || response.status() == StatusCode::FORBIDDEN)
    {
        let reason = response.extensions_mut().remove::<ApiError>();
        let reason = reason.map(|error| error.message);
        denials
            .log(&caller, method, uri.path(), response.status(), reason)
            .await;
    }
    let headers = response.headers_mut();
    if is_unauthenticated {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

#[cfg(test)]
mod tests {
    use streambus_proto::in_process::Channel;

    use super::*;

    #[derive(Debug)]
    struct NoNode;

    impl Entry for NoNode {
        fn open(&self, _: &Caller, _: &str, _: u16) -> Option<std::io::Result<Box<dyn Channel>>> {
            None
        }
    }

    #[test]
    fn a_session_that_is_idle_or_old_lets_nobody_in() {
        let mut settings = Config::default();
        settings.security.authorize = true;
        let gate = Gate::new(&settings, Arc::new(NoNode));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let ago = |minutes| {
            Instant::now()
                .checked_sub(Duration::from_mins(minutes))
                .unwrap()
        };
        // Each row: the minutes since the login, and since the last call.
        for (age, idle, expected) in [
            (50, 50, Ok("ann")),
            (70, 70, Err(401)),
            (700, 10, Ok("ann")),
            (300, 70, Err(401)),
            (730, 20, Err(401)),
        ] {
            let token = gate.cookies.begin(Login::of_user("ann"), ago(age));
            let request =
                Request::builder().header("cookie", format!("streambus_session_0={token}"));
            let (mut request, ()) = request.body(()).unwrap().into_parts();
            for minutes in (idle..age).rev() {
                assert!(gate.cookies.find(&request.headers, ago(minutes)).is_some());
            }
            let mut caller = gate.stranger(&request);
            let admitted =
                runtime.block_on(gate.log_in(&mut caller, &mut request, Policy::default()));
            let found = admitted.map(|()| caller.principal.name());
            assert_eq!(
                found.map_err(|it| it.status.as_u16()),
                expected,
                "{age} {idle}"
            );
        }
    }
}
