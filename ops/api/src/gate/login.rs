//! Finds the user of a password, a token or a certificate. The broker checks them. A login is
//! remembered for a short time, so that not every call costs a hash and a line of the audit log.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use streambus_auth::scram::Hash;
use streambus_client::blocking::Client;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::{Caller, ProofType};
use streambus_proto::messages::CheckLoginRequest;
use streambus_proto::principal::Principal;
use streambus_proto::tenant::split;
use streambus_settings::security::USER_BYTES_MAX;

use crate::ApiError;
use crate::backend::{Backend, ask, lock};
use crate::error::check_code;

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
        let message = "the header Authorization is malformed; send Basic with USER:PASSWORD in base64, or Bearer with a token";
        parsed
            .map(Some)
            .ok_or_else(|| ApiError::unauthenticated(message))
    }

    fn new(kind: ProofType, user: &str, bytes: &[u8]) -> Proof {
        let (user, bytes) = (user.to_owned(), bytes.to_vec());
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
        let text = String::from_utf8(STANDARD.decode(rest.trim()).ok()?).ok()?;
        let (user, password) = text.split_once(':')?;
        // In the broker's message, a zero byte ends the user's name.
        let is_sound = user.len() <= USER_BYTES_MAX && !text.contains('\0');
        (is_sound && scheme.eq_ignore_ascii_case("basic"))
            .then(|| Proof::new(ProofType::Password, user, password.as_bytes()))
    }

    /// Asks the broker. `None` if the proof is wrong.
    fn check(&self, client: &mut Client) -> Result<Option<Login>, ApiError> {
        let request = CheckLoginRequest {
            proof_type: self.kind as i8,
            user: self.user.as_str().into(),
            proof: self.bytes.as_slice().into(),
        };
        let (began, reply) = (Instant::now(), ask(client, &request)?);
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
    /// The salt of a stored password, or empty. Each call checks it, so a user who was deleted or
    /// got a new password is refused at once.
    salt: Vec<u8>,
    /// When its token expires.
    expires: Option<Instant>,
    /// How long it is remembered.
    until: Instant,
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
        }
    }

    /// Its user, within the user's tenant.
    pub(crate) fn principal(&self) -> Principal {
        let named = split(&self.user).filter(|_| self.tenant.is_some());
        Principal::user(named.map_or(&self.user, |(_, own)| own)).within(self.tenant.as_deref())
    }

    /// Whether its token is still valid, or its user still has that password.
    pub(crate) fn holds(&self, client: &mut Client) -> Result<bool, ApiError> {
        if self.salt.is_empty() {
            return Ok(self.expires.is_none_or(|end| Instant::now() < end));
        }
        let again = Proof::new(ProofType::Salt, &self.user, &self.salt);
        Ok(again.check(client)?.is_some())
    }
}

/// Recent logins.
pub(super) struct Logins {
    /// Proofs are remembered only as their signatures with this key.
    key: [u8; 32],
    known: Mutex<HashMap<Vec<u8>, Login>>,
}

impl Logins {
    pub(super) fn new() -> Logins {
        Logins {
            key: streambus_auth::random_bytes(),
            known: Mutex::default(),
        }
    }

    /// The user that a stranger proves to be.
    pub(super) async fn check(
        &self,
        backend: &Arc<Backend>,
        stranger: &Caller,
        proof: Proof,
    ) -> Result<Login, ApiError> {
        if let Some(login) = proof.earlier {
            let again = move |client: &mut Client| Ok(login.holds(client)?.then_some(login));
            let ended = || ApiError::unauthenticated("the session has ended; log in again");
            return backend
                .run(stranger.clone(), again)
                .await?
                .ok_or_else(ended);
        }
        let who = format!("{} {} {}\0", stranger.address, proof.kind as i8, proof.user);
        let signature = Hash::Sha256.sign(&self.key, &[who.as_bytes(), &proof.bytes].concat());
        let known = lock(&self.known).get(&signature).cloned();
        let known = known.filter(|known| Instant::now() < known.until);
        if let Some(known) = known.as_ref().filter(|known| known.salt.is_empty()) {
            return Ok(known.clone());
        }
        let checked = backend.run(stranger.clone(), move |client| match known {
            Some(known) if known.holds(client)? => Ok(Some(known)),
            _ => proof.check(client),
        });
        let message = "the login failed; check the user and password or the token; the node's log has the reason";
        let login = checked
            .await?
            .ok_or_else(|| ApiError::unauthenticated(message))?;
        let mut known = lock(&self.known);
        if known.len() >= REMEMBERED_MAX {
            known.clear();
        }
        known.insert(signature, login.clone());
        Ok(login)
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
