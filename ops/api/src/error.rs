//! Why a call failed, and the status that says so.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use streambus_cli::CliError;
use streambus_client::consumer::ConsumeError;
use streambus_client::error::{ClientError, Refusal};
use streambus_client::reaction::{Reaction, reaction};
use streambus_proto::error_code::ErrorCode;

/// A failed call. It becomes a response in the shape that all routes share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    /// The status of the response.
    pub status: StatusCode,
    /// The word for programs.
    pub code: &'static str,
    /// The text for people.
    pub message: String,
}

macro_rules! kinds {
    ($($name:ident $status:ident;)*) => {$(
        pub(crate) fn $name(message: impl Into<String>) -> ApiError {
            ApiError {
                status: StatusCode::$status,
                code: stringify!($name),
                message: message.into(),
            }
        }
    )*};
}

impl ApiError {
    kinds! {
        bad_request BAD_REQUEST;
        unauthenticated UNAUTHORIZED;
        forbidden FORBIDDEN;
        not_found NOT_FOUND;
        conflict CONFLICT;
        already_exists CONFLICT;
        too_large PAYLOAD_TOO_LARGE;
        internal INTERNAL_SERVER_ERROR;
        unavailable SERVICE_UNAVAILABLE;
    }

    /// The error for a code of Kafka's protocol.
    pub(crate) fn of_code(code: ErrorCode, message: String) -> ApiError {
        use ErrorCode as E;
        match code {
            E::TopicAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::ClusterAuthorizationFailed
            | E::TransactionalIdAuthorizationFailed => Self::forbidden(hinted(
                message,
                "explain` shows why",
                "the user lacks a right, and an admin's GET /api/v1/acls/explain shows why",
            )),
            E::UnknownTopicOrPartition
            | E::UnknownTopicId
            | E::GroupIdNotFound
            | E::TransactionalIdNotFound
            | E::ResourceNotFound
            | E::NoReassignmentInProgress
            | E::BrokerIdNotRegistered => Self::not_found(message),
            E::TopicAlreadyExists => Self::already_exists(message),
            E::SecurityDisabled => Self::conflict(format!(
                "{message}; ACLs need security.authorize = true on the nodes"
            )),
            E::NonEmptyGroup
            | E::UnknownMemberId
            | E::ReassignmentInProgress
            | E::PolicyViolation
            | E::InvalidUpdateVersion
            | E::FeatureUpdateFailed
            | E::TopicDeletionDisabled
            | E::UnsupportedVersion => Self::conflict(message),
            E::MessageTooLarge | E::RecordListTooLarge => Self::too_large(message),
            E::UnknownServerError => Self::internal(message),
            code if reaction(code) == Reaction::GiveUp => Self::bad_request(message),
            _ => Self::unavailable(hinted(message, "try again", "try again")),
        }
    }

    /// For a request that is well-formed, and that the state of the cluster forbids.
    pub(crate) fn as_conflict(error: impl Into<ApiError>) -> ApiError {
        match error.into() {
            error if error.status == StatusCode::BAD_REQUEST => Self::conflict(error.message),
            error => error,
        }
    }
}

/// Adds a hint, unless the broker's message has one with these words.
fn hinted(message: String, words: &str, hint: &str) -> String {
    if message.contains(words) {
        message
    } else {
        format!("{message}; {hint}")
    }
}

/// The first refusal among the outcomes of a request.
pub(crate) fn all_done(outcomes: Vec<(String, Result<(), Refusal>)>) -> Result<(), ApiError> {
    outcomes.into_iter().try_for_each(|(what, outcome)| {
        outcome.map_err(|refusal| ClientError::Refused { what, refusal }.into())
    })
}

/// The error for a code in a response, if it is one.
pub(crate) fn check_code(what: &str, code: i16, message: Option<&str>) -> Result<(), ApiError> {
    match ErrorCode::from_i16(code) {
        ErrorCode::None => Ok(()),
        code => {
            let message = message.map(str::to_owned);
            all_done(vec![(what.to_owned(), Err(Refusal { code, message }))])
        }
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> ApiError {
        // The settings of the cluster are a resource without a name.
        let message = error.to_string().trim_start_matches(": ").to_owned();
        match error {
            ClientError::Refused { refusal, .. } => Self::of_code(refusal.code, message),
            ClientError::Consume(ConsumeError::Refused(code)) => Self::of_code(code, message),
            ClientError::Consume(_) => Self::conflict(message),
            ClientError::Encode(_) => Self::bad_request(message),
            ClientError::Unsupported(_) => {
                Self::conflict(format!("{message}; upgrade all nodes first"))
            }
            _ => Self::unavailable(format!("{message}; try again, and see /health")),
        }
    }
}

impl From<streambus_proto::wire::DecodeError> for ApiError {
    fn from(error: streambus_proto::wire::DecodeError) -> ApiError {
        ClientError::from(error).into()
    }
}

impl From<CliError> for ApiError {
    fn from(error: CliError) -> ApiError {
        match error {
            CliError::Client { error } => error.into(),
            other => Self::conflict(other.to_string()),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        streambus_http::error_response(self.status, self.code, &self.message)
    }
}
