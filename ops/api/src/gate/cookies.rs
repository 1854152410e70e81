//! The sessions of browsers. A cookie holds a random token, and this node remembers its login.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::http::header::{COOKIE, HOST};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use streambus_auth::scram::Hash;
use streambus_runtime::lock;

use super::Login;

/// The longest life of a session.
pub(crate) const SESSION_LIFE: Duration = Duration::from_hours(12);
/// A session without a call ends after this time.
const IDLE_MAX: Duration = Duration::from_hours(1);
/// The most sessions of a node, and of one user. A further one ends the least recently used.
const SESSIONS_MAX: usize = 4_096;
const OF_A_USER_MAX: usize = 32;

struct Kept {
    login: Login,
    began: Instant,
    used: Instant,
    /// Each copy of the login points to this, and so learns when the session is gone.
    _alive: Arc<()>,
}

impl Kept {
    fn lives(&self, now: Instant) -> bool {
        now - self.began < SESSION_LIFE && now - self.used < IDLE_MAX
    }
}

/// The sessions of this node.
pub(crate) struct Cookies {
    /// Tokens are kept only as their signatures with this key, so no look-up compares a secret.
    key: [u8; 32],
    kept: Mutex<HashMap<Vec<u8>, Kept>>,
}

/// Browsers send the cookies of a host to all its ports, and several nodes may share a host.
fn name(headers: &HeaderMap) -> String {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let port = host.and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
    format!("streambus_session_{}", port.unwrap_or(0))
}

/// The value of the header `Set-Cookie`. An empty token removes the cookie.
pub(crate) fn set_cookie(headers: &HeaderMap, token: &str, has_tls: bool) -> String {
    // A proxy may have ended the TLS.
    let origin = headers.get("origin");
    let is_secure = has_tls || origin.is_some_and(|it| it.as_bytes().starts_with(b"https:"));
    format!(
        "{}={token}; Path=/; HttpOnly; SameSite=Strict{}{}",
        name(headers),
        if is_secure { "; Secure" } else { "" },
        if token.is_empty() { "; Max-Age=0" } else { "" },
    )
}

impl Cookies {
    pub(super) fn new() -> Cookies {
        Cookies {
            key: streambus_auth::random_bytes(),
            kept: Mutex::default(),
        }
    }

    fn signature(&self, headers: &HeaderMap) -> Option<Vec<u8>> {
        let name = name(headers);
        let lines = headers.get_all(COOKIE).iter();
        let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let token = pairs.find_map(|pair| {
            let value = pair.trim_ascii().strip_prefix(name.as_bytes())?;
            value.strip_prefix(b"=")
        })?;
        Some(Hash::Sha256.sign(&self.key, token))
    }

    /// Begins a session, and returns its token.
    pub(crate) fn begin(&self, mut login: Login, now: Instant) -> String {
        let token = URL_SAFE_NO_PAD.encode(streambus_auth::random_bytes::<32>());
        let mut kept = lock(&self.kept);
        kept.retain(|_, one| one.lives(now));
        let is_own = |one: &Kept| one.login.user == login.user;
        let has_many = kept.values().filter(|one| is_own(one)).count() >= OF_A_USER_MAX;
        let is_full = kept.len() >= SESSIONS_MAX;
        let dispensable = kept
            .iter()
            .filter(|(_, one)| if has_many { is_own(one) } else { is_full });
        let stalest = dispensable.min_by_key(|(_, one)| one.used);
        if let Some(signature) = stalest.map(|(signature, _)| signature.clone()) {
            kept.remove(&signature);
        }
        let alive = Arc::new(());
        login.session = Some(Arc::downgrade(&alive));
        let session = Kept {
            login,
            began: now,
            used: now,
            _alive: alive,
        };
        let signature = Hash::Sha256.sign(&self.key, token.as_bytes());
        kept.insert(signature, session);
        token
    }

    /// The login of a request's session. The caller checks that it still holds.
    pub(crate) fn find(&self, headers: &HeaderMap, now: Instant) -> Option<Login> {
        let signature = self.signature(headers)?;
        let mut kept = lock(&self.kept);
        let one = kept.get_mut(&signature).filter(|one| one.lives(now))?;
        one.used = now;
        Some(one.login.clone())
    }

    /// Ends the session of a request, if it has one.
    pub(crate) fn end(&self, headers: &HeaderMap) {
        if let Some(signature) = self.signature(headers) {
            lock(&self.kept).remove(&signature);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(port: u16, token: &str) -> HeaderMap {
        let cookie = format!("a=b; streambus_session_1={token}; c");
        let pairs = [(HOST, format!("host:{port}")), (COOKIE, cookie)];
        let pairs = pairs.map(|(name, value)| (name, value.parse().unwrap()));
        pairs.into_iter().collect()
    }

    #[test]
    fn a_session_ends_when_idle_or_old() {
        let cookies = Cookies::new();
        let began = Instant::now();
        let [busy, idle] = [(); 2].map(|()| cookies.begin(Login::of_user("a"), began));
        let lives = |port, token: &str, minutes| {
            let now = began + Duration::from_mins(minutes);
            cookies.find(&request(port, token), now).is_some()
        };
        assert!(!lives(2, &busy, 0) && !lives(1, "guess", 0) && !lives(1, &idle, 60));
        let last = (0..1_000).step_by(10).find(|at| !lives(1, &busy, *at));
        assert_eq!(last, Some(12 * 60));
    }

    #[test]
    fn a_call_that_lasts_learns_of_a_logout() {
        let cookies = Cookies::new();
        let now = Instant::now();
        let headers = request(1, &cookies.begin(Login::of_user("a"), now));
        let login = cookies.find(&headers, now).unwrap();
        assert!(!login.has_logged_out());
        cookies.end(&headers);
        assert!(login.has_logged_out());
    }

    #[test]
    fn many_sessions_of_a_user_end_only_that_users() {
        let cookies = Cookies::new();
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let other = cookies.begin(Login::of_user("b"), began);
        let own = (1..100).map(|ms| cookies.begin(Login::of_user("a"), at(ms)));
        let tokens: Vec<String> = own.chain([other]).collect();
        let lives = |token: &String| cookies.find(&request(1, token), at(100)).is_some();
        let living: Vec<bool> = tokens.iter().map(lives).collect();
        assert_eq!(living, [vec![false; 67], vec![true; 33]].concat());
    }
}
