//! Logins, and the users that they are checked against.

use std::ops::Bound;
use std::time::Duration;

use serde_json::json;
use streambus_auth::Mechanism;
use streambus_auth::scram::{Credential, Hash};
use streambus_metadata::NodeView;
use streambus_metadata::tables::users::StoredCredential;
use streambus_metadata::tables::{DecoyKey, User};
use streambus_proto::principal::Principal;
use streambus_proto::tenant::{joined, split};
use streambus_security::login::{Exchange, Failure, Source, Step, Success, Users};
use streambus_shards::{Instant, now, off_core, sleep};

use super::Call;
use crate::kafka::host::Host;
use crate::kafka::session::{Login, SaslSession};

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

    fn has_admin(&self) -> bool {
        self.1.is_none()
    }
}

/// The answer to a message of a login.
pub(crate) enum SaslReply {
    /// The exchange goes on.
    Challenge(Vec<u8>),
    /// The client is logged in, for this many milliseconds, or 0 for good.
    Welcome(Vec<u8>, u64),
    /// The login has failed, and the connection closes.
    Refused(Mechanism),
}

impl<H: Host> Call<H> {
    /// The name of the first admin, whose password is in a file.
    pub(crate) fn admin_user(&self) -> Option<&str> {
        let admin = self.broker.config().security.admin_user.as_deref();
        admin.filter(|_| self.conn.tenant.is_none())
    }

    /// The mechanisms and iterations of a user, or of the next user after this name. Only for a
    /// request that has passed a gate on the cluster.
    pub(crate) fn user(&self, name: &str, is_next: bool) -> Option<(String, Vec<(i8, u32)>)> {
        assert!(
            self.is_cleared || !self.is_restricted(),
            "users are not for everybody"
        );
        self.broker.image(|image| {
            let (stored, own) = (self.stored_name(name), self.conn.principal.tenant());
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
    pub(crate) async fn authenticate(
        &self,
        session: &SaslSession,
        message: &[u8],
    ) -> Option<SaslReply> {
        let (began, (mechanism, exchange)) = (now(), session.exchange.take()?);
        let outcome = match self.step(exchange, message).await {
            Ok((next, reply)) => {
                session.exchange.replace(Some((mechanism, next)));
                return Some(SaslReply::Challenge(reply));
            }
            Err(outcome) => outcome.and_then(|success| self.admit(session, success)),
        };
        Some(match outcome {
            Ok(admitted) => self.welcome(session, mechanism, admitted),
            Err(failure) => {
                self.refuse_login(session, mechanism.name(), &failure, began)
                    .await;
                SaslReply::Refused(mechanism)
            }
        })
    }

    /// The next message for the client, or how the exchange has ended.
    pub(super) async fn step(
        &self,
        exchange: Exchange,
        message: &[u8],
    ) -> Result<(Exchange, Vec<u8>), Result<Success, Failure>> {
        let (security, now_ms) = (&self.broker.guard.security, self.broker.now_ms());
        let mut step = self.broker.image(|image| {
            let users = KnownUsers(image, self.bound_tenant());
            exchange.step(message, security, &users, now_ms)
        });
        loop {
            step = match step {
                Step::Reply(next, reply) => return Ok((next, reply)),
                Step::Done(outcome) => return Err(outcome),
                Step::Slow(work) => off_core(work).await.unwrap_or_else(|busy| {
                    let (user, reason) = (None, busy.to_string());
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
        let principal = self.principal_of(&success.user).map_err(|reason| Failure {
            user: Some(success.user.clone()),
            reason,
        })?;
        if let Some(tenant) = principal.tenant() {
            success.user = joined(tenant, principal.name());
        }
        let before = session.login.borrow();
        let reason = if before
            .as_ref()
            .is_some_and(|login| login.user != success.user)
        {
            "another user than at the first login of the connection"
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
        mechanism: Mechanism,
        (success, principal): (Success, Principal),
    ) -> SaslReply {
        let Success {
            user,
            source,
            reply,
        } = success;
        let of_token = match source {
            Source::Token(expires_ms) => Some(
                expires_ms
                    .saturating_sub(self.broker.now_ms())
                    .max(0)
                    .unsigned_abs(),
            ),
            _ => None,
        };
        let of_setting = Some(self.config().security.reauthenticate_ms).filter(|ms| *ms > 0);
        // A longer time would overflow the clocks of clients.
        let of_token = of_token.map(|ms| ms.clamp(LIFETIME_MS_MIN, 365 * 86_400_000));
        let lifetime_ms = of_token.into_iter().chain(of_setting).min();
        self.metrics().security.logins.count(true);
        self.log_login(mechanism.name(), Some(&user), None);
        session.login.replace(Some(Login {
            user,
            principal,
            mechanism,
            source,
            expires: lifetime_ms.map(|ms| now() + Duration::from_millis(ms)),
        }));
        SaslReply::Welcome(reply, lifetime_ms.unwrap_or(0))
    }

    /// Counts and logs a failed login, and waits. The wait begins with the request, so that it
    /// hides how long the check took.
    pub(crate) async fn refuse_login(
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
        let delay = Duration::from_millis(self.config().security.failed_login_delay_ms.into());
        sleep(delay.saturating_sub(began.elapsed())).await;
    }

    /// Logs a login, with the reason if it has failed.
    pub(crate) fn log_login(&self, mechanism: &str, user: Option<&str>, reason: Option<&str>) {
        if self.conn.audit.is_some() {
            let result = if reason.is_none() {
                "success"
            } else {
                "failure"
            };
            let fields = json!({"mechanism": mechanism, "result": result, "reason": reason});
            self.log("login", user, reason.is_none(), fields);
        }
    }
}
