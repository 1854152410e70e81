//! TLS and logins: what a client needs for a secured listener.

pub(crate) mod kerberos;

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

#[cfg(unix)]
use kerberos::tickets::Tickets;
pub use kerberos::{Kerberos, KerberosCredentials};
use streambus_auth::SaslMechanism;
pub use streambus_auth::scram::Hash;
pub use streambus_auth::{Mechanism, rustls};

use crate::driver::Pending;

/// How a client secures its connections. The default uses neither TLS nor a login.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Security {
    /// The settings of TLS.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    /// The login.
    pub login: Option<Login>,
}

impl Security {
    /// Uses TLS, with PEM files. Without `ca_file`, the authorities of the system count. `identity`
    /// has the client's own certificate and key.
    ///
    /// # Errors
    /// The file and what is wrong with it.
    pub fn with_tls(
        mut self,
        ca_file: Option<&Path>,
        identity: Option<(&Path, &Path)>,
    ) -> Result<Security, String> {
        let config = streambus_auth::tls::client_from_files(ca_file, identity);
        self.tls = Some(config.map_err(|error| error.to_string())?);
        Ok(self)
    }

    /// Logs in on each connection.
    #[must_use]
    pub fn with_login(mut self, login: Login) -> Security {
        self.login = Some(login);
        self
    }
}

/// The credentials for SASL. Clones share them.
#[derive(Clone)]
pub struct Login(pub(crate) Arc<Secret>);

pub(crate) enum Secret {
    Plain {
        user: String,
        password: String,
    },
    Scram(ScramSecret),
    #[cfg(unix)]
    Kerberos(Arc<Tickets>),
    /// This system has no GSSAPI, so each login fails.
    #[cfg(not(unix))]
    Kerberos(#[expect(dead_code, reason = "only Unix reads the settings")] Kerberos),
    Token(Box<dyn Fn() -> Pending<'static, Result<BearerToken, TokenFailure>> + Send + Sync>),
}

/// Why a callback has no token. Its text reaches errors and logs, so it must have no secret.
pub type TokenFailure = Box<dyn std::error::Error + Send + Sync>;

/// A token for OAUTHBEARER.
#[derive(Clone)]
pub struct BearerToken {
    token: String,
    extensions: Vec<(String, String)>,
}

impl BearerToken {
    /// The token, without the word `Bearer`.
    pub fn new(token: impl Into<String>) -> BearerToken {
        BearerToken {
            token: token.into(),
            extensions: Vec::new(),
        }
    }

    /// Adds a SASL extension (KIP-342), such as `logicalCluster`.
    #[must_use]
    pub fn with_extension(
        mut self,
        name: impl Into<String>,
        value: impl Into<String>,
    ) -> BearerToken {
        self.extensions.push((name.into(), value.into()));
        self
    }

    /// The first message of the login (RFC 7628), or why there is none.
    pub(crate) fn message(&self) -> Result<Vec<u8>, String> {
        // This byte separates the fields.
        if self.token.contains('\x01') {
            return Err("the token has a control character".to_owned());
        }
        let mut fields = vec!["n,,".to_owned(), format!("auth=Bearer {}", self.token)];
        for (name, value) in &self.extensions {
            if name.is_empty() || name == "auth" || !name.bytes().all(|it| it.is_ascii_alphabetic())
            {
                return Err(format!(
                    "extension {name:?} is refused: use letters only, and not `auth`"
                ));
            }
            if value.is_empty()
                || !value
                    .bytes()
                    .all(|it| it.is_ascii_graphic() || b" \t\r\n".contains(&it))
            {
                return Err(format!(
                    "the value of extension {name} is refused: use printable ASCII"
                ));
            }
            fields.push(format!("{name}={value}"));
        }
        Ok((fields.join("\x01") + "\x01\x01").into())
    }
}

/// Shows no secret.
impl fmt::Debug for BearerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BearerToken").finish_non_exhaustive()
    }
}

pub(crate) struct ScramSecret {
    pub(crate) hash: Hash,
    pub(crate) user: String,
    password: String,
    /// The last salt and iterations, and the salted password. So only the first connection hashes.
    salted: Mutex<(Vec<u8>, u32, Vec<u8>)>,
}

impl ScramSecret {
    pub(crate) fn salted(&self, salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut known = self.salted.lock().unwrap_or_else(PoisonError::into_inner);
        if (&*known.0, known.1) != (salt, iterations) {
            let salted = self.hash.salted(self.password.as_bytes(), salt, iterations);
            *known = (salt.to_vec(), iterations, salted);
        }
        known.2.clone()
    }
}

