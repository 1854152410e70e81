//! Why an operation on a link failed.

use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::wire::DecodeError;

/// A failed operation, by what the caller can do about it.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The input is wrong.
    #[error("{0}")]
    Invalid(String),
    /// There is no such link or topic.
    #[error("{0}")]
    NotFound(String),
    /// The state of the link or of its source forbids the operation.
    #[error("{0}")]
    Conflict(String),
    /// A cluster cannot be reached, or refuses.
    #[error(transparent)]
    Client(#[from] ClientError),
}

pub(crate) type Result<T, E = MirrorError> = std::result::Result<T, E>;

impl MirrorError {
    /// The broker's code, if a broker refused.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            MirrorError::Client(error) => error.code(),
            _ => None,
        }
    }
}

impl From<DecodeError> for MirrorError {
    fn from(error: DecodeError) -> MirrorError {
        MirrorError::Client(error.into())
    }
}
