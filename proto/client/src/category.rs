//! What a caller can do about an error, without knowing each kind of error.

use streambus_proto::error_code::ErrorCode;

use crate::connection::ConnectionError;
use crate::consumer::ConsumeError;
use crate::driver::TransportError;
use crate::error::{ClientError, Refusal};
use crate::member::GroupError;
use crate::producer::{AppendError, DeliveryError};
use crate::reaction::{Reaction, reaction};
use crate::transactional::TransactionError;

/// The kind of an error. It does not say whether a failed write was stored: see [`DeliveryError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Category {
    /// Something moved or a connection ended. Try again soon; abort a failed transaction first.
    Retriable,
    /// The cluster or the client is unreachable, busy or short of replicas. Back off and try again.
    Transient,
    /// Trying again does not help: rights are missing, the client was fenced, or data is damaged.
    Fatal,
    /// The call is wrong, or names something that does not fit. Change the call.
    InvalidInput,
}

impl Category {
    /// The category of a broker's error code.
    pub fn of(code: ErrorCode) -> Category {
        use ErrorCode as E;
        match code {
            E::LeaderNotAvailable
            | E::BrokerNotAvailable
            | E::KafkaStorageError
            | E::RebalanceInProgress
            | E::ReassignmentInProgress
            | E::PreferredLeaderNotAvailable
            | E::EligibleLeadersNotAvailable => Category::Transient,
            E::OffsetOutOfRange
            | E::MessageTooLarge
            | E::RecordListTooLarge
            | E::OffsetMetadataTooLarge
            | E::InvalidTopicException
            | E::InvalidRequiredAcks
            | E::InconsistentGroupProtocol
            | E::InvalidGroupId
            | E::InvalidSessionTimeout
            | E::InvalidCommitOffsetSize
            | E::InvalidTimestamp
            | E::TopicAlreadyExists
            | E::InvalidPartitions
            | E::InvalidReplicationFactor
            | E::InvalidReplicaAssignment
            | E::InvalidConfig
            | E::InvalidRequest
            | E::PolicyViolation
            | E::InvalidTransactionTimeout
            | E::LogDirNotFound
            | E::NonEmptyGroup
            | E::GroupIdNotFound
            | E::ElectionNotNeeded
            | E::NoReassignmentInProgress
            | E::GroupSubscribedToTopic
            | E::InvalidRecord
            | E::InvalidUpdateVersion
            | E::BrokerIdNotRegistered
            | E::TransactionalIdNotFound
            | E::UnsupportedAssignor
            | E::InvalidRegularExpression => Category::InvalidInput,
            _ => match reaction(code) {
                Reaction::RefreshAndRetry => Category::Retriable,
                Reaction::Retry => Category::Transient,
                Reaction::GiveUp => Category::Fatal,
            },
        }
    }
}

/// Begins the subject of a login that has failed before any broker could judge it.
pub(crate) const TICKET_FOR: &str = "ticket for the ";

impl ClientError {
    /// Whether a login has failed here or at the KDC of Kerberos, and not at a broker.
    pub fn lacks_ticket(&self) -> bool {
        matches!(self, ClientError::Refused { what, .. } if what.starts_with(TICKET_FOR))
    }

    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        match self {
            ClientError::Transport(error) => error.category(),
            ClientError::Protocol(ConnectionError::Busy(_)) => Category::Transient,
            ClientError::GaveUp(why) if why.ends_with(NOT_AN_ADDRESS) => Category::InvalidInput,
            ClientError::GaveUp(_) => Category::Retriable,
            ClientError::Protocol(_) | ClientError::Decode(_) | ClientError::Unsupported(_) => {
                Category::Fatal
            }
            ClientError::Encode(_) => Category::InvalidInput,
            ClientError::Refused { refusal, .. } => refusal.category(),
            ClientError::Append(error) => error.category(),
            ClientError::Delivery(error) => error.category(),
            ClientError::Transaction(error) => error.category(),
            ClientError::Group(error) => error.category(),
            ClientError::Consume(error) => error.category(),
        }
    }
}

