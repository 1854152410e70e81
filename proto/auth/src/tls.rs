//! The settings of TLS, from PEM.

use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection,
    SupportedCipherSuite, SupportedProtocolVersion, version,
};

use crate::certificate::in_order;
use crate::files::{self, FileError};
use crate::sealing;
pub use crate::tls_error::{CipherError, ClientTlsError, KeyError, PemError};
pub use crate::verifier::Authorities;
use crate::verifier::{ClientVerifier, ServerVerifier};

/// Gives each marker of a PEM text a line of its own. People join files that lack a last newline or
/// begin with a byte order mark, and paste them indented or on one line.
fn tidied(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem);
    let mut tidy = String::new();
    let lines: Vec<&str> = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .collect();
    for part in lines.join("\n").split("-----") {
        let part = part.trim_start_matches('-');
        if part.starts_with("BEGIN ") || part.starts_with("END ") {
            tidy.extend(["-----", part, "-----\n"]);
        } else {
            tidy.extend(part.split_whitespace().flat_map(|word| [word, "\n"]));
        }
    }
    tidy.into_bytes()
}

/// The certificates in a PEM text, at least one.
///
/// # Errors
/// What is wrong, to follow the name of the file.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&tidied(pem)).collect();
    match all {
        Ok(all) if all.is_empty() => Err(PemError::NoCertificate),
        Ok(all) => Ok(all),
        Err(_) => Err(PemError::Damaged),
    }
}

/// The first private key in a PEM text.
///
/// # Errors
/// What is wrong, to follow the name of the file. It never shows the key.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    if pem.windows(9).any(|word| word == b"ENCRYPTED") {
        return Err(PemError::Encrypted);
    }
    PrivateKeyDer::from_pem_slice(&tidied(pem)).map_err(|_| PemError::NoKey)
}

/// The authorities in a PEM text.
///
/// # Errors
/// What is wrong, to follow the name of the file.
pub fn authorities(pem: &[u8]) -> Result<Authorities, PemError> {
    let trusted = Some(Authorities::of(certificates(pem)?)).filter(|all| !all.is_empty());
    trusted.ok_or(PemError::NoAuthority)
}

/// The authorities that this machine trusts.
pub fn system_certificates() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// The versions and cipher suites that may be used.
#[derive(Debug, Clone)]
pub struct Ciphers {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

/// The name of a suite at IANA and in Java.
fn suite_name(suite: &SupportedCipherSuite) -> String {
    let name = suite.suite().as_str().unwrap_or_default();
    name.replacen("TLS13_", "TLS_", 1)
}

impl Default for Ciphers {
    /// All, with AES-128 first, because it is the fastest.
    fn default() -> Ciphers {
        let mut provider = aws_lc_rs::default_provider();
        let suites = &mut provider.cipher_suites;
        suites.sort_by_key(|suite| !suite_name(suite).contains("AES_128"));
        for suite in suites {
            *suite = sealing::direct(*suite);
        }
        Ciphers {
            provider: Arc::new(provider),
            versions: vec![&version::TLS13, &version::TLS12],
        }
    }
}

impl Ciphers {
    /// Those with these names, such as `TLSv1.3` and `TLS_AES_256_GCM_SHA384`. No suites means all.
    ///
    /// # Errors
    /// If a suite is unknown, or none fits a version.
    pub fn named(versions: &[String], suites: &[String]) -> Result<Ciphers, CipherError> {
        let mut provider = CryptoProvider::clone(&Ciphers::default().provider);
        let all = &provider.cipher_suites;
        let find = |name: &String| {
            let found = all.iter().find(|suite| suite_name(suite) == *name);
            found.copied().ok_or_else(|| {
                let known: Vec<String> = all.iter().map(suite_name).collect();
                CipherError::Unknown {
                    name: name.clone(),
                    known,
                }
            })
        };
        if !suites.is_empty() {
            provider.cipher_suites = suites.iter().map(find).collect::<Result<_, _>>()?;
        }
        let known = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];
        let usable = known.into_iter().filter(|(name, version)| {
            let mut suites = provider.cipher_suites.iter();
            versions.iter().any(|one| one == name)
                && suites.any(|suite| suite.version() == *version)
        });
        let usable: Vec<_> = usable.map(|(_, version)| version).collect();
        if usable.is_empty() {
            return Err(CipherError::NoneFits(versions.to_vec()));
        }
        Ok(Ciphers {
            provider: Arc::new(provider),
            versions: usable,
        })
    }

