//! Why a call or a task failed.

use std::fmt;

use serde::{Deserialize, Serialize};
use streambus_client::consumer::ConsumeError;
use streambus_client::error::ClientError;
use streambus_client::member::GroupError;
use streambus_client::reaction::{Reaction, reaction};
use streambus_client::transactional::TransactionError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::wire::DecodeError;
use streambus_runtime::Panicked;
use streambus_schemas::SchemaError;
use streambus_sql::SqlError;

/// What the caller can do about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalKind {
    /// Change the request.
    Invalid,
    /// Get a right.
    Forbidden,
    /// Name something that exists.
    NotFound,
    /// Choose another name.
    Exists,
    /// Change the state of the cluster. A task that meets this pauses its query.
    Conflict,
    /// Try again.
    #[serde(other)]
    Unavailable,
}

/// A failed call or task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryError {
    /// For programs.
    pub kind: RefusalKind,
    /// For people: what happened, and what to do.
    pub message: String,
}

pub(crate) type Result<T, E = QueryError> = std::result::Result<T, E>;

impl RefusalKind {
    pub(crate) fn because(self, message: impl Into<String>) -> QueryError {
        QueryError {
            kind: self,
            message: message.into(),
        }
    }

    fn of(code: ErrorCode) -> RefusalKind {
        match code {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed => RefusalKind::Forbidden,
            code if reaction(code) == Reaction::GiveUp => RefusalKind::Invalid,
            _ => RefusalKind::Unavailable,
        }
    }
}

/// The broker's code, also of a consumer's, a member's or a transaction's error.
fn code_of(error: &ClientError) -> Option<ErrorCode> {
    match error {
        ClientError::Refused { refusal, .. } | ClientError::Group(GroupError::Refused(refusal)) => {
            Some(refusal.code)
        }
        ClientError::Consume(ConsumeError::Refused(code))
        | ClientError::Transaction(
            TransactionError::Abortable(code) | TransactionError::Fatal(code),
        ) => Some(*code),
        _ => None,
    }
}

impl fmt::Display for QueryError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl std::error::Error for QueryError {}

impl From<ClientError> for QueryError {
    fn from(error: ClientError) -> QueryError {
        if let ClientError::Unsupported(_) = error {
            let message = format!("{error}; upgrade all nodes to a release with SQL queries");
            return RefusalKind::Invalid.because(message);
        }
        if let ClientError::Transaction(_) = error
            && code_of(&error) == Some(ErrorCode::PolicyViolation)
        {
            return RefusalKind::of(ErrorCode::PolicyViolation).because(format!(
"{error}; the sink or the side topic takes no records: a mirror has made it read-only until a switch (`streambus mirror list`), or a quota is used up"
));
        }
        let kind = code_of(&error).map_or(RefusalKind::Unavailable, RefusalKind::of);
        match kind {
            RefusalKind::Forbidden => kind.because(format!(
                "{error}; the user lacks a right: the audit log names it, and an admin's `streambus acl explain` shows why"
            )),
            _ => kind.because(error.to_string()),
        }
    }
}

impl From<DecodeError> for QueryError {
    fn from(error: DecodeError) -> QueryError {
        ClientError::from(error).into()
    }
}

impl From<SqlError> for QueryError {
    fn from(error: SqlError) -> QueryError {
        RefusalKind::Invalid.because(error.to_string())
    }
}

impl From<SchemaError> for QueryError {
    fn from(error: SchemaError) -> QueryError {
        RefusalKind::Invalid.because(format!("a schema of the registry can't be used: {error}"))
    }
}

pub(crate) const MET_A_BUG: &str = "the query met a bug; the worker's log has the place";

impl From<Panicked> for QueryError {
    fn from(_: Panicked) -> QueryError {
        RefusalKind::Invalid.because(MET_A_BUG)
    }
}