/// How the error for a malformed bootstrap address ends. It has no variant of its own, because
/// programs match on [`ClientError`].
pub(crate) const NOT_AN_ADDRESS: &str = "is not host:port";

impl Refusal {
    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        Category::of(self.code)
    }
}

impl TransportError {
    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        match self {
            // An error of TLS.
            TransportError::Io(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                Category::Fatal
            }
            TransportError::Closed | TransportError::Io(_) => Category::Retriable,
            TransportError::Resolve { .. }
            | TransportError::Connect { .. }
            | TransportError::TimedOut => Category::Transient,
        }
    }
}

impl AppendError {
    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        match self {
            AppendError::Full => Category::Transient,
            AppendError::TooLarge(_) => Category::InvalidInput,
        }
    }
}

impl DeliveryError {
    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        match self {
            DeliveryError::Refused(code) => Category::of(*code),
            DeliveryError::Expired | DeliveryError::Unknown => Category::Transient,
        }
    }
}

impl ConsumeError {
    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        match self {
            ConsumeError::OutOfRange(_) => Category::InvalidInput,
            ConsumeError::Refused(code) => Category::of(*code),
            ConsumeError::Records { .. } => Category::Fatal,
        }
    }
}

impl GroupError {
    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        match self {
            GroupError::Retriable(code) => Category::of(*code),
            // The member joins again.
            GroupError::Fenced(_) => Category::Retriable,
            GroupError::Refused(refusal) => refusal.category(),
        }
    }
}

impl TransactionError {
    /// What a caller can do about it.
    pub fn category(&self) -> Category {
        match self {
            TransactionError::Retriable(code) => Category::of(*code),
            TransactionError::Abortable(code) => match Category::of(*code) {
                // These end one transaction, and the next may succeed.
                Category::Fatal if !is_denial(*code) => Category::Retriable,
                category => category,
            },
            TransactionError::Fatal(code) if Category::of(*code) == Category::InvalidInput => {
                Category::InvalidInput
            }
            TransactionError::Fenced | TransactionError::Fatal(_) => Category::Fatal,
            TransactionError::WrongState(_) => Category::InvalidInput,
        }
    }
}

fn is_denial(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupAuthorizationFailed
    )
}

#[cfg(test)]
mod tests {
    use super::Category::{Fatal, InvalidInput, Retriable, Transient};
    use super::*;
    use crate::blocking::{Client, ClientConfig};

    #[test]
    fn each_error_says_what_to_do() {
        use ErrorCode as E;
        let refused = |code: ErrorCode| ClientError::check("t", code.code(), None).unwrap_err();
        let no_address = Client::connect("no-port", ClientConfig::default());
        for (error, expected) in [
            (refused(E::NotLeaderOrFollower), Retriable),
            (refused(E::NotEnoughReplicas), Transient),
            (refused(E::TopicAuthorizationFailed), Fatal),
            (refused(E::TopicAlreadyExists), InvalidInput),
            (no_address.unwrap_err(), InvalidInput),
            (TransportError::Closed.into(), Retriable),
            (TransportError::TimedOut.into(), Transient),
            (AppendError::Full.into(), Transient),
            (AppendError::TooLarge(1).into(), InvalidInput),
            (
                DeliveryError::Refused(E::MessageTooLarge).into(),
                InvalidInput,
            ),
            (GroupError::Fenced(E::UnknownMemberId).into(), Retriable),
            (TransactionError::Fenced.into(), Fatal),
            (
                TransactionError::Abortable(E::IllegalGeneration).into(),
                Retriable,
            ),
            (
                TransactionError::Abortable(E::TopicAuthorizationFailed).into(),
                Fatal,
            ),
            (
                TransactionError::Fatal(E::InvalidTransactionTimeout).into(),
                InvalidInput,
            ),
        ] {
            assert_eq!(error.category(), expected, "{error}");
        }
    }

    #[test]
    fn what_the_client_retries_is_never_final() {
        for code in ErrorCode::ALL
            .iter()
            .filter(|code| reaction(**code) != Reaction::GiveUp)
        {
            assert!(
                matches!(Category::of(*code), Retriable | Transient),
                "{code}"
            );
        }
    }
}
