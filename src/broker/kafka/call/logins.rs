//! Logins, and the users that they are checked against.

use std::ops::Bound;
use std::time::Duration;

use serde_json::json;
use streambus_auth::SaslMechanism;
use streambus_auth::scram::{Credential, Hash};
use streambus_metadata::NodeView;
use streambus_metadata::tables::users::StoredCredential;
use streambus_metadata::tables::{DecoyKey, DelegationToken, User};
use streambus_proto::principal::Principal;
use streambus_proto::tenant::{joined, split};
use streambus_security::login::{Exchange, Failure, Source, Step, Success, Users};
use streambus_settings::security::super_user_names;
use streambus_shards::{Instant, now, off_core, sleep};

use super::Call;
use super::audit::short;
use crate::host::Host;
use crate::session::{Login, SaslSession};
use crate::tenancy::TenantScope;

/// How many users are searched for an example of a mechanism.
const EXAMPLES_MAX: usize = 16;
/// The shortest session, also for a token that has just expired.
const LIFETIME_MS_MIN: u64 = 1_000;

/// The users of an image, at a listener that may be bound to a tenant.
pub(super) struct KnownUsers<'a>(pub(super) &'a NodeView, pub(super) Option<&'a str>);

fn credential(stored: &StoredCredential) -> Option<Credential> {
    Some(Credential {
        hash: Hash::from_code(stored.mechanism)?,
        iterations: stored.iterations,
        salt: stored.salt.clone(),
        stored_key: stored.stored_key.0.clone(),
        server_key: stored.server_key.0.clone(),
    })
}

impl Users for KnownUsers<'_> {
    fn credential(&self, user: &str, hash: Hash) -> Option<Credential> {
        let lacks = |bound: &&str| split(user).is_none_or(|(named, _)| named != *bound);
        let stored = self.1.filter(lacks).map(|bound| joined(bound, user));
        let user = stored.as_deref().unwrap_or(user);
        let mut all = self.0.table::<User>().get(user)?.credentials.iter();
        credential(all.find(|one| one.mechanism == hash.code())?)
    }

    fn example(&self, hash: Hash) -> Option<Credential> {
        let users = self.0.table::<User>().values().take(EXAMPLES_MAX);
        let all = users.flat_map(|user| &user.credentials);
        credential(all.min_by_key(|one| one.mechanism != hash.code())?)
    }

    fn decoy_key(&self) -> &[u8] {
        // Without users there is nobody to hide among the decoys but the first admin.
        let key = self.0.table::<DecoyKey>().get(&());
        key.map_or(self.0.cluster_id().as_bytes(), |key| &key.0.0)
    }

    fn token_fingerprint(&self, id: &str) -> Option<[u8; 32]> {
        Some(self.0.table::<DelegationToken>().get(id)?.fingerprint)
    }

    fn has_admin(&self) -> bool {
        self.1.is_none()
    }
}

/// The answer to a message of a login.
pub enum SaslReply {
    /// The exchange goes on.
    Challenge(Vec<u8>),
    /// The client is logged in, for this many milliseconds, or 0 for good.
    Welcome(Vec<u8>, u64),
    /// The login has failed, and the connection closes.
    Refused(SaslMechanism),
    /// Its tenant may have no further connection, for this reason. The connection closes.
    OverQuota(String),
    /// It cannot be logged. The connection closes without an answer, so the client tries again.
    AuditFull,
}

impl<H: Host> Call<H> {
    /// The name of the first admin, whose password is in a file.
    pub fn admin_user(&self) -> Option<&str> {
        let admin = self.broker.config().security.admin_user.as_deref();
        admin.filter(|_| self.conn.tenant.is_none())
    }

    /// The mechanisms and iterations of a user, or of the next user after this name. Only for a
    /// request that has passed a gate on the cluster.
    pub fn user(&self, name: &str, is_next: bool) -> Option<(String, Vec<(i8, u32)>)> {
        assert!(
            self.is_cleared || !self.is_restricted(),
            "users are not for everybody"
        );
        self.broker.image(|image| {
            let stored = self.stored_name(name);
            let own = self.conn.principal.tenant();
            let tenant_of = |user: &str| image.split_user(user).map(|(id, _)| id.to_owned());
            // An operator who names a tenant's user gets it in any case.
            let sees_all = self.sees_all_tenants() || !is_next && self.is_operator();
            let is_seen = |user: &str| sees_all || tenant_of(user).as_deref() == own;
            let from = (Bound::Included(&*stored), Bound::Unbounded);
            let users = image.table::<User>().range::<str, _>(from);
            let (name, user) = users
                .take_while(|(one, _)| is_next || **one == *stored)
                .take_while(|(one, _)| own.is_none() || is_seen(one))
                .find(|(one, _)| (**one == *stored) != is_next && is_seen(one))?;
            let name = &name[own.map_or(0, |id| id.len() + 1)..];
            let infos = user
                .credentials
                .iter()
                .map(|one| (one.mechanism, one.iterations));
            Some((name.to_owned(), infos.collect()))
        })
    }
}

