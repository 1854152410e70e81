//! Finds the user of a password, a token, a ticket or a certificate. The broker checks them.
//!
//! A login is remembered for a short time, so that not every call costs a hash and a line of the
//! audit log. A pass of Kerberos is not, because it is valid only once.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use streambus_auth::scram::Hash;
use streambus_client::driver::AsyncClient;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::{Caller, Entry, ProofType};
use streambus_proto::messages::CheckLoginRequest;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::split;
use streambus_runtime::{Turns, WorkLost, lock};
use streambus_settings::security::USER_BYTES_MAX;

use crate::ApiError;
use crate::clients::AsyncClients;
use crate::error::check_code;
use crate::shares::{self, owner_of, wait_for};

/// The longest time that a login is remembered.
const REMEMBERED_FOR: Duration = Duration::from_mins(1);
/// The most logins that are remembered.
const REMEMBERED_MAX: usize = 1_024;
/// The longest header with a login. Large tokens have a few kilobytes.
const HEADER_BYTES_MAX: usize = 32 << 10;

/// What a caller shows. Without `Debug`, because it is a secret.
pub(super) struct Proof {
    kind: ProofType,
    user: String,
    bytes: Vec<u8>,
    /// The login of a session, which stands in for the fields above.
    earlier: Option<Login>,
}

impl Proof {
    /// The proof in a request, if it has one. A header wins over a session, and both over a
    /// certificate, as SASL does.
    pub(super) fn of(
        headers: &HeaderMap,
        of_cookie: Option<Login>,
        certificate: Option<&[u8]>,
    ) -> Result<Option<Proof>, ApiError> {
        let Some(header) = headers.get(AUTHORIZATION) else {
            let session = of_cookie.map(|login| Proof {
                earlier: Some(login),
                ..Proof::new(ProofType::Salt, "", &[])
            });
            let certificate = certificate.map(|it| Proof::new(ProofType::Certificate, "", it));
            return Ok(session.or(certificate));
        };
        let header = header.to_str().ok();
        let parsed = header
            .filter(|it| it.len() <= HEADER_BYTES_MAX)
            .and_then(Proof::parse);
        let message = "the header Authorization is malformed; send Basic with USER:PASSWORD in base64, or Bearer with a token; Negotiate is not supported";
        parsed
            .map(Some)
            .ok_or_else(|| ApiError::unauthenticated(message))
    }

    fn new(kind: ProofType, user: &str, bytes: &[u8]) -> Proof {
        let user = user.to_owned();
        let bytes = bytes.to_vec();
        Proof {
            kind,
            user,
            bytes,
            earlier: None,
        }
    }

    fn parse(header: &str) -> Option<Proof> {
        let (scheme, rest) = header.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Proof::new(ProofType::Token, "", rest.trim().as_bytes()));
        }
        let decoded = STANDARD.decode(rest.trim()).ok()?;
        if scheme.eq_ignore_ascii_case("kerberos") {
            return Some(Proof::new(ProofType::KerberosPass, "", &decoded));
        }
        let text = String::from_utf8(decoded).ok()?;
        let (user, password) = text.split_once(':')?;
        // In the broker's message, a zero byte ends the user's name.
        let is_sound = user.len() <= USER_BYTES_MAX && !text.contains('\0');
        (is_sound && scheme.eq_ignore_ascii_case("basic"))
            .then(|| Proof::new(ProofType::Password, user, password.as_bytes()))
    }

    /// Asks the broker. `None` if the proof is wrong.
    async fn check(&self, client: &mut AsyncClient) -> Result<Option<Login>, ApiError> {
        let request = CheckLoginRequest {
            proof_type: self.kind as i8,
            user: self.user.as_str().into(),
            proof: self.bytes.as_slice().into(),
        };
        let began = Instant::now();
        let reply = Box::pin(client.call_repeatable(None, &request)).await?;
        let answer = reply.read()?;
        if answer.error_code == ErrorCode::SaslAuthenticationFailed.code() {
            return Ok(None);
        }
        if answer.error_code == ErrorCode::PolicyViolation.code() {
            let message = "the user's tenant is suspended; ask the cluster's operator";
            return Err(ApiError::forbidden(message));
        }
        check_code("login", answer.error_code, None)?;
        let lifetime = u64::try_from(answer.lifetime_ms)
            .ok()
            .map(Duration::from_millis);
        let of_token = lifetime.filter(|_| self.kind == ProofType::Token);
        Ok(Some(Login {
            user: answer.user.into_owned(),
            tenant: answer.tenant.map(String::from),
            salt: answer.salt.into_owned(),
            expires: of_token.and_then(|left| began.checked_add(left)),
            session: None,
            until: began + lifetime.unwrap_or(REMEMBERED_FOR).min(REMEMBERED_FOR),
        }))
    }
}

/// A login that has succeeded. It is in the request's extensions, for calls that last.
#[derive(Clone)]
pub(crate) struct Login {
    /// The whole name, with `ID/` in front for the user of a tenant.
    pub(super) user: String,
    tenant: Option<String>,
    /// What stands for its password, or empty. Each call checks it, so a user who was deleted or
    /// got a new password is refused at once.
    salt: Vec<u8>,
    /// When its token expires.
    expires: Option<Instant>,
    /// How long it is remembered.
    until: Instant,
    /// Its session, if it came with a cookie. A call that lasts ends with that.
    pub(super) session: Option<Weak<()>>,
}

impl Login {
    #[cfg(test)]
    pub(super) fn of_user(user: &str) -> Login {
        Login {
            user: user.to_owned(),
            tenant: None,
            salt: Vec::new(),
            expires: None,
            until: Instant::now(),
            session: None,
        }
    }

