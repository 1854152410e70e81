//! What can be wrong with a profile.

use std::io;
use std::path::PathBuf;

use streambus_auth::SaslMechanism;
use streambus_auth::files::FileError;
use streambus_auth::tls::ClientTlsError;
use streambus_client::security::Mechanism;
use streambus_gssapi::KeytabError;
use streambus_pkcs12::StoreError;

use super::KEYS;
use crate::files::HomeError;

/// What is wrong with a profile. It shows neither the path of the profile nor a secret.
#[derive(Debug, thiserror::Error)]
pub enum ProfileFault {
    /// Its own file can't be read.
    #[error("{0}; `streambus profile list` shows the profiles")]
    Unreadable(io::Error),
    /// It has Java's settings, which can't be translated for this reason.
    #[error("{0}")]
    Properties(String),
    /// This line, counted from 1, can't be parsed.
    #[error("line {0} is not TOML: write key = \"value\"")]
    NotToml(usize),
    /// No profile has this key.
    #[error("there is no key {0:?}; there are {keys}", keys = KEYS.join(", "))]
    UnknownKey(String),
    /// A key has the wrong kind of value.
    #[error("{key} must {rule}")]
    Value {
        /// The key.
        key: String,
        /// What its value must do.
        rule: &'static str,
    },
    /// It has only one of a certificate and its key.
    #[error("cert_file and key_file need each other")]
    HalfPair,
    /// No mechanism has this name.
    #[error("mechanism {0:?} is not one of {known}", known = SaslMechanism::names())]
    UnknownMechanism(String),
    /// Its mechanism needs this key.
    #[error("{name} needs {1}", name = .0.name())]
    MissingKey(Mechanism, &'static str),
    /// This keytab can't be used.
    #[error("{0} {1}")]
    Keytab(PathBuf, KeytabError),
    /// This key store can't be used.
    #[error("{0} {1}")]
    Store(PathBuf, StoreError),
    /// A path in it can't be expanded.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// A file that it names can't be used.
    #[error(transparent)]
    File(#[from] FileError),
    /// Its certificates can't be used.
    #[error(transparent)]
    Tls(#[from] ClientTlsError),
}