impl Call {
    /// Takes the next message of the exchange in progress. `None` if there is no such exchange.
    pub async fn authenticate(&self, session: &SaslSession, message: &[u8]) -> Option<SaslReply> {
        let began = now();
        let (mechanism, exchange) = session.exchange.take()?;
        let outcome = match self.step(exchange, message).await {
            Ok((next, reply)) => {
                session.exchange.replace(Some((mechanism, next)));
                return Some(SaslReply::Challenge(reply));
            }
            Err(outcome) => outcome.and_then(|success| self.admit(session, success)),
        };
        if !self.may_answer_login(outcome.as_ref().ok().map(|(_, user)| user)) {
            session.ended.set(Some("the audit log is behind"));
            self.wait_after_failure(began).await;
            return Some(SaslReply::AuditFull);
        }
        Some(match outcome {
            Ok((success, user)) => {
                match self.payments().check_connection_quota(session, &user).await {
                    Ok(()) => self.welcome(session, mechanism, (success, user)),
                    Err(reason) => {
                        self.metrics().security.logins.count(false);
                        self.log_login(mechanism.name(), Some(&success.user), Some(&reason));
                        SaslReply::OverQuota(reason)
                    }
                }
            }
            Err(failure) => {
                self.refuse_login(session, mechanism.name(), &failure, began)
                    .await;
                SaslReply::Refused(mechanism)
            }
        })
    }

    /// While the audit log refuses, only the first admin learns how a login has ended. Anybody else
    /// could try passwords without a trace.
    pub(crate) fn may_answer_login(&self, proven: Option<&Principal>) -> bool {
        self.conn
            .audit
            .as_ref()
            .is_none_or(|audit| audit.queue.admits())
            || proven.is_some_and(|user| self.broker.is_first_admin(user))
    }

    /// As [`Call::principal_of`]. An identity provider chooses the name in a token or a ticket,
    /// so that stands for the first admin only if a setting says so.
    ///
    /// # Errors
    /// Why the login fails, for the log.
    pub(super) fn proven_principal(
        &self,
        login: &str,
        is_by_token: bool,
    ) -> Result<Principal, String> {
        let user = self.principal_of(login)?;
        let listed = self
            .config()
            .security
            .super_users
            .as_deref()
            .unwrap_or_default();
        if !is_by_token
            || !self.broker.is_first_admin(&user)
            || super_user_names(listed).any(|name| name == login)
        {
            return Ok(user);
        }
        Err("a ticket or a token with the name of security.admin_user; list that name in security.super_users to accept it".to_owned())
    }

    /// Why the tenant of a user is not served.
    pub(crate) fn suspension_of(&self, user: &Principal) -> Option<String> {
        let id = user.tenant()?;
        self.broker
            .image(|image| TenantScope::of(image, id).check(image).err())
    }

    /// The next message for the client, or how the exchange has ended.
    pub(super) async fn step(
        &self,
        exchange: Exchange,
        message: &[u8],
    ) -> Result<(Exchange, Vec<u8>), Result<Success, Failure>> {
        let security = &self.broker.guard.security;
        let now_ms = self.broker.shard.clock.late_ms();
        let mut step = self.broker.image(|image| {
            let users = KnownUsers(image, self.bound_tenant());
            exchange.step(message, security, &users, now_ms)
        });
        loop {
            step = match step {
                Step::Reply(next, reply) => return Ok((next, reply)),
                Step::Done(outcome) => return Err(outcome),
                Step::Slow(work) => off_core(work).await.unwrap_or_else(|busy| {
                    let user = None;
                    let reason = busy.to_string();
                    Step::Done(Err(Failure { user, reason }))
                }),
            };
        }
    }

