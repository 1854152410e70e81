//! TLS and logins: what a client needs for a secured listener.

pub(crate) mod kerberos;

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use kerberos::Tickets;
pub use kerberos::{Kerberos, KerberosCredentials};
use streambus_auth::SaslMechanism;
pub use streambus_auth::scram::Hash;
pub use streambus_auth::{Mechanism, rustls};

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
    Plain { user: String, password: String },
    Scram(ScramSecret),
    Kerberos(Arc<Tickets>),
    Token(Box<dyn Fn() -> Result<String, String> + Send + Sync>),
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
        let (user, password) = (user.to_owned(), password.to_owned());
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

    /// OAUTHBEARER. `token` is called for each login, also when a session is renewed.
    pub fn token(token: impl Fn() -> Result<String, String> + Send + Sync + 'static) -> Login {
        Login(Arc::new(Secret::Token(Box::new(token))))
    }

    /// GSSAPI. The first connection loads the system's library, `libgssapi_krb5.so.2`.
    pub fn kerberos(settings: Kerberos) -> Login {
        Login(Arc::new(Secret::Kerberos(Arc::new(Tickets::new(settings)))))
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