    pub(super) fn has_logged_out(&self) -> bool {
        let session = self.session.as_ref();
        session.is_some_and(|it| it.strong_count() == 0)
    }

    /// Its user, within the user's tenant.
    pub(crate) fn principal(&self) -> Principal {
        let named = split(&self.user).filter(|_| self.tenant.is_some());
        Principal::user(named.map_or(&self.user, |(_, own)| own)).within(self.tenant.as_deref())
    }
}

/// Recent logins.
pub(super) struct Logins {
    /// Proofs are remembered only as their signatures with this key.
    key: [u8; 32],
    known: Mutex<HashMap<Vec<u8>, Login>>,
    clients: AsyncClients,
    claims: Turns,
    checks: Turns,
    rechecks: Turns,
}

impl Logins {
    pub(super) fn new(entry: Arc<dyn Entry>) -> Logins {
        Logins {
            key: streambus_auth::random_bytes(),
            known: Mutex::default(),
            clients: AsyncClients::new(entry),
            claims: Turns::new(shares::CLAIMS),
            checks: Turns::new(shares::LOGINS),
            rechecks: Turns::new(shares::RECHECKS),
        }
    }

    /// The user that a stranger at this address proves to be.
    pub(super) async fn check(
        self: &Arc<Self>,
        (address, port): (IpAddr, u16),
        proof: Proof,
    ) -> Result<Login, ApiError> {
        if let Some(login) = proof.earlier {
            let ended = || ApiError::unauthenticated("the session has ended; log in again");
            let holds = self.holds(&login, address).await?;
            return holds.then_some(login).ok_or_else(ended);
        }
        let who = format!("{address} {} {}\0", proof.kind as i8, proof.user);
        let signature = Hash::Sha256.sign(&self.key, &[who.as_bytes(), &proof.bytes].concat());
        if let Some(login) = self.remembered(&signature, address).await? {
            return Ok(login);
        }
        let claimed = match split(&proof.user) {
            _ if proof.kind != ProofType::Password => &STANDARD.encode(&signature),
            Some((tenant, _)) => tenant,
            None => &proof.user,
        };
        let claim = wait_for(&self.claims, &format!("{address} {claimed}"), "logins").await?;
        // A call that was ahead may have had the same proof.
        if let Some(login) = self.remembered(&signature, address).await? {
            return Ok(login);
        }
        let check = wait_for(&self.checks, &address.to_string(), "logins").await?;
        let logins = Arc::clone(self);
        // A task of its own, so that a caller who leaves does not skip the delay after a failure.
        let checking = tokio::spawn(async move {
            let _turns = (claim, check);
            let message = "the login failed; check the user and password, the token or the ticket; the node's log has the reason";
            let login = logins.ask(&proof, address, port).await?;
            let login = login.ok_or_else(|| ApiError::unauthenticated(message))?;
            if proof.kind == ProofType::KerberosPass {
                return Ok(login);
            }
            let mut known = lock(&logins.known);
            if known.len() >= REMEMBERED_MAX {
                known.clear();
            }
            known.insert(signature, login.clone());
            Ok(login)
        });
        checking.await.map_err(WorkLost::from)?
    }

    async fn remembered(
        &self,
        signature: &[u8],
        address: IpAddr,
    ) -> Result<Option<Login>, ApiError> {
        let known = lock(&self.known).get(signature).cloned();
        match known.filter(|known| Instant::now() < known.until) {
            Some(login) if self.holds(&login, address).await? => Ok(Some(login)),
            _ => Ok(None),
        }
    }

    /// Whether the token of a login is still valid, or its user still has that password.
    pub(super) async fn holds(&self, login: &Login, address: IpAddr) -> Result<bool, ApiError> {
        if login.has_logged_out() {
            return Ok(false);
        }
        if login.salt.is_empty() {
            return Ok(login.expires.is_none_or(|end| Instant::now() < end));
        }
        let _turn = wait_for(&self.rechecks, &owner_of(&login.principal()), "logins").await?;
        let again = Proof::new(ProofType::Salt, &login.user, &login.salt);
        Ok(self.ask(&again, address, 0).await?.is_some())
    }

    /// Asks as a stranger: a tenant's connection may not check logins, and its quotas would apply.
    async fn ask(
        &self,
        proof: &Proof,
        address: IpAddr,
        port: u16,
    ) -> Result<Option<Login>, ApiError> {
        let principal = Principal::anonymous();
        let stranger = Caller {
            principal,
            address,
            port,
        };
        let mut client = self.clients.take(&stranger).await?;
        let checked = proof.check(&mut client).await;
        self.clients.give_back(&stranger, client, checked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_a_password_or_a_token() {
        let basic = |text: &str| format!("basic {}", STANDARD.encode(text));
        let password = |user, password| Some((ProofType::Password, user, password));
        for (header, expected) in [
            (basic("a:b"), password("a", "b")),
            (basic("ü:with:colons"), password("ü", "with:colons")),
            (basic("a:"), password("a", "")),
            (basic("no colon"), None),
            (basic("a\0admin:b"), None),
            (
                "Kerberos YWI=".to_owned(),
                Some((ProofType::KerberosPass, "", "ab")),
            ),
            ("Basic !".to_owned(), None),
            ("Basic".to_owned(), None),
            (basic("a:b").replace("basic", "Digest"), None),
            (
                "BEARER  x.y.z".to_owned(),
                Some((ProofType::Token, "", "x.y.z")),
            ),
        ] {
            let proof = Proof::parse(&header);
            let parts = proof.as_ref();
            let parts = parts.map(|it| (it.kind, &*it.user, str::from_utf8(&it.bytes).unwrap()));
            assert_eq!(parts, expected, "{header}");
        }
    }
}
