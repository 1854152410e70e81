//! Why certificates, keys and cipher suites are refused. No error shows a key.

use crate::files::FileError;

/// Why the TLS settings of a client can't be made.
#[derive(Debug, thiserror::Error)]
pub enum ClientTlsError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The text with this name is wrong.
    #[error("{0} {1}")]
    Pem(String, PemError),
    /// The client's own certificate and key are no pair.
    #[error("{chain} and {key}: {reason}")]
    Identity {
        /// The name of the certificate's text.
        chain: String,
        /// The name of the key's text.
        key: String,
        /// What is wrong with them.
        reason: KeyError,
    },
}

/// What is wrong with a PEM text. The message follows the name of its file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// It has no certificate.
    #[error(
        "has no `BEGIN CERTIFICATE`; it must be PEM: `openssl pkcs12 -nodes` converts a key store, and `openssl x509 -in FILE -out NEW` one certificate"
    )]
    NoCertificate,
    /// A certificate can't be decoded.
    #[error("has a certificate that is cut or damaged; copy it again")]
    Damaged,
    /// Its key is encrypted.
    #[error(
        "has a passphrase; a listener or a profile takes it as the password of the key, or remove it with `openssl pkey -in FILE -out NEW`"
    )]
    Encrypted,
    /// It has no key.
    #[error("has no complete `BEGIN PRIVATE KEY`; it must be PEM")]
    NoKey,
    /// None of its certificates can be trusted.
    #[error("has no certificate that can be an authority")]
    NoAuthority,
}

/// Why a key can't serve with a chain of certificates.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The library can't sign with it.
    #[error("{0}; use RSA of 2048 bits or more, ECDSA or Ed25519")]
    Unsupported(rustls::Error),
    /// It belongs to another certificate.
    #[error(
        "the key is not that of the first certificate, nor of another; name a pair that belongs together"
    )]
    Mismatch,
}

/// Why a choice of versions and cipher suites is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CipherError {
    /// No suite has this name.
    #[error("{name:?} is no cipher suite of these: {}", known.join(", "))]
    Unknown {
        /// The given name.
        name: String,
        /// The names of all suites.
        known: Vec<String>,
    },
    /// No chosen suite works with these versions.
    #[error("no cipher suite fits the versions {0:?}")]
    NoneFits(Vec<String>),
}
