//! Why the settings of security, or the certificate of a client, are refused.

use std::io;

/// Why a node can't start with its settings of security.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    /// A setting works only together with another.
    #[error("{setting} needs {needed}; set that too")]
    Missing {
        /// The one that is set.
        setting: String,
        /// The one that is not.
        needed: String,
    },
    /// The value of a setting, or the file that it names, can't be used.
    #[error("{setting}: {reason}")]
    Value {
        /// The setting, or the two settings of a pair.
        setting: String,
        /// What is wrong, and the remedy.
        reason: String,
    },
    /// The settings are unsafe, or disagree with each other or the clock, as this sentence says.
    #[error("{0}")]
    Refused(String),
    /// The system refuses the thread that keeps these things current.
    #[error("the thread for {0} can't start: {1}")]
    Thread(&'static str, io::Error),
}

impl SecurityError {
    pub(crate) fn of(setting: &str, reason: impl std::fmt::Display) -> SecurityError {
        SecurityError::Value {
            setting: setting.to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// Why a certificate names no user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubjectError {
    /// Its subject can't be decoded.
    #[error("the certificate's subject can't be read")]
    Unreadable,
    /// No rule matches this subject.
    #[error("no rule of security.tls_principal_rules gives a name to {0:?}")]
    NoRule(String),
}
