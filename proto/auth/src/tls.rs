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
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, SupportedCipherSuite,
    SupportedProtocolVersion, version,
};

use crate::files;
use crate::self_signed::SelfSigned;

/// The certificates in a PEM text, at least one.
///
/// # Errors
/// What is wrong, to follow the name of the file.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match all {
        Ok(all) if all.is_empty() => Err(
            "has no `BEGIN CERTIFICATE`; it must be PEM: `openssl pkcs12 -nodes` converts a key store"
                .to_owned(),
        ),
        Ok(all) => Ok(all),
        Err(_) => Err("has a certificate that is cut or damaged; copy it again".to_owned()),
    }
}

/// The first private key in a PEM text.
///
/// # Errors
/// What is wrong, to follow the name of the file. It never shows the key.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    if pem.windows(9).any(|word| word == b"ENCRYPTED") {
        return Err("has a passphrase; remove it with `openssl pkey -in FILE -out NEW`".to_owned());
    }
    PrivateKeyDer::from_pem_slice(pem)
        .map_err(|_| "has no complete `BEGIN PRIVATE KEY`; it must be PEM".to_owned())
}

/// The authorities in a PEM text.
///
/// # Errors
/// What is wrong, to follow the name of the file.
pub fn authorities(pem: &[u8]) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    match roots.add_parsable_certificates(certificates(pem)?) {
        (0, _) => Err("has no certificate that can be an authority".to_owned()),
        _ => Ok(roots),
    }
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
    pub fn named(versions: &[String], suites: &[String]) -> Result<Ciphers, String> {
        let mut provider = CryptoProvider::clone(&Ciphers::default().provider);
        let all = &provider.cipher_suites;
        let find = |name: &String| {
            let found = all.iter().find(|suite| suite_name(suite) == *name);
            found.copied().ok_or_else(|| {
                let known: Vec<String> = all.iter().map(suite_name).collect();
                format!("{name:?} is no cipher suite of these: {}", known.join(", "))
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
            return Err(format!("no cipher suite fits the versions {versions:?}"));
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

    /// A certificate with its key.
    ///
    /// # Errors
    /// If the key is not that of the first certificate, or cannot be used.
    pub fn identity(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Arc<CertifiedKey>, String> {
        match CertifiedKey::from_der(chain, key, &self.provider) {
            Ok(identity) => Ok(Arc::new(identity)),
            Err(rustls::Error::InconsistentKeys(_)) => Err(
                "the key is not that of the first certificate; name a pair that belongs together"
                    .to_owned(),
            ),
            Err(error) => Err(format!(
                "{error}; use an X.509 version 3 certificate with RSA of 2048 bits or more, ECDSA or Ed25519"
            )),
        }
    }

    /// The settings of a server. `clients` has the authorities of their certificates, and whether
    /// they must show one.
    ///
    /// # Errors
    /// If there is no authority.
    pub fn server(
        &self,
        identity: Arc<CertifiedKey>,
        clients: Option<(RootCertStore, bool)>,
    ) -> Result<ServerConfig, String> {
        let verifier: Arc<dyn ClientCertVerifier> = match clients {
            None => WebPkiClientVerifier::no_client_auth(),
            Some((roots, is_required)) => {
                let mut builder =
                    WebPkiClientVerifier::builder_with_provider(roots.into(), self.provider());
                if !is_required {
                    builder = builder.allow_unauthenticated();
                }
                builder.build().map_err(|error| error.to_string())?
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
        Ok(config)
    }

    /// The settings of a client that trusts these authorities.
    pub fn client(
        &self,
        roots: RootCertStore,
        identity: Option<Arc<CertifiedKey>>,
    ) -> ClientConfig {
        let builder = ClientConfig::builder_with_provider(self.provider())
            .with_protocol_versions(&self.versions)
            .expect("each version has a suite")
            .with_root_certificates(roots);
        let mut config = match identity {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        config
    }
}

/// Reads a file and parses it.
fn parsed<T>(path: &Path, parse: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
    parse(&files::read(path)?).map_err(|reason| format!("{} {reason}", path.display()))
}

/// The settings of a client from PEM files. Without `ca_file` it trusts the authorities of the
/// system. `identity` has the files of its own certificate and key.
///
/// # Errors
/// The file and what is wrong with it.
pub fn client_from_files(
    ca_file: Option<&Path>,
    identity: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, String> {
    let ciphers = Ciphers::default();
    let mut roots = RootCertStore::empty();
    match ca_file {
        Some(path) => roots = parsed(path, authorities)?,
        None => drop(roots.add_parsable_certificates(system_certificates())),
    }
    let identity = identity.map(|(chain, key)| {
        let own = ciphers.identity(parsed(chain, certificates)?, parsed(key, private_key)?);
        own.map_err(|reason| format!("{} and {}: {reason}", chain.display(), key.display()))
    });
    let mut config = ciphers.client(roots.clone(), identity.transpose()?);
    if let Some(path) = ca_file {
        let verifier = SelfSigned::new(roots, parsed(path, certificates)?, ciphers.provider())?;
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
    }
    Ok(Arc::new(config))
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