    /// Checks what a right password does not prove. Gives the user its stored name.
    fn admit(
        &self,
        session: &SaslSession,
        mut success: Success,
    ) -> Result<(Success, Principal), Failure> {
        let is_by_token = matches!(success.source, Source::Token(_) | Source::Kerberos);
        let is_delegated = success.source == Source::Delegation;
        let principal = if is_delegated {
            success.origin = Some(success.user.clone());
            self.tokens().owner(&success.user)
        } else {
            self.proven_principal(&success.user, is_by_token)
        };
        let principal = principal.map_err(|reason| Failure {
            user: Some(success.user.clone()),
            reason,
        })?;
        success.user = match principal.tenant() {
            Some(tenant) => joined(tenant, principal.name()),
            None => principal.name().to_owned(),
        };
        let before = session.login.borrow();
        let reason = if before
            .as_ref()
            .is_some_and(|login| login.user != success.user)
        {
            "another user than at the first login of the connection"
        } else if before
            .as_ref()
            .is_some_and(|login| login.token.is_some() != is_delegated)
        {
            "a change between a password and a delegation token on one connection"
        } else if !self.still_exists(&success.user, success.source) {
            "a user that was deleted meanwhile"
        } else {
            return Ok((success, principal));
        };
        Err(Failure {
            user: Some(success.user),
            reason: reason.to_owned(),
        })
    }

    /// Whether the credential of a login has not been deleted.
    pub(crate) fn still_exists(&self, user: &str, source: Source) -> bool {
        let Source::Stored(hash) = source else {
            return true;
        };
        self.broker
            .image(|image| KnownUsers(image, None).credential(user, hash).is_some())
    }

    fn welcome(
        &self,
        session: &SaslSession,
        mechanism: SaslMechanism,
        (success, principal): (Success, Principal),
    ) -> SaslReply {
        let Success {
            user,
            source,
            origin,
            reply,
        } = success;
        let token = origin.clone().filter(|_| source == Source::Delegation);
        let of_token = match source {
            Source::Token(expires_ms) => Some(
                expires_ms
                    .saturating_sub(self.broker.shard.clock.late_ms())
                    .max(0)
                    .unsigned_abs(),
            ),
            _ => token.as_ref().map(|id| self.tokens().time_left_ms(id)),
        };
        let of_setting = Some(self.config().security.reauthenticate_ms).filter(|ms| *ms > 0);
        // A longer time would overflow the clocks of clients.
        let of_token = of_token.map(|ms| ms.clamp(LIFETIME_MS_MIN, 365 * 86_400_000));
        let lifetime_ms = of_token.into_iter().chain(of_setting).min();
        // Such a connection closes next. After an error here, its client would not come back.
        let suspension = self.suspension_of(&principal);
        self.metrics().security.logins.count(suspension.is_none());
        self.log_login_by(
            mechanism.name(),
            origin.as_deref(),
            Some(&user),
            suspension.as_deref(),
        );
        session.login.replace(Some(Login {
            user,
            principal,
            mechanism,
            source,
            token,
            expires: lifetime_ms.map(|ms| now() + Duration::from_millis(ms)),
        }));
        SaslReply::Welcome(reply, lifetime_ms.unwrap_or(0))
    }

    /// Counts and logs a failed login, and waits.
    pub async fn refuse_login(
        &self,
        session: &SaslSession,
        mechanism: &str,
        failure: &Failure,
        began: Instant,
    ) {
        session.ended.set(Some("the login failed"));
        self.metrics().security.logins.count(false);
        self.log_login(mechanism, failure.user.as_deref(), Some(&failure.reason));
        let user = failure.user.as_deref();
        tracing::warn!(client = %self.conn, mechanism, user, reason = failure.reason, "a login failed");
        self.wait_after_failure(began).await;
    }

    /// The wait begins with the request, so that it hides how long the check took.
    pub(super) async fn wait_after_failure(&self, began: Instant) {
        let delay = Duration::from_millis(self.config().security.failed_login_delay_ms.into());
        sleep(delay.saturating_sub(began.elapsed())).await;
    }

    /// Logs a login, with the reason if it has failed.
    pub(crate) fn log_login(&self, mechanism: &str, user: Option<&str>, reason: Option<&str>) {
        self.log_login_by(mechanism, None, user, reason);
    }

    /// Logs a login with the name of its credential.
    fn log_login_by(
        &self,
        mechanism: &str,
        origin: Option<&str>,
        user: Option<&str>,
        reason: Option<&str>,
    ) {
        if self.conn.audit.is_some() {
            let result = if reason.is_none() {
                "success"
            } else {
                "failure"
            };
            let mut fields = json!({"mechanism": mechanism, "result": result, "reason": reason});
            if let Some(origin) = origin {
                fields["credential"] = short(origin).into();
            }
            self.log("login", user, reason.is_none(), fields);
        }
    }
}
