//! Decides whether the certificate of the other end is trusted.
//!
//! Only the library verifies chains. Besides those, a certificate is *pinned* if the file of
//! authorities has exactly its bytes. It then needs no chain, and may be self-signed or of X.509
//! version 1, as Kafka's users have them.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};

use crate::certificate::{CLIENT_AUTH, Certificate, SERVER_AUTH};

/// The certificates that one end of a connection trusts.
#[derive(Debug, Clone)]
pub struct Authorities {
    roots: Arc<RootCertStore>,
    /// Empty for those of the system.
    pinned: Vec<CertificateDer<'static>>,
}

impl Authorities {
    /// Trusts these certificates, and what the authorities among them have signed.
    pub fn of(pinned: Vec<CertificateDer<'static>>) -> Authorities {
        // The library would let the owner of a pinned certificate sign one for any other name.
        let signs =
            |one: &&CertificateDer<'_>| Certificate::read(one).is_none_or(|it| it.is_authority());
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(pinned.iter().filter(signs).cloned());
        Authorities {
            roots: roots.into(),
            pinned,
        }
    }

    /// Those that this machine trusts.
    pub fn of_system() -> Authorities {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(crate::tls::system_certificates());
        Authorities {
            roots: roots.into(),
            pinned: Vec::new(),
        }
    }

    /// Whether nobody is trusted.
    pub fn is_empty(&self) -> bool {
        self.roots.is_empty()
            && self
                .pinned
                .iter()
                .all(|one| Certificate::read(one).is_none())
    }

    /// Whether both have an authority or a pinned certificate in common.
    pub fn overlap(&self, other: &Authorities) -> bool {
        self.roots
            .roots
            .iter()
            .any(|root| other.roots.roots.contains(root))
            || self.pinned.iter().any(|one| other.pinned.contains(one))
    }

    fn pin(&self, shown: &CertificateDer<'_>) -> Option<Certificate> {
        Certificate::read(self.pinned.iter().find(|one| *one == shown)?)
    }

    /// Whether a CN may name a host. Public authorities do not vouch for it. The library applies
    /// an authority's constraints only to other names.
    fn vouch_for_common_name(&self, chain: &[CertificateDer<'_>]) -> bool {
        let is_free =
            |one: &CertificateDer<'_>| Certificate::read(one).is_some_and(|it| !it.limits_names());
        !self.pinned.is_empty() && self.pinned.iter().all(is_free) && chain.iter().all(is_free)
    }
}

/// A certificate that the library refuses, with the remedy.
#[derive(Debug, thiserror::Error)]
enum UnfitCertificate {
    #[error(
        "the certificate is X.509 version 1, whose signature can't be verified; add the certificate itself to the CA file, or sign it again with `openssl x509 -req -extfile <(echo subjectAltName=DNS:HOST)`"
    )]
    FirstVersion,
    #[error(
        "the certificate is marked as an authority, and is not in the CA file; if its owner may sign any name, add it with `cat CERT.pem >> ca.pem`; otherwise first make it again with `openssl req -x509 -addext basicConstraints=CA:FALSE`"
    )]
    Authority,
    #[error(
        "the certificate has no subjectAltName, and its CN {0:?} does not stand for this host; sign it again with `openssl x509 -req -extfile <(echo subjectAltName=DNS:HOST,IP:ADDRESS)`"
    )]
    CommonName(String),
    #[error(
        "the certificate's extendedKeyUsage lacks {0}; sign it again with `openssl x509 -req -extfile FILE`, where FILE has its subjectAltName and extendedKeyUsage=serverAuth,clientAuth"
    )]
    Purpose(&'static str),
}

impl From<UnfitCertificate> for Error {
    fn from(unfit: UnfitCertificate) -> Error {
        Error::Other(OtherError(Arc::new(unfit)))
    }
}

fn explained(error: Error, shown: &[u8], purpose: &'static str) -> Error {
    use CertificateError::{InvalidPurpose, InvalidPurposeContext, Other};
    let (Error::InvalidCertificate(cause), Some(shown)) = (&error, Certificate::read(shown)) else {
        return error;
    };
    match cause {
        InvalidPurpose | InvalidPurposeContext { .. } => UnfitCertificate::Purpose(purpose).into(),
        Other(_) if !shown.is_version_3() => UnfitCertificate::FirstVersion.into(),
        Other(_) if shown.is_authority() => UnfitCertificate::Authority.into(),
        _ => error,
    }
}

