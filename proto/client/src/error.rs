//! What can go wrong for a caller of the client, one variant for each thing to do about it.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::wire::{DecodeError, EncodeError};

use crate::connection::ConnectionError;
use crate::consumer::ConsumeError;
use crate::driver::TransportError;
use crate::member::GroupError;
use crate::producer::{AppendError, DeliveryError};
use crate::transactional::TransactionError;
use crate::versions::UnsupportedApi;

/// A broker's refusal of one thing out of a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}{}", .message.as_ref().map_or_default(|message| format!(": {message}")))]
pub struct Refusal {
    /// The protocol's code.
    pub code: ErrorCode,
    /// The broker's own words.
    pub message: Option<String>,
}

impl Refusal {
    /// The error for this refusal of a topic, a partition or a request.
    pub fn of(self, what: impl Into<String>) -> ClientError {
        ClientError::Refused {
            what: what.into(),
            refusal: self,
        }
    }

    /// Stands for what an answer leaves out. It is worth asking again.
    pub(crate) fn left_out() -> Refusal {
        Refusal {
            code: ErrorCode::NetworkException,
            message: Some("the broker's answer leaves it out".to_owned()),
        }
    }
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No broker could be reached, or one that is needed could not.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// A broker breaks the protocol.
    #[error("the broker breaks the protocol: {0}")]
    Protocol(ConnectionError),
    /// An answer cannot be read.
    #[error("the broker's answer cannot be read: {0}")]
    Decode(#[from] DecodeError),
    /// The request says something that the version the broker knows has no place for.
    #[error("the request cannot be said to this broker: {0}")]
    Encode(#[from] EncodeError),
    /// The broker does not serve the request.
    #[error(transparent)]
    Unsupported(#[from] UnsupportedApi),
    /// The broker said no.
    #[error("{what}: {refusal}")]
    Refused {
        /// What was refused: a topic, a partition, a request.
        what: String,
        /// How.
        refusal: Refusal,
    },
    /// The operation did not succeed in time. Holds the reason for the last failure.
    #[error("gave up: {0}")]
    GaveUp(String),
    /// The producer did not take the record.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A batch was given up.
    #[error(transparent)]
    Delivery(#[from] DeliveryError),
    /// A step of a transaction failed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The group refuses a member or its offsets.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// A partition cannot be read on.
    #[error(transparent)]
    Consume(#[from] ConsumeError),
}

impl From<ConnectionError> for ClientError {
    fn from(error: ConnectionError) -> Self {
        ClientError::Protocol(error)
    }
}

impl ClientError {
    /// Checks the error code of an answer.
    ///
    /// # Errors
    /// [`ClientError::Refused`], unless the code says that all is well.
    pub fn check(
        what: impl Into<String>,
        code: i16,
        message: Option<&str>,
    ) -> Result<(), ClientError> {
        refusal(code, message).map_or(Ok(()), |refusal| Err(refusal.of(what)))
    }

    /// A refusal with a reason. The code decides its category.
    pub fn refused(
        what: impl Into<String>,
        code: ErrorCode,
        why: impl Into<String>,
    ) -> ClientError {
        let message = Some(why.into());
        Refusal { code, message }.of(what)
    }

    /// The code, if this is [`ClientError::Refused`].
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { refusal, .. } => Some(refusal.code),
            _ => None,
        }
    }

    /// Whether the connection that it came from is of no use any more.
    pub(crate) fn ends_connection(&self) -> bool {
        matches!(
            self,
            ClientError::Transport(_) | ClientError::Protocol(_) | ClientError::Decode(_)
        )
    }
}

/// The refusal that a code and a message stand for; `None` if the code says that all is well.
pub(crate) fn refusal(code: i16, message: Option<&str>) -> Option<Refusal> {
    match ErrorCode::from_i16(code) {
        ErrorCode::None => None,
        code => Some(Refusal {
            code,
            message: message.map(str::to_owned),
        }),
    }
}