impl Login {
    /// PLAIN sends the password itself. Use it only with TLS.
    pub fn plain(user: &str, password: &str) -> Login {
        let user = user.to_owned();
        let password = password.to_owned();
        Login(Arc::new(Secret::Plain { user, password }))
    }

    /// SCRAM proves the password without sending it.
    pub fn scram(hash: Hash, user: &str, password: &str) -> Login {
        Login(Arc::new(Secret::Scram(ScramSecret {
            hash,
            user: user.to_owned(),
            password: password.to_owned(),
            salted: Mutex::default(),
        })))
    }

    /// OAUTHBEARER. `token` is called for each login, also when a session is renewed. If it fails,
    /// the connection fails like one that was cut, and the next one calls it again.
    pub fn token(token: impl Fn() -> Result<String, String> + Send + Sync + 'static) -> Login {
        Login::async_token(move || {
            std::future::ready(token().map(BearerToken::new).map_err(Into::into))
        })
    }

    /// As [`Login::token`], with a future that has eight seconds, and with SASL extensions.
    pub fn async_token<F>(token: impl Fn() -> F + Send + Sync + 'static) -> Login
    where
        F: Future<Output = Result<BearerToken, TokenFailure>> + Send + 'static,
    {
        Login(Arc::new(Secret::Token(Box::new(move || Box::pin(token())))))
    }

    /// GSSAPI. The first connection loads the system's library, `libgssapi_krb5.so.2`. Without
    /// Unix, each connection is refused.
    pub fn kerberos(settings: Kerberos) -> Login {
        #[cfg(unix)]
        let settings = Arc::new(Tickets::new(settings));
        Login(Arc::new(Secret::Kerberos(settings)))
    }

    /// What a node's HTTP ports take after `Authorization: Kerberos`, in base64, for one call.
    /// `None` if this is no login with Kerberos. It blocks while it waits for a KDC.
    ///
    /// # Errors
    /// Why there is no ticket for this host, with the remedy.
    #[cfg(unix)]
    pub fn kerberos_pass(&self, host: &str) -> std::io::Result<Option<Vec<u8>>> {
        use std::io;

        use kerberos::tickets::TicketError::{Refused, Unavailable};
        let Secret::Kerberos(tickets) = &*self.0 else {
            return Ok(None);
        };
        let pass = tickets.ask(host, streambus_gssapi::Initiator::pass);
        pass.map(Some).map_err(|(Refused(why) | Unavailable(why))| {
            io::Error::new(io::ErrorKind::PermissionDenied, why)
        })
    }

    /// The name of its mechanism in SASL.
    pub fn mechanism_name(&self) -> &'static str {
        match &*self.0 {
            Secret::Kerberos(_) => SaslMechanism::Gssapi.name(),
            _ => self.mechanism().name(),
        }
    }

    /// Its mechanism. [`Mechanism`] has no GSSAPI, so a ticket counts as a token here.
    /// [`Login::mechanism_name`] tells them apart.
    pub fn mechanism(&self) -> Mechanism {
        match &*self.0 {
            Secret::Plain { .. } => Mechanism::Plain,
            Secret::Scram(secret) => Mechanism::Scram(secret.hash),
            Secret::Token(_) | Secret::Kerberos(_) => Mechanism::OAuthBearer,
        }
    }
}

/// Names the mechanism and the user, never the secret.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mechanism = self.mechanism_name();
        match &*self.0 {
            Secret::Plain { user, .. } | Secret::Scram(ScramSecret { user, .. }) => {
                write!(f, "login of {user:?} with {mechanism}")
            }
            Secret::Token(_) | Secret::Kerberos(_) => write!(f, "login with {mechanism}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_token_or_extension_adds_a_field() {
        let message = |token, name, value| {
            BearerToken::new(token)
                .with_extension(name, value)
                .message()
        };
        assert_eq!(
            message("t", "pool", "a b").unwrap(),
            b"n,,\x01auth=Bearer t\x01pool=a b\x01\x01"
        );
        for (token, name, value) in [
            ("t\x01", "a", "b"),
            ("t", "auth", "b"),
            ("t", "a=", "b"),
            ("t", "a", "b\x01c=d"),
        ] {
            assert!(message(token, name, value).is_err(), "{name}");
        }
    }
}