/// The key of a certificate that the library cannot read. Only a pinned one gets this far.
fn key_of_first_version(shown: &[u8]) -> Option<SubjectPublicKeyInfoDer<'static>> {
    Certificate::read(shown)
        .filter(|it| !it.is_version_3())?
        .public_key()
}

fn verify_tls12(
    message: &[u8],
    shown: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(key) = key_of_first_version(shown) else {
        return crypto::verify_tls12_signature(message, shown, signed, algorithms);
    };
    let key =
        webpki::RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
    let of_scheme = algorithms
        .mapping
        .iter()
        .filter(|(scheme, _)| *scheme == signed.scheme);
    let mut candidates = of_scheme.flat_map(|(_, all)| *all);
    if candidates.any(|one| {
        key.verify_signature(*one, message, signed.signature())
            .is_ok()
    }) {
        return Ok(HandshakeSignatureValid::assertion());
    }
    Err(CertificateError::BadSignature.into())
}

/// The methods that both ends have: the other one proves that it has the certificate's key.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            shown: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12(message, shown, signed, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            shown: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let all = &self.algorithms;
            match key_of_first_version(shown) {
                Some(key) => {
                    crypto::verify_tls13_signature_with_raw_key(message, &key, signed, all)
                }
                None => crypto::verify_tls13_signature(message, shown, signed, all),
            }
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

/// What a client asks of a server.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) trusted: Authorities,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
    /// False while a server tries its own certificate, or if the user has turned the check off.
    pub(crate) checks_name: bool,
}

impl ServerVerifier {
    fn verify(
        &self,
        shown: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let pinned = self.trusted.pin(shown);
        if let Some(pinned) = &pinned {
            pinned.check_use(SERVER_AUTH, now)?;
        } else {
            let parsed = ParsedCertificate::try_from(shown)?;
            let roots = &self.trusted.roots;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                chain,
                now,
                self.algorithms.all,
            )?;
        }
        if !self.checks_name {
            return Ok(());
        }
        let Some(name) = Certificate::read(shown).and_then(|it| it.only_name()) else {
            return verify_server_name(&ParsedCertificate::try_from(shown)?, host);
        };
        if is_name_of(&name, host)
            && (pinned.is_some() || self.trusted.vouch_for_common_name(chain))
        {
            return Ok(());
        }
        Err(UnfitCertificate::CommonName(name).into())
    }
}

/// A wildcard stands for the first label of a name.
fn is_name_of(name: &str, host: &ServerName<'_>) -> bool {
    match (name.strip_prefix("*."), host) {
        (Some(domain), ServerName::DnsName(host)) if domain.contains('.') => {
            let parts = host.as_ref().split_once('.');
            parts.is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        _ => name.eq_ignore_ascii_case(&host.to_str()),
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(shown, chain, host, now)
            .map_err(|error| explained(error, shown, "serverAuth"))?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

/// What a server asks of a client.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trusted: Authorities,
    /// `None` if all trusted certificates are only pinned.
    of_chains: Option<Arc<dyn ClientCertVerifier>>,
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    is_required: bool,
}

impl ClientVerifier {
    pub(crate) fn new(
        trusted: Authorities,
        is_required: bool,
        provider: Arc<CryptoProvider>,
    ) -> Self {
        let hints = trusted
            .pinned
            .iter()
            .filter_map(|one| Certificate::read(one)?.hint());
        ClientVerifier {
            hints: hints.map(DistinguishedName::from).collect(),
            algorithms: provider.signature_verification_algorithms,
            of_chains: WebPkiClientVerifier::builder_with_provider(
                Arc::clone(&trusted.roots),
                provider,
            )
            .build()
            .ok(),
            trusted,
            is_required,
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = match (self.trusted.pin(shown), &self.of_chains) {
            (Some(pinned), _) => pinned.check_use(CLIENT_AUTH, now).map_err(Error::from),
            (None, Some(library)) => library.verify_client_cert(shown, chain, now).map(drop),
            (None, None) => Err(CertificateError::UnknownIssuer.into()),
        };
        verified.map_err(|error| explained(error, shown, "clientAuth"))?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
