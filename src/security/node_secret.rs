//! The secret that all nodes share, for clusters without certificates.
//!
//! Each node derives the same authority from the secret, and signs its own certificate with it. So
//! nodes use mutual TLS, and a relay between two nodes gains nothing.
//!
//! A caller first names its secrets by their ids. A node shows its certificate only after a known
//! id, because whoever has the certificate can test guesses of the secret.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ED25519};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ClientConfig, Connection, ServerConfig, ServerConnection};
use streambus_auth::files;
use streambus_auth::scram::Hash;
use streambus_auth::tls::{self, Authorities, Ciphers};
use streambus_settings::Config;

use crate::error::SecurityError;
use crate::watched::{Content, NamedFile, Watched};

const SECRET_BYTES_MIN: usize = 16;
/// Slows down guesses, because the secret may be a password. It costs a start about 50 ms.
const ITERATIONS: u32 = 65_536;
const SALT: &[u8] = b"StreamBus cluster secret";
/// How long a replaced secret still counts. Kubernetes updates mounted files within two minutes.
const PREVIOUS_COUNTS_FOR: Duration = Duration::from_mins(10);
/// The host that all certificates name.
const HOST: &str = "node.streambus.invalid";
/// What precedes the 32 bytes of an Ed25519 key in PKCS#8 (RFC 8410).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Names a secret without revealing it.
pub type SecretId = [u8; 16];

/// What a node derives from one secret.
pub struct SecretKey {
    /// The id of the secret.
    pub id: SecretId,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl SecretKey {
    fn derive(secret: &str, ciphers: &Ciphers) -> Result<SecretKey, Box<dyn std::error::Error>> {
        let stretched = Hash::Sha512.salted(secret.as_bytes(), SALT, ITERATIONS);
        let (seed, rest) = stretched.split_at(32);
        let private = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, seed].concat());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&private, &PKCS_ED25519)?;
        // The default dates span millennia, so no clock matters.
        let named = |name: &str, hosts: &[String]| {
            let mut params = CertificateParams::new(hosts)?;
            params.distinguished_name = rcgen::DistinguishedName::new();
            params.distinguished_name.push(DnType::CommonName, name);
            Ok::<_, rcgen::Error>(params)
        };
        let mut authority = named("StreamBus cluster secret", &[])?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let trusted = Authorities::of(vec![authority.self_signed(&key)?.into()]);
        let issuer = Issuer::new(authority, &key);
        let own = named("StreamBus node", &[HOST.to_owned()])?.signed_by(&key, &issuer)?;
        let identity = ciphers.identity(vec![own.into()], private.into())?;
        Ok(SecretKey {
            id: *rest.first_chunk().expect("SHA-512 has 64 bytes"),
            client: Arc::new(ciphers.client(trusted.clone(), Some(Arc::clone(&identity)))),
            server: Arc::new(ciphers.server(identity, Some((trusted, true)))),
        })
    }

    /// Whether this is the id of the secret. The comparison takes constant time.
    pub fn has_id(&self, id: &[u8]) -> bool {
        verify_slices_are_equal(&self.id, id).is_ok()
    }

    /// Begins a connection that another node has opened.
    ///
    /// # Errors
    /// Only if the library refuses its own settings.
    pub fn accept(&self) -> io::Result<Connection> {
        let connection = ServerConnection::new(Arc::clone(&self.server));
        Ok(connection.map_err(io::Error::other)?.into())
    }

    /// Begins a connection to another node.
    ///
    /// # Errors
    /// Only if the library refuses its own settings.
    pub fn connect(&self) -> io::Result<Connection> {
        Ok(tls::connection_to(Arc::clone(&self.client), HOST)?.into())
    }
}

/// The content of `cluster.secret_file`.
pub struct NodeSecret {
    current: Watched<SecretKey>,
    /// The key before the last change of the file, and the time of that change.
    previous: ArcSwapOption<(Arc<SecretKey>, Instant)>,
}

impl std::fmt::Debug for NodeSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.current.fmt(f)
    }
}

impl NodeSecret {
    pub(crate) fn load(config: &Config) -> Result<Option<NodeSecret>, SecurityError> {
        let Some(path) = &config.cluster.secret_file else {
            return Ok(None);
        };
        let file = NamedFile {
            setting: "cluster.secret_file".to_owned(),
            path: path.into(),
        };
        // Whoever guesses the first admin's password may do everything anyway.
        let may_be_short = config.security.admin_password_file.as_ref() == Some(path);
        let parse = move |bytes: &[u8]| {
            let secret = files::secret(bytes).map_err(|reason| reason.to_string())?;
            if secret.len() < SECRET_BYTES_MIN && !may_be_short {
                return Err(format!(
                    "has fewer than {SECRET_BYTES_MIN} bytes; write a secret with `openssl rand -hex 32`"
                ));
            }
            // `security.tls_cipher_suites` may allow only suites that need an RSA key.
            let key = SecretKey::derive(&secret, &Ciphers::default());
            key.map_err(|error| format!("gives no key: {error}"))
        };
        let make = move |contents: &[Content<'_>]| contents[0].parse(parse);
        Ok(Some(NodeSecret {
            current: Watched::load(vec![file], make)?,
            previous: ArcSwapOption::empty(),
        }))
    }

    /// The present key and the one before it. Without an earlier one, both are the present key.
    pub fn keys(&self) -> [Arc<SecretKey>; 2] {
        let current = self.current.get();
        let previous = self.previous.load_full();
        let previous = Arc::clone(previous.as_ref().map_or(&current, |it| &it.0));
        [current, previous]
    }

    /// See [`Watched::reload`].
    pub(crate) fn reload(&self, now: Instant) -> bool {
        let before = self.current.get();
        let is_sound = self.current.reload();
        let is_over = |it: Arc<(_, Instant)>| now.duration_since(it.1) >= PREVIOUS_COUNTS_FOR;
        if before.id != self.current.get().id {
            self.previous.store(Some(Arc::new((before, now))));
        } else if self.previous.load_full().is_some_and(is_over) {
            self.previous.store(None);
        }
        is_sound
    }
}
