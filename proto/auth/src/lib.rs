//! What both ends of a secured connection share: [`tls`] settings from PEM files, and [`scram`].
//! Nothing here has a socket.

#![forbid(unsafe_code)]

mod certificate;
pub mod files;
pub mod scram;
mod sealing;
pub mod text;
pub mod tls;
mod tls_error;
mod verifier;

/// Other crates build their connections with this version of rustls.
pub use rustls;

/// A SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// The password itself.
    Plain,
    /// A proof of the password.
    Scram(scram::Hash),
    /// A token of an identity provider.
    OAuthBearer,
}

impl Mechanism {
    /// All of them.
    pub const ALL: [Mechanism; 4] = [
        Mechanism::Plain,
        Mechanism::Scram(scram::Hash::Sha256),
        Mechanism::Scram(scram::Hash::Sha512),
        Mechanism::OAuthBearer,
    ];

    /// Its name in SASL.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(scram::Hash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(scram::Hash::Sha512) => "SCRAM-SHA-512",
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism with this name, in any case.
    pub fn from_name(name: &str) -> Option<Mechanism> {
        let mut all = Mechanism::ALL.into_iter();
        all.find(|one| one.name().eq_ignore_ascii_case(name))
    }
}

/// Any SASL mechanism. Programs match all variants of [`Mechanism`], so that list cannot grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaslMechanism {
    /// One that needs no library of the system.
    BuiltIn(Mechanism),
    /// A ticket of Kerberos.
    Gssapi,
}

impl From<Mechanism> for SaslMechanism {
    fn from(mechanism: Mechanism) -> SaslMechanism {
        SaslMechanism::BuiltIn(mechanism)
    }
}

impl SaslMechanism {
    /// All of them.
    pub fn all() -> impl Iterator<Item = SaslMechanism> {
        Mechanism::ALL
            .into_iter()
            .map(Self::BuiltIn)
            .chain([Self::Gssapi])
    }

    /// Their names, for a message.
    pub fn names() -> String {
        Self::all().map(Self::name).collect::<Vec<_>>().join(", ")
    }

    /// Its name in SASL.
    pub fn name(self) -> &'static str {
        match self {
            SaslMechanism::BuiltIn(mechanism) => mechanism.name(),
            SaslMechanism::Gssapi => "GSSAPI",
        }
    }

    /// The mechanism with this name, in any case.
    pub fn from_name(name: &str) -> Option<SaslMechanism> {
        Self::all().find(|one| one.name().eq_ignore_ascii_case(name))
    }
}

/// Bytes from a source that is fit for keys.
pub fn random_bytes<const COUNT: usize>() -> [u8; COUNT] {
    let mut bytes = [0; COUNT];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has a random source");
    bytes
}

/// 32 random letters, digits, `-` and `_`: a nonce or a password of 192 bits.
pub fn random_text() -> String {
    use base64::Engine;
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(random_bytes::<24>())
}