    /// The algorithms behind them.
    pub fn provider(&self) -> Arc<CryptoProvider> {
        Arc::clone(&self.provider)
    }

    /// A certificate with its key. The chain may be in any order.
    ///
    /// # Errors
    /// If the key is that of no certificate, or cannot be used.
    pub fn identity(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Arc<CertifiedKey>, KeyError> {
        let key = self
            .provider
            .key_provider
            .load_private_key(key)
            .map_err(KeyError::Unsupported)?;
        let ordered = key
            .public_key()
            .and_then(|public| in_order(chain.clone(), &public));
        let is_found = ordered.is_some();
        let identity = CertifiedKey::new(ordered.unwrap_or(chain), key);
        // The library reads some certificates that our stricter parser does not.
        if !is_found && identity.keys_match().is_err() {
            return Err(KeyError::Mismatch);
        }
        Ok(Arc::new(identity))
    }

    /// The settings of a server. `clients` has the authorities of their certificates, and whether
    /// they must show one.
    pub fn server(
        &self,
        identity: Arc<CertifiedKey>,
        clients: Option<(Authorities, bool)>,
    ) -> ServerConfig {
        let verifier: Arc<dyn ClientCertVerifier> = match clients {
            None => WebPkiClientVerifier::no_client_auth(),
            Some((trusted, is_required)) => {
                Arc::new(ClientVerifier::new(trusted, is_required, self.provider()))
            }
        };
        let mut config = ServerConfig::builder_with_provider(self.provider())
            .with_protocol_versions(&self.versions)
            .expect("each version has a suite")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        config.ignore_client_order = true;
        // A resumed session would skip the check of a certificate that has expired since.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config
    }

    /// Tries a server's certificate and key with a client that trusts them under any name.
    ///
    /// # Errors
    /// Why no client could connect.
    pub fn try_serving(&self, identity: Arc<CertifiedKey>) -> Result<(), rustls::Error> {
        let client = self.client_with(Authorities::of(identity.cert.clone()), false, None);
        try_handshake(
            client.into(),
            self.server(identity, None).into(),
            "localhost",
        )
    }

    /// The settings of a client that trusts these authorities.
    pub fn client(
        &self,
        trusted: Authorities,
        identity: Option<Arc<CertifiedKey>>,
    ) -> ClientConfig {
        self.client_with(trusted, true, identity)
    }

    fn client_with(
        &self,
        trusted: Authorities,
        checks_name: bool,
        identity: Option<Arc<CertifiedKey>>,
    ) -> ClientConfig {
        let algorithms = self.provider.signature_verification_algorithms;
        let verifier = ServerVerifier {
            trusted,
            algorithms,
            checks_name,
        };
        let builder = ClientConfig::builder_with_provider(self.provider())
            .with_protocol_versions(&self.versions)
            .expect("each version has a suite")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match identity {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        config
    }
}

/// Makes a handshake in memory.
///
/// # Errors
/// That of the end which refuses first.
pub fn try_handshake(
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    host: &str,
) -> Result<(), rustls::Error> {
    /// More than a handshake with a second hello needs.
    const FLIGHTS_MAX: usize = 8;
    let failed = |error: std::io::Error| rustls::Error::General(error.to_string());
    let mut sender = Connection::from(connection_to(client, host).map_err(failed)?);
    let mut receiver = Connection::from(ServerConnection::new(server)?);
    for _ in 0..FLIGHTS_MAX {
        let mut flight = Vec::new();
        while sender.write_tls(&mut flight).map_err(failed)? > 0 {}
        let mut rest = &flight[..];
        while !rest.is_empty() && receiver.read_tls(&mut rest).map_err(failed)? > 0 {
            receiver.process_new_packets()?;
        }
        if !sender.is_handshaking() && !receiver.is_handshaking() {
            return Ok(());
        }
        std::mem::swap(&mut sender, &mut receiver);
    }
    Err(rustls::Error::HandshakeNotComplete)
}

/// A PEM text. It has no `Debug`, because it may be a key.
pub struct NamedPem {
    /// What errors call it.
    pub name: String,
    /// The text.
    pub bytes: Vec<u8>,
}

impl NamedPem {
    /// Reads a file.
    ///
    /// # Errors
    /// The path and what is wrong with it.
    pub fn read(path: &Path) -> Result<NamedPem, FileError> {
        Ok(NamedPem {
            name: path.display().to_string(),
            bytes: files::read(path)?,
        })
    }

    /// A text that is in no file of its own.
    pub fn new(name: &str, text: &str) -> NamedPem {
        NamedPem {
            name: name.to_owned(),
            bytes: text.into(),
        }
    }

    fn parse<T>(&self, parse: fn(&[u8]) -> Result<T, PemError>) -> Result<T, ClientTlsError> {
        parse(&self.bytes).map_err(|reason| ClientTlsError::Pem(self.name.clone(), reason))
    }
}

/// As [`client_from_files`], from their texts.
///
/// # Errors
/// The text's name and what is wrong with it.
pub fn client_from_pem(
    trusted: Option<NamedPem>,
    identity: Option<(NamedPem, NamedPem)>,
) -> Result<Arc<ClientConfig>, ClientTlsError> {
    client_of(trusted, identity, true)
}

/// As [`client_from_pem`], but a certificate need not name its host. So each holder of a
/// certificate of these authorities can pose as the server.
///
/// # Errors
/// The text's name and what is wrong with it.
pub fn client_for_any_host(
    trusted: Option<NamedPem>,
    identity: Option<(NamedPem, NamedPem)>,
) -> Result<Arc<ClientConfig>, ClientTlsError> {
    client_of(trusted, identity, false)
}

fn client_of(
    trusted: Option<NamedPem>,
    identity: Option<(NamedPem, NamedPem)>,
    checks_name: bool,
) -> Result<Arc<ClientConfig>, ClientTlsError> {
    let ciphers = Ciphers::default();
    let trusted = trusted.map_or_else(
        || Ok(Authorities::of_system()),
        |pem| pem.parse(authorities),
    )?;
    let identity = identity.map(|(chain, key)| {
        let own = ciphers.identity(chain.parse(certificates)?, key.parse(private_key)?);
        own.map_err(|reason| ClientTlsError::Identity {
            chain: chain.name,
            key: key.name,
            reason,
        })
    });
    Ok(Arc::new(ciphers.client_with(
        trusted,
        checks_name,
        identity.transpose()?,
    )))
}

/// The settings of a client from PEM files. Without `ca_file` it trusts the authorities of the
/// system. `identity` has the files of its own certificate and key.
///
/// # Errors
/// The file and what is wrong with it.
pub fn client_from_files(
    ca_file: Option<&Path>,
    identity: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, ClientTlsError> {
    let trusted = ca_file.map(NamedPem::read).transpose()?;
    let identity = match identity {
        Some((chain, key)) => Some((NamedPem::read(chain)?, NamedPem::read(key)?)),
        None => None,
    };
    client_from_pem(trusted, identity)
}

/// Begins a connection to a server whose certificate must name `host`.
///
/// # Errors
/// If the host is neither a name nor an address.
pub fn connection_to(config: Arc<ClientConfig>, host: &str) -> std::io::Result<ClientConnection> {
    let invalid = |reason: String| std::io::Error::new(std::io::ErrorKind::InvalidInput, reason);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
    let name = name.map_err(|_| invalid(format!("no certificate can name the host {host:?}")))?;
    ClientConnection::new(config, name).map_err(|error| invalid(error.to_string()))
}
